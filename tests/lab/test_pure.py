"""The parts of the lab that need no engine."""

import io
import json
import random
import tarfile
import zlib
from dataclasses import asdict, replace
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

import pyrage
import pytest
import yaml
from cryptography import x509
from pyrage import x25519

from deploy.lab import age, binaries, image, spec
from deploy.lab.addresses import POOL, choose_subnet, get_node_address, parse_routes
from deploy.lab.digest import sum_hashes
from deploy.lab.errors import LabError
from deploy.lab.kubeconfig import format_kubeconfig
from deploy.lab.lab import new_trust
from deploy.lab.load import build_key, build_value
from deploy.lab.machine import NodeFile, list_tmpfs_mounts, pack_files
from deploy.lab.node_files import node_files
from deploy.lab.pki import create_authority, signing_pair
from deploy.lab.pod_images import get_archive, list_images
from deploy.lab.quorate_yaml import quorate_yaml
from deploy.lab.spec import S3, Etcd, Lab, LabSpec, Node, load_lab
from deploy.lab.ssh import ssh_key, write_known_hosts
from deploy.lab.trust import Trust
from deploy.lab.units import apiserver_unit, etcd_unit
from quorate.inventory.parser import parse_inventory

SHAPE = LabSpec("demo")
POD_SHAPE = replace(SHAPE, control_plane="static-pods")
NODES = tuple(Node(f"demo-{n}", f"172.30.7.1{n}", f"quorate-demo-{n}") for n in (1, 2, 3))
RECIPIENTS = ("age1ours", "age1escrow")
STORE = S3("http://127.0.0.1:9000", "quorate-demo", "access", "5ec3e7")


class TestLoad:
    def test_load_value_is_determined_by_seed_and_index(self) -> None:
        assert build_value(1, 7) == build_value(1, 7)
        assert len({build_value(1, 7), build_value(1, 8), build_value(2, 7)}) == 3

    def test_load_value_compresses_like_kubernetes_objects(self) -> None:
        text = build_value(1, 0)
        assert 3 <= len(text) / len(zlib.compress(text)) <= 4

    def test_load_value_has_requested_size(self) -> None:
        assert {len(build_value(1, 0, size)) for size in (1, 1000, 131072)} == {1, 1000, 131072}

    def test_load_keys_and_values_never_change(self) -> None:
        """Digests that people wrote down compare against it."""
        assert build_key(3) == b"/quorate-load/00000003"
        assert f"{zlib.crc32(build_value(1, 3)):08x}" == "ea7df183"


class TestDigest:
    def test_content_digest_ignores_order(self) -> None:
        pairs = [(build_key(at), build_value(1, at, 100)) for at in range(20)]
        shuffled = random.Random(1).sample(pairs, len(pairs))
        assert sum_hashes(iter(pairs)) == sum_hashes(iter(shuffled))

    def test_content_digest_counts_equal_pairs(self) -> None:
        assert sum_hashes(iter([(b"a", b"b"), (b"a", b"b")]))[1] != sum_hashes(iter([]))[1]

    def test_content_digest_separates_key_and_value(self) -> None:
        assert sum_hashes(iter([(b"ab", b"c")])) != sum_hashes(iter([(b"a", b"bc")]))


class TestAddresses:
    def test_lab_subnet_is_stable(self) -> None:
        assert choose_subnet("demo", []) == choose_subnet("demo", [])
        assert choose_subnet("demo", []).subnet_of(POOL)

    def test_taken_lab_subnet_is_skipped(self) -> None:
        first = choose_subnet("demo", [])
        assert not choose_subnet("demo", [first]).overlaps(first)

    def test_exhausted_lab_subnets_are_reported_with_next_step(self) -> None:
        with pytest.raises(LabError, match=r"deploy\.lab ls"):
            choose_subnet("demo", [POOL])

    def test_lab_node_addresses_start_at_eleven(self) -> None:
        assert get_node_address(IPv4Network("172.30.7.0/24"), 1) == "172.30.7.11"

    def test_host_routes_are_decoded_from_little_endian(self) -> None:
        table = (
            "Iface Destination Gateway Flags RefCnt Use Metric Mask\n"
            "eth0 00000000 0100000A 0003 0 0 0 00000000 0 0 0\n"
            "br0 00071EAC 00000000 0001 0 0 0 00FFFFFF 0 0 0\n"
        )
        assert parse_routes(table) == [IPv4Network("172.30.7.0/24")]


