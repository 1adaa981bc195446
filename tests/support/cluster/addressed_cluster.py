"""A user of a cluster without SSH, and a load balancer before its members."""

import itertools
import json
import os
import shlex
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any


@dataclass
class Shell:
    """Types commands in one directory."""

    folder: Path
    variables: dict[str, str] = field(default_factory=dict)

    def type(self, line: str, *codes: int) -> str:
        """Return all output. The exit code has to be 0, or one of `codes`."""
        path = f"{Path(sys.executable).parent}:{self.variables.get('PATH', '')}:{os.environ['PATH']}"
        environment = {**os.environ, "COLUMNS": "200", **self.variables, "PATH": path}
        done = subprocess.run(
            ["bash", "-ec", line],
            cwd=self.folder,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=240,
        )
        assert done.returncode in (codes or (0,)), f"{line}\n{done.stdout}{done.stderr}"
        return done.stdout if line.endswith("-o json") else done.stdout + done.stderr

    def read(self, words: str, *codes: int) -> Any:
        return json.loads(self.type(f"quorate {words} -o json", *codes))

    def list_findings(self, cluster: str = "main") -> dict[str, Any]:
        return {each["id"]: each for each in self.read(f"inspect {shlex.quote(cluster)}", 0, 3)["findings"]}


@contextmanager
def open_shell(folder: Path) -> Iterator[Shell]:
    folder.mkdir()
    shell = Shell(folder)
    try:
        yield shell
    finally:
        if (folder / "state/daemon.json").exists():
            shell.type("quorate down")


@contextmanager
def balance_ports(ports: Sequence[int]) -> Iterator[int]:
    """Pass each connection to the next port that accepts it. Yield the port of the balancer."""
    turns = itertools.cycle(ports)

    def copy_bytes(source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def serve_client(client: socket.socket) -> None:
        with client:
            for port in itertools.islice(turns, len(ports)):
                with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as member:
                    threading.Thread(target=copy_bytes, args=(client, member), daemon=True).start()
                    copy_bytes(member, client)
                    return

    def accept_clients() -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=serve_client, args=(server.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=accept_clients, daemon=True).start()
        yield server.getsockname()[1]
        server.shutdown(socket.SHUT_RDWR)
