"""`quorate init --store` and `quorate up`: the cluster is protected, and its owner can restore it after any loss."""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from activities.adapters.crypto.signatures import load_signing_key
from deploy.lab.lab import Lab, digest, load, node_exec, wreck
from quorate.backup.catalogue import load_manifests
from tests.support.backup.s3_stores import open_s3_store
from tests.support.cli.terminal_session import run_on_terminal
from tests.support.e2e.etcd_keys import put_key
from tests.support.e2e.labs import run_lab
from tests.support.e2e.logging_sudo import record_sudo
from tests.support.e2e.new_machine import NewMachine, set_up_machine
from tests.support.e2e.next_commands import NEXT_LINE
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    for made in run_lab("ip", members=1, etcd="3.6", control_plane="none"):
        load(made, 1)
        yield made


@pytest.fixture
def machine(lab: Lab, tmp_path: Path) -> Iterator[NewMachine]:
    with set_up_machine(lab, tmp_path / "first") as first:
        yield first


@pytest.fixture
def other(lab: Lab, tmp_path: Path) -> Iterator[NewMachine]:
    with set_up_machine(lab, tmp_path / "other") as second:
        yield second


@pytest.fixture
def store(lab: Lab, tmp_path: Path) -> str:
    return f"s3://{lab.s3.bucket}/{tmp_path.name}"


def protect(machine: NewMachine, store: str) -> str:
    """Type the two commands, and return the id of the first backup."""
    machine.type(machine.type(f"quorate init {machine.node} --store {store} --cluster prod").next)
    return str(machine.wait_for_backup("prod")["snapshot"])


def restore(machine: NewMachine, command: str = "quorate restore prod") -> str:
    """Return the id of the backup that was restored."""
    result = json.loads(machine.type(f"{command} --confirm prod -o json 2>/dev/null").said)
    assert result["outcome"] == "restored"
    return str(result["snapshot"])


def test_two_commands_end_in_verified_encrypted_trusted_scheduled_backup(machine: NewMachine, store: str) -> None:
    written = machine.type(f"quorate init {machine.node} --store {store}")
    assert written.next == "quorate up --detach"
    assert "Copy ./main-age.key to a safe place" in written.said
    assert "DECIDE" not in machine.cli.config.read_text()
    machine.type(written.next)

    assert machine.wait_for_backup("main")["outcome"] == "verified"
    settings = load_settings(machine.cli.config)
    cluster = settings.get_cluster("main")
    (backup,) = load_manifests(open_s3_store(machine.lab.s3, store.rpartition("/")[2]), "main")
    assert (backup.recipients, backup.verification.decrypted) == (cluster.backup.recipients, True)
    assert cluster.trust == (load_signing_key(settings.state / "signing.key").public_key,)
    assert cluster.backup.schedule and cluster.backup.retention
    assert backup.id in machine.type("quorate keys test main --identity main-age.key").said  # `latest` is trusted
    assert json.loads((settings.state / "namespace.json").read_text())["id"] == settings.inventory.id
    secrets = [machine.home / "main-age.key", *(machine.home / "pki").iterdir()]
    assert {path.stat().st_mode & 0o777 for path in secrets} == {0o600}


def test_restore_works_after_state_directory_is_lost(machine: NewMachine, store: str) -> None:
    backup = protect(machine, store)
    machine.type("quorate down")
    shutil.rmtree(machine.cli.state)
    wreck(machine.lab, "wipe")
    machine.type("quorate up --detach")
    assert restore(machine) == backup


def test_output_leads_to_restore_after_machine_is_lost_but_for_key(
    machine: NewMachine, other: NewMachine, store: str
) -> None:
    backup, before = protect(machine, store), digest(machine.lab)
    machine.type("quorate down")
    shutil.copy(machine.home / "prod-age.key", other.home / "from-safe.key")
    shutil.rmtree(machine.home)
    wreck(machine.lab, "wipe")

    asked = other.type(f"quorate init {other.node} --store {store}", exit_code=2)
    asked = other.type(asked.next.replace("FILE", "from-safe.key").replace(" --trust SIGNER", ""), exit_code=2)
    written = other.type(asked.next, exit_code=3)
    assert load_settings(other.cli.config).get_cluster("prod").backup.retention is None
    assert restore(other, written.next.partition("  #")[0]) == backup  # it starts the daemon
    assert digest(other.lab).sha256 == before.sha256
    assert other.cli.json("backup", "prod")["outcome"] == "verified"


