"""The plan and the steps of an undelete through the API."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from activities.engine.audited import AuditWriter
from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from activities.engine.step_context import Facts, StepContext, define_step
from activities.undelete.admission_fence import try_probe
from activities.undelete.deleted_objects import DeletedObjects
from activities.undelete.live_objects import LiveClusters, LiveObjects
from activities.undelete.object_check import ObjectCheck, find_blockers, wait_for_removal
from quorate.backup.catalogue import Manifest, find_backup
from quorate.common.advice import decode_advice
from quorate.common.converge import Clock, Heartbeat
from quorate.common.errors import AlreadyThere, Refusal
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Plan
from quorate.engine.undeletion import ObjectName, Omission, UndeletedObjects, Undeletion
from quorate.kubernetes.api_health import find_called_service, find_dead_webhook
from quorate.kubernetes.claim_volumes import give_up_volume, is_claim_of
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.object_cleanup import CREATING_MANAGER, drop_fields, list_address_fallbacks
from quorate.kubernetes.recreation import RecreatedObject, Recreation, list_foreign_finalizers
from quorate.kubernetes.stored_objects import PROTOBUF_MARK
from quorate.ports import ObjectStores
from quorate.undelete.comparison import (
    CLAIM_KIND,
    DEFINITION_KIND,
    build_reservation_patch,
    convert_remarks,
    find_volume_obstacle,
    has_other_addresses,
    has_written_status,
    index_bound_claims,
    index_objects,
    is_terminating,
    is_unfinished,
    is_untouched_account,
    list_compared_names,
    name_owners,
    name_volume,
)
from quorate.undelete.obstacles import ADDRESS_TAKEN
from quorate.undelete.runbook import (
    WRITES_RULE,
    UndeleteStepInput,
    check_writes,
    encode_undeleted_objects,
    get_choice,
    list_undelete_gates,
    plan_undelete,
)
from quorate.undelete.selection import has_custom_status


@dataclass(frozen=True)
class UndeleteActivities:
    services: Services
    deleted: DeletedObjects
    clusters: LiveClusters
    stores: ObjectStores

    def plan(self, request: OperationRequest) -> Plan:
        """Read the objects, and plan. An API server has to answer before the sandbox is started."""
        choice = get_choice(request)
        index = self.services.read_backup_index(self.stores.at(request.store), request.store, request.cluster)
        manifest = find_backup(index.manifests, choice.snapshot, request.cluster, ())
        self.require_api_server(request)
        return self.plan_from_objects(request, manifest, self.deleted.read(request, lambda _text: None))

    def require_api_server(self, request: OperationRequest) -> None:
        """Refuse a sandbox if a webhook blocks writes. The exact way has a gate for that."""
        with self.clusters.open_cluster(request.cluster, request.settings) as live:
            if not get_choice(request).is_exact and find_dead_webhook(rejection := try_probe(live.client)):
                way_out = live.explain_rejection(request.cluster, rejection).next
                raise Refusal(f"{WRITES_RULE.id}: {check_writes(rejection)}", next=decode_advice(way_out))

    def plan_from_objects(self, request: OperationRequest, manifest: Manifest, recreation: Recreation) -> Plan:
        with self.clusters.open_cluster(request.cluster, request.settings) as live:
            undeletion, untouched, missing = live.compare(get_choice(request), recreation)
            check = ObjectCheck(request.cluster, undeletion, recreation, manifest.revision, live, live.read_objects)
            untouched = check.complete_plan(untouched, live.read_objects(list_compared_names(recreation)))
        unread = tuple(convert_remarks(recreation.unread))
        return plan_undelete(request, manifest, undeletion, untouched, list_undelete_gates(missing, unread))

    @define_step("undelete.wait")
    def wait_for_deletion(self, step: StepContext[UndeleteStepInput]) -> None:
        """Wait until no object that is to be created is still terminating. Quorate removes no finalizer."""
        task = step.task
        with self.clusters.open_cluster(task.cluster, task.request.settings) as live:
            wait_until_gone(live, task.undeletion, task.patience_s, step.clock, step.tick)

    @define_step("undelete.create")
    def create_objects(self, step: StepContext[UndeleteStepInput]) -> Facts:
        task = step.task
        recreation = self.deleted.read(task.request, step.tick)
        with self.clusters.open_cluster(task.cluster, task.request.settings) as live:
            audit = self.services.open_audit(step.ticket, live.url)
            is_repeated = task.is_repeated or step.ticket.attempt > 1
            done = ObjectCreation(task.undeletion, recreation, live, audit, step.tick, is_repeated).run()
            # This is no step of its own, so that the plans of open operations keep their digest.
            check = ObjectCheck(
                task.cluster, task.undeletion, recreation, task.snapshot.revision, live, live.read_objects
            )
            done = replace(done, lost=(*done.lost, *check.compare_when_settled(step.clock, step.tick)))
        self.deleted.kept.forget_operation(task.request)
        return encode_undeleted_objects(done)


def wait_until_gone(
    live: LiveObjects, undeletion: Undeletion, patience_s: float, clock: Clock, tick: Heartbeat
) -> None:
    def is_going(name: ObjectName) -> bool:
        return bool((found := live.read_object(name)) and is_terminating(found))

    def find_causes() -> tuple[Omission, ...]:
        return find_blockers(live, undeletion, Recreation(), clock.time())

    deadline = start_deadline(clock, patience_s)
    for name in filter(is_going, undeletion.creates):
        wait_for_removal(name, partial(is_going, name), find_causes, deadline.left_s, clock, tick)


# Create the approved objects, bind their volumes, and give them their owners. Every part can be repeated.
#
# The garbage collector deletes an object whose owner's uid does not exist. So each object is created without owners,
# and gets them when all objects exist. A field manager marks it between the two writes. An annotation would not do,
# because a Deployment copies its annotations to its ReplicaSets.

# A new definition, service account or quota needs a moment before the API server accepts what depends on it.
ROUND_PAUSES_S = (0.0, 1.0, 2.0, 4.0)


@dataclass
class ObjectCreation:
    """One attempt of the step `create`. The audit trail gets the name of each object, and nothing of its content."""

    undeletion: Undeletion
    recreation: Recreation
    live: LiveObjects
    audit: AuditWriter
    tick: Heartbeat
    is_repeated: bool  # an earlier attempt of this operation may have created objects
    failures: dict[ObjectName, str] = field(default_factory=dict)
    created: dict[ObjectName, str] = field(default_factory=dict)  # the uids of what this attempt has created
    vanished: set[ObjectName] = field(default_factory=set)  # somebody has deleted them after their creation
    foreign: list[ObjectName] = field(default_factory=list)  # somebody else has created them since the plan
    lost: dict[ObjectName, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.objects = index_objects(self.recreation)
        self.claims = index_bound_claims(self.recreation)
        self.approved_claims = {each.claim for each in self.undeletion.binds}

    def run(self) -> UndeletedObjects:
        """Create all objects without owners, then add the owners: the garbage collector never sees a former uid."""
        self.create_objects()
        return self.complete_objects()

    def create_objects(self) -> None:
        """Create each object before its owner, so that no controller creates a new one in its place."""
        self._repeat_for_all(self.undeletion.completes, self._detach_orphan)
        self._repeat_for_all(self.undeletion.creates, self._create_object)

    def complete_objects(self) -> UndeletedObjects:
        undeletion = self.undeletion
        ours = [name for name in undeletion.creates if name not in self.failures and name not in self.foreign]
        self._repeat_for_all((*ours, *undeletion.completes), self._complete_object)
        ours = [name for name in ours if name not in self.vanished]
        return UndeletedObjects(
            undeletion.namespace,
            created=tuple(ours),
            bound=tuple(each for each in undeletion.binds if each.claim in ours),
            existing=tuple(self.foreign),
            lost=self._list_omissions(self.lost),
            failed=self._list_omissions(self.failures),
        )

    def _repeat_for_all(self, names: Iterable[ObjectName], work: Callable[[ObjectName], None]) -> None:
        """Do the work for each object, and again for those that the cluster has rejected."""
        pending = list(names)
        for pause_s in ROUND_PAUSES_S:
            if pending:
                self.audit.clock.sleep(pause_s)
            for name in pending:
                self.tick(str(name))
                try:
                    work(name)
                    self.failures.pop(name, None)
                except Refusal as error:
                    self.failures[name] = str(error)
            pending = [name for name in pending if name in self.failures]

    def _detach_orphan(self, name: ObjectName) -> None:
        """Remove the former owners. The garbage collector deletes an orphan as soon as its owner's kind is back."""
        if (present := self.live.read_object(name)) and present["metadata"].get("ownerReferences"):
            self._patch_object(
                "detach", name, {"metadata": {"uid": present["metadata"]["uid"], "ownerReferences": None}}
            )

    def _create_object(self, name: ObjectName) -> None:
        if (each := self.objects.get(name)) is None:
            raise Refusal("it could not be read from the backup again")
        if name.kind == DEFINITION_KIND:
            self.live.expect_definition(each.manifest)
        self._require_dependents(name, each)
        # The volume is read before the claim. So its patch fails if a new claim gets the volume in between.
        volume = self.live.read_object(name_volume(self.claims[name].volume)) if name in self.claims else None
        if present := self.live.read_object(name):
            self._keep_object(name, each, present)
            return
        manifest = self._prepare_claim(name, volume) if name in self.claims else each.manifest
        is_service = (name.group, name.kind) == ("", "Service")
        try:
            self._post_manifest(name, manifest, *(list_address_fallbacks(manifest) if is_service else ()))
        except AlreadyThere as error:
            raise Refusal("another object took its name at the same time") from error  # the next round keeps it
        self._write_status(name, each)

    def _write_status(self, name: ObjectName, each: RecreatedObject) -> None:
        """Give a custom resource its status, unless its operator has been faster. The comparison names a failure."""
        if has_custom_status(each) and (present := self.live.read_object(name)) and not has_written_status(present):
            path = f"{self.live.format_path(name)}/status"
            patch = {"metadata": {"uid": present["metadata"]["uid"]}, "status": each.former["status"]}
            with suppress(Refusal):
                self._record_write("set-status", name, lambda: self.live.client.patch_object(path, patch))

    def _require_dependents(self, name: ObjectName, each: RecreatedObject) -> None:
        """Hold back an object whose controller would put something empty in the place of a rejected object."""
        for other in self.failures:
            is_owned = other in self.objects and each.old_uid in name_owners(self.objects[other])
            is_claimed = other.kind == CLAIM_KIND and is_claim_of(other.name, each.manifest)
            if other != name and (is_owned or is_claimed):
                raise Refusal(f"it waits for {other}, which its controller would replace with a new one")

    def _keep_object(self, name: ObjectName, each: RecreatedObject, present: KubeObject) -> None:
        """Leave an object that has appeared since the plan. Only an empty account `default` gets its settings."""
        if is_terminating(present):
            raise Refusal("an object of this name is being deleted")
        if each.is_default_account and is_untouched_account(present):
            version = {"resourceVersion": present["metadata"]["resourceVersion"]}
            self._patch_object(
                "fill",
                name,
                {**drop_fields(each.manifest, {PROTOBUF_MARK}), "metadata": each.manifest["metadata"] | version},
            )
            self.created[name] = present["metadata"]["uid"]
        elif is_unfinished(present):
            self._write_status(name, each)
        elif not self.is_repeated:
            self.foreign.append(name)

    def _prepare_claim(self, claim: ObjectName, volume: KubeObject | None) -> KubeObject:
        """Reserve the volume if the plan says so, and return the manifest. Refusal if the plan no longer fits."""
        former = self.claims[claim]
        obstacle = find_volume_obstacle(claim, former, volume)
        if claim not in self.approved_claims:
            if volume and not obstacle:
                raise Refusal(f"its volume {former.volume} was rescued after the plan, so the next plan binds it")
            return give_up_volume(former.manifest)[0]
        if obstacle:
            raise Refusal(obstacle)
        if volume:
            self._patch_object("reserve", name_volume(former.volume), build_reservation_patch(claim, volume))
        return former.manifest

    def _post_manifest(self, name: ObjectName, manifest: KubeObject, *fallbacks: KubeObject) -> None:
        collection, client = self.live.format_collection(name), self.live.client
        manifest = self.live.convert_to_served(manifest)
        try:
            self.created[name] = self._record_write(
                "create", name, lambda: client.create_object(collection, manifest, CREATING_MANAGER)
            )
        except Refusal as error:
            if str(error) != ADDRESS_TAKEN or not fallbacks:
                raise
            self._post_manifest(name, *fallbacks)

    def _complete_object(self, name: ObjectName) -> None:
        """Give an object that an undelete has created its owners, with their present uids, and its field managers."""
        each, present = self.objects.get(name), self.live.read_object(name)
        if present is None or self.created.get(name) not in {None, present["metadata"]["uid"]}:
            self.vanished.add(name)
            self.lost[name] = "it was created, but a controller or a person has deleted it again"
            return
        if each is None:
            return
        if has_other_addresses(each.manifest, present):
            self.lost[name] = f"{ADDRESS_TAKEN}, so it has got other ones"
        if not (name in self.created or name in self.undeletion.completes or is_unfinished(present)):
            return
        uids = dict[str, str]()
        for old_uid, owner in name_owners(each).items():
            if (found := self.live.read_object(owner)) and not is_terminating(found):
                uids[old_uid] = found["metadata"]["uid"]
            elif owner in self.failures:
                raise Refusal(f"it is created, but its owner {owner} is not")
        metadata = each.build_metadata_patch(uids)["metadata"]
        if finalizers := list_foreign_finalizers(each.former):
            metadata["finalizers"] = list(dict.fromkeys((*present["metadata"].get("finalizers", ()), *finalizers)))
            metadata["resourceVersion"] = present["metadata"]["resourceVersion"]
        self._patch_object("complete", name, {"metadata": {**metadata, "uid": present["metadata"]["uid"]}})

    def _patch_object(self, verb: str, name: ObjectName, patch: KubeObject) -> None:
        self._record_write(verb, name, lambda: self.live.client.patch_object(self.live.format_path(name), patch))

    def _record_write(self, verb: str, name: ObjectName, write: Callable[[], KubeObject]) -> str:
        """Write with a record in the audit trail, and return the uid of the object."""
        answer = self.audit.record_call((verb, *name.arguments), lambda: f"uid {write()['metadata']['uid']}")
        return answer.removeprefix("uid ")

    def _list_omissions(self, reasons: dict[ObjectName, str]) -> tuple[Omission, ...]:
        return tuple(self._explain_reason(name, reason) for name, reason in reasons.items())

    def _explain_reason(self, name: ObjectName, reason: str) -> Omission:
        subject, called = name.format_outside(self.undeletion.namespace), find_called_service(reason)
        if called and ObjectName("v1", "Service", called[1], called[0]) in self.undeletion.creates:
            return Omission(subject, f"{reason}. This webhook has just come back: repeat the command when it runs")
        return self.live.explain_rejection(subject, reason)
