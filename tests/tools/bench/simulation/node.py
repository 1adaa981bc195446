"""The node of a member: it runs each command once on this machine, and replays the answer afterwards."""

import os
import re
import secrets
import subprocess
import threading
import time
from typing import TYPE_CHECKING

from tests.tools.bench.simulation.etcd import RELEASE

if TYPE_CHECKING:
    from tests.tools.bench.simulation.etcd import MemberProcess

COMMAND_S = 60
OUTPUT_MARKER, FIXED_MARKER = re.compile(rb"quorate-[0-9a-f]{16}"), b"quorate-" + b"0" * 16
CLAIM_FOLDER = re.compile(rb"(?<=/var/lib/quorate/)[\w-]+(?=/claim)")
CLOCK_LINE = re.compile(rb"^now\t[\d.]+$", re.MULTILINE)
# These paths lead into the root of the member, so that no answer depends on what this machine has there.
NODE_PATH = re.compile(rb"(?<![\w/.])(?=/etc/(?!passwd|group)|/var/(?:lib|spool)/)")
STAND_INS = {
    "nft": "",
    "journalctl": "",
    "ip": "echo '1: lo    inet 127.0.0.1/8 scope host lo'",
    "pidof": 'case " $* " in *" etcd "*) [ "$PID" != 0 ] && echo "$PID" ;; *) false ;; esac',
    "ss": '[ "$1" = -Hltn ] && [ "$PID" != 0 ] && printf "LISTEN 0 4096 %s 0.0.0.0:*\\n" $ADDRESSES',
    "systemctl": r"""
if [ "$PID" = 0 ]; then active=failed sub=failed result=signal; else active=active sub=running result=success; fi
start="{ path=${ARGV%% *} ; argv[]=$ARGV ; ignore_errors=no }"
case "$*" in
  is-active*) echo $active ;;
  *MainPID*--value*) echo "$PID" ;;
  *ExecStart*--value*) echo "$start" ;;
  *--value*) ;;
  show*) printf '%s\n' Id=etcd.service LoadState=loaded UnitFileState=enabled NeedDaemonReload=no \
    ActiveState=$active SubState=$sub Result=$result "MainPID=$PID" "ExecStart=$start" ;;
esac""",
}


class ReplayingNode:
    """Answers commands that only read. An answer is kept until the member's process ends or starts."""

    def __init__(self, member: MemberProcess) -> None:
        self.member = member
        self.answers: dict[tuple[int, bytes], subprocess.CompletedProcess[bytes]] = {}
        self.lock = threading.Lock()
        for folder in ("bin", "etc"):
            (member.root / folder).mkdir()
        (member.root / "etc/machine-id").write_text(f"{secrets.token_hex(16)}\n")
        for name, script in STAND_INS.items():
            (member.root / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
            (member.root / "bin" / name).chmod(0o755)

    def answer_command(self, line: bytes) -> tuple[int, bytes]:
        """Return the exit code and the output, with the marker of this command and the present time."""
        shared_line = CLAIM_FOLDER.sub(b"any", OUTPUT_MARKER.sub(FIXED_MARKER, line))
        with self.lock:
            if (key := (self.member.pid, shared_line)) not in self.answers:
                self.answers[key] = self._run_command(shared_line)
            answer = self.answers[key]
        output = CLOCK_LINE.sub(b"now\t%.6f" % time.time(), answer.stdout.replace(bytes(self.member.root), b""))
        marker = OUTPUT_MARKER.search(line)
        return answer.returncode, output.replace(FIXED_MARKER, marker[0]) if marker else output

    def _run_command(self, line: bytes) -> subprocess.CompletedProcess[bytes]:
        member = self.member
        environment = {
            "PATH": f"{member.root}/bin:{RELEASE.folder}:{os.defpath}",
            "SSH_CONNECTION": "127.0.0.1",
            "PID": str(member.pid),
            "ARGV": " ".join(member.argv),
            "ADDRESSES": f"{member.client_url} {member.peer_url}".replace("https://", ""),
        }
        argv = [b"sh", b"-c", NODE_PATH.sub(bytes(member.root), line)]
        return subprocess.run(argv, env=environment, input=b"", capture_output=True, check=False, timeout=COMMAND_S)
