"""Work on one member after another on a lab whose members change: the inventory says who they are."""

import itertools
import json
import random
import subprocess
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import yaml

from activities.adapters.etcd.client import GrpcEtcds
from activities.adapters.local.local_secrets import LocalSecrets
from deploy.lab.binaries import ETCD, make_recipe
from deploy.lab.https import Caller
from deploy.lab.lab import Node, node_exec
from deploy.lab.quorate_yaml import build_member_entry
from deploy.lab.ready import api_identity
from quorate.common.errors import QuorateError
from tests.support.cli.fast_command import QUORATE
from tests.support.e2e.lab_histories import record_history
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers
from tests.support.e2e.replaced_member import etcd_target, hash_all_members, read_status
from tests.support.waiting import wait_until

SEED = 25
OPERATION_S = 1800.0
DROP_IN = "/etc/systemd/system/etcd.service.d/test.conf"
ChooseSteps = Callable[[list[str]], list[str]]


def run_changing_lab(name: str, **shape: object) -> Iterator[QuorateCli]:
    for made in run_lab(name, **{"control_plane": "none", **shape}):
        if made.outside:  # a backup without the files of the API servers is degraded
            with edit_cluster(QuorateCli(made, Path(made.config))) as cluster:
                cluster["kubernetes"]["api_servers"] = [
                    {"name": each.name, "host": each.address, "unit": "kube-apiserver.service"}
                    for each in made.outside
                ]
        yield from run_daemon_with_backup(made)


def override(*gates: str) -> tuple[str, ...]:
    return (*(word for gate in gates for word in ("--override-gate", gate)), "--reason", "a test")


SYSTEM_MAPS = "/api/v1/namespaces/kube-system/configmaps"
BUSY_MACHINE = override("disk-slow", "far")  # other labs share the disk and the processors


def on_node(quorate: QuorateCli, node: Node, script: str) -> str:
    code, output = node_exec(quorate.lab, node.name, ["sh", "-ec", script])
    assert code == 0, output
    return output.strip()


@contextmanager
def edit_cluster(quorate: QuorateCli) -> Iterator[dict[str, Any]]:
    inventory = yaml.safe_load(quorate.config.read_text())
    yield inventory["clusters"][quorate.cluster]
    quorate.config.write_text(yaml.safe_dump(inventory, sort_keys=False))


@contextmanager
def temporary_inventory(quorate: QuorateCli) -> Iterator[None]:
    text = quorate.config.read_text()
    try:
        yield
    finally:
        quorate.config.write_text(text)


def list_members(quorate: QuorateCli) -> list[Node]:
    listed = yaml.safe_load(quorate.config.read_text())["clusters"][quorate.cluster]["members"]
    return [
        replace(quorate.lab.node(each["name"]), address=urlsplit(each["client_urls"][0]).hostname) for each in listed
    ]


def enlist(quorate: QuorateCli, count: int) -> list[Node]:
    """Write machines that are no members into the inventory."""
    names = {each.name for each in list_members(quorate)}
    new = [each for each in (*quorate.lab.spares, *quorate.lab.nodes) if each.name not in names][:count]
    for node in new if quorate.lab.spec.control_plane == "systemd" else ():  # as its provisioning would do today
        servers = ",".join(each.client_url for each in (node, *list_members(quorate)))
        unit = "$(systemctl show -p FragmentPath --value kube-apiserver)"
        on_node(
            quorate,
            node,
            f"sed -i 's|--etcd-servers=[^ ]*|--etcd-servers={servers}|' {unit}; systemctl daemon-reload",
        )
    with edit_cluster(quorate) as cluster:
        cluster["members"] += map(build_member_entry, new)
        if "control_plane" in cluster:
            cluster["kubernetes"]["api_urls"] += [each.api_url for each in new]
    return new


def renumber(quorate: QuorateCli, node: Node) -> Node:
    """Give a node one more address, and its member URLs with that one in the inventory."""
    network, _, last = node.address.rpartition(".")
    moved = replace(node, address=f"{network}.{int(last) + 40}")
    on_node(quorate, node, f"ip addr replace {moved.address}/24 dev eth0")
    with edit_cluster(quorate) as cluster:
        (entry,) = (each for each in cluster["members"] if each["name"] == node.name)
        entry.update(peer_urls=[moved.peer_url], client_urls=[moved.client_url])
    return moved


