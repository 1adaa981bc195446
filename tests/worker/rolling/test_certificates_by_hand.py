"""The openssl commands in the runbooks make certificates that can replace the old ones."""

import re
import subprocess
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from tests.support.repository import ROOT

pytestmark = pytest.mark.slow

MAKE_OLD_FILES = """
make_certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "$@"; }
make_certificate -subj /CN=etcd-ca -keyout ca.key -out ca.crt
make_certificate -subj /CN=etcd-1 -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
  -addext subjectAltName=DNS:localhost,IP:10.0.0.1,IP:::1 -addext extendedKeyUsage=serverAuth,clientAuth
make_certificate -subj '/O=system:masters/CN=api server' -keyout client.key -out client.crt -CA ca.crt -CAkey ca.key \
  -addext extendedKeyUsage=clientAuth
chmod 0640 server.key client.key
"""
OWN_PATHS = 'PKI=$PWD; PAIRS="$PKI/server $PKI/client"'


def type_blocks(page: str, directory: Path, *, containing: tuple[str, ...]) -> None:
    """Run the page's variables, with the paths of the directory, and then the blocks that contain these words."""
    blocks = re.findall(r"^```sh\n(.*?)^```$", (ROOT / "runbooks" / page).read_text(), re.MULTILINE | re.DOTALL)
    variables, *commands = (next(each for each in blocks if word in each) for word in ("PAIRS=", *containing))
    variables = re.sub(r"^PKI=.*\nPAIRS=.*$", OWN_PATHS, variables, flags=re.MULTILINE)
    assert OWN_PATHS in variables
    script = "\n".join((MAKE_OLD_FILES, variables, *commands))
    completed = subprocess.run(["bash", "-ec", script], cwd=directory, capture_output=True, text=True, check=False)
    assert completed.returncode == 0, completed.stderr


def read_certificate(path: Path) -> x509.Certificate:
    return x509.load_pem_x509_certificate(path.read_bytes())


def list_names_and_usages(certificate: x509.Certificate) -> list[object]:
    kinds = (x509.SubjectAlternativeName, x509.ExtendedKeyUsage)
    return [certificate.subject, *(each.value for each in certificate.extensions if isinstance(each.value, kinds))]


@pytest.mark.parametrize(
    ("page", "blocks", "new_authority"),
    [
        ("rotate-certificates.md", ("SUBJECT=", "chown"), False),
        ("rotate-authority.md", ("req -x509", "SUBJECT=", "awk 1", "chown", "do cat", "ca.key.before"), True),
    ],
)
def test_pairs_renewed_by_hand_keep_names_usages_and_modes(
    tmp_path: Path, page: str, blocks: tuple[str, ...], *, new_authority: bool
) -> None:
    type_blocks(page, tmp_path, containing=blocks)
    for name in ("server", "client"):
        old, new = (read_certificate(tmp_path / f"{name}.{ending}") for ending in ("crt.before", "crt"))
        key = tmp_path / f"{name}.key"
        new.verify_directly_issued_by(read_certificate(tmp_path / "ca.crt"))
        assert (new.issuer != old.issuer) is new_authority
        assert list_names_and_usages(new) == list_names_and_usages(old)
        assert old.public_key() != new.public_key() == load_pem_private_key(key.read_bytes(), None).public_key()
        assert key.stat().st_mode & 0o777 == 0o640
