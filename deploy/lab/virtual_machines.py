"""A lab of virtual machines under QEMU's software emulation: `python -m deploy.lab.virtual_machines`.

Unlike a container, each machine has its own kernel, so it has SELinux, cgroup v2 and a page cache to lose.
The machines are in a network namespace without a way out. Quorate has to run in that namespace too.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab import apt
from deploy.lab.binaries import ETCD, make_recipe
from deploy.lab.cache import get_cache
from deploy.lab.disks import find_disk_problem
from deploy.lab.errors import LabError
from deploy.lab.image import hash_image_sources
from deploy.lab.pki import create_authority, write_secret
from deploy.lab.process import GRACE_S, is_running, poll_until, run_program, start_detached
from deploy.lab.ssh import ssh_key, write_identity, write_known_hosts
from deploy.lab.virtual_machine_image import FILE_CONTEXTS, create_disk, get_log_path, make_image, run_with_own_mounts

if TYPE_CHECKING:
    from deploy.lab.pki import Authority
    from deploy.lab.process import Say
    from deploy.lab.ssh import SshKey

QEMU = "qemu-system-x86_64"
PACKAGES = {
    QEMU: "qemu-system-x86",
    "debootstrap": "debootstrap",
    "ip": "iproute2",
    "ssh": "openssh-client",
}
RELEASE = ETCD["3.6"]
SUBNET = "10.99.0"
BOOT_S = 600  # emulation is slow, and slower on a busy host
# With `norandmaps`, a program has the same addresses at each start, so QEMU need not translate it again.
KERNEL_OPTIONS = (
    "root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 systemd.ssh_auto=no mitigations=off norandmaps "
    "security=selinux enforcing=1"
)

_ADD_FILES = f"""
mount -o loop "$1/root.img" "$1/mount"
mount -o loop "$1/data.img" "$1/mount/var/lib/etcd"
cp --recursive "$1/files/." "$1/mount"
cp "$2/etcd" "$2/etcdctl" "$2/etcdutl" "$1/mount/usr/local/bin"
chroot "$1/mount" sh -ec 'chown etcd: /var/lib/etcd /etc/etcd/etcd.key; chmod 700 /var/lib/etcd
  setfiles -F -m {FILE_CONTEXTS} /etc /root /usr/local/bin /var/lib/etcd'
