"""A real etcd cluster of three processes, which any number of inventory entries can share."""

import signal
import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from deploy.lab.binaries import ETCD
from deploy.lab.errors import LabError
from deploy.lab.https import Caller, Identity, NoAnswerError
from deploy.lab.load import SEED, build_value, encode_base64
from deploy.lab.process import last_line, poll_until
from worker.runtime.temporal_server import find_free_port

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from deploy.lab.pki import Authority

RELEASE = ETCD["3.6"]
DATA_DIR = "/var/lib/etcd"  # below the root of a member
MEMBER_NAMES = ("etcd-1", "etcd-2", "etcd-3")
START_S = 60
VALUE_BYTES, VALUES_PER_MIB = 4096, 256


def choose_url() -> str:
    return f"https://127.0.0.1:{find_free_port()}"


@dataclass(slots=True)
class MemberProcess:
    """One etcd process. The folder `root` stands for the file system of its node."""

    name: str
    root: Path
    client_url: str = field(default_factory=choose_url)
    peer_url: str = field(default_factory=choose_url)
    argv: tuple[str, ...] = ()
    process: subprocess.Popen[bytes] | None = None
    is_frozen: bool = False

    @property
    def pid(self) -> int:
        """The id of the process; 0 while there is none."""
        return self.process.pid if self.process else 0

    def start(self) -> None:
        """Start the process, or let a frozen one continue."""
        self.is_frozen = False
        if self.process:
            self.process.send_signal(signal.SIGCONT)
            return
        self.root.mkdir(exist_ok=True)
        with (self.root / "etcd.log").open("ab") as log:
            self.process = subprocess.Popen(
                self.argv, cwd=self.root, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def freeze(self) -> None:
        """Make the member and its node silent. Their connections stay open."""
        assert self.process
        self.process.send_signal(signal.SIGSTOP)
        self.is_frozen = True

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None


@dataclass(frozen=True, slots=True)
class EtcdProcesses:
    folder: Path
    members: tuple[MemberProcess, ...]

    def start(self) -> None:
        """Start the members that do not run, and wait until each takes a write."""
        for member in self.members:
            member.start()
        if not poll_until(self._is_serving, START_S):
            raise LabError(f"etcd does not start: {last_line(self.members[0].root / 'etcd.log')}")

    def write_values(self, mib: int) -> None:
        caller = self._connect(self.members[0])
        for number in range(mib * VALUES_PER_MIB):
            key, value = b"/bench/%06d" % number, build_value(SEED, number, VALUE_BYTES)
            caller.call("POST", "/v3/kv/put", {"key": encode_base64(key), "value": encode_base64(value)})

    def _is_serving(self) -> bool:
        try:
            for member in self.members:
                self._connect(member).call("POST", "/v3/kv/put", {"key": encode_base64(b"/bench/started")})
        except NoAnswerError:
            return False
        return True

    def _connect(self, member: MemberProcess) -> Caller:
        files = (str(self.folder / name) for name in ("ca.crt", "server.crt", "server.key"))
        return Caller(member.client_url, Identity(*files))


@contextmanager
def run_etcd(folder: Path, authority: Authority) -> Iterator[EtcdProcesses]:
    """Run three members with mutual TLS."""
    authority.sign("server", hosts=("127.0.0.1",)).write(folder, "server")
    (folder / "ca.crt").write_bytes(authority.pair.cert)
    etcd = EtcdProcesses(folder, tuple(MemberProcess(name, folder / name) for name in MEMBER_NAMES))
    with ExitStack() as stack:
        for member in etcd.members:
            member.argv = build_etcd_argv(etcd, member)
            stack.callback(member.kill)
        etcd.start()
        yield etcd


def build_etcd_argv(etcd: EtcdProcesses, member: MemberProcess) -> tuple[str, ...]:
    tls = {
        "client-cert-auth": "true",
        "trusted-ca-file": etcd.folder / "ca.crt",
        "cert-file": etcd.folder / "server.crt",
        "key-file": etcd.folder / "server.key",
    }
    flags = {
        "name": member.name,
        "data-dir": f"{member.root}{DATA_DIR}",
        "listen-client-urls": member.client_url,
        "advertise-client-urls": member.client_url,
        "listen-peer-urls": member.peer_url,
        "initial-advertise-peer-urls": member.peer_url,
        "initial-cluster": ",".join(f"{each.name}={each.peer_url}" for each in etcd.members),
        "auto-compaction-retention": "24h",
        "log-level": "error",
        **tls,
        **{f"peer-{name}": value for name, value in tls.items()},
    }
    return (str(RELEASE.path("etcd")), *(f"--{name}={value}" for name, value in flags.items()))
