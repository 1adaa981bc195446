"""The faults of the model. Each gets the members in a drawn order, and strikes the first ones."""

from collections.abc import Callable
from dataclasses import replace

from quorate.etcd.members import ListedMember
from tests.support.fault_pairs.world import CORRUPT_CONTENTS, Data, World
from tests.support.rolling.rolling_states import url

type Fault = Callable[[World, list[str]], None]


def change_machines(count: Callable[[int], int], **changes: object) -> Fault:
    def strike(world: World, names: list[str]) -> None:
        for name in names[: count(len(names))]:
            world.machines[name] = replace(world.machines[name], **changes)

    return strike


def change_data(world: World, name: str, **changes: object) -> None:
    machine = world.machines[name]
    machine.data = machine.data and replace(machine.data, **changes)


def one(_size: int) -> int:
    return 1


def majority(size: int) -> int:
    return size // 2 + 1


def everyone(size: int) -> int:
    return size


def unmount_disk(world: World, names: list[str]) -> None:
    machine = world.machines[names[0]]
    machine.unmounted_data, machine.data, machine.is_mounted = machine.data, None, False


def damage_log(world: World, names: list[str]) -> None:
    """The database lacks the last write of its log."""
    if data := world.machines[names[0]].data:
        change_data(world, names[0], has_log=False, revision=max(1, data.revision - 1))


def change_one_value(world: World, names: list[str]) -> None:
    change_data(world, names[0], content=2)
    world.take_backup()


def change_all_values(world: World, names: list[str]) -> None:
    for number, name in enumerate(names):
        change_data(world, name, content=10 + number)
    world.take_backup()


def add_learner(world: World, _names: list[str]) -> None:
    world.rows.append(ListedMember("1ea", "", (url("x", 2380),), (), learner=True))
    world.take_backup()


def corrupt_member(world: World, names: list[str], member_id: str = "") -> None:
    change_data(world, names[0], content=CORRUPT_CONTENTS[bool(member_id)])
    world.alarms.add((member_id or f"{names[0]}0", "CORRUPT"))


def fill_quota(world: World, names: list[str], *, live_mib: int) -> None:
    world.db_mib, world.live_mib = 64, max(world.live_mib, live_mib)
    world.take_backup()
    world.alarms.add((f"{names[0]}0", "NOSPACE"))


def found_own_cluster(world: World, names: list[str]) -> None:
    world.machines[names[0]].data = Data("f0", "c9", revision=1, content=0)


def start_all_empty(world: World, names: list[str]) -> None:
    for name in names:
        world.machines[name].data = Data(f"{name}0", revision=1, content=0)
    world.alarms.clear()
    world.rows = [each for each in world.rows if each.name]
    world.db_mib = world.live_mib = 1


def lose_store(world: World, _names: list[str]) -> None:
    world.has_store = False


# In the order in which they strike: a cluster has to serve for the first ones.
FAULTS: dict[str, Fault] = {
    "one-differs": change_one_value,
    "all-differ": change_all_values,
    "old-revisions-fill-quota": lambda world, names: fill_quota(world, names, live_mib=8),
    "keys-fill-quota": lambda world, names: fill_quota(world, names, live_mib=64),
    "learner": add_learner,
    "unstarted-voter": lambda world, _: world.rows.append(ListedMember("707e", "", (url("y", 2380),), ())),
    "corrupt-member": corrupt_member,
    "leftover-alarm": lambda world, _: world.alarms.add(("dead", "CORRUPT")),
    "unnamed-alarm": lambda world, names: corrupt_member(world, names, member_id="0"),
    "stray-member": found_own_cluster,
    "all-started-empty": start_all_empty,
    "expired": change_machines(everyone, is_expired=True),
    "stopped": change_machines(one, is_started=False),
    "majority-stopped": change_machines(majority, is_started=False),
    "damaged": lambda world, names: change_data(world, names[0], is_damaged=True),
    "damaged-log": damage_log,
    "wiped": change_machines(one, data=None, is_started=False),
    "majority-wiped": change_machines(majority, data=None, is_started=False),
    "all-wiped": change_machines(everyone, data=None, is_started=False),
    "disk-full": change_machines(one, is_disk_full=True),
    "unmounted": unmount_disk,
    "frozen": change_machines(everyone, is_frozen=True),
    "no-ssh": change_machines(one, has_ssh=False),
    "off": change_machines(one, is_on=False),
    "majority-off": change_machines(majority, is_on=False),
    "no-store": lose_store,
}
NEED_SEVERAL_MEMBERS = frozenset({"one-differs", "all-differ", "stray-member", "off", "majority-off"})


def strike_world(world: World, victims: dict[str, list[str]]) -> World:
    for name, fault in FAULTS.items():
        if name in victims:
            fault(world, victims[name])
    return world
