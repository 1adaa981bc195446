"""Find the pods that depend on the API server of their own node.

Since Kubernetes 1.33 kubeadm points the kubelet of a control-plane node at the API server beside it. When that one
stops, the node counts as not ready, and its pods drop out of their Services until they are evicted.
"""

import json
from collections.abc import Collection
from urllib.parse import urlsplit

from quorate.node.facts.static_pod_state import SOURCE_ANNOTATION
from quorate.remote.command import Command

NODE_GRACE_S = 50  # Kubernetes' default for how long a kubelet may be silent
DAEMON_SET_LABEL = "pod-template-generation"  # no other controller sets it

_QUERY = r"""p=$(pidof -s kubelet) || exit 0
f=$(tr '\0' '\n' </proc/"$p"/cmdline | awk '/^--kubeconfig$/{getline; print} sub(/^--kubeconfig=/,"")' | tail -n 1)
sed -n 's/^ *server: *//p' "$f" 2>/dev/null | head -n 1 | tr -d "\n\"'"; echo
crictl pods --state ready -o json 2>/dev/null; true"""
PODS_QUERY = Command(("sh", "-c", _QUERY, "pods"))


def parse_dependent_pods(printed: str, own_hosts: Collection[str]) -> tuple[str, ...] | None:
    """List the pods that a drain would move, if the kubelet asks one of these hosts; None if they are unknown."""
    server, _, listing = printed.partition("\n")
    if urlsplit(server.strip()).hostname not in own_hosts:
        return ()
    try:
        pods = json.loads(listing).get("items") or ()
    except ValueError:
        return None
    return tuple(
        sorted(
            f"{each['metadata']['namespace']}/{each['metadata']['name']}"
            for each in pods
            if each.get("annotations", {}).get(SOURCE_ANNOTATION) != "file"
            and DAEMON_SET_LABEL not in each.get("labels", {})
        )
    )
