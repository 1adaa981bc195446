"""Recognise the static pods that serve the virtual IP of a control plane."""

import re

from quorate.remote.command import Command

PROGRAMS = "kube-vip|keepalived|haproxy|nginx"
# Python and `grep -E` read this pattern alike.
IMAGE_LINE = f"""image["']?: *["']?([^ ]*/)?({PROGRAMS})(-alpine|-debian|-iptables|-ubuntu)?([:@"' ]|$)"""


def has_endpoint_image(manifest: bytes | None) -> bool:
    return bool(re.search(IMAGE_LINE.encode(), manifest or b"", re.MULTILINE))


def has_endpoint_name(path: str) -> bool:
    """Judge a manifest by its name, where only the list of a bundle's files is known."""
    return bool(re.search(rf"/({PROGRAMS})(-proxy)?\.ya?ml$", path))


def build_endpoint_pod_listing(directory: str) -> Command:
    """Print the paths of these manifests in the kubelet's directory, one on each line."""
    return Command(("sh", "-c", 'grep -lsE -- "$1" "$0"/* || true', directory, IMAGE_LINE))
