"""Record open operations of a release.

Run `unshare --uts python -m tests.support.released.record_open_operations DIRECTORY`.

The lab `shop` has one member with a control plane, a sandbox and a change log. A passkey approves an undelete, a
restore of a moment, and an undelete behind a fence. Each is held when the daemon is killed. A hold has no time limit,
but a step that runs has one, so only a held operation can still be continued years later.
"""

import asyncio
import base64
import json
import shutil
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from temporalio.client import WorkflowExecutionDescription

from deploy.lab.lab import LabSpec, down, up
from deploy.lab.wreck import run_checked
from quorate.engine.approval import APPROVAL_NAMESPACE, format_approval_message, format_expiry
from quorate.engine.operation import AwaitedApproval
from quorate.engine.passkeys import build_challenge
from tests.support.console.console_server import send_request
from tests.support.console.passkeys import SoftwarePasskey, build_form_fields
from tests.support.e2e.shop_namespace import kubectl
from tests.support.released.record_release import (
    OVERRIDE,
    QUORATE,
    LabRecorder,
    copy_lab_access,
    empty,
    prepare_recording,
    write_inventory,
)
from tests.support.released.sample_files import BLOG, FENCED_CONFIG_MAP, HOMES, SHOP_LAB, TLS
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings
from worker.runtime.operations_client import wait_for_client
from worker.service.console.authentication import LOGIN_NAMESPACE
from worker.state.daemon_notes import read_follower_states

CLUSTER = "shop"
CONSOLE_PORT = 23798
CONSOLE_URL = f"http://localhost:{CONSOLE_PORT}"
HELD = 10  # the exit code
STEP_S = 600
PAUSE_FILE = "/run/pause-staging"


