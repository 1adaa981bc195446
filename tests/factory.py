"""The name that tests/released imports from here; nothing there is ever changed."""

from tests.support.cluster.demo_cluster import LIVE

__all__ = ["LIVE"]
