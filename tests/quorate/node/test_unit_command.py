"""The command line of a unit that does not run, as systemd and a shell would read it."""

import pytest

from quorate.node.facts.unit_command import (
    UnitScript,
    parse_environment,
    parse_environment_file,
    resolve_unit_command,
)

ETCD = ("etcd",)
SCRIPT = """#!/bin/sh
# /usr/bin/etcd --data-dir=/old
set -e
DATA=/srv/kv
export ETCD_WAL_DIR=/fast/wal
mkdir -p /var/lib/etcd && chown etcd:etcd /var/lib/etcd
exec /usr/local/bin/etcd --name=kim \\
  --data-dir="$DATA" "$@" >>/var/log/etcd.log 2>&1
"""


def argv(text: str, **variables: str) -> tuple[str, ...]:
    return resolve_unit_command(tuple(text.split()), ETCD, variables).argv


@pytest.mark.parametrize(
    ("unit", "wanted"),
    [
        ("/usr/bin/etcd $OPTS", ("/usr/bin/etcd", "--name=kim", "--data-dir=/srv/a b")),
        ("/usr/bin/etcd --name=${NAME}-$$1", ("/usr/bin/etcd", "--name=lee-$1")),
        ("/usr/bin/etcd $UNSET --name=${UNSET}x", ("/usr/bin/etcd", "--name=x")),
    ],
)
def test_unit_variables_are_expanded_like_systemd(unit: str, wanted: tuple[str, ...]) -> None:
    assert argv(unit, OPTS="--name=kim '--data-dir=/srv/a b'", NAME="lee") == wanted


@pytest.mark.parametrize(
    "unit",
    [
        '/bin/bash -c GOMAXPROCS=$(nproc) /usr/bin/etcd --name="${NAME}" --data-dir="/srv/kv"',
        "/bin/sh -c mkdir -p /srv/etcd; exec /usr/bin/etcd --name=$NAME --data-dir=${DIR:-/srv/kv} 2>&1",
        "/usr/bin/nice -n -5 /usr/bin/etcd --name=${NAME} --data-dir=/srv/kv",
        "/usr/bin/env GOGC=50 /usr/bin/etcd --name=${NAME} --data-dir=/srv/kv",
        "/usr/sbin/runuser -u etcd -- /usr/bin/etcd --name=${NAME} --data-dir=/srv/kv",
    ],
)
def test_etcd_command_is_found_behind_shells_and_wrappers(unit: str) -> None:
    assert argv(unit, NAME="kim") == ("/usr/bin/etcd", "--name=kim", "--data-dir=/srv/kv")


def test_etcd_command_is_found_in_script_with_its_exports() -> None:
    found = resolve_unit_command(
        ("/opt/start.sh", "--quota-backend-bytes=9"), ETCD, {"A": "b"}, UnitScript("/opt/start.sh", SCRIPT)
    )
    assert found.argv == ("/usr/local/bin/etcd", "--name=kim", "--data-dir=/srv/kv", "--quota-backend-bytes=9")
    assert found.environment == {"A": "b", "ETCD_WAL_DIR": "/fast/wal"}


def test_start_script_variables_may_come_from_file() -> None:
    script = UnitScript("/opt/start.sh", ". /etc/etcd.env\n/usr/bin/etcd --data-dir=$DIR\n", {"DIR": "/srv/kv"})
    assert resolve_unit_command(("/opt/start.sh",), ETCD, {}, script).argv == ("/usr/bin/etcd", "--data-dir=/srv/kv")


def test_start_script_without_visible_etcd_is_named() -> None:
    found = resolve_unit_command(("/opt/start.sh",), ETCD, {}, UnitScript("/opt/start.sh", "systemctl start kv\n"))
    assert (found.argv, found.script) == (("/opt/start.sh",), "/opt/start.sh")


def test_unresolved_unit_variable_is_kept() -> None:
    assert resolve_unit_command(("/usr/bin/etcd", "$OPTS"), ETCD).argv == ("/usr/bin/etcd", "$OPTS")


def test_environment_file_is_parsed_like_systemd() -> None:
    text = (
        '# a comment\r\n; another\nA="x y"\nB=\'$z\' \nC = one\\\ntwo\nD=a"b c"d\nexport E=f\nG=\nH="say \\"it\\""\n'
    )
    assert parse_environment_file(text) == {
        "A": "x y",
        "B": "$z",
        "C": "onetwo",
        "D": "ab cd",
        "G": "",
        "H": 'say "it"',
    }


def test_unit_environment_is_parsed_from_systemctl_output() -> None:
    assert parse_environment('ETCD_NAME=kim "OPTS=--a --b"') == {"ETCD_NAME": "kim", "OPTS": "--a --b"}
