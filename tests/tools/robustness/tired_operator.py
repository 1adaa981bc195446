"""A tired person: takes the choices that Quorate offers, types each `next`, and confirms every plan.

The person knows nothing of the fault. They go to the machines and mend it only when an operation holds or hangs,
when a command is refused, or when the advice leads to a node. They override no gate that the advice meets.
"""

import shlex
import time
from collections import Counter
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from deploy.lab.node_access import node_exec
from tests.tools.robustness.checker import HELD
from tests.tools.robustness.machine_cases import APPROVAL, DRILL
from tests.tools.robustness.product import parse_object, parse_result
from tests.tools.robustness.write_count import Consent

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.tools.robustness.machine_injection import Injection
    from tests.tools.robustness.product import Product

WAIT = ("--wait-timeout", "4s")
HANGS_S = 15  # an operation may take so long under a fault before the person looks at the machines
DRILL_HANGS_S = 40  # a drill waits minutes for a cluster that only the person can repair
REPEAT_S, REPEATS_MAX = 2.0, 15  # for advice that was followed already
CONFIRMED = {"restore", "replace-member", "start-member", "freeze", "thaw", "lay", "tidy", "scale"}
ONLY_READING = {"watch", "operations"}
OF_THE_DAEMON = {"backup", "verify", "prune", "scheduled-backup"}
NEEDS_A_PERSON = {"claimed"}  # findings below the level FAIL
EXIT_FINDINGS, EXIT_STILL_RUNS = 3, 8
NODE_COMMAND_S = 30


class DeadEndError(Exception):
    """The offered choices and the advice do not lead to a sound cluster."""


