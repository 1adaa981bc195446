"""Write a change log into a store directly, without a cluster or a follower."""

import os
from collections.abc import Iterable
from itertools import islice

from activities.adapters.crypto.age import PyrageCipher
from activities.adapters.local.local_secrets import LocalSecrets
from activities.continuous.change_log import ChangeLog
from quorate.backup.catalogue import Manifest
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.segment import LogPosition
from quorate.ports import ObjectStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.signing import OWN_SIGNERS, SIGNING_KEY


def build_change_log(store: ObjectStore, cluster: str = "demo", key: AgeKeyFile | None = None) -> ChangeLog:
    """Build a log that is signed by the key of the tests, and encrypted if there is an age key."""
    return ChangeLog(
        store,
        cluster,
        PyrageCipher(LocalSecrets(os.environ)),
        OWN_SIGNERS,
        lambda: SIGNING_KEY,
        recipients=(key.recipient,) if key else (),
        identities=(key.reference,) if key else (),
    )


def write_log(
    log: ChangeLog, backup: Manifest, transactions: Iterable[Transaction], per_segment: int = 100
) -> LogPosition:
    """Begin a chain at a backup, and store the transactions after it."""
    position = log.begin_chain(
        cluster_id=backup.cluster_id, revision=backup.revision, now=backup.created_at.timestamp(), backup=backup.id
    )
    return append_log(log, position, transactions, per_segment)


def append_log(
    log: ChangeLog, position: LogPosition, transactions: Iterable[Transaction], per_segment: int = 100
) -> LogPosition:
    remaining = iter(transactions)
    while batch := list(islice(remaining, per_segment)):
        segment = log.encode_segment(position, batch)
        log.store_segment(segment)
        position = segment.position
    return position


def make_transactions(after: int, count: int, *, start: float, every_s: float = 1.0) -> list[Transaction]:
    """Make transactions that each create one key. The first one is written `every_s` after `start`."""
    return [
        Transaction(
            revision,
            (Change(b"/log/%d" % revision, b"value %d" % revision, revision, 1),),
            start + number * every_s - 0.01,
            start + number * every_s,
        )
        for number, revision in enumerate(range(after + 1, after + count + 1), 1)
    ]
