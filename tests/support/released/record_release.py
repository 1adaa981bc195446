"""Record what a release writes: `unshare --uts python -m tests.support.released.record_release DIRECTORY CLUSTER`.

Run it at the commit that is released, in its own checkout and environment. The cluster `alone` has one member on this
machine, and `no-ssh` is the same without SSH in its inventory. `demo` is in memory and has a bundle. `prod` is a
lab of real nodes. All files are below one directory, so that no path of the machine is in them.
"""

import asyncio
import base64
import gzip
import io
import json
import os
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import tarfile
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import yaml
from pyrage import x25519

from activities.adapters.stores.directory_store import DirectoryStore
from deploy.lab import age
from deploy.lab.binaries import TEMPORAL
from deploy.lab.lab import Lab, LabSpec, down, up
from deploy.lab.wreck import run_checked
from tests.record import cleaned
from tests.support.backup.backup_with_bundle import BundleBackup
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.e2e.lab_histories import fetch_newest
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.etcd.etcd_processes import EtcdCluster, prepare_etcd
from tests.support.released.sample_files import HOMES, KEY, PORT, TLS, replaced, rewrite_database
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

QUORATE = ROOT / ".venv/bin/quorate"
MACHINE_PATHS = {path: "/".ljust(len(path), "x") for path in (str(ROOT), sys.base_prefix)}  # of equal length
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "a planned restore")
OURS = "var/lib/quorate etc/systemd/system/*/00-quorate*"  # on a node
SECRETS = ("ssh", "pki", "admin.kubeconfig")  # of the lab
POLICY = {"schedule": {"every": "24h"}, "retention": {"last": 30}}


@dataclass
class Recorder:
    """Commands of one cluster, and what they answered."""

    cluster: str
    answers: list[dict[str, Any]] = field(default_factory=list)

    @property
    def home(self) -> Path:
        return Path(HOMES[self.cluster])

    @property
    def confirm(self) -> tuple[str, str]:
        return "--confirm", self.cluster

    def ask(self, *words: str, config: str = "quorate.yaml") -> Any:
        """Run a command as a script does, and keep what it answers."""
        argv = [str(QUORATE), "--config", str(self.home / config), *words, "-o", "json"]
        ran = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=900)
        print(time.strftime("%T"), ran.returncode, "quorate", *words, ran.stderr[-300:], flush=True)  # noqa: T201
        answer = json.loads(ran.stdout)
        self.answers.append({"command": list(words), "exit_code": ran.returncode, "answer": answer})
        return answer

    def look(self) -> None:
        for words in ("config validate", "config show", "doctor", "hosts ls", "drill ls", "drill due"):
            self.ask(*words.split())
        for words in ("inspect", "keys ls", "plan restore", "snapshots ls"):
            self.ask(*words.split(), self.cluster)

    def back_up(self) -> None:
        newest = self.ask("backup", self.cluster)["snapshot"]
        self.ask("snapshots", "ls", self.cluster)
        self.ask("snapshots", "show", newest)
        self.ask("snapshots", "verify", newest)
        self.ask("snapshots", "verify", self.cluster)
        self.ask("snapshots", "pull", newest, str(self.home / "pulled.db"))
        self.ask("snapshots", "import", str(self.home / "pulled.db"), self.cluster)
        self.ask("snapshots", "protect", newest, "--reason", "an audit")
        self.ask("snapshots", "prune", self.cluster)
        self.ask("snapshots", "unprotect", newest, "--reason", "the audit is over")
        self.ask("keys", "test", self.cluster, "--identity", str(self.home / "age.key"))
        self.ask("keys", "rotate", self.cluster, "--to", str(self.home / "next.key"))
        self.ask("kit", "export", str(self.home / "kit.zip"))
        self.ask("kit", "check", str(self.home / "kit.zip"))
        for name in ("pulled.db", "kit.zip", "next.key"):
            (self.home / name).unlink(missing_ok=True)

    def schedule(self) -> None:
        self.ask("schedule", "run-now", self.cluster)
        self.ask("schedule", "pause", self.cluster, "--reason", "etcd is being upgraded")
        self.ask("schedule", "ls")
        self.ask("schedule", "history", self.cluster)

    def report(self, operation: str) -> None:
        self.ask("audit", "show", operation)
        self.ask("audit", "verify", operation)
        self.ask("operations", "ls")
        self.ask("operations", "show", operation)
        self.ask("watch", operation)
        self.ask("report", "trend", self.cluster)
        for form in ("html", "md", "json"):
            argv = [str(QUORATE), "--config", str(self.home / "quorate.yaml"), "report", operation, "-f", form]
            (self.home / f"report.{form}").write_bytes(subprocess.run(argv, capture_output=True, check=True).stdout)
        self.ask("report", "verify", str(self.home / "report.html"))

    def kill_all(self, out: Path, settle_s: float = 30.0) -> None:
        """With a backup that was begun when no daemon could take it up; then keep what lies on this machine."""
        time.sleep(settle_s)  # until every part of the daemon has looked
        daemon = json.loads((self.home / "state/daemon.json").read_text())
        with urlopen(f"http://{daemon['metrics']}/metrics") as answer:
            (self.home / "metrics.txt").write_bytes(answer.read())
        os.kill(daemon["pid"], signal.SIGSTOP)
        self.ask("backup", self.cluster, "--wait-timeout", "3s")
        self.kill_daemon()
        self.pack_home(out / f"{self.cluster}.tar.xz")

    def kill_daemon(self) -> None:
        """Kill the daemon, and stop Temporal so that its database can be copied."""
        daemon, server = (
            json.loads((self.home / f"state/{name}.json").read_text())["pid"] for name in ("daemon", "temporal")
        )
        os.kill(daemon, signal.SIGKILL)
        os.kill(server, signal.SIGTERM)
        wait_until(lambda: not Path(f"/proc/{server}").exists(), poll_s=0.1)

    def pack_home(self, path: Path) -> None:
        hide_machine_paths(self.home / "state")
        pack(self.home, path, without=(*SECRETS, "store/tools/"))

    def write_answers(self, out: Path) -> None:
        text = json.dumps(self.answers, indent=1, ensure_ascii=False)
        text = text.replace(str(TEMPORAL.folder), "/usr/local/bin").replace(str(ROOT), MACHINE_PATHS[str(ROOT)])
        (out / f"answers-{self.cluster}.json.gz").write_bytes(gzip.compress(text.encode(), mtime=0))


