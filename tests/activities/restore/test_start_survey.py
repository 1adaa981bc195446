"""The gates of the servers of K3s, on what a real cluster of three servers and an agent has answered."""

import json
from base64 import b64decode
from dataclasses import replace
from pathlib import Path

import pytest

from activities.restore.start_survey import examine_start, read_database_keys
from quorate.node.distributions.server_settings import Setting
from quorate.node.distributions.server_state import ServerState, read_server_state
from quorate.node.distributions.start_checks import (
    CONTROL_PLANE_ROLE,
    NODES_PREFIX,
    STORED_PREFIXES,
    StartFindings,
    StoredData,
    StoredNode,
    parse_stored_data,
)
from quorate.restore.distributions import describe_key_changes
from tests.support.k3s_data import RECORDING, build_snapshot

RECORDED = json.loads(RECORDING.read_text())
VALUES = {key.encode(): b64decode(value) for key, value in RECORDED["keys"].items()}
DATA = parse_stored_data(VALUES)
ETCD_DIR = "/var/lib/rancher/k3s/server/db/etcd"
REMOVE = "etcd.k3s.cattle.io/remove"


def replay_server(outputs: list[str]) -> ServerState:
    remaining = iter(outputs)
    return read_server_state(lambda _: next(remaining).encode(), "k3s.service", "k3s")


SERVERS = {name: replay_server(outputs) for name, outputs in RECORDED["servers"].items()}
NAME, SERVER = next(iter(SERVERS.items()))
NODE = next(node for node in DATA.nodes if node.name == SERVER.node_name)


def examine(server: ServerState = SERVER, data: StoredData | None = DATA) -> StartFindings:
    """Examine the recorded cluster, with another state of its first server."""
    return examine_start("k3s", SERVERS | {NAME: server}, dict.fromkeys(SERVERS, ETCD_DIR), data)


def add_setting(name: str) -> ServerState:
    values = {**SERVER.settings.values, name: Setting("true", "/etc/rancher/k3s/config.yaml")}
    return replace(SERVER, settings=replace(SERVER.settings, values=values))


def test_healthy_cluster_has_no_gate_and_no_differing_file() -> None:
    findings = examine()
    assert (findings.evidence, list(describe_key_changes(findings)), findings.join_ports) == ({}, [], (6443,))
    assert len(SERVER.file_hashes) == 15
    assert set(NODE.internal_addresses) & SERVER.addresses


def test_only_the_server_with_another_token_is_named() -> None:
    findings = examine(replace(SERVER, token=Setting("rotated", "/etc/token")))
    assert findings.evidence == {
        "token-differs": f"the data is encrypted with another token than the one that {NAME} has in /etc/token"
    }
    assert "a rollback cannot start the servers" in next(describe_key_changes(findings))


def test_missing_token_is_refused_even_if_the_data_is_not_read() -> None:
    assert examine(data=None).evidence == {}
    assert "has no valid token" in examine(replace(SERVER, token=Setting()), None).evidence["token-differs"]


@pytest.mark.parametrize("value", [b"", b"salt:", b"salt:not base64", b"salt:" + b"A" * 64])
def test_damaged_bootstrap_data_is_refused(value: bytes) -> None:
    damaged = replace(DATA, encrypted_values=dict.fromkeys(DATA.encrypted_values, value))
    assert "is damaged" in examine(data=damaged).evidence["token-differs"]


def test_data_of_another_kind_of_cluster_is_refused() -> None:
    assert "not from k3s" in examine(data=StoredData()).evidence["token-differs"]


def test_rotated_key_of_secrets_is_a_note_and_no_gate() -> None:
    rotated = {**SERVER.file_hashes, "cred/encryption-config.json": "0" * 64}
    findings = examine(replace(SERVER, file_hashes=rotated))
    (note,) = describe_key_changes(findings)
    assert findings.evidence == {}
    assert note.startswith(f"these files on {NAME} differ from the data: cred/encryption-config.json;")


def test_emptied_server_needs_only_its_token() -> None:
    findings = examine(replace(SERVER, file_hashes={}, written_token=""))
    assert (findings.evidence, list(describe_key_changes(findings))) == ({}, [])


def test_plan_says_whom_an_older_authority_affects() -> None:
    findings = examine(replace(SERVER, file_hashes={**SERVER.file_hashes, "tls/etcd/server-ca.crt": "0" * 64}))
    assert list(findings.evidence) == ["authority-differs"]
    assert "agents, kubeconfigs and Quorate's own certificates" in list(describe_key_changes(findings))[-1]


@pytest.mark.parametrize(
    ("server", "gate"),
    [
        (replace(SERVER, keeps_tombstone=True), "tombstone"),
        (replace(SERVER, has_rancher_agent=True), "rancher-agent"),
        (replace(SERVER, addresses=frozenset({"192.0.2.1"})), "node-address"),
        (replace(SERVER, etcd_dir="/data/server/db/etcd"), "server-settings"),
        (replace(SERVER, token=Setting(), settings=replace(SERVER.settings, problems=("a URL",))), "server-settings"),
        (add_setting("disable-etcd"), "server-settings"),
        (add_setting("cluster-reset"), "server-settings"),
        (add_setting("disable-apiserver"), "etcd-only-server"),
    ],
)
def test_each_fault_of_a_server_has_one_gate(server: ServerState, gate: str) -> None:
    assert list(examine(server).evidence) == [gate]


@pytest.mark.parametrize(
    ("node", "gates"),
    [
        (replace(NODE, annotations={**NODE.annotations, REMOVE: "True"}), ["member-removal"]),
        (replace(NODE, is_being_deleted=True), ["member-removal"]),
        (replace(NODE, annotations={REMOVE: "false"}), []),
        (replace(NODE, annotations={REMOVE: "true", "etcd.k3s.cattle.io/removed-node-name": "old"}), []),
        (StoredNode("other", frozenset({CONTROL_PLANE_ROLE})), ["server-without-etcd"]),
    ],
)
def test_node_is_refused_only_if_it_would_disturb_the_restored_cluster(node: StoredNode, gates: list[str]) -> None:
    assert list(examine(data=replace(DATA, nodes=(node,))).evidence) == gates


def test_encrypted_nodes_are_called_unchecked() -> None:
    data = parse_stored_data(VALUES | {NODES_PREFIX + b"other": b"k8s:enc:aescbc:v1:"})
    assert "not checked" in next(describe_key_changes(examine(data=data)))


def test_earlier_revisions_and_deleted_keys_do_not_count(tmp_path: Path) -> None:
    earlier = [(b"/bootstrap/old", b"x"), (b"/bootstrap/old", None), *((key, b"earlier") for key in VALUES)]
    snapshot = build_snapshot([*earlier, *VALUES.items(), (b"/registry/pods/default/p", b"pod")])
    assert read_database_keys([snapshot], STORED_PREFIXES, tmp_path, lambda _: None) == VALUES


def test_data_of_a_restored_cluster_is_read(tmp_path: Path) -> None:
    snapshot = build_snapshot(VALUES.items(), is_bumped=True)
    assert read_database_keys([snapshot], STORED_PREFIXES, tmp_path, lambda _: None) == VALUES
