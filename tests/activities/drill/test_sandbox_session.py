"""Whatever becomes of a command that reads a backup in the sandbox, nothing of it is left there."""

import os
import subprocess
import time
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from activities.drill.sandbox_api_server import ApiServerActivities
from activities.drill.sandbox_restore import SandboxActivities
from activities.drill.sandbox_session import SandboxSession, build_session_ticket
from activities.engine.deadlines import ignore_progress
from activities.engine.services import Services
from activities.engine.step_context import StepContext, begin_step
from quorate.common.errors import Busy, QuorateError, Refusal
from quorate.drill.prove import ProveStepInput, build_prove_request
from quorate.drill.sandbox.cleanup_watch import BOOT_RULES, CleanupWatch
from quorate.drill.sandbox.etcd_server import MemberLimits
from quorate.drill.sandbox.member_choice import MemberPlacement
from quorate.node.facts.probe import Probe
from quorate.remote.command import Node, Ticket
from tests.fakes.machine import FakeHost, FakeHosts, Machine
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.manifests import prod_manifest
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.drill.prove_workflow import API_SERVER_REQUEST
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

WATCH = CleanupWatch(API_SERVER_REQUEST.trial)


@dataclass
class SandboxHosts(FakeHosts):
    """Its watch ends by itself when the directory is gone, as the real one does."""

    def at(self, node: Node, look: Probe, ticket: Ticket) -> FakeHost:
        machine = self.machines[node.name]
        if not machine.exists(WATCH.trial.home):
            machine.units.pop(WATCH.unit, None)
        return super().at(node, look, ticket)


def session(machine: Machine) -> SandboxSession:
    """Of a store with one backup."""
    manifest, store, journal = prod_manifest(), MemoryStore(), MemoryJournal()
    store.objects |= {manifest.key: b"compressed", manifest.manifest_key: manifest.encode()}
    services = memory_services(lambda _: journal, hosts=SandboxHosts({"attic": machine}), stores=MemoryStores(store))
    sandbox = SandboxActivities(services)
    return SandboxSession(services, sandbox, ApiServerActivities(services), ignore_progress)


def begin_session_step(services: Services, task: ProveStepInput) -> StepContext[ProveStepInput]:
    return begin_step(services, task, build_session_ticket(task))


def test_failed_sandbox_session_leaves_sandbox_empty() -> None:
    """Its etcd does not run, which is found once it is claimed and watched."""
    machine = Machine("attic")
    opened = session(machine)
    with pytest.raises(Refusal, match="has no etcd"), opened.served(API_SERVER_REQUEST):
        pass
    assert any(act.endswith(f" 3 {BOOT_RULES}") for act in machine.ran if "systemd-run" in act)
    assert (machine.claim, machine.files, machine.directories & {WATCH.trial.home}) == (None, {}, set())
    assert (machine.units, opened.left) == ({}, "")


def test_sandbox_machine_removes_a_proof_after_six_hours_or_a_boot() -> None:
    machine = Machine("attic")
    sandbox = session(machine).sandbox
    sandbox.claim(begin_session_step(sandbox.services, ProveStepInput(API_SERVER_REQUEST, "claim", 2)))
    (watch,) = (act for act in machine.ran if f"--unit={WATCH.unit}" in act)
    assert watch.endswith(f" 360 {BOOT_RULES}")
    assert machine.ran[-1].endswith(BOOT_RULES) and "install" in machine.ran[-1]


