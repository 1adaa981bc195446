"""The table of runbooks: one row for each. Every other list of runbooks follows from it.

Every command reads this file, so it imports no planner. `quorate/runbooks/row.py` explains the fields.
"""

from collections.abc import Callable
from dataclasses import replace

from quorate.runbooks.phases import (
    CHANGE_MEMBERS,
    PREPARE,
    PREPARE_ROLLING,
    VERIFY_ROLLING,
    declare_maintenance_phases,
    declare_restore_phases,
    declare_undelete_phases,
)
from quorate.runbooks.row import (
    FAILED_ENDING,
    FULL_OUTCOME,
    INCOMPLETE,
    NAME_ARGUMENT,
    PLANNED_ENDINGS,
    SCOPE_FLAGS,
    SOURCE_FLAGS,
    Abilities,
    Access,
    DrillVerdict,
    Ending,
    Judgement,
    Lock,
    Outcome,
    Phase,
    Runbook,
    RunbookResult,
    Survey,
    list_planned_endings,
)

SERVER_DISTRIBUTIONS = ("k3s", "rke2", "k0s")

# Trends and messages list runbooks in the order of these rows.
RUNBOOKS = (
    Runbook(
        name="drill",
        procedure="quorate.drill.runbook:PROCEDURE",
        title="Drill",
        cancel_effect="all faults are removed, then the drill ends as stopped",
        endings=(
            Ending(DrillVerdict.PASSED, 0, Judgement.PASSED, "The drill proved what it was meant to prove."),
            Ending(
                DrillVerdict.FINDINGS,
                3,
                Judgement.FINDINGS,
                "The drill proved what it was meant to prove, and has findings to look at.",
            ),
            Ending(DrillVerdict.FAILED, 10, Judgement.FAILED, "The drill did not prove what it was meant to prove."),
            Ending(DrillVerdict.STOPPED, 9, Judgement.STOPPED, "A stop condition or a person ended the drill early."),
        ),
        fields=("cluster", "scenario", "clock", "checks", "operations", "findings", "duration_s"),
        lock=Lock.DRILL,
        runs_scenario=True,
    ),
    Runbook(
        name="restore",
        procedure="quorate.restore.runbook:PROCEDURE",
        options="RestoreOptions",
        survey=Survey.SOURCES,
        title="Restore",
        headline="Restore {cluster} on {members}",
        noun="a restore",
        scope="a restore of the cluster itself: an incident, or a rehearsal on it",
        phases=declare_restore_phases,
        endings=list_planned_endings(
            Outcome.RESTORED,
            "The cluster is restored. Quorate checked the ids and the keys of every member, and wrote through each.",
        ),
        fields=("snapshot", "revision", "served_revision", "outage_s", "api_outage_s", "duration_s", "steps"),
        console_flags=(*SOURCE_FLAGS, "--store", "--without", "--powered-off"),
        distributions=SERVER_DISTRIBUTIONS,
        takes_backup=True,
        restores_cluster=True,
        adds_members=True,
    ),
    Runbook(
        name="undelete",
        procedure="quorate.undelete.runbook:PROCEDURE",
        options="UndeleteOptions",
        survey=Survey.DELETED_DATA,
        title="Recovery of deleted objects",
        headline="Undelete in {cluster}: {scope}",
        question="Bring these back in",
        phases=declare_undelete_phases,
        endings=(
            Ending(
                "undeleted", 0, Judgement.PASSED, "The comparison shows that it is back. Nothing was overwritten."
            ),
            Ending(
                INCOMPLETE,
                3,
                Judgement.FINDINGS,
                "Something is not back as it was. The findings name it.",
            ),
            Ending(Outcome.REFUSED, 4, Judgement.NOTHING, "It was refused before anything was changed."),
            Ending(Outcome.UNDONE, 9, Judgement.NOTHING, "It stopped, and the deleted objects are still missing."),
            Ending(Outcome.HELD, 10, Judgement.FAILED, "It stopped halfway. The same command creates the rest."),
        ),
        fields=(
            "snapshot",
            "revision",
            "namespace",
            "created",
            "bound",
            "existing",
            "replaced",
            "lost",
            "failed",
            "left_out",
            "keys",
            "duration_s",
            "steps",
        ),
        console_flags=(*SCOPE_FLAGS, "--store", "--deletion", "--exact", "--on-member"),
        needed_flag="--deletion",
        access=Access.ANY_MEMBER,
        distributions=SERVER_DISTRIBUTIONS,
        serves=True,
        restores_deleted=True,
    ),
    Runbook(
        name="revert",
        procedure="quorate.undelete.revert:PROCEDURE",
        options="RevertOptions",
        survey=Survey.NOTHING,
        title="Return to former versions",
        headline="Revert changes in {cluster}",
        question="Revert these in",
        phases=(Phase("Write", "Write the former versions."),),
        endings=(
            Ending("reverted", 0, Judgement.PASSED, "The former versions are written."),
            Ending(INCOMPLETE, 3, Judgement.FINDINGS, "Something is not reverted. The findings name it."),
            Ending(Outcome.REFUSED, 4, Judgement.NOTHING, "It was refused before anything was changed."),
            Ending(Outcome.UNDONE, 9, Judgement.NOTHING, "It stopped before it wrote anything."),
            Ending(Outcome.HELD, 10, Judgement.FAILED, "It stopped halfway. The audit trail names what was written."),
        ),
        fields=("items", "left_alone", "kept", "duration_s", "steps"),
        console_flags=(*SCOPE_FLAGS, "--store", "--revision", NAME_ARGUMENT),
        needed_flag="--revision",
        access=Access.ANY_MEMBER,
        distributions=SERVER_DISTRIBUTIONS,
        serves=True,
        restores_versions=True,
    ),
    Runbook(
        name="replace-member",
        procedure="quorate.restore.replace_member:PROCEDURE",
        options="ReplacementOptions",
        survey=Survey.SERVERS,
        early_gates="quorate.diagnosis.way_out:list_replacement_gates",
        title="Member replacement",
        headline="Replace the member {replaced} of {cluster}",
        question="Replace a member of",
        noun="the replacement",
        phases=(
            Phase("Prepare", "Check the node, and stop the member."),
            Phase("Rejoin", "Remove the member, and let it join without its data.", "remove add join swap"),
            Phase("Verify", "Compare the members, and release the nodes.", "verify"),
        ),
        endings=list_planned_endings(
            "replaced",
            "The member votes again and has the same data as the others. Any previous data is kept beside it.",
        ),
        fields=("member", "duration_s", "steps"),
        console_flags=(NAME_ARGUMENT,),
        distributions=SERVER_DISTRIBUTIONS,
        serves=True,
        replaces_member=True,
        adds_members=True,
    ),
    Runbook(
        name="start-member",
        procedure="quorate.rolling.start_member:PROCEDURE",
        options="MemberOptions",
        title="Start of a member",
        headline="Start {stepped} of {cluster}",
        question="Start a member of",
        phases=(PREPARE, Phase("Start", "Start etcd, and wait until the member votes.", "start start:*")),
        endings=list_planned_endings("started", "The member votes and serves reads again."),
        fields=("member", "duration_s", "steps"),
        console_flags=(NAME_ARGUMENT,),
        serves=True,
        is_rolling=True,
        takes_backup=True,
    ),
    Runbook(
        name="lay",
        procedure="quorate.restore.lay:PROCEDURE",
        options="LayOptions",
        survey=Survey.BUNDLE,
        title="Restore of lost files",
        headline="Restore the lost files of {members} in {cluster}",
        question="Restore the lost files on a node of",
        phases=(
            Phase("Restore", "Restore the missing files."),
            Phase("Finish", "Start what needs them, and release the node.", "start start-api ready settle"),
        ),
        endings=list_planned_endings(
            "laid", "The missing files of the node were restored from the bundle. Existing files were not changed."
        ),
        fields=("snapshot", "member", "duration_s", "steps"),
        console_flags=("--node",),
        is_for_outage=True,
        restores_files=True,
    ),
    Runbook(
        name="scale",
        procedure="quorate.rolling.scale:PROCEDURE",
        options="MembershipOptions",
        survey=Survey.NEW_NODES,
        early_gates="quorate.diagnosis.way_out:list_membership_gates",
        title="Scaling",
        headline="Scale {cluster}",
        phases=CHANGE_MEMBERS,
        endings=list_planned_endings("scaled", "The cluster has the planned members."),
        fields=("duration_s", "findings", "steps"),
        console_flags=("--remove",),
        serves=True,
        changes_members=True,
        is_rolling=True,
        takes_backup=True,
        waits_for_look=True,
        adds_members=True,
    ),
    Runbook(
        name="migrate",
        procedure="quorate.rolling.migrate:PROCEDURE",
        options="MembershipOptions",
        survey=Survey.NEW_NODES,
        early_gates="quorate.diagnosis.way_out:list_migration_gates",
        title="Migration",
        headline="Migrate {cluster}",
        phases=CHANGE_MEMBERS,
        endings=list_planned_endings("migrated", "The cluster runs on the new nodes. The old ones keep their data."),
        fields=("duration_s", "findings", "steps"),
        serves=True,
        changes_members=True,
        is_rolling=True,
        takes_backup=True,
        waits_for_look=True,
        adds_members=True,
        replaces_all_members=True,
    ),
    Runbook(
        name="update-member",
        procedure="quorate.rolling.update_member:PROCEDURE",
        options="MemberOptions",
        survey=Survey.ADDRESSES,
        title="Change of a member's address",
        headline="Change the address of a member of {cluster}",
        question="Change the address of a member of",
        phases=(
            PREPARE_ROLLING,
            Phase("Move", "Restart the member with both addresses, then with the new.", "lay:* listen:* update:*"),
            VERIFY_ROLLING,
        ),
        endings=list_planned_endings("updated", "The member serves at its new address, with its id and its data."),
        fields=("member", "duration_s", "findings", "steps"),
        serves=True,
        changes_members=True,
        is_rolling=True,
        takes_backup=True,
        waits_for_look=True,
    ),
    Runbook(
        name="freeze",
        procedure="quorate.restore.freeze:PROCEDURE",
        survey=Survey.FREEZE_NOTES,
        early_gates="quorate.diagnosis.way_out:list_freeze_gates",
        title="Freeze",
        headline="Freeze {cluster} on {members}",
        phases=(PREPARE, Phase("Stop", "Stop etcd and the control plane until `quorate thaw`.", "bar")),
        endings=list_planned_endings(
            "frozen",
            "etcd and the control plane are stopped, and stay so after a reboot until `quorate thaw` starts them.",
        ),
        fields=("duration_s", "steps"),
        console_flags=(),
        distributions=SERVER_DISTRIBUTIONS,
        is_for_outage=True,
        stops_cluster=True,
    ),
    Runbook(
        name="thaw",
        procedure="quorate.restore.thaw:PROCEDURE",
        survey=Survey.FREEZE_NOTES,
        title="Thaw",
        headline="Thaw {cluster} on {members}",
        phases=(PREPARE, Phase("Start", "Start what was kept stopped.", "start start-api controllers-*")),
        endings=list_planned_endings("thawed", "The processes that ran before the freeze run again."),
        fields=("duration_s", "steps"),
        console_flags=(),
        distributions=SERVER_DISTRIBUTIONS,
        is_for_outage=True,
        starts_cluster=True,
    ),
    Runbook(
        name="tidy",
        procedure="quorate.restore.tidy:PROCEDURE",
        options="TidyOptions",
        survey=Survey.LEFTOVERS,
        title="Removal of kept data",
        headline="Remove kept data of {cluster}",
        phases=(PREPARE, Phase("Remove", "Remove the old data directories.", "tidy")),
        endings=list_planned_endings("tidied", "The data named in the plan was removed."),
        fields=("duration_s", "steps"),
        distributions=SERVER_DISTRIBUTIONS,
        lets_schedules_run=True,
    ),
    Runbook(
        name="maintain",
        procedure="quorate.rolling.maintain:PROCEDURE",
        survey=Survey.HASHES,
        early_gates="quorate.diagnosis.way_out:list_space_gates",
        title="Maintenance",
        headline="Maintain {cluster} on {members}",
        phases=declare_maintenance_phases,
        endings=(
            Ending("maintained", 0, Judgement.PASSED, "The maintenance is done, and the members serve."),
            Ending(
                FULL_OUTCOME,
                3,
                Judgement.FINDINGS,
                "The data itself fills the quota, so etcd still refuses writes. Delete objects, or raise the quota.",
            ),
            *PLANNED_ENDINGS,
        ),
        fields=("duration_s", "findings", "steps"),
        console_flags=(),
        access=Access.EACH_MEMBER,
        distributions=SERVER_DISTRIBUTIONS,
        serves=True,
        is_rolling=True,
        takes_backup=True,
        frees_space=True,
    ),
    Runbook(
        name="set-flags",
        procedure="quorate.rolling.set_flags:PROCEDURE",
        options="FlagOptions",
        survey=Survey.FLAGS,
        early_gates="quorate.diagnosis.way_out:list_flag_gates",
        title="Change of the flags",
        headline="Change the flags of {cluster} on {members}",
        question="Change the flags of",
        phases=(
            PREPARE_ROLLING,
            Phase("Switch", "Change the flags, on one member after another.", "restart:* disarm record"),
            VERIFY_ROLLING,
        ),
        endings=list_planned_endings(
            "configured", "Every member runs with the new values, and all hold the same data."
        ),
        fields=("duration_s", "findings", "steps"),
        distributions=("k3s",),
        serves=True,
        is_rolling=True,
        takes_backup=True,
        waits_for_look=True,
    ),
    Runbook(
        name="upgrade",
        procedure="quorate.rolling.upgrade:PROCEDURE",
        options="UpgradeOptions",
        survey=Survey.PROGRAMS,
        title="Upgrade",
        headline="Change the version of {cluster} on {members}",
        question="Change the version of",
        phases=(
            PREPARE_ROLLING,
            Phase("Switch", "Change the version, on one member after another.", "downgrade cancel restart:*"),
            replace(VERIFY_ROLLING, openers="version verify"),
        ),
        endings=list_planned_endings(
            "upgraded", "Every member runs the requested version, and all hold the same data."
        ),
        fields=("duration_s", "findings", "steps"),
        serves=True,
        is_rolling=True,
        takes_backup=True,
        waits_for_look=True,
    ),
    Runbook(
        name="rotate-certificates",
        procedure="quorate.rolling.rotate_certificates:PROCEDURE",
        options="CertificateOptions",
        survey=Survey.CERTIFICATES,
        early_gates="quorate.diagnosis.way_out:list_rotation_gates",
        title="Rotation of certificates",
        headline="Rotate the certificates of {cluster} on {members}",
        question="Rotate the certificates of",
        phases=(
            Phase("Prepare", "Create and sign the new certificates."),
            Phase("Install", "Install and check them, on one member after another.", "own lay lay:*"),
            Phase("Finish", "Check the cluster, and release the nodes.", "ready release"),
        ),
        endings=list_planned_endings("rotated", "The members have new certificates and keys."),
        fields=("duration_s", "findings", "steps"),
        console_flags=(),
        takes_backup=True,
        waits_for_look=True,
        renews_certificates=True,
    ),
    Runbook(
        name="rotate-authority",
        procedure="quorate.rolling.rotate_authority:PROCEDURE",
        options="CertificateOptions",
        survey=Survey.AUTHORITY,
        title="Rotation of the certificate authority",
        headline="Replace the certificate authority of {cluster} on {members}",
        question="Replace the certificate authority of",
        phases=(
            Phase("Prepare", "Create the new authority and its certificates."),
            Phase("Trust", "Restart each member, so that it trusts both authorities.", "own-trust trust:*"),
            Phase("Install", "Install the new certificates.", "own lay:*"),
            Phase("Distrust", "Restart each member, so that it trusts only the new one.", "distrust:*"),
            Phase("Verify", "Install the authority's key, and compare the members.", "keys verify"),
        ),
        endings=list_planned_endings(
            "rotated", "etcd trusts a new authority, and refuses certificates of the old one."
        ),
        fields=("duration_s", "findings", "steps"),
        serves=True,
        is_rolling=True,
        takes_backup=True,
        waits_for_look=True,
    ),
    Runbook(
        name="prove",
        procedure="quorate.drill.prove:PROCEDURE",
        title="Proof by a restore",
        noun="the test restore",
        scope="a backup restored in the sandbox, separate from the cluster, and removed again",
        cancel_effect="everything is removed from the sandbox",
        phases=(
            Phase("Restore", "Restore the backup in the sandbox."),
            Phase("Verify", "Start etcd on the data, and compare it.", "read"),
            Phase("Clean up", "Empty the sandbox, and record the result.", "remove"),
        ),
        endings=(
            Ending(
                "proved",
                0,
                Judgement.PASSED,
                "etcd was started from the backup in the sandbox, and its data equals the manifest.",
            ),
            Ending("degraded", 3, Judgement.FINDINGS, "The backup was restored, but has findings to look at."),
            Ending("unsound", 3, Judgement.FAILED, "The restored backup does not match its manifest."),
            FAILED_ENDING,
        ),
        fields=("snapshot", "newest", "restored_bytes", "duration_s"),
        lock=Lock.PROVE,
        proves_backup=True,
        is_routine=True,
    ),
    Runbook(
        name="backup",
        procedure="quorate.backup_runbooks.backup:PROCEDURE",
        title="Backup",
        scope="a backup, started by hand or by a schedule",
        phases=(
            Phase("Snapshot", "Store a snapshot, and read it back."),
            Phase("Publish", "Store the nodes' files and the manifest, and copy the backup.", "bundle publish"),
        ),
        endings=(
            Ending("verified", 0, Judgement.PASSED, "The backup was taken, stored, read back and compared."),
            Ending("degraded", 3, Judgement.FINDINGS, "The backup counts, but has findings to look at."),
            Ending(
                "suspect",
                3,
                Judgement.FAILED,
                "The backup is stored but does not count: the cluster had shrunk, or its data had gone back.",
            ),
            FAILED_ENDING,
        ),
        fields=("snapshot", "revision", "size_bytes", "sha256", "stored_bytes", "stored_sha256"),
        lock=Lock.BACKUP,
        cancellable=False,
        stores_backup=True,
        is_routine=True,
        is_frequent=True,
    ),
    Runbook(
        name="verify",
        procedure="quorate.backup_runbooks.verify:PROCEDURE",
        title="Verification of backups",
        noun="the verification of backups",
        endings=(
            Ending("sound", 0, Judgement.PASSED, "Every verified backup matches its manifest."),
            Ending("degraded", 3, Judgement.FINDINGS, "No damage was found, but something could not be checked."),
            Ending(
                "unsound",
                3,
                Judgement.FAILED,
                "A backup, or the change log, is not as it should be.",
            ),
            FAILED_ENDING,
        ),
        fields=("verified", "quarantined", "newest", "verified_bytes", "log_proved"),
        lock=Lock.VERIFY,
        cancellable=False,
        verifies_backups=True,
        is_routine=True,
        is_frequent=True,
        runs_for_each_store=True,
    ),
    Runbook(
        name="prune",
        procedure="quorate.backup_runbooks.prune:PROCEDURE",
        title="Retention run",
        noun="the removal of old backups",
        endings=(
            Ending("pruned", 0, Judgement.PASSED, "The backups that retention no longer keeps were removed."),
            Ending(
                "incomplete",
                3,
                Judgement.FINDINGS,
                "Some backups that retention no longer keeps could not be removed.",
            ),
            FAILED_ENDING,
        ),
        fields=("removed", "strays", "freed_bytes", "kept"),
        lock=Lock.PRUNE,
        cancellable=False,
        is_routine=True,
        is_frequent=True,
        runs_for_each_store=True,
    ),
)
RUNBOOK_BY_NAME = {each.name: each for each in RUNBOOKS}
NO_ABILITIES = Abilities()


