"""What has to be true after a loss of power, beside the count of writes. It shares no code with Quorate."""

import socket
import ssl
from typing import TYPE_CHECKING, Any

from deploy.lab.clients import connect_etcd
from deploy.lab.node_access import run_checked
from deploy.lab.process import poll_until
from tests.tools.robustness.acknowledged import describe_keys
from tests.tools.robustness.checker import HELD
from tests.tools.robustness.cluster_checks import list_disagreements
from tests.tools.robustness.lab_reader import read_lab, read_node
from tests.tools.robustness.machine_cases import ROTATION, SET_FLAGS
from tests.tools.robustness.readings import RESTORED
from tests.tools.robustness.writers import LOAD, PREFIX, Writers

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from deploy.lab.spec import Lab, Node
    from tests.tools.robustness.readings import NodeReading, Reading, Write
    from tests.tools.robustness.tired_operator import Operator

FLAG = "snapshot-count"
SUCCESSES = {ROTATION: "rotated", SET_FLAGS: "configured"}
LEFTOVERS_S = 20  # a node lifts the fault of a drill by a timer
ANSWER_S = 10
READ_FLAG = f"tr '\\0' '\\n' < /proc/$(pidof -s etcd)/cmdline | grep -e --{FLAG}= || true"


def read_settings(lab: Lab, operation: str) -> dict[str, object]:
    """Read from the running members what the operation changes, if that is not their data."""
    if operation == ROTATION:
        ports = ((node, port) for node in lab.nodes for port in (2379, 2380))
        return {f"the certificate of {node.name}:{port}": read_certificate(lab, node, port) for node, port in ports}
    nodes = lab.nodes if operation == SET_FLAGS else ()
    return {f"--{FLAG} of {node.name}": run_checked(lab, node, "sh", "-c", READ_FLAG) for node in nodes}


def read_certificate(lab: Lab, node: Node, port: int) -> bytes | None:
    context = ssl.create_default_context(cafile=lab.etcd.ca)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(lab.etcd.cert, lab.etcd.key)
    with (
        socket.create_connection((node.address, port), ANSWER_S) as plain,
        context.wrap_socket(plain, server_hostname=node.address) as secure,
    ):
        return secure.getpeercert(binary_form=True)


def list_wrong_settings(
    before: Mapping[str, object], after: Mapping[str, object], operation: str, outcome: str
) -> Iterator[str]:
    """After a success every member has the change, and otherwise none has it."""
    is_success = outcome == SUCCESSES.get(operation)
    for name in before:
        if (before[name] != after[name]) != is_success:
            yield f"{name} {'has not' if is_success else 'has'} changed, and the outcome is {outcome}"


def list_returned_writes(writes: Sequence[Write], after: Reading, revision: int) -> Iterator[str]:
    """After the restore of a backup, no member has a later write of the former cluster."""
    former = next(each.cluster_id for each in writes if each.revision)
    later = {each.key for each in writes if each.cluster_id == former and each.revision > revision}
    for name, member in after.members.items():
        if member.cluster_id == former:
            yield f"{name} still has the former cluster id, although the backup is restored"
        yield from describe_keys(f"{name} has writes from after the backup", later & member.keys.keys())


def list_unfinished_operations(operator: Operator, backup: str) -> Iterator[str]:
    """Every operation has ended, and its record has the outcome that it has reported."""
    outcomes: dict[str, Any] = {name: result.get("outcome") for name, result in operator.results.items()}
    for operation, outcome in outcomes.items():
        if outcome in (None, HELD):
            yield f"{operation} has not ended: its outcome is {outcome}"
        elif (recorded := operator.product.recorded(operation)) != outcome:
            yield f"{operation} has ended as {outcome}, and its record says {recorded or 'nothing'}"
    if not operator.product.recorded(backup):
        yield f"{backup} has ended, and its record says nothing"


def await_clean_nodes(lab: Lab) -> list[str]:
    """List what Quorate has left on the nodes."""
    found: list[str] = []

    def is_clean() -> bool:
        found[:] = [flaw for node in lab.nodes for flaw in list_leftovers(node.name, read_node(lab, node))]
        return not found

    poll_until(is_clean, LEFTOVERS_S, 1.0)
    return found


def list_leftovers(name: str, node: NodeReading) -> Iterator[str]:
    if node.claim:
        yield f"{name} is still claimed: {node.claim}"
    for each in (*node.bars, *node.units, *(table for table in node.tables if "quorate" in table)):
        yield f"{name} still has {each}"


def try_further_restore(operator: Operator, before: Reading, overrides: Sequence[str]) -> Iterator[str]:
    """Back up, write a key and restore: the members have to return to the backup, without a hold."""
    lab = operator.injection.machines.lab
    if not (snapshot := operator.ask("backup", lab.name)[1].get("snapshot")):
        yield "no further backup can be taken"
        return
    etcd = connect_etcd(lab, lab.nodes[0].client_url)
    if not Writers(lab, "further").put(etcd, "after-the-backup", 0).revision:
        yield "the cluster takes no write after the further backup"
    _, result = operator.ask("restore", lab.name, "--snapshot", snapshot, "--confirm", lab.name, *overrides)
    if result.get("outcome") != RESTORED:
        yield f"a further restore ends as {result.get('outcome')}: {(result.get('error') or {}).get('message')}"
        return
    after = read_lab(lab)
    flaws = [f"{name} serves no client: {reason}" for name, reason in after.silent.items()]
    flaws += (*list_disagreements(after), *(flaw for each in after.nodes.items() for flaw in list_leftovers(*each)))
    for name, member in after.members.items():
        changed = member.keys.items() ^ before.members[name].keys.items()
        flaws += describe_keys(f"{name} differs", {key for key, _ in changed if key.startswith((PREFIX, LOAD))})
    yield from (f"after a further restore, {flaw}" for flaw in flaws)
