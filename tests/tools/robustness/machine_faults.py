"""The faults of machines that `make robustness` and `make year` share. Each acts only on a lab's own machines."""

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from deploy.lab.checks import has_ssh_banner
from deploy.lab.errors import LabError
from deploy.lab.machine import DATA_MOUNT
from deploy.lab.power import cut_nodes, cut_quorate
from deploy.lab.process import poll_until
from deploy.lab.supervised import get_supervisor
from deploy.lab.wreck import reboot_node, run_checked, start_node, stop_node
from tests.tools.robustness.product import Product
from tests.tools.robustness.write_count import NO_ROLLBACK, Rollback

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from deploy.lab.spec import Lab, Node

BOOT_S = 60
DISK, IMAGE, WITNESS = "/var/lib/lab-disk", "/var/lib/lab-image", ".lab-witness"
# The directory becomes a disk of its own while etcd runs, which keeps its open files.
ATTACH_DISK = f"""
[ ! -d {DISK} ] || exit 0
echo '{DISK} {DATA_MOUNT} none bind,nofail,x-systemd.before=local-fs.target 0 0' >> /etc/fstab
mv {DATA_MOUNT} {DISK}; mkdir {DATA_MOUNT}; mount {DATA_MOUNT}
systemctl daemon-reload
"""
# $1 is the unit that keeps etcd running. A mount point has the owner of its disk, so etcd could start beneath it.
STOP_ETCD = """
case $(systemctl is-active "$1") in active | activating) : > /run/lab-etcd-ran ;; esac
systemctl stop --no-block "$1"; pkill --signal KILL --full '^[^ ]*etcd( |$)' || true; systemctl stop "$1"
"""
UNMOUNT = f"""{STOP_ETCD}
umount --lazy {DATA_MOUNT}; chown --reference={DISK} {DATA_MOUNT}; chmod 700 {DATA_MOUNT}
"""
# What lies beneath the mount point is hidden for good, so it is removed: a later run must not find it.
MOUNT = f"""
mountpoint -q {DATA_MOUNT} || {{ {STOP_ETCD} find {DATA_MOUNT} -mindepth 1 -delete || true; mount {DATA_MOUNT}; }}
[ ! -e /run/lab-etcd-ran ] || {{ rm /run/lab-etcd-ran; systemctl start --no-block "$1"; }}
"""
# Without a rule of Quorate a flush would show nothing, so it waits for the first one.
FLUSH = """
systemd-run --quiet --collect --unit=lab-flush sh -c \
    'until nft list tables | grep -q quorate; do sleep 0.1; done; nft flush ruleset'
"""
TAKE_IMAGE = f"""
data={DISK}; [ -d $data ] || data={DATA_MOUNT}
paths="$data /var/lib/quorate /etc/systemd/system /etc/kubernetes"
mkdir -p {IMAGE} /var/lib/quorate
tar --create --sparse --absolute-names --file {IMAGE}/files.tar $paths || [ $? = 1 ]
echo "rm -rf $paths; tar --extract --absolute-names --file {IMAGE}/files.tar; rm -r {IMAGE}" > {IMAGE}/put-back
grep -q {IMAGE} /sbin/lab-init || sed -i '1a [ ! -e {IMAGE}/due ] || sh -e {IMAGE}/put-back' /sbin/lab-init
"""


@dataclass(slots=True)
class Machines:
    """The machines that a fault strikes, and what the judge has to know of it."""

    lab: Lab
    nodes: Sequence[Node]
    imaged_at: float = 0.0
    rollback: Rollback = NO_ROLLBACK

    def run_on_each(self, action: Callable[[Lab, Node], object]) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(partial(action, self.lab), self.nodes))

    def run_script(self, script: str) -> None:
        unit = "kubelet.service" if self.lab.spec.control_plane == "static-pods" else "etcd.service"
        self.run_on_each(lambda lab, node: run_checked(lab, node, "sh", "-ec", script, "fault", unit))

    def wait_for_boot(self) -> None:
        if not poll_until(lambda: all(has_ssh_banner(node.address) for node in self.nodes), BOOT_S):
            raise LabError(f"the machines of {self.lab.name} have not booted after {BOOT_S} s")


