"""The life of a cluster that kubeadm has made on containerd 2, from `init` to the loss of its site.

Its nodes have no `crictl`.
"""

from itertools import pairwise

import pytest

from deploy.lab.lab import wreck
from deploy.lab.ready import connect_etcd
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.mistakes.application import define_databases
from tests.support.mistakes.seeds import apply_wrong_values, check_seed, delete_namespace, draw_mistakes

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm]
SEED = 18


@pytest.fixture(scope="module")
def journey(tmp_path_factory):
    for lab in run_lab("jk", control_plane="static-pods", spares=1, encrypts_secrets=True, variant="containerd-2"):
        assert not run_on_node(lab, "find /bin/ /sbin/ /usr /opt/bin -name crictl 2>/dev/null || true")
        define_databases(lab, f"shop-{SEED}")
        with begin_journey(lab, tmp_path_factory.mktemp("kubeadm")) as journey:
            yield journey


def read_member_ids(lab, node):
    """Return the id of each voter by its name."""
    members = connect_etcd(lab, node.client_url).call("POST", "/v3/cluster/member/list", {})["members"]
    return {each["name"]: each["ID"] for each in members if not each.get("isLearner")}


def test_init_and_up_protect_the_cluster(protected):
    protected.check_protection()


def test_commands_of_changes_undo_a_bad_apply_and_a_deleted_namespace(protected):
    assert draw_mistakes(SEED) == [apply_wrong_values, delete_namespace]
    check_seed(protected, SEED)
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
