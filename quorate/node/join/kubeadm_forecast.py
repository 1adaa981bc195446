"""Ask the kubeadm of a blank node which manifests a join would write there.

A join and these phases of `kubeadm init` build manifests with the same code, from the same configuration and patches.
The dry run writes into a temporary directory, and needs neither a token nor the cluster.
"""

import base64
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

import yaml

from quorate.kubernetes.kubeadm_config import parse_config
from quorate.kubernetes.kubeadm_record import read_certificates_dir
from quorate.node.facts.effective_flags import get_manifest_flags
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import parse_pod_manifest
from quorate.node.join.kubeadm_settings import JoinSettings
from quorate.remote.command import Command
from quorate.remote.node_output import contain_bad_output

MANIFESTS_DIR = "/etc/kubernetes/manifests"
# A join copies the authorities and the keys of service accounts, and signs the other pairs.
JOIN_PAIRS = (
    *("ca", "front-proxy-ca", "etcd/ca", "etcd/server", "etcd/peer", "front-proxy-client"),
    *("apiserver", "apiserver-etcd-client", "apiserver-kubelet-client"),
)
JOIN_KUBECONFIGS = ("/etc/kubernetes/controller-manager.conf", "/etc/kubernetes/scheduler.conf")

# Older versions of kubeadm write into a new directory below the given one, at each call.
_DRY_RUN = r"""d=$(mktemp -d) || exit; trap 'rm -rf "$d"' EXIT
printf %s "$1" | base64 -d >"$d/config"; export KUBEADM_INIT_DRYRUN_DIR="$d"
for phase in 'control-plane all' 'etcd local'; do
  kubeadm init phase $phase --dry-run --config "$d/config" >/dev/null 2>"$d/errors" ||
    { printf 'error\t%s\n' "$(grep -v '^To see the stack trace' "$d/errors" | tail -n 1)"; exit 0; }
done
for f in "$d"/*.yaml "$d"/tmp/*/*.yaml; do
  [ ! -f "$f" ] || printf '%s\t%s\n' "${f##*/}" "$(base64 -w0 "$f")"
done"""


@dataclass(frozen=True, slots=True)
class JoinForecast:
    """The manifests that a join with these settings would write, by their paths, or why they are unknown."""

    settings: JoinSettings
    manifests: Mapping[str, str] = field(default_factory=dict)
    error: str = ""

    def add_units(self, node: NodeState) -> NodeState:
        """Give the pods that the node does not have yet the flags and mounts that they will have."""
        units = {
            path: replace(
                node.units.get(path, UnitState(path)),
                argv=pod.argv,
                merged_flags=get_manifest_flags(pod),
                manifest=pod,
            )
            for path, text in self.manifests.items()
            for pod in parse_pod_manifest(path, base64.b64encode(text.encode()).decode())
        }
        return replace(node, units={**node.units, **units})


def build_forecast_command(cluster_config: str, settings: JoinSettings, *, name: str, host: str) -> Command:
    config = parse_config(cluster_config)
    node = {
        **settings.build_node_fields(str(config.get("apiVersion")), name),
        "kind": "InitConfiguration",
        "localAPIEndpoint": settings.build_endpoint(host),
    }
    documents = yaml.safe_dump_all([node, config])
    return Command(("sh", "-c", _DRY_RUN, "forecast", base64.b64encode(documents.encode()).decode()))


@contain_bad_output
def parse_forecast(printed: str, settings: JoinSettings) -> JoinForecast:
    found = {key: value for key, _, value in (line.partition("\t") for line in printed.splitlines())}
    if not found or "error" in found:
        return JoinForecast(settings, error=found.get("error") or "its dry run has written no manifest")
    texts = {f"{MANIFESTS_DIR}/{name}": base64.b64decode(text).decode() for name, text in found.items()}
    return JoinForecast(settings, texts)


def list_join_files(cluster_config: str) -> frozenset[str]:
    """List the certificates, keys and kubeconfigs that a join brings to a node."""
    names = (*(f"{pair}.{ending}" for pair in JOIN_PAIRS for ending in ("crt", "key")), "sa.pub", "sa.key")
    return frozenset((*(f"{read_certificates_dir(cluster_config)}/{name}" for name in names), *JOIN_KUBECONFIGS))
