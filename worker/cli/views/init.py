"""The result of `quorate init` as text."""

from collections.abc import Iterator
from pathlib import Path

from quorate.backup.store_costs import describe_month_costs
from quorate.cluster.discovery.backup_settings import RETENTION_TEXT, Protection
from quorate.common.ssh_signatures import format_fingerprint
from quorate.common.times import format_utc_minute
from worker.cli.views.status import render_overview
from worker.cli.views.terminal import ViewStyle, format_table, join_lines
from worker.service.diagnosis.overview import Overview
from worker.service.doctor.diagnosis import has_outage
from worker.service.setup.discovery import InitOptions, InitResult
from worker.service.setup.findings import advise_after_init, list_findings, list_notes, list_setup_findings
from worker.service.setup.keys import describe_ca_keys
from worker.service.setup.protection import ProtectionPlan

CONSOLE_TEXT = "on, only for this machine; `quorate console` opens it while the daemon runs"


def render_init_result(
    options: InitOptions, result: InitResult, overview: Overview | None, operation: str, style: ViewStyle
) -> str:
    """Render what was written. In an incident that is short, and the diagnosis ends the screen."""
    is_incident = overview is not None and (result.is_incident or has_outage(overview))
    is_short = is_incident and not (style.is_verbose or options.is_lost_site)
    setup = render_short_setup(options, result, style) if is_short else render_setup(options, result, operation)
    if overview and is_incident and (result.is_incident or not result.is_empty):
        return f"{setup}\n\n{render_overview(overview, style)}"
    return f"{setup}\n\n{style.format_next(advise_after_init(options, result, overview), 0)}"


def render_short_setup(options: InitOptions, result: InitResult, style: ViewStyle) -> str:
    plan = options.plan
    assert plan
    key = format_path(plan.keys[0].path)
    key_advice = f"Copy {key} to a safe place outside this machine. Only that key decrypts the backups."
    lines = ", ".join(str(each.line) for each in result.content.decisions)
    rows = [
        ("cluster", describe_cluster(options, result)),
        ("store", describe_store(plan)),
        *([("key", key_advice)] if plan.keys[0].is_new else []),
        *([("key", result.key_advice)] if result.key_advice else []),
        *([("check", f"The lines that are marked DECIDE could not be confirmed: {lines}.")] if lines else []),
        *(("finding", each) for each in list_setup_findings(options, result)),
        *(("note", each) for each in list_notes(options, result)),
    ]
    return f"{format_heading(options)}\n{format_table(rows, '  ', style.columns)}"


def format_heading(options: InitOptions) -> str:
    return join_lines([f"{'written' if options.existing is None else 'extended'}  {options.inventory_path}"])


def describe_cluster(options: InitOptions, result: InitResult) -> str:
    cluster = result.content.inventory.clusters[options.cluster.value]
    distribution = cluster.own_distribution
    roles = ", ".join(each.role for each in cluster.control_plane) or "no control plane on these nodes"
    control_plane = f"servers of {distribution.title}" if distribution else roles if cluster.has_nodes else "no SSH"
    return f"{options.cluster.value}: {', '.join(each.name for each in cluster.members)}; {control_plane}"


def render_setup(options: InitOptions, result: InitResult, operation: str) -> str:
    plan, cluster = options.plan, result.content.inventory.clusters[options.cluster.value]
    describe_backups = describe_lost_cluster if options.is_lost_site else describe_protection
    if result.content.has_defaults and not options.is_lost_site:
        describe_backups = describe_shared_protection
    rows = [
        ("cluster", describe_cluster(options, result)),
        *([("file", result.content.cluster_file[0])] if result.content.cluster_file else []),
        *(describe_backups(plan, result.protection) if plan and result.protection else ()),
        *(("CA keys", each) for each in describe_ca_keys(cluster) if plan and cluster.has_nodes),
        *describe_copies(options, result),
        *([("console", CONSOLE_TEXT)] if options.existing is None else []),
        *([("notify", describe_webhooks(result))] if plan and options.existing is None else []),
        *(("finding", each) for each in list_findings(options, result)),
        *(("note", each) for each in list_notes(options, result)),
        ("record", operation),
    ]
    parts = [f"{format_heading(options)}\n{format_table(rows, '  ')}"]
    if decisions := result.content.decisions:
        table = [[f"line {each.line}", each.field.removeprefix("clusters."), each.what] for each in decisions]
        parts.append(f"Decide the lines that are marked DECIDE:\n{format_table(table, '  ')}")
    if plan:
        parts.append(join_lines(filter(None, (*describe_age_key(plan), result.key_advice))))
    return "\n\n".join(parts)


def describe_webhooks(result: InitResult) -> str:
    forms = ", ".join(each.form for each in result.content.inventory.notify.webhooks)
    return f"a webhook of the form {forms}" if forms else "nobody; to learn of failures, see `quorate page notify`"


def describe_store(plan: ProtectionPlan) -> str:
    count, newest = len(plan.earlier.manifests), plan.newest
    backups_text = f"; backups of {plan.cluster}: {count}" if plan.has_backups else ""
    return plan.store.settings.url + backups_text + (f"; the newest that counts is {newest.id}" if newest else "")


def describe_protection(plan: ProtectionPlan, protection: Protection) -> Iterator[tuple[str, str]]:
    yield "store", describe_store(plan)
    yield "backups", ("not scheduled" if protection.why_unscheduled else "every hour") + ", encrypted and signed"
    if not protection.why_unscheduled:
        yield (
            "continuous",
            "on: writes are stored within 2 s (heartbeats and events wait up to 60 s), and kept for 7 days",
        )
    yield "trust", describe_trust(protection)
    if plan.has_backups:
        yield "retention", "none, because the store has backups; to remove old ones, turn on `retention` in the file"
    else:
        yield "retention", RETENTION_TEXT
    if plan.store.settings.takes_requests and not protection.why_unscheduled:
        yield from (("costs", each) for each in describe_month_costs())


def describe_shared_protection(plan: ProtectionPlan, protection: Protection) -> Iterator[tuple[str, str]]:
    """Leave out the rows that the `defaults` of the inventory may have changed."""
    certain_rows = ("store", "retention") if plan.has_backups else ("store",)
    yield from (row for row in describe_protection(plan, protection) if row[0] in certain_rows)
    yield "settings", "the `defaults` of the inventory apply; `quorate config show` prints the result"


def describe_lost_cluster(plan: ProtectionPlan, protection: Protection) -> Iterator[tuple[str, str]]:
    assert plan.newest
    yield "store", plan.store.settings.url
    yield "backup", f"{plan.newest.id} of {format_utc_minute(plan.newest.created_at)} is the newest that counts"
    yield "settings", f"those of {plan.cluster} at that time, with the new machines"
    yield "trust", describe_trust(protection)


def describe_trust(protection: Protection) -> str:
    return ", ".join(("this machine", *map(format_fingerprint, protection.trust[1:])))


def describe_copies(options: InitOptions, result: InitResult) -> Iterator[tuple[str, str]]:
    folder = format_path(options.pki)
    if result.copied_paths:
        names = ", ".join(path.name for path in result.copied_paths)
        yield "copied", f"{names} from a node to {folder}; they give full access to the cluster"
    if options.plan and options.plan.store.keys:
        keys = options.plan.store.settings.keys_title
        pronoun = "them" if len(options.plan.store.keys) > 1 else "it"
        yield "copied", f"{keys} from your environment to {folder}, where the daemon reads {pronoun}"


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
