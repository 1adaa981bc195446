"""Credentials that work outlast a failure of their source. Every source is a file or a stand-in on loopback."""

import json
import os
from datetime import UTC, datetime, timedelta

import pytest

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.stores.kinds import KEPT_S, RecentSecrets
from activities.adapters.stores.s3_clients import (
    SEARCH_EVERY_S,
    LastingCredentials,
    S3Stores,
    find_credentials,
    open_session,
)
from quorate.common.errors import Denied, Unreachable
from quorate.inventory.stores import S3
from tests.support.backup.s3_fault_proxy import Fault, run_fault_proxy

pytestmark = pytest.mark.slow

ROLE = "arn:aws:iam::123456789012:role/quorate"
ASSUMED = """<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ROLE-OF-{key}</AccessKeyId>
<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>{until}</Expiration>
</Credentials></AssumeRoleResult></AssumeRoleResponse>"""


class Cloud:
    """One server that stands in for a store, for STS, and for the metadata service of a machine."""

    def __init__(self, url, traffic, file):
        self.url, self.traffic, self.file = url, traffic, file
        self.now, self.lifetime, self.is_issuing, self.refused_keys = 1000.0, timedelta(hours=1), True, set()
        traffic.faults = self.answer

    def answer(self, asked):
        key = asked.headers.get("authorization", "").partition("Credential=")[2].partition("/")[0]
        until = f"{datetime.now(UTC) + self.lifetime:%Y-%m-%dT%H:%M:%SZ}"
        if key in self.refused_keys:
            return Fault(403, "InvalidAccessKeyId")
        if asked.path.startswith("/backups"):
            return Fault(200, text=key)
        if not self.is_issuing:
            return Fault(429, "Busy")  # unlike 503, it is not retried with pauses
        if asked.verb == "POST":
            return Fault(200, text=ASSUMED.format(key=key, until=until))
        keys = {"AccessKeyId": "MACHINE", "SecretAccessKey": "s", "Token": "t", "Expiration": until}
        return Fault(200, text=json.dumps(keys) if asked.path.endswith("/name") else "name")

    def write_key(self, key):
        self.file.write_text(f"[default]\naws_access_key_id={key}\naws_secret_access_key=s\n")

    def build_settings(self, **fields):
        return S3(bucket="backups", endpoint=self.url, path_style=True, region="us-east-1", **fields)

    def open_credentials(self, **fields):
        """Return a function that gives the access key for the next request."""
        settings = self.build_settings(**fields)
        found = LastingCredentials(lambda: find_credentials(open_session(), settings, (None,) * 3), lambda: self.now)
        return lambda: found.get_frozen_credentials().access_key

    def open_store(self, **fields):
        """Return a function that gives the access key that the store sees."""
        stores = S3Stores(LocalSecrets({}))
        return lambda: b"".join(stores.at(self.build_settings(**fields)).get("a")).decode()


@pytest.fixture
def cloud(tmp_path, monkeypatch):
    for name in [each for each in os.environ if each.startswith("AWS_") or each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with run_fault_proxy("http://127.0.0.1:1") as (url, traffic):
        for name in ("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "BOTO_CONFIG"):
            monkeypatch.setenv(name, str(tmp_path / name))
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", url)
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        yield Cloud(url, traffic, tmp_path / "AWS_SHARED_CREDENTIALS_FILE")


@pytest.fixture
def machine(cloud, monkeypatch):
    """The stand-in also gives the machine a role."""
    assert os.environ["AWS_EC2_METADATA_SERVICE_ENDPOINT"].startswith("http://127.0.0.1:")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "false")
    return cloud


def test_search_that_found_nothing_is_repeated_by_the_next_request(cloud):
    read_key = cloud.open_store()
    with pytest.raises(Denied, match="Unable to locate credentials"):
        read_key()
    cloud.write_key("FIRST")
    assert read_key() == "FIRST"


@pytest.mark.parametrize("damage", [lambda file: file.unlink(), lambda file: file.write_text("[default")])
def test_keys_outlast_their_file_and_follow_its_change(cloud, damage):
    cloud.write_key("FIRST")
    read_key = cloud.open_credentials()
    assert read_key() == "FIRST"
    damage(cloud.file)
    cloud.now += SEARCH_EVERY_S
    assert read_key() == "FIRST"
    cloud.write_key("SECOND")
    cloud.now += SEARCH_EVERY_S
    assert read_key() == "SECOND"


def test_role_of_the_machine_replaces_only_a_file_that_stays_away(machine):
    machine.write_key("FIRST")
    read_key, keys = machine.open_credentials(), []
    for _ in range(3):
        keys.append(read_key())
        machine.file.unlink(missing_ok=True)
        machine.now += SEARCH_EVERY_S
    assert keys == ["FIRST", "FIRST", "MACHINE"]


@pytest.mark.parametrize(("fields", "key"), [({}, "MACHINE"), ({"role": ROLE}, "ROLE-OF-MACHINE")])
@pytest.mark.parametrize("minutes_left", [60, 12, 2])
def test_temporary_keys_are_used_until_their_end_while_their_source_fails(machine, fields, key, minutes_left):
    machine.lifetime = timedelta(minutes=minutes_left)
    read_key = machine.open_credentials(**fields)
    assert read_key() == key
    machine.is_issuing, machine.now = False, machine.now + SEARCH_EVERY_S
    machine.traffic.asked.clear()
    assert read_key() == key
    assert minutes_left < 60 or not machine.traffic.asked
    machine.traffic.asked.clear()
    assert (read_key(), machine.traffic.asked) == (key, [])


def test_expired_keys_that_cannot_be_renewed_give_an_error_that_is_retried(machine):
    machine.lifetime = timedelta(seconds=2)
    read_key = machine.open_store(role=ROLE)
    assert read_key() == "ROLE-OF-MACHINE"
    machine.is_issuing, deadline = False, datetime.now(UTC) + timedelta(seconds=30)

    def read_until_deadline():
        while datetime.now(UTC) < deadline:
            read_key()

    with pytest.raises(Unreachable, match="AssumeRole") as error:
        read_until_deadline()
    assert error.value.retryable
    machine.is_issuing, machine.lifetime = True, timedelta(hours=1)
    assert read_key() == "ROLE-OF-MACHINE"


def test_role_is_renewed_with_the_new_keys_of_the_file(cloud):
    cloud.lifetime = timedelta(minutes=2)
    cloud.write_key("FIRST")
    read_key = cloud.open_store(role=ROLE)
    assert read_key() == "ROLE-OF-FIRST"
    cloud.write_key("SECOND")
    cloud.refused_keys.add("FIRST")
    assert read_key() == "ROLE-OF-SECOND"


@pytest.mark.parametrize("damage", [lambda file: file.unlink(), lambda file: file.write_text("")])
def test_key_file_of_the_inventory_may_be_away_only_for_a_while(cloud, damage):
    secrets, reference = RecentSecrets(LocalSecrets({}), lambda: cloud.now), f"file:{cloud.file}"
    cloud.file.write_text("key")
    assert secrets.resolve(reference) == b"key"
    damage(cloud.file)
    assert secrets.resolve(reference) == b"key"
    cloud.now += KEPT_S
    with pytest.raises(Denied, match=reference):
        secrets.resolve(reference)
