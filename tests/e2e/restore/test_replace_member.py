"""A member is lost while a writer writes: it is replaced, the others serve all along, and nothing is lost."""

import dataclasses
import json
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.etcd.client import GrpcEtcds
from activities.adapters.etcd.connection import call_etcd
from activities.adapters.local.local_secrets import LocalSecrets
from deploy.lab.lab import Lab, Node, digest, load, node_exec, wreck
from deploy.lab.pki import Authority, Pair
from deploy.lab.units import etcd_unit
from quorate.common.errors import QuorateError
from tests.support.cli.fast_command import QUORATE
from tests.support.cluster.demo_cluster import LIVE
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli, list_leftovers, run_on_node
from tests.support.e2e.replaced_member import (
    assert_member_joined,
    assert_member_replaced,
    etcd_target,
    hash_all_members,
    read_status,
    replace_member,
    write_meanwhile,
)
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
SILENCE_S = (
    8.0  # an election, and a client that waits for its answer from who is gone; 5.04 s was seen with two labs at once
)
# Twenty bytes of the last file of its log; a start finds out by the checksums.
SPOIL = (
    "f=$(ls {live}/member/wal/*.wal | tail -1); printf 'this is no record at' | dd of=$f bs=1 seek=200 conv=notrunc"
)


@pytest.fixture(scope="module")
def bare_lab() -> Iterator[Lab]:
    """With a machine that is nobody's, which takes a member's place in the end."""
    yield from run_lab("r", members=3, etcd="3.6", control_plane="none", sandbox=True)


@pytest.fixture(scope="module")
def bare(bare_lab: Lab) -> Iterator[QuorateCli]:
    for quorate in run_daemon(bare_lab):
        load(bare_lab, 16)
        quorate.backup()
        yield quorate


def begun(quorate: QuorateCli, *more: str) -> subprocess.Popen[str]:
    argv = [str(QUORATE), "--config", str(quorate.config), "replace-member", quorate.cluster, *more]
    argv += ["--confirm", quorate.cluster, "-o", "json"]
    return subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def operations(quorate: QuorateCli) -> set[str]:
    return {path.name for path in (quorate.state / "operations").glob("replace-member-*")}


def recorded(quorate: QuorateCli, known: set[str], step: str) -> bool:
    """Whether the new operation has begun to act in that step."""
    new = operations(quorate) - known
    trail = quorate.trail(next(iter(new))) if new else []
    return any(each["event"] == "intent" and each["step"] == step and each["argv"] != ["look"] for each in trail)


def test_wiped_member_is_replaced_while_others_serve(bare: QuorateCli) -> None:
    made = bare.lab
    node = made.nodes[2]
    former = read_status(made, node).member_id
    with write_meanwhile(made, node) as writer:
        wreck(made, "wipe", node.name)
        lost = next(
            each for each in bare.json("inspect", made.name, exit_code=3)["findings"] if each["id"] == "member-lost"
        )
        assert lost["next"].endswith(f"replace-member {made.name} {node.name}")
        plan = bare.json("plan", "replace-member", made.name, node.name)
        assert (plan["member"], plan["refusals"], len(plan["quorum"])) == (node.name, [], 5)
        writer.longest_s = 0.0  # until here it was the wreck's
        result = replace_member(bare, node.name)
    assert_member_replaced(bare, result, node)
    assert read_status(made, node).member_id != former
    assert writer.lost(node) == []
    assert writer.longest_s < SILENCE_S


