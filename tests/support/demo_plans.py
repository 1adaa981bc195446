"""Plans and seen things for tests, all of one small cluster."""

import hashlib
from dataclasses import replace

import zstandard

from quorate.cluster.data_source import REPLAY, STAGED, MemberSource
from quorate.engine.approved_plan import NO_SNAPSHOT, ApprovedPlan, MemberReplacement, NodePlan, SnapshotRef
from quorate.engine.plan import Plan
from quorate.etcd.members import EtcdTarget
from quorate.inventory.stores import Store
from quorate.node.facts.file_listing import TextSearch
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.firewall.block_removed import BlockedAddresses
from quorate.node.firewall.client_firewall import ClientFirewall
from quorate.node.join.member_join import JoiningEtcd
from quorate.node.programs.temporary_etcd import TemporaryEtcd
from quorate.node.supervision.systemd import SystemdUnit
from quorate.restore import replace_member
from quorate.restore.runbook import REHEARSAL_STEPS, RESTORE_STEPS, add_node_steps, order_restore_steps
from tests.support.cluster.demo_cluster import COMPRESSED_SNAPSHOT, DATABASE_BYTES, LIVE, SNAPSHOT_BYTES, node


def node_plan(name: str, control: tuple[SystemdUnit, ...] = ()) -> NodePlan:
    return NodePlan(
        node=node(name),
        machine=f"machine-{name}",
        member=name,
        peer_urls=(f"https://{node(name).host}:2380",),
        target=EtcdTarget(name, f"https://{node(name).host}:2379"),
        etcd=SystemdUnit("etcd", "etcd.service", (2379, 2380), 0.5),
        control=control,
        clients=ClientFirewall("etcd.service", (2379,)),
        data_dir=LIVE,
        owner="etcd:etcd",
        mode="700",
        tool="/usr/local/bin/etcdutl",
    )


API_SERVER = SystemdUnit("kube-apiserver", "kube-apiserver.service", (6443,), 2.0)


def snapshot_ref(stored: bytes = COMPRESSED_SNAPSHOT) -> SnapshotRef:
    return SnapshotRef(
        id="demo/20261121T104500Z-41",
        key="demo/c1/20261121T104500Z-41/snapshot.db.zst",
        revision=41,
        cluster_id="c1",
        created_at="2026-11-21T10:45:00+00:00",
        size_bytes=len(SNAPSHOT_BYTES),
        sha256=hashlib.sha256(SNAPSHOT_BYTES).hexdigest(),
        db_sha256=hashlib.sha256(DATABASE_BYTES).hexdigest(),
        stored_bytes=len(stored),
        stored_sha256=hashlib.sha256(stored).hexdigest(),
        etcd_version="3.6.14",
        keys={"": 20},
        is_examined=True,
    )


def plan(operation: str = "restore-1", names: str = "abc", people: int = 1) -> Plan:
    return Plan(
        operation=operation,
        chosen=ApprovedPlan(
            runbook="restore",
            cluster="demo",
            cluster_id="c1",
            snapshot=snapshot_ref(),
            store=Store(directory="/store"),
            shares=tuple(node_plan(name, (API_SERVER,)) for name in names),
            steps=RESTORE_STEPS,
            bump=10**9,
            people=people,
        ),
    )


CLIENT_TLS = (
    "--cert-file=/etc/etcd/pki/server.crt",
    "--key-file=/etc/etcd/pki/server.key",
    "--trusted-ca-file=/etc/etcd/pki/ca.crt",
    "--client-cert-auth=true",
)
TEMPORARY_ETCD = TemporaryEtcd("etcd.service", "/usr/local/bin/etcd", "a", "etcd", LIVE, tls=CLIENT_TLS)


def plan_from_member(how: str = REPLAY) -> Plan:
    """Of member a's own data, which etcd has to replay, or which it streams."""
    whole = plan()
    source = MemberSource("a", how, TEMPORARY_ETCD if how == REPLAY else None)
    return replace(
        whole, chosen=replace(whole.chosen, source=source, steps=order_restore_steps(RESTORE_STEPS, source))
    )


