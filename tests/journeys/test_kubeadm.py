"""The life of a cluster that kubeadm has made, from `init` to the loss of its site."""

from itertools import pairwise

import pytest

from deploy.demo import world
from deploy.lab.lab import wreck
from deploy.lab.ready import connect_etcd
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm]


@pytest.fixture(scope="module")
def journey(tmp_path_factory):
    for lab in run_lab("jk", control_plane="static-pods", spares=1):
        with begin_journey(lab, tmp_path_factory.mktemp("kubeadm")) as journey:
            yield journey


def read_member_ids(lab, node):
    """Return the id of each voter by its name."""
    members = connect_etcd(lab, node.client_url).call("POST", "/v3/cluster/member/list", {})["members"]
    return {each["name"]: each["ID"] for each in members if not each.get("isLearner")}


def test_init_and_up_protect_the_cluster(protected):
    protected.check_protection()


def test_undelete_brings_back_a_namespace_that_no_backup_has(protected):
    lab = protected.lab
    world.create_blog(lab)
    before = world.read_blog(lab)
    world.delete_blog(lab)
    protected.wait_for_change_log(protected.journal.write_keys())

    advice = protected.type(f"quorate changes prod --namespace {world.BLOG}").next
    assert advice == f"quorate undelete prod --namespace {world.BLOG} --on-member"
    protected.type(f"{advice} --confirm prod")

    assert world.read_blog(lab) == before
    assert protected.journal.take_lost_writes() == []


def test_wiped_member_is_replaced_under_a_writer(protected):
    lab, journal = protected.lab, protected.journal
    serving, _, wiped = lab.nodes
    before = read_member_ids(lab, serving)
    with journal.keep_writing():
        first = journal.wait_for_writes()
        wreck(lab, "wipe", wiped.name)
        protected.type(f"quorate replace-member prod {wiped.name} --confirm prod")
        journal.wait_for_writes()

    times = [write.acknowledged_at for write in journal.writes if write.revision >= first.revision]
    assert max(later - earlier for earlier, later in pairwise(times)) <= 15
    after = read_member_ids(lab, serving)
    assert after.keys() == before.keys()
    assert [name for name in after if after[name] != before[name]] == [wiped.name]
    assert journal.take_lost_writes() == []


def test_advised_restore_of_a_lost_quorum_loses_no_write(protected):
    protected.recover_lost_quorum()


def test_lost_site_comes_back_on_a_blank_machine_with_every_write(protected):
    protected.recover_lost_site_with_control_plane()
