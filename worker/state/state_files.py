"""Small files in the state directory. One that is missing or damaged reads as empty."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter

from activities.durable_files import append_to_file, make_private_directory, replace_file


def read_state_file[T](path: Path, adapter: TypeAdapter[T]) -> T | None:
    with suppress(OSError, ValueError):
        return adapter.validate_json(path.read_bytes())
    return None


def read_json_object(path: Path) -> dict[str, Any]:
    try:
        data = json.loads(path.read_text(errors="replace"))
    except OSError, ValueError:
        return {}
    return data if isinstance(data, dict) else {}


def write_json_file(path: Path, data: object) -> None:
    replace_file(path, json.dumps(data).encode())


def read_lines(path: Path) -> list[str]:
    with suppress(OSError):
        return path.read_text().splitlines()
    return []


def append_line(path: Path, line: str) -> None:
    make_private_directory(path.parent)
    append_to_file(path, f"{line}\n".encode())
