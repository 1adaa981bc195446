"""A static pod is fenced by its manifest, and found by its processes, its cgroup and its logs."""

import base64
import json
import subprocess
from dataclasses import replace

import pytest

from quorate.cluster.control_plane import explain_unsupervised
from quorate.common.converge import Wait
from quorate.common.errors import Refusal
from quorate.node.facts import static_pods
from quorate.node.facts.probe import NodeState, PathState, Probe, UnitState, parse_probe_output
from quorate.node.facts.static_pods import PODS_SCRIPT, build_container_stop, parse_node_pods
from quorate.node.probe_script import build_probe_script
from quorate.node.supervision.static_pod import PORT_WAIT_S, StaticPod, build_accept_wait
from quorate.node.supervision.supervised_processes import NodeServices
from quorate.node.supervision.systemd import SystemdUnit
from tests.support.node.node_pods import ListedPod, format_pods
from tests.support.rolling.rolling_states import settings

ETCD = StaticPod("etcd", "/etc/kubernetes/manifests/etcd.yaml", (2379,))
FILE = PathState("regular file", "root:root", "600", "1", 2732)
PARKED = "/etc/kubernetes/etcd.yaml.quorate-fenced"
OUT = [f"mv -T {ETCD.manifest} {PARKED}"]
BACK = [f"mv -T {PARKED} {ETCD.manifest}"]
POD = ListedPod("etcd-kim", ("etcd",))
EMPTY, LEFT = replace(POD, containers=()), replace(POD, containers=(), has_cgroup=False)
STOP = str(build_container_stop("etcd", (POD.uid,), 2))
API = StaticPod("kube-apiserver", "/etc/kubernetes/manifests/kube-apiserver.yaml", (6443,))
SCHEDULER = StaticPod("kube-scheduler", "/etc/kubernetes/manifests/kube-scheduler.yaml", (10259,))
RESTART = "systemctl restart kubelet.service"


def node(
    state: str = "active", *, there: bool = True, away: bool = False, port: bool = False, stale: bool = False
) -> NodeState:
    paths = {ETCD.manifest: FILE} if there else {}
    if away:
        paths[PARKED] = FILE
    return NodeState(
        paths=paths,
        units={ETCD.manifest: UnitState(ETCD.manifest, "loaded", state, stale=stale, pod_uids=(POD.uid,))},
        listening=frozenset({2379} if port else ()),
    )


def acts(left: object) -> list[str]:
    return [str(act) for act in left] if isinstance(left, tuple) else [f"await {left.reason}"]  # type: ignore[attr-defined]


