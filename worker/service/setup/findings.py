"""What a person has to know after `quorate init`: findings, notes, and the next command."""

import os
import re
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from activities.path_checks import path_exists
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import BadInput
from quorate.diagnosis.advisor import get_command_name
from quorate.diagnosis.recovery_sources import advise_own_file
from quorate.runbooks.table import get_abilities
from worker.inventory_file import find_inventory_path
from worker.key_checks import advise_chmod, describe_readable_key
from worker.service.diagnosis.overview import Overview, advise_next
from worker.service.setup.discovery import InitOptions, InitResult
from worker.service.setup.files import append_line
from worker.service.setup.protection import ProtectionPlan, is_decryptable, list_newer_backups


def list_findings(options: InitOptions, result: InitResult) -> Iterator[str]:
    """List what keeps the cluster from being protected. Any finding gives exit code 3."""
    yield from result.silences
    yield from list_setup_findings(options, result)


def list_setup_findings(options: InitOptions, result: InitResult) -> Iterator[str]:
    """List the findings that the diagnosis does not repeat."""
    if result.is_empty and not result.is_incident:
        yield (
            "etcd serves, but Kubernetes has no Nodes and no Deployments. If it had any, etcd has begun anew "
            "without its data, and you need a restore. If the cluster is new, run `quorate up --detach`."
        )
    yield from result.findings
    yield from (each.describe() for each in result.missing_packages if each.package.is_required)
    if result.protection and result.protection.why_unscheduled:
        yield (
            f"{result.protection.why_unscheduled}. It may have lost its data, so the schedule is off. Write "
            "`schedule: on` after the restore, or if the cluster has the right data. If the backups belong to a "
            "different cluster, give this one another name."
        )
    if options.plan and options.plan.store.finding:
        yield options.plan.store.finding
    if options.plan and result.lacks_kubeconfig:
        yield describe_missing_kubeconfig(options)


def list_notes(options: InitOptions, result: InitResult) -> Iterator[str]:
    if plan := options.plan:
        earlier = () if options.is_lost_site else describe_earlier_backups(plan)
        yield from filter(None, (*earlier, plan.store.note))
        yield from describe_newer_backups(plan, result.protection.trust if result.protection else ())
        for key in plan.keys:
            if problem := describe_readable_key(key.path):
                yield f"Run `{advise_chmod(key.path)}`: {problem}."
    elif result.lacks_kubeconfig:  # a draft is not meant to be complete, so this is no finding there
        yield describe_missing_kubeconfig(options)
    yield from result.notes
    yield from (each.describe() for each in result.missing_packages if not each.package.is_required)


def describe_missing_kubeconfig(options: InitOptions) -> str:
    return (
        "The nodes have no kubeconfig that can be copied. A restore is refused until you put the kubeconfig of an "
        f"administrator at {options.kubeconfig_copy}. For a new inventory, you can name it with --kubeconfig FILE."
    )


def describe_earlier_backups(plan: ProtectionPlan) -> Iterator[str]:
    earlier = plan.earlier
    if uncounted := len(earlier.manifests) - len(plan.trusted_backups):
        yield (
            f"Backups without a trusted signature: {uncounted}. They stay in the store, and a restore uses one only "
            "by its name and with a reason."
        )
    if undecryptable := sum(not is_decryptable(each, plan.keys) for each in earlier.manifests):
        yield f"Backups for another age key: {undecryptable}. To restore one, add its key to `backup.identities`."
    if unread := len(earlier.damaged) + len(earlier.archived):
        yield f"Damaged or archived records in the store: {unread}. See `quorate snapshots ls {plan.cluster}`."
    if plan.newest and plan.keys and len(plan.newest.recipients) > 1:
        yield "Earlier backups have several recipients, but new ones have one. Add the others to `backup.recipients`."


def describe_newer_backups(plan: ProtectionPlan, trust: tuple[str, ...]) -> Iterator[str]:
    for each in list_newer_backups(plan.signers, plan.trusted_backups):
        subject = "The NEWER backup" if plan.trusted_backups else "The backup"
        yield f"{subject} {each.describe(time.time())}. {each.format_trust_advice(trust)}".rstrip()


def advise_after_init(options: InitOptions, result: InitResult, overview: Overview | None) -> Advice:
    """Return the advice of the diagnosis. A draft has none, because it may lack the certificates."""
    if result.is_empty and not result.is_incident:
        return advise_own_file(options.cluster.value)
    advice = advise_next(overview) if overview else NO_ADVICE
    advises_backup = get_abilities(get_command_name(advice)).stores_backup
    if overview and advises_backup and overview.cluster_findings[0].id == "no-backup":
        return advise("reload", comment="the daemon then takes the first backup")
    return advice or advise("doctor")


def is_default_inventory(path: Path) -> bool:
    """Whether a command that is typed here finds this file without `--config`."""
    try:
        return find_inventory_path(None).resolve() == path
    except BadInput:
        return False


# Keep the keys that `quorate init` writes out of a git repository, in which the inventory itself may be kept.


def ignore_private_files(options: InitOptions) -> None:
    keys = (key.path for key in options.plan.keys) if options.plan else ()
    add_to_git_ignore(options.inventory_path.parent, (options.pki, options.state_dir, *keys))


def add_to_git_ignore(folder: Path, paths: Iterable[Path]) -> None:
    """Add the paths below the folder to its `.gitignore`, if the folder is in a repository."""
    if not any(os.access(each / ".git", os.F_OK) for each in (folder, *folder.parents)):
        return
    file = folder / ".gitignore"
    names = (str(each.relative_to(folder)) for each in paths if folder in each.parents)
    with suppress(OSError, BadInput):  # this must not end an `init` that has written its files
        present = file.read_text(errors="replace").splitlines() if path_exists(file) else []
        for line in ("/" + re.sub(r"([\\*?\[ ])", r"\\\1", name) for name in names):
            if line not in present:
                append_line(file, line)
