"""Choose the moment of the change log that a proof restores after the backup."""

from activities.continuous.change_log import open_change_log
from activities.engine.services import Services
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.errors import Corrupt
from quorate.remote.command import Ticket
from quorate.runbooks.prove import ProveRequest
from quorate.sandbox.random_moment import draw_revision


def draw_moment(services: Services, request: ProveRequest, ticket: Ticket) -> Moment | None:
    """Draw a moment that can be restored; None if the cluster has no change log."""
    log = open_change_log(services, request.store, request.cluster, request.identities, ticket)
    index = log.read_index()
    drawn = draw_revision(index.list_ranges(log.read_backups()), request.operation) if index.chains else None
    if drawn is None:
        return None
    found, revision = drawn
    return log.resolve_moment(MomentChoice(revision=revision), found.backups, index=index).moment


def find_newest_moment(services: Services, request: ProveRequest, ticket: Ticket) -> Moment:
    """Find the moment of `--at latest`. Corrupt if that is not the end of the log, or if a part of it is unusable."""
    log = open_change_log(services, request.store, request.cluster, request.identities, ticket)
    found = log.resolve_moment(MomentChoice())
    if found.has_damage:
        raise Corrupt(" ".join(found.notes))
    return found.moment
