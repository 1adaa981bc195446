"""What `scale`, `migrate` and `update-member` plan, and when they refuse."""

from dataclasses import replace
from functools import partial

import pytest

from quorate.common.errors import BadInput, Refusal
from quorate.engine.approved_plan import StepDetail, assign_step
from quorate.engine.operation_records import encode_plan, get_type_adapter
from quorate.engine.options import MemberOptions
from quorate.engine.plan import Plan
from quorate.inventory.machines import Member
from quorate.node.facts.diagnostics import NodeDiagnostics
from quorate.node.speed_test import RoundTrips
from quorate.node.tls.leaf_files import NodeLeaves
from quorate.ports import KubeNode
from quorate.rolling.api_servers import ApiProcess, choose_servers
from quorate.rolling.certificate_gates import RotationContext
from quorate.rolling.membership_context import MembershipContext, add_leaving_members
from quorate.rolling.migrate import plan_migrate
from quorate.rolling.rolling_plan import RESTART_STEP, describe_gaps
from quorate.rolling.scale import plan_scale
from quorate.rolling.update_member import AddressContext, merge_listeners, plan_update
from tests.support.cluster.cluster_states import NO_ANSWER
from tests.support.cluster.kubeadm_states import build_kubeadm_case
from tests.support.rolling.rolling_states import (
    API_UNIT,
    KUBERNETES,
    OUTSIDE,
    api_node,
    entry,
    etcd_node,
    first_commit,
    observe,
    refused,
    request,
    row,
    settings,
    step_keys,
    unit_files,
    url,
)

FIVE, TWO_NEW = settings("abcde"), observe(new="de")
API = {"api": api_node(*map(url, "abc"))}


def case(cluster=FIVE, seen=TWO_NEW, remove="", **facts) -> MembershipContext:
    usual = {"files": unit_files(seen), "versions": dict.fromkeys("abcdef", "3.6.1")}
    return MembershipContext(request(cluster, remove=tuple(remove)), seen, {}, **usual | facts)


def test_every_new_node_is_tried_before_the_first_joins_and_all_can_be_undone() -> None:
    plan = plan_scale(case())
    assert refused(plan) == []
    assert step_keys(plan, "check", "add", "promote") == [
        "check:d",
        "check:e",
        "add:d",
        "promote:d",
        "add:e",
        "promote:e",
    ]
    assert first_commit(plan) == "release"


def test_new_voter_is_removed_before_it_is_stopped_in_an_undo() -> None:
    plan = plan_scale(case(settings("abc"), observe("a", new="bc")))
    undone = [step.undo for step in plan.list_steps_to_undo(plan.list_steps_through(plan.get_step("promote:b")))]
    assert undone[:2] == ["members.take_back", "nodes.fence"]


def test_plan_keeps_its_digest_when_it_is_stored() -> None:
    plan = plan_scale(case(settings("abcde", kubernetes=OUTSIDE), observe(new="de", nodes=API)))
    assert get_type_adapter(Plan).validate_json(encode_plan(plan)).chosen.digest() == plan.chosen.digest()


def test_api_server_lists_only_voters_at_every_step_of_a_migration() -> None:
    plan = plan_migrate(case(settings("abcdef", kubernetes=OUTSIDE), observe(new="def", nodes=API), "abc"))
    voters, listed = set("abc"), set(map(url, "abc"))
    for step in plan.chosen.steps:
        match step.key.partition(":")[0]:
            case "promote":
                voters.add(step.member)
            case "remove":
                voters.remove(step.member)
            case "api":
                listed = set(dict(step.detail.edit.flags)["etcd-servers"].split(","))
        assert len(listed) == 3
        assert listed <= set(map(url, voters))
    assert (voters, refused(plan), first_commit(plan)) == (set("def"), [], "remove:a")
    assert "the API server on api takes no write for about 15 s, 3 times" in plan.losses


def test_dead_member_leaves_first_and_its_machine_is_left_to_a_person() -> None:
    plan = plan_migrate(case(seen=observe(new="de", down="c", nodes={"c": NO_ANSWER}), remove="ac"))
    assert refused(plan) == []
    assert step_keys(plan, "add", "remove", "retire") == ["remove:c", "add:d", "add:e", "remove:a", "retire:a"]
    assert "switch off" in plan.afterwards[0]


