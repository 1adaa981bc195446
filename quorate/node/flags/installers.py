"""Tell which installer has written a file of etcd's settings, and will write it again."""

import re

from quorate.node.flags.flag_edit import is_from_package

KUBESPRAY_FILE = "/etc/etcd.env"
_NAMED_TOOL = re.compile(
    r"^[ \t]*[#;].*\b(ansible|puppet|chef|salt|terraform|cloud-init)\b", re.IGNORECASE | re.MULTILINE
)


def find_installer(path: str, text: str) -> str:
    """Name the next run that overwrites the file; "" if none is known."""
    if path == KUBESPRAY_FILE and "ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd" in text:
        return "the next run of Kubespray"
    if tool := _NAMED_TOOL.search(text):
        return f"the next run of {tool[1].capitalize()}"
    if "--etcd-arg" in text and path.endswith(".service"):
        return "the next run of the installer of K3s"
    return "the next update of etcd's package" if is_from_package(path) else ""
