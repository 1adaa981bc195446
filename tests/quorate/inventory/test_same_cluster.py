"""Two entries of one cluster get the stricter rules of both."""

import pytest

from quorate.common.errors import Refusal
from quorate.drill.authorization import build_drill_request
from quorate.inventory.parser import parse_files, parse_inventory
from quorate.inventory.policies import Approval, FaultKind
from quorate.inventory.same_cluster import describe_shared_ids, group_same_clusters, merge_approvals
from tests.support.cluster.demo_cluster import INVENTORY
from worker.scenarios import find_scenario

DEMO = INVENTORY.format(state="/state", store="/store").replace("  demo:", "  demo: &demo")
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHsKLqeplhpW+uObz5dvMgjz1OxfM/XXUB+VHtZ6isGN"
BEHIND = "ssh: {{user: root, identity: agent, known_hosts: /k, jump: {{host: {}}}}}"
FORWARDED = "ssh: {user: root, identity: agent, known_hosts: /k, forward: true}"


def format_entry(name: str, host: str, url: str, more: str = "environment: staging") -> str:
    member = f"{{name: a, host: {host}, peer_urls: ['{url}:2380'], client_urls: ['{url}:2379']}}"
    return f"  {name}: {{<<: *demo, members: [{member}], {more}}}\n"


def test_copied_staging_entry_allows_no_drill_on_production() -> None:
    text = DEMO + "  copy: {<<: *demo, environment: staging, drills: allowed}\n"
    parsed = parse_files(text, "q.yaml")
    inventory, (warning,) = parsed.inventory, parsed.list_warnings()
    assert inventory.clusters["copy"].environment == "production"
    assert "are one cluster, and the stricter" in warning
    with pytest.raises(Refusal, match="copy and demo are one cluster, and not each of them is marked"):
        build_drill_request(inventory, "copy", find_scenario("leader-failover"), "drill-1", "kim", production="copy")


def test_copied_entry_gets_second_person_and_cautious_remedies() -> None:
    text = DEMO + "    approval: {people: 2, approvers: [kim, lee]}\n    remedies: {nospace: off, learner: act}\n"
    text += "  copy: {<<: *demo, approval: {expires: 5m}, remedies: act, maintenance: {schedule: {every: 1d}}}\n"
    demo, copy = parse_inventory(text, "q.yaml").clusters.values()
    assert demo == copy
    assert (copy.approval.people, copy.approval.names, copy.approval.expires) == (2, ("kim", "lee"), 300)
    modes = [copy.remedy_policy.get_mode(FaultKind(name)) for name in ("nospace", "certificate", "learner")]
    assert (modes, copy.maintenance) == (["off", "propose", "act"], None)


def test_entries_with_equal_rules_are_unchanged() -> None:
    text = DEMO + "    environment: staging\n    drills: allowed\n    remedies: act\n"
    alone = parse_inventory(text, "q.yaml").clusters["demo"]
    assert list(parse_inventory(text + "  copy: *demo\n", "q.yaml").clusters.values()) == [alone, alone]


@pytest.mark.parametrize(
    ("first", "second", "names"),
    [
        (["kim", "lee", "max"], ["lee", "kim", "eve"], ("kim", "lee")),
        (["kim", "lee"], ["eve", "kim"], ("kim", "lee")),
        ([], ["eve", "kim"], ("eve", "kim")),
    ],
)
def test_common_approvers_count_if_they_are_enough(first: list[str], second: list[str], names: tuple[str]) -> None:
    rules = [
        Approval.model_validate({"people": 2, "approvers": first}),
        Approval.model_validate({"approvers": second}),
    ]
    assert merge_approvals(rules).names == merge_approvals(rules[::-1]).names == names


def test_entry_without_keys_does_not_lift_signatures() -> None:
    rules = [Approval.model_validate({"approvers": [each]}) for each in ("kim", {"name": "kim", "ssh_key": KEY})]
    assert [each.key for each in merge_approvals(rules).signers] == [KEY]


@pytest.mark.parametrize(
    ("one", "other", "same"),
    [
        (("n1", "https://10.0.0.1"), ("n1.example", "https://10.0.0.1"), True),
        (("n1", "https://10.0.0.1"), ("N1", "https://n1.example"), True),
        (("n1", "https://10.0.0.1"), ("n2", "https://10.0.0.2"), False),
        (("n1", "http://localhost"), ("n2", "http://localhost"), False),
        (("n1", "https://10.0.0.1", BEHIND.format("x")), ("n1", "https://10.0.0.1", BEHIND.format("x")), True),
        (("n1", "https://10.0.0.1", BEHIND.format("x")), ("n1", "https://10.0.0.1", BEHIND.format("y")), False),
        (("prod.example", "https://10.0.0.1", FORWARDED), ("stage.example", "https://10.0.0.1", FORWARDED), False),
        (("n1", "https://10.0.0.1", FORWARDED), ("n1", "https://10.0.0.1"), True),
    ],
)
def test_entries_are_one_cluster_if_they_share_a_member(one: tuple[str], other: tuple[str], same: bool) -> None:
    clusters = parse_inventory(DEMO + format_entry("one", *one) + format_entry("other", *other), "q.yaml").clusters
    assert group_same_clusters(clusters) == ([("one", "other")] if same else [])


def test_second_etcd_on_the_same_machines_is_another_cluster() -> None:
    text = DEMO + format_entry("events", "127.0.0.1", "https://127.0.0.1", "etcd: {data_dir: /var/lib/events}")
    assert parse_files(text, "q.yaml").list_warnings() == ()


def test_third_entry_joins_two_that_share_nothing() -> None:
    entries = (("x", "n1", "http://u1"), ("y", "n2", "http://u2"), ("z", "n1", "http://u2"))
    clusters = parse_inventory(DEMO + "".join(format_entry(*each) for each in entries), "q.yaml").clusters
    assert group_same_clusters(clusters) == [("x", "y", "z")]


def test_equal_cluster_ids_are_named_only_where_addresses_differ() -> None:
    clusters = parse_inventory(DEMO + "  copy: *demo\n" + format_entry("alias", "n1", "http://n1"), "q.yaml").clusters
    assert list(describe_shared_ids(clusters, {"demo": "c1", "copy": "c1", "alias": "c2"})) == []
    assert list(describe_shared_ids(clusters, {"demo": "", "alias": ""})) == []
    (note,) = describe_shared_ids(clusters, {"demo": "c1", "alias": "c1"})
    assert note.startswith("the members of alias and demo report the same cluster id c1")
