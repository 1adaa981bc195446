"""A daemon with a thousand clusters and hourly backups: what it costs, and whether it misses a backup.

The daemon is measured from the moment at which it is ready, so the first connections and the creation of the
schedules are included. Its figures include its child process. The embedded Temporal server has rows of its own.
Processor time is the mean, memory is the kernel's peak of resident memory, and threads are counted ten times a
second. `/metrics` is scraped every 30 s, and no page is open. The last rows have the age of the daemon's oldest
answers, because a daemon that falls behind would look cheap.

A backup is missed unless the store has a verified, encrypted backup with its bundle that began between its due time
and the next one. The benchmark computes the due times itself, so a backup is also expected if the daemon has not
created its schedule yet. It waits up to 5 minutes for the last backups. A second row adds up the runs that Temporal's
schedules count as missed or skipped.

`thousand-daemon` runs for ten minutes, so it does not show the peaks of a daemon that runs for hours.
`thousand-hours` runs for two hours, and is not part of `make bench`. With `--hanging 50`, fifty clusters never
answer, and the others are judged. A run appends a line of JSON to the file in `--samples` every 30 s, and leaves the
daemon's log beside it. Both remain after an interruption.
"""

import gzip
import json
import os
import shutil
import statistics
import subprocess
import time
from collections import Counter
from contextlib import closing
from dataclasses import asdict, dataclass
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.process import is_running, last_line, poll_until
from quorate.backup.catalogue import MANIFEST_FILE, Manifest
from tests.tools.bench.command import Quorate
from tests.tools.bench.fleet import FOUND
from tests.tools.bench.missed_backups import ExpectedBackup, match_backups
from tests.tools.bench.process_usage import ProcessUsage, count_threads, list_descendants, read_usage
from tests.tools.bench.rows import Row
from tests.tools.bench.simulation.fleet import run_daemon, simulate_fleet
from tests.tools.bench.simulation.inventory import BACKUP_EVERY_S
from worker.runtime.daemon_status import is_process_ending

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

    from deploy.lab.process import Say
    from tests.tools.bench.simulation.fleet import FleetSize, SimulatedFleet

CORES, MEMORY_MIB, THREADS, JUDGED_MINUTES = 0.5, 500, 100, 120
SCRAPE_EVERY_S, SCRAPE_TIMEOUT_S = 30, 10
THREADS_EVERY_S = 0.1
LAST_BACKUPS_S = 300  # for those that were due just before the end
MIB = 1024**2


@dataclass(frozen=True, slots=True)
class Scrape:
    took_s: float
    series: int
    size_bytes: int
    sent_bytes: int


@dataclass(frozen=True, slots=True)
class Sample:
    """One line of the file of samples."""

    at: float
    load_average: float
    daemon: ProcessUsage
    temporal: ProcessUsage
    simulation: ProcessUsage
    peak_threads: int  # of the daemon, since the sample before
    backups_due: int
    backups_stored: int
    state_mib: float
    scrape: Scrape | None  # None if it failed


class DaemonSampler:
    """Observes a running daemon and its store from outside."""

    def __init__(self, fleet: SimulatedFleet) -> None:
        record = json.loads((fleet.home / "state/daemon.json").read_text())
        self.fleet, self.began = fleet, time.time()
        self.pid, self.metrics_address = int(record["pid"]), str(record["metrics"])
        self.read_manifests: set[Path] = set()
        self.taken_at: dict[str, list[float]] = {name: [] for name in fleet.answering_names}

    def take_sample(self, at: float) -> Sample:
        """Count the threads until that time, then read everything else."""
        daemon_pids, _ = self._list_processes()
        peak_threads = count_threads(*daemon_pids)
        while time.time() < at:
            time.sleep(THREADS_EVERY_S)
            peak_threads = max(peak_threads, count_threads(*daemon_pids))
        if is_process_ending(self.pid):
            raise LabError(f"the daemon has ended: {last_line(self.fleet.home / 'state/daemon.log')}")
        backups = self.match_stored_backups(at)
        daemon_pids, temporal_pids = self._list_processes()
        return Sample(
            at=time.time(),
            load_average=os.getloadavg()[0],
            daemon=read_usage(*daemon_pids),
            temporal=read_usage(*temporal_pids),
            simulation=read_usage(*self.fleet.list_pids()),
            peak_threads=peak_threads,
            backups_due=len(backups),
            backups_stored=len(backups) - count_missed(backups),
            state_mib=measure_folder_mib(self.fleet.home / "state"),
            scrape=scrape_metrics(self.metrics_address),
        )

    def _list_processes(self) -> tuple[set[int], set[int]]:
        """Return those of the daemon and those of Temporal. Every child but the server counts for the daemon."""
        pids = {self.pid, *list_descendants(self.pid)}
        temporal = {each for pid in pids if is_running(pid, "temporal") for each in (pid, *list_descendants(pid))}
        return pids - temporal, temporal

    def match_stored_backups(self, ended: float) -> list[ExpectedBackup]:
        """Read the files of the S3 server. Only a verified, encrypted backup with its bundle counts."""
        for path in set(self.fleet.home.glob(f"s3/data/*/quorate/c*/*/2*/{MANIFEST_FILE}")) - self.read_manifests:
            self.read_manifests.add(path)
            manifest = Manifest.model_validate_json(path.read_bytes())
            if manifest.outcome == "verified" and manifest.encryption and manifest.bundle:
                self.taken_at[manifest.cluster].append(manifest.created_at.timestamp())
        return list(match_backups(self.taken_at, began=self.began, ended=ended, every_s=BACKUP_EVERY_S))


