"""Edit the inventory of a running daemon for the time of a test."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

import yaml

from activities.adapters.crypto.signatures import load_signing_key
from tests.support.daemon.edited_inventory import merge_fields
from tests.support.e2e.quorate_cli import QuorateCli


def write_fields(quorate: QuorateCli, fields: dict[str, Any]) -> None:
    quorate.config.write_text(yaml.safe_dump(merge_fields(yaml.safe_load(quorate.config.read_text()), fields)))


def trust_keys(quorate: QuorateCli, *keys: str) -> None:
    """Add these keys and that of this machine to `trust` of every cluster. A running daemon needs a reload."""
    own = load_signing_key(quorate.state / "signing.key").public_key
    inventory = yaml.safe_load(quorate.config.read_text())
    for cluster in inventory["clusters"].values():
        cluster["trust"] = list(dict.fromkeys((*cluster.get("trust", ()), *keys, own)))
    quorate.config.write_text(yaml.safe_dump(inventory))


def trust_each_other(*machines: QuorateCli) -> None:
    """Give each machine a key, and list all these keys in each inventory."""
    keys = [load_signing_key(each.state / "signing.key").public_key for each in machines]
    for each in machines:
        trust_keys(each, *keys)


@contextmanager
def temporary_fields(quorate: QuorateCli, fields: dict[str, Any]) -> Iterator[None]:
    """Put the fields in force until the block ends. Either edit may weaken a protection, so both are confirmed."""
    before = quorate.config.read_text()
    write_fields(quorate, fields)
    try:
        quorate.reload()
        yield
    finally:
        quorate.config.write_text(before)
        quorate.reload()


def temporary_cluster_fields(quorate: QuorateCli, **fields: Any) -> AbstractContextManager[None]:
    return temporary_fields(quorate, {"clusters": {quorate.cluster: fields}})
