"""What a sandbox may leave on the nodes of members."""

from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import on_node

LEFTOVERS = """
systemctl list-units --plain --no-legend 'quorate*'; pgrep -a '^sandbox-' || true
ls -d /var/lib/quorate/sandbox/data/* /var/lib/quorate/*/claim /etc/tmpfiles.d/quorate* \
  /run/systemd/system.control/quorate*/* 2>/dev/null || true
"""


def list_sandbox_leftovers(quorate: QuorateCli) -> list[str]:
    return [line for node in quorate.lab.nodes for line in on_node(quorate, node, LEFTOVERS).splitlines()]
