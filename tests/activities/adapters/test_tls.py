"""Every client trusts a hand-made authority, whichever version of Python runs."""

import re
import subprocess
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest

from activities.adapters.http import HttpWebhooks, download_file
from activities.adapters.tls import build_tls_context, open_memory_file
from deploy.lab.spec import S3
from quorate.common.errors import Denied, Unreachable
from tests.support.backup.s3_stores import open_s3_store
from tests.support.http_server import serve_http
from tests.support.repository import ROOT

CERTIFICATES = """key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req -x509 $key -subj /CN=ca -keyout ca.key -out ca.crt
openssl req -x509 $key -subj /CN=a -CA ca.crt -CAkey ca.key -keyout a.key -out a.crt \\
  -addext subjectAltName=IP:127.0.0.1,DNS:localhost"""


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only({"/moved": 302, "/closed": 403}.get(self.path, 200))
        self.send_header("Location", f"https://localhost:{self.server.server_port}/closed")
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_HEAD = do_GET  # noqa: N815


@pytest.fixture
def url(tmp_path, monkeypatch):
    subprocess.run(["sh", "-ec", CERTIFICATES], cwd=tmp_path, capture_output=True, check=True)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.crt"))
    context = build_tls_context(is_server=True)
    context.load_cert_chain(tmp_path / "a.crt", tmp_path / "a.key")
    with serve_http(Handler, tls=context) as served:
        yield served


def test_authority_without_extensions_is_trusted_and_a_failed_redirect_names_its_host(url, tmp_path):
    HttpWebhooks().call("the monitor", url)
    open_s3_store(S3(url, "backups", "a", "b"), "quorate", ca=str(tmp_path / "ca.crt")).check()
    with pytest.raises(Unreachable, match=r"/moved \(redirected to localhost\) answered 403"):
        list(download_file(f"{url}/moved", proxy=""))


@pytest.mark.long
def test_store_with_another_authority_is_refused(url, tmp_path):
    subprocess.run(["sh", "-ec", CERTIFICATES], cwd=tmp_path, capture_output=True, check=True)
    with pytest.raises(Denied, match="CERTIFICATE_VERIFY_FAILED"):
        open_s3_store(S3(url, "backups", "a", "b"), "quorate", ca=str(tmp_path / "ca.crt")).check()


def test_one_module_makes_tls_contexts():
    sources = (path for each in ("quorate", "activities", "worker") for path in (ROOT / each).rglob("*.py"))
    making = [path.name for path in sources if re.search(r"create_default_context|SSLContext\(", path.read_text())]
    assert making == ["tls.py"]


def test_key_is_read_from_a_file_without_a_name_if_python_lacks_memfd(monkeypatch):
    monkeypatch.delattr("os.memfd_create", raising=False)
    with open_memory_file(b"key") as path:
        assert (Path(path).read_bytes(), Path(path).stat().st_nlink) == (b"key", 0)
