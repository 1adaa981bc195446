"""The programs that Quorate needs on a node: those of its packages, and those of etcd from the store."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.common.digest_fields import NotApproved

# The programs that Quorate calls on a node and that a small Linux may lack, with their packages.
# Each system with systemd has the others: a shell, bash, coreutils, grep, sed and util-linux.


@dataclass(frozen=True, slots=True)
class NeededPackage:
    programs: tuple[str, ...]
    debian: str  # also the name on Ubuntu
    rocky: str  # also the name on Red Hat
    consequence: str  # of its absence
    is_required: bool = False  # a backup or a restore can fail without it
    presence_test: str = ""  # a shell command, if the programs on the PATH do not decide

    @property
    def script(self) -> str:
        test = self.presence_test or " && ".join(f"command -v {each}" for each in self.programs)
        return rf"{{ {test}; }} >/dev/null || printf 'no-package\t%s\n' {self.debian}"


NEEDED_PACKAGES = (
    NeededPackage(("awk",), "mawk", "gawk", "Quorate cannot read mounts and free space", is_required=True),
    NeededPackage(("pidof",), "sysvinit-utils", "procps-ng", "Quorate cannot find etcd's process", is_required=True),
    NeededPackage(("find", "xargs"), "findutils", "findutils", "a restore fails", is_required=True),
    NeededPackage(("tar",), "tar", "tar", "backups get no certificates or other files", is_required=True),
    NeededPackage(("gzip",), "gzip", "gzip", "Quorate cannot read a stopped member's log", is_required=True),
    NeededPackage(
        ("matchpathcon",),
        "selinux-utils",
        "libselinux-utils",
        "a restore cannot give its SELinux label to a data directory that was deleted",
        is_required=True,
        presence_test="[ ! -e /sys/fs/selinux/enforce ] || command -v matchpathcon",
    ),
    NeededPackage(
        ("dbus-daemon", "dbus-broker"),
        "dbus",
        "dbus",
        "no member can join there",
        presence_test="[ ! -d /run/systemd/system ] || [ -S /run/dbus/system_bus_socket ]",
    ),
    NeededPackage(("nft",), "nftables", "nftables", "a restore cannot keep clients out until it has verified etcd"),
    NeededPackage(("ip", "ss"), "iproute2", "iproute", "Quorate cannot read the node's addresses and connections"),
    NeededPackage(("cmp",), "diffutils", "diffutils", "Quorate cannot compare files that it puts back"),
    NeededPackage(("openssl",), "openssl", "openssl", "Quorate cannot renew certificates"),
)
PACKAGES_SCRIPT = "\n".join(each.script for each in NEEDED_PACKAGES)


@dataclass(frozen=True, slots=True)
class MissingPackage:
    package: NeededPackage
    nodes: tuple[str, ...]

    @property
    def evidence(self) -> str:
        programs = " or ".join(self.package.programs)
        return f"program {programs} is missing on {', '.join(self.nodes)}, so {self.package.consequence}"

    @property
    def names(self) -> str:
        debian, rocky = self.package.debian, self.package.rocky
        return debian if debian == rocky else f"{debian} on Debian or Ubuntu, or {rocky} on Rocky"

    def describe(self) -> str:
        return f"The {self.evidence}. Install the package {self.names}."


def parse_missing_packages(rows: Iterable[list[str]]) -> frozenset[str]:
    return frozenset(row[1] for row in rows if row[0] == "no-package" and len(row) == 2)


def list_missing_packages(missing_by_node: Mapping[str, frozenset[str]]) -> Iterator[MissingPackage]:
    """List each missing package once, with all nodes that lack it."""
    for package in NEEDED_PACKAGES:
        if nodes := tuple(name for name, missing in missing_by_node.items() if package.debian in missing):
            yield MissingPackage(package, nodes)


# A program of etcd in the store or in `etcd.programs`, as described to the code that uploads it to a node.

UNSIGNED_TOOL_GATE = "tool-unsigned"


@dataclass(frozen=True, slots=True)
class StoredTool:
    """`sha256` and `size_bytes` belong to the program, `stored_sha256` to the packed object."""

    key: str
    program: str
    version: str
    size_bytes: int
    sha256: str
    stored_sha256: str
    # Why no trusted key vouches for it; then it runs only if a person says so. That depends on the keys of who looks,
    # so the digest covers the hash and the override instead.
    unsigned: NotApproved[str] = ""

    @property
    def is_local(self) -> bool:
        """Tell whether the tool comes from `etcd.programs`. Then `key` is that path on Quorate's machine."""
        return not self.stored_sha256

    def may_run(self, overrides: Collection[str]) -> bool:
        return not self.unsigned or UNSIGNED_TOOL_GATE in overrides