class TestFence:
    def test_static_pod_fence_moves_manifest_before_stop(self) -> None:
        assert acts(ETCD.fence(node(port=True), 0)) == [*OUT, STOP]

    @pytest.mark.parametrize("state", ["deactivating", "unknown"])
    def test_static_pod_fence_waits_until_runtime_removed_pod(self, state: str) -> None:
        assert isinstance(ETCD.fence(node(state, there=False, away=True), 0.5), Wait)

    def test_static_pod_fence_stops_restarted_container_again(self) -> None:
        assert acts(ETCD.fence(node("deactivating", there=False, away=True), 4.0)) == [STOP]

    def test_static_pod_fence_restarts_kubelet_that_keeps_pod(self) -> None:
        kept = node("deactivating", there=False, away=True, stale=True)
        assert isinstance(ETCD.fence(kept, 3.9), Wait)
        assert acts(ETCD.fence(kept, 4.0)) == [RESTART, STOP]

    def test_static_pod_fence_waits_for_unnamed_pod(self) -> None:
        seen = node("deactivating", there=False, away=True)
        unnamed = replace(seen, units={ETCD.manifest: replace(seen.units[ETCD.manifest], pod_uids=())})
        assert isinstance(ETCD.fence(unnamed, 9), Wait)

    def test_static_pod_fence_waits_for_open_port(self) -> None:
        assert isinstance(ETCD.fence(node("inactive", there=False, away=True, port=True), 9), Wait)

    @pytest.mark.parametrize("away", [True, False])
    def test_static_pod_fence_is_done_without_manifest_and_pod(self, away: bool) -> None:
        assert ETCD.fence(node("inactive", there=False, away=away), 0) == ()

    def test_static_pod_fence_refuses_two_manifests(self) -> None:
        with pytest.raises(Refusal, match="remove the wrong one"):
            ETCD.fence(node(away=True), 0)

    def test_fence_moves_each_manifest_before_it_stops_the_pod(self) -> None:
        other = replace(ETCD, manifest="/etc/kubernetes/manifests/kube-apiserver.yaml")
        units = {
            each.manifest: UnitState(each.manifest, "loaded", "active", pod_uids=("a1",)) for each in (ETCD, other)
        }
        both = replace(node(), paths={each.manifest: FILE for each in (ETCD, other)}, units=units)
        commands = [act.split()[0] for act in acts(NodeServices((ETCD, other)).fence(both, 0))]
        assert commands == ["mv", "sh"] * 2

    @pytest.mark.parametrize("pods", [(API, SCHEDULER), (SCHEDULER, API)])
    def test_api_server_stops_after_controllers(self, pods: tuple[StaticPod, ...]) -> None:
        stops = acts(NodeServices(pods).fence(NodeState(paths={each.manifest: FILE for each in pods}), 0))
        assert [act.split()[2] for act in stops if act.startswith("mv ")] == [SCHEDULER.manifest, API.manifest]

    def test_static_pod_needs_no_bar_before_stop(self) -> None:
        assert ETCD.bar(node(), 0) == ()


class TestStart:
    def test_static_pod_start_puts_back_same_manifest(self) -> None:
        assert acts(ETCD.start(node("inactive", there=False, away=True), 0)) == BACK

    @pytest.mark.parametrize(("state", "port"), [("activating", False), ("active", False), ("activating", True)])
    def test_static_pod_start_waits_for_container_and_port(self, state: str, port: bool) -> None:
        assert isinstance(ETCD.start(node(state, port=port), 0), Wait)
        assert ETCD.start(node("active", port=True), 0) == ()

    def test_static_pod_start_restarts_idle_kubelet_once(self) -> None:
        """In its backoff, or while it waits for an API server."""
        assert isinstance(ETCD.start(node("activating", stale=True), 9.9), Wait)
        assert acts(ETCD.start(node("activating", stale=True), 10.0)) == [RESTART]
        assert isinstance(ETCD.start(node("activating"), 60.0), Wait)
        assert isinstance(ETCD.start(node("active", stale=True), 60.0), Wait)

    @pytest.mark.parametrize("pods", [(API, SCHEDULER), (SCHEDULER, API)])
    def test_controllers_start_after_wait_for_api_server(self, pods: tuple[StaticPod, ...]) -> None:
        starts = acts(NodeServices(pods).start(NodeState(paths={each.parked: FILE for each in pods}), 0))
        assert starts == [
            f"mv -T {API.parked} {API.manifest}",
            str(build_accept_wait(API.ports, PORT_WAIT_S)),
            f"mv -T {SCHEDULER.parked} {SCHEDULER.manifest}",
        ]

    @pytest.mark.parametrize(("written_at", "restarts"), [(150, [RESTART]), (50, [])])
    def test_kubelet_that_has_restarted_the_container_is_restarted_at_once(self, written_at, restarts) -> None:
        log = f"pod-restart\t/var/log/pods/kube-system_etcd-kim_{POD.uid}/etcd/3.log\t{written_at}"
        seen = NodeState(paths={PARKED: FILE}, units={ETCD.manifest: read_pod(LEFT, is_parked=True, more=log)})
        assert acts(ETCD.start(seen, 0)) == [*BACK, *restarts]

    def test_kubelet_is_restarted_once_for_all_pods(self) -> None:
        units = {each.manifest: UnitState(each.manifest, has_restarts=True) for each in (API, SCHEDULER)}
        seen = NodeState(paths={each.parked: FILE for each in (API, SCHEDULER)}, units=units)
        starts = acts(NodeServices((API, SCHEDULER)).start(seen, 0))
        assert starts.count(RESTART) == 1

    def test_static_pod_start_without_manifest_is_refused(self) -> None:
        with pytest.raises(Refusal, match="neither"):
            ETCD.start(node("inactive", there=False), 0)

    @pytest.mark.parametrize(("before", "left"), [("active", BACK), ("activating", BACK)])
    def test_undo_puts_back_manifest_of_static_pod(self, before: str, left: list[str]) -> None:
        fenced = node("inactive", there=False, away=True)
        assert acts(replace(ETCD, before=before).resume(fenced, 0)) == left

    def test_undo_does_not_wait_for_pod_that_did_not_run(self) -> None:
        assert replace(ETCD, before="activating").resume(node("activating"), 0) == ()

    def test_fence_handles_units_and_static_pods_together(self) -> None:
        unit = SystemdUnit("etcd", "etcd.service", (2380,))
        seen = node(port=True)
        barred = UnitState("etcd.service", "loaded", "active", pid=7, drop_ins=(unit.drop_in,))
        paths = {**seen.paths, unit.drop_in: FILE, unit.flag: FILE}
        both = replace(seen, units={**seen.units, "etcd.service": barred}, paths=paths)
        done = acts(NodeServices((ETCD, unit)).fence(both, 0))
        assert [line.split()[0] for line in done] == ["sh", "sh", "mv", "sh"]


