"""Copy the restore tools to another store, so that it is enough for a restore."""

from contextlib import suppress

from activities.backup.tool_upload import write_tool_manifests
from activities.engine.services import Services
from activities.streams.checksums import drain_stream, verify_sha256
from quorate.backup.catalogue import Manifest, read_small_object
from quorate.backup.restore_tools import format_tools_prefix, list_object_sizes, read_signed_tools
from quorate.converge import Heartbeat
from quorate.errors import AlreadyThere, QuorateError
from quorate.ports import ObjectStore


def copy_restore_tools(
    services: Services, source: ObjectStore, target: ObjectStore, backup: Manifest, tick: Heartbeat
) -> str:
    """Copy the signed tools for a backup that the target lacks or has archived. Return why that failed."""
    prefix, signers = format_tools_prefix(backup.source.version), services.find_signers(backup.cluster)
    try:
        listing = target.ls(prefix)
        present, archived = {each.key for each in listing}, {each.key for each in listing if each.is_archived}
        for tool in read_signed_tools(source, list_object_sizes(source, prefix), signers):
            copy = tool.avoid_keys(archived)
            if copy.signed_key in present:
                continue
            tick(f"copying {tool.key}")
            with suppress(AlreadyThere):
                target.put(copy.key, verify_sha256(source.get(tool.key), tool.stored_sha256, tool.key), tick)
            drain_stream(verify_sha256(target.get(copy.key), copy.stored_sha256, copy.key))
            signed = read_small_object(source, tool.signed_key) if copy == tool else copy.sign(services.load_key())
            write_tool_manifests(target, copy, signed, tick)
    except QuorateError as error:
        return str(error)
    return ""
