"""The effect of `etcd.local.imageTag` in kubeadm's configuration on later runs of kubeadm.

kubeadm keeps a pinned version, but writes the manifest anew with its own flags (kubeadm's phases/etcd/local.go).
"""

from quorate.etcd.members import parse_vendor_version
from quorate.kubernetes.kubeadm_record import get_local_etcd, read_kubernetes_version

LAST_WITH_EXPERIMENTAL_FLAGS = 33  # minor versions of Kubernetes
FIRST_WITH_ONLY_FEATURE_GATES = 36
UNPIN_COMMAND = "kubectl -n kube-system edit configmap kubeadm-config"


def explain_unstartable_etcd(kubernetes_minor: int, etcd_version: str) -> str:
    """Say why this etcd exits with the manifest that this kubeadm writes; "" if it starts, or if one is unknown."""
    major, minor, _ = parse_vendor_version(etcd_version)
    if major != 3 or not kubernetes_minor:
        return ""
    if kubernetes_minor <= LAST_WITH_EXPERIMENTAL_FLAGS and minor >= 7:
        return f"kubeadm 1.{kubernetes_minor} sets --experimental-initial-corrupt-check, which etcd 3.{minor} lacks"
    if kubernetes_minor >= FIRST_WITH_ONLY_FEATURE_GATES and minor < 6:
        return f"kubeadm 1.{kubernetes_minor} sets --feature-gates, which etcd 3.{minor} lacks"
    return ""


def read_kubernetes_minor(config: str) -> int:
    """Return 34 for 1.34.2; 0 if the configuration has no version."""
    return parse_vendor_version(read_kubernetes_version(config))[1]


def read_pinned_tag(config: str) -> str:
    return str(get_local_etcd(config).get("imageTag") or "")


def describe_pin(config: str, tag: str) -> str:
    """Describe what a tag does at the next `kubeadm upgrade`."""
    minor = read_kubernetes_minor(config)
    failure = explain_unstartable_etcd(minor + 1, tag) if minor else ""
    effect = f"the next minor upgrade fails: {failure}" if failure else "`kubeadm upgrade` no longer upgrades etcd"
    return f"etcd.local.imageTag in the ConfigMap kubeadm-config pins etcd to {tag}, so {effect}"
