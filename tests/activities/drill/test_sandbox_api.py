"""An API server in the sandbox is told what the cluster's was, reaches nobody, and is believed by what it answers."""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from hashlib import sha256
from typing import ClassVar

import pytest
from temporalio.testing import ActivityEnvironment

from activities.drill.sandbox_api_server import ApiServerActivities
from quorate.backup.catalogue import LiveKeyCounts, Manifest
from quorate.common.converge import Wait
from quorate.common.errors import CommandFailed
from quorate.drill.prove import ApiServerResult, ProofBackup, ProveStepInput
from quorate.drill.sandbox.api_server import (
    PUBLIC_KEY_FLAG,
    SIGNING_KEY_FLAG,
    ApiAnswer,
    ApiServerKeys,
    SandboxApiServer,
    compare_object_count,
    describe_api_answer,
    find_api_server_keys,
    get_manifest_count,
    parse_api_answer,
    parse_kubernetes_version,
    parse_object_page,
)
from quorate.etcd.database.bbolt import OTHER_PREFIXES
from quorate.inventory.parser import parse_inventory
from quorate.kubernetes.encryption import ENCRYPTION_FLAG
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.tar_archive import PackedFile
from quorate.remote.command import Command, Node
from quorate.report.input import ReportInput
from quorate.report.record_checks import check_proof
from tests.fakes.machine import FakeHosts, Machine
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.manifests import prod_manifest
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.drill.prove_workflow import API_SERVER_REQUEST
from tests.support.drill.sandbox_trial import TRIAL
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

API = SandboxApiServer(TRIAL, "/usr/local/bin/kube-apiserver")
FLAGS = {
    ENCRYPTION_FLAG: "/etc/kubernetes/encryption.yaml",
    PUBLIC_KEY_FLAG: "/etc/kubernetes/pki/sa.pub",
    SIGNING_KEY_FLAG: "/etc/kubernetes/pki/sa.key",
    "service-account-issuer": "https://issuer",
    "client-ca-file": "/etc/kubernetes/pki/ca.crt",
}


def packed(path: str, data: bytes) -> PackedFile:
    return PackedFile(path, 0o600, "root", "root", 0, 0, 0, data)


def bundle(flags: dict[str, str], *laid: str, node: str = "b") -> list[PackedFile]:
    about = {"flags": {"etcd": {}, **({"kube-apiserver": flags} if flags else {})}}
    files = (packed(f"/{node}/rootfs{flags[each]}", each.encode()) for each in laid)
    return [packed(f"/{node}/node.json", json.dumps(about).encode()), *files]


def seen(state: str) -> NodeState:
    pid = 0 if state in {"inactive", "failed"} else 7
    return NodeState(units={TRIAL.api_unit: UnitState(TRIAL.api_unit, "loaded", state, pid=pid)})


def started(keys: ApiServerKeys) -> tuple[str, ...]:
    (act,) = API.start(keys, seen("inactive"))  # type: ignore[misc]
    return act.argv


class TestKeys:
    def test_sandbox_api_server_gets_only_needed_keys_of_first_api_node(self) -> None:
        found = find_api_server_keys(
            [
                *bundle({}, node="a"),
                *bundle(FLAGS, ENCRYPTION_FLAG, PUBLIC_KEY_FLAG, SIGNING_KEY_FLAG, "client-ca-file"),
            ]
        )
        assert (found.node, found.note) == ("b", "")
        assert found.files == {
            ENCRYPTION_FLAG: ENCRYPTION_FLAG.encode(),
            PUBLIC_KEY_FLAG: PUBLIC_KEY_FLAG.encode(),
            SIGNING_KEY_FLAG: SIGNING_KEY_FLAG.encode(),
        }
        assert found.words == {"service-account-issuer": "https://issuer"}

    def test_key_file_missing_in_bundle_is_noted_for_sandbox_api_server(self) -> None:
        found = find_api_server_keys(bundle(FLAGS, PUBLIC_KEY_FLAG, SIGNING_KEY_FLAG))
        assert found.note == f"the bundle of b has no {FLAGS[ENCRYPTION_FLAG]} (--{ENCRYPTION_FLAG})"
        assert ENCRYPTION_FLAG not in found.files

    def test_bundle_without_api_server_gives_sandbox_no_keys(self) -> None:
        assert find_api_server_keys(bundle({})).note == "the bundle contains no node with an API server"


