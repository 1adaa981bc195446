"""The services of the rehearsal in a store. It needs no inventory, because `quorate init` has none yet."""

from activities.adapters.crypto.age import PyrageCipher
from activities.adapters.crypto.signature_check import SshSignatures
from activities.adapters.crypto.signing_key import generate_signing_key
from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.local.release_files import LocalReleases
from activities.attempt import report_progress
from activities.backup.store_rehearsal import NoJournal
from activities.engine.services import Services, build_services
from quorate.backup.signers import TrustedSigners
from quorate.ports import ObjectStores
from worker.runtime.wiring import build_etcds, build_ssh_hosts


def build_rehearsal_services(stores: ObjectStores) -> Services:
    """Build services without any secret. Their signing key is new, so a sample can never pass for a backup."""
    secrets, key, signatures = LocalSecrets({}), generate_signing_key(), SshSignatures()
    hosts = build_ssh_hosts(secrets, lambda _command: False)
    return build_services(
        hosts=hosts,
        etcds=build_etcds(hosts),
        stores=stores,
        journals=lambda _operation: NoJournal(),
        cipher=PyrageCipher(secrets),
        signatures=signatures,
        certificates=X509Reader(),
        releases=LocalReleases(),
        tick=report_progress,
        load_key=lambda: key,
        find_signers=lambda _cluster: TrustedSigners(signatures, (), key.public_key),
    )
