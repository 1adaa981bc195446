"""The sections of the JSON reference, from the types of the answers (worker/service/answer.py)."""

import ast
import inspect
from annotationlib import Format, ForwardRef, get_annotations
from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, NamedTuple, get_args, get_origin

from docs.tools.tables.markdown import REFERENCE, format_names, format_table, make_links_relative
from quorate.common.advice import Advice
from worker.cli import config, console, kit, restore, steering, version
from worker.service import defrag, host_keys, keys, preflight, shared_answers
from worker.service.answer import NOT_IN_JSON, Answer
from worker.service.backup import extract, pull, retention
from worker.service.json import (
    audit,
    backups,
    changes,
    drills,
    health,
    open_operation,
    operations,
    overview,
    page,
    plans,
    reports,
    results,
    schedules,
    setup,
    undelete,
)
from worker.service.schedules import schedule_actions
from worker.service.setup import etcd_fetch

PAGE = REFERENCE / "json.md"
JSON_TYPES: dict[object, str] = {
    **dict.fromkeys((str, Path, datetime, Advice), "string"),
    **dict.fromkeys((list, tuple, Sequence), "list"),
    int: "integer",
    float: "number",
    bool: "boolean",
}
STANDARD_TYPES = (shared_answers.CommonFields, shared_answers.StandardFields)


class Field(NamedTuple):
    """One field. If it is an object or a list of objects, `holds` and `fields` declare what is inside."""

    name: str
    type: str  # `?` at its end means that the value can be null
    meaning: str
    holds: JsonObject | None = None  # a shared object, to which the meaning links
    fields: tuple[Field, ...] = ()


class JsonObject(NamedTuple):
    """The answer of some commands, or an object that several answers share. Each is a section of the page."""

    heading: str  # `quorate keys new, rotate` names two commands
    fields: tuple[Field, ...] = ()
    introduction: str = ""
    includes: tuple[JsonObject, ...] = ()  # objects whose fields it has too, to which the introduction links


def read_section(kind: type[Answer], *others: type[Answer]) -> JsonObject:
    """Read the section of an answer. Its commands may also answer with one of the `others`."""
    unnamed = (kind, *(each for each in others if not each.heading))
    return JsonObject(
        kind.heading,
        tuple(dict.fromkeys(field for each in unnamed for field in read_fields(each))),
        " ".join((kind.__doc__ or "").split()),
        tuple(read_section(each) for each in (get_base(kind), *others) if each.heading),
    )


def get_base(kind: type[Answer]) -> type[Answer]:
    return kind.__bases__[0]


def read_fields(kind: type[Answer]) -> Iterator[Field]:
    """Yield the fields of the class itself. The page describes `error` once, for every command."""
    meanings = read_meanings(kind)
    for name, annotation in get_annotations(kind, format=Format.FORWARDREF).items():
        if name in meanings:
            field = read_field(name, annotation, meanings[name], is_inherited=name in get_base(kind).list_fields())
            yield field._replace(fields=()) if name == "error" and kind not in STANDARD_TYPES else field
        elif name != "error" and getattr(kind, name, None) is not NOT_IN_JSON:
            yield find_standard_field(kind, name)


def read_meanings(kind: type[Answer]) -> dict[str, str]:
    """Return the docstring below each field of the class itself, as one line."""
    meanings = {}
    for pair in pairwise(ast.iter_child_nodes(ast.parse(inspect.getsource(kind)).body[0])):
        match pair:
            case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                meanings[name] = " ".join(text.split())
    return meanings


def find_standard_field(kind: type[Answer], name: str) -> Field:
    for field in STANDARD_FIELDS:
        if field.name == name:
            return field
    raise ValueError(f"write a docstring below {kind.__name__}.{name} in {kind.__module__}")


