"""A sandbox without programs gets etcd, the restore tool and kube-apiserver from the images of a kubeadm cluster."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from deploy.lab.lab import Lab, node_exec
from deploy.lab.wreck import stop_node
from tests.support.drill.sandbox import left_in_sandbox
from tests.support.e2e.backup_policy import find_stored_objects, run_doctor_check
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.shop_namespace import kubectl

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
REMOVE_PROGRAMS = "rm -f /usr/local/bin/etcd* /usr/local/bin/kube*; ! command -v etcd etcdutl etcdctl kube-apiserver"


@pytest.fixture(scope="module")
def lab_with_empty_sandbox() -> Iterator[Lab]:
    for made in run_lab("i", members=1, etcd="3.6", control_plane="static-pods", sandbox=True):
        assert made.sandbox
        code, output = node_exec(made, made.sandbox.name, ["bash", "-c", REMOVE_PROGRAMS])
        assert code == 0, output
        yield made


@pytest.fixture(scope="module")
def quorate(lab_with_empty_sandbox: Lab) -> Iterator[QuorateCli]:
    yield from run_daemon(lab_with_empty_sandbox)


def list_program_records(quorate: QuorateCli) -> list[Path]:
    return [each for each in find_stored_objects(quorate.lab, "*.signed") if "programs" in each.parts]


def prove_backup(quorate: QuorateCli, snapshot: str) -> None:
    result = quorate.json("snapshots", "verify", snapshot, "--restore")
    assert (result["outcome"], result["unserved"], result["notes"]) == ("proved", "", [])
    assert result["facts"]["api_server"].startswith("v1.")


def test_backup_is_proved_and_read_with_programs_from_images(quorate: QuorateCli, tmp_path: Path) -> None:
    lab, empty = quorate.lab, left_in_sandbox(quorate.lab)
    kubectl(quorate, "create", "namespace", "shop")
    kubectl(quorate, "create", "secret", "generic", "db", "-n", "shop", "--from-literal=password=xyzzy")
    assert "is only on the nodes" in run_doctor_check(quorate, id_="sandbox")["said"]

    # A backup stores the programs. A proof takes those that the store lacks from a node.
    backup = quorate.backup()
    snapshot, records = backup["snapshot"], list_program_records(quorate)
    assert records, backup["notes"]
    for record in records:
        record.unlink()
    prove_backup(quorate, snapshot)
    stored = sorted(each.name.partition(".")[0] for each in list_program_records(quorate))
    assert stored == ["etcd", "etcdutl", "kube-apiserver"]
    assert not run_doctor_check(quorate, id_="sandbox")["warning"]
    quorate.backup()
    assert len(list_program_records(quorate)) == len(stored)

    # The store is enough when the cluster is gone. `extract` needs no `api_server` in the inventory.
    stop_node(lab, lab.nodes[0])
    prove_backup(quorate, snapshot)
    inventory = yaml.safe_load(quorate.config.read_text())
    del inventory["clusters"][lab.name]["sandbox"]["api_server"]
    quorate.config.write_text(yaml.safe_dump(inventory))
    result = quorate.json("snapshots", "extract", snapshot, "--namespace", "shop", "--to", str(tmp_path / "shop"))
    assert result["secrets"] == ["db"]
    assert left_in_sandbox(lab) == empty

    # A damaged program is not taken for a damaged backup.
    (program,) = (each for each in find_stored_objects(lab, "etcd.*.zst") if "programs" in each.parts)
    with program.open("r+b") as file:
        file.write(b"damaged")
    refused = quorate.json("snapshots", "verify", snapshot, "--restore", exit_code=4)
    assert "a program in the store is damaged" in refused["error"]["message"]
    assert not find_stored_objects(lab, "*-quarantined")
