"""Of a kubeconfig the current context counts, with any credential that kubectl sends; others are refused by name."""

import base64
import json
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
import yaml

from activities.adapters.kube_api import KubeApis
from activities.adapters.local.local_secrets import LocalSecrets
from deploy.lab.pki import Authority, create_authority
from quorate.common.errors import Denied, Unreachable
from quorate.kubernetes.kubeconfig import find_server_url, read_token_expiry
from tests.support.http_server import serve_http


@dataclass
class ApiServer:
    """It tells its version to whoever has a certificate of its authority, or the right token."""

    ca: Authority
    url: str = ""
    seen: list[str] = field(default_factory=list)
    refuses: set[tuple[str, str]] = field(default_factory=set)  # verb and resource


@contextmanager
def api_server(root: Path, name: str, host: str = "127.0.0.1") -> Iterator[ApiServer]:
    there = ApiServer(create_authority(name))

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            shown: Any = self.connection.getpeercert()  # type: ignore[attr-defined]
            names = {key: value for part in (shown or {}).get("subject", ()) for key, value in part}
            who = names.get("commonName") or self.headers.get("Authorization", "")
            there.seen.append(who)
            self.send_response(200 if who in {"admin", "Bearer right", "Basic YW5uOnB3"} else 401)
            self.end_headers()
            self.wfile.write(json.dumps({"gitVersion": f"v-{name}"}).encode())

        def do_POST(self) -> None:
            asked = json.loads(self.rfile.read(int(self.headers["content-length"])))["spec"]["resourceAttributes"]
            self.send_response(201)
            self.end_headers()
            allowed = (asked["verb"], asked["resource"]) not in there.refuses
            self.wfile.write(json.dumps({"status": {"allowed": allowed}}).encode())

        def log_message(self, *_: object) -> None: ...

    pair = there.ca.sign("server", hosts=(host,)).write(root, name)
    (root / f"{name}-ca.crt").write_bytes(there.ca.pair.cert)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(root / f"{name}-ca.crt"))
    context.load_cert_chain(root / f"{name}.crt", root / f"{name}.key")
    context.verify_mode = ssl.CERT_OPTIONAL
    assert pair
    with serve_http(Handler, tls=context) as there.url:
        yield there


@pytest.fixture
def prod(tmp_path: Path) -> Iterator[ApiServer]:
    with api_server(tmp_path, "prod") as there:
        yield there


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def kubeconfig(there: ApiServer, user: dict[str, Any], **cluster: object) -> dict[str, Any]:
    """Another cluster and another user come first."""
    other = create_authority("test")
    pair = other.sign("tester")
    known = {"server": there.url, "certificate-authority-data": encoded(there.ca.pair.cert), **cluster}
    tester = {"client-certificate-data": encoded(pair.cert), "client-key-data": encoded(pair.key)}
    far = {"server": "https://127.0.0.9:1", "certificate-authority-data": encoded(other.pair.cert)}
    return {
        "clusters": [{"name": "test", "cluster": far}, {"name": "prod", "cluster": known}],
        "users": [{"name": "tester", "user": tester}, {"name": "admin", "user": user}],
        "contexts": [
            {"name": "test", "context": {"cluster": "test", "user": "tester"}},
            {"name": "prod", "context": {"cluster": "prod", "user": "admin"}},
        ],
        "current-context": "prod",
    }


def version(root: Path, told: dict[str, Any], url: str) -> str:
    (root / "config").write_text(yaml.safe_dump(told))
    return KubeApis(LocalSecrets({})).at(f"file:{root}/config", url).version()


def certificate(there: ApiServer) -> dict[str, Any]:
    pair = there.ca.sign("admin")
    return {"client-certificate-data": encoded(pair.cert), "client-key-data": encoded(pair.key)}


def test_kubeconfig_uses_server_authority_and_user_of_current_context(prod: ApiServer, tmp_path: Path) -> None:
    told = kubeconfig(prod, certificate(prod))
    assert find_server_url(yaml.safe_dump(told).encode()) == prod.url
    assert version(tmp_path, told, prod.url) == "-prod"
    told["current-context"] = "test"
    with pytest.raises(Unreachable, match="CERTIFICATE_VERIFY_FAILED"):
        version(tmp_path, told, prod.url)


