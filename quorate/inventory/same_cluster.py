"""Find entries of an inventory that describe one cluster, and give each the stricter rules of all of them.

Otherwise a copied entry that says `staging` would let a drill stop production, or one person restore it.
"""

from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address

from quorate.inventory.drill_policy import Drills
from quorate.inventory.fields import split_url
from quorate.inventory.machines import is_loopback_host
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.policies import Approval, FaultKind, Remedies

REMEDY_MODES = ("off", "propose", "act")  # the strictest first


def group_same_clusters(clusters: Mapping[str, Cluster]) -> list[tuple[str, ...]]:
    """Return the names of entries that share a member, directly or through a third entry."""
    groups = {name: {name} for name in clusters}
    first_with: dict[tuple[object, ...], str] = {}
    for name, cluster in clusters.items():
        for address in list_member_addresses(cluster):
            if name not in (group := groups[first_with.setdefault(address, name)]):
                group |= groups[name]
                groups |= dict.fromkeys(groups[name], group)
    distinct = {id(group): group for group in groups.values() if len(group) > 1}
    return sorted(tuple(sorted(group)) for group in distinct.values())


def list_member_addresses(cluster: Cluster) -> Iterator[tuple[object, ...]]:
    """List what identifies a member: its data directory on its machine, and its URLs.

    Networks behind different jump hosts or proxy commands may use the same addresses, and every machine has its own
    loopback. With `ssh.forward` a URL is one of the node's own network, which another site may use as well.
    """
    for member in cluster.members:
        if cluster.ssh is None:  # its peer URLs may be names that only its own network knows
            yield from ((None, *split_url(url)) for url in member.client_urls)
            continue
        ssh = cluster.ssh.apply_own(member.ssh)
        last = ssh.hops[-1] if ssh.hops else None  # it decides the network, however it is reached itself
        network = ((last.host_name or last.host).lower(), last.port) if last else ssh.proxy_command
        machine = (network, (ssh.host_name or member.host).lower(), ssh.port)
        yield machine, cluster.etcd.data_dir
        for host, port in map(split_url, (*member.peer_urls, *member.client_urls)):
            is_local = cluster.ssh.forward or is_loopback(host)
            yield machine if is_local else network, host, port


def is_loopback(host: str) -> bool:
    """Tell whether a connection to this host stays on the machine. That includes `0.0.0.0` and `::`."""
    try:
        return is_loopback_host(host) or (host.startswith(("0", ":")) and ip_address(host).is_unspecified)
    except ValueError:
        return False


def apply_stricter_rules(inventory: Inventory, same_clusters: Sequence[tuple[str, ...]]) -> Inventory:
    """Return the inventory in which all entries of one cluster have the strictest rules of any of them."""
    tightened: dict[str, Cluster] = {}
    for names in same_clusters:
        entries = [inventory.clusters[name] for name in names]
        strictest = merge_rules(entries)
        tightened |= {name: tighten_entry(inventory.clusters[name], strictest) for name in names}
    return inventory.model_copy(update={"clusters": inventory.clusters | tightened}) if tightened else inventory


def merge_rules(entries: Sequence[Cluster]) -> Cluster:
    """Return the first entry with the strictest rules of all."""
    production = any(each.environment == "production" for each in entries)
    drills_allowed = all(each.drills and each.drills.allowed for each in entries)
    extra_faults = min((each.drills.extra_faults for each in entries if each.drills), key=len, default=())
    return entries[0].model_copy(
        update={
            "environment": "production" if production else "staging",
            "distribution": next((each.distribution for each in entries if each.distribution), None),
            "approval": merge_approvals([each.approval for each in entries]),
            "remedies": merge_remedies([each.remedy_policy for each in entries]),
            "keep": max(each.keep for each in entries),
            "drills": Drills(allowed=True, extra_faults=extra_faults) if drills_allowed else None,
        }
    )


def tighten_entry(entry: Cluster, strictest: Cluster) -> Cluster:
    rules = {name: getattr(strictest, name) for name in ("environment", "distribution", "approval", "keep")}
    if strictest.remedy_policy != entry.remedy_policy:
        rules["remedies"] = strictest.remedies
    if entry.drills and not strictest.drills:
        rules["drills"] = entry.drills.model_copy(update={"allowed": False})
    elif entry.drills and strictest.drills:
        rules["drills"] = entry.drills.model_copy(update={"extra_faults": strictest.drills.extra_faults})
    if strictest.distribution or strictest.approval.people > 1:
        rules["maintenance"] = None  # it could never run without a person
    return entry.model_copy(update={name: value for name, value in rules.items() if value != getattr(entry, name)})


def merge_approvals(rules: Sequence[Approval]) -> Approval:
    """Keep the approvers whom every list names.

    If too few are left to approve anything, the list of the strictest entry counts: a recovery must stay possible.
    """
    people, lists = max(each.people for each in rules), [each for each in rules if each.approvers]
    strictest = max(lists, key=lambda each: (bool(each.signers), each.people), default=rules[0])
    common = tuple(one for one in strictest.approvers if all(one.name in each.names for each in lists))
    return strictest.model_copy(
        update={
            "people": people,
            "approvers": common if len({one.name for one in common}) >= people else strictest.approvers,
            "expires": min(each.expires for each in rules),
        }
    )


def merge_remedies(policies: Sequence[Remedies]) -> Remedies:
    """Take the most cautious mode for each fault, and a window only if all have the same."""
    if len(set(policies)) == 1:
        return policies[0]
    modes = {fault: min((each.get_mode(fault) for each in policies), key=REMEDY_MODES.index) for fault in FaultKind}
    window = policies[0].window if len({each.window for each in policies}) == 1 else None
    return Remedies.model_validate({**{str(fault): mode for fault, mode in modes.items()}, "window": window})


def describe_shared_ids(clusters: Mapping[str, Cluster], cluster_ids: Mapping[str, str]) -> Iterator[str]:
    """Describe entries whose members report the same cluster id, although the inventory does not show it."""
    known = {name: names for names in group_same_clusters(clusters) for name in names}
    names_by_id: dict[str, list[str]] = {}
    for name, cluster_id in sorted(cluster_ids.items()):
        names_by_id.setdefault(cluster_id, []).append(name)
    for cluster_id, names in names_by_id.items():
        if cluster_id and len({known.get(name, name) for name in names}) > 1:
            yield (
                f"the members of {' and '.join(names)} report the same cluster id {cluster_id}. If they are one "
                "cluster, remove an entry or give both the same addresses: now each has only its own rules"
            )
