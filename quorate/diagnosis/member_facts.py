"""The state of members in a few words each, without raw errors. Members in the same state share one fact."""

from collections.abc import Iterable

from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.member_data import has_ended_on_damage, is_known_as_damaged
from quorate.errors import NoAnswer
from quorate.node.facts.probe import NodeState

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
    if not case.settings.has_nodes:
        return f"answers at revision {etcd.revision}" if etcd else "etcd does not answer"
    if node is None or isinstance(node, NoAnswer):
        silence = describe_silent_node(node)
        return f"answers at revision {etcd.revision}; {silence}" if etcd else f"etcd does not answer, and {silence}"
    if etcd:
        return f"answers at revision {etcd.revision}"
    state = "failed" if has_ended_on_damage(case, name) else case.unit(node).state
    return f"etcd {STATE_TEXTS.get(state, f'is {state}')}, and its {describe_data(case, name, node)}"


def describe_data(case: DiagnosisContext, name: str, node: NodeState) -> str:
    if case.wiped(name):
        return "database is empty" if case.has_data(node) else "database is missing"
    is_damaged = is_known_as_damaged(case, name)
    return "data is damaged" if is_damaged else "data exists"


def describe_silent_node(silence: NoAnswer | None) -> str:
    if silence is None:
        return "the node was not asked"
    if silence.has_untrusted_host_key:
        return "the node has an untrusted host key"
    return "the node was not inspected in time" if silence.late else "SSH to the node fails"
