"""What etcd is told on its command line, at a backup and before a restore."""

import pytest

from quorate.node.facts.probe import UnitState
from quorate.node.flags.unknown_flags import list_changed_flags, record_flags

ETCD = "/usr/bin/etcd"
THEN = {"name": "m2", "quota-backend-bytes": "8589934592", "listen-client-urls": "https://10.0.0.2:2379"}
SAME = (ETCD, "--name=m2", "--quota-backend-bytes", "8589934592", "--listen-client-urls=https://10.0.0.2:2379")


def unit(argv: tuple[str, ...]) -> UnitState:
    return UnitState("etcd.service", "loaded", "active", argv=argv)


@pytest.mark.parametrize(
    ("argv", "differences"),
    [
        (SAME, []),
        (
            (*SAME, "--quota-backend-bytes=4294967296"),
            ["--quota-backend-bytes is 4294967296, at the backup it was 8589934592"],
        ),
        (SAME[:4], ["--listen-client-urls is not set, at the backup it was https://10.0.0.2:2379"]),
        ((*SAME, "--client-cert-auth"), ["--client-cert-auth is true, at the backup it was not set"]),
        ((*SAME, "--listen-metrics-urls="), ["--listen-metrics-urls is empty, at the backup it was not set"]),
    ],
)
def test_changed_flag_is_reported_with_both_values(argv: tuple[str, ...], differences: list[str]) -> None:
    assert list(list_changed_flags(unit(argv), THEN)) == differences


@pytest.mark.parametrize(
    "flag",
    [
        "--initial-cluster=m2=https://10.0.0.2:2380",
        "--initial-cluster-state=existing",
        "--initial-cluster-token=other",
        "--discovery=https://discovery.etcd.io/1f",
        "--data-dir=/elsewhere",
        "--initial-advertise-peer-urls=https://10.0.0.3:2380",
    ],
)
def test_bootstrap_and_inventory_flags_are_not_compared(flag: str) -> None:
    assert list(list_changed_flags(unit((*SAME, flag)), THEN)) == []


def test_flags_with_unresolved_variables_are_not_compared() -> None:
    stopped = (ETCD, "--name=${NAME}", "--quota-backend-bytes=${QUOTA}", "$MORE")
    assert not unit(stopped).whole
    assert list(list_changed_flags(unit(stopped), THEN)) == []
    assert list(list_changed_flags(unit((*stopped, "--listen-client-urls=http://0.0.0.0:2379")), THEN)) == [
        "--listen-client-urls is http://0.0.0.0:2379, at the backup it was https://10.0.0.2:2379"
    ]


@pytest.mark.parametrize(
    ("word", "flag"),
    [
        ("--auth-token=jwt,priv-key=/k", {"auth-token": "***"}),
        ("--discovery=https://discovery.etcd.io/1f", {"discovery": "***"}),
        ("--discovery-password=hunter2", {"discovery-password": "***"}),
        ("--log-level=warn", {"log-level": "warn"}),
    ],
)
def test_secret_flag_values_are_masked(word: str, flag: dict[str, str]) -> None:
    assert record_flags(unit((ETCD, word))) == flag
    assert record_flags(unit((ETCD, *word.split("=", 1)))) == flag


@pytest.mark.parametrize(
    ("argv", "then", "count"),
    [((ETCD,), {}, 0), ((ETCD,), {"enable-v2": "false"}, 1), ((ETCD, "--enable-v2=true"), {}, 1)],
)
def test_variable_with_a_digit_that_an_older_backup_lacks_is_no_difference(argv, then, count: int) -> None:
    now = UnitState("etcd.service", argv=argv, merged_flags={"enable-v2": "true"})
    assert len(list(list_changed_flags(now, then))) == count
