"""The JSON of `quorate kit`."""

from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from quorate.backup.recovery_kit import Kit
    from worker.service.kit.archive import ExportedKit


def kit_export_json(file: Path, export: ExportedKit) -> dict[str, Any]:
    return {
        "file": str(file),
        "version": export.kit.version,
        "python": export.kit.python,
        "bring": dict(export.kit.bring),
        "contents": sorted(export.kit.contents),
        "findings": list(export.findings),
    }


def kit_check_json(file: Path, kit: Kit, findings: list[str]) -> dict[str, Any]:
    return {"file": str(file), "made_at": kit.made_at.isoformat(), "version": kit.version, "findings": findings}
