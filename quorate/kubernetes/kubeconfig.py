"""Read a kubeconfig like kubectl: only its current context counts."""

import base64
import binascii
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorate.common.errors import BadInput
from quorate.common.input_files import decode_file_text
from quorate.common.yaml_reader import YamlError, read_yaml

# Credentials that are not supported: the repair of a cluster must not depend on another service.
UNSUPPORTED_CREDENTIALS = {
    "exec": "gets its credentials from a program (`exec`)",
    "auth-provider": "gets its credentials from an `auth-provider`",
    "as": "impersonates another user (`as`)",
}


@dataclass(frozen=True, slots=True)
class KubeconfigValue:
    """A value in a kubeconfig, or the path of a file, relative to the kubeconfig's directory."""

    data: bytes = b""
    path: str = ""

    def __bool__(self) -> bool:
        return bool(self.data or self.path)


EMPTY_VALUE = KubeconfigValue()


@dataclass(frozen=True, slots=True)
class Kubeconfig:
    """One server and the credentials for it."""

    server: str
    authority: KubeconfigValue = EMPTY_VALUE  # if empty, the system's authorities are used
    verified: bool = True
    server_name: str = ""  # name in its certificate, if it differs from the URL's host
    proxy: str = ""
    certificate: KubeconfigValue = EMPTY_VALUE
    key: KubeconfigValue = EMPTY_VALUE
    token: KubeconfigValue = EMPTY_VALUE
    password: tuple[str, str] | None = None


def parse_kubeconfig(text: bytes) -> Kubeconfig:
    """Parse a kubeconfig; raise ValueError if it has no server or no supported credential."""
    if not (document := load_kubeconfig_yaml(text)):
        raise ValueError("it has no clusters, users and contexts")
    cluster, user = select_kubeconfig_entry(document, "cluster"), select_kubeconfig_entry(document, "user")
    if unsupported := next((UNSUPPORTED_CREDENTIALS[key] for key in UNSUPPORTED_CREDENTIALS if user.get(key)), ""):
        raise ValueError(
            f"its user {unsupported}, which Quorate does not support: use a kubeconfig with a certificate or token"
        )
    found = Kubeconfig(
        server=str(cluster.get("server") or ""),
        authority=read_kubeconfig_value(cluster, "certificate-authority"),
        verified=not read_kubeconfig_switch(cluster, "insecure-skip-tls-verify"),
        server_name=str(cluster.get("tls-server-name") or ""),
        proxy=str(cluster.get("proxy-url") or ""),
        certificate=read_kubeconfig_value(user, "client-certificate"),
        key=read_kubeconfig_value(user, "client-key"),
        token=read_kubeconfig_token(user),
        password=(str(user["username"]), str(user.get("password") or "")) if user.get("username") else None,
    )
    if not ((found.certificate and found.key) or found.token or found.password):
        raise ValueError("its user has neither a certificate with its key nor a token")
    return found


def format_kubeconfig(found: Kubeconfig) -> bytes:
    """Format a kubeconfig with one context. The files that `found` names must have been read."""

    def encode_value(value: KubeconfigValue) -> str:
        return base64.b64encode(value.data).decode()

    def build_list(kind: str, fields: Mapping[str, object]) -> list[object]:
        return [{"name": "quorate", kind: {name: value for name, value in fields.items() if value}}]

    cluster = {
        "server": found.server,
        "certificate-authority-data": encode_value(found.authority),
        "insecure-skip-tls-verify": not found.verified,
        "tls-server-name": found.server_name,
        "proxy-url": found.proxy,
    }
    user = {
        "client-certificate-data": encode_value(found.certificate),
        "client-key-data": encode_value(found.key),
        "token": found.token.data.decode(errors="replace").strip(),
        **dict(zip(("username", "password"), found.password or (), strict=False)),
    }
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "quorate",
        "contexts": build_list("context", {"cluster": "quorate", "user": "quorate"}),
        "clusters": build_list("cluster", cluster),
        "users": build_list("user", user),
    }
    return f"{json.dumps(document, indent=2)}\n".encode()


