"""An API server is started on the etcd in the sandbox: it reads what the cluster encrypted, and reaches nobody."""

import json
import os
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from deploy.lab.lab import Lab, node_exec
from tests.support.drill.sandbox import left_in_sandbox
from tests.support.e2e.api_servers import (
    ENCRYPTION_FILE,
    OLD_KEY,
    SECRETS_PATH,
    UNIT_FILE,
    api_client,
    restart_api_servers,
    run_on_all_nodes,
    write_encryption_keys,
)
from tests.support.e2e.backup_policy import find_stored_objects
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.proofs import get_listed_snapshot, has_begun_act, list_proof_operations, start_proof
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.shop_namespace import (
    KUBECTL,
    OBJECT_NAMES,
    PASSWORD,
    create_shop,
    get_object,
    kubectl,
    select_written_fields,
)
from tests.support.e2e.shop_namespace import list_objects as in_shop
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
WORD = "xyzzy"
WAITING = {"runs sh", "runs openssl", "runs timeout", "runs bash"}  # for an answer
# Of what runs in etcd's network: its programs, where it gets to, and who gets to it; of its files, those for others.
WITHIN = r"""
p=$(pidof kube-apiserver) && e=$(pidof etcd) || exit 0
for port in 2379 2380 6443; do (exec 3<>/dev/tcp/127.0.0.1/$port) 2>/dev/null && echo "open $port"; done
own=$(readlink /proc/$e/ns/net)
[ "$(readlink /proc/$p/ns/net)" = "$own" ] || echo "elsewhere"
for each in $(grep -l . /proc/[0-9]*/comm); do
  d=${each%/comm}; [ "$(readlink $d/ns/net)" != "$own" ] || echo "runs $(cat $each)"
done
for to in SANDBOX/22 NODE/6443 NODE/2379; do
  said=$(LC_ALL=C nsenter --net=/proc/$p/ns/net bash -c "exec 3<>/dev/tcp/$to" 2>&1) && echo "reached $to" ||
    echo "tried ${said##*: }"
done
find /var/lib/quorate/sandbox/data -mindepth 1 -maxdepth 1 -type d -perm /077 -printf 'readable %p\n'
find /var/lib/quorate/sandbox/data/*/api -type f ! -name '*.crt' -perm /077 -printf 'readable %p\n'
ls -R /var/lib/quorate/sandbox/data | grep -c encryption-provider-config | sed 's/^/keys /'
echo ready
"""


@pytest.fixture(scope="module")
def encrypted_lab() -> Iterator[Lab]:
    """One member with a control plane, and a machine that is nobody's."""
    yield from run_lab("k", members=1, etcd="3.6", control_plane="systemd", sandbox=True)


@pytest.fixture(scope="module")
def encrypted(encrypted_lab: Lab) -> Iterator[QuorateCli]:
    """Its Secrets are encrypted at rest, and there is one."""
    for quorate in run_daemon(encrypted_lab):
        write_encryption_keys(quorate, OLD_KEY)
        flag = rf"--allow-privileged=true|& \\\n    --encryption-provider-config={ENCRYPTION_FILE}"
        run_on_all_nodes(quorate, f"sed -i 's|{flag}|' {UNIT_FILE}")
        restart_api_servers(quorate)
        secret = {"metadata": {"name": "kept"}, "stringData": {"word": WORD}}
        api_client(quorate).call("POST", SECRETS_PATH, {"apiVersion": "v1", "kind": "Secret", **secret})
        yield quorate


def seen(quorate: QuorateCli, script: str) -> list[str]:
    assert quorate.lab.sandbox
    code, output = node_exec(quorate.lab, quorate.lab.sandbox.name, ["bash", "-c", script])
    assert code == 0, output
    return output.splitlines()


def counted(quorate: QuorateCli, snapshot: str) -> dict[str, int]:
    """The live keys by prefix, as the manifest has them."""
    manifests = (json.loads(each.read_text()) for each in find_stored_objects(quorate.lab, "manifest.json"))
    (stored,) = (each for each in manifests if each["id"] == snapshot)  # its directory may name an earlier revision
    return {prefix: each["keys"] for prefix, each in stored["live"].items()}


