"""The draft of a protected cluster, and what it makes of backups that the store has already."""

import re
from dataclasses import replace

import pytest

from activities.adapters.crypto.signatures import SshSignatures
from quorate.cluster.discovery.backup_settings import Protection
from quorate.cluster.discovery.credential_files import DraftValue, build_tls_values
from quorate.cluster.discovery.earlier_backups import explain_lost_data, list_cluster_names, list_signers
from quorate.cluster.discovery.inventory_draft import DraftInput, draft_inventory
from quorate.etcd.members import EtcdStatus
from quorate.inventory.models import Cluster
from quorate.inventory.parser import parse_inventory
from quorate.inventory.stores import Store
from quorate.inventory.writer import format_inventory
from tests.support.backup.manifests import prod_manifest
from tests.support.backup.signing import FOREIGN_KEY, SIGNING_KEY, sign_anew, strip_signature
from tests.support.cluster.demo_cluster import SSH
from tests.support.node.visited_nodes import visited_node

NODE = visited_node("a", answers="a")
PROTECTION = Protection("offsite", Store(directory="/b"), "age1abc", ("file:/age.key",), (SIGNING_KEY.public_key,))


def format_draft(protection: Protection | None) -> str:
    tls = build_tls_values((NODE,), "/pki", fetched=True)
    given = DraftInput(DraftValue("prod"), "/state", "/b", SSH, tls, DraftValue(""), protection=protection)
    return format_inventory(draft_inventory(given, (NODE,)).entries)


def read_cluster(text: str) -> Cluster:
    return parse_inventory(text, "quorate.yaml").clusters["prod"]


def test_protected_draft_needs_no_edit() -> None:
    text = format_draft(PROTECTION)
    cluster = read_cluster(text)
    assert "DECIDE" not in text
    assert cluster.backup.schedule and cluster.backup.first_at_once and cluster.backup.retention
    assert cluster.backup.continuous
    assert (cluster.backup.recipients, cluster.trust) == (("age1abc",), PROTECTION.trust)


@pytest.mark.parametrize("protection", [None, PROTECTION])
def test_draft_has_a_console_on_loopback(protection: Protection | None) -> None:
    console = parse_inventory(format_draft(protection), "quorate.yaml").console
    assert console and console.listen == "127.0.0.1:9643"


def test_draft_for_store_with_backups_removes_and_displaces_none() -> None:
    careful = replace(PROTECTION, has_backups=True, why_unscheduled="It is empty")
    cluster = read_cluster(format_draft(careful))
    assert (cluster.backup.retention, cluster.backup.schedule, cluster.trust) == (None, None, PROTECTION.trust)
    assert cluster.backup.continuous is None


@pytest.mark.parametrize("protection", [None, replace(PROTECTION, has_backups=True)])
def test_commented_lines_are_valid_once_turned_on(protection: Protection | None) -> None:
    text = format_draft(protection)
    off, on = read_cluster(text), read_cluster(re.sub(r"(?m)^( *)# ", r"\1", text))
    assert (off.sandbox, off.backup.retention, off.backup.restore_within) == (None, None, None)
    assert on.sandbox and on.backup.retention and on.backup.restore_within


def test_signers_are_listed_only_for_true_signatures() -> None:
    signed = prod_manifest(0)
    forged = prod_manifest(1).model_copy(update={"signature": sign_anew(prod_manifest(0), FOREIGN_KEY).signature})
    garbled = prod_manifest(2).model_copy(update={"signature": "x"})
    signers = list_signers((signed, forged, garbled, strip_signature(prod_manifest(3))), SshSignatures())
    assert [(each.key, len(each.backups)) for each in signers] == [(SIGNING_KEY.public_key, 1), ("", 1)]


def test_only_names_with_manifests_count_as_clusters() -> None:
    keys = (prod_manifest().manifest_key, "stage/canary/store-2026-01-01", "/manifest.json", "x/manifest.json")
    assert list_cluster_names(keys) == ("prod",)


@pytest.mark.parametrize(
    ("cluster_id", "revision", "reason"),
    [("c1", 100, ""), ("c1", 1, "is at revision 1,"), ("c2", 900, "has the id c2,"), ("c3", 5, "")],
)
def test_cluster_continues_backup_by_its_id_and_revision_or_after_restore(
    cluster_id: str, revision: int, reason: str
) -> None:
    assert isinstance(NODE.etcd, EtcdStatus)
    node = replace(NODE, etcd=replace(NODE.etcd, cluster_id=cluster_id, revision=revision))
    found = explain_lost_data(prod_manifest(cluster_id="c1", revision=100), (node,), {"c3"})
    assert reason in found if reason else not found
