"""Sign manifests with Quorate's own key, and check signatures against the trusted keys."""

from collections.abc import Iterable, Mapping

from quorate.backup.catalogue import Manifest
from quorate.backup.signers import TrustedSigners
from quorate.ports import KeySigner, SignatureVerifier

MANIFEST_NAMESPACE = "quorate-manifest"


def sign_manifest(manifest: Manifest, signing: KeySigner) -> Manifest:
    """Sign a manifest; the same manifest and key always give the same bytes."""
    return manifest.model_copy(update={"signature": signing.sign(MANIFEST_NAMESPACE, encode_signed_part(manifest))})


def encode_signed_part(manifest: Manifest) -> bytes:
    return manifest.model_copy(update={"signature": ""}).encode()


def find_untrusted_backups(manifests: Iterable[Manifest], signers: TrustedSigners) -> Mapping[str, str]:
    """Return by id why a backup is not signed by a trusted key."""
    keys, signatures = signers.backup_keys, signers.verifier
    return {each.id: why for each in manifests if (why := find_signature_problem(each, keys, signatures))}


def find_signature_problem(manifest: Manifest, trusted: tuple[str, ...], signatures: SignatureVerifier) -> str:
    signers = TrustedSigners(signatures, trusted)
    return signers.find_problem("its manifest", manifest.signature, MANIFEST_NAMESPACE, encode_signed_part(manifest))
