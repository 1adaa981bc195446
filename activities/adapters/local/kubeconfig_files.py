"""Read a kubeconfig together with the files that it names."""

from dataclasses import replace
from pathlib import Path

from activities.user_files import read_user_file
from quorate.errors import Denied
from quorate.kubernetes.kubeconfig import Kubeconfig, KubeconfigValue, parse_kubeconfig
from quorate.ports import SecretResolver
from quorate.text.pem import clean_pem_file


def read_kubeconfig(secrets: SecretResolver, reference: str) -> Kubeconfig:
    """Read the kubeconfig with the contents of its files. Denied if it has no server or no credential."""
    text, folder = secrets.resolve(reference), Path(reference.removeprefix("file:")).parent

    def content(part: KubeconfigValue) -> KubeconfigValue:
        return KubeconfigValue(data=read_user_file(folder / part.path)) if part.path else part

    try:
        found = parse_kubeconfig(text)
        return replace(
            found,
            authority=KubeconfigValue(data=clean_pem_file(content(found.authority).data)),
            certificate=content(found.certificate),
            key=content(found.key),
            token=content(found.token),
        )
    except (ValueError, OSError) as error:
        raise Denied(f"{reference} cannot be used as a kubeconfig: {error}") from error
