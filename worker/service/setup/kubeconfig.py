"""Ask for a kubeconfig if the nodes have none that `quorate init` can copy. A restore is refused without one."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from activities.adapters.local.kubeconfig_files import read_kubeconfig
from activities.adapters.local.local_secrets import LocalSecrets
from activities.cluster.discovery import format_node_reference
from quorate.discovery.node_survey import VisitedNode
from quorate.errors import BadInput, Denied, QuorateError
from quorate.kubernetes.kubeconfig import Kubeconfig, format_kubeconfig, has_authority, read_token_expiry
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.tls.leaf_files import API_CLIENT_AUTHORITY
from quorate.ports import SecretResolver
from worker.service.setup.dialog import SetupDialog
from worker.service.setup.files import expand_path


def read_cluster_authority(nodes: tuple[VisitedNode, ...], node_files: SecretResolver) -> bytes:
    """Read the CA of Kubernetes from a node; empty if that is impossible. This works while the API is down."""
    for each in nodes:
        if path := each.read_host_flags(API_SERVER_PROGRAM).get(API_CLIENT_AUTHORITY):
            with suppress(QuorateError):
                return node_files.resolve(format_node_reference(each.host, path))
    return b""


def ask_for_kubeconfig(authority: bytes, dialog: SetupDialog) -> bytes:
    """Return a copy of the current context of the chosen kubeconfig; empty if the person decides later.

    It is a copy, because the current context of the person's own file may later be that of another cluster.
    """

    def parse_answer(answer: str) -> bytes:
        if not answer:
            return b""
        kubeconfig = read_lasting_kubeconfig(expand_path(answer))
        question = f"It is for {kubeconfig.server}, and its CA was not found on the nodes. Is that this cluster?"
        if not has_authority(kubeconfig, authority) and not dialog.ask_yes(question):
            raise BadInput("name the kubeconfig of this cluster, or press Enter")
        return format_kubeconfig(kubeconfig)

    dialog.show_notice(
        "A restore needs the kubeconfig of an administrator, and the nodes have none that can be copied."
    )
    for path, kubeconfig in list_own_kubeconfigs():
        question = f"{path} is for {kubeconfig.server} and has the CA of this cluster. Copy its current context?"
        if has_authority(kubeconfig, authority) and dialog.ask_yes(question):
            return format_kubeconfig(kubeconfig)
    return dialog.ask_value("Path of a kubeconfig, or Enter to add it later:", parse_answer)


def list_own_kubeconfigs() -> Iterator[tuple[Path, Kubeconfig]]:
    """List the files that kubectl reads, if Quorate can use them."""
    for text in dict.fromkeys(filter(None, (*os.environ.get("KUBECONFIG", "").split(os.pathsep), "~/.kube/config"))):
        with suppress(BadInput):
            path = expand_path(text)
            yield path, read_lasting_kubeconfig(path)


def read_lasting_kubeconfig(path: Path) -> Kubeconfig:
    try:
        kubeconfig = read_kubeconfig(LocalSecrets({}), f"file:{path}")
    except Denied as error:
        raise BadInput(str(error)) from error
    if not kubeconfig.certificate and read_token_expiry(kubeconfig.token.data):
        raise BadInput(
            f"the token in {path} expires, so a copy would stop working: use one with a client certificate"
        )
    return kubeconfig
