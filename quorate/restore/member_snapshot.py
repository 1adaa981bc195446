"""The snapshot that a restore takes from one member."""

from quorate.backup.request import BackupRequest
from quorate.backup_runbooks.backup import BackupSource, BackupStepInput
from quorate.engine.step_input import ClusterStepInput
from quorate.etcd.members import EtcdStatus, EtcdTarget


def build_member_backup_input(task: ClusterStepInput, target: EtcdTarget, seen: EtcdStatus) -> BackupStepInput:
    """Build a backup of that member. A finding says that no other member confirmed its data."""
    assert task.store, "only a plan with a source has this step"
    assert task.source
    name = task.source.member
    return BackupStepInput(
        request=BackupRequest(
            task.operation,
            task.cluster,
            (target,),
            task.store,
            task.actor,
            recipients=task.snapshot.recipients,
            identities=task.snapshot.identities,
        ),
        step=task.step,
        turn=task.turn,
        choice=BackupSource(
            target=target,
            member_id=seen.member_id,
            version=seen.version,
            cluster_id=seen.cluster_id,
            revision=seen.revision,
            members=seen.members,
            findings=(f"taken from {name} alone by {task.operation}",),
            alone=True,
            auth=bool(target.user),
        ),
    )
