"""Let kubeadm make a blank machine a control-plane node, and take that back."""

import base64
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import yaml

from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import CommandFailed, DidNotConverge
from quorate.etcd.members import ListedMember
from quorate.etcd.membership import find_member_row
from quorate.inventory.distributions import API_PORT
from quorate.kubernetes.kubeadm import parse_config, read_certificates_dir
from quorate.kubernetes.taints import parse_taint
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.effective_flags import get_manifest_flags, parse_arguments
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import KUBELET_KUBECONFIG, parse_pod_manifest
from quorate.node.facts.static_pods import get_parked_path
from quorate.node.supervision.supervised_processes import get_process
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command, format_replacement
from quorate.remote.output import contain_bad_output

POLL_S = 2.0
KUBELET_PORT = 10250
KUBECTL = ("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "--namespace=kube-system", "--request-timeout=30s")
CONFIG_QUERY = Command(
    (*KUBECTL, "get", "configmap", "kubeadm-config", "--output=jsonpath={.data.ClusterConfiguration}")
)
# Both print a secret. Unless they are revoked, the token ends after 15 minutes and the uploaded keys after two hours.
_INVITE = (
    'export KUBECONFIG=/etc/kubernetes/admin.conf; kubeadm token create --ttl 15m --description "$2" '
    '--print-join-command && kubeadm init phase upload-certs --upload-certs --config "$1"'
)
# The uploaded keys belong to a second token. Ours is deleted last, so that a repeated attempt finds the rest.
_REVOKE = r"""ours=$("$@" get secrets --field-selector=type=bootstrap.kubernetes.io/token \
  --output="jsonpath={.items[?(@.data.description=='$0')].metadata.name}") || exit
[ -n "$ours" ] || exit 0
owner=$("$@" get secret kubeadm-certs --ignore-not-found --output='jsonpath={.metadata.ownerReferences[*].name}') &&
  "$@" delete secret --ignore-not-found kubeadm-certs $owner $ours"""
# `kubeadm reset` empties directories in which people lay files before a join: a key, or the manifest of kube-vip.
_LIST_FILES = format_replacement(
    'find /etc/kubernetes /var/lib/kubelet -xdev -mindepth 1 -print0 >"$p" 2>/dev/null || true'
)
_PACK_FILES = (
    '[ ! -s "$1" ] || [ -e "$2" ] || { umask 077; '
    'tar -cPf "$2.part" --ignore-failed-read --no-recursion --null -T "$1"; '
    '[ $? -le 1 ] && sync -d "$2.part" && mv "$2.part" "$2" && sync -d "${2%/*}"; }'
)
_PUT_ASIDE = 'for f; do [ ! -e "$f" ] || { mv -f "$f" "$f.old" && sync -d "${f%/*}"; } || exit; done'
_UNPACK_FILES = '[ ! -e "$1" ] || tar -xpPf "$1"'
# kubeadm and tar sync none of their files. The node serves no client, so whole file systems are synced.
_SYNC_FILES = "for d in /etc/kubernetes /var/lib/kubelet; do [ ! -d $d ] || sync -f $d || exit; done"
_INVITATION = re.compile(
    r"join (\S+) --token (\S+) --discovery-token-ca-cert-hash (\S+).*\s([0-9a-f]{64})\s*$", re.DOTALL
)
_START = (
    'systemd-run --quiet --no-block --unit="$1" --property=Type=oneshot --property=TimeoutStartSec=infinity '
    '--property="ExecStartPost=/bin/sync -f /etc/kubernetes /var/lib/kubelet" '
    '--property="ExecStartPost=/bin/touch $3" --property="ExecStopPost=/bin/rm -f $2" '
    '--property="ExecStopPost=/bin/sync -d ${3%/*}" --setenv=PATH="$PATH" '
    'kubeadm join --config "$2"'
)


def format_join_config(cluster_config: str, invitation: str, settings: JoinSettings, *, name: str, host: str) -> str:
    """Format the JoinConfiguration. It has the secrets, which must not be arguments."""
    if (found := _INVITATION.search(invitation)) is None:
        raise CommandFailed("kubeadm has printed no token or no certificate key")
    endpoint, token, authority, key = found.groups()
    return yaml.safe_dump(
        {
            **settings.build_node_fields(parse_config(cluster_config)["apiVersion"], name),
            "kind": "JoinConfiguration",
            "discovery": {
                "bootstrapToken": {"apiServerEndpoint": endpoint, "token": token, "caCertHashes": [authority]}
            },
            "controlPlane": {"certificateKey": key, "localAPIEndpoint": settings.build_endpoint(host)},
        }
    )


@dataclass(frozen=True, slots=True)
class KubeadmJoin:
    """One join. It runs as a unit, so that it goes on without Quorate."""

    operation: str
    home: str

    @property
    def unit(self) -> str:
        return f"quorate-kubeadm-{self.operation}.service"

    @property
    def begun(self) -> str:
        return f"{self.home}/kubeadm-begun"

    @property
    def joined(self) -> str:
        return f"{self.home}/kubeadm-joined"

    @property
    def former_files(self) -> str:
        """The list of the files that the node had before the join."""
        return f"{self.home}/kubeadm-former-files"

    @property
    def token_description(self) -> str:
        return f"quorate {self.operation}"

    def look(self) -> Probe:
        return Probe(paths=(self.begun, self.joined), units=(self.unit,))

    def is_under_way(self, seen: NodeState) -> bool:
        unit = seen.units.get(self.unit, UnitState(self.unit))
        return self.joined in seen.paths or unit.queued or not unit.gone

    def begin(self, manifests: Sequence[str]) -> tuple[Command, ...]:
        """Note the node's files. From here on an undo resets the node and revokes the invitation.

        The parked manifests of an earlier membership are put aside: with them no pod of the node could be fenced.
        """
        return (
            Command(("sh", "-c", _PUT_ASIDE, "aside", *map(get_parked_path, manifests))),
            Command(("sh", "-c", _LIST_FILES, "list", self.former_files)),
            Command(("touch", self.begun)),
        )

    def invite(self, config_path: str) -> Command:
        """On a present node: create a token, and upload the keys of the authorities."""
        return Command(("sh", "-c", _INVITE, "invite", config_path, self.token_description))

    def revoke(self) -> Command:
        """On a present node: delete what `invite` has created."""
        return Command(("sh", "-c", _REVOKE, base64.b64encode(self.token_description.encode()).decode(), *KUBECTL))

    def start(self, config: str) -> tuple[Command, ...]:
        path = f"{self.home}/kubeadm-join.yaml"
        start = Command(("sh", "-c", _START, "join", self.unit, path, self.joined))
        return (build_write_command(path, config), start)

    def wait(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        if seen.units.get(self.unit, UnitState(self.unit)).state == "failed":
            raise DidNotConverge("kubeadm join has failed")
        return () if self.joined in seen.paths else Wait("kubeadm joins the node", POLL_S)

    def stop(self) -> Command:
        return Command(("sh", "-c", 'systemctl stop "$1"; systemctl reset-failed "$1"; true', "stop", self.unit))

    def build_log_query(self) -> Command:
        """Print kubeadm's last lines, without the JSON that its etcd client logs."""
        script = 'journalctl --no-pager -o cat -n 400 "_SYSTEMD_UNIT=$1" | grep -Ev "^([{]|To see the)" | tail -n 3'
        return Command(("sh", "-c", script, "log", self.unit))

    def reset(self, data_dir: str, settings: JoinSettings) -> tuple[Command, ...]:
        """Remove what the join has written, and keep the files that were there before it."""
        packed = f"{self.former_files}.tar"
        socket = (f"--cri-socket={settings.cri_socket}",) if settings.cri_socket else ()
        return (
            Command(("sh", "-c", _PACK_FILES, "pack", self.former_files, packed)),
            Command(("kubeadm", "reset", "--force", "--skip-phases=preflight,remove-etcd-member", *socket)),
            Command(("sh", "-c", _UNPACK_FILES, "unpack", packed)),
            Command(("sh", "-c", _SYNC_FILES)),
            Command(("rm", "-rf", f"{data_dir}/member", self.joined, packed)),
        )

    def end(self) -> Command:
        return Command(("rm", "-f", self.begun, self.former_files))


def forget_pods_after_reset(node: NodeState) -> NodeState:
    """Return a former member as a blank node if `kubeadm reset` has run there. That leaves the parked manifests."""
    if KUBELET_KUBECONFIG in node.paths or KUBELET_PORT in node.listening:
        return node
    parked = (
        unit for name, unit in node.units.items() if get_process(name).may_be_from_kubeadm and unit.assert_failed
    )
    blank = {each.unit: UnitState(each.unit, load="not-found", state=each.state, sub=each.sub) for each in parked}
    return replace(node, units={**node.units, **blank})


def find_joined_member(
    rows: Sequence[ListedMember], name: str, peer_urls: tuple[str, ...], others: Collection[tuple[str, ...]]
) -> ListedMember | None:
    """Find a new member by its name or URLs, or else as a learner that never started and is none of the others."""
    unnamed = (row for row in rows if row.learner and not row.name and row.peer_urls not in others)
    return find_member_row(rows, name, peer_urls) or next(unnamed, None)


def build_node_deletion(name: str) -> Command:
    """On a present node: delete a Node. `kubeadm reset` leaves it, and it would block `kubeadm upgrade`."""
    return Command((*KUBECTL, "delete", "node", "--ignore-not-found", name))


# The settings that kubeadm keeps on each node, not in its ConfigMap. A new node gets those of the present ones.

PATCHES_DIR = "/etc/kubernetes/patches"  # kubeadm does not record the directory; this is the usual one
RUNTIME_FLAG = "container-runtime-endpoint"
# kubeadm writes these by itself.
OWN_KUBELET_FLAGS = frozenset({RUNTIME_FLAG, "container-runtime", "pod-infra-container-image", "hostname-override"})
# Labels and taints that tell where a node is or how it fares, and not how it was set up.
PLACE_LABELS = ("topology.kubernetes.io/", "failure-domain.beta.kubernetes.io/", "kubernetes.io/hostname")
STATE_TAINTS = ("node.kubernetes.io/", "node.cloudprovider.kubernetes.io/", "node.cilium.io/")

_QUERY = rf"""exec 2>/dev/null
printf 'kubeadm\t%s\n' "$(kubeadm version -o short)"
printf 'kubelet\t%s\n' "$(kubelet --version)"
printf 'flags\t%s\n' "$(sed -n 's/^KUBELET_KUBEADM_ARGS=//p' /var/lib/kubelet/kubeadm-flags.env)"
printf 'runtime\t%s\n' "$(sed -n 's/^containerRuntimeEndpoint: *//p' /var/lib/kubelet/instance-config.yaml)"
[ -S "${{1#unix://}}" ] && printf 'socket\t%s\n' "$1"
[ -n "$(ls {PATCHES_DIR})" ] && printf 'patches\t%s\n' "$(cat {PATCHES_DIR}/* | sha256sum | cut -c1-64)"
true"""


@dataclass(frozen=True, slots=True)
class KubeadmNode:
    """The programs and files that a node has for kubeadm. A version is "" if the program does not run."""

    kubeadm_version: str = ""
    kubelet_version: str = ""
    kubelet_flags: Mapping[str, str] = field(default_factory=dict)  # without those that kubeadm writes by itself
    cri_socket: str = ""  # the one in use, or else the one that was asked for, if it exists
    patches_sha256: str = ""


@dataclass(frozen=True, slots=True)
class JoinSettings:
    """A node's own part of a JoinConfiguration. The defaults are kubeadm's."""

    api_port: int = API_PORT
    cri_socket: str = ""
    kubelet_flags: tuple[tuple[str, str], ...] = ()
    taints: tuple[str, ...] | None = None  # each as `key=value:effect`
    patches_dir: str = ""

    def build_endpoint(self, host: str) -> dict[str, Any]:
        return {"bindPort": self.api_port, **({"advertiseAddress": host} if normalize_address(host) else {})}

    def build_node_fields(self, api_version: str, name: str) -> dict[str, Any]:
        """Build the fields that a JoinConfiguration and an InitConfiguration have in common."""
        registration: dict[str, Any] = {"name": name}
        if self.cri_socket:
            registration["criSocket"] = self.cri_socket
        if self.kubelet_flags:
            listed = [{"name": flag, "value": value} for flag, value in self.kubelet_flags]
            registration["kubeletExtraArgs"] = dict(self.kubelet_flags) if api_version.endswith("beta3") else listed
        if self.taints is not None:
            registration["taints"] = [parse_taint(each) for each in self.taints]
        patches = {"patches": {"directory": self.patches_dir}} if self.patches_dir else {}
        return {"apiVersion": api_version, "nodeRegistration": registration, **patches}

    def describe(self) -> str:
        parts = [f"API port {self.api_port}", *(f"kubelet --{flag}={value}" for flag, value in self.kubelet_flags)]
        parts += [] if self.taints is None else [f"taints: {', '.join(self.taints) or 'none'}"]
        return "; ".join((*parts, *([f"patches in {self.patches_dir}"] if self.patches_dir else [])))


def build_kubeadm_query(cri_socket: str = "") -> Command:
    return Command(("sh", "-c", _QUERY, "kubeadm-node", cri_socket))


@contain_bad_output
def parse_kubeadm_node(printed: str) -> KubeadmNode:
    found = {key: value.strip().strip('"') for key, _, value in (row.partition("\t") for row in printed.splitlines())}
    flags = parse_arguments(("kubelet", *found.get("flags", "").split()))
    return KubeadmNode(
        kubeadm_version=found.get("kubeadm", "").removeprefix("v"),
        kubelet_version=found.get("kubelet", "").removeprefix("Kubernetes v"),
        kubelet_flags=select_shared_flags(flags),
        cri_socket=found.get("socket") or flags.get(RUNTIME_FLAG) or found.get("runtime", ""),
        patches_sha256=found.get("patches", ""),
    )


def select_shared_flags(flags: Mapping[str, str]) -> dict[str, str]:
    """Drop the flags that kubeadm writes by itself, and the labels that tell where a node is."""
    labels = (each for each in flags.get("node-labels", "").split(",") if not each.startswith(PLACE_LABELS))
    shared = {**flags, "node-labels": ",".join(labels)}
    return {flag: value for flag, value in shared.items() if value and flag not in OWN_KUBELET_FLAGS}


def copy_kubelet_flags(present: Mapping[str, KubeadmNode], address: str) -> tuple[tuple[str, str], ...]:
    """Copy the flags on which all present nodes agree. `present` has them by their addresses.

    A flag that is a node's address gets the new one. Any other value that names one machine is left out.
    """
    copies = [
        {
            (flag, address if value == own else value)
            for flag, value in node.kubelet_flags.items()
            if value == own or flag not in {"node-ip", "provider-id"}
        }
        for own, node in present.items()
    ]
    return tuple(sorted(set.intersection(*copies))) if copies else ()


def copy_taints(present: Sequence[Sequence[str]]) -> tuple[str, ...] | None:
    """Copy the taints that all present nodes have; None if none of these nodes is known."""
    if not present:
        return None
    common = set.intersection(*map(set, present))
    return tuple(sorted(each for each in common if not each.startswith(STATE_TAINTS)))


# Ask the kubeadm of a blank node which manifests a join would write there.
#
# A join and these phases of `kubeadm init` build manifests with the same code, from the same configuration and
# patches.
# The dry run writes into a temporary directory, and needs neither a token nor the cluster.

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
