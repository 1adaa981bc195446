"""The error tree. Each kind has a stable exit code and suggests a next command.

* QuorateError                1   a defect in Quorate
  + BadInput                  2   an invalid file, flag or name; nothing was started
  + Refusal                   4   a safety gate refused; nothing was changed
    - NoSpace                 4   a node's disk has no room for the data; nothing was written
    - NearQuota               4   a snapshot was ended, because its member would have reached its quota
    - SudoLogged              4   sudo would record keys or data, and nobody has consented to that
    - OtherVersion            4   an open operation can only be finished by the version that began it
    - OtherInventory          4   the request was made from another inventory than the daemon's
  + NotApproved               5   denied, expired, or the plan has changed since
  + Unreachable               6   a host, a store or a server did not answer or refused the connection
    - Forbidden               6   an API server answers but denies the permission, perhaps only while it starts
    - LoginRefused            6   etcd's authentication does not accept the user, or the user is not root
    - CredentialUnreadable    6   a key, certificate or password cannot be read here; the member may well run
    - TlsRefused              6   a member and this machine do not accept each other's certificate; it may well run
    - HostKeyChanged          6   the host key is not the pinned one
    - HostKeyUnknown          6   no host key is pinned for the host
    - Archived                6   the store has archived the object; it has to be restored from there first
    - NotForwarded            6   the host's sshd does not forward ports to the target
    - NoDaemon                6   no daemon runs that could carry out the operation
  + Corrupt                   7   bytes are not what they should be
  + StillRunning              8   the wait timed out; the operation goes on
  + Undone                    9   the operation failed and everything is as it was before
  + Held                     10   the operation stopped half way and waits for a person
  + Busy                     11   another operation holds the cluster
  + Detached                130   the person who watched left; the operation goes on
  + Failed                   10   a step failed; the operation decides what that means
    - DidNotConverge         10
    - CommandFailed          10
    - Superseded             10   a later attempt has taken over; this one does nothing

A code never changes its meaning (docs/reference/exit-codes.md); an unknown code is a failure.
"""

from dataclasses import dataclass, field
from typing import ClassVar

from quorate.common.advice import NO_ADVICE, Advice


class QuorateError(Exception):
    """An error message with the names involved; `advice` is the command to run now.

    `subject` begins the message, and names the request or the node that has failed. `problem` is the rest.
    """

    exit_code: ClassVar[int] = 1
    kind: ClassVar[str] = "internal"
    retryable: ClassVar[bool] = False

    def __init__(self, message: str, *, subject: str = "", next: Advice = NO_ADVICE) -> None:  # noqa: A002 - its name in the JSON
        super().__init__(f"{subject}: {message}" if subject else message)
        self.subject, self.problem, self.advice = subject, message, next

    @property
    def next(self) -> str:
        """The advice as one line, for a payload or a stored file."""
        return str(self.advice)


NOTHING_DONE = "nothing was done"


class BadInput(QuorateError):
    """`outcome` ends the message, and is no part of `problem`: a question that is asked again has no outcome yet."""

    exit_code, kind = 2, "bad-input"

    def __init__(
        self,
        message: str,
        *,
        subject: str = "",
        outcome: str = "",
        next: Advice = NO_ADVICE,  # noqa: A002
    ) -> None:
        super().__init__(f"{message}; {outcome}" if outcome else message, subject=subject, next=next)
        self.problem = message


class Refusal(QuorateError):
    exit_code, kind = 4, "refused"


class NoSpace(Refusal):
    kind = "no-space"


class NearQuota(Refusal):
    kind = "near-quota"


class SudoLogged(Refusal):
    kind = "sudo-logged"


class OtherVersion(Refusal):
    kind = "other-version"


class OtherInventory(Refusal):
    kind = "other-inventory"


class NotApproved(QuorateError):
    exit_code, kind = 5, "not-approved"


class Unreachable(QuorateError):
    """`late` marks a time-out of a target that may only be slow, and would answer after a longer wait.

    `http_status` is that of an API server's answer; 0 if there is none. `passes_etcd_check` marks an API server that
    is not ready only because of other checks.
    """

    exit_code, kind, retryable = 6, "unreachable", True

    def __init__(
        self,
        message: str,
        *,
        subject: str = "",
        next: Advice = NO_ADVICE,  # noqa: A002
        late: bool = False,
        http_status: int = 0,
        passes_etcd_check: bool = False,
    ) -> None:
        super().__init__(message, subject=subject, next=next)
        self.late, self.http_status, self.passes_etcd_check = late, http_status, passes_etcd_check


