"""Jump hosts, proxy commands and a member's own SSH settings in inventories, payloads and requests."""

import re
from dataclasses import replace
from typing import Any

import pytest

from quorate.admission.requests import admit_request
from quorate.backup.recovery_kit import list_kit_files
from quorate.common.errors import BadInput
from quorate.engine.operation import OperationRequest
from quorate.engine.options import MembershipOptions
from quorate.inventory.machines import Ssh
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.same_cluster import group_same_clusters
from quorate.remote.command import Node, build_node, expand_proxy_command, list_jump_hosts, list_machines
from quorate.remote.ssh_destination import (
    SshDestination,
    SshIdentity,
    build_own_ssh,
    build_shared_ssh,
    build_ssh_settings,
)
from quorate.rolling.membership_gates import MembershipContext
from quorate.rolling.scale import plan_scale
from tests.support.daemon.edited_inventory import build_inventory
from tests.support.rolling.rolling_states import entry, observe

HOPS = [{"host": "outer", "user": "kim", "port": 23}, {"host": "inner", "known_hosts": "/inner"}]
CP1 = SshDestination("cp1", "i-1", "ann", 22, (SshIdentity("file:/id", "file:/id-cert.pub"),), ("/known",))
GATE = replace(CP1, host="gate", host_name="gate")


def build_with_own(own: dict[str, Any], **shared: object) -> Inventory:
    return build_inventory(ssh=shared, members=[{**entry("a"), "ssh": own}, entry("b"), entry("c")])


def build_first_node(inventory: Inventory) -> Node:
    return build_node("demo", inventory.cluster("demo"), inventory.cluster("demo").members[0])


def test_jump_hosts_are_listed_in_order_and_proxy_leads_to_first() -> None:
    cluster = build_inventory(ssh={"jump": HOPS, "proxy_command": "nc %r@%h %p"}).cluster("demo")
    outer, inner, *members = list_machines("demo", cluster)
    assert expand_proxy_command(outer) == "nc kim@outer 23"
    assert (inner.ssh.user, list_jump_hosts(inner)) == ("quorate", (outer,))
    assert [each.name for each in members] == ["a", "b", "c"]


def test_user_and_key_of_member_do_not_apply_to_shared_jump_hosts() -> None:
    inventory = build_with_own({"user": "ann", "identity": "agent"}, jump=HOPS, certificate="file:/cert")
    _, inner, first, *_ = list_machines("demo", inventory.cluster("demo"))
    assert (first.name, first.ssh.user, first.ssh.identity, first.ssh.certificate) == ("a", "ann", "agent", None)
    assert (inner.ssh.user, inner.ssh.identity, inner.ssh.certificate) == ("quorate", "file:/id", "file:/cert")


@pytest.mark.parametrize(
    ("own", "hops", "command"),
    [({"jump": []}, [], None), ({"jump": {"host": "x"}}, ["x"], None), ({"proxy_command": "own"}, [], "own")],
)
def test_route_of_member_replaces_whole_route(own: dict[str, Any], hops: list[str], command: str | None) -> None:
    ssh = build_first_node(build_with_own(own, jump=HOPS, proxy_command="shared")).ssh
    assert ([hop.host for hop in ssh.hops], ssh.proxy_command) == (hops, command)


@pytest.mark.parametrize(
    ("ssh", "mistake"),
    [
        ({"jump": [{"host": "a"}, {"host": "b", "port": "x"}]}, "ssh.jump.1.port: must be a whole number"),
        ({"jump": {"port": 23}}, "ssh.jump.host: is missing"),
        ({"jump": {"host": "-oX"}}, "ssh.jump.host: expected a host name"),
        ({"jump": "bastion"}, "ssh.jump: must be a mapping"),
        ({"proxy_command": "nc %x"}, "ssh.proxy_command: expected only the tokens"),
        ({"proxy_command": "nc 100%"}, "ssh.proxy_command: expected only the tokens"),
        ({"proxy_command": "nc\nid"}, "ssh.proxy_command: expected a command on one line"),
        ({"proxy_command": "none"}, "ssh.proxy_command: expected a command"),
        ({"host_name": "one"}, "ssh: host_name and host_key_alias describe one machine"),
    ],
)
def test_mistake_in_route_is_reported_once_at_its_field(ssh: dict[str, Any], mistake: str) -> None:
    with pytest.raises(BadInput, match=re.escape(f"clusters.demo.{mistake}")) as error:
        build_inventory(ssh=ssh)
    assert "\n" not in str(error.value)


def test_payload_without_new_settings_keeps_its_fields() -> None:
    data = build_inventory(ssh={"jump": {"host": "gate"}}).cluster("demo").model_dump(mode="json")
    login = {"user", "identity", "certificate", "known_hosts", "port"}
    assert set(data["ssh"]) == {*login, "sudo", "connect_timeout_s", "jump", "forward"}
    assert set(data["ssh"]["jump"]) == {*login, "host"}
    assert "ssh" not in data["members"][0]


@pytest.mark.parametrize("own", [{"jump": []}, {"sudo": False, "host_name": "i-1"}])
def test_routes_survive_a_payload(own: dict[str, Any]) -> None:
    cluster = build_with_own(own, jump=HOPS, proxy_command="nc %h %p").cluster("demo")
    assert Cluster.model_validate_json(cluster.model_dump_json()) == cluster


def test_kit_has_known_hosts_files_of_all_machines() -> None:
    assert list_kit_files(build_with_own({"known_hosts": "/a"}, jump=HOPS)) == ("/a", "/inner", "/known_hosts")


def test_equal_addresses_behind_different_proxy_commands_are_different_clusters() -> None:
    commands = {"east": "nc -x east %h %p", "copy": "nc -x east %h %p", "west": "nc -x west %h %p"}
    clusters = {name: build_inventory(ssh={"proxy_command": each}).cluster("demo") for name, each in commands.items()}
    assert group_same_clusters(clusters) == [("copy", "east")]


def test_admitted_request_has_only_proxy_commands_of_daemon() -> None:
    def confirm(inventory: Inventory) -> OperationRequest:
        settings, store = inventory.cluster("demo"), inventory.stores["here"]
        asked = OperationRequest("scale-1", "demo", settings, store, "ann", MembershipOptions(remove=("c",)))
        shown = plan_scale(MembershipContext(asked, observe(), {})).chosen
        return replace(asked, shown=shown, approved=shown.digest())

    own = build_with_own({"proxy_command": "own a"}, proxy_command="own")
    admitted = admit_request(confirm(build_with_own({"proxy_command": "foreign a"}, proxy_command="foreign")), own)
    assert "foreign" not in repr(admitted)
    assert admitted.approved == confirm(own).approved


@pytest.mark.parametrize(
    "other",
    [
        replace(CP1, host="cp2", host_name="cp2", user="root", port=23, host_key_alias="two"),
        replace(CP1, identities=(SshIdentity("agent"),), proxy_command="nc %h %p", connect_timeout_s=5.0),
        replace(CP1, hops=(GATE, replace(GATE, host="inner")), known_hosts_files=("/other",)),
        replace(CP1, hops=(GATE,), user="bob"),
    ],
)
def test_shared_and_own_settings_together_reach_member_as_ssh_does(other: SshDestination) -> None:
    def describe(ssh: Ssh) -> object:
        return ssh.model_dump(exclude={"jump"}), list_jump_hosts(Node("b", "b", ssh, "", ""))

    shared, wanted = build_shared_ssh(build_ssh_settings(replace(CP1, hops=(GATE,)))), build_ssh_settings(other)
    assert describe(shared.apply_own(build_own_ssh(shared, wanted))) == describe(wanted)
