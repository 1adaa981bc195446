"""Open the bundle of a lost cluster, for the plan and for the steps alike."""

from dataclasses import dataclass

from activities.cluster.bundle_reader import open_bundle
from quorate.backup.catalogue import ManifestBundle
from quorate.converge import Clock
from quorate.engine.approved_plan import BundleRef, SnapshotRef
from quorate.engine.site_move import SiteMove
from quorate.errors import Denied
from quorate.ports import CertificateIssuer, Certificates, Cipher, ObjectStore, SecretResolver
from quorate.site.bundle_contents import BundleContents
from quorate.site.certificates import Authorities, list_authority_texts


@dataclass(frozen=True, slots=True)
class BundleOpener:
    """Decrypts a bundle in memory, and finds the keys that sign for the new machines."""

    cipher: Cipher
    secrets: SecretResolver
    certificates: Certificates
    issuer: CertificateIssuer
    clock: Clock

    def read_contents(
        self, store: ObjectStore, bundle: ManifestBundle | BundleRef, snapshot: SnapshotRef
    ) -> BundleContents:
        return open_bundle(store, self.cipher, bundle, snapshot)

    def collect_authorities(self, contents: BundleContents, move: SiteMove) -> Authorities:
        texts = list_authority_texts(contents, map(self.secrets.resolve, move.authority))
        return Authorities(texts, self.certificates, self.issuer, self.clock.time())

    def find_unreadable(self, references: tuple[str, ...]) -> dict[str, str]:
        """Map each reference that cannot be resolved to the reason."""
        reasons = {}
        for reference in references:
            try:
                self.secrets.resolve(reference)
            except Denied as error:
                reasons[reference] = str(error)
        return reasons
