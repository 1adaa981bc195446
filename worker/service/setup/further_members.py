"""Ask for the members that no node can name, because all databases are lost."""

from activities.adapters.ssh.config import parse_address
from worker.service.setup.dialog import SetupDialog


def ask_for_member_hosts(dialog: SetupDialog, known: tuple[str, ...]) -> tuple[str, ...] | None:
    """Return the hosts that the person names; None if nobody can be asked."""
    if not dialog.may_ask:
        return None
    dialog.show_notice(f"No database lists the members, so only these are known: {', '.join(known)}.")
    return dialog.ask_value(
        "Addresses of all other members, or Enter if there are none:",
        lambda answer: tuple(parse_address(each).host for each in answer.replace(",", " ").split()),
    )
