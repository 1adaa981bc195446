"""A restore without a source takes the newest data of a trusted signer, and names newer data of any other."""

from dataclasses import replace

import pytest

from quorate.backup.catalogue import load_manifests
from quorate.backup.signatures import sign_manifest
from quorate.common.errors import Refusal
from quorate.continuous.moment_choice import MomentChoice
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from tests.support.backup.signing import FOREIGN_KEY, SIGNING_KEY
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.continuous.change_log import append_log, build_change_log, make_transactions, write_log

NO_SOURCE = RestoreOptions(moment=MomentChoice(is_default=True))


@pytest.fixture
def cluster(tmp_path):
    return SurveyedCluster(tmp_path)


def plan(cluster, options=NO_SOURCE):
    whole = inventory(cluster.root)
    request = OperationRequest("restore-1", "demo", whole.clusters["demo"], whole.stores["here"], "ann", options)
    surveyor = cluster.surveyor()
    return replace(surveyor, timeouts=replace(surveyor.timeouts, settle_s=0)).plan(request)


def lose_members(cluster, names):
    cluster.backup_run.cluster.silent.update(names)
    cluster.backup_run.cluster.leader = ""
    for name in names:
        cluster.backup_run.machines[name].units["etcd.service"].state = "inactive"


def write_moments(cluster, backup, key=SIGNING_KEY):
    log = replace(build_change_log(cluster.store), load_key=lambda: key)
    return write_log(log, backup, make_transactions(backup.revision, 5, start=backup.created_at.timestamp()))


def add_foreign_backup(cluster):
    cluster.clock.now += 60
    cluster.backup_run.cluster.add("/later", b"x")
    cluster.backup_run.carry_out()
    newest = load_manifests(cluster.store, "demo")[-1]
    foreign = sign_manifest(newest.model_copy(update={"signature": ""}), FOREIGN_KEY)
    cluster.store.objects[foreign.manifest_key] = foreign.encode()
    return foreign


@pytest.mark.parametrize(("writes", "member"), [(0, None), (1, "c")])
def test_survivor_is_taken_without_a_log_if_it_has_more_than_the_backup(cluster, writes, member):
    for _ in range(writes):
        cluster.backup_run.cluster.add("/later", b"x")
    lose_members(cluster, "ab")
    chosen = plan(cluster).chosen
    assert (chosen.source and chosen.source.member, chosen.moment) == (member, None)


def test_stored_log_is_taken_although_the_inventory_has_no_continuous_backup(cluster):
    end = write_moments(cluster, cluster.backup_run.manifest())
    lose_members(cluster, "abc")
    assert plan(cluster).chosen.moment.moment.revision == end.revision


@pytest.mark.parametrize("options", [NO_SOURCE, RestoreOptions()])
def test_newer_backup_of_another_signer_is_named_with_the_line_that_trusts_both(cluster, options):
    foreign = add_foreign_backup(cluster)
    lose_members(cluster, "abc")
    with pytest.raises(Refusal, match=foreign.id) as refused:
        plan(cluster, options)
    trust_line = str(refused.value).rpartition("trust: ")[2]
    assert SIGNING_KEY.public_key in trust_line
    assert FOREIGN_KEY.public_key in trust_line


@pytest.mark.parametrize("has_own_chain", [False, True])
def test_newer_segment_of_another_signer_is_named(cluster, has_own_chain):
    backup = cluster.backup_run.manifest()
    if has_own_chain:
        end = write_moments(cluster, backup)
        foreign_log = replace(build_change_log(cluster.store), load_key=lambda: FOREIGN_KEY)
        append_log(foreign_log, end, make_transactions(end.revision, 1, start=end.not_after))
    else:
        write_moments(cluster, backup, FOREIGN_KEY)
    lose_members(cluster, "abc")
    with pytest.raises(Refusal, match="the newest segment of the change log"):
        plan(cluster)


def test_one_gate_covers_the_backup_and_the_log_of_another_signer(cluster):
    foreign = add_foreign_backup(cluster)
    end = write_moments(cluster, foreign, FOREIGN_KEY)
    lose_members(cluster, "abc")
    made = plan(cluster, RestoreOptions(snapshot=foreign.id, moment=MomentChoice()))
    assert made.chosen.moment.moment.revision == end.revision
    assert [gate.id for gate in made.refusals if "signed" in gate.id] == ["manifest-unsigned"]
