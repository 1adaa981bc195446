"""What a restore has taken away and brought back, by kind."""

import pytest

from quorate.etcd.key_differences import (
    KINDS_MAX,
    NAMES_MAX,
    KeyDifference,
    KeyRecord,
    compare_keys,
    encode_key_listing,
    get_resource_kind,
    limit_differences,
    parse_key_listing,
)


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("/registry/pods/default/web-0", "pods"),
        ("/registry/namespaces/default", "namespaces"),
        ("/registry/services/endpoints/default/web", "services"),
        ("/registry/batch.io/jobs/default/a", "batch.io/jobs"),
        ("/registry/cilium.io/ciliumendpoints/default/web-0", "cilium.io/ciliumendpoints"),
        ("/registry/health.k8s.io", "health.k8s.io"),
        ("cilium/state/x", "cilium"),
        ("/vault/core", "/vault"),
        ("key", "key"),
        ("", ""),
    ],
)  # fmt: skip
def test_object_kind_is_derived_from_key(name: str, kind: str) -> None:
    assert get_resource_kind(name) == kind


def test_key_comparison_reports_gone_returned_and_older_keys() -> None:
    before = {"/registry/pods/a/new": 9, "/registry/pods/a/changed": 8, "/registry/pods/a/same": 2, "k": 7}
    after = {"/registry/pods/a/changed": 3, "/registry/pods/a/same": 2, "/registry/secrets/a/deleted": 4}
    names = ("-/registry/pods/a/new", "</registry/pods/a/changed")
    assert compare_keys(before, after) == (
        KeyDifference("pods", 1, 0, 1, names),
        KeyDifference("k", 1, 0, 0, ("-k",)),
        KeyDifference("secrets", 0, 1, 0, ("+/registry/secrets/a/deleted",)),
    )
    assert compare_keys(before, before) == ()


def test_key_comparison_leaves_out_the_keys_of_quorate() -> None:
    before, after = {"quorate/probe/drill-1": 5, "quorate-shop/a": 6}, {"quorate/canary/restore-2": 9}
    assert compare_keys(before, after) == (KeyDifference("quorate-shop", 1, 0, 0, ("-quorate-shop/a",)),)


def test_key_comparison_names_few_keys_and_counts_all() -> None:
    (found,) = compare_keys({f"k/{number:02}": 1 for number in range(30)}, {})
    assert (found.gone, found.names) == (30, tuple(f"-k/{number:02}" for number in range(NAMES_MAX)))


def test_key_comparison_shortens_long_names() -> None:
    (found,) = compare_keys({"k" * 100_000: 1}, {})
    assert (found.kind, found.names) == ("k" * 399 + "…", ("-" + "k" * 399 + "…",))


def test_key_comparison_merges_surplus_kinds() -> None:
    found = compare_keys({f"kind{number}/x": 1 for number in range(KINDS_MAX + 5)}, {})
    assert len(found) == KINDS_MAX + 5
    short = limit_differences(found)
    assert (short[:-1], short[-1]) == (found[:KINDS_MAX], KeyDifference("5 more kinds", 5, 0, 0))


def test_key_list_is_read_back_for_any_key_name() -> None:
    keys = [KeyRecord("a\n[1]", 3), KeyRecord("ä\\x00", 4), KeyRecord("", 1)]
    assert parse_key_listing(b"".join(encode_key_listing(keys))) == {"a\n[1]": 3, "ä\\x00": 4, "": 1}
    assert parse_key_listing(b"") == {}
