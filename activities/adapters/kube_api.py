"""kube-apiserver over HTTPS (urllib3), with the credential of a kubeconfig."""

import json
import ssl
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any
from urllib.parse import quote, urlsplit

import urllib3

from activities.adapters.http import read_body
from activities.adapters.local.credential_files import read_kubeconfig
from activities.adapters.tls import build_tls_context, open_memory_file
from activities.links import MeasuredLinks
from quorate.common.errors import (
    AlreadyThere,
    CredentialUnreadable,
    Denied,
    Failed,
    Forbidden,
    QuorateError,
    Refusal,
    Unreachable,
)
from quorate.kubernetes.admission_fence import BINDING_PATH, get_fence_operation
from quorate.kubernetes.api_health import (
    WEBHOOK_KINDS,
    ApiHealth,
    WebhookRejection,
    describe_failed_checks,
    is_unready_despite_etcd,
    list_webhook_owners,
    parse_leader_lease,
    parse_webhook_rejection,
)
from quorate.kubernetes.kubeconfig import Kubeconfig
from quorate.kubernetes.stored_objects import PROTOBUF_MARK, encode_stored_object
from quorate.kubernetes.taints import format_taint, parse_taint
from quorate.node.controllers import LEASE_CONTROLLERS
from quorate.ports import (
    CRI_SOCKET_ANNOTATION,
    ApiServerClient,
    ControllerLease,
    KubeNode,
    KubeObjectClient,
    SecretResolver,
)
from quorate.undelete.obstacles import describe_rejection

