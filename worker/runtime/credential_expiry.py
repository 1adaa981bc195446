"""Read when Quorate's own credentials expire: certificates for etcd, for Kubernetes and for SSH."""

from contextlib import suppress
from dataclasses import dataclass

from cryptography.hazmat.primitives.serialization import SSHCertificate, load_ssh_public_identity

from activities.adapters.local.kubeconfig_files import read_kubeconfig
from quorate.errors import QuorateError
from quorate.inventory.models import Cluster
from quorate.kubernetes.kubeconfig import read_token_expiry
from quorate.node.facts.certificates import Certificate, list_in_use
from quorate.node.tls.authority_files import PEM_BLOCK
from quorate.ports import Certificates, SecretResolver
from quorate.remote.command import list_ssh_certificates

FOR_EVER = 2**64 - 1


@dataclass(frozen=True, slots=True)
class CredentialExpiry:
    """Reads the credentials that the inventory names for a cluster."""

    secrets: SecretResolver
    certificates: Certificates

    def read_expiries(self, cluster: Cluster) -> dict[str, float]:
        """Return the expiry times by purpose. Leave out unreadable credentials and those that never expire."""
        expiries: dict[str, float | None] = {}
        if tls := cluster.etcd.tls:
            files = {"etcd-client": self._list_certificates(tls.cert), "etcd-ca": self._list_certificates(tls.ca)}
            expiries |= {kind: each.not_after for kind, each in list_in_use(files)}
        if cluster.kubernetes:
            expiries["kubeconfig"] = self._read_kubeconfig_expiry(cluster.kubernetes.kubeconfig)
        ssh_expiries = (read_ssh_expiry(self._read_secret(each)) for each in list_ssh_certificates(cluster))
        expiries["ssh"] = min((expiry for expiry in ssh_expiries if expiry is not None), default=None)
        return {kind: expiry for kind, expiry in expiries.items() if expiry is not None}

    def _read_kubeconfig_expiry(self, reference: str) -> float | None:
        try:
            kubeconfig = read_kubeconfig(self.secrets, reference)
        except QuorateError:
            return None
        return (
            self._read_pem_expiry(kubeconfig.certificate.data)
            if kubeconfig.certificate
            else read_token_expiry(kubeconfig.token.data)
        )

    def _read_secret(self, reference: str) -> bytes:
        try:
            return self.secrets.resolve(reference) if reference else b""
        except QuorateError:
            return b""

    def _list_certificates(self, reference: str) -> tuple[Certificate, ...]:
        pems = PEM_BLOCK.findall(self._read_secret(reference).decode(errors="replace"))
        return tuple(filter(None, map(self.certificates.read, pems)))

    def _read_pem_expiry(self, data: bytes) -> float | None:
        certificate = self.certificates.read(data.decode(errors="replace"))
        return certificate.not_after if certificate else None


def read_ssh_expiry(data: bytes) -> float | None:
    identity = None
    with suppress(ValueError):
        identity = load_ssh_public_identity(data.strip())
    return (
        float(identity.valid_before)
        if isinstance(identity, SSHCertificate) and identity.valid_before < FOR_EVER
        else None
    )
