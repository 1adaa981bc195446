"""The settings of a new store in Azure, from the flags of `quorate init` and the variables of the program `az`."""

from collections.abc import Mapping

from quorate.errors import BadInput
from quorate.text.times import format_utc_minute
from worker.runtime.credential_expiry import read_sas_end
from worker.service.setup.dialog import advise_repeat
from worker.service.setup.files import expand_path

SECRET_VARIABLES = {"sas": "AZURE_STORAGE_SAS_TOKEN", "account_key": "AZURE_STORAGE_KEY"}  # the first that is set


def read_azure_secret(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the one secret of the environment by its field. The machine's identity is never a fallback."""
    for name, variable in SECRET_VARIABLES.items():
        if secret := environment.get(variable):
            return {name: secret}
    raise BadInput(
        f"a store in Azure needs a credential: set {' or '.join(SECRET_VARIABLES.values())}, or ask for the "
        "identity of this machine; nothing was done",
        next=advise_repeat("--azure-identity", "system", comment="only on a machine in Azure"),
    )


def build_azure_values(environment: Mapping[str, str], *, endpoint: str, identity: str) -> dict[str, str]:
    """Build the fields of `azure` that the address does not give."""
    ca = environment.get("REQUESTS_CA_BUNDLE", "")
    endpoint = endpoint or environment.get("AZURE_STORAGE_SERVICE_ENDPOINT", "")
    values = {"endpoint": endpoint, "ca": endpoint and ca and str(expand_path(ca)), "managed_identity": identity}
    if not identity:
        name = "sas" if environment.get(SECRET_VARIABLES["sas"]) else "account_key"
        values[name] = f"env:{SECRET_VARIABLES[name]}"
    return {name: value for name, value in values.items() if value}


def describe_sas_end(sas: str) -> str:
    """Say when the SAS ends; "" if it names no end."""
    if (end := read_sas_end(sas)) is None:
        return ""
    return f"The SAS ends at {format_utc_minute(end)}. Write a new one into its file before that, or backups fail."
