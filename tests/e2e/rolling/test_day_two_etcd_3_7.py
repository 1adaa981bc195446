"""The runbooks between two disasters on etcd 3.7, on hardened nodes."""

import pytest

from tests.support.e2e.day_two_versions import DayTwoTests

pytestmark = [pytest.mark.lab, pytest.mark.long]


class TestHardenedNodes(DayTwoTests):
    etcd, shape, next_etcd = "3.7", "hardened", "3.6"
    has_sandbox = False