class TestStart:
    def test_sandbox_api_server_runs_in_private_network_on_loopback(self) -> None:
        argv = started(ApiServerKeys())
        assert {f"--property=JoinsNamespaceOf={TRIAL.unit}", "--property=PrivateNetwork=yes"} <= set(argv)
        assert f"--property=BindsTo={TRIAL.unit}" in argv
        assert {"--bind-address=127.0.0.1", "--etcd-servers=http://127.0.0.1:2379"} <= set(argv)

    def test_sandbox_api_server_uses_cluster_keys_or_generates_its_own(self) -> None:
        own, clusters = (
            started(ApiServerKeys()),
            started(find_api_server_keys(bundle(FLAGS, ENCRYPTION_FLAG, PUBLIC_KEY_FLAG, SIGNING_KEY_FLAG))),
        )
        assert f"--{SIGNING_KEY_FLAG}={API.certificates}/apiserver.key" in own
        assert f"--{PUBLIC_KEY_FLAG}={API.certificates}/apiserver.key" in own
        assert not any(word.startswith(f"--{ENCRYPTION_FLAG}") for word in own)
        assert {
            f"--{flag}={API.home}/{flag}" for flag in (ENCRYPTION_FLAG, PUBLIC_KEY_FLAG, SIGNING_KEY_FLAG)
        } <= set(clusters)
        assert "--service-account-issuer=https://issuer" in clusters

    def test_sandbox_api_server_start_is_awaited_and_failure_reported(self) -> None:
        assert API.start(ApiServerKeys(), seen("active")) == ()
        assert isinstance(API.start(ApiServerKeys(), seen("activating")), Wait)
        with pytest.raises(CommandFailed, match="does not run with the data restored"):
            API.start(ApiServerKeys(), seen("failed"))

    def test_keys_for_sandbox_are_sent_by_stdin_not_as_arguments(self) -> None:
        keys = ApiServerKeys("b", {ENCRYPTION_FLAG: b"secret: xyzzy"})
        laid = API.lay(keys)
        assert laid[-1].stdin == "secret: xyzzy"
        assert "xyzzy" not in str([act.argv for act in laid]) + str(started(keys))
        assert {act.given for act in laid} == {(TRIAL.data,)}


class TestAnswers:
    def test_api_answer_is_separated_from_uptime(self) -> None:
        said = b"HTTP/1.0 200 OK\r\nA: b\r\nContent-Type: text/plain\r\n\r\nok\nup 5000000 8.25\n"
        assert parse_api_answer(said) == ApiAnswer(200, b"ok", 3.25, "text/plain")

    @pytest.mark.parametrize("message", [b"", b"quorate-sandbox-prove-1-api.service does not run\n"])
    def test_missing_api_answer_is_described(self, message: bytes) -> None:
        assert parse_api_answer(message).status == 0
        assert describe_api_answer(parse_api_answer(message)).startswith("it does not answer")

    def test_object_page_contains_revisions_and_continue_token(self) -> None:
        items = [{"metadata": {"resourceVersion": "7"}}, {"metadata": {"resourceVersion": "9"}}]
        body = json.dumps({"metadata": {"continue": "x"}, "items": items}).encode()
        page = parse_object_page(ApiAnswer(200, body))
        assert (page.revisions, page.more) == ((7, 9), "x")
        assert "&continue=x" in API.page("secrets", "x").argv[-2]

    def test_refused_object_page_quotes_api_server(self) -> None:
        body = b'{"kind":"Status","message":"unable to transform key \\"/registry/secrets/a/b\\""}'
        with pytest.raises(CommandFailed, match="it answers 500: unable to transform key"):
            parse_object_page(ApiAnswer(500, body))

    def test_readyz_answer_is_reduced_to_failing_checks(self) -> None:
        body = b"[+]ping ok\n[-]informer-sync failed: reason withheld\n[-]etcd failed: x\nreadyz check failed\n"
        assert describe_api_answer(ApiAnswer(500, body)) == "it answers 500: informer-sync, etcd"

    def test_kubernetes_version_is_parsed_from_program_output(self) -> None:
        assert parse_kubernetes_version("Kubernetes v1.34.2\n") == "v1.34.2"
        assert parse_kubernetes_version("etcd Version: 3.6") == ""


class TestCounted:
    def test_object_count_is_compared_with_manifest(self) -> None:
        live = {"/registry/namespaces": LiveKeyCounts(keys=4, leased=0)}
        assert [get_manifest_count(live, kind) for kind in ("namespaces", "secrets")] == [4, 0]
        assert compare_object_count("namespaces", 4, 4) == ""
        assert compare_object_count("namespaces", 3, 4) == "it lists 3 namespaces, but the manifest counted 4"

    def test_object_count_is_unknown_for_merged_prefixes(self) -> None:
        live = {"/registry/pods": LiveKeyCounts(keys=9, leased=0), OTHER_PREFIXES: LiveKeyCounts(keys=5, leased=0)}
        assert (get_manifest_count(live, "secrets"), get_manifest_count({}, "namespaces")) == (None, None)
        assert compare_object_count("secrets", 3, None) == ""


