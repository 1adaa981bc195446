"""The results of `quorate kit export` and `check` as text."""

from pathlib import Path
from typing import TYPE_CHECKING

from quorate.text.quantities import format_size
from quorate.text.times import format_utc_minute

if TYPE_CHECKING:
    from quorate.backup.recovery_kit import Kit
    from worker.service.kit.archive import ExportedKit


def render_kit_export(file: Path, export: ExportedKit, *, needs_temporal: bool) -> str:
    """`needs_temporal` is true if the daemon runs a Temporal server of its own."""
    kit = export.kit
    size = format_size(sum(each.size_bytes for each in kit.contents.values()))
    lines = [f"{file}: {len(kit.contents)} files, {size}, for {kit.python}", "not in the kit, but also needed:"]
    lines += [f"  {secret}  ({source})" for source, secret in kit.bring.items()]
    if needs_temporal:
        lines.append("  the program `temporal` in PATH  (for the daemon, which a restore needs)")
    return "\n".join([*lines, *(f"finding: {each}" for each in export.findings)])


def render_kit_check(file: Path, kit: Kit, findings: list[str]) -> str:
    heading = f"{file} is complete: {len(kit.contents)} files, made {format_utc_minute(kit.made_at)}"
    return "\n".join([heading, *(f"finding: {each}" for each in findings)])
