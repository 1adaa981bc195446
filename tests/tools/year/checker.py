"""Judges a cluster, and what `quorate` says of it, after a step. It is pure, and shares no code with Quorate.

It demands that:

- Every member has exactly the expected keys and the same hash, and every API server has the expected Secrets.
- Every member takes a write. API servers are ready and store Events, and the controllers have leaders.
- No certificate ends more than a day earlier than before, and each is signed by an authority of its node.
- The step had its effect: a rotation shows new certificates, no node keeps trusting a replaced authority, a former
  member runs no etcd, and the inventory lists exactly the members.
- kubeadm would accept the cluster: `kubeadm upgrade diff` succeeds, its record names the running version of etcd,
  exactly the members' nodes are control planes, and `kubeadm join` would find every member.
"""

from datetime import timedelta
from typing import TYPE_CHECKING, Any

from tests.tools.robustness.acknowledged import describe_keys
from tests.tools.robustness.cluster_checks import list_disagreements, list_ended_pods
from tests.tools.robustness.writers import LOAD
from tests.tools.year.client_data import PREFIX

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from tests.tools.year.observations import Expected, KubeadmState, Observation

# A renewed certificate ends with its authority at the latest, and so may end some minutes before the old one.
CERTIFICATE_SLACK = timedelta(days=1)
EXIT_FINDINGS = 3


def judge_cluster(expected: Expected, before: Observation, after: Observation) -> list[str]:
    """List everything that is wrong after a step."""
    return [
        *after.failures,
        *(f"{name} serves no client: {reason}" for name, reason in after.reading.silent.items()),
        *list_disagreements(after.reading),
        *check_data(expected, after),
        *check_members(expected, after),
        *check_continuity(expected, before, after),
        *check_nodes(expected, after),
        *check_certificates(expected, before, after),
        *(check_kubeadm(expected, after.kubeadm) if after.kubeadm else ()),
    ]


def check_data(expected: Expected, after: Observation) -> Iterator[str]:
    for name, member in after.reading.members.items():
        keys = {key: value for key, value in member.keys.items() if key.startswith((PREFIX, LOAD))}
        yield from compare_values(f"{name}: keys", expected.data.keys, keys)
    for name, secrets in after.secrets.items():
        yield from compare_values(f"the API server on {name}: Secrets", expected.data.secrets, secrets)


def compare_values(what: str, expected: Mapping[str, str], found: Mapping[str, str]) -> Iterator[str]:
    yield from describe_keys(f"{what} are missing", expected.keys() - found.keys())
    yield from describe_keys(f"{what} should be gone", found.keys() - expected.keys())
    differing = {key for key in expected.keys() & found.keys() if expected[key] != found[key]}
    yield from describe_keys(f"{what} have another value", differing)


def check_members(expected: Expected, after: Observation) -> Iterator[str]:
    """Compare members, versions and quotas with what is expected, in etcd and in the inventory."""
    places = {(each.name, (each.peer_url,), (each.client_url,)) for each in expected.members}
    for name, member in after.reading.members.items():
        if differing := places ^ {listed.place for listed in member.members}:
            yield f"{name} lists other members than expected: {sorted(differing)}"
        if member.alarms:
            yield f"{name} has alarms: {', '.join(member.alarms)}"
    if sorted(after.inventory_members) != sorted(each.name for each in expected.members):
        yield f"the inventory has other members than expected: {', '.join(after.inventory_members)}"
    for name, server in after.servers.items():
        if server.version != expected.version:
            yield f"{name} runs etcd {server.version}, not {expected.version}"
        if server.quota_bytes != expected.quota_bytes:
            yield f"{name} has a quota of {server.quota_bytes} bytes, not {expected.quota_bytes}"


def check_continuity(expected: Expected, before: Observation, after: Observation) -> Iterator[str]:
    """Only a restore changes the cluster id, and nothing lowers the revision or ends a pod of K3s."""
    old_ids = {member.cluster_id for member in before.reading.members.values()}
    old_revision = max((member.revision for member in before.reading.members.values()), default=0)
    for name, member in after.reading.members.items():
        if old_ids and (member.cluster_id in old_ids) == expected.new_cluster:
            yield f"{name} has {'the same' if expected.new_cluster else 'another'} cluster id as before the step"
        if member.revision < old_revision:
            yield f"{name}: the revision went back from {old_revision} to {member.revision}"
    for name in sorted(before.reading.nodes.keys() & after.reading.nodes.keys()):
        yield from list_ended_pods(name, before.reading.nodes[name], after.reading.nodes[name])


