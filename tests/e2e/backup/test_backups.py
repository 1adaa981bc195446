"""A cluster whose backups are encrypted: opened with nothing of ours, restored, and closed without the key."""

import base64
import hashlib
import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from deploy.lab.age import ESCROW, OURS
from deploy.lab.binaries import AGE, make_recipe
from deploy.lab.lab import Lab, node_exec
from deploy.lab.load import load
from tests.support.e2e.backup_policy import find_stored_objects, run_doctor_check, temporary_backup_policy
from tests.support.e2e.backups import has_begun_act, list_backup_operations, start_backup
from tests.support.e2e.etcd_keys import etcdctl_argv
from tests.support.e2e.labs import run_daemon
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
OTHER = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOmX4mmf6I+vSqJkxg1QRyTwU49gx4g4kif2s0r5PhgQ"


@pytest.fixture(scope="module")
def sealed(alone_lab: Lab) -> Iterator[QuorateCli]:
    """For two recipients, of which one lies where the daemon runs and one in a safe."""
    make_recipe(AGE, print)
    yield from run_daemon(alone_lab)


def value(made: Lab) -> str:
    code, output = node_exec(made, made.nodes[0].name, etcdctl_argv("get", "key", "--print-value-only"))
    assert code == 0, output
    return output.strip()


def put(made: Lab, text: str) -> None:
    code, output = node_exec(made, made.nodes[0].name, etcdctl_argv("put", "key", text))
    assert code == 0, output


@contextmanager
def flipped(file: Path) -> Iterator[None]:
    """One bit of it, as a store may do."""
    whole = file.read_bytes()
    file.write_bytes(whole[:-100] + bytes([whole[-100] ^ 1]) + whole[-99:])
    try:
        yield
    finally:
        file.write_bytes(whole)


def test_encrypted_backup_is_restored_with_age_zstd_and_etcdutl(sealed: QuorateCli) -> None:
    made = sealed.lab
    put(made, "kept")
    before = find_stored_objects(made, "snapshot*.age")
    backup = sealed.backup()
    assert (backup["outcome"], backup["key"].endswith("/snapshot.db.zst.age")) == ("verified", True)
    (stored,) = find_stored_objects(made, "snapshot*.age") - before
    for name in (OURS, ESCROW):
        opened = [AGE.path("age"), "-d", "-i", made.folder / name, stored]
        packed = subprocess.run(opened, capture_output=True, check=True).stdout
        script = f"echo {base64.b64encode(packed).decode()} | base64 -d | zstd -qdc >/tmp/{name}.db"
        assert run_on_node(made, f"{script}; sha256sum /tmp/{name}.db").split()[0] == backup["sha256"]
    pulled, latest = made.folder / "pulled.db", f"{sealed.cluster}/latest"
    answer = sealed.json("snapshots", "pull", backup["snapshot"], str(pulled))
    assert (answer["ok"], answer["encrypted"], answer["sha256"]) == (True, True, backup["sha256"])
    assert hashlib.sha256(pulled.read_bytes()).hexdigest() == backup["sha256"]
    with flipped(stored):
        assert sealed.json("snapshots", "verify", backup["snapshot"], exit_code=7)["ok"] is False
        assert sealed.json("snapshots", "verify", latest, exit_code=2)["error"]["kind"] == "bad-input"
    assert sealed.json("snapshots", "verify", backup["snapshot"])["ok"]  # which ends its quarantine
    assert sealed.json("snapshots", "verify", latest)["ok"]
    run_on_node(
        made,
        f"etcdutl snapshot restore /tmp/{OURS}.db --data-dir /tmp/restored; test -f /tmp/restored/member/snap/db",
    )


def test_restore_of_encrypted_backup_records_no_identity(sealed: QuorateCli) -> None:
    made = sealed.lab
    put(made, "kept")
    sealed.backup()
    put(made, "later")
    result = sealed.restore(*HEALTHY)
    assert (result["outcome"], value(made)) == ("restored", "kept")
    assert list_leftovers(sealed, made.nodes[0]) == []
    secret = (made.folder / OURS).read_text().split()[-1]
    assert secret not in "".join(path.read_text() for path in sealed.state.rglob("*.json*"))


@pytest.mark.long
def test_member_snapshot_is_encrypted_in_store(sealed: QuorateCli) -> None:
    made = sealed.lab
    put(made, "only the member has it")
    before = find_stored_objects(made, "snapshot*.zst*")
    result = sealed.restore("--from-member", made.nodes[0].name, *HEALTHY)
    assert (result["outcome"], value(made)) == ("restored", "only the member has it")
    taken = {
        path.name for path in find_stored_objects(made, "snapshot*.zst*") - before if path.name.startswith("snapshot")
    }
    assert taken == {"snapshot.db.zst.age"}


@pytest.mark.long
def test_missing_key_refuses_restore_and_degrades_backup(sealed: QuorateCli) -> None:
    made = sealed.lab
    sealed.backup()
    assert run_doctor_check(sealed)["ok"]
    with temporary_backup_policy(made, identities=[f"file:{made.folder / 'nowhere.key'}"]):
        plan = sealed.json("plan", "restore", sealed.cluster, *HEALTHY, exit_code=4)
        assert [gate["id"] for gate in plan["refusals"]] == ["sealed"]
        assert "nowhere.key" in run_doctor_check(sealed, exit_code=6)["said"]
        known = find_stored_objects(made, "manifest.json")
        failed = sealed.run("backup", sealed.cluster)
        assert (failed.returncode, "nowhere.key" in failed.stderr) == (10, True)
        assert find_stored_objects(made, "manifest.json") == known
    with temporary_backup_policy(made, recipients=["age1typo"]):
        known = find_stored_objects(made, "*")
        assert "age1typo" in sealed.json("backup", sealed.cluster, exit_code=10)["error"]["message"]
        assert {path for path in find_stored_objects(made, "*") - known if "snapshot" in path.name} == set()
        assert not run_doctor_check(sealed, exit_code=3)["ok"]


