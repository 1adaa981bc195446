"""`--dry-run` on a real member: the plan is shown without a daemon, and the node stays as it is."""

from collections.abc import Iterator

import pytest
import yaml

from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli

pytestmark = [pytest.mark.lab, pytest.mark.long]
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "a rehearsal")


@pytest.fixture(scope="module")
def alone() -> Iterator[QuorateCli]:
    for made in run_lab("dry", members=1, etcd="3.6", control_plane="none"):
        yield from run_daemon(made)


def test_dry_runs_show_plans_and_start_nothing(alone: QuorateCli) -> None:
    cluster, snapshot = alone.cluster, alone.backup()["snapshot"]
    alone.down()
    before = alone.json("operations", "ls")["operations"]
    restore = alone.json("restore", cluster, *OVERRIDE, "--confirm", cluster, "--dry-run")
    assert restore["plan"]["digest"] == alone.json("plan", "restore", cluster, *OVERRIDE)["digest"]
    assert restore["next"].endswith(f"--snapshot {snapshot}")
    for words in (("freeze", cluster, *OVERRIDE), ("defrag", cluster), ("preflight", cluster)):
        result = alone.json(*words, "--dry-run")
        assert (result["outcome"], result["operation"], "--dry-run" in result["next"]) == ("planned", None, False)
    refused = alone.json("restore", cluster, "--dry-run", exit_code=4)
    assert " page quorum-healthy  # " in refused["error"]["next"]
    assert alone.json("operations", "ls")["operations"] == before
    alone.up()
    assert alone.json("freeze", cluster, *OVERRIDE, "--confirm", cluster)["outcome"] == "frozen"
    assert alone.json("thaw", cluster, "--confirm", cluster, "--dry-run")["outcome"] == "planned"
    assert alone.json("thaw", cluster, "--confirm", cluster)["outcome"] == "thawed"


def test_tidy_dry_run_removes_nothing_even_if_confirmed(alone: QuorateCli) -> None:
    alone.backup()
    alone.restore(*OVERRIDE)
    alone.backup()
    words = ("tidy", alone.cluster, "--older-than", "1s")
    shown = alone.json(*words, "--confirm", alone.cluster, "--dry-run")
    assert (shown["outcome"], any(each["remove"] for each in shown["kept"])) == ("planned", True), shown
    assert [each["path"] for each in alone.json(*words)["kept"]] == [each["path"] for each in shown["kept"]]


def test_request_that_the_daemon_refuses_is_not_called_started(alone: QuorateCli) -> None:
    inventory = yaml.safe_load(alone.config.read_text())
    inventory["clusters"] = {"unknown": inventory["clusters"][alone.cluster]}
    other = alone.config.with_name("other.yaml")
    other.write_text(yaml.safe_dump(inventory))
    done = QuorateCli(alone.lab, other).run("backup", "unknown")
    assert (done.returncode, "nothing was started" in done.stderr) == (4, True), done.stdout + done.stderr
    assert "has started" not in done.stdout
    assert "\nnext: " in done.stderr
