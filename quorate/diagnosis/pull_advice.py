"""Turn the advice to restore a cluster without SSH into the command that writes the same source into a file."""

from itertools import pairwise

from quorate.advice import Advice, advise
from quorate.backup.catalogue import LATEST
from quorate.diagnosis.advisor import find_restored_cluster, list_command_words
from quorate.inventory.models import WITHOUT_SSH_PAGE

MOMENT_OPTIONS = ("--at", "--revision")


def advise_pull(restore: Advice) -> Advice:
    cluster, values = find_restored_cluster(restore), dict(pairwise(list_command_words(restore)))
    snapshot, has_moment = values.get("--snapshot", LATEST), not values.keys().isdisjoint(MOMENT_OPTIONS)
    if snapshot == LATEST:
        snapshot = cluster if has_moment else f"{cluster}/{LATEST}"
    elif not snapshot.startswith(f"{cluster}/"):
        return WITHOUT_SSH_PAGE.with_comment("says how to import a file, and how to restore it by hand")
    options = (word for name in (*MOMENT_OPTIONS, "--store") if name in values for word in (name, values[name]))
    return advise("snapshots pull", snapshot, f"{cluster}.db", *options, comment=restore.comment)
