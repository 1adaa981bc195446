"""What a year expects of a restore that starts one member first: its order, and the backup beside its joins."""

from typing import TYPE_CHECKING, Any

from tests.tools.year.site import poll_flaws

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from tests.tools.year.site import Site

BACKUP_S = 300


def check_restore_way(site: Site, *, has_quorum: bool, is_from_member: bool) -> None:
    """Judge the way of the last restore, and wait for its backup. For a source in the store, the plan may choose."""
    result, members = site.last_result, len(site.expected.members)
    is_first = any(step["id"] == "logs" for step in result["steps"])
    if is_first and (has_quorum or site.lab.spec.shape == "k3s"):
        site.flaws.append("the restore has started one member first, although that way is not for this case")
    elif is_first:
        site.flaws += judge_joins(result, members)
        site.flaws += poll_flaws(lambda: list(judge_new_backups(site, result["served_revision"])), BACKUP_S)
    elif is_from_member and not has_quorum and site.lab.spec.shape != "k3s":
        site.flaws.append("the restore from a survivor has not started one member first")


def judge_joins(result: Mapping[str, Any], members: int) -> Iterator[str]:
    """Clients get in before any join, and every other member votes in the end."""
    done = [step["id"].partition(":")[0] for step in result["steps"] if step["state"] == "done"]
    if done.count("promote") != members - 1:
        yield f"the restore has promoted {done.count('promote')} learners in a cluster of {members} members"
    if "add" in done[: done.index("admit")]:
        yield "the restore has added a learner before it let clients in"


def judge_new_backups(site: Site, served_revision: int) -> Iterator[str]:
    """The restored cluster gets a backup without a command, and the nodes that wait do not degrade it."""
    listed = site.require("snapshots", "ls", site.cluster)["snapshots"]
    outcomes = {each["snapshot"]: each["outcome"] for each in listed if each["revision"] >= served_revision}
    if not outcomes:
        yield "the restore has taken no backup of the new cluster"
    yield from (f"the backup {name} is {outcome}" for name, outcome in outcomes.items() if outcome != "verified")
