"""Read what the configuration of ssh says about a destination (`ssh -G`, or paramiko where ssh is not installed).

Only `quorate init` reads it. It writes the result into the inventory, so that the daemon needs no such file:

    config = SshConfig(os.environ)  # `file=` is ssh's -F; tests need it, because ssh ignores $HOME
    found = config.resolve("kim@cp1")  # `user=`, `port=` and `jump=` win over the file, as -l, -p and -J do
    print(*found.warnings)  # settings that Quorate does not follow

    def log_in(node: Node) -> None:  # called for each jump host in order, then for the machine; once for each key
        if not is_pinned(node.ssh.known_hosts, node.known_host_name):
            ask_and_pin(node.known_host_name, hosts.scan_host_keys(node))
        hosts.reach(node)

    found = select_identities(found, log_in)  # without this step the first key that exists is taken
    ssh = build_ssh_settings(found)  # of this one machine: Node(name, found.host, ssh, …) connects
    shared = build_shared_ssh(ssh)  # `clusters.NAME.ssh`
    own = build_own_ssh(shared, ssh)  # `members[].ssh`, or None; `members[].host` is `found.host`

The functions are in `quorate.remote.ssh_destination`. To put an option such as --identity in place of what was found,
use `replace(found, identities=(SshIdentity("file:/key"),))`. Write `shared` and `own` with
`model_dump(exclude_defaults=True)`; `jump` is then a mapping or a tuple of mappings, and `()` is `jump: []`.

Resolve each further member by its own name or address. If the file says nothing about it (`config.has_settings` is
false), reach it with `shared`. `list_jump_hosts(node)` of `quorate.remote.command` lists a node's hops as nodes.
"""

import glob
import hashlib
import os
import pwd
import re
import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import unquote

import paramiko

from activities.adapters.ssh.known_hosts_files import read_known_hosts
from activities.path_checks import is_regular_file
from activities.user_files import read_user_file
from quorate.common.advice import Advice
from quorate.common.errors import BadInput
from quorate.inventory.fields import check_account, check_host
from quorate.inventory.machines import expand_tokens
from quorate.remote.known_hosts import find_pinned_keys, format_known_host_name, parse_known_hosts_line
from quorate.remote.ssh_destination import SshDestination, SshIdentity

SSH_TIMEOUT_S = 30.0  # `Match exec` runs programs, and `CanonicalizeHostname` asks DNS
HOPS_MAX = 16
IGNORED_OPTIONS = ("PKCS11Provider", "KnownHostsCommand", "RevokedHostKeys", "BindAddress", "BindInterface")
STARTS_SSH = re.compile(r"\s*(exec\s+)?(\S*/)?ssh\s")
INNER_SSH_WARNING = (
    "The ProxyCommand starts ssh, which needs ~/.ssh of the account that runs the daemon. Under systemd or in a "
    "container, use ProxyJump or `ssh.jump` instead."
)
ADDRESS = re.compile(r"(?:(?P<user>.+)@)?(?:\[(?P<bracketed>[^]]+)\]|(?P<host>[^:]+))(?::(?P<port>[0-9]{1,5}))?")
PATH_VARIABLE = re.compile(r"%(.)|\$\{(\w+)\}")


@dataclass(frozen=True, slots=True)
class SshAddress:
    """A destination as it is typed. A user or port that is left out comes from the configuration."""

    host: str
    user: str = ""
    port: int = 0