def test_init_on_emptied_cluster_asks_on_terminal_and_displaces_no_backup(
    machine: NewMachine, other: NewMachine, store: str
) -> None:
    backup = protect(machine, store)
    machine.type("quorate down")
    wreck(machine.lab, "wipe")
    wreck(machine.lab, "start")
    (other.home / ".ssh/known_hosts").unlink()

    answers = [
        ("Store:", store),
        ("Name of the cluster [prod]:", ""),
        ("Path of your copy of the key:", str(machine.home / "prod-age.key")),
        ("one of your machines? [y/N]", "y"),
        ("Is it the same? [y/N]", "y"),
        ("into the encrypted backups? [y/N]", ""),  # no node has such a key, so the bundle has none
    ]
    code, screen = run_on_terminal(["init", other.node], answers, other.home, other.environment | other.aws_variables)
    assert (code, "your key file names this signer" in " ".join(screen.split())) == (3, True), screen
    assert load_settings(other.cli.config).get_cluster("prod").backup.schedule is None
    assert "quorate up --detach" in NEXT_LINE.findall(screen)[-1][0], screen
    assert other.type("quorate up --detach").next == "quorate freeze prod"  # the emptied cluster is an impostor
    assert [each["snapshot"] for each in other.cli.json("snapshots", "ls", "prod")["snapshots"]] == [backup]
    refused = other.type(f"quorate restore prod --snapshot {backup} --confirm prod", exit_code=4)
    gates = re.findall(r"--override-gate [\w-]+", refused.said)
    assert restore(other, f"quorate restore prod --snapshot {backup} {' '.join(gates)} --reason empty") == backup


def test_restore_works_after_standby_took_over(
    temporal_address: str, machine: NewMachine, other: NewMachine, store: str
) -> None:
    machine.type(f"quorate init {machine.node} --store {store} --cluster prod")
    text = machine.cli.config.read_text().replace("  namespace:", f"  address: {temporal_address}\n  namespace:")
    machine.cli.config.write_text(text)
    other.cli.config.write_text(text.replace(str(machine.cli.state), str(other.cli.state)))
    machine.type("quorate up --detach")
    backup = machine.wait_for_backup("prod")["snapshot"]
    assert "stands by" in other.type("quorate up --standby --detach").said

    machine.cli.kill("daemon")
    wait_until(lambda: not json.loads((other.cli.state / "daemon.json").read_text()).get("standby"), 90)
    wreck(machine.lab, "wipe")
    assert restore(other) == backup


def test_added_cluster_is_backed_up_and_other_bytes_stay(machine: NewMachine) -> None:
    machine.type(f"quorate init {machine.node} --store ./backups --cluster prod")
    again = machine.type(f"quorate init {machine.node} --add --cluster stage", exit_code=2)
    assert "has this cluster already, under the name prod" in again.said
    assert not (machine.home / "stage-age.key").exists()

    # The first cluster moves to an address on loopback where nothing listens.
    text = machine.cli.config.read_text().replace(machine.lab.nodes[0].address, "127.0.0.9")
    before = text.replace('schedule: "on"', "schedule: off").replace("\n", "\r\n").encode("utf-8-sig")
    machine.cli.config.write_bytes(before)
    machine.type("quorate up --detach")
    added = machine.type(f"quorate init {machine.node} --add --cluster stage")
    assert machine.cli.config.read_bytes().startswith(before)
    machine.type(added.next)
    assert machine.wait_for_backup("stage")["outcome"] == "verified"


def test_cluster_that_is_added_in_a_file_of_its_own_is_backed_up(machine: NewMachine) -> None:
    assert "`quorate console`" in machine.type(f"quorate init {machine.node} --store ./backups --cluster prod").said
    # The first cluster moves to an address on loopback where nothing listens.
    text = machine.cli.config.read_text().replace(machine.lab.nodes[0].address, "127.0.0.9")
    shared = "defaults: {approval: {people: 2}}\ninclude: [clusters/*.yaml]\n"
    (machine.home / "clusters").mkdir()
    machine.cli.config.write_text(text.replace('schedule: "on"', "schedule: off") + shared)
    machine.type("quorate up --detach")
    added = machine.type(f"quorate init {machine.node} --add --cluster stage --store ./other")
    own_file = machine.home / "clusters/stage.yaml"
    assert str(own_file) in added.said
    assert machine.wait_for_backup("stage")["outcome"] == "verified"
    assert machine.cli.json("config", "show")["clusters"]["stage"]["approval"]["people"] == 2
    assert f"Add these lines to {own_file}." in machine.cli.run("doctor", "--verbose", "stage").stdout


def test_backup_of_second_lost_machine_is_named_and_restored_once_trusted(
    machine: NewMachine, other: NewMachine, store: str, tmp_path: Path
) -> None:
    older = protect(machine, store)
    machine.type("quorate down")
    init = f"quorate init {other.node} --store {store} --cluster prod --age-key safe.key"
    shutil.copy(machine.home / "prod-age.key", other.home / "safe.key")
    assert "to your safe place again" in other.type(other.type(init, exit_code=2).next).said
    assert "first backup" not in other.type("quorate up --detach").said
    newer = other.cli.json("backup", "prod")["snapshot"]
    other.type("quorate down")
    wreck(machine.lab, "wipe")

    with set_up_machine(machine.lab, tmp_path / "third") as third:
        shutil.copy(machine.home / "prod-age.key", third.home / "safe.key")
        (third.home / "safe.key").chmod(0o644)
        written = third.type(third.type(init, exit_code=2).next, exit_code=3)
        assert (f"The NEWER backup {newer}" in written.said, "chmod 600" in written.said) == (True, True)
        third.type("quorate up --detach")
        assert f"--snapshot {newer}" in third.type("quorate restore prod --dry-run", exit_code=4).next
        for screen in (
            third.type("quorate --verbose", exit_code=3),
            third.type("quorate restore prod --snapshot latest --dry-run --verbose"),
        ):
            assert (f"restore {older}" in screen.said, f"NEWER backup: {newer}" in screen.said) == (True, True)
        assert f"the newer backup {newer}" in third.cli.run("doctor", "--verbose").stdout
        line = third.type(f"quorate snapshots show {newer}").said.strip().splitlines()[-1].strip()
        third.cli.config.write_text(re.sub(r"(?m)^( +)trust: .*$", rf"\g<1>{line}", third.cli.config.read_text()))
        third.type("quorate reload")
        assert restore(third) == newer


