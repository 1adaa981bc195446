"""What a released version has left on the machine that ran it is read, shown and verified by the code of today."""

import json
import tarfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from quorate.backup.catalogue import load_backup_index, load_manifests
from quorate.backup.signers import read_signer
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.plan import Plan
from quorate.restore.adopt import PLAN_FILE
from tests.support.released.compatibility import missing_fields
from tests.support.released.sample_files import HOMES, SAMPLES, VERSIONS, mark_middle_versions, sample, unpack_home
from tests.worker.cli.test_cli import Capture
from worker.__main__ import run_command_line
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring

pytestmark = pytest.mark.slow

OFFLINE = (  # what needs no daemon and no cluster
    "config validate",
    "config show",
    "snapshots ls",
    "snapshots show",
    "operations show",
    "audit show",
    "audit verify",
    "drill ls",
    "report trend",
    "report verify",
    "watch",
)
STILL_RUNNING = 8  # the last command before everything was killed
KILLED_DAEMONS = [each for each in SAMPLES if each[1] in {"alone", "no-ssh", "prod"}]


@dataclass(frozen=True)
class Left:
    """What a version has left of one cluster."""

    version: str
    cluster: str
    home: Path

    def ask(self, capsys: Capture, *words: str) -> tuple[int, Any]:
        code = run_command_line(["--config", str(self.home / "quorate.yaml"), *words, "-o", "json"])
        return code, json.loads(capsys.readouterr().out)


@pytest.fixture(scope="module", params=mark_middle_versions(KILLED_DAEMONS, lambda each: each[1]), ids="-".join)
def left(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Left:
    version, cluster = request.param
    return Left(version, cluster, unpack_home(version, cluster, tmp_path_factory.mktemp(cluster)))


def test_answers_to_scripts_keep_their_fields_and_exit_codes(left: Left, capsys: Capture) -> None:
    """Of every command that was asked then and can be asked of what lies on the machine alone."""
    compared, answers = [], sample(left.version, f"answers-{left.cluster}")
    killed = next(number for number, each in enumerate(answers) if each["exit_code"] == STILL_RUNNING)
    for then in answers[:killed]:
        if " ".join(then["command"]).startswith(OFFLINE):
            words = [word.replace(HOMES[left.cluster], str(left.home)) for word in then["command"]]
            code, now = left.ask(capsys, *words)
            assert (words, code, list(missing_fields(then["answer"], now))) == (words, then["exit_code"], [])
            compared.append(" ".join(then["command"][:2]))
    assert {"operations show", "audit show", "audit verify", "report trend", "report verify"} <= set(compared)


def test_every_operation_on_record_is_shown_and_its_audit_trail_is_whole(left: Left, capsys: Capture) -> None:
    operations = sorted(path.name for path in (left.home / "state/operations").iterdir())
    assert len(operations) > 7
    for operation in operations:
        assert run_command_line(["--config", str(left.home / "quorate.yaml"), "operations", "show", operation]) == 0
        assert "internal error" not in capsys.readouterr().err
        assert left.ask(capsys, "audit", "verify", operation)[0] == 0
        plan = left.home / "state/operations" / operation / PLAN_FILE
        if plan.exists():
            assert get_type_adapter(Plan).validate_json(plan.read_bytes()).operation == operation


def test_every_report_can_be_made_and_the_sealed_ones_are_sound(left: Left, capsys: Capture) -> None:
    config = ["--config", str(left.home / "quorate.yaml")]
    for form in ("html", "md", "json"):
        assert left.ask(capsys, "report", "verify", str(left.home / f"report.{form}"))[1]["vouched"] == "own"
    for outcome in sorted((left.home / "state/operations").glob("*/outcome.json")):
        assert run_command_line([*config, "report", outcome.parent.name, "-f", "md"]) == 0, outcome.parent.name
        assert capsys.readouterr().out.startswith("# ")


def test_every_manifest_and_mark_is_believed_and_every_snapshot_sound(left: Left, capsys: Capture) -> None:
    """With the age key of then; so is its bundle."""
    wiring = Wiring(load_settings(left.home / "quorate.yaml"), chain="cli")
    found = load_backup_index(wiring.stores.at(wiring.settings.get_store(left.cluster)), left.cluster)
    assert (len(found.manifests) > 1, found.damaged, dict(found.strays)) == (True, {}, {})
    assert any(found.standing(each).verified for each in found.manifests) == (left.cluster != "prod")
    assert any(each.bundle for each in found.manifests) == (left.cluster == "prod")
    for each in found.manifests:
        code, said = left.ask(capsys, "snapshots", "verify", each.id)
        assert (code, said["ok"]) == (0, True), said


@pytest.mark.parametrize("version", VERSIONS)
def test_a_bundle_is_sound_and_opened_with_the_key_of_then(version: str, tmp_path: Path, capsys: Capture) -> None:
    left = Left(version, "demo", unpack_home(version, "demo", tmp_path / "home"))
    ((snapshot, *_),) = [left.ask(capsys, "snapshots", "ls", "demo")[1]["snapshots"]]
    settings = load_settings(config := left.home / "quorate.yaml")
    (manifest,) = load_manifests(Wiring(settings, chain="cli").stores.at(settings.get_store("demo")), "demo")
    inventory = yaml.safe_load(config.read_text())  # the sample lacks the state directory with the signer's key
    inventory["clusters"]["demo"]["trust"] = [read_signer(manifest.signature)]
    config.write_text(yaml.safe_dump(inventory))
    code, said = left.ask(capsys, "snapshots", "verify", snapshot["snapshot"])
    assert (code, said["ok"]) == (0, True), said
    code, said = left.ask(capsys, "snapshots", "pull", snapshot["snapshot"], "--bundle", str(tmp_path / "bundle.tar"))
    assert code == 0, said
    with tarfile.open(tmp_path / "bundle.tar") as bundle:
        files = {name for name in bundle.getnames() if name.endswith("/etc/etcd/server.key")}
    assert files == {f"{node}/rootfs/etc/etcd/server.key" for node in "abc"}