class Denied(Unreachable):
    """The target answered and will give the same answer again: wrong key, wrong password, no such bucket."""

    kind, retryable = "denied", False


class Forbidden(Unreachable):
    """An API server knows the user and refuses.

    One that has just started does so until it has loaded the permissions.
    """

    kind = "forbidden"


class LoginRefused(Denied):
    kind = "login-refused"


class CredentialUnreadable(Denied):
    """A key, certificate or password cannot be read on this machine, so no request was sent."""

    kind = "credential-unreadable"


class TlsRefused(Unreachable):
    """One side rejects the other's certificate. It is retried, because a wrong clock may be corrected."""

    kind = "tls-refused"

    def __init__(
        self,
        message: str,
        *,
        subject: str = "",
        has_expired: bool = False,
        next: Advice = NO_ADVICE,  # noqa: A002
    ) -> None:
        super().__init__(message, subject=subject, next=next)
        self.has_expired = has_expired  # the member refuses Quorate's own certificate, which has expired


class HostKeyChanged(Denied):
    kind = "host-key-changed"


class HostKeyUnknown(Denied):
    kind = "host-key-unknown"


class Archived(Denied):
    kind = "archived"


class NotForwarded(Denied):
    kind = "not-forwarded"


class NoDaemon(Unreachable):
    kind, retryable = "no-daemon", False


class Corrupt(QuorateError):
    exit_code, kind = 7, "corrupt"


class StillRunning(QuorateError):
    exit_code, kind = 8, "still-running"


class Undone(QuorateError):
    exit_code, kind = 9, "undone"


class Held(QuorateError):
    exit_code, kind = 10, "held"


class Busy(QuorateError):
    exit_code, kind = 11, "busy"


class Detached(QuorateError):
    exit_code, kind = 130, "detached"


class Failed(QuorateError):
    """`compacted` marks a request to etcd for a revision that it has compacted."""

    exit_code, kind, retryable = 10, "failed", True

    def __init__(
        self,
        message: str,
        *,
        subject: str = "",
        next: Advice = NO_ADVICE,  # noqa: A002
        compacted: bool = False,
    ) -> None:
        super().__init__(message, subject=subject, next=next)
        self.compacted = compacted


class DidNotConverge(Failed):
    """The step's time budget is spent. Retrying the whole step would only spend it twice."""

    kind, retryable = "did-not-converge", False


class CommandFailed(Failed):
    """`exit_status` is that of the command, and `output` is the end of what it printed, if they are known."""

    kind = "command-failed"

    def __init__(
        self,
        message: str,
        *,
        subject: str = "",
        exit_status: int | None = None,
        output: str = "",
        next: Advice = NO_ADVICE,  # noqa: A002
    ) -> None:
        super().__init__(message, subject=subject, next=next)
        self.exit_status, self.output = exit_status, output


class Superseded(Failed):
    kind, retryable = "superseded", False


class AlreadyThere(QuorateError):
    """A create-only put found an existing object under the key; nothing was overwritten."""

    exit_code, kind = 10, "already-there"


class Missing(QuorateError):
    """No object is stored under that key."""

    exit_code, kind = 2, "missing"


def list_error_kinds(root: type[QuorateError] = QuorateError) -> tuple[type[QuorateError], ...]:
    """List every error class, the root first."""
    return (root, *(kind for child in root.__subclasses__() for kind in list_error_kinds(child)))


@dataclass(frozen=True, slots=True)
class NoAnswer:
    """The answer of a node, a member or a store that gave none: why not, and the kind of the error."""

    reason: str
    kind: str = Unreachable.kind
    late: bool = field(default=False, compare=False)  # a time-out: the target may only be slow
    output: str = field(default="", compare=False)  # the end of what a failed command printed
    has_expired_certificate: bool = field(default=False, compare=False)  # Quorate's own, which the target refuses
    problem: str = field(default="", compare=False)  # the reason without its subject; "" if it has none

    def __str__(self) -> str:
        return self.reason

    def describe_problem(self) -> str:
        """Give the reason without the request or the node that begins it, for a text that names the target itself."""
        return self.problem or self.reason

    @property
    def has_untrusted_host_key(self) -> bool:
        return self.kind in {HostKeyChanged.kind, HostKeyUnknown.kind}

    @property
    def is_refused(self) -> bool:
        """Whether the machine has answered that nothing listens on the port. gRPC says so only in words."""
        return "connection refused" in self.reason.lower()
