"""Every kind of process answers every question, and callers need to know no kind."""

import inspect
from dataclasses import dataclass, fields

import pytest
from pydantic import TypeAdapter

from quorate.cluster.discovery.etcd_settings import build_process_entry
from quorate.inventory.machines import Component, EtcdSettings
from quorate.node.facts.diagnostics import DiagnosticsRequest
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.probe_script import build_probe_script
from quorate.node.supervision import supervised_processes
from quorate.node.supervision.distribution_unit import K0sUnit, K3sUnit, Rke2Unit
from quorate.node.supervision.log_errors import build_error_query
from quorate.node.supervision.process_kind import ProcessKind
from quorate.node.supervision.process_restart import ProcessRestart
from quorate.node.supervision.static_pod import StaticPod
from quorate.node.supervision.supervised_processes import (
    PROCESS_KINDS,
    NodeServices,
    SupervisedProcess,
    build_process_probe,
    get_process,
    get_process_kind,
)
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import Command

UNIT, MANIFEST = "etcd.service", "/etc/kubernetes/manifests/etcd.yaml"
EXAMPLE_NAMES: dict[type[ProcessKind], str] = {
    Rke2Unit: "rke2-server.service",
    K0sUnit: "k0scontroller.service",
    K3sUnit: "k3s.service",
    SystemdUnit: UNIT,
    StaticPod: MANIFEST,
}
each_kind = pytest.mark.parametrize("kind", PROCESS_KINDS)


@each_kind
def test_listed_kind_answers_every_question(kind: type[SupervisedProcess]) -> None:
    assert not inspect.isabstract(kind)
    process = kind("etcd", EXAMPLE_NAMES[kind])
    assert [name for name in inspect.get_annotations(ProcessKind) if not hasattr(process, name)] == []


@each_kind
def test_kind_is_told_from_the_stored_name(kind: type[SupervisedProcess]) -> None:
    name = EXAMPLE_NAMES[kind]
    assert (get_process_kind(name), get_process(name).name) == (kind, name)


@each_kind
def test_inventory_has_a_key_for_the_kind(kind: type[SupervisedProcess]) -> None:
    assert kind.inventory_key in EtcdSettings.model_fields.keys() & Component.model_fields.keys()


@each_kind
def test_process_keeps_its_kind_and_its_fields_in_a_payload(kind: type[SupervisedProcess]) -> None:
    process = kind("etcd", EXAMPLE_NAMES[kind], (2379,), 0.1, "failed")
    adapter: TypeAdapter[SupervisedProcess] = TypeAdapter(SupervisedProcess)
    assert adapter.validate_json(adapter.dump_json(process)) == process
    role, _name, *others = (each.name for each in fields(process))
    assert [role, *others[:3]] == ["role", "ports", "grace_s", "before"]


def test_node_with_both_kinds_gets_one_command_for_its_units_and_one_for_each_pod() -> None:
    services = NodeServices(tuple(map(get_process, (MANIFEST, UNIT, "api.service"))))
    assert services.format_disable_command() == (
        f"systemctl disable --now {UNIT} api.service; mv {MANIFEST} /etc/kubernetes/etcd.yaml.quorate-fenced"
    )


@dataclass(frozen=True, slots=True)
class EmbeddedEtcd(SystemdUnit):
    """A kind that no caller knows: etcd inside the unit of a larger program."""

    inventory_key = "server"

    @classmethod
    def recognizes(cls, name: str) -> bool:
        return name == "server.service"

    def build_state_probe(self) -> Probe:
        return Probe(units=(self.unit,), paths=("/var/lib/server/etcd/name",))

    def build_settings_query(self) -> str:
        return "cat /var/lib/server/etcd/config"

    def build_log_query(self) -> str:
        return "server logs"

    def build_restart_commands(self) -> tuple[Command, ...]:
        return (Command(("server", "restart")),)


def test_further_kind_answers_through_callers_once_it_is_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervised_processes, "PROCESS_KINDS", (EmbeddedEtcd, *PROCESS_KINDS))
    process = get_process("server.service")
    survey = build_process_probe(process.name) | Probe(signs=DiagnosticsRequest(process.name))
    script = build_probe_script(survey)
    assert "/var/lib/server/etcd/name" in script
    assert "cat /var/lib/server/etcd/config" in script
    assert "server logs" in build_error_query(process).argv[-1]
    assert ProcessRestart(process, "/kept").finish()[0] == Command(("server", "restart"))
    assert build_process_entry(process.name).key == "server"

    stopped = NodeState(units={name: UnitState(name, "loaded") for name in (process.name, UNIT)})
    starts = NodeServices((get_process(UNIT), process)).start(stopped, 0.0)
    assert isinstance(starts, tuple)
    assert [each.argv[-1].split()[4] for each in starts] == [process.name, UNIT]
