"""A poll reports what the gRPC library would, and a kept connection never makes a member look silent."""

import asyncio
import os
import resource
import signal
import subprocess
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from activities.adapters.etcd.polling import PollingClients
from activities.adapters.etcd.status_probe import TlsContexts
from activities.adapters.etcd.unary_connection import encode_string
from activities.cluster.queries import try_asking
from deploy.lab.pki import create_authority
from quorate.common.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, EtcdTarget
from tests.support.etcd.etcd_processes import ETCD_CLIENTS, MINORS, FileSecrets, make_programs, run_etcd
from worker.daemon.monitoring.probe_process import ProbeProcess


def open_member(target, open_probe=None, **options):
    options.setdefault("timeout_s", 30)
    return closing(
        PollingClients(TlsContexts(FileSecrets()), ETCD_CLIENTS, **options).open_member(target, open_probe)
    )


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    with run_etcd("3.6", tmp_path_factory.mktemp("etcd"), tls=True) as cluster:
        yield cluster


@pytest.mark.parametrize("minor", MINORS)
@pytest.mark.parametrize("tls", [True, False])
async def test_one_connection_serves_more_polls_than_its_window_holds(tmp_path, minor, tls):
    with run_etcd(minor, tmp_path, tls=tls) as cluster, open_member(cluster.first.target, timeout_s=60) as member:
        await member.poll_status()
        connection = member.probe.connection
        assert connection
        for _ in range(500):
            status = await member.poll_status()
        assert member.probe.connection is connection
        expected = member.clients.read_status(member.target)
        assert (status.leader, status.revision, status.members) == (expected.leader, 1, expected.members)