@dataclass
class OpenOperationRecorder(LabRecorder):
    """Ann asks for each operation, and Kim approves it in the console."""

    passkey: SoftwarePasskey = field(kw_only=True)

    def wait_until_logged(self, revision: int) -> None:
        def is_logged() -> bool:
            states = read_follower_states(self.home / "state").values()
            return any(each.has_backup and each.stored_revision >= revision for each in states)

        wait_until(is_logged, STEP_S, 0.2)

    def create_config_map(self, name: str, text: str) -> int:
        """Create it in the namespace `blog`, and return its revision when the log has it."""
        words = ("create", "configmap", name, f"--from-literal=text={text}", "-n", "blog", "-o", "json")
        revision = int(json.loads(kubectl(self.cli, *words))["metadata"]["resourceVersion"])
        self.wait_until_logged(revision)
        return revision

    @contextmanager
    def run_until_held(self, *words: str) -> Iterator[str]:
        """Start an operation, approve it, and yield its id. After the block, wait for its hold."""
        words = (*words, *self.confirm, "--as", "ann")
        argv = [str(QUORATE), "--config", str(self.cli.config), *words, "-o", "json"]
        with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as command:
            try:
                operation, awaiting = asyncio.run(self.wait_for_approval_request(command))
                self.approve_with_passkey(operation, awaiting)
                yield operation
                answer = json.loads(command.communicate(timeout=STEP_S)[0])
            finally:
                command.kill()
        assert command.returncode == HELD, answer
        self.answers.append({"command": list(words), "exit_code": HELD, "answer": answer})

    async def describe_open_runs(self) -> AsyncIterator[WorkflowExecutionDescription | None]:
        """Describe the open runs again and again, with None after each round."""
        client, deadline = await wait_for_client(load_settings(self.cli.config)), time.monotonic() + STEP_S
        while time.monotonic() < deadline:
            async for each in client.list_workflows("ExecutionStatus = 'Running'"):
                yield await client.get_workflow_handle(each.id).describe()
            yield None
            await asyncio.sleep(0.5)
        raise TimeoutError

    async def wait_for_approval_request(self, command: subprocess.Popen[str]) -> tuple[str, AwaitedApproval]:
        async for run in self.describe_open_runs():
            assert command.poll() is None, command.communicate()[0]
            if run and (awaiting := await run.memo_value("awaiting", None, type_hint=AwaitedApproval)):
                break
        return await run.memo_value("operation"), awaiting

    async def wait_for_heartbeat(self, text: str) -> None:
        async for run in self.describe_open_runs():
            if run and text in str(run.raw_description.pending_activities):
                return

    def approve_with_passkey(self, operation: str, awaiting: AwaitedApproval) -> None:
        """Send the requests that the console's page sends."""

        def sign(namespace: str, message: str) -> dict[str, str]:
            return build_form_fields(self.passkey.sign(build_challenge(namespace, message)))

        ticket = send_request(f"{CONSOLE_URL}/login/challenge", form={}).json["ticket"]
        login = send_request(f"{CONSOLE_URL}/login/passkey", form={"ticket": ticket} | sign(LOGIN_NAMESPACE, ticket))
        form = {"digest": awaiting.digest, "until": format_expiry(awaiting.until)}
        form |= sign(APPROVAL_NAMESPACE, format_approval_message(CLUSTER, operation, awaiting))
        answer = send_request(f"{CONSOLE_URL}/operations/{operation}/approve", form=form, cookie=login.cookie)
        assert answer.status == 303, answer.text

    def hold_undelete(self, out: Path) -> None:
        """The kubeconfig disappears while the undelete waits for a finalizer, so it cannot create anything."""
        cli, kubeconfig = self.cli, self.home / "admin.kubeconfig"
        kubectl(cli, "create", "namespace", "blog")
        for name, text in BLOG.items():
            self.create_config_map(name, text)
        kubectl(cli, "create", "secret", "generic", "slow", "-n", "blog")
        kubectl(cli, "patch", "secret/slow", "-n", "blog", "-p", '{"metadata": {"finalizers": ["example.com/slow"]}}')
        kubectl(cli, "delete", "namespace", "blog", "--wait=false")
        wait_until(lambda: not kubectl(cli, "get", "configmaps", "-n", "blog"), STEP_S, 0.5)
        wait_until(lambda: "--namespace blog" in cli.run("changes", CLUSTER).stdout, STEP_S, 1)
        text = kubeconfig.read_text()
        with self.run_until_held("undelete", CLUSTER, "--namespace", "blog") as operation:
            asyncio.run(self.wait_for_heartbeat("is terminating"))
            kubeconfig.unlink()
            kubectl(
                cli, "patch", "secret/slow", "-n", "blog", "--type=merge", "-p", '{"metadata":{"finalizers":null}}'
            )
        self.keep_open_operation(out, "undelete", "open")
        kubeconfig.touch(0o600)
        kubeconfig.write_text(text)
        assert self.continue_operation(operation)["outcome"] == "undeleted"
        self.write_history(out, "undelete", "approved-by-passkey")
        self.report(operation)

    def hold_restore(self, out: Path) -> None:
        """The node pauses while it stages the folded snapshot, and then lacks its etcd program."""
        revision = self.create_config_map("kept", "written before the moment")
        self.create_config_map("lost", "written after the moment")
        node, tool, program = self.lab.nodes[0], "/usr/local/bin/etcdutl", "/usr/local/bin/etcd"
        pause = f"touch {PAUSE_FILE}; while [ -e {PAUSE_FILE} ]; do sleep 0.2; done"
        script = f'#!/bin/sh\ncase "$2 $*" in restore*--bump*) {pause};; esac\nexec {tool}.real "$@"\n'
        run_checked(self.lab, node, "sh", "-c", f"mv {tool} {tool}.real; echo '{script}' >{tool}; chmod 755 {tool}")
        with self.run_until_held("restore", CLUSTER, "--revision", str(revision), *OVERRIDE) as operation:
            run_checked(
                self.lab, node, "timeout", "300", "sh", "-c", f"until [ -e {PAUSE_FILE} ]; do sleep 0.2; done"
            )
            self.keep_nodes(out / "nodes-moment.tar.gz")
            shutil.copytree(self.home / "store" / CLUSTER / "folded", self.home / "folded")  # removed after staging
            run_checked(self.lab, node, "sh", "-c", f"mv {program} {program}.away; rm {PAUSE_FILE}")
        self.keep_open_operation(out, "restore", "moment-open")
        run_checked(self.lab, node, "mv", f"{program}.away", program)
        assert self.continue_operation(operation)["outcome"] == "restored"
        self.write_history(out, "restore", "moment-approved-by-passkey")

    def hold_fenced_undelete(self, out: Path) -> None:
        """The keys for etcd disappear after the write, so the fence cannot be lifted. `fenced.db` has the fence."""
        cli, keys, away = self.cli, self.home / "pki", self.home / "pki.away"
        self.create_config_map(FENCED_CONFIG_MAP, "written back behind a fence")
        kubectl(cli, "delete", "configmap", FENCED_CONFIG_MAP, "-n", "blog")
        self.create_config_map("later", "written after the deletion")
        words = ("undelete", CLUSTER, f"configmap/{FENCED_CONFIG_MAP}", "-n", "blog", "--exact")
        with self.run_until_held(*words) as operation:
            wait_until(lambda: any(is_write_of_records(each) for each in cli.trail(operation)), STEP_S, 0.05)
            keys.rename(away)
        away.rename(keys)
        tls = " ".join(f"--{flag}=/etc/etcd/pki/{file}" for flag, file in TLS.items())
        script = f"etcdctl --endpoints=https://127.0.0.1:2379 {tls} snapshot save /run/db >/dev/null 2>&1"
        encoded = run_checked(self.lab, self.lab.nodes[0], "sh", "-c", f"{script} && base64 -w 0 /run/db")
        (self.home / "fenced.db").write_bytes(base64.b64decode(encoded))
        self.keep_open_operation(out, "undelete", "fenced-open", name="fenced")
        assert self.continue_operation(operation)["outcome"] == "undeleted"


def is_write_of_records(entry: dict[str, Any]) -> bool:
    return entry.get("step") == "write" and "txn" in entry.get("argv", ())


def record_open_operations(out: Path) -> None:
    home, passkey = empty(Path(HOMES[CLUSTER])), SoftwarePasskey(CONSOLE_URL)
    recorder = OpenOperationRecorder(CLUSTER, lab=up(LabSpec(CLUSTER, **SHOP_LAB), print), passkey=passkey)
    try:
        cluster = copy_lab_access(recorder.lab, home)
        cluster["backup"]["continuous"] = {"every": "1s", "keep": "36500d"}
        cluster["approval"] = {"people": 2, "approvers": [{"name": "kim", "ssh_key": passkey.key}]}
        write_inventory(home, CLUSTER, cluster, console={"listen": f"127.0.0.1:{CONSOLE_PORT}", "url": CONSOLE_URL})
        recorder.ask("up", "--detach")
        recorder.wait_until_logged(0)
        recorder.hold_undelete(out)
        recorder.hold_restore(out)
        recorder.hold_fenced_undelete(out)
        recorder.write_answers(out)
    finally:
        recorder.cli.down()
        down(CLUSTER, print)


if __name__ == "__main__":
    record_open_operations(prepare_recording(sys.argv[1]))
