"""The member list in a database; tests/contracts/test_etcd.py reads that of a real member."""

import json

import pytest

from quorate.common.errors import Corrupt
from quorate.etcd.members import ListedMember
from quorate.etcd.members_in_database import read_stored_members
from tests.fakes.database import database

ROWS = (
    {"id": 171, "peerURLs": ["https://a:2380"], "name": "a", "clientURLs": ["https://a:2379"]},
    {"id": 188, "peerURLs": ["https://b:2380"], "isLearner": True},
)


def read_from(data: bytes) -> tuple[ListedMember, ...]:
    return read_stored_members(lambda offset, size: data[offset : offset + size]).members


@pytest.mark.parametrize("split", [False, True])
def test_members_are_read_from_database(split: bool) -> None:
    data = database([[]], members=[json.dumps(row).encode() for row in ROWS], members_split=split)
    assert read_from(data) == (
        ListedMember("ab", "a", ("https://a:2380",), ("https://a:2379",)),
        ListedMember("bc", "", ("https://b:2380",), (), learner=True),
    )


@pytest.mark.parametrize(
    "data", [b"", database([[]]), database([[]], members=[b"{"]), database([[]], members=[b"{}"])]
)
def test_invalid_member_list_in_database_is_corrupt(data: bytes) -> None:
    with pytest.raises(Corrupt):
        read_from(data)
