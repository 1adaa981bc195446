"""`quorate init` asks whether the backups get the keys of the certificate authorities."""

import io
from dataclasses import replace

import pytest

from quorate.backup.catalogue import ManifestBundle
from quorate.cluster.discovery.backup_settings import build_bundle_entries
from quorate.cluster.discovery.installation import build_installation
from quorate.cluster.discovery.node_survey import VisitedNode
from quorate.common.errors import BadInput
from quorate.inventory.distributions import DISTRIBUTION_BY_ID
from quorate.inventory.writer import format_inventory
from quorate.node.facts.probe import NodeState
from tests.support.backup.manifests import manifest
from tests.support.node.visited_nodes import visited_node
from worker.cli.common.questions import TerminalDialog
from worker.service.setup.keys import QUESTION, choose_ca_keys

NODES = (visited_node("a", answers="a"),)
K3S_NODES = (replace(VisitedNode("a", NodeState()), installed=build_installation(DISTRIBUTION_BY_ID["k3s"])),)


@pytest.mark.parametrize(
    ("flag", "typed", "is_chosen", "is_asked"),
    [
        (None, "y\n", True, True),
        (None, "\n", True, True),
        (None, "n\n", False, True),
        (None, "", True, False),
        (True, "", True, False),
        (False, "y\n", False, False),
    ],
)
def test_keys_enter_the_bundle_unless_the_flag_or_an_answer_declines(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    flag: bool | None,
    typed: str,
    is_chosen: bool,
    is_asked: bool,
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    chosen = choose_ca_keys(NODES, TerminalDialog(may_ask=bool(typed)), flag=flag, has_store=True)
    text = format_inventory(build_bundle_entries(NODES, ca_keys=chosen))
    assert text.startswith(f"bundle:\n  ca_keys: {str(is_chosen).lower()}")
    assert (QUESTION in capsys.readouterr().err) is is_asked


def test_k3s_is_not_asked_and_cannot_leave_the_keys_out(capsys: pytest.CaptureFixture[str]) -> None:
    choose_ca_keys(K3S_NODES, TerminalDialog(may_ask=True), flag=None, has_store=True)
    assert capsys.readouterr().err == ""
    with pytest.raises(BadInput, match="the bundle has the token that opens them"):
        choose_ca_keys(K3S_NODES, TerminalDialog(may_ask=False), flag=False, has_store=True)


@pytest.mark.parametrize(
    ("path", "flag", "is_chosen"),
    [
        ("/etc/kubernetes/pki/ca.key", None, True),
        ("/etc/kubernetes/pki/ca.key", False, False),
        ("/etc/ca.crt", None, False),
    ],
)
def test_new_machine_keeps_the_keys_in_the_backups_if_the_newest_has_them(
    path: str, flag: bool | None, is_chosen: bool
) -> None:
    bundle = ManifestBundle(
        key="k", size_bytes=1, sha256="0" * 64, stored_bytes=1, stored_sha256="0" * 64, files={path: ("a",)}
    )
    newest = manifest().model_copy(update={"bundle": bundle})
    assert choose_ca_keys(NODES, TerminalDialog(may_ask=False), flag=flag, has_store=True, newest=newest) is is_chosen
