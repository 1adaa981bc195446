"""The requests and the bytes that one cluster causes in one store, for `init` and for the manual.

`tests/contracts/test_store_costs.py` counts each job on an S3 server, and prints any new counts.
"""

import math
from collections.abc import Iterable
from dataclasses import astuple, dataclass, replace

from quorate.common.quantities import format_size

HOURS = 30 * 24
PART_BYTES = 5 << 20
PAGE_ROWS, ROW_BYTES = 1000, 350  # of a listing
MERGE_SEGMENTS, MERGE_BATCH = 10, 250
QUIET_SEGMENTS, BUSY_SEGMENTS = 60, 5143  # in an hour: with heartbeats only, and with one segment in 0.7 s
EXAMPLE_BYTES = 100 << 20

# These follow from the retention that `init` writes.
KEPT_HOURS = 7 * 24
BACKUP_ROWS = 600  # 180 backups with their bundles, manifests and marks
VERIFICATIONS = 55  # in a month: each daily backup once, and each weekly one every 8 days


@dataclass(frozen=True, slots=True)
class JobCounts:
    """The requests of a job, without the parts of a large upload and the further pages of a long listing."""

    writes: int = 0  # PUT, and POST for an upload
    listings: int = 0
    reads: int = 0  # GET and HEAD
    deletions: int = 0  # DELETE, and POST for several objects
    uploads: int = 0  # of a whole backup
    downloads: int = 0
    backup_listings: int = 0  # those listings that have all backups
    log_listings: int = 0  # those that have the whole change log
    record_passes: int = 0  # how often it reads every record of the log; `reads` has none of these

    def add(self, other: JobCounts, times: int = 1) -> JobCounts:
        return JobCounts(*(own + times * more for own, more in zip(astuple(self), astuple(other), strict=True)))


BACKUP = "a backup"
PROOF = "a proof of the log"
VERIFICATION = "the verification of one backup"
PRUNE = "a prune that removes one backup"
IDLE_HOUR = "the daemon's polls in one hour"
SEGMENT = "a segment, and its part in the proof"
MERGE = f"a merge of {MERGE_SEGMENTS} segments"
MERGED_BATCH = f"each further {MERGE_BATCH} segments of a merge"

COUNTS_BY_JOB = {
    BACKUP: JobCounts(writes=4, listings=5, reads=1, uploads=1, downloads=1, backup_listings=1),
    PROOF: JobCounts(writes=3, listings=10, reads=2, downloads=1, backup_listings=3, log_listings=1, record_passes=1),
    VERIFICATION: JobCounts(writes=1, listings=1, reads=1, downloads=1),
    PRUNE: JobCounts(writes=3, listings=23, reads=3, deletions=3, backup_listings=4, log_listings=2, record_passes=2),
    IDLE_HOUR: JobCounts(listings=221, backup_listings=69, log_listings=2),
    SEGMENT: JobCounts(writes=1, reads=1),
    MERGE: JobCounts(writes=2, listings=4, reads=13, deletions=3, log_listings=1),
    MERGED_BATCH: JobCounts(listings=1, reads=250, deletions=1),
}


@dataclass(frozen=True, slots=True)
class MonthCosts:
    """The costs of 30 days. The bytes of the change log are not included, because they depend on the writes."""

    counts: JobCounts  # with all parts, pages and records
    uploaded_bytes: int
    downloaded_bytes: int
    listed_bytes: int

    @property
    def requests(self) -> int:
        return self.counts.writes + self.counts.listings + self.counts.reads + self.counts.deletions


def count_part_writes(stored_bytes: int) -> int:
    """Count the requests that an upload needs in addition to one."""
    return math.ceil(stored_bytes / PART_BYTES) + 1 if stored_bytes >= PART_BYTES else 0


def compute_month_costs(*, stored_bytes: int, segments_an_hour: int) -> MonthCosts:
    """Add up the jobs of 30 days with the settings of `init`."""
    is_merged = segments_an_hour > 2 * QUIET_SEGMENTS
    hourly = dict.fromkeys((BACKUP, PROOF, PRUNE, IDLE_HOUR), 1) | {SEGMENT: segments_an_hour}
    if is_merged:
        hourly |= {MERGE: 1, MERGED_BATCH: segments_an_hour // MERGE_BATCH}
    total = sum_jobs([*((job, HOURS * times) for job, times in hourly.items()), (VERIFICATION, VERIFICATIONS)])
    segment_rows = KEPT_HOURS + 2 * segments_an_hour if is_merged else KEPT_HOURS * segments_an_hour
    log_rows = segment_rows + KEPT_HOURS  # each proof leaves a record
    pages = total.log_listings * (log_rows // PAGE_ROWS) + total.backup_listings * (BACKUP_ROWS // PAGE_ROWS)
    parts = total.uploads * count_part_writes(stored_bytes)
    records = total.record_passes * KEPT_HOURS
    return MonthCosts(
        replace(total, writes=total.writes + parts, listings=total.listings + pages, reads=total.reads + records),
        uploaded_bytes=total.uploads * stored_bytes,
        downloaded_bytes=total.downloads * stored_bytes,
        listed_bytes=(total.backup_listings * BACKUP_ROWS + total.log_listings * log_rows) * ROW_BYTES,
    )


def sum_jobs(times_by_job: Iterable[tuple[str, int]]) -> JobCounts:
    total = JobCounts()
    for job, times in times_by_job:
        total = total.add(COUNTS_BY_JOB[job], times)
    return total


def format_estimate(count: int) -> str:
    """Format a count with two significant digits."""
    return f"{round(count, 2 - len(str(count))):,}"


def describe_month_costs() -> tuple[str, str]:
    """Describe the requests, and the bytes."""
    quiet, busy = (
        compute_month_costs(stored_bytes=EXAMPLE_BYTES, segments_an_hour=each)
        for each in (QUIET_SEGMENTS, BUSY_SEGMENTS)
    )
    uploaded, downloaded = map(format_size, (quiet.uploaded_bytes, quiet.downloaded_bytes + quiet.listed_bytes))
    least, most, size = format_estimate(quiet.requests), format_estimate(busy.requests), format_size(EXAMPLE_BYTES)
    return (
        f"about {least} requests a month; {most} if the cluster writes all the time; see `quorate page stores`",
        f"with backups of {size}: {uploaded} of uploads and {downloaded} of downloads a month, plus the change log",
    )