@dataclass(frozen=True, slots=True)
class SshConfig:
    """The configuration of ssh for the user who runs this process. Every error is BadInput."""

    environment: Mapping[str, str]  # for PATH, SSH_AUTH_SOCK, `${NAME}` in paths and `Match exec`
    file: Path | None = None  # read in place of ~/.ssh/config and /etc/ssh/ssh_config

    def resolve(self, destination: str, *, user: str = "", port: int = 0, jump: str = "") -> SshDestination:
        """Resolve `HOST`, `USER@HOST` or `ssh://USER@HOST:PORT`. No machine is contacted."""
        typed = parse_address(destination)
        return self._resolve_route(
            check_address(SshAddress(typed.host, user or typed.user, port or typed.port)), jump
        )

    def has_settings(self, host: str) -> bool:
        """Tell whether the configuration treats this host differently from a host that it does not name."""
        address = parse_address(host)
        named, unnamed = self._read_options(address), self._read_options(SshAddress("unnamed.invalid"))
        keys = ("user", "port", "identityfile", "proxyjump", "proxycommand", "hostkeyalias")
        is_renamed = named["hostname"][0].lower() != address.host.lower()
        return is_renamed or any(named.get(key) != unnamed.get(key) for key in keys)

    def _resolve_route(self, address: SshAddress, jump: str = "", depth: int = 0) -> SshDestination:
        """Resolve a machine and its route. As in ssh, only the first jump host of a list has its own route."""
        if depth > HOPS_MAX:
            raise BadInput(f"ProxyJump in the SSH configuration leads in a circle through {address.host}")
        options = self._read_options(address, has_route=bool(jump))
        machine = self._build_machine(address, options)
        jump = jump or get_option(options, "proxyjump") or ""
        if not jump or jump.lower() == "none":
            command = get_option(options, "proxycommand")
            if command and get_option(options, "proxyusefdpass") == "yes":
                raise BadInput(f"the ProxyCommand for {address.host} needs ProxyUseFdpass, which Quorate lacks")
            own_warnings = (INNER_SSH_WARNING,) if STARTS_SSH.match(command or "") else ()
            return replace(machine, proxy_command=command, warnings=(*machine.warnings, *own_warnings))
        first, *later = map(parse_address, expand_jump(jump, machine).split(","))
        nearest = self._resolve_route(first, depth=depth + 1)
        others = [self._build_machine(each, self._read_options(each, has_route=True)) for each in later]
        hops = (*nearest.hops, replace(nearest, hops=(), proxy_command=None), *others)
        warnings = tuple(dict.fromkeys(warning for each in (*hops, machine) for warning in each.warnings))
        return replace(machine, hops=hops, proxy_command=nearest.proxy_command, warnings=warnings)

    def _read_options(self, address: SshAddress, *, has_route: bool = False) -> SshOptions:
        """Read the options for one machine. With `has_route` its own ProxyJump and ProxyCommand do not count."""
        program = shutil.which("ssh", path=self.environment.get("PATH", os.defpath))
        if program is None:
            return look_up_options(self.file, address.host, user=address.user, port=address.port)
        argv = [
            program,
            "-G",
            *(("-F", str(self.file)) if self.file else ()),
            *(("-l", address.user) if address.user else ()),
            *(("-p", str(address.port)) if address.port else ()),
            *(("-o", "ProxyCommand=none") if has_route else ()),
            "--",
            address.host,
        ]
        try:
            done = subprocess.run(
                argv,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                env=self.environment,
                timeout=SSH_TIMEOUT_S,
                check=False,
            )
        except (OSError, subprocess.TimeoutExpired) as error:
            raise BadInput(f"ssh could not read its configuration for {address.host}: {error}") from error
        options: SshOptions = {}
        for line in os.fsdecode(done.stdout).splitlines():
            key, _, value = line.partition(" ")
            options.setdefault(key.lower(), []).append(value)
        if done.returncode or not {"hostname", "user", "port"} <= options.keys():
            reason = "; ".join(done.stderr.decode(errors="replace").strip().splitlines()) or "it printed no settings"
            raise BadInput(
                f"ssh could not read its configuration for {address.host}: {reason}",
                next=Advice(f"ssh -G {address.host}"),
            )
        return options

    def _build_machine(self, address: SshAddress, options: SshOptions) -> SshDestination:
        """Build a machine without its route."""
        real = check_address(SshAddress(options["hostname"][0], options["user"][0], int(options["port"][0])))
        timeout = get_option(options, "connecttimeout") or ""
        machine = SshDestination(
            host=address.host,
            host_name=real.host,
            user=real.user,
            port=real.port,
            identities=(),
            known_hosts_files=(),
            host_key_alias=get_option(options, "hostkeyalias"),
            connect_timeout_s=float(timeout) if timeout.isdigit() else None,
        )
        return replace(
            machine,
            identities=tuple(dict.fromkeys(self._list_identities(machine, options))),
            identity_files=self._list_paths(machine, options, "identityfile"),
            known_hosts_files=self._list_known_hosts_files(machine, options),
            warnings=tuple(self._list_warnings(machine, options)),
        )

    def _list_paths(self, machine: SshDestination, options: SshOptions, key: str) -> tuple[str, ...]:
        return tuple(self._expand_path(each, machine) for each in options.get(key, ()) if each.lower() != "none")

    def _list_identities(self, machine: SshDestination, options: SshOptions) -> Iterator[SshIdentity]:
        """List key files before the agent, because a daemon outlives the agent of a login session."""
        files = self._list_paths(machine, options, "identityfile")
        named_certificates = self._list_paths(machine, options, "certificatefile")
        keys = [(f"file:{path}", path) for path in files if is_file(path) and not path.endswith(".pub")]
        if self.environment.get("SSH_AUTH_SOCK") and options.get("identityagent") != ["none"]:
            keys += [(f"agent:{found}", path) for path in files if (found := read_fingerprint(path))]
            keys += [] if get_option(options, "identitiesonly") == "yes" else [("agent", "")]
        for key, path in keys:
            certificates = named_certificates or ([f"{path.removesuffix('.pub')}-cert.pub"] if path else [])
            yield from (SshIdentity(key, f"file:{each}") for each in certificates if is_file(each))
            yield SshIdentity(key)

    def _list_known_hosts_files(self, machine: SshDestination, options: SshOptions) -> tuple[str, ...]:
        """List the user's files. One that knows the machine comes first, even if it is a file of the system."""

        def list_files(key: str) -> list[str]:
            # `ssh -G` prints the paths without quotes, so a space ends one only where another begins.
            paths = [path for value in options.get(key, ()) for path in re.split(r" (?=[/~%$])", value)]
            return [self._expand_path(path, machine) for path in paths if path not in {"none", os.devnull}]

        own = list_files("userknownhostsfile") or [self._expand_path("~/.ssh/known_hosts", machine)]
        name = machine.host_key_alias or format_known_host_name(machine.host_name, machine.port)
        knowing = [path for path in (*own, *list_files("globalknownhostsfile")) if is_known_in(path, name)]
        return tuple(dict.fromkeys((*knowing, *own)))

    def _list_warnings(self, machine: SshDestination, options: SshOptions) -> Iterator[str]:
        agent = get_option(options, "identityagent") or "SSH_AUTH_SOCK"
        if agent.startswith("$") and not agent.startswith("${"):
            agent = self.environment.get(agent[1:], "SSH_AUTH_SOCK")
        if agent != "SSH_AUTH_SOCK" and (path := self._expand_path(agent, machine)) != self.environment.get(
            "SSH_AUTH_SOCK"
        ):
            yield f"Quorate does not read IdentityAgent. To use that agent, set SSH_AUTH_SOCK to {path}."
        for name in IGNORED_OPTIONS:
            if get_option(options, name.lower()):
                yield f"ssh uses {name} for {machine.host}, but Quorate does not."
        if get_option(options, "stricthostkeychecking") in {"false", "no", "off"}:
            yield f"ssh does not check the host key of {machine.host}. Quorate always pins and checks it."

    def _expand_path(self, path: str, machine: SshDestination) -> str:
        """Expand `~`, the tokens and `${NAME}` as ssh does. The home directory is that of the passwd entry."""
        account, local = pwd.getpwuid(os.getuid()), socket.gethostname()
        connection = f"{local}{machine.host_name}{machine.port}{machine.user}"
        tokens = {
            **list_token_names(machine),
            "%": "%",
            "C": hashlib.sha1(connection.encode(), usedforsecurity=False).hexdigest(),
            "d": account.pw_dir,
            "i": str(account.pw_uid),
            "L": local.partition(".")[0],
            "l": local,
            "u": account.pw_name,
        }

        def replace_variable(found: re.Match[str]) -> str:
            return tokens.get(found[1], found[0]) if found[1] else self.environment.get(found[2], found[0])

        return os.path.normpath(Path(PATH_VARIABLE.sub(replace_variable, expand_home(path))).absolute())


