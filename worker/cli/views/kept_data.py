"""The data that operations have kept on the nodes, as `quorate tidy` lists it."""

from quorate.runbooks.tidy import LeftoverDecision
from quorate.text.quantities import format_seconds, format_size
from worker.cli.views.tables import format_table
from worker.service.operations.plans import sum_freed_bytes


def render_kept_data(rows: tuple[LeftoverDecision, ...]) -> str:
    if not rows:
        return "the nodes that answer have no kept data"
    cells = [
        [
            row.kept.node,
            row.kept.path,
            format_size(row.kept.size_bytes),
            format_seconds(row.age_s),
            row.stays or "can be removed",
        ]
        for row in rows
    ]
    removable_count = sum(not row.stays for row in rows)
    summary = f"{removable_count} of {len(rows)} can be removed, which frees {format_size(sum_freed_bytes(rows))}"
    return "\n".join([format_table([["HOST", "PATH", "SIZE", "AGE", ""], *cells]), "", summary])