def test_member_with_damaged_log_is_replaced_and_its_data_kept(bare: QuorateCli) -> None:
    """The leader, too: a majority elects another."""
    made = bare.lab
    node = next(each for each in made.nodes if read_status(made, each).leads)
    number = made.nodes.index(node)
    db = f"{LIVE}/member/snap/db"
    with write_meanwhile(made, node) as writer:
        wreck(made, "stop", node.name)
        run_on_node(made, SPOIL.format(live=LIVE), number)
        run_on_node(made, "systemctl reset-failed etcd; ! timeout 30 systemctl start etcd", number)
        before = run_on_node(made, f"sha256sum < {db}", number)
        found = bare.json("inspect", made.name, exit_code=3)["findings"]
        assert next(each for each in found if each["id"] == "member-lost")["next"].endswith(node.name)
        assert "crc mismatch" in str(found)
        writer.longest_s = 0.0
        result = replace_member(bare, node.name)
    assert_member_replaced(bare, result, node)
    assert writer.longest_s < SILENCE_S
    assert writer.lost(node) == []
    kept = f"{LIVE}.before-{result['operation']}/member/snap/db"
    assert run_on_node(made, f"sha256sum < {kept}", number) == before


@pytest.mark.parametrize(("victims", "step"), [(("daemon",), "join"), (("temporal", "daemon"), "add")])
def test_replacement_continues_after_processes_are_killed(
    bare: QuorateCli, victims: tuple[str, ...], step: str
) -> None:
    made = bare.lab
    node = made.nodes[1]
    wreck(made, "wipe", node.name)
    known = operations(bare)
    with begun(bare, node.name) as waiting:
        wait_until(lambda: recorded(bare, known, step))
        for victim in victims:
            bare.kill(victim)
        wait_until(lambda: bare.run("up", "--detach").returncode == 0, poll_s=0.5)
        answer, output = waiting.communicate(timeout=200)
    assert waiting.returncode == 0, answer + output
    result = json.loads(answer)
    assert_member_replaced(bare, result, node)
    acts = [act for _, act in bare.acts(result["operation"])]
    assert sum(act.startswith("etcd member add") for act in acts) <= 1
    assert sum(act.startswith("etcd member remove") for act in acts) <= 1


KEY = "/etc/etcd/pki/peer.key"
HIDDEN = "/etc/systemd/system/quorate-join-.service.d"  # for every unit whose name begins like that


def test_replacement_failing_after_removal_quotes_etcd_and_continues(bare: QuorateCli) -> None:
    made, node = bare.lab, bare.lab.nodes[2]
    number = made.nodes.index(node)
    wreck(made, "wipe", node.name)
    hide = f"printf '[Service]\\nInaccessiblePaths={KEY}\\n' >{HIDDEN}/x.conf"
    run_on_node(made, f"mkdir -p {HIDDEN}; {hide}; systemctl daemon-reload", number)
    held = replace_member(bare, node.name, exit_code=10)
    assert (held["outcome"], held["where"]) == ("held", [f"{node.name}: the previous data is in {LIVE}"])
    assert held["error"]["message"].startswith(f"held at step join: {node.name}")
    assert f"open {KEY}: permission denied" in held["error"]["message"]
    assert "rollback" not in held["error"]["next"]
    rows = read_status(made, made.nodes[0]).members
    assert [row.learner for row in rows].count(True) == 1
    assert bare.json("cancel", held["operation"], exit_code=4)["error"]["message"].endswith("continues or is held")
    run_on_node(made, f"rm -r {HIDDEN}; systemctl daemon-reload", number)
    bare.json("retry", held["operation"])
    assert_member_replaced(bare, bare.json("watch", held["operation"]), node)
    assert len(read_status(made, node).members) == len(rows)


def test_healthy_member_is_replaced_only_with_override(bare: QuorateCli) -> None:
    made, node = bare.lab, bare.lab.nodes[0]
    before, rows = digest(made), read_status(made, node).members
    refused = replace_member(bare, node.name, exit_code=4)
    assert [each["id"] for each in refused["refusals"]] == ["member-healthy"]
    assert read_status(made, node).members == rows
    override = ("--override-gate", "member-healthy", "--reason", "its disk is failing")
    assert_member_replaced(bare, replace_member(bare, node.name, *override), node)
    assert digest(made) == before


