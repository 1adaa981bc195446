"""Record the change log of a release: `unshare --uts python -m tests.support.released.record_change_log DIRECTORY`.

The real daemon follows a real etcd on this machine. The first chain is merged and proved. A compaction while the
daemon is down causes a gap. The second chain keeps its small segments, and its last writes are only in the spool.
"""

import gzip
import json
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from activities.continuous.log_upkeep import LogUpkeep
from quorate.continuous.follower_state import FollowerState
from tests.support.etcd.etcd_processes import EtcdCluster, prepare_etcd
from tests.support.etcd.journaled_writer import Gateway, JournaledWriter
from tests.support.released.record_release import (
    Recorder,
    build_single_member,
    empty,
    prepare_member,
    prepare_recording,
    write_inventory,
)
from tests.support.released.released_log import encode_records
from tests.support.released.sample_files import HOMES, PORT
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.state.daemon_notes import read_follower_states

CLUSTER = "logged"
KEEP_DAYS = 36500  # so that no later daemon removes a segment of the sample
RESTORED_PEER_URL = "http://127.0.0.1:1"  # as in `run_restored_etcd`, whose member then has the same cluster id


class SampleWriter(JournaledWriter):
    def overwrite_and_delete(self) -> None:
        """Change two keys that exist and delete a third one, in one revision."""
        keys = self.random.sample(sorted(self.records), 3)
        self._commit(dict(zip(keys, (True, False, True), strict=True)), 12)


@dataclass
class LogRecorder(Recorder):
    """The writes to one cluster, and what its daemon stores of them."""

    etcd: EtcdCluster = field(kw_only=True)
    writer: SampleWriter = field(kw_only=True)
    revisions: dict[str, int] = field(default_factory=dict)  # the ones that tests refer to, by name

    def wait_for_follower(self, condition: Callable[[FollowerState], bool]) -> None:
        state = self.home / "state"
        wait_until(lambda: any(map(condition, read_follower_states(state).values())), poll_s=0.1)

    def write_segments(self, count: int) -> None:
        """Write in every way that the log has to keep, and wait after each round until it is stored."""
        for _ in range(count):
            self.write_round()
            self.wait_for_follower(lambda state: state.stored_revision == self.writer.revision)

    def write_round(self) -> None:
        """Write empty and binary values, keys with a lease, several keys in one revision, and deletions."""
        writer = self.writer
        writer.grant_lease()
        writer.put_keys(1, value_bytes=0)
        writer.put_keys(6, value_bytes=12)
        writer.overwrite_and_delete()
        writer.delete_range()
        if len(writer.open_leases) > 2:
            writer.revoke_lease()

    def record_first_chain(self) -> None:
        self.writer.put_keys(40, value_bytes=12)
        self.ask("up", "--detach")
        self.wait_for_follower(lambda state: state.has_backup)
        self.revisions["first_backup"] = self.writer.revision
        self.write_segments(3)
        self.revisions["second_backup"] = self.ask("backup", CLUSTER)["revision"]
        self.write_segments(2)
        self.ask("snapshots", "verify", CLUSTER, "--all")
        self.ask("down")
        self.revisions["before_gap"] = self.writer.revision

    def merge_segments(self) -> None:
        """Run the daemon's upkeep as it would run two hours later."""
        log = Wiring(load_settings(self.home / "quorate.yaml"), chain="cli").open_change_log(CLUSTER)
        result = LogUpkeep().maintain_log(log, {}, keep_s=KEEP_DAYS * 86400, now=time.time() + 7200)
        assert (result.merged > 1, result.findings) == (True, ()), result

    def record_second_chain(self) -> None:
        self.write_round()
        self.writer.compact()
        self.ask("up", "--detach")
        self.wait_for_follower(lambda state: state.has_backup and bool(state.gaps))
        self.revisions["after_gap"] = self.writer.revision
        self.write_segments(3)
        self.revisions["stored"] = self.writer.revision

    def ask_for_moments(self) -> None:
        """The folded moment is inside the merged segment."""
        folded = self.revisions["folded"] = self.revisions["second_backup"] - 2
        self.ask("snapshots", "pull", CLUSTER, "--revision", str(folded), str(self.home / "moment.db"))
        self.ask("snapshots", "verify", CLUSTER, "--revision", str(folded))
        self.ask("snapshots", "verify", CLUSTER, "--at", "latest")
        self.ask("snapshots", "verify", CLUSTER, "--revision", str(self.revisions["before_gap"] + 1))
        self.ask("snapshots", "ls", CLUSTER)
        self.ask("changes", CLUSTER, "--since", time.strftime("%F %T+00:00", time.gmtime(time.time() - 3600)))

    def kill_with_spool(self, out: Path) -> None:
        """Write while the store is away, and keep the member's last state beside the daemon's."""
        store, away = self.home / "store", self.home / "store.away"
        store.rename(away)
        self.write_round()
        revision = self.revisions["spooled"] = self.writer.revision
        spool = self.home / "state/spool" / CLUSTER
        wait_until(lambda: revision in map(read_last_revision, spool.glob("*.seg")), poll_s=0.1)
        with self.etcd.first.at() as member:
            (self.home / "member.db").write_bytes(b"".join(member.snapshot()))
        self.kill_daemon()
        away.rename(store)
        self.pack_home(out / f"{CLUSTER}.tar.xz")
        journal = {
            "revisions": self.revisions,
            "granted_s": self.writer.granted_s,
            "states": {revision: encode_records(records) for revision, records in self.writer.states.items()},
        }
        (out / f"journal-{CLUSTER}.json.gz").write_bytes(gzip.compress(json.dumps(journal).encode(), mtime=0))


def read_last_revision(segment: Path) -> int:
    return json.loads(segment.read_bytes().partition(b"\n")[0])["last"]


def record_change_log(out: Path, etcd_folder: Path) -> None:
    home, url = empty(Path(HOMES[CLUSTER])), f"http://127.0.0.1:{PORT}"
    etcd = prepare_etcd("3.6", etcd_folder, ("a",), tls=False, data=None)
    prepare_member(etcd, url)
    argv = etcd.first.argv
    argv[argv.index("--initial-advertise-peer-urls") + 1] = RESTORED_PEER_URL
    argv[argv.index("--initial-cluster") + 1] = f"a={RESTORED_PEER_URL}"
    cluster = build_single_member(home, url)
    cluster["backup"]["continuous"] = {"every": "1s", "keep": f"{KEEP_DAYS}d"}
    write_inventory(home, CLUSTER, cluster)
    recorder = LogRecorder(CLUSTER, etcd=etcd, writer=SampleWriter(Gateway(url), Random(3)))
    etcd.start()
    try:
        recorder.record_first_chain()
        recorder.merge_segments()
        recorder.record_second_chain()
        recorder.ask_for_moments()
        recorder.kill_with_spool(out)
        recorder.write_answers(out)
    except BaseException:
        recorder.ask("down")
        raise
    finally:
        etcd.kill()


if __name__ == "__main__":
    with TemporaryDirectory() as folder:
        record_change_log(prepare_recording(sys.argv[1]), Path(folder))
