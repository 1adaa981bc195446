"""The static pods of a virtual IP are recognised alike in a bundle and on a node."""

import subprocess

import pytest

from quorate.node.facts.static_pods import build_endpoint_pod_listing, is_endpoint_pod


@pytest.mark.parametrize(
    ("image", "serves"),
    [
        ("ghcr.io/kube-vip/kube-vip:v0.8.9", True),
        ("'osixia/keepalived:2.0.17'", True),
        ("haproxy", True),
        ("haproxytech/haproxy-alpine@sha256:00", True),
        ("ghcr.io/kube-vip/kube-vip-cloud-provider:v0.0.10", False),
        ("prom/haproxy-exporter:v0.15.0", False),
        ("ingress-nginx/controller:v1.11.0", False),
    ],
)
def test_only_the_last_part_of_an_image_counts(tmp_path, image, serves):
    manifest = tmp_path / "pod.yaml"
    manifest.write_text(f"hostNetwork: true\ncontainers:\n  - image: {image}\n    name: pod\n")
    listed = subprocess.check_output(build_endpoint_pod_listing(str(tmp_path)).argv, text=True).split()
    assert (is_endpoint_pod(manifest.read_bytes()), listed == [str(manifest)]) == (serves, serves)


@pytest.mark.parametrize("network", ["", "hostNetwork: false\n"])
def test_web_server_with_a_network_of_its_own_serves_no_virtual_ip(tmp_path, network):
    manifest = tmp_path / "static-web.yaml"
    manifest.write_text(f"{network}containers:\n  - image: nginx\n")
    listed = subprocess.check_output(build_endpoint_pod_listing(str(tmp_path)).argv, text=True)
    assert (is_endpoint_pod(manifest.read_bytes()), listed) == (False, "")
