"""`quorate status`, or `quorate` alone: every cluster, its problems, and the one command to run next."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import typer

from quorate.errors import NoDaemon, QuorateError, StillRunning
from worker.cli.common.context import CliContext, cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, get_colours, get_columns, print_json, print_text
from worker.cli.page import format_page_hint
from worker.cli.views.open_operation import format_waiting, open_operation_json
from worker.cli.views.terminal import mark_further_lines
from worker.service.exit_codes import FINDINGS
from worker.service.json.values import to_json_value
from worker.service.settings import gc_disabled

if TYPE_CHECKING:
    from collections.abc import Sequence

    from quorate.backup.catalogue import Manifest
    from quorate.diagnosis.finding import Finding, Remedy
    from quorate.engine.plan import RecoveryOption
    from worker.cli.views.format import TextColours
    from worker.inventory_file import Settings
    from worker.runtime.operations_client import OperationStatus
    from worker.service.cluster_health import ClusterHealth


def status(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Show the state of every cluster, and what to do next.

    The overview has the quorum, the newest backup and the running operations of each cluster. `quorate` without a
    command shows the same. The exit code is 3 if there are findings.
    """
    return show_status(ctx, output)


@gc_disabled()
def show_status(ctx: typer.Context, output: OutputForm) -> int:
    from concurrent.futures import ThreadPoolExecutor

    from worker.cli.views.daemon_obstacles import add_daemon_obstacles
    from worker.runtime.daemon_status import is_daemon_running
    from worker.runtime.inventory_status import find_inventory_findings
    from worker.service.cluster_health import read_all_clusters, read_server_state

    wiring = (here := cli_context(ctx)).wiring()
    with ThreadPoolExecutor(1) as pool:  # query nodes and server at the same time
        asked = pool.submit(read_server_state, wiring.settings)
        seen = read_all_clusters(wiring)
    known = asked.result()
    looked = add_daemon_obstacles(wiring.settings, map(known.told, seen))
    troubles = (*find_disk_findings(wiring.settings), *find_inventory_findings(wiring.settings))
    if output is OutputForm.JSON:
        clusters = [
            {**cluster_json(each, known.runs or {}, here), "now": running_operation_json(each, known.glimpses, here)}
            for each in looked
        ]
        own = [finding_json(each, here) for each in troubles]
        daemon = is_daemon_running(wiring.settings) or known.trouble is None
        print_json({"daemon": daemon, "clusters": clusters, "findings": own})
    else:
        print_text(render_overview(looked, known.runs, here, get_colours(), get_columns(), trouble=known.trouble))
        for number, each in enumerate(troubles, 1 + sum(len(each.findings) for each in looked)):
            print_text(f"\n{render_finding(number, each, here, get_colours(), 'this machine', get_columns())}")
        for cluster, glimpse in known.glimpses.items():
            for line in format_waiting(glimpse, here):
                print_text(f"\n{cluster}: {glimpse.found.operation} {line}")
    return FINDINGS if troubles or any(each.findings for each in looked) else 0


def running_operation_json(
    looked: "ClusterHealth", glimpses: "dict[str, OperationStatus]", here: CliContext
) -> dict[str, Any] | None:
    """Describe what the running operation waits for, if it is of a kind that may have to wait."""
    glimpse = glimpses.get(looked.case.name)
    return open_operation_json(glimpse, here) if glimpse else None


def find_disk_findings(settings: "Settings") -> "tuple[Finding, ...]":
    """Return findings about Quorate's own machine: without space for its records no backup starts."""
    from quorate.diagnosis.finding import Finding
    from quorate.text.quantities import format_size
    from worker.state import state_disk

    if (free := state_disk.get_free_bytes(settings.state)) >= state_disk.LOW_BYTES:
        return ()
    message = (
        state_disk.explain_full_disk(settings.state)
        or f"the disk of {settings.state} is nearly full: {format_size(free)} free"
    )
    evidence = "when it is full, no backup and no restore can start, since neither could be recorded"
    return (Finding("state-disk", "WARN", message, evidence, state_disk.format_disk_remedy(settings.state)),)


