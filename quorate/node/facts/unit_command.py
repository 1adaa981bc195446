"""Find the command line that a unit would start, by the rules of systemd and of a shell.

systemd.service(5), "Command lines": `${NAME}` is replaced within a word; `$NAME` alone is a word of its own that is
split. `systemctl show` joins the words by spaces and drops their quotes, so the arguments of a shell are read as its
text.
"""

import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import PurePosixPath

SHELLS = frozenset({"sh", "bash", "dash", "ash", "ksh", "zsh"})
# Programs that start the program named after their own options.
WRAPPERS = frozenset(
    {"exec", "env", "nohup", "nice", "ionice", "chrt", "taskset", "numactl", "timeout", "stdbuf", "setpriv", "chpst"}
    | {"sudo", "runuser", "su-exec", "gosu", "setuidgid", "systemd-cat", "systemd-inhibit", "tini", "dumb-init"}
    | {"then", "else", "do", "!", "time", "command"}
)
UNREAD_SCRIPT = "$UNREAD"  # the output of a command, which is not run to find out
_OUTPUT = re.compile(r"\$\([^()]*\)|`[^`]*`")
_BRACES = re.compile(r"\$\{(\w+)\}")
_SHELL = re.compile(r"\$\{(\w+)(?::?-([^}]*))?\}|\$(\w+)")
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)=(.*)", re.DOTALL)
_OPERATORS = frozenset(";&|()")


@dataclass(frozen=True, slots=True)
class UnitScript:
    """A script that a unit starts; `sourced` holds the variables of files that it reads."""

    path: str
    text: str
    sourced: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class StartedProgram:
    """A program as it would be started: its words and its environment."""

    argv: tuple[str, ...]
    environment: Mapping[str, str] = field(default_factory=dict)
    script: str = ""  # the script in which the program was not found


def resolve_unit_command(
    words: tuple[str, ...],
    programs: tuple[str, ...],
    environment: Mapping[str, str] | None = None,
    script: UnitScript | None = None,
) -> StartedProgram:
    """Find the program that a unit starts: behind wrappers, in the text of a shell, or in a script.

    `environment` is None if it was not read; then each `$NAME` stays as it is.
    """
    given = environment or {}
    own = words if environment is None else tuple(_expand_variables(words, given))
    if not own or is_program(own[0], programs):
        return StartedProgram(own, given)
    text = " ".join(own)
    if PurePosixPath(own[0]).name in SHELLS and "-c" in own[1:3]:
        text = " ".join(own[own.index("-c") + 1 :])
    elif script:
        text = re.sub(r'"?\$[@*]"?', lambda _: " ".join(own[1:]), script.text)
    reader = _ShellText(programs, dict(given), {**given, **(script.sourced if script else {})})
    return next(reader.commands(text), None) or StartedProgram(own, given, script.path if script else "")


def is_program(word: str, programs: tuple[str, ...]) -> bool:
    """Whether a word names one of these programs; systemd's prefixes may stand before the path."""
    return PurePosixPath(word.lstrip("@-:+!")).name in programs


def _expand_variables(words: tuple[str, ...], variables: Mapping[str, str]) -> Iterator[str]:
    for word in words:
        if re.fullmatch(r"\$\w+", word):
            yield from split_words(variables.get(word[1:], ""))
        else:
            yield _BRACES.sub(lambda found: variables.get(found[1], ""), word.replace("$$", "$"))


