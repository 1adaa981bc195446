"""A cluster that Quorate knows only by its address, with real members on loopback."""

import json
import os
import re
import shutil
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.lab.process import poll_until
from quorate.common.advice import decode_advice
from tests.support.cluster.addressed_cluster import Shell, balance_ports, open_shell
from tests.support.etcd.etcd_processes import EtcdCluster, EtcdProcess, make_programs, prepare_etcd, run_etcd
from worker.inventory_file import load_settings
from worker.runtime.temporal_server import find_free_port

pytestmark = pytest.mark.server
ROOT = Path(__file__).parents[2]


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    with open_shell(tmp_path / "home") as opened:
        opened.variables["PATH"] = str(make_programs("3.6"))
        yield opened


def get_flag(member: EtcdProcess, flag: str) -> str:
    return member.argv[member.argv.index(flag) + 1]


def read_entry(shell: Shell) -> dict:
    return yaml.safe_load((shell.folder / "quorate.yaml").read_text())["clusters"]["main"]


def wait_until_stored(shell: Shell, revision: int) -> None:
    assert poll_until(lambda: shell.read("snapshots verify main --at latest", 0, 2).get("revision") == revision, 60)


@pytest.fixture
def hidden_members(tmp_path: Path) -> Iterator[EtcdCluster]:
    """Three members that advertise one name for all, which does not resolve here."""
    cluster = prepare_etcd("3.6", tmp_path / "etcd", ("a", "b", "c"), tls=False, data=None)
    for each in cluster.members:
        each.argv[each.argv.index("--advertise-client-urls") + 1] = "http://etcd.invalid:2379"
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


def test_first_page_protects_a_local_etcd_and_brings_keys_back(shell: Shell) -> None:
    page = (ROOT / "docs/start/try-it.md").read_text()
    for port in ("2379", "2380"):
        page = page.replace(f"127.0.0.1:{port}", f"127.0.0.1:{find_free_port()}")
    *steps, ending = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    output = shell.type("\n".join((f"finish() {{\n{ending}}}; trap finish EXIT", *steps)))
    assert re.search(r"/app/colour\nblue\n/app/size\nlarge\n", output), output


@pytest.mark.long
def test_cluster_is_protected_maintained_lost_and_restored_by_the_printed_commands(
    shell: Shell, tmp_path: Path
) -> None:
    with run_etcd("3.6", tmp_path / "etcd", ("a", "b", "c"), tls=True) as cluster:
        files = {"CACERT": "ca.crt", "CERT": "client.crt", "KEY": "client.key"}
        shell.variables |= {f"ETCDCTL_{name}": str(tmp_path / "etcd" / file) for name, file in files.items()}
        shell.type(f"quorate init {cluster.first.target.url} --store backups && quorate up --detach")
        assert not re.search(
            r"^ *(- )?(ssh|host|data_dir):", (shell.folder / "quorate.yaml").read_text(), re.MULTILINE
        )
        assert re.search("main .* OK", shell.type("quorate && quorate doctor"))
        for words in (
            "restore main",
            "freeze main",
            "replace-member main a",
            "drill start member-loss main",
            "preflight main",
            "fetch-etcd main",
        ):
            assert shell.read(words, 4)["error"]["message"].startswith("no-ssh: "), words

        with cluster.first.at() as etcd:
            for number in range(40):
                etcd.put("/large", os.urandom(1 << 19))
                etcd.put(f"/app/{number}", b"good")
            revision = etcd.put("/app/7", b"bad")
        wait_until_stored(shell, revision)
        shell.type(f"quorate revert main --prefix /app/ --revision {revision - 1} --confirm main")
        result = shell.read("maintain main --override-gate not-worth-it --reason test --confirm main")
        assert (result["outcome"], result["worse"]) == ("maintained", [])

        cluster.members[2].kill()
        assert list(shell.list_findings()) == ["member-lost"]
        assert cluster.first.serves() or poll_until(cluster.first.serves, 20)
        with cluster.first.at() as etcd:
            revision = max(etcd.put(f"/app/{number}", b"good") for number in range(40, 100))
        wait_until_stored(shell, revision)
        cluster.kill()
        for each in cluster.members[:2]:
            shutil.rmtree(f"{get_flag(each, '--data-dir')}/member")

        assert "the state of the cluster is unknown" in shell.type("quorate", 3)
        advice = decode_advice(shell.list_findings()["majority-unreachable"]["next"])
        assert "Check and start the members" in shell.type(advice.format_command())
        steps = shell.type(str(advice.then))
        *restores, swap = re.findall(r"^ {5}(\S.*)", steps, re.MULTILINE)
        for each, restore in zip(cluster.members, restores, strict=True):
            shell.type(f"DATA_DIR={get_flag(each, '--data-dir')}\n{restore}\n{swap}")
            shell.type(f"DATA_DIR={get_flag(each, '--data-dir')}\n{swap}", 1)  # a second time moves nothing
        cluster.start()
        with cluster.first.at() as etcd:
            assert (etcd.count("/app/"), etcd.get("/app/7")) == (100, b"good")
            assert f"They serve revision {etcd.linearizable_revision()}." in steps
            assert etcd.linearizable_revision() > revision + 10**9 - 1
        assert list(tmp_path.glob("etcd/c/restore-*/former-member/snap/db"))
        assert poll_until(lambda: shell.read("backup main", 0, 11).get("outcome") == "verified", 60)
        assert poll_until(lambda: set(shell.list_findings()) <= {"log-gap"}, 60), shell.list_findings()


