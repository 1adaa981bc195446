"""The drill `site-loss` proves a backup from the kit and the store, while all machines of the cluster are off."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab.lab import wreck
from deploy.lab.quorate_yaml import build_authority_entry
from tests.support.drill.sandbox import left_in_sandbox
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.shop_namespace import KUBECTL
from worker.service.setup.keys import read_signing_key

pytestmark = pytest.mark.lab
FURTHER_KINDS = [pytest.param(kind, marks=[pytest.mark.long, pytest.mark.kubeadm]) for kind in ("static-pods", "k3s")]


@pytest.fixture(params=["systemd", *FURTHER_KINDS])
def quorate(request: pytest.FixtureRequest) -> Iterator[QuorateCli]:
    shape = (
        {"shape": "k3s", "control_plane": "distribution"}
        if request.param == "k3s"
        else {"control_plane": request.param}
    )
    for lab in run_lab("sl", members=1, sandbox=True, **shape):
        yield from run_daemon(lab)


def change_cluster(quorate: QuorateCli, **fields: object) -> dict[str, Any]:
    inventory = yaml.safe_load(quorate.config.read_text())
    entry: dict[str, Any] = inventory["clusters"][quorate.cluster]
    entry |= fields
    quorate.config.write_text(yaml.safe_dump(inventory))
    quorate.reload()
    return entry


def run_drill(quorate: QuorateCli, exit_code: int) -> dict[str, Any]:
    return quorate.json("drill", "start", "site-loss", quorate.cluster, exit_code=exit_code)


def test_drill_passes_without_the_cluster_once_the_bundle_has_the_keys(quorate: QuorateCli, tmp_path: Path) -> None:
    lab, kit, is_k3s = quorate.lab, quorate.config.parent / "kit.zip", quorate.lab.spec.shape == "k3s"
    before, signer = left_in_sandbox(lab), read_signing_key(quorate.state)
    checks = {"objects": {"command": [str(KUBECTL), "get", "namespace", "default"], "report_output": True}}
    scenarios = {"site-loss": {"within": "30d", "checks": ["objects"]}}
    entry = change_cluster(
        quorate, trust=[signer], drills={"kit": str(kit), "checks": checks, "scenarios": scenarios}
    )
    if lab.spec.control_plane == "systemd":  # no node has the key of etcd's authority
        change_cluster(quorate, etcd=entry["etcd"] | {"authority": build_authority_entry(lab.spec)})
    quorate.backup()
    assert quorate.run("kit", "export", str(kit)).returncode in {0, 3}  # with images, the store has no restore tool
    if not is_k3s:
        failed = next(each for each in run_drill(quorate, 10)["checks"] if not each["passed"])
        assert (failed["id"], "backup.bundle.ca_keys" in failed["observed"]) == ("files", True), failed
        change_cluster(quorate, backup=entry["backup"] | {"bundle": {"ca_keys": True}})
    assert "site-loss is due" in quorate.run("drill", "due").stdout
    snapshot = quorate.backup()["snapshot"]
    wreck(lab, "stop-node", lab.nodes[0].name)

    result = run_drill(quorate, 0)
    observed = {each["id"]: each["observed"] for each in result["checks"]}
    assert result["snapshot"] == snapshot
    assert ("the token opens" if is_k3s else "client port and its peer port") in observed["authorities"]
    assert ("secret" if is_k3s else "with TLS as 198.51.100.1") in observed["api"]
    assert "default Active" in observed["stage 1: objects"]
    assert left_in_sandbox(lab) == before
    assert quorate.run("drill", "due").returncode == 0
    report = quorate.run("report", result["operation"], "-f", "md", "-o", str(tmp_path / "report.md"))
    assert report.returncode == 0, report.stderr
    assert observed["authorities"] in (tmp_path / "report.md").read_text()
    record = b"".join(path.read_bytes() for path in (quorate.state / "operations").rglob("*") if path.is_file())
    assert b"PRIVATE KEY" not in record
