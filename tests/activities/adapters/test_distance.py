"""What Quorate does for a slow link: the time of an attempt, continued transfers, measured links and estimates."""

import asyncio
import hashlib
import itertools
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from temporalio.exceptions import CancelledError
from temporalio.testing import ActivityEnvironment

from activities.adapters.stores.transfers import resume_download
from activities.attempt import Attempt, report_progress, show_transfer, track_transfer
from activities.cluster.link_watch import LinkSurveyor
from activities.engine import interceptors
from activities.engine.interceptors import AttemptTimeoutError, run_attempt
from activities.links import MeasuredLinks
from activities.streams.codecs import compress_zstd
from activities.streams.node_upload import FileSource, send_file
from activities.streams.pipeline import StreamGuards
from deploy.lab.load import build_value
from quorate.common.converge import ActRun, ActsDone
from quorate.common.errors import CommandFailed, Unreachable
from quorate.common.link import MIB, Link
from quorate.node.data.free_space import GZIP, IncomingFile
from quorate.restore.durations import RestoreVolume, estimate_restore
from quorate.restore.runbook import MEMBER_SNAPSHOT_STEPS, RESTORE_STEPS
from tests.support.clock import ManualClock
from worker.service.text.steps import ByteRates, PlaceActivity

FAR = Link(0.3, 2.5e6)
DATA = build_value(1, 1, MIB)


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch):
    monkeypatch.setattr(interceptors, "CHECK_S", 0)


async def run_for_an_hour(attempt, clock, work):
    """Call `work` every ten seconds, with a limit of a minute."""

    async def repeat_work():
        for _ in work():
            await asyncio.sleep(0)
            clock.sleep(10)

    await asyncio.create_task(ActivityEnvironment().run(run_attempt, attempt, 60, repeat_work))


async def test_transfer_outlasts_the_limit_and_its_repetition_uses_the_budget():
    clock, furthest = ManualClock(), {}
    first, second = (Attempt(furthest, clock.monotonic) for _ in range(2))
    for attempt in (first, second):
        await run_for_an_hour(attempt, clock, lambda: show_transfer("sent", [DATA] * 360, 360 * MIB))
    assert (first.advancing_s, second.moving_s, second.advancing_s) == (3590, 3590, 0)


async def test_attempt_that_only_polls_ends_with_its_last_report_and_is_stopped():
    clock = ManualClock()
    attempt = Attempt(read_clock=clock.monotonic)

    def poll():
        report_progress("waiting for etcd")
        for _ in range(360):
            yield from track_transfer("status", [b"starting"])

    with pytest.raises(AttemptTimeoutError, match="within 60 s; its last report: waiting for etcd"):
        await run_for_an_hour(attempt, clock, poll)
    with pytest.raises(CancelledError):
        attempt.raise_if_stopped()


def test_stream_does_not_wait_for_its_guard():
    answer, judged = threading.Event(), []
    with ThreadPoolExecutor(1) as threads:
        guards = StreamGuards(threads, ManualClock())
        chunks = guards.guard_stream(itertools.repeat(b"x"), 0, lambda: answer.wait(60), judged.append)
        assert (len(list(itertools.islice(chunks, 100))), judged) == (100, [])
        answer.set()
        assert any(judged for _ in chunks)


@pytest.mark.parametrize("piece_bytes", [0, 1000])
def test_download_continues_for_as_long_as_each_try_brings_bytes(piece_bytes):
    def read_from(offset):
        yield from filter(None, [DATA[offset : offset + piece_bytes]])
        if offset + piece_bytes < len(DATA):
            raise Unreachable("the connection broke")

    if piece_bytes:
        assert b"".join(resume_download(read_from(0), read_from)) == DATA
    else:
        with pytest.raises(Unreachable):
            list(resume_download(read_from(0), read_from))


@dataclass
class ShellNode:
    """Runs the commands on this machine, as a node that has gzip and no zstd."""

    file: IncomingFile
    link: Link = FAR
    sent_bytes: list[int] = field(default_factory=list)
    cut_at: int | None = None

    def send(self, command, chunks, _tick):
        data = b"".join(chunks)[: self.cut_at]
        self.sent_bytes += [len(data)] if data else []
        return ActRun("", subprocess.run(command.argv, input=data, capture_output=True, check=False).returncode)

    def do(self, acts, tick):
        return ActsDone(tuple(self.send(each, (), tick) for each in acts))

    def receive_data(self):
        path, check = Path(self.file.path), self.file.check_sha256(hashlib.sha256(DATA).hexdigest())
        paths = {str(path): SimpleNamespace(size_bytes=path.stat().st_size)} if path.exists() else {}
        source = FileSource("data", lambda: compress_zstd([DATA]), check, is_zstd=True)
        send_file(self, SimpleNamespace(paths=paths | {GZIP: None}), self.file, source, print)
        return path.read_bytes()


