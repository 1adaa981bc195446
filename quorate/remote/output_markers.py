"""Find the output of a remote command among lines that a login shell, a banner or `sudo` prints around it."""

import secrets
import shlex
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain

from quorate.errors import CommandFailed

SHELL_DID_NOT_RUN = "the login shell did not run the command"

# Directories for ctr, nft and etcdctl that sudo's `secure_path` or a plain login may leave out.
_PATH = "PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin:/snap/bin"
_BEGUN = r"""printf '<%s>\n' "$0" """
_ENCLOSED = rf"""{_BEGUN}; "$@"; c=$?; printf '</%s>' "$0";"""


@dataclass(frozen=True, slots=True)
class OutputMarkers:
    """Two markers with a random part. The output is exactly the bytes between them."""

    token: str = field(default_factory=lambda: f"quorate-{secrets.token_hex(8)}")

    @property
    def begin(self) -> str:
        return f"<{self.token}>\n"

    @property
    def end(self) -> str:
        return f"</{self.token}>"

    def enclose(self, line: str, *, with_errors: bool = True, awaits_receipt: bool = False) -> str:
        """Build a command line that prints the markers around the output of `line`.

        `line` must be a single simple command; its exit code is kept. `with_errors` puts standard error between the
        markers too, because `sudo` prints lines of its own there. Otherwise standard error gets a begin marker of its
        own. With `awaits_receipt`, the command ends only when it has read a line: a sudo that records output can
        drop the part that it has not passed on when the command ends.
        """
        script = f"{_PATH}; exec 2>&1; {_ENCLOSED}" if with_errors else f"{_PATH}; {_BEGUN} >&2; {_ENCLOSED}"
        script += ' read -r _; exit "$c" ' if awaits_receipt else ' exit "$c" '
        return f"{shlex.join(('sh', '-c', script, self.token))} {line}"

    def find(self, output: str) -> str | None:
        """Return the output; None if the command never began.

        The begin marker may be missing from very long output.
        """
        _, begin, rest = output.rpartition(self.begin)
        answer, end, _ = rest.partition(self.end)
        return answer if begin or end else None

    def filter(self, chunks: Iterable[bytes], at_end: Callable[[], None] = lambda: None) -> Iterator[bytes]:
        """Filter the output from a stream of any length and read the stream to its end.

        Raise CommandFailed if a marker is missing. `at_end` is called when the end marker has arrived.
        """
        begin, end = self.begin.encode(), self.end.encode()
        held = b""
        rest = iter(chunks)
        for chunk in rest:
            held += chunk
            if (at := held.find(begin)) >= 0:
                held = held[at + len(begin) :]
                break
            held = held[-len(begin) :]
        else:
            raise CommandFailed(SHELL_DID_NOT_RUN)
        for chunk in chain([b""], rest):
            held += chunk
            if (at := held.find(end)) >= 0:
                at_end()
                yield held[:at]
                deque(rest, maxlen=0)
                return
            if len(held) > len(end):
                yield held[: -len(end)]
                held = held[-len(end) :]
        raise CommandFailed("the output of the command is cut short")
