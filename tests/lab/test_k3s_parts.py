"""The parts of the K3s lab that need neither K3s nor an engine."""

from pathlib import Path

import pytest
from pyrage import x25519

from deploy.lab.binaries import download_module
from deploy.lab.errors import LabError
from deploy.lab.k3s_program import MODULE, format_go_mod
from deploy.lab.quorate_yaml import quorate_yaml
from deploy.lab.spec import S3, LabSpec, Node
from quorate.inventory.parser import parse_inventory


def build_spec(**changes: object) -> LabSpec:
    return LabSpec("demo", control_plane="distribution", shape="k3s", **changes)


def test_only_several_k3s_servers_get_an_agent() -> None:
    assert (build_spec().machines, build_spec(members=1, spares=1).machines) == (4, 2)


@pytest.mark.parametrize("changes", [{"etcd": "3.5"}, {"next_etcd": "3.7"}, {"data_tmpfs_mib": 512}])
def test_k3s_lab_refuses_what_it_cannot_have(changes: dict[str, object]) -> None:
    with pytest.raises(LabError, match="shape k3s"):
        build_spec(**changes)


def test_k3s_inventory_has_one_unit_a_kubeconfig_and_an_encrypted_bundle() -> None:
    store = S3("http://127.0.0.1:9000", "demo", "access", "secret")
    recipient = str(x25519.Identity.generate().to_public())
    text = quorate_yaml(build_spec(members=1), (Node("demo-1", "172.30.0.11", "demo-1"),), store, (recipient,))
    cluster = parse_inventory(text, "quorate.yaml").clusters["demo"]
    assert (cluster.distribution, cluster.etcd.unit, cluster.control_plane) == ("k3s", "k3s.service", ())
    assert cluster.kubernetes and cluster.backup.bundle and cluster.backup.recipients


def test_module_of_the_lab_repeats_the_replacements_of_k3s() -> None:
    text = format_go_mod("module k3s\n\nreplace (\n\ta => b v1.0.0\n)\n\nrequire (\n\tc v2.0.0\n)\n")
    assert text.endswith("replace (\n\ta => b v1.0.0\n)\n")


def test_refused_module_is_named_with_the_reason_and_the_way_out(tmp_path: Path) -> None:
    go = tmp_path / "go"
    go.write_text("""#!/bin/sh\necho '{"Error": "403 Forbidden"}'\nexit 1\n""")
    go.chmod(0o755)
    with pytest.raises(LabError, match=r"does not deliver github.com/k3s-io/k3s@.*403 Forbidden.*GOPROXY"):
        download_module(MODULE, "1.0.0", str(go))
