"""Put up, renew, prove and lift the admission fence of one operation. Each of these can be repeated."""

from dataclasses import dataclass
from functools import partial

from activities.engine.audited import AuditWriter
from activities.engine.deadlines import start_deadline
from activities.undelete.control_plane import LEASES
from activities.undelete.live_objects import LiveObjects
from quorate.common.converge import Heartbeat
from quorate.common.errors import Failed, Refusal, Unreachable
from quorate.etcd.key_ranges import GuardedWrite, StoredRecord
from quorate.kubernetes.admission_fence import (
    ADMISSION_GROUP,
    ADMISSION_VERSION,
    BINDING_KEY,
    BINDING_PATH,
    BINDINGS,
    POLICIES,
    POLICY_KEY,
    POLICY_PATH,
    PROBE,
    FenceScope,
    build_binding,
    build_policy,
    get_fence_operation,
)
from quorate.kubernetes.kinds import KubeObject
from quorate.ports import EtcdClient, KubeObjectClient
from quorate.undelete.obstacles import Right

LEASE_S = 180
PROOF_S, PROOF_POLL_S = 30.0, 0.2  # an API server loads its policies once a second
USER_REVIEWS = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
FENCE_RIGHTS = tuple(
    Right(verb, ADMISSION_GROUP, resource)
    for resource in (POLICIES, BINDINGS)
    for verb in ("get", "create", "delete")  # the last is for a person who removes the fence by hand
)


@dataclass(frozen=True, slots=True)
class AdmissionFence:
    operation: str
    client: KubeObjectClient
    etcd: EtcdClient
    audit: AuditWriter

    def put_up(self, scope: FenceScope) -> None:
        """Create the binding, give it a lease, and only then create the policy. So no crash leaves a fence."""
        binding = self.client.read_object(BINDING_PATH)
        if binding is None or get_fence_operation(binding) != self.operation:
            remove_fence_records(self.etcd)
            binding = self._create(BINDING_PATH, build_binding(self.operation))
        self.renew_lease()
        if not self.client.read_object(POLICY_PATH):
            review = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
            user = self.client.create_object(USER_REVIEWS, review, "quorate")["status"]["userInfo"]["username"]
            policy = build_policy(self.operation, scope, user=user, binding_uid=binding["metadata"]["uid"])
            self._create(POLICY_PATH, policy)

    def renew_lease(self) -> None:
        """Give the record of the binding a new lease. Unreachable if the fence has ended, so the step begins anew."""
        if record := self.etcd.read_records([BINDING_KEY]).get(BINDING_KEY):
            renewed = StoredRecord(record.value, lease=self.etcd.grant_lease(LEASE_S))
            if self.etcd.commit_write(GuardedWrite({BINDING_KEY: record.revision}, {BINDING_KEY: renewed})):
                return
        raise Unreachable("the admission fence has ended, or somebody has changed it")

    def require_enforcement(self, server: LiveObjects, tick: Heartbeat) -> None:
        """Wait until the server refuses the probe. Only the fence's own message is a proof."""
        deadline = start_deadline(self.audit.clock, PROOF_S, tick)
        while self.operation not in (rejection := try_probe(server.client)):
            if deadline.is_over:
                reason = rejection or "its plugin ValidatingAdmissionPolicy may be switched off"
                raise Failed(f"{server.url} does not enforce the admission fence: {reason}")
            deadline.pause(f"waiting until {server.url} enforces the fence", PROOF_POLL_S)

    def _create(self, path: str, manifest: KubeObject) -> KubeObject:
        create = partial(self.client.create_object, path.rpartition("/")[0], manifest, "quorate")
        created = list[KubeObject]()
        try:
            self.audit.record_call(("create", name_path(path)), lambda: created.append(create()))
        except Refusal as error:
            raise Failed(f"{name_path(path)} was rejected: {error}") from error
        return created[0]


def remove_fence_records(etcd: EtcdClient) -> None:
    """Lift a fence without an API server."""
    if present := etcd.read_records([BINDING_KEY, POLICY_KEY]):
        etcd.commit_write(GuardedWrite({}, deletes=tuple(present)))


def find_fence_revision(etcd: EtcdClient) -> int:
    """Return the revision since which the fence has stood; 0 if there is none."""
    records = etcd.read_records([BINDING_KEY, POLICY_KEY])
    return max(each.create_revision for each in records.values()) if len(records) == 2 else 0


def takes_fence(live: LiveObjects) -> bool:
    """Tell whether the cluster has admission policies, as from Kubernetes 1.30, and this user may create them."""
    listing = live.client.read_object(f"/apis/{ADMISSION_VERSION}") or {}
    return any(each["name"] == POLICIES for each in listing.get("resources", ())) and all(
        map(live.is_allowed, FENCE_RIGHTS)
    )


def try_probe(client: KubeObjectClient) -> str:
    """Create the probe in a dry run. Return why it is rejected, or ""."""
    try:
        client.create_object(LEASES, PROBE, "quorate", dry_run=True)
    except Refusal as error:
        return str(error)
    return ""


def name_path(path: str) -> str:
    return "/".join(path.split("/")[-2:])
