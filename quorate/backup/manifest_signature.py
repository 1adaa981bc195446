"""Sign manifests with Quorate's own key, and check signatures against `trust` in the inventory."""

from collections.abc import Iterable, Mapping

from quorate.backup.catalogue import Manifest
from quorate.backup.signers import TrustedSigners
from quorate.ports import KeySigner, SignatureVerifier

MANIFEST_NAMESPACE = "quorate-manifest"


def sign_manifest(manifest: Manifest, signing: KeySigner) -> Manifest:
    """Sign a manifest; the same manifest and key always give the same bytes."""
    return manifest.model_copy(update={"signature": signing.sign(MANIFEST_NAMESPACE, manifest.encode())})


def find_untrusted_backups(
    manifests: Iterable[Manifest], trusted: tuple[str, ...], signatures: SignatureVerifier
) -> Mapping[str, str]:
    """By id, why no trusted key has signed a manifest; empty if the inventory has no `trust`."""
    return {
        each.id: why for each in manifests if trusted and (why := find_signature_problem(each, trusted, signatures))
    }


def find_signature_problem(manifest: Manifest, trusted: tuple[str, ...], signatures: SignatureVerifier) -> str:
    return find_manifest_problem(manifest, TrustedSigners(signatures, trusted))


def find_manifest_problem(manifest: Manifest, signers: TrustedSigners) -> str:
    message = manifest.model_copy(update={"signature": ""}).encode()
    return signers.find_problem("its manifest", manifest.signature, MANIFEST_NAMESPACE, message)