NAMESPACES = "/apis/coordination.k8s.io/v1/namespaces"
LEASES = f"{NAMESPACES}/kube-system/leases"
LEASE_WRITE_TRIES = 3
SECRETS = "/api/v1/secrets?limit=500"
SECRETS_FIRST_PAGE = "/api/v1/secrets?limit=1"
KUBEADM_CONFIG, KUBEADM_KEY = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config", "ClusterConfiguration"
NODES = "/api/v1/nodes"
ZONE_LABEL = "topology.kubernetes.io/zone"
ACCESS_REVIEWS = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
NEEDED_RIGHTS = (  # verb, group, resource, namespace
    ("get", "coordination.k8s.io", "leases", "kube-system"),
    ("create", "coordination.k8s.io", "leases", "kube-system"),
    ("update", "coordination.k8s.io", "leases", "kube-system"),
    ("list", "", "nodes", ""),
    ("list", "", "secrets", ""),
)
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
TRIAL_METADATA = {"name": "quorate-dry-run"}
TRIAL_POD_SPEC = {"containers": [{"name": "pause", "image": "registry.k8s.io/pause:3.10"}]}
TRIAL_WRITES = (
    (LEASES, {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": TRIAL_METADATA}),
    (
        "/api/v1/namespaces/default/pods",
        {"apiVersion": "v1", "kind": "Pod", "metadata": TRIAL_METADATA, "spec": TRIAL_POD_SPEC},
    ),
)
KUBEADM_RESOURCE = {"group": "", "resource": "configmaps", "namespace": "kube-system", "name": "kubeadm-config"}
METADATA_ONLY = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
MERGE_PATCH = "application/merge-patch+json"
PROTOBUF = "application/vnd.kubernetes.protobuf"
ANSWER_BYTES_MAX = 512 << 20  # a list of 5,000 Nodes may have 100 MiB
INTERNAL_ERROR = 500
REJECTION_STATUSES = frozenset({400, 403, 404, 405, 409, 413, 422, INTERNAL_ERROR})  # 500: a webhook does not answer
REFUSAL_STATUSES = {401: Denied, 403: Forbidden}
# The seconds for a connection, and for an answer.
TIMEOUT = (2.0, 5.0)
PROMPT_TIMEOUT = (1.0, 2.0)  # for a probe
OBJECT_TIMEOUT = (2.0, 40.0)  # an admission webhook may take 30 s
TRIAL_TIMEOUT = (2.0, 31.0)
SLOW_TRIAL_S = 3.0  # after a slower dry run, no further one is tried


@dataclass(frozen=True, slots=True)
class KubeApis:
    secrets: SecretResolver
    timeout: tuple[float, float] = TIMEOUT
    links: MeasuredLinks = field(default_factory=MeasuredLinks)

    def at(self, kubeconfig: str, url: str, dial: str = "") -> ApiServerClient:
        return self._connect(kubeconfig, url, dial, self.timeout)

    def open_objects(self, kubeconfig: str, url: str, dial: str = "") -> KubeObjectClient:
        return self._connect(kubeconfig, url, dial, OBJECT_TIMEOUT)

    def read_health(self, kubeconfig: str, url: str, dial: str = "") -> ApiHealth:
        try:
            reader = self._connect(kubeconfig, url, dial, self.timeout)
        except QuorateError as error:
            raise CredentialUnreadable(str(error)) from error
        try:
            found = {role: reader.read_object(build_lease_path(role)) or {} for role in sorted(LEASE_CONTROLLERS)}
        except Forbidden:
            reader.ready()  # a server that has just started refuses everybody
            raise
        leases = {role: lease for role, each in found.items() if (lease := parse_leader_lease(each))}
        fence = ""
        with suppress(Forbidden):
            fence = get_fence_operation(reader.read_object(BINDING_PATH))
        return ApiHealth(leases, self._connect(kubeconfig, url, dial, TRIAL_TIMEOUT).find_blocking_webhook(), fence)

    def _connect(self, kubeconfig: str, url: str, dial: str, waits_s: tuple[float, float]) -> KubeApi:
        connect_s, read_s = map(self.links.find_farthest((urlsplit(url).hostname or "",)).extend_wait, waits_s)
        timeout = urllib3.Timeout(connect=connect_s, read=read_s)
        found = read_kubeconfig(self.secrets, kubeconfig)
        if dial:
            found = replace(found, proxy="", server_name=found.server_name or urlsplit(url).hostname or "")
        try:
            pool, headers = open_connections(found, timeout, found.server_name), build_auth_header(found)
        except (ValueError, OSError, urllib3.exceptions.HTTPError) as error:
            raise Denied(f"{kubeconfig} cannot be used as a kubeconfig: {error}") from error
        return KubeApi(url, pool, f"https://{dial}" if dial else url, headers)


@dataclass(frozen=True, slots=True)
class KubeApi:
    url: str
    pool: urllib3.PoolManager
    dialled: str
    credential: Mapping[str, str] = field(default_factory=dict, repr=False)

    def ready(self) -> None:
        self._call("GET", "/readyz")

    def version(self) -> str:
        said = (self._call("GET", "/version") or {}).get("gitVersion", "")
        return str(said).removeprefix("v")

    def write_lease(self, name: str, holder: str) -> None:
        """Try again after a conflict, because a drill's probe and the drill's recovery write the same lease."""
        now = format_lease_time()
        spec = {"holderIdentity": holder, "renewTime": now, "acquireTime": now, "leaseDurationSeconds": 60}
        metadata = {"name": name, "namespace": "kube-system"}
        for tries_left in reversed(range(LEASE_WRITE_TRIES)):
            there = self._get(name)
            lease = there or {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
            method, path = ("PUT", build_lease_path(name)) if there else ("POST", LEASES)
            if self._call(method, path, lease | {"spec": spec}, fine=409 if tries_left else 0) is not None:
                return

    def nodes(self, *, cached: bool = False) -> tuple[KubeNode, ...]:
        listed = (self._call("GET", f"{NODES}?resourceVersion=0" if cached else NODES) or {}).get("items", [])
        return tuple(
            KubeNode(
                each["metadata"]["name"],
                tuple(found["address"] for found in each.get("status", {}).get("addresses", [])),
                each["metadata"].get("labels", {}).get(ZONE_LABEL, ""),
                each["metadata"].get("labels", {}),
                tuple(map(format_taint, each.get("spec", {}).get("taints", []))),
                each["metadata"].get("annotations", {}).get(CRI_SOCKET_ANNOTATION, ""),
            )
            for each in listed
        )

    def mark_node(self, name: str, labels: Mapping[str, str], taints: tuple[str, ...], cri_socket: str = "") -> None:
        """Replace the Node. Its resource version makes this fail if the kubelet has written it meanwhile."""
        path = f"{NODES}/{quote(name)}"
        node = self._call("GET", path) or {}
        node["metadata"]["labels"] = {**node["metadata"].get("labels", {}), **labels}
        if cri_socket:
            node["metadata"].setdefault("annotations", {}).setdefault(CRI_SOCKET_ANNOTATION, cri_socket)
        present = node.setdefault("spec", {}).get("taints", [])
        taken = {(each["key"], each["effect"]) for each in present}
        added = (each for each in map(parse_taint, taints) if (each["key"], each["effect"]) not in taken)
        node["spec"]["taints"] = [*present, *added]
        self._call("PUT", path, node)

    def delete_node(self, name: str) -> None:
        self._call("DELETE", f"{NODES}/{quote(name)}", fine=404)

    def lease(self, name: str) -> ControllerLease | None:
        there = self._get(name)
        if there is None:
            return None
        return ControllerLease(
            there.get("spec", {}).get("holderIdentity") or "", int(there["metadata"]["resourceVersion"])
        )

    def free(self, name: str, lease: ControllerLease) -> bool:
        """Release the lease as client-go's ReleaseOnCancel does. The resource version makes it a compare-and-swap."""
        there = self._get(name)
        if there is None or int(there["metadata"]["resourceVersion"]) != lease.revision:
            return False
        now = format_lease_time()
        spec = {"holderIdentity": "", "leaseDurationSeconds": 1, "renewTime": now, "acquireTime": now}
        there["spec"] = {**there["spec"], **spec}
        return self._call("PUT", build_lease_path(name), there, fine=409) is not None

    def read_kubeadm_config(self) -> str:
        return str((self._call("GET", KUBEADM_CONFIG, fine=404) or {}).get("data", {}).get(KUBEADM_KEY, ""))

    def write_kubeadm_config(self, text: str) -> None:
        there = self._call("GET", KUBEADM_CONFIG) or {}
        self._call("PUT", KUBEADM_CONFIG, {**there, "data": {**there.get("data", {}), KUBEADM_KEY: text}})

    def missing_rights(self) -> tuple[str, ...]:
        return tuple(
            f"{verb} {resource}{f' in {namespace}' if namespace else ''}"
            for verb, group, resource, namespace in NEEDED_RIGHTS
            if not self.is_allowed({"verb": verb, "group": group, "resource": resource, "namespace": namespace})
        )

    def missing_kubeadm_rights(self) -> tuple[str, ...]:
        return tuple(
            f"{verb} the ConfigMap kubeadm-config in kube-system"
            for verb in ("get", "update")
            if not self.is_allowed({"verb": verb, **KUBEADM_RESOURCE})
        )

    def is_allowed(self, attributes: Mapping[str, str]) -> bool:
        asked = {
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectAccessReview",
            "spec": {"resourceAttributes": dict(attributes)},
        }
        return bool((self._call("POST", ACCESS_REVIEWS, asked) or {}).get("status", {}).get("allowed"))

    def find_blocking_webhook(self) -> WebhookRejection | None:
        """Try two writes as dry runs, which pass through admission and store nothing.

        Many webhooks spare kube-system or see only Pods. One that denies this Pod may only enforce its policy.
        """
        began, found = time.monotonic(), None
        with suppress(Unreachable):  # slow webhooks that the server ignores in the end block nothing
            for collection, manifest in TRIAL_WRITES:
                status, answer = self._ask("POST", f"{collection}?dryRun=All", manifest)
                rejection = parse_webhook_rejection(collection.rpartition("/")[2], answer) if status >= 400 else None
                if rejection and (collection == LEASES or not rejection.is_denial):
                    found = rejection
                if (found and not found.is_denial) or time.monotonic() - began > SLOW_TRIAL_S:
                    break
        return found and replace(found, configurations=tuple(self.list_webhook_owners(found.webhook, found.reason)))

    def list_webhook_owners(self, webhook: str, message: str) -> Iterator[str]:
        for kind in WEBHOOK_KINDS:
            with suppress(Unreachable):
                listing = self._call("GET", f"{ADMISSION}/{kind}s") or {}
                yield from (f"{kind}/{name}" for name in list_webhook_owners(listing, webhook, message))

    def read_secret(self) -> None:
        """Request only the metadata: the server decrypts all the same, but sends no value."""
        self._understood("GET", SECRETS_FIRST_PAGE, *self._ask("GET", SECRETS_FIRST_PAGE, accept=METADATA_ONLY))

    def unreadable_secrets(self) -> str:
        """Check that the server can decrypt Secrets.

        Only metadata is requested: the server decrypts all the same, but sends no value.
        """
        more = ""
        while True:
            path = f"{SECRETS}&continue={quote(more)}" if more else SECRETS
            status, said = self._ask("GET", path, accept=METADATA_ONLY)
            if status == INTERNAL_ERROR:
                return f"{self.url} answers GET {path} with {status}: {said[:300]}"
            if not (more := self._understood("GET", path, status, said).get("metadata", {}).get("continue", "")):
                return ""

    def read_object(self, path: str) -> dict[str, Any] | None:
        return self._call("GET", path, fine=404)

    def create_object(
        self, collection: str, manifest: Mapping[str, Any], manager: str, *, dry_run: bool = False
    ) -> dict[str, Any]:
        return self._write_object("POST", f"{collection}?fieldManager={manager}{'&dryRun=All' * dry_run}", manifest)

    def patch_object(self, path: str, patch: Mapping[str, Any], *, dry_run: bool = False) -> dict[str, Any]:
        return self._write_object("PATCH", f"{path}?fieldManager=quorate{'&dryRun=All' * dry_run}", patch)

    def replace_object(self, path: str, manifest: Mapping[str, Any], *, dry_run: bool = False) -> dict[str, Any]:
        return self._write_object("PUT", f"{path}?fieldManager=quorate{'&dryRun=All' * dry_run}", manifest)

    def delete_object(self, path: str, uid: str) -> None:
        self._write_object("DELETE", path, {"preconditions": {"uid": uid}})

    def list_object_metadata(self, collection: str) -> Iterator[dict[str, Any]]:
        more = ""
        while True:
            status, answer = self._ask("GET", f"{collection}?limit=500&continue={quote(more)}", accept=METADATA_ONLY)
            if status == INTERNAL_ERROR:  # the message may quote a record
                raise Failed(f"{self.url} cannot list {collection}: it answers with status {status}")
            page = {} if status == 404 else self._understood("GET", collection, status, answer)
            yield from page.get("items") or ()
            if not (more := page.get("metadata", {}).get("continue", "")):
                return

    def _write_object(self, method: str, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        status, answer = self._ask(method, path, body)
        if status not in REJECTION_STATUSES:
            return self._understood(method, path, status, answer)
        is_taken = (method, status) == ("POST", 409) and '"AlreadyExists"' in answer
        raise (AlreadyThere if is_taken else Refusal)(describe_rejection(path, status, answer))

    def _get(self, name: str) -> dict[str, Any] | None:
        return self._call("GET", build_lease_path(name), fine=404)

    def _call(self, method: str, path: str, body: object = None, fine: int = 0) -> dict[str, Any] | None:
        status, said = self._ask(method, path, body)
        return None if status == fine else self._understood(method, path, status, said)

    def _ask(self, method: str, path: str, body: object = None, accept: str = "application/json") -> tuple[int, str]:
        if isinstance(body, dict) and PROTOBUF_MARK in body and method != "PATCH":
            data: bytes | None = encode_stored_object(body)
            content_type = PROTOBUF
        else:
            data = json.dumps(body).encode() if body is not None else None
            content_type = MERGE_PATCH if method == "PATCH" else "application/json"
        headers = {"Accept": accept, **self.credential, **({"Content-Type": content_type} if data else {})}
        try:
            answer = self.pool.request(method, self.dialled + path, body=data, headers=headers, preload_content=False)
            content = read_body(answer, ANSWER_BYTES_MAX, f"the answer of {self.url} to {method} {path}")
        except (urllib3.exceptions.HTTPError, OSError) as error:
            late = isinstance(error, urllib3.exceptions.ReadTimeoutError)
            raise Unreachable(f"{self.url} does not answer: {explain_connection_error(error)}", late=late) from error
        return answer.status, content.decode(errors="replace")

    def _understood(self, method: str, path: str, status: int, said: str) -> dict[str, Any]:
        if status in REFUSAL_STATUSES:
            raise REFUSAL_STATUSES[status](f"{self.url} refuses {method} {path}: {said[:300]}")
        if status >= 400:
            reason = describe_failed_checks(said) or said[:300]
            raise Unreachable(
                f"{self.url} answers {method} {path} with {status}: {reason}",
                http_status=status,
                passes_etcd_check=is_unready_despite_etcd(said),
            )
        try:
            found: dict[str, Any] = json.loads(said) if said.startswith("{") else {}
        except ValueError, RecursionError:
            raise Unreachable(f"{self.url} answers {method} {path} with invalid or too deeply nested JSON") from None
        return found


def explain_connection_error(error: BaseException) -> str:
    """Give the cause without the names of urllib3's objects."""
    match error:
        case urllib3.exceptions.MaxRetryError(reason=BaseException() as cause):
            return explain_connection_error(cause)
        case urllib3.exceptions.NewConnectionError():  # before TimeoutError, of which it is a subclass
            return explain_connection_error(error.__cause__) if error.__cause__ else "no connection could be opened"
        case urllib3.exceptions.ReadTimeoutError():
            return "it accepted the connection, but the request timed out"
        case urllib3.exceptions.TimeoutError():
            return "the attempt to connect timed out"
        case urllib3.exceptions.ProtocolError():
            return "the connection broke before the answer was complete"
    return getattr(error, "strerror", None) or str(error)


def build_lease_path(name: str) -> str:
    """Return the path of NAME in kube-system, or of NAMESPACE/NAME."""
    namespace, slash, rest = name.partition("/")
    return f"{NAMESPACES}/{namespace}/leases/{rest}" if slash else f"{LEASES}/{name}"


def format_lease_time() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def open_connections(found: Kubeconfig, timeout: urllib3.Timeout, name: str) -> urllib3.PoolManager:
    """Open a connection pool. If `name` is set, the certificate must be for it instead of the URL's host."""
    named: dict[str, Any] = {"server_hostname": name, "assert_hostname": name} if name else {}
    if not found.verified:
        named["assert_hostname"] = False
    given = {"ssl_context": build_kubeconfig_context(found), "retries": False, "timeout": timeout, **named}
    return urllib3.ProxyManager(found.proxy, **given) if found.proxy else urllib3.PoolManager(**given)


def build_kubeconfig_context(found: Kubeconfig) -> ssl.SSLContext:
    """Build a TLS context from the CA and the certificate of a kubeconfig. The key is never written to a disk."""
    context = build_tls_context(found.authority.data.decode() or None)
    if found.certificate and found.key:
        with open_memory_file(found.certificate.data + b"\n" + found.key.data) as path:
            context.load_cert_chain(path)
    context.check_hostname = found.verified
    if not found.verified:
        context.verify_mode = ssl.CERT_NONE
        urllib3.disable_warnings(urllib3.exceptions.InsecureRequestWarning)  # the kubeconfig disables verification
    return context


def build_auth_header(found: Kubeconfig) -> dict[str, str]:
    """Return the header with our credential; none if a certificate identifies us."""
    if found.token:
        return {"Authorization": f"Bearer {found.token.data.decode().strip()}"}
    return dict(urllib3.make_headers(basic_auth=":".join(found.password))) if found.password else {}
