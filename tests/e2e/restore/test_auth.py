"""Authentication enabled in etcd: everything goes with a password, and that of the snapshot is tried beforehand."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography.x509 import load_pem_x509_certificate
from cryptography.x509.oid import NameOID

from deploy.lab.lab import Lab, node_exec
from tests.support.e2e.etcd_auth import NEW_PASSWORD, OLD_PASSWORD, PASSWORD_FILES, run_etcdctl, write_password
from tests.support.e2e.etcd_keys import etcdctl_argv
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")


@pytest.fixture(scope="module")
def authed(bare_lab: Lab) -> Iterator[QuorateCli]:
    """A password is asked for, and the inventory knows it."""
    for words in (("user", "add", f"root:{OLD_PASSWORD}"), ("auth", "enable")):
        run_etcdctl(bare_lab, *words)
    write_password(bare_lab, OLD_PASSWORD)
    quorate = QuorateCli(bare_lab, Path(bare_lab.config))
    try:
        quorate.up()
        run_etcdctl(bare_lab, "put", "key", "kept", password=OLD_PASSWORD)
        assert quorate.backup()["outcome"] == "verified"
        yield quorate
    finally:
        quorate.down()


def value(made: Lab, password: str) -> str:
    return run_etcdctl(made, "get", "key", "--print-value-only", password=password)


def test_cluster_with_authentication_is_restored_with_its_users(authed: QuorateCli) -> None:
    made = authed.lab
    run_etcdctl(made, "put", "key", "later", password=OLD_PASSWORD)
    for node in (0, 1, 2):
        run_on_node(made, "systemctl stop etcd; rm -rf /var/lib/etcd/default/*", node)
    plan = authed.json("plan", "restore", authed.cluster)
    steps = [step["id"] for step in plan["steps"]]
    assert steps[2:6] == ["compare", "rehearse", "log-in", "strike"]
    result = authed.restore()
    assert (result["outcome"], value(made, OLD_PASSWORD)) == ("restored", "kept")
    code, output = node_exec(made, made.nodes[0].name, etcdctl_argv("get", "key"))
    assert (code == 0, "user name is empty" in output or "permission denied" in output) == (False, True)
    assert authed.json("inspect", authed.cluster)["findings"] == []
    assert [list_leftovers(authed, node) for node in made.nodes] == [[], [], []]
    assert run_on_node(made, "ls -d /var/lib/etcd/default.*-copy* 2>/dev/null || true") == ""
    assert OLD_PASSWORD not in "".join(path.read_text() for path in authed.state.rglob("*.json*"))


def test_wrong_snapshot_password_fails_restore_before_stop(
    authed: QuorateCli,
) -> None:
    made = authed.lab
    change_password(made)
    write_password(made, NEW_PASSWORD)
    running = [run_on_node(made, "pidof etcd", node) for node in (0, 1, 2)]
    undone = authed.restore(*HEALTHY, exit_code=9)
    assert (undone["outcome"], undone["error"]["kind"]) == ("undone", "refused")
    assert "refuses our login" in undone["error"]["message"]
    assert "etcd.auth" in undone["error"]["next"]
    assert [run_on_node(made, "pidof etcd", node) for node in (0, 1, 2)] == running
    assert [list_leftovers(authed, node) for node in made.nodes] == [[], [], []]


def change_password(made: Lab) -> None:
    """Of the cluster, unless that has been done."""
    first = made.nodes[0].name
    if node_exec(made, first, etcdctl_argv(f"--user=root:{NEW_PASSWORD}", "get", "key"))[0]:
        changing = etcdctl_argv(f"--user=root:{OLD_PASSWORD}", "user", "passwd", "root", "--interactive=false")
        code, output = node_exec(made, first, ["sh", "-c", f"printf '{NEW_PASSWORD}\\n' | {' '.join(changing)}"])
        assert code == 0, output


def test_members_that_refuse_login_do_not_count_as_down(authed: QuorateCli) -> None:
    """The password of the inventory is as of the snapshot; the cluster has another one by now."""
    made = authed.lab
    change_password(made)
    write_password(made, OLD_PASSWORD)
    refused = authed.json("plan", "restore", authed.cluster, exit_code=4)
    assert [gate["id"] for gate in refused["refusals"]] == ["auth-unproved"]
    assert "refused the login, so it is unknown whether the cluster serves" in refused["refusals"][0]["evidence"]
    result = authed.restore("--override-gate", "auth-unproved", "--reason", "its password was changed since")
    assert (result["outcome"], value(made, OLD_PASSWORD)) == ("restored", "kept")


def test_client_certificate_with_user_name_needs_no_password(authed: QuorateCli) -> None:
    """Nor does a member without a leader, which cannot tell who a password is of."""
    made = authed.lab
    mine = load_pem_x509_certificate((made.folder / "pki" / "client.crt").read_bytes())
    name = str(mine.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value)
    for words in (("user", "add", name, "--no-password"), ("user", "grant-role", name, "root")):
        run_etcdctl(made, *words, password=OLD_PASSWORD)
    write_password(made, None)
    try:
        assert authed.backup()["outcome"] == "verified"
        run_etcdctl(made, "put", "key", "lost", password=OLD_PASSWORD)
        for node in (0, 1):
            run_on_node(made, "systemctl stop etcd; rm -rf /var/lib/etcd/default/*", node)
        answer = authed.json("inspect", authed.cluster, exit_code=3)["members"]
        assert ["member_id" in each for each in answer] == [False, False, True]
        steps = [step["id"] for step in authed.json("plan", "restore", authed.cluster)["steps"]]
        assert steps[2:6] == ["compare", "rehearse", "log-in", "strike"]
        result = authed.restore()
        assert (result["outcome"], value(made, OLD_PASSWORD)) == ("restored", "kept")
        run_etcdctl(made, "user", "delete", name, password=OLD_PASSWORD)
    finally:
        write_password(made, OLD_PASSWORD)


def test_backup_without_etcd_password_names_the_reason(authed: QuorateCli) -> None:
    write_password(authed.lab, None)
    failed = authed.run("backup", authed.cluster)
    assert failed.returncode != 0
    assert "permission denied" in failed.stderr or "user name is empty" in failed.stderr
    assert ("etcd.auth" in failed.stderr, "no quorum" in failed.stderr) == (True, False)
    write_password(authed.lab, OLD_PASSWORD)


def test_serving_cluster_that_refuses_the_read_is_not_called_lost(authed: QuorateCli) -> None:
    """The client certificate is enough for the status, so the members answer."""
    write_password(authed.lab, None)
    try:
        (finding,) = authed.json("inspect", authed.cluster, exit_code=3)["findings"]
        refused = authed.json("plan", "restore", authed.cluster, exit_code=4)
        from_member = authed.run("plan", "restore", authed.cluster, "--from-member", authed.lab.nodes[0].name)
        doctor = authed.run("doctor", authed.cluster)
    finally:
        write_password(authed.lab, OLD_PASSWORD)
    assert (finding["id"], "etcd.auth" in finding["message"]) == ("unreadable", True)
    assert [gate["id"] for gate in refused["refusals"]] == ["auth-unproved"]
    assert (from_member.returncode, "etcd.auth" in from_member.stderr) == (2, True)
    assert "etcd.auth" in doctor.stdout


def test_serving_cluster_is_not_called_lost_if_the_password_cannot_be_read(authed: QuorateCli) -> None:
    authed.config.with_name(PASSWORD_FILES[OLD_PASSWORD]).unlink()
    try:
        (finding,) = authed.json("inspect", authed.cluster, exit_code=3)["findings"]
    finally:
        write_password(authed.lab, OLD_PASSWORD)
    assert finding["id"] == "unreadable"


def test_survivor_that_cannot_check_the_password_is_advised_and_restored(authed: QuorateCli) -> None:
    made, survivor = authed.lab, authed.lab.nodes[2].name
    run_etcdctl(made, "put", "key", "newer than every backup", password=OLD_PASSWORD)
    for node in (0, 1):
        run_on_node(made, "systemctl stop etcd; rm -rf /var/lib/etcd/default/*", node)
    # The survivor answers without a login as soon as it has noticed that there is no leader.
    wait_until(lambda: "member_id" in authed.json("inspect", authed.cluster, exit_code=3)["members"][2])
    seen = authed.json("inspect", authed.cluster, exit_code=3)
    assert seen["findings"][0]["id"] == "quorum-lost"
    assert seen["findings"][0]["next"].endswith(f"--from-member {survivor}")
    write_password(made, NEW_PASSWORD)
    undone = authed.restore("--from-member", survivor, exit_code=9)
    assert "etcd.auth" in undone["error"]["message"]
    assert run_on_node(made, "pidof etcd", 2)
    write_password(made, OLD_PASSWORD)
    result = authed.restore("--from-member", survivor)
    assert (result["outcome"], value(made, OLD_PASSWORD)) == ("restored", "newer than every backup")
    assert [list_leftovers(authed, node) for node in made.nodes] == [[], [], []]
