"""The JSON of `quorate hosts`."""

from typing import Any

from activities.cluster.host_key_trust import HostKeyComparison, PinnedHostKeys
from quorate.remote.command import JUMP_HOST_PREFIX, Node
from worker.service.json.fields.setup import HOSTS_TRUST

TRUST_FIELDS = HOSTS_TRUST.names


def host_list_json(comparisons: list[HostKeyComparison]) -> dict[str, Any]:
    return {"equal": all(each.equal for each in comparisons), "hosts": [host_keys_json(each) for each in comparisons]}


def host_keys_json(comparison: HostKeyComparison) -> dict[str, Any]:
    node = comparison.node
    return {
        "cluster": node.cluster,
        "node": format_node_name(node),
        "host": node.host,
        "port": node.ssh.port,
        "known_hosts": node.ssh.known_hosts,
        "equal": comparison.equal,
        "said": comparison.error or None,
        "keys": [
            {"type": row.type, "pinned": list(row.pinned), "shown": row.shown or None, "standing": row.standing}
            for row in comparison.rows
        ],
    }


def pinned_key_json(node: Node, pin: PinnedHostKeys, operation: str) -> dict[str, Any]:
    return {
        "operation": operation if pin.changed else None,
        "cluster": node.cluster,
        "node": format_node_name(node),
        "host": node.host,
        "type": pin.key.type,
        "fingerprint": pin.key.fingerprint,
        "was": [each.fingerprint for each in pin.was],
        "changed": pin.changed,
        "known_hosts": node.ssh.known_hosts,
        "kept": pin.kept or None,
    }


def format_node_name(node: Node) -> str:
    return "jump host" if node.name.startswith(JUMP_HOST_PREFIX) else node.name