def read_field(name: str, annotation: Any, meaning: str, *, is_inherited: bool) -> Field:
    """Read a field. An inner answer without any docstring is described by the meaning of the field alone."""
    choices = get_args(annotation) if isinstance(annotation, UnionType) else (annotation,)
    json_type = JSON_TYPES.get(get_origin(choices[0]) or choices[0], "object")
    field = Field(name, json_type + ("?" if NoneType in choices else ""), meaning)
    inner = get_args(choices[0])[0] if json_type == "list" else choices[0]
    if isinstance(inner, ForwardRef):  # only a plan is imported late, because `quorate backup` must not load it
        inner = inner.evaluate(globals=vars(plans))
    if not (isinstance(inner, type) and issubclass(inner, Answer)):
        return field
    if inner.heading:
        return field._replace(holds=read_section(inner))
    base = get_base(inner)
    holds = read_section(base) if base.heading and not is_inherited else None  # the inherited field has the link
    return field._replace(holds=holds, fields=tuple(read_fields(inner)) if read_meanings(inner) else ())


STANDARD_SECTIONS = tuple(map(read_section, STANDARD_TYPES))
STANDARD_FIELDS = frozenset(field for section in STANDARD_SECTIONS for field in section.fields)
SECTIONS_BY_BLOCK: dict[str, Sequence[JsonObject]] = {
    "shared objects": (
        *STANDARD_SECTIONS,
        read_section(shared_answers.FindingAnswer),
        read_section(shared_answers.WayAnswer),
        read_section(plans.GateAnswer),
        read_section(overview.ClusterFigures),
        read_section(overview.BackupSummary),
        read_section(open_operation.RunningOperation),
        read_section(open_operation.ApprovalAnswer),
        read_section(results.ChangeAnswer),
        read_section(shared_answers.MomentAnswer),
        read_section(plans.PlanAnswer),
        read_section(schedules.RunAnswer),
        read_section(backups.ProofAnswer),
        read_section(drills.LastDrill),
    ),
    "every day": (
        read_section(overview.StatusAnswer),
        read_section(console.LinkAnswer),
        read_section(health.InspectionAnswer),
        read_section(setup.DoctorAnswer),
        read_section(backups.BackupAnswer),
        read_section(backups.BackupListAnswer),
        JsonObject(
            "quorate snapshots show",
            introduction=(
                "The object is the manifest of the backup. [Formats](docs/reference/formats.md#the-manifest) "
                "describes its main fields."
            ),
        ),
        read_section(backups.VerificationAnswer, pull.CheckedSnapshot, backups.ProofAnswer),
        read_section(pull.CheckedSnapshot),
        read_section(backups.PruneAnswer),
        read_section(retention.ProtectionAnswer),
        read_section(etcd_fetch.FetchedRelease),
        JsonObject(
            "quorate snapshots import",
            introduction=(
                "The object has [the fields of `quorate backup`](#quorate-backup). Its `member` is `imported`."
            ),
            includes=(read_section(backups.BackupAnswer),),
        ),
        read_section(extract.ExtractAnswer),
        read_section(schedules.ScheduleList),
        read_section(schedules.TriggeredRunAnswer),
        read_section(schedule_actions.SwitchAnswer),
        read_section(schedules.HistoryAnswer),
        read_section(drills.DrillAnswer),
        read_section(drills.DrillList, drills.DueDrills, drills.ValidatedScenario),
        read_section(reports.ReportAnswer),
        read_section(reports.SealAnswer),
        read_section(reports.ClusterTrendsAnswer),
    ),
    "in an incident": (
        read_section(page.PageAnswer, page.PageList),
        read_section(changes.ChangesAnswer),
        read_section(plans.RestorePlanAnswer),
        read_section(plans.ReplacementPlanAnswer),
        read_section(results.RestoreAnswer),
        read_section(results.MemberChangeAnswer),
        read_section(undelete.UndeleteAnswer),
        read_section(undelete.RevertAnswer),
        JsonObject(
            "quorate freeze, thaw",
            introduction=(
                "The object is [the result of a change](#the-result-of-a-change). The outcome of a success is "
                "`frozen` or `thawed`."
            ),
            includes=(read_section(results.ChangeAnswer),),
        ),
        read_section(defrag.DefragAnswer),
    ),
    "steer an operation": (
        read_section(operations.OperationListAnswer),
        read_section(operations.OperationAnswer),
        JsonObject("quorate watch", introduction=("The object is that of the command that started the operation.")),
        read_section(open_operation.DecisionAnswer),
        read_section(results.HeldChangeAnswer),
        read_section(steering.Acceptance),
        read_section(audit.TrailAnswer, audit.TrailVerificationAnswer),
    ),
    "change a cluster": (
        JsonObject(
            "quorate maintain, upgrade, set-flags, scale, migrate, rotate-certificates, rotate-authority",
            introduction=(
                "The object is [the result of a change](#the-result-of-a-change). The outcome of a success is "
                "`maintained`, `upgraded`, `configured`, `scaled`, `migrated` or `rotated`. The findings of "
                "`maintain` say what fills the quota and which steps were skipped. Those of `rotate-certificates`"
                " name Quorate's own certificates that were not renewed."
            ),
            includes=(read_section(results.ChangeAnswer),),
        ),
        read_section(preflight.PreflightAnswer),
        read_section(restore.TidyAnswer),
    ),
    "set up": (
        read_section(setup.InitAnswer),
        read_section(setup.DaemonAnswer),
        read_section(setup.ReloadAnswer),
        read_section(config.ValidatedConfig),
        JsonObject(
            "quorate config show, schema",
            introduction=(
                "`config show` prints the inventory with the fields of "
                "[Configuration](docs/reference/configuration.md). `config schema` always prints a JSON schema."
            ),
        ),
        read_section(host_keys.HostList),
        read_section(host_keys.TrustedKey),
        read_section(keys.KeyList),
        read_section(keys.KeyTest),
        read_section(keys.NewKey),
        read_section(kit.KitExport),
        read_section(kit.KitCheck),
        read_section(version.VersionAnswer),
    ),
}


