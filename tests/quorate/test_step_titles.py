"""Titles of steps are reworded for people, while the plan keeps its own."""

import ast
from pathlib import Path

import pytest

from quorate.text.step_titles import PLAIN_TITLES, format_stored_title, get_stored_title, reword_step_title

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize(
    ("title", "printed"),
    [
        ("Shut out who is gone", "Block the lost nodes"),
        ("Undo: Stop etcd and see it gone", "Undo: Stop etcd"),
        ("Give it its vote: etcd-4", "Promote the learner: etcd-4"),
        ("Put the new pairs into place on etcd-1", "Install the new certificates: etcd-1"),
        ("Check that etcd-1 serves with them", "Check that the member uses the new certificates: etcd-1"),
        ("Check that it serves with them: etcd-1", "Check that the member uses the new certificates: etcd-1"),
        ("Defragment etcd-1", "Defragment etcd-1"),
        ("my own stage: write keys", "my own stage: write keys"),
    ],
)
def test_title_is_reworded_and_keeps_its_member(title, printed):
    assert reword_step_title(title) == printed


def test_every_reworded_title_stands_at_its_step_as_it_is_printed():
    files = [
        path for name in ("quorate/runbooks", "quorate/site", "workflows") for path in (ROOT / name).glob("*.py")
    ]
    used = {
        get_stored_title(call.args[0].value, **{each.arg: each.value.value for each in call.keywords})
        for path in files
        for call in ast.walk(ast.parse(path.read_text()))
        if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "get_stored_title"
    }
    assert used == set(PLAIN_TITLES)


@pytest.mark.parametrize("printed", ["Allow normal starts again", "No such title"])
def test_ambiguous_or_unknown_title_is_refused(printed):
    with pytest.raises(ValueError, match="exactly one"):
        get_stored_title(printed)


def test_rewording_twice_changes_nothing():
    assert [plain for plain in PLAIN_TITLES.values() if reword_step_title(plain) != plain] == []


def test_stored_title_has_its_member_inside():
    assert format_stored_title("Install the new certificates", member="a") == "Put the new pairs into place on a"