@dataclass
class LabRecorder(Recorder):
    """What only real nodes can answer."""

    lab: Lab = field(kw_only=True)
    newest: str = "latest"  # of the backups that are kept

    @property
    def cli(self) -> QuorateCli:
        return QuorateCli(self.lab, self.home / "quorate.yaml")

    def write_history(self, out: Path, runbook: str, ending: str) -> None:
        path = out / "histories" / runbook / f"{ending}.json.gz"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(gzip.compress(cleaned(asyncio.run(fetch_newest(self.cli, runbook)), {}).encode(), mtime=0))

    def keep_open_operation(self, out: Path, runbook: str, ending: str, *, name: str = "") -> None:
        self.write_history(out, runbook, ending)
        self.kill_daemon()
        self.pack_home(out / f"{self.cluster}-{name or runbook}.tar.xz")

    def continue_operation(self, operation: str) -> dict[str, Any]:
        self.ask("up", "--detach")
        self.ask("retry", operation, "--as", "ann")
        return self.ask("watch", operation)

    def run_all(self) -> None:
        """Every runbook that changes nodes."""
        for words in ("inspect", "doctor", "plan restore"):
            self.ask(*words.split(), "prod")
        restored = self.ask("restore", "prod", *self.confirm, *OVERRIDE)["operation"]
        self.ask("freeze", "prod", *self.confirm, *OVERRIDE)
        self.ask("thaw", "prod", *self.confirm)
        more = ("--override-gate", "member-healthy", "--reason", "a new disk")
        self.ask("replace-member", "prod", "prod-2", *self.confirm, *more)
        self.newest = self.ask("backup", "prod")["snapshot"]
        run_checked(
            self.lab,
            self.lab.nodes[2],
            "sh",
            "-c",
            "rm /etc/kubernetes/pki/apiserver.*; systemctl stop kube-apiserver",
        )
        self.ask("lay", "prod", "--node", "prod-3", *self.confirm)
        self.ask("tidy", "prod")
        self.report(restored)

    @contextmanager
    def without_etcd(self) -> Iterator[None]:
        """On the second node its program is gone, so that the next start fails."""
        node, program = self.lab.nodes[1], "/usr/local/bin/etcd"
        run_checked(self.lab, node, "mv", program, f"{program}.away")
        try:
            yield
        finally:
            run_checked(self.lab, node, "mv", f"{program}.away", program)

    def hold(self, out: Path) -> None:
        """A restore that is held, with its claims, bars and kept data, when all of ours is killed."""
        with self.without_etcd():
            held = self.ask("restore", "prod", *self.confirm, *OVERRIDE)["operation"]
            self.ask("inspect", "prod")
            self.kill_all(out, settle_s=0)
            self.keep_nodes(out / "nodes-held.tar.gz")
        self.ask("up", "--detach")
        self.ask("retry", held)
        self.ask("watch", held)

    def orphan(self, out: Path) -> None:
        """All of ours is gone for good while the nodes stage a snapshot."""
        node, tool = self.lab.nodes[1], "/usr/local/bin/etcdutl"
        script = f'#!/bin/sh\ncase "$2" in restore) touch /run/staging; sleep 3600;; esac\nexec {tool}.real "$@"\n'
        run_checked(self.lab, node, "sh", "-c", f"mv {tool} {tool}.real; echo '{script}' >{tool}; chmod 755 {tool}")
        begin = ("restore", "prod", "--snapshot", self.newest, *self.confirm, *OVERRIDE)
        self.ask(*begin, "--wait-timeout", "20s")
        run_checked(self.lab, node, "timeout", "300", "sh", "-c", "until [ -e /run/staging ]; do sleep 0.2; done")
        for name in ("daemon", "temporal"):
            os.kill(json.loads((self.home / f"state/{name}.json").read_text())["pid"], signal.SIGKILL)
        self.keep_nodes(out / "nodes-staging.tar.gz")

    def keep_nodes(self, path: Path) -> None:
        """What we have on each node, and the names beside its data."""
        whole = io.BytesIO()
        with tarfile.open(fileobj=whole, mode="w") as tar:
            for node in self.lab.nodes:
                script = f"cd /; tar -cz $(ls -d {OURS} 2>/dev/null) | base64 -w 0"
                files = base64.b64decode(run_checked(self.lab, node, "sh", "-c", script))
                names = run_checked(self.lab, node, "sh", "-c", "ls -d /var/lib/etcd/*").encode()
                for name, data in ((f"{node.name}.tar.gz", files), (f"{node.name}.names", names)):
                    info = tarfile.TarInfo(name)
                    info.size = len(data)
                    tar.addfile(info, io.BytesIO(data))
        path.write_bytes(gzip.compress(whole.getvalue(), mtime=0))


