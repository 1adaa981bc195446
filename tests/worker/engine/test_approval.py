"""Who may say yes to a plan, and what their yes is worth."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.errors import BadInput, NotApproved
from quorate.common.ssh_signatures import Signer, SshSignature, parse_public_key
from quorate.engine.approval import ApprovalCheck, format_approval_message, judge_approval, require_approval_namespace
from quorate.engine.operation import AwaitedApproval, GivenApproval, find_approval_defect
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory
from quorate.restore.runbook import plan_restore
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN
from tests.support.restore.restore_request import restore_request
from worker.cli.views.open_operation import format_approval
from worker.service.json.open_operation import build_approval_answer
from worker.service.text.audit import build_audit_rows

BOB = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIsQmMWxMv0pPNGx7PaSZuBqMZ0eeXWm2yRQhzNlDkmz"
CAM = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIsQmMWxMv0pPNGx7PaSZuBqMZ0eeXWm2yRQhzNlDkm0"
DIGEST, UNTIL = "5" * 64, 1795879800.75
AWAITING = AwaitedApproval(DIGEST, 2, ("ann",), UNTIL, ("ann", "bob", "cam"), ())
KEYED = replace(AWAITING, approvers=("ann", "bob"), signers=(Signer("bob", BOB), Signer("ann", CAM)))
YES = GivenApproval(DIGEST, "bob", until=UNTIL)


def by(key: str) -> SshSignature:
    return SshSignature(key, "quorate-approve", "sha512", "ssh-ed25519", b"")


def test_approval_message_format_never_changes() -> None:
    """An approver reads it, and a signature that was made elsewhere is over just these bytes: never change it."""
    assert format_approval_message("prod", "restore-01ABC", AWAITING) == (
        f"quorate-approve v1\ncluster prod\noperation restore-01ABC\ndigest {DIGEST}\nexpires 2026-11-28T15:30:00Z\n"
    )


@pytest.mark.parametrize(
    ("awaiting", "approval", "signature", "name", "why_not"),
    [
        (AWAITING, YES, None, "bob", ""),
        (replace(AWAITING, approvers=()), replace(YES, actor="zoe"), None, "zoe", ""),
        (AWAITING, replace(YES, actor="zoe"), None, "zoe", "zoe is not among the approvers: ann, bob, cam"),
        (AWAITING, replace(YES, actor="ann"), None, "ann", "ann has already approved"),
        (AWAITING, replace(YES, digest="6" * 64), None, "bob", "has digest 555555555555, not 666666666666"),
        (AWAITING, replace(YES, until=UNTIL + 60), None, "bob", "another expiry"),
        (KEYED, YES, None, "bob", "it is not signed; this cluster needs an approval signed by bob (SHA256:"),
        (KEYED, YES, by(BOB), "bob", ""),
        (KEYED, replace(YES, actor="zoe"), by(BOB), "bob", ""),  # whoever hands it in: the key tells
        (KEYED, YES, by(CAM), "ann", "ann has already approved"),  # the one who asked, under another name
        (KEYED, YES, by(BOB[:-1] + "A"), "bob", "which is not a key of bob (SHA256:"),
        (KEYED, replace(YES, digest="6" * 64), by(BOB), "bob", "has digest 555555555555"),
    ],
)
def test_approval_is_accepted_or_refused_with_reason(
    awaiting: AwaitedApproval, approval: GivenApproval, signature: SshSignature | None, name: str, why_not: str
) -> None:
    verdict = judge_approval(ApprovalCheck("restore-1", "demo", awaiting, approval), signature, UNTIL - 1)
    assert verdict.name == name
    assert why_not in verdict.why_not and bool(why_not) is bool(verdict.why_not)
    assert bool(verdict.key) is (signature is not None)


def test_late_approval_is_refused() -> None:
    verdict = judge_approval(ApprovalCheck("restore-1", "demo", AWAITING, YES), None, UNTIL)
    assert verdict.why_not == "it arrived after the approval expired at 2026-11-28T15:30:00Z"


@pytest.mark.parametrize(
    ("awaiting", "name", "signature", "message"),
    [
        (AWAITING, "bob", None, "approved by bob (not proved)"),
        (replace(AWAITING, approved_by=()), "ann", None, "approved by ann"),  # who asked is not the second person
        (KEYED, "bob", by(BOB), "approved by bob with the key SHA256:"),
    ],
)
def test_approval_without_key_does_not_prove_second_person(
    awaiting: AwaitedApproval, name: str, signature: SshSignature | None, message: str
) -> None:
    verdict = judge_approval(
        ApprovalCheck("restore-1", "demo", awaiting, replace(YES, actor=name), "ann"), signature, UNTIL - 1
    )
    assert str(verdict).startswith(message)
    assert ("not proved" in str(verdict)) is ("not proved" in message)


def test_approval_with_signature_for_other_text_is_refused() -> None:
    with pytest.raises(NotApproved, match="made for 'git'"):
        require_approval_namespace(replace(by(BOB), namespace="git"))


@pytest.mark.parametrize(
    ("approval", "awaiting", "why_not"),
    [
        (YES, AWAITING, ""),
        (YES, None, "no plan awaits an approval"),
        (replace(YES, digest="5" * 12), AWAITING, "a digest has 64 characters, this one has 12"),
        (replace(YES, digest="5" * 65), AWAITING, "a digest has 64 characters, this one has 65"),
        (replace(YES, digest="5" * 63 + "G"), AWAITING, "is not a digest"),
        (GivenApproval(DIGEST, "bob"), AWAITING, "another version"),
        (replace(YES, signature="x" * 10_000), AWAITING, "another version"),
        (replace(YES, digest="6" * 64), AWAITING, ""),  # well formed: to deny it is the check's, which audits
    ],
)
def test_malformed_or_unexpected_approval_is_refused_before_check(
    approval: GivenApproval, awaiting: AwaitedApproval | None, why_not: str
) -> None:
    found = find_approval_defect(approval, awaiting)
    assert why_not in found and bool(why_not) is bool(found)


def read(approvers: str) -> Inventory:
    text = INVENTORY.format(state="/state", store="/store")
    return parse_inventory(text + f"    approval: {{people: 2, approvers: {approvers}}}\n", "q.yaml")


class TestApproversInInventory:
    def test_approvers_may_be_listed_by_name(self) -> None:
        approval = read("[bob, cam]").clusters["demo"].approval
        assert (approval.names, approval.signers) == (("bob", "cam"), ())

    def test_approver_may_have_two_keys_and_comments_are_dropped(self) -> None:
        text = f'[{{name: bob, ssh_key: "{BOB} bob@laptop"}}, {{name: bob, ssh_key: {CAM}}}]'
        approval = read(text).clusters["demo"].approval
        assert (approval.names, approval.signers) == (("bob",), (Signer("bob", BOB), Signer("bob", CAM)))

    @pytest.mark.parametrize(
        ("approvers", "message"),
        [
            (f"[{{name: bob, ssh_key: {BOB}}}, cam]", "for every approver or for none; missing for cam"),
            (f"[{{name: bob, ssh_key: {BOB}}}, {{name: cam, ssh_key: {BOB}}}]", "two approvers have the same key"),
            ("[{name: bob, ssh_key: ssh-dss AAAA}]", "of one of the types ssh-ed25519, ecdsa"),
            ("[{name: bob, ssh_key: /home/bob/.ssh/id.pub}]", "expected a public SSH key"),
            (f"[{{name: bob, ssh_key: {BOB[:-8]}}}]", "this ssh-ed25519 key is incomplete"),
            (f"[{{name: bob, ssh_key: {BOB.replace('ssh-ed25519', 'ssh-rsa')}}}]", "this ssh-rsa key is incomplete"),
            ("[{name: bob, colour: red}]", "unknown field"),
        ],
    )
    def test_unusable_approver_key_is_refused(self, approvers: str, message: str) -> None:
        with pytest.raises(BadInput) as raised:
            read(approvers)
        assert message in str(raised.value)
        assert "q.yaml:15" in str(raised.value)
        assert "AAAA" not in str(raised.value)  # it may be the private one

    def test_short_rsa_approver_key_is_refused(self) -> None:
        short = "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAAAQQDT" + "A" * 80 + "=="
        with pytest.raises(ValueError, match="too short|incomplete"):
            parse_public_key(short)


def test_plan_digest_covers_approver_keys(tmp_path: Path) -> None:
    asked = restore_request(tmp_path)
    listed = read(f"[{{name: bob, ssh_key: {BOB}}}]").clusters["demo"].approval
    keyed = replace(asked, settings=asked.settings.model_copy(update={"approval": listed}))
    other = listed.approvers[0].model_copy(update={"ssh_key": CAM})
    changed = listed.model_copy(update={"approvers": (other,)})
    swapped = replace(asked, settings=asked.settings.model_copy(update={"approval": changed}))
    plans = [plan_restore(each, CLUSTER_DOWN) for each in (asked, keyed, swapped)]
    assert [each.chosen.signers for each in plans] == [(), (Signer("bob", BOB),), (Signer("bob", CAM),)]
    assert len({each.chosen.digest() for each in plans}) == 3


class TestMessagesWhileWaiting:
    def test_awaited_approval_shows_approvers_expiry_and_command(self) -> None:
        text = format_approval(replace(KEYED, reason="the disk is gone"), "restore-1", str)
        assert text == (
            "waits for approval until 2026-11-28T15:30:00Z: 1 of 2 approved (ann); can approve: bob, with an "
            f"SSH key\n  reason: the disk is gone\n  quorate approve restore-1 --digest {DIGEST} --key FILE"
        )

    @pytest.mark.parametrize(
        ("awaiting", "message"),
        [
            (AWAITING, "can approve: bob, cam (name not verified: "),
            (AWAITING, f"\n  quorate approve restore-1 --digest {DIGEST}"),
            (replace(AWAITING, approvers=()), "can approve: any other person (name not verified: "),
            (replace(AWAITING, approved_by=()), "0 of 2 approved (none); can approve: ann, bob, cam"),
            (replace(AWAITING, approvers=("ann",)), "can approve: no other person"),
        ],
    )
    def test_awaited_approval_lists_approvers_without_keys(self, awaiting: AwaitedApproval, message: str) -> None:
        text = format_approval(awaiting, "restore-1", str)
        assert message in text
        assert "--as" not in text  # the name would be another person's

    def test_awaited_approval_json_has_same_facts(self) -> None:
        assert build_approval_answer(KEYED, "restore-1").to_json() == {
            "digest": DIGEST,
            "until": "2026-11-28T15:30:00Z",
            "people": 2,
            "approved_by": ["ann"],
            "approvers": ["bob"],
            "signed": True,
            "reason": None,
            "command": f"quorate approve restore-1 --digest {DIGEST} --key FILE",
        }


def test_audit_table_names_the_signer_and_not_the_account_that_sent_the_approval() -> None:
    sent = {"chain": "a", "seq": 1, "time": "2026-01-01T00:00:00", "event": "intent", "actor": "root"}
    rows = build_audit_rows([sent, sent | {"signed_approval": {"principal": "kim"}}])
    assert [row.actor for row in rows] == ["root (name not verified)", "kim"]
