"""A field that is added to a plan says so, and then leaves the digests of older plans as they are."""

from collections.abc import Iterator
from dataclasses import MISSING, dataclass, is_dataclass
from typing import Annotated, Any, get_args, get_type_hints

from pydantic import BaseModel
from pydantic_core import PydanticUndefined

from quorate.common.digest_fields import (
    Added,
    Coverage,
    InnerFields,
    NotApproved,
    dump_covered_fields,
    read_digest_fields,
)
from quorate.engine.approved_plan import ApprovedPlan
from quorate.inventory.stores import Store

# The fields without an annotation. A new class gets a row. A change to a row changes the digests of approved plans.
FIRST_FIELDS = {
    "ApiDrain": "node drained others",
    "ApprovedPlan": (
        "runbook cluster cluster_id snapshot store shares steps bump overrides people approvers kubeconfig api_urls"
    ),
    "AuthorityKey": "cert key member",
    "AuthorityPlaces": "public_key holders files",
    "BlockedAddresses": "addresses ports unit",
    "BundleRef": "key sha256 stored_sha256",
    "ClientFirewall": "unit ports firewall",
    "EtcdRelease": "version source programs image",
    "EtcdTarget": "name url ca cert key dial",
    "FileLocation": "path member",
    "FirstMember": "member waiting api_nodes",
    "FormerAddress": "member peer_urls client_url",
    "JoinFile": "path text url",
    "JoinSettings": "api_port cri_socket kubelet_flags taints patches_dir",
    "JoiningEtcd": "process binary user flags",
    "Jump": "host port user identity certificate known_hosts host_name host_key_alias",
    "K0sUnit": "role unit ports grace_s before",
    "K3sUnit": "role unit ports grace_s before",
    "LeaderElection": "role lease certain",
    "LeafRenewal": "uses cert key serial signer adds",
    "MemberReplacement": "member former joiner",
    "MemberSource": "member how scratch",
    "ListedMember": "id name peer_urls client_urls learner own_name",
    "Moment": "backup chain revision chain_hash not_before not_after",
    "MomentSource": "moment manifest_key manifest_sha256",
    "Node": "name host ssh lock_dir cluster",
    "NodePlan": "node machine member peer_urls target etcd control clients data_dir owner mode tool",
    "ObjectName": "api_version kind namespace name",
    "Omission": "subject reason fields next",
    "OtherEtcd": "node unit client_url peer_url peer_cert cluster_id",
    "ReleaseProgram": "name size_bytes sha256 path",
    "Reversion": "namespace prefix seen_revision items left_alone",
    "RevertItem": "key revision fields",
    "Rke2Unit": "role unit ports grace_s before",
    "SettingsEdit": "files flags images",
    "Signer": "name key",
    "SiteMachine": "name host peer_urls client_urls node_name template",
    "SiteMove": "old new authority controllers enables has_kubelet",
    "SnapshotRef": (
        "id key revision cluster_id created_at size_bytes sha256 db_sha256 stored_bytes stored_sha256 "
        "etcd_version keys compressed"
    ),
    "Ssh": "user identity known_hosts port sudo connect_timeout_s proxy_command host_name host_key_alias",
    "SnapshotFile": "location size_bytes sha256 db_sha256 revision version members auth",
    "StaticPod": "role manifest ports grace_s before",
    "Step": "key title verb place roles undo patience_s expected_s commits",
    "StepDetail": "serving member_id joiner restarts edit moved release authority urls",
    "StoredTool": "key program version size_bytes sha256 stored_sha256",
    "SystemdUnit": "role unit ports grace_s before",
    "TemporaryEtcd": "process binary name user data_dir wal_dir tls",
    "TextSearch": "where text",
    "Undeletion": "namespace selectors moment creates binds completes",
    "VolumeBinding": "claim volume",
    "WaitingNode": "member joiner blocked client_urls",
}


def list_classes(hint: Any) -> Iterator[type]:
    """List the classes of all values that the digest covers. Of a store it covers only the URL."""
    if isinstance(hint, type) and issubclass(hint, tuple):
        yield hint
    elif isinstance(hint, type) and hint is not Store and (issubclass(hint, BaseModel) or is_dataclass(hint)):
        yield hint
        hints = get_type_hints(hint)
        for name, field in read_digest_fields(hint).items():
            if field.coverage is not Coverage.NEVER:
                yield from list_classes(hints[name])
    for argument in get_args(getattr(hint, "__value__", hint)):
        yield from list_classes(argument)


def list_unmarked_fields(kind: type) -> list[str]:
    if issubclass(kind, tuple):  # it is written as a list, so it cannot get another field
        return list(get_type_hints(kind))
    return [name for name, each in read_digest_fields(kind).items() if each.coverage is Coverage.ALWAYS]


def test_every_new_field_of_a_plan_is_marked() -> None:
    found = {kind.__name__: " ".join(list_unmarked_fields(kind)) for kind in list_classes(ApprovedPlan)}
    assert found == FIRST_FIELDS, (
        "write a new field as Added[...] or NotApproved[...]: see quorate/common/digest_fields.py"
    )


def test_every_marked_field_has_a_default_for_older_payloads() -> None:
    assert [
        f"{kind.__name__}.{name}"
        for kind in list_classes(ApprovedPlan)
        if not issubclass(kind, tuple)
        for name, each in read_digest_fields(kind).items()
        if each.coverage is not Coverage.ALWAYS and each.default in (MISSING, PydanticUndefined)
    ] == []


@dataclass(frozen=True)
class Unit:
    name: str = ""
    ports: Added[tuple[int, ...]] = ()
    is_enabled: Added[bool] = True
    state: NotApproved[str] = ""


@dataclass(frozen=True)
class Machine:
    unnamed: Annotated[tuple[Unit, ...], InnerFields(Coverage.NEVER, "name")]
    named: Unit


def test_added_field_is_covered_unless_it_has_its_default() -> None:
    assert dump_covered_fields(Unit(state="failed")) == {"name": ""}
    assert dump_covered_fields(Unit("a", (1,), is_enabled=False)) == {"name": "a", "ports": [1], "is_enabled": False}


def test_coverage_of_inner_fields_applies_only_inside_its_field() -> None:
    assert dump_covered_fields(Machine((Unit("a"),), Unit("b"))) == {"unnamed": [{}], "named": {"name": "b"}}
