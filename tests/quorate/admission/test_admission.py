"""The daemon works with its own inventory, whatever the request was made from."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from quorate.admission.requests import AnyRequest, admit_adoption, admit_request, admit_restore
from quorate.backup.request import build_backup_request
from quorate.backup_runbooks.prune import build_prune_request
from quorate.backup_runbooks.verify import build_verify_request
from quorate.common.errors import Refusal
from quorate.drill.authorization import build_drill_request
from quorate.drill.prove import build_prove_request
from quorate.engine.operation import AdoptedOperation, OperationRequest, apply_authority, consent_to_sudo_log
from quorate.engine.options import NO_OPTIONS, CertificateOptions, MembershipOptions, RestoreOptions
from quorate.inventory.models import Inventory
from quorate.restore.former_members import RemovedMember
from quorate.rolling.membership_gates import MembershipContext
from quorate.rolling.scale import plan_scale
from tests.support.daemon.edited_inventory import KIM, OTHER_RECIPIENT, build_inventory
from tests.support.daemon.request_changes import change_request
from tests.support.demo_plans import plan
from tests.support.rolling.rolling_states import entry, observe, url
from worker.scenarios import find_scenario
from worker.service.operations.requests import parse_authority

OWN = build_inventory()
OTHER_REFERENCES: dict[str, Any] = {
    "ssh": {"identity": "file:/ann/id", "known_hosts": "/ann/known_hosts", "forward": True},
    "etcd": {
        "tls": {"ca": "file:/ann/ca", "cert": "file:/ann/cert", "key": "file:/ann/key"},
        "auth": {"user": "root", "password": "file:/ann/password"},
    },
    "backup": {"identities": ["file:/ann/age"]},
}


def request_restore(inventory: Inventory) -> OperationRequest:
    settings = inventory.cluster("demo")
    backup = build_backup_request(inventory, "demo", "", "ann")
    store = inventory.stores[settings.backup.store]
    return OperationRequest(
        "restore-1", "demo", settings, store, "ann", RestoreOptions(), incident="INC-1", backup=backup
    )


BUILDERS: dict[str, Callable[[Inventory], AnyRequest]] = {
    "restore": request_restore,
    "backup": lambda each: build_backup_request(each, "demo", "backup-1", "ann", accepted="it shrank", member="b"),
    "verify": lambda each: replace(build_verify_request(each, "demo", "verify-1", "ann"), verify_within_s=0.0),
    "prove": lambda each: build_prove_request(each, "demo", "prove-1", "ann", "demo/1"),
    "prune": lambda each: replace(build_prune_request(each, "demo", "prune-1", "ann"), shown=("demo/1",)),
    "drill": lambda each: build_drill_request(
        each, "demo", find_scenario("quorum-loss"), "drill-1", "ann", "", "ann"
    ),
}


@pytest.mark.parametrize("kind", BUILDERS)
def test_request_keeps_the_choices_of_the_person_and_gets_the_references_of_the_daemon(kind: str) -> None:
    asked = BUILDERS[kind](build_inventory(**OTHER_REFERENCES, trust=[KIM["ssh_key"]]))
    assert admit_request(asked, OWN) == BUILDERS[kind](OWN) != asked


@pytest.mark.parametrize(
    ("kinds", "edit", "field"),
    [
        ("restore drill", {"approval": {"people": 1}}, "approval"),
        ("restore drill", {"approval": {"approvers": [{**KIM, "name": "ann"}]}}, "approval"),
        ("restore drill backup", {"members": [entry("a"), entry("b"), entry("c", host="10.9.9.9")]}, "members"),
        ("restore drill backup", {"backup": {"recipients": [OTHER_RECIPIENT]}}, "backup.recipients"),
        ("backup", {"backup": {"copies": ["second", "foreign"]}}, "backup.copies"),
        (" ".join(BUILDERS), {"backup": {"store": "foreign"}}, "backup.store"),
        ("prune", {"backup": {"retention": {"daily": 1}}}, "backup.retention"),
    ],
)
def test_request_from_a_different_inventory_is_refused_with_the_field(
    kinds: str, edit: dict[str, Any], field: str
) -> None:
    for kind in kinds.split():
        with pytest.raises(Refusal, match=f"differs from the daemon's inventory in {field} of demo"):
            admit_request(BUILDERS[kind](build_inventory(**edit)), OWN)


def test_other_copies_refuse_an_operation_that_takes_a_backup_first_but_no_restore() -> None:
    asked = request_restore(build_inventory(backup={"copies": ["second", "foreign"]}))
    assert admit_request(asked, OWN) == request_restore(OWN)
    with pytest.raises(Refusal, match=r"in backup\.copies of demo"):
        admit_request(replace(asked, options=NO_OPTIONS), OWN)


def test_backup_of_a_member_that_the_daemon_lacks_is_refused() -> None:
    with pytest.raises(Refusal, match="in members of demo"):
        admit_request(BUILDERS["backup"](OWN), build_inventory(members=[entry("a")]))


@pytest.mark.parametrize("kind", ["restore", "verify", "prove", "prune"])
def test_request_may_name_a_store_with_copies(kind: str) -> None:
    asked = replace(BUILDERS[kind](OWN), store=OWN.stores["second"])
    assert admit_request(asked, OWN) == asked


@pytest.mark.parametrize("name", ["", "..", "../restore-1", "/tmp/x", "restore-1\n", "a b", "x" * 101])
def test_operation_id_that_is_no_plain_name_is_refused(name: str) -> None:
    with pytest.raises(Refusal, match="is not the id of an operation"):
        admit_request(replace(request_restore(OWN), operation=name), OWN)
    with pytest.raises(Refusal, match="is not the id of an operation"):
        admit_request(change_request(request_restore(OWN), from_kept=name or "."), OWN)


def test_restore_from_a_copy_without_a_removed_member_is_admitted() -> None:
    asked = request_restore(build_inventory(members=[entry("a"), entry("b")]))
    removed = RemovedMember("c", (url("c", 2380),), "scale-1", 0.0)
    assert admit_restore(asked, OWN, (removed,)).settings.members == asked.settings.members
    assert admit_restore(request_restore(OWN), OWN, (removed,)) == request_restore(OWN)
    with pytest.raises(Refusal, match="in members of demo"):
        admit_restore(asked, OWN, ())


def test_authority_that_a_person_names_is_kept_and_that_of_a_copy_is_not() -> None:
    options = CertificateOptions(parse_authority("file:/safe/ca.crt", "file:/safe/ca.key"))
    typed = apply_authority(replace(request_restore(OWN), options=options))
    assert admit_request(typed, OWN) == typed != request_restore(OWN)
    copy = build_inventory(etcd={"authority": {"cert": "file:/safe/ca.crt", "key": "file:/safe/ca.key"}})
    assert admit_request(request_restore(copy), OWN).settings.etcd.authority is None


def test_consent_to_the_log_of_sudo_holds_only_for_the_request_that_states_it() -> None:
    confirmed = consent_to_sudo_log(request_restore(OWN))
    assert admit_request(confirmed, OWN) == confirmed
    assert admit_request(replace(confirmed, allows_sudo_log=False), OWN) == request_restore(OWN)


def test_unknown_cluster_is_refused() -> None:
    with pytest.raises(Refusal, match="has no cluster '../demo'"):
        admit_request(replace(request_restore(OWN), cluster="../demo"), OWN)


def test_request_cannot_confirm_whatever_plan_is_made() -> None:
    assert not admit_request(replace(request_restore(OWN), confirmed=True), OWN).confirmed


@pytest.mark.parametrize(
    ("edit", "message"),
    [({"drills": None}, "not marked `drills: allowed`"), ({"environment": "production"}, "production")],
)
def test_drill_needs_the_permission_of_the_daemons_inventory(edit: dict[str, Any], message: str) -> None:
    with pytest.raises(Refusal, match=message):
        admit_request(BUILDERS["drill"](OWN), build_inventory(**edit))


def test_plan_that_was_confirmed_with_other_references_is_the_plan_of_the_daemon() -> None:
    def confirm(inventory: Inventory) -> OperationRequest:
        asked = replace(request_restore(inventory), options=MembershipOptions(("c",)))
        shown = plan_scale(MembershipContext(asked, observe(), {})).chosen
        return replace(asked, shown=shown, approved=shown.digest())

    asked = confirm(build_inventory(**OTHER_REFERENCES))
    assert admit_request(asked, OWN).approved == confirm(OWN).approved != asked.approved
    assert admit_request(replace(asked, approved="0" * 64), OWN).approved == "0" * 64


def test_adoption_continues_the_plan_on_the_nodes_whatever_the_request_says() -> None:
    found = AdoptedOperation(plan(), "stage", "nodes.stage", undoing=False, turn=1000)
    asked = replace(request_restore(build_inventory(approval={"people": 1})), adopted=replace(found, step="start"))
    admitted = admit_adoption(asked, found, OWN)
    assert (admitted.adopted, admitted.store, admitted.settings) == (found, plan().chosen.store, OWN.cluster("demo"))
    with pytest.raises(Refusal, match="claimed by restore-1, not by restore-2"):
        admit_adoption(replace(asked, operation="restore-2"), found, OWN)
