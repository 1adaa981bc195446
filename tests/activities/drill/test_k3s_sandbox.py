"""The sandbox of a cluster whose etcd and API server are parts of one program."""

import base64
import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from activities.drill.sandbox_api_server import NO_TOKEN_NOTE, read_bootstrap_keys
from activities.drill.sandbox_programs import require_member_program
from quorate.common.errors import Refusal
from quorate.drill.prove import ProveRequest, build_sandbox_request
from quorate.kubernetes.encryption import ENCRYPTION_FLAG
from quorate.node.tar_archive import PackedFile
from quorate.remote.command import Command, Node, Ticket
from tests.support.cluster.demo_cluster import inventory
from tests.support.journal import MemoryJournal
from tests.support.k3s_data import seal_bootstrap
from tests.support.node.local_node import LocalNodes
from tests.support.services import memory_services

TOKEN_FILE = "/var/lib/rancher/k3s/server/token"
TICKET = Ticket("prove-1", 1, 1, "serve")


@dataclass
class SandboxWithKeys(LocalNodes):
    """A sandbox whose etcd has bootstrap data for the password `word`."""

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        key, value = seal_bootstrap("word", {"EncryptionConfig": b"the key of the Secrets", "ServerCAKey": b"other"})
        row = {"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()}
        yield json.dumps({"kvs": [row]}).encode()


@pytest.fixture
def proof(tmp_path: Path) -> ProveRequest:
    whole = inventory(tmp_path)
    settings = whole.clusters["demo"].with_member_sandbox().model_copy(update={"distribution": "k3s"})
    return build_sandbox_request(settings, "demo", whole.stores["here"], operation="prove-1", actor="ann")


@pytest.mark.parametrize(
    ("tokens", "files", "note"),
    [
        ((b"stale", b"K10::server:word\n"), {ENCRYPTION_FLAG: b"the key of the Secrets"}, ""),
        ((b"stale",), {}, NO_TOKEN_NOTE),
        ((), {}, NO_TOKEN_NOTE),
    ],
)
def test_token_in_the_bundle_opens_only_the_key_of_the_secrets(
    proof: ProveRequest, tokens: tuple[bytes, ...], files: dict[str, bytes], note: str
) -> None:
    bundle = tuple(PackedFile(f"/a/rootfs{TOKEN_FILE}", 0o600, "root", "root", 0, 0, 0, each) for each in tokens)
    services = memory_services(lambda _: MemoryJournal(), hosts=SandboxWithKeys())
    keys = read_bootstrap_keys(services, proof, bundle, TICKET)
    assert (keys.files, keys.note) == (files, note)


def test_member_without_a_program_is_refused_until_the_release_has_it(proof: ProveRequest, tmp_path: Path) -> None:
    services = memory_services(lambda _: MemoryJournal(), hosts=LocalNodes())
    name, path = "absent-server", f"{tmp_path}/not-installed"
    with pytest.raises(Refusal, match=r"`etcd\.programs` is not set"):
        require_member_program(services, proof, name=name, path=path)
    with_release = replace(proof, programs=str(tmp_path))
    with pytest.raises(Refusal, match="has no program `absent-server`"):
        require_member_program(services, with_release, name=name, path=path)
    (tmp_path / name).write_text("a program")
    require_member_program(services, with_release, name=name, path=path)
