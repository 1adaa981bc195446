"""Kubernetes distributions that run etcd themselves: their paths and units, and what Quorate does on each."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

from quorate.runbooks.table import get_abilities, list_runbook_names

DistributionId = Literal["rke2", "k3s", "k0s", "openshift"]
RANCHER_DIRECTORY = "/var/lib/rancher"
OPENSHIFT_DIRECTORY = "/etc/kubernetes/static-pod-resources/etcd-certs"
API_PORT = 6443
# By hand, each of these lets a server join.
JOINING_RUNBOOKS = list_runbook_names(lambda each: each.changes_members or each.replaces_member)

# The installer of K3s writes the unit anew, without the options of its earlier run.
UPGRADE_COMMANDS = {
    "k3s": "install NEW_PROGRAM /usr/local/bin/k3s",
    "rke2": "INSTALL_RKE2_VERSION=VERSION sh install.sh",
}


@dataclass(frozen=True, slots=True)
class Distribution:
    """Paths and commands of a distribution on a control plane node."""

    id: DistributionId
    title: str
    mark: str  # a path that exists on every such node
    data_dir: str
    files: tuple[tuple[str, str, str], ...]  # a client's CA, certificate and key; none if named after the node
    restore: str  # its own restore command, for one control plane node
    unit: str = ""  # the usual unit of a server, which runs etcd and the control plane
    unit_pattern: str = ""  # all names of that unit, if its installer can give it others
    agent_unit: str = ""  # the unit of a node that is no server
    has_token: bool = False  # a server joins with a token, which also encrypts its keys in etcd
    api_ports: tuple[int, ...] = (API_PORT,)  # on which a server answers clients, agents and other servers
    metrics_url: str = ""  # of its etcd, unless the configuration has another
    needs_root: bool = False  # it is stopped through files in its `data-dir`, which etcd's directory has to show
    runs_as_root: bool = True  # its API server and its controllers do
    has_site_restore: bool = False  # Quorate restores its backups onto new machines
    own_commands: Mapping[str, str] = field(default_factory=dict, hash=False)  # by runbook, other than `restore`

    @property
    def runbooks(self) -> tuple[str, ...]:
        """The runbooks that Quorate runs there, of those that change nodes. All others are refused."""
        return list_runbook_names(lambda each: self.id in each.distributions)

    @property
    def member_dir(self) -> str:
        """The directory that only etcd makes. K3s makes `data_dir` with every datastore."""
        return f"{self.data_dir}/member"

    @property
    def sqlite_file(self) -> str:
        parent = self.data_dir.rpartition("/")[0]
        return f"{parent}/db/state.db" if self.id == "k0s" else f"{parent}/state.db"

    def has_unit(self, name: str) -> bool:
        """Tell whether this is the name of a server's unit."""
        return bool(re.fullmatch(self.unit_pattern, name) if self.unit_pattern else name and name == self.unit)

    def get_own_command(self, runbook: str) -> str:
        """Return the distribution's command for the work of a runbook; "" if it has none."""
        return self.restore if get_abilities(runbook).restores_cluster else self.own_commands.get(runbook, "")


def build_rancher_distribution(
    name: Literal["rke2", "k3s"],
    title: str,
    unit: str,
    *,
    unit_pattern: str = "",
    api_ports: tuple[int, ...] = (API_PORT,),
) -> Distribution:
    server = f"{RANCHER_DIRECTORY}/{name}/server"
    tls = f"{server}/tls/etcd"
    return Distribution(
        id=name,
        title=title,
        mark=f"{server}/db",
        data_dir=f"{server}/db/etcd",
        files=((f"{tls}/server-ca.crt", f"{tls}/client.crt", f"{tls}/client.key"),),
        restore=f"systemctl stop {unit} && {name} server --cluster-reset --cluster-reset-restore-path=FILE",
        unit=f"{unit}.service",
        unit_pattern=unit_pattern,
        agent_unit=f"{name}-agent.service",
        has_token=True,
        api_ports=api_ports,
        metrics_url="http://127.0.0.1:2381",
        needs_root=name == "rke2",
        has_site_restore=name == "k3s",
        own_commands={
            "freeze": f"systemctl stop {unit}",
            "thaw": f"systemctl start {unit}",
            "start-member": f"systemctl start {unit}",
            "rotate-certificates": f"systemctl stop {unit} && {name} certificate rotate && systemctl start {unit}",
            "set-flags": f"vi /etc/rancher/{name}/config.yaml && systemctl restart {unit}",
            "rotate-authority": f"{name} certificate rotate-ca --path DIRECTORY",
            "upgrade": f"{UPGRADE_COMMANDS[name]} && systemctl restart {unit}",
            **dict.fromkeys(JOINING_RUNBOOKS, f"{name} server --server URL --token-file FILE"),
        },
    )


DISTRIBUTIONS = (
    build_rancher_distribution("rke2", "RKE2", "rke2-server", api_ports=(API_PORT, 9345)),
    # The installer names a unit k3s-NAME. A unit k3s-etcd is rather an etcd of its own that serves a K3s.
    build_rancher_distribution("k3s", "K3s", "k3s", unit_pattern=r"k3s(-(?!agent\.|etcd).+)?\.service"),
    Distribution(
        id="k0s",
        title="k0s",
        mark="/var/lib/k0s/pki",
        data_dir="/var/lib/k0s/etcd",
        files=(
            (
                "/var/lib/k0s/pki/etcd/ca.crt",
                "/var/lib/k0s/pki/apiserver-etcd-client.crt",
                "/var/lib/k0s/pki/apiserver-etcd-client.key",
            ),
        ),
        restore="k0s restore FILE",
        unit="k0scontroller.service",
        runs_as_root=False,
        agent_unit="k0sworker.service",
        api_ports=(API_PORT, 6444, 9443),  # k0s redirects its virtual IP to 6444
        own_commands={
            "freeze": "k0s stop",
            "thaw": "k0s start",
            "start-member": "k0s start",
            "rotate-certificates": "systemctl restart k0scontroller",
            "upgrade": "k0sctl apply",
            "set-flags": "vi /etc/k0s/k0s.yaml && systemctl restart k0scontroller",
            **dict.fromkeys(JOINING_RUNBOOKS, "k0s token create --role controller"),
        },
    ),
    Distribution(
        id="openshift",
        title="OpenShift",
        mark=OPENSHIFT_DIRECTORY,
        data_dir="/var/lib/etcd",
        files=(),
        restore="/usr/local/bin/cluster-restore.sh DIRECTORY",
    ),
)
DISTRIBUTION_BY_ID = {each.id: each for each in DISTRIBUTIONS}


