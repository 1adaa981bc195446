"""Which programs of a cluster's images the sandbox gets, and which records of the store count."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from activities.adapters.crypto.signatures import SshSignatures
from quorate.backup.programs import (
    API_SERVER,
    ETCD,
    ProgramRecord,
    WantedProgram,
    choose_program,
    choose_stored_etcd,
    list_api_server_minors,
    list_image_programs,
    read_program_records,
)
from quorate.backup.request import PodSource, build_backup_request
from quorate.backup.signers import TrustedSigners
from quorate.common.errors import BadInput
from quorate.drill.prove import build_prove_request, build_reading_request
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.facts.processes import PodManifest
from quorate.node.tar_archive import PackedFile
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import prod_manifest
from tests.support.backup.signing import SIGNING_KEY
from tests.support.cluster.demo_cluster import INVENTORY, node

BACKUP = prod_manifest()
STATIC_PODS = """
    control_plane: [{role: kube-apiserver, manifest: /etc/kubernetes/manifests/kube-apiserver.yaml}]
    kubernetes: {kubeconfig: "file:/admin.conf", api_urls: ["https://127.0.0.1:1"]}"""


def build_record(version: str, days: int = 0, architecture: str = "x86_64") -> ProgramRecord:
    return ProgramRecord(
        key=f"prod/programs/{version}-{architecture}/kube-apiserver.1.zst",
        program=API_SERVER,
        version=version,
        architecture=architecture,
        size_bytes=9,
        sha256="a" * 64,
        stored_bytes=3,
        stored_sha256="b" * 64,
        image=f"kube-apiserver:v{version}",
        node="a",
        operation="backup-other",
        created_at=BACKUP.created_at + timedelta(days=days),
    )


def build_inventory(root: Path, cluster_lines: str) -> Inventory:
    return parse_inventory(INVENTORY.format(state=root, store=root).rstrip() + cluster_lines, "quorate.yaml")


@pytest.mark.parametrize(
    ("image", "programs"),
    [
        ("example.com/etcd:3.6.6-0", ["etcd", "etcdutl"]),
        ("example.com/etcd:3.6.4-0", ["etcd"]),
        ("example.com/etcd:3.5.21-0", ["etcd", "etcdctl"]),
        ("example.com/etcd:latest", []),
    ],
)
def test_etcd_image_offers_the_programs_of_its_version(image: str, programs: list[str]) -> None:
    source = PodSource(node("a"), "/etcd.yaml", ETCD)
    unit = UnitState("/etcd.yaml", manifest=PodManifest("/etcd.yaml", "etcd", "etcd", (), image=image))
    seen = NodeState(units={"/etcd.yaml": unit}, images=frozenset({image}), architecture="x86_64")
    assert [each.program for each in list_image_programs(source, seen)] == programs
    assert list_image_programs(source, replace(seen, images=frozenset())) == ()


@pytest.mark.parametrize(
    ("minors", "version"), [(("1.32",), "1.32.1"), (("1.34",), "1.34.1"), ((), "1.33.1"), (("1.35",), None)]
)
def test_api_server_has_version_of_backup_or_else_of_its_time(minors: tuple[str, ...], version: str | None) -> None:
    records = [build_record("1.34.1", 5), build_record("1.32.1", -90), build_record("1.33.1", -9)]
    records.append(build_record("1.35.0", -1, "aarch64"))
    chosen = choose_program(records, WantedProgram(API_SERVER, "x86_64", minors), BACKUP)
    assert (chosen.version if chosen else None) == version


def test_bundle_names_versions_of_its_api_servers() -> None:
    lines = (
        b"    image: r:5000/kube-apiserver:v1.33.2",
        b'{"image": "kube-apiserver:v1.34.0"}',
        b"image: etcd:3.6.6",
    )
    assert list_api_server_minors(
        PackedFile("/a/rootfs/pod.yaml", 0o600, "root", "root", 0, 0, 0, each) for each in lines
    ) == ("1.33", "1.34")


def test_only_complete_trusted_programs_of_own_cluster_count() -> None:
    store, record = MemoryStore(), build_record("1.34.1")
    signed = record.sign(SIGNING_KEY)
    store.objects |= {record.key: b"zst", "prod/programs/a.signed": signed, "other/programs/a.signed": signed}
    store.objects["prod/programs/forged.signed"] = signed.replace(b"a" * 64, b"c" * 64)
    trusting = TrustedSigners(SshSignatures(), (SIGNING_KEY.public_key,))
    assert list(read_program_records(store, "prod", trusting)) == [record]
    assert list(read_program_records(store, "other", trusting)) == []
    assert list(read_program_records(store, "prod", TrustedSigners(SshSignatures()))) == []
    del store.objects[record.key]
    assert list(read_program_records(store, "prod", trusting)) == []


def test_backup_stores_programs_only_for_cluster_with_sandbox(tmp_path: Path) -> None:
    assert build_backup_request(build_inventory(tmp_path, STATIC_PODS), "demo", "", "").images == ()
    inventory = build_inventory(tmp_path, f"{STATIC_PODS}\n    sandbox: {{host: 127.0.0.9}}")
    assert [each.node.name for each in build_backup_request(inventory, "demo", "", "").images] == ["a", "b", "c"]


def test_extract_needs_no_api_server_setting_with_static_pods(tmp_path: Path) -> None:
    sandbox = "\n    sandbox: {host: 127.0.0.9}"
    inventory = build_inventory(tmp_path, STATIC_PODS + sandbox)
    assert build_reading_request(inventory, "demo", "", "").api_server
    assert not build_prove_request(inventory, "demo", "", "").api_server
    with pytest.raises(BadInput, match="no API server"):
        build_reading_request(build_inventory(tmp_path, sandbox), "demo", "", "")


@pytest.mark.parametrize(("value", "path"), [("on", "/usr/local/bin/kube-apiserver"), ("off", ""), ("/a", "/a")])
def test_api_server_is_a_switch_or_a_path(tmp_path: Path, value: str, path: str) -> None:
    inventory = build_inventory(tmp_path, f"\n    sandbox: {{host: 127.0.0.9, api_server: {value}}}")
    assert build_prove_request(inventory, "demo", "", "").api_server == path


@pytest.mark.parametrize(("wanted", "chosen"), [("3.6.4", "3.6.4"), ("3.6.7", "3.6.14"), ("3.5.21", None)])
def test_node_gets_the_stored_etcd_of_its_version_or_else_the_newest_of_its_minor(wanted, chosen):
    etcds = (build_record("3.6.14"), build_record("3.6.4"), build_record("3.5.21", architecture="aarch64"))
    records = (*(each.model_copy(update={"program": ETCD}) for each in etcds), build_record("3.5.21"))
    found = choose_stored_etcd(records, wanted, "x86_64")
    assert (found and found.version) == chosen
