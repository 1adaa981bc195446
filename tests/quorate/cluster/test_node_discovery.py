"""Meeting a cluster: what one node says of itself, and of who else belongs to it."""

from dataclasses import replace

import pytest

from quorate.cluster.discovery.node_survey import (
    ClientCredential,
    VisitedNode,
    build_roster,
    build_second_probe,
    find_supervisor,
    get_program_flags,
    list_client_credentials,
    list_client_urls,
    list_unvisited_members,
)
from quorate.common.errors import Refusal
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from tests.support.node.visited_nodes import (
    MANIFEST_DIR,
    KeptProgram,
    etcd_flags,
    manifest_output,
    node_address,
    peer_url,
    unreachable_node,
    visited_node,
)


@pytest.mark.parametrize(
    ("kept", "keeper"),
    [
        ((KeptProgram(ETCD_PROGRAM, unit="etcd.service"),), "etcd.service"),
        ((KeptProgram(ETCD_PROGRAM, unit="kv.service"),), "kv.service"),
        ((KeptProgram(ETCD_PROGRAM, unit="kv.service", runs=False),), "kv.service"),
        (
            (
                KeptProgram(ETCD_PROGRAM, unit="kv.service"),
                KeptProgram(ETCD_PROGRAM, unit="etcd.service", runs=False),
            ),
            "kv.service",
        ),
        ((KeptProgram(ETCD_PROGRAM),), f"{MANIFEST_DIR}/etcd.yaml"),
        ((KeptProgram(ETCD_PROGRAM, runs=False),), f"{MANIFEST_DIR}/etcd.yaml"),
        (
            (KeptProgram(ETCD_PROGRAM, runs=False), KeptProgram(ETCD_PROGRAM, unit="etcd.service", runs=False)),
            f"{MANIFEST_DIR}/etcd.yaml",
        ),
        ((KeptProgram(API_SERVER_PROGRAM, unit="kube-apiserver.service"),), ""),
    ],
)
def test_supervisor_of_etcd_is_found_by_any_name(kept: tuple[KeptProgram, ...], keeper: str) -> None:
    assert find_supervisor(visited_node("a", *kept), ETCD_PROGRAM) == keeper


@pytest.mark.parametrize(
    ("unit", "command"),
    [
        ("kv.service", '/bin/bash -c GOMAXPROCS=$(nproc) /usr/bin/etcd --name="${ETCD_NAME}"'),
        ("kv.service", "/usr/bin/nice -n -5 /usr/bin/etcd"),
        ("etcd.service", "/opt/kv/start.sh"),
    ],
)
def test_unit_of_stopped_etcd_is_found_behind_wrappers(unit: str, command: str) -> None:
    block = f"\nId={unit}\nLoadState=loaded\nMainPID=0\nExecStart={{ path=/x ; argv[]={command} ; x=no }}\n\n"
    assert (
        find_supervisor(visited_node("a", KeptProgram(API_SERVER_PROGRAM, pid=8), more=block), ETCD_PROGRAM) == unit
    )


@pytest.mark.parametrize(
    ("kept", "message"),
    [
        (
            (KeptProgram(ETCD_PROGRAM, unit="a.service"), KeptProgram(ETCD_PROGRAM, unit="b.service", pid=8)),
            "a.service and by b.service",
        ),
        (
            (
                KeptProgram(ETCD_PROGRAM, unit="a.service", runs=False),
                KeptProgram(ETCD_PROGRAM, unit="b.service", runs=False),
            ),
            "a.service and by b",
        ),
        (
            (KeptProgram(ETCD_PROGRAM, unit="a.service"), KeptProgram(ETCD_PROGRAM, pid=8)),
            f"{MANIFEST_DIR}/etcd.yaml and by a.service",
        ),
        (
            (KeptProgram(ETCD_PROGRAM, unit="x.service", cgroup="0::/system.slice/docker-4f1c.scope"),),
            "docker-4f1c.scope",
        ),
        (
            (KeptProgram(ETCD_PROGRAM, unit="x.service", cgroup="0::/user.slice/user-0.slice/session-3.scope"),),
            "session-3.scope",
        ),
    ],
)
def test_ambiguous_etcd_supervisors_are_refused_by_name(kept: tuple[KeptProgram, ...], message: str) -> None:
    with pytest.raises(Refusal, match=message):
        find_supervisor(visited_node("a", *kept), ETCD_PROGRAM)


