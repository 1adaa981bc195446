"""A store, a node, etcd or an API server that hangs is named within 15 s, by every command that only looks."""

import socket
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import paramiko
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.pki import create_authority
from quorate.backup.catalogue import MANIFEST_FILE
from tests.fakes.sshd import sshd
from tests.support.backup.manifests import manifest
from tests.support.backup.signing import sign_on_machine
from tests.support.cli.fast_command import run_quorate
from tests.support.cluster.demo_cluster import INVENTORY, SNAPSHOT_BYTES
from worker.runtime.temporal_server import find_free_port

pytestmark = pytest.mark.slow

ENDED_S = 25.0  # 15 s, and what other tests on the same machine take from it
AT_ONCE = 10  # commands; each mostly waits
HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")


@dataclass(frozen=True, slots=True)
class Place:
    """The inventory of a cluster of which nobody answers, and a store with a backup."""

    root: Path

    @property
    def config(self) -> Path:
        return self.root / "quorate.yaml"

    def change(self, text: str, instead: str) -> None:
        before = self.config.read_text()
        assert text in before
        self.config.write_text(before.replace(text, instead))


@pytest.fixture
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Place:
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    there = Place(tmp_path)
    there.config.write_text(INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store"))
    (tmp_path / "state").mkdir(mode=0o700)
    kept = sign_on_machine(manifest(), tmp_path / "state")
    (tmp_path / "store" / kept.directory).mkdir(parents=True)
    (tmp_path / "store" / kept.directory / MANIFEST_FILE).write_bytes(kept.encode())
    (tmp_path / "store" / kept.key).write_bytes(SNAPSHOT_BYTES)
    private = Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
    )
    (tmp_path / "state" / "id").write_bytes(private)
    (tmp_path / "state" / "id").chmod(0o600)
    there.change("known_hosts: ", "port: 9, known_hosts: ")
    return there


@contextmanager
def silent_port(host: str = "127.0.0.1", port: int = 0) -> Iterator[int]:
    """It accepts connections, and says nothing."""
    with socket.create_server((host, port)) as server:
        yield server.getsockname()[1]


@contextmanager
def hanging_store(place: Place) -> Iterator[str]:
    (place.root / "secret").write_text("secret")
    keys = f"access_key: file:{place.root}/secret, secret_key: file:{place.root}/secret"
    with silent_port() as port:
        s3 = f"s3: {{bucket: backups, endpoint: http://127.0.0.1:{port}, {keys}}}"
        place.change(f"directory: {place.root}/store", s3)
        yield "did not answer for 10 s"


@contextmanager
def hanging_sshd(place: Place) -> Iterator[str]:
    with ExitStack() as stack:
        port = find_free_port()  # one that the kernel chooses for the first host may be in use on the others
        for host in HOSTS:
            stack.enter_context(silent_port(host, port))
        place.change("port: 9", f"port: {port}")
        key = paramiko.ECDSAKey.generate()
        pinned = [f"[{host}]:{port} {key.get_name()} {key.get_base64()}\n" for host in HOSTS]
        (place.root / "state" / "known_hosts").write_text("".join(pinned))
        yield "it accepts the connection but sends nothing"


@contextmanager
def hanging_node(place: Place) -> Iterator[str]:
    """It lets us in, and no command ends there."""
    key = paramiko.ECDSAKey.generate()
    with sshd(key, profile="sleep 60") as there:
        place.change("port: 9", f"port: {there.port}")
        pinned = f"[127.0.0.1]:{there.port} {key.get_name()} {key.get_base64()}\n"
        (place.root / "state" / "known_hosts").write_text(pinned)
        yield "a did not answer within 10 s"


@contextmanager
def hanging_etcd(place: Place) -> Iterator[str]:
    with ExitStack() as stack:
        for host in HOSTS:
            place.change(f"http://{host}:11", f"http://{host}:{stack.enter_context(silent_port(host))}")
        yield "it did not answer in time"


@contextmanager
def hanging_api_server(place: Place) -> Iterator[str]:
    with silent_port() as port:
        url = f"https://127.0.0.1:{port}"
        ca = create_authority("demo")
        (place.root / "kubeconfig").write_bytes(format_kubeconfig(url, ca.pair.cert, ca.sign("admin"), "admin"))
        kubernetes = f"{{kubeconfig: 'file:{place.root}/kubeconfig', api_urls: ['{url}']}}"
        place.config.write_text(f"{place.config.read_text()}    kubernetes: {kubernetes}\n")
        yield f"no answer in time from {url}"


Hang = Callable[[Place], AbstractContextManager[str]]  # says how it is named
LOOK = ("--verbose", "inspect demo --verbose", "plan restore demo", "plan replace-member demo a", "doctor demo")
PLANNED = ("tidy demo",)  # what begins an operation waits longer: a node may only be busy
STORED = ("snapshots ls", "snapshots show demo/latest", "snapshots prune demo", "keys ls demo", "operations show x-1")
HANGS: tuple[tuple[Hang, tuple[str, ...]], ...] = (
    (hanging_store, (*LOOK[:3], "doctor demo", *STORED)),
    (hanging_sshd, (*LOOK, "hosts ls demo", *PLANNED)),
    (hanging_node, (*LOOK, *PLANNED)),
    (hanging_etcd, ("doctor demo --verbose", "defrag demo --confirm demo")),
    (hanging_api_server, ("inspect demo",)),
)


@pytest.mark.parametrize(("hangs", "commands"), HANGS, ids=[hangs.__name__ for hangs, _ in HANGS])
def test_read_only_commands_name_hanging_target_in_time(place: Place, hangs: Hang, commands: tuple[str, ...]) -> None:
    def look(command: str) -> str:
        began = time.monotonic()
        done = run_quorate("--config", str(place.config), *command.split(), timeout_s=60)
        took_s, said = time.monotonic() - began, " ".join((done.stdout + done.stderr).split())
        wrong = f"took {took_s:.1f} s; " * (took_s > ENDED_S) + f"does not say {named!r}: {said}" * (
            named not in said
        )
        return f"quorate {command}: {wrong}" if wrong else ""

    run_quorate("--version", timeout_s=60)  # the imports of all commands
    with hangs(place) as named, ThreadPoolExecutor(AT_ONCE) as pool:
        assert "\n".join(filter(None, pool.map(look, commands))) == ""


@pytest.mark.long
def test_restore_waits_longer_for_busy_node(place: Place) -> None:
    with hanging_node(place):
        done = run_quorate("--config", str(place.config), "restore", "demo", "--confirm", "demo", timeout_s=90)
    assert done.returncode == 4, done.stdout + done.stderr
    assert "a did not answer within 30 s" in " ".join((done.stdout + done.stderr).split())
    assert done.stderr.endswith(" --timeout 60s restore demo\n")
