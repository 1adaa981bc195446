"""Name what a deletion waits for, with the command that ends the wait. Quorate itself removes no finalizer."""

import json
from collections.abc import Iterator
from datetime import datetime

from quorate.advice import Advice
from quorate.engine.undeletion import Omission
from quorate.kubernetes.recreation import list_foreign_finalizers
from quorate.undelete.comparison import LiveState

STUCK_S = 10.0  # a controller that runs has usually removed its finalizer by then


def list_blockers(listed: LiveState, namespace: str, now: float) -> Iterator[Omission]:
    """List the objects whose removal is overdue. The time in the mark of a pod includes its grace period."""
    for name, each in listed.items():
        marked_at = each["metadata"].get("deletionTimestamp")
        if not marked_at or now - datetime.fromisoformat(marked_at).timestamp() < STUCK_S:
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
