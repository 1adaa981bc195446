"""`quorate hosts`: a changed key is refused, looked at, and trusted only by its fingerprint; all of it on record."""

import stat
from collections.abc import Iterator
from pathlib import Path

import paramiko
import pytest

from quorate.remote.known_hosts import HostKey, find_pinned_keys, format_known_host_name
from tests.fakes.sshd import Sshd, sshd
from tests.support.cli.in_process_cli import Capture, InProcessCli

pytestmark = pytest.mark.slow

FIRST, SECOND = paramiko.ECDSAKey.generate(), paramiko.ECDSAKey.generate()
NOBODYS = "SHA256:" + "x" * 43


def shown(key: paramiko.PKey) -> HostKey:
    return HostKey(key.get_name(), key.get_base64())


@pytest.fixture
def machine() -> Iterator[Sshd]:
    """Member a; b and c do not answer."""
    with sshd(FIRST) as there:
        yield there


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture, machine: Sshd) -> InProcessCli:
    made = InProcessCli(tmp_path, capsys)
    text = made.config.read_text()
    made.config.write_text(text.replace("/known_hosts}", f"/known_hosts, port: {machine.port}}}"))
    return made


@pytest.fixture
def file(cli: InProcessCli, machine: Sshd) -> Path:
    path = cli.root / "state" / "known_hosts"
    other = f"# b\n[127.0.0.2]:{machine.port} {SECOND.get_name()} {SECOND.get_base64()}\n"
    path.write_text(
        f"{other}{format_known_host_name('127.0.0.1', machine.port)} {FIRST.get_name()} {FIRST.get_base64()}\n"
    )
    path.chmod(0o640)
    return path


def operations(cli: InProcessCli) -> list[str]:
    home = cli.root / "state" / "operations"
    return sorted(path.name for path in home.iterdir()) if home.exists() else []


def test_hosts_ls_reports_pinned_key_as_equal(cli: InProcessCli, file: Path) -> None:
    code, output = cli.json("hosts", "ls")
    a, b, c = output["hosts"]
    assert a["equal"]
    assert a["keys"] == [
        {
            "type": FIRST.get_name(),
            "pinned": [shown(FIRST).fingerprint],
            "shown": shown(FIRST).fingerprint,
            "standing": "equal",
        }
    ]
    assert "does not answer" in b["said"]
    assert "does not answer" in c["said"]
    assert (code, output["equal"]) == (6, False)


@pytest.mark.parametrize("pinned", [True, False])
def test_hosts_ls_reports_changed_key_as_finding(cli: InProcessCli, file: Path, machine: Sshd, pinned: bool) -> None:
    machine.keys = [SECOND]
    if not pinned:
        file.unlink()
    code, out, _ = cli("hosts", "ls", "demo")
    assert code == 3
    assert shown(SECOND).fingerprint in out
    assert (shown(FIRST).fingerprint in out) is pinned
    assert "quorate --config" in out
    assert "hosts trust a --fingerprint SHA256:…" in out


def test_hosts_trust_refuses_fingerprint_not_shown_by_host(cli: InProcessCli, file: Path, machine: Sshd) -> None:
    machine.keys, before = [SECOND], file.read_bytes()
    code, output = cli.json("hosts", "trust", "a", "--fingerprint", NOBODYS)
    assert (code, output["error"]["kind"]) == (4, "refused")
    for fingerprint in (NOBODYS, shown(FIRST).fingerprint, shown(SECOND).fingerprint):
        assert fingerprint in output["error"]["message"]
    assert file.read_bytes() == before
    assert [path.name for path in file.parent.iterdir() if path.name.startswith("known_hosts")] == ["known_hosts"]
    assert operations(cli) == []


def test_hosts_trust_pins_key_and_keeps_old_file(cli: InProcessCli, file: Path, machine: Sshd) -> None:
    machine.keys, before = [SECOND], file.read_text()
    code, output = cli.json(
        "hosts", "trust", "a", "--fingerprint", shown(SECOND).fingerprint, "--reason", "reinstalled", "--as", "kim"
    )
    assert (code, output["changed"], output["was"]) == (0, True, [shown(FIRST).fingerprint])
    name = format_known_host_name("127.0.0.1", machine.port)
    assert find_pinned_keys(file.read_text(), name).keys == (shown(SECOND),)
    assert file.read_text().splitlines()[:2] == before.splitlines()[:2]
    assert stat.S_IMODE(file.stat().st_mode) == 0o640
    assert Path(output["kept"]).read_text() == before
    assert cli("hosts", "ls")[0] == 6  # a is equal, b and c are silent

    operation = output["operation"]
    code, verified = cli.json("audit", "verify", operation)
    assert (code, verified["sealed"], verified["broken"]) == (0, True, [])
    code, out, _ = cli("audit", "show", operation)
    for word in ("kim", shown(SECOND).fingerprint[:20], "trust"):
        assert word in out
    _, records = cli.json("audit", "show", operation)
    intent = next(each for each in records["records"] if each["event"] == "intent")
    assert intent["argv"][-2:] == ["because", "reinstalled"]
    assert shown(FIRST).fingerprint in intent["argv"]
    assert operation in cli("operations", "ls")[1]
    assert f"quorate audit verify {operation}" in cli("operations", "show", operation)[1].replace(
        f"--config {cli.config} ", ""
    )
    assert cli("watch", operation)[0] == 2


