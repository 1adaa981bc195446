"""Find the flags of a distribution's etcd where no command line has them: in a file, or by its fixed paths."""

from dataclasses import replace

from quorate.inventory.distribution_files import locate_files
from quorate.inventory.distributions import DISTRIBUTION_BY_ID, Distribution
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, Probe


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
