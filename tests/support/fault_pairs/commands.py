"""Quorate's commands on the model: the real planner decides, and the model has the effect."""

from dataclasses import replace
from itertools import pairwise

from quorate.cluster.state import Lineage
from quorate.diagnosis.context import FailedRestore
from quorate.engine.operation import OperationRequest
from quorate.engine.options import (
    NO_OPTIONS,
    FlagOptions,
    MembershipOptions,
    Options,
    ReplacementOptions,
    RestoreOptions,
)
from quorate.engine.plan import Plan
from quorate.etcd.tunable_flags import QUOTA_FLAG, parse_assignments
from quorate.node.tls.leaf_files import LeafCertificate, LeafPlace, NodeLeaves
from quorate.node.tls.leaf_renewal import AuthorityKey
from quorate.restore.freeze import plan_freeze
from quorate.restore.replace_member import plan_replace_member
from quorate.restore.runbook import plan_restore
from quorate.restore.thaw import plan_thaw
from quorate.rolling.maintain import DISARM_CORRUPT_STEP, plan_maintain
from quorate.rolling.membership_context import MembershipContext, add_leaving_members
from quorate.rolling.migrate import plan_migrate
from quorate.rolling.rotate_certificates import plan_rotation
from quorate.rolling.scale import plan_scale
from quorate.rolling.set_flags import FlagsContext, plan_set_flags
from tests.support.fault_pairs.world import CERTIFICATE_FILE, MIB, STORE, Data, World
from tests.support.rolling.rolling_states import row, unit_files

type Words = tuple[str, ...]


class DeadEndError(AssertionError):
    """The advice has led to a command that is refused or held, or nowhere."""


def list_values(words: Words, option: str) -> Words:
    return tuple(value for word, value in pairwise(words) if word == option)


def build_request(world: World, words: Words, options: Options = NO_OPTIONS) -> OperationRequest:
    overrides = list_values(words, "--override-gate")
    return OperationRequest("operation-1", "demo", world.settings, STORE, "ann", options, overrides=overrides)


def require_start(plan: Plan) -> Plan:
    if plan.refusals:
        raise DeadEndError(f"it is refused: {'; '.join(f'{each.id}: {each.evidence}' for each in plan.refusals)}")
    return plan


def require_serving(world: World, names: list[str] | Words) -> None:
    """A step that waits for a member is held unless that member serves."""
    if silent := [name for name in names if name not in world.list_peers() or not world.has_leader]:
        raise DeadEndError(f"it waits for {', '.join(silent)}")


def join_member(world: World, name: str) -> None:
    machine, leader = world.machines[name], world.machines[world.list_peers()[0]]
    machine.data, machine.is_started = replace(leader.data, member_id=world.make_id()), True
    machine.is_frozen = False
    world.rows.append(replace(row(name), id=machine.data.member_id))
    world.left_out = [each for each in world.left_out if each != name]


def replace_member(world: World, words: Words) -> None:
    request = build_request(world, words, ReplacementOptions("" if words[0] == "--odd-one-out" else words[0]))
    plan = require_start(plan_replace_member(request, world.survey(), world.get_hashes()))
    replaced = plan.chosen.replaced
    world.rows = [each for each in world.rows if each.id != replaced.former]
    join_member(world, replaced.member)
    verified = plan.get_step("verify").detail
    require_serving(world, verified.serving if verified else [each.member for each in plan.chosen.shares])
    if len(set(world.get_hashes().values())) > 1 or not (verified or len(world.rows) == len(world.list_peers())):
        raise DeadEndError("its verification fails")
    silent = {each.id for each in world.rows} - {world.machines[name].data.member_id for name in world.list_peers()}
    world.alarms = {
        (id_, kind) for id_, kind in world.alarms if id_ != replaced.former and (kind == "NOSPACE" or id_ in silent)
    }


def change_members(world: World, words: Words, planner) -> None:
    leaving = list_values(words, "--remove")
    request = build_request(world, words, MembershipOptions(leaving))
    request = replace(request, settings=add_leaving_members(request.settings, tuple(world.rows), leaving))
    versions = dict.fromkeys(world.inventory, "3.6.14")
    case = MembershipContext(request, world.survey(request.settings), world.get_hashes(), versions=versions)
    plan = require_start(planner(case))
    world.rows = [each for each in world.rows if (each.name or each.id) not in leaving]
    world.inventory = [name for name in world.inventory if name not in leaving]
    for member in case.joining:
        join_member(world, member.name)
    require_serving(world, [name for step in plan.chosen.steps[-2:] if step.detail for name in step.detail.serving])
    world.take_backup()


