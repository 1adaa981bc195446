"""Complete a survey with the certificates that only the effective settings of a member reveal.

The survey's script finds absolute paths in what it can read without interpreting it. A relative path, a start script
or the mounts of a pod take a second call.
"""

from dataclasses import replace

from quorate.errors import QuorateError
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.node.facts.tls_files import list_certificate_files, list_self_signed_files
from quorate.node.tls.authority_files import PEM_BLOCK
from quorate.node.tls.leaf_files import build_leaf_listing, get_unit, parse_leaf_listing
from quorate.ports import RemoteNodes
from quorate.remote.command import Node


def add_unread_certificates(hosts: RemoteNodes, node: Node, settings: Cluster, seen: NodeState) -> NodeState:
    unit, signs = get_unit(settings.etcd.process, seen), seen.signs
    wanted, self_signed = list_certificate_files(unit), list_self_signed_files(unit, settings.etcd.data_dir)
    read = {*signs.pems.keys() - signs.control_plane, *signs.absent}
    if not (unread := [path for path in (*wanted, *self_signed) if path not in read]):
        return seen
    try:
        printed = b"".join(hosts.read(node, build_leaf_listing(unread, ())))
    except QuorateError:
        return seen  # a recovery needs the rest of the survey more than these certificates
    files = parse_leaf_listing(printed.decode(errors="replace"))
    complete = replace(
        signs,
        pems=signs.pems | {path: tuple(PEM_BLOCK.findall(text)) for path, text in files.pems.items()},
        control_plane=signs.control_plane - set(wanted),
        unfit_keys=(),  # they may fit a certificate that the survey's script has missed
        absent=tuple(path for path in wanted if path in signs.absent or (path in unread and path not in files.reals)),
    )
    return replace(seen, signs=complete)