@pytest.mark.parametrize(("unserved", "passed"), [("", True), ("it answers 500", False)])
def test_proof_report_includes_api_server_check(unserved: str, passed: bool) -> None:
    outcome = {"outcome": "proved", "unserved": unserved, "facts": {"readyz_s": "3.10", "namespaces": "4"}}
    *_, served = check_proof(ReportInput("prove-1", "demo", outcome, {}))
    assert (served.id, served.passed) == ("api-served", passed)
    assert "api-served" not in [
        each.id for each in check_proof(ReportInput("prove-1", "demo", {"outcome": "proved"}, {}))
    ]


@dataclass
class Speaking(FakeHosts):
    """An in-memory API server: what it answers to a path, in the order in which it is asked."""

    answers: dict[str, list[ApiAnswer]] = field(default_factory=dict)

    def read(self, node: Node, command: Command) -> Iterator[bytes]:
        kind = command.argv[-2].partition("?")[0].rpartition("/")[2]
        answer = self.answers[kind].pop(0)
        yield b"HTTP/1.0 %d X\r\nA: b\r\n\r\n%s\nup 1000000 3.5\n" % (answer.status, answer.body)


def page(*revisions: int, more: str = "") -> ApiAnswer:
    items = [{"metadata": {"resourceVersion": str(each)}} for each in revisions]
    return ApiAnswer(200, json.dumps({"metadata": {"continue": more}, "items": items}).encode())


def asked(manifest: Manifest, verb: str, **answers: list[ApiAnswer]) -> ApiServerResult:
    """What comes of a step where the backup was made at revision 100."""
    store, journal = MemoryStore(), MemoryJournal()
    store.objects[manifest.manifest_key] = manifest.encode()
    hosts = Speaking({"attic": Machine("attic", claim=("prove-1", 1, 1))}, answers)
    work = ApiServerActivities(memory_services(lambda _: journal, hosts=hosts, stores=MemoryStores(store)))
    chosen = ProofBackup(manifest.id, manifest.manifest_key, sha256(manifest.encode()).hexdigest())
    told_: ApiServerResult = ActivityEnvironment().run(
        getattr(work, verb), ProveStepInput(API_SERVER_REQUEST, verb, 7, chosen)
    )
    return told_


class TestAsked:
    LIVE: ClassVar = {
        "/registry/namespaces": LiveKeyCounts(keys=4, leased=0),
        "/registry/secrets": LiveKeyCounts(keys=3, leased=0),
    }

    def test_objects_created_by_sandbox_api_server_are_not_counted(self) -> None:
        pages = [page(1, 2, more="x"), page(100, 101)]
        found = asked(
            prod_manifest().model_copy(update={"live": self.LIVE}),
            "ask",
            namespaces=[page(1, 2, 3, 4)],
            secrets=pages,
        )
        assert (found.wrong, found.facts) == ("", {"namespaces": "4", "secrets": "3"})

    def test_object_count_different_from_manifest_fails_proof(self) -> None:
        found = asked(prod_manifest().model_copy(update={"live": self.LIVE}), "ask", namespaces=[page(1, 2, 3, 101)])
        assert found.wrong == "it lists 3 namespaces, but the manifest counted 4"

    def test_missing_object_counts_in_manifest_are_noted(self) -> None:
        found = asked(prod_manifest(), "ask", namespaces=[page(1)], secrets=[page()])
        assert (found.wrong, len(found.notes)) == ("", 2)

    def test_undecryptable_secrets_in_sandbox_quote_api_server(self) -> None:
        refused = ApiAnswer(500, b'{"message": "unable to transform key"}')
        found = asked(prod_manifest(), "ask", namespaces=[page(1)], secrets=[refused])
        assert found.wrong == "its secrets cannot be read: it answers 500: unable to transform key"

    def test_no_sandbox_api_server_starts_with_etcd_authentication(self) -> None:
        found = asked(prod_manifest().model_copy(update={"auth": True}), "serve")
        assert found.wrong.startswith("this etcd requires a login")


def test_sandbox_api_server_scripts_are_valid_shell() -> None:
    for command in (*API.lay(ApiServerKeys()), API.get("/readyz"), API.outward("h", 22)):
        assert subprocess.run(["sh", "-n", "-c", command.argv[2]], check=False).returncode == 0


def test_sandbox_api_server_program_comes_from_inventory() -> None:
    text = (
        INVENTORY.format(state="/state", store="/store") + "    sandbox: {host: h, api_server: /opt/kube-apiserver}\n"
    )
    sandbox = parse_inventory(text, "q.yaml").clusters["demo"].sandbox
    assert sandbox
    assert sandbox.api_server == "/opt/kube-apiserver"
