"""The pinned and the shown SSH host keys as text."""

from activities.cluster.host_key_trust import HostKeyComparison, PinnedHostKeys
from quorate.common.advice import AdviceFormat, advise
from quorate.remote.command import Node
from worker.cli.views.terminal import ViewStyle, format_next, format_table
from worker.service.host_keys import advise_trust, format_node_name


def render_host_keys(comparisons: list[HostKeyComparison], style: ViewStyle, cluster: str = "") -> str:
    """Render the keys. For one cluster with nothing to pin, the diagnosis is next."""
    rows = [["", "CLUSTER", "NODE", "HOST", "TYPE", "PINNED", "SHOWN", ""]]
    for each in comparisons:
        node, error = each.node, each.error
        machine = [
            style.paint.colour_state("OK" if each.equal else "FAIL"),
            node.cluster,
            format_node_name(node),
            node.address,
        ]
        if not each.rows:
            rows.append([*machine, "-", "-", "-", error])
        for row in each.rows:
            rows.append([*machine, row.type, " ".join(row.pinned) or "-", row.shown or "-", error or row.standing])
            machine = [""] * len(machine)
    is_done = cluster and all(each.equal or each.error for each in comparisons)
    following = [advise("inspect", cluster)] if is_done else advise_trust(comparisons)
    next_lines = [format_next(style.format_advice(advice)) for advice in following]
    return "\n".join([format_table(rows), *(["", *next_lines] if next_lines else [])])


def render_trust_result(node: Node, pin: PinnedHostKeys, operation: str | None, format_advice: AdviceFormat) -> str:
    """Render the key that is pinned now. Only a change has an operation."""
    if not operation:
        return f"{node.name}: {pin.key} is already pinned; nothing was changed"
    old_keys = ", ".join(each.fingerprint for each in pin.was) or "nothing"
    lines = [f"{node.name}: {pin.key} is now pinned in {node.ssh.known_hosts}", f"  before     {old_keys}"]
    if pin.kept:
        lines.append(f"  kept       {pin.kept}")
    lines.append(f"  on record  {format_advice(advise('audit show', operation))}")
    return "\n".join([*lines, format_next(format_advice(advise("inspect", node.cluster)))])
