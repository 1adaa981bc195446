"""`quorate doctor`: one line for each check, and a remedy for each that fails."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from enum import StrEnum
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

import typer

from worker.cli.common import completion
from worker.cli.common.context import CliContext, cli_context
from worker.cli.common.output import get_colours, print_json, print_text
from worker.service.doctor.check import (
    UNREACHABLE,
    DoctorCheck,
    InventoryLine,
    build_warning,
    format_inventory_lines,
    format_manual_remedy,
    run_check,
    run_checks,
)
from worker.service.doctor.credentials import check_certificates
from worker.service.doctor.machine import check_own_machine
from worker.service.doctor.node import check_etcd, check_jump_host, check_node
from worker.service.exit_codes import FINDINGS
from worker.service.json.values import to_json_value

if TYPE_CHECKING:
    from quorate.inventory.machines import Member
    from quorate.inventory.models import Cluster
    from worker.inventory_file import Settings
    from worker.runtime.wiring import Wiring


OptionalCluster = Annotated[
    str,
    typer.Argument(
        metavar="[CLUSTER]",
        help="Look only at this cluster. The default is all clusters.",
        autocompletion=completion.complete_clusters,
    ),
]


class DoctorOutput(StrEnum):
    TABLE = "table"
    JSON = "json"
    JUNIT = "junit"


DoctorOutputOption = Annotated[
    DoctorOutput,
    typer.Option(
        "--output",
        "-o",
        help="Print a `table` for people, one `json` object for scripts, or `junit` XML for a CI job.",
    ),
]


def doctor(ctx: typer.Context, cluster: OptionalCluster = "", output: DoctorOutputOption = DoctorOutput.TABLE) -> int:
    """Check whether a backup and a restore would work now.

    The command leaves nothing behind. The exit code is 3 if a check fails, and 6 if something does not answer.
    Warnings do not change the exit code.
    """
    here = cli_context(ctx)
    wiring = here.wiring()
    names = [cluster] if cluster else sorted(wiring.settings.inventory.clusters)
    for name in names:
        wiring.settings.cluster(name)
    cluster_ids: dict[str, str] = {}
    checks = [
        DoctorCheck("config", str(wiring.settings.path), ok=True, said=f"clusters: {', '.join(names)}"),
        *run_checks(
            partial(check_own_machine, wiring), *(partial(check_cluster, wiring, name, cluster_ids) for name in names)
        ),
    ]
    checks += check_inventory(wiring.settings, cluster_ids)
    if output is DoctorOutput.JUNIT:
        from worker.cli.views.doctor_junit import render_junit

        print_text(render_junit(checks, here.format_advice))
    elif output is DoctorOutput.JSON:
        print_json({"ok": all(each.ok for each in checks), "checks": [check_json(each, here) for each in checks]})
    else:
        print_text(render_doctor_checks(checks, here))
    return get_doctor_exit_code(checks)


def get_doctor_exit_code(checks: list[DoctorCheck]) -> int:
    failed = [check for check in checks if not check.ok]
    if any(check.unreachable for check in failed):
        return UNREACHABLE
    return FINDINGS if failed else 0


def check_json(check: DoctorCheck, here: CliContext) -> dict[str, Any]:
    return {**to_json_value(check), "next": here.format_advice(check.next)}


def render_doctor_checks(checks: list[DoctorCheck], here: CliContext) -> str:
    from worker.cli.page import format_page_hint
    from worker.cli.views.format import format_table

    colour = get_colours()
    lines = format_table([[colour.state(each.state), each.id, each.about, each.said] for each in checks])
    failed, warnings = [each for each in checks if not each.ok], [each for each in checks if each.warning]
    summary = f"{len(checks) - len(failed)} of {len(checks)} checks passed"
    counts = (("a warning", len(warnings)), ("a note", sum(each.state == "NOTE" for each in checks)))
    if remarks := [f"{number} with {what}" for what, number in counts if number]:
        summary += f", of these {' and '.join(remarks)}"
    additions = list(format_inventory_lines(line for each in checks for line in each.add))
    if additions:
        heading = (
            f"Add these lines to {here.settings().path}. If a key exists already, replace it.\n"
            "Replace words in CAPITALS with your own values."
        )
        additions = ["", heading, *additions, ""]
    # The remedies for failures come last, where the reader looks first.
    remedies = dict.fromkeys(f"next: {here.format_advice(each.next)}" for each in (*warnings, *failed) if each.next)
    hints = [format_page_hint("check", each.id) for each in (*failed, *warnings)[:1]]
    return "\n".join([lines, "", summary, *hints, *additions, *remedies]).rstrip()


def check_inventory(settings: "Settings", cluster_ids: Mapping[str, str]) -> Iterator[DoctorCheck]:
    """Yield doubtful values, entries that may be one cluster, and an edit that the daemon has not put in force."""
    from quorate.inventory.same_cluster import describe_shared_ids
    from worker.runtime.inventory_status import find_inventory_findings

    about = str(settings.path)
    for warning in settings.warnings:
        yield build_warning("config", about, warning)
    for doubt in describe_shared_ids(settings.inventory.clusters, cluster_ids):
        yield DoctorCheck("same-cluster", about, ok=True, said=doubt, note=True)
    for finding in find_inventory_findings(settings):
        yield replace(build_warning("reload", about, finding.evidence), next=finding.next)


def check_cluster(wiring: "Wiring", name: str, cluster_ids: dict[str, str]) -> list[DoctorCheck]:
    """Run all checks of one cluster at the same time, and return them in a fixed order. Add its id to the others."""
    from worker.service.doctor.protection import check_protection

    cluster = wiring.settings.cluster(name)
    return run_checks(
        lambda: check_backups(wiring, name, cluster),
        lambda: check_protection(wiring.settings, name),
        lambda: check_certificates(wiring, name, cluster),
        lambda: check_machines(wiring, name, cluster, cluster_ids),
    )


def check_backups(wiring: "Wiring", name: str, cluster: "Cluster") -> Iterator[DoctorCheck]:
    """Check the store, and the keys with which backups are encrypted and signed."""
    from worker.key_checks import check_encryption
    from worker.service.doctor.keys import check_key_files
    from worker.service.doctor.object_lock import check_object_lock
    from worker.service.doctor.protection import warn_of_no_encryption
    from worker.service.doctor.store import check_store

    store = wiring.settings.store(name)
    yield run_check(
        "store",
        f"{name} {store.url}",
        lambda: check_store(wiring.stores.at(store), name),
        format_manual_remedy("correct the settings of the store, or the store itself"),
    )
    yield run_check(
        "lock",
        name,
        lambda: check_object_lock(wiring.stores.at(store), name, cluster.backup.lock),
        format_manual_remedy("correct backup.lock, or the settings of the bucket"),
        note=cluster.backup.lock is None,
    )
    if cluster.backup.recipients:
        remedy = format_manual_remedy("correct the keys in `backup`")
        yield run_check("encryption", name, lambda: check_encryption(wiring.cipher, cluster.backup), remedy)
    else:
        yield warn_of_no_encryption(wiring.settings, name)
    yield from check_key_files(name, cluster)
    yield check_signing(wiring, name, cluster.trust)


def check_signing(wiring: "Wiring", name: str, trust: tuple[str, ...]) -> DoctorCheck:
    """Check that the inventory trusts this machine's key, and name the line to add if it does not."""
    from quorate.backup.untrusted_backups import format_trust_line
    from worker.key_checks import check_signing_key

    remedy = "quorate reload  # after you have added the key to `trust`"
    check = run_check("signing", name, lambda: check_signing_key(wiring.signing, trust), remedy, note=not trust)
    if check.ok or not (key := wiring.read_own_key()):
        return check
    return replace(check, add=(InventoryLine(f"clusters.{name}", format_trust_line(trust, key)),))