@dataclass(frozen=True, slots=True)
class MachineFault:
    """`prepare` runs before the operation. A fault with `mend` lasts until the operator goes to the machines."""

    name: str
    strike: Callable[[Machines], None]
    prepare: Callable[[Machines], None] | None = None
    mend: Callable[[Machines], None] | None = None


def reboot_machines(machines: Machines) -> None:
    machines.run_on_each(reboot_node)
    machines.wait_for_boot()


def cut_power(machines: Machines) -> None:
    cut_nodes(machines.lab, machines.nodes)
    machines.run_on_each(start_node)
    machines.wait_for_boot()


def cut_quorate_power(machines: Machines) -> None:
    """The boot of that machine starts the daemon, as its unit would."""
    cut_quorate(machines.lab)
    Product(machines.lab).up()


def take_images(machines: Machines) -> None:
    """Copy what etcd and Quorate change on a node. All members stand still meanwhile, so the images fit together."""
    machines.imaged_at = time.monotonic()
    machines.run_script("kill -STOP $(pidof etcd)")
    try:
        machines.run_script(TAKE_IMAGE)
    finally:
        machines.run_script("kill -CONT $(pidof etcd)")


def roll_back_machines(machines: Machines) -> None:
    """Switch the machines off, and boot them from their images."""
    machines.run_script(f": > {IMAGE}/due")
    machines.run_on_each(stop_node)
    machines.rollback = Rollback(machines.imaged_at, time.monotonic(), read_stored_revisions(machines.lab))
    machines.run_on_each(start_node)
    machines.wait_for_boot()


def read_stored_revisions(lab: Lab) -> dict[str, int]:
    """Read the highest revision of each cluster id from the names of the backups and segments in the store."""
    root = lab.folder / "s3" / "data" / lab.s3.bucket / "quorate"
    backups = root.glob(f"{lab.name}/*/*/manifest.json")
    found = [(path.parents[1].name, path.parent.name.rpartition("-")[2]) for path in backups]
    segments = root.glob(f"_log/{lab.name}/*/*.seg")
    found += [(path.parent.name.rpartition("-")[2], path.name.split("-")[1]) for path in segments]
    return dict(sorted((str(int(cluster_id, 16)), int(revision)) for cluster_id, revision in found))


def build_script_action(script: str) -> Callable[[Machines], None]:
    return lambda machines: machines.run_script(script)


def mark_data(lab: Lab, witness: str) -> None:
    """Put a file into the data of every member. It follows that data through every rename."""
    path = f"{get_supervisor(lab.spec).data_dir}/member/{WITNESS}-{witness}"
    Machines(lab, lab.nodes).run_script(f": > {path}")


def has_marked_data(lab: Lab, node: Node, witness: str) -> bool:
    return bool(run_checked(lab, node, "sh", "-c", f"find {DATA_MOUNT}* {DISK} -name {WITNESS}-{witness} 2>&-; true"))


REBOOT = MachineFault("reboot", reboot_machines)
FLUSHED_FIREWALL = MachineFault(
    "flushed-firewall", build_script_action(FLUSH), mend=build_script_action("systemctl stop lab-flush || true")
)
ROLLED_BACK = MachineFault("rolled-back", roll_back_machines, prepare=take_images)
MISSING_MOUNT = MachineFault(
    "missing-mount", build_script_action(UNMOUNT), build_script_action(ATTACH_DISK), build_script_action(MOUNT)
)
MACHINE_FAULTS = (REBOOT, FLUSHED_FIREWALL, ROLLED_BACK, MISSING_MOUNT)
POWER_CUT = MachineFault("power-cut", cut_power)
QUORATE_POWER_CUT = MachineFault("power-cut-quorate", cut_quorate_power)
