"""Ask whether this machine has other users, if the daemon would otherwise refuse to start."""

import sys
from typing import TYPE_CHECKING

from worker.cli.common.confirmation import ask_question

if TYPE_CHECKING:
    from worker.inventory_file import Settings


def ask_about_other_users(settings: Settings) -> None:
    """Record a yes for all later starts. After any other answer, and without a terminal, the daemon refuses."""
    from worker.runtime.daemon_status import is_daemon_running
    from worker.runtime.server_access import OPEN_SERVER_RISK, needs_statement, record_statement

    can_ask = sys.stdin.isatty() and sys.stderr.isatty()
    if not can_ask or settings.inventory.temporal.address or is_daemon_running(settings):
        return
    question = (
        f"If the daemon starts here, {OPEN_SERVER_RISK}. That gives them root on the nodes.\n"
        "Does this machine have no other users, neither people nor services? Type yes to state that: "
    )
    if needs_statement(settings.state) and ask_question(question).lower() == "yes":
        record_statement(settings.state)
