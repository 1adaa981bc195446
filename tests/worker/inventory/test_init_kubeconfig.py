"""`quorate init` on nodes that have no kubeconfig: it offers the person's own, or says that a restore is refused."""

import base64
import json
from pathlib import Path

import pytest

from quorate.cluster.discovery.credential_files import lacks_kubeconfig
from quorate.cluster.discovery.node_survey import ADMIN_KUBECONFIG
from quorate.kubernetes.kubeconfig import parse_kubeconfig
from tests.support.cli.in_process_cli import Capture
from tests.support.node.visited_nodes import KeptProgram, etcd_flags, visited_node
from worker.cli.common.questions import TerminalDialog
from worker.service.setup.discovery import ask_for_kubeconfig

OURS, THEIRS = (
    f"-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n" for body in ("b3Vycw==", "dGhlaXJz")
)
PAIR = {"client-certificate": "admin.crt", "client-key": "admin.key"}
EXPIRING_TOKEN = "e30." + base64.urlsafe_b64encode(b'{"exp": 1}').decode() + ".x"


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    return tmp_path


def write_kubeconfig(path: Path, authority: str, user: dict[str, str]) -> None:
    path.parent.mkdir(exist_ok=True)
    for name in PAIR.values():
        path.with_name(name).write_text(name)
    cluster = {
        "server": "https://api:6443",
        "certificate-authority-data": base64.b64encode(authority.encode()).decode(),
    }
    document = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "clusters": [{"name": "a", "cluster": cluster}],
        "users": [{"name": "a", "user": user}, {"name": "b", "user": {"token": "of-another-cluster"}}],
    }
    path.write_text(json.dumps(document))


def answer_questions(monkeypatch: pytest.MonkeyPatch, *answers: str) -> bytes:
    waiting = list(answers)
    monkeypatch.setattr("builtins.input", lambda _: waiting.pop(0))
    copy = ask_for_kubeconfig(OURS.replace("\n", "\r\n").encode(), TerminalDialog(may_ask=True))
    assert not waiting
    return copy


def test_kubeconfig_of_this_cluster_is_offered_and_only_its_context_is_copied(
    home: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    write_kubeconfig(home / "other", THEIRS, PAIR)
    write_kubeconfig(home / ".kube/config", OURS, PAIR)
    monkeypatch.setenv("KUBECONFIG", f"{home}/nosuch:{home}/other")
    copy = answer_questions(monkeypatch, "y")
    found = parse_kubeconfig(copy)
    assert (found.authority.data, found.key.data, b"another" in copy) == (OURS.encode(), b"admin.key", False)
    assert f"{home}/.kube/config is for https://api:6443" in capsys.readouterr().err


def test_kubeconfig_with_another_ca_needs_a_yes(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_kubeconfig(home / "other", THEIRS, {"token": "lasting"})
    assert answer_questions(monkeypatch, "~/nosuch", "~/other", "", "") == b""
    assert parse_kubeconfig(answer_questions(monkeypatch, "~/other", "y")).token.data == b"lasting"


def test_token_that_expires_is_not_copied(home: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    write_kubeconfig(home / ".kube/config", OURS, {"token": EXPIRING_TOKEN})
    assert answer_questions(monkeypatch, "~/.kube/config", "") == b""
    assert "expires" in capsys.readouterr().err


def test_kubeconfig_is_lacking_only_beside_an_api_server_without_admin_conf() -> None:
    programs = (
        KeptProgram("etcd", etcd_flags("a"), "etcd.service"),
        KeptProgram("kube-apiserver", {}, "api.service", pid=8),
    )
    nodes = (visited_node("a", *programs), visited_node("a", *programs, files=(ADMIN_KUBECONFIG,)), visited_node("a"))
    assert [lacks_kubeconfig((each,)) for each in nodes] == [True, False, False]
