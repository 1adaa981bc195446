"""The exit code and the whole JSON of every command are those in tests/golden/answers.json, also after a failure.

tests/released/ only proves that no field of a success is lost. Here null, empty and missing differ.
`QUORATE_RECORD_ANSWERS=1 pytest FILE` writes the record again; read its difference before you commit it.
"""

import json
import os
import re
import shlex
import socket
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.released.interface import commands
from tests.support.released.sample_files import unpack_home
from tests.support.report.sample_reports import GOLDEN
from worker.__main__ import run_command_line

pytestmark = pytest.mark.slow

RECORD = GOLDEN / "answers.json"
ULID = re.compile(r"\b[0-9A-HJKMNP-TV-Z]{26}\b")
TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(\+00:00|Z)")
AGE = re.compile(r"\d+(?= minutes old)|(?<=at most )[\d dh]+(?= of writes so far)")
# These fields depend on the clock, on the release, on a random key, or on the paths and ports of the test.
VOLATILE_BY_COMMAND = {
    ("status", "inspect"): {"age_s", "least_s", "most_s", "members_s", "nodes_s", "store_s"},
    ("plan",): {"digest"},
    ("version",): {"version", "commit"},
    ("keys rotate",): {"recipient"},
    ("snapshots show",): {"signature"},
    ("snapshots import",): {"duration_s", "stored_bytes", "stored_sha256"},
    ("page",): {"text", "pages", "gates", "findings", "checks"},
}
FINGERPRINT = f"SHA256:{'A' * 43}"

# CLUSTER and OPERATION are replaced by names that exist, or by names that do not.
EVERY_COMMAND = f"""
    status --name CLUSTER; inspect CLUSTER; backup CLUSTER; changes CLUSTER; restore CLUSTER --confirm CLUSTER
    plan restore CLUSTER; plan replace-member CLUSTER a; freeze CLUSTER --confirm CLUSTER; thaw CLUSTER --dry-run
    replace-member CLUSTER a --confirm CLUSTER; defrag CLUSTER --dry-run; tidy CLUSTER; lay CLUSTER --node a --dry-run
    maintain CLUSTER --dry-run; rotate-certificates CLUSTER --dry-run; rotate-authority CLUSTER --dry-run
    preflight CLUSTER --dry-run; scale CLUSTER --remove c --dry-run; update-member CLUSTER a --dry-run
    migrate CLUSTER --dry-run; upgrade CLUSTER 3.6.5 --dry-run; start-member CLUSTER a --dry-run
    set-flags CLUSTER snapshot-count=9999 --dry-run; undelete CLUSTER -n blog --confirm CLUSTER
    revert CLUSTER configmap/web -n blog --confirm CLUSTER
    approve OPERATION; approve OPERATION --digest abc; approve OPERATION --digest abc --print-message
    watch OPERATION; retry OPERATION; skip OPERATION; rollback OPERATION; abort OPERATION; cancel OPERATION
    adopt CLUSTER; accept OPERATION; operations ls; operations show OPERATION; audit show OPERATION
    audit verify OPERATION; snapshots ls CLUSTER; snapshots show CLUSTER/latest; snapshots verify CLUSTER
    snapshots verify CLUSTER --restore; snapshots pull CLUSTER/latest quorate.yaml
    snapshots prune CLUSTER --confirm CLUSTER; snapshots import missing.db CLUSTER
    snapshots extract CLUSTER/latest -n blog; snapshots protect CLUSTER/none --reason audit
    snapshots unprotect CLUSTER/none --reason audit; drill start quorum-loss CLUSTER; drill due
    keys ls CLUSTER; keys test CLUSTER --identity missing.key; keys new CLUSTER --to quorate.yaml
    keys rotate CLUSTER --to quorate.yaml; kit check missing.zip; schedule ls CLUSTER
    schedule run-now CLUSTER; schedule pause CLUSTER --reason audit; schedule resume CLUSTER; schedule history CLUSTER
    report verify missing.html; report trend CLUSTER; hosts ls CLUSTER; config validate; console; reload; down
    hosts trust a --cluster CLUSTER --fingerprint {FINGERPRINT}; fetch-etcd CLUSTER
    snapshots verify CLUSTER/latest
"""
WITHOUT_INVENTORY = """
    version; page; page no-backup; page nothing; drill ls; drill validate missing.yaml; config show; doctor; up -d
    init host --port 0; kit export kit.zip
"""
WITH_DEMO = """
    drill ls; drill start quorum-loss demo --dry-run; drill validate scenario.yaml; snapshots prune demo; doctor other
    snapshots verify demo --revision 5; restore demo; adopt demo --dry-run; watch; up --standby -d
"""
WITH_RECORDS = """
    operations ls; operations show backup-01MBF4MVEN7AVBY4YKGVHWVV3E; audit show backup-01MBF4MVEN7AVBY4YKGVHWVV3E
    audit verify restore-01MBF4NQRKP0ZJZCGSBB11VE8J; audit verify restore-01MBF4STP396MK73K9X7K1VEGK
    watch restore-01MBF4NQRKP0ZJZCGSBB11VE8J; watch freeze-01MBF4PVX4Q5RQHKGBEV1FNJZM
    watch replace-member-01MBF4QWCPE97PZAGGE521CEH9; watch lay-01MBF4RT2A6JC5PY5PFV917MQQ
    watch backup-01MBF4MVEN7AVBY4YKGVHWVV3E; accept thaw-01MBF4Q69YYPBRTES93PD29BEJ; report trend prod
    report verify report.html; report verify report.html --key SHA256:other; config show; snapshots ls
"""
WITH_BACKUPS = """
    changes logged --since '2027-01-04 00:32:23+00:00'; changes logged /sample --since '2027-01-04 00:32:23+00:00'
    keys ls logged; keys test logged --identity age.key; keys test logged --identity quorate.yaml
    keys rotate logged --to next.key; snapshots verify logged/latest; snapshots verify logged --revision 11
    snapshots pull logged/latest pulled.db; snapshots pull logged --revision 11 folded.db
    snapshots pull logged/latest --bundle bundle.tar; snapshots protect logged/latest --reason audit
    snapshots unprotect logged/latest --reason done; snapshots prune logged; snapshots ls logged --fresh
    snapshots import pulled.db logged --cluster-id 1 --etcd-version 3.6.1 --at 2027-01-03 --as ann
    snapshots import quorate.yaml logged --cluster-id 1 --etcd-version 3.6.1 --as ann
"""


