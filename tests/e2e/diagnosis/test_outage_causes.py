"""What only looks like lost quorum, made on real nodes: it is told first, and without it the cluster is back."""

import base64
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from deploy.lab.lab import Lab, node_exec
from deploy.lab.pki import create_authority
from tests.support.e2e.etcd_keys import etcdctl_argv, put_key
from tests.support.e2e.labs import run_daemon
from tests.support.e2e.next_commands import format_session, type_command
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
TOOL = "/usr/local/bin/etcdutl"
DATA, PKI = "/var/lib/etcd/default", "/etc/etcd/pki"
UNIT = "$(systemctl show -p FragmentPath --value etcd.service)"
RESTART = "systemctl reset-failed etcd; systemctl daemon-reload; systemctl restart etcd"
SHUT = "table inet t { chain in { type filter hook input priority 0; tcp dport 2380 drop; }; }"


@pytest.fixture(scope="module")
def alone(alone_lab: Lab) -> Iterator[QuorateCli]:
    for quorate in run_daemon(alone_lab):
        quorate.backup()
        yield quorate


def on_node(made: Lab, script: str, number: int = 0) -> str:
    code, output = node_exec(made, made.nodes[number].name, ["sh", "-c", script])
    assert code == 0, output
    return output


def expired() -> str:
    """A certificate that ended yesterday, in the place of the one that etcd shows to clients."""
    pair = create_authority("of yesterday").sign("etcd", until=datetime.now(UTC) - timedelta(days=1))
    files = {"crt": pair.cert, "key": pair.key}
    laid = [f"echo {base64.b64encode(text).decode()} | base64 -d >{PKI}/server.{end}" for end, text in files.items()]
    return "; ".join([f"cp -a {PKI} {PKI}.before", *laid, RESTART])


def checked(alone: QuorateCli, exit_code: int = 0) -> dict[str, Any]:
    """What doctor says of the restore tool."""
    checks = alone.json("doctor", alone.cluster, exit_code=exit_code)["checks"]
    found: dict[str, Any] = next(check for check in checks if check["id"] == "restore-tool")
    return found


@pytest.mark.long
def test_restore_uses_stored_tool_on_node_without_one(alone: QuorateCli) -> None:
    made, healthy = alone.lab, ("--override-gate", "quorum-healthy", "--reason", "it is a test")
    assert alone.backup()["notes"] == []
    on_node(made, f"mv {TOOL} {TOOL}.away")
    try:
        there = checked(alone)
        assert (there["ok"], "from the store has restored a sample" in there["said"]) == (True, True)
        result = alone.restore(*healthy)
        assert result["outcome"] == "restored"
        assert "equip" in {step["id"] for step in result["steps"]}
        assert on_node(made, "find /var/lib/quorate /var/lib/quorate-try* -name 'etcdutl*' 2>/dev/null || true") == ""
        alone.backup()  # of the cluster that was restored
        with damaged(made):
            assert "was changed: it has sha256" in checked(alone, exit_code=3)["said"]
            undone = alone.restore(*healthy, exit_code=9)
            assert (undone["outcome"], undone["error"]["kind"]) == ("undone", "corrupt")
    finally:
        on_node(made, f"mv {TOOL}.away {TOOL}")
    assert checked(alone)["ok"]


@contextmanager
def damaged(made: Lab) -> Iterator[None]:
    """One byte of the tool in the store is another."""
    (packed,) = (made.folder / "s3").rglob("etcdutl.backup-*.zst")
    whole = packed.read_bytes()
    packed.write_bytes(whole[:-1] + bytes([whole[-1] ^ 1]))
    try:
        yield
    finally:
        packed.write_bytes(whole)


BACK = f"rm -rf {PKI}; mv {PKI}.before {PKI}; {RESTART}"
ADDRESS = f"sed -i 's|listen-peer-urls=https://[0-9.]*|listen-peer-urls=https://10.99.99.99|' {UNIT}"


@pytest.mark.long
@pytest.mark.parametrize(
    ("wreck", "repair", "message"),
    [
        (f"systemctl stop etcd; chown -R root:root {DATA}; {RESTART} || true", "", "belongs to root:root"),
        (expired(), BACK, f"the certificate {PKI}/server.crt expired 1.0 days ago"),
        (
            f"cp {UNIT} /root/before; {ADDRESS}; {RESTART} || true",
            f"cp /root/before {UNIT}; {RESTART}",
            "no interface has the address 10.99.99.99; the node has ",
        ),
    ],
    ids=["owner", "certificate", "address"],
)
def test_removable_outage_cause_is_first_finding_and_refuses_restore(
    alone: QuorateCli, wreck: str, repair: str, message: str
) -> None:
    made = alone.lab
    on_node(made, wreck)
    try:
        first = alone.json("inspect", alone.cluster, exit_code=3)["findings"][0]
        refusals = alone.json("plan", "restore", alone.cluster, exit_code=4)["refusals"]
    finally:
        if repair:
            on_node(made, f"{repair}; {RESTART}")
        else:
            type_command(alone, first["next"])
    assert first["id"] == "cause-not-removed"
    assert message in first["message"]
    assert message in next(gate["evidence"] for gate in refusals if gate["id"] == "cause-not-removed")
    wait_until(lambda: alone.run("inspect", alone.cluster).returncode == 0)


DISK, POINT = "/srv/disk", "/var/lib/etcd"
FSTAB_LINE = f"{DISK} {POINT} none bind,nofail 0 0"