def maintain(world: World, words: Words) -> None:
    seen = world.survey()
    hashes = {} if {kind for _, kind in world.alarms} == {"NOSPACE"} else world.get_hashes()
    plan = require_start(plan_maintain(build_request(world, words), seen, hashes))
    kind = "CORRUPT" if any(step.key == DISARM_CORRUPT_STEP.key for step in plan.chosen.steps) else "NOSPACE"
    if kind == "NOSPACE":
        world.db_mib = world.live_mib
    if kind == "CORRUPT" or world.db_mib < min(each.quota_mib for each in world.machines.values()):
        world.alarms = {each for each in world.alarms if each[1] != kind}


def set_flags(world: World, words: Words) -> None:
    flags, seen = parse_assignments(words[:1]), world.survey()
    request = build_request(world, words, FlagOptions(flags))
    require_start(plan_set_flags(FlagsContext(request, seen, world.get_hashes(), files=unit_files(seen))))
    for name in world.list_peers():
        world.machines[name].quota_mib = int(dict(flags)[QUOTA_FLAG]) // MIB
    world.alarms = {each for each in world.alarms if each[1] != "NOSPACE"}
    world.take_backup()


def rotate_certificates(world: World, words: Words) -> None:
    seen, signers = world.survey(), {"ca": AuthorityKey("/ca.crt", "/ca.key", "a")}
    place = LeafPlace("server", CERTIFICATE_FILE, "/server.key")
    found = {
        name: NodeLeaves((LeafCertificate(place, world.see_certificate(name), "ca"),), signers, "OpenSSL 3.0")
        for name in seen.reachable
    }
    plan = require_start(plan_rotation(build_request(world, words), seen, found))
    for name in found:
        world.machines[name].is_expired = False
    checked = [step.member for step in plan.chosen.steps if step.verb == "certificates.check"]
    if silent := [name for name in checked if name not in world.survey().answering]:
        raise DeadEndError(f"it waits for {', '.join(silent)}")


def freeze(world: World, words: Words) -> None:
    for each in require_start(plan_freeze(build_request(world, words), world.survey(), {})).chosen.shares:
        world.machines[each.member].is_frozen = True


def thaw(world: World, words: Words) -> None:
    for each in require_start(plan_thaw(build_request(world, words), world.survey(), {})).chosen.shares:
        world.machines[each.member].is_frozen = False


def restore(world: World, words: Words) -> None:
    (member,), (snapshot,) = (
        list_values(words, "--from-member") or ("",),
        list_values(words, "--snapshot") or ("latest",),
    )
    options = RestoreOptions(
        snapshot, member, powered_off=list_values(words, "--powered-off"), without=list_values(words, "--without")
    )
    plan = require_start(plan_restore(build_request(world, words, options), world.survey()))
    data = world.machines[member].data if member else Data("", revision=plan.snapshot.revision)
    if data.is_damaged:
        world.failed_restores.append(FailedRestore("restore-0", member, is_damage=True))
        return
    if not member:
        world.db_mib = world.live_mib = plan.snapshot.size_bytes // MIB
    before, world.cluster_id = world.cluster_id, world.make_id()
    world.lineages.append(Lineage("restore-1", before, world.cluster_id, data.revision, data.revision))
    world.rows, world.alarms, world.left_out = [], set(), list(plan.chosen.without)
    for name in (each.member for each in plan.chosen.shares):
        own = replace(data, member_id=world.make_id(), cluster_id=world.cluster_id, has_log=True)
        world.machines[name] = replace(world.machines[name], data=own, is_started=True, is_frozen=False)
        world.rows.append(replace(row(name), id=own.member_id))
    world.take_backup()


COMMANDS = {
    "replace-member": replace_member,
    "scale": lambda world, words: change_members(world, words, plan_scale),
    "migrate": lambda world, words: change_members(world, words, plan_migrate),
    "maintain": maintain,
    "set-flags": set_flags,
    "rotate-certificates": rotate_certificates,
    "freeze": freeze,
    "thaw": thaw,
    "restore": restore,
    "backup": lambda world, _words: world.take_backup(),
}
