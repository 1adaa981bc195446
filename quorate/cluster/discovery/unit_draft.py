"""Draft the systemd unit for an etcd that a script has started, so that Quorate can stop, start and restore it."""

import re

from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, ENVIRONMENT_PREFIX, parse_arguments
from quorate.node.facts.probe import UnitState

UNIT_PATH = "/etc/systemd/system/etcd.service"
PLAIN_WORD = re.compile(r"[\w@+=:,./$%-]+", re.ASCII)


def describe_unit_change(etcd: UnitState) -> str:
    return (
        f"This unit runs the same command. Save it as {UNIT_PATH}, end the process and whatever starts it, and run "
        "`systemctl enable --now etcd`. Change one member after another, and then run this command again.\n\n"
        f"{format_unit(etcd)}"
    )


def format_unit(etcd: UnitState) -> str:
    """Format the unit. The settings that the command line lacks have come from variables, or from a file."""
    arguments, flags = parse_arguments(etcd.argv), etcd.flags
    flags = {CONFIG_FILE_FLAG: flags[CONFIG_FILE_FLAG]} if CONFIG_FILE_FLAG in flags else flags
    variables = (
        f"{ENVIRONMENT_PREFIX}{name.upper().replace('-', '_')}={value}"
        for name, value in flags.items()
        if name not in arguments
    )
    lines = (
        "[Unit]",
        "Description=etcd",
        "Wants=network-online.target",
        "After=network-online.target",
        "[Service]",
        "Type=notify",
        *([f"User={etcd.user}", f"Group={etcd.group}"] if etcd.user else []),
        f"WorkingDirectory={etcd.folder.replace('%', '%%')}",
        *(f"Environment={quote_unit_word(each)}" for each in variables),
        f"ExecStart={' '.join(quote_unit_word(each).replace('$', '$$') for each in etcd.argv)}",
        "Restart=on-failure",
        "LimitNOFILE=65536",
        "[Install]",
        "WantedBy=multi-user.target",
    )
    return "\n".join(lines)


def quote_unit_word(word: str) -> str:
    """Quote a word as in systemd.syntax(7), and keep systemd from expanding a percent sign in it."""
    escaped = word.replace("%", "%%").replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return escaped if PLAIN_WORD.fullmatch(word) else f'"{escaped}"'
