"""A seed decides whose power is cut in which operation. Each block of 24 seeds has every pair once.

A node has one disk for etcd's data and one for its system, so that the syncs of etcd do not save the files of
Quorate. Quorate's machine has a disk with the inventory, the keys, the state directory and Temporal's database.
"""

import random
from itertools import product

from tests.tools.robustness.machine_cases import (
    DRILL,
    END,
    HOLD,
    POWER,
    REPLACEMENT,
    REPLACEMENT_STEPS,
    RESTORE,
    ROLLBACK,
    ROTATION,
    SCENARIOS,
    SET_FLAGS,
    UNDO,
    MachineCase,
)
from tests.tools.robustness.machine_faults import POWER_CUT, QUORATE_POWER_CUT
from tests.tools.robustness.moments import NOTING, OF_SHAPE, list_survivor_steps
from tests.tools.robustness.seeded_cases import JITTER_S

SURVIVOR = "survivor"  # a restore from one
OPERATIONS = (RESTORE, SURVIVOR, UNDO, ROLLBACK, REPLACEMENT, ROTATION, SET_FLAGS, DRILL)
ONE_NODE, ALL_NODES, QUORATE = VICTIMS = ("one node", "all nodes", "Quorate's machine")
PAIRS = tuple(product(OPERATIONS, VICTIMS))
END_SHARE = 1 / 6  # of the cuts
XFS_SHARE = 2 / 3  # ext4 hides more: it writes the data of a file that is renamed over another
RESTART_JITTER_S = 1.0  # the restart of a member is one step
MEMBERS = (1, 2, 3)  # in the order in which the plan works on them


def draw_power_case(seed: int, control_plane: str = "none", link: str = "", *, survivor: bool = False) -> MachineCase:
    block, place = divmod(seed - 1, len(PAIRS))
    operation, victim = random.Random(f"{block}/{POWER}").sample(PAIRS, len(PAIRS))[place]
    operation, chance = SURVIVOR if survivor else operation, random.Random(f"{seed}/{POWER}")
    disks, is_at_end = "xfs" if chance.random() < XFS_SHARE else "ext4", chance.random() < END_SHARE
    node, other_node, is_at_place, goes_back = (chance.randrange(count) for count in (3, 3, 2, 2))
    scenario = chance.choices(list(SCENARIOS), (2, 1, 1))[0] if operation == DRILL else ""
    later_s = round(chance.uniform(0, RESTART_JITTER_S if operation == SET_FLAGS else JITTER_S), 2)
    steps = list_steps(operation, scenario, control_plane)
    return MachineCase(
        seed=seed,
        fault=QUORATE_POWER_CUT if victim == QUORATE else POWER_CUT,
        operation=RESTORE if operation == SURVIVOR else operation,
        scenario=scenario,
        steps=(END,) if is_at_end else (*steps[chance.randrange(len(steps)) :], END),
        later_s=later_s,
        node=node if victim == ONE_NODE else None,
        wiped_node=other_node,
        goes_back=operation == ROLLBACK or bool(goes_back),
        is_prepared_late=False,
        link=link,
        survivor=other_node if operation == SURVIVOR else None,
        disks=disks,
        control_plane=control_plane,
        is_at_place=victim == ONE_NODE and bool(is_at_place),
    )


def list_steps(operation: str, scenario: str, control_plane: str) -> tuple[str, ...]:
    """List the steps of an operation in their order. Of an undo and a rollback, only those that go back count."""

    def with_api(*steps: str) -> tuple[str, ...]:
        return () if control_plane == "none" else steps

    def on_pods(*steps: str) -> tuple[str, ...]:
        return steps if control_plane == "static-pods" else ()

    def for_each_member(*steps: str) -> tuple[str, ...]:
        return tuple(f"{step}:{number}" for number in MEMBERS for step in steps)

    first, last = NOTING
    usual = OF_SHAPE["none" if control_plane == "none" else "systemd"]
    restore = (
        *(usual[0], *on_pods("equip"), *usual[1:3], first, *usual[3:-2]),
        *(*on_pods("kubelets", "record"), last, *on_pods("unequip"), *usual[-2:]),
    )
    back = ("swap", "fence", *with_api("fence-api"), "bar")
    if scenario:
        own, inner = SCENARIOS[scenario]
        return *own[:-1], *(restore if "stage" in inner else inner), own[-1]
    return {
        RESTORE: restore,
        SURVIVOR: list_survivor_steps(control_plane),
        UNDO: tuple(f"undo-{step}" for step in (*back, "stage", *on_pods("equip"), "claim")),
        ROLLBACK: (HOLD, *(f"undo-{step}" for step in ("start", *back, "claim"))),
        REPLACEMENT: (*REPLACEMENT_STEPS[:-2], *with_api("start-api"), *REPLACEMENT_STEPS[-2:]),
        ROTATION: ("claim", "sign", "own", *for_each_member("lay", "check"), *with_api("ready"), "release"),
        SET_FLAGS: (
            "claim",
            *for_each_member("restart"),
            *on_pods("record"),
            "verify",
            *with_api("ready"),
            "backup-again",
            "release",
        ),
    }[operation]
