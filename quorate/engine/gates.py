"""The row that defines a gate, and the checks of secrets and of scans that many plans share."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Any

from quorate.backup.catalogue import Manifest
from quorate.engine.approved_plan import ApprovedPlan, Step
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Gate, Plan
from quorate.etcd.consistency_checks import SMALL_DATABASE_BYTES
from quorate.etcd.database.bbolt import OTHER_PREFIXES
from quorate.etcd.members import EtcdStatus
from quorate.inventory.models import Cluster

# The row that defines a gate, and the tables of such rows. A gate that refuses becomes a `Gate` of the plan.


class Override(Enum):
    """The rule for passing a gate with `--override-gate`."""

    ALLOWED = auto()
    NEVER = auto()


@dataclass(frozen=True, slots=True)
class GateRule[Case]:
    """The definition of a gate."""

    id: str
    check: Callable[[Case], str]  # returns the evidence against the operation; "" if there is none
    override: Override

    @property
    def is_overridable(self) -> bool:
        return self.override is Override.ALLOWED

    def judge_case(self, case: Case) -> Iterator[Gate]:
        """Yield the closed gate if the check finds evidence."""
        if evidence := self.check(case):
            yield self.close_gate(evidence)

    def close_gate(self, evidence: str) -> Gate:
        return Gate(self.id, evidence, overridable=self.is_overridable)


type GateTable[Case] = tuple[GateRule[Case], ...]


def list_gates[Case](table: GateTable[Case], case: Case) -> Iterator[Gate]:
    """List every gate that refuses, in the order of the table."""
    return (gate for rule in table for gate in rule.judge_case(case))


def list_gate_ids[Case](table: GateTable[Case]) -> tuple[str, ...]:
    return tuple(rule.id for rule in table)


def omit_gates[Case](table: GateTable[Case], *gate_ids: str) -> GateTable[Case]:
    return tuple(rule for rule in table if rule.id not in gate_ids)


# Name in a plan where it leaves secrets that the inventory does not allow there. To confirm it is the consent.

# The steps that send keys, tokens or the database to a node, or read them there.
SECRET_VERBS = frozenset(
    {
        "nodes.stage",
        "nodes.lay",
        "site.lay",
        "site.fetch_credentials",
        "nodes.prepare_rejoin",
        "kubeadm.join",
        "authority.make",
    }
)
STORING_VERBS = frozenset({"backup", "members.take"})
SUDO_CONSENT_NOTE = (
    "sudo records input and output on some nodes; as confirmed, its log gets the keys and data of this operation"
)


def name_exposed_secrets(plan: Plan, request: OperationRequest[Any]) -> Plan:
    plan = name_sudo_consent(plan, request)
    return replace(plan, losses=(*plan.losses, *describe_exposed_secrets(plan.chosen, request.settings)))


def name_sudo_consent(plan: Plan, request: OperationRequest[Any]) -> Plan:
    """Name a consent that was given before the plan, because the plan itself is made from secrets."""
    return replace(plan, losses=(*plan.losses, SUDO_CONSENT_NOTE)) if request.allows_sudo_log else plan


def describe_exposed_secrets(chosen: ApprovedPlan, settings: Cluster) -> Iterator[str]:
    verbs = {step.verb for step in chosen.steps}
    if verbs & SECRET_VERBS and (names := ", ".join(each.node.name for each in chosen.shares if each.is_sudo_logged)):
        yield f"sudo on {names} records input and output, so its log gets the keys and data that this plan sends"
    stores_snapshot = verbs & STORING_VERBS or chosen.file or (chosen.moment and not chosen.snapshot.recipients)
    if stores_snapshot and settings.backup.is_encryption_undecided:
        yield "this plan stores an unencrypted snapshot: everyone who can read the store can read every Secret"


# Which steps make a live member scan its data or walk its index, and when that may happen unasked.

LIST_KEYS, COMPARE_MEMBERS = "to list keys", "to compare their data"
# The purpose of the scan, by the activity of a step. It includes what the operation reads when it plans.
SCAN_PURPOSES = {
    "members.list": LIST_KEYS,
    "members.verify": COMPARE_MEMBERS,
    "members.differ": LIST_KEYS,
    "members.agree": COMPARE_MEMBERS,
    "members.compare": COMPARE_MEMBERS,
    "members.compact": "to compact",
    "members.defragment": "to defragment",
    "members.disarm": "to list keys near the quota",
    "undelete.create": "to list objects",
    "exact.write": LIST_KEYS,
    "fence.write": LIST_KEYS,
    "prefix.write": LIST_KEYS,
    "revert.write": LIST_KEYS,
}
# In an automatic operation, these steps scan only where nobody notices it.
OPTIONAL_SCANS = frozenset({"members.agree", "members.compare", "members.disarm"})
FEW_KEYS = 1000
UNCOMPARED = "not compared, because that needs a scan of a large database"


def is_scan_unnoticed(members: Iterable[EtcdStatus]) -> bool:
    """Tell whether the databases are so small that no client notices a scan."""
    return all(each.db_in_use_bytes <= SMALL_DATABASE_BYTES for each in members)


def is_listing_unnoticed(prefix: bytes, backups: Iterable[Manifest]) -> bool:
    """Tell whether the newest backup shows that few keys can be under the prefix."""
    newest, text = max(backups, key=lambda each: each.created_at, default=None), prefix.decode(errors="replace")
    if not (newest and newest.live):
        return False
    overlapping = (
        counts.keys
        for name, counts in newest.live.items()
        if name == OTHER_PREFIXES or name.startswith(text) or text.startswith(name)
    )
    return sum(overlapping) <= FEW_KEYS


def describe_scans(steps: Iterable[Step], *, is_automatic: bool = False) -> tuple[str, ...]:
    """Say in one line why these steps make members scan; nothing if they do not."""
    verbs = (each.verb for each in steps if not (is_automatic and each.verb in OPTIONAL_SCANS))
    return describe_purposes(SCAN_PURPOSES[verb] for verb in verbs if verb in SCAN_PURPOSES)


def describe_purposes(repeated: Iterable[str]) -> tuple[str, ...]:
    purposes = list(dict.fromkeys(repeated))
    joined = " and ".join(filter(None, (", ".join(purposes[:-1]), *purposes[-1:])))
    return (f"members scan {joined}; requests may wait meanwhile",) if purposes else ()
