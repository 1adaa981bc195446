"""The result of `quorate init`, as text and as JSON."""

import shlex
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from quorate.discovery.backup_settings import RETENTION_TEXT, Protection
from quorate.discovery.earlier_backups import has_leader
from quorate.errors import BadInput
from quorate.ssh_signatures import format_fingerprint
from worker.cli.common.options import to_json_value
from worker.cli.views.format import format_table
from worker.cli.views.terminal import join_lines
from worker.inventory_file import Settings, find_inventory_path
from worker.key_checks import describe_readable_key, format_chmod_command
from worker.runtime.daemon_status import is_daemon_running
from worker.service.setup.discovery import InitOptions, InitResult
from worker.service.setup.protection import ProtectionPlan, is_decryptable, list_newer_backups


def list_findings(options: InitOptions, result: InitResult) -> Iterator[str]:
    """List what keeps the cluster from being protected. Any finding gives exit code 3."""
    yield from result.findings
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
        yield from filter(None, (*describe_earlier_backups(plan), plan.store.note))
        yield from describe_newer_backups(plan, result.protection.trust if result.protection else ())
        for key in plan.keys:
            if problem := describe_readable_key(key.path):
                yield f"Run `{format_chmod_command(key.path)}`: {problem}."
    elif result.lacks_kubeconfig:  # a draft is not meant to be complete, so this is no finding there
        yield describe_missing_kubeconfig(options)
    yield from result.ssh_notes


def describe_missing_kubeconfig(options: InitOptions) -> str:
    return (
        "The nodes have no kubeconfig that can be copied. A restore is refused until you put the kubeconfig of an "
        f"administrator at {options.kubeconfig_copy}. For a new inventory, you can name it with --kubeconfig FILE."
    )


def describe_earlier_backups(plan: ProtectionPlan) -> Iterator[str]:
    earlier = plan.earlier
    if uncounted := len(earlier.manifests) - len(plan.counted):
        yield (
            f"Backups without a trusted signature: {uncounted}. They stay in the store, and a restore uses one only "
            "by its name and with a reason."
        )
    if sealed := sum(not is_decryptable(each, plan.keys) for each in earlier.manifests):
        yield f"Backups for another age key: {sealed}. To restore one, add its key to `backup.identities`."
    if unread := len(earlier.damaged) + len(earlier.archived):
        yield f"Damaged or archived records in the store: {unread}. See `quorate snapshots ls {plan.cluster}`."
    if plan.newest and plan.keys and len(plan.newest.recipients) > 1:
        yield "Earlier backups have several recipients, but new ones have one. Add the others to `backup.recipients`."


def describe_newer_backups(plan: ProtectionPlan, trust: tuple[str, ...]) -> Iterator[str]:
    for each in list_newer_backups(plan.signers, plan.counted):
        subject = "The NEWER backup" if plan.counted else "The backup"
        yield f"{subject} {each.describe(time.time())}. {each.format_trust_advice(trust)}".rstrip()


def format_next_command(options: InitOptions, result: InitResult) -> str:
    plan, name = options.plan, options.cluster.value
    if plan is None or result.protection is None:
        return f"quorate --config {shlex.quote(str(options.out))} doctor"
    quorate = "quorate" if is_default_inventory(options.out) else f"quorate --config {shlex.quote(str(options.out))}"
    is_running = is_daemon_running(Settings(options.out, result.content.inventory))
    start = f"{quorate} reload" if is_running else f"{quorate} up --detach"
    if plan.newest and result.protection.why_unscheduled:
        return f"{start}  # then, to bring the data back: {quorate} restore {name} --snapshot {plan.newest.id}"
    if not has_leader(result.met):
        then = (
            f"to bring the data back: {quorate} restore"
            if plan.newest
            else f"to see why etcd is down: {quorate} inspect"
        )
        return f"{start}  # then, {then} {name}"
    if plan.has_backups:
        return f"{start}  # then, to see the backups: {quorate} snapshots ls {name}"
    return start


def is_default_inventory(path: Path) -> bool:
    """Whether a command that is typed here finds this file without `--config`."""
    try:
        return find_inventory_path(None).resolve() == path
    except BadInput:
        return False


