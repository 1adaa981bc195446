"""In-memory machines whose members have a database and a log that Quorate can read where they lie."""

import json
import re
from collections.abc import Iterator
from dataclasses import replace

from quorate.common.converge import ActRun
from quorate.common.errors import CommandFailed
from quorate.common.protobuf import encode_protobuf_field
from quorate.etcd.database.last_revision import find_last_revision
from quorate.etcd.database.wal import ENTRY_RECORD, METADATA_RECORD, STATE_RECORD, LogPosition, read_log_position
from quorate.node.data.own_database import DAMAGE_EXIT
from quorate.node.facts.probe import Probe
from quorate.ports import RemoteNode
from quorate.remote.command import Command, Node, Ticket
from tests.fakes import database
from tests.fakes.machine import FakeHost, FakeHosts

DAMAGED_PAGE = "a damaged page"  # the check of the pages finds it anywhere in a database


def build_database(revision: int, index: int) -> str:
    """Build a database that has the entries of the log up to `index`."""
    whole = database.database([[(database.key(revision), b"value")]])
    return whole.replace(b"consistent_index" + bytes(8), b"consistent_index" + index.to_bytes(8)).decode("latin-1")


def build_log(position: LogPosition) -> str:
    records = {
        METADATA_RECORD: {1: int(position.member_id, 16), 2: int(position.cluster_id, 16)},
        ENTRY_RECORD: {2: position.term, 3: position.index},
        STATE_RECORD: {1: position.term, 3: position.commit},
    }
    frames = b""
    for kind, fields in records.items():
        data = b"".join(encode_protobuf_field(*each) for each in fields.items())
        record = encode_protobuf_field(1, kind) + encode_protobuf_field(3, data)
        frames += len(record).to_bytes(8, "little") + record
    return frames.decode("latin-1")


def read_revision(text: str) -> int:
    return find_last_revision(lambda at, size: text.encode("latin-1")[at : at + size]).revision


class MemberHosts(FakeHosts):
    def at(self, node: Node, look: Probe, ticket: Ticket) -> RemoteNode:
        return MemberHost(self._machine(node), node, look, ticket)

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        if not command.argv[2:] or not command.argv[2].startswith("tail -c +"):
            return super().read(node, command)
        path, first, size = command.argv[3:]
        if (text := self._machine(node).files.get(path)) is None:
            raise CommandFailed(f"{node.name}: {path}: no such file")
        return iter([text[int(first) - 1 :][: int(size)].encode("latin-1")])


class MemberHost(FakeHost):
    def _run(self, act: Command, stdin: str) -> ActRun:
        if act.argv[0] == "sh" and "--skip-hash-check" in act.argv:
            return self._check_and_restore(act)
        ran = super()._run(act, stdin)
        if ran.exit == 0 and "--force-new-cluster" in act.argv:
            self._replay_log(re.findall(r"--data-dir=(\S+)", " ".join(act.argv))[0])
        return ran

    def _check_and_restore(self, act: Command) -> ActRun:
        files, (path, status) = self.machine.files, act.argv[3:5]
        ran = super()._run(replace(act, argv=act.argv[act.argv.index("snapshot") - 1 :]), "")
        if ran.exit == 0 and DAMAGED_PAGE in files[path]:
            return ActRun(str(act), DAMAGE_EXIT, f"\n\nError: snapshot file integrity check failed: {DAMAGED_PAGE}")
        if ran.exit == 0:
            files[status] = json.dumps({"hash": 1, "revision": read_revision(files[path]), "totalKey": 1})
        return ran

    def _replay_log(self, directory: str) -> None:
        """Each committed entry that the database lacks is one write."""
        files, path = self.machine.files, f"{directory}/member/snap/db"
        commit = read_log_position([files[f"{directory}/member/wal/0.wal"].encode("latin-1")]).commit
        last = find_last_revision(lambda at, size: files[path].encode("latin-1")[at : at + size])
        files[path] = build_database(last.revision + commit - last.index, commit)