@pytest.mark.parametrize(
    "events", [KeptProgram(ETCD_PROGRAM, unit="etcd-events.service", pid=8), KeptProgram(ETCD_PROGRAM, pid=8)]
)
def test_one_of_several_etcds_on_a_node_must_be_chosen(events: KeptProgram) -> None:
    """Large clusters keep events in an etcd of their own."""
    both = visited_node("a", KeptProgram(ETCD_PROGRAM, etcd_flags("a"), "etcd.service"), events)
    with pytest.raises(Refusal, match="Quorate supports one") as refused:
        find_supervisor(both, ETCD_PROGRAM)
    assert refused.value.next.startswith("quorate init … --etcd ")
    chosen = replace(both, chosen="etcd.service")
    assert (find_supervisor(chosen, ETCD_PROGRAM), chosen.flags["name"]) == ("etcd.service", "a")


def test_second_look_of_init_uses_probe_of_survey() -> None:
    look = build_second_probe(
        visited_node("a", KeptProgram(ETCD_PROGRAM, unit="kv.service"), KeptProgram(API_SERVER_PROGRAM, pid=8))
    )
    assert (look.units, look.pods, bool(look.spaces)) == (
        ("kv.service",),
        (f"{MANIFEST_DIR}/kube-apiserver.yaml",),
        True,
    )


def test_stopped_static_pod_is_read_from_its_manifest() -> None:
    """Also one that is parked: an incident may be a fence that somebody else left."""
    words = ("etcd", "--name=b", "--data-dir=/var/lib/etcd")
    there = visited_node(
        "a",
        KeptProgram(ETCD_PROGRAM, unit="unused", runs=False),
        more=manifest_output(ETCD_PROGRAM, words, ".quorate-fenced"),
    )
    assert (there.name, there.flags["data-dir"]) == ("b", "/var/lib/etcd")


def test_running_api_server_is_read_from_its_command_line() -> None:
    running = KeptProgram(API_SERVER_PROGRAM, {"secure-port": "7443"}, "api.service").lines.replace(
        "argv[]=", "argv[]=/bin/api $ARGS ; x"
    )
    assert get_program_flags(visited_node("a", more=running), API_SERVER_PROGRAM) == {"secure-port": "7443"}


@pytest.mark.parametrize(
    ("changes", "urls"),
    [
        ({}, ("https://10.0.0.1:2379",)),
        ({"advertise_client_urls": "https://a:2379/,https://b:2379"}, ("https://a:2379", "https://b:2379")),
        (
            {"advertise_client_urls": "http://localhost:2379", "listen_client_urls": "http://0.0.0.0:2379"},
            ("http://10.0.0.1:2379",),
        ),
        ({"advertise_client_urls": "", "listen_client_urls": "http://127.0.0.1:2379"}, ("http://localhost:2379",)),
        ({"advertise_client_urls": "https://127.0.0.1:2379,https://a:2379"}, ("https://a:2379",)),
    ],
)
def test_client_urls_prefer_addresses_that_others_can_use(changes: dict[str, str], urls: tuple[str, ...]) -> None:
    assert (
        list_client_urls(visited_node("a", KeptProgram(ETCD_PROGRAM, etcd_flags("a", **changes), "etcd.service")))
        == urls
    )


class TestCredentials:
    def found(self, *kept: KeptProgram, files: tuple[str, ...] = ()) -> list[tuple[str, str]]:
        return [(each.cert, each.used_by) for each in list_client_credentials(visited_node("a", *kept, files=files))]

    def test_credentials_of_api_server_are_tried_first(self) -> None:
        api = {"etcd-cafile": "/k/ca.crt", "etcd-certfile": "/k/etcd.crt", "etcd-keyfile": "/k/etcd.key"}
        kept = (
            KeptProgram(ETCD_PROGRAM, etcd_flags("a"), "etcd.service"),
            KeptProgram(API_SERVER_PROGRAM, api, "api.service", pid=8),
        )
        assert self.found(*kept) == [("/k/etcd.crt", API_SERVER_PROGRAM), ("/etc/etcd/pki/server.crt", "etcd itself")]

    def test_credentials_of_kubeadm_are_used_only_when_present(self) -> None:
        pki = "/etc/kubernetes/pki"
        files = tuple(f"{pki}/{n}" for n in ("etcd/ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key"))
        assert (f"{pki}/apiserver-etcd-client.crt", "kubeadm") in self.found(files=files)
        assert all(used_by != "kubeadm" for _, used_by in self.found())

    def test_credentials_are_read_from_etcd_config_file(self) -> None:
        told = {
            "client-transport-security.trusted-ca-file": "/e/ca.crt",
            "client-transport-security.cert-file": "/e/c.crt",
            "client-transport-security.key-file": "/e/c.key",
            "peer-transport-security.cert-file": "/e/p.crt",
            "peer-transport-security.key-file": "/e/p.key",
        }
        found = self.found(KeptProgram(ETCD_PROGRAM, told, "etcd.service"))
        assert found == [("/e/c.crt", "etcd itself"), ("/e/p.crt", "etcd's peers")]

    def test_etcd_without_tls_has_no_credentials(self) -> None:
        assert self.found(KeptProgram(ETCD_PROGRAM, {"name": "a"}, "etcd.service")) == []


