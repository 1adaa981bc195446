"""The runbooks between two disasters on etcd 3.4, as Debian packages it."""

import pytest

from tests.support.e2e.day_two_versions import DayTwoTests

pytestmark = [pytest.mark.lab, pytest.mark.long]


class TestDebian(DayTwoTests):
    etcd, shape, next_etcd = "3.4", "debian", "3.5"
