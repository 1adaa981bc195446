"""Certificate authorities and what they sign; nothing here outlives the lab."""

from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

LIFE = timedelta(days=365)
SKEW = timedelta(minutes=5)

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
Validity = tuple[datetime, datetime]


@dataclass(frozen=True, slots=True)
class Pair:
    """A certificate and its key, both PEM."""

    cert: bytes
    key: bytes

    def write(self, folder: Path, name: str) -> Pair:
        """`<name>.crt` and `<name>.key`, the key for its owner only."""
        folder.mkdir(parents=True, exist_ok=True)
        (folder / f"{name}.crt").write_bytes(self.cert)
        write_secret(folder / f"{name}.key", self.key)
        return self


@dataclass(frozen=True, slots=True)
class Authority:
    """One CA, with its key in memory."""

    name: x509.Name
    key: PrivateKey
    pair: Pair
    validity: Validity | None = None  # of all that it signs; without one, a year from the moment of signing

    def sign(
        self, common_name: str, organization: str = "", hosts: tuple[str, ...] = (), until: datetime | None = None
    ) -> Pair:
        """For both sides of TLS: etcd dials itself with its server certificate."""
        key = generate_rsa_key() if isinstance(self.key, rsa.RSAPrivateKey) else generate_ec_key()
        validity = self.validity if self.validity and not until else compute_year(until)
        usages = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        builder = (
            begin_certificate(build_subject(common_name, organization), self.name, key, validity)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(key_usage(ca=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()), critical=False)
        )
        if hosts:
            builder = builder.add_extension(
                x509.SubjectAlternativeName([build_alternative_name(host) for host in hosts]), critical=False
            )
        return Pair(builder.sign(self.key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM), encode_key(key))


def create_authority(common_name: str) -> Authority:
    """A new CA that signs itself."""
    return sign_authority(build_subject(common_name, "Quorate lab"), generate_ec_key(), compute_year())


def create_installer_authority(common_name: str, *, life: timedelta, pair_life: timedelta) -> Authority:
    """Create an RSA authority whose pairs begin in the same second as itself, as when one script makes all."""
    begins = datetime.now(UTC) - SKEW
    authority = sign_authority(build_subject(common_name, ""), generate_rsa_key(), (begins, begins + life))
    return replace(authority, validity=(begins, begins + pair_life))


def load_authority(pair: Pair) -> Authority:
    """Load an authority from its files. What it signs is valid as long as itself."""
    cert, key = x509.load_pem_x509_certificate(pair.cert), serialization.load_pem_private_key(pair.key, None)
    assert isinstance(key, PrivateKey)
    return Authority(cert.subject, key, pair, (cert.not_valid_before_utc, cert.not_valid_after_utc))


def sign_authority(name: x509.Name, key: PrivateKey, validity: Validity) -> Authority:
    cert = (
        begin_certificate(name, name, key, validity)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(key_usage(ca=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return Authority(name, key, Pair(cert.public_bytes(serialization.Encoding.PEM), encode_key(key)))


def generate_ec_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def generate_rsa_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(public_exponent=65537, key_size=2048)


def compute_year(until: datetime | None = None) -> Validity:
    """Return the year from now on, or the year before `until`."""
    ends = until or datetime.now(UTC) + LIFE
    return ends - LIFE - SKEW, ends


def begin_certificate(
    owner: x509.Name, issuer: x509.Name, key: PrivateKey, validity: Validity
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(owner)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(validity[0])
        .not_valid_after(validity[1])
    )


def build_subject(common_name: str, organization: str) -> x509.Name:
    """Kubernetes reads the user from the common name and the group from the organization."""
    names = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization)] if organization else []
    return x509.Name([*names, x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def build_alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def key_usage(*, ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=ca,
        crl_sign=ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def signing_pair() -> Pair:
    """RSA for service-account tokens; `cert` is the bare public key."""
    key = generate_rsa_key()
    public = key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return Pair(public, encode_key(key))


def encode_key(key: PrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    )


def write_secret(path: Path, secret: bytes) -> None:
    """Never readable by others, not even for a moment."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch(mode=0o600)
    path.write_bytes(secret)
