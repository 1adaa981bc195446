"""The files that a new machine gets: those of an old one, with the new addresses and new certificates."""

import base64
import posixpath
import shlex
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace

from quorate.common.advice import Advice
from quorate.common.errors import Refusal
from quorate.engine.approved_plan import NodePlan, SiteMove
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.node.flags.flag_edit import find_settings
from quorate.node.tar_archive import PackedFile
from quorate.ports import Certificates
from quorate.remote.command import Command, format_root_ssh
from quorate.restore.site.addresses import AddressRewrite
from quorate.restore.site.bundle_contents import BundleContents, BundledNode
from quorate.restore.site.certificates import (
    EMBEDDED_CERTIFICATE,
    NODE_USER_PREFIX,
    Authorities,
    CertificateRewrite,
    find_certificates,
)
from quorate.restore.site.server_files import BundledServer, build_server_files, read_old_server, read_server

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


# The name under which a kubelet registers: that in its settings, or else the host name of its machine.

HOSTNAME_FILE = "/proc/sys/kernel/hostname"


def has_given_name(bundle: BundleContents, name: str) -> bool:
    """Tell whether the settings of an old machine name its Node."""
    if bundle.settings.distribution:
        return bool(read_old_server(bundle, name).settings.get_value("node-name"))
    texts = (each.data or b"" for each in bundle.nodes[name].files.values())
    return any(find_settings(text.decode(errors="replace"), "hostname-override") for text in texts)


def list_kubelet_credentials(node_plan: NodePlan) -> list[str]:
    """List the files to be laid that may have the client certificate of the kubelet."""
    return [
        path for _, path in node_plan.lays if posixpath.basename(path).startswith(("kubelet.conf", "kubelet-client"))
    ]


def require_old_hostname(bundle: BundleContents, node_plan: NodePlan, hostname: str, reader: Certificates) -> None:
    """Raise Refusal if the kubelet would register under a name that its certificate does not allow."""
    if not hostname or node_plan.member not in bundle.nodes or has_given_name(bundle, node_plan.member):
        return
    files = bundle.nodes[node_plan.member].files
    texts = (files[path].data or b"" for path in list_kubelet_credentials(node_plan) if path in files)
    if (names := set(read_node_names(texts, reader))) and hostname.lower() not in names:
        raise Refusal(
            f"the files of {node_plan.member} are made for the Node {min(names)}, but this machine has the host name "
            f"{hostname}, so its kubelet could not register; nothing was changed",
            next=Advice(f"{format_root_ssh(node_plan.node)} hostnamectl set-hostname {shlex.quote(min(names))}"),
        )


def read_node_names(texts: Iterable[bytes], reader: Certificates) -> Iterator[str]:
    """Read the names of Nodes from the certificates in files of PEM, and in kubeconfigs."""
    for text in texts:
        pems = find_certificates(text)
        for _, encoded in EMBEDDED_CERTIFICATE.findall(text.decode(errors="replace")):
            with suppress(ValueError):
                pems += find_certificates(base64.b64decode(encoded))
        fields = (field for pem in pems if (each := reader.read(pem)) for field in each.subject.split(","))
        yield from filter(None, (field.partition(f"CN={NODE_USER_PREFIX}")[2] for field in fields))
