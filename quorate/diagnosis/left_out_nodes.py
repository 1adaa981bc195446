"""Findings about nodes that a restore has left out. All other findings ignore these nodes."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from quorate.advice import Advice, advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.diagnosis.silent_nodes import advise_new_machines, describe_gone_nodes
from quorate.node.facts.probe import NodeState, UnitState


def exclude_left_out_nodes(case: DiagnosisContext) -> DiagnosisContext:
    """Return the context without the nodes that a restore has left out."""
    return exclude_nodes(case, case.seen.left_out_by)


def exclude_nodes(case: DiagnosisContext, out: Collection[str]) -> DiagnosisContext:
    seen = case.seen
    if not out:
        return case

    def kept[T](each: dict[str, T]) -> dict[str, T]:
        return {name: value for name, value in each.items() if name not in out}

    disks, dials = seen.outage.disks, seen.outage.dials
    members = tuple(member for member in case.settings.members if member.name not in out)
    return replace(
        case,
        settings=case.settings.model_copy(update={"members": members}),
        seen=replace(
            seen,
            nodes=kept(seen.nodes),
            etcd=kept(seen.etcd),
            reads=kept(seen.reads),
            read_errors=kept(seen.read_errors),
            certificates=kept(seen.certificates),
            outage=replace(seen.outage, disks=disks and kept(disks), dials=dials and kept(dials)),
        ),
    )


def diagnose_left_out_nodes(case: DiagnosisContext, *, is_complete: bool = False) -> Iterator[Finding]:
    """Report what each left-out node does now, and how to bring it back into the cluster.

    `is_complete` says that the cluster has its former size without them.
    """
    for name, operation in sorted(
        case.seen.left_out_by.items(), key=lambda each: (each[0] in case.seen.unreachable, each)
    ):
        node, again = case.seen.nodes.get(name), advise("replace-member", case.name, name)
        out = f"{operation} left out {name}"
        if not isinstance(node, NodeState):
            evidence = (
                f"when it answers, its etcd and control plane are stopped; then `{again}` makes it a member again"
            )
            advice = advise_on_silent_nodes(case, is_complete=is_complete)
            yield Finding("left-out", "WARN", f"{out}, and it does not answer", evidence, advice)
        elif running := list_running_processes(case, node):
            evidence = (
                f"{', '.join(running)} runs there with the data from before the restore; the daemon stops it as "
                "soon as it detects it: start a daemon if none runs"
            )
            yield Finding(
                "left-out", "FAIL", f"{out}, and its processes run again", evidence, advise("up", "--detach")
            )
        else:
            evidence = "it answers; its etcd and control plane are stopped and hold the data from before the restore"
            yield Finding("left-out", "WARN", f"{out}, and it is not a member", evidence, again)


def advise_on_silent_nodes(case: DiagnosisContext, *, is_complete: bool) -> Advice:
    silent = tuple(each for each in sorted(case.seen.left_out_by) if each not in case.seen.reachable)
    look = advise("doctor", case.name)
    if is_complete:
        condition = f"if {describe_gone_nodes(silent)}, delete {join_names(silent)} from the inventory, and run"
        return look.with_comment(condition, advise("inspect", case.name))
    return advise_new_machines(case, silent, look, "instead")


def list_running_processes(case: DiagnosisContext, node: NodeState) -> tuple[str, ...]:
    processes = (case.settings.etcd.process, *(each.process for each in case.settings.control_plane))
    return tuple(each for each in processes if not node.units.get(each, UnitState(each)).gone)
