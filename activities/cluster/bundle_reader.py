"""Read a bundle from the store, to verify or to extract it."""

from collections.abc import Iterator

from activities.streams.codecs import decompress_zstd, decrypt_stream
from activities.streams.pipeline import StreamChecksum, drain_stream, verify_sha256
from activities.streams.snapshot_reader import DamageCheck
from quorate.backup.catalogue import Manifest, ManifestBundle
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Corrupt, Denied, Missing, Refusal
from quorate.common.input_files import limit_chunks
from quorate.engine.approved_plan import BundleRef, SnapshotRef
from quorate.ports import Cipher, ObjectStore
from quorate.restore.site.bundle_contents import BundleContents, parse_bundle
from quorate.restore.site.server_files import find_newest_token

BUNDLE_BYTES_MAX = 512 << 20  # its readers hold all of it, and its hash is known only at the end


def hash_bundle(
    store: ObjectStore, cipher: Cipher, key: str, recipients: tuple[str, ...], identities: tuple[str, ...]
) -> tuple[str, str]:
    """Return the sha256 of the object, and of the tar in it; "" if none of our identities can decrypt it."""
    packed, sent = StreamChecksum(), StreamChecksum()
    chunks = packed.of(store.get(key))
    if recipients and not identities:
        drain_stream(chunks)
        return packed.sha256, ""
    drain_stream(sent.of(decompress_zstd(decrypt_stream(cipher, chunks, recipients, identities, key), key)))
    return packed.sha256, sent.sha256


def bundle_defect(store: ObjectStore, cipher: Cipher, manifest: Manifest, identities: tuple[str, ...]) -> str:
    """Return how the bundle differs from the stored one, or an empty text. The snapshot may be sound all the same.

    A difference counts only after a second reading, because the network may have caused the first one. A bundle
    that cannot be read now is not known to be damaged, so that error is raised.
    """
    if manifest.bundle is None:
        return ""
    return compare_bundle(store, cipher, manifest, identities) and compare_bundle(store, cipher, manifest, identities)


def compare_bundle(store: ObjectStore, cipher: Cipher, manifest: Manifest, identities: tuple[str, ...]) -> str:
    wanted = get_bundle(manifest)
    try:
        packed, sent = hash_bundle(store, cipher, wanted.key, manifest.recipients, identities)
    except (Corrupt, Missing) as error:
        return str(error)
    except Denied:  # a damaged header looks like a wrong key
        packed, sent = hash_bundle(store, cipher, wanted.key, manifest.recipients, ())
        if packed == wanted.stored_sha256:
            raise
    if packed != wanted.stored_sha256 or sent not in {wanted.sha256, ""}:
        return f"{wanted.key} has sha256 {packed[:12]}…, but its manifest says {wanted.stored_sha256[:12]}…"
    return ""


def read_bundle(
    store: ObjectStore, cipher: Cipher, manifest: Manifest, identities: tuple[str, ...]
) -> Iterator[bytes]:
    """Yield the tar. Corrupt is raised before its last bytes if it is not the one that was stored."""
    return read_verified_bundle(store, cipher, get_bundle(manifest), manifest.recipients, identities)


def read_verified_bundle(
    store: ObjectStore,
    cipher: Cipher,
    wanted: ManifestBundle | BundleRef,
    recipients: tuple[str, ...],
    identities: tuple[str, ...],
) -> Iterator[bytes]:
    stored = verify_sha256(store.get(wanted.key), wanted.stored_sha256, wanted.key)
    clear = decrypt_stream(cipher, stored, recipients, identities, wanted.key)
    tar = limit_chunks(decompress_zstd(clear, wanted.key), BUNDLE_BYTES_MAX, wanted.key, Corrupt)
    check = DamageCheck(store, cipher, wanted.key, recipients, identities)
    return check.watch_chunks(verify_sha256(tar, wanted.sha256, wanted.key))


def get_bundle(manifest: Manifest) -> ManifestBundle:
    if manifest.bundle is None:
        raise BadInput(f"{manifest.id} has no bundle", next=advise("snapshots show", manifest.id))
    return manifest.bundle


def open_bundle(
    store: ObjectStore, cipher: Cipher, bundle: ManifestBundle | BundleRef, snapshot: SnapshotRef
) -> BundleContents:
    # The snapshot of a moment may be encrypted although its backup is not.
    recipients = snapshot.recipients if bundle.key.endswith(".age") else ()
    chunks = read_verified_bundle(store, cipher, bundle, recipients, snapshot.identities)
    return parse_bundle(b"".join(chunks), bundle.key)


def read_bundled_token(store: ObjectStore, cipher: Cipher, bundle: BundleRef, snapshot: SnapshotRef) -> str:
    file = find_newest_token(open_bundle(store, cipher, bundle, snapshot))
    if not (file and file.data):
        raise Refusal(f"{bundle.key} has no token: omit --with-old-token; nothing was changed")
    return file.data.decode(errors="replace").strip()
