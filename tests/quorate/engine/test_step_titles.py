"""Titles of steps are reworded for people, while the plan keeps its own."""

import ast

import pytest

from quorate.common.released_strings import PRINTED_TITLES, reword_step_title
from quorate.engine.approved_plan import Step
from quorate.runbooks.table import RUNBOOKS
from tests.support.repository import ROOT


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


def test_every_reworded_title_stands_at_its_step_as_it_is_printed_and_no_former_one_does():
    folders = ("workflows", *{f"quorate/{each.subject}" for each in RUNBOOKS})
    files = [path for name in folders for path in (ROOT / name).rglob("*.py")]
    texts = {
        node.value
        for path in files
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Constant)
    }
    assert set(PRINTED_TITLES.values()) <= texts
    assert not texts & PRINTED_TITLES.keys()


@pytest.mark.parametrize(
    ("printed", "verb", "place", "stored"),
    [
        ("Stop etcd", "nodes.fence", "node", "Stop etcd and see it gone"),
        ("Allow normal starts again", "nodes.unbar", "node", "Lift the bars"),
        ("Allow normal starts again", "nodes.unbar", "member", "Lift the bar"),
        ("Swap the data directories", "nodes.swap", "node", "Swap the data directories"),
        ("Swap the data directories", "nodes.swap", "member", "Keep its data, put the new in its place"),
        ("Install the new certificates: a", "certificates.lay", "node", "Put the new pairs into place on a"),
        ("A new step", "nodes.new", "node", "A new step"),
    ],
)
def test_step_holds_the_title_that_released_digests_cover(printed, verb, place, stored):
    assert Step("key", printed, verb, place).title == Step("key", stored, verb, place).title == stored
    assert reword_step_title(stored) == printed


def test_rewording_twice_changes_nothing():
    assert [printed for printed in PRINTED_TITLES.values() if reword_step_title(printed) != printed] == []
