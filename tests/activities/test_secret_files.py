"""A secret is the same in whichever form an editor has saved its file."""

import codecs
from pathlib import Path

import pytest

from activities.adapters.local_secrets import LocalSecrets
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.pki import create_authority
from quorate.errors import Denied
from quorate.kubernetes.kubeconfig import find_server_url

TEXT = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"
FORMS = {
    "as vi does": f"{TEXT}\n".encode(),
    "without a line end": TEXT.encode(),
    "marked": codecs.BOM_UTF8 + f"{TEXT}\n".encode(),
    "by PowerShell": codecs.BOM_UTF16_LE + f"{TEXT}\n".encode("utf-16-le"),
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
    with pytest.raises(Denied, match=f"file:{tmp_path}/secret has a byte-order mark of utf-16"):
        LocalSecrets({}).resolve(f"file:{tmp_path}/secret")