def name_authority(quorate: QuorateCli) -> None:
    pki = quorate.lab.folder / "pki"
    with edit_cluster(quorate) as cluster:
        cluster["etcd"]["authority"] = {"cert": f"file:{pki}/ca.crt", "key": f"file:{pki}/ca.key"}


def name_release(minor: str) -> tuple[str, ...]:
    """Return the arguments of an upgrade to the lab's release of a minor version."""
    make_recipe(ETCD[minor], print)
    return ETCD[minor].version, "--release", str(ETCD[minor].folder)


def pack_release(minor: str, folder: Path) -> tuple[str, ...]:
    """Return the arguments of an upgrade from an archive that is laid out as etcd publishes them."""
    version, flag, programs = name_release(minor)
    name = f"etcd-v{version}-linux-amd64"
    with tarfile.open(folder / f"{name}.tar.gz", "w:gz", compresslevel=1, dereference=True) as archive:
        archive.add(programs, name)
    return version, flag, str(archive.name)


def at_seeded_step(steps: list[str]) -> list[str]:
    """Draw a step that is no backup: a recent one makes that step needless."""
    own = [step for step in steps if not step.startswith("backup")]
    return [random.Random(f"{SEED} {len(own)}").choice(own)]


def at_every_step(steps: list[str]) -> list[str]:
    return steps


@contextmanager
def begin_runbook(quorate: QuorateCli, runbook: str, *words: str) -> Iterator[RunningCommand]:
    known = set((quorate.state / "operations").glob(f"{runbook}-*"))
    argv = [str(QUORATE), "--config", str(quorate.config), runbook, quorate.cluster, *words]
    with tempfile.TemporaryFile("w+") as printed:
        process = subprocess.Popen([*argv, "--confirm", quorate.cluster, "-o", "json"], stdout=printed)
        try:
            yield RunningCommand(quorate, runbook, known, process, printed)
        finally:
            process.kill()
            process.wait()


@dataclass
class RunningCommand:
    quorate: QuorateCli
    runbook: str
    known: set[Any]
    process: Any
    printed: Any

    @property
    def operation(self) -> str:
        return next(
            (path.name for path in set((self.quorate.state / "operations").glob(f"{self.runbook}-*")) - self.known),
            "",
        )

    def is_backing_up(self) -> bool:
        """A backup is an operation of its own, with its own records."""
        return any(not (path / "outcome.json").exists() for path in self.quorate.state.glob("operations/backup-*"))

    def reach(self, *steps: str) -> bool:
        """Wait until one of the steps has a record; False if the command ends before."""

        def has_begun() -> bool:
            if steps[0].startswith("backup") and self.is_backing_up():
                return True
            trails = (self.quorate.state / "operations" / (self.operation or "none")).glob("audit/*.jsonl")
            text = "".join(path.read_text() for path in trails)
            return any(f'"step":"{step}"' in text for step in steps)

        wait_until(lambda: has_begun() or self.process.poll() is not None, OPERATION_S, 0.1)
        return self.process.poll() is None or has_begun()

    def finish(self, exit_code: int = 0) -> dict[str, Any]:
        code = self.process.wait(OPERATION_S)
        self.printed.seek(0)
        result = json.loads(self.printed.read())
        assert code == exit_code, (
            f"{result['error']} {[step['id'] for step in result['steps'] if step['state'] == 'failed']}"
        )
        record_history(self.quorate, self.runbook, result["outcome"])
        return result


def run_runbook(
    quorate: QuorateCli, runbook: str, *words: str, kill: ChooseSteps | None = None, exit_code: int = 0
) -> dict[str, Any]:
    """Run a command to its end. At the steps that `kill` chooses the daemon and Temporal are killed."""
    steps = []
    if kill:
        plan = quorate.json(runbook, quorate.cluster, *words, "--dry-run")["plan"]
        planned = [step["id"] for step in plan["steps"]]
        steps = sorted(kill(planned), key=planned.index)
    with begin_runbook(quorate, runbook, *words) as running:
        for step in steps:
            following = planned[planned.index(step) :]  # a step that only looks has no record
            assert running.reach(*following), running.finish()
            quorate.kill("temporal")
            quorate.kill("daemon")
            wait_until(lambda: quorate.run("up", "--detach", "-o", "json").returncode in {0, 3}, 300, 0.5)
        return running.finish(exit_code)


