"""Read the ports of a controller of k0s from the configuration file that its unit names."""

from contextlib import suppress
from functools import reduce
from operator import getitem

import yaml

from quorate.distributions.server_state import ReadOutput, read_rows
from quorate.inventory.distribution_files import K0S_CONFIG
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import UnitState
from quorate.remote.node_output import contain_bad_output
from quorate.text.yaml_reader import load_typed_yaml

PORT_PATHS = (
    ("spec", "api", "port"),
    ("spec", "api", "k0sApiPort"),
    ("spec", "network", "controlPlaneLoadBalancing", "keepalived", "userSpaceProxyBindPort"),
)


@contain_bad_output
def read_k0s_ports(read: ReadOutput, unit: UnitState) -> dict[str, int]:
    """Return the ports that the file sets, by the names of their keys. The file is optional."""
    arguments = parse_arguments(unit.argv)
    config_file = arguments.get("config") or arguments.get("c") or K0S_CONFIG
    text, ports = read_rows(read, 'files "$1"', config_file)["file"].get(config_file, ""), {}
    for path in PORT_PATHS:
        with suppress(KeyError, TypeError, ValueError, yaml.YAMLError):
            ports[path[-1]] = int(reduce(getitem, path, load_typed_yaml(text)))
    return {name: port for name, port in ports.items() if 0 < port < 1 << 16}
