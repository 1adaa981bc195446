"""Read the present objects of a cluster by name, and ask which rights the user of its kubeconfig lacks."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from urllib.parse import quote

from activities.cluster.queries import Tunnels, tunnel_to_api_server
from quorate.common.advice import advise
from quorate.common.errors import Denied, Refusal, Unreachable
from quorate.engine.undeletion import ObjectName, Omission, UndeleteChoice, Undeletion, Untouched
from quorate.inventory.models import Cluster
from quorate.kubernetes.api_health import advise_webhook_removal, find_dead_webhook
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.object_content import FieldDifference, build_replacement, compare_content
from quorate.kubernetes.recreation import RecreatedObject, Recreation
from quorate.ports import KubeObjectClient, KubeObjectClients
from quorate.remote.command import build_node
from quorate.undelete.comparison import (
    DEFINITION_KIND,
    LiveState,
    Resource,
    compare_objects,
    index_objects,
    is_terminating,
    list_compared_names,
    list_defined_resources,
    name_object,
    name_owners,
    name_volume,
)
from quorate.undelete.obstacles import RBAC_GROUP, Right, list_granted_rights

# In the release in which a kind becomes stable, Kubernetes stores it as beta, and does not serve that version.
STABLE_VERSIONS = {
    "certificates.k8s.io/v1beta1": "certificates.k8s.io/v1",
    "resource.k8s.io/v1beta2": "resource.k8s.io/v1",
    "storage.k8s.io/v1beta1": "storage.k8s.io/v1",
}


@dataclass
class LiveObjects:
    """The objects of a cluster, through one API server."""

    url: str
    client: KubeObjectClient
    kubeconfig: str = ""  # its reference, for the commands that Quorate advises
    resources: dict[tuple[str, str], Resource] = field(default_factory=dict)  # by API version and kind
    discovered: set[str] = field(default_factory=set)  # API versions
    answers: dict[Right, bool] = field(default_factory=dict)

    def compare(self, choice: UndeleteChoice, recreation: Recreation) -> tuple[Undeletion, Untouched, set[Right]]:
        """Compare the objects of a backup with the cluster, and list the rights that their creation lacks."""
        objects, names = index_objects(recreation), list_compared_names(recreation)
        unreadable = {name: right for name in names if (right := self.lacks_right("get", name))}
        present = self.read_objects(names)
        undeletion, untouched = compare_objects(choice, recreation, present, self.list_unserved(objects, present))
        return undeletion, untouched, {*unreadable.values(), *self.find_missing_write_rights(undeletion, objects)}

    def list_unserved(self, objects: Mapping[ObjectName, RecreatedObject], present: LiveState) -> list[ObjectName]:
        """List the objects whose kind the cluster does not serve in their version, even with its definition."""
        for name, each in objects.items():
            if name.kind == DEFINITION_KIND and (name not in present or is_terminating(present[name])):
                self.expect_definition(each.manifest)
        return [name for name in objects if not self.find_resource(name)]

    def expect_definition(self, definition: KubeObject) -> None:
        """Know the kinds of a definition that is not in the cluster yet."""
        self.resources |= list_defined_resources(definition)

    def find_resource(self, name: ObjectName) -> Resource | None:
        """Return the resource of an object; None if the cluster serves its kind in no version of the same form."""
        versions = (name.api_version, *filter(None, [STABLE_VERSIONS.get(name.api_version)]))
        return next(filter(None, (self._discover(each, name.kind) for each in versions)), None)

    def _discover(self, version: str, kind: str) -> Resource | None:
        if (version, kind) not in self.resources and version not in self.discovered:
            listing = self.client.read_object(f"/{'apis' if '/' in version else 'api'}/{quote(version)}") or {}
            self.discovered.add(version)
            for each in listing.get("resources") or ():
                if "/" not in each["name"]:
                    self.resources[version, each["kind"]] = Resource(version, each["name"], each["namespaced"])
        return self.resources.get((version, kind))

    def convert_to_served(self, manifest: KubeObject) -> KubeObject:
        resource = self.find_resource(name_object(manifest))
        return manifest | {"apiVersion": resource.api_version} if resource else manifest

    def format_collection(self, name: ObjectName) -> str:
        if resource := self.find_resource(name):
            return resource.format_collection(name.namespace)
        raise Refusal(f"the cluster does not serve {name.kind} in {name.api_version}")

    def format_path(self, name: ObjectName) -> str:
        return f"{self.format_collection(name)}/{quote(name.name, safe='')}"

    def read_object(self, name: ObjectName) -> KubeObject | None:
        return self.client.read_object(self.format_path(name)) if self.find_resource(name) else None

    def read_objects(self, names: Iterable[ObjectName]) -> LiveState:
        """Read those objects that exist, and that this user may read."""
        return {
            name: found for name in names if not self.lacks_right("get", name) and (found := self.read_object(name))
        }

    def list_metadata(self, names: Iterable[ObjectName]) -> dict[ObjectName, KubeObject]:
        """List the metadata of all objects that have the kind and the namespace of one of these."""
        return {
            replace(kind, name=each["metadata"]["name"]): each
            for kind in {ObjectName(name.api_version, name.kind, name.namespace, "") for name in names}
            if self.find_resource(kind)
            for each in self.client.list_object_metadata(self.format_collection(kind))
        }

    def try_replacement(self, former: KubeObject, stored: KubeObject) -> list[FieldDifference]:
        """Ask the API server what the former content would change. Nothing is written; Refusal if it is rejected."""
        path = self.format_path(name_object(former))
        if (present := self.client.read_object(path)) is None:
            raise Refusal("it is deleted")
        stored = stored | {
            "metadata": stored["metadata"] | {"resourceVersion": present["metadata"]["resourceVersion"]}
        }
        return compare_content(
            self.client.replace_object(path, self.convert_to_served(build_replacement(former, stored)), dry_run=True),
            present,
        )

    def explain_rejection(self, subject: str, reason: str) -> Omission:
        """If a webhook cannot be called, add the command that removes it."""
        if not (webhook := find_dead_webhook(reason)):
            return Omission(subject, reason)
        owners = tuple(self.client.list_webhook_owners(webhook, reason))
        advice = advise_webhook_removal(webhook, owners, kubeconfig=self.kubeconfig, url=self.url)
        return Omission(subject, reason, next=str(advice))

    def build_right(self, verb: str, name: ObjectName) -> Right | None:
        """Return the right to do this with objects of the kind; None if the cluster does not serve it."""
        if (resource := self.find_resource(name)) is None:
            return None
        return Right(verb, name.group, resource.plural, name.namespace * resource.is_namespaced)

    def is_allowed(self, right: Right) -> bool:
        if right not in self.answers:
            self.answers[right] = self.client.is_allowed(right.attributes)
        return self.answers[right]

    def lacks_right(self, verb: str, name: ObjectName) -> Right | None:
        right = self.build_right(verb, name)
        return right if right and not self.is_allowed(right) else None

    def find_missing_write_rights(
        self, undeletion: Undeletion, objects: Mapping[ObjectName, RecreatedObject]
    ) -> set[Right]:
        """Ask for every right that the step `create` uses."""
        written = (*undeletion.creates, *undeletion.completes)
        needed = (
            *((verb, name) for name in undeletion.creates for verb in ("get", "create")),
            *(("patch", name) for name in written),
            *(("patch", name_volume(each.volume)) for each in undeletion.binds),
            *(("get", owner) for name in written for owner in name_owners(objects[name]).values()),
        )
        missing = (
            *(self.lacks_right(verb, name) for verb, name in needed),
            *(self._lacks_role_right(name, objects) for name in undeletion.creates if name.group == RBAC_GROUP),
        )
        return set(filter(None, missing))

    def _lacks_role_right(self, name: ObjectName, objects: Mapping[ObjectName, RecreatedObject]) -> Right | None:
        """Return `escalate` or `bind` if the user lacks it, and also some right that the role grants."""
        reference = objects[name].manifest.get("roleRef") or {"kind": name.kind, "name": name.name}
        kind, is_binding = reference["kind"], name.kind.endswith("Binding")
        plural = f"{kind.lower()}s"
        right = Right("bind" if is_binding else "escalate", RBAC_GROUP, plural, name.namespace, reference["name"])
        if self.is_allowed(right):
            return None
        role_name = ObjectName(name.api_version, kind, name.namespace * (kind == "Role"), reference["name"])
        if role_name in objects:
            role: KubeObject | None = objects[role_name].manifest
        else:
            role = None if self.lacks_right("get", role_name) else self.read_object(role_name)
        return None if role and all(map(self.is_allowed, list_granted_rights(role, name.namespace))) else right


@dataclass(frozen=True, slots=True)
class LiveClusters:
    """Opens the first API server of a cluster that answers."""

    clients: KubeObjectClients
    tunnels: Tunnels

    @contextmanager
    def open_cluster(self, cluster: str, settings: Cluster, only_url: str = "") -> Iterator[LiveObjects]:
        assert settings.kubernetes, "the request was checked"
        nodes, reasons = [build_node(cluster, settings, member) for member in settings.members], list[str]()
        for url in (only_url,) if only_url else settings.kubernetes.api_urls:
            with ExitStack() as stack:
                try:
                    dial = stack.enter_context(tunnel_to_api_server(self.tunnels, url, nodes))
                    client = self.clients.open_objects(settings.kubernetes.kubeconfig, url, dial)
                    client.read_object("/readyz")
                except Denied:
                    raise
                except Unreachable as error:
                    reasons.append(str(error))
                    continue
                yield LiveObjects(url, client, settings.kubernetes.kubeconfig)
                return
        subject = f"an API server of {cluster} is not ready" if only_url else f"no API server of {cluster} is ready"
        message = f"{subject}: {'; '.join(reasons)}"
        raise Unreachable(message, next=advise("inspect", cluster))
