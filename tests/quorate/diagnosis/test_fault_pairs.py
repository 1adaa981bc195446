"""With any two faults at once, `next:` leads to a healthy cluster of the former size, or names the page and says so.

The model has the real diagnosis and the real plans. `tests/e2e/diagnosis/test_two_faults.py` compares it with
real etcd.
"""

import random

import pytest

from tests.support.fault_pairs.commands import DeadEndError
from tests.support.fault_pairs.faults import FAULTS, NEED_SEVERAL_MEMBERS, strike_world
from tests.support.fault_pairs.person import Person
from tests.support.fault_pairs.world import build_world

# The pairs that Quorate's commands do not mend, with the page that says what to do by hand.
LAST_PAGES = {
    frozenset({"keys-fill-quota", "off"}): "member-down",
    frozenset({"learner", "stray-member"}): "learner",
    frozenset({"off", "majority-off"}): "restore-lost-site",
}
# Beside these, a second fault can leave a restore from a sound member as the only way. It loses no write.
MAY_NEED_RESTORE = frozenset({"corrupt-member", "unnamed-alarm", "stray-member"})


def find_flaw(size: int, victims: dict[str, list[str]]) -> str:
    world = strike_world(build_world(size), victims)
    person, best_revision, is_intact = Person(world), world.find_best_revision(), world.has_intact_majority()
    # If two members differ and the alarm names neither, nothing tells which is right. The advice has that condition.
    has_true_data = is_intact if "unnamed-alarm" in victims else bool(world.list_intact_data())
    try:
        person.follow_advice()
    except DeadEndError as error:
        flaw = str(error)
    else:
        if person.last_page:
            flaw = "" if LAST_PAGES.get(frozenset(victims)) == person.last_page else "it ends at a page"
        elif len(members := world.list_peers()) != size or len(world.rows) != size or world.alarms:
            flaw = "the cluster is not whole"
        elif world.machines[members[0]].data.revision < best_revision or len(set(world.get_hashes().values())) > 1:
            flaw = "another way loses less"
        elif has_true_data and world.machines[members[0]].data.content != 1:
            flaw = "it spreads damaged data"
        else:
            is_needless = is_intact and "restore" in person.actions and MAY_NEED_RESTORE.isdisjoint(victims)
            flaw = "it restores a cluster that could go on" if is_needless else ""
    return flaw and "\n  ".join((f"{size} members, {victims}: {flaw}", *person.lines))


@pytest.mark.parametrize("seed", [1, *(pytest.param(each, marks=pytest.mark.long) for each in (2, 3, 4))])
@pytest.mark.parametrize("first", FAULTS)
def test_advice_leads_out_of_each_pair_of_faults(first, seed):
    chance, flaws = random.Random(f"{first} {seed}"), []
    for size in (1, 3, 5):
        members = list("abcde"[:size])
        for second in list(FAULTS)[list(FAULTS).index(first) :]:
            victims = {name: chance.sample(members, size) for name in (first, second)}
            if size > 1 or NEED_SEVERAL_MEMBERS.isdisjoint(victims):
                flaws.append(find_flaw(size, victims))
    assert not any(flaws), "\n".join(filter(None, flaws))


def test_two_gone_machines_are_replaced_with_the_conditions_and_all_flags():
    person = Person(strike_world(build_world(3), {"majority-off": list("bca")}))
    person.follow_advice()
    off = "--without b --powered-off 'b=off for good' --without c --powered-off 'c=off for good'"
    edit = "write 2 new machines into the inventory instead"
    assert person.lines == [
        f"quorate doctor demo  # if b and c are off for good, run: quorate restore demo --from-member a {off}",
        f"quorate doctor demo  # if b and c are off for good, {edit}, and run: quorate hosts ls demo",
        "quorate scale demo",
    ]
