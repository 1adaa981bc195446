"""Freezing, thawing and restoring in-memory machines, by plans that the real planners make of what is seen there."""

import asyncio
import hashlib
import time
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import zstandard
from temporalio import activity
from temporalio.client import WorkflowHandle

from activities.adapters.local.local_secrets import LocalSecrets
from activities.planning import PlanActivities
from quorate.backup.bundle import NodeBundle, write_bundle_tar
from quorate.backup.catalogue import ManifestBundle
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.options import build_options
from quorate.engine.plan import Plan
from quorate.etcd.members import EtcdStatus, ListedMember
from quorate.inventory.machines import Component, Kubernetes
from quorate.inventory.models import Cluster
from quorate.inventory.stores import Store as StoreSettings
from quorate.node.facts.certificates import YEAR_S, Certificate
from quorate.node.tar_archive import PackedFile
from quorate.node.tls.leaf_files import SERVER, LeafCertificate, LeafPlace, NodeLeaves
from quorate.node.tls.leaf_renewal import AuthorityKey
from quorate.remote.command import build_node
from quorate.restore import lay, replace_member, runbook, tidy
from quorate.restore.tidy import LeftoverDecision
from quorate.rolling import maintain, rotate_certificates
from quorate.runbooks.table import get_runbook
from tests.fakes.machine import FakeHosts, Machine, Unit
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import LIVE, etcd_status, inventory
from tests.support.daemon.queues import STEPS_QUEUE
from tests.support.daemon.request_changes import change_request
from tests.support.demo_plans import snapshot_ref
from tests.support.restore.restore_on_fakes import RestoreOnFakes
from tests.support.state_changes import build_state
from workflows.freeze import Freeze
from workflows.lay import Lay
from workflows.maintain import Maintain
from workflows.replace_member import ReplaceMember
from workflows.restore import Restore
from workflows.rotate_certificates import RotateCertificates
from workflows.runbook_workflows import WORKFLOW_BY_RUNBOOK

Handle = WorkflowHandle[Any, OperationResult]
WORKFLOWS = {
    "freeze": Freeze,
    "thaw": WORKFLOW_BY_RUNBOOK["thaw"],
    "tidy": WORKFLOW_BY_RUNBOOK["tidy"],
    "restore": Restore,
    "replace-member": ReplaceMember,
    "lay": Lay,
    "maintain": Maintain,
    "rotate-certificates": RotateCertificates,
}
OVERRIDES = {"restore": ("quorum-healthy",), "freeze": ("quorum-healthy",), "tidy": ("quorum-healthy",)}
OVERRIDES |= {"maintain": ("not-worth-it",)}
API_SERVER = Component(role="kube-apiserver", unit="kube-apiserver.service")
INVENTORY_ROOT = Path("/srv")  # in every digest, so not where a history happens to be recorded
SCHEDULER = Component(role="kube-scheduler", unit="kube-scheduler.service")


PKI = "/etc/kubernetes/pki"
BUNDLED_FILES = tuple(
    PackedFile(path, 0o700, "etcd", "etcd", 0, 0, 0, text)
    for path, text in ((PKI, None), (f"{PKI}/ca.crt", b"an authority"), (f"{PKI}/sa.key", b"a key"))
)
BUNDLE_TAR = b"".join(write_bundle_tar("", (NodeBundle("a", {}, BUNDLED_FILES),)))
STORED_BUNDLE = zstandard.compress(BUNDLE_TAR)
MANIFEST_WITH_BUNDLE = manifest().model_copy(
    update={
        "bundle": ManifestBundle(
            key=f"{manifest().directory}/bundle.tar.zst",
            size_bytes=len(BUNDLE_TAR),
            sha256=hashlib.sha256(BUNDLE_TAR).hexdigest(),
            stored_bytes=len(STORED_BUNDLE),
            stored_sha256=hashlib.sha256(STORED_BUNDLE).hexdigest(),
            files={f"{PKI}/ca.crt": ("a",), f"{PKI}/sa.key": ("a",)},
        )
    }
)


def machine_without_scheduler(name: str) -> Machine:
    """A node whose scheduler is stopped."""
    return Machine(
        name,
        files={f"{LIVE}/member/snap/db": f"the old data of {name}", "/usr/sbin/nft": ""},
        directories={LIVE, "/var/lib/etcd"},
        units={
            "etcd.service": Unit(ports=(11,), argv=("/usr/local/bin/etcd",)),
            "kube-apiserver.service": Unit(ports=(6443,)),
            "kube-scheduler.service": Unit("inactive", ports=(10259,)),
        },
    )


def node_leaves(ends: float = YEAR_S) -> NodeLeaves:
    """A server's certificate, and the key of its authority. The clocks of in-memory machines stand at 0."""
    found = Certificate("CN=etcd", 0, ends, ("127.0.0.1",), serial="0A", public_key="ff")
    pair = LeafPlace(SERVER, f"{PKI}/server.crt", f"{PKI}/server.key")
    return NodeLeaves(
        (LeafCertificate(pair, found, "authority"),),
        {"authority": AuthorityKey(f"{PKI}/ca.crt", f"{PKI}/ca.key", "a")},
        "OpenSSL 3.0",
    )


