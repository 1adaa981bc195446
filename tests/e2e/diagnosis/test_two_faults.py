"""Two faults at once on real etcd: `next:` leads out, with the same commands as on the model."""

import json
from base64 import b64encode
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from activities.adapters.etcd.client import GrpcEtcds
from activities.adapters.local.local_secrets import LocalSecrets
from deploy.lab.lab import wreck
from deploy.lab.process import poll_until
from quorate.common.errors import QuorateError
from tests.support.cluster.demo_cluster import LIVE
from tests.support.e2e.backup_policy import temporary_backup_policy
from tests.support.e2e.next_commands import type_command
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.e2e.replaced_member import etcd_target, hash_all_members
from tests.support.e2e.rolling_work import list_members, name_authority, run_changing_lab
from tests.support.e2e.two_faults import LabPerson, call_etcd, call_until_accepted, replace_key, strike_lab
from tests.support.etcd.full_etcd import fill
from tests.support.fault_pairs.faults import strike_world
from tests.support.fault_pairs.person import Person
from tests.support.fault_pairs.world import build_world
from tests.support.waiting import wait_until
from tests.tools.year.incidents import CRON_SNAPSHOT, save_snapshot

pytestmark = [pytest.mark.lab, pytest.mark.long]
FIND_MANIFEST = "$(find /etc/kubernetes -name 'etcd.yaml' -o -name 'etcd.yaml.*')"


@pytest.fixture(scope="class")
def three():
    for cli in run_changing_lab("two"):
        name_authority(cli)
        yield cli


@pytest.fixture
def own_lab():
    yield from run_changing_lab("twod")


@pytest.fixture
def with_spares():
    yield from run_changing_lab("twos", spares=2)


@pytest.fixture
def five():
    yield from run_changing_lab("two5", members=5, spares=1)


@pytest.fixture(scope="class")
def kubeadm_lab():
    yield from run_changing_lab("twok", control_plane="static-pods")


def write_key(cli, name, node=None):
    key = b64encode(f"/two/{name}".encode()).decode()
    call_until_accepted(cli.lab, node or list_members(cli)[0], "kv/put", {"key": key, "value": key})
    return key


def lead_out(cli, **places):
    """Strike the members at these places, follow the advice, and compare its way with that on the model."""
    nodes, key = list_members(cli), write_key(cli, "-".join(places))
    places = {name.replace("_", "-"): order for name, order in places.items()}
    model = Person(strike_world(build_world(len(nodes)), {name: list(order) for name, order in places.items()}))
    model.follow_advice()
    strike_lab(cli.lab, {name: [nodes["abcde".index(each)] for each in order] for name, order in places.items()})
    person = LabPerson(cli)
    person.follow_advice()
    assert person.actions == model.actions, person.format_session()
    assert_whole(cli, len(nodes), key)
    return person


def lead_out_of_unfit_key(cli):
    nodes, key = list_members(cli), write_key(cli, "unfit")
    replace_key(cli.lab, nodes[0])
    wreck(cli.lab, "wipe", nodes[1].name)
    await_words(cli, "fits no certificate")
    person = LabPerson(cli)
    person.follow_advice()
    assert person.actions[0] == "rotate-certificates", person.format_session()
    assert "restore" not in person.actions, person.format_session()
    assert_whole(cli, 3, key)


def assert_whole(cli, size, key):
    nodes = list_members(cli)
    assert len(call_etcd(cli.lab, nodes[0], "cluster/member/list", {})["members"]) == len(nodes) == size
    assert len(hash_all_members(replace(cli.lab, nodes=tuple(nodes)))) == 1
    assert call_etcd(cli.lab, nodes[0], "kv/range", {"key": key}).get("count") == "1"
    write_key(cli, "afterwards")


class TestOnThreeMembers:
    @pytest.mark.parametrize(
        "places",
        [
            {"learner": "abc", "wiped": "cab"},
            {"leftover_alarm": "abc"},
            {"leftover_alarm": "abc", "wiped": "bca"},
            {"old_revisions_fill_quota": "abc", "learner": "abc"},
            {"old_revisions_fill_quota": "abc", "wiped": "cab"},
            {"unstarted_voter": "abc", "stopped": "bca"},
            {"learner": "abc", "majority_wiped": "abc"},
            {"damaged_log": "abc", "majority_wiped": "bca"},
            {"expired": "abc", "majority_wiped": "bca"},
        ],
        ids=" and ".join,
    )
    def test_advice_leads_out_as_on_the_model(self, three, places):
        lead_out(three, **places)

    def test_member_whose_key_does_not_fit_gets_a_new_pair(self, three):
        lead_out_of_unfit_key(three)


def test_two_gone_machines_are_replaced_with_eight_commands(with_spares):
    cli = with_spares
    known_hosts = Path(yaml.safe_load(cli.config.read_text())["clusters"][cli.cluster]["ssh"]["known_hosts"])
    addresses = tuple(each.address for each in cli.lab.spares)
    lines = known_hosts.read_text().splitlines(keepends=True)
    known_hosts.write_text("".join(each for each in lines if not each.startswith(addresses)))
    person = lead_out(cli, majority_off="bca")
    assert len(person.trail[:-1]) <= 8, person.format_session()  # the last one only confirms that all is well


