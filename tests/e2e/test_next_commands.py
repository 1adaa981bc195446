"""Whoever follows only the last `next:` line on the screen gets the cluster back, with all that could be saved."""

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from signal import SIGINT

import pytest
import yaml

from deploy.lab.errors import LabError
from deploy.lab.lab import Digest, Lab, digest, load, wreck
from deploy.lab.ready import find_unready
from deploy.lab.wreck import run_checked
from tests.support.e2e.drafted_inventory import draft_inventory, host_key_fingerprints
from tests.support.e2e.labs import rebuild_lab
from tests.support.e2e.next_commands import (
    TypedCommand,
    follow_next_lines,
    format_session,
    get_open_question,
    list_advised_overrides,
    list_repeated_commands,
)
from tests.support.e2e.node_programs import TOOL_PATH, slow_restore_tool
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.running_operations import wait_for_operation
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]

# Which nodes' data a wreck takes that begins with the first of three.
TAKES: dict[str, set[int]] = {
    "stop": set(),
    "wipe": {1},
    "reinstall": {1},
    "delete-data": {1},
    "corrupt": {1},
    "quorum-loss": {1, 2},
    "impostor": {2, 3},
    "lose-kubernetes": {1},
}
LAB_INVENTORY = "copied/lab.yaml"  # the inventory that the lab came with
RECONNECT_S = 150
OF_ETCD = [
    ("quorum-loss",),
    ("impostor",),
    ("restart",),
    ("stop",),
    ("wipe",),
    ("reinstall",),
    ("delete-data",),
    ("stop", "stop"),
    ("wipe", "wipe"),
    ("reinstall", "reinstall"),
    ("delete-data", "delete-data"),
    ("reinstall", "restart"),
    ("quorum-loss", "restart"),
    ("impostor", "restart"),
]
OF_KUBERNETES = [("lose-kubernetes",), ("wipe", "lose-kubernetes")]


def taken(kind: str, begin: int) -> set[int]:
    """Whose data is gone after a wreck that begins with this node."""
    return {(node + begin - 2) % 3 + 1 for node in TAKES.get(kind, ())}


@dataclass(frozen=True)
class Stake:
    """A cluster, what it holds, and what its newest backup holds."""

    product: QuorateCli
    live: Digest
    backup: Digest

    def wreck(self, kinds: tuple[str, ...]) -> Digest:
        """Each begins where the one before has left something. What can be saved is all while one has its data."""
        gone, begin = set[int](), 1
        for kind in kinds:
            wreck(self.product.lab, kind, str(begin))
            gone |= taken(kind, begin)
            begin = min({1, 2, 3} - gone - {begin}, default=1)
        return self.backup if len(gone) == 3 else self.live


def at_stake(product: QuorateCli) -> Iterator[Stake]:
    """What is left of a trail that failed does not spoil the next."""
    use_copied_credentials(product)
    load(product.lab, 4, seed=1)
    product.backup()
    backup = digest(product.lab)
    load(product.lab, 4, seed=2)
    yield Stake(product, digest(product.lab), backup)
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
    product.config.rename(product.lab.folder / LAB_INVENTORY)
    product.config.write_text(yaml.safe_dump(inventory))
    product.up()


@pytest.fixture
def bare_stake(bare: QuorateCli) -> Iterator[Stake]:
    yield from at_stake(bare)


@pytest.fixture
def whole_stake(whole: QuorateCli) -> Iterator[Stake]:
    yield from at_stake(whole)


@pytest.fixture(scope="module")
def borrowed_kubeadm(kubeadm: QuorateCli) -> Iterator[QuorateCli]:
    """Later modules share this lab, and expect its own credentials."""
    yield kubeadm
    if (former := kubeadm.lab.folder / LAB_INVENTORY).exists():
        kubeadm.down()
        former.rename(kubeadm.config)
        kubeadm.up()


@pytest.fixture
def kubeadm_stake(borrowed_kubeadm: QuorateCli) -> Iterator[Stake]:
    yield from at_stake(borrowed_kubeadm)


def followed_to_its_end(product: QuorateCli) -> tuple[TypedCommand, ...]:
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


def ends_well(stake: Stake, kinds: tuple[str, ...]) -> None:
    saved = stake.wreck(kinds)
    trail = followed_to_its_end(stake.product)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert await_digest(stake.product.lab) == saved, format_session(trail)
    assert len(trail) > 1 or not any(map(TAKES.get, kinds)), "the loss of data was not noticed"


@pytest.mark.parametrize("kinds", OF_ETCD, ids="-and-".join)
def test_next_lines_recover_etcd_cluster(bare_stake: Stake, kinds: tuple[str, ...]) -> None:
    ends_well(bare_stake, kinds)


@pytest.mark.parametrize("kinds", [*OF_ETCD, *OF_KUBERNETES], ids="-and-".join)
def test_next_lines_recover_control_plane(whole_stake: Stake, kinds: tuple[str, ...]) -> None:
    ends_well(whole_stake, kinds)


@pytest.mark.kubeadm
@pytest.mark.parametrize("kinds", [*OF_ETCD, *OF_KUBERNETES, ("stop-kubelet",)], ids="-and-".join)
def test_next_lines_recover_static_pods(kubeadm_stake: Stake, kinds: tuple[str, ...]) -> None:
    ends_well(kubeadm_stake, kinds)


def test_next_lines_replace_differing_member_after_backup(bare_stake: Stake) -> None:
    """Its etcd serves what is damaged, and notices nothing."""
    wreck(bare_stake.product.lab, "corrupt")
    bare_stake.product.json("backup", bare_stake.product.cluster, exit_code=3)
    trail = followed_to_its_end(bare_stake.product)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert digest(bare_stake.product.lab) == bare_stake.live, format_session(trail)


def test_next_lines_leave_expired_certificate_to_a_person(whole_stake: Stake) -> None:
    """Nobody has given Quorate the authority's key: the trail ends where that is said."""
    lab = whole_stake.product.lab
    wreck(lab, "expire")
    trail = followed_to_its_end(whole_stake.product)
    assert get_open_question(trail[-1].command), format_session(trail)
    wreck(lab, "renew")
    wait_until(lambda: find_unready(lab) == "")
    trail = followed_to_its_end(whole_stake.product)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert digest(lab) == whole_stake.live


@pytest.mark.parametrize("stopped", ["command", "operation"])
def test_next_lines_complete_interrupted_restore(bare_stake: Stake, stopped: str) -> None:
    """With Ctrl-C, after which it goes on, or with `quorate cancel`, after which it has to begin anew."""
    product, source = bare_stake.product, bare_stake.product.lab.nodes[2]
    wreck(product.lab, "quorum-loss")
    with product.begin_restore("--from-member", source.name) as waiting:
        with slow_restore_tool(product, product.lab.nodes[1]):
            operation = wait_for_operation(product, waiting)
            wait_until(lambda: staging(product, operation))
            if stopped == "command":
                waiting.send_signal(SIGINT)
                waiting.communicate()
            else:
                product.json("cancel", operation)
        run_checked(product.lab, product.lab.nodes[1], "mv", f"{TOOL_PATH}.real", TOOL_PATH)
        waiting.communicate()
    trail = followed_to_its_end(product)
    assert (trail[-1].command, trail[-1].exit_code) == ("quorate", 0), format_session(trail)
    assert digest(product.lab) == bare_stake.live, format_session(trail)


def staging(product: QuorateCli, operation: str) -> bool:
    return any("snapshot restore" in " ".join(each.get("argv", ())) for each in product.trail(operation))
