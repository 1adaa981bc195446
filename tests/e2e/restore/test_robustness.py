"""The short form of `make robustness` (seeds 2 and 3 strike at no step), and its checker on nodes that are wrong."""

import os
from collections.abc import Iterator

import pytest

from deploy.lab.https import Caller
from deploy.lab.lab import node_exec, wreck
from deploy.lab.load import encode_base64
from deploy.lab.process import poll_until
from deploy.lab.ready import etcd_identity
from tests.tools.robustness.__main__ import prepare_lab, remove_lab
from tests.tools.robustness.checker import BEFORE, FAILED, NEW, Verdict
from tests.tools.robustness.moments import list_survivor_steps
from tests.tools.robustness.readings import LIVE
from tests.tools.robustness.restore import Restore, World
from tests.tools.robustness.run import run_case, run_restore, serves_after, tidy_world
from tests.tools.robustness.run_report import format_run, list_errors
from tests.tools.robustness.seeded_cases import draw_case, draw_survivor_case, list_cases
from tests.tools.robustness.writers import delete_earlier_writes, run_writers

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def world() -> Iterator[World]:
    name = f"r{os.getpid()}"
    try:
        yield prepare_lab(name, draw_case(1, "none"))
    finally:
        remove_lab(name)


@pytest.mark.parametrize(
    ("seed", "fault"), [(2, "kill-both"), (4, "reboot"), (3, "kill-daemon"), (3, "drop-ssh"), (8, "lose-state")]
)
def test_restore_with_one_fault_ends_restored_or_unchanged(world: World, seed: int, fault: str) -> None:
    ran = run_case(world, draw_case(seed, fault))
    assert ran.wrong == (), "\n".join([format_run(ran), *list_errors(ran)])
    assert ran.ends[-1] in (NEW, BEFORE)
    assert not ran.spent


@pytest.mark.parametrize(("fault", "at"), [("power-cycle", "rename:11"), ("drop-ssh", "called:20")])
def test_restore_survives_fault_at_rename_or_command(world: World, fault: str, at: str) -> None:
    """The eleventh rename is that of `swap` which gives the restored data the name of the live."""
    ran = run_case(world, next(list_cases(4, 1, fault, at)))
    assert ran.wrong == (), "\n".join([format_run(ran), *list_errors(ran)])
    assert (ran.struck, ran.ends, ran.spent) == (True, (NEW,), False)


def test_robustness_tool_knows_the_steps_of_a_survivor_and_finds_a_write_to_its_files(world: World) -> None:
    delete_earlier_writes(world.lab)
    with run_writers(world.lab, "survivor") as writers:
        restore, _ = run_restore(world, draw_survivor_case(1, "none"), writers)
        assert serves_after(restore)
    assert (tuple(restore.trail.list_steps()), restore.verdict()) == (list_survivor_steps("none"), Verdict(NEW))
    node_exec(
        world.lab, restore.survivor, ["sh", "-c", f"echo >> {LIVE}.before-{restore.trail.operation}/member/snap/db"]
    )
    assert [wrong for wrong in restore.verdict().wrong if "are not those that its etcd has left" in wrong]
    assert tidy_world(world)


@pytest.fixture(scope="module")
def done(world: World) -> Restore:
    """A restore without a fault, and everything that is known of it."""
    delete_earlier_writes(world.lab)
    with run_writers(world.lab, "checked") as writers:
        restore, _ = run_restore(world, draw_case(1, "none"), writers)
        assert poll_until(lambda: len(writers.since(restore.ended)) == len(world.lab.nodes), 60)
    assert restore.verdict().end == NEW
    return restore


@pytest.mark.parametrize(
    ("before", "after", "message"),
    [
        (
            "mkdir -p /var/lib/quorate/x; echo op 1 1 > /var/lib/quorate/x/claim",
            "rm -r /var/lib/quorate/x",
            "claimed: op",
        ),
        (
            "mkdir -p /var/lib/quorate/fence; touch /var/lib/quorate/fence/etcd.service",
            "rm -r /var/lib/quorate/fence",
            "fence/",
        ),
        ("nft add table inet quorate", "nft delete table inet quorate", "the firewall table inet quorate"),
        (
            "mkdir /var/lib/etcd/default.quorate-x.part",
            "rmdir /var/lib/etcd/default.quorate-x.part",
            "quorate-x.part",
        ),
    ],
    ids=["a claim", "a fence", "a table", "a directory"],
)
def test_robustness_checker_finds_leftovers_on_real_node(
    done: Restore, before: str, after: str, message: str
) -> None:
    node = done.world.lab.nodes[1].name
    node_exec(done.world.lab, node, ["sh", "-c", before])
    try:
        verdict = done.verdict()
    finally:
        node_exec(done.world.lab, node, ["sh", "-c", after])
    assert verdict.end == FAILED
    assert [wrong for wrong in verdict.wrong if wrong.startswith(f"{node} ") and message in wrong]
    assert done.verdict().end == NEW


def test_robustness_checker_finds_lost_key_and_foreign_member_on_real_nodes(done: Restore) -> None:
    lab, key = done.world.lab, next(iter(done.world.loaded))
    etcd = Caller(lab.etcd.endpoints[0], etcd_identity(lab))
    etcd.call("POST", "/v3/kv/deleterange", {"key": encode_base64(key.encode())})
    assert [wrong for wrong in done.verdict().wrong if f"missing: {key}" in wrong]
    wreck(lab, "wipe", lab.nodes[2].name)
    wreck(lab, "start", lab.nodes[2].name)
    assert poll_until(lambda: alone(done), 30)
    verdict = done.verdict()
    assert verdict.end == FAILED
    assert [wrong for wrong in verdict.wrong if lab.nodes[2].name in wrong and "missing" not in wrong]


def alone(done: Restore) -> bool:
    """Its unit's own flags make it a member of the cluster that the lab began with, which nobody else is in."""
    return node_exec(done.world.lab, done.world.lab.nodes[2].name, ["pidof", "etcd"])[0] == 0
