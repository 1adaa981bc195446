"""Let kubeadm make a blank machine a control-plane node, and take that back."""

import base64
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

import yaml

from quorate.converge import RemainingActs, Wait
from quorate.errors import CommandFailed, DidNotConverge
from quorate.etcd.members import ListedMember
from quorate.etcd.membership import find_member_row
from quorate.kubernetes.kubeadm_config import parse_config
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import KUBELET_KUBECONFIG
from quorate.node.facts.static_pod_state import get_parked_path
from quorate.node.join.kubeadm_settings import JoinSettings
from quorate.node.supervision.supervised_processes import get_process
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command, format_replacement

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