def check_machines(
    wiring: "Wiring", name: str, cluster: "Cluster", cluster_ids: dict[str, str]
) -> Iterator[DoctorCheck]:
    """Check jump hosts, nodes and members from one survey, and the sandbox."""
    from activities.cluster.survey import get_running_version
    from quorate.remote.command import JUMP_HOST_PREFIX, build_node, list_machines
    from worker.service.doctor.keys import check_other_signers
    from worker.service.doctor.kubernetes import check_api_machine
    from worker.service.doctor.sandbox import check_sandbox

    jump = [
        check_jump_host(wiring, name, each)
        for each in list_machines(name, cluster)
        if each.name.startswith(JUMP_HOST_PREFIX)
    ]
    yield from jump
    broken = next((each.next for each in jump if not each.ok), "")
    seen = wiring.surveyor.survey(name, cluster, wiring.settings.store(name))
    seen = wiring.surveyor.with_forwarding(name, cluster, seen)
    cluster_ids[name] = seen.cluster_id
    yield from check_other_signers(name, cluster, seen)

    def of_member(member: "Member") -> Iterator[DoctorCheck]:
        at = build_node(name, cluster, member)
        yield from check_node(wiring, at, cluster, seen, broken)
        yield check_etcd(cluster, at, seen, broken)

    yield from run_checks(*(partial(of_member, each) for each in cluster.members))
    for server in cluster.api_servers:
        remedy = format_manual_remedy(f"correct `kubernetes.api_servers` of {name}")
        check = partial(check_api_machine, wiring, build_node(name, cluster, server), server.process)
        yield run_check("api-server", f"{name} {server.name}", check, remedy)
    if sandbox := cluster.sandbox:
        version = get_running_version(seen)
        about, remedy = f"{name} {sandbox.host}", format_manual_remedy(f"correct `sandbox` of {name}")
        yield run_check("sandbox", about, lambda: check_sandbox(wiring, name, sandbox, version), remedy)
