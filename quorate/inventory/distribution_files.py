"""Locate the files of K3s, RKE2 and k0s on a server, also if their `data-dir` was moved."""

from dataclasses import dataclass, replace

from quorate.inventory.distributions import DistributionId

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
