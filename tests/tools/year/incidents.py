"""The steps in which the quorum is lost, and a person follows the advice. It has to keep all that can be kept."""

import subprocess
import time
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.etcd_release import get_release
from deploy.lab.lab import put_files
from deploy.lab.machine import NodeFile
from deploy.lab.process import poll_until
from deploy.lab.supervised import get_supervisor
from deploy.lab.wreck import node_exec, run_checked, start_etcd, stop_etcd, wipe_data
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.two_faults import LabPerson, strike_lab
from tests.tools.year.advice import follow_advice
from tests.tools.year.empty_machine import begin_with_init
from tests.tools.year.restores import judge_restore
from tests.tools.year.site import POLL_S, CommandError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from deploy.lab.spec import Lab, Node
    from tests.tools.year.restores import JudgedRestore
    from tests.tools.year.site import Site

ZERO_PAGES = 'dd if=/dev/zero of="$0" bs=4096 seek=2 count=$(($(stat -c %s "$0") / 4096 - 2)) conv=notrunc'
HAS_CRASHED = """{ journalctl --since "@$0" -o cat; find /var/log/pods/*etcd* -type f -newermt "@$0" -exec cat {} +
} 2>/dev/null | grep -qi -e panic -e 'fatal error'"""
CRASH_S = 180
CRON_SNAPSHOT = "/var/backups/etcd/snapshot.db"


def lose_quorum(site: Site, source: str) -> None:
    """Wipe a majority, or for `backup` all members."""
    recover_by_advice(site, wiped=list_majority(site) if source == "member" else site.expected.members)


def corrupt_members(site: Site, which: str) -> None:
    recover_by_advice(site, corrupt=list_majority(site) if which == "majority" else site.expected.members)


def meet_two_faults(site: Site, second: str) -> None:
    """Lose the quorum while the daemon is dead, or with one wiped member beside corrupt ones."""
    first, *others = majority = list_majority(site)
    if second == "corrupt":
        recover_by_advice(site, wiped=[first], corrupt=others)
        return
    site.kill_daemon()
    try:
        recover_by_advice(site, wiped=majority)
        if not site.ask()[1].get("daemon"):
            site.flaws.append("no daemon runs after the restore")
    finally:
        site.start_daemon()


def meet_pair(site: Site, pair: str) -> None:
    """Cause two faults that need no restore, on the last members. The advice has to mend both."""
    members, (first, second) = site.expected.members, pair.split("+")
    site.wiped = True
    strike_lab(site.lab, {first: members[::-1], second: members[-2::-1]})
    person = LabPerson(QuorateCli(site.lab, Path(site.lab.config)))
    try:
        person.follow_advice()
    except AssertionError as error:
        raise CommandError(f"the advice does not lead out: {error}") from error
    site.note = f"mended by {', '.join(person.actions)}"
    site.flaws += [f"the advice has led to `{each}`" for each in person.actions if each == "restore"]


def begin_with_empty_machine(site: Site, source: str) -> None:
    """Lose Quorate's machine with a majority, or for `file` with all members. Then a node has a snapshot file."""
    members, gates = site.expected.members, site.list_events_gates()
    site.kill_daemon()
    try:
        with judge_restore(site, has_log=False) as restore:
            if source == "file":
                restore.note_stored_writes()
                save_snapshot(site.lab, members[-1])
            break_members(site, restore, wiped=members if source == "file" else list_majority(site), corrupt=())
            with begin_with_init(site) as init:
                restore.run(*follow_advice(site, "restore", gates, after=init), gates=gates)
    finally:
        site.start_daemon()


def recover_by_advice(site: Site, *, wiped: Sequence[Node] = (), corrupt: Sequence[Node] = ()) -> None:
    has_survivor, gates = len(wiped) + len(corrupt) < len(site.expected.members), site.list_events_gates()
    has_log = site.continuous and site.has_daemon
    with judge_restore(site, has_log=has_log, loses_least=has_survivor or has_log) as restore:
        if has_log:
            restore.note_stored_writes()
            site.wait_for_log()
        break_members(site, restore, wiped=wiped, corrupt=corrupt)
        if not has_survivor:
            restore.note_overview()
        restore.run(*follow_advice(site, "restore", gates), gates=gates)
    if not (has_survivor or has_log):
        site.expected = replace(site.expected, data=site.backups[max(site.backups)].data)


def list_majority(site: Site) -> Sequence[Node]:
    return site.expected.members[: len(site.expected.members) // 2 + 1]


def break_members(site: Site, restore: JudgedRestore, *, wiped: Sequence[Node], corrupt: Sequence[Node]) -> None:
    """Cause the faults, and count what the survivors have. A server of K3s may be gone at the second count."""
    survivors = [each for each in site.expected.members if each not in (*wiped, *corrupt)]
    restore.pause_writer()
    restore.note_surviving_writes(survivors)
    for node in corrupt:
        stop_etcd(site.lab, node)
    for node in wiped:
        wipe_data(site.lab, node)
    restore.note_surviving_writes(survivors, may_be_silent=True)
    corrupt_databases(site.lab, corrupt)
    site.wiped = True
    site.check_overview(lost=(*wiped, *corrupt))


def corrupt_databases(lab: Lab, nodes: Sequence[Node]) -> None:
    """Overwrite all pages but the first two of each stopped member, and wait until its start has failed."""
    began, database = str(int(time.time())), f"{get_supervisor(lab.spec).data_dir}/member/snap/db"
    for node in nodes:
        run_checked(lab, node, "sh", "-c", ZERO_PAGES, database)
        start_etcd(lab, node)

    def have_crashed() -> bool:
        return all(node_exec(lab, node, ["sh", "-c", HAS_CRASHED, began])[0] == 0 for node in nodes)

    if not poll_until(have_crashed, CRASH_S, POLL_S):
        raise LabError(f"etcd has not failed on its corrupt database in {CRASH_S} s")


def save_snapshot(lab: Lab, node: Node) -> None:
    """Save a snapshot on a node, as its cron job does."""
    if lab.spec.shape == "k3s":
        run_checked(lab, node, "timeout", "120", "k3s", "etcd-snapshot", "save")
        return
    path, tls = lab.folder / "cron.db", ("--cacert", lab.etcd.ca, "--cert", lab.etcd.cert, "--key", lab.etcd.key)
    etcdctl = (str(get_release(lab.spec).path("etcdctl")), "--endpoints", node.client_url, *tls)
    saved = subprocess.run([*etcdctl, "snapshot", "save", str(path)], capture_output=True, text=True, check=False)
    if saved.returncode:
        raise LabError(f"etcdctl saves no snapshot of {node.name}: {saved.stderr[-300:]}")
    put_files(lab, node, [NodeFile(CRON_SNAPSHOT, path.read_bytes(), 0o600)])
