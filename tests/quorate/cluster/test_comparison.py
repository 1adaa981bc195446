"""What counts as worse after an operation, what a plan can announce, and the command that mends it."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.cluster.comparison.observations import (
    MISSING,
    NO_SECRETS,
    NODE_KINDS,
    NOT_READY,
    RUNNING,
    SERVING,
    STARTING,
    Gap,
    Kind,
    Look,
    Observation,
    list_unasked_api_servers,
    observe_kubeadm_record,
    observe_node_marks,
    observe_services,
    select_file_uses,
)
from quorate.cluster.comparison.regressions import (
    Announcement,
    Verdict,
    add_unset_fields,
    announce_certificate_end,
    compare_looks,
    describe_difference,
    list_unknown_reasons,
)
from quorate.common.quantities import DAY_S
from quorate.common.times import format_utc_time
from quorate.engine.approved_plan import Step
from quorate.engine.before_and_after import list_announcements
from quorate.inventory.machines import Component, Kubernetes
from quorate.kubernetes.kubeadm import RunningImages
from quorate.node.facts.certificates import YEAR_S, Certificate
from quorate.node.facts.running_services import (
    FileUse,
    FileUser,
    UsedFile,
    build_service_listing,
    parse_service_listing,
)
from quorate.ports import KubeNode
from tests.support.cluster.demo_cluster import inventory
from tests.support.demo_plans import plan
from tests.support.node.node_pods import ListedPod, format_pods

SETTINGS = inventory(Path("/srv")).clusters["demo"]
TAINT = "node-role.kubernetes.io/control-plane:NoSchedule"
UNIT = Observation(Kind.UNIT, "a", "etcd-events.service", RUNNING)
STATIC_POD = Observation(Kind.STATIC_POD, "a", "kube-system/kube-vip-a", RUNNING)
POD = Observation(Kind.POD, "a", "kube-system/calico-node-x", RUNNING)
USER = Observation(Kind.FILE_USER, "a", "etcd-events.service", "old", "7:100", "/pki/ca.pem")
API = Observation(Kind.API_SERVER, "a", "https://127.0.0.1:6443", SERVING)
CERTIFICATE = Observation(Kind.CERTIFICATE, "a", "/pki/peer.pem", format_utc_time(50 * YEAR_S))
QUOTA = Observation(Kind.QUOTA, "a", "etcd.service", str(8 << 30))
LABEL = Observation(Kind.LABEL, "a", "zone", "east", "node-a")
TAINTS = Observation(Kind.TAINTS, "a", "node-a", TAINT)
TAG = Observation(Kind.KUBEADM, "", "etcd.local.imageTag", "3.6.14-0", "3.6.14-0")
FIELD = Observation(Kind.KUBEADM, "", "apiServer.certSANs", "api.example.com")
EVERYTHING = (UNIT, STATIC_POD, POD, USER, API, CERTIFICATE, QUOTA, LABEL, TAINTS, TAG, FIELD)
ONE_YEAR = replace(CERTIFICATE, value=format_utc_time(YEAR_S))


def judge(old: Observation, new: Observation | None, *announced: Announcement) -> Verdict:
    found = compare_looks(Look((old,)), Look((new,) if new else ()), announced)
    return found[0].verdict if found else Verdict.FINE


def test_unchanged_cluster_has_no_differences() -> None:
    assert {each.kind for each in EVERYTHING} == set(Kind)
    assert compare_looks(Look(EVERYTHING), Look(EVERYTHING)) == ()


@pytest.mark.parametrize(
    ("old", "new", "words", "command"),
    [
        (UNIT, None, "ran before, and is stopped", "ssh quorate@127.0.0.1 sudo systemctl start etcd-events.service"),
        (replace(UNIT, name="etcd.service"), None, "etcd.service ran before", "quorate inspect demo"),
        (STATIC_POD, None, "pod kube-system/kube-vip-a ran before", "journalctl -n 50 -u kubelet"),
        (USER, replace(USER, value="new"), "uses /pki/ca.pem", "systemctl restart etcd-events.service"),
        (API, replace(API, value=NOT_READY, detail="refused"), "is not ready: refused", "quorate inspect demo"),
        (API, replace(API, value=NO_SECRETS), "is unable to read a Secret", "quorate inspect demo"),
        (CERTIFICATE, ONE_YEAR, "ends on 1971-01-01 00:00:00Z; the one before ended on 2019", "rotate-certificates"),
        (CERTIFICATE, replace(CERTIFICATE, value=MISSING), "is missing", "quorate inspect demo"),
        (QUOTA, replace(QUOTA, value=str(2 << 30)), "is 2048 MiB; it was 8192 MiB", "8589934592 in etcd.service"),
        (LABEL, None, "lost the label zone=east", "kubectl label --overwrite node node-a zone=east"),
        (TAINTS, replace(TAINTS, value=""), "are none", f"kubectl taint --overwrite node node-a {TAINT}"),
        (TAINTS, replace(TAINTS, value=f"gpu=1:NoExecute {TAINT}"), "are gpu=1", "node node-a gpu:NoExecute-"),
        (TAG, replace(TAG, value="3.5.33-0"), "is 3.5.33-0, but 3.6.14-0 runs", "imageTag to 3.6.14-0"),
        (TAG, replace(TAG, detail="3.7.0-0"), "is 3.6.14-0, but 3.7.0-0 runs", "imageTag to 3.7.0-0"),
        (FIELD, None, "is not set, but it was api.example.com", "certSANs to api.example.com"),
    ],
)
def test_regression_is_described_with_its_command(
    old: Observation, new: Observation | None, words: str, command: str
) -> None:
    (difference,) = compare_looks(Look((old,)), Look((new,) if new else ()))
    regression = describe_difference("demo", SETTINGS, difference)
    assert difference.verdict is Verdict.WORSE
    assert words in regression.message
    assert regression.next.endswith(command)
    assert regression.observation == old


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (replace(UNIT, value=STARTING), None),
        (POD, None),
        (USER, None),
        (USER, replace(USER, value="new", detail="7:900")),
        (replace(API, value=NOT_READY), replace(API, value=NOT_READY)),
        (ONE_YEAR, CERTIFICATE),
        (ONE_YEAR, replace(ONE_YEAR, value=format_utc_time(YEAR_S - 300))),
        (QUOTA, replace(QUOTA, value=str(16 << 30))),
        (TAG, replace(TAG, value="3.7.0-0", detail="3.7.0-0")),
        (replace(TAG, value="3.5.33-0"), replace(TAG, value="3.5.33-0")),
    ],
)
def test_what_was_broken_or_is_better_or_may_move_is_not_worse(old: Observation, new: Observation | None) -> None:
    assert judge(old, new) is Verdict.FINE


@pytest.mark.parametrize("old", [UNIT, STATIC_POD, POD, API])
def test_what_is_still_starting_is_not_worse(old: Observation) -> None:
    assert judge(old, replace(old, value=STARTING)) is Verdict.STARTING


def test_what_cannot_be_seen_is_unknown_with_its_reason() -> None:
    before = Look((UNIT,), (Gap(NODE_KINDS, "b", "b has no route"),))
    after = Look(gaps=(Gap(NODE_KINDS, "a", "a is slow"), Gap(NODE_KINDS, "c", "nothing of c is missed")))
    differences = compare_looks(before, after)
    assert [each.verdict for each in differences] == [Verdict.UNKNOWN]
    assert list(list_unknown_reasons(before, after, differences)) == [
        "before: b has no route",
        "afterwards: a is slow",
    ]


@pytest.mark.parametrize(
    ("node", "new_end", "verdict"),
    [("a", YEAR_S, Verdict.FINE), ("a", YEAR_S + DAY_S, Verdict.WORSE), ("b", YEAR_S, Verdict.WORSE)],
)
def test_announcement_covers_only_its_node_and_nothing_worse_than_its_value(
    node: str, new_end: float, verdict: Verdict
) -> None:
    announced = announce_certificate_end(node, CERTIFICATE.name, old=50 * YEAR_S, new=new_end)
    assert judge(CERTIFICATE, ONE_YEAR, announced) is verdict


def test_announced_loss_is_in_the_plan_with_both_values_and_keeps_the_digest() -> None:
    loss = Announcement(Kind.QUOTA, "a", "etcd.service", "2", "a: quota etcd.service changes from 8 to 2")
    announcing = plan().with_announcements([loss])
    assert announcing.losses == ("a: quota etcd.service changes from 8 to 2",)
    assert announcing.chosen.digest() == plan().chosen.digest()
    assert judge(QUOTA, replace(QUOTA, value="2"), *list_announcements(announcing)) is Verdict.FINE


def test_node_that_leaves_is_not_compared() -> None:
    retire = Step("remove:a", "Remove it", "members.retire", "cluster", member="a")
    leaving = replace(plan(), chosen=replace(plan().chosen, steps=(retire,)))
    assert judge(UNIT, None, *list_announcements(leaving)) is Verdict.FINE
    assert judge(replace(UNIT, node="b"), None, *list_announcements(leaving)) is Verdict.WORSE


def format_unit(name: str, **changes: str) -> str:
    properties = {"Id": name, "Type": "simple", "SubState": "running", "UnitFileState": "enabled", **changes}
    return "".join(f"{key}={value}\n" for key, value in properties.items())


def test_services_on_demand_are_not_observed_and_one_in_a_crash_loop_is_starting() -> None:
    units = (
        format_unit("etcd.service", UnitFileState="static"),
        format_unit("etcd-events.service", NRestarts="3", ActiveEnterTimestampMonotonic="1000000"),
        format_unit("kubelet.service", NRestarts="3", ActiveEnterTimestampMonotonic="99000000"),
        format_unit("scheduler.service", SubState="auto-restart"),
        format_unit("user@0.service", UnitFileState="static"),
        format_unit("fwupd.service", Type="dbus"),
        format_unit("logrotate.service", TriggeredBy="logrotate.timer"),
    )
    running = parse_service_listing("uptime\t100.0\nsystemd\tanswers\n" + "\n".join(units))
    assert {each.name: each.value for each in observe_services(SETTINGS, "a", running, {}).observations} == {
        "etcd.service": RUNNING,
        "etcd-events.service": RUNNING,
        "kubelet.service": STARTING,
        "scheduler.service": STARTING,
    }


def test_pod_without_a_running_container_is_starting() -> None:
    for containers, state in ((("etcd",), RUNNING), ((), STARTING)):
        running = parse_service_listing(f"systemd\tanswers\n{format_pods(ListedPod('etcd-demo-1', containers))}")
        pod = Observation(Kind.STATIC_POD, "a", "kube-system/etcd-demo-1", state)
        assert pod in observe_services(SETTINGS, "a", running, {}).observations


def test_pods_are_unknown_if_one_that_runs_has_lost_its_logs() -> None:
    assert parse_service_listing(format_pods(ListedPod("etcd-a", ("etcd",), has_logs=False))).pods is None


def test_silent_systemd_is_unknown_and_stops_no_service() -> None:
    after = observe_services(SETTINGS, "a", parse_service_listing("uptime\t1.0\n"), {})
    assert [each.verdict for each in compare_looks(Look((UNIT,)), after)] == [Verdict.UNKNOWN]


def test_etcd_needs_a_restart_for_an_authority_but_not_for_its_own_certificate() -> None:
    certificates = {"/ca": (Certificate("CN=ca", 0, 1, authority=True),), "/leaf": (Certificate("CN=a", 0, 1),)}
    uses = (FileUse("/ca", "--ca"), FileUse("/leaf", "--cert"))
    users = (
        FileUser(1, "etcd", uses, "events.service"),
        FileUser(2, "nginx", uses, "proxy.service"),
        FileUser(3, "vi", uses),
        FileUser(4, "bash", uses[1:], "events.service"),
    )
    assert set(select_file_uses(users, certificates)) == {(1, "/ca"), (2, "/ca"), (2, "/leaf")}


def test_taints_that_controllers_set_for_a_while_are_not_compared() -> None:
    node = KubeNode("node-a", ("127.0.0.1",), taints=(TAINT, "node.kubernetes.io/not-ready:NoSchedule"))
    assert observe_node_marks(SETTINGS, (node, KubeNode("worker", ())), ()).observations == (TAINTS,)


def test_node_that_is_not_registered_again_is_starting_and_has_lost_no_label() -> None:
    after = observe_node_marks(SETTINGS, (), (LABEL, TAINTS))
    assert [each.verdict for each in compare_looks(Look((LABEL, TAINTS)), after)] == [
        Verdict.UNKNOWN,
        Verdict.STARTING,
    ]


def test_both_forms_of_kubeadms_arguments_are_the_same_fields() -> None:
    old = "apiVersion: v1beta3\napiServer: {extraArgs: {audit-log-path: /log}}"
    new = "apiVersion: v1beta4\napiServer: {extraArgs: [{name: audit-log-path, value: /log}]}"
    before, after = (Look(tuple(observe_kubeadm_record(text, RunningImages()))) for text in (old, new))
    assert [each.name for each in before.observations] == ["apiServer.extraArgs.audit-log-path"]
    assert compare_looks(before, after) == ()


def test_field_that_comes_back_into_kubeadms_record_is_worse_until_it_is_removed() -> None:
    before, after = Look((FIELD,)), Look((FIELD, replace(FIELD, name="apiServer.extraArgs.v", value="9")))
    (difference,) = compare_looks(add_unset_fields(before, after), after)
    assert difference.verdict is Verdict.WORSE
    regression = describe_difference("demo", SETTINGS, difference)
    assert regression.message == "in kubeadm's record apiServer.extraArgs.v is 9, but it was not set"
    assert regression.next.endswith("# remove apiServer.extraArgs.v")
    assert compare_looks(Look((regression.observation,)), before) == ()


def test_record_that_was_not_seen_before_has_no_new_fields() -> None:
    assert add_unset_fields(Look((UNIT,)), Look((UNIT, FIELD))) == Look((UNIT,))


@pytest.mark.parametrize(
    ("hosts", "unasked"),
    [(("balancer",), ["a, b, c"]), (("127.0.0.1",), ["b, c"]), (("127.0.0.1", "127.0.0.2", "127.0.0.3"), [])],
)
def test_api_servers_without_a_url_of_their_own_are_unknown(hosts: tuple[str, ...], unasked: list[str]) -> None:
    kubernetes = Kubernetes(kubeconfig="file:/admin", api_urls=tuple(f"https://{host}:6443" for host in hosts))
    control_plane = (Component(role="kube-apiserver", unit="kube-apiserver.service"),)
    settings = SETTINGS.model_copy(update={"kubernetes": kubernetes, "control_plane": control_plane})
    assert [gap.reason.rpartition(" on ")[2] for gap in list_unasked_api_servers(settings)] == unasked


def test_listing_shows_a_replaced_file_until_its_user_ends(tmp_path: Path) -> None:
    def read_use() -> UsedFile | None:
        printed = subprocess.run(listing.argv, capture_output=True, text=True, check=True).stdout
        return parse_service_listing(printed).used_files.get((process.pid, str(path)))

    (path := tmp_path / "an authority.pem").write_text("old")
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        listing = build_service_listing([(process.pid, str(path))])
        before = read_use()
        path.write_text("new")
        after = read_use()
    assert before and after
    assert (after.started == before.started, after.fingerprint == before.fingerprint) == (True, False)
    assert read_use() is None
