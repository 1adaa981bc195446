"""The small signed records beside the segments of a chain: its beginning, base and end, a quarantine, a proof."""

import re
from datetime import datetime
from typing import Annotated, Literal

from pydantic import Field, ValidationError

from quorate.backup.catalogue import HexId, NonNegativeCount, StoredModel
from quorate.backup.signers import TrustedSigners
from quorate.common.errors import Corrupt
from quorate.common.times import format_compact_time
from quorate.continuous.segment import CHAIN_PATTERN, LOG_FOLDER, ChainId, SegmentName, format_log_prefix

RecordKind = Literal["begin", "base", "end", "quarantine", "proof"]
RECORD_NAMESPACE = "quorate-log-record"
RECORD_KEY = re.compile(
    rf"{LOG_FOLDER}(?P<cluster>[^/]+)/(?P<chain>{CHAIN_PATTERN})/"
    r"(?P<kind>begin|base|end|quarantine|proof)-(?P<first>[0-9]{1,19})-(?P<last>[0-9]{1,19})\.json"
)


class LogRecord(StoredModel):
    """One fact about a chain, written at the time `at`.

    `begin`: the chain has the changes after the revision `first`, which is that of `backup` if it names one.
    `base`: a restore has given the revision `last` the data of the revision `first`. That is `backup`, with the
    changes of `source_chain` if it names one.
    `end`: it was not continued after the revision `last`. `quarantine`: no moment may use `first` to `last`.
    `proof`: the changes `first` to `last` lead from one full backup to the records of the next. With `backup`,
    it only says that this backup has the chain's revision `last`, which no later jump of the clock can put in doubt.
    """

    format: Literal["quorate/log-record/v1"] = "quorate/log-record/v1"
    kind: RecordKind
    cluster: str
    cluster_id: HexId
    chain: ChainId
    first: NonNegativeCount
    last: NonNegativeCount
    at: Annotated[float, Field(ge=0, le=1e11)]
    reason: str = ""
    backup: str = ""
    source_chain: str = Field(default="", exclude_if=lambda value: not value)  # 0.3.0 refuses the field

    @property
    def key(self) -> str:
        return f"{format_log_prefix(self.cluster)}{self.chain}/{self.kind}-{self.first}-{self.last}.json"


class InferredBeginning(LogRecord):
    """Stands for the record `begin` after the store has lost it. A rule by age removes that one first."""


def infer_beginning(oldest: SegmentName) -> InferredBeginning:
    """Infer the beginning of a chain from its oldest segment, whose signature covers the id of the chain."""
    return InferredBeginning(
        kind="begin",
        cluster=oldest.cluster,
        cluster_id=get_chain_cluster_id(oldest.chain),
        chain=oldest.chain,
        first=oldest.first - 1,
        last=oldest.first - 1,
        at=datetime.fromisoformat(oldest.chain.split("-")[1]).timestamp(),
    )


def format_chain_id(number: int, now: float, cluster_id: str) -> str:
    """Format the id of a chain. The number orders the chains of a cluster, because a clock may be wrong."""
    return f"{number:06d}-{format_compact_time(now)}-{cluster_id}"


def get_chain_number(chain: str) -> int:
    return int(chain.partition("-")[0])


def get_chain_cluster_id(chain: str) -> str:
    return chain.rpartition("-")[2]


def check_log_signature(document: bytes, namespace: str, signers: TrustedSigners, what: str) -> None:
    """Raise Corrupt unless a trusted key has signed the first line."""
    if problem := signers.find_document_problem(what, document, namespace):
        raise Corrupt(problem)


def parse_log_record(document: bytes, key: str, signers: TrustedSigners) -> LogRecord:
    """Parse a record; Corrupt unless it is trusted and lies at its own key."""
    check_log_signature(document, RECORD_NAMESPACE, signers, key)
    try:
        record = LogRecord.model_validate_json(document.partition(b"\n")[0])
    except ValidationError as error:
        raise Corrupt(f"{key} is damaged, or a newer version of Quorate wrote it") from error
    if record.key != key:
        raise Corrupt(f"{key} is a misplaced copy of {record.key}")
    return record


def build_unread_quarantine(key: str, problem: str) -> LogRecord | None:
    """Build a quarantine from its name alone. Like that of a backup, it counts even if its content is damaged."""
    found = RECORD_KEY.fullmatch(key)
    if not found or found["kind"] != "quarantine":
        return None
    return LogRecord(
        kind="quarantine",
        cluster=found["cluster"],
        cluster_id=get_chain_cluster_id(found["chain"]),
        chain=found["chain"],
        first=int(found["first"]),
        last=int(found["last"]),
        at=0.0,
        reason=f"the reason is unknown, because {problem}",
    )
