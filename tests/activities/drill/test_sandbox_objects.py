"""A namespace is read through an API server that serves more than it can, and what it does not say is named."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest

from activities.drill.sandbox_objects import DEFINITIONS, ELSEWHERE, VOLUMES, NamespaceObjects, parse_answer
from activities.drill.sandbox_session import list_secrets
from quorate.common.errors import BadInput, CommandFailed
from quorate.drill.sandbox.api_server import ApiAnswer
from tests.support.resource_definitions import resource_definition

ALL = ["create", "list"]


def answer(body: Mapping[str, Any], status: int = 200) -> ApiAnswer:
    return ApiAnswer(status, json.dumps(body).encode())


def resources(version: str, **kinds: str) -> ApiAnswer:
    each = [{"name": name, "kind": kind, "namespaced": True, "verbs": ALL} for name, kind in kinds.items()]
    return answer({"groupVersion": version, "resources": each})


def listed(*names: str, more: str = "") -> ApiAnswer:
    items = [{"metadata": {"name": name, "namespace": "shop", "uid": name}, "spec": {}} for name in names]
    return answer({"metadata": {"continue": more}, "items": items})


def untyped(each: dict[str, Any]) -> dict[str, Any]:
    """As in a list, where the items have no kind."""
    return {key: value for key, value in each.items() if key not in {"apiVersion", "kind"}}


def group(name: str, *versions: str) -> dict[str, Any]:
    named = [{"groupVersion": f"{name}/{version}"} for version in versions]
    return {"name": name, "versions": named, "preferredVersion": named[-1]}


@dataclass
class Backup:
    """Answers by path; what was asked is remembered."""

    answers: dict[str, ApiAnswer]
    asked: list[str] = field(default_factory=list)

    def get(self, path: str, accept: str = "") -> ApiAnswer:
        self.asked.append(path)
        parts = urlsplit(path)
        more = parse_qs(parts.query).get("continue", [""])[0]
        return self.answers.get(f"{parts.path}{more}", ApiAnswer(404, b'{"message": "not found"}'))


@pytest.fixture
def backup() -> Backup:
    home = "/namespaces/shop"
    groups = [group("apps", "v1beta1", "v1"), group("example.com", "v1"), group("metrics.k8s.io", "v1")]
    return Backup(
        {
            "/api/v1/namespaces/shop": answer({"metadata": {"name": "shop"}}),
            "/api/v1/namespaces": listed("default", "shop"),
            "/api/v1": resources(
                "v1", secrets="Secret", events="Event", persistentvolumeclaims="PersistentVolumeClaim"
            ),
            "/apis": answer({"groups": groups}),
            "/apis/apps/v1": resources("apps/v1", deployments="Deployment"),
            "/apis/apps/v1beta1": resources("apps/v1beta1", deployments="Deployment"),
            "/apis/metrics.k8s.io/v1": ApiAnswer(503, b"service unavailable"),
            DEFINITIONS: answer({"metadata": {}, "items": [untyped(resource_definition("Widget"))]}),
            VOLUMES: listed("pv-1"),
            f"/api/v1{home}/secrets": listed("a", more="x"),
            f"/api/v1{home}/secretsx": listed("b"),
            f"/api/v1{home}/persistentvolumeclaims": listed("data"),
            f"/apis/apps/v1{home}/deployments": listed("web"),
            f"/apis/example.com/v1{home}/widgets": ApiAnswer(500, b'{"message": "conversion webhook failed"}'),
        }
    )


def test_every_object_kind_is_read_once_in_pages(backup: Backup) -> None:
    found, asked = NamespaceObjects(backup).read("shop", ())  # type: ignore[arg-type]
    assert asked == ()
    assert [(each["kind"], each["metadata"]["name"]) for each in found.objects] == [
        ("Secret", "a"),
        ("Secret", "b"),
        ("PersistentVolumeClaim", "data"),
        ("Deployment", "web"),
    ]
    assert list(found.volumes) == ["pv-1"]
    assert found.definitions == (resource_definition("Widget"),)
    assert [path for path in backup.asked if "events" in path or "v1beta1/namespaces" in path] == []


def test_unreadable_kinds_are_reported_with_their_reason(backup: Backup) -> None:
    found, _ = NamespaceObjects(backup).read("shop", ())  # type: ignore[arg-type]
    assert [(each.kind, each.reason) for each in found.elsewhere] == [("metrics.k8s.io/v1", ELSEWHERE)]
    assert [(each.kind, each.reason) for each in found.unread] == [
        ("Widget", "it answers 500: conversion webhook failed")
    ]


def test_secrets_are_not_read_when_other_kinds_are_requested(backup: Backup) -> None:
    NamespaceObjects(backup).read("shop", ("deployment/web",))  # type: ignore[arg-type]
    assert [path for path in backup.asked if "secrets" in path] == []
    assert any("fieldSelector=metadata.name%3Dweb" in path for path in backup.asked)


@pytest.mark.parametrize(("namespace", "words"), [("shpo", ()), ("shop", ("deployment/wbe",))])
def test_missing_object_in_backup_points_to_previous_backup(
    backup: Backup, namespace: str, words: tuple[str, ...]
) -> None:
    with pytest.raises(BadInput, match="this backup has no") as refused:
        NamespaceObjects(backup, "look before").read(namespace, words)  # type: ignore[arg-type]
    assert refused.value.next == "look before"


def test_truncated_api_answer_is_not_quoted() -> None:
    """It may be half a Secret, and errors are in records and logs."""
    with pytest.raises(CommandFailed) as failed:
        parse_answer(ApiAnswer(0, b'HTTP/1.0 200 OK\r\n\r\n{"data": {"password": "eHl6enk='))
    assert "eHl6enk" not in str(failed.value)


def test_secrets_with_read_values_are_named() -> None:
    metadata = {"name": "db", "namespace": "shop"}
    whole = {"kind": "Secret", "metadata": metadata}
    assert list_secrets(answer(whole)) == ("shop/db",)
    assert list_secrets(answer({"kind": "SecretList", "items": [{"metadata": metadata}]})) == ("shop/db",)
    assert list_secrets(answer({"kind": "Table", "rows": [{"object": whole}]})) == ("shop/db",)
    part = {"kind": "PartialObjectMetadata", "metadata": metadata}
    assert list_secrets(answer({"kind": "Table", "rows": [{"object": part}]})) == ()
    assert list_secrets(answer({"kind": "ConfigMap", "metadata": metadata, "data": {"a": '"Secret'}})) == ()


def test_object_that_is_not_understood_is_reported_and_the_others_are_read(backup: Backup) -> None:
    items = [{"metadata": {"name": "no-uid"}}, {"metadata": {"name": "sound", "uid": "1"}}]
    backup.answers["/api/v1/namespaces/shop/secrets"] = answer({"metadata": {}, "items": items})
    backup.answers["/apis/apps/v1/namespaces/shop/deployments"] = ApiAnswer(200, b"[" * 100_000)
    found, _ = NamespaceObjects(backup).read("shop", ("secrets", "deployments"))  # type: ignore[arg-type]
    assert [each["metadata"]["name"] for each in found.objects] == ["sound"]
    assert [(each.kind, each.name) for each in found.unread] == [("Secret", "no-uid"), ("Deployment", "")]
