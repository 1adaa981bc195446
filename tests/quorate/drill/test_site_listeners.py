"""The certificates that the drill `site-loss` tests, wherever the settings of etcd name them."""

import time

import pytest

from activities.adapters.crypto.x509 import X509Issuer, X509Reader
from quorate.common.errors import Refusal
from quorate.drill.sandbox.etcd_server import SandboxTrial
from quorate.drill.site_proof import SiteListeners, require_known_certificate, select_tls_files
from quorate.engine.approved_plan import SiteMachine
from quorate.etcd.members import build_etcd_target
from quorate.inventory.models import Cluster
from quorate.node.tar_archive import PackedFile
from quorate.restore.site.bundle_contents import BundledNode
from quorate.restore.site.certificates import Authorities
from quorate.restore.site.credentials import make_credentials
from quorate.restore.site.node_files import SiteFiles
from tests.support.restore.lost_site import AUTHORITY, NEW, build_entry

MACHINE = SiteMachine("x", "10.9.0.1", ("https://10.9.0.1:2380",), ("https://10.9.0.1:2379",), "x", "a")
CONFIG_FILE_FLAGS = {
    "client-transport-security.cert-file": "/server.crt",
    "client-transport-security.trusted-ca-file": "/ca.crt",
    "peer-transport-security.cert-file": "/server.crt",
}


def build_files() -> SiteFiles:
    texts = {"/server.crt": AUTHORITY.sign("a").cert, "/ca.crt": AUTHORITY.pair.cert, "/peer-client.crt": b"client"}
    return SiteFiles({path: PackedFile(path, 0o600, "root", "root", 0, 0, 0, data) for path, data in texts.items()})


def build_listeners(flags: dict[str, str]) -> SiteListeners:
    files = select_tls_files(build_files(), etcd_flags=flags, api_flags={})
    return SiteListeners(SandboxTrial("/sandbox", "drill-1", "etcd"), MACHINE, files)


def test_both_ports_are_tested_if_etcd_has_a_configuration_file() -> None:
    require_known_certificate(MACHINE, CONFIG_FILE_FLAGS)
    assert list(build_listeners(CONFIG_FILE_FLAGS).build_etcd_handshakes()) == ["client", "peer"]


def test_own_credentials_are_made_if_etcd_has_a_configuration_file() -> None:
    settings = Cluster.model_validate(build_entry(NEW))
    target = build_etcd_target(settings, settings.members[0])
    authorities = Authorities((AUTHORITY.pair.cert, AUTHORITY.pair.key), X509Reader(), X509Issuer(), time.time())
    template, missing = BundledNode({}, {"etcd": CONFIG_FILE_FLAGS}, {}, {}), {target.ca, target.cert, target.key}
    assert make_credentials(missing, target, "", template, build_files(), authorities).keys() == missing


def test_peer_port_is_tested_with_the_certificate_that_members_connect_with() -> None:
    listeners = build_listeners({"peer-cert-file": "/server.crt", "peer-client-cert-file": "/peer-client.crt"})
    argv = listeners.build_etcd_handshakes()["peer"].argv
    assert argv[argv.index("-cert") + 1] == listeners.get_path("peer-client-cert-file")


def test_etcd_with_tls_and_unknown_settings_is_refused() -> None:
    with pytest.raises(Refusal, match="etcd on a uses TLS"):
        require_known_certificate(MACHINE, {"config-file": "/etcd.yaml", "unreadable": "true"})
