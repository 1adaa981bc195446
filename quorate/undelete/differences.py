"""Find what is missing or differs from the former state, and the command that mends it. Both ways use this."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property

from quorate.common.advice import Advice, advise, decode_advice
from quorate.continuous.object_keys import HELM_RELEASE_PREFIX
from quorate.engine.undeletion import ObjectName, Omission, Undeletion, name_claim_data
from quorate.kubernetes.kinds import KubeObject, get_controller, get_group_kind, get_labels
from quorate.kubernetes.object_cleanup import TOKEN_SECRET_TYPE
from quorate.kubernetes.object_content import compare_content, get_field
from quorate.kubernetes.recreation import RecreatedObject, Recreation, list_foreign_finalizers
from quorate.kubernetes.skipped_objects import HISTORY_KINDS, is_finished
from quorate.kubernetes.stored_objects import UNNAMED
from quorate.runbooks.table import get_abilities
from quorate.undelete.comparison import LiveState, index_objects, is_superseded, name_object, name_volume
from quorate.undelete.selection import REVISION_LABEL, get_pod_version, has_custom_status, is_custom_object

MISSING_REASON = "it is missing, or is being deleted again"
FORMER_POD_EFFECT = "it comes back at its version, which is not its workload's newest"
# That controller replaces a pod that is not available at once, whatever `maxUnavailable` says.
FORMER_DAEMON_EFFECT = "it gets the newest version of its DaemonSet at once, unless that has the strategy OnDelete"
UNKNOWN_FIELDS = "(unknown fields)"
FIELDS_SHOWN = 12
# A revert leaves these fields as they are, or the API server refuses to change them.
LASTING_FIELDS = (
    "metadata.finalizers", "metadata.ownerReferences", "spec.clusterIP", "spec.volumeName", "status", UNKNOWN_FIELDS,
)  # fmt: skip
MENDING_PAGE = advise("page", "undelete", comment="says what to do about each finding")


@dataclass(frozen=True)
class StateComparison:
    """Compares the objects of an undelete with those that the cluster has and is not deleting."""

    cluster: str
    undeletion: Undeletion
    recreation: Recreation
    backup_revision: int
    name_fields: Callable[[KubeObject, KubeObject], Iterable[str]]  # for fields that Quorate knows only by number

    @cached_property
    def objects(self) -> dict[ObjectName, RecreatedObject]:
        return index_objects(self.recreation)

    @cached_property
    def created(self) -> frozenset[ObjectName]:
        return frozenset((*self.undeletion.creates, *self.undeletion.completes))

    @cached_property
    def former_pods(self) -> frozenset[ObjectName]:
        """The pods that come back because their controller would give them another version. It may replace them."""
        return frozenset(
            name
            for name, each in self.objects.items()
            if get_controller(each.former) and get_pod_version(each.former)
        )

    def list_different(self, live: LiveState) -> Iterator[Omission]:
        """List the objects with other content. One that was never deleted may rightly have changed since."""
        for name, each in self.objects.items():
            if (present := live.get(name)) is None or is_superseded(each, live) or name in self.former_pods:
                continue
            is_uninstalled = name.name.startswith(HELM_RELEASE_PREFIX) and has_uninstalled_label(present)
            is_affected = name in self.created or present["metadata"]["uid"] != each.old_uid or is_uninstalled
            if is_affected and (paths := self._list_fields(each, present)):
                rest = len(paths) - FIELDS_SHOWN
                reason = f"it differs in {', '.join(paths[:FIELDS_SHOWN])}{f' and {rest} more fields' * (rest > 0)}"
                is_lasting = all(path.startswith(LASTING_FIELDS) for path in paths) or "spec.volumeName" in paths
                is_lasting = is_lasting or each.former.get("type") == TOKEN_SECRET_TYPE
                advice = MENDING_PAGE if is_lasting else self._advise("revert", name, each.revision)
                yield Omission(self._format(name), reason, paths, str(advice))

    def list_withheld(self, live: LiveState) -> Iterator[Omission]:
        for each in self.recreation.withheld:
            if (name := name_object(each.former)) not in live:
                command = self._advise("undelete", name, each.revision)
                yield Omission(self._format(name), f"{each.reason}; if you want it all the same, run `{command}`")

    def list_missing(self, live: LiveState, now: float = 0.0) -> Iterator[Omission]:
        """List what is missing. If it was named, the same command would end in the same way."""
        excused = self.former_pods | find_expired(self.objects, now)
        for name, each in self.objects.items():
            if name not in live and not (name in excused or is_superseded(each, live)):
                is_named = str(name) in self.undeletion.selectors
                advice = MENDING_PAGE if is_named else self._advise("undelete", name, each.revision)
                yield Omission(self._format(name), MISSING_REASON, next=str(advice))
        for binding in self.undeletion.binds:
            if name_volume(binding.volume) not in live:
                reason = f"its volume {binding.volume} is deleted"
                yield Omission(name_claim_data(binding.claim), reason, next=str(MENDING_PAGE))

    def list_unbound(self, live: LiveState) -> Iterator[Omission]:
        for each in self.undeletion.binds:
            claim, volume = live.get(each.claim), live.get(name_volume(each.volume))
            if claim and volume and not is_bound(claim, volume):
                advice = Advice("kubectl describe", each.claim.arguments)
                yield Omission(
                    name_claim_data(each.claim), f"it is not bound to the volume {each.volume}", next=str(advice)
                )

    def list_not_recreated(self, listed: LiveState) -> Iterator[Omission]:
        """List what controllers have not created again. With generated names, one for each owner will do."""
        created_uids = {each.old_uid for name, each in self.objects.items() if name in self.created}
        families = {name_family(name, each) for name, each in listed.items()}
        for each in self.recreation.awaited:
            name, owner = name_object(each.former), get_controller(each.former)
            is_generated = each.former["metadata"].get("generateName") or (name.group, name.kind) in HISTORY_KINDS
            is_back = name in listed or (is_generated and name_family(name, each.former) in families)
            if each.creator_uid in created_uids and not is_back:
                owner_name = ObjectName(owner.get("apiVersion", ""), owner["kind"], name.namespace, owner["name"])
                inspection = Advice("kubectl describe", owner_name.arguments)
                advice = inspection if is_generated else self._advise("undelete", name, each.revision)
                yield Omission(self._format(name), "its controller has not created it again", next=str(advice))

    def list_other_versions(self, listed: LiveState) -> Iterator[Omission]:
        """List the pods that run another version. A workload with a new uid may rightly have new hashes."""
        created = [self.objects[name].former for name in sorted(self.former_pods & self.created)]
        written = self.created - set(self.undeletion.through_api) if self.undeletion.is_exact else ()
        written_uids = {self.objects[name].old_uid for name in written}
        awaited = [each.former for each in self.recreation.awaited if each.creator_uid in written_uids]
        for former in (*created, *(each for each in awaited if name_object(each) in listed)):
            name, version = name_object(former), get_pod_version(former)
            if version and (name not in listed or get_labels(listed[name]).get(REVISION_LABEL) != version):
                reason = f"it had the version {version}, and its controller has replaced it with another one"
                yield Omission(self._format(name), reason, next=str(MENDING_PAGE))

    def list_overdue_jobs(self, now: float) -> Iterator[Omission]:
        """List the Jobs whose records are written, and whose deadline has passed."""
        for name in self.undeletion.creates if self.undeletion.is_exact else ():
            if is_overdue(self.objects[name].former, now) and name not in self.undeletion.through_api:
                yield Omission(self._format(name), OVERDUE_REASON, next=str(MENDING_PAGE))

    def list_effects(self, stuck: Collection[str] = (), now: float = 0.0) -> Iterator[Omission]:
        """List what the objects set off when they are back. The finalizer of a `stuck` one has not done its work."""
        through_api = set(self.undeletion.through_api if self.undeletion.is_exact else self.undeletion.creates)
        for name in self.undeletion.creates:
            each, subject, is_written = self.objects[name], self._format(name), name not in through_api
            if name in self.former_pods:
                is_daemon = get_controller(each.former)["kind"] == "DaemonSet"
                yield Omission(subject, FORMER_DAEMON_EFFECT if is_daemon else FORMER_POD_EFFECT)
            elif not (is_written and is_overdue(each.former, now)):
                yield from (Omission(subject, effect) for effect in describe_effects(each, is_written=is_written))
            if subject not in stuck and (finalizers := ", ".join(list_foreign_finalizers(each.former))):
                yield Omission(
                    subject, f"what its finalizer {finalizers} has removed outside the cluster does not come back"
                )

    def _list_fields(self, each: RecreatedObject, present: KubeObject) -> tuple[str, ...]:
        paths = [difference.path for difference in compare_content(each.former, present)]
        if unnamed := [path for path in paths if f".{UNNAMED}" in f".{path}"]:
            parents = (path.partition(UNNAMED)[0].rstrip(".") or UNKNOWN_FIELDS for path in unnamed)
            paths = [
                *(path for path in paths if path not in unnamed),
                *(self.name_fields(each.former, present) or parents),
            ]
        return tuple(dict.fromkeys((*paths, *list_lost_fields(each, present))))

    def _advise(self, command: str, name: ObjectName, revision: int) -> Advice:
        namespace = name.name if name.kind == "Namespace" else name.namespace
        scope = ("--namespace", namespace) if namespace else ("--cluster-scoped",)
        method = "--exact" if self.undeletion.is_exact else "--through-api"
        way = (method,) if get_abilities(command).restores_deleted else ()
        return advise(
            command, self.cluster, *way, "--revision", str(revision or self.backup_revision), *scope, str(name)
        )

    def _format(self, name: ObjectName) -> str:
        return name.format_outside(self.undeletion.namespace)


def has_uninstalled_label(each: KubeObject) -> bool:
    return get_labels(each).get("status") in {"uninstalling", "uninstalled"}


def is_bound(claim: KubeObject, volume: KubeObject) -> bool:
    phases = {each.get("status", {}).get("phase") for each in (claim, volume)}
    return phases == {"Bound"} and volume["spec"].get("claimRef", {}).get("uid") == claim["metadata"]["uid"]


def name_family(name: ObjectName, each: KubeObject) -> tuple[str, ...]:
    """Name the objects of a kind that one workload has. The name of a ReplicaSet ends with a hash."""
    owner = get_controller(each)
    workload = owner["name"].rsplit("-", 1)[0] if owner.get("kind") == "ReplicaSet" else owner.get("name", "")
    return name.kind, name.namespace, owner.get("kind", ""), workload


def list_lost_fields(each: RecreatedObject, present: KubeObject) -> Iterator[str]:
    """List what an object has lost beside its content. A status that a controller has updated is no loss."""
    former, owners = each.former, present["metadata"].get("ownerReferences") or ()
    if not {(one["kind"], one["name"]) for one in each.owners} <= {(one["kind"], one["name"]) for one in owners}:
        yield "metadata.ownerReferences"
    if not set(list_foreign_finalizers(former)) <= set(list_foreign_finalizers(present)):
        yield "metadata.finalizers"
    if present["metadata"]["uid"] == each.old_uid or not isinstance(status := former.get("status"), dict):
        return
    if is_custom_object(each):
        kept = present["status"] if isinstance(present.get("status"), dict) else {}
        yield from (f"status.{name}" for name in status if name not in kept)
    elif (
        each.kind == "Service"
        and status.get("loadBalancer")
        and status["loadBalancer"] != get_field(present, ("status", "loadBalancer"))
    ):
        yield "status.loadBalancer"


def describe_effects(each: RecreatedObject, *, is_written: bool) -> Iterator[str]:
    former, kind = each.former, get_group_kind(each.former)
    has_finished = is_finished(former, is_custom=is_custom_object(each))
    if has_finished and not is_written:
        yield "it had finished, and it may run again"
    elif kind in {("batch", "Job"), ("", "Pod")} and not has_finished:
        yield "it had not finished, so it runs"
    elif kind == ("batch", "CronJob") and is_written and not former["spec"].get("suspend"):
        yield "it runs at once if it has missed its time"
    elif former.get("type") == TOKEN_SECRET_TYPE and is_written:
        yield "this token becomes valid again"
    elif kind == ("", "ServiceAccount") and is_written:
        yield "its tokens become valid again, unless they have expired or belonged to a pod"
    elif kind == ("", "Service") and former.get("status", {}).get("loadBalancer"):
        yield "its load balancer may get another address"
    elif has_custom_status(each) and not is_written:
        yield "its operator may see it before it gets its status, and take it for a new object"


def advise_mending(lost: Iterable[Omission]) -> Advice:
    """Join the first command that mends an object with all that differ from it only in their object."""
    advised = (decode_advice(each.next) for each in lost)
    commands = [each for each in advised if each.command in {"quorate revert", "quorate undelete"}]
    if not commands:
        return MENDING_PAGE
    first = commands[0]
    alike = (
        each for each in commands if (each.command, each.arguments[:-1]) == (first.command, first.arguments[:-1])
    )
    return Advice(first.command, (*first.arguments[:-1], *dict.fromkeys(each.arguments[-1] for each in alike)))


# The clocks of Jobs. A record has its former times, and these have run on while the Job was deleted.

EXPIRED_REASON = "the `ttlSecondsAfterFinished` of the Job are over, so Kubernetes would delete it at once"
OVERDUE_REASON = "its `activeDeadlineSeconds` are over, so it fails at once; to run it again, create it anew"


def find_end_time(job: KubeObject) -> str:
    conditions = job.get("status", {}).get("conditions") or ()
    ends = (
        each for each in conditions if each.get("type") in {"Complete", "Failed"} and each.get("status") == "True"
    )
    return next((each.get("lastTransitionTime") or "" for each in ends), "")


def find_expired(objects: Mapping[ObjectName, RecreatedObject], now: float) -> set[ObjectName]:
    """Find the expired Jobs, and what only these own."""
    uids = {each.old_uid for each in objects.values() if is_expired(each.former, now)}
    return {
        name
        for name, each in objects.items()
        if each.old_uid in uids or (each.owners and all(owner["uid"] in uids for owner in each.owners))
    }


def is_expired(each: KubeObject, now: float) -> bool:
    """Tell whether this is a finished Job whose time to live is over."""
    is_job = get_group_kind(each) == ("batch", "Job")
    return is_job and has_passed(find_end_time(each), each["spec"].get("ttlSecondsAfterFinished"), now)


def is_overdue(each: KubeObject, now: float) -> bool:
    """Tell whether this is a running Job whose deadline has passed."""
    if get_group_kind(each) != ("batch", "Job") or find_end_time(each) or each["spec"].get("suspend"):
        return False
    return has_passed(each.get("status", {}).get("startTime"), each["spec"].get("activeDeadlineSeconds"), now)


def has_passed(since: str | None, duration_s: int | None, now: float) -> bool:
    return bool(since and duration_s is not None and datetime.fromisoformat(since).timestamp() + duration_s <= now)
