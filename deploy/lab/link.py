"""Put a lab far away: rules on this machine lead its packets to the nodes and the store through `link_queue`.

No address changes, so a link can be added to a lab that runs. The lab's own clients stay near the nodes.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import asdict
from ipaddress import IPv4Network
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from deploy.lab import apt
from deploy.lab.errors import LabError
from deploy.lab.https import NEAR_DSCP
from deploy.lab.process import end_process, is_running, last_line, poll_until, start_detached
from deploy.lab.spec import HOME

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.spec import Lab, Link

PACKAGES = {"ip": "iproute2", "iptables": "iptables", "sysctl": "procps"}
PROGRAM = Path(sys.executable).name
FIRST_NUMBER = 1000  # of the marks, routing tables and queues; each subnet has two
MAC_ADDRESS = "02:00:00:00:00:01"
START_S = 30


class CarriedBytes(NamedTuple):
    sent: int  # by Quorate
    received: int


def list_rules(lab: Lab) -> tuple[int, list[tuple[str, str]]]:
    """Return the first queue of the link, and each command with the one that reverses it.

    TCP sends no more while a few of its packets wait on their way out. So packets to the nodes first pass a pair of
    devices, and wait as packets that have come in.
    """
    subnet, port = IPv4Network((lab.nodes[0].address, 24), strict=False), urlsplit(lab.s3.endpoint).port
    number = FIRST_NUMBER + 2 * subnet.network_address.packed[2]
    out, back, queue = f"qlink{number}a", f"qlink{number}b", "-j NFQUEUE --queue-bypass --queue-num"
    marked, store = f"-m connmark --mark {number}", "-i lo -d 127.0.0.1 -p tcp"
    filters = (  # each is inserted before the earlier ones
        f"FORWARD -i {back} -j ACCEPT",
        f"POSTROUTING -t nat -o {out} -j ACCEPT",
        f"PREROUTING -t mangle -i {back} {queue} {number}",
        f"INPUT -t mangle -s {subnet} {marked} {queue} {number + 1}",
        f"INPUT -t mangle {store} --dport {port} {queue} {number}",
        f"INPUT -t mangle {store} --sport {port} {queue} {number + 1}",
        f"PREROUTING -t mangle {store} -m multiport --ports {port} --tcp-flags SYN SYN -j TCPMSS --set-mss 1460",
        f"OUTPUT -t mangle -d {subnet} {marked} -j MARK --set-mark {number}",
        f"OUTPUT -t mangle -d {subnet} -p tcp --syn -m dscp ! --dscp {NEAR_DSCP} -j CONNMARK --set-mark {number}",
    )
    route = f"iif lo fwmark {number} lookup {number}"
    return number, [
        (f"ip link add {out} type veth peer name {back}", f"ip link delete {out}"),
        *((f"ip link set {each} address {MAC_ADDRESS} arp off up", "") for each in (out, back)),
        (f"ip address add {subnet[1]}/32 dev {back}", ""),
        (f"sysctl net.ipv4.conf.{back}.accept_local=1 net.ipv4.conf.{back}.rp_filter=2", ""),
        (f"ip route add {subnet} dev {out} table {number}", ""),
        (f"ip rule add {route}", f"ip rule delete {route}"),
        *((f"iptables -w -I {each}", f"iptables -w -D {each}") for each in filters),
    ]


def require_root() -> None:
    if os.geteuid():
        raise LabError("a link changes routes and firewall rules of this machine, so it needs root")


def start_link(lab: Lab, link: Link) -> None:
    """Start the link in place of any earlier one. A connection to a node that was opened without one stays near."""
    require_root()
    if packages := apt.missing_packages(PACKAGES):
        apt.install_packages(packages, print)
    first_queue, rules = list_rules(lab)
    folder, undo = lab.folder / "link", [each for _, each in reversed(rules) if each]
    stop_link(lab.folder)
    run_commands(undo, check=False)  # a lab whose folder was deleted leaves its rules
    folder.mkdir()
    (folder / "undo").write_text("\n".join(undo))
    arguments = (json.dumps(asdict(link)), str(first_queue), str(folder / "counts"))
    argv = (sys.executable, "-m", "deploy.lab.link_queue", *arguments)
    (folder / "pid").write_text(str(start_detached(argv, folder / "log", {"PYTHONPATH": str(HOME.parent)})))
    if not poll_until((folder / "counts").exists, START_S):
        raise LabError(f"the link does not start: {last_line(folder / 'log')}")
    run_commands([each for each, _ in rules], check=True)


def stop_link(lab_folder: Path) -> None:
    folder = lab_folder / "link"
    if (folder / "undo").exists():
        run_commands((folder / "undo").read_text().splitlines(), check=False)
    if pid := find_link_process(lab_folder):
        end_process(pid, PROGRAM)
    shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def run_link(lab: Lab, link: Link) -> Iterator[None]:
    try:
        start_link(lab, link)
        yield
    finally:
        stop_link(lab.folder)


def find_link_process(lab_folder: Path) -> int | None:
    pid_file = lab_folder / "link/pid"
    return pid if pid_file.exists() and is_running(pid := int(pid_file.read_text()), PROGRAM) else None


def drop_link(lab: Lab) -> None:
    """Let the link lose all packets for its `drop_s`, from now on."""
    if not (pid := find_link_process(lab.folder)):
        raise LabError(f"{lab.name} has no link")
    os.kill(pid, signal.SIGUSR1)


def read_carried_bytes(lab: Lab) -> CarriedBytes:
    """Return the sizes of all packets so far. The counts are at most 0.2 s old."""
    return CarriedBytes(*json.loads((lab.folder / "link/counts").read_text()))


def run_commands(commands: list[str], *, check: bool) -> None:
    for command in commands:
        result = subprocess.run(command.split(), capture_output=True, text=True, check=False)
        if check and result.returncode:
            raise LabError(f"this machine cannot give a lab a link: `{command}`: {result.stderr.strip()}")