@pytest.mark.long
def test_one_address_for_all_members_is_protected_but_not_maintained(
    shell: Shell, hidden_members: EtcdCluster
) -> None:
    with balance_ports([int(each.target.url.rpartition(":")[2]) for each in hidden_members.members]) as port:
        shell.type(f"quorate init http://127.0.0.1:{port} --store backups && quorate up --detach")
        assert read_entry(shell)["members"] == [{"name": "any-member", "client_urls": [f"http://127.0.0.1:{port}"]}]
        with hidden_members.first.at() as etcd:
            etcd.put("/app/a", b"1")
            etcd.delete_prefix("/app/")
            wait_until_stored(shell, etcd.linearizable_revision())
            shell.type("quorate undelete main --prefix /app/ --confirm main")
            assert etcd.get("/app/a") == b"1"
        assert (shell.list_findings(), "holds, at one address" in shell.type("quorate")) == ({}, True)
        for command in ("maintain", "defrag"):
            assert "one address for all members" in shell.type(f"quorate {command} main --confirm main", 4)
        steps = shell.read("snapshots pull main main.db --at latest")["by_hand"]
        assert sorted(steps["restore_by_member"]) == ["a", "b", "c"]


def test_members_are_told_apart_by_the_id_in_each_answer(shell: Shell, hidden_members: EtcdCluster) -> None:
    a, b, c = (each.target.url for each in hidden_members.members)
    assert "answers as the member b, and not as c" in shell.type(f"quorate init {a} --host c={b}", 2)
    shell.type(f"quorate init {c},{a} --host b={b} --store backups")
    assert {each["name"]: each["client_urls"] for each in read_entry(shell)["members"]} == {
        "a": [a],
        "b": [b],
        "c": [c],
    }
    inventory = shell.folder / "quorate.yaml"
    inventory.write_text(inventory.read_text().replace(a, "SWAP").replace(b, a).replace("SWAP", b))
    errors = [each.get("error", "") for each in shell.read("inspect main", 3)["members"]]
    assert ["answers as the member" in each for each in errors] == [True, True, False]


def test_wrong_address_or_missing_certificate_is_named_and_leaves_no_file(shell: Shell, tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path / "etcd", tls=True) as cluster:
        url, peer = cluster.first.target.url, get_flag(cluster.first, "--listen-peer-urls")
        causes = {
            url.replace("https", "http"): f"uses TLS: write {url}",
            peer.replace("http", "https"): f"does not use TLS: write {peer}",
            peer: f"is the port for etcd's peers. Name the one for clients; the members advertise {url}",
            url: "its certificate is not accepted here",
            f"{url} --ca {tmp_path}/etcd/ca.crt": "it refuses a client without a certificate",
            f"{url} --jump bastion": "--jump is for a cluster with SSH",
            url.replace("//", "//root:secret@"): "For a login, set ETCDCTL_USER",
        }
        for words, cause in causes.items():
            output = shell.type(f"quorate init {words} --store backups", 2, 6)
            assert (cause in output, "secret" in output, list(shell.folder.iterdir())) == (True, False, []), output


