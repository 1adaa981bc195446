"""Which programs a lab needs, and where they are once made."""

import io
import shutil
import tarfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.binaries import CONTROL_PLANE, CRICTL, NODE_AGENT, TEMPORAL, VERSITYGW, Recipe, make_recipe
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.distributions import find_distribution
from deploy.lab.errors import LabError
from deploy.lab.etcd_release import DEBIAN_ETCD, debian_etcd_folder, etcd_programs, get_next_release, get_release
from deploy.lab.newer_programs import install_build_needs, list_newer_recipes
from deploy.lab.pod_images import get_folder as pod_images
from deploy.lab.spec import LABEL

if TYPE_CHECKING:
    from docker import DockerClient

    from deploy.lab.process import Say
    from deploy.lab.spec import LabSpec

KUBERNETES_PARTS: dict[str, tuple[Recipe, ...]] = {
    "none": (),
    "systemd": (CONTROL_PLANE,),
    "static-pods": (CONTROL_PLANE, NODE_AGENT, CRICTL),
    "external": (CONTROL_PLANE,),
    "distribution": (),
}
UNPACK = (
    "set -e; cd /tmp; apt-get -qq update; apt-get -qq download etcd-server etcd-client; "
    "for deb in *.deb; do dpkg-deb -x $deb /unpacked; done"
)


def list_recipes(spec: LabSpec) -> tuple[Recipe, ...]:
    """Return the programs that this lab needs."""
    wanted = (*(() if spec.etcd == "3.4" else (get_release(spec),)), VERSITYGW, TEMPORAL)
    kubernetes = KUBERNETES_PARTS[spec.control_plane]
    if spec.sandbox and (distribution := find_distribution(spec)) and not distribution.api_server:
        kubernetes = (CONTROL_PLANE,)
    return (*wanted, *filter(None, [get_next_release(spec)]), *kubernetes, *list_newer_recipes(spec))


def make_parts(spec: LabSpec, say: Say) -> None:
    """Make all programs side by side; the ones on the host also get a name without a version."""
    install_build_needs(spec, say)
    recipes = list_recipes(spec)
    with ThreadPoolExecutor(len(recipes)) as pool:
        list(pool.map(partial(make_recipe, say=say), recipes))
    with lock_cache("links"):
        for recipe in (TEMPORAL, VERSITYGW):
            for name, _ in recipe.programs:
                replace_link(get_cache() / "bin" / name, recipe.path(name))


def node_programs(spec: LabSpec) -> list[Path]:
    """The folders a node sees under /opt, named for the part; etcd of a static pod is in its image alone."""
    parts = [recipe.folder for recipe in (*KUBERNETES_PARTS[spec.control_plane], *list_newer_recipes(spec))]
    if spec.control_plane == "static-pods":
        return [*parts, pod_images(spec)]
    return [etcd_programs(spec), *parts]


def sandbox_programs(spec: LabSpec) -> list[Path]:
    """An etcd, and an API server where the cluster has one."""
    distribution = find_distribution(spec)
    api_server = (distribution.api_server if distribution else None) or CONTROL_PLANE
    recipes = (*(() if spec.control_plane == "none" else (api_server,)), *list_newer_recipes(spec))
    return [etcd_programs(spec), *(each.folder for each in recipes)]


def make_debian_etcd(client: DockerClient, image: str, say: Say) -> None:
    """etcd 3.4 is no Go module: Debian's packages, unpacked in a container and not installed."""
    folder = debian_etcd_folder()
    with lock_cache("build-etcd"):
        if (folder / "etcdctl").is_file():
            return
        say(f"lab: unpacking etcd {DEBIAN_ETCD} from Debian's packages (usually 10 s)")
        beside = get_cache() / "work" / "etcd-3.4"
        for stale in (beside, folder):
            shutil.rmtree(stale, ignore_errors=True)
        with tarfile.open(fileobj=io.BytesIO(fetch_packaged_programs(client, image))) as unpacked:
            unpacked.extractall(beside)
        folder.parent.mkdir(parents=True, exist_ok=True)
        (beside / "bin").rename(folder)


def fetch_packaged_programs(client: DockerClient, image: str) -> bytes:
    """The packages' programs as a tar; through the archive call, for logs mangle what is no text."""
    container = client.containers.create(image, ["-c", UNPACK], entrypoint="/bin/sh", labels={LABEL: "-"})
    try:
        container.start()
        if container.wait()["StatusCode"]:
            raise LabError(f"Debian's etcd packages could not be had: {container.logs().decode()[-300:]}")
        return b"".join(container.get_archive("/unpacked/usr/bin")[0])
    finally:
        container.remove(force=True, v=True)


def replace_link(name: Path, target: Path) -> None:
    """Replace a link in one step: another lab may be starting the program."""
    name.parent.mkdir(parents=True, exist_ok=True)
    if name.is_symlink() and name.resolve() == target:
        return
    beside = name.with_suffix(".new")
    beside.unlink(missing_ok=True)
    beside.symlink_to(target)
    beside.replace(name)
