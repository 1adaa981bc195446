"""Run a restore beside a writer, and compare every figure of loss that Quorate prints with the lost writes.

For about half of the restores, a second person approves after 25 or 40 s. In two of three steps, the client pauses
twice for 12 s before the restore.
"""

import json
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from itertools import count
from typing import TYPE_CHECKING, Any
from urllib.request import urlopen

from deploy.lab.https import NoAnswerError
from deploy.lab.printed_figures import PrintedLoss, judge_report, read_loss
from deploy.lab.process import poll_until
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.write_journal import WriteJournal
from tests.tools.year import administrator
from tests.tools.year.first_member import check_restore_way
from tests.tools.year.loss_checks import judge_least_loss, judge_loss_order
from tests.tools.year.site import POLL_S

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from deploy.lab.spec import Node
    from deploy.lab.write_journal import Write
    from tests.tools.year.site import Site

LEAST_LOSS_S = 2.0
KEYS_OF_A_STEP = 10**6
APPROVAL_DELAYS_S = (0, 0, 25, 40)  # since the command; with 0, no second person is asked
PLANNING_S = 300
WRITE_PAUSE_S = 0.1
QUIET_S = 12  # longer than the daemon's interval between two readings of the revision
RPO_METRIC = re.compile(r'^quorate_rpo_current_seconds\{.*bound="(\w+)".*\} (\S+)', re.MULTILINE)


@dataclass(slots=True)
class JudgedRestore:
    """One restore, and what Quorate has said about its loss beforehand."""

    site: Site
    journal: WriteJournal
    printed: list[PrintedLoss] = field(default_factory=list)
    available: set[Write] = field(default_factory=set)  # the writes that the best source has

    def pause_writer(self) -> None:
        """For two of three steps: pause, write again, and then pause until the restore has ended."""
        if self.site.number % 3:
            self.journal.is_paused = True
            time.sleep(QUIET_S)  # the pause is the fault
            self.journal.is_paused = False
            self.journal.wait_for_writes()
            self.journal.is_paused = True
            time.sleep(QUIET_S)

    def note_stored_writes(self) -> None:
        """Note the writes so far, before a snapshot or the change log gets them."""
        self.available.update(self.journal.writes)

    def note_surviving_writes(self, survivors: Sequence[Node], *, may_be_silent: bool = False) -> None:
        for node in survivors:
            with suppress(NoAnswerError) if may_be_silent else nullcontext():
                self.available.update(self.journal.list_held_writes(node))

    def note_overview(self) -> None:
        """Note what the overview and the metric say about the best source in the store."""
        asked_at = time.monotonic()
        cluster = self.site.ask()[1]["clusters"][0]
        overview, is_growing = cluster["rpo_now"], "so far" in json.dumps(cluster["findings"])
        if overview and not is_growing:  # the daemon learns of the stop at its next poll
            poll_until(lambda: self._read_metric().get("most_s", 0.0) <= overview["most_s"] + 1, 2 * QUIET_S, POLL_S)
        metric = self._read_metric()
        for place, bounds in (("the overview", overview), ("the metric", metric)):
            if bounds:
                self.printed.append(
                    PrintedLoss(place, **bounds, asked_at=asked_at, read_at=time.monotonic(), is_growing=is_growing)
                )
            else:
                self.site.flaws.append(f"{place} has no figure of the loss")

    def _read_metric(self) -> dict[str, float]:
        address = json.loads((self.site.product.state / "daemon.json").read_text())["metrics"]
        with urlopen(f"http://{address}/metrics", timeout=10) as answer:
            return {f"{bound}_s": float(value) for bound, value in RPO_METRIC.findall(answer.read().decode())}

    def run(self, *words: str, gates: tuple[str, ...] = ()) -> None:
        """Read the plan, and restore. For some restores, a second person approves late."""
        site = self.site
        is_store_source = "--from-member" not in words
        self._note_plan("restore", site.cluster, *words, "--dry-run", "--verbose", is_store_source=is_store_source)
        delay_s = random.Random(f"{site.lab.spec.shape} {site.number}").choice(APPROVAL_DELAYS_S)
        delay_s = 0 if site.drafted_name else delay_s  # on an empty machine, the person is alone
        with require_second_person(site) if delay_s else nullcontext(), ThreadPoolExecutor(1) as pool:
            result = pool.submit(
                site.run_operation, "restore", *words, "--as", "ann", outcome="restored", gates=gates
            )
            if delay_s:
                time.sleep(delay_s)  # the delay is the fault
                poll_until(
                    lambda: result.done() or self._approve_plan(is_store_source=is_store_source), PLANNING_S, POLL_S
                )
        advice = result.result()
        site.expected = replace(site.expected, new_cluster=True)
        administrator.follow_restore(site.lab, advice)
        check_restore_way(site, has_quorum=not site.wiped, is_from_member=not is_store_source)

    def _approve_plan(self, *, is_store_source: bool) -> bool:
        cluster: dict[str, Any] = self.site.ask()[1]["clusters"][0]
        if not (approval := (cluster["now"] or {}).get("approval")):
            return False
        self._note_plan("approve", cluster["running"], "--as", "kim", "--verbose", is_store_source=is_store_source)
        self.site.require("approve", cluster["running"], "--digest", approval["digest"], "--as", "kim")
        return True

    def _note_plan(self, *words: str, is_store_source: bool) -> None:
        asked_at = time.monotonic()
        ran = self.site.product.run(*words)
        if not is_store_source:
            return  # the plan for a member's data names no time, so a figure in it is that of another source
        if loss := read_loss(f"`quorate {words[0]}`", ran.stdout + ran.stderr, asked_at):
            self.printed.append(loss)
        elif self.site.has_daemon:
            self.site.flaws.append(f"the plan names no loss: {ran.stdout}{ran.stderr}")