def test_secrets_reach_the_log_of_sudo_and_an_unencrypted_store_only_with_consent(machine: NewMachine) -> None:
    def run_on_node(script: str) -> str:
        return node_exec(machine.lab, machine.lab.nodes[0].name, ["sh", "-c", script])[1].strip()

    def edit_backup(**fields: object) -> None:
        inventory = yaml.safe_load(machine.cli.config.read_text())
        inventory["clusters"]["prod"]["ssh"].pop("allow_sudo_log", None)
        inventory["clusters"]["prod"]["backup"] |= {"schedule": "off", **fields}
        machine.cli.config.write_text(yaml.safe_dump(inventory))

    find_secrets, rule = "grep -rlaE 'PRIVATE KEY|hunter2' /var/log/sudo-io", "/etc/sudoers.d/zz-log"
    tags = f"{machine.lab.spec.account} ALL=(root) NOPASSWD: LOG_INPUT: LOG_OUTPUT: ALL"
    run_on_node(f"mkdir -p /var/log/sudo-io; printf 'Defaults !compress_io\\n{tags}\\n' >{rule}")
    try:
        refused = machine.type(f"quorate init {machine.node} --cluster prod --store ./backups", exit_code=4)
        assert (refused.next.endswith("--allow-sudo-log"), run_on_node(find_secrets)) == (True, "")
        machine.type(refused.next)
        assert run_on_node(find_secrets)
        run_on_node("rm -r /var/log/sudo-io/*")
        keys = yaml.safe_load(machine.cli.config.read_text())["clusters"]["prod"]["backup"]["recipients"]

        edit_backup(recipients=[])
        machine.cli.up()
        assert machine.cli.json("backup", "prod", exit_code=10)["error"]["kind"] == "refused"
        assert not [*(machine.home / "backups").rglob("*.zst*"), *(machine.home / "backups").rglob("*.seg")]

        edit_backup(recipients=keys, continuous="off")
        machine.cli.reload()
        backup = machine.cli.json("backup", "prod", exit_code=3)
        assert (backup["outcome"], list((machine.home / "backups").rglob("bundle*"))) == ("degraded", [])
        wreck(machine.lab, "stop")
        plan = machine.cli.json("plan", "restore", "prod", "--snapshot", backup["snapshot"])
        assert (any("sudo on" in each for each in plan["losses"]), run_on_node(find_secrets)) == (True, "")
        restore(machine, f"quorate restore prod --snapshot {backup['snapshot']}")
    finally:
        run_on_node(f"rm {rule}")


def test_file_on_a_node_and_kept_data_are_restored_behind_a_logging_sudo(machine: NewMachine, store: str) -> None:
    lab, node = machine.lab, machine.lab.nodes[0]
    key = "/only-in-the-database"  # the name of a bucket is also in etcdutl, which the daemon copies through sudo
    put_key(machine.cli, key)
    backup = protect(machine, store)
    machine.type(f"quorate snapshots pull {backup} saved.db")
    subprocess.run(["docker", "cp", machine.home / "saved.db", f"{node.container}:/root/saved.db"], check=True)
    healthy = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
    member = yaml.safe_load(machine.cli.config.read_text())["clusters"]["prod"]["members"][0]["name"]
    from_file = ("restore", "prod", "--snapshot", f"{member}:/root/saved.db", *healthy)
    with record_sudo(lab) as is_logged:
        for words in (("plan", *from_file), (*from_file, "--dry-run", "--confirm", "prod")):
            error = machine.cli.json(*words, exit_code=4)["error"]
            assert (error["kind"], "--dry-run" in error["next"], "plan" in error["next"].split()) == (
                "sudo-logged",
                False,
                False,
            )
        assert not is_logged(key)
        restored = machine.cli.json(*from_file, "--confirm", "prod")
        assert (restored["outcome"], is_logged(key)) == ("restored", True)
        from_kept = ("restore", "prod", "--from-kept", restored["operation"], *healthy)
        assert machine.cli.json(*from_kept, "--dry-run", exit_code=4)["error"]["kind"] == "sudo-logged"
        assert machine.cli.json(*from_kept, "--confirm", "prod")["outcome"] == "restored"
