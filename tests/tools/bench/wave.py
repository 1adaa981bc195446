"""Restores that begin among a hundred scheduled backups, beside the same restores with an idle daemon.

A hundred clusters of 8 MiB have a backup due in the same minute. Meanwhile another cluster, with one member, is
restored five times. The first restore begins 2 s after the due time.
"""

import shutil
import statistics
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import yaml

from deploy.lab.errors import LabError
from deploy.lab.https import Caller, Identity
from deploy.lab.lab import LabSpec, down, up
from deploy.lab.load import build_value, encode_base64
from tests.tools.bench.backup_and_restore import WHY, describe_steps
from tests.tools.bench.command import Quorate
from tests.tools.bench.fleet import CLUSTERS, MEMBERS, PKI, build_fleet_cluster, run_member
from tests.tools.bench.rows import Row

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say

SPEC = LabSpec("bench-wave", members=1, control_plane="none")
LATER_S, OUTAGE_RATIO = 2.0, 1.2
BEGUN_AFTER_S = 2.0  # after the backups were due
RESTORES = 5
IDLE_S = 30.0  # for a restore with an idle daemon, at most, so that the backups are due after them
WAVE_S = 600.0
VALUES = 64  # of 128 KiB in each small cluster


@dataclass(frozen=True, slots=True)
class Begun:
    """One restore: from the command to its first step, and how long etcd took no write."""

    first_step_s: float
    outage_s: float
    said: str

    def __str__(self) -> str:
        return f"first step after {self.first_step_s:.1f} s, outage {self.outage_s:.2f} s ({self.said})"


@dataclass(frozen=True, slots=True)
class Wave:
    """One lab of one member, and a hundred small clusters in the same inventory."""

    lab: Lab
    quorate: Quorate
    say: Say
    idle: list[Begun] = field(default_factory=list)
    busy: list[Begun] = field(default_factory=list)

    def measure(self) -> None:
        due = (time.time() + RESTORES * IDLE_S) // 60 * 60 + 60
        self.schedule(datetime.fromtimestamp(due, UTC))
        self.quorate.read("up", "--detach")
        self.quorate.read("backup", self.lab.name)
        for _ in range(RESTORES):
            self.idle.append(self.restored("idle"))
        if time.time() > due:
            raise LabError("the restores with an idle daemon took too long: the backups were due meanwhile")
        self.say(f"bench: {CLUSTERS} backups are due at {datetime.fromtimestamp(due, UTC):%H:%M}")
        time.sleep(due + BEGUN_AFTER_S - time.time())
        for _ in range(RESTORES):
            self.busy.append(self.restored(f"{self.over(due)} of {CLUSTERS} backups over"))
        self.wait_for_backups(due)

    def schedule(self, due: datetime) -> None:
        """All on the same minute, as nightly backups are."""
        config = Path(self.lab.config)
        inventory = yaml.safe_load(config.read_text())
        for name, each in inventory["clusters"].items():
            if name != self.lab.name:
                each["backup"]["schedule"] = {"cron": f"{due.minute} {due.hour} * * *"}
        config.write_text(yaml.safe_dump(inventory))

    def restored(self, when: str) -> Begun:
        asked = time.time()
        result = self.quorate.read("restore", self.lab.name, "--confirm", self.lab.name, *WHY)
        first = min(step["started"] for step in result["steps"])
        begun = Begun(first - asked, float(result["outage_s"]), describe_steps(result))
        self.say(f"bench: {when}: {begun}")
        return begun

    def over(self, due: float) -> int:
        """How many backups have ended since."""
        operations = Path(self.lab.config).parent / "state" / "operations"
        return sum(each.stat().st_mtime >= due for each in operations.glob("backup-*/outcome.json"))

    def wait_for_backups(self, due: float) -> None:
        while (ended := self.over(due)) < CLUSTERS:
            if time.time() > due + WAVE_S:
                raise LabError(f"{ended} of {CLUSTERS} backups were over after {WAVE_S:.0f} s")
            time.sleep(0.5)
        self.say(f"bench: all backups were over after {time.time() - due:.0f} s")


def measure_wave(say: Say) -> Iterator[Row]:
    """Measure on a temporary lab; the small clusters are a few etcds on this machine."""
    home = Path(tempfile.mkdtemp(prefix="quorate-wave-"))
    down(SPEC.name)
    lab = up(SPEC, say)
    wave = Wave(lab, Quorate(lab), say)
    try:
        with ExitStack() as stack:
            urls = [stack.enter_context(run_member(home / f"etcd-{number}")) for number in range(MEMBERS)]
            for number, url in enumerate(urls):
                fill_member(url, home / f"etcd-{number}")
            add_clusters(Path(lab.config), home, urls)
            wave.measure()
    finally:
        wave.quorate.down()
        down(SPEC.name, say)
        shutil.rmtree(home, ignore_errors=True)
    yield from compare_restores(wave.idle, wave.busy)


def compare_restores(idle: list[Begun], busy: list[Begun]) -> Iterator[Row]:
    """Compare the medians."""
    before_s, first_s = (statistics.median(each.first_step_s for each in kind) for kind in (idle, busy))
    what = f"a restore among {CLUSTERS} backups: "
    yield Row(
        f"{what}first step later by", LATER_S, " s", first_s - before_s, f"{first_s:.1f} s, idle {before_s:.1f}"
    )
    idle_s, outage_s = (statistics.median(each.outage_s for each in kind) for kind in (idle, busy))
    yield Row(f"{what}outage", OUTAGE_RATIO, " x", outage_s / idle_s, f"{outage_s:.2f} s, idle {idle_s:.2f}")


def add_clusters(config: Path, home: Path, urls: list[str]) -> None:
    inventory = yaml.safe_load(config.read_text())
    inventory["stores"]["here"] = {"directory": str(home / "store")}
    inventory["clusters"] |= {f"c{number:03}": build_fleet_cluster(home, urls, number) for number in range(CLUSTERS)}
    config.write_text(yaml.safe_dump(inventory))


def fill_member(url: str, folder: Path) -> None:
    caller = Caller(url, Identity(**{key: str(folder / name) for key, name in PKI.items()}))
    for number in range(VALUES):
        put = {
            "key": encode_base64(f"/quorate-load/{number}".encode()),
            "value": encode_base64(build_value(1, number)),
        }
        caller.call("POST", "/v3/kv/put", put)
