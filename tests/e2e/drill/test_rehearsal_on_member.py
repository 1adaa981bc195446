"""An upgrade is rehearsed on the node of a follower, and the newer etcd there opens an older backup."""

import pytest

from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.member_sandbox import list_sandbox_leftovers
from tests.support.e2e.rolling_work import name_release, run_runbook

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_upgrade_is_rehearsed_on_a_follower() -> None:
    for lab in run_lab("sbu", etcd="3.5", next_etcd="3.6", control_plane="none"):
        for cli in run_daemon(lab):
            older = cli.backup()["snapshot"]
            result = run_runbook(cli, "upgrade", *name_release("3.6"), "--on-member")
            assert result["outcome"] == "upgraded"
            assert any("quorate_sandbox.slice" in command for _, command in cli.acts(result["operation"]))
            proof = cli.json("snapshots", "verify", older, "--restore", "--on-member")
            assert (proof["outcome"], "opened this backup of etcd 3.5" in proof["notes"][0]) == ("proved", True)
            assert list_sandbox_leftovers(cli) == []
