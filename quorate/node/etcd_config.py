"""Read etcd's flags from the file that a distribution writes for it, since no command line has them."""

from quorate.inventory.distribution_files import locate_files
from quorate.inventory.models import Cluster
from quorate.node.probe import Probe


def build_config_probe(cluster: Cluster) -> Probe:
    """Build the probe that gives the distribution's unit the flags of its etcd; it is empty for other clusters."""
    path = locate_files(cluster.distribution, cluster.etcd.data_dir).etcd_config
    return Probe(etcd_configs=((cluster.etcd.process, path),) if path else ())
