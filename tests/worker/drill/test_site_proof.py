"""The drill `site-loss` up to the sandbox, with a real kit, real keys and a real bundle. No machine answers."""

import hashlib
import time
import zipfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import paramiko
import pytest
import yaml
from pyrage import x25519

from activities.adapters.crypto.x509 import X509Issuer
from activities.adapters.local.local_secrets import LocalSecrets
from activities.drill.site_proof import NO_TRUST_FINDING, SiteProofActivities, require_authority_keys
from activities.engine.step_context import begin_step
from activities.restore.site.survey import BundleOpener
from activities.streams.codecs import compress_zstd
from quorate.backup.bundle import write_bundle_tar
from quorate.backup.catalogue import Encryption, ManifestBundle, ManifestHash
from quorate.backup.recovery_kit import KIT_CONTENTS_FILE, KIT_INVENTORY_FILE, Kit
from quorate.backup.signatures import sign_manifest
from quorate.common.errors import Refusal
from quorate.drill.authorization import build_drill_request
from quorate.drill.runbook import DrillRequest, DrillStepInput, SiteProofResult
from quorate.drill.site_proof import require_site_keys
from quorate.inventory.models import Cluster
from quorate.inventory.parser import parse_inventory
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.remote.command import Ticket
from tests.fakes.sshd import sshd
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.backup.signing import FOREIGN_KEY, SIGNING_KEY
from tests.support.cluster.demo_cluster import SNAPSHOT_BYTES
from tests.support.journal import MemoryJournal
from tests.support.k3s_data import seal_bootstrap
from tests.support.restore.lost_site import OLD, build_entry, pack_node
from tests.support.services import memory_services
from worker.runtime.wiring import build_ssh_hosts
from worker.scenarios import find_scenario
from worker.service.kit import describe_content, read_kit_settings

AGE_KEY = x25519.Identity.generate()
RECIPIENTS = (str(AGE_KEY.to_public()),)


@dataclass
class Site:
    """The daemon trusts the signer and has the key. A test changes what the kit or the backup has."""

    folder: Path
    kit_fields: dict[str, Any] = field(default_factory=dict)
    kit_key_path: str = "age.key"
    has_ca_key: bool = True
    sandbox: dict[str, Any] | None = None  # of a server that the test runs

    def format_inventory(self, key_path: str = "age.key", **fields: object) -> str:
        entry = build_entry(OLD) | {
            "trust": [SIGNING_KEY.public_key],
            "sandbox": self.sandbox or {"host": "10.0.0.99"},
            "drills": {"kit": f"{self.folder}/kit.zip"},
            "backup": {
                "store": "here",
                "recipients": list(RECIPIENTS),
                "identities": [f"file:{self.folder}/{key_path}"],
            },
        }
        clusters = {"demo": {name: value for name, value in (entry | fields).items() if value}}
        top = {"apiVersion": "quorate/v1", "state_dir": f"{self.folder}/state"}
        return yaml.safe_dump(top | {"stores": {"here": {"directory": "/backups"}}, "clusters": clusters})

    def build_request(self, **fields: object) -> DrillRequest:
        inventory = parse_inventory(self.format_inventory("age.key", **fields), "quorate.yaml")
        return build_drill_request(inventory, "demo", find_scenario("site-loss"), "drill-1", "ada")

    def write_kit(self) -> None:
        text = self.format_inventory(self.kit_key_path, **self.kit_fields).encode()
        contents = {KIT_INVENTORY_FILE: describe_content(text)}
        kit = Kit(made_at=BACKUP_TIME, version="1", python="3", clusters=("demo",), bring={}, contents=contents)
        with zipfile.ZipFile(self.folder / "kit.zip", "w") as archive:
            archive.writestr(KIT_INVENTORY_FILE, text)
            archive.writestr(KIT_CONTENTS_FILE, kit.encode())

    def run_drill(self) -> SiteProofResult:
        """Store a backup. Without `sandbox` it has no digest, so that the drill ends before it asks a machine."""
        (self.folder / "age.key").write_text(str(AGE_KEY))
        store = MemoryStore()
        hosts = build_ssh_hosts(LocalSecrets({}), lambda _: False) if self.sandbox else None
        services = memory_services(lambda _: MemoryJournal(), hosts=hosts, stores=MemoryStores(store))
        nodes = (pack_node(name, host, OLD, has_ca_key=self.has_ca_key) for name, host in OLD.items())
        tar = b"".join(write_bundle_tar(self.format_inventory(), nodes))
        stored = b"".join(services.cipher.encrypted(compress_zstd((tar,)), RECIPIENTS))
        bundle = ManifestBundle(
            key=f"{manifest().directory}/bundle.tar.zst.age",
            size_bytes=len(tar),
            sha256=hashlib.sha256(tar).hexdigest(),
            stored_bytes=len(stored),
            stored_sha256=hashlib.sha256(stored).hexdigest(),
            files={},
        )
        fields = {"bundle": bundle, "encryption": Encryption(recipients=RECIPIENTS), "key": f"{manifest().key}.age"}
        digest = {"hash_kv": ManifestHash(hash=7, revision=41, compact_revision=-1)} if self.sandbox else {}
        backup = sign_manifest(manifest().model_copy(update={**fields, **digest}), SIGNING_KEY)
        store.objects |= {backup.manifest_key: backup.encode(), backup.key: SNAPSHOT_BYTES, bundle.key: stored}
        opener = BundleOpener(services.cipher, LocalSecrets({}), services.certificates, X509Issuer(), time)
        activities = SiteProofActivities(services, opener, read_kit_settings)
        task = DrillStepInput(self.build_request(), "prove-site", 1)
        return activities.prove_site(begin_step(services, task, Ticket("drill-1", 1, 1, "prove-site")))