def render_overview(
    looked: tuple["ClusterHealth", ...],
    runs: dict[str, str] | None,
    here: CliContext,
    colour: "TextColours",
    columns: int = 0,
    *,
    trouble: QuorateError | None = None,
) -> str:
    """Render all clusters. `runs` is None if no server answered, and `trouble` says why."""
    from worker.cli.views.tables import format_terminal_table

    unknown = "unknown: no daemon" if isinstance(trouble, NoDaemon) else "unknown"
    rows = [["CLUSTER", "STATE", "QUORUM", "NEWEST BACKUP", "RPO", "RPO NOW", "PROVED", "LAST DRILL", "RUNNING"]]
    for each in looked:
        objectives = each.case.settings.objectives
        rows.append(
            [
                each.case.name,
                colour.state(each.state),
                each.quorum,
                format_newest_backup(each),
                format_time_span(objectives.rpo) if objectives else "none set",
                format_loss(each),
                format_restore_proof(each),
                format_last_drill(each),
                unknown if runs is None else runs.get(each.case.name, "nothing"),
            ]
        )
    by_cluster = [(each.case.name, finding) for each in looked for finding in each.findings]
    findings = [
        render_finding(number, finding, here, colour, cluster, columns)
        for number, (cluster, finding) in enumerate(by_cluster, 1)
    ]
    text = format_terminal_table(rows, columns=columns)
    for each in looked:
        can_back_up = each.state != "FAIL" and not trouble and each.case.name not in (runs or {})
        text += render_degraded_backup(each, here, colour, columns, can_back_up=can_back_up)
    if findings:
        text += f"\n\n{format_page_hint('finding', by_cluster[0][1].id)}\n\n" + "\n".join(findings)
    for each in looked:
        if at := each.seen.compared:
            ago = format_time_span(each.case.now.timestamp() - at)
            text += f"\n\n{each.case.name}: backups as of the comparison with the store {ago} ago"
    if trouble and not isinstance(trouble, StillRunning):
        text += f"\n\n{trouble}: no backup and no restore can start\n  next: "
        return text + here.format_advice(trouble.next)
    if trouble:
        text += f"\n\n{trouble}"
    text += render_first_command([finding for each in looked for finding in each.findings], here, colour)
    return text


def render_degraded_backup(
    looked: "ClusterHealth", here: CliContext, colour: "TextColours", columns: int, *, can_back_up: bool
) -> str:
    """Explain why the newest backup is degraded; nothing if it is not. It is usable, so this is no finding."""
    name, newest = looked.case.name, looked.case.newest
    if newest is None or newest.outcome != "degraded":
        return ""
    lines = [f"{name}: the newest backup is degraded. You can restore it, but it is not fully verified."]
    lines += [f"  reason: {each}" for each in newest.findings]
    lines = [wrap_quoted_lines(line, columns) for line in lines]
    lines.append("  what that means: quorate page degraded")
    if can_back_up:
        lines.append(f"  next: {colour(here.format_advice(f'quorate backup {name}'), 'bold')}")
    return "\n\n" + "\n".join(lines)


def render_first_command(findings: "Sequence[Finding]", here: CliContext, colour: "TextColours") -> str:
    """Repeat the command of the most urgent finding in the last line, because many people run that one.

    Return nothing if the last line has it already, or if nothing is wrong. A cluster's findings are sorted by
    urgency.
    """
    first = min(findings, key=lambda each: each.level != "FAIL", default=None)
    if first is None or first.level == "NOTE" or first.next == findings[-1].next:
        return ""
    return f"\n\nstart with {first.id}:\n  next: {colour(here.format_advice(first.next), 'bold')}"


def render_remedy(finding: "Finding", here: CliContext, columns: int) -> list[str]:
    """Show a finding's remedy, and its command unless that is the next one."""
    from worker.cli.views.format import wrap_text

    if (remedy := finding.remedy) is None:
        return []
    who = describe_remedy_start(remedy) if remedy.mode == "act" else "it asks first"
    words, _, condition = remedy.command.partition("  # ")
    command = [] if remedy.command == finding.next else [f"     {here.format_advice(words)}"]
    title = f"remedy, {condition}" if condition else "remedy"
    return [wrap_text(f"   {title}: {remedy.runbook}, {len(remedy.steps)} steps; {who}", columns), *command]


def describe_remedy_start(remedy: "Remedy") -> str:
    """Say when the daemon starts a remedy by itself, and what keeps it from doing so."""
    from quorate.diagnosis.remedy_guards import get_least_wait_s

    if remedy.earliest_at is None:
        minutes = get_least_wait_s(remedy.fault) / 60
        return f"the daemon starts it after it has seen the fault for {minutes:.0f} minutes, at the earliest"
    obstacles = f"; it waits because of {remedy.waits_for}" if remedy.waits_for else ""
    return f"the daemon starts it at {remedy.earliest_at:%H:%M} UTC at the earliest{obstacles}"


def render_finding(
    number: int, finding: "Finding", here: CliContext, colour: "TextColours", where: str = "", columns: int = 0
) -> str:
    """Render a finding. It is wrapped between words; a command is never wrapped."""
    named = f"{where}: " if where else ""
    return "\n".join(
        [
            wrap_quoted_lines(
                f"{number}. {colour.state(finding.level)} {finding.id}: {named}{finding.message}", columns
            ),
            wrap_quoted_lines(f"   {finding.evidence}", columns),
            *(
                [
                    (
                        "   ways to recover, the least loss "
                        f"first:\n{render_recovery_options(finding.ways, here, '     ', columns)}"
                    )
                ]
                if finding.ways
                else []
            ),
            *render_remedy(finding, here, columns),
            f"   next: {colour(here.format_advice(finding.next), 'bold')}",
        ]
    )


