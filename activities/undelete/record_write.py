"""Write the approved records while no controller can act on them, and remove them again. Both can be repeated."""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial

from activities.cluster.queries import write_absent_records
from activities.engine.audited import AuditWriter
from activities.engine.deadlines import start_deadline
from activities.undelete.deleted_records import REGISTRY, DeletedRecords, is_retained
from activities.undelete.former_records import Records
from activities.undelete.live_objects import LiveObjects
from activities.undelete.undelete_activities import ObjectCreation
from quorate.common.converge import Heartbeat
from quorate.common.errors import Failed, Refusal, Unreachable
from quorate.continuous.object_keys import parse_object_key
from quorate.engine.undeletion import ObjectName, UndeletedObjects, Undeletion
from quorate.etcd.key_ranges import GuardedWrite, StoredRecord, split_into_batches
from quorate.etcd.routine_keys import UNDO_KEY, is_heartbeat_key
from quorate.kubernetes.encryption import is_encrypted
from quorate.kubernetes.kinds import KubeObject
from quorate.kubernetes.object_cleanup import list_field_managers
from quorate.ports import EtcdClient
from quorate.undelete.comparison import (
    CONTAINER_KINDS,
    DEFINITION_KIND,
    LiveState,
    build_reservation_patch,
    find_volume_obstacle,
    index_bound_claims,
    is_terminating,
    is_unfinished,
    name_volume,
)
from quorate.undelete.fence_choice import list_owners_first
from quorate.undelete.record_keys import SEALED_FIELD

READABLE_S, READ_POLL_S = 30.0, 0.1  # an API server needs a moment to serve a definition


class WritePhase(Enum):
    CONTAINERS = auto()
    EARLY = auto()
    LATE = auto()  # after what is created through the API
    ADMISSION = auto()  # last: a former quota counts the Services already, and the pods of a webhook do not run yet


PHASE_BY_KIND = dict.fromkeys(CONTAINER_KINDS, WritePhase.CONTAINERS) | dict.fromkeys(
    ("MutatingWebhookConfiguration", "ResourceQuota", "ValidatingWebhookConfiguration"), WritePhase.ADMISSION
)


