"""The disk image of the virtual machines: Debian 13 with SELinux on XFS, built once from `virtual_machine/`."""

import shutil
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab import apt
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.image import hash_image_sources
from deploy.lab.process import run_program

if TYPE_CHECKING:
    from deploy.lab.process import Say

RECIPE = Path(__file__).parent / "virtual_machine"
RELEASE = "trixie"
DISK_SIZE_BYTES = 3 << 30
FILE_CONTEXTS = "/etc/selinux/default/contexts/files/file_contexts"

# `pivot_root` drops the host's mounts, which the namespace would otherwise keep busy for minutes.
_INSTALL = """
cp --recursive "$1/files/." "$1/install" "$2"
cp /etc/hosts "$2/etc/hosts"
mount --bind "$2" "$2"
cd "$2"
mount -t proc proc proc
pivot_root . mnt
umount --lazy /mnt
sh /install
rm /install
"""
_FILL_DISK = f"""
mount -o loop "$2" "$3"
cp --archive "$1/." "$3"
chroot "$3" setfiles -F -m {FILE_CONTEXTS} /
umount "$3"
"""


def make_image(say: Say) -> Path:
    """Return the folder with `root.img`, `vmlinuz` and `initrd.img`. Build it unless the cache has it."""
    folder = get_cache() / "virtual-machine" / hash_recipe(RECIPE)
    with lock_cache("virtual-machine"):
        if not folder.is_dir():
            say("lab: building the image of the virtual machines, Debian 13 with SELinux (usually 3 min)")
            work = get_cache() / "work" / "virtual-machine"
            shutil.rmtree(work, ignore_errors=True)
            install_debian(work / "tree", say)
            pack_tree(work / "tree", work / "image", say)
            folder.parent.mkdir(exist_ok=True)
            (work / "image").rename(folder)
            shutil.rmtree(work)
    return folder


def hash_recipe(recipe: Path) -> str:
    files = sorted(path for path in recipe.rglob("*") if path.is_file())
    named = (str(file.relative_to(recipe)).encode() + b"\0" + file.read_bytes() for file in files)
    return hash_image_sources(RELEASE.encode(), *named)


def install_debian(tree: Path, say: Say) -> None:
    tree.mkdir(parents=True)
    run_program(["debootstrap", "--variant=minbase", RELEASE, str(tree), *find_mirror()], get_log_path(), say)
    run_with_own_mounts(_INSTALL, RECIPE, tree, say=say)


def find_mirror() -> list[str]:
    """Return the mirror of Debian that apt uses. On another system return none, so debootstrap takes its own."""
    apt.update_index()
    query = ("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian")
    return apt.run_apt(query, get_cache()).split()[:1]


def pack_tree(tree: Path, folder: Path, say: Say) -> None:
    """Copy the tree onto a disk, and label it there. QEMU loads the kernel itself, so there is no boot loader."""
    folder.mkdir()
    for name in ("vmlinuz", "initrd.img"):
        shutil.copyfile(next((tree / "boot").glob(f"{name}-*")), folder / name)
    create_disk(folder / "root.img", say)
    mount_point = folder.with_name("mount")
    mount_point.mkdir()
    run_with_own_mounts(_FILL_DISK, tree, folder / "root.img", mount_point, say=say)


def create_disk(path: Path, say: Say) -> None:
    with path.open("xb") as disk:
        disk.truncate(DISK_SIZE_BYTES)
    run_program(["mkfs.xfs", "-q", str(path)], get_log_path(), say)


def run_with_own_mounts(script: str, *paths: Path, say: Say) -> None:
    """Run a shell script whose mounts and processes end with it, also if it fails."""
    unshare = ("unshare", "--mount", "--pid", "--fork", "--kill-child")
    run_program([*unshare, "sh", "-euc", script, "sh", *map(str, paths)], get_log_path(), say)


def get_log_path() -> Path:
    return get_cache() / "logs" / "virtual-machine.log"