@dataclass(slots=True)
class _ShellText:
    """Search a shell's text for commands that start one of the programs; nothing is run."""

    programs: tuple[str, ...]
    environment: dict[str, str]
    variables: dict[str, str]

    def commands(self, text: str) -> Iterator[StartedProgram]:
        for line in re.sub(r"\\\r?\n", " ", text).splitlines():
            for words in _split_commands(self._fill_in_variables(_OUTPUT.sub(lambda _: UNREAD_SCRIPT, line))):
                assigned = _parse_assignments(words)
                rest = [word for word in words if word.startswith("-") or not _ASSIGNMENT.fullmatch(word)]
                if not rest or rest[0] in {"export", "declare", "readonly", "local"}:
                    self.variables |= assigned
                    exported = rest[1:] if rest and rest[0] == "export" else []
                    self.environment |= {name: self.variables[name] for name in exported if name in self.variables}
                    self.environment |= assigned if rest[:1] == ["export"] else {}
                elif (at := _find_program(rest, self.programs)) is not None:
                    yield StartedProgram(tuple(rest[at:]), {**self.environment, **assigned})

    def _fill_in_variables(self, line: str) -> str:
        """Replace known variables. Unknown ones stay as they are and are reported as unknown later."""

        def value(found: re.Match[str]) -> str:
            known = self.variables.get(found[1] or found[3])
            return (known or found[2] or "") if known is not None or found[2] is not None else found[0]

        return _SHELL.sub(value, re.sub(r"(^|\s)#.*", "", line))


def _parse_assignments(words: list[str]) -> dict[str, str]:
    found = (_ASSIGNMENT.fullmatch(word) for word in words)
    return {each[1]: each[2] for each in found if each}


def _split_commands(line: str) -> Iterator[list[str]]:
    """Split a line into its simple commands, without redirections."""
    reader = shlex.shlex(line, posix=True, punctuation_chars=";&|()<>")
    reader.whitespace_split, reader.commenters = True, ""
    words: list[str] = []
    redirected = False
    try:
        for word in reader:
            if set(word) <= _OPERATORS and word:
                yield words
                words = []
            elif word and set(word) <= set("<>&"):
                words = words[:-1] if words and words[-1] in {"1", "2"} else words
                redirected = True
                continue
            elif not redirected:
                words.append(word)
            redirected = False
    except ValueError:  # a quote that is not closed
        words = [word.strip("\"'") for word in line.split()]
    yield words


def _find_program(words: list[str], programs: tuple[str, ...]) -> int | None:
    """Find the program's position in a command: first, or behind wrappers and followed by its flags.

    In `runuser -u etcd -- etcd --name=a` the first `etcd` is an account; in `mkdir /var/lib/etcd` it is a directory.
    """
    if is_program(words[0], programs):
        return 0
    if PurePosixPath(words[0]).name not in WRAPPERS:
        return None
    followed = zip(words, [*words[1:], "-"], strict=True)
    return next(
        (at for at, (word, after) in enumerate(followed) if is_program(word, programs) and is_flag(after)), None
    )


def is_flag(word: str) -> bool:
    return word.startswith(("-", "$")) and word != "--"


def split_words(text: str) -> tuple[str, ...]:
    """Split words like systemd: at white space, with quotes removed."""
    try:
        return tuple(shlex.split(text))
    except ValueError:
        return tuple(text.split())


def parse_environment(shown: str) -> dict[str, str]:
    """Parse the output of `systemctl show -p Environment --value`: `A=x "B=y z"`."""
    return _parse_assignments(list(split_words(shown)))


def parse_environment_file(text: str) -> dict[str, str]:
    """Parse an EnvironmentFile like systemd; a line that is no assignment is ignored."""
    out: dict[str, str] = {}
    joined = re.sub(r"\\\r?\n", "", text)
    for line in re.split(r"[\r\n]+", joined):
        found = re.match(r"\s*([A-Za-z_]\w*)\s*=\s*(.*)", line)
        if found:
            out[found[1]] = _unquote_value(found[2])
    return out


def _unquote_value(text: str) -> str:
    """Join quoted and unquoted parts; white space at the end is dropped."""
    parts = re.findall(r'"((?:[^"\\]|\\.)*)"|\'([^\']*)\'|((?:[^"\'\\]|\\.)+)', text.strip())
    return "".join(
        re.sub(r'\\(["\\`$])', r"\1", double) if double else single or re.sub(r"\\(.)", r"\1", bare)
        for double, single, bare in parts
    )
