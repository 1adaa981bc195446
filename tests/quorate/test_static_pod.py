"""A static pod is fenced by its manifest; what the CRI says is recorded from a real kubelet's node."""

import base64
import json
import shlex
from dataclasses import replace

import pytest

from quorate.converge import Wait
from quorate.errors import Refusal
from quorate.node.facts import static_pod_state
from quorate.node.facts.probe import NodeState, PathState, Probe, UnitState, parse_probe_output
from quorate.node.probe_script import build_probe_script
from quorate.node.supervision.port_waits import build_accept_wait
from quorate.node.supervision.static_pod import PORT_WAIT_S, StaticPod
from quorate.node.supervision.supervised_processes import NodeServices
from quorate.node.supervision.systemd import SystemdUnit

ETCD = StaticPod("etcd", "/etc/kubernetes/manifests/etcd.yaml", (2379,))
FILE = PathState("regular file", "root:root", "600", "1", 2732)
PARKED = "/etc/kubernetes/etcd.yaml.quorate-fenced"
OUT = [f"mv -T {ETCD.manifest} {PARKED}"]
BACK = [f"mv -T {PARKED} {ETCD.manifest}"]
SELECTION = "--label io.kubernetes.pod.namespace=kube-system --label io.kubernetes.pod.name=etcd-kim --name '^etcd$'"
STOP = "sh -c " + shlex.quote(
    f"crictl ps -q {SELECTION} | xargs -r crictl stop --timeout 2 || exit; "
    f"for id in $(crictl ps -a -q {SELECTION}); do crictl rm --keep-logs $id || crictl rm $id || true; done"
)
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
        units={ETCD.manifest: UnitState(ETCD.manifest, "loaded", state, stale=stale, pod="etcd-kim")},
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
        unnamed = replace(seen, units={ETCD.manifest: replace(seen.units[ETCD.manifest], pod="")})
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
        units = {each.manifest: UnitState(each.manifest, "loaded", "active", pod="x-kim") for each in (ETCD, other)}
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


CONTAINER = {
    "id": "b3ea",
    "metadata": {"name": "etcd", "attempt": 0},
    "state": "CONTAINER_RUNNING",
    "labels": {
        "io.kubernetes.container.name": "etcd",
        "io.kubernetes.pod.name": "etcd-kim",
        "io.kubernetes.pod.namespace": "kube-system",
    },
}
SANDBOX = {
    "id": "8117",
    "metadata": {"name": "etcd-kim", "namespace": "kube-system"},
    "state": "SANDBOX_READY",
    "annotations": {"kubernetes.io/config.source": "file"},
}

LEFT = {**SANDBOX, "state": "SANDBOX_NOTREADY"}


def said(
    there: str = "there",
    parked: str = "",
    containers: object = (),
    sandboxes: object = (),
    *,
    answers: bool = True,
    kubelet: float | None = 100.0,  # when it started; the manifest was moved at 200
) -> str:
    lines = [f"pod\t{ETCD.manifest}\t{there}\t{parked}", f"changed\t{PARKED if parked else ETCD.manifest}\t200.5"]
    lines += [f"kubelet\t{kubelet}"] if kubelet else []
    if answers:
        lines += [f"containers\t{json.dumps({'containers': list(containers)})}"]  # type: ignore[call-overload]
        lines += [f"sandboxes\t{json.dumps({'items': list(sandboxes)})}"]  # type: ignore[call-overload]
    else:
        lines += ["containers\t", "sandboxes\t"]
    return "\n".join(lines)