def check_nodes(expected: Expected, after: Observation) -> Iterator[str]:
    """Every member's node runs what the first one ran at the beginning, and no operation has left anything."""
    for member in expected.members:
        if machine := after.machines.get(member.name):
            yield from (f"{member.name} has no {each}" for each in sorted(expected.services - machine.services))
    for name, node in after.reading.nodes.items():
        tables = [f"the firewall table {table}" for table in node.tables if "quorate" in table]
        claims = [f"the claim {node.claim}"] if node.claim else []
        yield from (f"{name} still has {each}" for each in (*claims, *node.bars, *tables, *node.units))


def check_certificates(expected: Expected, before: Observation, after: Observation) -> Iterator[str]:
    for name, machine in after.machines.items():
        earlier = before.machines[name].certificates if name in before.machines else {}
        yield from (f"{name}: {path} is gone" for path in sorted(earlier.keys() - machine.certificates.keys()))
        for path, certificate in machine.certificates.items():
            if not certificate.trusted:
                yield f"{name}: no authority of the node has signed {path}"
            if expected.new_authority and any(each.strip() in before.authority for each in certificate.authorities):
                yield f"{name}: {path} still has the old authority"
            if path in earlier and certificate.ends < earlier[path].ends - CERTIFICATE_SLACK:
                yield f"{name}: {path} ends on {certificate.ends:%F}, and ended on {earlier[path].ends:%F} before"
    for name in after.servers.keys() & before.servers.keys():
        if expected.new_certificates and after.servers[name].certificate == before.servers[name].certificate:
            yield f"{name} still shows its old certificate"
    if expected.new_authority and before.authority.strip() in after.authority:
        yield "Quorate still trusts the old authority"


def check_kubeadm(expected: Expected, state: KubeadmState) -> Iterator[str]:
    if state.image_tag.partition("-")[0] != expected.version:
        yield f"kubeadm would start etcd {state.image_tag}, and the members run {expected.version}"
    if state.quota_bytes != expected.quota_bytes:
        yield f"kubeadm would give etcd a quota of {state.quota_bytes} bytes, not {expected.quota_bytes}"
    names = {each.name for each in expected.members}
    for name in sorted(names - state.labelled):
        yield f"the node {name} lacks the label of a control plane"
    for name in sorted(names - state.tainted):
        yield f"the node {name} lacks the taint of a control plane"
    for name in sorted(names - state.ready):
        yield f"the node {name} is not ready, so kubeadm would refuse an upgrade"
    for name in sorted(state.labelled - names):
        yield f"the node {name} has the label of a control plane, and is no member"
    for url in sorted({each.client_url for each in expected.members} - state.etcd_urls):
        yield f"kubeadm would not find the member at {url}: no pod of etcd names it"


def judge_overview(
    overview: Mapping[str, Any],
    exit_code: int,
    *,
    members: int,
    lost: Sequence[str] = (),
    snapshot: str = "",
    has_daemon: bool = True,
    expected_warnings: Collection[str] = (),
) -> list[str]:
    """Compare `quorate -o json` with the truth: which members are lost, and which backup is the newest."""
    if not overview.get("clusters"):
        return [f"`quorate` shows no cluster, and ends with exit {exit_code}: {overview.get('error')}"]
    cluster = overview["clusters"][0]
    every = (*cluster["findings"], *overview["findings"])
    unexpected = [each for each in every if each["id"] not in expected_warnings or each["level"] != "WARN"]
    findings = [f"{each['id']}: {each['message']}" for each in unexpected]
    is_ok = not lost and len(unexpected) == len(every)
    answering = members - len(lost)
    pairs = {
        "exit code": (exit_code, 0 if is_ok else EXIT_FINDINGS),
        "daemon": (overview["daemon"], has_daemon),
        "state is OK": (cluster["state"] == "OK", is_ok),
        "quorum.holds": (cluster["quorum"]["holds"], answering > members // 2),
        "quorum.answering": (cluster["quorum"]["answering"], answering),
        "quorum.voters": (cluster["quorum"]["voters"], members),
        "newest_backup": ((cluster["newest_backup"] or {}).get("snapshot") if snapshot else "", snapshot),
    }
    flaws = [
        f"`quorate` has `{what}` as {shown}, not {true}" for what, (shown, true) in pairs.items() if shown != true
    ]
    if not lost:
        return [f"`quorate` has the finding {each}" for each in findings] or flaws
    return [*flaws, *(f"no finding names the lost {name}" for name in lost if name not in str(cluster["findings"]))]
