"""A cluster that loses its quorum, a client that counts its writes, and the files of the member that is left."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from deploy.lab.checks import etcd_healthy
from deploy.lab.lab import Lab, Node, load, node_exec, wreck
from deploy.lab.write_journal import WriteJournal
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.next_commands import TypedCommand, type_command
from tests.support.e2e.node_programs import TOOL_PATH
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.undone_restore import slow_command
from tests.support.waiting import wait_until

DATA_DIR = "/var/lib/etcd/default"
HASH_FILES = "find . -type f | sort | xargs md5sum"
HASHES = "/run/hashes"
HASHING_TOOL = f"""#!/bin/sh
[ "$1" = snapshot ] && flock {HASHES}.lock sh -c '[ -e {HASHES} ] || (cd {DATA_DIR} && {HASH_FILES}) >{HASHES}'
exec {TOOL_PATH}.hashed "$@"
"""
DROP_INS = "/run/systemd/system/etcd.service.d"
FAILING_RUN = """#!/bin/sh
case "$*" in *--unit=quorate-join-restore-*) exec /usr/bin/systemd-run "$1" "$2" "$3" "$4" /bin/false;; esac
exec /usr/bin/systemd-run "$@"
"""


@dataclass
class LostQuorum:
    """The last node of the lab survives. The journal has the acknowledged writes of all earlier cases too."""

    cli: QuorateCli
    journal: WriteJournal

    @property
    def lab(self) -> Lab:
        return self.cli.lab

    @property
    def survivor(self) -> Node:
        return self.lab.nodes[-1]

    @property
    def source(self) -> tuple[str, str]:
        return "--from-member", self.survivor.name

    def run_script(self, node: Node, script: str) -> str:
        return run_on_node(self.lab, script, self.lab.nodes.index(node))

    def lose_majority(self, kind: str = "wipe") -> None:
        """Make writes that no backup has, and then wreck a majority."""
        self.journal.write_keys()
        assert self.journal.take_lost_writes() == []
        self.note_files_at_next_restore()
        for node in self.lab.nodes[: len(self.lab.nodes) // 2 + 1]:
            wreck(self.lab, kind, node.name)

    def note_files_at_next_restore(self) -> None:
        """Let the survivor hash its files before the restore tool first gets one of them."""
        wrap = f"mv {TOOL_PATH} {TOOL_PATH}.hashed; printf %s {shlex.quote(HASHING_TOOL)} >{TOOL_PATH}"
        script = f"[ -e {TOOL_PATH}.hashed ] || {{ {wrap}; chmod 755 {TOOL_PATH}; }}; rm -f {HASHES}"
        if self.lab.spec.etcd != "3.4":  # it has no etcdutl
            self.run_script(self.survivor, script)

    def add_drop_in(self, name: str, line: str) -> None:
        text = shlex.quote(f"[Service]\n{line}")
        script = f"mkdir -p {DROP_INS}; echo {text} >{DROP_INS}/{name}.conf; systemctl daemon-reload"
        self.run_script(self.survivor, script)

    def remove_drop_in(self, name: str) -> None:
        self.run_script(self.survivor, f"rm {DROP_INS}/{name}.conf; systemctl daemon-reload")

    def hash_files(self, directory: str = DATA_DIR) -> str:
        hashes = self.run_script(self.survivor, f"cd {directory}; {HASH_FILES}")
        assert "./member/snap/db" in hashes
        return hashes

    def assert_kept_files(self, operation: str, hashes: str = "") -> None:
        """Compare the survivor's kept data with these hashes, or else with those that it has noted."""
        hashes = hashes or self.run_script(self.survivor, f"cat {HASHES}")
        assert self.hash_files(f"{DATA_DIR}.before-{operation}") == hashes

    def restore_under_writer(self, *options: str) -> dict[str, Any]:
        with self.journal.keep_writing():
            result = self.cli.restore(*options)
            self.journal.wait_for_writes()
        return result

    def assert_whole_cluster(self) -> None:
        """Every member has every acknowledged write, and the revisions have only risen."""
        self.wait_for_members()
        self.journal.write_keys()
        assert self.journal.take_lost_writes() == []
        revisions = [each.revision for each in self.journal.writes]
        assert revisions == sorted(set(revisions))

    def wait_for_members(self) -> None:
        wait_until(lambda: all(etcd_healthy(self.lab, node.client_url) for node in self.lab.nodes), poll_s=0.2)

    def type(self, command: str, *exit_codes: int) -> TypedCommand:
        typed = type_command(self.cli, command)
        print(typed)  # noqa: T201
        assert typed.exit_code in (exit_codes or (0,)), str(typed)
        return typed

    def confirm(self, advice: str, *exit_codes: int) -> TypedCommand:
        """Type an advised command, and approve its plan."""
        return self.type(f"{advice.partition('  # ')[0]} --confirm {self.cli.cluster}", *exit_codes)

    def is_fenced(self, node: Node) -> bool:
        """Tell whether the node has booted, and its etcd does not run and refuses to start."""
        script = (
            "systemctl is-system-running --wait; ! pidof etcd && ! timeout 20 systemctl start etcd && ! pidof etcd"
        )
        return (
            node_exec(self.lab, node.name, ["sh", "-c", f"test -S /run/systemd/private && {{ {script}; }}"])[0] == 0
        )

    @contextmanager
    def pause_after_plan(self) -> Iterator[None]:
        """Keep a restore in its first step until the block ends."""
        with slow_command(self.cli, self.survivor, "install", "*/restore-*"):
            yield
        self.run_script(self.survivor, "rmdir /run/slow")  # `slow_restore_tool` needs that name for a file

    def wait_for_step(self, operation: str, step: str) -> None:
        wait_until(lambda: any(each.get("step") == step for each in self.cli.trail(operation)), poll_s=0.1)

    @contextmanager
    def fail_joins(self, *nodes: Node) -> Iterator[None]:
        """On these nodes, the etcd that a restore starts for the join ends at once."""
        path = "/usr/local/sbin/systemd-run"
        for node in nodes:
            self.run_script(node, f"printf %s {shlex.quote(FAILING_RUN)} >{path}; chmod 755 {path}")
        try:
            yield
        finally:
            for node in nodes:
                self.run_script(node, f"rm {path}")


def list_steps(result: dict[str, Any], state: str = "done") -> set[str]:
    return {step["id"] for step in result["steps"] if step["state"] == state}


def run_cluster(name: str, **shape: object) -> Iterator[LostQuorum]:
    for lab in run_lab(name, control_plane="none", **shape):
        load(lab, 1)
        for cli in run_daemon_with_backup(lab):
            yield LostQuorum(cli, WriteJournal(lab))
