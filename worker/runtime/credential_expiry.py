"""Read when Quorate's own credentials expire: certificates for etcd, for Kubernetes and for SSH, and a SAS."""

from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from urllib.parse import parse_qs

from cryptography.hazmat.primitives.serialization import SSHCertificate, load_ssh_public_identity

from activities.adapters.local.credential_files import read_kubeconfig
from quorate.common.errors import QuorateError
from quorate.inventory.models import Cluster, Inventory
from quorate.kubernetes.kubeconfig import read_token_expiry
from quorate.node.facts.certificates import Certificate, list_in_use
from quorate.node.tls.leaf_renewal import PEM_BLOCK
from quorate.ports import Certificates, SecretResolver
from quorate.remote.command import list_ssh_certificates

FOR_EVER = 2**64 - 1  # the `valid_before` of an SSH certificate that never expires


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

    def read_with_stores(self, inventory: Inventory, cluster: Cluster) -> dict[str, float]:
        """Return the same, and as `sas` the first end of a SAS for the cluster's stores."""
        tokens = (self._read_secret(inventory.stores[each].dated_token or "") for each in cluster.backup.stores)
        ends = [end.timestamp() for each in tokens if (end := read_sas_end(each.decode(errors="replace")))]
        return self.read_expiries(cluster) | ({"sas": min(ends)} if ends else {})

    def _read_kubeconfig_expiry(self, reference: str) -> float | None:
        try:
            kubeconfig = read_kubeconfig(self.secrets, reference)
        except QuorateError:
            return None
        if not kubeconfig.certificate:
            return read_token_expiry(kubeconfig.token.data)
        parts = {"client": kubeconfig.certificate, "authority": kubeconfig.authority}
        files = {name: self._parse_certificates(each.data) for name, each in parts.items()}
        return min((each.not_after for _, each in list_in_use(files)), default=None)

    def _read_secret(self, reference: str) -> bytes:
        try:
            return self.secrets.resolve(reference) if reference else b""
        except QuorateError:
            return b""

    def _list_certificates(self, reference: str) -> tuple[Certificate, ...]:
        return self._parse_certificates(self._read_secret(reference))

    def _parse_certificates(self, data: bytes) -> tuple[Certificate, ...]:
        return tuple(filter(None, map(self.certificates.read, PEM_BLOCK.findall(data.decode(errors="replace")))))


def read_ssh_expiry(data: bytes) -> float | None:
    identity = None
    with suppress(ValueError):
        identity = load_ssh_public_identity(data.strip())
    return (
        float(identity.valid_before)
        if isinstance(identity, SSHCertificate) and identity.valid_before < FOR_EVER
        else None
    )


def read_sas_end(sas: str) -> datetime | None:
    """Return the end of a SAS; None if it names none, as with a stored access policy."""
    try:
        end = datetime.fromisoformat(parse_qs(sas.strip().removeprefix("?"))["se"][0])
    except KeyError, ValueError:
        return None
    return end if end.tzinfo else end.replace(tzinfo=UTC)