def has_authority(found: Kubeconfig, authorities: bytes) -> bool:
    """Whether the kubeconfig trusts one of the certificates in this PEM text."""

    def list_certificates(text: bytes) -> set[bytes]:
        return set(re.findall(rb"-BEGINCERTIFICATE-+([^-]+)", b"".join(text.split())))

    return bool(list_certificates(found.authority.data) & list_certificates(authorities))


def replace_client_pair(text: bytes, cert: bytes, key: bytes) -> bytes:
    """Replace the certificate and the key that are written into a kubeconfig, and change nothing else in it."""
    user = select_kubeconfig_entry(load_kubeconfig_yaml(text), "user")
    for name, new in (("client-certificate-data", cert), ("client-key-data", key)):
        old = str(user.get(name) or "").encode()
        if not old or old not in text:
            raise ValueError(f"its {name} is not written in one line")
        text = text.replace(old, base64.b64encode(new))
    return text


def load_kubeconfig_yaml(text: bytes) -> Mapping[str, Any]:
    """Load the mapping; {} if the text is YAML but no mapping."""
    try:
        document = read_yaml(decode_file_text(text, "its text")).data
    except YamlError as error:
        raise ValueError(f"line {error.line}: {error}") from None
    except BadInput as error:
        raise ValueError(str(error)) from error
    return document if isinstance(document, dict) else {}


def select_kubeconfig_entry(document: Mapping[str, Any], kind: str) -> Mapping[str, Any]:
    """Return the cluster or the user of the current context; without any context, the only entry."""
    there, contexts, name = (
        index_kubeconfig_entries(document, kind),
        index_kubeconfig_entries(document, "context"),
        str(document.get("current-context") or ""),
    )
    if not name and len(there) == 1:
        return next(iter(there.values()))
    if name not in contexts:
        listed = ", ".join(map(str, contexts)) or "none"
        raise ValueError(f"its current-context is {name or 'not set'}, and its contexts are {listed}")
    wanted = str(contexts[name].get(kind))
    if wanted not in there:
        raise ValueError(f"its context {name} refers to the {kind} {wanted}, which it does not contain")
    return there[wanted]


def index_kubeconfig_entries(document: Mapping[str, Any], kind: str) -> dict[str, Mapping[str, Any]]:
    """Return the entries of one list by name."""
    try:
        return {str(each["name"]): {**(each.get(kind) or {})} for each in document.get(f"{kind}s") or ()}
    except (TypeError, KeyError, AttributeError) as error:
        raise ValueError(f"its {kind}s are not a list of names and entries") from error


def read_kubeconfig_switch(section: Mapping[str, Any], name: str) -> bool:
    """Read a boolean. Like kubectl, refuse text: the text "false" would count as true."""
    if not isinstance(value := section.get(name), bool | None):
        raise ValueError(f"its {name} must be true or false, without quotes")  # noqa: TRY004 - a mistake in the file
    return bool(value)


def read_kubeconfig_value(section: Mapping[str, Any], name: str) -> KubeconfigValue:
    """Read a value; inline data takes precedence over a file."""
    if encoded := section.get(f"{name}-data"):
        try:
            return KubeconfigValue(data=base64.b64decode(encoded))
        except (binascii.Error, TypeError, ValueError) as error:
            raise ValueError(f"its {name}-data is not base64") from error
    return KubeconfigValue(path=str(section.get(name) or ""))


def read_kubeconfig_token(user: Mapping[str, Any]) -> KubeconfigValue:
    """Read a token; a file takes precedence, because its token is renewed."""
    if path := user.get("tokenFile"):
        return KubeconfigValue(path=str(path))
    return KubeconfigValue(data=str(user.get("token") or "").encode())


def find_server_url(text: bytes) -> str:
    """Return the URL of the current context; "" if it cannot be read."""
    try:
        return str(select_kubeconfig_entry(load_kubeconfig_yaml(text), "cluster").get("server") or "")
    except ValueError:
        return ""


def read_token_expiry(token: bytes) -> float | None:
    """Return when a service account or OpenID Connect token expires; None for other tokens and without expiry."""
    try:
        body = token.split(b".")[1]
        ends = json.loads(base64.urlsafe_b64decode(body + b"=" * (-len(body) % 4)))["exp"]
        return float(ends)
    except IndexError, KeyError, TypeError, ValueError, RecursionError:
        return None
