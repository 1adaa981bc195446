import pytest

from quorate.node.facts.effective_flags import is_same_value


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("https://10.0.0.1:2380,https://a:2380", "https://A:2380/, https://10.0.0.1:2380"),
        ("/var/lib/etcd", "//var/lib/./etcd/"),
        ("true", "1"),
        ("False", "0"),
        ("5m", "300s"),
        ("1h0m0s", "60m"),
        ("['TLS_A', 'TLS_B']", "TLS_A,TLS_B"),
    ],
)
def test_differently_written_flag_values_are_equal(one: str, other: str) -> None:
    assert is_same_value(one, other)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("https://a:2380", "http://a:2380"),
        ("/var/lib/etcd", "/var/lib/etcd2"),
        ("5m", "5s"),
        ("8", "80"),
        ("a", "A"),
        ("24h", "1d"),
    ],
)
def test_flag_values_with_other_meaning_are_different(one: str, other: str) -> None:
    assert not is_same_value(one, other)
