"""`python -m tests.tools.robustness`: operations with a fault or two each; exit 1 unless all of them pass."""

import argparse
import json
import signal
import sys
import time
from itertools import islice
from pathlib import Path
from string import ascii_lowercase
from typing import TYPE_CHECKING, NoReturn

from docker.errors import DockerException

from deploy.lab.disks import find_disk_problem
from deploy.lab.https import NoAnswerError
from deploy.lab.lab import LabError, LabSpec, down, up
from deploy.lab.power import sync_disks
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.spec import FILE_SYSTEMS, LINKS
from deploy.lab.wreck import run_checked
from tests.tools.bench.recording import list_options, record_outcome
from tests.tools.robustness.faults import FAULTS, K3S_FAULTS, LOCKS, NEED_BACKUP
from tests.tools.robustness.machine_cases import MACHINES, POWER, MachineCase, draw_machine_case
from tests.tools.robustness.moments import COUNTED, OF_SHAPE
from tests.tools.robustness.parallel_series import merge_series
from tests.tools.robustness.power_cases import draw_power_case
from tests.tools.robustness.product import Product, remove_lab
from tests.tools.robustness.restore import World
from tests.tools.robustness.run import run_case, run_on_machines
from tests.tools.robustness.run_report import (
    append_entries,
    build_entry,
    count_ends,
    format_run,
    format_summary,
    judge_series,
    list_errors,
)
from tests.tools.robustness.seeded_cases import COUNT, add_link, at_each, list_cases, list_survivor_cases
from tests.tools.robustness.writers import allow_deleted_writes, load_base_keys

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable, Iterator, Sequence

    from tests.tools.robustness.run import Ran
    from tests.tools.robustness.seeded_cases import Case

ROOM_MIB = 768
LOCKS_MIB = 2
MACHINES_EVERY = 5  # seeds; 5 has no common divisor with the 12 pairs of a fault and an operation
POWER_SEED = 8  # the last digit
SURVIVOR_SEEDS = (1, 3, 4, 7, 9)  # the last digits; halved, they give each of the five faults once
MINUTES_PER_RUN, MINUTES_PER_SLOW_RUN = 3, 10
STATIC_PODS = "static-pods"


def main() -> int:
    """0 when the fault struck in as many runs as were asked for, and every run ended in a permitted way."""
    signal.signal(signal.SIGTERM, raise_interrupt)
    asked = parse_arguments(build_parser())
    drawn = list(draw_cases(asked, asked.seed))
    substitutes = [] if asked.at else list(draw_cases(asked, asked.seed + asked.runs))
    omission = ""
    if (cuts := sum(map(needs_disks, drawn))) and (problem := find_loop_problem()):
        omission = f"{cuts} runs with power cuts did not run, because {problem}"
        drawn = [case for case in drawn if not needs_disks(case)]
        substitutes = [case for case in substitutes if not needs_disks(case)]
    is_slow = asked.link or asked.control_plane == STATIC_PODS
    minutes = asked.minutes or (MINUTES_PER_SLOW_RUN if is_slow else MINUTES_PER_RUN) * len(drawn)
    done: list[Ran] = []
    options = list_options(
        build_parser(), asked, ignored=("minutes", "record", "record_result", "lab", "labs", "keep")
    )
    try:
        with record_outcome("robustness", options, enabled=asked.record_result) as outcome:
            for ran in run_on_labs(asked, drawn, iter(substitutes), minutes):
                done.append(ran)
                say("\n".join([format_run(ran), *list_errors(ran)]))
                outcome.runs += ran.is_counted
                outcome.failures += bool(ran.wrong)
            if outcome.runs >= len(drawn) and not omission:  # a series that has ended early replaces no record
                outcome.rows = count_ends(done)
    except (LabError, NoAnswerError, DockerException) as error:
        say(f"robustness: FAILED: {error}")
        return 1
    except KeyboardInterrupt:
        say("robustness: interrupted")
        return 130
    finally:
        print_summary(done, asked.record)
        has_passed, verdict = judge_series(done, len(drawn))
        say("\n".join(f"robustness: {line}" for line in (verdict, omission) if line))
    return 0 if has_passed and drawn else 1


def needs_disks(case: Case | MachineCase) -> bool:
    return isinstance(case, MachineCase) and bool(case.disks)


def find_loop_problem() -> str:
    return next(filter(None, (find_disk_problem(each, say) for each in FILE_SYSTEMS)), "")


