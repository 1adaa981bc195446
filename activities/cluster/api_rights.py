"""Check whether API servers permit the requests that verify a restore and that change kubeadm's record."""

from dataclasses import dataclass, field

from activities.cluster.queries import ForwardedApis, ask_all
from activities.links import MeasuredLinks
from quorate.common.advice import advise
from quorate.common.errors import Denied, Forbidden, NoAnswer, QuorateError, Refusal
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.inventory.models import Cluster
from quorate.node.supervision.supervised_processes import may_any_be_from_kubeadm
from quorate.ports import ApiServerClient, ApiServerClients
from quorate.remote.command import build_node

PROMPT_S = 5.0


@dataclass(frozen=True, slots=True)
class ApiRights:
    """The rights of a cluster's kubeconfig."""

    apis: ForwardedApis
    links: MeasuredLinks = field(default_factory=MeasuredLinks)

    def check(self, name: str, cluster: Cluster, url: str, *, for_changes: bool = False) -> None:
        """Refusal names the missing rights. Unreachable if the server is not ready, and so permits nothing.

        `for_changes` adds the rights that only a change of members or version needs.
        """
        assert cluster.kubernetes, "asked for one of its API servers"
        nodes = [build_node(name, cluster, member) for member in cluster.members]
        with self.apis.at(cluster.kubernetes.kubeconfig, url, nodes) as api:
            api.ready()
            if missing := api.missing_rights():
                raise Refusal(
                    f"{url} does not allow this user to {', '.join(missing)}: a restore could not be verified"
                )
            if for_changes and may_be_kubeadm(cluster):
                require_kubeadm_rights(api)

    def why_none(self, name: str, cluster: Cluster) -> str:
        """Return why the ready API servers could not verify a restore; empty if they can."""
        urls = cluster.kubernetes.api_urls if cluster.kubernetes else ()
        limit_s = self.links.extend_wait(PROMPT_S, SURVEY_ROUND_TRIPS)
        found = ask_all(urls, lambda url: self.check(name, cluster, url), limit_s)
        known = {Refusal.kind, Denied.kind}
        return "; ".join(each.reason for each in found.values() if isinstance(each, NoAnswer) and each.kind in known)


def explain_unusable_kubeconfig(apis: ApiServerClients, reference: str) -> str:
    """Say why the kubeconfig is unusable; empty if it is readable and complete. No API server is contacted."""
    try:
        apis.at(reference, "https://localhost")
    except QuorateError as error:
        return str(error)
    return ""


def may_be_kubeadm(cluster: Cluster) -> bool:
    """Tell whether etcd or an API server is a static pod, as kubeadm makes them."""
    return may_any_be_from_kubeadm((cluster.etcd.process, *cluster.api_processes))


def read_kubeadm_config(api: ApiServerClient, cluster: Cluster) -> str:
    """Read kubeadm's ClusterConfiguration; "" if there is none. A cluster without kubeadm needs no right for that."""
    try:
        return api.read_kubeadm_config()
    except Forbidden:  # an API server says so before it looks whether the ConfigMap exists
        if not may_be_kubeadm(cluster):
            return ""
        require_kubeadm_rights(api)
        raise


def require_kubeadm_rights(api: ApiServerClient) -> None:
    if missing := api.missing_kubeadm_rights():
        raise Refusal(
            f"the user of `kubernetes.kubeconfig` may not {' or '.join(missing)}, which scale, migrate, "
            "update-member, upgrade and set-flags need",
            next=advise("page", "needs"),
        )