def hide_machine_paths(state: Path) -> None:
    """Stack traces in the logs and in Temporal's database name the checkout and Python's folder."""
    for log in state.glob("*.log"):
        log.write_bytes(replaced(log.read_bytes(), MACHINE_PATHS))
    for path in state.glob("temporal-*.db"):
        rewrite_database(path, MACHINE_PATHS)
        with closing(sqlite3.connect(path)) as database:
            database.execute("VACUUM")


def pack(folder: Path, path: Path, without: tuple[str, ...]) -> None:
    """Owned by nobody in particular."""

    def disown(info: tarfile.TarInfo) -> tarfile.TarInfo | None:
        info.uid = info.gid = 0
        info.uname = info.gname = "root"
        return None if info.name.startswith(without) else info

    with tarfile.open(path, "w:xz", preset=9) as tar:
        for each in sorted(folder.iterdir()):
            tar.add(each, each.name, filter=disown)


def empty(home: Path) -> Path:
    shutil.rmtree(home, ignore_errors=True)
    home.mkdir(mode=0o700)
    (home / "store").mkdir()
    return home


def write_inventory(home: Path, name: str, cluster: dict[str, Any], **sections: Any) -> None:
    inventory = {
        "apiVersion": "quorate/v1",
        "state_dir": str(home / "state"),
        "metrics": {"listen": "127.0.0.1:0"},
        "stores": {"offsite": {"directory": str(home / "store")}},
        "clusters": {name: {**cluster, "backup": cluster["backup"] | POLICY}},
        **sections,
    }
    (home / "quorate.yaml").write_text(yaml.safe_dump(inventory, sort_keys=False))


def build_single_member(home: Path, url: str) -> dict[str, Any]:
    """Build the inventory's entry of a cluster with one member on this machine, and make its age keys."""
    return {
        "environment": "staging",
        "ssh": {"user": "nobody", "identity": f"file:{home}/id", "known_hosts": f"{home}/known_hosts", "port": 1},
        "etcd": {"data_dir": "/var/lib/etcd/default"},
        "members": [{"name": "a", "host": "127.0.0.1", "peer_urls": ["http://127.0.0.1:1"], "client_urls": [url]}],
        "backup": {
            "store": "offsite",
            "recipients": list(age.make_recipients(home)),
            "identities": [f"file:{home}/{age.OURS}"],
            "bundle": "off",  # nobody reaches its node
        },
    }


def build_member_without_ssh(home: Path, url: str) -> dict[str, Any]:
    """Build the entry of the same cluster for a user who knows only its address."""
    backup = build_single_member(home, url)["backup"]
    del backup["bundle"]
    return {"environment": "staging", "members": [{"name": "a", "client_urls": [url]}], "backup": backup}


