"""Check that a node has the packages that Quorate's commands need."""

from collections.abc import Iterator

from quorate.node.facts.needed_programs import list_missing_packages
from quorate.node.facts.probe import NodeState
from quorate.remote.command import Node
from worker.service.doctor.check import DoctorCheck, advise_login, build_warning


def check_packages(node: Node, state: NodeState) -> Iterator[DoctorCheck]:
    """Report each missing package. It is a failure only if a backup or a restore needs it."""
    for missing in list_missing_packages({node.name: state.missing_packages}):
        evidence = f"the {missing.evidence}; install the package {missing.names}"
        advice = advise_login(node, comment="and install it there")
        if missing.package.is_required:
            yield DoctorCheck("packages", node.name, ok=False, evidence=evidence, advice=advice)
        else:
            yield build_warning("packages", node.name, evidence, advice)
