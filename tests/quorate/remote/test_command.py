"""How a node is reached: directly, or through a jump host that has what it does not say from the nodes."""

import json
import subprocess
from dataclasses import replace
from typing import Any

import pytest
from pydantic import ValidationError

from quorate.engine.operation_records import encode_plan, get_type_adapter
from quorate.engine.plan import Plan
from quorate.inventory.machines import Jump, Ssh
from quorate.remote.command import (
    Node,
    format_ssh_command,
    get_jump_host,
    get_node_argument,
    list_machines,
    quote_script,
)
from tests.support.cluster import demo_cluster
from tests.support.cluster.demo_cluster import INVENTORY, SSH, inventory
from tests.support.demo_plans import plan as small_plan


def behind(ssh: Ssh = SSH, **jump: Any) -> Node:
    return replace(demo_cluster.node("a"), ssh=ssh.model_copy(update={"jump": Jump(host="gate", **jump)}))


def test_jump_host_inherits_ssh_settings_of_nodes() -> None:
    jump = get_jump_host(behind())
    assert jump is not None
    assert (jump.host, jump.ssh) == ("gate", SSH.model_copy(update={"sudo": False}))
    assert get_node_argument(jump) == "gate"


def test_jump_host_settings_do_not_change_node_settings() -> None:
    own: dict[str, Any] = {"user": "hop", "identity": "agent", "port": 2222, "known_hosts": "/gates"}
    node = behind(**own)
    jump = get_jump_host(node)
    assert jump is not None
    assert {name: getattr(jump.ssh, name) for name in own} == own
    assert node.ssh.model_copy(update={"jump": None}) == SSH
    assert get_jump_host(jump) is None


def test_ssh_certificate_is_inherited_only_with_its_key() -> None:
    signed = SSH.model_copy(update={"certificate": "file:/id-cert.pub"})
    same, other = get_jump_host(behind(signed)), get_jump_host(behind(signed, identity="file:/other"))
    assert same and same.ssh.certificate == "file:/id-cert.pub"
    assert other and other.ssh.certificate is None


KEYS = "-i /id -o IdentitiesOnly=yes -o UserKnownHostsFile=/known_hosts"


def test_printed_ssh_command_uses_same_route_as_quorate() -> None:
    assert format_ssh_command(demo_cluster.node("a")) == f"ssh {KEYS} quorate@10.0.0.1"
    assert (
        format_ssh_command(behind())
        == f"ssh {KEYS} -o 'ProxyCommand=ssh {KEYS} -W %h:%p quorate@gate' quorate@10.0.0.1"
    )
    far = behind(SSH.model_copy(update={"port": 23}), user="hop", port=2222)
    assert f"ssh {KEYS} -p 2222 -W %h:%p hop@gate" in format_ssh_command(far)
    assert format_ssh_command(far).startswith(f"ssh {KEYS} -p 23 ")


def test_printed_ssh_command_leaves_agent_key_to_ssh_agent() -> None:
    ssh = SSH.model_copy(update={"identity": "agent", "certificate": "file:/c.pub"})
    agent = replace(demo_cluster.node("a"), ssh=ssh)
    assert (
        format_ssh_command(agent)
        == "ssh -o CertificateFile=/c.pub -o UserKnownHostsFile=/known_hosts quorate@10.0.0.1"
    )


@pytest.mark.parametrize(
    "text", ["echo a | tr a b", "echo 'a b' | tr -d ' '", 'x=1; echo "$x"', "echo !! \\\\ `id -u`"]
)
def test_quoted_script_survives_local_and_remote_shell(text: str) -> None:
    """The one that it is typed into, and the one that ssh starts with the words that are left."""
    typed = f"printf '%s ' {quote_script(text)}"
    sent = subprocess.run(["bash", "-c", typed], capture_output=True, text=True, check=True).stdout
    expected = subprocess.run(["sh", "-c", text], capture_output=True, text=True, check=True).stdout
    assert subprocess.run(["sh", "-c", sent], capture_output=True, text=True, check=True).stdout == expected


def test_jump_host_is_listed_once_before_nodes(tmp_path: Any) -> None:
    cluster = inventory(tmp_path).clusters["demo"]
    through = cluster.model_copy(update={"ssh": behind().ssh})
    assert [get_node_argument(node) for node in list_machines("demo", through)] == ["gate", "a", "b", "c"]
    assert [get_node_argument(node) for node in list_machines("demo", cluster)] == ["a", "b", "c"]


@pytest.mark.parametrize("identity", ["agent", "agent:SHA256:" + "x" * 43, "file:/id", "env:KEY"])
def test_ssh_identity_accepts_file_environment_and_agent(identity: str) -> None:
    assert Ssh(user="q", identity=identity, known_hosts="/k").identity == identity


@pytest.mark.parametrize("identity", ["agent:", "agent:SHA256:short", "agent:MD5:00", "/id", "-----BEGIN"])
def test_other_ssh_identity_is_refused(identity: str) -> None:
    with pytest.raises(ValidationError, match="identity"):
        Ssh(user="q", identity=identity, known_hosts="/k")


def test_plan_digest_ignores_unused_jump_host_fields() -> None:
    plan = small_plan()
    data = json.loads(encode_plan(plan))
    for share in data["chosen"]["shares"]:
        for name in ("certificate", "forward", "jump"):
            del share["node"]["ssh"][name]
        del share["target"]["through"]
    assert get_type_adapter(Plan).validate_python(data).chosen.digest() == plan.chosen.digest()
    shares = tuple(replace(share, node=replace(share.node, ssh=behind().ssh)) for share in plan.chosen.shares)
    assert replace(plan.chosen, shares=shares).digest() != plan.chosen.digest()


def test_inventory_accepts_jump_host_and_ssh_certificate(tmp_path: Any) -> None:
    from quorate.inventory.parser import parse_inventory

    text = INVENTORY.format(state=tmp_path, store=tmp_path).replace(
        "/known_hosts}", "/known_hosts, certificate: file:/id-cert.pub, jump: {host: gate.lan, identity: agent}}"
    )
    ssh = parse_inventory(text, "quorate.yaml").clusters["demo"].ssh
    assert (ssh.certificate, ssh.jump) == ("file:/id-cert.pub", Jump(host="gate.lan", identity="agent"))
