"""The backup policy in the inventory of a lab, and what it does to its store."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from deploy.lab.lab import Lab
from tests.support.e2e.quorate_cli import QuorateCli


def change_backup_policy(made: Lab, **fields: object) -> dict[str, Any]:
    """In the inventory from now on; what was there before."""
    config = Path(made.config)
    inventory = yaml.safe_load(config.read_text())
    before = inventory["clusters"][made.name]["backup"]
    inventory["clusters"][made.name]["backup"] = {**before, **fields}
    config.write_text(yaml.safe_dump(inventory))
    QuorateCli(made, config).reload()
    return dict(before)


@contextmanager
def temporary_backup_policy(made: Lab, **fields: object) -> Iterator[None]:
    before = change_backup_policy(made, **fields)
    try:
        yield
    finally:
        change_backup_policy(made, **before)


def find_stored_objects(made: Lab, ends: str) -> set[Path]:
    return set((made.folder / "s3" / "data").glob(f"**/{ends}"))


def run_doctor_check(sealed: QuorateCli, exit_code: int = 0, id_: str = "encryption") -> dict[str, Any]:
    """What doctor says of the keys."""
    checks = sealed.json("doctor", sealed.cluster, exit_code=exit_code)["checks"]
    found: dict[str, Any] = next(check for check in checks if check["id"] == id_)
    return found
