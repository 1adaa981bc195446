"""Members and API servers as people write them."""

import pytest

from quorate.inventory.machines import Kubernetes, Member


@pytest.mark.parametrize("url", ["https://10.0.0.1:2380/", "https://[fd00::1]:2380/", "http://a.example.com:2380//"])
def test_trailing_slash_of_url_is_removed(url: str) -> None:
    """etcd itself refuses a URL with a path, and it would do so in the middle of a restore."""
    member = Member(name="a", host="a", peer_urls=(url,), client_urls=(url,))
    kubernetes = Kubernetes(kubeconfig="file:/k", api_urls=(url,))
    assert member.peer_urls == member.client_urls == kubernetes.api_urls == (url.rstrip("/"),)
