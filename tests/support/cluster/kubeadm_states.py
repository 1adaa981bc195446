"""An observed cluster of kubeadm: the member `a`, and blank nodes with the manifests that a join would write."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import yaml

from quorate.node.facts.probe import NodeState
from quorate.node.join.kubeadm_join import MANIFESTS_DIR, JoinForecast, JoinSettings, KubeadmNode
from quorate.ports import KubeNode
from quorate.rolling.membership_context import MembershipContext
from tests.support.cluster.demo_cluster import LIVE
from tests.support.rolling.rolling_states import KUBERNETES, entry, observe, request, settings, url

ETCD_MANIFEST, API_MANIFEST = f"{MANIFESTS_DIR}/etcd.yaml", f"{MANIFESTS_DIR}/kube-apiserver.yaml"
PKI = "/etc/kubernetes/pki"
CONFIG = {"apiVersion": "kubeadm.k8s.io/v1beta4", "kubernetesVersion": "v1.34.2", "controlPlaneEndpoint": "api:6443"}
INSTALLED = KubeadmNode("1.34.2", "1.34.2")
TAINT = "node-role.kubernetes.io/control-plane:NoSchedule"


def format_manifest(program: str, flags: Sequence[str], tag: str, mounts: Sequence[str]) -> str:
    container = {
        "name": program,
        "image": f"registry.test/{program}:{tag}",
        "command": [program, *flags],
        "volumeMounts": [{"name": path, "mountPath": path} for path in mounts],
    }
    volumes = [{"name": path, "hostPath": {"path": path}} for path in mounts]
    return yaml.safe_dump({"metadata": {"name": program}, "spec": {"containers": [container], "volumes": volumes}})


def build_manifests(
    name: str, *, etcd: Sequence[str] = (), api: Sequence[str] = (), tag: str = "3.6.1-0", mounts: Sequence[str] = ()
) -> dict[str, str]:
    """Build the manifests of a node. `etcd` and `api` are further flags, `mounts` those of the API server."""
    etcd_flags = (f"--name={name}", f"--data-dir={LIVE}", f"--initial-advertise-peer-urls={url(name, 2380)}", *etcd)
    servers = () if any("etcd-servers" in flag for flag in api) else ("--etcd-servers=https://127.0.0.1:2379",)
    api_flags = (f"--client-ca-file={PKI}/ca.crt", *servers, *api)
    return {
        ETCD_MANIFEST: format_manifest("etcd", etcd_flags, tag, (LIVE,)),
        API_MANIFEST: format_manifest("kube-apiserver", api_flags, "v1.34.2", (PKI, *mounts)),
    }


def build_kubeadm_case(
    *,
    present: dict[str, Any] | None = None,
    new: dict[str, Any] | None = None,
    config: dict[str, Any] | None = None,
    member: dict[str, Any] | None = None,
    db_bytes: int = 1 << 20,
    further: str = "",
    **facts: Any,
) -> MembershipContext:
    """Build a migration from `a` to `b`. `present` and `new` change their manifests, `member` the entry of `b`.

    `further` are more blank nodes.
    """
    joiner = entry("b") | (member or {})
    cluster = settings(
        members=[entry("a"), joiner, *map(entry, further)],
        etcd={"data_dir": LIVE, "manifest": ETCD_MANIFEST},
        control_plane=[{"role": "kube-apiserver", "manifest": API_MANIFEST}],
        kubernetes=KUBERNETES,
    )
    name, manifests = str(joiner["name"]), build_manifests("a", **(present or {}))
    node = JoinForecast(JoinSettings(), manifests).add_units(NodeState())
    running = {path: replace(unit, load="loaded", state="active") for path, unit in node.units.items()}
    blank = dict.fromkeys((name, *further), NodeState())
    seen = observe("a", nodes={"a": replace(node, units=running), **blank}, db_bytes=db_bytes)
    usual = {
        "files": {("a", API_MANIFEST): {API_MANIFEST: manifests[API_MANIFEST]}},
        "kubeadm_config": yaml.safe_dump(CONFIG | (config or {})),
        "kubeadm_nodes": dict.fromkeys(("a", *blank), INSTALLED),
        "kube_nodes": (KubeNode("a", ("10.0.0.1",), taints=(TAINT,)),),
        "setup_answers": {"a": {f"{PKI}/ca.crt": "1"}},
    }
    case = MembershipContext(request(cluster, remove=("a",)), seen, {}, **usual | facts)
    chosen = case.choose_join_settings(case.joining[0])
    coming = (JoinForecast(chosen, build_manifests(each, **(new or {}))) for each in f"b{further}")
    return case.with_forecasts(dict(zip(blank, coming, strict=True)))