def measure_daemon(say: Say, size: FleetSize, minutes: float, samples_path: Path) -> Iterator[Row]:
    """Measure from the moment at which the daemon is ready."""
    samples_path.parent.mkdir(parents=True, exist_ok=True)
    with samples_path.open("w") as file, simulate_fleet(size, say) as fleet, run_daemon(fleet) as start_s:
        say(f"bench: the daemon is ready after {start_s:.0f} s; {minutes:g} min of samples go to {samples_path}")
        sampler, samples = DaemonSampler(fleet), []
        try:
            for number in range(max(1, round(minutes * 60 / SCRAPE_EVERY_S)) + 1):
                samples.append(sampler.take_sample(sampler.began + number * SCRAPE_EVERY_S))
                print(json.dumps(asdict(samples[-1])), file=file, flush=True)
                if number:
                    say(f"bench: {describe_progress(samples)}")
        finally:
            shutil.copy(fleet.home / "state/daemon.log", samples_path.with_suffix(".daemon.log"))
        yield Row("from `quorate up` until the daemon is ready", None, " s", start_s)
        yield from list_cost_rows(samples)
        yield from list_scrape_rows(samples)
        yield from judge_backups(sampler, samples[-1].at)
        yield from list_knowledge_rows(fleet)


def describe_progress(samples: Sequence[Sample]) -> str:
    last, (daemon, temporal, simulation) = samples[-1], compute_cores(samples[-2:])
    return (
        f"{(last.at - samples[0].at) / 60:.1f} min: daemon {daemon:.2f} (mean {compute_cores(samples)[0]:.2f}), "
        f"{last.daemon.resident_mib:.0f} MiB, {last.peak_threads} threads; Temporal {temporal:.2f}, "
        f"simulation {simulation:.2f} cores; {last.backups_stored} of {last.backups_due} backups"
    )


def compute_cores(samples: Sequence[Sample]) -> list[float]:
    """Return the mean use of the daemon, of Temporal and of the simulation."""
    first, last = samples[0], samples[-1]
    parts = ((first.daemon, last.daemon), (first.temporal, last.temporal), (first.simulation, last.simulation))
    return [(after.processor_s - before.processor_s) / (last.at - first.at) for before, after in parts]


def list_cost_rows(samples: Sequence[Sample]) -> Iterator[Row]:
    first, last, (daemon, temporal, simulation) = samples[0], samples[-1], compute_cores(samples)
    yield Row(f"daemon: processor, mean of {(last.at - first.at) / 60:.0f} min", CORES, " cores", daemon)
    yield Row("daemon: peak memory", MEMORY_MIB, " MiB", last.daemon.peak_mib)
    yield Row("daemon: most threads", THREADS, "", max(each.peak_threads for each in samples))
    yield Row("daemon: most open files", None, "", max(each.daemon.open_files for each in samples))
    yield Row("embedded Temporal: processor", None, " cores", temporal)
    yield Row("embedded Temporal: peak memory", None, " MiB", last.temporal.peak_mib)
    yield Row("state directory", None, " MiB", last.state_mib, f"{first.state_mib:.1f} MiB at first")
    load = statistics.mean(each.load_average for each in samples)
    yield Row("simulation: processor", None, " cores", simulation, f"mean load average {load:.1f}")


