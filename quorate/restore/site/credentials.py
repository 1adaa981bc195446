"""Make Quorate's own credentials for the new cluster from a bundle, if they were lost with the site."""

import re
from collections.abc import Collection, Iterable, Sequence

from quorate.etcd.members import EtcdTarget
from quorate.inventory.distributions import locate_files, move_path
from quorate.inventory.models import Cluster
from quorate.node.facts.etcd_settings import get_tls_setting
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.restore.site.bundle_contents import BundledNode
from quorate.restore.site.certificates import Authorities, find_certificates
from quorate.restore.site.node_files import SiteFiles

CLIENT_NAME = "quorate"
ADMIN_KUBECONFIGS = ("/etc/kubernetes/admin.conf", "/etc/kubernetes/super-admin.conf")


def list_credentials(target: EtcdTarget, kubeconfig: str) -> tuple[str, ...]:
    return tuple(filter(None, (target.ca, target.cert, target.key, kubeconfig)))


def locate_server_credentials(
    missing: Collection[str], target: EtcdTarget, kubeconfig: str, settings: Cluster
) -> tuple[tuple[str, str], ...]:
    """Pair the missing ones with the files that a server of a distribution writes at its start.

    A certificate and its key are taken only together, so that no file is overwritten.
    """
    distribution = settings.own_distribution
    assert distribution, "other clusters have these files in the bundle"
    files, usual = (locate_files(distribution.id, each) for each in (settings.etcd.data_dir, distribution.data_dir))
    ca, cert, key = (move_path(path, usual.root, files.root) for path in distribution.files[0])
    pair = ((target.cert, cert), (target.key, key))
    is_pair_missing = all(each in missing and each.startswith("file:") for each, _ in pair)
    sources = ((target.ca, ca), *(pair if is_pair_missing else ()), (kubeconfig, files.kubeconfig))
    return tuple((each, path) for each, path in sources if each in missing and each.startswith("file:"))


def join_server_credentials(
    contents: Iterable[tuple[str, bytes]], kubeconfig: str, api_urls: Sequence[str]
) -> dict[str, bytes]:
    """Join the contents by reference, since one file may have a certificate and its key.

    A server's kubeconfig names loopback. It gets the first API server, so that a person can use it too.
    """
    joined: dict[str, bytes] = {}
    for reference, data in contents:
        joined[reference] = joined.get(reference, b"") + data
    if kubeconfig in joined and api_urls:
        joined[kubeconfig] = re.sub(rb"(?<= server: )\S+", lambda _: api_urls[0].encode(), joined[kubeconfig])
    return joined


def make_credentials(
    missing: Collection[str],
    target: EtcdTarget,
    kubeconfig: str,
    template: BundledNode,
    laid: SiteFiles,
    authorities: Authorities,
) -> dict[str, bytes]:
    """Make the missing ones that the bundle allows, by reference. Only files can be made.

    A certificate and its key are made only together, so that no file is overwritten.
    """
    texts = {path: each.data for path, each in laid.files.items() if each.data}
    etcd_flags, made = template.flags.get(ETCD_PROGRAM, {}), dict[str, bytes]()
    made[kubeconfig] = next((texts[path] for path in ADMIN_KUBECONFIGS if path in texts), b"")
    if target.ca:
        made[target.ca] = texts.get(get_tls_setting(etcd_flags, "trusted-ca-file"), b"")
        api_flags = template.flags.get(API_SERVER_PROGRAM, {})
        client = api_flags.get("etcd-certfile") or get_tls_setting(etcd_flags, "cert-file")
        models = find_certificates(texts.get(client, b""))
        if models and target.cert in missing and target.key in missing:
            key, public_key = authorities.issuer.make_key(models[0])
            if certificate := authorities.issue_like(models[0], (), CLIENT_NAME, public_key):
                made[target.cert] = (certificate + "".join(f"{each}\n" for each in models[1:])).encode()
                made[target.key] = made.get(target.key, b"") + key  # one file may have both
    return {each: data for each, data in made.items() if data and each in missing and each.startswith("file:")}
