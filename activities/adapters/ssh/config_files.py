"""Read the configuration files of ssh (paramiko): their host names, and their settings where ssh is not installed.

paramiko matches `Host` and `Match`. `Include` is resolved here, because paramiko ignores it.
"""

import glob
import os
import pwd
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import paramiko

from activities.path_checks import is_regular_file
from activities.user_files import read_user_file
from quorate.errors import BadInput

SshOptions = dict[str, list[str]]  # the values of each keyword, in lower case, as `ssh -G` prints them

SYSTEM_FILE = Path("/etc/ssh/ssh_config")
INCLUDE_DEPTH_MAX = 16  # as in ssh
LINE = re.compile(r"\s*(\w+)(?:\s*=\s*|\s+)(.*?)\s*")
DEFAULT_KEYS = ("id_rsa", "id_ecdsa", "id_ecdsa_sk", "id_ed25519", "id_ed25519_sk")
REPEATABLE = ("identityfile", "certificatefile")
ROUTES = ("proxyjump", "proxycommand")
COMMANDS = ("proxycommand", "knownhostscommand")  # their value is the rest of the line, with its quotes


def look_up_options(file: Path | None, host: str, *, user: str, port: int) -> SshOptions:
    """Return the options for a host, with the defaults of ssh. A given user or port wins over the files."""
    account = pwd.getpwuid(os.getuid())
    own_folder = Path(account.pw_dir, ".ssh")
    usual = ((own_folder / "config", own_folder), (SYSTEM_FILE, SYSTEM_FILE.parent))
    options: SshOptions = {key: [str(value)] for key, value in (("user", user), ("port", port)) if value}
    try:
        for path, folder in [(file, own_folder)] if file else [each for each in usual if is_file(each[0])]:
            read_options(path, folder, host, options)
        if not options.setdefault("port", ["22"])[0].isdigit():
            raise ValueError(f"Port {options['port'][0]} is not a number")
    except (OSError, ValueError, paramiko.SSHException) as error:
        raise BadInput(
            f"ssh is not installed, and Quorate cannot read its configuration for {host}: {error}"
        ) from error
    defaults = {
        "user": [account.pw_name],
        "identityfile": [f"~/.ssh/{name}" for name in DEFAULT_KEYS],
        "userknownhostsfile": ["~/.ssh/known_hosts ~/.ssh/known_hosts2"],
        "globalknownhostsfile": ["/etc/ssh/ssh_known_hosts /etc/ssh/ssh_known_hosts2"],
    }
    return defaults | options | {"hostname": [get_host_name(host, options)]}


def read_options(path: Path, folder: Path, host: str, options: SshOptions, depth: int = 0) -> None:
    """Add the options of one file to `options`. The first value of a keyword counts."""
    if depth > INCLUDE_DEPTH_MAX:
        raise ValueError(f"{path} includes itself")
    applies = True
    for found in filter(None, map(LINE.fullmatch, read_user_file(path).decode(errors="replace").splitlines())):
        key = found[1].lower()
        words = [found[2]] if key in COMMANDS else split_words(found[2])
        if key in {"host", "match"}:
            applies = matches_block(key, words, host, options)
        elif not applies or not words:
            continue
        elif key == "include":
            for included in list_included_files(words, folder):
                read_options(included, folder, host, options, depth + 1)
        elif key in REPEATABLE:
            options.setdefault(key, []).append(words[0])
        elif key not in ROUTES or not options.keys() & ROUTES:
            options.setdefault(key, [" ".join(words)])


def split_words(value: str) -> list[str]:
    """Split a value into words, without a comment at its end. The backslash of a domain account stays."""
    lexer = shlex.shlex(re.sub(r"""\s+#[^"]*$""", "", value), posix=True)
    lexer.whitespace_split, lexer.commenters, lexer.escape = True, "", ""
    return list(lexer)


def matches_block(key: str, words: list[str], host: str, options: SshOptions) -> bool:
    """Tell whether a `Host` or `Match` line applies, given the options that were read before it."""
    criteria = {word.lower().removeprefix("!") for word in words} if key == "match" else set()
    if unsupported := criteria & {"exec", "canonical", "final", "localnetwork", "tagged"}:
        raise ValueError(f"only ssh itself can evaluate `Match {min(unsupported)}`")
    settings = [f"HostName {get_host_name(host, options)}", *(f"User {user}" for user in options.get("user", ()))]
    patterns = (word.replace("[", "[[]") for word in words)  # ssh knows only `*` and `?`
    text = "\n".join([*settings, f"{key} {shlex.join(patterns)}", "Applies yes"])
    return "applies" in paramiko.SSHConfig.from_text(text).lookup(host)


def list_included_files(patterns: list[str], folder: Path) -> Iterator[Path]:
    for pattern in patterns:
        yield from map(Path, sorted(glob.glob(str(folder / expand_home(pattern)))))  # noqa: PTH207 (it is absolute)


def expand_home(path: str) -> str:
    """Expand `~` and `~USER` by the passwd entry, as ssh does; $HOME does not count."""
    first, slash, rest = path.partition("/")
    if not first.startswith("~"):
        return path
    try:
        account = pwd.getpwnam(first[1:]) if first[1:] else pwd.getpwuid(os.getuid())
    except KeyError:
        return path
    return account.pw_dir + slash + rest


def is_file(path: str | Path) -> bool:
    """Tell whether a file exists; one in a directory that this user cannot enter does not."""
    try:
        return is_regular_file(Path(path))
    except OSError:
        return False


def get_host_name(host: str, options: SshOptions) -> str:
    return options.get("hostname", ["%h"])[0].replace("%h", host).lower()


def list_aliases(file: Path, folder: Path, depth: int = 0) -> Iterator[str]:
    """Yield the words of `Host` lines that are no patterns. Relative paths of `Include` begin at `folder`."""
    try:
        lines = read_user_file(file).decode(errors="replace").splitlines() if depth <= INCLUDE_DEPTH_MAX else []
        for found in filter(None, map(LINE.fullmatch, lines)):
            if found[1].lower() == "host":
                yield from (word for word in split_words(found[2]) if not set(word) & set("*?!"))
            elif found[1].lower() == "include":
                for included in list_included_files(split_words(found[2]), folder):
                    yield from list_aliases(included, folder, depth + 1)
    except OSError, ValueError:
        return  # reading the options of a host reports a broken file
