"""Divide the long tests into turns of ten minutes, with the builds that a new machine needs for them."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from tests.support.suite.plugin import ListedTest, group_by_file

TURN_S = 10 * 60
LAB_START_S = 60  # each piece of a file starts the lab anew


@dataclass(frozen=True)
class Build:
    """A program or an image that only long tests need. So `make test` and `make test-rest` have not built it."""

    name: str
    usual_s: int
    tests: tuple[str, ...]  # parts of their ids


BUILDS = (
    Build(
        "etcd 3.7",
        90,
        (
            "3.7",
            "3_7",
            "test_day_two_kubeadm.py",
            "test_upgrade_failures.py",
            "and_upgrade",
            "upgraded_despite_kills",
        ),
    ),
    Build(
        "etcd 3.6.4",
        90,
        ("test_lab_shapes.py", "test_sandbox_with_stored_tool.py", "during_a_soak", "published_image_fails"),
    ),
    Build("uutils and sudo-rs", 430, ("uutils",)),
    Build("ECK and CloudNativePG", 830, ("test_undelete_among_operators.py",)),
    Build("the KMS plugin", 40, ("kms",)),
    Build("the image of Ceph", 90, ("radosgw",)),
    Build("the image of the virtual machines", 260, ("test_virtual_machine.py",)),
    Build("the Temporal server", 200, ("test_company_temporal.py", "test_compose.py")),
    Build("the images of Compose", 100, ("test_compose.py",)),
    Build("the image of Quorate", 120, ("test_compose.py", "test_container_image.py", "test_helm_chart.py")),
)


@dataclass(frozen=True)
class Piece:
    """The long tests of one file, or some of them that follow each other."""

    tests: Sequence[ListedTest]
    duration_s: float  # with its builds


def estimate_builds_s(tests: Sequence[ListedTest]) -> int:
    return sum(build.usual_s for build in BUILDS if any(part in test.id for test in tests for part in build.tests))


def divide_file(tests: Sequence[ListedTest], duration_s: float) -> list[Piece]:
    """Make the fewest pieces that fit into a turn, or else one for each test. All tests count as equally long."""
    for count in range(1, len(tests) + 1):
        slices = [tests[len(tests) * each // count : len(tests) * (each + 1) // count] for each in range(count)]
        test_s = (duration_s - LAB_START_S) / len(tests)
        pieces = [Piece(each, round(LAB_START_S + len(each) * test_s + estimate_builds_s(each))) for each in slices]
        if all(piece.duration_s <= TURN_S for piece in pieces):
            break
    return pieces


def divide_into_turns(
    tests: Iterable[ListedTest], durations_s: Mapping[str, float]
) -> tuple[list[list[Piece]], list[ListedTest]]:
    """Put each piece into the first turn that has room for it. Return the turns, and the tests that fit into none."""
    turns: list[list[Piece]] = []
    too_long: list[ListedTest] = []
    for file, of_file in sorted(group_by_file(tests).items()):
        for piece in divide_file(of_file, durations_s.get(file, TURN_S)):  # a new file has no duration yet
            roomy = [turn for turn in turns if sum(each.duration_s for each in (*turn, piece)) <= TURN_S]
            if piece.duration_s > TURN_S:
                too_long += piece.tests
            elif roomy:
                roomy[0].append(piece)
            else:
                turns.append([piece])
    return turns, too_long


def select_pieces_in_time(turn: Iterable[Piece], get_time_left_s: Callable[[], float]) -> Iterator[Piece]:
    """Yield the pieces that would end in time. The time that is left is read anew before each piece."""
    return (piece for piece in turn if piece.duration_s <= get_time_left_s())
