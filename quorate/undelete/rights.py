"""The rights that an undelete needs in the cluster."""

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from itertools import product

from quorate.kubernetes.kinds import KubeObject

RBAC_GROUP = "rbac.authorization.k8s.io"


@dataclass(frozen=True, slots=True, order=True)
class Right:
    """One verb on a resource, with the names of an access review."""

    verb: str
    group: str
    resource: str
    namespace: str = ""
    name: str = ""
    subresource: str = ""

    def __str__(self) -> str:
        resource = ".".join(filter(None, (self.resource, self.group)))
        subject = "/".join(filter(None, (resource, self.subresource, self.name)))
        return f"{self.verb} {subject}{f' in {self.namespace}' if self.namespace else ''}"

    @property
    def attributes(self) -> dict[str, str]:
        return {key: value for key, value in asdict(self).items() if value}


def list_granted_rights(role: KubeObject, namespace: str) -> Iterator[Right]:
    """List what a role grants on resources. Kubernetes lets a user create or bind a role who has all of that."""
    for rule in role.get("rules") or ():
        parts = (rule.get(key) or () for key in ("verbs", "apiGroups", "resources"))
        for verb, group, path, name in product(*parts, rule.get("resourceNames") or ("",)):
            resource, _, subresource = path.partition("/")
            yield Right(verb, group, resource, namespace, name, subresource)
