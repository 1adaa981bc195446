"""The images of static pods: the lab's own programs under the names that kubeadm asks for."""

import os
import platform
import shutil
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.lab.binaries import CONTROL_PLANE, KUBERNETES, Recipe
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.etcd_release import get_next_release, get_release, image_programs
from deploy.lab.image import build_image

if TYPE_CHECKING:
    from pathlib import Path

    from docker import DockerClient

    from deploy.lab.process import Say
    from deploy.lab.spec import LabSpec

REPOSITORY = "quorate.lab"
PAUSE = "3.10.1"  # what kubeadm asks for; containerd.toml says the same
# conda-forge's programs need no library, but they are position-independent and start through the dynamic loader.
LOADER = "/lib/ld-linux-aarch64.so.1" if platform.machine() == "aarch64" else "/lib64/ld-linux-x86-64.so.2"
PACKAGED_DOCKERFILE = """FROM {node} AS debian
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends {name} \\
 && mkdir -p /out/run /out/tmp && p=$(command -v {name}) && cp -L --parents $p $(ldd $p | grep -o '/[^ ]*') /out
FROM scratch
COPY --from=debian /out /
ENV PATH=/usr/sbin:/usr/bin
"""


@dataclass(frozen=True, slots=True)
class PodImage:
    """One image and the programs in it. Like the published images, it has no shell."""

    name: str
    tag: str
    programs: tuple[Path, ...] = ()
    is_packaged: bool = False  # its program is that of Debian's package of its name

    @property
    def reference(self) -> str:
        return f"{REPOSITORY}/{self.name}:{self.tag}"

    def dockerfile(self, node_image: str) -> str:
        if self.is_packaged:
            return PACKAGED_DOCKERFILE.format(node=node_image, name=self.name)
        if not self.programs:
            return f'FROM scratch\nCOPY --from={node_image} /usr/bin/catatonit /pause\nENTRYPOINT ["/pause", "-P"]\n'
        copies = "".join(f"COPY {program.name} /usr/local/bin/\n" for program in self.programs)
        return f"FROM scratch\nCOPY --from={node_image} {LOADER} {LOADER}\n{copies}ENV PATH=/usr/local/bin\n"


BUSYBOX, HAPROXY, KEEPALIVED = (
    PodImage(name, "debian", is_packaged=True) for name in ("busybox", "haproxy", "keepalived")
)


def etcd_tag(spec: LabSpec) -> str:
    """kubeadm reads the version from it, and chooses its flags by that."""
    return build_etcd_image(get_release(spec)).tag


def build_etcd_image(release: Recipe) -> PodImage:
    return PodImage("etcd", f"{release.version}-0", tuple(release.path(name) for name in image_programs(release)))


def list_images(spec: LabSpec) -> tuple[PodImage, ...]:
    """Everything that kubeadm's four manifests name, the sandbox, and the etcd to upgrade to."""
    components = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
    return (
        PodImage("pause", PAUSE),
        *(build_etcd_image(release) for release in list_releases(spec)),
        *(PodImage(name, f"v{KUBERNETES}", (CONTROL_PLANE.path(name),)) for name in components),
        *((BUSYBOX, HAPROXY, KEEPALIVED) if spec.variant == "virtual-ip" else ()),
    )


def list_releases(spec: LabSpec) -> tuple[Recipe, ...]:
    return get_release(spec), *filter(None, [get_next_release(spec)])


def get_folder(spec: LabSpec) -> Path:
    """Archives as `docker save` writes them; a node imports all of one folder."""
    versions = "-and-".join(release.version for release in list_releases(spec))
    return get_cache() / "pod-images" / "-".join(filter(None, (KUBERNETES, "etcd", versions, spec.variant)))


def make_pod_images(client: DockerClient, node_image: str, spec: LabSpec, say: Say) -> None:
    """Unless the cache has them."""
    with lock_cache("pod-images"):
        missing = [image for image in list_images(spec) if not get_archive(spec, image).is_file()]
        if missing:
            say(f"lab: making {len(missing)} images of the control plane's programs (usually 15 s)")
        for image in missing:
            make_archive(client, node_image, image, get_archive(spec, image))


def get_archive(spec: LabSpec, image: PodImage) -> Path:
    is_next = image.name == "etcd" and image.tag != etcd_tag(spec)
    return get_folder(spec) / f"{'next-' if is_next else ''}{image.name}.tar"


def make_archive(client: DockerClient, node_image: str, image: PodImage, into: Path) -> None:
    """Build an image, save it and remove it from the engine. The archive is renamed when it is complete."""
    work = get_cache() / "work" / "pod-images" / image.name
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    (work / "Dockerfile").write_text(image.dockerfile(node_image))
    for program in image.programs:
        os.link(program, work / program.name)
    build_image(client, image.reference, work, lambda _: None)
    saved = work / "saved.tar"
    with saved.open("wb") as sink:
        sink.writelines(client.images.get(image.reference).save(named=image.reference))
    client.images.remove(image.reference)
    into.parent.mkdir(parents=True, exist_ok=True)
    saved.replace(into)
    shutil.rmtree(work)
