"""One function for each kind of step. Quorate is used only through its command line and its inventory.

A gate is overridden only where the runbook says that it refuses in this situation.

These gates are overridden:

- `quorum-healthy`, when a serving cluster is restored.
- `second-etcd`, when the cluster of `kubespray` is restored or a member leaves it.
- `not-worth-it`, when the small database is maintained.
- `single-member`, when the only member has to restart.
- `disk-slow` and `far`, when a node joins, because all nodes of a lab share one disk and the processors.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from pyrage import x25519

from deploy.lab.binaries import ETCD
from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.pki import write_secret
from deploy.lab.process import poll_until
from deploy.lab.quorate_yaml import edit_cluster
from deploy.lab.ready import api_identity
from deploy.lab.wreck import wipe_data
from tests.tools.year import administrator
from tests.tools.year.advice import follow_advice
from tests.tools.year.checker import compare_values
from tests.tools.year.client_data import NAMESPACES, mark_revision, read_secrets, write_changes, write_secrets
from tests.tools.year.incidents import (
    begin_with_empty_machine,
    corrupt_members,
    lose_quorum,
    meet_pair,
    meet_two_faults,
)
from tests.tools.year.inventory import add_members, format_distant_cron
from tests.tools.year.labs import NEXT_ETCD, count_fixed_members
from tests.tools.year.machine_step import meet_machine_fault
from tests.tools.year.restores import judge_restore
from tests.tools.year.site import POLL_S, Backup, poll_flaws
from tests.tools.year.site_loss import lose_site

if TYPE_CHECKING:
    from collections.abc import Callable

    from deploy.lab.spec import Node
    from tests.tools.year.site import Site

SHARED_MACHINE = ("disk-slow", "far")  # all nodes of a lab share one disk and the processors
RELOAD_S = 30
DELETION_S = 180


def take_backup(site: Site, _: str) -> None:
    snapshot = site.require("backup", site.cluster, outcome="verified")["snapshot"]
    site.backups[site.number] = Backup(snapshot, site.expected.data)


def maintain_cluster(site: Site, _: str) -> None:
    site.run_operation("maintain", outcome="maintained", gates=("not-worth-it", *list_restart_gates(site)))


def list_restart_gates(site: Site) -> tuple[str, ...]:
    return ("single-member",) if len(site.expected.members) == 1 else ()


def rotate_certificates(site: Site, _: str) -> None:
    site.run_operation("rotate-certificates", outcome="rotated")
    site.expected = replace(site.expected, new_certificates=True)


def rotate_authority(site: Site, _: str) -> None:
    advice = site.run_operation("rotate-authority", outcome="rotated", gates=list_restart_gates(site))
    site.expected = replace(site.expected, new_certificates=True, new_authority=True)
    administrator.renew_named_pairs(site.lab, advice)


def upgrade_etcd(site: Site, _: str) -> None:
    release = ETCD[NEXT_ETCD]
    source = () if site.lab.spec.control_plane == "static-pods" else ("--release", str(release.folder))
    site.run_operation("upgrade", release.version, *source, outcome="upgraded", gates=list_restart_gates(site))
    site.release, site.expected = release, replace(site.expected, version=release.version)


def set_flags(site: Site, _: str) -> None:
    """Lower the quota by 1 MiB, so that each step of this kind leaves a value of its own."""
    quota_bytes, gates = site.expected.quota_bytes - (1 << 20), list_restart_gates(site)
    site.run_operation("set-flags", f"quota-backend-bytes={quota_bytes}", outcome="configured", gates=gates)
    site.expected = replace(site.expected, quota_bytes=quota_bytes)


def scale_cluster(site: Site, size: str) -> None:
    """Add two free machines, or remove the two oldest members that can leave."""
    members = site.expected.members
    if int(size) > len(members):
        change_members(site, "scale", "scaled", added=site.free[:2])
    else:
        change_members(
            site, "scale", "scaled", removed=members[count_fixed_members(site.lab.spec.control_plane) :][:2]
        )


def migrate_member(site: Site, position: str) -> None:
    change_members(site, "migrate", "migrated", added=site.free[:1], removed=(get_member(site, position),))


def get_member(site: Site, position: str) -> Node:
    return site.expected.members[int(position) - 1]


def change_members(
    site: Site, runbook: str, outcome: str, *, added: tuple[Node, ...] = (), removed: tuple[Node, ...] = ()
) -> None:
    for node in added:
        administrator.prepare_node(site.lab, node, site.release, site.expected.quota_bytes)
    add_members(site.lab, added)
    removals = [word for node in removed for word in ("--remove", node.name)]
    gates = (*(SHARED_MACHINE if added else ()), *(site.list_events_gates() if removed else ()))
    advice = site.run_operation(runbook, *removals, outcome=outcome, gates=gates)
    members = (*(each for each in site.expected.members if each not in removed), *added)
    site.expected, site.free = replace(site.expected, members=members), (*site.free[len(added) :], *removed)
    administrator.follow_members(site.lab, removed, advice)


def lose_member(site: Site, position: str) -> None:
    node = get_member(site, position)
    wipe_data(site.lab, node)
    site.wiped = True
    site.check_overview(lost=[node])
    site.run_operation("replace-member", *follow_advice(site, "replace-member"), outcome="replaced")


def restore_backup(site: Site, number: str) -> None:
    """Restore the backup of that step. If the step has failed to take one, take the one before it."""
    backup = site.backups[max(each for each in site.backups if each <= int(number))]
    with judge_restore(site, has_log=False) as restore:
        restore.pause_writer()
        restore.run("--snapshot", backup.snapshot, gates=("quorum-healthy", *site.list_events_gates()))
    site.expected = replace(site.expected, data=backup.data)


def restore_moment(site: Site, _: str) -> None:
    """Restore the revision after this step's writes, which no backup has. The writes after it have to go."""
    with judge_restore(site, has_log=True) as restore:
        revision = mark_revision(site.lab)
        write_changes(site.lab, site.expected.data, site.number + 2)  # it deletes what this step has added
        site.wait_for_log()
        restore.pause_writer()
        restore.run("--revision", str(revision), gates=("quorum-healthy", *site.list_events_gates()))


