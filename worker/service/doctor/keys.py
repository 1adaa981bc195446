"""Warn of keys that others can read, and of backups whose signer is not in `trust`."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from quorate.backup.untrusted_backups import list_untrusted_backups
from quorate.cluster.state import ClusterState
from quorate.inventory.models import Cluster
from worker.key_checks import describe_readable_key, format_chmod_command
from worker.service.doctor.check import DoctorCheck, build_warning


def check_key_files(name: str, cluster: Cluster) -> Iterator[DoctorCheck]:
    paths = (Path(each.removeprefix("file:")) for each in cluster.backup.identities if each.startswith("file:"))
    for path in paths:
        if message := describe_readable_key(path):
            yield replace(build_warning("key-file", name, message), next=format_chmod_command(path))


def check_other_signers(name: str, cluster: Cluster, seen: ClusterState) -> Iterator[DoctorCheck]:
    """Warn of an untrusted backup that is newer than all that count. An older one is a note.

    The line for `trust` is not among the lines to add, because a forger may own that key.
    """
    newer = seen.list_passed_over(None)
    for each in list_untrusted_backups(seen.manifests, seen.doubted):
        message = ". ".join(filter(None, (each.describe(seen.now), each.format_trust_advice(cluster.trust))))
        if each in newer:
            yield build_warning("trust", name, f"the newer backup {message}")
        elif each.signer_key:
            yield DoctorCheck("trust", name, ok=True, said=f"the older backup {message}", note=True)
