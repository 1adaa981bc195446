"""Pack the sealed reports of many operations into one ZIP file, within limits of count, size and time."""

import io
import threading
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from zipfile import ZIP_DEFLATED, ZipFile

from activities.cluster.queries import try_asking
from quorate.backup.catalogue import BackupIndex
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput, Busy, NoAnswer, QuorateError, Refusal, Unreachable
from quorate.common.ssh_signatures import format_fingerprint
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore
from quorate.runbooks.table import get_operation_kind
from worker.inventory_file import Settings
from worker.runtime.store_wiring import CLI_CHAIN
from worker.runtime.wiring import Wiring
from worker.service.records.operation_history import FinishedOperation
from worker.service.records.reports import build_sealed_report

ARCHIVE_REPORTS_MAX = 500
ARCHIVE_BYTES_MAX = 32 << 20
ARCHIVE_TIMEOUT_S = 45.0
NARROWING_HINT = "choose a shorter period, one cluster or one kind"
ARCHIVE_README = """\
This archive has the sealed reports of {count} of the {selected} selected operations.

To check that a report is unchanged, run:

    quorate report verify FILE --key signing.pub

The key has the fingerprint {fingerprint}.
Compare it with a fingerprint that you have received in another way.

"""
archive_lock = threading.Lock()


class ArchiveWiring(Wiring):
    """Lists a store once for successive reports of one cluster, also if that fails."""

    last_listing: tuple[str, BackupIndex | NoAnswer] | None = None

    def read_backup_index(self, store: ObjectStore, settings: Store, cluster: str) -> BackupIndex:
        if self.last_listing is None or self.last_listing[0] != cluster:
            self.last_listing = cluster, try_asking(super().read_backup_index, store, settings, cluster)
        if isinstance(index := self.last_listing[1], NoAnswer):
            raise Unreachable(index.reason)
        return index


def build_report_archive(
    settings: Settings, records: Mapping[str, FinishedOperation], operations: Sequence[str], actor: str
) -> bytes:
    """Build one archive at a time. Beyond a limit there is an error, so that nobody takes a part for the whole."""
    if not operations:
        raise BadInput("no recorded operation matches, so there is no report to download")
    if len(operations) > ARCHIVE_REPORTS_MAX:
        raise BadInput(
            f"{len(operations)} operations match, and an archive has at most {ARCHIVE_REPORTS_MAX}: {NARROWING_HINT}"
        )
    if not archive_lock.acquire(blocking=False):
        raise Busy("another archive of reports is being built; try again in a minute")
    try:
        # A command's wiring gives up on a store that hangs. The report then says that the store was not read.
        return pack_reports(ArchiveWiring(settings, chain=CLI_CHAIN), records, operations, actor)
    finally:
        archive_lock.release()


def pack_reports(
    wiring: Wiring, records: Mapping[str, FinishedOperation], operations: Sequence[str], actor: str
) -> bytes:
    deadline, buffer = time.monotonic() + ARCHIVE_TIMEOUT_S, io.BytesIO()
    peers, lines, missing = defaultdict[tuple[str, str], list[str]](list), list[str](), list[str]()
    for name, each in records.items():
        peers[each.cluster, get_operation_kind(name)].append(name)
    with ZipFile(buffer, "w", ZIP_DEFLATED) as archive:
        for name in sorted(operations, key=lambda name: records[name].cluster):
            if time.monotonic() > deadline or buffer.tell() > ARCHIVE_BYTES_MAX:
                raise Refusal(
                    f"only {len(lines)} of {len(operations)} reports fit into {ARCHIVE_TIMEOUT_S:.0f} s and "
                    f"{ARCHIVE_BYTES_MAX >> 20} MiB: {NARROWING_HINT}"
                )
            own_peers = peers[records[name].cluster, get_operation_kind(name)]
            try:
                report, text = build_sealed_report(wiring, name, "html", actor, peers=own_peers)
            except (QuorateError, OSError) as error:
                missing.append(f"MISSING {name}: {error}")
            else:
                archive.writestr(f"{name}.html", text)
                lines.append(f"{name}.html  {report.title}: {report.verdict.judgement}")
        key = wiring.signing_key.public_key
        readme = ARCHIVE_README.format(
            count=len(lines), selected=len(operations), fingerprint=format_fingerprint(key)
        )
        archive.writestr("signing.pub", f"{key}\n")
        archive.writestr("README.txt", readme + "".join(f"{show_on_one_line(each)}\n" for each in (*missing, *lines)))
    return buffer.getvalue()
