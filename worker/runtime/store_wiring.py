"""The part of the wiring that opens stores and checks signatures.

Commands that only read records or list backups use it alone, so they load nothing that works on a cluster.
"""

import os
from dataclasses import dataclass, field, replace
from functools import cached_property
from importlib import metadata

from activities.adapters.crypto.signatures import Ed25519SigningKey, SshSignatures, find_public_key, load_signing_key
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.stores.kinds import StoreAdapters
from activities.engine.store_group import StoreProbe
from activities.engine.store_wrappers import ANSWER_S
from activities.links import LINKS_FILE, MeasuredLinks
from quorate.backup.signers import TrustedSigners
from quorate.common.errors import Denied
from quorate.inventory.stores import Store
from quorate.ports import SecretResolver, StoreCache
from worker.inventory_file import Settings
from worker.runtime.configured_stores import ConfiguredStores
from worker.runtime.namespace_ownership import SIGNING_KEY_FILE
from worker.state.store_cache import open_store_cache
lazy from activities.adapters.stores.azure_clients import AzureStores

CLI_CHAIN = "cli"  # audit chain of commands


@dataclass(eq=False)
class StoreWiring:
    """The secrets, keys and stores of one process; `chain` names its audit chains."""

    settings: Settings
    chain: str
    store_probes: dict[str, tuple[Store, StoreProbe]] = field(default_factory=dict, kw_only=True)  # by place

    @cached_property
    def secrets(self) -> SecretResolver:
        return LocalSecrets(os.environ)

    @cached_property
    def links(self) -> MeasuredLinks:
        return MeasuredLinks(self.settings.state / LINKS_FILE)

    @cached_property
    def signatures(self) -> SshSignatures:
        return SshSignatures()

    @cached_property
    def signing_key(self) -> Ed25519SigningKey:
        """The signing key, which the first daemon creates."""
        return load_signing_key(self.settings.state / SIGNING_KEY_FILE)

    def read_own_key(self) -> str:
        """Return the public key of this machine; "" if there is none. Reading a store creates no key."""
        return find_public_key(self.settings.state / SIGNING_KEY_FILE, lambda: self.signing_key)

    def find_signers(self, cluster: str) -> TrustedSigners:
        """Return the keys that count for a cluster's marks and tools."""
        entry = self.settings.inventory.clusters.get(cluster)
        return TrustedSigners(verifier=self.signatures, trust=entry.trust if entry else (), own=self.read_own_key())

    @cached_property
    def stores(self) -> ConfiguredStores:
        adapters = StoreAdapters(secrets=self.secrets, load_azure=load_azure_stores, state=self.settings.state)
        return ConfiguredStores(
            open_adapter=adapters.open_store,
            cache=self.store_cache,
            state=self.settings.state,
            get_inventory=lambda: self.settings.inventory,
            load_key=lambda: self.signing_key,
            answer_s=ANSWER_S if self.chain == CLI_CHAIN else None,
            links=self.links,
            probes=self.store_probes,
        )

    @cached_property
    def joined_stores(self) -> ConfiguredStores:
        """The stores for all who look for data: the first store of a cluster stands for all that answer."""
        return replace(self.stores, joins_copies=True)

    @property
    def named_stores(self) -> ConfiguredStores:
        """The stores for a command that can use only one of them, such as that of `--store`."""
        return replace(self.stores, is_only_store=True)

    @cached_property
    def store_cache(self) -> StoreCache:
        return open_store_cache(self.settings)


# Load the adapter of Azure Blob Storage, whose libraries come with the extra `azure`.

AZURE_EXTRA = "azure"
AZURE_PACKAGES = {"azure-identity": "1.27", "azure-storage-blob": "12.31"}  # lowest versions, as in pyproject.toml


def load_azure_stores(secrets: SecretResolver) -> AzureStores:
    require_azure_extra()
    return AzureStores(secrets)


def require_azure_extra() -> None:
    """Raise Denied unless the libraries are installed. It loads none of them."""
    try:
        for name in AZURE_PACKAGES:
            metadata.distribution(name)
    except metadata.PackageNotFoundError:
        from worker.runtime.temporal_server import advise_install

        first, *others = (f"{name}>={version}" for name, version in AZURE_PACKAGES.items())
        raise Denied(
            f"a store in Azure needs the extra `azure` of Quorate: install {' and '.join(AZURE_PACKAGES)}",
            next=advise_install(first, comment="or install Quorate again, as '.[server,azure]'").with_arguments(
                *others
            ),
        ) from None
