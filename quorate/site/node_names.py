"""The name under which a kubelet registers: that in its settings, or else the host name of its machine."""

import base64
import posixpath
import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress

from quorate.advice import Advice
from quorate.engine.approved_plan import NodePlan
from quorate.errors import Refusal
from quorate.node.flags.flag_edit import find_settings
from quorate.ports import Certificates
from quorate.remote.command import format_root_ssh
from quorate.site.bundle_contents import BundleContents
from quorate.site.certificates import EMBEDDED_CERTIFICATE, NODE_USER_PREFIX, find_certificates
from quorate.site.server_files import read_old_server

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
