"""The life of a store on real S3 servers, and under real policies. `doctor` passes exactly if the work succeeds."""

import json
import os
import re
import secrets
from contextlib import contextmanager
from dataclasses import replace

import pytest
from botocore.exceptions import ClientError

from deploy.lab.lab import wreck
from deploy.lab.load import encode_base64
from deploy.lab.other_stores import STORES, MinioAdmin, run_store
from deploy.lab.ready import connect_etcd
from deploy.lab.s3 import connect_store
from tests.support.cli.pages import read_page
from tests.support.e2e.inventory_edits import temporary_fields, write_fields
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
PAGE = read_page("stores")
POLICIES = dict(zip(("one prefix", "smallest"), re.findall(r"```json\n(.*?)```", PAGE, re.DOTALL), strict=True))
ROWS = [re.findall(r"s3:\w+", row) for row in re.findall(r"^\| (`s3:.*?) \|", PAGE, re.MULTILINE)]
DELETE, LOCK = (next(row for row in ROWS if right in row) for right in ("s3:DeleteObject", "s3:PutObjectRetention"))
ALL_RIGHTS = sorted({right for row in ROWS for right in row})


@pytest.fixture
def lab():
    yield from run_lab("sl", members=1, control_plane="none")


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    with run_store("minio", folder := tmp_path_factory.mktemp("minio")) as store:
        yield MinioAdmin(store, folder)


def make_bucket(minio, policy="smallest", rights=(), *options):
    """Return a new bucket, with keys that have a policy of the manual and these further rights."""
    minio.run_mc("mb", *options, f"lab/{(bucket := f'b{secrets.token_hex(4)}')}")
    document = json.loads(POLICIES[policy].replace("BUCKET", bucket).replace("PREFIX", "etcd"))
    for right in rights:
        document["Statement"][0 if right.startswith("s3:ListBucket") else 1]["Action"].append(right)
    return minio.add_user(bucket, document)


@contextmanager
def protect(lab, store, folder, **settings):
    with begin_journey(replace(lab, s3=store), folder, ca_keys=False, **settings) as user:
        user.protect()
        yield user


def read_checks(user):
    return json.loads(user.machine.cli.run("doctor", "prod", "-o", "json").stdout)["checks"]


def list_failures(user):
    checks = read_checks(user)
    assert [each["warning"] for each in checks if each["id"] == "rehearsal"] == [False]
    return {each["id"]: each["said"] for each in checks if not each["ok"]}


def list_objects(user):
    listing = connect_store(user.lab.s3).list_objects_v2(Bucket=user.lab.s3.bucket, Prefix="etcd/")
    return {each["Key"]: each["Size"] for each in listing["Contents"]}


def list_snapshot_sizes(user):
    return sorted(size for key, size in list_objects(user).items() if key.endswith("/snapshot.db.zst.age"))


def back_up_in_many_parts(user):
    etcd = connect_etcd(user.lab, user.lab.nodes[0].client_url)
    for number in range(11):
        etcd.call(
            "POST", "/v3/kv/put", {"key": encode_base64(b"/%d" % number), "value": encode_base64(os.urandom(1 << 20))}
        )
    user.type("quorate backup prod")
    sizes = list_snapshot_sizes(user)
    assert sizes[0] < 5 << 20 < 10 << 20 < sizes[-1]


def wait_for_moment(user, revision):
    wait_until(lambda: user.try_command("snapshots", "verify", "prod", "--revision", str(revision)) == 0)


def restore_latest_moment(user):
    wait_for_moment(user, user.journal.write_keys().revision)
    wreck(user.lab, "wipe")
    user.type("quorate restore prod --at latest --confirm prod")
    assert user.journal.take_lost_writes() == []


def prune_all_but_one(user):
    write_fields(user.machine.cli, {"clusters": {"prod": {"backup": {"retention": None}}}})
    backup = {"retention": {"last": 1, "min_verified": 1}, "continuous": False, "schedule": False}
    write_fields(user.machine.cli, {"clusters": {"prod": {"backup": backup}}})
    user.machine.cli.reload()
    user.machine.wait_for_first_backup("prod")  # and for one that the change log has begun
    return user.try_command("snapshots", "prune", "prod", "--confirm", "prod")