umount --recursive "$1/mount"
"""


@dataclass(frozen=True, slots=True)
class VirtualMachine:
    """One member of etcd. Its folder has its disks, the pid of its QEMU and the log of its console."""

    number: int
    folder: Path

    @property
    def name(self) -> str:
        return f"vm-{self.number}"

    @property
    def address(self) -> str:
        return f"{SUBNET}.{10 + self.number}"


@dataclass(frozen=True, slots=True)
class VirtualLab:
    """The machines in one folder, which also has the SSH key of root and a client certificate of etcd."""

    folder: Path

    @property
    def namespace(self) -> Path:
        return Path("/run/netns") / f"quorate-lab-{hash_image_sources(bytes(self.folder))}"

    @property
    def machines(self) -> list[VirtualMachine]:
        return [self.get_machine(int(path.name[3:])) for path in sorted(self.folder.glob("vm-?"))]

    def get_machine(self, number: int) -> VirtualMachine:
        return VirtualMachine(number, self.folder / f"vm-{number}")

    def build_command(self, *argv: str) -> list[str]:
        """Build a command that runs in the lab's network. `ip netns exec` would keep all mounts of the host busy."""
        return ["nsenter", f"--net={self.namespace}", *argv]

    def build_login(self, machine: VirtualMachine, *words: str) -> list[str]:
        return self.build_command("ssh", "-F", str(self.folder / "ssh_config"), f"root@{machine.address}", *words)

    def run_script(self, machine: VirtualMachine, script: str) -> str:
        """Run a script as root on a machine, and return its output."""
        done = subprocess.run(
            self.build_login(machine, "sh -e"), input=script, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise LabError(f"`{script}` exited {done.returncode} on {machine.name}: {done.stderr.strip()[-300:]}")
        return done.stdout.strip()

    def read_boot_id(self, machine: VirtualMachine) -> str:
        """Return the id of the current boot, or nothing if SSH does not answer."""
        try:
            return self.run_script(machine, "cat /proc/sys/kernel/random/boot_id")
        except LabError:
            return ""

    def wait_for_boot(self, machine: VirtualMachine, former_boot_id: str = "") -> None:
        """Wait until SSH answers. etcd may not run yet."""

        def has_booted() -> bool:
            if not find_qemu(machine):
                raise LabError(f"the QEMU of {machine.name} has ended; see {machine.folder / 'qemu.log'}")
            return self.read_boot_id(machine) not in {"", former_boot_id}

        if not poll_until(has_booted, BOOT_S, poll_s=1):
            raise LabError(f"{machine.name} did not boot within {BOOT_S} s; see {machine.folder / 'console.log'}")

    def reboot(self, machine: VirtualMachine) -> None:
        boot_id = self.read_boot_id(machine)
        self.run_script(machine, "systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1 systemctl reboot")
        self.wait_for_boot(machine, boot_id)

    def power_on(self, machine: VirtualMachine, *, ends_with_caller: bool = False) -> None:
        """Start QEMU, unless it runs. With `ends_with_caller`, a test that is killed leaves no machine running."""
        if find_qemu(machine):
            return
        guard = ("setpriv", "--pdeathsig", "KILL") if ends_with_caller else ()
        argv = self.build_command(*guard, *build_qemu_command(machine, self.folder))
        (machine.folder / "pid").write_text(str(start_detached(argv, machine.folder / "qemu.log")))
        poll_until(lambda: bool(find_qemu(machine)), GRACE_S)


def find_obstacle(say: Say) -> str:
    """Return why this host cannot run the lab, or nothing."""
    if os.geteuid():
        return "virtual machines need root"
    if os.uname().machine != "x86_64":
        return "the image of the virtual machines can be built only on x86-64"
    if not Path("/dev/net/tun").exists() or not succeeds("unshare", "--net", "--mount", "true"):
        return "virtual machines need /dev/net/tun, and namespaces for the network and for mounts"
    if not shutil.which("apt-get"):
        return "the image of the virtual machines needs apt"
    return find_disk_problem("xfs", say)


def succeeds(*argv: str) -> bool:
    return bool(shutil.which(argv[0])) and not subprocess.run(argv, capture_output=True, check=False).returncode


def create_lab(lab: VirtualLab, members: int, say: Say) -> None:
    """Make the network and the disks of a new cluster, in place of an earlier one. The machines are off."""
    if obstacle := find_obstacle(say):
        raise LabError(obstacle)
    if packages := apt.missing_packages(PACKAGES):
        apt.install_packages(packages, say)
    image = make_image(say)
    make_recipe(RELEASE, say)
    remove_lab(lab)
    machines = [lab.get_machine(number) for number in range(1, members + 1)]
    authority, identity, host_keys = create_authority("etcd"), ssh_key(), {each: ssh_key() for each in machines}
    write_client_files(lab, authority, identity, host_keys)
    for name in ("vmlinuz", "initrd.img"):
        shutil.copy(image / name, lab.folder)
    for machine in machines:
        write_login_files(machine, identity, host_keys[machine])
        write_etcd_files(machine, machines, authority)
        create_disks(machine, image, say)
    create_network(lab, say)


def write_client_files(
    lab: VirtualLab, authority: Authority, identity: SshKey, host_keys: dict[VirtualMachine, SshKey]
) -> None:
    write_identity(lab.folder, identity)
    write_known_hosts(lab.folder, {machine.address: key for machine, key in host_keys.items()})
    (lab.folder / "ssh_config").write_text(
        f'IdentityFile "{lab.folder}/id_ed25519"\nUserKnownHostsFile "{lab.folder}/known_hosts"\n'
        "IdentitiesOnly yes\nBatchMode yes\nConnectTimeout 60\nServerAliveInterval 20\n"
    )
    (lab.folder / "ca.crt").write_bytes(authority.pair.cert)
    authority.sign("lab").write(lab.folder, "client")


def write_login_files(machine: VirtualMachine, identity: SshKey, host_key: SshKey) -> None:
    files = machine.folder / "files"
    write_secret(files / "root/.ssh/authorized_keys", identity.public + b"\n")
    write_secret(files / "etc/ssh/ssh_host_ed25519_key", host_key.private)
    write_text(files / "etc/hostname", f"{machine.name}\n")
    network = f"[Match]\nName=eth0\n[Network]\nAddress={machine.address}/24\nLinkLocalAddressing=no\n"
    write_text(files / "etc/systemd/network/lab.network", network)


def write_etcd_files(machine: VirtualMachine, members: list[VirtualMachine], authority: Authority) -> None:
    files, url = machine.folder / "files", f"https://{machine.address}"
    authority.sign(machine.name, hosts=(machine.address, "127.0.0.1")).write(files / "etc/etcd", "etcd")
    (files / "etc/etcd/ca.crt").write_bytes(authority.pair.cert)
    tls = {
        "CLIENT_CERT_AUTH": "true",
        "TRUSTED_CA_FILE": "/etc/etcd/ca.crt",
        "CERT_FILE": "/etc/etcd/etcd.crt",
        "KEY_FILE": "/etc/etcd/etcd.key",
    }
    settings = {
        "NAME": machine.name,
        "DATA_DIR": "/var/lib/etcd",
        "INITIAL_CLUSTER": ",".join(f"{each.name}=https://{each.address}:2380" for each in members),
        "INITIAL_CLUSTER_STATE": "new",
        "HEARTBEAT_INTERVAL": "300",
        "ELECTION_TIMEOUT": "3000",
        "LISTEN_CLIENT_URLS": f"{url}:2379,https://127.0.0.1:2379",
        "ADVERTISE_CLIENT_URLS": f"{url}:2379",
        "LISTEN_PEER_URLS": f"{url}:2380",
        "INITIAL_ADVERTISE_PEER_URLS": f"{url}:2380",
        **tls,
        **{f"PEER_{name}": value for name, value in tls.items()},
    }
    write_text(files / "etc/default/etcd", "".join(f"ETCD_{name}={value}\n" for name, value in settings.items()))


def write_text(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def create_disks(machine: VirtualMachine, image: Path, say: Say) -> None:
    """Give etcd a disk of its own, so that its syncs do not save the files of others too."""
    run_program(["cp", "--sparse=always", str(image / "root.img"), str(machine.folder)], machine.folder / "log", say)
    create_disk(machine.folder / "data.img", say)
    (machine.folder / "mount").mkdir()
    run_with_own_mounts(_ADD_FILES, machine.folder, RELEASE.folder, say=say)


def create_network(lab: VirtualLab, say: Say) -> None:
    log = lab.folder / "network.log"
    run_program(["ip", "netns", "add", lab.namespace.name], log, say)
    commands = ["link set lo up", "link add lan type bridge", f"address add {SUBNET}.1/24 dev lan", "link set lan up"]
    for machine in lab.machines:
        commands += [f"tuntap add {machine.name} mode tap", f"link set {machine.name} master lan up"]
    for command in commands:
        run_program(lab.build_command("ip", *command.split()), log, say)


def build_qemu_command(machine: VirtualMachine, kernel_folder: Path) -> list[str]:
    """`cache=unsafe` ignores the guest's flushes. A power-off keeps what QEMU has written, since the host runs on."""
    root, data = (
        f"file={machine.folder / name},format=raw,if=virtio,cache=unsafe" for name in ("root.img", "data.img")
    )
    return [
        *(QEMU, "-name", str(machine.folder), "-accel", "tcg", "-machine", "q35", "-m", "1024", "-smp", "1"),
        *("-nodefaults", "-display", "none", "-serial", f"file:{machine.folder / 'console.log'}"),
        *("-kernel", str(kernel_folder / "vmlinuz"), "-initrd", str(kernel_folder / "initrd.img")),
        *("-append", KERNEL_OPTIONS, "-drive", root, "-drive", data, "-device", "virtio-rng-pci"),
        *("-netdev", f"tap,id=lan,ifname={machine.name},script=no,downscript=no"),
        *("-device", f"virtio-net-pci,netdev=lan,mac=52:54:00:00:00:0{machine.number},romfile="),
    ]


def find_qemu(machine: VirtualMachine) -> int | None:
    """Return the pid of the machine's QEMU, if that pid is still the QEMU of this machine."""
    try:
        pid = int((machine.folder / "pid").read_text())
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
    except OSError, ValueError:
        return None
    return pid if bytes(machine.folder) in words and is_running(pid, QEMU) else None


def power_off(machine: VirtualMachine) -> None:
    """Kill QEMU. The machine loses all that it has not written to its disks."""
    if not (pid := find_qemu(machine)):
        return
    os.kill(pid, signal.SIGKILL)
    if not poll_until(lambda: has_ended(pid), BOOT_S):
        raise LabError(f"the QEMU of {machine.name} (pid {pid}) does not end")


def has_ended(pid: int) -> bool:
    """Tell whether all threads have ended. Until then, QEMU has its disks locked."""
    return not is_running(pid, QEMU) and len(list(Path(f"/proc/{pid}/task").glob("*"))) <= 1


def remove_lab(lab: VirtualLab) -> None:
    for machine in lab.machines:
        power_off(machine)
    if lab.namespace.exists():
        run_program(["ip", "netns", "delete", lab.namespace.name], get_log_path(), print)
    shutil.rmtree(lab.folder, ignore_errors=True)


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m deploy.lab.virtual_machines", description="A lab under QEMU.")
    verbs = parser.add_subparsers(dest="verb", required=True)
    up = verbs.add_parser("up", help="Start a new cluster, in place of an earlier one.")
    up.add_argument("--members", type=int, default=1, choices=(1, 3))
    verbs.add_parser("down", help="Remove the machines and their network.")
    for verb, text in {"off": "Cut the power of a machine.", "on": "Switch a machine on."}.items():
        verbs.add_parser(verb, help=text).add_argument("machine", type=int)
    login = verbs.add_parser("ssh", help="Log in to a machine as root, or run a command there.")
    login.add_argument("machine", type=int)
    login.add_argument("command", nargs=argparse.REMAINDER)
    run = verbs.add_parser("run", help="Run a command, or else a shell, in the network of the machines.")
    run.add_argument("command", nargs=argparse.REMAINDER)
    return parser


def run_verb(lab: VirtualLab, options: argparse.Namespace) -> int:
    if options.verb not in {"up", "down"} and not lab.namespace.exists():
        raise LabError("there are no virtual machines; start them with `up`")
    machines = [lab.get_machine(options.machine)] if "machine" in options else []
    if machines and machines[0] not in lab.machines:
        raise LabError(f"there is no machine {options.machine}")
    match options.verb:
        case "up":
            create_lab(lab, options.members, say)
            start_machines(lab, lab.machines)
        case "down":
            remove_lab(lab)
        case "on":
            start_machines(lab, machines)
        case "off":
            power_off(machines[0])
        case "ssh":
            return subprocess.call(lab.build_login(machines[0], *options.command))
        case "run":
            return subprocess.call(lab.build_command(*options.command))
    return 0


def start_machines(lab: VirtualLab, machines: list[VirtualMachine]) -> None:
    for machine in machines:
        lab.power_on(machine)
    for machine in machines:
        lab.wait_for_boot(machine)
        say(f"lab: {machine.name} answers as root@{machine.address}, with the key {lab.folder / 'id_ed25519'}")


def say(line: str) -> None:
    print(line, flush=True)


def main() -> int:
    try:
        return run_verb(VirtualLab(get_cache() / "virtual-lab"), build_parser().parse_args())
    except LabError as error:
        print(f"lab: {error}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
