"""Write, verify and compare the sealed reports of operations."""

import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from pathlib import Path

from activities.durable_files import replace_file
from activities.path_checks import is_regular_file, path_exists
from activities.user_files import read_user_file
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, Corrupt, QuorateError
from quorate.common.ssh_signatures import format_fingerprint, parse_public_key
from quorate.report.builder import build_report
from quorate.report.document import Report
from quorate.report.seal import SealedReport, open_sealed_report, seal_report
from quorate.report.trends import OperationTrend, build_trends
from quorate.runbooks.table import get_abilities
from worker.runtime.namespace_ownership import SIGNING_KEY_FILE
from worker.runtime.wiring import Wiring, build_signatures
from worker.service.records.record_lookup import LATEST_OPERATION, describe_damage, find_record
from worker.service.records.report_input import collect_report_input, list_trend_rows
from worker.state.daemon_notes import read_removed_counts
lazy from worker.runtime.operations_client import get_version


@dataclass(frozen=True, slots=True)
class ClusterTrends:
    """The operations of a cluster over time."""

    cluster: str
    directory: Path  # of the records
    trends: tuple[OperationTrend, ...]  # one for each kind of operation
    expired_backups: int  # their records are removed, so they are not counted


def build_sealed_report(
    wiring: Wiring, operation: str, form: str, actor: str, *, peers: Collection[str] = (), back_path: str = ""
) -> tuple[Report, str]:
    """Return the report of an operation, and its sealed text. The default is the last operation that ended."""
    record = find_record(wiring, operation or LATEST_OPERATION)
    if damage := describe_damage(record):
        raise Corrupt(f"{damage}; no report was made", next=advise("audit show", record.operation))
    report_input = collect_report_input(wiring, record, peers)
    report = build_report(report_input, round(time.time(), 3), actor, get_version())
    report = replace(report, sealed_by=format_fingerprint(wiring.signing_key.public_key))
    return report, seal_report(report, form, wiring.signing_key, back_path)


def require_new_report_file(file: Path) -> None:
    if path_exists(file):
        raise BadInput(f"{file} already exists; a report is written to a new file")


def write_report_file(file: Path, text: str) -> None:
    """Write the whole report, or no file of this name."""
    try:
        replace_file(file, text.encode())
    except OSError as error:
        raise BadInput(f"{file} cannot be written: {error.strerror}") from error


def open_report_file(file: Path) -> SealedReport:
    """Read a report in any format. Corrupt if it has changed since it was sealed."""
    try:
        data = read_user_file(file)
    except OSError as error:
        raise BadInput(f"{file}: {error.strerror}") from error
    return open_sealed_report(data, build_signatures())


def verify_report_key(file: Path, sealed: SealedReport, key: str, open_wiring: Callable[[], Wiring]) -> str:
    """Say why the key of the seal is trusted: `given`, `own`, `trust`, or "" if it is not.

    If a `key` is given, the seal must have that one, else Corrupt. Only without it is the inventory read.
    """
    if not key:
        return find_key_owner(open_wiring, sealed.key)
    if (expected := read_fingerprint(key)) != (actual := format_fingerprint(sealed.key)):
        raise Corrupt(
            f"{file} is unchanged, but was sealed by {actual}, not by the given key ({expected})",
            next=Advice("ssh-keygen -lf KEYFILE", comment=f"the key that sealed it: {sealed.key}"),
        )
    return "given"


def read_fingerprint(key: str) -> str:
    """Return the fingerprint of a public key, a key file or a fingerprint."""
    if key.startswith("SHA256:"):
        return key
    try:
        path = Path(key)
        return format_fingerprint(parse_public_key(read_user_file(path).decode() if is_regular_file(path) else key))
    except (ValueError, OSError) as error:
        cause = error.strerror if isinstance(error, OSError) else error  # not the value: it may be a private key
        raise BadInput(f"--key is no public key, file of one, or fingerprint: {cause}") from error


def find_key_owner(open_wiring: Callable[[], Wiring], key: str) -> str:
    """Return `own` for this installation's key, `trust` for one in the inventory, else ""."""
    try:
        wiring = open_wiring()
        if is_regular_file(wiring.settings.state / SIGNING_KEY_FILE) and wiring.signing_key.public_key == key:
            return "own"
    except QuorateError:
        return ""
    return "trust" if any(key in each.trust for each in wiring.settings.inventory.clusters.values()) else ""


def read_cluster_trends(wiring: Wiring, cluster: str) -> ClusterTrends:
    settings = wiring.settings
    settings.get_cluster(cluster)
    trends = tuple(build_trends(list_trend_rows(wiring, cluster)))
    counts = read_removed_counts(settings.state).items()
    expired = sum(
        count for (owner, kind, _), count in counts if owner == cluster and get_abilities(kind).stores_backup
    )
    return ClusterTrends(cluster, settings.operations, trends, expired)
