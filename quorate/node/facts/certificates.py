"""The fields of a certificate that decide whether etcd's members can talk: validity period and names."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_address

from quorate.common.quantities import DAY_S

YEAR_S = 365 * DAY_S
EXPIRY_NOTICE_DAYS = 30.0
CLOCK_ALLOWANCE_S = 300.0  # a new certificate is valid for a node whose clock is behind by less
KUBEADM_AUTHORITIES = frozenset({"CN=kubernetes", "CN=etcd-ca"})


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate. Times are seconds since 1970; `names` are its DNS names and addresses.

    `public_key` is the sha256 of its public key, by which a key file or an authority is recognised.
    """

    subject: str
    not_before: float
    not_after: float
    names: tuple[str, ...] = ()
    authority: bool = False
    serial: str = ""  # hexadecimal, as openssl prints it
    public_key: str = ""
    issuer: str = ""  # the subject of its authority

    @property
    def validity(self) -> Validity:
        return Validity(self.not_before, self.not_after)

    def expired(self, now: float) -> bool:
        return now > self.not_after

    def early(self, now: float) -> bool:
        return now < self.not_before

    def days_left(self, now: float) -> float:
        return (self.not_after - now) / DAY_S

    def covers(self, host: str) -> bool:
        """Whether the certificate is valid for a host.

        Names match as in Go's crypto/x509: `*` stands for one whole first label.
        """
        wanted = host.strip("[]").lower()
        if address := normalize_address(wanted):
            return address in {normalize_address(name) for name in self.names}
        return any(matches_dns_name(name.lower(), wanted) for name in self.names)


def normalize_address(text: str) -> str:
    """Normalize an address, `::ffff:10.0.0.1` included; return "" for a name."""
    try:
        address = ip_address(text.strip("[]").partition("%")[0])
    except ValueError:
        return ""
    mapped = getattr(address, "ipv4_mapped", None)
    return str(mapped or address)


def matches_dns_name(pattern: str, name: str) -> bool:
    first, _, rest = name.partition(".")
    return pattern == name or (bool(first and rest) and pattern == f"*.{rest}")


@dataclass(frozen=True, slots=True)
class Validity:
    """The time between which a certificate is valid, in seconds since 1970."""

    begins: float
    ends: float


def choose_validity(
    old: Validity, authority: Validity, now: float, *, successor: Validity | None = None, kubeadm: bool = False
) -> Validity:
    """Let a new certificate last as long as the old one was meant to, and never longer than the authority that signs.

    `authority` has signed the old one. It signs the new one too, unless it has a `successor`.
    """
    begins = max(now - CLOCK_ALLOWANCE_S, authority.begins)
    lasts_s = choose_lifetime_s(old, authority, now, kubeadm=kubeadm)
    return Validity(begins, min(begins + lasts_s, (successor or authority).ends))


def is_from_kubeadm(certificate: Certificate, *, static_etcd: bool, static_api: bool) -> bool:
    """Tell whether kubeadm may have made a certificate, from whether etcd and the API servers are static pods.

    An etcd in units often has an authority of another tool, so there the authority's name decides.
    """
    return static_etcd or (static_api and certificate.issuer in KUBEADM_AUTHORITIES)


def choose_lifetime_s(old: Validity, authority: Validity, now: float, *, kubeadm: bool) -> float:
    """Return the duration for which a certificate was meant. Two kinds do not show it.

    kubeadm lets its certificates begin with their authority: they count as issued for a year, or for what is left of
    them. One that ends with its authority may have been cut short: it counts as issued for a year or, if it is longer
    than that, for as long as the authority.
    """
    lasts_s = old.ends - old.begins
    if kubeadm and old.begins == authority.begins:
        return min(lasts_s, max(YEAR_S, old.ends - now + CLOCK_ALLOWANCE_S))
    if old.ends == authority.ends:
        return max(lasts_s, YEAR_S if lasts_s <= YEAR_S + DAY_S else authority.ends - authority.begins)
    return lasts_s


def choose_successor_validity(authority: Validity, now: float) -> Validity:
    """Let a new authority last as long as the old one, and at least a year."""
    return Validity(now - CLOCK_ALLOWANCE_S, now + max(authority.ends - authority.begins, YEAR_S))


def list_issuers(leaf: Certificate, known: Iterable[Certificate]) -> Iterator[Certificate]:
    """Follow the chain of a certificate upwards, by names. Of authorities with one name the last to end counts."""
    left = {each.subject: each for each in sorted(known, key=lambda each: each.not_after) if each.authority}
    name = leaf.issuer
    while issuer := left.pop(name, None):
        yield issuer
        name = issuer.issuer


def list_in_use(files: Mapping[str, tuple[Certificate, ...]]) -> Iterator[tuple[str, Certificate]]:
    """Yield the certificates of these files on which a connection depends.

    Of a pair that is its own certificate, and an authority of its chain that ends earlier. Of a bundle it is the
    authority that ends first among those that have signed a pair; if none has, the one that ends last.
    """
    known = [each for found in files.values() for each in found]
    signing = {issuer for each in known if not each.authority for issuer in list_issuers(each, known)}
    for path, found in sorted(files.items()):
        first = min((each for each in found if each in signing), key=lambda each: each.not_after, default=None)
        if found and not found[0].authority:
            yield path, found[0]
            if first and first.not_after < found[0].not_after:
                yield path, first
        elif found:
            yield path, first or max((each for each in found if each.authority), key=lambda each: each.not_after)
