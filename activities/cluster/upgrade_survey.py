"""Survey what only an upgrade needs: authentication, the files of settings, and who else runs etcd's program."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from activities.cluster.certificate_survey import ask_other_etcds
from activities.cluster.queries import ask_any_member
from activities.cluster.survey import ClusterSurveyor
from quorate.etcd.members import build_etcd_target
from quorate.node.facts.file_listing import parse_file_listing
from quorate.node.facts.file_users import build_user_listing, parse_file_users
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.flags.flag_edit import build_settings_listing
from quorate.node.programs.temporary_etcd import find_etcd_program
from quorate.node.tls.other_etcd import build_other_etcd, is_process_of
from quorate.remote.command import Command, build_node
from quorate.rolling.shared_program import ProgramUser, SharedProgram
from quorate.rolling.upgrade_context import UpgradeContext

ReadOutput = Callable[[str, Command], str]  # of a command on the node of this name


def survey_upgrade(case: UpgradeContext, surveyor: ClusterSurveyor, read: ReadOutput) -> UpgradeContext:
    nodes = [name for name in case.serving if name in case.seen.reachable]
    users = tuple(user for name in nodes for user in find_program_users(case, surveyor, read, name))
    statuses = ask_other_etcds(surveyor.etcds, case.request, (user.etcd for user in users if user.etcd))
    units = [(name, case.get_unit(name)) for name in nodes] + [(user.node, user.unit) for user in users if user.unit]
    targets = [build_etcd_target(case.settings, each) for each in case.members if each.name in case.seen.reads]
    return replace(
        case,
        auth_enabled=bool(targets) and ask_any_member(surveyor.etcds.at, targets, lambda etcd: etcd.auth_enabled()),
        files={
            (name, unit.unit): parse_file_listing(read(name, build_settings_listing(unit))) for name, unit in units
        },
        shared=SharedProgram(users, statuses, {name: each.version for name, each in case.up.items()}),
    )


def find_program_users(
    case: UpgradeContext, surveyor: ClusterSurveyor, read: ReadOutput, name: str
) -> Iterator[ProgramUser]:
    """Find the other processes that run the member's program. A static pod has its program to itself."""
    program = find_etcd_program(case.settings, case.get_node(name))
    if not program.startswith("/"):
        return
    listed = parse_file_users(read(name, build_user_listing((program,))))
    users = {
        each.title: each for each in listed if each.runs(program) and not is_process_of(each, case.get_unit(name))
    }
    units = tuple(sorted({each.unit for each in users.values() if each.unit}))
    node = build_node(case.request.cluster, case.settings, case.settings.member(name, case.request.cluster))
    seen = surveyor.hosts.survey(node, Probe(units=units, spaces=("/",))) if units else NodeState()
    for title, user in users.items():
        unit = seen.units.get(user.unit, UnitState(user.unit))
        if unit.argv[:1] == (program,) and "initial-advertise-peer-urls" in unit.flags:
            yield ProgramUser(name, title, program, build_other_etcd(name, unit, ""), unit)
        else:
            yield ProgramUser(name, title, program)