def undo_deletion(site: Site, _: str) -> None:
    """Create a namespace that no backup has, delete it, and get it back. All other data has to stay."""
    lab, namespace = site.lab, f"year-{site.number}"
    secrets = {f"secret-{number}": f"value {number} of {namespace}" for number in range(3)}
    api, path = Caller(lab.api_nodes[-1].api_url, api_identity(lab)), f"{NAMESPACES}/{namespace}"
    api.call("POST", NAMESPACES, {"metadata": {"name": namespace}})
    write_secrets(lab, lab.api_nodes[-1], {**secrets}, namespace)
    api.call("DELETE", path)
    if not poll_until(lambda: api.call("GET", path, fine=(200, 404))["kind"] == "Status", DELETION_S, POLL_S):
        raise LabError(f"the namespace {namespace} is still there {DELETION_S} s after its deletion")
    site.wait_for_log()
    words = ("--namespace", namespace, "--on-member", "--confirm", site.cluster)
    site.require("undelete", site.cluster, *words, outcome="undeleted")
    for node in lab.api_nodes:
        found = read_secrets(Caller(node.api_url, api_identity(lab)), namespace)
        site.flaws += compare_values(f"the API server on {node.name}: Secrets of {namespace}", secrets, found)


def edit_inventory(site: Site, what: str) -> None:
    """Move the schedule, and for `recipient` add a key too. No command tells the daemon."""
    cron = format_distant_cron(site.number)
    with edit_cluster(site.lab) as cluster:
        cluster["backup"]["schedule"] = {"cron": cron}
        if what == "recipient":
            identity, path = x25519.Identity.generate(), site.lab.folder / f"age-{site.number}.key"
            write_secret(path, f"{identity}\n".encode())
            cluster["backup"]["recipients"].append(str(identity.to_public()))
            site.identities.append(path)

    def judge() -> list[str]:
        timings = [each["timing"] for each in site.ask("schedule", "ls")[1].get("schedules") or ()]
        return [] if any(cron in each for each in timings) else [f"the schedule is {timings}, not {cron!r}"]

    site.flaws += poll_flaws(judge, RELOAD_S)


def restart_daemon(site: Site, how: str) -> None:
    if how == "kill":
        site.kill_daemon()
    else:
        site.require("down")
    site.start_daemon()


STEPS: dict[str, Callable[[Site, str], None]] = {
    "backup": take_backup,
    "maintain": maintain_cluster,
    "certificates": rotate_certificates,
    "authority": rotate_authority,
    "upgrade": upgrade_etcd,
    "set-flags": set_flags,
    "scale": scale_cluster,
    "migrate": migrate_member,
    "lose-member": lose_member,
    "lose-quorum": lose_quorum,
    "lose-site": lose_site,
    "edit": edit_inventory,
    "restart": restart_daemon,
    "restore": restore_backup,
    "moment": restore_moment,
    "deletion": undo_deletion,
    "empty-machine": begin_with_empty_machine,
    "corrupt": corrupt_members,
    "two-faults": meet_two_faults,
    "pair": meet_pair,
    "machines": meet_machine_fault,
}
