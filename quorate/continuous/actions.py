"""An action: what one author did in a burst without a pause. `quorate changes` lists actions."""

from collections.abc import Iterator
from dataclasses import dataclass

from quorate.advice import NO_ADVICE, Advice, advise
from quorate.continuous.authors import AuthorKind
from quorate.continuous.bursts import BURST_GAP_S, Burst
from quorate.continuous.versions import Version, VersionAction


@dataclass(frozen=True, slots=True)
class Action:
    """A deletion, or a burst that only controllers have written, is one action without `writes`."""

    burst: Burst
    author: AuthorKind
    writes: tuple[Version, ...] = ()

    @property
    def edits(self) -> list[Version]:
        """The first changes of what existed before the action."""
        created = {each.key for each in self.creations}
        return [each for each in self.writes if each.action is VersionAction.CHANGED and each.key not in created]

    @property
    def creations(self) -> list[Version]:
        return [each for each in self.writes if each.action is VersionAction.CREATED]

    @property
    def id(self) -> int:
        """The revision of the first change that an undelete or a revert takes back."""
        return next((each.revision for each in self.edits or self.writes), self.burst.first_revision)

    @property
    def at(self) -> float:
        return self.writes[0].at if self.writes else self.burst.began_at

    @property
    def managers(self) -> list[str]:
        return list(dict.fromkeys(each.author.manager for each in self.writes if each.author.manager))

    def advise_undoing(self, cluster: str) -> Advice:
        if self.burst.is_deletion:
            return self.burst.advise_undoing(cluster)
        can_revert = self.edits and self.burst.advise_undoing(cluster)
        return advise("revert", cluster, "--change", str(self.id)) if can_revert else NO_ADVICE


def list_actions(burst: Burst) -> Iterator[Action]:
    """Split a burst. Controllers may keep it open for hours, so it can have many actions."""
    run = list[Version]()
    for each in burst.writes.values():
        if run and (each.author.kind is not run[-1].author.kind or each.at - run[-1].at > BURST_GAP_S):
            yield Action(burst, run[-1].author.kind, tuple(run))
            run = []
        run.append(each)
    yield Action(burst, run[-1].author.kind if run else burst.author, tuple(run))