@pytest.mark.parametrize("kind", STORES)
def test_store_does_every_job(lab, kind, tmp_path):
    with run_store(kind, tmp_path / "server") as store, protect(lab, store, tmp_path) as user:
        assert list_failures(user) == {}
        assert not [key for key in list_objects(user) if key.endswith(".sample")]
        back_up_in_many_parts(user)
        restore_latest_moment(user)
        assert (prune_all_but_one(user), len(list_snapshot_sizes(user))) == (0, 1)


@pytest.mark.parametrize(
    ("policy", "rights", "prunes"),
    [("smallest", (), False), ("smallest", DELETE, True), ("smallest", ALL_RIGHTS, True), ("one prefix", (), True)],
)
def test_doctor_passes_exactly_if_a_policy_of_the_manual_allows_the_work(
    lab, minio, tmp_path, policy, rights, prunes
):
    with protect(lab, make_bucket(minio, policy, rights), tmp_path) as user:
        assert set(list_failures(user)) == (set() if prunes else {"store"})
        back_up_in_many_parts(user)
        restore_latest_moment(user)
        assert (prune_all_but_one(user) == 0, len(list_snapshot_sizes(user)) == 1) == (prunes, prunes)
        assert len(user.machine.cli.json("snapshots", "ls", "prod")["snapshots"]) == len(list_snapshot_sizes(user))
        with temporary_fields(user.machine.cli, {"clusters": {"prod": {"backup": {"retention": None}}}}):
            assert list_failures(user) == {}


@pytest.mark.parametrize("locks", [True, False])
def test_doctor_passes_exactly_if_backups_are_locked(lab, minio, tmp_path, locks):
    bucket = make_bucket(minio, "smallest", DELETE + LOCK * locks, "--with-lock")
    with protect(lab, bucket, tmp_path, backup={"lock": {"keep": "1d"}}) as user:
        assert set(list_failures(user)) == (set() if locks else {"lock"})
        assert not [key for key in list_objects(user) if key.endswith(".sample")]
        user.type("quorate backup prod", exit_code=0 if locks else 3)
        assert (prune_all_but_one(user), len(list_snapshot_sizes(user)) > 1) == (0, locks)


def test_bucket_at_its_quota_loses_no_write_and_can_be_pruned(lab, minio, tmp_path):
    with protect(lab, bucket := make_bucket(minio, "smallest", DELETE), tmp_path) as user:
        back_up_in_many_parts(user)
        minio.run_mc("quota", "set", f"lab/{bucket.bucket}", "--size", "10MiB")

        def is_full():
            try:
                connect_store(bucket).put_object(Bucket=bucket.bucket, Key="etcd/filler", Body=b"x")
            except ClientError:
                return True
            return False

        wait_until(is_full, 180, poll_s=1)
        assert "quota" in list_failures(user)["store"]
        etcd, key = connect_etcd(lab, lab.nodes[0].client_url), {"key": encode_base64(b"/only/in/spool")}
        etcd.call("POST", "/v3/kv/put", {**key, "value": encode_base64(b"a")})
        deleted = etcd.call("POST", "/v3/kv/deleterange", key)["header"]["revision"]
        wait_for_moment(user, deleted)
        etcd.call("POST", "/v3/kv/compaction", {"revision": deleted})
        assert "/only/in" in user.type("quorate changes prod").said
        user.type(f"quorate undelete prod --prefix /only/ --revision {int(deleted) - 1} --confirm prod")
        changed = etcd.call("POST", "/v3/kv/put", {**key, "value": encode_base64(b"b")})["header"]["revision"]
        wait_for_moment(user, changed)
        etcd.call("POST", "/v3/kv/compaction", {"revision": changed})
        user.type("quorate revert prod --prefix /only/ --confirm prod")
        assert etcd.call("POST", "/v3/kv/range", key)["kvs"][0]["value"] == encode_base64(b"a")
        wait_for_moment(user, last := user.journal.write_keys().revision)
        wreck(lab, "wipe")
        plan = user.type(f"quorate restore prod --revision {changed} --dry-run").said
        assert f"continues to revision {last}," in plan
        assert f"revision {int(changed) + 1}  update /only/in/spool" in plan  # the first lost write
        user.type("quorate restore prod --at latest --confirm prod")
        assert user.journal.take_lost_writes() == []
        assert list(user.machine.home.glob("state/spool/prod/*.seg"))
        assert (prune_all_but_one(user), len(list_snapshot_sizes(user))) == (0, 1)