def test_odd_one_out_option_selects_member_with_different_hash(bare: QuorateCli) -> None:
    made, node = bare.lab, bare.lab.nodes[2]
    wreck(made, "corrupt", node.name)
    wait_until(lambda: answers(made, node))
    assert len(hash_all_members(made)) == 2
    assert_member_replaced(bare, replace_member(bare, "--odd-one-out"), node)
    none = bare.json("plan", "replace-member", made.name, "--odd-one-out", exit_code=2)
    assert "do not show a single differing member" in none["error"]["message"]


def test_corrupt_member_is_replaced_despite_its_alarm(bare: QuorateCli) -> None:
    made, node = bare.lab, bare.lab.nodes[0]
    wreck(made, "corrupt", node.name)
    wait_until(lambda: answers(made, node))
    raised(made, node)
    findings = {each["id"]: each for each in bare.json("inspect", made.name, exit_code=3)["findings"]}
    assert findings["corrupt"]["next"].endswith(f"replace-member {made.name} {node.name}")
    assert "quorum-lost" not in findings
    with GrpcEtcds(LocalSecrets({})).at(etcd_target(made, made.nodes[1])) as etcd, pytest.raises(QuorateError):
        etcd.put("/quorate-story/refused", b"x")
    other = replace_member(bare, made.nodes[1].name, exit_code=4)
    assert "corrupt" in {each["id"] for each in other["refusals"]}
    assert_member_replaced(bare, replace_member(bare, node.name), node)
    assert read_status(made, node).alarms == ()


def raised(made: Lab, node: Node) -> None:
    """As a member's own check would."""
    pems = (Path(each).read_bytes() for each in (made.etcd.ca, made.etcd.key, made.etcd.cert))
    member = int(read_status(made, node).member_id, 16)
    request = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=member, alarm=rpc.CORRUPT)
    with grpc.secure_channel(f"{node.address}:2379", grpc.ssl_channel_credentials(*pems)) as channel:
        call_etcd(channel, "Maintenance/Alarm", request, rpc.AlarmResponse, 5.0)


def answers(made: Lab, node: Node) -> bool:
    try:
        return bool(read_status(made, node).leader)
    except QuorateError:
        return False


def test_member_needed_for_quorum_is_not_removed(bare: QuorateCli) -> None:
    """With one down, any other is needed; with two down there is no quorum at all."""
    made, (first, second, third) = bare.lab, bare.lab.nodes
    wreck(made, "stop", third.name)
    override = ("--override-gate", "member-healthy", "--reason", "it is a test")
    refused = replace_member(bare, first.name, *override, exit_code=4)
    assert "quorum-at-risk" in {each["id"] for each in refused["refusals"]}
    wreck(made, "stop", second.name)
    refused = replace_member(bare, third.name, exit_code=4)
    assert "no-quorum" in {each["id"] for each in refused["refusals"]}
    assert len(read_status(made, first).members) == 3
    for node in (second, third):
        wreck(made, "start", node.name)
    wait_until(lambda: all(answers(made, node) for node in made.nodes))
    assert [list_leftovers(bare, each) for each in made.nodes] == [[], [], []]


def test_replaced_member_may_use_new_peer_urls(bare: QuorateCli) -> None:
    """As the inventory has it; what follows has to know of them."""
    made, node = bare.lab, bare.lab.nodes[1]
    wreck(made, "wipe", node.name)
    peer = f"https://{node.address}:2390"
    unit = run_on_node(made, "systemctl show -p FragmentPath --value etcd", made.nodes.index(node))
    edit = f"sed -i 's#peer-urls=[^ ]*#peer-urls={peer}#' {unit} && systemctl daemon-reload"
    run_on_node(made, edit, made.nodes.index(node))
    inventory = yaml.safe_load(bare.config.read_text())
    member = next(each for each in inventory["clusters"][made.name]["members"] if each["name"] == node.name)
    member["peer_urls"] = [peer]
    bare.config.write_text(yaml.safe_dump(inventory))
    plan = bare.json("plan", "replace-member", made.name, node.name)
    assert f"{node.peer_url} was not fenced" in str(plan)
    assert_member_replaced(bare, replace_member(bare, node.name), node)
    assert {row.peer_urls for row in read_status(made, node).members if row.name == node.name} == {(peer,)}


