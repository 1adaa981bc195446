"""Compare a new snapshot with the last recorded state, if Quorate has not watched the cluster in between.

Machines that were rolled back meanwhile may have passed the old revision again, and etcd may have compacted the
history that would show it. Only the records that are left then tell the two histories apart.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from activities.continuous.change_log import open_change_log
from activities.continuous.fold_proof import index_backup
from activities.engine.services import Services
from activities.streams.compression import decompress_zstd
from activities.streams.encryption import decrypt_stream
from activities.streams.snapshot_reader import read_snapshot
from quorate.backup.catalogue import Manifest, Setback
from quorate.backup.request import BackupRequest
from quorate.continuous.fold_index import KeyIndex
from quorate.continuous.fold_proof import LiveRecords, collect_live_records, is_continuation
from quorate.errors import Corrupt, Missing
from quorate.inventory.stores import Store
from quorate.remote.command import Ticket

CONTINUITY_CHECK = "continuity"  # in `unchecked` of a manifest, if the two could not be compared


@dataclass(frozen=True)
class ContinuityCheck:
    services: Services
    request: BackupRequest
    ticket: Ticket

    def find_setback(self, key: str, reference: Manifest, store: Store, chain: str) -> Setback | None:
        """Return the recorded state if the snapshot at `key` cannot have come from it.

        That state is the reference, which lies in `store`, together with what a `chain` of the log has after it.
        """
        recorded = self._read_recorded_state(reference, store, chain)
        request, services = self.request, self.services
        stored = services.stores.at(request.store, self.ticket).get(key)
        clear = decrypt_stream(services.cipher, stored, request.recipients, request.identities, key)
        present = collect_live_records(self._index(decompress_zstd(clear, key)))
        return None if is_continuation(recorded, present) else Setback(reference.cluster_id, recorded.revision)

    def _read_recorded_state(self, reference: Manifest, store: Store, chain: str) -> LiveRecords:
        identities = self.request.identities
        log = open_change_log(self.services, store, self.request.cluster, identities, self.ticket)
        read_reference = partial(read_snapshot, log.store, self.services.cipher, reference, identities)
        segments = next((each.cover for each in log.read_index().chains if each.id == chain), ()) if chain else ()
        if segments and (last := segments[-1].last) > reference.revision:
            index = self._index(read_reference())
            with suppress(Corrupt, Missing):  # then the backup alone is compared
                index.apply_log(lambda: log.read_transactions(chain, after=reference.revision, until=last), last)
                return collect_live_records(index)
        return collect_live_records(self._index(read_reference()))

    def _index(self, snapshot: Iterator[bytes]) -> KeyIndex:
        return index_backup(snapshot, self.services.fold_directory, self.services.tick)
