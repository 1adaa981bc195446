"""The phases of an operation: the few groups in which people read its steps.

They follow from the keys of the steps. No plan stores them, so no digest covers them.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase


@dataclass(frozen=True, slots=True)
class Phase:
    """Steps that follow each other and have one aim."""

    name: str
    summary: str
    openers: str = ""  # patterns of keys: the first step that matches one begins the phase
    keys: tuple[str, ...] = ()  # of its steps in one plan


PREPARE = Phase("Prepare", "Claim the nodes.")
PREPARE_ROLLING = Phase("Prepare", "Claim the nodes, and get ready for the change.")
VERIFY_ROLLING = Phase("Verify", "Compare the members, and release the nodes.", "verify")
CHANGE_MEMBERS = (
    PREPARE_ROLLING,
    Phase("Change", "Add and remove the members, one after another.", "add:* stop-api:* remove:* api:*"),
    VERIFY_ROLLING,
)
PHASES = {
    "backup": (
        Phase("Snapshot", "Store a snapshot, and read it back."),
        Phase("Publish", "Store the nodes' files and the manifest, and copy the backup.", "bundle publish"),
    ),
    "prove": (
        Phase("Restore", "Restore the backup in the sandbox."),
        Phase("Verify", "Start etcd on the data, and compare it.", "read"),
        Phase("Clean up", "Empty the sandbox, and record the result.", "remove"),
    ),
    "replace-member": (
        Phase("Prepare", "Check the node, and stop the member."),
        Phase("Rejoin", "Remove the member, and let it join without its data.", "remove add join swap"),
        Phase("Verify", "Compare the members, and release the nodes.", "verify"),
    ),
    "freeze": (PREPARE, Phase("Stop", "Stop etcd and the control plane until `quorate thaw`.", "bar")),
    "thaw": (PREPARE, Phase("Start", "Start what was kept stopped.", "start start-api controllers-*")),
    "tidy": (PREPARE, Phase("Remove", "Remove the old data directories.", "tidy")),
    "lay": (
        Phase("Restore", "Restore the missing files."),
        Phase("Finish", "Start what needs them, and release the node.", "start start-api ready settle"),
    ),
    "start-member": (PREPARE, Phase("Start", "Start etcd, and wait until the member votes.", "start start:*")),
    "maintain": (
        PREPARE_ROLLING,
        Phase("Shrink", "Free unused space, on one member after another.", "compact defrag:* disarm"),
        VERIFY_ROLLING,
    ),
    "rotate-certificates": (
        Phase("Prepare", "Create and sign the new certificates."),
        Phase("Install", "Install and check them, on one member after another.", "own lay lay:*"),
        Phase("Finish", "Check the cluster, and release the nodes.", "ready release"),
    ),
    "rotate-authority": (
        Phase("Prepare", "Create the new authority and its certificates."),
        Phase("Trust", "Restart each member, so that it trusts both authorities.", "own-trust trust:*"),
        Phase("Install", "Install the new certificates.", "own lay:*"),
        Phase("Distrust", "Restart each member, so that it trusts only the new one.", "distrust:*"),
        Phase("Verify", "Install the authority's key, and compare the members.", "keys verify"),
    ),
    "scale": CHANGE_MEMBERS,
    "migrate": CHANGE_MEMBERS,
    "update-member": (
        PREPARE_ROLLING,
        Phase("Move", "Restart the member with both addresses, then with the new.", "lay:* listen:* update:*"),
        VERIFY_ROLLING,
    ),
    "upgrade": (
        PREPARE_ROLLING,
        Phase("Switch", "Change the version, on one member after another.", "downgrade cancel restart:*"),
        replace(VERIFY_ROLLING, openers="version verify"),
    ),
    "set-flags": (
        PREPARE_ROLLING,
        Phase("Switch", "Change the flags, on one member after another.", "restart:* disarm record"),
        VERIFY_ROLLING,
    ),
    "revert": (Phase("Write", "Write the former versions."),),
}


def list_phases(runbook: str, keys: Sequence[str]) -> list[Phase]:
    """Group the steps. One that opens no later phase belongs to that of the step before it.

    The list is empty for a runbook without phases, whose steps are shown one by one.
    """
    declared = get_declared_phases(runbook, keys)
    if not declared:
        return []
    groups: list[list[str]] = [[] for _ in declared]
    place = 0
    for key in keys:
        place = next((later for later in range(place + 1, len(declared)) if opens_phase(key, declared[later])), place)
        groups[place].append(key)
    return [replace(phase, keys=tuple(group)) for phase, group in zip(declared, groups, strict=True) if group]


def opens_phase(key: str, phase: Phase) -> bool:
    return any(fnmatchcase(key, pattern) for pattern in phase.openers.split())


def get_declared_phases(runbook: str, keys: Sequence[str]) -> Sequence[Phase]:
    if runbook == "restore":
        return declare_restore_phases(keys)
    if runbook == "maintain" and keys and "claim" not in keys:  # of a cluster without SSH
        prepare, shrink, verify = PHASES[runbook]
        return replace(prepare, summary="Take a backup."), shrink, replace(verify, summary="Compare the members.")
    return declare_undelete_phases(keys) if runbook == "undelete" else PHASES.get(runbook, ())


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