def test_changed_audit_trail_of_hosts_trust_is_found(cli: InProcessCli, file: Path, machine: Sshd) -> None:
    machine.keys = [SECOND]
    _, output = cli.json("hosts", "trust", "a", "--fingerprint", shown(SECOND).fingerprint)
    (chain,) = (cli.root / "state" / "operations" / output["operation"] / "audit").iterdir()
    chain.write_text(chain.read_text().replace(shown(FIRST).fingerprint, NOBODYS))
    assert cli("audit", "verify", output["operation"])[0] == 7


def test_hosts_trust_of_pinned_key_changes_nothing(cli: InProcessCli, file: Path) -> None:
    code, output = cli.json("hosts", "trust", "a", "--fingerprint", shown(FIRST).fingerprint)
    assert (code, output["changed"], output["operation"], operations(cli)) == (0, False, None, [])


def test_hosts_trust_creates_known_hosts_file(cli: InProcessCli, machine: Sshd) -> None:
    code, output = cli.json("hosts", "trust", "a", "--fingerprint", shown(FIRST).fingerprint)
    assert (code, output["was"], output["kept"]) == (0, [], None)
    assert (cli.root / "state" / "known_hosts").read_text() == (
        f"{format_known_host_name('127.0.0.1', machine.port)} {FIRST.get_name()} {FIRST.get_base64()}\n"
    )


def test_hosts_trust_keeps_symbolic_link(cli: InProcessCli, file: Path, machine: Sshd) -> None:
    machine.keys = [SECOND]
    real = cli.root / "pinned"
    file.rename(real)
    file.symlink_to(real)
    assert cli("hosts", "trust", "a", "--fingerprint", shown(SECOND).fingerprint)[0] == 0
    assert file.is_symlink()
    assert shown(SECOND).base64 in real.read_text()


@pytest.mark.parametrize(
    ("words", "code", "kind"),
    [
        (("nosuch", "--fingerprint", NOBODYS), 2, "bad-input"),
        (("a", "--fingerprint", "MD5:00:11"), 2, "bad-input"),
        (("a", "--fingerprint", NOBODYS, "--cluster", "nosuch"), 2, "bad-input"),
        (("b", "--fingerprint", NOBODYS), 6, "unreachable"),
    ],
)
def test_invalid_hosts_trust_changes_nothing(
    cli: InProcessCli, file: Path, words: tuple[str, ...], code: int, kind: str
) -> None:
    before = file.read_bytes()
    found, output = cli.json("hosts", "trust", *words)
    assert (found, output["error"]["kind"]) == (code, kind)
    assert (file.read_bytes(), operations(cli)) == (before, [])


def test_failed_hosts_trust_keeps_file_and_is_recorded(cli: InProcessCli, file: Path, machine: Sshd) -> None:
    """The name under which the old one would be kept is so long that no filesystem takes it."""
    machine.keys = [SECOND]
    long = file.rename(file.with_name("k" * 250))
    cli.config.write_text(cli.config.read_text().replace(f"{file}", f"{long}"))
    before = long.read_bytes()
    code, output = cli.json("hosts", "trust", "a", "--fingerprint", shown(SECOND).fingerprint)
    assert (code, output["error"]["kind"]) == (6, "denied")
    assert long.read_bytes() == before
    (operation,) = operations(cli)
    assert cli.json("audit", "verify", operation)[1]["sealed"]
    assert "failed" in cli("operations", "ls")[1]


def test_hosts_trust_selects_one_of_two_jump_hosts_by_port(cli: InProcessCli, file: Path, machine: Sshd) -> None:
    hops = f"[{{host: 127.0.0.1, port: {machine.port}, host_key_alias: gate}}, {{host: 127.0.0.1, port: 1}}]"
    cli.config.write_text(cli.config.read_text().replace("/known_hosts,", f"/known_hosts, jump: {hops},"))
    code, output = cli.json("hosts", "trust", "127.0.0.1", "--fingerprint", shown(FIRST).fingerprint)
    assert code == 2
    assert f"select one of 127.0.0.1:{machine.port}, 127.0.0.1:1, a" in str(output)
    code, _ = cli.json("hosts", "trust", f"127.0.0.1:{machine.port}", "--fingerprint", shown(FIRST).fingerprint)
    assert (code, find_pinned_keys(file.read_text(), "gate").keys) == (0, (shown(FIRST),))
