"""The node's image: built once, on Debian 12 from wherever it can be had."""

import hashlib
import os
import shutil
from pathlib import Path
from typing import TYPE_CHECKING

from docker.errors import APIError, ImageNotFound

from deploy.lab import apt
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.errors import LabError
from deploy.lab.process import run_program

if TYPE_CHECKING:
    from docker import DockerClient

    from deploy.lab.process import Say

BASE = "debian:bookworm-slim"
HERE = Path(__file__).parent
CONTEXT = ("Dockerfile", "lab-init")
POD_CONTEXT = HERE / "static_pods"


def node_image(client: DockerClient, say: Say) -> str:
    """The image's name, keyed by what it is made of."""
    name = f"quorate-lab-node:{hash_image_sources(*((HERE / each).read_bytes() for each in CONTEXT))}"
    with lock_cache("image"):
        if not has_image(client, name):
            base_image(client, say)
            say("lab: building the node's image, Debian with systemd and sshd (usually 40 s)")
            build_image(client, name, HERE, say)
    return name


def pod_node_image(client: DockerClient, say: Say) -> str:
    """The plain node's with containerd and what starts a kubelet, under a name of its own."""
    return derive_image(client, "pod-node", node_image(client, say), POD_CONTEXT, say)


def derive_image(client: DockerClient, kind: str, base: str, folder: Path, say: Say) -> str:
    """Build the Dockerfile of a folder on another image, unless that was done. Return the name."""
    made_of = (file.read_bytes() for file in sorted(folder.iterdir()))
    name = f"quorate-lab-{kind}:{hash_image_sources(base.encode(), *made_of)}"
    with lock_cache("image"):
        if not has_image(client, name):
            say(f"lab: building the image {kind} (usually 40 s)")
            build_image(client, name, folder, say, {"NODE": base})
    return name


def hash_image_sources(*made_of: bytes) -> str:
    """Twelve digits of what the image is made of."""
    return hashlib.sha256(b"\0".join(made_of)).hexdigest()[:12]


def has_image(client: DockerClient, name: str) -> bool:
    try:
        client.images.get(name)
    except ImageNotFound:
        return False
    return True


def build_image(
    client: DockerClient, name: str, folder: Path, say: Say, values: dict[str, str] | None = None
) -> None:
    """Build an image, and report the engine's steps as progress."""
    said: list[str] = []
    lines = client.api.build(
        path=str(folder),
        tag=name,
        rm=True,
        forcerm=True,
        labels={"quorate-lab-image": "node"},
        buildargs=values,
        decode=True,
    )
    for line in lines:
        if "error" in line:
            raise LabError(f"{name} did not build: {line['error']}: {''.join(said)[-600:].strip()}")
        said.append(line.get("stream", ""))
        if said[-1].startswith("Step "):
            say(f"  ... {said[-1].strip()[:100]}")


def base_image(client: DockerClient, say: Say) -> None:
    """The local one, else pulled, else bootstrapped from Debian's packages under the same name."""
    if has_image(client, BASE):
        return
    try:
        say(f"lab: pulling {BASE} (usually 10 s)")
        client.images.pull(*BASE.split(":"))
    except APIError as error:
        say(f"lab: cannot pull it ({str(error.explanation or error)[:100]})")
        bootstrap_debian(client, say)


def bootstrap_debian(client: DockerClient, say: Say) -> None:
    """debootstrap wants root: it makes device nodes and chroots."""
    if os.geteuid():
        raise LabError(f"neither a local {BASE} nor an image registry: load that image, or run this as root")
    if not shutil.which("debootstrap"):
        apt.install_packages(("debootstrap",), say)
    say(f"lab: making {BASE} with debootstrap instead (usually 45 s)")
    tree, packed, log = (
        get_cache() / "work" / "base",
        get_cache() / "work" / "base.tar",
        get_cache() / "logs" / "base.log",
    )
    shutil.rmtree(tree, ignore_errors=True)
    run_program(["debootstrap", "--variant=minbase", "bookworm", str(tree)], log, say)
    run_program(
        ["tar", "-C", str(tree), "--exclude=./var/cache/apt/archives/*.deb", "-cf", str(packed), "."], log, say
    )
    repository, tag = BASE.split(":")
    with packed.open("rb") as data:
        client.api.import_image_from_file(data, repository=repository, tag=tag)
    shutil.rmtree(tree)
    packed.unlink()
