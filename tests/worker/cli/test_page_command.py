"""Every page that a finding, an alert or a runbook names is printed by its name, also of an installed product."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorate.common.released_strings import RETIRED_GATE_IDS
from tests.support.cli.page_ids import list_findings, list_gates
from tests.support.repository import ROOT
from worker.__main__ import run_command_line
from worker.cli.views.page import CODE_BLOCK, render_page, render_part
from worker.service.pages import LINK, PagePart, read_page_index, split_pages
from worker.service.wheels import list_pages

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("name", "file"),
    [
        ("EtcdFsyncSlow", "alerts/EtcdFsyncSlow.md"),
        ("etcdfsyncslow", "alerts/EtcdFsyncSlow.md"),
        ("runbooks/alerts/EtcdFsyncSlow.md", "alerts/EtcdFsyncSlow.md"),
        ("restore", "restore.md"),
        ("steps/restore", "steps/restore.md"),
        ("../gates/restore.md", "gates/restore.md"),
        ("guides/needs.md", "guides/needs.md"),
    ],
)
def test_page_is_printed_by_name_or_path(capsys: pytest.CaptureFixture[str], name: str, file: str) -> None:
    assert run_command_line(["page", name, "-o", "json"]) == 0
    printed, text = json.loads(capsys.readouterr().out)["text"], (ROOT / "runbooks" / file).read_text()
    assert LINK.sub("", printed).rstrip() == LINK.sub("", text).rstrip()


@pytest.mark.parametrize(
    ("markdown", "words"),
    [
        ("[Restore](../restore.md)", "Restore (`quorate page restore`)"),
        ("[this](../restore.md#if-it-fails)", 'this (`quorate page restore`, section "If it fails")'),
        ("[`quorate page restore`](../restore.md)", "`quorate page restore`"),
        ("[`quota`](../gates/all.md#quota)", "`quota` (`quorate page quota`)"),
        ("[below](#the-end) and [the end](#the-end)", 'below (section "The end") and the end'),
        ("[Schedules](../../docs/schedules.md)", "Schedules (docs/schedules.md)"),
        ("`a[1](b)`\n```sh\necho [a](b)\n```", "`a[1](b)`\n```sh\necho [a](b)\n```"),
    ],
)
def test_link_is_printed_as_the_way_to_its_target(tmp_path: Path, markdown: str, words: str) -> None:
    texts = {
        "guides/a.md": f"# A\n{markdown}\n## The end\n",
        "restore.md": "# Restore\n## If it fails\n",
        "gates/all.md": "# Gates\n## `quota`\n",
    }
    files = {path: tmp_path / Path(path).name for path in texts}
    for path, file in files.items():
        file.write_text(texts[path])
    assert render_page(read_page_index(files), "a", 0) == f"# A\n{words}\n## The end"


def test_no_page_is_printed_with_a_raw_link_or_a_changed_block_of_code() -> None:
    index = read_page_index(list_pages())
    for name, text in index.pages.items():
        pieces = CODE_BLOCK.split(render_part(index, PagePart(name, text), 100))
        assert pieces[1::2] == CODE_BLOCK.findall(text), name
        lines = "".join(pieces[::2]).splitlines()
        assert [each for each in lines if "](" in each or "<!--" in each] == [], name
        assert [each for each in lines if len(each) > 100 and "`" not in each and len(each.split()) > 1] == [], name


def test_marked_section_is_a_page_of_its_own_and_links_lead_to_it() -> None:
    steps = "## The steps\n<!-- page: steps/tidy -->\n\nSee [why](#why) and [one](#1-claim).\n\n### 1. Claim\n"
    files = {"tidy.md": f"# Tidy\n\n## Why\n\n{steps}", "guides/a.md": "# A\n[one](../tidy.md#1-claim)\n"}
    further = "## Further pages\n\n- The steps: [`quorate page steps/tidy`](steps/tidy.md)\n"
    assert split_pages(files) == {
        "tidy.md": f"# Tidy\n\n## Why\n\n{further}",
        "steps/tidy.md": "# The steps\n\nSee [why](../tidy.md#why) and [one](#1-claim).\n\n## 1. Claim\n",
        "guides/a.md": "# A\n[one](../steps/tidy.md#1-claim)\n",
    }


def test_case_of_a_restore_is_printed_without_the_other_cases(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command_line(["page", "restore-from-member"]) == 0
    text = capsys.readouterr().out
    assert ("--from-member" in text, "<!-- page" in text, "With the offline kit" in text) == (True, False, False)


def test_no_two_pages_have_the_same_name() -> None:
    files = {path: file.read_text() for path, file in list_pages().items()}
    marks = sum(text.count("<!-- page") for text in files.values())
    assert len(read_page_index(list_pages()).pages) == len(files) + marks


def test_distributions_page_names_backup_commands_for_talos(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command_line(["page", "distributions"]) == 0
    talos = capsys.readouterr().out.partition("**Talos.**")[2]
    assert "talosctl -n NODE etcd snapshot snapshot.db\nquorate snapshots import snapshot.db " in talos


def test_json_lists_every_page_gate_and_finding(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command_line(["page", "-o", "json"]) == 0
    listed = json.loads(capsys.readouterr().out)
    stems = {path.stem for path in (ROOT / "runbooks").rglob("*.md")}
    assert {name.rpartition("/")[2] for name in listed["pages"]} >= {*stems, "restore-moment"}
    assert (listed["gates"], listed["findings"]) == (
        sorted((*list_gates(), *RETIRED_GATE_IDS)),
        sorted(list_findings()),
    )


def test_list_has_every_name_in_a_group(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command_line(["page"]) == 0
    parts = [part.partition("\n") for part in capsys.readouterr().out.split("\n\n")]
    groups = {title.split()[0].rstrip(":"): set(names.split()) for title, _, names in parts}
    assert {"restore", "restore-kubeadm", "restore-systemd"} <= groups["Runbooks"]
    assert set(list_gates()) <= groups["Gates"]
    assert list_findings() <= groups["Findings"]
    assert set(read_page_index(list_pages()).pages) <= set().union(*groups.values())


def test_no_page_hides_an_id() -> None:
    index = read_page_index(list_pages())
    assert {name.casefold() for name in index.pages}.isdisjoint(set(index.list_ids()) - set(index.sections["checks"]))


@pytest.mark.parametrize(
    ("name", "headings"),
    [
        ("quorum-healthy", ["## `quorum-healthy`"]),
        ("Quorum-Lost", ["## `quorum-lost`"]),
        ("held", ["## `held`"]),
        ("lineage", ["## `lineage`"]),
        ("impostor", ["## `impostor` (finding)", "## `impostor` (gate)"]),
        ("gates/impostor", ["## `impostor`"]),
    ],
)
def test_id_prints_only_its_sections(capsys: pytest.CaptureFixture[str], name: str, headings: list[str]) -> None:
    assert run_command_line(["page", name]) == 0
    text = capsys.readouterr().out
    assert [line for line in text.splitlines() if line.startswith("#")] == headings
    assert text.count("**Meaning.**") == len(headings)


def test_section_has_the_json_fields_of_a_page(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command_line(["page", "sealed", "-o", "json"]) == 0
    printed = json.loads(capsys.readouterr().out)
    assert (printed["page"], printed["text"].partition("\n")[0]) == ("sealed", "## `sealed`")


def test_mistyped_id_gets_a_suggestion(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command_line(["page", "quorum-helthy"]) == 2
    assert "similar: quorum-healthy" in capsys.readouterr().err


def test_unknown_page_suggests_similar_names(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command_line(["page", "EtcdFsyncSlw", "-o", "json"]) == 2
    said = json.loads(capsys.readouterr().out)["error"]
    assert ("similar: EtcdFsyncSlow" in said["message"], said["next"]) == (True, "quorate page")


def test_page_is_escaped_for_ascii_locale() -> None:
    """As under some crons."""
    environment = {**os.environ, "PYTHONIOENCODING": "ascii"}
    command = [sys.executable, "-m", "worker", "page", "restore"]
    completed = subprocess.run(command, env=environment, capture_output=True, text=True, check=False, cwd=ROOT)
    assert (completed.returncode, completed.stderr) == (0, "")
    assert completed.stdout.isascii()
