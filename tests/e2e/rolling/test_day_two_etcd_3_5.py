"""The runbooks between two disasters on etcd 3.5, as CentOS packages it."""

import pytest

from tests.support.e2e.day_two_versions import DayTwoTests

pytestmark = [pytest.mark.lab, pytest.mark.long]


class TestCentOs(DayTwoTests):
    etcd, shape, next_etcd = "3.5", "centos", "3.6"