def get_failure(site: Site) -> str:
    site.write_kit()
    *passed, failed = site.run_drill().checks
    assert ([each.passed for each in passed], failed.passed) == ([True] * len(passed), False)
    return f"{failed.id}: {failed.observed}"


def test_sound_kit_and_bundle_give_the_files_of_every_new_machine(tmp_path: Path) -> None:
    Site(tmp_path).write_kit()
    result = Site(tmp_path).run_drill()
    observed = {each.id: each.observed for each in result.checks if each.passed}
    assert (list(observed), result.proved, result.findings) == (["kit", "signer", "bundle", "files"], None, ())
    assert observed["kit"].endswith(f"you must also keep file:{tmp_path}/age.key")
    assert observed["files"].endswith("files for 198.51.100.3")


def test_drill_fails_if_the_bundle_has_no_key_of_the_authority(tmp_path: Path) -> None:
    failure = get_failure(Site(tmp_path, has_ca_key=False))
    assert failure.startswith("files: ")
    assert "CN=etcd-ca" in failure


def test_drill_fails_if_only_the_daemon_trusts_the_signer(tmp_path: Path) -> None:
    failure = get_failure(Site(tmp_path, {"trust": [FOREIGN_KEY.public_key]}))
    assert failure.startswith("signer: ")
    assert failure.endswith("is not listed in `trust` of the kit's inventory")


def test_drill_fails_if_the_key_that_the_kit_names_does_not_open_the_backup(tmp_path: Path) -> None:
    (tmp_path / "other.key").write_text(str(x25519.Identity.generate()))
    assert get_failure(Site(tmp_path, kit_key_path="other.key")).startswith("bundle: ")


def test_drill_fails_if_the_kit_needs_a_key_from_the_state_directory(tmp_path: Path) -> None:
    assert "is in the state directory" in get_failure(Site(tmp_path, kit_key_path="state/age.key"))


def test_drill_fails_without_the_file_of_the_kit(tmp_path: Path) -> None:
    (failed,) = Site(tmp_path).run_drill().checks
    assert (failed.id, failed.observed, failed.passed) == ("kit", f"{tmp_path}/kit.zip does not exist", False)


def test_unpinned_sandbox_leads_to_hosts_trust_and_needs_no_cleaning(tmp_path: Path) -> None:
    key = paramiko.ECDSAKey.generate()
    key.write_private_key_file(f"{tmp_path}/id")
    with sshd(key) as server:
        ssh = {"user": "root", "identity": f"file:{tmp_path}/id", "known_hosts": f"{tmp_path}/known_hosts"}
        failure = get_failure(Site(tmp_path, sandbox={"host": "127.0.0.1", "ssh": ssh | {"port": server.port}}))
    assert "nothing was sent to it; next: quorate hosts trust sandbox --fingerprint" in failure
    assert "remove" not in failure


def test_kit_without_trust_is_a_finding(tmp_path: Path) -> None:
    Site(tmp_path, {"trust": None}).write_kit()
    assert Site(tmp_path).run_drill().findings == (NO_TRUST_FINDING,)


@pytest.mark.parametrize(
    ("fields", "need"),
    [({"drills": None}, "drills.kit"), ({"sandbox": None}, "sandbox.host"), ({"sandbox": "member"}, "sandbox.host")],
)
def test_drill_is_refused_without_a_kit_or_a_sandbox_machine(
    tmp_path: Path, fields: dict[str, Any], need: str
) -> None:
    with pytest.raises(Refusal, match=need):
        Site(tmp_path).build_request(**fields)


def test_k3s_backup_without_the_token_gives_no_files() -> None:
    bundle = ManifestBundle(key="k", size_bytes=1, sha256="0" * 64, stored_bytes=1, stored_sha256="0" * 64, files={})
    settings = Cluster.model_validate(build_entry(OLD)).model_copy(update={"distribution": "k3s"})
    with pytest.raises(Refusal, match="does not have the server token"):
        require_site_keys(settings, manifest().model_copy(update={"bundle": bundle}), ())


def test_only_the_token_of_the_data_opens_the_authorities_of_k3s() -> None:
    values = dict([seal_bootstrap("word", dict.fromkeys(BOOTSTRAP_FILES, b"content"))])
    require_authority_keys(values, b"K10::server:word\n")
    for token in (b"K10::server:stale\n", b""):
        with pytest.raises(Refusal, match="does not open the authorities"):
            require_authority_keys(values, token)
    with pytest.raises(Refusal, match=r"has no tls/client-ca\.key"):
        require_authority_keys(dict([seal_bootstrap("word", {"ServerCAKey": b"content"})]), b"word")