def wrap_quoted_lines(text: str, columns: int) -> str:
    """Wrap a text that may have several lines, such as an error of a node or the mistakes of an inventory."""
    from worker.cli.views.format import wrap_text

    first, *further = mark_further_lines(text).split("\n")
    return "\n".join((wrap_text(first, columns), *(wrap_text(line, columns, "   | ") for line in further)))


def render_recovery_options(
    found: tuple["RecoveryOption", ...], here: CliContext, indent: str, columns: int = 0
) -> str:
    """Render each option: what it does, each loss on a line of its own, and the command."""
    from worker.cli.views.format import wrap_text

    lines: list[str] = []
    for way in found:
        lines.append(wrap_text(f"{indent}- {way.what}", columns, f"{indent}  "))
        lines += [
            wrap_text(f"{indent}  loses {loss}", columns, f"{indent}        ") for loss in way.loses.split("; ")
        ]
        lines.append(f"{indent}  {here.format_advice(way.command)}")
    return "\n".join(lines)


def format_newest_backup(looked: "ClusterHealth") -> str:
    if looked.seen.store:
        return "unknown"
    if (found := looked.case.newest) is None:
        return "none"
    return f"{format_backup_age(looked, found)} ago" + ("" if found.outcome == "verified" else f", {found.outcome}")


def format_loss(looked: "ClusterHealth") -> str:
    """Format the loss as a range, because etcd does not record when it has written."""
    if looked.loss is None:
        return "unknown"
    least, most = format_time_span(looked.loss.least_s), format_time_span(looked.loss.most_s)
    return f"{least} to {most}" if looked.loss.least_s else f"at most {most}"


def format_restore_proof(looked: "ClusterHealth") -> str:
    """Say when a backup was last proved by a restore, and the highest permitted age of that proof."""
    objectives, at = looked.case.settings.objectives, looked.seen.proved
    allowed_s = objectives.restore_proof if objectives else None
    if at:
        said = f"{format_time_span((looked.case.now - at).total_seconds())} ago"
    else:
        said = "unknown" if looked.seen.store else "never"
    return f"{said} of {format_time_span(allowed_s)}" if allowed_s else said


def format_last_drill(looked: "ClusterHealth") -> str:
    """Describe the last drill of any scenario on this cluster; drills that are due are among the findings."""
    held = [each for each in looked.drills if each.held]
    if not held:
        return "never"
    last = max(held, key=lambda each: each.held or each.now)
    return (
        f"{last.scenario} {last.verdict}, "
        f"{format_time_span((last.now - (last.held or last.now)).total_seconds())} ago"
    )


def restore_proof_json(looked: "ClusterHealth") -> dict[str, Any] | None:
    at, objectives = looked.seen.proved, looked.case.settings.objectives
    allowed_s = objectives.restore_proof if objectives else None
    if not (at or allowed_s):
        return None
    age_s = round((looked.case.now - at).total_seconds()) if at else None
    return {"at": at.isoformat() if at else None, "age_s": age_s, "objective_s": allowed_s}


def format_backup_age(looked: "ClusterHealth", manifest: "Manifest") -> str:
    return format_time_span((looked.case.now - manifest.created_at).total_seconds())


def format_time_span(seconds: float) -> str:
    from quorate.text.quantities import format_seconds

    return format_seconds(seconds)


def cluster_json(looked: "ClusterHealth", runs: dict[str, str], here: CliContext) -> dict[str, Any]:
    return {
        "cluster": looked.case.name,
        "state": looked.state,
        "quorum": quorum_json(looked),
        "newest_backup": backup_json(looked, looked.case.newest) if looked.case.newest else None,
        "rpo_now": to_json_value(looked.loss) if looked.loss else None,
        "restore_proof": restore_proof_json(looked),
        "drills": [to_json_value(each) for each in looked.drills],
        "running": runs.get(looked.case.name),
        "findings": [finding_json(each, here) for each in looked.findings],
    }


def quorum_json(looked: "ClusterHealth") -> dict[str, Any]:
    from quorate.diagnosis.quorum import get_quorum_state

    seen = looked.seen
    return {
        "state": get_quorum_state(looked.case),
        "holds": seen.has_quorum,
        "answering": len(seen.answering),
        "needed": seen.quorum,
        "voters": seen.voters,
    }


def backup_json(looked: "ClusterHealth", manifest: "Manifest") -> dict[str, Any]:
    return {
        "snapshot": manifest.id,
        "revision": manifest.revision,
        "size_bytes": manifest.size_bytes,
        "outcome": manifest.outcome,
        "age_s": round((looked.case.now - manifest.created_at).total_seconds()),
    }


def finding_json(finding: "Finding", here: CliContext) -> dict[str, Any]:
    ways = [{**to_json_value(way), "command": here.format_advice(way.command)} for way in finding.ways]
    remedy = finding.remedy and replace(finding.remedy, command=here.format_advice(finding.remedy.command))
    return {**to_json_value(replace(finding, remedy=remedy)), "next": here.format_advice(finding.next), "ways": ways}
