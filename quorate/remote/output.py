"""Pass a command through any login shell, find its output among other lines, and contain what cannot be parsed."""

import base64
import secrets
import shlex
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import wraps
from itertools import chain

from quorate.common.errors import CommandFailed

# Find the output of a remote command among lines that a login shell, a banner or `sudo` prints around it.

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


# Contain an answer of a node that cannot be parsed: it fails as a command on that node does, and nothing else.

PARSING_ERRORS = (ValueError, LookupError, TypeError, AttributeError, ArithmeticError, RecursionError, StopIteration)


def contain_bad_output[**P, T](parse: Callable[P, T]) -> Callable[P, T]:
    """Let a parser of a node's output raise CommandFailed for any text that it does not understand."""

    @wraps(parse)
    def parse_or_fail(*arguments: P.args, **options: P.kwargs) -> T:
        try:
            return parse(*arguments, **options)
        except PARSING_ERRORS as error:
            raise CommandFailed(
                f"the answer of the node cannot be parsed ({str(error)[:200]}); `quorate page needs` lists the "
                "programs that a node needs"
            ) from error

    return parse_or_fail


# Encode a command line so that any login shell passes it on unchanged.
# csh and tcsh end a quoted word at a line feed and expand `!` in it; fish drops backslashes. Most commands for a node
# are scripts of many lines.

LineEncoder = Callable[[str], str]

_PROBE_TEXT = "one\ntwo ! \\\\ three"
SHELL_PROBE = f"printf %s '{_PROBE_TEXT}'"


def keep_line(line: str) -> str:
    return line


def encode_line(line: str) -> str:
    """Encode the line as Base64, which `sh` decodes. The line keeps its standard input."""
    text = base64.b64encode(line.encode()).decode()
    return f"""sh -c 'eval "$(printf %s "$0" | base64 -d)"' '{text}'"""


def choose_line_encoder(said: str) -> LineEncoder:
    """Choose the encoder for a login shell from its output for `SHELL_PROBE`."""
    return keep_line if _PROBE_TEXT in said else encode_line
