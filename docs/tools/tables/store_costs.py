"""The tables of the requests and the bytes that a store gets, from the counted jobs."""

from dataclasses import astuple

from docs.tools.tables.markdown import ROOT, format_table
from quorate.backup.store_costs import (
    BUSY_SEGMENTS,
    COUNTS_BY_JOB,
    EXAMPLE_BYTES,
    HOURS,
    QUIET_SEGMENTS,
    compute_month_costs,
    format_estimate,
)
from quorate.common.quantities import format_size

PAGE = ROOT / "runbooks/guides/stores.md"
REQUEST_KINDS = ("writes", "listings", "reads", "deletions")
SEGMENTS_BY_LOAD = {
    "only heartbeats": QUIET_SEGMENTS,
    "all the time, with `every: 10s`": BUSY_SEGMENTS // 10,
    "all the time, with `every: 1s`": BUSY_SEGMENTS,
}


def build_cost_tables() -> dict[str, str]:
    jobs = ((job, *map(str, astuple(counts)[:6]), str(counts.record_passes)) for job, counts in COUNTS_BY_JOB.items())
    months = (format_month(load, segments) for load, segments in SEGMENTS_BY_LOAD.items())
    sizes = ("backups uploaded", "backups downloaded")
    return {
        "costs of a month": format_table(
            ("the cluster writes", "segments", *REQUEST_KINDS, *sizes, "listings downloaded"), months
        ),
        "costs of a job": format_table(("job", *REQUEST_KINDS, *sizes, "passes over the records"), jobs),
    }


def format_month(load: str, segments_an_hour: int) -> tuple[str, ...]:
    month = compute_month_costs(stored_bytes=EXAMPLE_BYTES, segments_an_hour=segments_an_hour)
    counts = (HOURS * segments_an_hour, *astuple(month.counts)[:4])
    sizes = (month.uploaded_bytes, month.downloaded_bytes, month.listed_bytes)
    return (load, *map(format_estimate, counts), *map(format_size, sizes))
