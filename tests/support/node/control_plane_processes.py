"""A real kube-apiserver and kube-controller-manager on loopback. There is no scheduler and no kubelet."""

import contextlib
import json
import os
import ssl
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, replace
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from deploy.lab.binaries import CONTROL_PLANE, make_recipe
from deploy.lab.pki import create_authority
from deploy.lab.process import poll_until
from quorate.drill.sandbox.api_server import ApiAnswer
from tests.support.etcd.etcd_processes import run_etcd
from worker.runtime.temporal_server import find_free_port

TOKEN = "token-of-the-test"
START_S = 240


@dataclass(frozen=True)
class ControlPlane:
    folder: Path
    port: int
    etcd_url: str = ""

    @property
    def environment(self) -> dict[str, str]:
        """The variables with which kubectl and helm reach this API server, and write only into its folder."""
        path = f"{CONTROL_PLANE.folder}:{os.environ['PATH']}"
        return {"PATH": path, "KUBECONFIG": str(self.folder / "kubeconfig"), "HOME": str(self.folder)}

    def run_shell(self, line: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["sh", "-c", line],
            env=self.environment,
            input=text,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )

    def check_shell(self, line: str, text: str = "") -> str:
        done = self.run_shell(line, text)
        assert done.returncode == 0, f"{line}\n{done.stdout}{done.stderr}"
        return done.stdout

    def read_object(self, words: str) -> Any:
        return json.loads(self.check_shell(f"kubectl get {words} -o json --show-managed-fields"))

    def get(self, path: str) -> ApiAnswer:
        """Answer as the API server of a sandbox does."""
        context = ssl.create_default_context(cafile=self.folder / "ca.crt")
        with contextlib.closing(HTTPSConnection("127.0.0.1", self.port, context=context, timeout=60)) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {TOKEN}"})
            response = connection.getresponse()
            return ApiAnswer(response.status, response.read())

    def has_path(self, path: str) -> bool:
        try:
            return self.get(path).status == 200
        except OSError:
            return False


@contextlib.contextmanager
def run_control_plane(folder: Path) -> Iterator[ControlPlane]:
    make_recipe(CONTROL_PLANE, print)
    plane = ControlPlane(folder, find_free_port())
    write_credentials(plane)
    with run_etcd("3.6", folder / "etcd") as etcd, contextlib.ExitStack() as processes:

        def start(program: str, ready_path: str, *flags: str) -> None:
            log = folder / f"{program}.log"
            output = processes.enter_context(log.open("wb"))
            process = subprocess.Popen([CONTROL_PLANE.path(program), *flags], stdout=output, stderr=output)
            processes.enter_context(process)
            processes.callback(process.kill)
            assert poll_until(lambda: plane.has_path(ready_path), START_S), log.read_text()[-2000:]

        start(
            "kube-apiserver",
            "/readyz",
            f"--etcd-servers={etcd.first.argv[etcd.first.argv.index('--listen-client-urls') + 1]}",
            "--bind-address=127.0.0.1",
            "--authorization-mode=RBAC",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            f"--secure-port={plane.port}",
            f"--tls-cert-file={folder}/server.crt",
            f"--tls-private-key-file={folder}/server.key",
            f"--token-auth-file={folder}/tokens",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={folder}/server.key",
            f"--service-account-signing-key-file={folder}/server.key",
            "--service-cluster-ip-range=10.96.0.0/16",
        )
        start(
            "kube-controller-manager",
            "/api/v1/namespaces/default/serviceaccounts/default",
            f"--kubeconfig={folder}/kubeconfig",
            "--secure-port=0",
            "--leader-elect=false",
            f"--service-account-private-key-file={folder}/server.key",
            f"--root-ca-file={folder}/ca.crt",
            f"--flex-volume-plugin-dir={folder}/plugins",
            "--pvclaimbinder-sync-period=1s",
        )
        yield replace(plane, etcd_url=etcd.first.target.url)


def write_credentials(plane: ControlPlane) -> None:
    authority = create_authority("kubernetes")
    (plane.folder / "ca.crt").write_bytes(authority.pair.cert)
    authority.sign("server", hosts=("127.0.0.1",)).write(plane.folder, "server")
    (plane.folder / "tokens").write_text(f"{TOKEN},admin,admin,system:masters\n")
    cluster = {"server": f"https://127.0.0.1:{plane.port}", "certificate-authority": str(plane.folder / "ca.crt")}
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
    }
    (plane.folder / "kubeconfig").write_text(json.dumps(kubeconfig))
