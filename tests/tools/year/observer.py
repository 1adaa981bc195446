"""Observes a lab past Quorate: machines by `docker exec`, etcd and API servers as their clients do."""

import hashlib
import re
import tarfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING

import yaml
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import Encoding
from docker.errors import NotFound

from deploy.lab import kubespray
from deploy.lab.binaries import KUBERNETES
from deploy.lab.errors import LabError
from deploy.lab.https import Caller, NoAnswerError
from deploy.lab.load import encode_base64
from deploy.lab.ready import KUBE_SYSTEM, LEASES, api_identity, connect_etcd, etcd_identity, is_node_ready
from deploy.lab.wreck import get_container, run_checked
from tests.tools.robustness.lab_reader import read_lab
from tests.tools.year.client_data import read_secrets
from tests.tools.year.inventory import list_member_names
from tests.tools.year.observations import Certificate, KubeadmState, Machine, Observation, Server

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from deploy.lab.spec import Lab, Node


ANSWER_S = 15
LEASE_AGE = timedelta(seconds=30)  # a leader renews its lease every 2 s, and a kubelet every 10 s
NODE_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/"
CERTIFICATE_DIRS = ("/etc/etcd", "/etc/ssl/etcd", "/etc/kubernetes/pki")
CONTROL_PLANE_ROLE = "node-role.kubernetes.io/control-plane"
ETCD_URL_ANNOTATION = "kubeadm.kubernetes.io/etcd.advertise-client-urls"
SERVICES = """
units='etcd*.service k3s.service kube*.service containerd.service ssh.service'; set -f
systemctl list-units --state=running --plain --no-legend $units | awk '{ print "running unit", $1 }'
systemctl list-unit-files --state=enabled --no-legend $units | awk '{ print "enabled unit", $1 }'
! command -v crictl >/dev/null || crictl ps -o yaml 2>/dev/null | awk '$1 == "io.kubernetes.container.name:" { print "running container", $2 }'
"""  # noqa: E501


@dataclass(slots=True)
class Attempts:
    """Tries things on nodes, and collects what failed."""

    lab: Lab
    failures: list[str] = field(default_factory=list)

    def run_on[T](self, nodes: Iterable[Node], failure: str, attempt: Callable[[Lab, Node], T]) -> dict[str, T]:
        """Return the results by node. `failure` says what it means if the attempt raises."""
        with ThreadPoolExecutor() as pool:
            futures = {node.name: pool.submit(attempt, self.lab, node) for node in nodes}
        results = {}
        for name, future in futures.items():
            try:
                results[name] = future.result()
            except (NoAnswerError, LabError) as error:
                self.failures.append(f"{name}: {failure}: {error}")
        return results


def observe_cluster(lab: Lab) -> Observation:
    """Observe a lab whose `nodes` are the expected members, and whose `spares` are all that are not."""
    attempts, api_nodes = Attempts(lab), lab.api_nodes if lab.kubeconfig else ()
    probe = probe_k3s_member if lab.spec.shape == "k3s" else probe_member
    servers = attempts.run_on(lab.nodes, "etcd takes no write", probe)
    secrets = attempts.run_on(api_nodes, "the API server does not serve", probe_api_server)
    attempts.run_on(api_nodes[:1], "a controller has no leader", probe_leaders)
    attempts.run_on(lab.agents, "the agent does not report", probe_agent)
    attempts.run_on(lab.spares, "it is no member", require_no_etcd)
    if lab.spec.shape == "kubespray":
        attempts.run_on(lab.nodes, "the etcd for events takes no write", probe_events_member)
        attempts.run_on(lab.nodes, "etcdctl does not work with /etc/etcd.env", probe_etcdctl)
    kubeadm = {}
    if lab.spec.control_plane == "static-pods":
        kubeadm = attempts.run_on(lab.nodes[:1], "kubeadm's record cannot be read", read_kubeadm_state)
        attempts.run_on(lab.nodes[-1:], "kubeadm does not accept the cluster", probe_kubeadm)
    return Observation(
        reading=read_lab(replace(lab, kubeconfig=None)),
        machines=attempts.run_on((*lab.nodes, *lab.outside), "the machine cannot be read", read_machine),
        servers=servers,
        authority=Path(lab.etcd.ca).read_text(),
        inventory_members=list_member_names(lab),
        secrets=secrets,
        kubeadm=next(iter(kubeadm.values()), None),
        failures=tuple(attempts.failures),
    )


def write_probe(lab: Lab, url: str) -> Caller:
    """Write a key on a new connection. A learner and a member without a leader refuse it."""
    etcd = Caller(url, etcd_identity(lab), ANSWER_S)
    etcd.call("POST", "/v3/kv/put", {"key": encode_base64(b"/quorate-probe")})
    return etcd


def probe_member(lab: Lab, node: Node) -> Server:
    etcd = write_probe(lab, node.client_url)
    certificate = hashlib.sha256(etcd.connection.sock.getpeercert(binary_form=True) or b"").hexdigest()
    (quota,) = re.findall(r"^etcd_server_quota_backend_bytes (\S+)", etcd.call("GET", "/metrics"), re.MULTILINE)
    return Server(etcd.call("GET", "/version")["etcdserver"], int(float(quota)), certificate)


def probe_k3s_member(lab: Lab, node: Node) -> Server:
    """Ask by gRPC alone. No step replaces a certificate of K3s, so none is read."""
    etcd = connect_etcd(lab, node.client_url, ANSWER_S)
    etcd.call("POST", "/v3/kv/put", {"key": encode_base64(b"/quorate-probe")})
    status = etcd.call("POST", "/v3/maintenance/status", {})
    return Server(status["version"], int(status["dbSizeQuota"]), certificate="")


