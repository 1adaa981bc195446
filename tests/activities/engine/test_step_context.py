"""The decorator of steps gives each kind of task its ticket, and makes the receipt."""

from dataclasses import dataclass, field, fields, replace
from types import SimpleNamespace

from temporalio.testing import ActivityEnvironment

from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, begin_step, define_step
from quorate.common.converge import Receipt
from quorate.engine.step_input import ClusterStepInput
from quorate.remote.command import Ticket
from quorate.undelete.runbook import UndeleteStepInput
from tests.support.clock import ManualClock
from tests.support.fake_api_server import verification_input
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services


@dataclass(frozen=True)
class SleepingSteps:
    services: Services = field(
        default_factory=lambda: memory_services(lambda _: MemoryJournal(), clock=ManualClock())
    )
    tickets: list[Ticket] = field(default_factory=list)

    @define_step("members.sleep")
    def sleep(self, step: ClusterStep) -> Facts:
        self.tickets.append(step.ticket)
        step.clock.sleep(3.0)
        return {"slept": "yes"}


def test_ticket_of_a_cluster_step_has_its_verb_and_directories() -> None:
    steps, task = SleepingSteps(), replace(verification_input(), verb="members.verify")
    ActivityEnvironment().run(steps.sleep, task)
    directories = (task.shares[0].data_dir,)
    assert steps.tickets == [Ticket("restore-1", 11, 1, task.step, "ann", "members.verify", directories=directories)]


def test_ticket_of_an_undelete_has_neither_verb_nor_directories() -> None:
    steps, cluster_task = SleepingSteps(), verification_input()
    task = UndeleteStepInput(
        **{each.name: getattr(cluster_task, each.name) for each in fields(ClusterStepInput)},
        request=SimpleNamespace(operation="undelete-1", actor="kim"),
        undeletion=None,
        is_repeated=False,
    )
    ActivityEnvironment().run(steps.sleep, task)
    assert steps.tickets == [Ticket("undelete-1", 11, 1, task.step, "kim")]


def test_step_runs_without_temporal_under_a_given_ticket_and_is_timed() -> None:
    steps, ticket = SleepingSteps(), Ticket("extract-1", 2, 1, "sleep")
    started = steps.services.clock.time()
    receipt = steps.sleep(begin_step(steps.services, verification_input(), ticket))
    assert (receipt, steps.tickets) == (Receipt((), started, 3.0, {"slept": "yes"}), [ticket])
