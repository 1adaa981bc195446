"""A node as security baselines want it: what they forbid, and what it prints around every answer."""

from typing import TYPE_CHECKING

from deploy.lab.machine import NodeFile

if TYPE_CHECKING:
    from deploy.lab.spec import LabSpec

SSHD = """AllowTcpForwarding no
AllowAgentForwarding no
X11Forwarding no
MaxSessions 10
MaxStartups 10:30:60
Banner /etc/issue.net
"""
WARNING = "Authorised use only. All activity is recorded.\n"
SUDO = """{account} ALL=(ALL) NOPASSWD: ALL
Defaults use_pty
Defaults secure_path="/usr/sbin:/usr/bin:/sbin:/bin"
"""
# /etc/hosts is written anew at every start of the machine.
HARDEN = """#!/bin/sh
set -e
id {account} >/dev/null 2>&1 || usermod --login {account} quorate
hosts=$(grep -v "$(hostname)" /etc/hosts)
echo "$hosts" >/etc/hosts
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
grep -q Welcome /home/quorate/.bashrc || sed -i '1i echo "Welcome to $(hostname)"' /home/quorate/.bashrc
"""
UNIT = """[Unit]
Description=What is forbidden here
Before=ssh.service

[Service]
Type=oneshot
ExecStart=/usr/local/sbin/harden

[Install]
WantedBy=multi-user.target
"""


def hardened_files(spec: LabSpec) -> list[NodeFile]:
    unit = "/etc/systemd/system/harden.service"
    return [
        NodeFile("/etc/ssh/sshd_config.d/00-hardened.conf", SSHD.encode()),
        NodeFile("/etc/issue.net", WARNING.encode()),
        NodeFile("/etc/sudoers.d/quorate", SUDO.format(account=spec.account).encode(), 0o440),
        NodeFile("/usr/local/sbin/harden", HARDEN.format(account=spec.account).encode(), 0o755),
        NodeFile(unit, UNIT.encode()),
        NodeFile("/etc/systemd/system/multi-user.target.wants/harden.service", target=unit),
    ]
