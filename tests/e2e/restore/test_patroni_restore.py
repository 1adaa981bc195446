"""The page about locks, with real Patroni: a restore of a stale backup loses no committed row."""

import re

import pytest

from deploy.lab.wreck import wipe_data
from tests.support.cluster.addressed_cluster import Shell
from tests.support.e2e import rolling_work as work
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.patroni import prepare_patroni
from tests.support.e2e.replaced_member import read_status
from tests.support.etcd.etcd_processes import make_programs
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
COUNT = "select count(*) from orders"


@pytest.fixture(scope="module")
def followed():
    for made in run_lab("pg", control_plane="none", etcd="3.5"):  # Patroni 3.0 does not know etcd 3.6
        for quorate in run_daemon(made):
            with work.edit_cluster(quorate) as cluster:
                cluster["backup"]["continuous"] = True
            assert quorate.run("reload").returncode == 0
            yield quorate


def read_position(shell, command, node):
    printed = Shell(shell.folder, node.variables).type(command)
    timelines = re.findall(r"(?:TimeLineID|timeline): +(\d+)", printed)
    locations = re.findall(r"location: +(\w+)/(\w+)", printed)
    return max(map(int, timelines)), max((int(high, 16), int(low, 16)) for high, low in locations)


def test_procedure_of_the_page_keeps_every_committed_row(followed, tmp_path):
    lab, page = followed.lab, (ROOT / "runbooks/guides/locks.md").read_text()
    _, position, deletion, leader = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    files = {"CACERT": lab.etcd.ca, "CERT": lab.etcd.cert, "KEY": lab.etcd.key, "ENDPOINTS": lab.nodes[0].client_url}
    shell = Shell(tmp_path, {f"ETCDCTL_{name}": str(value) for name, value in files.items()})
    shell.variables |= {"PATH": str(make_programs("3.5")), "SCOPE": "/service/db"}

    def is_logged(revision):
        answer = followed.run("snapshots", "verify", lab.name, "--revision", str(revision))
        return answer.returncode == 0

    with prepare_patroni(lab, ("pg1", "pg2")) as nodes:
        first, second = nodes
        first.start()
        wait_until(lambda: first.query("create table orders (n int); insert into orders values (0)"), 90, 0.5)
        second.start()
        wait_until(lambda: '"pg2"' in shell.type('etcdctl get "$SCOPE/sync"'), 90, 0.5)
        stale = followed.backup()["snapshot"]
        first.stop()
        wait_until(lambda: second.query("insert into orders select generate_series(1, 100)"), 90, 0.5)
        revision = read_status(lab, lab.nodes[0]).revision
        wait_until(lambda: is_logged(revision), 60, 0.5)
        for node in lab.nodes:
            wipe_data(lab, node)

        plan = followed.run("restore", lab.name, "--snapshot", stale, "--dry-run").stdout
        losses = " ".join(plan.partition("loses")[2].split())
        assert re.search(
            r"keys with a lease have changed since the source: /service/db/leader.*page locks", losses
        ), plan
        second.stop()
        newest, other = sorted(nodes, key=lambda each: read_position(shell, position, each), reverse=True)
        assert followed.restore("--snapshot", stale)["outcome"] == "restored"
        assert shell.type(leader).strip() == "pg1"
        shell.type(deletion)
        newest.start()
        wait_until(lambda: shell.type(leader).strip() == "pg2", 90, 0.5)
        other.start()
        wait_until(lambda: newest.query("insert into orders values (101)"), 90, 0.5)
        wait_until(lambda: [each.query(COUNT) for each in nodes] == ["102", "102"], 90, 0.5)
