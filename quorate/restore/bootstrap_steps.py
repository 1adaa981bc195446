"""The steps and notes that a restore of K3s or RKE2 has, because their servers check the data at the start."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from quorate.cluster.answers import NOT_ASKED, NotAsked
from quorate.distributions.start_checks import AUTHORITY_FILES, StartFindings
from quorate.engine.approved_plan import Step
from quorate.engine.step_detail import StepDetail
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.restore.distribution_gates import SERVER_GATES

BOOTSTRAP_STEP = Step(
    "bootstrap",
    "Check the servers' tokens and keys against the data",
    "servers.check_start",
    "cluster",
    patience_s=1800,
    expected_s=2,
)
SET_ASIDE_STEP = Step(
    "set-aside",
    "Rename the key files that differ from the data",
    "servers.set_aside",
    undo="servers.put_back",
    patience_s=30,
)
TOKEN_STEP = Step(
    "token", "Give the servers the token of the backup", "servers.lay_token", undo="servers.put_token_back"
)
OLD_TOKEN_NOTICE = (
    "with this restore, the token of the backup's time is valid again, and a newer one is not. If it had leaked, "  # noqa: S105
    "rotate it again. Give the agents the valid token before they restart"
)


def add_bootstrap_steps(steps: tuple[Step, ...], overrides: Collection[str]) -> tuple[Step, ...]:
    """Check right before `stage`, when every source is a snapshot in the store. Rename right after `swap`."""
    accepted = tuple(rule.id for rule in SERVER_GATES if rule.is_overridable and rule.id in overrides)
    before = {"stage": (replace(BOOTSTRAP_STEP, detail=StepDetail(accepted=accepted)),)}
    after = {"swap": (SET_ASIDE_STEP,)}
    return tuple(each for step in steps for each in (*before.get(step.key, ()), step, *after.get(step.key, ())))


def describe_key_changes(findings: StartFindings | NotAsked) -> Iterator[str]:
    """Describe which keys go back to those of the data, and whom that affects."""
    if findings is NOT_ASKED:
        return
    yield from findings.unknown
    if findings.has_changed_token:
        yield (
            "the configured token is not the one that was used last: if the present data needs that one, an undo or "
            "a rollback cannot start the servers until you put it back"
        )
    members = sorted(member for member, files in findings.differing.items() if files.names)
    names = sorted({name for files in findings.differing.values() for name in files.names})
    if names:
        yield (
            f"these files on {', '.join(members)} differ from the data: {', '.join(names)}; Quorate renames and "
            f"keeps them, and {findings.program} writes those of the data"
        )
    if AUTHORITY_FILES.intersection(names):
        yield (
            "an authority goes back: agents, kubeconfigs and Quorate's own certificates need new files, and the "
            "restore holds until Quorate can connect (`quorate page authority-differs`)"
        )
    if BOOTSTRAP_FILES["ServiceKey"] in names:
        yield "the key of the service accounts goes back: restart the pods that got their token with the newer key"
