"""`quorate set-flags` on static pods: kubeadm's record follows, also through a restore."""

import pytest

from quorate.kubernetes.kubeadm import read_etcd_arguments
from tests.support.e2e import rolling_work as work
from tests.support.e2e.flag_changes import QUOTA_MIB, fill_and_follow_advice

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.kubeadm]


@pytest.fixture(scope="module")
def small():
    yield from work.run_changing_lab("fk", control_plane="static-pods", quota_mib=QUOTA_MIB)


def read_recorded_quota(quorate):
    record = work.call_api(quorate, "GET", f"{work.SYSTEM_MAPS}/kubeadm-config")["data"]["ClusterConfiguration"]
    return int(read_etcd_arguments(record)["quota-backend-bytes"])


def test_full_quota_is_raised_and_stays_in_the_record_after_a_restore(small):
    before = small.backup()["snapshot"]
    fill_and_follow_advice(small)
    assert read_recorded_quota(small) == 128 << 20
    result = work.run_runbook(small, "restore", "--snapshot", before, *work.override("quorum-healthy"))
    assert (result["outcome"], result["worse"]) == ("restored", [])
    assert read_recorded_quota(small) == 128 << 20