def test_kubeadm_learns_the_urls_of_an_external_etcd() -> None:
    config = f"etcd: {{external: {{endpoints: {[*map(url, 'abc')]}}}}}"
    assert plan_scale(case(kubeadm_config=config)).get_step("record").detail.urls == tuple(map(url, "abcde"))


@pytest.mark.parametrize(
    ("gate", "refusing"),
    [
        ("even-size", case(settings("abcd"), observe(new="d"))),
        ("even-size", case(settings(), observe(), "abc")),
        ("member-down", case(seen=observe(new="de", down="c"))),
        ("node-unreachable", case(seen=observe(new="de", nodes={"e": NO_ANSWER}))),
        ("corrupt", case(seen=observe(new="de", alarms=(("a", "CORRUPT"),)))),
        ("nospace", case(seen=observe(new="de", alarms=(("a", "NOSPACE"),)))),
        ("learner", case(seen=observe(new="de", members=(*map(row, "abc"), row("d", learner=True))))),
        ("inventory-differs", case(settings("abde"))),
        ("node-in-use", case(seen=observe(new="de", nodes={"d": etcd_node("d")}))),
        ("config-differs", case(seen=observe(new="de", nodes={"d": etcd_node("e", "inactive")}))),
        ("no-program", case(versions={"d": "3.6.1"})),
        ("same-version", case(versions={"d": "3.6.1", "e": "3.5.33"})),
        ("reach", case(trips={"a": {"10.0.0.4:2380": RoundTrips(lost=3)}})),
        ("reach", case(trips={"d": {"10.0.0.1:2380": RoundTrips((0.001,))}})),
        ("far", case(trips={"a": {"10.0.0.4:2380": RoundTrips((0.15,))}})),
        (
            "zone-majority",
            case(kube_nodes=(KubeNode("a", (), "x"), KubeNode("b", (), "x"), KubeNode("n4", ("10.0.0.4",), "x"))),
        ),
        ("zone-majority", case(settings(members=[entry(name, zone=str(name < "c")) for name in "abcde"]))),
        (
            "peer-url-local",
            case(settings(members=[*map(entry, "abcd"), entry("e", peer_urls=["http://10.0.0.5:2380"])])),
        ),
        ("api-servers", case(settings(kubernetes=KUBERNETES), observe(), "bc")),
        (
            "api-servers",
            case(settings(kubernetes=OUTSIDE), observe(nodes={"api": api_node("https://proxy:1")}), "bc"),
        ),
        ("settings-unknown", case(settings(kubernetes=OUTSIDE), observe(nodes=API), "bc", files={})),
        ("endpoint", case(settings(), observe(), "bc", kubeadm_config="controlPlaneEndpoint: 10.0.0.2:6443")),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_scaling_is_refused_by_one_gate(gate: str, refusing: MembershipContext) -> None:
    assert refused(plan_scale(refusing)) == [gate]


def test_scaling_without_a_difference_and_migration_without_pairs_are_refused() -> None:
    with pytest.raises(Refusal, match="nothing to do"):
        plan_scale(case(settings(), observe()))
    with pytest.raises(BadInput, match="new: d, e; leaving: a, b, c"):
        plan_migrate(case(remove="abc"))


def test_member_that_the_inventory_lacks_is_reached_at_its_peer_url() -> None:
    rows = tuple(map(row, "abc"))
    assert add_leaving_members(settings("a"), rows, ("c",)).member("c", "demo").host == "10.0.0.3"
    with pytest.raises(BadInput, match="no member x; members: a, b, c"):
        add_leaving_members(settings("a"), rows, ("x",))


@pytest.mark.parametrize("servers", [("https://127.0.0.1:2379",), (url("a"),), ("https://proxy:2379",)])
def test_api_server_that_asks_its_own_member_or_a_proxy_keeps_its_list(servers: tuple[str, ...]) -> None:
    assert choose_servers(ApiProcess("a", "", servers), FIVE.members, "abcde") == servers


def move(seen, **urls) -> Plan:
    moved = entry("c", **(urls or {"peer_urls": [url("i", 2380)], "client_urls": [url("i")]}))
    asked = request(settings(members=[*map(entry, "ab"), moved], kubernetes=OUTSIDE), MemberOptions("c"))
    seen = replace(seen, nodes=seen.nodes | API)
    return plan_update(
        AddressContext(asked, seen, {}, unit_files(seen)), RotationContext(asked, seen, {"c": NodeLeaves()})
    )


MOVE_STEPS = ("listen", "dial", "update", "api", "advertise")


def test_member_listens_at_both_addresses_before_anybody_is_told() -> None:
    plan = move(observe())
    assert (refused(plan), first_commit(plan)) == ([], "release")
    assert step_keys(plan, *MOVE_STEPS) == ["listen:c", "dial:c", "update:c", "api:api", "advertise:c"]
    assert [
        dict(plan.get_step(key).detail.edit.flags)["listen-client-urls"] for key in ("listen:c", "advertise:c")
    ] == [
        f"{url('c')},{url('i')}",
        url("i"),
    ]


def test_member_that_is_down_or_changes_its_scheme_is_updated_before_its_restart() -> None:
    assert step_keys(move(observe(down="c")), *MOVE_STEPS) == ["update:c", "advertise:c", "api:api"]
    assert step_keys(move(observe(), peer_urls=["http://10.0.0.3:2380"]), *MOVE_STEPS) == ["update:c", "advertise:c"]


def test_move_to_an_address_that_the_node_lacks_or_without_data_is_refused() -> None:
    node = replace(etcd_node("c"), signs=NodeDiagnostics(addresses=frozenset({"10.0.0.3"})))
    assert refused(move(observe(nodes={"c": node}))) == ["address"]
    assert refused(move(observe(nodes={"c": etcd_node("c", data=False)}))) == ["no-data"]


@pytest.mark.parametrize(
    ("present", "merged"),
    [
        (("https://0.0.0.0:2379",), ("https://0.0.0.0:2379",)),
        (("http://[::]:2379",), ("https://[::]:2379",)),
        ((url("a"), "https://127.0.0.1:2379"), ("https://127.0.0.1:2379", url("b"))),
    ],
)
def test_no_address_is_bound_twice_and_loopback_stays(present, merged) -> None:
    assert merge_listeners(present, add=(url("b"),), drop={url("a"), "https://127.0.0.1:2379"}) == merged


def test_zone_may_be_written_as_a_number() -> None:
    assert (
        Member(name="a", host="a", peer_urls=["https://a:2380"], client_urls=["https://a:2379"], zone=1).zone == "1"
    )


def test_approved_scale_keeps_its_digest_when_steps_gain_fields() -> None:
    chosen = plan_scale(case()).chosen
    approved = replace(chosen, steps=tuple(step for step in chosen.steps if step.verb != "members.prove"))
    assert approved.digest() == "0fb45e6bb629905dab849f9537dcbe2bbc8576daaac9e68c76a5ee08543c40f9"


def test_plan_adds_up_the_restarts_of_a_static_api_server_and_its_only_member() -> None:
    etcd, api = "/manifests/etcd.yaml", "/manifests/kube-apiserver.yaml"
    cluster = settings(
        etcd={"data_dir": "/var/lib/etcd", "manifest": etcd},
        control_plane=[{"role": "kube-apiserver", "manifest": api}],
        kubernetes=KUBERNETES,
    )
    (unit,) = api_node("https://127.0.0.1:2379").units.values()
    seen = observe(nodes={"a": replace(etcd_node("a"), units={api: unit})})
    both = StepDetail(restarts=("etcd", "kube-apiserver"))
    steps = tuple(assign_step(RESTART_STEP, name, both) for name in "abcabc")
    *_, gap, pods = describe_gaps(case(cluster, seen), steps)
    assert gap == "the API server on a takes no write for about 70 s, 2 times"
    assert "the pods there drop out of their Services after 50 s" in pods
    alone = (assign_step(RESTART_STEP, "a", StepDetail(restarts=("kube-apiserver",))),)
    assert [*describe_gaps(case(cluster, seen), alone)] == ["the API server on a takes no write for about 35 s, once"]


def build_growth(servers: str) -> MembershipContext:
    """Let kubeadm join b, c and d while a leaves. Its record gives these servers to every API server."""
    flags = {"api": (f"--etcd-servers={servers}",)}
    config = {"apiServer": {"extraArgs": {"etcd-servers": servers}}}
    return build_kubeadm_case(present=flags, new=flags, config=config, further="cd")


def test_all_nodes_join_first_if_an_api_server_would_start_with_only_removed_members() -> None:
    plan = plan_scale(build_growth(url("a")))
    assert refused(plan) == []
    assert step_keys(plan, "kubeadm", "api", "remove", "record") == [
        *("kubeadm:b", "kubeadm:c", "kubeadm:d"),
        *("api:b:3", "api:c:3", "api:d:3"),
        *("remove:a", "record"),
    ]


@pytest.mark.parametrize("servers", ["https://127.0.0.1:2379", f"{url('a')},{url('b')}"])
def test_nodes_join_and_leave_by_turns_if_every_api_server_finds_a_member(servers: str) -> None:
    plan = plan_scale(build_growth(servers))
    assert step_keys(plan, "kubeadm", "remove") == ["kubeadm:b", "remove:a", "kubeadm:c", "kubeadm:d"]


def test_new_api_server_that_lists_no_serving_member_is_refused() -> None:
    (gate,) = plan_scale(build_growth(url("c"))).refusals
    assert gate.id == "api-servers"
    assert gate.evidence.startswith(f"the API server on b would start with only {url('c')}")


def remove_beside_events(overrides: str, *, down: str = "") -> Plan:
    (unit,) = API["api"].units.values()
    unit = replace(unit, argv=(*unit.argv, f"--etcd-servers-overrides={overrides}"))
    seen = observe("abcde", down=down, nodes={"api": replace(API["api"], units={API_UNIT: unit})})
    return plan_scale(case(settings("abcde", kubernetes=OUTSIDE), seen, "de"))


def test_second_etcd_on_a_leaving_node_is_a_gate_a_loss_and_a_followup() -> None:
    plan = remove_beside_events(f"/events#{url('a', 2383)};{url('d', 2383)},apps/deployments#{url('e', 2385)}")
    assert [(gate.id, gate.overridable) for gate in plan.refusals] == [("second-etcd", True)]
    for text in (plan.refusals[0].evidence, "; ".join(plan.losses), "; ".join(plan.afterwards)):
        assert [each in text for each in (url("a", 2383), url("d", 2383), url("e", 2385))] == [False, True, True]


def test_second_etcd_on_nodes_that_stay_is_not_mentioned() -> None:
    plan = remove_beside_events(f"/events#{url('a', 2383)};https://127.0.0.1:2383")
    assert (plan.refusals, plan.afterwards) == ((), ())


def test_second_etcd_does_not_hinder_the_removal_of_a_dead_member() -> None:
    plan = remove_beside_events(f"/events#{url('a', 2383)};{url('d', 2383)}", down="d")
    assert refused(plan) == []
    assert url("d", 2383) in plan.afterwards[0]


def test_last_node_with_the_pods_of_the_virtual_ip_stays_and_new_nodes_are_named():
    moving = partial(case, settings("abcde"), observe(new="de"), "ab")
    pods = ("/etc/kubernetes/manifests/kube-vip.yaml",)
    assert refused(plan_migrate(moving(endpoint_pods=dict.fromkeys("ab", pods)))) == ["endpoint"]
    plan = plan_migrate(moving(endpoint_pods=dict.fromkeys("abc", pods)))
    assert refused(plan) == []
    assert f"no pod of the virtual IP runs on d, e: copy {pods[0]} from c" in " ".join(plan.afterwards)


def test_node_that_leaves_gives_up_the_virtual_ip_before_its_reset():
    pods = ("/etc/kubernetes/manifests/haproxy.yaml", "/etc/kubernetes/manifests/keepalived.yaml")
    plan = plan_migrate(case(settings("abcde"), observe(new="de"), "ab", endpoint_pods=dict.fromkeys("ac", pods)))
    (note,) = (each for each in plan.afterwards if each.startswith("before you retire"))
    assert note.startswith(f"before you retire a, run `rm {' '.join(pods)}` there")