def list_refusals(quorate: QuorateCli, runbook: str, *words: str) -> list[str]:
    return [
        gate["id"] for gate in quorate.json(runbook, quorate.cluster, *words, "--dry-run", exit_code=4)["refusals"]
    ]


def assert_whole(quorate: QuorateCli, result: dict[str, Any], outcome: str) -> None:
    """The cluster has the members of the inventory, all vote and hold the same, and nothing of ours is left."""
    nodes = list_members(quorate)
    assert result["outcome"] == outcome
    rows = read_status(quorate.lab, nodes[0]).members
    assert {(row.name, row.peer_urls, row.learner) for row in rows} == {
        (each.name, (each.peer_url,), False) for each in nodes
    }
    assert len(hash_all_members(replace(quorate.lab, nodes=tuple(nodes)))) == 1
    assert [path for node in nodes for path in list_leftovers(quorate, node)] == []
    assert quorate.run("audit", "verify", result["operation"]).returncode == 0


def read_versions(quorate: QuorateCli) -> set[str]:
    return {read_status(quorate.lab, node).version for node in list_members(quorate)}


@dataclass
class Writer:
    """Writes through one member after another, and remembers what was acknowledged."""

    quorate: QuorateCli
    nodes: list[Node]
    keys: list[str] = field(default_factory=list)
    over: threading.Event = field(default_factory=threading.Event)

    def write(self) -> None:
        for node in itertools.cycle(self.nodes):
            if self.over.wait(0.2):
                return
            key = f"/written/{time.time_ns()}"
            with (
                suppress(QuorateError),
                GrpcEtcds(LocalSecrets({}), call_s=1.0).at(etcd_target(self.quorate.lab, node)) as etcd,
            ):
                etcd.put(key, b"x")
                self.keys.append(key)


@contextmanager
def lose_no_write(quorate: QuorateCli) -> Iterator[None]:
    """Write all the time, and find every acknowledged write on every member at the end."""
    writer = Writer(quorate, list_members(quorate))
    thread = threading.Thread(target=writer.write)
    thread.start()
    try:
        yield
    finally:
        writer.over.set()
        thread.join()
    assert writer.keys
    for node in list_members(quorate):
        with GrpcEtcds(LocalSecrets({})).at(etcd_target(quorate.lab, node)) as etcd:
            assert set(writer.keys) <= {key.name for page in etcd.key_pages() for key in page}


def grow(quorate: QuorateCli, count: int, kill: ChooseSteps | None = None) -> None:
    enlist(quorate, count)
    with lose_no_write(quorate):
        assert_whole(quorate, run_runbook(quorate, "scale", *BUSY_MACHINE, kill=kill), "scaled")


def remove_options(nodes: list[Node]) -> list[str]:
    return [word for node in nodes for word in ("--remove", node.name)]


def shrink(quorate: QuorateCli, nodes: list[Node], kill: ChooseSteps | None = None) -> None:
    with lose_no_write(quorate):
        assert_whole(quorate, run_runbook(quorate, "scale", *remove_options(nodes), kill=kill), "scaled")
    assert not set(nodes) & set(list_members(quorate))


def migrate(quorate: QuorateCli, nodes: list[Node], kill: ChooseSteps | None = None) -> None:
    cluster_id, new = read_status(quorate.lab, nodes[0]).cluster_id, enlist(quorate, len(nodes))
    with lose_no_write(quorate):
        assert_whole(
            quorate, run_runbook(quorate, "migrate", *remove_options(nodes), *BUSY_MACHINE, kill=kill), "migrated"
        )
    assert read_status(quorate.lab, new[0]).cluster_id == cluster_id
    for node in nodes:
        assert on_node(quorate, node, "! pidof etcd && find /var/lib/etcd -name db")


def move(quorate: QuorateCli, node: Node, kill: ChooseSteps | None = None) -> Node:
    member_id, moved = read_status(quorate.lab, node).member_id, renumber(quorate, node)
    with lose_no_write(quorate):
        assert_whole(
            quorate,
            run_runbook(quorate, "update-member", node.name, *override("single-member"), kill=kill),
            "updated",
        )
    assert read_status(quorate.lab, moved).member_id == member_id
    assert f"{node.address}:23" not in on_node(quorate, node, "ss -Hltn")
    return moved


