"""The answers of the commands that set Quorate up: `init`, `doctor`, `config`, `up`, `down` and `reload`."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from quorate.common.advice import Advice
from quorate.inventory.models import Inventory
from worker.runtime.daemon_status import DaemonState, FirstBackup
from worker.service.answer import ABSENT, Answer, ErrorAnswer
from worker.service.doctor.check import DoctorCheck, InventoryLine
from worker.service.setup.discovery import InitOptions, InitResult
from worker.service.setup.findings import list_findings, list_notes

# The answer of `quorate init`.


class InitAnswer(Answer, heading="quorate init"):
    config: Path
    """The inventory that was written."""
    cluster: str
    """The name of the cluster in it."""
    cluster_file: str
    """The file that has the cluster. It differs from `config` if `--add` has written an included file."""
    members: Sequence[Mapping[str, str]]
    """The members that were found, each with its `name` and its `host`."""
    copied: Sequence[Path]
    """The certificates and keys that were copied to this machine."""
    decide: Sequence[object]
    """The values that Quorate could not read from a node, and that you have to confirm."""
    store: str | None
    """The address of the store for the backups. This field, `age_key` and `earlier_backups` are null if no store was
    chosen."""
    age_key: Path | None
    """The file of the key that decrypts the backups. Keep a copy of it on another machine."""
    earlier_backups: int | None
    """The number of backups of this cluster that the store already had."""
    trust: Sequence[str]
    """The public keys whose signatures count. The first is the key of this machine."""
    findings: Sequence[str]
    """Sentences about other problems that were noticed."""
    notes: Sequence[str]
    """Sentences about what the daemon needs beside the inventory, and about earlier backups that cannot be used."""
    next: Advice


def build_init_answer(options: InitOptions, result: InitResult, advice: Advice) -> InitAnswer:
    name, plan = options.cluster.value, options.plan
    cluster = result.content.inventory.clusters[name]
    return InitAnswer(
        config=options.inventory_path,
        cluster=name,
        cluster_file=own_file[0] if (own_file := result.content.cluster_file) else str(options.inventory_path),
        members=[{"name": each.name, "host": each.host} for each in cluster.members],
        copied=result.copied_paths,
        decide=result.content.decisions,
        findings=list(list_findings(options, result)),
        notes=list(filter(None, (*list_notes(options, result), result.key_advice))),
        store=plan.store.settings.url if plan else None,
        age_key=plan.keys[0].path if plan else None,
        trust=cluster.trust,
        earlier_backups=len(plan.earlier.manifests) if plan else None,
        next=advice,
    )


# The answer of `quorate doctor`.


class CheckAnswer(Answer):
    id: str
    """A fixed name for the kind of check."""
    about: str
    """What was checked, such as a node, a store or a file."""
    ok: bool
    """False if the check fails."""
    said: str
    """What the check has found, as a sentence for a person."""
    next: Advice
    """The command or the edit that solves the problem."""
    unreachable: bool
    """True if the check fails because something does not answer."""
    note: bool
    """True if the check passes but shows a risk, such as a protection that is off."""
    warning: bool
    """True if the check passes, but you should act on it. `note` is then true too."""
    add: Sequence[InventoryLine]
    """The lines to add to the inventory. Each object has the `line`, and the place that it belongs `under`."""


class DoctorAnswer(Answer, heading="quorate doctor"):
    ok: bool
    """True if no check fails."""
    checks: Sequence[CheckAnswer]
    """One object for each check."""


def build_doctor_answer(checks: Sequence[DoctorCheck]) -> DoctorAnswer:
    return DoctorAnswer(
        ok=all(check.ok for check in checks),
        checks=[
            CheckAnswer(
                id=check.id,
                about=check.subject,
                ok=check.ok,
                said=check.evidence,
                next=check.advice,
                unreachable=check.is_unreachable,
                note=check.is_note,
                warning=check.is_warning,
                add=check.additions,
            )
            for check in checks
        ],
    )


# The JSON of `quorate config show`.

URL_PASSWORD = re.compile(r"(?<=://)[^/@\s]+@")


def inventory_json(inventory: Inventory) -> dict[str, Any]:
    """Return the inventory with its defaults. URLs lose their passwords; no other field can hold a secret."""
    data = inventory.model_dump(mode="json")
    for cluster in data["clusters"].values():
        if bundle := cluster["backup"].get("bundle"):
            bundle.setdefault("ca_keys", None)  # stored forms omit it, but scripts read it
    return dict(json.loads(URL_PASSWORD.sub("***@", json.dumps(data))))


# The answers of `quorate up`, `down` and `reload`.


class FirstBackupAnswer(Answer):
    cluster: str
    outcome: str
    """The outcome of a scheduled run, or `checking`, `not-started` or `running`."""
    operation: str | None
    """The id of the backup's operation."""
    snapshot: str | None
    """The id of the backup."""
    reason: str | None
    """Why there is no backup yet."""
    earlier: bool
    """True if the run had ended before this start of the daemon."""


class DaemonAnswer(Answer, heading="quorate up, down", after_error=("daemon",)):
    daemon: str
    """The state of the daemon: `is up`, `stands by`, `is down` or `was not running`."""
    pid: int | None
    """The id of its process."""
    state_dir: Path
    """The path of its state directory."""
    log: Path
    """The path of its log file."""
    warnings: Sequence[str] = ABSENT
    """One sentence for each cluster whose `trust` lacks the signing key of this daemon, or of which no backup counts.
    Only `up` has this field."""
    first_backups: Sequence[FirstBackupAnswer] = ABSENT
    """One object for each [first backup](docs/operate/schedules.md#the-first-backup). Only `up` has this field."""


def build_daemon_answer(daemon: DaemonState) -> DaemonAnswer:
    return DaemonAnswer.build_from(daemon, daemon=daemon.summary)


def build_first_backup_answers(backups: Iterable[FirstBackup]) -> list[FirstBackupAnswer]:
    rows = ({name: None if value == "" else value for name, value in asdict(each).items()} for each in backups)
    return [FirstBackupAnswer.build_empty(**row) for row in rows]


class ReloadAnswer(Answer, heading="quorate reload"):
    outcome: str
    """`applied`, `unchanged`, or `broken` if the file is invalid."""
    config: str
    """The inventory that the daemon reads."""
    changed: Sequence[str] = ()
    """The names of the fields that have changed."""
    weakening: Sequence[str] = ()
    """The edits that weaken a protection, and that this command has confirmed."""
    findings: Sequence[str] = ()
    """Sentences about changes that are not in force, such as those that need a restart."""
    error: ErrorAnswer | None = None
