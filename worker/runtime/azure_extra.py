"""Load the adapter of Azure Blob Storage, whose libraries come with the extra `azure`."""

from importlib import metadata
from typing import TYPE_CHECKING

from quorate.errors import Denied
from quorate.ports import SecretResolver

if TYPE_CHECKING:
    from activities.adapters.stores.azure_clients import AzureStores

AZURE_EXTRA = "azure"
AZURE_PACKAGES = {"azure-identity": "1.27", "azure-storage-blob": "12.31"}  # lowest versions, as in pyproject.toml


def load_azure_stores(secrets: SecretResolver) -> AzureStores:
    require_azure_extra()
    from activities.adapters.stores.azure_clients import AzureStores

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