def test_sandbox_api_server_reads_all_namespaces_and_encrypted_secrets(
    encrypted: QuorateCli,
) -> None:
    before = left_in_sandbox(encrypted.lab)
    snapshot = encrypted.backup()["snapshot"]
    result = encrypted.json("snapshots", "verify", encrypted.cluster, "--restore")
    assert (result["outcome"], result["unserved"], result["findings"], result["notes"]) == ("proved", "", [], [])
    live, facts = counted(encrypted, snapshot), result["facts"]
    assert (facts["namespaces"], facts["secrets"]) == (str(live["/registry/namespaces"]), "1")
    assert facts["keys"] == encrypted.lab.nodes[0].name
    assert 0 < float(facts["readyz_s"]) < 120
    assert facts["way_out"].endswith("Network is unreachable")
    assert left_in_sandbox(encrypted.lab) == before
    assert encrypted.run("audit", "verify", result["operation"]).returncode == 0
    assert get_listed_snapshot(encrypted, snapshot)["restored_at"]
    acts = [act for _, act in encrypted.acts(result["operation"])]
    (hashed,), (begun,) = ([n for n, act in enumerate(acts) if word in act] for word in ("hashkv", "--etcd-servers"))
    assert hashed < begun, "it writes, so it comes after what was compared"
    record = b"".join(path.read_bytes() for path in encrypted.state.rglob("*") if path.is_file())
    assert result["operation"].encode() in record
    key = b64encode(OLD_KEY.ljust(32, ".").encode())
    assert [each for each in (WORD.encode(), key, b"BEGIN RSA", b"BEGIN PRIVATE") if each in record] == []


@pytest.fixture
def shop(encrypted: QuorateCli) -> Iterator[QuorateCli]:
    """With a namespace in which something runs; it is gone afterwards, since other tests count Secrets."""
    create_shop(encrypted)
    yield encrypted
    kubectl(encrypted, "delete", "--ignore-not-found", "namespace/shop", "pv/disk-1", "crd/widgets.example.com")


def test_deleted_namespace_is_recreated_from_extracted_files(shop: QuorateCli, tmp_path: Path) -> None:
    wanted = {name: select_written_fields(get_object(shop, name)) for name in OBJECT_NAMES}
    snapshot, empty = shop.backup()["snapshot"], left_in_sandbox(shop.lab)
    kubectl(shop, "delete", "namespace", "shop")
    result = shop.json("snapshots", "extract", snapshot, "--namespace", "shop", "--to", str(tmp_path / "shop"))
    assert left_in_sandbox(shop.lab) == empty
    assert {place for place, _ in shop.acts(result["operation"])}.isdisjoint(node.name for node in shop.lab.nodes)
    assert (result["findings"], result["secrets"], sum(result["objects"].values())) == (
        [],
        ["db"],
        1 + len(OBJECT_NAMES),
    )
    assert {"Pod", "ReplicaSet", "EndpointSlice"} <= {each["kind"] for each in result["left_out"]}
    assert {each["kind"] for each in result["changed"]} == {"PersistentVolumeClaim", "Service"}
    files = [path for path in (tmp_path / "shop").rglob("*") if path.is_file()]
    assert {path.stat().st_mode & 0o777 for path in files} == {0o600}
    assert [path.name for path in files if PASSWORD in path.read_text()] == ["2-secrets.yaml"]
    _definitions, release = result["first"]
    environment = {"PATH": f"{KUBECTL.parent}:{os.environ['PATH']}", "KUBECONFIG": str(shop.lab.kubeconfig)}
    wait_until(lambda: get_object(shop, "pv/disk-1")["status"]["phase"] == "Released", poll_s=0.5)
    for line in (release, result["next"], result["then"]):
        subprocess.run(["sh", "-c", line], env={**os.environ, **environment}, check=True)
    wait_until(lambda: get_object(shop, "pvc/data")["status"]["phase"] == "Bound", poll_s=0.5)
    assert {name: select_written_fields(get_object(shop, name)) for name in OBJECT_NAMES} == wanted
    wait_until(lambda: len(in_shop(shop, "pods")) == 2, poll_s=0.5)


@pytest.mark.long
def test_extract_without_the_key_of_secrets_writes_all_other_objects(encrypted: QuorateCli, tmp_path: Path) -> None:
    write_encryption_keys(encrypted, "another-key")  # the running API server keeps the old one
    try:
        snapshot = encrypted.backup()["snapshot"]
    finally:
        write_encryption_keys(encrypted, OLD_KEY)
        encrypted.backup()
    words = ("snapshots", "extract", snapshot, "--namespace", "default", "--to", str(tmp_path / "default"))
    result = encrypted.json(*words, exit_code=3)
    assert (result["objects"]["Namespace"], result["secrets"]) == (1, [])
    assert [finding.partition(":")[0] for finding in result["findings"]] == ["Secret"]