def find_runbook(name: str) -> Runbook | None:
    """Return the runbook; None for other names, such as plain commands, schedules and runbooks of a later version."""
    return RUNBOOK_BY_NAME.get(name)


def get_runbook(name: str) -> Runbook:
    """Return the runbook. It has to exist: names from records and other versions go to `find_runbook`."""
    return RUNBOOK_BY_NAME[name]


def list_runbooks() -> tuple[Runbook, ...]:
    """List all runbooks by name."""
    return tuple(sorted(RUNBOOKS, key=lambda each: each.name))


def list_runbook_names(is_wanted: Callable[[Runbook], bool]) -> tuple[str, ...]:
    return tuple(each.name for each in RUNBOOKS if is_wanted(each))


def get_abilities(kind: str) -> Abilities:
    """Return what a kind of operation does. One that is no runbook counts as one that only changes nodes."""
    return RUNBOOK_BY_NAME.get(kind, NO_ABILITIES)


def get_lock(kind: str) -> Lock:
    return get_abilities(kind).lock


def moves_backups(kind: str) -> bool:
    return get_abilities(kind).moves_backups


def get_operation_kind(operation: str) -> str:
    """Return the first part of an operation's id: the name of a runbook, or of a command such as `import`."""
    return operation.rpartition("-")[0]


def get_operation_abilities(operation: str) -> Abilities:
    return get_abilities(get_operation_kind(operation))


def find_ending_runbook(kind: str) -> Runbook | None:
    """Return the runbook whose endings a kind of operation has. An import stores a backup and ends like one."""
    return find_runbook("backup" if kind == "import" else kind)


def get_result_runbook(result: RunbookResult) -> Runbook:
    runbook = find_ending_runbook(get_operation_kind(result.operation))
    assert runbook, f"{result.operation} is the operation of no runbook"
    return runbook


def get_exit_code(result: RunbookResult) -> int:
    return get_result_runbook(result).get_ending(result.outcome).exit_code


NODE_COMMANDS = frozenset(list_runbook_names(lambda each: each.changes_nodes))  # each is the command of its name
ROUTINE_KINDS = list_runbook_names(lambda each: each.is_routine)
FREQUENT_KINDS = list_runbook_names(lambda each: each.is_frequent)
