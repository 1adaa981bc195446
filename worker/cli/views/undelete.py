"""The plan and the result of an undelete as text."""

from collections.abc import Iterable, Iterator, Sequence

from quorate.continuous.moment_text import describe_moment
from quorate.engine.plan import Plan
from quorate.engine.undeletion import Omission, UndeletedObjects, Untouched
from quorate.text.control_characters import show_on_one_line
from worker.cli.views.format import TextColours

NAMES_SHOWN = 3  # of objects that are left out for the same reason


def format_undelete_sections(plan: Plan, colour: TextColours) -> list[str]:
    """Return the source, what is created, what stays, and what cannot come back."""
    undeletion, untouched = plan.chosen.undeletion, plan.untouched or Untouched()
    assert undeletion
    namespace, volumes = undeletion.namespace, {each.claim: each.volume for each in undeletion.binds}
    creates = [
        name.format_outside(namespace) + (f", with its volume {volumes[name]}" if name in volumes else "")
        for name in undeletion.creates
    ]
    backup = plan.chosen.snapshot
    state = describe_moment(undeletion.moment) if undeletion.moment else f"revision {backup.revision}"
    scope = f"namespace {namespace}" if namespace else "objects without a namespace"
    return [
        f"{colour(f'UNDELETE {plan.chosen.cluster}', 'bold')}  {scope}",
        *format_section("source:", [f"{state}, from the backup {backup.id}", *plan.seen]),
        *format_section(f"will be created ({len(creates)}):", creates),
        *format_section(
            "an interrupted undelete has created these, and they get their owners now:",
            [name.format_outside(namespace) for name in undeletion.completes],
        ),
        *format_section(
            f"exists and stays as it is ({len(untouched.existing)}):",
            [name.format_outside(namespace) for name in untouched.existing],
        ),
        *format_section("is left out:", list(group_by_reason(untouched.left_out))),
        *format_section(colour("cannot come back:", "yellow"), list(map(str, untouched.lost))),
        *(f"{colour('warning', 'yellow')} {each}" for each in plan.losses[len(untouched.lost) :]),
    ]


def format_section(heading: str, lines: Sequence[str]) -> list[str]:
    return [heading + "".join(f"\n  {show_on_one_line(line)}" for line in lines)] if lines else []


def group_by_reason(omissions: Iterable[Omission]) -> Iterator[str]:
    subjects = dict[str, list[str]]()
    for each in omissions:
        subjects.setdefault(each.reason, []).append(each.subject)
    for reason, names in subjects.items():
        more = f" and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else ""
        yield f"{', '.join(names[:NAMES_SHOWN])}{more}: {reason}"


def format_undeleted_objects(objects: UndeletedObjects) -> Iterator[str]:
    """Yield the counts and the volumes. What did not come back is among the findings of the result."""
    yield f"  objects      {len(objects.created)} created, {len(objects.existing)} left as they were"
    yield from (f"  volume       {each.volume} is reserved for {each.claim}" for each in objects.bound)
