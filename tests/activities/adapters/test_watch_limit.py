"""The limit on etcd's answers never stops the change log."""

import asyncio
from contextlib import aclosing

import pytest

from activities.adapters.etcd import connection
from activities.adapters.etcd.watch import GrpcWatchedMembers
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, run_etcd
from tests.support.etcd.etcd_writer import EtcdWriter

pytestmark = pytest.mark.server


def test_whole_answer_beyond_the_limit_is_asked_for_again_in_fragments(tmp_path, monkeypatch):
    options = dict(connection.CHANNEL_OPTIONS) | {"grpc.max_receive_message_length": 3 << 20}
    monkeypatch.setattr(connection, "CHANNEL_OPTIONS", tuple(options.items()))

    async def watch_until(target, last):
        revisions = []
        async with (
            asyncio.timeout(60),
            GrpcWatchedMembers(ETCD_CLIENTS, None).connect(target) as member,
            aclosing(member.watch(2, fragments=False)) as answers,
        ):
            while last not in revisions:
                revisions += dict((await anext(answers)).revisions)
        return revisions

    with run_etcd("3.6", tmp_path, ("a",)) as etcd:
        last = EtcdWriter(etcd.first).write_keys(6, bytes(1 << 20))
        assert asyncio.run(watch_until(etcd.first.target, last)) == list(range(2, 8))
