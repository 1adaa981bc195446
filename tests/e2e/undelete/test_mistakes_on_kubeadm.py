"""The commands of `quorate changes` undo the mistakes of each seed on kubeadm. The journey has three nodes."""

import pytest

from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.mistakes.application import define_databases
from tests.support.mistakes.seeds import check_seed, list_seeds

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
SEEDS = list_seeds(*range(10))


@pytest.fixture(scope="module")
def journey(tmp_path_factory):
    for lab in run_lab("mk", control_plane="static-pods", members=1, encrypts_secrets=True):
        with begin_journey(lab, tmp_path_factory.mktemp("mistakes")) as journey:
            define_databases(lab, f"shop-{SEEDS[0]}")
            journey.protect()
            yield journey


@pytest.mark.parametrize("seed", SEEDS)
def test_advised_commands_undo_the_mistakes(journey, seed):
    define_databases(journey.lab, f"shop-{seed + 1}")  # the garbage collector needs time to learn of it
    check_seed(journey, seed)