class TestSeen:
    @pytest.mark.parametrize(
        ("output", "state"),
        [
            (said(containers=[CONTAINER], sandboxes=[SANDBOX]), "active"),
            (said(sandboxes=[SANDBOX]), "activating"),
            (said(there="", parked="parked", containers=[CONTAINER], sandboxes=[SANDBOX]), "deactivating"),
            (said(there="", parked="parked", sandboxes=[SANDBOX]), "deactivating"),
            (said(there="", parked="parked", sandboxes=[SANDBOX], kubelet=300), "inactive"),
            (said(there="", parked="parked", sandboxes=[SANDBOX], kubelet=None), "inactive"),
            (said(there="", parked="parked", containers=[CONTAINER], sandboxes=[LEFT], kubelet=300), "deactivating"),
            (said(there="", parked="parked", sandboxes=[LEFT]), "inactive"),
            (said(there="", parked="parked"), "inactive"),
            (said(there="", parked="parked", answers=False), "unknown"),
        ],
    )
    def test_static_pod_states_map_to_unit_states(self, output: str, state: str) -> None:
        seen = parse_probe_output(output).units[ETCD.manifest]
        assert (seen.state, seen.gone) == (state, state == "inactive")

    def test_pod_of_deployment_with_same_name_is_ignored(self) -> None:
        other = {**SANDBOX, "annotations": {"kubernetes.io/config.source": "api"}}
        assert parse_probe_output(said(there="", sandboxes=[other])).units[ETCD.manifest].gone

    def test_container_in_other_namespace_with_same_name_is_ignored(self) -> None:
        other = {**CONTAINER, "labels": {**CONTAINER["labels"], "io.kubernetes.pod.namespace": "tenant-1"}}  # type: ignore[dict-item]
        assert (
            parse_probe_output(said(there="", parked="parked", containers=[other], sandboxes=[LEFT]))
            .units[ETCD.manifest]
            .gone
        )

    @pytest.mark.parametrize(
        ("name", "source"),
        [("cilium-etcd-x7k2p", "api"), ("etcd-operator-5d9", "api"), ("etcd-events-kim", "file")],
    )
    def test_unrelated_etcd_pod_in_kube_system_is_ignored(self, name: str, source: str) -> None:
        """Cilium's operator and kops run one there, in a container of the same name."""
        other = {
            **CONTAINER,
            "labels": {"io.kubernetes.pod.name": name, "io.kubernetes.pod.namespace": "kube-system"},
        }
        sandbox = {**SANDBOX, "metadata": {"name": name}, "annotations": {"kubernetes.io/config.source": source}}
        beside = "\nbeside\t/etc/kubernetes/manifests/etcd-events.yaml"
        both = {"containers": [CONTAINER, other], "sandboxes": [sandbox, SANDBOX]}
        assert parse_probe_output(said(**both) + beside).units[ETCD.manifest].pod == "etcd-kim"  # type: ignore[arg-type]
        stopped = said(there="", parked="parked", containers=[other], sandboxes=[sandbox, LEFT]) + beside
        assert parse_probe_output(stopped).units[ETCD.manifest].gone

    def test_pod_with_manifest_moved_by_hand_counts_as_frozen(self) -> None:
        assert ETCD.frozen(parse_probe_output(said(there="", parked="parked", sandboxes=[SANDBOX])))
        assert not ETCD.frozen(
            parse_probe_output(said(there="", parked="parked", containers=[CONTAINER], sandboxes=[LEFT]))
        )
        assert not ETCD.frozen(parse_probe_output(said(there="", parked="parked", answers=False)))

    def test_fenced_pod_is_distinguished_from_absent_one(self) -> None:
        assert parse_probe_output(said(there="", parked="parked")).units[ETCD.manifest].assert_failed
        assert parse_probe_output(said(there="")).units[ETCD.manifest].load == "not-found"

    def test_command_line_of_pod_is_read_from_single_running_etcd(self) -> None:
        ran = said(containers=[CONTAINER], sandboxes=[SANDBOX]) + "\nargv\t7\tetcd\x1f--name=kim\x1f"
        assert parse_probe_output(ran).units[ETCD.manifest].argv == ("etcd", "--name=kim")

    def test_command_line_of_pod_is_read_from_process_in_its_container(self) -> None:
        """Cilium, vcluster and Milvus run others on the same node."""
        others = "".join(
            f"\nargv\t{pid}\tetcd\x1f--name={name}\x1f\nkeeper\t{pid}\t/usr/bin/etcd\t/\t{cgroup}"
            for pid, name, cgroup in (
                (6, "tenant", "0::/kubepods.slice/cri-containerd-77aa.scope"),
                (7, "kim", "0::/kubepods.slice/cri-containerd-b3ea.scope"),
            )
        )
        ran = said(containers=[CONTAINER], sandboxes=[SANDBOX]) + others
        assert parse_probe_output(ran).units[ETCD.manifest].flags == {"name": "kim"}

    def test_command_line_of_pod_falls_back_to_manifest(self) -> None:
        spec = {
            "containers": [
                {"name": "etcd", "command": ["etcd", "--name=$(N)"], "env": [{"name": "N", "value": "kim"}]}
            ]
        }
        text = base64.b64encode(json.dumps({"spec": spec}).encode()).decode()
        written = f"\nmanifest\t/etc/kubernetes/manifests\t{ETCD.manifest}\t{text}"
        two = "\nargv\t6\tetcd\x1f--name=a\x1f\nargv\t7\tetcd\x1f--name=b\x1f"
        ran = said(containers=[CONTAINER], sandboxes=[SANDBOX]) + written + two
        assert parse_probe_output(ran).units[ETCD.manifest].flags == {"name": "kim"}

    def test_probe_script_queries_container_runtime_once(self) -> None:
        text = build_probe_script(Probe(pods=(ETCD.manifest, "/etc/kubernetes/manifests/kube-apiserver.yaml")))
        assert (text.count("crictl ps"), text.count("crictl pods"), text.count("printf 'pod")) == (1, 1, 2)


def test_fenced_manifest_is_beside_kubelet_directory() -> None:
    assert static_pod_state.get_parked_path(ETCD.manifest) == PARKED
