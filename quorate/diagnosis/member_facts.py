"""The state of members in a few words each, without raw errors. Members in the same state share one fact."""

from collections.abc import Iterable

from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.member_data import has_ended_on_damage
from quorate.errors import NoAnswer

STATE_TEXTS = {
    "failed": "has failed",
    "inactive": "is stopped",
    "activating": "has not finished its start",
    "active": "runs without answering",
}


def list_member_facts(case: DiagnosisContext, names: Iterable[str]) -> tuple[tuple[str, str], ...]:
    names_by_state: dict[str, list[str]] = {}
    for name in sorted(names):
        names_by_state.setdefault(describe_member(case, name), []).append(name)
    return tuple((", ".join(group), state) for state, group in names_by_state.items())


def describe_member(case: DiagnosisContext, name: str) -> str:
    etcd, node = case.seen.answering.get(name), case.seen.nodes.get(name)
    if node is None or isinstance(node, NoAnswer):
        silence = describe_silent_node(node)
        return f"answers at revision {etcd.revision}; {silence}" if etcd else f"etcd does not answer, and {silence}"
    if etcd:
        return f"answers at revision {etcd.revision}"
    state = STATE_TEXTS.get(case.unit(node).state, f"is {case.unit(node).state}")
    if not case.has_data(node):
        return f"etcd {state}, and its database is missing"
    if case.wiped(name):
        return f"etcd {state}, and its database is empty"
    if has_ended_on_damage(case, name):
        return "etcd has failed, and its data is damaged"
    return f"etcd {state}, and its data exists"


def describe_silent_node(silence: NoAnswer | None) -> str:
    if silence is None:
        return "the node was not asked"
    if silence.has_untrusted_host_key:
        return "the node has an untrusted host key"
    return "the node was not inspected in time" if silence.late else "SSH to the node fails"
