"""Name what a deletion waits for, with the command that ends the wait. Quorate itself removes no finalizer."""

import json
from collections.abc import Iterable, Iterator
from datetime import datetime

from quorate.advice import Advice
from quorate.engine.undeletion import Omission
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.recreation import list_foreign_finalizers
from quorate.undelete.comparison import LiveState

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
