"""What the webhook of a real daemon gets for a lost quorum, a wrong key and old damage."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.e2e.alerting_daemon import AlertingDaemon, run_alerting_daemon
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.server, pytest.mark.long]


@pytest.fixture
def daemon(tmp_path: Path, temporal_binary: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[AlertingDaemon]:
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with run_alerting_daemon(tmp_path, temporal_binary, store_names=("first",)) as running:
        yield running


def test_each_cause_sends_one_alert_and_its_end(daemon: AlertingDaemon) -> None:
    product, (store,), (first, *others) = daemon.product, daemon.stores, daemon.etcd.members
    for each in others:
        each.kill()
    daemon.wait_for_messages(1)
    for each in others:
        each.start()
    daemon.wait_for_messages(2)

    with store.use_wrong_key():
        product.json("backup", "demo", exit_code=10)
        assert "the secret key is wrong" in daemon.wait_for_messages(3)[-1]["why"]
    daemon.wait_for_messages(4)

    with first.at() as etcd:
        etcd.put("newer", b"value")
    wait_until(lambda: product.run("backup", "demo").returncode == 0, poll_s=1)
    min((store.folder / "data").glob("*/quorate/demo/*/*/snapshot.*")).write_bytes(b"damaged")
    verify = ("snapshots", "verify", "demo", "--all")
    for _ in range(2):
        assert "--accept" in product.json(*verify, exit_code=3)["findings"][0]
    daemon.wait_for_messages(5)
    product.json(*verify, "--accept", "a bad disk")
    assert product.json(*verify)["outcome"] == "sound"

    outcomes = [each["outcome"] for each in daemon.wait_for_messages(6)]
    assert outcomes == ["no-quorum", "resolved", "blocked", "resolved", "unsound", "resolved"]