@pytest.mark.slow
def test_sandbox_session_error_contains_removal_command(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("activities.drill.sandbox_session.REMOVE_S", 0.0)
    machine = Machine("attic", breaks="rm -rf /data")
    with pytest.raises(QuorateError) as failed, session(machine).served(API_SERVER_REQUEST):
        pass
    assert "has no etcd" in str(failed.value)
    assert f"remove them: {WATCH.trial.by_hand(API_SERVER_REQUEST.node)}" in str(failed.value)


def test_busy_sandbox_is_not_touched(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("activities.drill.sandbox_session.BUSY_S", -1.0)
    machine = Machine("attic", claim=("prove-0", 1, 1))
    with pytest.raises(Busy, match="prove-0"), session(machine).served(API_SERVER_REQUEST):
        pass
    assert (machine.claim, machine.ran) == (("prove-0", 1, 1), [])


def test_restore_passes_the_gates_again_after_a_boot_has_emptied_the_node_of_the_member() -> None:
    manifest, store, machines = prod_manifest(), MemoryStore(), {name: Machine(name) for name in "abc"}
    store.objects |= {manifest.key: b"compressed", manifest.manifest_key: manifest.encode()}
    services = memory_services(lambda _: MemoryJournal(), hosts=FakeHosts(machines), stores=MemoryStores(store))
    sandbox = SandboxActivities(services)
    chosen = sandbox.choose(begin_session_step(services, ProveStepInput(API_SERVER_REQUEST, "choose", 1)))
    members = build_prove_request(build_inventory(sandbox="member"), "demo", "prove-1", "ann").on_member
    task = ProveStepInput(replace(API_SERVER_REQUEST, on_member=members), "restore", 3)
    placement = MemberPlacement("b", MemberLimits(2**30, 100, 2**20), manifest.size_bytes)
    with pytest.raises(Refusal, match="member-room"):  # a fake machine reports no free space
        sandbox.restore(begin_session_step(services, task.with_backup(replace(chosen, placement=placement))))
    assert machines["b"].ran == []


class TestWatch:
    """The script that runs in the sandbox, here in a directory of its own."""

    def watched(self, root: Path, holder: str) -> tuple[Path, Path]:
        """Its home, with a sign of life of an hour ago, and the claim."""
        (root / "bin").mkdir()
        stop = root / "bin" / "systemctl"
        stop.write_text(f'#!/bin/sh\necho "$@" >>{root}/stopped\n')
        stop.chmod(0o700)
        home, claim = root / "home", root / "claim"
        home.mkdir()
        (home / "alive").touch()
        os.utime(home / "alive", (time.time() - 3600,) * 2)
        claim.write_text(f"{holder} 3 1\n")
        return home, claim

    def run(self, root: Path) -> None:
        script, name = WATCH.begin()[-2].argv[-9:-7]
        words = (str(root / "home"), "etcd.service", str(root / "claim"), str(root / "released"), "extract-1", "3")
        path = f"{root / 'bin'}:{os.environ['PATH']}"
        subprocess.run(
            ["sh", "-c", script, name, *words, str(root / "rules")], env={"PATH": path}, check=False, timeout=20
        )

    @pytest.mark.slow
    def test_watchdog_removes_everything_of_silent_session(self, tmp_path: Path) -> None:
        home, claim = self.watched(tmp_path, "extract-1")
        self.run(tmp_path)
        assert (home.exists(), claim.exists(), (tmp_path / "released").exists()) == (False, False, True)
        assert (tmp_path / "stopped").read_text() == "stop etcd.service\n"

    @pytest.mark.slow
    def test_watchdog_keeps_claim_of_other_operation(self, tmp_path: Path) -> None:
        home, claim = self.watched(tmp_path, "prove-2")
        self.run(tmp_path)
        assert (home.exists(), claim.exists()) == (False, True)

    def test_watchdog_does_nothing_after_regular_removal(self, tmp_path: Path) -> None:
        home, claim = self.watched(tmp_path, "extract-1")
        (home / "alive").unlink()
        self.run(tmp_path)
        assert (claim.exists(), (tmp_path / "stopped").exists()) == (True, False)


def test_sandbox_session_steps_have_separate_tickets() -> None:
    assert build_session_ticket(ProveStepInput(API_SERVER_REQUEST, "serve", 6)).order == (6, 1)
