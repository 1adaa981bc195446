"""The files that a new machine gets: those of an old one, with the new addresses and new certificates."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorate.engine.site_move import SiteMove
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.tar_archive import PackedFile
from quorate.remote.command import Command
from quorate.site.addresses import AddressRewrite
from quorate.site.bundle_contents import BundleContents, BundledNode
from quorate.site.bundled_server import BundledServer
from quorate.site.certificates import Authorities, CertificateRewrite
from quorate.site.server_files import build_server_files, read_server

KUBELET_PKI = "/var/lib/kubelet/pki"
# A kubelet renews its certificate only if the first of these is a link.
KUBELET_PAIR_LINK = f"{KUBELET_PKI}/kubelet-client-current.pem"
KUBELET_PAIR = f"{KUBELET_PKI}/kubelet-client-restored.pem"
# Files that describe a machine or come with its packages. The new machine keeps its own, if it has them.
MACHINE_FILES = (
    "/etc/resolv.conf",
    "/etc/hosts",
    "/etc/hostname",
    "/etc/machine-id",
    "/etc/localtime",
    "/etc/ssl/certs/",
    "/usr/",
)


@dataclass(frozen=True, slots=True)
class SiteFiles:
    """The files and directories of one new machine, by path."""

    files: Mapping[str, PackedFile] = field(repr=False)
    replaceable: frozenset[str] = frozenset()  # a file that the machine has at such a path serves as well
    unsigned: Mapping[str, str] = field(default_factory=dict)  # by path, the authority whose key is missing
    server: BundledServer | None = None  # of a distribution, as it would start with these files

    @property
    def paths(self) -> tuple[str, ...]:
        return tuple(sorted(path for path, each in self.files.items() if each.data is not None))


def build_site_files(bundle: BundleContents, move: SiteMove, member: str, authorities: Authorities) -> SiteFiles:
    own = move.get_new_machine(member)
    if bundle.settings.distribution:
        laid = build_server_files(bundle, move, own)
        machine_files = frozenset(path for path in laid if path.startswith(MACHINE_FILES))
        return SiteFiles(laid, machine_files, server=read_server(bundle, own.template, laid))
    template, addresses = bundle.nodes[own.template], AddressRewrite(move, own)
    files, unsigned, unchanged = dict[str, PackedFile](), dict[str, str](), set[str]()
    for old in select_files(template):
        certificates = CertificateRewrite(move, own, authorities)
        try:
            data = old.data and certificates.rewrite_text(addresses.rewrite_text(old.data.decode())).encode()
        except UnicodeDecodeError:
            data = old.data
        files[old.path] = replace(old, data=data)
        if data == old.data:
            unchanged.add(old.path)
        if certificates.unsigned:
            unsigned[old.path] = min(certificates.unsigned)
    kubelet = template.units.get(KUBELET_UNIT, {})
    packaged = {kubelet.get("FragmentPath", ""), *kubelet.get("DropInPaths", "").split()}
    replaceable = (path for path in unchanged if path in packaged or path.startswith(MACHINE_FILES))
    return SiteFiles(files, frozenset(replaceable), unsigned)


def select_files(template: BundledNode) -> Iterator[PackedFile]:
    """Leave out the files that a kubelet makes for itself, but for its present client certificate."""
    for path, each in template.files.items():
        if path == KUBELET_PAIR_LINK:
            yield replace(each, path=KUBELET_PAIR)
        elif not path.startswith(f"{KUBELET_PKI}/"):
            yield each


def build_account_commands(template: BundledNode) -> Iterator[Command]:
    """Create the missing groups and users that own the files or run the units. Their numbers may differ."""
    groups = {line.split(":")[2]: line.split(":")[0] for line in template.groups}
    for name in sorted(set(groups.values()) - {"root"}):
        yield Command(("sh", "-c", 'getent group "$0" >/dev/null || groupadd -r -- "$0"', name))
    for name, _, _, group, _, home, shell in (line.split(":") for line in template.users):
        if name != "root":
            script = 'getent passwd "$0" >/dev/null || useradd -r -M -g "$1" -d "$2" -s "$3" -- "$0"'
            yield Command(("sh", "-c", script, name, groups.get(group, group), home, shell))


def build_kubelet_start() -> tuple[Command, ...]:
    """Let the kubelet read its files. Without them it has failed, and may have reached systemd's limit of starts."""
    link = '[ ! -e "$0" ] || [ -e "$1" ] || { ln -sfT "$0" "$1" && sync -d "${1%/*}"; }'
    return (
        Command(("sh", "-c", link, KUBELET_PAIR, KUBELET_PAIR_LINK)),
        Command(("sh", "-c", 'systemctl reset-failed "$0"; systemctl restart "$0"', KUBELET_UNIT)),
    )


def build_kubelet_stop() -> tuple[Command, ...]:
    unlink = '[ "$(readlink "$1")" != "$0" ] || { rm -f "$1" && sync -d "${1%/*}"; }'
    return Command(("systemctl", "stop", KUBELET_UNIT)), Command(
        ("sh", "-c", unlink, KUBELET_PAIR, KUBELET_PAIR_LINK)
    )