@contextmanager
def require_second_person(site: Site) -> Iterator[None]:
    with edit_cluster(site.lab) as cluster:
        cluster["approval"] = {"people": 2}
    try:
        yield
    finally:
        with edit_cluster(site.lab) as cluster:
            del cluster["approval"]
        site.require("reload")  # the daemon takes no weaker rule by itself


@contextmanager
def judge_restore(site: Site, *, has_log: bool, loses_least: bool = False) -> Iterator[JudgedRestore]:
    """Write during the block. `has_log`: the change log has every write since the source."""
    journal = WriteJournal(site.lab, numbers=count(site.number * KEYS_OF_A_STEP), pause_s=WRITE_PAUSE_S)
    restore = JudgedRestore(site, journal)
    with journal.keep_writing():
        journal.wait_for_writes()
        yield restore
        has_paused, journal.is_paused = journal.is_paused, False
        journal.wait_for_writes()
    result = site.last_result
    written_at = [each.acknowledged_at for each in journal.writes if each.revision < result["served_revision"]]
    lost = journal.take_lost_writes()
    site.flaws += judge_least_loss(lost, restore.available)
    if loses_least and lost and (span_s := lost[-1].acknowledged_at - lost[0].acknowledged_at) > LEAST_LOSS_S:
        site.flaws.append(f"the advice has lost {len(lost)} writes of {span_s:.1f} s")
    figures = [*restore.printed]
    if loss := result.get("loss"):
        figures.append(PrintedLoss("the result", loss["least_s"], loss["most_s"]))
    site.flaws += judge_loss_order(figures, written_at)
    if has_paused or not site.has_daemon:
        site.flaws += judge_sparse_figures(site, journal, lost, figures)
    else:
        site.flaws += journal.judge_figures(result, lost, has_log=has_log, printed=restore.printed)
    if site.has_daemon:
        site.flaws += judge_report(result, site.product.run("report", result["operation"], "-f", "json").stdout)


def judge_sparse_figures(
    site: Site, journal: WriteJournal, lost: Sequence[Write], figures: Sequence[PrintedLoss]
) -> Iterator[str]:
    """Judge the figures if the writer has paused, or no daemon has seen it. They may be far apart or missing."""
    kept_at, lost_at = ([each.acknowledged_at for each in writes] for writes in (journal.writes, lost))
    for each in figures:
        figure = replace(each, least_s=0.0) if site.lab.kubeconfig else each  # Kubernetes writes during a pause
        yield from figure.judge_bounds(kept=kept_at, lost=lost_at)
    if lost and site.has_daemon and not site.last_result.get("loss"):
        yield f"the restore names no loss, and {len(lost)} writes are lost"
