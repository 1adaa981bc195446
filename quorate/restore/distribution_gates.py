"""Gates of a restore that ask whether the servers of K3s or RKE2 would start on the data."""

from collections.abc import Callable, Iterator

from quorate.distributions import start_checks
from quorate.distributions.start_checks import StartFindings, StartSituation
from quorate.engine.gates import GateRule, GateTable, Override, list_gates


def join_evidence(check: Callable[[StartSituation], Iterator[str]]) -> Callable[[StartSituation], str]:
    return lambda situation: "; ".join(check(situation))


SERVER_GATES: GateTable[StartSituation] = (
    GateRule("rancher-agent", join_evidence(start_checks.check_rancher_agent), Override.NEVER),
    GateRule("etcd-only-server", join_evidence(start_checks.check_etcd_only_servers), Override.NEVER),
    GateRule("tombstone", join_evidence(start_checks.check_tombstones), Override.NEVER),
    GateRule("server-settings", join_evidence(start_checks.check_server_settings), Override.ALLOWED),
    GateRule("token-differs", join_evidence(start_checks.check_tokens), Override.NEVER),
    GateRule("authority-differs", join_evidence(start_checks.check_authorities), Override.ALLOWED),
    GateRule("member-removal", join_evidence(start_checks.check_member_removals), Override.ALLOWED),
    GateRule("node-address", join_evidence(start_checks.check_node_addresses), Override.ALLOWED),
    GateRule("server-without-etcd", join_evidence(start_checks.check_servers_without_etcd), Override.ALLOWED),
)


def judge_start(situation: StartSituation) -> StartFindings:
    unreadable = situation.data.unreadable_nodes if situation.data else 0
    return StartFindings(
        program=situation.program,
        evidence={gate.id: gate.evidence for gate in list_gates(SERVER_GATES, situation)},
        differing={name: server.differing_files for name, server in situation.servers.items()},
        join_ports=tuple(sorted({each.state.settings.join_port for each in situation.servers.values()} - {0})),
        has_changed_token=any(server.state.has_changed_token for server in situation.servers.values()),
        unknown=(f"{unreadable} Nodes in the data are encrypted, and are not checked",) if unreadable else (),
    )
