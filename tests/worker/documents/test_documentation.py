"""README.md, docs/ and runbooks/ lead somewhere, and say what the product does."""

import re
from functools import cache
from pathlib import Path

import pytest

from docs.tools.tables.exit_codes import get_runbook_command
from quorate.inventory.parser import parse_inventory
from quorate.runbooks.table import list_runbooks
from tests.support.cli.documented_answers import documented_rows, undocumented
from tests.support.cli.documented_commands import FENCE, commands, every_flag, unknown_words
from tests.support.released.interface import commands as every_command
from tests.support.released.interface import promised_answers
from tests.support.released.sample_files import SAMPLES, sample
from tests.support.repository import ROOT
from worker.service import defrag, preflight
from worker.service.backup.pull import CheckedSnapshot
from worker.service.json import drills, plans, schedules
from worker.service.pages import read_page_index
from worker.service.wheels import list_pages

DOCS = sorted((ROOT / "docs").rglob("*.md"))
INDEX = ROOT / "docs/README.md"
RUNBOOKS = sorted((ROOT / "runbooks").rglob("*.md"))
FOR_USERS = [page for page in DOCS if "contributing" not in page.parts and page.stem != "performance"]
PAGES = [ROOT / "README.md", *DOCS, *RUNBOOKS]
LINK = re.compile(r"\]\(([^)\s]+)\)")
LOOKUP_FOLDERS = {"alerts", "steps", "gates", "findings", "checks"}
FLAGS_OF_ETCD = {"--force-new-cluster", "--name", "--wal-dir"}

every_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))


def without_code(page: Path) -> str:
    return FENCE.sub("", page.read_text())


def links(page: Path) -> list[tuple[Path, str]]:
    """File and anchor of every link that leads to another place of the repository."""
    inside = [link for link in LINK.findall(without_code(page)) if not re.match(r"[a-z]+:", link)]
    parts = [link.partition("#") for link in inside]
    return [((page.parent / path).resolve() if path else page, anchor) for path, _, anchor in parts]


@cache
def anchors(page: Path) -> frozenset[str]:
    """As GitHub makes them of the headings."""
    headings = re.findall(r"^#+ (.+)$", without_code(page), re.MULTILINE)
    return frozenset(re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings)


@cache
def list_page_names() -> frozenset[str]:
    return frozenset(read_page_index(list_pages()).list_texts())


@every_page
def test_documentation_links_lead_to_files_and_headings(page: Path) -> None:
    dead = [
        f"{path}#{anchor}"
        for path, anchor in links(page)
        if not path.exists() or (anchor and anchor not in anchors(path))
    ]
    assert dead == []


@every_page
def test_documented_commands_and_flags_exist(page: Path) -> None:
    assert {line: words for line in commands(page.read_text()) if (words := unknown_words(line))} == {}


@every_page
def test_documented_page_names_exist(page: Path) -> None:
    printed = {line.split()[2] for line in commands(page.read_text()) if re.match(r"quorate page [a-zA-Z]", line)}
    assert printed - list_page_names() - {"NAME", "ALERT", "ID", "GATE"} == set()


@pytest.mark.parametrize("page", FOR_USERS, ids=lambda page: page.stem)
def test_explained_flags_exist(page: Path) -> None:
    flags = set(re.findall(r"`(--[a-z][a-z0-9-]*)", page.read_text()))
    assert flags - every_flag() - FLAGS_OF_ETCD == set()


def test_every_documentation_page_is_listed_in_the_index() -> None:
    """An alert or a message leads to each page of the lookup folders."""
    named = {
        (INDEX.parent / link.partition("#")[0]).resolve()
        for line in INDEX.read_text().splitlines()
        if line.startswith("|")
        for link in LINK.findall(line)
    }
    pages = {page for page in [*DOCS, *RUNBOOKS] if page.parent.name not in LOOKUP_FOLDERS}
    assert sorted(str(page.relative_to(ROOT)) for page in pages - named - {INDEX}) == []


def test_documents_contain_no_local_paths() -> None:
    pages = (*ROOT.glob("*.md"), *DOCS, *RUNBOOKS)
    assert [page for page in pages if re.search(r"/(work|root|home)/", page.read_text())] == []


def test_nothing_installs_quorate_by_its_bare_name() -> None:
    """That name on PyPI belongs to an unrelated program."""
    sources = [path for package in ("quorate", "activities", "worker") for path in (ROOT / package).rglob("*.py")]
    files = (*ROOT.glob("*.md"), *DOCS, *RUNBOOKS, *sources, ROOT / "deploy/quorate.service")
    by_name = re.compile(r"(pipx?|uv tool) (install|download)[^`|\n]* ['\"]?quorate(\[(?!\w+\] @ )|=|['\"`\s])")
    assert [path for path in files if by_name.search(path.read_text())] == []


