from pathlib import Path

import pytest
from pydantic import ValidationError

from quorate.common.errors import BadInput
from quorate.inventory.machines import EtcdSettings
from quorate.inventory.parser import parse_inventory
from tests.support.cluster.demo_cluster import INVENTORY

GOOD = INVENTORY.format(state="/state", store="/store")
BAD = """\
apiVersion: quorate/v1
state_dir: relative
stores:
  here: {directory: /store, s3: {bucket: abc}}
clusters:
  demo:
    ssh: {user: root, identity: hunter2, known_hosts: /k}
    etcd: {data_dir: /var/lib/etcd}
    members:
      - {name: a, host: h, peer_urls: ["nope"], client_urls: ["http://h:1"]}
      - {name: a, host: i, peer_urls: ["http://i:2"], client_urls: ["http://i:1"]}
    backup: {store: there}
    objectives: {rto: soon, rpo: 5m}
    colour: red
"""


def mistakes(text: str) -> list[str]:
    with pytest.raises(BadInput) as raised:
        parse_inventory(text, "q.yaml")
    return str(raised.value).splitlines()


def test_inventory_mistakes_are_all_reported_with_line_numbers() -> None:
    found = {line.split(": ")[0]: line.split(": ")[1] for line in mistakes(BAD)}
    assert found == {
        "q.yaml:2": "state_dir",
        "q.yaml:4": "stores.here",
        "q.yaml:6": "clusters.demo",
        "q.yaml:7": "clusters.demo.ssh.identity",
        "q.yaml:10": "clusters.demo.members.0.peer_urls.0",
        "q.yaml:12": "clusters.demo.backup.store",
        "q.yaml:13": "clusters.demo.objectives.rto",
        "q.yaml:14": "clusters.demo.colour",
    }


def test_unknown_store_in_inventory_lists_existing_stores() -> None:
    assert "q.yaml:12: clusters.demo.backup.store: is 'there'; stores that exist: here" in mistakes(BAD)


def test_inventory_list_with_invalid_items_is_not_called_too_short() -> None:
    assert not [line for line in mistakes(BAD) if "at least 1 item" in line]


def test_empty_inventory_list_is_called_too_short() -> None:
    empty = GOOD.replace('client_urls: ["http://127.0.0.1:11"]', "client_urls: []")
    assert [line for line in mistakes(empty) if "members.0.client_urls" in line and "at least 1 item" in line]


def test_inventory_certificate_without_key_is_refused_with_line_number() -> None:
    text = GOOD + "temporal:\n  address: far:7233\n  tls: {cert: file:/c}\n"
    (mistake,) = mistakes(text)
    assert mistake == f"q.yaml:{len(text.splitlines())}: temporal.tls: expected both cert and key, or neither"


def test_secret_written_into_inventory_is_not_printed() -> None:
    text = "\n".join(mistakes(BAD))
    assert "hunter2" not in text
    assert "env:NAME or file:/absolute/path" in text


@pytest.mark.parametrize(
    ("old", "new", "what"),
    [("name: b", "name: a", "name a"), ("https://127.0.0.2:1", "https://127.0.0.1:1", "peer URL")],
)
def test_inventory_value_shared_by_two_members_is_reported_once(old: str, new: str, what: str) -> None:
    (line,) = mistakes(GOOD.replace(old, new))
    assert f"two members have the {what}" in line


@pytest.mark.parametrize(
    ("field", "message"),
    [
        ("endpoint: minio.local:9000", "expected a URL: https://minio.local:9000, or http://minio.local:9000 for"),
        ("endpoint: minio", "expected a URL: https://minio, or http://minio for"),
        ("endpoint: 's3://backups'", "expected http(s)://host or"),
        ("endpoint: 'https://minio:port'", "expected http(s)://host or"),
        ("endpoint: 'https:// minio'", "expected http(s)://host or"),
        ("sse_kms_key: k", "sse_kms_key needs sse: aws:kms"),
        ("external_id: x", "external_id needs role"),
        ("session_token: env:T", "session_token needs access_key and secret_key"),
    ],
)
def test_invalid_store_settings_are_refused_with_line_number(field: str, message: str) -> None:
    (line,) = mistakes(GOOD.replace("{directory: /store}", f"{{s3: {{bucket: backups, {field}}}}}"))
    assert line.startswith("q.yaml:") and ": stores.here.s3" in line
    assert message in line


def test_duplicate_inventory_key_is_refused_with_line_number() -> None:
    assert mistakes(GOOD + "state_dir: /other\n")[-1].endswith("state_dir: appears twice")


@pytest.mark.parametrize("text", ["a: [", "", "- 1", "a: &x [*x]", "stores: 7\nclusters: [1]", "1: 2", "? [a]\n: b"])
def test_any_invalid_inventory_text_is_bad_input(text: str) -> None:
    assert mistakes(text)


def test_valid_inventory_is_read(tmp_path: Path) -> None:
    assert list(parse_inventory(GOOD, str(tmp_path)).clusters) == ["demo"]


def test_static_pod_settings_survive_serialization() -> None:
    """What has been a payload is validated anew, with every default filled in."""
    manifest = "/etc/kubernetes/manifests/etcd.yaml"
    pod = EtcdSettings.model_validate({"manifest": manifest, "data_dir": "/var/lib/etcd"})
    assert EtcdSettings.model_validate_json(pod.model_dump_json()) == pod
    assert (pod.process, EtcdSettings(data_dir="/var/lib/etcd").process) == (manifest, "etcd.service")
    with pytest.raises(ValidationError, match="not both"):
        EtcdSettings.model_validate({"manifest": manifest, "unit": "etcd.service", "data_dir": "/var/lib/etcd"})


@pytest.mark.parametrize("wal_dir", ["/var/lib/etcd", "/var/lib", "relative"])
def test_wal_directory_must_be_separate_from_data_directory(wal_dir: str) -> None:
    with pytest.raises(ValidationError, match="wal_dir|absolute"):
        EtcdSettings.model_validate({"data_dir": "/var/lib/etcd", "wal_dir": wal_dir})


@pytest.mark.parametrize("policy", ["every: 15", "verify_within: 7", "retention: {keep_within: 30}"])
def test_small_duration_without_unit_is_refused(policy: str) -> None:
    (mistake,) = mistakes(GOOD.replace("backup: {", f"backup: {{{policy}, "))
    number = policy.strip("}").rpartition(" ")[2]
    assert f"{number} has no unit: write {number}d for days, {number}h for hours or {number}m for minutes" in mistake


@pytest.mark.parametrize("every", ["900", "15m", "15.0"])
def test_large_duration_without_unit_means_seconds(every: str) -> None:
    """Quorate itself writes an inventory with fractions, into the bundle of a backup."""
    text = GOOD.replace("backup: {", f"backup: {{every: {every}, ")
    assert parse_inventory(text, "q.yaml").clusters["demo"].backup.every in {900.0, 15.0}


@pytest.mark.parametrize("user", ["ann.smith", "svc@ad.example.com", "CORP\\ann", "host$", "1234ann"])
def test_inventory_accepts_directory_service_account(user: str) -> None:
    text = GOOD.replace("user: quorate", f"user: {user}, jump: {{host: bastion, user: {user}}}")
    ssh = parse_inventory(text, "q.yaml").clusters["demo"].ssh
    assert ssh.jump
    assert (ssh.user, ssh.jump.user) == (user, user)
