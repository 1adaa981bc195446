"""The systemd unit that starts a detached daemon again after a reboot.

The unit is only enabled, and never started: until the reboot, the daemon keeps the environment of its command.
"""

import hashlib
import os
import pwd
import re
import stat
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from activities.durable_files import PRIVATE_MODE, replace_file, sync_directory
from activities.path_checks import is_directory
from quorate.backup.recovery_kit import list_secret_references
from worker.inventory_file import Settings
from worker.runtime.daemon_status import BOOT_UNIT_PREFIX, find_owning_unit, get_log_path

ENVIRONMENT_FILE = "daemon.environment"  # in the state directory; every account can read the variables of a unit
# These say where programs, settings and credentials are. The credentials themselves are not written to disk.
KEPT_VARIABLES = re.compile(
    r"PATH|SHELL|LANG|TZ|TMPDIR|LD_LIBRARY_PATH|PYTHON(PATH|HOME)|SSL_CERT_(FILE|DIR)|(?i:(HTTPS?|NO)_PROXY)"
    r"|AWS_((DEFAULT_)?(PROFILE|REGION)|\w+_FILE|ROLE_ARN|CA_BUNDLE|ENDPOINT_URL\w*|EC2_METADATA_DISABLED)"
)
PLAIN_PATH = re.compile(r"/[\w@+=,./ -]*")  # systemd gives other characters a meaning
LINGER_S = 10.0
UNIT = """\
# `quorate up --detach` has written this unit, and `quorate down` removes it.
[Unit]
Description=Quorate: backup and restore of etcd
Wants=network-online.target
After=network-online.target time-sync.target
RequiresMountsFor="{state}" "{config}" "{program}"
ConditionPathExists={environment}

[Service]
ExecStart={command}
EnvironmentFile={environment}
StandardOutput=append:{log}
{account}Restart=on-failure
RestartSec=10
RestartPreventExitStatus=2 4 11
KillMode=mixed
TimeoutStopSec=60

[Install]
WantedBy={target}
"""


@dataclass(frozen=True, slots=True)
class BootUnit:
    """The unit of one state directory: a system unit for root, and a user unit for another account."""

    settings: Settings
    account: pwd.struct_passwd
    root: Path = Path("/")

    @property
    def is_system(self) -> bool:
        return self.account.pw_uid == 0

    @property
    def path(self) -> Path:
        folder = "etc/systemd/system" if self.is_system else f"./{self.account.pw_dir}/.config/systemd/user"
        digest = hashlib.sha256(bytes(self.settings.state.resolve())).hexdigest()
        return self.root / folder / f"{BOOT_UNIT_PREFIX}{digest[:8]}.service"

    @property
    def target(self) -> str:
        return "multi-user.target" if self.is_system else "default.target"

    @property
    def link(self) -> Path:
        """The link that `systemctl enable` would make."""
        return self.path.parent / f"{self.target}.wants" / self.path.name

    @property
    def starts_without_login(self) -> bool:
        return self.is_system or os.access(self.root / "var/lib/systemd/linger" / self.account.pw_name, os.F_OK)

    def install(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
        """Enable the unit if that is safe. A failure must not keep a daemon from running, so `explain_gap` tells."""
        if find_owning_unit(self.settings) or self._explain_obstacle(command[0]):
            return
        environment_path = self.settings.state / ENVIRONMENT_FILE
        text = UNIT.format(
            state=self.settings.state,
            config=get_config_path(self.settings),
            program=command[0],
            command=" ".join(f'"{word}"' for word in command),
            environment=environment_path,
            log=get_log_path(self.settings),
            account="User=root\n" if self.is_system else "",  # it sets HOME
            target=self.target,
        )
        with suppress(OSError, subprocess.TimeoutExpired):
            replace_file(environment_path, os.fsencode(format_environment(environment)), PRIVATE_MODE)
            self.link.parent.mkdir(parents=True, exist_ok=True)
            replace_file(self.path, os.fsencode(text))
            self.link.unlink(missing_ok=True)
            self.link.symlink_to(self.path)
            sync_directory(self.link.parent)
            if not self.starts_without_login:
                linger = ("loginctl", "--no-ask-password", "enable-linger")
                subprocess.run(linger, stdin=subprocess.DEVNULL, capture_output=True, timeout=LINGER_S, check=False)

    def remove(self) -> None:
        """Remove the unit. Without the file of its environment, also the unit of another account stays down."""
        for path in (self.settings.state / ENVIRONMENT_FILE, self.link, self.path):
            with suppress(OSError):
                path.unlink()

    def explain_gap(self, program: str) -> str:
        """Say why the backups would not continue after a reboot; "" if they would."""
        if find_owning_unit(self.settings):
            return ""
        if not all(os.access(each, os.F_OK) for each in (self.link, self.settings.state / ENVIRONMENT_FILE)):
            return self._explain_obstacle(program) or f"the unit {self.path} is not enabled"
        if not self.starts_without_login:
            name = self.account.pw_name
            return f"systemd starts the units of {name} only at a login; run `sudo loginctl enable-linger {name}`"
        references = list_secret_references(self.settings.inventory).items()
        if field := next((where for where, each in references if each.startswith(("env:", "agent"))), ""):
            return f"`{field}` needs a variable or an SSH agent, which the daemon then lacks; name a file there"
        return ""

    def _explain_obstacle(self, program: str) -> str:
        if not is_directory(self.root / "run/systemd/system"):
            return "systemd does not run this machine"
        for path in (get_config_path(self.settings), self.settings.state, Path(program), Path(__file__)):
            if not PLAIN_PATH.fullmatch(str(path)):
                return f"a systemd unit cannot name {path}"
            if shared := self._find_shared_path(path):
                return f"another account can change {shared}, and could choose what runs at boot"
        return ""

    def _find_shared_path(self, path: Path) -> Path | None:
        """Find a part of the path that another account than this one and root can write to, such as /tmp."""
        for each in (path, *path.parents, *path.resolve().parents):
            if each.is_relative_to(self.root) and os.access(each, os.F_OK):
                status = each.stat()
                open_bits = stat.S_IWOTH | (0 if status.st_gid in {0, self.account.pw_gid} else stat.S_IWGRP)
                if status.st_uid not in {0, self.account.pw_uid} or status.st_mode & open_bits:
                    return each
        return None


def find_boot_unit(settings: Settings) -> BootUnit | None:
    """Return the unit of the account that owns the state directory; None if there is no such account."""
    with suppress(OSError, KeyError):
        return BootUnit(settings, pwd.getpwuid(settings.state.stat().st_uid))
    return None


def get_config_path(settings: Settings) -> Path:
    return (settings.source or settings.path).absolute()


def format_environment(environment: Mapping[str, str]) -> str:
    kept = {name: value for name, value in environment.items() if KEPT_VARIABLES.fullmatch(name)}
    escaped = {name: re.sub(r'(["\\`$])', r"\\\1", value) for name, value in kept.items()}
    return "".join(f'{name}="{value}"\n' for name, value in sorted(escaped.items()))
