"""The chapters of the demo, in order. Each does one thing, shows it and checks it."""

import os
from dataclasses import dataclass
from typing import TYPE_CHECKING

from deploy.demo import world
from deploy.demo.workstation import FINDINGS, Workstation, get_workstation
from deploy.lab.lab import LabSpec, digest, load_records, up, wreck

if TYPE_CHECKING:
    from deploy.demo.narration import Teller
    from deploy.lab.lab import Digest, Lab

NAME = os.environ.get("QUORATE_DEMO_LAB", "demo-story")  # a test must not remove a demo that somebody has kept
SPEC = LabSpec(NAME, members=3, control_plane="systemd")
RECORDS = 40_000


@dataclass(frozen=True, slots=True)
class Contents:
    """What the cluster holds, as a client reads it."""

    keys: Digest
    objects: str


def tell_story(teller: Teller) -> None:
    lab = start_cluster(teller)
    backed_up = fill_cluster(teller, lab)
    workstation = get_workstation(lab)
    protect_cluster(teller, workstation)
    undelete_namespace(teller, lab, workstation)
    last_revision = wreck_cluster(teller, lab)
    diagnose_cluster(teller, workstation)
    restore_cluster(teller, workstation)
    check_cluster(teller, lab, backed_up, last_revision)


def start_cluster(teller: Teller) -> Lab:
    teller.begin_chapter(
        "A Kubernetes control plane on three machines",
        "Each node is a container with systemd, sshd, etcd and the control plane. An S3 server runs beside them.",
    )
    return up(SPEC, teller.show_progress)


def fill_cluster(teller: Teller, lab: Lab) -> Contents:
    load_records(lab, RECORDS)
    world.create_deployment(lab, "shop")
    contents = read_contents(lab)
    teller.show_fact(f"The cluster holds {contents.keys.keys:,} records, ConfigMaps and a Deployment.")
    return contents


def read_contents(lab: Lab) -> Contents:
    return Contents(digest(lab), world.hash_objects(lab))


def protect_cluster(teller: Teller, workstation: Workstation) -> None:
    teller.begin_chapter(
        "Two commands protect it", "Quorate reaches the nodes over SSH. Nothing is installed on them."
    )
    workstation.create_home()
    workstation.show_command(workstation.init_command)
    workstation.start_daemon()
    workstation.wait_for_first_backup(NAME)


def undelete_namespace(teller: Teller, lab: Lab, workstation: Workstation) -> None:
    teller.begin_chapter(
        "A mistake",
        f"A team creates the namespace {world.BLOG} after the backup, and somebody deletes it. Only the change log "
        "has it.",
    )
    world.create_blog(lab)
    before = world.read_blog(lab)
    world.delete_blog(lab)
    workstation.show_command(f"quorate undelete {NAME} --namespace {world.BLOG} --confirm {NAME}")
    teller.check_equal("the Secret, the ConfigMap and the Service are as before", before, world.read_blog(lab))


def wreck_cluster(teller: Teller, lab: Lab) -> int:
    """Return the last revision that a client has seen."""
    teller.begin_chapter(
        "The disaster",
        f"Clients write {world.LATE_KEYS} keys and a ConfigMap after the backup. Then two of the three members "
        "lose their data.",
    )
    world.write_late(lab)
    last_revision = world.read_revision(lab)
    wreck(lab, "quorum-loss")
    teller.check_equal("a write to etcd", "refused by every member", world.read_write_refusal(lab))
    return last_revision


def diagnose_cluster(teller: Teller, workstation: Workstation) -> None:
    teller.begin_chapter("The diagnosis", "Quorate asks every member, every node and the store. It changes nothing.")
    workstation.show_command("quorate", FINDINGS)


def restore_cluster(teller: Teller, workstation: Workstation) -> None:
    teller.begin_chapter(
        "The restore",
        "The surviving member would lose less. The demo restores the backup instead, to show that it works.",
    )
    workstation.show_command(f"quorate restore {NAME} --snapshot latest --confirm {NAME}")


def check_cluster(teller: Teller, lab: Lab, backed_up: Contents, last_revision: int) -> None:
    teller.begin_chapter("The proof", "A plain client of etcd and Kubernetes reads the cluster, without Quorate.")
    restored = read_contents(lab)
    teller.check_equal("the SHA-256 of the keys is as before", backed_up.keys.sha256[:16], restored.keys.sha256[:16])
    teller.check_equal("Kubernetes objects are as before", backed_up.objects, restored.objects)
    teller.check_equal("keys and objects that are left from after the backup", (0, 0), world.count_late_writes(lab))
    names = [node.name for node in lab.nodes]
    written = [world.write_and_read(lab, at, f"/quorate-story/proof-{at}", name) for at, name in enumerate(names)]
    teller.check_equal("members that accept a write", ", ".join(names), ", ".join(written))
    teller.check_above("the revision has not gone back", last_revision, world.read_revision(lab))
    teller.show_passed("the controllers work", world.create_deployment(lab, "after"))
    teller.show_fact(f"All {teller.checks} checks hold, after {teller.elapsed_s:.0f} s.")
