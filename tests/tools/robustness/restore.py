"""The operation that a run is about, as far as it is known from outside."""

import shlex
import time
from dataclasses import dataclass, replace
from math import inf
from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.lab import node_exec, wreck
from tests.tools.robustness.checker import judge_ending
from tests.tools.robustness.lab_reader import heard_from, read_lab
from tests.tools.robustness.moments import Trail
from tests.tools.robustness.product import await_output, parse_object, parse_result
from tests.tools.robustness.readings import NOTHING, Evidence, Reading, Told
from tests.tools.robustness.stopped_files import watch_files

if TYPE_CHECKING:
    from collections.abc import Mapping

    from deploy.lab.lab import Lab
    from tests.tools.robustness.checker import Verdict
    from tests.tools.robustness.product import Product
    from tests.tools.robustness.writers import Writers

END_S = 240
UNKNOWN = ("bad-input", "refused")  # no node is claimed, or none has a plan
START_IF_WAITING = '[ -e "$1" ] || [ ! -e "$2" ] || timeout 3 systemctl start etcd.service'
OPEN = "unknown"  # it was begun, and nobody says how it ended


@dataclass(frozen=True, slots=True)
class World:
    """A lab with data, and Quorate on it."""

    lab: Lab
    product: Product
    loaded: Mapping[str, str]


@dataclass(slots=True)
class Restore:
    """The operation that is watched, and what is known of it so far."""

    world: World
    writers: Writers
    revision: int
    before: Reading
    trail: Trail
    told: Told
    ended: float
    survivor: str = ""
    lost_at: float = inf
    struck: tuple[str, ...] = ()
    replacement: str = ""

    @property
    def source(self) -> tuple[str, ...]:
        return ("--from-member", self.survivor) if self.survivor else ()

    @property
    def lost(self) -> bool:
        """Whether there was no quorum when it began."""
        return bool(self.before.bare)

    def verdict(self) -> Verdict:
        if self.survivor:
            self.try_fences()
        return judge_ending(
            Evidence(
                operation=self.trail.operation,
                snapshot_revision=self.revision,
                loaded=self.world.loaded,
                before=self.before,
                after=read_lab(self.world.lab),
                writes=tuple(self.writers.writes),
                ended=self.ended,
                told=self.told,
                objects=tuple(self.writers.objects),
                survivor=self.survivor,
                lost_at=self.lost_at,
                struck=self.struck,
                replacement=self.replacement,
            )
        )

    def try_fences(self) -> None:
        """Start etcd on each node that waits for its join, as a boot or a person would."""
        live, lab = self.before.live, self.world.lab
        for node in lab.nodes:
            node_exec(lab, node, ["sh", "-c", START_IF_WAITING, "try", live, f"{live}.before-{self.trail.operation}"])

    def replace_left_out(self) -> str:
        """Type the command that the result advises. Return what has gone wrong, or ""."""
        words = shlex.split(self.told.next, comments=True)
        if "replace-member" not in words:
            return f"a member is left out, and the advice is: {self.told.next or 'nothing'}"
        said = self.world.product.json(*words[words.index("replace-member") :], "--confirm", self.world.lab.name)
        if said.get("outcome") != "replaced":
            return f"`{self.told.next}` ends as {said.get('outcome')}: {said.get('error')}"
        self.replacement, self.ended = said["operation"], time.monotonic()
        return ""

    def heard(self, said: Told) -> None:
        """An operation that was begun and of which nothing is said is not one that was never begun."""
        operation, self.ended = self.trail.operation, time.monotonic()
        recorded = self.world.product.recorded(operation)
        self.told = replace(said, outcome=said.outcome or (OPEN if operation else ""), recorded=recorded)

    def command(self, *words: str) -> None:
        self.heard(parse_result(self.world.product.json(*words, self.trail.operation)))

    def adopt(self) -> None:
        """By somebody who has nothing but the inventory; it may have left too little for that, or nothing."""
        said = self.world.product.json("adopt", self.world.lab.name, "--wait-timeout", f"{END_S}s")
        unknown = (said.get("error") or {}).get("kind") in UNKNOWN
        self.heard(parse_result({**said, "outcome": NOTHING}) if unknown else parse_result(said))

    def again(self, writers: Writers) -> Restore:
        """Another one of the same source; it takes the nodes over from whoever still claims any."""
        nodes = read_lab(self.world.lab).nodes
        claimed = any(node.claim for node in nodes.values())
        after = replace(self, writers=writers, trail=trail_of(self.world.product), told=Told(OPEN))
        if self.survivor:  # a rollback keeps the restored data
            after.before = replace(self.before, nodes=nodes)
        waiting = self.world.product.begin_restore(*self.source, *(("--override-gate", "claimed") if claimed else ()))
        after.conclude(await_output(waiting, END_S) or "")
        return after

    def conclude(self, text: str) -> None:
        """From what the command has printed, or else from a look at it later."""
        self.trail.follow()
        self.heard(parse_result(parse_object(text)))
        if self.told.outcome == OPEN:
            self.command("watch", "--wait-timeout", f"{END_S}s")


def about_to_be(world: World, writers: Writers, *, lost: bool = False, survivor: int | None = None) -> Restore:
    """With a backup of its own, and writes before and after that; then a majority may lose its data."""
    lab, product = world.lab, world.product
    revision, before = product.backup(), read_lab(lab)
    if before.bare:
        raise LabError(
            f"no {before.live} was seen on {', '.join(before.bare)}, so nobody could tell later whose data is whose"
        )
    if survivor is not None:
        watch_files(lab, lab.nodes[survivor])
    if lost or survivor is not None:
        wreck(lab, "quorum-loss", lab.nodes[(revision if survivor is None else survivor + 1) % len(lab.nodes)].name)
        lost_at = time.monotonic()
        before = replace(before, nodes=read_lab(lab).nodes)
        if len(before.bare) != len(lab.nodes) // 2 + 1:
            raise LabError(f"a majority was to lose its data, and {', '.join(before.bare) or 'nobody'} has")
    restore = Restore(world, writers, revision, before, trail_of(product), Told(OPEN), 0.0)
    if survivor is None:
        return restore
    node = lab.nodes[survivor]
    if isinstance(status := heard_from(lab, node), str):
        raise LabError(f"the survivor {node.name} does not answer: {status}")
    return replace(restore, revision=int(status["header"]["revision"]), survivor=node.name, lost_at=lost_at)


def trail_of(product: Product) -> Trail:
    """Of the next one."""
    return Trail(product.state / "operations", frozenset(product.operations()))
