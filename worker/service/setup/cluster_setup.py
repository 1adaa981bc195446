"""Set up the protection of a cluster: settle the options, read the nodes, and write the inventory."""

from quorate.advice import Advice
from quorate.errors import HostKeyChanged, QuorateError, Unreachable
from quorate.remote.known_hosts import format_known_host_name
from quorate.remote.ssh_destination import SshDestination
from worker.service.setup.destinations import Destinations, SshFlags
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.discovery import InitOptions, InitResult, create_inventory
from worker.service.setup.lost_site import create_site_inventory
from worker.service.setup.options import InitFlags, settle_options
from worker.service.setup.restore_tool import provide_restore_tool


def set_up_cluster(
    flags: InitFlags, ssh: SshFlags, dialog: SetupDialog, operation: str, actor: str
) -> tuple[InitOptions, InitResult]:
    """Return the options that were settled, and what was written."""
    destinations = Destinations(ssh)
    destinations.check_first()
    options = settle_options(flags, dialog)
    create = create_site_inventory if options.is_lost_site else create_inventory
    try:
        result = create(options, destinations, dialog, operation, actor)
    except QuorateError as error:
        error.advice = advise_on_node_error(error, destinations.first, options)
        raise
    return options, provide_restore_tool(options, result, flags.release, dialog, actor)


def advise_on_node_error(error: QuorateError, first: SshDestination, options: InitOptions) -> Advice:
    if isinstance(error, HostKeyChanged):  # `quorate hosts trust` needs an inventory that has this cluster
        name = first.host_key_alias or format_known_host_name(first.host_name, first.port)
        arguments = ("-R", name, "-f", str(options.known_hosts))
        return Advice("ssh-keygen", arguments, "if the console of the host shows the new key too")
    if type(error) is Unreachable and not error.advice and not options.is_lost_site:
        return advise_repeat(f"{first.user}@HOST", comment="another member")
    return error.advice