class TestSpec:
    @pytest.mark.parametrize(
        "wrong",
        [
            {"members": 2},
            {"etcd": "3.3"},
            {"control_plane": "pods"},
            {"control_plane": "static-pods", "etcd": "3.4"},
            {"shape": "suse"},
            {"shape": "kubeadm", "control_plane": "systemd"},
            {"shape": "debian", "control_plane": "static-pods"},
            {"shape": "moved", "control_plane": "static-pods", "data_tmpfs_mib": 512},
            {"name": "Demo"},
            {"name": "../x"},
            {"name": ""},
        ],
    )
    def test_invalid_lab_spec_is_refused(self, wrong: dict) -> None:
        with pytest.raises(LabError):
            LabSpec(**({"name": "demo"} | wrong))

    def test_lab_shape_refuses_unsupported_control_plane(self) -> None:
        with pytest.raises(LabError, match="kubeadm goes with control plane static-pods, not systemd"):
            LabSpec("demo", shape="kubeadm")

    def test_lab_file_without_shape_means_plain(self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(spec, "HOME", tmp_path)
        lab = Lab(str(SHAPE.folder / "quorate.yaml"), NODES, Etcd((), "", "", ""), STORE, None)
        SHAPE.folder.mkdir()
        said = {name: value for name, value in asdict(SHAPE).items() if name != "shape"}
        (SHAPE.folder / "spec.json").write_text(json.dumps(said))
        assert lab.spec == SHAPE

    def test_lab_file_is_read_back_unchanged(self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(spec, "HOME", tmp_path)
        SHAPE.folder.mkdir()
        config = str(SHAPE.folder / "quorate.yaml")
        lab = Lab(config, NODES, Etcd(tuple(n.client_url for n in NODES), "ca", "cert", "key"), STORE, None)
        SHAPE.save()
        lab.save()
        assert load_lab("demo") == lab
        assert lab.spec == SHAPE
        assert (SHAPE.folder / "lab.json").stat().st_mode & 0o077 == 0

    def test_lab_node_is_found_by_name_or_number(self) -> None:
        lab = Lab("/x/demo/quorate.yaml", NODES, Etcd((), "", "", ""), STORE, None)
        assert lab.node("2") == lab.node("demo-2") == NODES[1]
        with pytest.raises(LabError, match="demo-1, demo-2, demo-3"):
            lab.node("4")


class TestConfig:
    def test_lab_inventory_contains_only_absolute_paths(self) -> None:
        text = quorate_yaml(SHAPE, NODES, STORE, RECIPIENTS)
        named = [line.split("file:")[1] for line in text.splitlines() if "file:" in line]
        assert len(named) == 8
        assert all(name.startswith("/") for name in named)
        assert STORE.secret_key not in text

    def test_lab_inventory_has_two_recipients_and_one_identity(self) -> None:
        backup = yaml.safe_load(quorate_yaml(SHAPE, NODES, STORE, RECIPIENTS))["clusters"]["demo"]["backup"]
        assert backup["recipients"] == list(RECIPIENTS)
        assert backup["identities"] == [f"file:{SHAPE.folder / 'age.key'}"]

    def test_lab_inventory_without_control_plane_has_no_kubernetes_section(self) -> None:
        cluster = yaml.safe_load(quorate_yaml(replace(SHAPE, control_plane="none"), NODES, STORE, RECIPIENTS))[
            "clusters"
        ]["demo"]
        assert not {"control_plane", "kubernetes"} & set(cluster)

    def test_lab_inventory_names_external_api_servers(self) -> None:
        external, outside = replace(SHAPE, control_plane="external"), (Node("demo-4", "172.30.7.14", "x"),)
        cluster = yaml.safe_load(quorate_yaml(external, NODES, STORE, RECIPIENTS, outside))["clusters"]["demo"]
        assert (external.outside, "control_plane" in cluster) == (1, False)
        assert cluster["kubernetes"]["api_urls"] == ["https://172.30.7.14:6443"]

    def test_lab_sandbox_is_optional_and_no_member(self) -> None:
        asked, attic = replace(SHAPE, sandbox=True), Node("demo-4", "172.30.7.14", "x")
        text = quorate_yaml(asked, NODES, STORE, RECIPIENTS, (), attic)
        assert (asked.machines, SHAPE.machines) == (4, 3)
        assert yaml.safe_load(text)["clusters"]["demo"]["sandbox"]["host"] == "172.30.7.14"
        sandbox = parse_inventory(text, "quorate.yaml").clusters["demo"].sandbox
        assert sandbox
        assert sandbox.restore_tool == "/usr/local/bin/etcdutl"
        assert (
            parse_inventory(quorate_yaml(SHAPE, NODES, STORE, RECIPIENTS), "q.yaml").clusters["demo"].sandbox is None
        )

    def test_lab_inventory_uses_field_order_of_quorate(self) -> None:
        text = yaml.safe_load(quorate_yaml(SHAPE, NODES, STORE, RECIPIENTS))
        assert list(text) == ["apiVersion", "state_dir", "temporal", "clusters", "stores", "metrics"]
        assert list(text["clusters"]["demo"]) == [
            "environment", "ssh", "etcd", "members", "control_plane", "kubernetes", "backup", "objectives", "drills",
        ]  # fmt: skip

    def test_lab_with_etcd_3_4_uses_etcdctl_for_restore(self) -> None:
        text = yaml.safe_load(quorate_yaml(replace(SHAPE, etcd="3.4"), NODES, STORE, RECIPIENTS))
        assert text["clusters"]["demo"]["etcd"]["restore_tool"] == "/usr/local/bin/etcdctl"


class TestAge:
    def test_lab_age_keys_are_private_and_decrypt(self, tmp_path: Path) -> None:
        made = age.make_recipients(tmp_path)
        assert len(set(made)) == 2
        for name, recipient in zip(("age.key", "escrow.key"), made, strict=True):
            assert (tmp_path / name).stat().st_mode & 0o077 == 0
            identity = x25519.Identity.from_str((tmp_path / name).read_text().splitlines()[-1])
            sealed = pyrage.encrypt(b"kept", [x25519.Recipient.from_str(recipient)])
            assert pyrage.decrypt(sealed, [identity]) == b"kept"

    def test_existing_lab_age_key_is_kept(self, tmp_path: Path) -> None:
        assert age.make_recipients(tmp_path) == age.make_recipients(tmp_path)


class TestUnits:
    def test_lab_etcd_unit_requires_mutual_tls(self) -> None:
        unit = etcd_unit(SHAPE, NODES[0], NODES)
        for flag in (
            "--listen-client-urls=https://172.30.7.11:2379,https://127.0.0.1:2379",
            "--client-cert-auth=true",
            "--peer-client-cert-auth=true",
            "--initial-cluster-token=quorate-lab-demo",
            "--quota-backend-bytes=8589934592",
        ):
            assert flag in unit
        assert "http://" not in unit

    def test_lab_api_server_uses_etcd_of_its_node_first(self) -> None:
        assert f"--etcd-servers={NODES[1].client_url},{NODES[0].client_url}" in apiserver_unit(NODES[1], NODES)


def files(shape: LabSpec, number: int) -> dict[str, NodeFile]:
    trust = Trust(create_authority("e"), create_authority("k"), create_authority("f"), signing_pair(), ssh_key())
    return {file.path: file for file in node_files(shape, number, NODES, trust, ssh_key())}


class TestNodeFiles:
    def files(self, number: int) -> dict[str, NodeFile]:
        return files(SHAPE, number)

    def test_lab_units_are_in_etc_or_usr_lib_by_node_number(self) -> None:
        assert "/etc/systemd/system/etcd.service" in self.files(1)
        assert "/usr/lib/systemd/system/etcd.service" in self.files(2)

    def test_lab_private_keys_are_readable_only_by_owner(self) -> None:
        secret = [file for file in self.files(1).values() if b"PRIVATE KEY" in file.content]
        assert len(secret) == 7
        assert all(file.mode == 0o600 for file in secret)

    def test_lab_server_certificate_covers_all_names_and_addresses(self) -> None:
        cert = x509.load_pem_x509_certificate(self.files(1)["/etc/etcd/pki/server.crt"].content)
        names = cert.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert set(names.get_values_for_type(x509.DNSName)) == {"demo-1", "localhost"}
        assert {str(ip) for ip in names.get_values_for_type(x509.IPAddress)} == {"172.30.7.11", "127.0.0.1"}

    def test_lab_archive_keeps_owners_and_links(self) -> None:
        files = [NodeFile("/a", b"x", 0o600, "etcd"), NodeFile("/b", target="/a")]
        with tarfile.open(fileobj=io.BytesIO(pack_files(files))) as archive:
            first, second = archive.getmembers()
        assert (first.name, first.uid, first.mode) == ("a", 800, 0o600)
        assert (second.issym(), second.linkname) == (True, "/a")

    def test_lab_data_is_tmpfs_only_with_size_limit(self) -> None:
        assert "/var/lib/etcd" not in list_tmpfs_mounts(SHAPE)
        assert list_tmpfs_mounts(replace(SHAPE, data_tmpfs_mib=64))["/var/lib/etcd"].startswith("size=64m,")


class TestStaticPods:
    def documents(self, number: int) -> dict[str, dict]:
        text = files(POD_SHAPE, number)["/etc/kubernetes/kubeadm.yaml"].content
        return {each["kind"]: each for each in yaml.safe_load_all(text)}

    def test_kubeadm_config_contains_node_address_and_all_members(self) -> None:
        document = self.documents(2)
        local = document["ClusterConfiguration"]["etcd"]["local"]
        etcd = {each["name"]: each["value"] for each in local["extraArgs"]}
        assert document["InitConfiguration"]["localAPIEndpoint"]["advertiseAddress"] == NODES[1].address
        assert etcd["initial-cluster"].split(",") == [f"{node.name}={node.peer_url}" for node in NODES]

    def test_lab_images_have_tags_expected_by_kubeadm(self) -> None:
        document = self.documents(1)["ClusterConfiguration"]
        tags = {each.name: each.reference for each in list_images(POD_SHAPE)}
        assert tags["etcd"] == f"{document['imageRepository']}/etcd:{document['etcd']['local']['imageTag']}"
        assert (
            tags["kube-apiserver"] == f"{document['imageRepository']}/kube-apiserver:{document['kubernetesVersion']}"
        )
        assert f'"{tags["pause"]}"' in (image.POD_CONTEXT / "containerd.toml").read_text()

    def test_kubeadm_signs_all_lab_certificates_except_authorities(self) -> None:
        placed = {path for path, file in files(POD_SHAPE, 1).items() if b"PRIVATE KEY" in file.content}
        assert {path.removeprefix("/etc/kubernetes/pki/") for path in placed if "pki" in path} == {
            "ca.key", "etcd/ca.key", "front-proxy-ca.key", "sa.key",
        }  # fmt: skip

    def test_static_pod_lab_has_no_etcd_unit(self) -> None:
        assert not [path for path in files(POD_SHAPE, 1) if path.endswith(".service")]


class TestShapes:
    def test_debian_lab_unit_and_defaults_file_name_different_directories(self) -> None:
        laid = files(replace(SHAPE, shape="debian"), 1)
        assert (
            b"Environment=ETCD_DATA_DIR=/var/lib/etcd/default\n"
            in laid["/usr/lib/systemd/system/etcd.service"].content
        )
        variables = laid["/etc/default/etcd"].content.decode().splitlines()
        assert 'ETCD_DATA_DIR="/var/lib/etcd/main"' in variables
        assert 'ETCD_PEER_CLIENT_CERT_AUTH="true"' in variables
        assert laid["/usr/bin/etcdutl"].target == "/opt/etcd/etcdutl"

    def test_lab_inventory_matches_its_shape(self) -> None:
        def cluster(**shape: str) -> dict[str, Any]:
            text = quorate_yaml(replace(SHAPE, **shape), NODES, STORE, RECIPIENTS)
            found: dict[str, Any] = yaml.safe_load(text)["clusters"]["demo"]
            return found

        centos, moved = cluster(shape="centos"), cluster(shape="moved", control_plane="static-pods")
        assert centos["etcd"]["data_dir"] == "/var/lib/etcd/default.etcd"
        assert centos["etcd"]["restore_tool"] == "/usr/bin/etcdutl"
        assert moved["etcd"]["data_dir"] == "/var/lib/etcd-from-backup"
        assert cluster(shape="hardened")["ssh"]["user"] == "svc.quorate"

    def test_kubeadm_lab_image_has_no_etcdutl(self) -> None:
        shapes = (replace(POD_SHAPE, shape="kubeadm"), POD_SHAPE, replace(POD_SHAPE, etcd="3.5"))
        found = [next(each for each in list_images(shape) if each.name == "etcd") for shape in shapes]
        assert [each.tag for each in found] == ["3.6.4-0", "3.6.14-0", "3.5.33-0"]
        assert [[program.name for program in each.programs] for each in found] == [
            ["etcd", "etcdctl"], ["etcd", "etcdctl", "etcdutl"], ["etcd", "etcdctl"],
        ]  # fmt: skip

    def test_kubernetes_packages_install_programs_where_units_expect_them(self) -> None:
        laid = files(replace(POD_SHAPE, shape="kubeadm"), 1)
        assert "/usr/bin/kubeadm" in laid
        assert not {"/usr/local/bin/kubeadm", "/usr/bin/crictl"} & laid.keys()
        assert b"=/usr/bin/kubelet $KUBELET" in laid["/etc/systemd/system/kubelet.service.d/10-kubeadm.conf"].content


class TestInstallerShapes:
    def lay(self, shape: str) -> list[dict[str, NodeFile]]:
        wanted = replace(SHAPE, shape=shape)
        trust = new_trust(wanted, NODES)
        return [{each.path: each for each in node_files(wanted, n, NODES, trust, ssh_key())} for n in (1, 2)]

    def test_kubespray_runs_a_second_etcd_on_the_same_pair_and_sends_events_there(self) -> None:
        laid = self.lay("kubespray")[0]
        main, events = (set(laid[f"/etc/{name}.env"].content.decode().split()) for name in ("etcd", "etcd-events"))
        assert {"ETCD_PROXY=off", "ETCD_CERT_FILE=/etc/ssl/etcd/ssl/member-demo-1.pem"} <= main & events
        assert "ETCDCTL_CERT=/etc/ssl/etcd/ssl/admin-demo-1.pem" in main
        assert "ETCD_DATA_DIR=/var/lib/etcd-events" in events
        overrides = b"--etcd-servers-overrides=/events#https://172.30.7.11:2383;https://172.30.7.12:2383;"
        assert overrides in laid["/etc/systemd/system/kube-apiserver.service"].content

    def test_cfssl_has_one_pair_for_fifty_years_that_begins_with_its_authority(self) -> None:
        first, second = self.lay("cfssl")
        assert first["/etc/etcd/ssl/etcd.pem"] == second["/etc/etcd/ssl/etcd.pem"]
        pair, authority = (
            x509.load_pem_x509_certificate(first[f"/etc/etcd/ssl/{name}.pem"].content) for name in ("etcd", "ca")
        )
        assert pair.not_valid_before_utc == authority.not_valid_before_utc
        assert (pair.not_valid_after_utc - pair.not_valid_before_utc).days == 50 * 365
        assert b"--peer-cert-file=./ssl/etcd.pem" in first["/etc/systemd/system/etcd.service"].content

    def test_lab_with_next_etcd_has_an_archive_for_each_version(self) -> None:
        both = replace(POD_SHAPE, etcd="3.5", next_etcd="3.6")
        archives = {each.tag: get_archive(both, each).name for each in list_images(both) if each.name == "etcd"}
        assert archives == {"3.5.33-0": "etcd.tar", "3.6.14-0": "next-etcd.tar"}


class TestTrust:
    def test_lab_certificate_is_valid_only_for_its_authority(self) -> None:
        ours, theirs = create_authority("ours"), create_authority("theirs")
        cert = x509.load_pem_x509_certificate(ours.sign("client").cert)
        cert.verify_directly_issued_by(x509.load_pem_x509_certificate(ours.pair.cert))
        with pytest.raises(ValueError, match="does not match"):
            cert.verify_directly_issued_by(x509.load_pem_x509_certificate(theirs.pair.cert))

    def test_lab_kubeconfig_embeds_all_credentials(self) -> None:
        ca = create_authority("k")
        said = yaml.safe_load(format_kubeconfig("https://172.30.7.11:6443", ca.pair.cert, ca.sign("admin"), "admin"))
        assert said["current-context"] == said["contexts"][0]["name"]
        assert "client-key-data" in said["users"][0]["user"]

    def test_lab_known_hosts_pins_one_key_per_address(self, tmp_path: Path) -> None:
        write_known_hosts(tmp_path, {"172.30.7.11": ssh_key(), "172.30.7.12": ssh_key()})
        lines = (tmp_path / "known_hosts").read_text().splitlines()
        assert [line.split()[:2] for line in lines] == [
            ["172.30.7.11", "ssh-ed25519"],
            ["172.30.7.12", "ssh-ed25519"],
        ]


class TestBinaries:
    def test_etcd_build_requires_three_modules_at_same_version(self) -> None:
        text = binaries.go_mod(binaries.ETCD["3.6"], ())
        assert text.count("v3.6.14") == 3
        assert "replace" not in text

    def test_kubernetes_build_uses_published_staging_modules(self) -> None:
        text = binaries.go_mod(binaries.CONTROL_PLANE, ("k8s.io/api",))
        assert "replace k8s.io/api => k8s.io/api v0.34.3" in text

    def test_go_build_accepts_module_published_under_other_name(self) -> None:
        text = binaries.go_mod(binaries.CRICTL, ())
        assert "replace github.com/kubernetes-sigs/cri-tools => sigs.k8s.io/cri-tools v1.30.0" in text