def probe_events_member(lab: Lab, node: Node) -> None:
    write_probe(lab, kubespray.get_events_url(node))


def probe_etcdctl(lab: Lab, node: Node) -> None:
    run_checked(lab, node, "sh", "-c", "set -a; . /etc/etcd.env; etcdctl --command-timeout=15s endpoint health")


def require_no_etcd(lab: Lab, node: Node) -> None:
    if run_checked(lab, node, "ss", "-Hltn", "sport = :2379").strip():
        raise LabError("an etcd still listens there")


def probe_api_server(lab: Lab, node: Node) -> dict[str, str]:
    """Require that it is ready and writes an Event, which may go to another etcd. Return its Secrets."""
    api = Caller(node.api_url, api_identity(lab), ANSWER_S)
    api.call("GET", "/readyz")
    event = {"metadata": {"generateName": "year-"}, "involvedObject": {"namespace": "default"}}
    api.call("POST", "/api/v1/namespaces/default/events", event)
    return read_secrets(api)


def probe_leaders(lab: Lab, node: Node) -> None:
    for name in ("kube-controller-manager", "kube-scheduler"):
        require_renewed_lease(lab, node, LEASES, name)


def probe_agent(lab: Lab, node: Node) -> None:
    require_renewed_lease(lab, lab.nodes[0], NODE_LEASES, node.name)


def require_renewed_lease(lab: Lab, api_node: Node, collection: str, name: str) -> None:
    lease = Caller(api_node.api_url, api_identity(lab), ANSWER_S).call("GET", collection + name)
    if datetime.now(UTC) - datetime.fromisoformat(lease["spec"]["renewTime"]) > LEASE_AGE:
        raise LabError(f"nobody renews the lease {name}")


def read_kubeadm_state(lab: Lab, node: Node) -> KubeadmState:
    api = Caller(node.api_url, api_identity(lab), ANSWER_S)
    record = api.call("GET", "/api/v1/namespaces/kube-system/configmaps/kubeadm-config")["data"]
    nodes = {each["metadata"]["name"]: each for each in api.call("GET", "/api/v1/nodes")["items"]}
    pods = api.call("GET", f"{KUBE_SYSTEM.rstrip('/')}?labelSelector=component%3Detcd")["items"]
    taints = {name: [taint["key"] for taint in each["spec"].get("taints", ())] for name, each in nodes.items()}
    etcd = yaml.safe_load(record["ClusterConfiguration"])["etcd"]["local"]
    arguments = {each["name"]: each["value"] for each in etcd.get("extraArgs", ())}
    return KubeadmState(
        image_tag=etcd.get("imageTag", "of its own choice"),
        quota_bytes=int(arguments.get("quota-backend-bytes", 0)),
        labelled=frozenset(name for name, each in nodes.items() if CONTROL_PLANE_ROLE in each["metadata"]["labels"]),
        tainted=frozenset(name for name, keys in taints.items() if CONTROL_PLANE_ROLE in keys),
        ready=frozenset(name for name, each in nodes.items() if is_node_ready(each)),
        etcd_urls=frozenset(each["metadata"]["annotations"].get(ETCD_URL_ANNOTATION, "") for each in pods),
    )


def probe_kubeadm(lab: Lab, node: Node) -> None:
    """Let kubeadm read its record and its node, as for an upgrade. With a version it asks nobody else."""
    run_checked(lab, node, "timeout", "60", "kubeadm", "upgrade", "diff", f"v{KUBERNETES}")


def read_machine(lab: Lab, node: Node) -> Machine:
    services = frozenset(run_checked(lab, node, "sh", "-c", SERVICES).splitlines())
    return Machine(services, read_certificates(lab, node))


def read_certificates(lab: Lab, node: Node) -> dict[str, Certificate]:
    """Read the first certificate of every file that ends in .crt or .pem."""
    files = {path: pem for folder in CERTIFICATE_DIRS for path, pem in read_files(lab, node, folder).items()}
    chains = {
        path: x509.load_pem_x509_certificates(pem)
        for path, pem in files.items()
        if path.endswith((".crt", ".pem")) and b"BEGIN CERTIFICATE" in pem
    }
    authorities = [each for chain in chains.values() for each in chain if each.subject == each.issuer]
    return {
        path: Certificate(
            ends=chain[0].not_valid_after_utc,
            trusted=any(is_signed_by(chain[0], each) for each in authorities),
            authorities=tuple(each.public_bytes(Encoding.PEM).decode() for each in chain if each in authorities),
        )
        for path, chain in chains.items()
    }


def read_files(lab: Lab, node: Node, folder: str) -> dict[str, bytes]:
    """Read all regular files below a directory, by path; none if it does not exist."""
    try:
        packed = b"".join(get_container(lab, node).get_archive(folder)[0])
    except NotFound:
        return {}
    with tarfile.open(fileobj=BytesIO(packed)) as archive:
        opened = {each.name: archive.extractfile(each) for each in archive if each.isfile() or each.islnk()}
        return {str(Path(folder).parent / name): file.read() for name, file in opened.items() if file}


def is_signed_by(certificate: x509.Certificate, authority: x509.Certificate) -> bool:
    with suppress(ValueError, TypeError, InvalidSignature):
        certificate.verify_directly_issued_by(authority)
        return True
    return False