@pytest.fixture
def node(tmp_path):
    """A node whose first transfer has broken."""
    broken = ShellNode(IncomingFile(f"{tmp_path}/arrivals", str(tmp_path), MIB, MIB), cut_at=250_000)
    with pytest.raises(CommandFailed):
        broken.receive_data()
    return replace(broken, cut_at=None)


def test_broken_transfer_continues_and_its_late_receiver_changes_nothing(node):
    with Path(node.file.path).open("r+b") as late_receiver:
        node.receive_data()
        late_receiver.write(b"late")
    assert Path(node.file.path).read_bytes() == DATA
    assert node.sent_bytes[1] < node.sent_bytes[0] / 2


def test_damaged_beginning_of_a_continued_transfer_is_found_and_sent_again(node):
    with Path(node.file.path).open("r+b") as file:
        file.write(bytes(10))
    with pytest.raises(Unreachable, match="wrong beginning"):
        node.receive_data()
    assert node.receive_data() == DATA


@pytest.mark.parametrize(
    ("link", "compresses"),
    [(Link(), False), (Link(0.3), True), (Link(0.3, 1e8), False), (Link(0.005, 1e6), True), (Link(1e-4, 1e6), False)],
)
def test_gzip_is_used_only_where_the_link_is_the_limit(link, compresses):
    assert link.is_slower_than_gzip is compresses


@pytest.mark.parametrize(("busy_for_s", "bytes_s"), [(60, 2e6), (-60, 1e5)])
def test_rate_is_measured_again_only_if_a_backup_has_shared_the_link(busy_for_s, bytes_s):
    links = MeasuredLinks(by_place={"far": Link(0.3, 1e5, time.time())})
    surveyor = LinkSurveyor(links, measure_rate=lambda _: 2e6, measure_round_trip=print)
    surveyor.renew_rate([SimpleNamespace(host="far")], busy_since=time.time() - busy_for_s)
    assert links.get_link("far").bytes_s == bytes_s


@pytest.mark.parametrize("damage", ["", "[1]", '{"a": 1}', '{"a": ["x"]}'])
def test_other_process_knows_a_measured_link_whatever_the_file_held(tmp_path, damage):
    (path := tmp_path / "links.json").write_text(damage)
    links = MeasuredLinks(path)
    links.note_round_trip("near", 0.0001)
    assert (path.read_text(), links.extend_wait(3)) == (damage, 3)
    links.note_round_trip("far", 0.6)
    links.note_rate(["far"], 1e6)
    other = MeasuredLinks(path)
    assert [other.find_farthest([host]).extend_wait(3) for host in ("near", "far", "new")] == [3, 9, 9]
    assert other.get_link("far").bytes_s == 1e6
    other.note_round_trip("far", 0.02)
    assert other.get_link("far") == Link(0.02), "the rate was that of another link"


@pytest.mark.parametrize(
    ("steps", "sender"), [(RESTORE_STEPS, "stage"), (RESTORE_STEPS + MEMBER_SNAPSHOT_STEPS, "take")]
)
def test_estimate_counts_the_transfer_once_for_each_node(steps, sender):
    volume = RestoreVolume(100_000_000, 25_000_000, nodes=3)
    slow, unlimited = (estimate_restore(steps, volume, link, Link()).step_s for link in (FAR, Link(0.3)))
    assert slow == pytest.approx(unlimited | {sender: unlimited[sender] + 30})


def test_estimate_has_a_round_trip_for_each_thousand_canary_writes():
    volumes = (RestoreVolume(MIB, MIB, nodes=3, canary_writes=count) for count in (0, 60_000))
    without, with_writes = (estimate_restore(RESTORE_STEPS, each, FAR, Link()).step_s["verify"] for each in volumes)
    assert with_writes - without == pytest.approx(20 + 18)


def test_progress_shows_the_present_rate_and_the_time_left():
    rates = ByteRates()
    rates.update_rate("a", 0, "1 MiB stored")
    assert rates.update_rate("a", 1, "8 of 100 MiB read") == 0, "another count is no progress"
    for second in range(2, 21):
        rate = rates.update_rate("a", second, text := f"{50 + second} of 100 MiB read")
    assert str(PlaceActivity("a", text, 1, 0, rate)) == "70.0 MiB of 100 MiB read · 1.0 MiB/s · 30 s left"
