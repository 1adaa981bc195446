"""Drain a member: keep the API servers on the other members while it answers nothing.

A drain that fails only makes clients wait. It is reported, and never fails the step.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from activities.engine.deadlines import ignore_progress
from activities.rolling.rolling_cluster import RollingCluster
from quorate.errors import CommandFailed, Unreachable
from quorate.node.firewall.api_drain import (
    END_DRAIN,
    ApiConnection,
    ApiDrain,
    build_connection_listing,
    build_drain,
    has_other_connections,
    parse_api_connections,
)


@contextmanager
def drain_member(cluster: RollingCluster, limit_s: float) -> Iterator[str]:
    """Drain the step's member within the block. Yield which API servers keep using it, and why; "" if none does.

    The nodes refuse new connections to it, also Quorate's tunnels: connect to the member before.
    """
    try:
        reasons = {each.node: drain_api_server(cluster, each, limit_s) for each in cluster.task.detail.drains}
        yield "; ".join(f"{node}: {reason}" for node, reason in reasons.items() if reason)
    finally:
        end_drain(cluster)


def drain_api_server(cluster: RollingCluster, drain: ApiDrain, limit_s: float) -> str:
    """Return why the API server keeps using the member; "" if it has left it."""

    def list_connections(urls: tuple[str, ...]) -> frozenset[ApiConnection]:
        return parse_api_connections(cluster.read_output(drain.node, build_connection_listing(urls)))

    try:
        if not (drained := list_connections(drain.drained)):
            return ""
        if not has_other_connections(drained, list_connections(drain.others)):
            return "it is not connected to another member"
        cluster.run_commands(drain.node, *build_drain(drained, limit_s))
        stayed = drained & list_connections(drain.drained)
    except (CommandFailed, Unreachable) as error:
        return str(error)
    return "its kernel cannot close connections (CONFIG_INET_DIAG_DESTROY)" if stayed else ""


def end_drain(cluster: RollingCluster) -> None:
    """Let the API servers connect again. It sends no heartbeat, which would end a step that is being cancelled."""
    for each in cluster.task.detail.drains:
        with suppress(CommandFailed, Unreachable):
            replace(cluster, tick=ignore_progress).run_commands(each.node, END_DRAIN)
