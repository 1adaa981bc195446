"""The address in front of a lost cluster's API servers, and the static pods that serve it."""

import re
from collections.abc import Iterable, Iterator, Sequence
from urllib.parse import urlsplit

from quorate.distributions.server_settings import ServerSettings
from quorate.errors import BadInput
from quorate.inventory.distributions import API_PORT
from quorate.inventory.models import Cluster
from quorate.inventory.same_cluster import is_loopback
from quorate.kubernetes.kubeconfig import find_server_url
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.endpoint_pods import is_endpoint_pod
from quorate.node.missing_files import get_lay_path
from quorate.runbooks.lay import list_pod_manifests
from quorate.site.addresses import build_host_pattern, get_kind
from quorate.site.bundle_contents import BundleContents, BundledNode
from quorate.site.credentials import ADMIN_KUBECONFIGS
from quorate.site.server_files import read_old_server


def find_endpoint(settings: Cluster, urls: Iterable[str]) -> str:
    """Return the first URL whose host is no machine of the cluster; "" if there is none."""
    machines = {host for each in settings.members for host in (each.name, *each.hosts)}
    machines |= {each.host for each in settings.api_servers}
    hosts = {url: urlsplit(url).hostname for url in urls}
    return next((url for url, host in hosts.items() if host and host not in machines and not is_loopback(host)), "")


def find_old_endpoint(bundle: BundleContents) -> str:
    """Return the URL of `controlPlaneEndpoint`, or of a distribution's fixed address; "" if there is none."""
    if bundle.settings.distribution:
        servers = [read_old_server(bundle, name).settings for name in bundle.nodes]
        urls = [*(each.get_value("server") for each in servers), *list_shared_tls_urls(servers)]
    else:
        files = (
            node.files[path] for node in bundle.nodes.values() for path in ADMIN_KUBECONFIGS if path in node.files
        )
        urls = [find_server_url(each.data or b"") for each in files]
    return find_endpoint(bundle.settings, urls)


def list_shared_tls_urls(servers: Sequence[ServerSettings]) -> Iterator[str]:
    """List a URL for each IP address in `tls-san` of all servers. The guide of K3s names the fixed one only there."""
    first, *others = ([name.strip() for item in each.tls_names for name in item.split(",")] for each in servers)
    for address in first:
        if normalize_address(address) and all(address in names for names in others):
            yield f"https://[{address}]:{API_PORT}" if ":" in address else f"https://{address}:{API_PORT}"


def parse_endpoint_address(url: str) -> str:
    """Return the IP address in an endpoint's URL, which ties it to its network; "" if it has a name."""
    return normalize_address(urlsplit(url).hostname or "")


def pair_endpoints(settings: Cluster, bundle: BundleContents, option: str) -> tuple[str, ...]:
    """Return the old host and the new one; nothing if no new one is given. BadInput if it cannot take that place."""
    old_host, _, new_host = option.rpartition("=")
    if not new_host:
        return ()
    if not (old_host := old_host or urlsplit(find_old_endpoint(bundle)).hostname or ""):
        raise BadInput("the backup shows no endpoint apart from the old machines: omit --endpoint, or write OLD=NEW")
    texts = ((each.data or b"").decode("latin-1") for node in bundle.nodes.values() for each in node.files.values())
    if not any(re.search(build_host_pattern(old_host, is_endpoint=True), text) for text in texts):
        raise BadInput(f"--endpoint: no file of the backup has {old_host}")
    if get_kind(new_host) != get_kind(old_host):
        raise BadInput(
            f"--endpoint {new_host} cannot replace {old_host}: both must be names, or of one IP version. "
            "For a virtual IP behind a name, write OLD_ADDRESS=NEW_ADDRESS"
        )
    if any({old_host, new_host}.intersection(each.hosts) for each in (*settings.members, *bundle.settings.members)):
        raise BadInput(f"--endpoint {option} has the address of a member, and an endpoint needs one of its own")
    return () if old_host == new_host else (old_host, new_host)


def list_endpoint_pods(settings: Cluster, template: BundledNode) -> Iterator[str]:
    """List the manifests of a virtual IP and its proxy. A kubelet reads no file whose name begins with a dot."""
    own = list_pod_manifests(settings)
    for path, file in sorted(template.files.items()):
        if path not in own and "/." not in path and get_lay_path(path, own) != path:
            yield from (path,) if is_endpoint_pod(file.data) else ()
