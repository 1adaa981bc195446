"""Record what Quorate reads from a lab of real K3s: `python -m tests.support.record_k3s LAB SNAPSHOT_FILE`.

The recording has the lab's throwaway token and keys.
"""

import base64
import json
import sys
from pathlib import Path

from deploy.lab.k3s_files import SERVER_UNIT
from deploy.lab.spec import Lab, Node, load_lab
from deploy.lab.wreck import run_checked
from quorate.node.distributions.server_state import read_server_state
from quorate.node.distributions.start_checks import STORED_PREFIXES, read_last_values
from quorate.remote.command import Command
from tests.support.k3s_data import RECORDING


def record_server(lab: Lab, node: Node) -> list[str]:
    """Return the output of each command that reads a server."""
    outputs: list[str] = []

    def run_command(command: Command) -> bytes:
        outputs.append(run_checked(lab, node, *command.argv))
        return outputs[-1].encode()

    read_server_state(run_command, SERVER_UNIT, "k3s")
    return outputs


def record_lab(lab: Lab, snapshot: bytes) -> None:
    values = read_last_values(lambda offset, size: snapshot[offset : offset + size], STORED_PREFIXES)
    recording = {
        "keys": {key.decode(): base64.b64encode(value).decode() for key, value in values.items()},
        "servers": {node.name: record_server(lab, node) for node in lab.nodes},
    }
    RECORDING.write_text(json.dumps(recording, indent=1) + "\n")


if __name__ == "__main__":
    record_lab(load_lab(sys.argv[1]), Path(sys.argv[2]).read_bytes())