def find_unit_distribution(unit: str) -> Distribution | None:
    """Find the distribution whose servers run in a unit of this name."""
    return next((each for each in DISTRIBUTIONS if each.has_unit(unit)), None)


def describe_distribution_support(distribution: Distribution, runbook: str = "restore") -> str:
    """Say what Quorate can do on such a cluster, and which command does the work of a runbook that it refuses."""
    working = "".join(f", `{each}`" for each in sorted(distribution.runbooks))
    work = "a restore" if get_abilities(runbook).restores_cluster else f"`{runbook}`"
    if runbook in distribution.runbooks:
        rest = "upgrades and certificates stay its own work"
    elif command := distribution.get_own_command(runbook):
        rest = f"for {work}, use its own command: `{command}`"
    else:
        rest = f"Quorate does not run {work} there"
    return (
        f"{distribution.title} starts and stops etcd itself. Backups{working}, proofs in a sandbox and "
        f"`snapshots import` work; {rest} (`quorate page distributions`)"
    )


# Locate the files of K3s, RKE2 and k0s on a server, also if their `data-dir` was moved.

K0S_CONFIG = "/etc/k0s/k0s.yaml"


@dataclass(frozen=True, slots=True)
class DistributionFiles:
    """The files of a distribution on a server. One that the distribution does not have is ""."""

    root: str = ""  # the distribution's `data-dir`
    data_dir: str = ""  # of etcd
    kubeconfig: str = ""  # of an administrator
    bundled: tuple[str, ...] = ()  # files and directories that an empty server needs, beside the unit
    token: str = ""  # it decrypts the authorities and keys that the distribution keeps in etcd
    etcd_config: str = ""  # etcd's flags, if they are on no command line
    etcd_program: str = ""  # if etcd is a program of its own on the node
    etcd_tls: tuple[tuple[str, str], ...] = ()  # (flag, file) of etcd's client port, if no file has etcd's flags
    metrics_url: str = ""  # as the server itself reaches it, if the client port serves no metrics

    def move_root(self, root: str) -> DistributionFiles:
        """Return the files of a server with another `data-dir`."""

        def move(path: str) -> str:
            return move_path(path, self.root, root)

        return replace(
            self,
            root=root,
            data_dir=move(self.data_dir),
            kubeconfig=move(self.kubeconfig),
            bundled=tuple(map(move, self.bundled)),
            token=move(self.token),
            etcd_config=move(self.etcd_config),
            etcd_program=move(self.etcd_program),
            etcd_tls=tuple((flag, move(path)) for flag, path in self.etcd_tls),
        )


def move_path(path: str, old_root: str, new_root: str) -> str:
    """Replace the directory at the start of a path. A path outside of that directory stays."""
    return new_root + path.removeprefix(old_root) if old_root and path.startswith(f"{old_root}/") else path


def build_rancher_files(name: str) -> DistributionFiles:
    """Build the files of K3s or RKE2. Both write `tls` and `cred` from the snapshot, so no bundle has these."""
    root = f"/var/lib/rancher/{name}"
    return DistributionFiles(
        root=root,
        data_dir=f"{root}/server/db/etcd",
        kubeconfig=f"/etc/rancher/{name}/{name}.yaml",
        bundled=(f"{root}/server/token", "/etc/rancher", f"{root}/server/manifests"),
        token=f"{root}/server/token",
        etcd_config=f"{root}/server/db/etcd/config",
        metrics_url="http://127.0.0.1:2381",
    )


DEFAULT_FILES: dict[DistributionId | None, DistributionFiles] = {
    "k3s": build_rancher_files("k3s"),
    "rke2": build_rancher_files("rke2"),
    "k0s": DistributionFiles(
        root="/var/lib/k0s",
        data_dir="/var/lib/k0s/etcd",
        kubeconfig="/var/lib/k0s/pki/admin.conf",
        bundled=("/var/lib/k0s/pki", K0S_CONFIG, "/var/lib/k0s/manifests"),
        # Source in k0s: `Init` and `Start` in pkg/component/controller/etcd.go.
        etcd_program="/var/lib/k0s/bin/etcd",
        etcd_tls=(
            ("cert-file", "/var/lib/k0s/pki/etcd/server.crt"),
            ("key-file", "/var/lib/k0s/pki/etcd/server.key"),
            ("trusted-ca-file", "/var/lib/k0s/pki/etcd/ca.crt"),
        ),
    ),
}


def locate_files(distribution: DistributionId | None, data_dir: str) -> DistributionFiles:
    """Locate the files from etcd's data directory. A cluster without such a distribution has none."""
    files = DEFAULT_FILES.get(distribution, DistributionFiles())
    below_root = files.data_dir.removeprefix(files.root)
    return (
        files.move_root(data_dir.removesuffix(below_root)) if below_root and data_dir.endswith(below_root) else files
    )