def build_json_tables() -> dict[str, str]:
    return {block: "\n\n".join(map(format_section, sections)) for block, sections in SECTIONS_BY_BLOCK.items()}


def format_section(section: JsonObject) -> str:
    """Write the heading, the introduction and the table. A standard field has a row only in its own section."""
    for included in section.includes:
        require_link(section.introduction, included)
    without_row = frozenset() if section in STANDARD_SECTIONS else STANDARD_FIELDS
    rows = list(list_rows(section.fields, without_row))
    parts = (
        f"### {section.heading}",
        section.introduction,
        name_standard_fields(section.fields, without_row),
        format_table(("field", "type", "meaning"), rows) if rows else "",
    )
    return make_links_relative("\n\n".join(filter(None, parts)), PAGE)


def list_rows(fields: Sequence[Field], without_row: frozenset[Field], prefix: str = "") -> Iterator[tuple[str, ...]]:
    for field in fields:
        if field in without_row:
            continue
        if field.holds:
            require_link(field.meaning, field.holds)
        meaning = f"{field.meaning} {name_standard_fields(field.fields, without_row)}".rstrip()
        yield f"`{prefix}{field.name}`", field.type, meaning
        yield from list_rows(field.fields, without_row, format_inner_prefix(field, prefix))


def format_inner_prefix(field: Field, prefix: str) -> str:
    """Return how the paths inside a field begin: `checks[].` for a list, and `quorum.` for an object."""
    return f"{prefix}{field.name}{'[]' if field.type.startswith('list') else ''}."


def name_standard_fields(fields: Sequence[Field], without_row: frozenset[Field]) -> str:
    names = [field.name for field in fields if field in without_row]
    return f"[Standard fields](#standard-fields): {format_names(names)}." if names else ""


def require_link(text: str, target: JsonObject) -> None:
    """The fields of a shared object are not repeated, so only a link leads the reader to them."""
    link = f"](#{target.heading.lower().replace(' ', '-')})"
    if link not in text:
        raise ValueError(f"add the link `[…{link}` to {text!r}")