@dataclass(frozen=True)
class MachineSurvey:
    """A survey of in-memory machines: an etcd answers where it runs."""

    machines: dict[str, Machine]

    def survey(self, name: str, cluster: Cluster, _store: StoreSettings) -> ClusterState:
        hosts = FakeHosts(self.machines)
        there = {m.name: m for m in cluster.members if not self.machines[m.name].away}
        up = [name for name in there if self.machines[name].units["etcd.service"].state == "active"]
        silent = NoAnswer("does not answer")
        return build_state(
            nodes={
                m.name: hosts.survey(build_node(name, cluster, m), runbook.build_survey_probe(cluster))
                if m.name in there
                else silent
                for m in cluster.members
            },
            etcd={m.name: etcd_status(m.name) if m.name in up else silent for m in cluster.members},
            reads=dict.fromkeys(up, 41) if len(up) > 1 else {},
            manifests=(manifest(),),
        )


@dataclass
class OperationsOnFakes(RestoreOnFakes):
    machines: dict[str, Machine] = field(
        default_factory=lambda: {name: machine_without_scheduler(name) for name in "abc"}
    )
    rows: tuple[LeftoverDecision, ...] = ()  # what a tidy is told that the nodes keep
    leaves: NodeLeaves = field(default_factory=node_leaves)

    def __post_init__(self) -> None:
        super().__post_init__()
        self.store.objects[f"{manifest().directory}/bundle.tar.zst"] = STORED_BUNDLE

    @property
    def settings(self) -> Cluster:
        kubernetes = Kubernetes(kubeconfig="file:/admin", api_urls=("https://127.0.0.1:6443",))
        changes = {"control_plane": (API_SERVER, SCHEDULER), "kubernetes": kubernetes}
        return inventory(INVENTORY_ROOT).clusters["demo"].model_copy(update=changes)

    @property
    def planning(self) -> PlanActivities:
        hosts, secrets = FakeHosts(self.machines), LocalSecrets({})
        return PlanActivities(MachineSurvey(self.machines), hosts, time, secrets)  # type: ignore[arg-type]

    @property
    def seen(self) -> ClusterState:
        return MachineSurvey(self.machines).survey("demo", self.settings, inventory(INVENTORY_ROOT).stores["here"])

    def as_one(self, seen: ClusterState) -> ClusterState:
        """The members as every one of them lists them, led by b."""
        rows = tuple(ListedMember(m.name, m.name, m.peer_urls, m.client_urls) for m in self.settings.members)
        return replace(
            seen,
            etcd={
                name: replace(each, members=rows, leader="b") if isinstance(each, EtcdStatus) else each
                for name, each in seen.etcd.items()
            },
        )

    @property
    def units(self) -> dict[str, tuple[str, ...]]:
        return {name: tuple(unit.state for unit in each.units.values()) for name, each in self.machines.items()}

    def request(self, kind: str, **changes: Any) -> OperationRequest:
        asked = OperationRequest(
            f"{kind}-{self.operation.replace('-', '')}",
            "demo",
            self.settings,
            inventory(INVENTORY_ROOT).stores["here"],
            "ann",
            build_options(kind, snapshot="latest" if kind == "restore" else "", member="a"),
            overrides=OVERRIDES.get(kind, ()),
            reason="a test",
        )
        return change_request(asked, **changes)

    def planned(self, kind: str, request: OperationRequest) -> Plan:
        if kind == "restore":
            whole = runbook.plan_restore(request, self.seen)
            whole = replace(whole, chosen=replace(whole.chosen, snapshot=snapshot_ref()), refusals=())
        elif kind == "replace-member":
            whole = replace_member.plan_replace_member(request, self.as_one(self.seen), {})
        elif kind == "maintain":
            whole = maintain.plan_maintain(request, self.as_one(self.seen), {})
        elif kind == "rotate-certificates":
            recent = replace(self.seen, asked_at=self.seen.manifests[0].created_at.timestamp())
            whole = rotate_certificates.plan_rotation(request, recent, dict.fromkeys("abc", self.leaves))
        elif kind == "lay":
            node = build_node("demo", self.settings, lay.get_requested_member(request))
            seen = FakeHosts(self.machines).survey(node, lay.build_lay_probe(request, MANIFEST_WITH_BUNDLE))
            whole = lay.plan_lay(request, self.seen, MANIFEST_WITH_BUNDLE, seen)
        else:
            whole = (
                tidy.plan_tidy(request, self.seen, self.rows)
                if kind == "tidy"
                else self.planning.plan(get_runbook(kind), request)
            )
        steps = tuple(replace(step, patience_s=self.patience_s) for step in whole.chosen.steps)
        return replace(whole, chosen=replace(whole.chosen, steps=steps))

    def ledger(self) -> list[Any]:
        return [*(each for each in super().ledger() if each.__name__ != "plan_restore"), *map(self._plans, WORKFLOWS)]

    def _plans(self, kind: str) -> Any:
        @activity.defn(name=f"plan.{kind}")
        def plan(request: OperationRequest) -> Plan:
            return self.planned(kind, request)

        return plan

    async def start(self, kind: str, **changes: Any) -> Handle:
        request = self.request(kind, **changes)
        if not changes:
            request = replace(request, approved=self.planned(kind, request).chosen.digest())
        return await self.client.start_workflow(
            WORKFLOWS[kind].run,  # type: ignore[attr-defined]
            request,
            id=f"quorate/{request.operation}",
            task_queue=STEPS_QUEUE,
        )

    async def run(self, kind: str, **changes: Any) -> OperationResult:
        return await asyncio.wait_for((await self.start(kind, **changes)).result(), 60)

    def reboot(self, name: str) -> None:
        """What ran is gone; what is enabled starts, unless it is barred."""
        from tests.fakes.machine import start, systemctl

        machine = self.machines[name]
        systemctl(machine, ("systemctl", "daemon-reload"), "")
        for unit in machine.units.values():
            unit.state = "inactive"
        for unit in ("etcd.service", "kube-apiserver.service"):
            start(machine, unit)
