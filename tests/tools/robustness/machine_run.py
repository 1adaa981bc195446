"""One operation that a fault of machines strikes, the recovery by an operator, and the count of all writes."""

import subprocess
import time
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from deploy.lab.clients import connect_etcd
from deploy.lab.disks import sync_disk
from deploy.lab.errors import LabError
from deploy.lab.machine import DATA_MOUNT
from deploy.lab.node_access import node_exec
from deploy.lab.power import list_disks
from deploy.lab.process import poll_until
from deploy.lab.wreck import wipe_data
from tests.tools.robustness.acknowledged import describe_keys
from tests.tools.robustness.cluster_checks import list_disagreements
from tests.tools.robustness.lab_reader import read_lab
from tests.tools.robustness.machine_cases import DRILL, REPLACEMENT, RESTORE, ROTATION, SET_FLAGS, SHORT_DRILL
from tests.tools.robustness.machine_faults import DISK, ROLLED_BACK, Machines, has_marked_data, mark_data
from tests.tools.robustness.machine_injection import Injection
from tests.tools.robustness.power_checks import (
    FLAG,
    await_clean_nodes,
    list_returned_writes,
    list_unfinished_operations,
    list_wrong_settings,
    read_settings,
    try_further_restore,
)
from tests.tools.robustness.product import Product
from tests.tools.robustness.readings import RESTORED
from tests.tools.robustness.tired_operator import DeadEndError, Operator
from tests.tools.robustness.transcript import Transcript
from tests.tools.robustness.write_count import Ledger, format_count, list_lost_writes
from tests.tools.robustness.writers import run_writers

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from deploy.lab.spec import Lab, Node
    from tests.tools.robustness.machine_cases import MachineCase
    from tests.tools.robustness.readings import Reading
    from tests.tools.robustness.writers import Writers

RECOVERY_S = 240
SERVES_S = 30
PAUSE_S = 0.2
WRITES_SINCE_IMAGE = 500  # they stand for the hours since an image was taken
FIRST_FLAG_VALUE = 20_000  # each seed sets another value
REPLACES_DATA = {"restored", "replaced"}
LOOK = f"""
systemctl is-active etcd; grep {DATA_MOUNT} /proc/mounts; nft list tables; wc -c /var/lib/quorate/*/claim
cat /var/lib/quorate/*/claim; ls /etc/kubernetes/manifests
ls -d {DATA_MOUNT}/* {DISK}/* /var/lib/quorate/fence/*
journalctl --unit etcd --output cat | grep -v -e trace -e took | tail -n 8 | cut -c 1-300
"""


@dataclass(frozen=True, slots=True)
class MachineRun:
    """What came of one case."""

    has_struck: bool
    was_held: bool
    is_new_cluster: bool
    flaws: tuple[str, ...]
    count: str  # of the writes by their fate
    results: Sequence[Mapping[str, Any]]  # of the operations
    after: Reading
    story: str  # where the power was really cut, and how the operations ended
    details: tuple[str, ...]  # after a flaw: the commands with their answers, and the state of the nodes


