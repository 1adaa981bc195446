"""The chart of deploy/helm on real API servers, and its pod under a real kubelet."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab.binaries import CONTROL_PLANE
from deploy.lab.deployment_images import make_quorate_image
from deploy.lab.lab import Lab
from tests.support.deployment_tools import CHART, run_tool
from tests.support.e2e.labs import run_lab
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
POD = "quorate-0"
KEY_FILES = ("ssh/id_ed25519", "ssh/known_hosts", "pki/ca.crt", "pki/client.crt", "pki/client.key", "age.key")


@pytest.fixture
def api_lab() -> Iterator[Lab]:
    yield from run_lab("hlm", members=1, etcd="3.6", control_plane="systemd")


@pytest.fixture(scope="module")
def image() -> str:
    return make_quorate_image(print)


@pytest.fixture
def pod_lab(image: str) -> Iterator[Lab]:
    yield from run_lab("hpd", members=1, etcd="3.6", control_plane="static-pods")


def run_kubectl(lab: Lab, *words: str, stdin: str = "") -> str:
    argv = [str(CONTROL_PLANE.path("kubectl")), f"--kubeconfig={lab.kubeconfig}", "--namespace=quorate", *words]
    done = subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run_helm(lab: Lab, *words: str | Path) -> str:
    return run_tool("helm", f"--kubeconfig={lab.kubeconfig}", "--namespace=quorate", *words).stdout


def prepare_namespace(lab: Lab) -> None:
    """Make a namespace that admits only pods of the strictest standard, and the Secret with the keys."""
    run_kubectl(lab, "create", "namespace", "quorate")
    run_kubectl(lab, "label", "namespace", "quorate", "pod-security.kubernetes.io/enforce=restricted")
    files = (*(lab.folder / name for name in KEY_FILES), lab.kubeconfig)
    run_kubectl(lab, "create", "secret", "generic", "quorate-keys", *(f"--from-file={path}" for path in files))


def write_values(lab: Lab, path: Path, **values: Any) -> Path:
    """Write values with the lab's inventory, moved to the paths of the pod."""
    text = Path(lab.config).read_text()
    for name in (*KEY_FILES, "admin.kubeconfig"):
        text = text.replace(str(lab.folder / name), f"/etc/quorate/{Path(name).name}")
    inventory = yaml.safe_load(text) | {
        "state_dir": "/var/lib/quorate/state",
        "temporal": {},
        "metrics": {"listen": "0.0.0.0:9642"},
        "stores": {"offsite": {"directory": "/var/lib/quorate/store"}},
    }
    path.write_text(
        yaml.safe_dump({"inventory": yaml.safe_dump(inventory), "existingSecrets": ["quorate-keys"], **values})
    )
    return path


def build_local_volume(node: str, path: str) -> dict[str, Any]:
    """Describe a volume of the type `local`: the kubelet applies `fsGroup` to it, and not to a `hostPath`."""
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}
    specification = {
        "capacity": {"storage": "20Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": path},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "state"}, "spec": specification}


def import_image(lab: Lab, image: str) -> None:
    script = 'docker save "$1" | docker exec -i "$2" ctr --namespace k8s.io images import -'
    run_tool("bash", "-o", "pipefail", "-c", script, "bash", image, lab.nodes[0].container)


def test_chart_installs_upgrades_and_leaves_its_volume(api_lab: Lab, tmp_path: Path) -> None:
    prepare_namespace(api_lab)
    values = write_values(api_lab, tmp_path / "values.yaml")
    assert "Do not run Quorate in the cluster that it protects" in run_helm(
        api_lab, "install", "quorate", CHART, "--values", values
    )
    wait_until(lambda: POD in run_kubectl(api_lab, "get", "pods"), 120, 1)

    run_helm(api_lab, "upgrade", "quorate", CHART, "--values", values, "--set", "image.tag=next")
    wait_until(lambda: "quorate:next" in run_kubectl(api_lab, "get", "pods", "-o", "json"), 120, 1)

    run_helm(api_lab, "uninstall", "quorate")
    left = run_kubectl(api_lab, "get", "statefulsets,secrets,services,pvc", "-o", "name").split()
    assert left == ["secret/quorate-keys", f"persistentvolumeclaim/state-{POD}"]


@pytest.mark.kubeadm
def test_pod_takes_a_backup_and_keeps_its_state(image: str, pod_lab: Lab, tmp_path: Path) -> None:
    """The pod backs up the cluster that runs it, against the chart's advice: one lab cannot reach another."""
    lab = pod_lab
    import_image(lab, image)
    prepare_namespace(lab)
    run_on_node(lab, "mkdir -p /var/lib/kubelet/state-volume")
    volume = build_local_volume(lab.nodes[0].name, "/var/lib/kubelet/state-volume")
    run_kubectl(lab, "create", "--filename=-", stdin=json.dumps(volume))
    repository, tag = image.split(":")
    values = write_values(
        lab,
        tmp_path / "values.yaml",
        image={"repository": repository, "tag": tag, "pullPolicy": "Never"},
        tolerations=[{"operator": "Exists"}],
    )

    def run_in_pod(*words: str) -> str:
        return run_kubectl(lab, "exec", POD, "--", *words)

    def wait_until_ready() -> None:
        try:
            wait_until(lambda: "1/1" in run_kubectl(lab, "get", "pods"), 300, 2)
        finally:
            sys.stdout.write(run_kubectl(lab, "get", "events"))  # shown if the test has failed

    run_helm(lab, "install", "quorate", CHART, "--values", values)
    wait_until_ready()
    run_in_pod("mkdir", "-p", "/var/lib/quorate/store")
    backup = json.loads(run_in_pod("quorate", "backup", lab.name, "-o", "json"))
    assert backup["outcome"] == "verified"
    assert run_in_pod("ssh-keygen", "-y", "-f", "/etc/quorate/id_ed25519").startswith("ssh-ed25519")

    run_kubectl(lab, "delete", "pod", POD)
    wait_until_ready()
    assert backup["operation"] in run_in_pod("quorate", "operations", "ls", "-o", "json")
    assert run_in_pod("stat", "-c", "%a", "/var/lib/quorate/state/signing.key").strip() == "600"