def init_result_json(options: InitOptions, result: InitResult) -> dict[str, Any]:
    name, plan = options.cluster.value, options.plan
    cluster = result.content.inventory.clusters[name]
    return {
        "config": str(options.out),
        "cluster": name,
        "members": [{"name": each.name, "host": each.host} for each in cluster.members],
        "copied": [str(path) for path in result.copied],
        "decide": [to_json_value(each) for each in result.content.decisions],
        "findings": list(list_findings(options, result)),
        "notes": list(filter(None, (*list_notes(options, result), result.key_advice))),
        "store": plan.store.settings.url if plan else None,
        "age_key": str(plan.keys[0].path) if plan else None,
        "trust": list(cluster.trust),
        "earlier_backups": len(plan.earlier.manifests) if plan else None,
        "next": format_next_command(options, result),
    }


def render_init_result(options: InitOptions, result: InitResult, operation: str) -> str:
    name, plan = options.cluster.value, options.plan
    cluster = result.content.inventory.clusters[name]
    roles = ", ".join(each.role for each in cluster.control_plane) or "no control plane on these nodes"
    rows = [
        ("cluster", f"{name}: {', '.join(each.name for each in cluster.members)}; {roles}"),
        *(describe_protection(plan, result.protection) if plan and result.protection else ()),
        *describe_copies(options, result),
        *(("finding", each) for each in list_findings(options, result)),
        *(("note", each) for each in list_notes(options, result)),
        ("record", operation),
    ]
    verb = "written" if options.existing is None else "extended"
    parts = [join_lines([f"{verb}  {options.out}"]) + "\n" + format_table(rows, "  ")]
    if decisions := result.content.decisions:
        table = [[f"line {each.line}", each.field.removeprefix("clusters."), each.what] for each in decisions]
        parts.append(f"Decide the lines that are marked DECIDE:\n{format_table(table, '  ')}")
    if plan:
        parts.append(join_lines(filter(None, (*describe_age_key(plan), result.key_advice))))
    return "\n\n".join([*parts, f"next: {format_next_command(options, result)}"])


def describe_protection(plan: ProtectionPlan, protection: Protection) -> Iterator[tuple[str, str]]:
    count, newest = len(plan.earlier.manifests), plan.newest
    found = f"; backups of {plan.cluster}: {count}" if plan.has_backups else ""
    yield "store", plan.store.settings.url + found + (f"; the newest that counts is {newest.id}" if newest else "")
    yield "backups", ("not scheduled" if protection.why_unscheduled else "every hour") + ", encrypted and signed"
    if protection.checks_signatures:
        yield "trust", ", ".join(("this machine", *map(format_fingerprint, protection.trust[1:])))
    else:
        yield "trust", "no signature is checked, so that the unsigned backups count"
    if plan.has_backups:
        yield "retention", "none, because the store has backups; to remove old ones, turn on `retention` in the file"
    else:
        yield "retention", RETENTION_TEXT


def describe_copies(options: InitOptions, result: InitResult) -> Iterator[tuple[str, str]]:
    folder = format_path(options.pki)
    if result.copied:
        names = ", ".join(path.name for path in result.copied)
        yield "copied", f"{names} from a node to {folder}; they give full access to the cluster"
    if options.plan and options.plan.store.keys:
        yield "copied", f"the S3 keys from your environment to {folder}, where the daemon reads them"


def describe_age_key(plan: ProtectionPlan) -> Iterator[str]:
    key = plan.keys[0]
    if key.is_new:
        yield f"Copy {format_path(key.path)} to a safe place outside this machine now, such as a password manager."
    else:
        yield f"The daemon reads the key from {format_path(key.path)}. Leave it there, and keep a copy elsewhere."
    yield "If you lose this machine and have no copy of that key, nobody can decrypt the backups."


def format_path(path: Path) -> str:
    """Shorten a path below the current directory."""
    return f"./{path.relative_to(Path.cwd())}" if path.is_relative_to(Path.cwd()) else str(path)