@pytest.mark.server
class TestFailures:
    async def test_restarted_member_answers_the_next_poll(self, etcd):
        with open_member(etcd.first.target) as member:
            await member.poll_status()
            etcd.kill()
            etcd.start()
            assert isinstance(await member.poll_status(), EtcdStatus)

    async def test_dead_member_is_silent_and_keeps_no_connection(self, etcd):
        with open_member(etcd.first.target) as member:
            await member.poll_status()
            etcd.kill()
            answer = await member.poll_status()
            etcd.start()
            assert "Connection refused" in repr(answer)
            assert (answer.late, member.probe.connection) == (False, None)

    async def test_hanging_member_is_late(self, etcd):
        with open_member(etcd.first.target, timeout_s=0.3) as member:
            await member.poll_status()
            etcd.first.process.send_signal(signal.SIGSTOP)
            await asyncio.to_thread(os.waitpid, etcd.first.process.pid, os.WUNTRACED)  # until all threads stop
            answer = await member.poll_status()
            etcd.first.process.send_signal(signal.SIGCONT)
            assert answer.late

    async def test_connection_that_delivers_nothing_is_replaced_within_the_poll(self, etcd):
        with open_member(etcd.first.target, timeout_s=12) as member:
            await member.poll_status()
            member.probe.connection.transport.pause_reading()
            assert isinstance(await member.poll_status(), EtcdStatus)

    async def test_child_process_reports_answers_and_silence_and_is_replaced_after_its_death(self, etcd):
        process = ProbeProcess()
        with open_member(etcd.first.target, process.open_probe) as member:
            assert len(await member.probe.read_answers()) == 2
            libraries = await asyncio.to_thread(Path(f"/proc/{process.pid}/maps").read_text)
            assert not [each for each in ("pydantic", "cygrpc") if each in libraries]
            os.kill(process.pid, signal.SIGKILL)
            assert isinstance(await member.poll_status(), EtcdStatus)
            assert len(await member.probe.read_answers()) == 2
            etcd.kill()
            answer = await member.poll_status()
            etcd.start()
            assert "Connection refused" in repr(answer)
        process.task.cancel()
        await asyncio.wait([process.task])

    @pytest.mark.long
    async def test_stuck_child_process_is_replaced(self, etcd):
        process = ProbeProcess(silent_s=10)
        with open_member(etcd.first.target, process.open_probe) as member:
            await member.poll_status()
            os.kill(process.pid, signal.SIGSTOP)
            assert len(await member.probe.read_answers()) == 2
        process.task.cancel()
        await asyncio.wait([process.task])

    async def test_file_that_hangs_blocks_only_its_own_member(self, etcd, tmp_path):
        os.mkfifo(tmp_path / "ca")
        with open_member(replace(etcd.first.target, ca=f"file:{tmp_path}/ca"), timeout_s=0.1) as stuck:
            answer = await stuck.poll_status()
            with closing(replace(stuck.clients, timeout_s=30).open_member(etcd.first.target)) as other:
                status = await other.poll_status()
        (tmp_path / "ca").write_text("")
        assert answer.late
        assert isinstance(status, EtcdStatus)

    async def test_poll_ends_although_no_explanation_is_available(self, etcd):
        target = replace(etcd.first.target, cert="", key="")
        with open_member(target, timeout_s=1, explanation_slots=asyncio.Semaphore(0)) as member:
            assert isinstance(await member.poll_status(), NoAnswer)

    async def test_more_members_than_open_files_all_answer(self, etcd):
        clients, limits = (
            PollingClients(TlsContexts(FileSecrets()), ETCD_CLIENTS, timeout_s=30),
            resource.getrlimit(resource.RLIMIT_NOFILE),
        )
        limit = max(map(int, os.listdir("/proc/self/fd"))) + 40  # noqa: PTH208
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limits[1]))
        members = [clients.open_member(etcd.first.target) for _ in range(limit + 10)]
        try:
            assert {type(await each.poll_status()) for each in members} == {EtcdStatus}
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
            for each in members:
                each.close()

    @pytest.mark.parametrize("wrong", ["authority", "client", "name"])
    async def test_wrong_certificate_is_refused_with_the_reason_of_other_commands(self, etcd, tmp_path, wrong):
        authority, target = create_authority("other"), etcd.first.target
        authority.pair.write(tmp_path, "ca")
        authority.sign("client").write(tmp_path, "client")
        target = {
            "authority": replace(target, ca=f"file:{tmp_path}/ca.crt"),
            "client": replace(target, cert=f"file:{tmp_path}/client.crt", key=f"file:{tmp_path}/client.key"),
            "name": replace(target, url=target.url.replace("127.0.0.1", "localhost")),
        }[wrong]
        with open_member(target) as member:
            answer = await member.poll_status()
            assert isinstance(answer, NoAnswer)
            assert not answer.late
            if wrong == "authority":
                assert answer == try_asking(member.clients.read_status, target)
                assert await member.poll_status() is answer


@pytest.mark.server
async def test_member_that_requires_a_login_gets_one_for_many_polls(tmp_path):
    (tmp_path / "password").write_text("secret\n")
    with run_etcd("3.6", tmp_path) as cluster:
        etcdctl = [make_programs("3.6") / "etcdctl", "--endpoints", cluster.first.target.url]
        for words in ("user add root:secret", "auth enable"):
            await asyncio.to_thread(subprocess.run, [*etcdctl, *words.split()], check=True, capture_output=True)
        with open_member(replace(cluster.first.target, user="root", password=f"file:{tmp_path}/password")) as member:
            first, second = await member.poll_status(), await member.poll_status()
            assert member.probe.token
            assert first.raft_index == second.raft_index


async def test_server_that_is_not_etcd_gives_no_answer():
    def answer(_, writer):
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1") as server:
        with open_member(EtcdTarget("a", f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")) as member:
            assert isinstance(await member.poll_status(), NoAnswer)


@pytest.mark.parametrize(("length", "prefix"), [(126, "7e"), (127, "7f00"), (254, "7f7f"), (1433, "7f9a0a")])
def test_long_token_has_the_length_prefix_of_hpack(length, prefix):
    assert encode_string("x" * length) == bytes.fromhex(prefix) + b"x" * length
