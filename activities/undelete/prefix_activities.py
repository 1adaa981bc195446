"""The plan and the steps of an undelete of keys that are not Kubernetes'."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from activities.cluster.queries import write_absent_records
from activities.engine.services import Services
from activities.engine.step_context import Facts, StepContext, define_step
from activities.undelete.deleted_objects import KeptReadings
from activities.undelete.former_records import (
    FormerRecords,
    Records,
    RecordSources,
    RecordState,
    SelectedRecords,
    StateFolds,
)
from activities.undelete.handover import ObjectHandover
from activities.undelete.record_write import remove_written_records
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.converge import Heartbeat
from quorate.common.errors import BadInput
from quorate.continuous.bursts import PLAIN_NAME
from quorate.continuous.object_keys import decode_key
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Plan
from quorate.engine.undeletion import Omission, UndeletedObjects, Undeletion, Untouched
from quorate.etcd.key_ranges import split_into_batches
from quorate.undelete.runbook import UndeleteStepInput, encode_undeleted_objects, get_choice, plan_undelete
from quorate.undelete.selection import select_fitting_keys

LEASE_REASON = "it had a lease, and its holder believes that it is gone"
KEYS_LISTED = 1000  # for each reason


@dataclass(frozen=True)
class PrefixActivities:
    services: Services
    sources: RecordSources
    handover: ObjectHandover
    kept: KeptReadings[Records] = field(default_factory=KeptReadings)

    def plan(
        self, request: OperationRequest, tick: Heartbeat, folds: StateFolds | None = None
    ) -> tuple[Plan, SelectedRecords]:
        choice = get_choice(request)
        with self.sources.open_records(request, tick, folds=folds) as past:
            former, manifest = self._read_former(request, past), past.find_manifest(choice.snapshot)
            present, gates = past.etcd.read_records(former), list(past.list_source_gates([manifest.id]))
        revision, missing = (choice.moment or manifest).revision, sorted(former.keys() - present.keys())
        writable = [key for key in missing if not former[key].lease]
        keys = select_fitting_keys(writable)
        lost = (
            *list_keys((key for key in missing if former[key].lease), LEASE_REASON),
            *list_replaced(request, revision, former, present),
        )
        if rest := len(writable) - len(keys):
            again = advise("undelete", request.cluster, "--prefix", choice.prefix, "--revision", str(revision))
            lost = (Omission(f"{rest} further keys", "they do not fit into one operation", next=str(again)), *lost)
        undeletion = Undeletion("", (), choice.moment, (), (), (), prefix=choice.prefix, keys=keys)
        return plan_undelete(request, manifest, undeletion, Untouched(lost=lost), gates), SelectedRecords(former)

    @define_step("prefix.write")
    def write_keys(self, step: StepContext[UndeleteStepInput]) -> Facts:
        with self.sources.open_for_writing(step) as past:
            for batch in split_into_batches(self._read_approved(step.task, past)):
                step.tick("writing the keys")
                write_absent_records(past.etcd, batch)
            return encode_undeleted_objects(
                UndeletedObjects(keys=tuple(map(decode_key, self._read_written(step.task, past))))
            )

    @define_step("prefix.remove")
    def remove_keys(self, step: StepContext[UndeleteStepInput]) -> None:
        with self.sources.open_for_writing(step) as past:
            remove_written_records(past.etcd, self._read_written(step.task, past))

    @define_step("prefix.compare")
    def compare_keys(self, step: StepContext[UndeleteStepInput]) -> Facts:
        task = step.task
        request, revision = task.request, (task.undeletion.moment or task.snapshot).revision
        with self.sources.open_records(request, step.tick) as past:
            former = self._read_former(request, past)
            present = past.etcd.read_records(former)
            missing = self._read_approved(task, past).keys() - present.keys()
        self.kept.forget_operation(request)
        lost = (
            *list_keys(missing, "a client has deleted it again"),
            *list_replaced(request, revision, former, present),
        )
        return encode_undeleted_objects(UndeletedObjects(lost=lost))

    def _read_former(self, request: OperationRequest, past: FormerRecords) -> Records:
        choice = get_choice(request)
        deleted = {key for state in choice.states for key in state.deleted}

        def read_prefix(state: RecordState) -> Records:
            keys = list(state.list_keys(choice.prefix.encode()))
            past.refuse_api_prefix(choice.prefix, keys)
            if not keys:
                raise BadInput(
                    f"the former state has no key under {choice.prefix!r}", next=advise("changes", request.cluster)
                )
            return state.read_records(key for key in keys if not deleted or decode_key(key) in deleted)

        def read_records() -> Records:
            offered = self.handover.take_content(request).states
            return offered[0].records if offered else past.read_state(choice.snapshot, choice.moment, read_prefix)

        return self.kept.read(request, read_records)

    def _read_approved(self, task: UndeleteStepInput, past: FormerRecords) -> Records:
        approved = set(task.undeletion.keys)
        return {
            key: each for key, each in self._read_former(task.request, past).items() if decode_key(key) in approved
        }

    def _read_written(self, task: UndeleteStepInput, past: FormerRecords) -> Records:
        """Read the approved keys that have their former value, and were not written again."""
        former = self._read_approved(task, past)
        present = past.etcd.read_records(former).items()
        return {
            key: each
            for key, each in present
            if each.value == former[key].value and each.revision == each.create_revision
        }


def list_replaced(request: OperationRequest, revision: int, former: Records, present: Records) -> list[Omission]:
    """List the keys that were deleted, and have another value now."""
    keys = [
        key
        for key, each in present.items()
        if each.create_revision != former[key].create_revision and each.value != former[key].value
    ]
    advice = advise("revert", request.cluster, "--revision", str(revision), "--prefix", get_choice(request).prefix)
    return list_keys(keys, "it has another value", ("value",), advice)


def list_keys(
    keys: Iterable[bytes], reason: str, fields: tuple[str, ...] = (), advice: Advice = NO_ADVICE
) -> list[Omission]:
    names = sorted(map(decode_key, keys))
    commands = {
        name: str(advice.with_arguments(name))
        for name in names[:KEYS_LISTED]
        if advice and PLAIN_NAME.fullmatch(name)
    }
    if len(names) > KEYS_LISTED:
        names[KEYS_LISTED:] = [f"each of {len(names) - KEYS_LISTED} further keys"]
    return [Omission(name, reason, fields, commands.get(name, "")) for name in names]