def parse_address(text: str) -> SshAddress:
    """Parse `[USER@]HOST[:PORT]`, also after `ssh://`. An IPv6 address needs brackets only before a port."""
    rest = unquote(text.removeprefix("ssh://").removesuffix("/")) if text.startswith("ssh://") else text
    if found := ADDRESS.fullmatch(rest):
        return check_address(
            SshAddress(found["bracketed"] or found["host"], found["user"] or "", int(found["port"] or 0))
        )
    user, _, host = rest.rpartition("@")
    if host.count(":") < 2:
        raise BadInput(f"{text!r} is not an SSH destination: expected HOST, USER@HOST or USER@HOST:PORT")
    return check_address(SshAddress(host, user))


def check_address(address: SshAddress) -> SshAddress:
    """Refuse names with shell characters before ssh sees them: `Match exec` of older versions would run them."""
    for kind, name, check in (("host", address.host, check_host), ("user", address.user or "root", check_account)):
        try:
            check(name)
        except ValueError as error:
            raise BadInput(f"invalid {kind} name {name!r}: {error}") from error
    if "$" in address.user.removesuffix("$"):  # the account of a machine in Active Directory ends with one
        raise BadInput(f"invalid user name {address.user!r}: a shell would read a variable in it")
    if not 0 <= address.port <= 65535:
        raise BadInput(f"invalid port {address.port}: expected 1 to 65535")
    return address


def get_option(options: SshOptions, key: str) -> str | None:
    """Return the value of an option; None if it is not set or is `none`."""
    value = options.get(key, ["none"])[0]
    return None if value.lower() == "none" else value


def list_token_names(machine: SshDestination) -> dict[str, str]:
    alias = machine.host_key_alias or machine.host
    return {"h": machine.host_name, "k": alias, "n": machine.host, "p": str(machine.port), "r": machine.user}


def expand_jump(jump: str, machine: SshDestination) -> str:
    try:
        return expand_tokens(jump, list_token_names(machine))
    except ValueError as error:
        raise BadInput(f"invalid ProxyJump for {machine.host}: {error}") from error


def read_fingerprint(identity_file: str) -> str:
    """Read the fingerprint of an identity file from its public half; "" if there is none."""
    with suppress(OSError, ValueError):
        public = Path(f"{identity_file.removesuffix('.pub')}.pub").read_text()
        if (line := parse_known_hosts_line(f"host {public}")) and "-cert-" not in line.key.type:
            return line.key.fingerprint
    return ""


def is_known_in(path: str, name: str) -> bool:
    try:
        pinned = find_pinned_keys(read_known_hosts(Path(path)), name)
    except OSError:
        return False
    return bool(pinned.keys or pinned.authorities)


# Read the configuration files of ssh (paramiko): their host names, and their settings where ssh is not installed.
# paramiko matches `Host` and `Match`. `Include` is resolved here, because paramiko ignores it.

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
