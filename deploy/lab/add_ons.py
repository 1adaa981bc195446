"""Other people's programs that run on this machine against a lab's Kubernetes: two operators, and a KMS plugin."""

import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.binaries import Recipe, download_module, make_recipe
from deploy.lab.errors import LabError
from deploy.lab.parts import replace_link
from deploy.lab.pki import create_authority
from deploy.lab.process import poll_until
from deploy.lab.toolchain import find_go
from deploy.lab.wreck import get_container

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from deploy.lab.lab import Lab
    from deploy.lab.process import Say

ECK_MODULE, CLOUDNATIVE_PG_MODULE = "github.com/elastic/cloud-on-k8s/v3", "github.com/cloudnative-pg/cloudnative-pg"
ECK = Recipe("eck", "3.5.0", (("elastic-operator", f"{ECK_MODULE}/cmd"),), (ECK_MODULE,), 400)
CLOUDNATIVE_PG = Recipe(
    "cloudnative-pg", "1.31.0", (("manager", f"{CLOUDNATIVE_PG_MODULE}/cmd/manager"),), (CLOUDNATIVE_PG_MODULE,), 400
)
KMS_PLUGIN = Recipe(
    "kms", "0.34.3", (("kms-plugin", "."),), ("k8s.io/kms",), 40, source=Path(__file__).parent / "kms_plugin/main.go"
)
DEFINITIONS = {ECK: "config/crds/v1/all-crds.yaml", CLOUDNATIVE_PG: "config/crd/bases"}
OPERATOR_NAMESPACE = "default"
KMS_SOCKET = "/tmp/kms.sock"  # on each node; the sandbox has a /tmp of its own, which must not hide it


def find_definitions(operator: Recipe, say: Say) -> Path:
    """Return the file or the folder with the CustomResourceDefinitions of an operator."""
    return download_module(operator.modules[0], operator.version, find_go(say)) / DEFINITIONS[operator]


@contextmanager
def run_eck(lab: Lab, say: Say) -> Iterator[None]:
    flags = ("--enable-webhook=false", "--enable-leader-election=false", "--disable-telemetry", "--metrics-port=0")
    words = ("manager", f"--operator-namespace={OPERATOR_NAMESPACE}", "--elasticsearch-observation-interval=0")
    with run_add_on(lab, ECK, (*words, *flags), {}, say):
        yield


@contextmanager
def run_cloudnative_pg(lab: Lab, say: Say) -> Iterator[None]:
    """Run the operator. Nobody calls its webhooks, but it needs a port and a certificate for them."""
    create_authority("cloudnative-pg").pair.write(lab.folder, "apiserver")
    for architecture in ("amd64", "arm64"):  # it looks for the program of its pods in its working directory
        replace_link(lab.folder / f"operator/manager_{architecture}", CLOUDNATIVE_PG.path("manager"))
    with socket.create_server(("127.0.0.1", 0)) as free:
        words = ("controller", "--metrics-bind-address=0", f"--webhook-port={free.getsockname()[1]}")
    variables = {"OPERATOR_NAMESPACE": OPERATOR_NAMESPACE, "WEBHOOK_CERT_DIR": str(lab.folder)}
    with run_add_on(lab, CLOUDNATIVE_PG, words, variables, say):
        yield


@contextmanager
def run_kms_plugin(lab: Lab, say: Say) -> Iterator[None]:
    """Serve `KMS_SOCKET` on all nodes, with one key."""
    sockets = [Path(f"/proc/{get_container(lab, each).attrs['State']['Pid']}/root{KMS_SOCKET}") for each in lab.nodes]
    with run_add_on(lab, KMS_PLUGIN, list(map(str, sockets)), {}, say):
        if not poll_until(lambda: all(map(Path.exists, sockets)), 30):
            raise LabError(f"the KMS plugin does not listen; its log is in {lab.folder}")
        for path in sockets:
            path.chmod(0o666)  # the API server of a sandbox does not run as root
        yield


@contextmanager
def run_add_on(
    lab: Lab, recipe: Recipe, words: Sequence[str], variables: Mapping[str, str], say: Say
) -> Iterator[None]:
    """Build and run a program. LabError if it has ended before the block has."""
    make_recipe(recipe, say)
    argv, log = (str(recipe.path(recipe.programs[0][0])), *words), lab.folder / f"{recipe.part}.log"
    environment = {"KUBECONFIG": str(lab.kubeconfig), "HOME": str(lab.folder), **variables}
    with (
        log.open("w") as output,
        subprocess.Popen(argv, cwd=lab.folder, env=environment, stdout=output, stderr=output) as process,
    ):
        try:
            yield
            if process.poll() is not None:
                raise LabError(f"{recipe.part} has ended: {log.read_text()[-1000:]}")
        finally:
            process.kill()