def test_wiped_member_is_replaced_while_another_machine_is_off(five):
    lead_out(five, wiped="eabcd", off="bcdea")


def test_full_cluster_is_restored_after_its_quota_is_raised():
    for cli in run_changing_lab("twoq", quota_mib=16):
        key = write_key(cli, "full")
        with GrpcEtcds(LocalSecrets({})).at(etcd_target(cli.lab, cli.lab.nodes[0])) as etcd, suppress(QuorateError):
            fill(etcd, 32 << 20)
        cli.run("backup", cli.cluster)
        for node in cli.lab.nodes:
            wreck(cli.lab, "wipe", node.name)
        assert type_command(cli, "quorate").next.startswith("quorate page quota")
        for number in range(3):
            unit = "$(systemctl show -p FragmentPath --value etcd)"
            raise_quota = (
                f"sed -i -E 's/(quota-backend-bytes[= ])[0-9]+/\\1{256 << 20}/' {unit}; systemctl daemon-reload"
            )
            run_on_node(cli.lab, raise_quota, number)
        person = LabPerson(cli)
        person.follow_advice()
        assert person.actions == ["restore"], person.format_session()
        assert_whole(cli, 3, key)


def test_members_that_all_differ_are_restored_to_the_moment_before_the_gap(own_lab):
    """Each member is restored by hand from a snapshot of its own."""
    cli, lab = own_lab, own_lab.lab
    with temporary_backup_policy(lab, continuous={"every": "1s"}):
        cli.reload()
        wait_until(lambda: read_stored_revision(cli) > 0, 120, 1)
        for node in lab.nodes:
            key = write_key(cli, node.name)
            save_snapshot(lab, node)
        revision = int(call_etcd(lab, node, "kv/range", {"key": key})["header"]["revision"])
        wait_until(lambda: read_stored_revision(cli) >= revision, 120, 1)
        restore_each_by_hand(lab)
        await_words(cli, "before the gap")
        person = LabPerson(cli)
        person.follow_advice()
    assert person.actions[-1:] == ["restore"], person.format_session()
    assert_whole(cli, 3, key)


def await_words(cli, words, within_s=60):
    def inspect():
        return cli.run("inspect", cli.cluster, "--verbose").stdout

    assert poll_until(lambda: words in " ".join(inspect().split()), within_s, 1), inspect()


def read_stored_revision(cli):
    answer = cli.run("snapshots", "verify", cli.cluster, "--at", "latest", "-o", "json")
    return 0 if answer.returncode else json.loads(answer.stdout)["revision"]


def restore_each_by_hand(lab):
    cluster = ",".join(f"{node.name}={node.peer_url}" for node in lab.nodes)
    for node in lab.nodes:
        wreck(lab, "stop", node.name)
    for number, node in enumerate(lab.nodes):
        identity = f"--name {node.name} --initial-cluster {cluster} --initial-advertise-peer-urls {node.peer_url}"
        restore = f"etcdutl snapshot restore {CRON_SNAPSHOT} --data-dir {LIVE} {identity}"
        script = f"rm -r {LIVE}; {restore}; chown -R etcd:etcd {LIVE}; systemctl start --no-block etcd"
        run_on_node(lab, script, number)


@pytest.mark.kubeadm
class TestOnKubeadm:
    def test_learner_and_wiped_member_are_mended_as_on_the_model(self, kubeadm_lab):
        lead_out(kubeadm_lab, learner="abc", wiped="cab")

    def test_member_whose_key_does_not_fit_gets_a_new_pair(self, kubeadm_lab):
        lead_out_of_unfit_key(kubeadm_lab)

    def test_first_node_that_founds_its_own_cluster_is_replaced(self, kubeadm_lab):
        cli, first = kubeadm_lab, kubeadm_lab.lab.nodes[0]
        key = write_key(cli, "founder")
        wreck(cli.lab, "wipe", first.name)
        only_itself = f"--initial-cluster={first.name}={first.peer_url}"
        edit = f"s|--initial-cluster=.*|{only_itself}|; s|--initial-cluster-state=.*|--initial-cluster-state=new|"
        run_on_node(cli.lab, f"sed -i '{edit}' {FIND_MANIFEST}")
        wreck(cli.lab, "start", first.name)
        await_words(cli, "cluster of its own", 180)
        person = LabPerson(cli)
        person.follow_advice()
        assert person.actions == ["replace-member"], person.format_session()
        assert_whole(cli, 3, key)

    def test_stale_member_that_forces_a_cluster_is_frozen_and_the_newest_data_restored(self, kubeadm_lab):
        cli, lab = kubeadm_lab, kubeadm_lab.lab
        wreck(lab, "stop", lab.nodes[2].name)
        keys = [write_key(cli, f"late-{number}") for number in range(300)]
        cli.run("backup", cli.cluster)
        keys.append(write_key(cli, "after-the-backup"))
        wreck(lab, "wipe", lab.nodes[0].name)
        run_on_node(lab, rf"sed -i 's/^\( *\)- --name=.*/&\n\1- --force-new-cluster=true/' {FIND_MANIFEST}", 2)
        wreck(lab, "start", lab.nodes[2].name)
        await_words(cli, "not the original cluster", 180)
        person = LabPerson(cli)
        person.follow_advice()
        assert person.actions == ["freeze", "restore"], person.format_session()
        assert_whole(cli, 3, keys[-1])