@pytest.mark.parametrize(
    "user",
    [{"token": "right"}, {"tokenFile": "token", "token": "old"}, {"username": "ann", "password": "pw"}],
)
def test_kubeconfig_login_works_with_token_or_password(prod: ApiServer, tmp_path: Path, user: dict[str, str]) -> None:
    (tmp_path / "token").write_text("right\n")
    assert version(tmp_path, kubeconfig(prod, user), prod.url) == "-prod"


def test_relative_files_are_found_beside_kubeconfig(prod: ApiServer, tmp_path: Path) -> None:
    prod.ca.sign("admin").write(tmp_path / "pki", "admin")
    user = {"client-certificate": "pki/admin.crt", "client-key": "pki/admin.key"}
    told = kubeconfig(prod, user, **{"certificate-authority": "prod-ca.crt", "certificate-authority-data": None})
    assert version(tmp_path, told, prod.url) == "-prod"


def test_kubeconfig_accepts_tls_server_name(tmp_path: Path) -> None:
    with api_server(tmp_path, "inside", "api.internal") as there:
        with pytest.raises(Unreachable, match="CERTIFICATE_VERIFY_FAILED"):
            version(tmp_path, kubeconfig(there, {"token": "right"}), there.url)
        named = kubeconfig(there, {"token": "right"}, **{"tls-server-name": "api.internal"})
        assert version(tmp_path, named, there.url) == "-inside"
        unverified = {"insecure-skip-tls-verify": True, "certificate-authority-data": None}
        assert version(tmp_path, kubeconfig(there, {"token": "right"}, **unverified), there.url) == "-inside"


def test_kubeconfig_without_authority_accepts_server_that_system_trusts(
    prod: ApiServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "prod-ca.crt"))
    told = kubeconfig(prod, {"token": "right"}, **{"certificate-authority-data": None})
    assert version(tmp_path, told, prod.url).endswith("-prod")
    assert prod.seen == ["Bearer right"]


def test_kubeconfig_without_authority_uses_system_certificates(prod: ApiServer, tmp_path: Path) -> None:
    told = kubeconfig(prod, {"token": "right"}, **{"certificate-authority-data": None})
    with pytest.raises(Unreachable, match="CERTIFICATE_VERIFY_FAILED"):
        version(tmp_path, told, prod.url)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"users": [{"name": "admin", "user": {"exec": {"command": "aws"}}}]}, "from a program (`exec`)"),
        ({"users": [{"name": "admin", "user": {"auth-provider": {"name": "oidc"}}}]}, "`auth-provider`"),
        ({"users": [{"name": "admin", "user": {}}]}, "neither a certificate with its key nor a token"),
        ({"users": []}, "its context prod refers to the user admin, which it does not contain"),
        ({"current-context": "gone"}, "its current-context is gone, and its contexts are test, prod"),
        ({"current-context": ""}, "its current-context is not set"),
    ],
)
@pytest.mark.slow
def test_unsupported_kubeconfig_is_refused_with_its_path(
    prod: ApiServer, tmp_path: Path, change: dict[str, Any], message: str
) -> None:
    with pytest.raises(Denied) as error:
        version(tmp_path, {**kubeconfig(prod, certificate(prod)), **change}, prod.url)
    assert message in str(error.value)
    assert f"file:{tmp_path}/config" in str(error.value)


def test_missing_api_rights_for_verification_are_named(prod: ApiServer, tmp_path: Path) -> None:
    (tmp_path / "config").write_text(yaml.safe_dump(kubeconfig(prod, {"token": "right"})))
    api = KubeApis(LocalSecrets({})).at(f"file:{tmp_path}/config", prod.url)
    assert api.missing_rights() == ()
    prod.refuses = {("create", "leases"), ("list", "nodes")}
    assert api.missing_rights() == ("create leases in kube-system", "list nodes")


def test_token_expiry_is_read_from_jwt() -> None:
    body = base64.urlsafe_b64encode(b'{"exp": 1800000000, "sub": "x"}').rstrip(b"=")
    assert read_token_expiry(b"head." + body + b".signature") == 1_800_000_000
    assert read_token_expiry(b"31ada4fd-adec-460c-809a-9e56ceb75269") is None
