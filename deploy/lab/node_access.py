"""Commands and files on a node, through Docker: they need neither SSH nor the node's network."""

import tarfile
from io import BytesIO
from typing import TYPE_CHECKING

from docker.errors import APIError, NotFound

from deploy.lab import engine
from deploy.lab.errors import LabError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from docker.models.containers import Container

    from deploy.lab.spec import Lab, Node


def node_exec(lab: Lab, node: Node | str, argv: Sequence[str]) -> tuple[int, str]:
    """Run it inside the node, beside SSH and past every cut."""
    ran = get_container(lab, node).exec_run(list(argv))
    return int(ran.exit_code or 0), ran.output.decode(errors="replace")


def get_container(lab: Lab, node: Node | str) -> Container:
    """Return the node's container, running or not."""
    wanted = lab.node(node) if isinstance(node, str) else node
    if not (client := engine.find_engine()):
        raise LabError("no Docker engine answers, so the lab's nodes are down: `make lab-up` starts it again")
    try:
        return client.containers.get(wanted.container)
    except NotFound as error:
        raise LabError(f"{wanted.name} has no container any more; `make lab-up LAB={lab.name}`") from error


def run_checked(lab: Lab, node: Node, *argv: str) -> str:
    """Run a command on the node; a failure is an error."""
    try:
        code, output = node_exec(lab, node, argv)
    except APIError as error:
        raise LabError(f"{node.name} does not run: {error.explanation}; `start-node` it first") from error
    if code:
        raise LabError(f"{node.name}: `{' '.join(argv)[:80]}` ended with {code}: {output.strip()[-300:]}")
    return output


def read_node_file(lab: Lab, node: Node, path: str) -> bytes:
    """Read a file through Docker's archive call, which unlike `exec` loses no output under load."""
    with tarfile.open(fileobj=BytesIO(b"".join(get_container(lab, node).get_archive(path)[0]))) as archive:
        file = archive.extractfile(archive.getmembers()[0])
        return file.read() if file else b""