def test_member_is_replaced_on_another_machine(bare: QuorateCli) -> None:
    """A certificate for the old address is told before anything is done; the old machine may come back any time.

    Nobody has enabled the unit yet: of such a one systemd keeps nothing that it could be asked for.
    """
    made, node, spare = bare.lab, bare.lab.nodes[2], bare.lab.sandbox
    assert spare
    moved = Node(node.name, spare.address, spare.container)
    there = QuorateCli(dataclasses.replace(made, nodes=(*made.nodes[:2], moved), sandbox=None), bare.config)
    wreck(made, "stop-node", node.name)
    inventory = yaml.safe_load(bare.config.read_text())
    del inventory["clusters"][made.name]["sandbox"]
    members = inventory["clusters"][made.name]["members"]
    urls = {"host": moved.address, "peer_urls": [moved.peer_url], "client_urls": [moved.client_url]}
    members[2] = members[2] | urls
    bare.config.write_text(yaml.safe_dump(inventory))
    furnish(there.lab, moved, node.address)
    refused = bare.json("plan", "replace-member", made.name, node.name, exit_code=4)
    assert [each["id"] for each in refused["refusals"]] == ["certificate"]
    furnish(there.lab, moved, moved.address)
    plan = bare.json("plan", "replace-member", made.name, node.name)
    assert f"{node.peer_url} was not fenced" in str(plan)
    assert f"etcd.service is not enabled on {node.name}" in str(plan)
    with write_meanwhile(there.lab, moved) as writer:
        result = replace_member(bare, node.name)
    assert_member_joined(there, result, moved)
    assert writer.lost(moved) == []
    assert {row.peer_urls for row in read_status(made, moved).members if row.name == node.name} == {(moved.peer_url,)}
    wreck(made, "start-node", node.name)
    wait_until(lambda: gone_for_good(made, node), deadline_s=120, poll_s=0.5)
    assert_member_joined(there, result, moved)


def furnish(made: Lab, node: Node, address: str) -> None:
    """A new machine as an operator would prepare it, with certificates for that address."""
    pki = Path(made.etcd.ca).parent
    pair = Pair((pki / "ca.crt").read_bytes(), (pki / "ca.key").read_bytes())
    key = serialization.load_pem_private_key(pair.key, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    signs = Authority(x509.load_pem_x509_certificate(pair.cert).subject, key, pair).sign
    files = {"/etc/etcd/pki/ca.crt": pair.cert, "/etc/systemd/system/etcd.service": unit(made, node)}
    for name in ("server", "peer"):
        signed = signs(node.name, hosts=(node.name, address, "127.0.0.1", "localhost"))
        files |= {f"/etc/etcd/pki/{name}.crt": signed.cert, f"/etc/etcd/pki/{name}.key": signed.key}
    laid = [f"echo {b64encode(text).decode()} | base64 -d > {path}" for path, text in files.items()]
    folders = "install -d /etc/etcd/pki; install -d -o etcd -g etcd -m 700 /var/lib/etcd"
    owned = "chown etcd /etc/etcd/pki/*.key; chmod 600 /etc/etcd/pki/*.key; systemctl daemon-reload"
    run_on_node(made, "; ".join((folders, *laid, owned)), made.nodes.index(node))


def unit(made: Lab, node: Node) -> bytes:
    return etcd_unit(made.spec, node, made.nodes).encode()


def gone_for_good(made: Lab, node: Node) -> bool:
    """Whether the etcd there has come up, heard that it is removed, and ended."""
    ask = "journalctl -b -u etcd --no-pager | grep -q 'permanently removed' && ! systemctl -q is-active etcd"
    return node_exec(made, node, ["sh", "-c", ask])[0] == 0