def record_single_member(name: str, build_entry: Callable[[Path, str], dict[str, Any]], out: Path) -> None:
    home, url = empty(Path(HOMES[name])), f"http://127.0.0.1:{PORT}"
    etcd = prepare_etcd("3.6", Path("/tmp/released-etcd"), ("a",), tls=False, data=None)
    prepare_member(etcd, url)
    write_inventory(home, name, build_entry(home, url))
    recorder = Recorder(name)
    etcd.start()
    try:
        with etcd.first.at() as member:
            member.put(KEY, b"there")
        parts = (
            recorder.look,
            lambda: recorder.ask("up", "--detach"),
            recorder.back_up,
            recorder.schedule,
            lambda: recorder.report(recorder.ask("backup", name)["operation"]),
            lambda: recorder.kill_all(out),
        )
        carry_out(parts, recorder, out)
    finally:
        etcd.kill()
        shutil.rmtree("/tmp/released-etcd")


def prepare_member(etcd: EtcdCluster, url: str) -> None:
    """It listens where the samples say."""
    port = etcd.first.target.url.rpartition(":")[2]
    etcd.first.argv = [word.replace(port, PORT) for word in etcd.first.argv]
    etcd.first.target = replace(etcd.first.target, url=url)


def record_demo(out: Path) -> None:
    home = empty(Path(HOMES["demo"]))
    recipients, identity = list(age.make_recipients(home)), f"file:{home}/{age.OURS}"
    inventory = yaml.safe_load(INVENTORY.format(state=home / "state", store=home / "store"))
    inventory["clusters"]["demo"]["backup"] |= {"recipients": recipients, "identities": [identity]}
    (home / "quorate.yaml").write_text(yaml.safe_dump(inventory, sort_keys=False))
    key = x25519.Identity.from_str((home / age.OURS).read_text().split()[-1])
    BundleBackup(key=key, store=DirectoryStore(str(home / "store")), name="demo", identities=(identity,)).published()
    pack(home, out / "demo.tar.xz", without=SECRETS)


def copy_lab_access(lab: Lab, home: Path) -> dict[str, Any]:
    """Copy the keys of a lab, and return its entry of the inventory with their new paths."""
    for name in ("ssh", "pki"):
        shutil.copytree(lab.folder / name, home / name)
    for name in (age.OURS, age.ESCROW, *["admin.kubeconfig"] * bool(lab.kubeconfig)):
        shutil.copy(lab.folder / name, home)
    return yaml.safe_load(Path(lab.config).read_text().replace(str(lab.folder), str(home)))["clusters"][lab.name]


def record_prod(out: Path) -> None:
    home, lab = empty(Path(HOMES["prod"])), up(LabSpec("prod"), print)
    try:
        write_inventory(home, "prod", copy_lab_access(lab, home))
        tls = [f"--{flag}=/etc/etcd/pki/{file}" for flag, file in TLS.items()]
        run_checked(lab, lab.nodes[0], "etcdctl", "--endpoints=https://127.0.0.1:2379", *tls, "put", KEY, "there")
        recorder = LabRecorder("prod", lab=lab)
        parts = (
            lambda: recorder.ask("up", "--detach"),
            lambda: recorder.ask("backup", "prod"),
            recorder.run_all,
            lambda: recorder.hold(out),
            lambda: recorder.orphan(out),
        )
        carry_out(parts, recorder, out)
    finally:
        down("prod", print)


def carry_out(parts: tuple[Callable[[], Any], ...], recorder: Recorder, out: Path) -> None:
    """One that fails is told, and the rest is recorded all the same."""
    for part in parts:
        try:
            part()
        except Exception:  # noqa: BLE001 - a person reads what is missing
            traceback.print_exc()
        recorder.write_answers(out)


def prepare_recording(directory: str) -> Path:
    """Hide the name of the host, which needs `unshare --uts`, and make the folder of the samples."""
    socket.sethostname("quorate")
    os.environ["PATH"] = f"{TEMPORAL.folder}:{os.environ['PATH']}"
    Path(directory).mkdir(parents=True, exist_ok=True)
    return Path(directory)


RECORDERS: dict[str, Callable[[Path], None]] = {
    "alone": partial(record_single_member, "alone", build_single_member),
    "no-ssh": partial(record_single_member, "no-ssh", build_member_without_ssh),
    "demo": record_demo,
    "prod": record_prod,
}

if __name__ == "__main__":
    RECORDERS[sys.argv[2]](prepare_recording(sys.argv[1]))