def draw_cases(asked: argparse.Namespace, first_seed: int) -> Iterator[Case | MachineCase]:
    is_unrestricted = not (asked.only or asked.survivor or has_restore_options(asked))
    for seed in range(first_seed, first_seed + asked.runs):
        if asked.only == POWER or (is_unrestricted and seed % 10 == POWER_SEED):
            yield draw_power_case(seed, asked.control_plane, asked.link, survivor=asked.survivor)
            continue
        if asked.only == MACHINES or (is_unrestricted and seed % MACHINES_EVERY == 0):
            yield draw_machine_case(seed, asked.link, survivor=asked.survivor)
            continue
        cases: list[Case] = []
        from_backup, from_survivor = choose_sources(asked)
        if is_unrestricted:
            from_backup, from_survivor = seed % 10 not in SURVIVOR_SEEDS, seed % 10 in SURVIVOR_SEEDS
        if from_backup:
            cases += list_cases(seed, 1, asked.only, asked.at, asked.faults, asked.control_plane, lost=asked.lost)
        if from_survivor:
            cases += list_survivor_cases(seed, asked.only, asked.at, asked.faults, asked.control_plane)
        yield from (add_link(case, asked.link) for case in cases)


def choose_sources(asked: argparse.Namespace) -> tuple[bool, bool]:
    """Tell whether the restores are from a backup, and whether from a survivor. `--at each` takes both."""
    if asked.survivor or (asked.only and FAULTS[asked.only].victim):
        return False, True
    return True, asked.at == "each" and not asked.lost and asked.control_plane != "k3s"


def has_restore_options(asked: argparse.Namespace) -> bool:
    return bool(asked.at or asked.lost or asked.faults > 1 or asked.control_plane != "none")


def build_parser() -> argparse.ArgumentParser:
    top = argparse.ArgumentParser(
        prog="python -m tests.tools.robustness", description="Operations with a fault or two each."
    )
    top.add_argument("--runs", type=int, default=20)
    top.add_argument("--seed", type=int, default=1, help="of the first run; the next has the next")
    top.add_argument(
        "--only",
        choices=(MACHINES, POWER, *FAULTS),
        default="",
        metavar="FAULT",
        help=f"{MACHINES}: the four faults of machines, in restores, replacements and drills; "
        f"{POWER}: cuts of the power of nodes and of Quorate's machine, in eight operations; "
        f"or one fault of a restore: {', '.join(FAULTS)}",
    )
    top.add_argument(
        "--at",
        default="",
        metavar="WHEN:STEP",
        help="in:STEP or after:STEP, such as in:join:2 with --survivor; `each`: at all of them in turn;"
        " call:N, late-call:N, called:N, rename:N or N-M:"
        " the command or rename of that number on the node waits for the fault",
    )
    top.add_argument(
        "--faults", type=int, choices=(1, 2), default=1, help="in one run; --only and --at name the first"
    )
    top.add_argument(
        "--control-plane",
        choices=(*OF_SHAPE, STATIC_PODS),
        default="none",
        help=f"its API servers are written to, unless the power is cut; {STATIC_PODS} has only power cuts",
    )
    source = top.add_mutually_exclusive_group()
    source.add_argument("--lost", action="store_true", help="a majority is killed and wiped before each restore")
    source.add_argument("--survivor", action="store_true", help="the same, and the data of the survivor is restored")
    top.add_argument(
        "--minutes",
        type=float,
        help="no run begins later; default: 3 for each run, or 10 on a link or with static pods",
    )
    top.add_argument("--link", choices=LINKS, default="", help="between Quorate and the lab")
    top.add_argument("--record", type=Path, help="append to this file, and sum up everything in it")
    top.add_argument("--record-result", action="store_true", help="write the result into tests/tools/bench/results/")
    top.add_argument("--lab", default="robustness", help="its name")
    top.add_argument("--labs", type=int, choices=range(1, 9), default=1, metavar="N", help="that share the runs")
    top.add_argument("--keep", action="store_true", help="leave the lab as it is where a run fails, and stop there")
    return top


def parse_arguments(top: argparse.ArgumentParser) -> argparse.Namespace:
    """Parse the arguments; a moment has to be one of its fault."""
    asked = top.parse_args()
    if asked.control_plane == STATIC_PODS:
        asked.only = asked.only or POWER
    if asked.only in (MACHINES, POWER) or asked.control_plane == STATIC_PODS:
        check_machine_options(top, asked)
        return asked
    if asked.control_plane == "k3s":
        asked.only = asked.only or K3S_FAULTS[0]
        if asked.only not in K3S_FAULTS or asked.faults > 1:
            top.error(f"a run on K3s has one fault, of these: {', '.join(K3S_FAULTS)}")
    if asked.at and not asked.only:
        top.error("--at needs --only FAULT")
    if asked.faults > 1 and asked.only and FAULTS[asked.only].bounded:
        top.error(f"{asked.only} comes alone: what it fills does not outlive a reboot")
    from_backup, _ = choose_sources(asked)
    if not from_backup and (asked.lost or asked.control_plane == "k3s" or asked.only in NEED_BACKUP):
        top.error(f"a restore from a survivor takes none of --lost, --control-plane k3s and {', '.join(NEED_BACKUP)}")
    there = (
        at_each(FAULTS[asked.only], "", asked.control_plane, lost=asked.lost, survivor=not from_backup)
        if asked.only
        else ()
    )
    if asked.at not in {"", "each", *there} and not COUNT.fullmatch(asked.at):
        top.error(f"--at {asked.at}: for {asked.only} there are each, {', '.join(there)}, {', '.join(COUNTED)}:N")
    return asked


