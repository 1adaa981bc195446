"""A proxy gives the store one habit at a time. Each job works all the same, or says truly why it cannot."""

import itertools
import shutil
from contextlib import contextmanager
from dataclasses import replace

import pytest

from deploy.lab.lab import wreck
from tests.support.backup.s3_fault_proxy import Fault, run_fault_proxy
from tests.support.e2e.backup_policy import find_stored_objects
from tests.support.e2e.inventory_edits import temporary_fields
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_machine import set_up_machine
from tests.support.etcd.etcd_processes import run_etcd
from tests.support.etcd.etcd_writer import EtcdWriter
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
DENIED = Fault(403, "AccessDenied")
TOO_LARGE = Fault(413, text="<html><body>413 Request Entity Too Large</body></html>")
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def lab():
    yield from run_lab("sh", members=1, control_plane="none")


@pytest.fixture
def proxy(lab):
    with run_fault_proxy(lab.s3.endpoint) as (endpoint, traffic):
        yield replace(lab, s3=replace(lab.s3, endpoint=endpoint)), traffic
    shutil.rmtree(lab.folder / "s3" / "data" / lab.s3.bucket / "etcd", ignore_errors=True)


@pytest.fixture
def traffic(proxy):
    return proxy[1]


@pytest.fixture
def user(proxy, tmp_path):
    with begin_journey(proxy[0], tmp_path, ca_keys=False) as journey:
        journey.journal.numbers = NUMBERS
        yield journey


def restore_after_wipe(user, source=""):
    wreck(user.lab, "wipe")
    return user.type(f"quorate restore prod {source} --confirm prod").said


def restore_moment_and_backup(user, doctor_exit_code=0):
    user.type("quorate doctor prod", doctor_exit_code)
    user.wait_for_change_log(last := user.journal.write_keys())
    wait_until(lambda: user.try_command("snapshots", "verify", "prod", "--revision", str(last.revision)) == 0)
    restore_after_wipe(user)
    assert user.journal.take_lost_writes() == []
    snapshot = user.machine.cli.json("backup", "prod")["snapshot"]
    wait_until(lambda: user.try_command("snapshots", "show", snapshot) == 0)
    restore_after_wipe(user, "--snapshot latest")
    assert user.journal.take_lost_writes() == []


@contextmanager
def keep_one_backup(user):
    with temporary_fields(user.machine.cli, {"clusters": {"prod": {"backup": {"retention": None}}}}):
        backup = {"retention": {"last": 1}, "continuous": False, "schedule": False}
        with temporary_fields(user.machine.cli, {"clusters": {"prod": {"backup": backup}}}):
            yield


@pytest.mark.long
def test_file_that_is_ahead_of_the_cluster_is_imported_only_with_its_id_and_is_not_latest(user, tmp_path):
    """This comes first, because a restore raises the revision of the lab by a thousand million."""
    user.protect()
    assert user.journal.write_keys().revision < 1000
    with run_etcd("3.6", tmp_path / "other", ("a",), tls=True) as other:
        EtcdWriter(other.members[0]).write_keys(1000)
        with other.members[0].at() as client:
            (tmp_path / "other.db").write_bytes(b"".join(client.snapshot()))
    command = f"quorate snapshots import {tmp_path}/other.db prod"
    assert "--cluster-id" in user.type(command, exit_code=2).said
    user.type(f"{command} --cluster-id abc", exit_code=3)
    assert user.machine.cli.json("snapshots", "show", "prod/latest")["outcome"] == "verified"
    assert "impostor" not in user.machine.cli.run("inspect", "prod").stdout


@pytest.mark.long
def test_read_only_store_restores_a_moment_and_a_member_and_gets_the_records_later(user, traffic, tmp_path):
    user.protect()
    user.wait_for_change_log(user.journal.write_keys())
    traffic.faults = lambda asked: None if asked.verb in {"GET", "HEAD"} else DENIED

    assert "the daemon sends it later" in restore_after_wipe(user)
    assert user.journal.take_lost_writes() == []
    assert "backup-other-id" not in user.machine.cli.run("inspect", "prod").stdout
    user.journal.write_keys()
    member = f"--from-member {user.lab.nodes[0].name} --override-gate quorum-healthy --reason test"
    user.type(f"quorate restore prod {member} --confirm prod")
    assert user.journal.take_lost_writes() == []
    assert "HTTP 403" in user.machine.cli.run("doctor", "--verbose", "prod").stdout
    with set_up_machine(user.lab, tmp_path / "other") as other:
        init = f"{other.init_command} --cluster prod --age-key {user.machine.home}/prod-age.key"
        assert "new backups will fail" in other.type(other.type(init, exit_code=2).next, exit_code=3).said

    traffic.faults = lambda _: None
    wait_until(lambda: len(find_stored_objects(user.lab, "prod/operations/restore-*/outcome.json")) == 2)
    wait_until(lambda: not list(user.machine.home.glob("**/unsent/*/*")))


