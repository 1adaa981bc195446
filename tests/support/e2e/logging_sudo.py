"""A sudo on the nodes of a lab that records input and output."""

import shlex
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from deploy.lab.lab import Lab, node_exec

RULE_FILE, LOG_DIRECTORY = "/etc/sudoers.d/zz-log", "/var/log/sudo-io"


@contextmanager
def record_sudo(lab: Lab) -> Iterator[Callable[[str], bool]]:
    """Switch the log on, and yield a function that tells whether a log has an extended regular expression."""

    def run_on_nodes(script: str) -> str:
        return "".join(node_exec(lab, each.name, ["sh", "-c", script])[1].strip() for each in lab.machines)

    tags = f"{lab.spec.account} ALL=(root) NOPASSWD: LOG_INPUT: LOG_OUTPUT: ALL"
    run_on_nodes(f"mkdir -p {LOG_DIRECTORY}; printf 'Defaults !compress_io\\n{tags}\\n' >{RULE_FILE}")
    try:
        yield lambda pattern: bool(run_on_nodes(f"grep -rlaE -- {shlex.quote(pattern)} {LOG_DIRECTORY}"))
    finally:
        run_on_nodes(f"rm -rf {RULE_FILE} {LOG_DIRECTORY}")