@dataclass(slots=True)
class Operator:
    """The person, and what they have agreed to."""

    product: Product
    injection: Injection
    deadline: float
    overrides: Sequence[str] = ()  # the words for the gates that every restore of this cluster meets
    consents: dict[str, Consent] = field(default_factory=dict)  # by operation
    results: dict[str, dict[str, Any]] = field(default_factory=dict)  # of the ended operations
    seen: set[str] = field(default_factory=set)  # operations
    choices: Counter[tuple[str, str]] = field(default_factory=Counter)  # by operation and verb

    @property
    def cluster(self) -> str:
        return self.product.lab.name

    def ask(self, *words: str, is_quiet: bool = False) -> tuple[int, dict[str, Any]]:
        if time.monotonic() > self.deadline:
            raise DeadEndError("the time of the run is over, and the cluster has not recovered")
        began_at = time.monotonic()
        ran = self.product.run(*words, "-o", "json")
        if self.injection.has_interrupted(began_at) and ran.returncode:
            self.injection.transcript.add_line(f"$ {shlex.join(('quorate', *words))}  # the power was cut")
            if words[0] in ONLY_READING:
                return self.ask(*words, is_quiet=is_quiet)
            return EXIT_STILL_RUNS, {"operation": self.injection.operation}
        answer = parse_object(ran.stdout) or {"error": {"message": ran.stderr[-1000:]}}
        if not is_quiet or ran.returncode not in (0, EXIT_STILL_RUNS):
            self.injection.transcript.add_command(shlex.join(("quorate", *words)), ran.returncode, answer)
        return ran.returncode, answer

    def start_operation(self, *words: str) -> tuple[int, dict[str, Any]]:
        """Start an operation. Before a restore, read what its plan gives up."""
        plan: dict[str, Any] = {}
        if words[0] == "restore":
            words = (*words, *self.overrides)
            code, answer = self.ask(*words, "--dry-run")
            if code:
                return code, answer
            plan = {} if self.injection.is_disk_missing else answer["plan"]  # no plan names a disk's data as lost
        confirmed_at = time.monotonic()
        is_confirmed = words[:3] != (DRILL, "start", "quorum-loss")  # its restore then asks, with a plan
        code, answer = self.ask(*words, *(("--confirm", self.cluster) if is_confirmed else ()), *WAIT)
        if operation := answer.get("operation"):
            self.seen.add(operation)
            if plan.get("losses"):
                self.consents[operation] = Consent(plan["revision"], confirmed_at)
        return code, answer

    def finish_operations(self) -> None:
        """Answer and watch the open operations until all have ended."""
        began = time.monotonic()
        while running := self._list_open_operations():
            if waiting := next((each for each in running if each.get("waits_for")), None):
                self._answer_wait(waiting, running)
                began = time.monotonic()
                continue
            newest, struck_at = running[0], self.injection.struck_at
            if newest["kind"] == DRILL and struck_at and time.monotonic() - max(began, struck_at) > DRILL_HANGS_S:
                self.ask("cancel", newest["operation"])
                began = time.monotonic()
            if self._watch_operation(newest, began):
                began = time.monotonic()

    def _watch_operation(self, running: dict[str, Any], began: float) -> bool:
        """Watch until it ends or holds, and tell whether it did. A drill's own operation may wait meanwhile."""
        operation = running["operation"]
        while (watched := self.ask("watch", operation, *WAIT, is_quiet=True))[0] == EXIT_STILL_RUNS:
            if time.monotonic() - began > HANGS_S:
                self.injection.mend_fault(older_than_s=HANGS_S)
            if self.injection.case.scenario:
                return False
        outcome = watched[1].get("outcome")
        if outcome == HELD:
            self._answer_hold(operation, watched[1])
        elif outcome:
            self._note_result(operation, watched[1])
        return bool(outcome)

    def _list_open_operations(self) -> list[dict[str, Any]]:
        """List the open operations, the newest first, and note the result of those that have ended."""
        listed = self.ask("operations", "ls", is_quiet=True)[1].get("operations") or ()
        ours = [each for each in listed if each["kind"] not in OF_THE_DAEMON]
        running = [each for each in ours if "waits_for" in each]
        for each in running:
            self.seen.add(each["operation"])
            self.results.pop(each["operation"], None)  # it was aborted, and is adopted now
        while ended := self.seen - self.results.keys() - {each["operation"] for each in running}:
            self._note_result(min(ended), self.ask("watch", min(ended), *WAIT, is_quiet=True)[1])
        return running

    def _note_result(self, operation: str, result: dict[str, Any]) -> None:
        self.results[operation] = result
        self.injection.transcript.add_line(f"{operation} has ended as {result.get('outcome')}")
        self.seen.update(result.get("operations") or ())  # those that a drill has run
        if consent := self.consents.get(operation):
            self.consents[operation] = replace(
                consent,
                revision=consent.revision or result.get("revision") or 0,  # a stopped member's is known only now
                ended_at=time.monotonic(),
                outcome=result.get("outcome") or "",
            )

    def _answer_wait(self, waiting: dict[str, Any], running: Sequence[dict[str, Any]]) -> None:
        operation, case = waiting["operation"], self.injection.case
        if waiting["waits_for"] != APPROVAL:
            self._answer_hold(operation, self.ask("watch", operation, *WAIT)[1])
        elif case.goes_back and APPROVAL in case.steps:
            drill = next((each for each in running if each["kind"] == DRILL), waiting)["operation"]
            self.ask("cancel", drill)
            self.ask("watch", drill, *WAIT, is_quiet=True)
        elif waiting["kind"] != DRILL:  # a drill waits for its child, which the next listing shows as waiting too
            if not (plan := (shown := self.ask("operations", "show", operation)[1]).get("plan")):
                raise DeadEndError(f"{operation} waits for an approval, and shows no plan: {shown}")
            if plan["losses"]:
                self.consents[operation] = Consent(plan["chosen"]["snapshot"]["revision"], time.monotonic())
            self.ask("approve", operation, "--digest", waiting["approval"]["digest"])

    def _answer_hold(self, operation: str, held: dict[str, Any]) -> None:
        offered = parse_result(held).offered
        self.injection.meet_hold()
        tried = {verb: self.choices[operation, verb] for verb in offered}
        if verb := choose_answer(tried, goes_back=self.injection.case.goes_back):
            self.choices[operation, verb] += 1
            self.ask(verb, operation, *(WAIT if verb == "rollback" else ()))

    def follow_advice(self) -> None:
        """Type `quorate`, and follow its advice until it reports no failure."""
        typed: Counter[str] = Counter()
        line = ""
        while line := line or find_advice(self.ask()[1]):
            typed[line] += 1
            if typed[line] > REPEATS_MAX:
                raise DeadEndError(f"the advice goes in a circle: {line}")
            if typed[line] > 1 and not self.injection.mend_fault():
                time.sleep(REPEAT_S)  # the cluster may be about to settle
            following = self._type_line(line)
            self.finish_operations()
            line = "" if following in typed else following

    def _type_line(self, line: str) -> str:
        """Type a line of advice, and return the line that its answer names, if it has changed nothing."""
        program, *words = shlex.split(line, comments=True)
        if program != "quorate":
            if not self.injection.mend_fault():
                self._run_on_node(words)
            return ""
        while words[:1] in (["--config"], ["--timeout"]):
            words = words[2:]
        is_change = bool(CONFIRMED.intersection(words[:1])) and "--dry-run" not in words
        code, answer = self.start_operation(*words) if is_change else self.ask(*words)
        if answer.get("operation") and is_change:
            return ""
        if code not in (0, EXIT_FINDINGS) and self.injection.mend_fault():
            return ""
        return str((answer.get("error") or {}).get("next") or answer.get("next") or "")

    def _run_on_node(self, ssh_words: Sequence[str]) -> None:
        """Run the remote part of an `ssh` line in the container of the member that it names, and nowhere else."""
        lab = self.injection.machines.lab
        for at, word in enumerate(ssh_words):
            if node := next((each for each in lab.nodes if each.address == word.rpartition("@")[2]), None):
                script = " ".join(ssh_words[at + 1 :])
                code, output = node_exec(lab, node, ["timeout", str(NODE_COMMAND_S), "sh", "-c", script])
                self.injection.transcript.add_command(f"{node.name}: {script}", code, {"output": output})
                return


def choose_answer(tried: dict[str, int], *, goes_back: bool) -> str:
    """Choose among the offered verbs, each with the number of times that it was typed. "" if none is offered."""
    order = (*([("rollback", 1)] if goes_back else ()), ("retry", 2), ("rollback", 1), ("skip", 3))
    return next((verb for verb, times in order if tried.get(verb, times) < times), "abort" * ("abort" in tried))


def find_advice(overview: dict[str, Any]) -> str:
    """Return the `next` of the first finding that needs a person; "" for a sound cluster."""
    if not overview.get("clusters"):
        raise DeadEndError(f"`quorate` shows no cluster: {overview.get('error')}")
    urgent = [
        each
        for each in overview["clusters"][0]["findings"]
        if each["level"] == "FAIL" or each["id"] in NEEDS_A_PERSON
    ]
    return next((str(each["next"]) for each in urgent if each.get("next")), "quorate" if urgent else "")