def run_machine_case(
    lab: Lab,
    product: Product,
    case: MachineCase,
    loaded: Mapping[str, str],
    *,
    gates: Sequence[str] = (),
    recovery_s: float = RECOVERY_S,
) -> MachineRun:
    """Run a case on a sound cluster of three members or more. `loaded` has keys that must stay."""
    lab, transcript, name = replace(lab, kubeconfig=None), Transcript(), f"{case.seed}-{time.time_ns()}"
    injection = Injection(case, Machines(lab, lab.nodes if case.node is None else [lab.nodes[case.node]]), transcript)
    operator = Operator(product, injection, time.monotonic() + recovery_s, format_overrides(gates))
    flaws: list[str] = []
    settings = read_settings(lab, case.operation)
    with run_writers(lab, name, pause_s=PAUSE_S) as writers:
        try:
            for flaw in run_incident(operator, writers, name):
                transcript.add_line(f"FLAW: {flaw}")
                flaws.append(flaw)
        except (DeadEndError, LabError, subprocess.TimeoutExpired) as error:
            flaws.append(str(error))
            injection.mend_fault()
            injection.remove_obstacle()
    after = read_lab(lab)
    ledger = Ledger(writers.writes, list(operator.consents.values()), injection.machines.rollback)
    flaws += judge_members(ledger, after, loaded, transcript.began_at)
    if case.disks and not flaws:
        try:
            flaws += judge_power_cut(operator, writers, after, settings)
        except (DeadEndError, LabError, subprocess.TimeoutExpired, OSError) as error:
            flaws.append(str(error))
    outcomes = ", ".join(str(each.get("outcome")) for each in operator.results.values())
    first_id = next((each.cluster_id for each in writers.writes if each.revision), "")
    return MachineRun(
        has_struck=injection.struck_at is not None,
        was_held=bool(operator.choices),
        is_new_cluster=any(each.cluster_id != first_id for each in after.members.values()),
        flaws=tuple(flaws),
        count=next((format_count(ledger, each.keys) for each in after.members.values()), "no member answers"),
        results=list(operator.results.values()),
        after=after,
        story=f"cut at {injection.cut_step}; {outcomes}; " if injection.cut_step else "",
        details=(*transcript.lines, *describe_end(lab, ledger, transcript.began_at)) if flaws else (),
    )


def run_incident(operator: Operator, writers: Writers, witness: str) -> Iterator[str]:
    """Begin the operation, let the fault strike, and recover. Yield the flaws that show on the way."""
    injection, lab, case = operator.injection, writers.lab, operator.injection.case
    require_writes(writers)
    mark_data(lab, witness)
    Machines(lab, lab.nodes).run_on_each(sync_node)
    if not case.is_prepared_late:
        prepare_fault(injection, writers)
    backup = operator.ask("backup", lab.name)[1]
    if not (snapshot := backup.get("snapshot")):
        raise DeadEndError("no backup was taken before the operation")
    if case.is_prepared_late:
        prepare_fault(injection, writers)
    words = prepare_operation(injection, snapshot)
    with injection.arm_fault(operator.product):
        if not operator.start_operation(*words)[1].get("operation"):
            raise DeadEndError(f"the {case.operation} has not begun")
        operator.finish_operations()
    if not REPLACES_DATA.intersection(each.get("outcome") for each in operator.results.values()):
        for node in lab.nodes:
            if node not in list_wiped_nodes(lab, case) and not has_marked_data(lab, node, witness):
                yield f"the data of {node.name} is deleted, although no operation has replaced it"
    operator.follow_advice()
    if injection.mend_fault():  # at the latest, the next boot would
        operator.follow_advice()
    require_writes(writers)
    if case.disks:
        yield from list_unfinished_operations(operator, backup["operation"])


def judge_power_cut(
    operator: Operator, writers: Writers, after: Reading, settings: Mapping[str, object]
) -> list[str]:
    """The outcome is true, nothing is left on the nodes, and a further restore works."""
    lab, case, operation = writers.lab, operator.injection.case, operator.injection.operation
    result = operator.results[operation]
    flaws = await_clean_nodes(lab)
    flaws += list_wrong_settings(settings, read_settings(lab, case.operation), case.operation, result["outcome"])
    is_only = [each.get("outcome") for each in operator.results.values()].count(RESTORED) == 1
    if case.kind == RESTORE and case.survivor is None and result["outcome"] == RESTORED and is_only:
        flaws += list_returned_writes(writers.writes, after, result["revision"])
    operator.deadline = time.monotonic() + RECOVERY_S
    return flaws or list(try_further_restore(operator, after, format_overrides(["quorum-healthy"])))


