"""The commands that `quorate changes` prints undo the mistakes of each seed on K3s."""

import pytest

from deploy.lab.quorate_yaml import build_tool_entry
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.k3s_lab import run_k3s_lab
from tests.support.mistakes.application import define_databases
from tests.support.mistakes.seeds import check_seed, list_seeds

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
SEEDS = list_seeds(3)


@pytest.fixture(scope="module")
def journey(tmp_path_factory):
    for lab in run_k3s_lab("m3", members=3 if len(SEEDS) == 1 else 1):  # each seed restarts a server
        with begin_journey(lab, tmp_path_factory.mktemp("mistakes"), etcd=build_tool_entry(lab.spec)) as journey:
            define_databases(lab, f"shop-{SEEDS[0]}")
            journey.protect()
            yield journey


@pytest.mark.parametrize("seed", SEEDS)
def test_advised_commands_undo_the_mistakes(journey, seed):
    define_databases(journey.lab, f"shop-{seed + 1}")  # the garbage collector needs time to learn of it
    check_seed(journey, seed)