def read_pod(
    *pods: ListedPod,
    is_parked: bool = False,
    kubelet: float | None = 100.0,  # when it started; the manifest was moved at 200
    more: str = "",
) -> UnitState:
    place, path = ("\tparked", PARKED) if is_parked else ("there\t", ETCD.manifest)
    lines = [f"pod\t{ETCD.manifest}\t{place}", f"changed\t{path}\t200.5", format_pods(*pods), more]
    return parse_probe_output("\n".join(lines + [f"kubelet\t{kubelet}"] * bool(kubelet))).units[ETCD.manifest]


def format_process(pid: int, name: str, pod: ListedPod) -> str:
    cgroup = f"0::/kubepods.slice/kubepods-pod{pod.uid}.slice/crio-{pid}.scope"
    return f"argv\t{pid}\tetcd\x1f--name={name}\x1f\nkeeper\t{pid}\t/usr/bin/etcd\t/\t{cgroup}\n"


class TestSeen:
    @pytest.mark.parametrize(
        ("pod", "is_parked", "kubelet", "state"),
        [
            (POD, False, 100, "active"),
            (EMPTY, False, 100, "activating"),
            (POD, True, 100, "deactivating"),
            (EMPTY, True, 100, "deactivating"),
            (EMPTY, True, 300, "inactive"),
            (EMPTY, True, None, "inactive"),
            (POD, True, 300, "deactivating"),
            (replace(POD, has_cgroup=False), True, 300, "deactivating"),
            (LEFT, True, 100, "inactive"),
        ],
    )
    def test_static_pod_states_map_to_unit_states(
        self, pod: ListedPod, is_parked: bool, kubelet: float | None, state: str
    ) -> None:
        seen = read_pod(pod, is_parked=is_parked, kubelet=kubelet)
        assert (seen.state, seen.gone) == (state, state == "inactive")

    def test_pod_is_not_stopped_if_the_pods_were_not_listed(self) -> None:
        seen = parse_probe_output(f"pod\t{ETCD.manifest}\t\tparked")
        assert (seen.units[ETCD.manifest].state, ETCD.frozen(seen)) == ("unknown", False)

    @pytest.mark.parametrize(
        "other",
        [
            ListedPod("cilium-etcd-x7k2p", ("etcd",), is_static=False),
            ListedPod("etcd-operator-5d9", ("etcd",), is_static=False),
            ListedPod("etcd-0", ("etcd",), is_static=False, has_logs=False),
            ListedPod("etcd-kim", ("etcd",), namespace="tenant-1"),
            ListedPod("etcd-events-kim", ("etcd",)),
        ],
    )
    @pytest.mark.parametrize(
        "more", ["beside\t/m/etcd-events.yaml", "beside\t/etcd-events.yaml.quorate-fenced", "name\tetcd-events"]
    )
    def test_etcd_of_another_pod_is_ignored(self, other: ListedPod, more: str) -> None:
        seen = read_pod(other, POD, more=more)
        assert (seen.pod, seen.pod_uids) == ("etcd-kim", (POD.uid,))
        assert read_pod(other, LEFT, is_parked=True, more=more).gone

    def test_static_etcd_without_logs_is_not_stopped_and_gets_no_signal(self) -> None:
        seen = read_pod(replace(POD, has_logs=False), is_parked=True)
        assert (seen.state, seen.pod_uids) == ("deactivating", ())
        fenced = NodeState(paths={PARKED: FILE}, units={ETCD.manifest: seen})
        assert isinstance(ETCD.fence(fenced, 30.0), Wait)  # the kubelet ends it within its grace period
        assert acts(ETCD.fence(fenced, 34.0)) == [RESTART]

    def test_static_pod_of_another_kubelet_is_ignored(self) -> None:
        assert read_pod(is_parked=True, more=f"pod-process\t{POD.uid}\tetcd").gone

    def test_pod_with_manifest_moved_by_hand_counts_as_frozen(self) -> None:
        for pod, is_frozen in ((EMPTY, True), (POD, False)):
            assert ETCD.frozen(NodeState(units={ETCD.manifest: read_pod(pod, is_parked=True)})) is is_frozen

    def test_fenced_pod_is_distinguished_from_absent_one(self) -> None:
        assert read_pod(is_parked=True).assert_failed
        assert parse_probe_output(f"pod\t{ETCD.manifest}\t\t").units[ETCD.manifest].load == "not-found"

    def test_command_line_of_pod_is_read_from_process_in_its_container(self) -> None:
        """Cilium, vcluster and Milvus run others on the same node."""
        processes = format_process(6, "tenant", ListedPod("other")) + format_process(7, "kim", POD)
        assert read_pod(POD, more=processes).flags == {"name": "kim"}

    def test_command_line_of_pod_falls_back_to_manifest(self) -> None:
        container = {"name": "etcd", "command": ["etcd", "--name=$(N)"], "env": [{"name": "N", "value": "kim"}]}
        text = base64.b64encode(json.dumps({"spec": {"containers": [container]}}).encode()).decode()
        written = f"manifest\t/etc/kubernetes/manifests\t{ETCD.manifest}\t{text}\n"
        assert read_pod(POD, more=written + format_process(6, "a", ListedPod("other"))).flags == {"name": "kim"}

    def test_probe_script_lists_the_pods_once(self) -> None:
        text = build_probe_script(Probe(pods=(ETCD.manifest, API.manifest)))
        assert (text.count("pod-process"), text.count("printf 'pod\\t")) == (1, 2)