def split_lines(*texts: str, cluster: str = "") -> list[str]:
    text = "\n".join(texts).replace("CLUSTER", cluster).replace("OPERATION", "restore-01JD0000000000000000000000")
    return [line.strip() for line in re.split("[;\n]", text) if line.strip()]


LINES_BY_CASE = {
    "no inventory": split_lines(EVERY_COMMAND, WITHOUT_INVENTORY, cluster="demo"),
    "unknown cluster": [line for line in split_lines(EVERY_COMMAND, cluster="other") if "other" in line],
    "no daemon and no node": split_lines(EVERY_COMMAND, WITH_DEMO, cluster="demo"),
    "records of a release": split_lines(WITH_RECORDS),
    "backups of a release": split_lines(WITH_BACKUPS),
}


@pytest.fixture
def closed_port() -> Iterator[int]:
    """A port that refuses connections, and that no other program can take."""
    with socket.socket() as reserved:
        reserved.bind(("", 0))
        yield reserved.getsockname()[1]


def prepare_home(case: str, home: Path, port: int, capture: Capture) -> None:
    if case.endswith("of a release"):
        unpack_home("0.5.0", "prod" if case.startswith("records") else "logged", home)
        (home / "state/temporal.json").unlink(missing_ok=True)  # it has the address of a server of that time
    elif case != "no inventory":
        cli = InProcessCli(home, capture)
        cli.keep_snapshot()
        text = re.sub(r':11?"', f':{port}"', cli.config.read_text()).replace("{user:", f"{{port: {port}, user:")
        text = text.replace("{store: here}", "{store: here, schedule: on}")
        cli.config.write_text(f"{text}    environment: staging\n    drills: allowed\n")
        (home / "scenario.yaml").write_bytes(
            (GOLDEN.parent / "released/0.5.0/scenarios/quorum-loss.yaml").read_bytes()
        )


def mask_fields(value: Any, names: set[str]) -> Any:
    """Replace the value of each of these fields by the name of its type, so that null stays null."""
    if isinstance(value, list):
        return [mask_fields(each, names) for each in value]
    if not isinstance(value, dict):
        return value
    return {
        name: f"<{type(each).__name__}>" if name in names and each is not None else mask_fields(each, names)
        for name, each in value.items()
    }


def run_line(line: str, home: Path, port: int, capture: Capture, since: datetime) -> dict[str, Any]:
    code = run_command_line(["--config", str(home / "quorate.yaml"), *shlex.split(line), "-o", "json"])
    text = re.sub(rf"\b{port}\b", "1", capture.readouterr().out.replace(str(home), "HOME"))
    text = TIME.sub(lambda time: "NOW" if datetime.fromisoformat(time[0]) >= since else time[0], text)
    volatile = next((names for words, names in VOLATILE_BY_COMMAND.items() if line.startswith(words)), set())
    return {"exit_code": code, "answer": mask_fields(json.loads(AGE.sub("N", ULID.sub("ULID", text))), volatile)}


def write_record(case: str, answers: dict[str, Any]) -> None:
    """Write one line for each command, so that a difference names the command."""
    record = {**(json.loads(RECORD.read_text()) if RECORD.exists() else {}), case: answers}
    blocks = (
        f"{json.dumps(name)}: {{\n"
        + ",\n".join(f" {json.dumps(line)}: {json.dumps(each, sort_keys=True)}" for line, each in lines.items())
        for name, lines in record.items()
    )
    RECORD.write_text("{\n" + "\n},\n".join(blocks) + "\n}\n}\n")


@pytest.mark.parametrize("case", LINES_BY_CASE)
def test_commands_answer_as_recorded(
    case: str, tmp_path: Path, closed_port: int, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    since = datetime.now(UTC).replace(microsecond=0)
    monkeypatch.chdir(tmp_path)
    prepare_home(case, tmp_path, closed_port, capsys)
    answers = {line: run_line(line, tmp_path, closed_port, capsys, since) for line in LINES_BY_CASE[case]}
    if os.environ.get("QUORATE_RECORD_ANSWERS"):
        write_record(case, answers)
    recorded = json.loads(RECORD.read_text())[case]
    assert list(answers) == list(recorded)
    for line, answer in answers.items():
        assert answer == recorded[line], line


def test_every_command_that_prints_json_has_a_recorded_answer() -> None:
    recorded = [f"quorate {line} " for lines in json.loads(RECORD.read_text()).values() for line in lines]
    printing = {name for name, each in commands().items() if "--output" in each["options"]}
    unrecorded = {name for name in printing if not any(line.startswith(f"{name} ") for line in recorded)}
    assert unrecorded == {"quorate report make"}  # its `--output` names a file
