"""Every command and console page that reads a cluster, a backup or the change log, one after another on one lab.

Each has its time, the most memory of the daemon, and the longest write of a client. Continuous
backup is on, and after the first backup the log gets a change or a deletion of every 20th record. The operations that
change the cluster come last; they stop etcd, so their longest write is their outage. A command that fails is counted,
and the others still run. A plan that a gate refuses counts as made.

With a control plane, the commands that need an API server are timed too. The records are then not under /registry.
`snapshots browse` and the drills are left out: the first runs until it is stopped, and `snapshots extract` and
`snapshots verify --restore` do the same work.
"""

import os
import statistics
import time
from collections import defaultdict
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

from deploy.demo.narration import StoryError
from deploy.lab.clients import connect_etcd, etcd_identity
from deploy.lab.https import NoAnswerError
from deploy.lab.kubernetes_records import RECORDS_AN_APPLICATION, Application, Record
from deploy.lab.load import NAMESPACE, SEED, encode_base64, get_records_prefix
from deploy.lab.quorate_yaml import edit_cluster
from tests.tools.bench.backup_and_restore import WHY, fill_lab
from tests.tools.bench.backup_impact import FINDINGS, Timing, find_median_timing, finish_timing
from tests.tools.bench.console_client import enable_console, log_in
from tests.tools.bench.follower_site import wait_for_chains
from tests.tools.bench.memory import sample_memory
from tests.tools.bench.moment import NEARLY_FULL
from tests.tools.bench.own_lab import own_lab
from tests.tools.bench.prober import run_prober
from tests.tools.bench.rows import Row

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say
    from tests.tools.bench.backup_and_restore import Shape
    from tests.tools.bench.command import Quorate
    from tests.tools.bench.prober import Probes

HUGE_RECORDS, MEMORY_MIB = 2_500_000, 512.0
CHANGED_EVERY = 6  # applications; 22 of their 100 records are changed, and 8 are deleted
# The words in capitals are replaced.
READING_COMMANDS = (
    "status",
    "status --fresh",
    "inspect CLUSTER",
    "doctor",
    "backup CLUSTER",
    "snapshots ls CLUSTER",
    "snapshots ls CLUSTER --rebuild",
    "snapshots show CLUSTER/latest",
    "snapshots prune CLUSTER --dry-run",
    "snapshots verify CLUSTER/latest",
    "snapshots verify CLUSTER --restore",
    "snapshots pull CLUSTER/latest FILE",
    "operations ls",
    "audit verify OPERATION",
)
LOG_COMMANDS = (
    "changes CLUSTER",
    "changes CLUSTER --all",
    "snapshots verify CLUSTER --at latest",
    "snapshots pull CLUSTER --at latest FILE",
    "undelete CLUSTER --prefix /bench/deleted --dry-run",
    "revert CLUSTER --prefix /bench/changed --dry-run",
    "plan restore CLUSTER --snapshot latest",
    "plan restore CLUSTER --at latest",
    "defrag CLUSTER --dry-run",
    "maintain CLUSTER --dry-run",
    "tidy CLUSTER --dry-run",
)
API_COMMANDS = (f"snapshots extract CLUSTER/latest --namespace {NAMESPACE} --to DIRECTORY",)
PAGES = (
    "/",
    "/clusters/CLUSTER",
    "/clusters/CLUSTER.json",
    "/clusters/CLUSTER/backups",
    "/clusters/CLUSTER/plan?command=restore",
    "/clusters/CLUSTER/plan?command=restore+--at+latest",
    "/operations/OPERATION",
    "/operations/OPERATION/report",
    "/operations/OPERATION/audit",
    "/drills",
    "/schedules",
    "/reports",
)
CHANGING_COMMANDS = (
    "restore CLUSTER --at latest",
    "restore CLUSTER --snapshot latest",
    "restore CLUSTER --from-member MEMBER",
    "maintain CLUSTER",
)
MAINTAIN_GATES = ("--override-gate", "not-worth-it", "--override-gate", "single-member", "--reason", "bench")
REFUSED = 4


