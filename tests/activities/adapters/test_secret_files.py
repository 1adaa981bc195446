"""A secret is the same in whichever form an editor has saved its file."""

import codecs
import json
import ssl
import subprocess
import textwrap
from pathlib import Path

import pytest

from activities.adapters.crypto.age import PyrageCipher
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.ssh.identity import load_private_key
from activities.adapters.ssh.known_hosts_files import LocalKnownHosts
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.pki import create_authority
from quorate.common.errors import Denied
from quorate.kubernetes.kubeconfig import find_server_url, parse_kubeconfig
from quorate.remote.known_hosts import find_pinned_keys

TEXT = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"
FORMS = {
    "as vi does": f"{TEXT}\n".encode(),
    "without a line end": TEXT.encode(),
    "marked": codecs.BOM_UTF8 + f"{TEXT}\n".encode(),
    "UTF-16 without a mark": f"{TEXT}\n".encode("utf-16-le"),
    "by PowerShell": codecs.BOM_UTF16_LE + f"{TEXT}\n".encode("utf-16-le"),
    "with other line ends": TEXT.replace("\n", "\r").encode(),
    "indented by a template": textwrap.indent(TEXT, "    ").encode(),
}


@pytest.mark.parametrize("form", FORMS)
def test_secret_file_is_read_in_any_encoding(tmp_path: Path, form: str) -> None:
    (tmp_path / "secret").write_bytes(FORMS[form])
    assert LocalSecrets({}).resolve(f"file:{tmp_path}/secret") == TEXT.encode()


def test_windows_line_end_is_not_part_of_password(tmp_path: Path) -> None:
    (tmp_path / "password").write_bytes(b"hush\r\n")
    assert LocalSecrets({}).resolve(f"file:{tmp_path}/password") == b"hush"


def test_kubeconfig_written_by_powershell_is_read(tmp_path: Path) -> None:
    ca = create_authority("demo")
    text = format_kubeconfig("https://10.0.0.1:6443", ca.pair.cert, ca.sign("admin"), "admin").decode()
    (tmp_path / "config").write_bytes(codecs.BOM_UTF16_LE + text.replace("\n", "\r\n").encode("utf-16-le"))
    assert find_server_url(LocalSecrets({}).resolve(f"file:{tmp_path}/config")) == "https://10.0.0.1:6443"


def test_secret_file_with_wrong_byte_order_mark_is_named(tmp_path: Path) -> None:
    (tmp_path / "secret").write_bytes(codecs.BOM_UTF16_LE + b"odd")
    with pytest.raises(Denied, match=f"file:{tmp_path}/secret begins as utf-16-le, but has other content"):
        LocalSecrets({}).resolve(f"file:{tmp_path}/secret")


@pytest.mark.parametrize("data", [b"hush\0", "hüsh".encode("cp1252"), b"\x30\x82\x01\x00"])
def test_secret_file_that_is_not_utf_8_is_named_without_its_content(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "secret").write_bytes(data)
    with pytest.raises(Denied, match=f"^file:{tmp_path}/secret is not text in UTF-8: save it as UTF-8, and a cert"):
        LocalSecrets({}).resolve(f"file:{tmp_path}/secret")


def test_endless_secret_file_is_refused() -> None:
    with pytest.raises(Denied, match="larger than the limit of 64 MiB"):
        LocalSecrets({}).resolve("file:/dev/zero")


@pytest.mark.parametrize("encoding", ["utf-8", "cp1252"])
def test_authority_with_an_accent_in_its_comment_is_usable(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "ca.crt").write_bytes("# Zürich\n".encode(encoding) + create_authority("demo").pair.cert)
    context = ssl.create_default_context(cadata=LocalSecrets({}).resolve(f"file:{tmp_path}/ca.crt").decode())
    assert len(context.get_ca_certs()) == 1


@pytest.mark.parametrize("form", ["\n{}", "# the key of Quorate\n{}\n\n", "  {}"])
def test_ssh_key_with_text_around_it_logs_in_and_decrypts(tmp_path: Path, form: str) -> None:
    key = tmp_path / "id"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    public = key.with_suffix(".pub").read_text().strip()
    cipher = PyrageCipher(secrets := LocalSecrets({"KEY": form.format(key.read_text())}))
    assert load_private_key(secrets.resolve("env:KEY"), "env:KEY").get_base64() == public.split()[1]
    assert b"".join(cipher.decrypted(cipher.encrypted([b"data"], (public,)), ("env:KEY",), "it")) == b"data"


def test_known_hosts_in_utf_16_pins_its_hosts_and_is_rewritten_as_utf_8(tmp_path: Path) -> None:
    path = tmp_path / "known_hosts"
    path.write_bytes("n1 ssh-ed25519 AAAA\r\n".encode("utf-16"))
    assert [key.base64 for key in find_pinned_keys(LocalKnownHosts().read(str(path)), "n1").keys] == ["AAAA"]
    LocalKnownHosts().rewrite(str(path), str, "trust-1")
    assert path.read_bytes() == b"n1 ssh-ed25519 AAAA\r\n"


def format_json_kubeconfig(**cluster: object) -> bytes:
    clusters = [{"name": "a", "cluster": {"server": "https://a:6443", **cluster}}]
    return json.dumps({"clusters": clusters, "users": [{"name": "u", "user": {"token": "t"}}]}, indent="\t").encode()


@pytest.mark.parametrize("end", [b"", b"\n---\n"])
def test_kubeconfig_as_json_with_tabs_is_read(end: bytes) -> None:
    found = parse_kubeconfig(format_json_kubeconfig() + end)
    assert (found.server, found.verified) == ("https://a:6443", True)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (format_json_kubeconfig(**{"insecure-skip-tls-verify": "false"}), "must be true or false, without quotes"),
        (b"clusters:\n\t- name: a\n", "line 2: not YAML: the line is indented with a tab"),
        (b"clusters: [{name: a, cluster: text}]", "its clusters are not a list of names and entries"),
        (b"current-context: [a]", "its current-context is"),
        (b"[" * 5000, "nested more than 64 levels"),
        (b"", "it has no clusters"),
    ],
    ids=range(6),
)
def test_unusable_kubeconfig_is_refused_with_its_cause(text: bytes, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        parse_kubeconfig(text)
