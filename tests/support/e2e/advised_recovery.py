"""Wreck a cluster, follow only the `next:` lines, and compare what it holds with what could be saved."""

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

import yaml

from deploy.lab.errors import LabError
from deploy.lab.lab import Digest, Lab, digest, load, wreck
from tests.support.e2e.drafted_inventory import draft_inventory, host_key_fingerprints
from tests.support.e2e.labs import rebuild_lab
from tests.support.e2e.next_commands import (
    TypedCommand,
    follow_next_lines,
    format_session,
    list_advised_overrides,
    list_repeated_commands,
)
from tests.support.e2e.quorate_cli import QuorateCli

# Which nodes' data a wreck takes that begins with the first of three.
EMPTIED_NODES: dict[str, set[int]] = {
    "stop": set(),
    "wipe": {1},
    "reinstall": {1},
    "delete-data": {1},
    "corrupt": {1},
    "quorum-loss": {1, 2},
    "impostor": {2, 3},
    "lose-kubernetes": {1},
}
RECONNECT_S = 150


def list_emptied_nodes(kind: str, begin: int) -> set[int]:
    """Whose data is gone after a wreck that begins with this node."""
    return {(node + begin - 2) % 3 + 1 for node in EMPTIED_NODES.get(kind, ())}


@dataclass(frozen=True)
class Incident:
    """A cluster, what it holds, and what its newest backup holds."""

    product: QuorateCli
    live: Digest
    backup: Digest

    def wreck(self, kinds: tuple[str, ...]) -> Digest:
        """Each begins where the one before has left something. What can be saved is all while one has its data."""
        gone, begin = set[int](), 1
        for kind in kinds:
            wreck(self.product.lab, kind, str(begin))
            gone |= list_emptied_nodes(kind, begin)
            begin = min({1, 2, 3} - gone - {begin}, default=1)
        return self.backup if len(gone) == 3 else self.live


def prepare_incident(product: QuorateCli) -> Iterator[Incident]:
    """What is left of a trail that failed does not spoil the next."""
    use_copied_credentials(product)
    load(product.lab, 4, seed=1)
    product.backup()
    backup = digest(product.lab)
    load(product.lab, 4, seed=2)
    yield Incident(product, digest(product.lab), backup)
    if product.run("inspect", product.cluster).returncode:
        rebuild_lab(product)


def use_copied_credentials(product: QuorateCli) -> None:
    """Those that `init` copies, for as long as this lab stands; a kubeconfig only where a node has one."""
    home = product.lab.folder / "copied"
    if home.exists():
        return
    drawn = draft_inventory(product.lab, home, *host_key_fingerprints(product.lab), "--fetch-pki", str(home / "pki"))
    copied = yaml.safe_load(drawn.text)["clusters"][product.cluster]
    inventory = yaml.safe_load(product.config.read_text())
    cluster = inventory["clusters"][product.cluster]
    cluster["ssh"]["known_hosts"], cluster["etcd"]["tls"] = copied["ssh"]["known_hosts"], copied["etcd"]["tls"]
    if (home / "pki/admin.kubeconfig").exists():
        cluster["kubernetes"] = copied["kubernetes"]
    product.down()
    product.config.write_text(yaml.safe_dump(inventory))
    product.up()


def follow_advice_to_its_end(product: QuorateCli) -> tuple[TypedCommand, ...]:
    """Without a circle, and without what only a person may add."""
    trail = follow_next_lines(product)
    assert list_repeated_commands(trail) == [], format_session(trail)
    assert list_advised_overrides(trail) == [], format_session(trail)
    return trail


def await_digest(lab: Lab) -> Digest:
    """An API server whose only etcd was away connects again after a pause, which gRPC lets grow to two minutes."""
    until = time.monotonic() + RECONNECT_S
    while time.monotonic() < until:
        with suppress(LabError):
            return digest(lab)
        time.sleep(1)
    return digest(lab)


def assert_advice_recovers(incident: Incident, kinds: tuple[str, ...]) -> None:
    saved = incident.wreck(kinds)
    trail = follow_advice_to_its_end(incident.product)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert await_digest(incident.product.lab) == saved, format_session(trail)
    assert len(trail) > 1 or not any(map(EMPTIED_NODES.get, kinds)), "the loss of data was not noticed"