@pytest.mark.parametrize(
    ("comm", "has_mount", "containers"),
    [
        ("sh", True, {"etcd"}),
        ("etcd", False, {"etcd"}),
        ("kube-controller", False, {"kube-controller-manager"}),
        ("pause", False, set()),
    ],
)
def test_container_is_found_by_its_mount_or_else_by_its_program(tmp_path, comm, has_mount, containers) -> None:
    (process := tmp_path / "proc/7").mkdir(parents=True)
    (tmp_path / f"var/log/pods/kube-system_{POD.name}_{POD.uid}").mkdir(parents=True)
    (process / "cgroup").write_text(f"0::/kubepods.slice/kubepods-burstable-pod{POD.uid}.slice/crio-1.scope\n")
    (process / "mountinfo").write_text(f"1 1 8:1 /var/lib/kubelet/pods/{POD.uid}/containers/etcd/1 /x\n" * has_mount)
    (process / "comm").write_text(f"{comm}\n")
    script = PODS_SCRIPT.replace("/proc/", "./proc/").replace("/var/", "./var/")
    printed = subprocess.run(["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    rows = [line.split("\t") for line in printed.splitlines()]
    assert [(pod.name, pod.containers) for pod in parse_node_pods(rows)] == [(POD.name, containers)]
    assert parse_node_pods(rows[:-1]) is None  # awk has failed


@pytest.mark.parametrize(("flag", "is_refused"), [("--data-dir=/var/lib/etcd", True), ("--data-dir=/events", False)])
def test_etcd_that_runs_in_no_known_pod_is_refused(flag: str, is_refused: bool) -> None:
    cluster = settings()
    cluster = cluster.model_copy(update={"etcd": cluster.etcd.model_copy(update={"manifest": ETCD.manifest})})
    container = {"name": "etcd", "image": "etcd", "command": ["etcd", "--data-dir=/var/lib/etcd"]}
    pod = json.dumps({"kind": "Pod", "metadata": {"name": "etcd"}, "spec": {"containers": [container]}})
    printed = (
        f"pod\t{ETCD.manifest}\tthere\t\n{format_pods()}\nargv\t7\tetcd\x1f{flag}\n"
        f"manifest\t/etc/kubernetes/manifests\t{ETCD.manifest}\t{base64.b64encode(pod.encode()).decode()}\n"
    )
    assert bool(explain_unsupervised(cluster, "a", parse_probe_output(printed))) == is_refused


@pytest.mark.parametrize("after_its_flags", ["", "rm -r proc/7"], ids=["it runs on", "it ends at once"])
def test_container_that_starts_during_a_survey_is_found_in_its_pod(tmp_path, after_its_flags) -> None:
    """The kubelet starts etcd after a boot, and again after each crash. Here it does so after the list of pods."""
    container = {"name": "etcd", "image": "etcd", "command": ["etcd", "--name=a"]}
    files = {
        ETCD.manifest: json.dumps({"kind": "Pod", "metadata": {"name": "etcd"}, "spec": {"containers": [container]}}),
        f"/var/log/pods/kube-system_{POD.name}_{POD.uid}/etcd/0.log": "",
        "/proc/uptime": "1 1",
        "/new/6/cgroup": f"0::/kubepods/burstable/pod{POD.uid}/sandbox\n",
        "/new/7/cgroup": f"0::/kubepods/burstable/pod{POD.uid}/1\n",
        "/new/7/comm": "etcd\n",
        "/new/7/cmdline": "etcd\0--name=a\0",
    }
    for path, text in files.items():
        (file := tmp_path / path.lstrip("/")).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    stubs = f"""systemctl() {{ :; }}; ctr() {{ :; }}
pidof() {{ case $* in "etcd "*) cp -r new/* proc; echo 7;; etcd) {after_its_flags};; *) false;; esac; }}
"""
    script = stubs + build_probe_script(Probe(pods=(ETCD.manifest,), spaces=(".",)))
    script = script.replace("/proc/", "./proc/").replace("/var/", "./var/").replace("/etc/kube", "./etc/kube")
    printed = subprocess.run(["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    pod = parse_probe_output(printed.replace("./etc/kube", "/etc/kube")).units[ETCD.manifest]
    assert (pod.state, pod.argv) == ("active", ("etcd", "--name=a"))


def test_etcd_that_ends_while_it_is_read_does_not_count_as_one_without_flags() -> None:
    process = f"keeper\t7\t/usr/local/bin/etcd\t/\t0::/kubepods/pod{POD.uid}/1\nargv\t7\t\n"
    node = parse_probe_output(f"pod\t{ETCD.manifest}\tthere\t\n{format_pods(POD)}\n{process}")
    assert node.units[ETCD.manifest].argv == ()


def test_fenced_manifest_is_beside_kubelet_directory() -> None:
    assert static_pods.get_parked_path(ETCD.manifest) == PARKED
