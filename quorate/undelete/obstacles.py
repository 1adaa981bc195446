"""What keeps an undelete from creating an object: a rejection, a missing right, or a deletion that has not ended."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass
from datetime import datetime
from itertools import product

from quorate.common.advice import Advice
from quorate.engine.undeletion import Omission
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.recreation import list_foreign_finalizers
from quorate.undelete.comparison import LiveState

# Describe why an API server has rejected a write, without the values that its answer may quote.

INVALID = 422
ADDRESS_TAKEN = "its port or address is taken, or is outside the cluster's range"
ADDRESS_PHRASES = ("already allocated", "failed to allocate", "not in the valid range")
WEBHOOK_DENIAL = "denied the request"
DENIALS = (WEBHOOK_DENIAL, "denied request")  # of a webhook and of an admission policy; their own text follows
VALUE_RESOURCES = ("/secrets", "/configmaps")
MESSAGE_CHARACTERS = 300


def describe_rejection(path: str, status: int, answer: str) -> str:
    """Return the server's reason. Of an invalid object, it has only the names of the fields."""
    try:
        body = json.loads(answer)
        message = str(body["message"])
        fields = sorted({each.get("field") or "?" for each in (body.get("details") or {}).get("causes") or ()})
    except ValueError, LookupError, TypeError, AttributeError:
        return f"the API server answers with status {status}"
    if "/services" in path and any(phrase in message for phrase in ADDRESS_PHRASES):
        return ADDRESS_TAKEN
    if any(each in message for each in DENIALS) and any(resource in path for resource in VALUE_RESOURCES):
        return cut_after_denial(message)[:MESSAGE_CHARACTERS]
    if status == INVALID and WEBHOOK_DENIAL not in message:
        return f"the API server calls it invalid: {', '.join(fields) or 'no field is named'}"[:MESSAGE_CHARACTERS]
    return message[:MESSAGE_CHARACTERS]


def cut_after_denial(message: str) -> str:
    """Drop the own text of a webhook or an admission policy, which may quote any value of the object."""
    return message[: min((message.index(each) + len(each) for each in DENIALS if each in message), default=None)]


# The rights that an undelete needs in the cluster.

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


# Name what a deletion waits for, with the command that ends the wait. Quorate itself removes no finalizer.

STUCK_S = 10.0  # a controller that runs has usually removed its finalizer by then


def is_overdue(stored: KubeObject, now: float) -> bool:
    """Tell whether a removal is overdue. The time in the mark of a pod includes its grace period."""
    marked_at = stored["metadata"].get("deletionTimestamp")
    return bool(marked_at) and now - datetime.fromisoformat(marked_at).timestamp() >= STUCK_S


def list_blockers(listed: LiveState, namespace: str, now: float) -> Iterator[Omission]:
    """List the objects whose removal is overdue."""
    for name, each in listed.items():
        if not is_overdue(each, now):
            continue
        if finalizers := list_foreign_finalizers(each):
            kept = [one for one in each["metadata"]["finalizers"] if one not in finalizers]
            patch = json.dumps({"metadata": {"finalizers": kept or None}}, separators=(",", ":"))
            reason = f"it has the finalizer {', '.join(finalizers)}; if no controller will remove that, run"
            advice = Advice("kubectl patch", (*name.arguments, "--type=merge", "--patch", patch))
        elif (name.group, name.kind) == ("", "Pod"):
            reason = "its kubelet has not confirmed its end; only if its node is powered off, run"
            advice = Advice("kubectl delete", (*name.arguments, "--force"))
        else:
            continue
        yield Omission(name.format_outside(namespace), reason, next=str(advice))


def list_dead_api_services(api_services: Iterable[KubeObject]) -> Iterator[Omission]:
    """List the APIs that do not answer. Kubernetes removes no namespace while it cannot list their objects."""
    for each in api_services:
        if each["spec"].get("service") and "Available" not in list_true_conditions(each):
            name = f"apiservice/{each['metadata']['name']}"
            reason = "it does not answer, so no namespace can end; you can undelete it afterwards if you now run"
            yield Omission(name, reason, next=str(Advice("kubectl delete", (name,))))


def list_true_conditions(stored: KubeObject) -> dict[str, str]:
    """Return the message of each condition that holds."""
    conditions = stored.get("status", {}).get("conditions") or ()
    return {each["type"]: each.get("message", "") for each in conditions if each["status"] == "True"}