def test_login_needs_the_right_to_take_snapshots(shell: Shell, tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path / "etcd") as cluster:
        url = cluster.first.target.url
        for words in ("user add root:top", "user add app:low", "user grant-role root root", "auth enable"):
            shell.type(f"etcdctl --endpoints {url} {words}")
        for login, who in (("", "a client without a user"), ("app:low", "the user app")):
            output = shell.type(f"ETCDCTL_USER={login} quorate init {url} --store backups", 6)
            assert (f"does not let {who} log in and take snapshots" in output, list(shell.folder.iterdir())) == (
                True,
                [],
            ), output
        shell.type(f"ETCDCTL_USER=root ETCDCTL_PASSWORD=top quorate init {url} --store backups")
        assert read_entry(shell)["etcd"]["auth"] == {
            "user": "root",
            "password": f"file:{shell.folder}/pki/etcd-password",
        }
        assert shell.read("inspect main", 3)["members"][0]["healthy"]


def test_cluster_that_answers_but_takes_no_writes_is_a_finding_of_init(shell: Shell, tmp_path: Path) -> None:
    cluster = prepare_etcd("3.6", tmp_path / "etcd", ("a",), tls=False, data=None)
    cluster.first.argv.append("--quota-backend-bytes=65536")
    try:
        cluster.start()
        url = cluster.first.target.url
        shell.type(f"head -c 100000 /dev/zero | etcdctl --endpoints {url} put large", 1)
        assert "NOSPACE" in str(shell.read(f"init {url} --store backups --cluster main", 3)["findings"])
    finally:
        cluster.kill()


def test_keys_of_the_v2_api_are_found_through_the_client_port(shell: Shell, tmp_path: Path) -> None:
    cluster = prepare_etcd("3.5", tmp_path / "etcd", ("a",), tls=False, data=None)
    cluster.first.argv.append("--enable-v2")
    try:
        cluster.start()
        url = cluster.first.target.url
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        opener.open(urllib.request.Request(f"{url}/v2/keys/old", b"value=1", method="PUT")).close()
        assert "etcd has keys of the v2 API" in shell.type(f"quorate init {url} --store backups")
        assert "v2-keys" in [each["id"] for each in shell.read("inspect main", 3)["advice"]]
    finally:
        cluster.kill()


def test_added_cluster_inherits_no_login_and_no_node_from_the_defaults(shell: Shell, tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path / "first") as first, run_etcd("3.6", tmp_path / "second") as second:
        shell.type(f"quorate init {first.first.target.url} --store backups")
        inventory = shell.folder / "quorate.yaml"
        data = yaml.safe_load(inventory.read_text())
        data["clusters"]["main"]["members"][0]["host"] = "127.0.0.1"
        data["defaults"] = {
            "ssh": {"user": "root", "identity": "agent", "known_hosts": "/known_hosts"},
            "etcd": {"data_dir": "/var/lib/etcd", "auth": {"user": "root", "password": "env:FLEET"}},
            "sandbox": "member",
        }
        inventory.write_text(yaml.safe_dump(data))
        shell.type(f"quorate init {second.first.target.url} --add --cluster app")
    added = load_settings(inventory).get_cluster("app")
    assert (added.ssh, added.etcd.auth, added.sandbox) == (None, None, None)


@pytest.mark.long
def test_file_of_a_member_is_restored_and_a_smaller_state_is_accepted(shell: Shell, tmp_path: Path) -> None:
    page = (ROOT / "runbooks/guides/without-ssh.md").read_text()
    save, keep, pull = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)[-1].splitlines()
    with run_etcd("3.6", tmp_path / "etcd") as cluster, cluster.first.at() as etcd:
        etcd.put("/first", b"")
        shell.type(re.sub(r"https://\S+", cluster.first.target.url, save))
        for number in range(20):
            etcd.put(f"/later/{number}", b"")
        shell.type(f"quorate init {cluster.first.target.url} --cluster prod --store backups && quorate up --detach")
        steps = shell.type(pull.replace("SNAPSHOT_ID", re.findall(r"prod/\w+-2\b", shell.type(keep, 0, 3))[0]))
        cluster.kill()
        commands = "\n".join(re.findall(r"^ {5}(\S.*)", steps, re.MULTILINE))
        shell.type(f"DATA_DIR={tmp_path}/etcd/a\n{commands}")
        cluster.start()
        with cluster.first.at() as restored:
            assert restored.count("/") == 1
        command = " ".join(re.findall(r"^next: (.*)\n.* add (--accept .*)", steps, re.MULTILINE)[0])
        assert poll_until(lambda: json.loads(shell.type(f"{command} -o json", 0, 3, 11))["outcome"] == "verified", 60)
