"""YAML from a node that is nested too deeply counts as unreadable, like any other broken file."""

import base64

import pytest

from quorate.kubernetes.kubeadm import parse_config
from quorate.node.facts.effective_flags import parse_config_file
from quorate.node.facts.processes import parse_pod_manifest


@pytest.mark.parametrize("text", ["a: " + "[" * 600 + "]" * 600, "a: &a {b: *a}"], ids=["deep", "endless"])
def test_yaml_that_is_nested_too_deeply_is_unreadable(text: str) -> None:
    encoded = base64.b64encode(text.encode()).decode()
    assert (parse_config(text), parse_config_file(encoded), parse_pod_manifest("/a.yaml", encoded)) == ({}, None, ())
