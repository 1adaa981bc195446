"""Issue the certificates of an old machine again for a new one, under the same authorities and for the same keys.

With the same keys, nobody has to find out which key belongs to which certificate, and the files of two attempts fit
together. Such a key is no more exposed than the authority's key, which was on the same lost disks.
"""

import base64
import re
from collections.abc import Iterable
from dataclasses import dataclass, field

from quorate.backup.bundle import is_ca_key
from quorate.common.quantities import DAY_S
from quorate.engine.approved_plan import SiteMachine, SiteMove
from quorate.node.facts.certificates import Certificate
from quorate.ports import CertificateIssuer, Certificates
from quorate.restore.site.bundle_contents import BundleContents

PEM_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")
EMBEDDED_CERTIFICATE = re.compile(r"""(client-certificate-data["']?:\s*["']?)((?:[A-Za-z0-9+/]{4})+[\w+/=]*)""")
NODE_USER_PREFIX = "system:node:"
RENEWAL_S = DAY_S  # a certificate that ends sooner would stop the new cluster


@dataclass
class Authorities:
    """The authorities of the lost cluster. `texts` has the files that may hold their certificates and keys."""

    texts: tuple[bytes, ...] = field(repr=False)
    reader: Certificates
    issuer: CertificateIssuer
    now: float
    signers: dict[str, tuple[str, bytes] | None] = field(default_factory=dict, repr=False)  # by public key

    def issue_like(self, pem: str, names: tuple[str, ...], common_name: str = "", public_key: bytes = b"") -> str:
        """Issue a certificate like `pem`; "" if its authority or the key of that authority is not there."""
        signer = self._find_signer(pem)
        if signer is None:
            return ""
        return self.issuer.issue_like(
            pem, *signer, names=names, common_name=common_name, public_key=public_key, now=self.now
        )

    def _find_signer(self, pem: str) -> tuple[str, bytes] | None:
        certificates = dict.fromkeys(each for text in self.texts for each in find_certificates(text))
        public_key = self.reader.find_issuer(pem, certificates)
        if public_key and public_key not in self.signers:
            own = "\n".join(
                each for each in certificates if (got := self.reader.read(each)) and got.public_key == public_key
            )
            keys = (text for text in self.texts if self.reader.signs(text, (own.encode(),)))
            self.signers[public_key] = next(((own, key) for key in keys), None)
        return self.signers.get(public_key)


def list_authority_texts(bundle: BundleContents, given: Iterable[bytes]) -> tuple[bytes, ...]:
    """List the files in PEM of all old machines. Likely keys come first, because reading an RSA key is slow."""
    files = (each for node in bundle.nodes.values() for each in node.files.values())
    ordered = sorted(files, key=lambda each: not is_ca_key(each.path, frozenset()))
    return tuple(dict.fromkeys((*given, *(each.data for each in ordered if each.data and b"-----" in each.data))))


def find_certificates(text: bytes) -> list[str]:
    return PEM_CERTIFICATE.findall(text.decode(errors="replace"))


@dataclass
class CertificateRewrite:
    """The changes in the certificates of one new machine. `unsigned` collects the issuers whose key is missing."""

    move: SiteMove
    own: SiteMachine
    authorities: Authorities
    unsigned: set[str] = field(default_factory=set)

    def rewrite_text(self, text: str) -> str:
        """Replace the certificates in a file of PEM, or in a kubeconfig."""
        text = EMBEDDED_CERTIFICATE.sub(lambda found: found[1] + self._rewrite_base64(found[2]), text)
        return PEM_CERTIFICATE.sub(lambda found: self._rewrite_certificate(found[0]), text)

    def _rewrite_base64(self, encoded: str) -> str:
        try:
            old = base64.b64decode(encoded).decode()
        except ValueError:
            return encoded
        new = self.rewrite_text(old)
        return encoded if new == old else base64.b64encode(new.encode()).decode()

    def _rewrite_certificate(self, pem: str) -> str:
        old = self.authorities.reader.read(pem)
        if old is None or old.authority:
            return pem
        names, user = choose_names(old, self.move, self.own), NODE_USER_PREFIX + self.own.node_name
        is_other_node = f"CN={NODE_USER_PREFIX}" in old.subject and f"CN={user}" not in old.subject.split(",")
        hosts = (host for new in list_successors(old, self.move, self.own) for host in new.hosts)
        must_change = is_other_node or not all(map(old.covers, (*hosts, *list_new_endpoint(old, self.move))))
        if not must_change and not old.expired(self.authorities.now + RENEWAL_S):
            return pem
        new = self.authorities.issue_like(pem, names, user if is_other_node else "")
        if not new and must_change:
            self.unsigned.add(old.issuer)
        return new.rstrip("\n") or pem


def list_successors(certificate: Certificate, move: SiteMove, own: SiteMachine) -> tuple[SiteMachine, ...]:
    """List the new machines that a certificate has to name. One that all old members share names all new ones."""
    named = [old for old in move.old if any(map(certificate.covers, old.names))]
    if len(named) == len(move.old) > 1:
        return move.new
    return tuple(move.find_successor(old, own) for old in named)


def list_new_endpoint(certificate: Certificate, move: SiteMove) -> tuple[str, ...]:
    return move.endpoint[1:] if any(map(certificate.covers, move.endpoint[:1])) else ()


def choose_names(certificate: Certificate, move: SiteMove, own: SiteMachine) -> tuple[str, ...]:
    """Replace the names and addresses of old machines, and an endpoint that changes. All others stay."""
    former = (*move.list_former_names(), *move.endpoint[:1])
    added = [name for new in list_successors(certificate, move, own) for name in new.names if name.isascii()]
    added += list_new_endpoint(certificate, move)
    return tuple(dict.fromkeys((*(name for name in certificate.names if name not in former), *added)))
