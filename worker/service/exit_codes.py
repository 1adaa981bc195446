"""Exit codes of results, and the meaning of every code. An error carries its own code (quorate/common/errors.py)."""

from quorate.common.errors import (
    BadInput,
    Busy,
    Corrupt,
    Detached,
    Held,
    NotApproved,
    QuorateError,
    Refusal,
    StillRunning,
    Undone,
    Unreachable,
)

FINDINGS = 3  # the work is done, and something needs attention
REFUSED_EXIT = Refusal.exit_code
UNREACHABLE = Unreachable.exit_code

# The table in docs/reference/exit-codes.md is generated from this.
MEANING_AND_ADVICE_BY_CODE = {
    0: ("The command succeeded and has nothing to report.", "Nothing is left to do."),
    QuorateError.exit_code: (
        "Quorate has a defect.",
        "Run the command again with `QUORATE_DEBUG=1`, and report the stack trace.",
    ),
    BadInput.exit_code: (
        "A file, a flag or a name is invalid. Nothing was started.",
        "Correct what the message names.",
    ),
    FINDINGS: ("The command has finished, and it has findings.", "Read the findings."),
    Refusal.exit_code: (
        "A gate refused the plan, or the action is not possible now. Nothing was changed.",
        "Run the command on the `next:` line. `quorate page GATE` explains a gate.",
    ),
    NotApproved.exit_code: (
        (
            "The plan was not approved: the approval was denied or has expired, somebody cancelled, or the plan has "
            "changed. Nothing was changed."
        ),
        "Run the command again to get a new plan.",
    ),
    Unreachable.exit_code: (
        "A node, a store or a server did not answer or refused access, or no daemon runs.",
        "Run `quorate doctor`.",
    ),
    Corrupt.exit_code: (
        "A snapshot, a manifest, an audit trail, a kit or a report is damaged.",
        "For a backup, choose an earlier one from `quorate snapshots ls`.",
    ),
    StillRunning.exit_code: (
        "The time of `--wait-timeout` is over. The operation continues.",
        "Run `quorate watch OPERATION`.",
    ),
    Undone.exit_code: (
        "The operation failed or was rolled back, and everything is as it was before.",
        "Run `quorate operations show OPERATION`.",
    ),
    Held.exit_code: (
        (
            "A backup or a drill failed, or this operation is held. A held operation waits for `retry`, `skip`, "
            "`rollback` or `abort`."
        ),
        "Run `quorate watch OPERATION`, which shows the reason and your choices.",
    ),
    Busy.exit_code: (
        "Another operation runs on the cluster, or another daemon uses the state directory.",
        "Follow the other operation with `quorate watch`, and try again when it has ended.",
    ),
    Detached.exit_code: (
        "You pressed Ctrl-C. An operation that has begun continues.",
        "Run `quorate watch OPERATION`.",
    ),
}