@pytest.mark.long
def test_sandbox_api_server_is_isolated_from_network(encrypted: QuorateCli) -> None:
    encrypted.backup()
    known, looks = list_proof_operations(encrypted), list[list[str]]()
    assert encrypted.lab.sandbox
    script = WITHIN.replace("SANDBOX", encrypted.lab.sandbox.address).replace("NODE", encrypted.lab.nodes[0].address)
    with start_proof(encrypted, encrypted.cluster) as waiting:
        wait_until(lambda: has_begun_act(encrypted, known, "--etcd-servers"))
        while waiting.poll() is None:
            looks.append(seen(encrypted, script))
        assert waiting.returncode == 0, waiting.communicate()
    whole = [each for each in looks if "ready" in each and each.count("tried Network is unreachable") == 3]
    assert whole, f"it was never looked at while it ran: {looks}"
    for look in whole:
        assert {each for each in look if each.startswith("runs ")} <= {"runs etcd", "runs kube-apiserver", *WAITING}
        wrong = ("open", "elsewhere", "reached", "readable")
        assert [each for each in look if each.startswith(wrong)] == []
    assert any("keys 1" in each for each in whole)


@pytest.mark.parametrize(
    "act",
    [
        pytest.param("/api/encryption-provider-config", marks=pytest.mark.long),
        pytest.param("--etcd-servers", marks=pytest.mark.long),
        pytest.param("limit=500", marks=pytest.mark.long),
    ],
)
def test_proof_with_api_server_completes_after_daemon_death(encrypted: QuorateCli, act: str) -> None:
    before = left_in_sandbox(encrypted.lab)
    snapshot = encrypted.backup()["snapshot"]
    known = list_proof_operations(encrypted)
    with start_proof(encrypted, snapshot) as waiting:
        wait_until(lambda: has_begun_act(encrypted, known, act))
        encrypted.kill("daemon")
        wait_until(lambda: encrypted.run("up", "--detach").returncode == 0, poll_s=0.5)
        answer, output = waiting.communicate(timeout=300)
    assert waiting.returncode == 0, answer + output
    result = json.loads(answer)
    assert (result["outcome"], result["unserved"], result["facts"]["secrets"]) == ("proved", "", "1")
    assert left_in_sandbox(encrypted.lab) == before
    assert encrypted.run("audit", "verify", result["operation"]).returncode == 0


@pytest.mark.long
def test_proof_without_bundle_names_unreadable_secrets(
    encrypted: QuorateCli,
) -> None:
    before = left_in_sandbox(encrypted.lab)
    with changed(encrypted.lab, "backup", bundle="off"):
        snapshot = encrypted.backup()["snapshot"]
        result = encrypted.json("snapshots", "verify", snapshot, "--restore", exit_code=3)
    assert (result["outcome"], result["facts"]["keys"]) == ("degraded", "its own")
    assert result["notes"] == [
        "the backup has no bundle: the API server used keys of its own",
        "the API server cannot decrypt, because it lacks a key or the KMS plugin: it serves only the rest",
    ]
    (finding,) = result["findings"]
    assert "its secrets cannot be read: it answers 500" in finding
    assert left_in_sandbox(encrypted.lab) == before
    row = get_listed_snapshot(encrypted, snapshot)
    assert (row["quarantined_at"], bool(row["restored_at"])) == (None, True)


@pytest.mark.long
def test_drill_report_contains_ready_time_of_sandbox_api_server(encrypted: QuorateCli) -> None:
    encrypted.backup()
    before = left_in_sandbox(encrypted.lab)
    result = encrypted.json("drill", "start", "restore-sandbox", encrypted.cluster)
    (served,) = [each for each in result["checks"] if each["id"] == "api-served"]
    assert (result["outcome"], served["passed"]) == ("passed", True)
    assert result["clock"]["quorum"] < result["clock"]["readyz"] < result["clock"]["handed_back"]
    report = encrypted.run("report", result["operation"], "-f", "md").stdout
    assert "API server ready" in report
    assert served["observed"] in report
    assert left_in_sandbox(encrypted.lab) == before


@pytest.mark.long
def test_broken_api_server_program_fails_drill_but_not_backup(encrypted: QuorateCli) -> None:
    snapshot, before = encrypted.backup()["snapshot"], left_in_sandbox(encrypted.lab)
    with changed(encrypted.lab, "sandbox", api_server="/usr/bin/true"):
        result = encrypted.json("drill", "start", "restore-sandbox", encrypted.cluster, exit_code=10)
    passed = {each["id"]: each["passed"] for each in result["checks"]}
    assert (passed["backup-proved"], passed["api-served"]) == (True, False)
    assert left_in_sandbox(encrypted.lab) == before
    assert get_listed_snapshot(encrypted, snapshot)["quarantined_at"] is None


@contextmanager
def changed(made: Lab, section: str, **fields: str) -> Iterator[None]:
    """The inventory says so meanwhile."""
    config = Path(made.config)
    before = config.read_text()
    inventory = yaml.safe_load(before)
    inventory["clusters"][made.name][section].update(fields)
    config.write_text(yaml.safe_dump(inventory))
    try:
        yield
    finally:
        config.write_text(before)
