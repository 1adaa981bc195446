"""Recognise the static pods that serve the virtual IP of a control plane."""

import re

from quorate.remote.command import Command

PROGRAMS = "kube-vip|keepalived|haproxy|nginx"
# Python and `grep -E` read these patterns alike.
IMAGE_LINE = f"""image["']?: *["']?([^ ]*/)?({PROGRAMS})(-alpine|-debian|-iptables|-ubuntu)?([:@"' ]|$)"""
HOST_NETWORK_LINE = """hostNetwork["']?: *true"""  # a web server has the same image, but a network of its own


def is_endpoint_pod(manifest: bytes | None) -> bool:
    return all(re.search(each.encode(), manifest or b"", re.MULTILINE) for each in (IMAGE_LINE, HOST_NETWORK_LINE))


def has_endpoint_name(path: str) -> bool:
    """Judge a manifest by its name, where only the list of a bundle's files is known."""
    return bool(re.search(rf"/({PROGRAMS})(-proxy)?\.ya?ml$", path))


def build_endpoint_pod_listing(directory: str) -> Command:
    """Print the paths of these manifests in the kubelet's directory, one on each line."""
    script = 'for path in "$0"/*; do grep -qsE -- "$2" "$path" && grep -lsE -- "$1" "$path"; done; true'
    return Command(("sh", "-c", script, directory, IMAGE_LINE, HOST_NETWORK_LINE))
