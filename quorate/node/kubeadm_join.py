"""Let kubeadm make a blank machine a control-plane node, and take that back."""

import re
from dataclasses import dataclass

import yaml

from quorate.converge import RemainingActs, Wait
from quorate.errors import CommandFailed, DidNotConverge
from quorate.kubernetes.kubeadm_config import parse_config
from quorate.node.certificates import normalize_address
from quorate.node.probe import NodeState, Probe, UnitState
from quorate.remote.command import Command, build_write_commands

POLL_S = 2.0
KUBELET_PORT = 10250
CONFIG_QUERY = Command(
    (
        *("kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "--namespace=kube-system"),
        *("get", "configmap", "kubeadm-config", "--output=jsonpath={.data.ClusterConfiguration}"),
    )
)
# Both print a secret. The token ends after 15 minutes, the uploaded keys after two hours.
_INVITE = (
    "export KUBECONFIG=/etc/kubernetes/admin.conf; kubeadm token create --ttl 15m --print-join-command && "
    'kubeadm init phase upload-certs --upload-certs --config "$1"'
)
_INVITATION = re.compile(
    r"join (\S+) --token (\S+) --discovery-token-ca-cert-hash (\S+).*\s([0-9a-f]{64})\s*$", re.DOTALL
)
_START = (
    'systemd-run --quiet --no-block --unit="$1" --property=Type=oneshot --property=TimeoutStartSec=infinity '
    '--property="ExecStartPost=/bin/touch $3" --property="ExecStopPost=/bin/rm -f $2" --setenv=PATH="$PATH" '
    'kubeadm join --config "$2"'
)


def build_invitation_command(config_path: str) -> Command:
    return Command(("sh", "-c", _INVITE, "invite", config_path))


def format_join_config(cluster_config: str, invitation: str, *, name: str, host: str) -> str:
    """Format the JoinConfiguration. It has the secrets, which must not be arguments."""
    if (found := _INVITATION.search(invitation)) is None:
        raise CommandFailed("kubeadm has printed no token or no certificate key")
    endpoint, token, authority, key = found.groups()
    address = {"localAPIEndpoint": {"advertiseAddress": host}} if normalize_address(host) else {}
    return yaml.safe_dump(
        {
            "apiVersion": parse_config(cluster_config)["apiVersion"],
            "kind": "JoinConfiguration",
            "discovery": {
                "bootstrapToken": {"apiServerEndpoint": endpoint, "token": token, "caCertHashes": [authority]}
            },
            "nodeRegistration": {"name": name},
            "controlPlane": {"certificateKey": key, **address},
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

    def look(self) -> Probe:
        return Probe(paths=(self.begun, self.joined), units=(self.unit,))

    def is_under_way(self, seen: NodeState) -> bool:
        unit = seen.units.get(self.unit, UnitState(self.unit))
        return self.joined in seen.paths or unit.queued or not unit.gone

    def start(self, config: str) -> tuple[Command, ...]:
        path = f"{self.home}/kubeadm-join.yaml"
        start = Command(("sh", "-c", _START, "join", self.unit, path, self.joined))
        return (*build_write_commands(path, config), Command(("touch", self.begun)), start)

    def wait(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        if seen.units.get(self.unit, UnitState(self.unit)).state == "failed":
            raise DidNotConverge("kubeadm join has failed")
        return () if self.joined in seen.paths else Wait("kubeadm joins the node", POLL_S)

    def stop(self) -> Command:
        return Command(("sh", "-c", 'systemctl stop "$1"; systemctl reset-failed "$1"; true', "stop", self.unit))

    def build_log_query(self) -> Command:
        return Command(("journalctl", "--no-pager", "-o", "cat", "-n", "6", f"_SYSTEMD_UNIT={self.unit}"))

    def reset(self, data_dir: str) -> tuple[Command, ...]:
        """Remove what the join has written. The node was blank before, and its member is removed already."""
        return (
            Command(("kubeadm", "reset", "--force", "--skip-phases=preflight,remove-etcd-member")),
            Command(("rm", "-rf", f"{data_dir}/member", self.begun, self.joined)),
        )