def upgrade(quorate: QuorateCli, version: str, *words: str, kill: ChooseSteps | None = None) -> dict[str, Any]:
    gates = override("single-member", *(() if quorate.lab.sandbox else ("no-rehearsal",)))
    with lose_no_write(quorate):
        result = run_runbook(quorate, "upgrade", version, *words, *gates, kill=kill)
    assert_whole(quorate, result, "upgraded")
    assert read_versions(quorate) == {version}
    return result


def rotate_authority(quorate: QuorateCli, kill: ChooseSteps | None = None) -> dict[str, Any]:
    """Replace the authority. Spare machines keep certificates of the old one."""
    authority = quorate.lab.folder / "pki" / "ca.crt"
    old = authority.read_text()
    with lose_no_write(quorate):
        result = run_runbook(quorate, "rotate-authority", *override("single-member"), kill=kill)
    assert_whole(quorate, result, "rotated")
    assert authority.read_text().count("BEGIN") == 1
    assert old not in authority.read_text()
    former = {name: f"{getattr(quorate.lab.etcd, name)}.before-{result['operation']}" for name in ("cert", "key")}
    with pytest.raises(QuorateError):
        read_status(replace(quorate.lab, etcd=replace(quorate.lab.etcd, **former)), list_members(quorate)[0])
    return result


@contextmanager
def start_only_if(quorate: QuorateCli, node: Node, condition: str) -> Iterator[None]:
    text = f'[Service]\nExecStartPre=/bin/sh -c "{condition}"\n'
    on_node(quorate, node, f"install -D -m 0644 /dev/stdin {DROP_IN} <<'EOF'\n{text}EOF\nsystemctl daemon-reload")
    try:
        yield
    finally:
        on_node(quorate, node, f"rm {DROP_IN}; systemctl daemon-reload")


def fail_etcd(quorate: QuorateCli, node: Node) -> None:
    """Kill a member whose unit does not restart it."""
    folder = "/etc/systemd/system/etcd.service.d"
    on_node(quorate, node, f"mkdir -p {folder}; printf '[Service]\\nRestart=no\\n' >{folder}/once.conf")
    on_node(quorate, node, "systemctl enable etcd; systemctl daemon-reload; systemctl kill -s KILL etcd")
    wait_until(lambda: on_node(quorate, node, "systemctl is-active etcd || true") == "failed", poll_s=0.2)


def start_failed_member(quorate: QuorateCli, node: Node, kill: ChooseSteps | None = None) -> None:
    fail_etcd(quorate, node)
    assert_whole(quorate, run_runbook(quorate, "start-member", node.name, kill=kill), "started")
    on_node(quorate, node, "rm /etc/systemd/system/etcd.service.d/once.conf; systemctl daemon-reload")


def run_preflight(quorate: QuorateCli, writer: str = "scratch etcd") -> None:
    """Measure a member and a machine that was never one; `writer` is what measures the disk of the latter."""
    known, new = list_members(quorate)[0], quorate.lab.spares[-1]
    words = ("preflight", quorate.cluster, known.name, "--host", new.address, "--duration", "2s", "--load")
    figures = json.loads(quorate.run(*words, "-o", "json").stdout)["figures"]
    assert {(each["node"], each["what"], each["source"]) for each in figures if each["p99_s"] is not None} >= {
        (known.name, "wal-sync", "member"),
        (known.name, "write", "load"),
        (known.name, "round-trip", new.address),
        (new.address, "wal-sync", writer),
        (new.address, "round-trip", known.name),
    }, figures
    assert on_node(quorate, new, "find /var/lib -path '/var/lib/etcd*' -type f; pidof etcd || true") == ""
    assert on_node(quorate, new, "find /var/lib -maxdepth 2 -name '*preflight*'") == ""


def call_api(quorate: QuorateCli, method: str, path: str, body: object = None) -> Any:
    url = (quorate.lab.outside or list_members(quorate))[0].api_url
    return Caller(url, api_identity(quorate.lab), 30).call(method, path, body, (200, 201))
