"""`quorate init` without a cluster: what makes no sense, what nobody has confirmed; nothing is ever written over."""

import json
import shlex
from collections.abc import Iterator
from pathlib import Path

import paramiko
import pytest

from quorate.cluster.discovery.credential_files import DraftValue
from quorate.cluster.discovery.inventory_draft import draft_inventory
from quorate.common.errors import BadInput, Detached
from quorate.remote.known_hosts import HostKey
from tests.fakes.sshd import Sshd, sshd
from tests.support.cli.in_process_cli import Capture
from tests.support.cluster.demo_cluster import SSH
from tests.support.node.visited_nodes import visited_node
from worker.__main__ import run_command_line
from worker.cli.common.questions import TerminalDialog
from worker.service.setup.access import ask_about_host_keys
from worker.service.setup.discovery import InitOptions, build_draft_input, format_content
from worker.service.setup.etcd_user import read_etcd_user
from worker.service.setup.files import create_readable_file, write_secret_files

pytestmark = pytest.mark.slow

KEY = paramiko.ECDSAKey.generate()
FINGERPRINT = HostKey(KEY.get_name(), KEY.get_base64()).fingerprint


@pytest.fixture
def machine() -> Iterator[Sshd]:
    with sshd(KEY) as there:
        yield there


class Init:
    """`quorate init kim@127.0.0.1`, writing into a directory of its own."""

    def __init__(self, home: Path, capture: Capture) -> None:
        self.home, self.capture = home, capture
        (home / "id").write_text("x")

    def __call__(self, *words: str, where: str = "kim@127.0.0.1") -> tuple[int, str, str]:
        code = run_command_line(
            ["init", where, "--identity", str(self.home / "id"), "--out", str(self.home / "quorate.yaml"), *words]
        )
        output = self.capture.readouterr()
        assert "Traceback" not in output.out + output.err
        return code, output.out, output.err

    @property
    def left(self) -> list[str]:
        return sorted(path.name for path in self.home.iterdir() if path.name != "id")


@pytest.fixture
def init(tmp_path: Path, capsys: Capture) -> Init:
    return Init(tmp_path, capsys)


@pytest.mark.parametrize(
    ("words", "where", "message"),
    [
        ((), "@127.0.0.1", "@127.0.0.1"),
        ((), "cp1;id", "cp1;id"),
        ((), "kim;id@127.0.0.1", "user"),
        (("--identity", "/nosuch"), "kim@127.0.0.1", "/nosuch"),
        (("--ca", "/etc/hostname"), "kim@127.0.0.1", "belong together"),
        (("--kubeconfig", "/nosuch"), "kim@127.0.0.1", "/nosuch"),
        (("--host", "b"), "kim@127.0.0.1", "MEMBER=ADDRESS"),
        (("--port", "70000"), "kim@127.0.0.1", "port"),
        (("--jump", "kim@"), "kim@127.0.0.1", "kim@"),
        (("--jump", "bastion:x"), "kim@127.0.0.1", "bastion:x"),
        (("--identity", "agent:x"), "kim@127.0.0.1", "identity"),
        (("--certificate", "/nosuch"), "kim@127.0.0.1", "/nosuch"),
        (("--out", "/nosuch/quorate.yaml"), "kim@127.0.0.1", "/nosuch"),
        (("--cluster", "Not A Name"), "kim@127.0.0.1", "Not A Name"),
    ],
)
def test_invalid_init_exits_2_and_writes_nothing(
    init: Init, words: tuple[str, ...], where: str, message: str
) -> None:
    code, out, err = init(*words, where=where)
    assert (code, out, message in err, init.left) == (2, "", True, [])


@pytest.mark.parametrize("taken", ["quorate.yaml", "pki/client.key"])
def test_init_does_not_overwrite_existing_files(init: Init, taken: str) -> None:
    (init.home / "pki").mkdir()
    (init.home / taken).write_text("mine")
    code, _, err = init("--fetch-pki", str(init.home / "pki"))
    assert (code, str(init.home / taken) in err, (init.home / taken).read_text()) == (2, True, "mine")


def test_init_refuses_known_hosts_that_is_no_file(init: Init) -> None:
    (init.home / "known_hosts").mkdir()
    code, _, err = init()
    assert (code, str(init.home / "known_hosts") in err, init.left) == (2, True, ["known_hosts"])


@pytest.mark.parametrize("cluster", ["prod", "p" * 63])
def test_init_drafts_different_id_for_each_inventory(tmp_path: Path, cluster: str) -> None:
    nodes = (visited_node("a", answers="a"),)
    options = InitOptions(DraftValue(cluster), *(tmp_path / name for name in ("q.yaml", "state", "pki", "hosts")))
    drafts = [draft_inventory(build_draft_input(options, SSH, nodes), nodes) for _ in range(2)]
    ids = {format_content(draft, options).inventory.id or "" for draft in drafts}
    assert [each.startswith(f"{cluster[:50]}-") for each in ids] == [True, True]


def test_init_writes_files_atomically(tmp_path: Path) -> None:
    create_readable_file(tmp_path / "a", b"one")
    with pytest.raises(BadInput, match="a: File exists"):
        create_readable_file(tmp_path / "a", b"two")
    assert [(path.name, path.read_bytes()) for path in tmp_path.iterdir()] == [("a", b"one")]


def test_init_without_terminal_needs_fingerprint_and_prints_it(init: Init, machine: Sshd) -> None:
    code, _, err = init("--port", str(machine.port))
    assert (code, init.left, machine.logins) == (2, [], [])
    following = shlex.split(err.rpartition("next: ")[2], comments=True)
    assert following[:2] == ["quorate", "init"]
    assert {"kim@127.0.0.1", str(machine.port), "--fingerprint", FINGERPRINT} <= set(following)


