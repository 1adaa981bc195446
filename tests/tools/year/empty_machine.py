"""The machine of a person who meets Quorate during an incident: an SSH key, no inventory and no state.

The person types `quorate init USER@NODE`, with `--kubeconfig` if no node has one, and with a local mirror of etcd's
release on K3s. Afterwards the former installation starts again.
"""

import shlex
import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

import yaml

from deploy.demo.workstation import KUBECONFIG, Workstation
from deploy.lab.k3s_program import ETCD_VERSION
from tests.support.etcd.etcd_mirror import serve_etcd_release
from tests.tools.robustness.product import Product
from tests.tools.year.site import CommandError

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.tools.year.site import Site


@dataclass(frozen=True, slots=True, kw_only=True)
class NewInstallation(Product):
    """The command line in a directory of its own, which is also $HOME."""

    home: Path

    @property
    def state(self) -> Path:
        return self.home / "state"

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["quorate", *words],
            cwd=self.home,
            env=Workstation(self.lab, self.home).environment,
            capture_output=True,
            text=True,
            timeout=self.timeout_s,
            check=False,
            stdin=subprocess.DEVNULL,
        )


@contextmanager
def begin_with_init(site: Site) -> Iterator[subprocess.CompletedProcess[str]]:
    """Type `init` on an empty machine, and yield its answer. The site uses that machine during the block."""
    usual, machine = site.product, Workstation(site.lab, site.lab.folder / f"empty-{site.number}")
    machine.create_home()
    site.product = NewInstallation(usual.lab, usual.timeout_s, home=machine.home)
    with ExitStack() as stack:
        stack.callback(setattr, site, "product", usual)
        stack.callback(setattr, site, "drafted_name", "")
        stack.callback(site.product.down)
        options = ["--kubeconfig", KUBECONFIG] if site.lab.spec.control_plane in ("systemd", "external") else []
        if site.lab.spec.shape == "k3s":  # the mirror stands in for GitHub
            options += shlex.split(stack.enter_context(serve_etcd_release(machine.home, ETCD_VERSION)).options)
        ran = site.product.run("init", machine.node, *options)
        site.drafted_name = adopt_inventory(machine.home / "quorate.yaml", ran)
        yield ran


def adopt_inventory(path: Path, ran: subprocess.CompletedProcess[str]) -> str:
    """Turn off the console, whose port another daemon of this machine may have. Return the name of the cluster."""
    if not path.exists():
        raise CommandError(f"`quorate init` has written no inventory: {ran.stdout}{ran.stderr}")
    inventory = yaml.safe_load(path.read_text())
    inventory.pop("console", None)
    path.write_text(yaml.safe_dump(inventory, sort_keys=False))
    return str(next(iter(inventory["clusters"])))
