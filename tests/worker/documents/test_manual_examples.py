"""The inventories and the diagram of a restore in the manual agree with the code."""

import re

from quorate.common.released_strings import reword_step_title
from quorate.inventory.parser import parse_inventory
from quorate.restore.runbook import RESTORE_STEPS
from tests.support.repository import ROOT

DIAGRAM_STEP = re.compile(r'^ +(\w+)\["(.+)"\]$', re.MULTILINE)


def read_blocks(page: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)


def list_arrows(diagram: str) -> set[tuple[str, str]]:
    """List the solid arrows, which show the course without a failure."""
    chains = [re.findall(r"(?:^ +|--> )(\w+)", line) for line in diagram.splitlines() if " --> " in line]
    return {(chain[index], target) for chain in chains for index, target in enumerate(chain[1:])}


def test_inventory_page_has_a_valid_example_for_systemd_and_for_kubeadm() -> None:
    small, kubeadm = (
        parse_inventory(example, "inventory.md").clusters["prod"]
        for example in read_blocks("start/inventory.md", "yaml")
    )
    assert (small.etcd.process, len(small.control_plane)) == ("etcd.service", 0)
    assert (kubeadm.etcd.process, len(kubeadm.control_plane)) == ("/etc/kubernetes/manifests/etcd.yaml", 3)


def test_restore_diagram_has_every_step_with_its_printed_title() -> None:
    (diagram,) = read_blocks("incident/held-operations.md", "mermaid")
    assert DIAGRAM_STEP.findall(diagram) == [
        (step.key.replace("-", "_"), reword_step_title(step.title)) for step in RESTORE_STEPS
    ]


def test_restore_diagram_leads_through_the_steps_and_the_point_of_no_return_in_order() -> None:
    (diagram,) = read_blocks("incident/held-operations.md", "mermaid")
    course = [step.key.replace("-", "_") for step in RESTORE_STEPS]
    course.insert(next(index for index, step in enumerate(RESTORE_STEPS) if step.commits), "point")
    assert list_arrows(diagram) == set(zip(course, [*course[1:], "restored"], strict=True))
