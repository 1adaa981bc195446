"""The ids of gates and findings in the code: each needs a section on a page of runbooks/."""

import ast
from collections import defaultdict
from functools import cache
from typing import Any

from quorate.diagnosis.cluster_size import LATENCY_LIMITS
from quorate.diagnosis.config_advice import DANGEROUS_FLAGS, FLAG_LIMITS
from quorate.engine.gates import GateTable
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.restore.distributions import LEAVE_RULE, UNTRIED_RULE
from quorate.restore.freeze import FREEZE_GATES
from quorate.restore.gates import RESTORE_GATES
from quorate.restore.replace_gates import REPLACE_GATES
from quorate.restore.site.gates import SITE_GATES
from quorate.rolling.certificate_gates import ROTATION_GATES
from quorate.rolling.maintain import MAINTAIN_GATES
from quorate.rolling.membership_gates import DISK_RULE, MEMBERSHIP_GATES
from quorate.rolling.preflight import PREFLIGHT_GATES
from quorate.rolling.rolling_plan import SETTINGS_RULE
from quorate.rolling.rotate_authority import AUTHORITY_GATES
from quorate.rolling.set_flags import FLAGS_GATES
from quorate.rolling.start_member import START_GATES
from quorate.rolling.update_member import ADDRESS_GATES, SIGNER_RULE
from quorate.rolling.upgrade_gates import UPGRADE_GATES
from quorate.undelete.runbook import UNDELETE_GATES
from tests.support.repository import ROOT
from worker.service.wheels import PACKAGES

GATE_TABLES: dict[str, GateTable[Any]] = {
    "restore": (*RESTORE_GATES, *SITE_GATES, LEAVE_RULE, UNTRIED_RULE),
    "freeze": (*FREEZE_GATES, UNTRIED_RULE),
    "replace-member": (*REPLACE_GATES, UNTRIED_RULE),
    "maintain": (*MAINTAIN_GATES, UNTRIED_RULE),
    "rotate-certificates": ROTATION_GATES,
    "scale": (*MEMBERSHIP_GATES, DISK_RULE),
    "migrate": (*MEMBERSHIP_GATES, DISK_RULE),
    "update-member": (*ADDRESS_GATES, SIGNER_RULE, SETTINGS_RULE),
    "upgrade": UPGRADE_GATES,
    "set-flags": (*FLAGS_GATES, SETTINGS_RULE),
    "rotate-authority": AUTHORITY_GATES,
    "start-member": START_GATES,
    "undelete": (*UNDELETE_GATES, UNTRIED_RULE),
    "preflight": PREFLIGHT_GATES,
}


@cache
def list_gates() -> dict[str, dict[str, bool]]:
    """By gate, then by command: whether the command lets a person override the gate."""
    gates: dict[str, dict[str, bool]] = defaultdict(dict)
    for command, table in GATE_TABLES.items():
        for rule in table:
            gates[rule.id][command] = rule.is_overridable
    gates["member-down"]["maintain"] = True  # while the alarm NOSPACE is raised
    return dict(gates)


# The ids of findings that are not written out where the finding is built, by the expression that stands there.
COMPUTED_FINDINGS = {
    "FROZEN_STATE": (FROZEN_STATE,),
    "kind.lower()": ("corrupt",),  # etcd's only alarm beside NOSPACE
    "mark.id": tuple(each.id for each in LATENCY_LIMITS),
    "limit.id": tuple(each.id for each in FLAG_LIMITS),
    "flag": tuple(DANGEROUS_FLAGS),
}


def list_findings() -> set[str]:
    """The id of every `Finding(...)` in the product. KeyError names an expression that COMPUTED_FINDINGS lacks."""
    sources = (path.read_text() for package in PACKAGES for path in (ROOT / package).rglob("*.py"))
    ids = (
        node.args[0] if node.args else next(each.value for each in node.keywords if each.arg == "id")
        for source in sources
        if "Finding(" in source
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "Finding"
    )
    return {
        id_
        for each in ids
        for id_ in ((str(each.value),) if isinstance(each, ast.Constant) else COMPUTED_FINDINGS[ast.unparse(each)])
    }