@pytest.mark.long
def test_store_without_deletes_keeps_every_backup_that_a_prune_wanted_to_remove(user, traffic):
    traffic.faults = lambda asked: DENIED if asked.verb == "DELETE" or asked.query.startswith("delete") else None
    user.protect()
    assert "retention cannot remove backups" in user.machine.cli.run("doctor", "--verbose", "prod").stdout
    restore_moment_and_backup(user, doctor_exit_code=3)
    for _ in range(3):
        user.back_up()
    with keep_one_backup(user):
        before = user.machine.cli.json("snapshots", "ls", "prod")["snapshots"]
        assert "AccessDenied" in user.type("quorate snapshots prune prod --confirm prod", exit_code=6).said
        after = user.machine.cli.json("snapshots", "ls", "prod")["snapshots"]
    assert [each["snapshot"] for each in after] == [each["snapshot"] for each in before]


@pytest.mark.long
def test_late_listings_end_no_chain_at_a_restart(user, traffic):
    traffic.faults = lambda _: Fault(unlisted_s=8)
    user.protect()
    with user.journal.keep_writing():
        user.wait_for_change_log(user.journal.wait_for_writes())
        user.type("quorate down")
        user.type("quorate up --detach")
        user.wait_for_change_log(user.journal.wait_for_writes(500))
        assert "gap" not in user.machine.cli.run("inspect", "prod").stdout
    assert len(find_stored_objects(user.lab, "_log/prod/*/begin-*")) == 1
    restore_moment_and_backup(user)


@pytest.mark.long
def test_throttling_store_does_every_job(user, traffic):
    traffic.faults = lambda _: Fault(503, "SlowDown") if len(traffic.asked) % 11 == 0 else None
    user.protect()
    restore_moment_and_backup(user)
    with keep_one_backup(user):
        user.type("quorate snapshots prune prod --confirm prod")


@pytest.mark.long
def test_limit_on_bodies_is_named_by_init_and_doctor(user, traffic):
    def limit_bodies(asked):
        return TOO_LARGE if int(asked.headers.get("content-length", 0)) > 1 << 20 else None

    traffic.faults = limit_bodies
    assert "HTTP 413" in user.type(user.machine.init_command, exit_code=6).said
    traffic.faults = lambda _: None
    user.protect()
    traffic.faults = limit_bodies
    assert "HTTP 413" in user.machine.cli.run("doctor", "--verbose", "prod").stdout


@pytest.mark.long
def test_rule_by_age_costs_only_the_moments_that_it_removes(user):
    user.protect()
    user.wait_for_change_log(user.journal.write_keys())
    expired = find_stored_objects(user.lab, "_log/prod/*/*")
    user.back_up()
    for path in expired:
        path.unlink()
    restore_moment_and_backup(user)


@pytest.mark.long
def test_ended_credentials_are_named_and_the_log_has_no_gap_once_they_are_renewed(user, traffic):
    user.protect()
    user.wait_for_change_log(user.journal.write_keys())
    traffic.faults = lambda _: Fault(400, "ExpiredToken")
    user.journal.write_keys()
    restore = "restore prod --override-gate quorum-healthy --reason test --confirm prod"
    for command in (
        *("doctor prod --verbose", "backup prod", "snapshots prune prod --confirm prod"),
        *(f"{restore} --snapshot latest", f"{restore} --at latest"),
    ):
        refused = user.machine.cli.run(*command.split())
        assert refused.returncode, command
        assert "ExpiredToken" in refused.stdout + refused.stderr, command

    traffic.faults = lambda _: None
    user.wait_for_change_log(user.journal.write_keys())
    assert len(find_stored_objects(user.lab, "_log/prod/*/begin-*")) == 1
    restore_moment_and_backup(user)


@pytest.mark.long
def test_backup_waits_for_that_of_the_daemon_in_a_slow_store(user, traffic):
    user.protect()
    user.back_up()
    traffic.asked.clear()
    traffic.faults = lambda asked: Fault(slow_s=8) if asked.is_("PUT", "snapshot.db") else None
    user.type("quorate schedule run-now prod")
    wait_until(lambda: any(each.is_("PUT", "snapshot.db") for each in traffic.asked))
    assert "which the daemon has begun by itself" in user.type("quorate backup prod").said
