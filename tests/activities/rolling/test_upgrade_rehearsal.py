"""An upgrade rehearses its new etcd in the sandbox, with the settings of a usual proof."""

from dataclasses import replace

from activities.rolling.version_change import build_proof
from quorate.drill.prove import build_prove_request
from quorate.engine.approved_plan import NO_SNAPSHOT
from quorate.engine.step_input import ClusterStepInput
from tests.support.daemon.edited_inventory import build_inventory


def test_rehearsal_differs_from_a_proof_only_in_its_etcd_and_in_having_no_api_server() -> None:
    inventory = build_inventory(sandbox={"host": "127.0.0.9", "api_server": "/usr/bin/kube-apiserver"})
    proof = build_prove_request(inventory, "demo", "upgrade-1", "ann")
    task = ClusterStepInput("upgrade-1", 1, "rehearse", "ann", "demo", (), NO_SNAPSHOT, "", 0, 60.0)
    rehearsal = build_proof(replace(task, store=proof.store, settings=inventory.cluster("demo"))).request
    assert rehearsal == replace(proof, etcd=f"{proof.trial.home}/new-etcd", api_server="")
