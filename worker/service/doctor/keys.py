"""Warn of keys that others can read, and of backups whose signer is not in `trust`."""

from collections.abc import Iterator
from pathlib import Path

from quorate.backup.untrusted_backups import list_untrusted_backups
from quorate.cluster.state import ClusterState
from quorate.inventory.models import Cluster
from worker.key_checks import advise_chmod, describe_readable_key
from worker.service.doctor.check import DoctorCheck, build_warning


def check_key_files(name: str, cluster: Cluster) -> Iterator[DoctorCheck]:
    paths = (Path(each.removeprefix("file:")) for each in cluster.backup.identities if each.startswith("file:"))
    for path in paths:
        if message := describe_readable_key(path):
            yield build_warning("key-file", name, message, advise_chmod(path))


def check_other_signers(name: str, cluster: Cluster, survey: ClusterState) -> Iterator[DoctorCheck]:
    """Warn of an untrusted backup that is newer than all that count. An older one is a note.

    The line for `trust` is not among the lines to add, because a forger may own that key.
    """
    newer = survey.list_passed_over(None)
    for each in list_untrusted_backups(survey.manifests, survey.doubted):
        message = ". ".join(filter(None, (each.describe(survey.now), each.format_trust_advice(cluster.trust))))
        if each in newer:
            yield build_warning("trust", name, f"the newer backup {message}")
        elif each.signer_key:
            yield DoctorCheck("trust", name, ok=True, evidence=f"the older backup {message}", is_note=True)
