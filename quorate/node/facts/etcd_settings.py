"""Find the settings of an etcd wherever they stand, and the certificates and authorities that they name."""

from collections.abc import Mapping
from dataclasses import replace

from quorate.inventory.distributions import DISTRIBUTION_BY_ID, Distribution, locate_files
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, Probe, UnitState

# Find the flags of a distribution's etcd where no command line has them: in a file, or by its fixed paths.


def build_config_probe(cluster: Cluster) -> Probe:
    """Build the probe that gives the distribution's unit the flags of its etcd; it is empty for other clusters."""
    distribution = DISTRIBUTION_BY_ID[cluster.distribution] if cluster.distribution else None
    return build_etcd_config_probe(cluster.etcd.process, distribution, cluster.etcd.data_dir)


def build_etcd_config_probe(unit: str, distribution: Distribution | None, data_dir: str) -> Probe:
    files = locate_files(distribution.id if distribution else None, data_dir)
    return Probe(
        paths=(files.etcd_program,) if files.etcd_program else (),
        etcd_configs=((unit, files.etcd_config),) if files.etcd_config else (),
    )


def add_usual_etcd(cluster: Cluster, node: NodeState) -> NodeState:
    """Give a unit without a running etcd the program and the certificates that its distribution always uses."""
    files, unit = locate_files(cluster.distribution, cluster.etcd.data_dir), node.units.get(cluster.etcd.process)
    if not files.etcd_tls or unit is None or unit.flags:
        return node
    argv = (files.etcd_program,) if files.etcd_program in node.paths else ()
    usual = replace(unit, argv=argv, merged_flags={**dict(files.etcd_tls), "client-cert-auth": "true"})
    return replace(node, units={**node.units, unit.unit: usual})


# The certificates and authorities in the settings of etcd, whether flags, variables or a file name them.

CLIENT_SIDE, PEER_SIDE = "client", "peer"
CERTIFICATE_SETTINGS = ("cert-file", "client-cert-file", "trusted-ca-file")


def get_tls_setting(flags: Mapping[str, str], name: str, side: str = CLIENT_SIDE) -> str:
    """Return a setting of the client or peer port, from its flag or its section of the configuration file."""
    flag = f"peer-{name}" if side == PEER_SIDE else name
    return flags.get(flag) or flags.get(f"{side}-transport-security.{name}", "")


def list_certificate_files(unit: UnitState) -> tuple[str, ...]:
    """List the files with certificates and authorities of an etcd, by their paths on the node."""
    flags = unit.host_flags
    paths = (get_tls_setting(flags, name, side) for side in (CLIENT_SIDE, PEER_SIDE) for name in CERTIFICATE_SETTINGS)
    return tuple(dict.fromkeys(path for path in paths if path.startswith("/")))


def list_self_signed_files(unit: UnitState, data_dir: str) -> tuple[str, ...]:
    """List the certificates that etcd makes for `auto-tls`. It makes a missing one anew, and renews none."""
    return tuple(
        f"{data_dir}/fixtures/{side}/cert.pem"
        for side in (CLIENT_SIDE, PEER_SIDE)
        if get_tls_setting(unit.flags, "auto-tls", side).lower() in {"true", "t", "1"}
        and not get_tls_setting(unit.flags, "cert-file", side)
    )


def is_self_signed_file(path: str) -> bool:
    return path.endswith((f"/fixtures/{CLIENT_SIDE}/cert.pem", f"/fixtures/{PEER_SIDE}/cert.pem"))
