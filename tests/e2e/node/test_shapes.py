"""The ways in which etcd is told what to do under systemd: each backed up and restored without a word changed."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from deploy.lab.lab import Lab, digest, load
from quorate.node.facts.effective_flags import parse_arguments
from tests.support.e2e.drafted_inventory import draft_inventory, existing_credentials, load_inventory, omit_protection
from tests.support.e2e.labs import run_daemon
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node

pytestmark = [pytest.mark.lab, pytest.mark.long]
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
DROP_IN = "/etc/systemd/system/etcd.service.d/50-shape.conf"
FILE = "/etc/etcd/told"
TLS = ("cert-file", "key-file", "trusted-ca-file")


@pytest.fixture(scope="module")
def alone(alone_lab: Lab) -> Iterator[QuorateCli]:
    for quorate in run_daemon(alone_lab):
        load(alone_lab, 2)
        yield quorate


def flags(made: Lab) -> dict[str, str]:
    """What the lab's own unit says on its command line."""
    return parse_arguments(tuple(run_on_node(made, "tr '\\0' '\\n' </proc/$(pidof etcd)/cmdline").splitlines()))


def as_file(said: dict[str, str]) -> tuple[str, str]:
    config: dict[str, object] = {name: each for name, each in said.items() if not name.endswith(("-file", "-auth"))}
    for prefix, section in (("", "client-transport-security"), ("peer-", "peer-transport-security")):
        config[section] = {**{name: said[f"{prefix}{name}"] for name in TLS}, "client-cert-auth": True}
    config["quota-backend-bytes"] = int(said["quota-backend-bytes"])
    return f"/usr/local/bin/etcd --config-file {FILE}", yaml.safe_dump(config)


def as_environment(said: dict[str, str]) -> tuple[str, str]:
    """All of it: etcd does not start when a flag and a variable say the same."""
    lines = [f'ETCD_{name.upper().replace("-", "_")}="{value}"' for name, value in said.items()]
    return "/usr/local/bin/etcd", "\n".join(lines)


def as_wrapper(said: dict[str, str]) -> tuple[str, str]:
    """In the text of a shell, as CentOS's package has it, with variables that systemd and the shell fill in."""
    names = {name: f"FLAG_{number}" for number, name in enumerate(said)}
    words_ = " ".join(f'--{name}=\\"${{{variable}}}\\"' for name, variable in names.items())
    values = "\n".join(f'{variable}="{said[name]}"' for name, variable in names.items())
    return f'/bin/bash -c "GOMAXPROCS=$(nproc) exec /usr/local/bin/etcd {words_}"', values


def as_script(said: dict[str, str]) -> tuple[str, str]:
    """A script whose child etcd is, so that systemd knows another process as the main one."""
    flags_ = " \\\n  ".join(f"--{name}={value}" for name, value in said.items())
    return f"/bin/sh {FILE}", f"#!/bin/sh\ncd /\n/usr/local/bin/etcd {flags_}"


RARER = [as_wrapper, as_script]


@contextmanager
def told(made: Lab, command: str, text: str) -> Iterator[None]:
    """By a drop-in, which stays beside those of ours."""
    drop_in = f"[Service]\nNotifyAccess=all\nEnvironmentFile=-{FILE}\nExecStart=\nExecStart={command}"
    restart = "systemctl daemon-reload; systemctl restart etcd"
    run_on_node(made, f"mkdir -p {DROP_IN.rpartition('/')[0]}; cat >{FILE} <<'END'\n{text}\nEND\n")
    run_on_node(made, f"cat >{DROP_IN} <<'END'\n{drop_in}\nEND\n{restart}")
    try:
        yield
    finally:
        run_on_node(made, f"rm -f {DROP_IN} {FILE}; {restart}")


