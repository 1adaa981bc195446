"""Correct what the restored objects say about the old machines: kubeadm's ConfigMaps, and the Nodes."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import partial

from activities.cluster.queries import ForwardedApis, tunnel_to_api_server
from activities.engine.audited import AuditWriter
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.restore.control_plane_check import POLL_S, is_stale
from activities.restore.site.node_preparation import get_move
from quorate.common.errors import DidNotConverge, QuorateError
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import Leftover
from quorate.ports import ApiServerClient, KubeObjectClients
from quorate.restore.site.addresses import AddressRewrite, is_old_node
from quorate.restore.site.followups import describe_tied_volumes

# kubeadm writes the address of the control plane into each of them: for upgrades, for joins, and for kube-proxy.
KUBEADM_CONFIG_MAPS = ("kube-system/kubeadm-config", "kube-public/cluster-info", "kube-system/kube-proxy")


@dataclass(frozen=True)
class SiteRecordActivities:
    services: Services
    apis: ForwardedApis
    objects: KubeObjectClients

    @define_step("site.record")
    def rewrite_config_maps(self, step: ClusterStep) -> None:
        task = step.task
        move, url = get_move(task.shares[0]), task.api_urls[0]
        addresses, audit = AddressRewrite(move, move.new[0]), self._open_audit(step)
        with tunnel_to_api_server(self.apis.tunnels, url, [node_plan.node for node_plan in task.shares]) as dial:
            api = self.objects.open_objects(task.kubeconfig, url, dial)
            for name in KUBEADM_CONFIG_MAPS:
                step.tick(name)
                path = f"/api/v1/namespaces/{name.replace('/', '/configmaps/')}"
                old = (api.read_object(path) or {}).get("data", {})
                if data := {key: new for key, text in old.items() if (new := addresses.rewrite_text(text)) != text}:
                    audit.record_call(("configmap", name, *data), partial(api.patch_object, path, {"data": data}))

    @define_step("site.retire")
    def delete_old_nodes(self, step: ClusterStep) -> Facts:
        """Delete the Nodes of the old members. Those of workers stay: some of them may have survived."""
        task = step.task
        audit = self._open_audit(step)
        move, distribution = get_move(task.shares[0]), task.shares[0].etcd.distribution
        with self.apis.at(task.kubeconfig, task.api_urls[0], [node_plan.node for node_plan in task.shares]) as api:
            nodes = api.nodes()
            names = [node.name for node in nodes if is_old_node(node, move, task.former_hosts)]
            for name in names:
                step.tick(name)
                audit.record_call(("node", "delete", name), partial(api.delete_node, name))
            if distribution:
                self._free_leases(step, api, (distribution.id, f"{distribution.id}-etcd"))
                self._wait_for_removal(step, api, names)
        return Leftover(self._describe_volumes(task, {*task.former_hosts, *(node.name for node in nodes)})).encode()

    def _describe_volumes(self, task: ClusterStepInput, known_nodes: Collection[str]) -> str:
        url, new_nodes = task.api_urls[0], [each.node_name for each in get_move(task.shares[0]).new]
        try:
            with tunnel_to_api_server(self.apis.tunnels, url, [node_plan.node for node_plan in task.shares]) as dial:
                listed = self.objects.open_objects(task.kubeconfig, url, dial).read_object(
                    "/api/v1/persistentvolumes"
                )
        except QuorateError as error:
            return f"it is unknown which volumes are tied to lost Nodes: {error}"
        volumes = (listed or {}).get("items", ())
        return "\n".join(describe_tied_volumes(volumes, known_nodes=known_nodes, new_nodes=new_nodes))

    def _free_leases(self, step: ClusterStep, api: ApiServerClient, names: Iterable[str]) -> None:
        """Free the leases that old servers hold. Only their holders remove the finalizers of a Node."""
        for name in names:
            if (lease := api.lease(name)) and is_stale(lease, step.task.snapshot.revision + step.task.bump):
                free = partial(api.free, name, lease)
                self._open_audit(step).record_call(("lease", "free", f"kube-system/{name}"), free)

    def _wait_for_removal(self, step: ClusterStep, api: ApiServerClient, names: Collection[str]) -> None:
        """Wait until the Nodes are gone. A restore refuses a backup in which a server's Node is being deleted."""
        deadline = step.start_deadline(step.task.patience_s)
        if left := deadline.wait_until(
            lambda: ", ".join(each.name for each in api.nodes() if each.name in names), POLL_S
        ):
            raise DidNotConverge(f"the Nodes {left} are deleted, but still have finalizers")

    def _open_audit(self, step: ClusterStep) -> AuditWriter:
        return self.services.open_audit(step.ticket, step.task.api_urls[0])