def test_ctrl_c_during_init_states_that_nothing_was_written(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    def interrupted(_: str) -> str:
        raise KeyboardInterrupt

    monkeypatch.setattr("builtins.input", interrupted)
    with pytest.raises(Detached, match="^nothing was written$"):
        ask_about_host_keys({"10.0.0.1": (HostKey(KEY.get_name(), KEY.get_base64()),)}, TerminalDialog(may_ask=True))
    assert "10.0.0.1 has the host key" in capsys.readouterr().err


def test_init_json_error_contains_fingerprint(init: Init, machine: Sshd) -> None:
    code, out, _ = init("--port", str(machine.port), "-o", "json")
    assert (code, FINGERPRINT in json.loads(out)["error"]["next"]) == (2, True)


def test_init_refuses_wrong_fingerprint(init: Init, machine: Sshd) -> None:
    code, _, _ = init("--port", str(machine.port), "--fingerprint", "SHA256:" + "x" * 43)
    assert (code, init.left, machine.logins) == (2, [], [])


@pytest.mark.parametrize("typed", ["n", "", "fine"])
def test_init_needs_yes_to_confirm_host_key(
    init: Init, machine: Sshd, monkeypatch: pytest.MonkeyPatch, typed: str
) -> None:
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("builtins.input", lambda _: typed)
    code, _, err = init("--port", str(machine.port), "--store", str(init.home / "store"), "--cluster", "prod")
    assert (code, FINGERPRINT in err, init.left, machine.logins) == (5, True, [], [])


def test_failed_init_login_leaves_pinned_key_and_audit_record(init: Init, machine: Sshd) -> None:
    (init.home / "id").write_text(private())
    code, _, err = init("--port", str(machine.port), "--fingerprint", FINGERPRINT, "--as", "kim")
    assert (code, "kim" in err, init.left) == (6, True, ["known_hosts", "state"])
    assert (init.home / "known_hosts").read_text() == (
        f"[127.0.0.1]:{machine.port} {KEY.get_name()} {KEY.get_base64()}\n"
    )
    (record,) = (init.home / "state" / "operations").iterdir()
    (trail,) = (record / "audit").iterdir()
    events = [json.loads(line) for line in trail.read_text().splitlines()]
    assert [each["event"] for each in events] == ["begin", "intent", "outcome", "seal"]
    assert events[1]["argv"] == ["pin", KEY.get_name(), FINGERPRINT]
    assert json.loads((record / "outcome.json").read_text())["outcome"] == "failed"


def test_init_refuses_changed_host_key(init: Init, machine: Sshd) -> None:
    (init.home / "id").write_text(private())
    other = paramiko.ECDSAKey.generate()
    name = f"[127.0.0.1]:{machine.port}"
    (init.home / "known_hosts").write_text(f"{name} {other.get_name()} {other.get_base64()}\n")
    code, _, err = init("--port", str(machine.port), "--fingerprint", FINGERPRINT)
    assert (code, "nothing was sent to it" in err, machine.logins) == (6, True, [])


def test_host_key_that_could_not_be_read_is_not_called_unpinned(init: Init, machine: Sshd) -> None:
    (init.home / "id").write_text(private())
    machine.drops = 1
    code, _, err = init("--port", str(machine.port), "--fingerprint", FINGERPRINT)
    assert (code, "the host key could not be read" in err, "pinned" in err, machine.logins) == (6, True, False, [])


def test_user_of_etcd_is_written_with_a_file_for_its_password(tmp_path: Path) -> None:
    user, met = (
        read_etcd_user({"ETCDCTL_USER": "root:top-secret"}),
        tuple(visited_node(each, expected=each) for each in "abc"),
    )
    paths = (tmp_path / name for name in ("quorate.yaml", "state", "pki", "known_hosts"))
    options = InitOptions(DraftValue("prod"), *paths, etcd_user=user)
    content = format_content(draft_inventory(build_draft_input(options, SSH, met), met), options)
    with write_secret_files() as files:
        user.save_password(options.pki, files)
    auth, file = content.inventory.cluster("prod").etcd.auth, tmp_path / "pki/etcd-password"
    assert (auth.user, auth.password, b"top-secret" in content.data) == ("root", f"file:{file}", False)
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("top-secret\n", 0o600)


def test_init_confirms_jump_host_first(init: Init, machine: Sshd) -> None:
    code, _, err = init("--jump", f"lee@127.0.0.1:{machine.port}", where="kim@10.255.255.1")
    assert (code, f"[127.0.0.1]:{machine.port} has {KEY.get_name()}" in err, init.left) == (2, True, [])


def test_init_names_next_step_for_silent_member(init: Init) -> None:
    code, _, err = init("--port", "1")
    assert (code, "another member" in err, init.left) == (6, True, [])


def private() -> str:
    import io

    text = io.StringIO()
    KEY.write_private_key(text)
    return text.getvalue()


def test_next_command_of_init_is_complete(init: Init, machine: Sshd) -> None:
    (init.home / "id").write_text(private())
    typed = ("--port", str(machine.port), "--cluster", "prod")
    _, _, err = init(*typed)
    words = shlex.split(err.rpartition("next: ")[2], comments=True)
    assert set(typed) | {"kim@127.0.0.1", "--identity", str(init.home / "id"), "--out"} <= set(words)
    assert run_command_line(words[1:]) == 6, "its key is confirmed, and it lets nobody in"
    assert machine.logins