def prepare_fault(injection: Injection, writers: Writers) -> None:
    fault = injection.case.fault
    if fault.prepare:
        fault.prepare(injection.machines)
        injection.transcript.add_line(f"FAULT: {fault.name} is prepared")
        require_writes(writers)
    if fault == ROLLED_BACK:
        etcd = connect_etcd(writers.lab, writers.lab.nodes[0].client_url)
        writers.writes.extend([writers.put(etcd, "since-image", number) for number in range(WRITES_SINCE_IMAGE)])


def prepare_operation(injection: Injection, snapshot: str) -> tuple[str, ...]:
    """Cause what the operation is for, and return its words."""
    case, lab = injection.case, injection.machines.lab
    if case.operation == DRILL:
        return DRILL, "start", str(SHORT_DRILL) if case.scenario == SHORT_DRILL.name else case.scenario, lab.name
    if case.operation == ROTATION:
        return ROTATION, lab.name
    if case.operation == SET_FLAGS:
        return SET_FLAGS, lab.name, f"{FLAG}={FIRST_FLAG_VALUE + case.seed}"
    for node in list_wiped_nodes(lab, case):
        injection.transcript.add_line(wipe_data(lab, node))
        sync_node(lab, node)
    if case.survivor is not None:
        return "restore", lab.name, "--from-member", lab.nodes[case.survivor].name
    if case.operation == REPLACEMENT:
        return REPLACEMENT, lab.name, lab.nodes[case.wiped_node].name
    return "restore", lab.name, "--snapshot", snapshot, *format_overrides(["quorum-healthy"])


def sync_node(lab: Lab, node: Node) -> None:
    """A loss of power must not take back what the run itself has prepared."""
    for disk in list_disks(lab, [node]) if lab.spec.disks else ():
        sync_disk(disk)


def list_wiped_nodes(lab: Lab, case: MachineCase) -> list[Node]:
    if case.survivor is not None:
        return [node for node in lab.nodes if node != lab.nodes[case.survivor]]
    return [lab.nodes[case.wiped_node]] if case.operation == REPLACEMENT else []


def format_overrides(gates: Sequence[str]) -> tuple[str, ...]:
    return tuple(word for gate in gates for word in ("--override-gate", gate, "--reason", "a run with faults"))


def require_writes(writers: Writers) -> None:
    since, names = time.monotonic(), {node.name for node in writers.lab.nodes}
    if not poll_until(lambda: names <= writers.since(since), SERVES_S):
        raise DeadEndError(f"no write is acknowledged through {', '.join(sorted(names - writers.since(since)))}")


def judge_members(ledger: Ledger, after: Reading, loaded: Mapping[str, str], began_at: float) -> list[str]:
    """Count the writes on every member. What several members lack is said once."""
    flaws = [f"{name} serves no client: {reason}" for name, reason in after.silent.items()]
    flaws += list_disagreements(after)
    for member in after.members.values():
        flaws += list_lost_writes(ledger, member.keys, began_at)
        flaws += describe_keys(
            "earlier keys are lost", {key for key in loaded if member.keys.get(key) != loaded[key]}
        )
    return list(dict.fromkeys(flaws))


def describe_end(lab: Lab, ledger: Ledger, began_at: float) -> Iterator[str]:
    for each in ledger.consents:
        times = f"{each.confirmed_at - began_at:.1f} s to {each.ended_at - began_at:.1f} s"
        yield f"a plan gave up the writes after revision {each.revision}: {times}, {each.outcome or 'open'}"
    for cluster_id, revision in ledger.rollback.stored.items():
        yield f"at the rollback, the store had revision {revision} of cluster {int(cluster_id):x}"
    for node in lab.nodes:
        yield f"{node.name} at the end:\n{node_exec(lab, node, ['sh', '-c', f'{{ {LOOK} }} 2>/dev/null'])[1]}"
    log = (Product(lab).state / "daemon.log").read_text(errors="replace")
    yield "the daemon's log ends:\n" + "\n".join(line[:400] for line in log.splitlines()[-25:])