@pytest.mark.parametrize("shape", [as_environment, as_file, *RARER])
def test_cluster_is_restored_for_every_way_to_configure_etcd(alone: QuorateCli, shape: object) -> None:
    made = alone.lab
    with told(made, *shape(flags(made))):  # type: ignore[operator]
        before = digest(made)
        assert alone.backup()["outcome"] == "verified"
        assert alone.restore(*HEALTHY)["outcome"] == "restored"
        assert digest(made) == before
        run_on_node(made, "systemctl stop etcd")  # with no process, its unit and its files tell the same
        assert alone.json("plan", "restore", alone.cluster)["refusals"] == []
        run_on_node(made, "systemctl start etcd")


@pytest.mark.parametrize("shape", [as_environment, as_file])
def test_etcd_setting_changed_since_backup_is_named_for_every_configuration(alone: QuorateCli, shape: object) -> None:
    made = alone.lab
    with told(made, *shape(flags(made))):  # type: ignore[operator]
        alone.backup()
        run_on_node(made, f"sed -i 's/8589934592/4294967296/' {FILE}; systemctl restart etcd")
        plan = alone.json("plan", "restore", alone.cluster, exit_code=4)
        differs = next(gate["evidence"] for gate in plan["refusals"] if gate["id"] == "config-differs")
        assert "--quota-backend-bytes is 4294967296, at the backup it was 8589934592" in differs


@contextmanager
def renamed(made: Lab, file: str, unit: str) -> Iterator[None]:
    units = "/etc/systemd/system"
    run_on_node(
        made, f"systemctl disable --now etcd; mv {units}/etcd.service {units}/{file}; systemctl enable --now {unit}"
    )
    try:
        yield
    finally:
        run_on_node(made, f"systemctl disable --now {unit}; mv {units}/{file} {units}/etcd.service")
        run_on_node(made, "systemctl enable --now etcd")


@pytest.mark.parametrize("shape", [as_environment, as_file, *RARER])
def test_init_drafts_same_inventory_for_running_and_stopped_etcd(
    alone: QuorateCli, tmp_path: Path, shape: object
) -> None:
    made = alone.lab
    with told(made, *shape(flags(made))):  # type: ignore[operator]
        running = draft_inventory(made, tmp_path / "running", *existing_credentials(made))
        assert (running.code, running.differing(made), running.said["findings"]) == (0, set(), [])
        run_on_node(made, "systemctl stop etcd")
        dead = draft_inventory(made, tmp_path / "dead", *existing_credentials(made))
        run_on_node(made, "systemctl start etcd")
        assert (dead.code, "stores.local" in dead.differing(made)) == (3, True)
        assert omit_protection(dead.differing(made)) == set()


@pytest.mark.parametrize(
    ("file", "unit"),
    [("kv.service", "kv.service"), ("etcd@.service", "etcd@main.service")],
)
def test_init_finds_etcd_unit_by_any_name(alone: QuorateCli, tmp_path: Path, file: str, unit: str) -> None:
    made = alone.lab
    with renamed(made, file, unit):
        running = draft_inventory(made, tmp_path / "running", *existing_credentials(made))
        run_on_node(made, f"systemctl stop {unit}")
        dead = draft_inventory(made, tmp_path / "dead", *existing_credentials(made))
    found_dead = omit_protection(dead.differing(made))
    assert running.differing(made) == found_dead == {f"clusters.{made.name}.etcd.unit"}
    for each in (running, dead):
        assert load_inventory(each.config)["clusters"][made.name]["etcd"]["unit"] == unit


SHUT = """
table inet shut {
    chain input { type filter hook input priority 0; iif != lo tcp dport 2379 reject with tcp reset; }
}
"""


def test_init_forwards_to_etcd_reachable_only_from_its_node(alone: QuorateCli, tmp_path: Path) -> None:
    made = alone.lab
    run_on_node(made, f"echo '{SHUT}' | nft -f -")
    try:
        drawn = draft_inventory(made, tmp_path, *existing_credentials(made))
        assert (drawn.code, drawn.differing(made)) == (0, {f"clusters.{made.name}.ssh.forward"})
        found = QuorateCli(made, drawn.config).json("inspect", made.name, exit_code=3)
        assert [each["id"] for each in found["findings"]] == ["no-backup"]
    finally:
        run_on_node(made, "nft delete table inet shut")