def check_machine_options(top: argparse.ArgumentParser, asked: argparse.Namespace) -> None:
    if asked.only == POWER:
        if asked.at or asked.lost or asked.faults > 1 or asked.control_plane == "k3s":
            top.error(f"--only {POWER} takes none of --at, --faults, --lost and --control-plane k3s")
    elif asked.control_plane == STATIC_PODS:
        top.error(f"--control-plane {STATIC_PODS} takes only --only {POWER}")
    elif has_restore_options(asked):
        top.error(f"--only {MACHINES} takes none of --at, --faults, --control-plane and --lost")


def run_on_labs(
    asked: argparse.Namespace,
    cases: Sequence[Case | MachineCase],
    substitutes: Iterator[Case | MachineCase],
    minutes: float,
) -> Iterator[Ran]:
    """Give each lab a share of the cases, and yield the runs as they end."""
    count = asked.labs
    names = [asked.lab] if count == 1 else [f"{asked.lab}-{letter}" for letter in ascii_lowercase[:count]]
    shares = [cases[len(cases) * at // count : len(cases) * (at + 1) // count] for at in range(count)]
    return merge_series(
        [
            run_cases(name, share, substitutes, minutes, keep=asked.keep)
            for name, share in zip(names, shares, strict=True)
        ]
    )


def run_cases(
    name: str,
    cases: Iterable[Case | MachineCase],
    substitutes: Iterator[Case | MachineCase],
    minutes: float,
    *,
    keep: bool = False,
) -> Generator[Ran]:
    """Run the cases, and a substitute for each that does not count. Replace the lab when it is no longer usable."""
    left, limit = sorted(cases, key=lambda each: each.lab_kind), time.monotonic() + minutes * 60
    while left and time.monotonic() < limit:
        kept_up = False
        try:
            world = prepare_lab(name, left[0])
            for ran in in_one_lab(world, left, limit):
                if not ran.is_counted:
                    left += islice(substitutes, 1)
                kept_up = keep and bool(ran.wrong)
                yield ran
                if kept_up:
                    return
        finally:
            if not kept_up:
                remove_lab(name)


def in_one_lab(world: World, left: list[Case | MachineCase], limit: float) -> Iterator[Ran]:
    """Until it is spent, another is needed, or nothing is left."""
    kind = left[0].lab_kind
    while left and left[0].lab_kind == kind and time.monotonic() < limit:
        case = left.pop(0)
        ran = run_on_machines(world, case) if isinstance(case, MachineCase) else run_case(world, case)
        yield ran
        if ran.spent:
            say("  a new lab for the next")
            return


def prepare_lab(name: str, case: Case | MachineCase) -> World:
    """Three members, a few MiB, the daemon."""
    down(name)
    if isinstance(case, MachineCase):
        lab = up(LabSpec(name, 3, "3.6", case.control_plane, link=case.link, disks=case.disks), say)
        with edit_cluster(lab) as cluster:
            cluster["backup"]["continuous"] = True
            if case.disks and case.control_plane != STATIC_PODS:  # no node has the key, and a rotation needs it
                pki = Path(lab.config).with_name("pki")
                cluster["etcd"]["authority"] = {"cert": f"file:{pki}/ca.crt", "key": f"file:{pki}/ca.key"}
    elif case.control_plane == "k3s":
        lab = up(LabSpec(name, control_plane="distribution", shape="k3s", link=case.link), say)
    else:
        lab = up(LabSpec(name, 3, "3.6", case.control_plane, ROOM_MIB if case.bounded else None, link=case.link), say)
        for node in lab.nodes if case.bounded else ():
            run_checked(lab, node, "sh", "-c", f"mkdir -p {LOCKS}; mount -t tmpfs -o size={LOCKS_MIB}m tmpfs {LOCKS}")
    allow_deleted_writes(lab)
    if lab.spec.disks:
        sync_disks(lab)  # the inventory was edited
    product = Product(lab)
    product.up()
    return World(lab, product, load_base_keys(lab))


def print_summary(done: list[Ran], record: Path | None) -> None:
    entries = [build_entry(ran) for ran in done]
    if record:
        append_entries(record, entries)
        entries = [json.loads(text) for text in record.read_text().splitlines()]
    if entries:
        say(f"\n{format_summary(entries)}")


def raise_interrupt(_signal: int, _frame: object) -> NoReturn:
    raise KeyboardInterrupt


def say(text: str) -> None:
    print(text, flush=True)


if __name__ == "__main__":
    sys.exit(main())