@pytest.mark.long
def test_backup_of_emptied_cluster_is_suspect_and_not_latest(sealed: QuorateCli) -> None:
    made = sealed.lab
    put(made, "kept")
    good = sealed.backup()["snapshot"]
    run_on_node(made, "systemctl stop etcd; rm -rf /var/lib/etcd/default/*; systemctl start etcd")
    suspect = sealed.json("backup", sealed.cluster, exit_code=3)
    assert suspect["outcome"] == "suspect"
    assert any("0 keys" in each for each in suspect["findings"])
    assert "backup-suspect" in {each["id"] for each in sealed.json("inspect", made.name, exit_code=3)["findings"]}
    plan = sealed.json("plan", "restore", sealed.cluster, exit_code=4)
    assert plan["snapshot"] == good
    refused = sealed.json("plan", "restore", sealed.cluster, "--snapshot", suspect["snapshot"], exit_code=4)
    assert "suspect" in {gate["id"] for gate in refused["refusals"]}
    known = [word for gate in plan["refusals"] for word in ("--override-gate", gate["id"])]
    result = sealed.restore(*known, "--reason", "it is a test")
    assert (result["outcome"], value(made)) == ("restored", "kept")
    assert sealed.backup()["outcome"] == "verified"


def test_only_backups_signed_by_trusted_key_are_restored(sealed: QuorateCli) -> None:
    made = sealed.lab
    snapshot = sealed.backup()["snapshot"]
    words = run_doctor_check(sealed, id_="signing")["said"].removesuffix(";").split()
    ours = " ".join(words[words.index("ssh-ed25519") :][:2]).rstrip(";")
    with trusting(made, ours):
        assert run_doctor_check(sealed, id_="signing")["ok"]
        assert sealed.json("snapshots", "verify", snapshot)["ok"]
        assert sealed.json("plan", "restore", sealed.cluster, *HEALTHY)["snapshot"] == snapshot
    with trusting(made, OTHER):
        assert not run_doctor_check(sealed, exit_code=3, id_="signing")["ok"]
        assert sealed.json("snapshots", "verify", snapshot, exit_code=4)["error"]["kind"] == "refused"
        plan = sealed.json("plan", "restore", sealed.cluster, "--snapshot", snapshot, *HEALTHY, exit_code=4)
        assert [gate["id"] for gate in plan["refusals"]] == ["manifest-unsigned"]
        found = {each["id"] for each in sealed.json("inspect", made.name, exit_code=3)["findings"]}
        assert found == {"manifest-unsigned", "no-backup"}


@pytest.mark.long
def test_backup_killed_during_read_back_and_bundle_is_completed(sealed: QuorateCli) -> None:
    made, known = sealed.lab, list_backup_operations(sealed)
    load(made, 256)  # takes longer to read back than one node to be asked
    before = find_stored_objects(made, "manifest.json")
    running = start_backup(sealed)
    wait_until(lambda: has_begun_act(sealed, known, "systemctl show"), 60, 0.005)
    for victim in ("daemon", "temporal"):
        sealed.kill(victim)
    sealed.up()
    out, err = running.communicate(timeout=180)
    result = json.loads(out)
    assert (running.returncode, result["outcome"]) == (0, "verified"), out + err
    trail = sealed.trail(result["operation"])
    tried = {(each["step"], each["attempt"]) for each in trail if each["event"] == "intent"}
    assert {("read-back", 2), ("bundle", 2)} <= tried, sorted(tried)
    (written,) = find_stored_objects(made, "manifest.json") - before
    kept = json.loads(written.read_text())
    assert kept["operation"] == result["operation"]
    assert (written.parent / kept["bundle"]["key"].rpartition("/")[2]).is_file()
    assert sealed.json("snapshots", "verify", result["snapshot"])["ok"]
    assert sealed.json("audit", "verify", result["operation"])["sealed"]


@contextmanager
def trusting(made: Lab, *keys: str) -> Iterator[None]:
    """No other key's signature of a manifest counts meanwhile."""
    config = Path(made.config)
    before = config.read_text()
    inventory = yaml.safe_load(before)
    inventory["clusters"][made.name]["trust"] = list(keys)
    config.write_text(yaml.safe_dump(inventory))
    try:
        yield
    finally:
        config.write_text(before)


@pytest.mark.long
def test_hash_of_a_member_fetches_no_single_pages_from_the_disk(bare):
    def count_page_faults(script="true"):
        line = f"{script} && cut -d' ' -f12 /proc/$(pgrep -xo etcd)/stat"
        return sum(int(node_exec(bare.lab, node, ["sh", "-c", line])[1]) for node in bare.lab.nodes)

    load(bare.lab, 60)  # 15,000 pages on each member
    before = count_page_faults("dd status=none if=/var/lib/etcd/default/member/snap/db iflag=nocache count=0")
    assert bare.backup()["outcome"] == "verified"
    assert count_page_faults() - before < 5_000