@dataclass
class CommandTimer:
    """Times commands and pages, and collects their rounds by name."""

    lab: Lab
    quorate: Quorate
    probes: Probes
    work: Path
    say: Say
    operation: str
    rounds: dict[str, list[tuple[Timing, float]]] = field(default_factory=lambda: defaultdict(list))
    failures: list[str] = field(default_factory=list)

    def fill_in(self, text: str) -> str:
        values = {
            "CLUSTER": self.lab.name,
            "MEMBER": self.lab.nodes[-1].name,
            "OPERATION": self.operation,
            "FILE": str(self.work / "snapshot.db"),
            "DIRECTORY": str(self.work / f"objects-{time.monotonic_ns()}"),
        }
        for name, value in values.items():
            text = text.replace(name, value)
        return text

    def time_command(self, command: str, *options: str) -> None:
        fine = (*FINDINGS, REFUSED) if command.startswith("plan ") or command.endswith("--dry-run") else FINDINGS
        words = self.fill_in(command).split()
        self.time_call(f"`{command}`", partial(self.quorate.read, *words, *options, fine=fine))
        (self.work / "snapshot.db").unlink(missing_ok=True)

    def time_call(self, name: str, call: Callable[[], object]) -> None:
        os.sync()
        with sample_memory(self.lab) as memory:
            began = time.time()
            try:
                call()
            except (StoryError, NoAnswerError) as error:
                self.failures.append(name)
                self.say(f"bench: FAILED after {time.time() - began:.1f} s: {error}")
                return
            timing = finish_timing(self.lab, self.probes, began)
        self.rounds[name].append((timing, memory.peak))
        self.say(f"bench: {name}: {timing}, daemon {memory.peak:.0f} MiB")


def measure_commands(say: Say, shape: Shape, times: int) -> Iterator[Row]:
    with own_lab(replace(shape.spec, name="bench-commands", sandbox=True), say) as (lab, quorate, work):
        fill_lab(lab, shape, say)
        enable_console(lab)
        with edit_cluster(lab) as cluster:
            cluster["backup"] |= {"continuous": True, "every": "1d"}
        quorate.read("up", "--detach")
        wait_for_chains(lab.folder / "state", 1)
        (first, *_) = (each.name for each in lab.folder.glob("state/operations/backup-*"))
        client = log_in(quorate)
        with run_prober(lab, work) as probes:
            timer = CommandTimer(lab, quorate, probes, work, say, first)
            for command in (READING_COMMANDS + (API_COMMANDS if lab.kubeconfig else ())) * times:
                timer.time_command(command)
            timer.time_call("the follower, during the changes", partial(write_changes, lab, shape.records))
            for command in LOG_COMMANDS * times:
                timer.time_command(command)
            for path in PAGES * times:
                timer.time_call(f"page `{path}`", partial(client.fetch_page, timer.fill_in(path)))
            for command in CHANGING_COMMANDS * times:
                gates = (*NEARLY_FULL, *WHY) if command.startswith("restore") else MAINTAIN_GATES
                timer.time_command(command, "--confirm", lab.name, *gates)
    yield from list_command_rows(timer.rounds, timer.failures, shape.records)


def write_changes(lab: Lab, records: int) -> None:
    """Change Pods and Leases, and delete ReplicaSets. Then change one key outside Kubernetes, and delete another."""
    from deploy.lab.large_cluster import Writer

    writer = Writer(lab.etcd.endpoints[0], etcd_identity(lab), get_records_prefix(lab))
    numbers = range(0, records // RECORDS_AN_APPLICATION, CHANGED_EVERY)
    writer.write(
        Record(each.key, b"") if each.key.startswith("replicasets/") else each
        for number in numbers
        for each in Application(SEED, number, version=3).list_records()
        if each.key.startswith(("pods/", "leases/", "replicasets/"))
    )
    writer.caller.close()
    etcd = connect_etcd(lab, lab.etcd.endpoints[0])
    for key, value in ((b"/bench/deleted", b"1"), (b"/bench/changed", b"1"), (b"/bench/changed", b"2")):
        etcd.call("POST", "/v3/kv/put", {"key": encode_base64(key), "value": encode_base64(value)})
    etcd.call("POST", "/v3/kv/deleterange", {"key": encode_base64(b"/bench/deleted")})
    time.sleep(3)  # the change log promises to have a write within 2 s


def list_command_rows(
    rounds: dict[str, list[tuple[Timing, float]]], failures: list[str], records: int
) -> Iterator[Row]:
    for name, measured in rounds.items():
        timing = find_median_timing([each for each, _ in measured])
        memory_mib = statistics.median(each for _, each in measured)
        details = f"daemon {memory_mib:.0f} MiB, longest write {timing.longest_write_s:.2f} s"
        yield Row(name, None, " s", timing.took_s, details)
    peak_mib, name = max((peak, name) for name, measured in rounds.items() for _, peak in measured)
    yield Row("the daemon's memory, at most", MEMORY_MIB if records == HUGE_RECORDS else None, " MiB", peak_mib, name)
    yield Row("commands and pages that failed", 0, "", len(failures), ", ".join(failures))