@dataclass
class RecordWrite:
    """One attempt of the step `write`, or of its undo."""

    undeletion: Undeletion
    deleted: DeletedRecords
    etcd: EtcdClient
    audit: AuditWriter
    tick: Heartbeat

    def __post_init__(self) -> None:
        through_api = set(self.undeletion.through_api)
        self.names = [name for name in self.undeletion.creates if name not in through_api]

    def write_objects(
        self, servers: Sequence[LiveObjects], *, is_repeated: bool, is_fenced: bool = False
    ) -> UndeletedObjects:
        live, deleted = servers[0], self.deleted
        for name, each in deleted.objects.items():
            for server in servers if name.kind == DEFINITION_KIND else ():
                server.expect_definition(each.former)
        phases = self._sort_into_phases(is_fenced=is_fenced)
        for name, present in deleted.read_present(self.etcd, self.undeletion.creates).items():
            if is_terminating(present):
                raise Failed(f"{name} is still being deleted; run the same command again")
        self._reserve_volumes(live)
        written = self._write_records(phases[WritePhase.CONTAINERS]) + self._write_records(phases[WritePhase.EARLY])
        readable = self._read_through_api(written, servers)
        accounts = (name for name in self.names if name not in readable and deleted.objects[name].is_default_account)
        rest = replace(self.undeletion, creates=(*accounts, *self.undeletion.through_api))
        creation = ObjectCreation(rest, deleted.recreation, live, self.audit, self.tick, is_repeated)
        creation.create_objects()
        if claims := [name for name in creation.failures if name in creation.claims]:
            raise Failed(
                f"{claims[0]} was rejected, so its workload would get another claim: {creation.failures[claims[0]]}"
            )
        readable |= self._read_through_api(self._write_records(phases[WritePhase.LATE]), servers)
        done = creation.complete_objects()
        self._link_owners(readable, live)
        last = self._read_through_api(self._write_records(phases[WritePhase.ADMISSION]), servers)
        self._link_owners(last, live)
        back = {*readable, *last, *done.created}
        return replace(
            done,
            created=tuple(name for name in self.undeletion.creates if name in back),
            bound=tuple(each for each in self.undeletion.binds if each.claim in back),
            existing=tuple(dict.fromkeys((*(name for name in self.names if name not in back), *done.existing))),
        )

    def _sort_into_phases(self, *, is_fenced: bool) -> dict[WritePhase, list[ObjectName]]:
        """Behind a fence the garbage collector runs, so owners come first.

        Without a fence operators can act, so a custom resource comes after all that belongs to it.
        """
        objects, phases = self.deleted.objects, {phase: list[ObjectName]() for phase in WritePhase}
        created_uids = {objects[name].old_uid for name in self.undeletion.through_api}
        for name in list_owners_first(self.names, objects) if is_fenced else self.names:
            has_created_owner = any(owner["uid"] in created_uids for owner in objects[name].owners)
            is_late = has_created_owner if is_fenced else self.deleted.parse_key(name).is_custom
            phases[PHASE_BY_KIND.get(name.kind, WritePhase.LATE if is_late else WritePhase.EARLY)].append(name)
        return phases

    def remove_records(self, *, containers: bool) -> None:
        """Remove what was written, owners first. A namespace or a definition stays if anything is in it by now."""
        names = [name for name in reversed(self.names) if (name.kind in CONTAINER_KINDS) == containers]
        if containers:
            keys = (parse_object_key(key) for key in self.etcd.list_keys(REGISTRY) if not is_heartbeat_key(key))
            used = {container for key in keys if key for container in key.container_keys}
            names = [name for name in names if self.deleted.get_key(name) not in used]
        former, present = self.deleted.records, self._read_written(names).items()
        # An orphan that the garbage collector has not reached was never written.
        remove_written_records(
            self.etcd, {key: each for key, each in present if each.create_revision != former[key].create_revision}
        )

    def find_first_revision(self) -> int:
        """Return the revision of the first record that was written; 0 if there is none."""
        former, present = self.deleted.records, self._read_written(self.names).items()
        revisions = (
            each.create_revision for key, each in present if each.create_revision != former[key].create_revision
        )
        return min(revisions, default=0)

    def remove_unreadable_records(self, live: LiveObjects) -> None:
        """Remove the encrypted records of each kind that cannot be listed, unless somebody has written them since."""
        former = self.deleted.records
        encrypted = [name for name in self.names if is_encrypted(former[self.deleted.get_key(name)].value)]
        for kind in {name.kind for name in encrypted}:
            names = [name for name in encrypted if name.kind == kind]
            try:
                live.list_metadata(names)
            except Failed:
                present = self._read_written(names).items()
                remove_written_records(
                    self.etcd, {key: each for key, each in present if each.value == former[key].value}
                )

    def delete_created_objects(self, live: LiveObjects) -> None:
        """Delete the Services and Pods that this undelete has created. Deleting a claim could erase its volume."""
        names = (name for name in self.undeletion.through_api if name.kind in {"Pod", "Service"})
        for name, present in self.deleted.read_present(self.etcd, names).items():
            managers = list(self.deleted.objects[name].field_managers)
            is_completed = managers and list_field_managers(present) == managers
            if is_unfinished(present) or (
                is_completed and present["metadata"]["uid"] != self.deleted.objects[name].old_uid
            ):
                delete = partial(live.client.delete_object, live.format_path(name), present["metadata"]["uid"])
                self.audit.record_call(("delete", *name.arguments), delete)

    def _reserve_volumes(self, live: LiveObjects) -> None:
        """Make each volume name the uid of its claim. With any other uid, Kubernetes calls the claim lost."""
        claims = index_bound_claims(self.deleted.recreation)
        for name in (name for name in self.names if name in claims):
            volume_name, uid = name_volume(claims[name].volume), self.deleted.objects[name].old_uid
            volume = live.read_object(volume_name)
            if live.read_object(name):
                continue
            if not (volume and is_retained(volume)) or find_volume_obstacle(name, claims[name], volume):
                raise Failed(f"the volume {volume_name.name} of {name} has changed since the plan")
            if volume["spec"].get("claimRef", {}).get("uid") != uid:
                patch = build_reservation_patch(name, volume)
                patch["spec"]["claimRef"]["uid"] = uid
                self._patch_object(live, "reserve", volume_name, patch)

    def _write_records(self, names: Collection[ObjectName]) -> list[ObjectName]:
        """Write each record whose key is absent. Return the objects that have their former identity now."""
        by_key = {self.deleted.get_key(name): name for name in names}
        records = {key: StoredRecord(self.deleted.records[key].value) for key in by_key}
        container_keys = {key: self.deleted.parse_key(name).container_keys for key, name in by_key.items()}
        for batch in split_into_batches(records, len(set[bytes]().union(*container_keys.values()))):
            self.tick(f"writing {by_key[next(iter(batch))]}")
            containers = {each for key in batch for each in container_keys[key]}
            write_absent_records(self.etcd, batch, partial(self._guard_containers, containers))
        return [by_key[key] for key in self._read_written(names)]

    def _guard_containers(self, keys: Collection[bytes]) -> dict[bytes, int]:
        records = self.etcd.read_records(keys)
        for key in keys:
            if key not in records or is_terminating(self.deleted.keys.open_record(key, records[key].value)):
                raise Failed(f"{parse_object_key(key)} is being deleted again")
        return {key: record.revision for key, record in records.items()}

    def _read_written(self, names: Iterable[ObjectName]) -> Records:
        """Read the records that have their former uid. No client of the API can have created them again."""
        deleted, by_key = self.deleted, {self.deleted.get_key(name): name for name in names}
        records = self.etcd.read_records(by_key)
        return {
            key: record
            for key, name in by_key.items()
            if (record := records.get(key))
            and deleted.open_present(name, record.value)["metadata"]["uid"] == deleted.objects[name].old_uid
        }

    def _read_through_api(
        self, names: Collection[ObjectName], servers: Sequence[LiveObjects]
    ) -> dict[ObjectName, KubeObject]:
        """Read the objects through every API server, and return their metadata. Failed if one cannot be read."""
        listed = dict[ObjectName, KubeObject]()
        for server in servers:
            deadline = start_deadline(self.audit.clock, READABLE_S, self.tick)
            while True:
                listed = {}
                with suppress(Unreachable):
                    listed = server.list_metadata(names)
                # An object that a client has deleted again is left to the comparison.
                if not (
                    unread := self.deleted.read_present(self.etcd, (name for name in names if name not in listed))
                ):
                    break
                if deadline.is_over:
                    raise Failed(f"{server.url} does not serve {min(unread)} after its record was written")
                deadline.pause(f"reading the objects through {server.url}", READ_POLL_S)
        for name in (name for name in names if name in listed and is_terminating(listed[name])):
            if SEALED_FIELD in self.deleted.objects[name].former:  # only the API server can see its mark
                revision = self.deleted.records[self.deleted.get_key(name)].revision - 1
                raise Failed(f"{name} was already being deleted in this state; repeat with --revision {revision}")
        return {name: listed[name] for name in names if name in listed}

    def _link_owners(self, written: LiveState, live: LiveObjects) -> None:
        """Correct references to owners that are gone or have a new uid, before the garbage collector sees them."""
        uids = {each["metadata"]["uid"]: each["metadata"]["uid"] for each in written.values()}
        for name, each in written.items():
            owners = each["metadata"].get("ownerReferences") or []
            for owner in (owner for owner in owners if owner["uid"] not in uids):
                found = live.read_object(
                    ObjectName(owner.get("apiVersion", ""), owner["kind"], name.namespace, owner["name"])
                )
                uids[owner["uid"]] = found["metadata"]["uid"] if found and not is_terminating(found) else ""
            linked = [owner | {"uid": uids[owner["uid"]]} for owner in owners if uids[owner["uid"]]]
            if linked != owners:
                self._patch_object(
                    live, "link", name, {"metadata": {"uid": each["metadata"]["uid"], "ownerReferences": linked}}
                )

    def _patch_object(self, live: LiveObjects, verb: str, name: ObjectName, patch: KubeObject) -> None:
        try:
            self.audit.record_call(
                (verb, *name.arguments), lambda: live.client.patch_object(live.format_path(name), patch)
            )
        except Refusal as error:
            raise Failed(f"{name} could not be changed: {error}") from error


def remove_written_records(etcd: EtcdClient, records: Records) -> None:
    """Remove the records unless they have changed. `UNDO_KEY` tells `changes` that this is no new mistake."""
    for batch in split_into_batches(records):
        guards = {key: record.revision for key, record in batch.items()}
        if not etcd.commit_write(GuardedWrite(guards, {UNDO_KEY: StoredRecord(b"")}, tuple(batch))):
            raise Unreachable("a client has changed a record while it was removed")
    etcd.delete(UNDO_KEY.decode())