class TestRoster:
    def test_member_list_of_etcd_is_preferred_to_initial_cluster(self) -> None:
        stale = visited_node("a", KeptProgram(ETCD_PROGRAM, etcd_flags("a", "ax"), "etcd.service", runs=False))
        found = build_roster((stale, visited_node("b", answers="abc")))
        assert ([each.name for each in found.members], found.proven) == (["a", "b", "c"], True)

    def test_member_list_without_answers_combines_initial_clusters(self) -> None:
        dead = tuple(
            visited_node(n, KeptProgram(ETCD_PROGRAM, etcd_flags(n, names), "etcd.service", runs=False))
            for n, names in (("a", "a"), ("b", "ab"))
        )
        found = build_roster(dead)
        assert ([each.name for each in found.members], found.proven) == (["a", "b"], False)

    def test_single_member_without_initial_cluster_lists_itself(self) -> None:
        alone = visited_node(
            "a", KeptProgram(ETCD_PROGRAM, etcd_flags("a", initial_cluster=""), "etcd.service", runs=False)
        )
        assert [(each.name, each.peer_urls) for each in build_roster((alone,)).members] == [("a", (peer_url("a"),))]

    def test_contradicting_member_lists_are_refused(self) -> None:
        with pytest.raises(Refusal, match="a and b have different member lists"):
            build_roster((visited_node("a", answers="abc"), visited_node("b", answers="ab")))

    def test_node_that_has_founded_a_cluster_of_its_own_does_not_decide_the_list(self) -> None:
        founder = visited_node("a", answers="a")
        wiped = visited_node("c", KeptProgram(ETCD_PROGRAM, etcd_flags("c", "abc"), "etcd.service", runs=False))
        for first, is_proven in ((visited_node("c", answers="abc"), True), (wiped, False)):
            found = build_roster((first, founder))
            assert (sorted(each.name for each in found.members), found.proven) == (["a", "b", "c"], is_proven)

    def test_unnamed_member_gets_name_from_initial_cluster(self) -> None:
        there = visited_node("a", KeptProgram(ETCD_PROGRAM, etcd_flags("a"), "etcd.service"), answers="abc")
        assert "c" in [each.name for each in build_roster((without_name(there, "c"),)).members]

    def test_member_without_known_name_is_refused_with_next_step(self) -> None:
        there = visited_node("a", KeptProgram(ETCD_PROGRAM, etcd_flags("a", "ab"), "etcd.service"), answers="abc")
        credential = ClientCredential("a", "/ca", "/cert", "/key", "etcd")
        with pytest.raises(Refusal, match="never started") as refused:
            build_roster((replace(without_name(there, "c"), credential=credential, shell="ssh kim@a sudo"),))
        assert refused.value.next.startswith("ssh kim@a sudo etcdctl --endpoints=https://")
        assert " --cacert=/ca --cert=/cert --key=/key member remove 63  # or start it" in refused.value.next


def without_name(there: VisitedNode, name: str) -> VisitedNode:
    rows = tuple(replace(each, name="" if each.name == name else each.name) for each in there.members)
    return replace(there, etcd=replace(there.etcd, members=rows))  # type: ignore[arg-type]


def test_unvisited_members_are_found_by_host_of_peer_url() -> None:
    assert list_unvisited_members((visited_node("a", answers="abc"),), {}) == {
        "b": node_address("b"),
        "c": node_address("c"),
    }
    assert list_unvisited_members((visited_node("a", answers="abc"), unreachable_node("b")), {"c": "jump-c"}) == {
        "c": "jump-c"
    }
    assert list(list_unvisited_members((visited_node("b", answers="cba"),), {})) == ["a", "c"]
    assert (
        list_unvisited_members(
            (visited_node("a", answers="abc"), visited_node("b", answers="abc"), visited_node("c")), {}
        )
        == {}
    )