JOINING_ETCD = JoiningEtcd(
    "etcd.service",
    "/usr/local/bin/etcd",
    "etcd",
    (
        "--name=a",
        "--initial-cluster=b=https://10.0.0.2:2380,c=https://10.0.0.3:2380,a=https://10.0.0.1:2380",
        "--initial-cluster-state=existing",
        "--initial-advertise-peer-urls=https://10.0.0.1:2380",
        "--listen-client-urls=https://127.0.0.1:12379",
        "--listen-peer-urls=https://10.0.0.1:2380",
        "--advertise-client-urls=https://10.0.0.1:2379",
        *CLIENT_TLS,
        "--peer-cert-file=/etc/etcd/pki/peer.crt",
        "--peer-key-file=/etc/etcd/pki/peer.key",
        "--peer-trusted-ca-file=/etc/etcd/pki/ca.crt",
        "--peer-client-cert-auth=true",
    ),
)


def replacement_plan(operation: str = "replace-member-1") -> Plan:
    """Member a makes room for a new one."""
    whole = plan(operation)
    shares = tuple(
        replace(each, control=(), clients=replace(each.clients, firewall=False)) for each in whole.chosen.shares
    )
    chosen = replace(
        whole.chosen,
        runbook="replace-member",
        snapshot=NO_SNAPSHOT,
        shares=shares,
        steps=replace_member.REPLACE_STEPS,
        bump=0,
        replaced=MemberReplacement("a", "a1", JOINING_ETCD),
    )
    return replace(whole, chosen=chosen)


def plan_with_authentication() -> Plan:
    """Clients of the snapshot have to log in; etcd is on every node."""
    whole = plan()
    trial = MemberSource("a", STAGED, TEMPORARY_ETCD)
    at = [step.key for step in RESTORE_STEPS].index("bar")
    steps = (*RESTORE_STEPS[:at], *REHEARSAL_STEPS, *RESTORE_STEPS[at:])
    return replace(whole, chosen=replace(whole.chosen, rehearsal=trial, steps=steps))


ETCD_IMAGE = "registry.k8s.io/etcd:3.6.14-0"


def plan_with_tool_from_image(*programs: str) -> Plan:
    """On no node is there a restore tool, but its image."""
    whole = plan()
    shares = tuple(replace(each, image=ETCD_IMAGE, programs=programs or ("etcdutl",)) for each in whole.chosen.shares)
    return replace(whole, chosen=replace(whole.chosen, shares=shares, steps=add_node_steps(RESTORE_STEPS, shares)))


TOOL_PROGRAM = "3.6.14"  # an in-memory program is what it says to `version`
STORED_TOOL = StoredTool(
    "tools/3.6.14-x86_64/etcdutl.backup-1-1.zst",
    "etcdutl",
    "3.6.14",
    len(TOOL_PROGRAM),
    hashlib.sha256(TOOL_PROGRAM.encode()).hexdigest(),
    hashlib.sha256(zstandard.compress(TOOL_PROGRAM.encode())).hexdigest(),
)


def plan_with_stored_tool() -> Plan:
    """On no node is there a restore tool or an image, but in the store."""
    whole = plan()
    shares = tuple(replace(each, pushed=STORED_TOOL) for each in whole.chosen.shares)
    return replace(whole, chosen=replace(whole.chosen, shares=shares, steps=add_node_steps(RESTORE_STEPS, shares)))


API_SERVER_UNIT_FILE, REMOVED_MEMBER_URL = "/etc/systemd/system/kube-apiserver.service", "https://10.0.0.3:2379"


def plan_after_abort() -> Plan:
    """Every node belongs to an operation that was aborted."""
    whole = plan()
    shares = tuple(replace(each, inherits="restore-0") for each in whole.chosen.shares)
    return replace(whole, chosen=replace(whole.chosen, shares=shares, steps=add_node_steps(RESTORE_STEPS, shares)))


def plan_without_c() -> Plan:
    """Of a and b; c is gone for good."""
    whole = plan(names="ab")
    absent = BlockedAddresses(("10.0.0.3",), (2379, 2380), "etcd.service")
    shares = tuple(
        replace(each, unlists=(TextSearch(API_SERVER_UNIT_FILE, REMOVED_MEMBER_URL),)) for each in whole.chosen.shares
    )
    steps = add_node_steps(whole.chosen.steps, shares)
    return replace(whole, chosen=replace(whole.chosen, without=("c",), absent=absent, shares=shares, steps=steps))