@pytest.fixture
def on_disk(alone: QuorateCli) -> Iterator[QuorateCli]:
    """The data lies on a mount of /etc/fstab, and has a key that no backup has."""
    move = f"systemctl stop etcd; mv {POINT} {DISK}; mkdir {POINT}; echo '{FSTAB_LINE}' >>/etc/fstab"
    on_node(alone.lab, f"{move}; mount {POINT}; {RESTART}")
    put_key(alone, "/before-backup")
    alone.backup()
    put_key(alone, "/only-on-disk")
    yield alone
    back = f"systemctl stop etcd; umount {POINT}; rm -rf {POINT}; mv {DISK} {POINT}; sed -i '\\|{DISK}|d' /etc/fstab"
    on_node(alone.lab, f"{back}; {RESTART}")


@pytest.mark.long
@pytest.mark.parametrize(
    ("owner", "doctor_code"), [("root", 6), ("etcd", 3)], ids=["etcd cannot start", "etcd starts empty"]
)
def test_next_lines_mount_the_disk_and_lose_nothing(on_disk: QuorateCli, owner: str, doctor_code: int) -> None:
    made = on_disk.lab
    on_node(made, f"systemctl stop etcd; umount {POINT}; chown {owner} {POINT}; {RESTART} || true")
    assert on_disk.json("inspect", on_disk.cluster, exit_code=3)["findings"][0]["id"] == "not-mounted"
    assert "not-mounted" in {gate["id"] for gate in on_disk.restore(exit_code=4)["refusals"]}
    checks = on_disk.json("doctor", on_disk.cluster, exit_code=doctor_code)["checks"]
    assert any(f"{POINT} is not mounted" in each["said"] for each in checks)
    trail = [type_command(on_disk, "quorate")]
    while trail[-1].exit_code and len(trail) < 12:
        trail.append(type_command(on_disk, trail[-1].next))
        if "--confirm" in trail[-1].next:
            trail.append(type_command(on_disk, trail[-1].next))
        trail.append(type_command(on_disk, "quorate"))
    assert not any("restore" in each.command for each in trail), format_session(tuple(trail))
    assert "/only-on-disk" in on_node(made, f"{' '.join(etcdctl_argv())} get /only-on-disk"), format_session(
        tuple(trail)
    )


@pytest.mark.long
def test_restore_is_held_if_the_disk_vanishes_after_the_plan(on_disk: QuorateCli) -> None:
    """The disk goes away when the restore bars etcd, as it would by a reboot at that step."""
    made, wait = on_disk.lab, "until [ -e /var/lib/quorate/fence/etcd.service ]; do sleep 0.02; done"
    on_node(made, f"systemd-run --collect sh -c '{wait}; umount -l {POINT}'")
    held = on_disk.restore("--override-gate", "quorum-healthy", "--reason", "it is a test", exit_code=10)
    assert f"{POINT} is not mounted" in held["error"]["message"]
    assert on_node(made, f"ls -A {POINT}; pidof etcd; mount {POINT}") == ""
    on_disk.json("retry", held["operation"])
    assert on_disk.json("watch", held["operation"], exit_code=9)["outcome"] == "undone"
    assert "/only-on-disk" in on_node(made, f"{' '.join(etcdctl_argv())} get /only-on-disk")


@pytest.mark.long
def test_firewall_between_running_members_is_located(bare: QuorateCli) -> None:
    names = [node.name for node in bare.lab.nodes]
    for number in range(3):
        on_node(bare.lab, f"nft '{SHUT}'", number)
    try:
        # The rule drops one direction only, so open connections still deliver messages for a moment.
        wait_until(lambda: bare.run("inspect", bare.cluster).returncode == 3)
        inspected = bare.json("inspect", bare.cluster, exit_code=3)  # its reads wait for longer than an election
    finally:
        for number in range(3):
            on_node(bare.lab, "nft delete table inet t", number)
    assert not inspected["quorum"]["holds"]
    findings = {each["message"] for each in inspected["findings"] if each["id"] == "cause-not-removed"}
    assert len(findings) == 3
    for name in names:
        mine = next(each for each in findings if each.startswith(f"{name}: it listens on "))
        assert all(f"{other} gets no answer" in mine for other in names if other != name)
        assert ":2379" not in mine
    wait_until(lambda: bare.run("inspect", bare.cluster).returncode == 0)


@pytest.mark.long
def test_nodes_reported_as_powered_off_but_serving_refuse_restore(bare: QuorateCli) -> None:
    others = [node.name for node in bare.lab.nodes[1:]]
    said = [word for name in others for word in ("--powered-off", f"{name}=it looks dark")]
    for number in (1, 2):
        on_node(bare.lab, "systemctl stop ssh", number)
    try:
        plan = bare.json("plan", "restore", bare.cluster, *said, exit_code=4)
    finally:
        for number in (1, 2):
            on_node(bare.lab, "systemctl start ssh", number)
    refused = {gate["id"]: gate for gate in plan["refusals"]}
    assert not refused["majority-unreachable"]["overridable"]
    for name in others:
        assert f"{name} was declared off, but its etcd answers" in refused["majority-unreachable"]["evidence"]
        assert f"so {name} is not off" in refused["majority-unreachable"]["evidence"]
    assert plan["powered_off"] == [f"{name}=it looks dark" for name in others]