class TestUnknownWords:
    @pytest.mark.parametrize(
        ("line", "unknown"),
        [
            ("quorate restore prod --confirm prod", []),
            ("quorate -c FILE snapshots verify prod/latest --restore", []),
            ("quorate report OPERATION -f md", []),
            ("quorate snapshots browse prod/latest -- kubectl get pods -n shop", []),
            ("quorate restor prod", ["restor"]),
            ("quorate snapshots list", ["list"]),
            ("quorate backup prod --member a", ["--member"]),
        ],
    )
    def test_unknown_words_of_commands_are_found(self, line: str, unknown: list[str]) -> None:
        assert unknown_words(line) == unknown


def test_example_in_configuration_page_is_valid() -> None:
    text = (ROOT / "docs/reference/configuration.md").read_text()
    (example,) = re.findall(r"^```yaml\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    assert list(parse_inventory(example, "configuration.md").clusters) == ["prod"]


class TestCommands:
    text = (ROOT / "docs/reference/cli.md").read_text()

    def test_every_command_has_a_heading_in_cli_page(self) -> None:
        groups = {command.rpartition(" ")[0] for command in every_command()}
        headings = set(every_command()) - groups - {"quorate report make"} | {"quorate", "quorate report"}
        assert headings == set(promised_answers())

    def test_every_command_has_an_example_in_cli_page(self) -> None:
        sections = [part.partition("\n") for part in re.split(r"^### ", self.text, flags=re.MULTILINE)[1:]]
        assert [heading for heading, _, text in sections if not list(commands(text))] == []

    @pytest.mark.parametrize(
        ("command", "fields"),
        [
            *((get_runbook_command(each), each.json_fields) for each in list_runbooks()),
            ("preflight", preflight.PreflightAnswer.list_required_fields()),
            ("plan replace-member", plans.ReplacementPlanAnswer.after_error),
            ("plan restore", plans.RestorePlanAnswer.after_error),
            ("defrag", defrag.DefragAnswer.list_required_fields()),
            ("snapshots verify", CheckedSnapshot.list_fields()),
            ("snapshots pull", CheckedSnapshot.list_fields()),
            (
                "drill ls",
                {
                    *drills.DrillList.list_fields(),
                    *drills.DueDrills.list_fields(),
                    *drills.ValidatedScenario.list_fields(),
                }
                - {"error"},
            ),
            ("schedule ls", schedules.ScheduleAnswer.list_fields()),
            ("schedule run-now", schedules.TriggeredRunAnswer.after_error),
        ],
    )
    def test_json_page_lists_fields_of_every_command(self, command: str, fields: tuple[str, ...]) -> None:
        declared = {row.path.removeprefix("schedules[].") for row in documented_rows()[f"quorate {command}"]}
        assert set(fields) - declared == set(), "declare these fields in the answer of the command"

    def test_json_page_has_every_command_that_prints_json(self) -> None:
        printing = {name for name, each in every_command().items() if "--output" in each["options"]}
        assert printing - set(documented_rows()) == {"quorate report make"}

    def test_every_json_field_has_a_plain_name_a_type_and_a_sentence_as_its_meaning(self) -> None:
        rows = {f"{row.path} {row.kind} {row.meaning}" for each in documented_rows().values() for row in each}
        whole = re.compile(r"[\w.\[\]]+ [a-z]+\?? \S+( \S+){2,}\.")
        assert (len(rows) > 400, [row for row in rows if not whole.fullmatch(row)]) == (True, [])

    def test_json_page_explains_every_field_of_recorded_answers(self) -> None:
        """`watch` answers as what it watches; manifests and inventories have pages of their own."""
        documented = documented_rows()
        found: dict[str, dict[str, str]] = {}
        for version, cluster in SAMPLES:
            for each in sample(version, f"answers-{cluster}"):
                words = " ".join(("quorate", *each["command"][:2]))
                command = words if words in documented else words.rpartition(" ")[0]
                if documented.get(command) and not each["answer"].get("error"):
                    unlisted = undocumented(each["answer"], (*documented[""], *documented[command]))
                    found[words] = {**found.get(words, {}), **unlisted}
        assert len(found) > 30
        assert {words: fields for words, fields in found.items() if fields} == {}