def list_scrape_rows(samples: Sequence[Sample]) -> Iterator[Row]:
    scrapes = [each.scrape for each in samples if each.scrape]
    yield Row("failed scrapes", 0, "", len(samples) - len(scrapes), f"of {len(samples)}")
    if scrapes:
        largest, times_s = max(scrapes, key=lambda each: each.size_bytes), [each.took_s for each in scrapes]
        detail = f"{largest.series} series, {largest.sent_bytes / MIB:.2f} MiB sent"
        yield Row("largest scrape", None, " MiB", largest.size_bytes / MIB, detail)
        yield Row("a scrape, median", None, " s", statistics.median(times_s), f"worst {max(times_s):.2f} s")


def judge_backups(sampler: DaemonSampler, ended: float) -> Iterator[Row]:
    """Ask the store, then the schedules. A run that is too short can miss the target, but cannot reach it."""
    poll_until(lambda: not count_missed(sampler.match_stored_backups(ended)), LAST_BACKUPS_S, 5)
    backups, minutes = sampler.match_stored_backups(ended), (ended - sampler.began) / 60

    def build_row(witness: str, missed: int, detail: str) -> Row:
        limit = 0 if missed or minutes >= JUDGED_MINUTES else None
        return Row(f"backups missed in {minutes:.0f} min, by {witness}", limit, "", missed, detail)

    yield build_row("the store", count_missed(backups), f"{len(backups)} were due")
    if delays_s := [each.delay_s for each in backups if each.delay_s is not None]:
        yield Row(
            "delay of a backup, median", None, " s", statistics.median(delays_s), f"worst {max(delays_s):.0f} s"
        )
    listed = Quorate(sampler.fleet).read("schedule", "ls", fine=(0, FOUND))["schedules"]
    counts = [each["missed"] + each["skipped"] for each in listed if each["cluster"] in sampler.taken_at]
    yield build_row("the schedules", sum(counts), f"{len(counts)} schedules")


def list_knowledge_rows(fleet: SimulatedFleet) -> Iterator[Row]:
    """Show how current the daemon is at the end. One that falls behind with its checks would look cheap."""
    overview, names = Quorate(fleet).read(fine=(0, FOUND)), set(fleet.answering_names)
    if overview["fresh"]:
        raise LabError("`quorate` has asked the clusters itself: the daemon publishes no current state")
    clusters = [each for each in overview["clusters"] if each["cluster"] in names]
    doubted = [each for each in clusters if each["state"] != "OK"]
    findings = Counter(finding["id"] for each in doubted for finding in each["findings"])
    detail = ", ".join(f"{count} {finding}" for finding, count in findings.most_common(3))
    yield Row("healthy clusters that are not shown as OK", None, "", len(doubted), detail)
    for part in ("members", "store", "nodes"):
        if ages_s := [age_s for each in clusters if (age_s := each["age"][f"{part}_s"]) is not None]:
            yield Row(f"oldest answer of the {part}", None, " s", max(ages_s), f"of {len(ages_s)} clusters")


def count_missed(backups: Sequence[ExpectedBackup]) -> int:
    return sum(each.delay_s is None for each in backups)


def scrape_metrics(address: str) -> Scrape | None:
    """Scrape with the compression and the timeout that Prometheus has by default."""
    began = time.monotonic()
    try:
        with closing(HTTPConnection(address, timeout=SCRAPE_TIMEOUT_S)) as connection:
            connection.request("GET", "/metrics", headers={"Accept-Encoding": "gzip"})
            answer = connection.getresponse()
            sent, took_s = answer.read(), time.monotonic() - began
    except OSError, HTTPException:
        return None
    text = gzip.decompress(sent) if answer.getheader("Content-Encoding") == "gzip" else sent
    series = sum(not line.startswith(b"#") for line in text.splitlines())
    return Scrape(took_s, series, len(text), len(sent)) if answer.status == HTTPStatus.OK else None


def measure_folder_mib(folder: Path) -> float:
    """`du` fails if a file vanishes meanwhile, but it still prints the sum."""
    return int(subprocess.run(["du", "-sk", folder], capture_output=True, check=False).stdout.split()[0]) / 1024
