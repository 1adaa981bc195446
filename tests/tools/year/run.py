"""Runs a sequence: before each step clients write, and after it the cluster, a backup and `quorate` are judged."""

import time
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from deploy.lab import k3s_program
from deploy.lab.errors import LabError
from deploy.lab.etcd_release import get_release
from deploy.lab.https import NoAnswerError
from deploy.lab.process import poll_until
from deploy.lab.workloads import create_volume
from tests.tools.robustness.product import Product
from tests.tools.robustness.writers import load_base_keys
from tests.tools.year.checker import judge_cluster
from tests.tools.year.client_data import write_changes
from tests.tools.year.installer import ask_installer
from tests.tools.year.inventory import complete_inventory
from tests.tools.year.observations import Data, Expected
from tests.tools.year.observer import observe_cluster
from tests.tools.year.site import POLL_S, Backup, CommandError, Site, describe_answer, poll_flaws
from tests.tools.year.steps import STEPS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

    from deploy.lab.spec import Lab
    from tests.tools.year.observations import Observation
    from tests.tools.year.sequence import Step

COMMAND_S = 1500
SETTLE_S = 180  # an API server may need two minutes to connect to its member again
BACKUP_S = 300


@dataclass(frozen=True, slots=True)
class StepResult:
    """How one step ended. Number 0 is the check of the new lab."""

    number: int
    name: str
    duration_s: float
    flaws: tuple[str, ...]
    note: str = ""


@dataclass(slots=True)
class Run:
    """A site, and the observation that the next step is compared with."""

    site: Site
    before: Observation
    reported: set[str] = field(default_factory=set)

    def run_sequence(self, steps: Iterable[Step]) -> Iterator[StepResult]:
        """Go on after a flaw, unless a command has failed and the cluster is not as expected either."""
        began = time.monotonic()
        self.check_cluster()
        self.check_quorate()
        yield self.finish_step("the new lab", began)
        for step in steps if self.site.backups else ():
            began = time.monotonic()
            succeeded = self.run_step(step)
            intact = self.check_cluster() and self.check_quorate()
            yield self.finish_step(str(step), began)
            if not (succeeded or intact):
                return

    def run_step(self, step: Step) -> bool:
        site = self.site
        site.number, site.wiped, site.note = site.number + 1, False, ""
        site.expected = replace(site.expected, new_cluster=False, new_certificates=False, new_authority=False)
        try:
            site.expected = replace(site.expected, data=write_changes(site.lab, site.expected.data, site.number))
            STEPS[step.kind](site, step.argument)
        except (CommandError, LabError, NoAnswerError) as error:
            site.flaws.append(str(error))
            return False
        return True

    def check_cluster(self) -> bool:
        """Judge the cluster until it has settled, and then ask its installer. Tell whether nothing new is wrong."""
        before = self.before

        def judge() -> list[str]:
            self.before = observe_cluster(self.site.lab)
            return judge_cluster(self.site.expected, before, self.before)

        flaws = poll_flaws(judge, SETTLE_S, self.reported)
        if not flaws and self.site.lab.agents:
            flaws = ask_installer(self.site.lab, self.site.number)
        self.site.flaws += flaws
        return not flaws

    def check_quorate(self) -> bool:
        """Judge the next scheduled backup, and then the overview. Tell whether nothing new is wrong."""
        site, count = self.site, len(self.site.flaws)
        try:
            if site.continuous:
                site.wait_for_log()
            snapshot = run_scheduled_backup(site)
            site.backups.setdefault(site.number, Backup(snapshot, site.expected.data))
            for identity in site.identities[-1:]:
                site.require("keys", "test", site.cluster, "--identity", str(identity))
            site.check_overview(snapshot=snapshot, known=self.reported)
        except CommandError as error:
            site.flaws.append(str(error))
        return len(site.flaws) == count

    def finish_step(self, name: str, began: float) -> StepResult:
        flaws, self.site.flaws = tuple(self.site.flaws), []
        self.reported.update(flaws)
        return StepResult(self.site.number, name, time.monotonic() - began, flaws, self.site.note)


def begin_run(lab: Lab, record: Path | None = None, *, continuous: bool = False) -> Run:
    """Fill a new lab, start the daemon, and note what works."""
    complete_inventory(lab, continuous=continuous)
    product, release = Product(lab, COMMAND_S), get_release(lab.spec)
    if lab.agents:
        create_volume(lab, lab.nodes[0])
    product.up()
    data = write_changes(lab, Data(load_base_keys(lab)), 0)
    first = observe_cluster(lab)
    services = first.machines[lab.nodes[0].name].services
    version = k3s_program.ETCD_VERSION if lab.spec.shape == "k3s" else release.version
    expected = Expected(lab.nodes, version, lab.spec.quota_mib << 20, data, services)
    return Run(Site(product, expected, release, lab.spares, record, continuous), first)


def run_scheduled_backup(site: Site) -> str:
    """Let the schedule start its next run now, and return the snapshot once the whole run has ended."""
    code, started = site.ask("schedule", "run-now", site.cluster)
    if code and started.get("outcome") == "skipped":
        site.require("backup", site.cluster, outcome="verified")  # it waits for that of the change log or a restore
        started = site.require("schedule", "run-now", site.cluster)
    elif code:
        raise CommandError(f"`quorate schedule run-now` ended with exit {code}: {describe_answer(started)}")
    operation = started["operation"]
    snapshot: str = site.require("watch", operation, outcome="verified")["snapshot"]
    runs: list[dict[str, Any]] = []

    def has_ended() -> bool:
        runs[:] = site.require("schedule", "history", site.cluster, "--limit", "1")["runs"]
        return bool(runs[0]["outcome"] != "running")

    poll_until(has_ended, BACKUP_S, POLL_S)
    if (runs[0]["outcome"], runs[0]["snapshot"]) != ("verified", snapshot):
        raise CommandError(f"the scheduled run of {snapshot} is not verified: {describe_answer(runs[0])}")
    return snapshot
