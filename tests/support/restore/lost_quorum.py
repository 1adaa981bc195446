"""A cluster with a control plane of which only the member a is left, and the plans of its restore."""

from dataclasses import dataclass, field, replace

from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.etcd.database.wal import LogPosition
from quorate.inventory.parser import parse_inventory
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.restore.first_member import plan_first_member
from quorate.restore.runbook import build_restore_context, build_survey_probe, plan_restore
from tests.fakes.machine import Machine, Unit, seen
from tests.fakes.member_files import build_database, build_log
from tests.support.backup.manifests import manifest
from tests.support.cluster.demo_cluster import INVENTORY, LIVE, etcd_status
from tests.support.daemon.request_changes import change_request
from tests.support.state_changes import build_state

DATABASE, LOG = f"{LIVE}/member/snap/db", f"{LIVE}/member/wal/0.wal"
REVISION = 44
POSITION = LogPosition("c1", "1", term=2, index=50, commit=50)
SILENCE = NoAnswer("connection refused")
CONTROL_PLANE = """\
    control_plane: [{role: kube-apiserver, unit: kube-apiserver.service}]
    kubernetes:
      kubeconfig: "file:/admin.conf"
      api_urls: ["https://10.0.0.1:6443", "https://10.0.0.2:6443", "https://10.0.0.3:6443"]
"""
WHOLE = parse_inventory(
    INVENTORY.format(state="/state", store="/store").replace("127.0.0.", "10.0.0.") + CONTROL_PLANE, "quorate.yaml"
)


def build_machine(name: str) -> Machine:
    """Only a runs. The others have stopped, and their data is older."""
    is_survivor = name == "a"
    position = POSITION if is_survivor else replace(POSITION, index=47, commit=47)
    files = {DATABASE: build_database(REVISION if is_survivor else 41, position.commit), LOG: build_log(position)}
    api_server = ("/usr/local/bin/kube-apiserver", "--etcd-servers=http://127.0.0.1:11")
    return Machine(
        name,
        files={**files, NFT_PATH: ""},
        directories={LIVE, f"{LIVE}/member", "/var/lib/etcd"},
        units={
            "etcd.service": Unit("active" if is_survivor else "inactive", (1, 11), argv=("/usr/local/bin/etcd",)),
            "kube-apiserver.service": Unit(ports=(6443,), argv=api_server),
            "kubelet.service": Unit(),
        },
    )


@dataclass
class LostQuorum:
    machines: dict[str, Machine] = field(default_factory=lambda: {name: build_machine(name) for name in "abc"})
    operation: str = "restore-1"

    def build_request(self, **changes: object) -> OperationRequest:
        options = RestoreOptions(from_member="a")
        request = OperationRequest(
            self.operation, "demo", WHOLE.cluster("demo"), WHOLE.stores["here"], "ann", options
        )
        return change_request(request, **changes)

    def survey(self) -> ClusterState:
        probe, runs = build_survey_probe(WHOLE.cluster("demo")), self.machines["a"].units["etcd.service"].state
        survivor = etcd_status(leader="", revision=REVISION) if runs == "active" else SILENCE
        return build_state(
            nodes={name: seen(each, probe) for name, each in self.machines.items()},
            etcd={"a": survivor, "b": SILENCE, "c": SILENCE},
            disks={"a": POSITION, **dict.fromkeys("bc", replace(POSITION, index=47, commit=47))},
            manifests=(manifest(),),
        )

    def plan_usual_way(self, state: ClusterState | None = None, **changes: object) -> Plan:
        return plan_restore(self.build_request(**changes), state or self.survey())

    def plan_one_first(self, state: ClusterState | None = None, **changes: object) -> Plan | None:
        state = state or self.survey()
        context = build_restore_context(self.build_request(**changes), state)
        return plan_first_member(self.plan_usual_way(state, **changes), context)
