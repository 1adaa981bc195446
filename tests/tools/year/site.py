"""One lab with Quorate, and what is known of it after the steps so far."""

import json
import subprocess
import time
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from tests.tools.robustness.lab_reader import heard_from
from tests.tools.robustness.product import parse_object
from tests.tools.year.checker import judge_overview
from tests.tools.year.client_data import mark_revision

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence
    from pathlib import Path

    from deploy.lab.binaries import Recipe
    from deploy.lab.spec import Lab, Node
    from tests.tools.robustness.product import Product
    from tests.tools.year.observations import Data, Expected

REASON = "a step of make year"
OVERVIEW_S = 60
LOG_S = 180
POLL_S = 2.0


class CommandError(Exception):
    """A command of Quorate did not end as its documents promise."""


@dataclass(frozen=True, slots=True)
class Backup:
    """A backup, and what was written when it was taken."""

    snapshot: str
    data: Data


@dataclass(slots=True)
class Site:
    """The lab and Quorate, as the steps use them. Each step updates `expected` when its command has succeeded."""

    product: Product
    expected: Expected
    release: Recipe
    free: tuple[Node, ...]  # machines without a member; the one that has been free longest comes first
    record: Path | None = None  # gets every command and its answer, as lines of JSON
    continuous: bool = False  # the inventory has `backup.continuous`
    number: int = 0  # of the present step
    backups: dict[int, Backup] = field(default_factory=dict)  # by the number of the step
    identities: list[Path] = field(default_factory=list)  # keys that were added, and have to open new backups
    flaws: list[str] = field(default_factory=list)  # of the present step
    note: str = ""  # what the present step has drawn and counted
    expected_warnings: tuple[str, ...] = ()  # ids of findings that a fault has caused for good
    wiped: bool = False  # the present step has wiped members, so not everything can be compared with before
    last_result: dict[str, Any] = field(default_factory=dict)  # of the last operation that changed nodes
    has_daemon: bool = True  # the daemon of the lab's inventory has not been killed
    drafted_name: str = ""  # of the cluster, while the product is that of an empty machine

    @property
    def lab(self) -> Lab:
        """The lab with the expected members as its nodes."""
        return replace(self.product.lab, nodes=self.expected.members, spares=self.free)

    @property
    def cluster(self) -> str:
        return self.drafted_name or self.product.lab.name

    def list_events_gates(self) -> tuple[str, ...]:
        return ("second-etcd",) if self.lab.spec.shape == "kubespray" else ()

    def kill_daemon(self) -> None:
        self.product.kill("daemon")
        self.product.kill("temporal")
        self.has_daemon = False

    def start_daemon(self) -> None:
        if not self.ask()[1].get("daemon"):
            self.product.up()
        self.has_daemon = True

    def ask(self, *words: str) -> tuple[int, dict[str, Any]]:
        """Run a command, and return its exit code and its JSON."""
        try:
            ran = self.product.run(*words, "-o", "json")
        except subprocess.TimeoutExpired as error:
            raise CommandError(f"`quorate {' '.join(words)}` did not end in {error.timeout:.0f} s") from error
        answer = parse_object(ran.stdout) or {"error": {"message": ran.stderr.strip()[-500:]}}
        if self.record:
            with self.record.open("a") as file:
                print(json.dumps({"step": self.number, "words": words, "exit": ran.returncode, **answer}), file=file)
        return ran.returncode, answer

    def require(self, *words: str, outcome: str | None = None) -> dict[str, Any]:
        """Run a command that has to end with exit 0, and with this outcome if one is given."""
        code, answer = self.ask(*words)
        if code or (outcome and answer.get("outcome") != outcome):
            raise CommandError(f"`quorate {' '.join(words)}` ended with exit {code}: {describe_answer(answer)}")
        return answer

    def run_operation(self, runbook: str, *words: str, outcome: str, gates: Sequence[str] = ()) -> str:
        """Run an operation that changes nodes. Return all that its result says, except the list of steps."""
        overrides = [word for gate in gates for word in ("--override-gate", gate)]
        reason = ("--reason", REASON) if gates else ()
        approval = ("--confirm", self.cluster)
        answer = self.last_result = self.require(
            runbook, self.cluster, *words, *overrides, *reason, *approval, outcome=outcome
        )
        self.flaws += [f"`quorate {runbook}` says that it did harm: {each['message']}" for each in answer["worse"]]
        if not self.wiped:
            self.flaws += [f"`quorate {runbook}` has not compared: {each}" for each in answer["not_compared"]]
        return json.dumps({name: value for name, value in answer.items() if name != "steps"})

    def wait_for_log(self) -> None:
        """Wait until Quorate can read a moment that has all writes so far."""
        revision, words = mark_revision(self.lab), ("snapshots", "verify", self.cluster, "--at", "latest")

        def judge() -> list[str]:
            code, answer = self.ask(*words)
            if code:
                return [f"`quorate {' '.join(words)}` ends with exit {code}: {describe_answer(answer)}"]
            is_behind = answer["revision"] < revision
            return [f"the newest moment is revision {answer['revision']}, before {revision}"] if is_behind else []

        if flaws := poll_flaws(judge, LOG_S):
            raise CommandError(flaws[0])

    def check_overview(self, *, lost: Sequence[Node] = (), snapshot: str = "", known: Collection[str] = ()) -> None:
        """Add to the flaws what `quorate` says wrongly."""

        def judge() -> list[str]:
            code, overview = self.ask()
            members, names = len(self.expected.members), [each.name for each in self.add_ended_servers(lost)]
            return judge_overview(
                overview,
                code,
                members=members,
                lost=names,
                snapshot=snapshot,
                has_daemon=self.has_daemon,
                expected_warnings=self.expected_warnings,
            )

        self.flaws += poll_flaws(judge, OVERVIEW_S, known)

    def add_ended_servers(self, lost: Sequence[Node]) -> Sequence[Node]:
        """Add the servers that are silent without a quorum: K3s ends when a controller loses its lease."""
        members = self.expected.members
        if self.lab.spec.shape != "k3s" or len(lost) <= len(members) // 2:
            return lost
        return [each for each in members if each in lost or isinstance(heard_from(self.lab, each), str)]


def describe_answer(answer: dict[str, Any]) -> str:
    parts = [answer.get("outcome"), (answer.get("error") or {}).get("message"), answer.get("reason")]
    return "; ".join(map(str, filter(None, [*parts, *(answer.get("findings") or ())])))


def poll_flaws(judge: Callable[[], list[str]], deadline_s: float, known: Collection[str] = ()) -> list[str]:
    """Judge until nothing is wrong or the time is over. Flaws of earlier steps are `known`, and left out."""
    deadline = time.monotonic() + deadline_s
    while (flaws := [each for each in judge() if each not in known]) and time.monotonic() < deadline:
        time.sleep(POLL_S)
    return flaws
