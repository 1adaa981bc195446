"""The phases that several runbooks share, and those that depend on the steps of a plan."""

from collections.abc import Sequence
from dataclasses import replace

from quorate.runbooks.row import Phase

PREPARE = Phase("Prepare", "Claim the nodes.")
PREPARE_ROLLING = Phase("Prepare", "Claim the nodes, and get ready for the change.")
VERIFY_ROLLING = Phase("Verify", "Compare the members, and release the nodes.", "verify")
CHANGE_MEMBERS = (
    PREPARE_ROLLING,
    Phase("Change", "Add and remove the members, one after another.", "add:* stop-api:* remove:* api:*"),
    VERIFY_ROLLING,
)


def declare_restore_phases(keys: Sequence[str]) -> Sequence[Phase]:
    """A restore from a member stops the control plane first, so that the snapshot has the last write."""
    if "logs" in keys:
        return declare_first_member_phases(keys)
    before_stage = keys[: keys.index("stage")] if "stage" in keys else ()
    prepare, switch = "Build the new data beside the old.", "Stop etcd, and swap the data."
    if "credentials" in keys:
        prepare, switch = "Write the files and the data onto the new machines.", "Put the data into place."
    elif "fence-api" in before_stage:
        prepare = "Stop the control plane, and build the new data beside the old."
    elif "stop-source" in before_stage:
        prepare = "Stop the server that has the data, and build the new data."
    elif "fence-api" in keys:
        switch = "Stop etcd and the control plane, and swap the data."
    resume = "Let clients in, and start the control plane." if "start-api" in keys else "Let clients in."
    return (
        Phase("Prepare", prepare),
        Phase("Switch", switch, "fence" if "bar" in before_stage else "bar"),
        Phase("Verify", "Start etcd, and compare the members.", "start"),
        Phase("Resume", resume, "admit"),
    )


def declare_first_member_phases(keys: Sequence[str]) -> Sequence[Phase]:
    stopped = "etcd and the control plane" if "fence-api" in keys else "etcd"
    prepare, switch = "Build the new data beside the old, on one node.", f"Stop {stopped}, and swap the data."
    if "ask" in keys:
        prepare, switch = PREPARE.summary, f"Stop {stopped}, and build the new data beside the old."
    resume = "Let clients in, and start the control plane." if "start-api" in keys else "Let clients in."
    return (
        Phase("Prepare", prepare),
        Phase("Switch", switch, "bar"),
        Phase("Verify", "Start the first member, and verify it.", "start"),
        Phase("Resume", resume, "admit"),
        Phase("Join", "Let the other members join one by one, and compare them.", "equip:* check:*"),
    )


def declare_undelete_phases(keys: Sequence[str]) -> Sequence[Phase]:
    if "fence" in keys:
        return (
            Phase("Write", "Put up an admission fence, and write the former records."),
            Phase("Verify", "Lift the fence, and compare with the former state.", "lift"),
        )
    if "pause" in keys:
        return (
            Phase("Write", "Stop the controller managers, and write the former records."),
            Phase("Resume", "Start them again, and compare with the former state.", "resume"),
        )
    return (
        Phase("Prepare", "Wait until the deletion has ended."),
        Phase("Create", "Create the missing objects.", "create"),
        Phase("Write", "Write the former values.", "write"),
        Phase("Verify", "Compare with the former state.", "compare"),
    )


def declare_maintenance_phases(keys: Sequence[str]) -> Sequence[Phase]:
    shrink = Phase("Shrink", "Free unused space, on one member after another.", "compact defrag:* disarm")
    if "claim" in keys:
        return PREPARE_ROLLING, shrink, VERIFY_ROLLING
    # A cluster without SSH has no nodes to claim.
    return Phase("Prepare", "Take a backup."), shrink, replace(VERIFY_ROLLING, summary="Compare the members.")
