"""Which checks `quorate doctor` runs, and in which order it reports them."""

import asyncio
import hashlib
from collections.abc import Awaitable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial

from pydantic import TypeAdapter

from activities.cluster.survey import get_running_version
from quorate.backup.signatures import format_trust_line
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.diagnosis.refused_advice import replace_refused_advice
from quorate.engine.plan_query import RehearsalQuery
from quorate.inventory.machines import Member
from quorate.inventory.mistakes import format_path
from quorate.inventory.models import WITHOUT_SSH_PAGE, Cluster
from quorate.inventory.same_cluster import describe_shared_ids
from quorate.remote.command import JUMP_HOST_PREFIX, build_node, list_machines
from worker.inventory_file import Settings
from worker.key_checks import check_encryption, check_signing_key
from worker.runtime.daemon_status import is_daemon_running
from worker.runtime.inventory_status import find_inventory_findings
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, InventoryLine, advise_editing_inventory, build_warning, run_check
from worker.service.doctor.credentials import check_api_machine, check_certificates
from worker.service.doctor.diagnosis import check_usable, choose_next_command, diagnose_clusters
from worker.service.doctor.link import check_link
from worker.service.doctor.machine import check_own_machine
from worker.service.doctor.node import check_etcd, check_jump_host, check_node
from worker.service.doctor.protection import (
    check_change_log,
    check_key_files,
    check_other_signers,
    check_protection,
    check_server_bundle,
    check_site_endpoint,
    check_site_loss,
    check_unattended,
    warn_of_no_encryption,
)
from worker.service.doctor.restore import SILENCE_GATES, check_restore_gates, check_sandbox
from worker.service.doctor.store import NO_LOCK, check_sas_end, check_store
from worker.service.exit_codes import FINDINGS, UNREACHABLE
from worker.service.schedules.wanted_schedules import find_drill_mistakes
from worker.service.threads import start_thread
lazy from worker.service.operations.daemon_query import fetch_daemon_rehearsal

# A failed check of a node has said what these gates would say again.
GATES_BY_CHECK = {
    **dict.fromkeys(("ssh", "sudo", "shell"), tuple(SILENCE_GATES)),
    "restore-tool": ("no-tool", "tool-unsigned", "version"),
    "space": ("no-space",),
    "forwarding": ("not-forwarded",),
    "clock": ("clock-skew",),
}


async def run_doctor(wiring: Wiring, cluster: str = "") -> tuple[list[DoctorCheck], Advice]:
    """Check this machine and one cluster, or all clusters, at the same time. Return the next command too."""
    settings = wiring.settings
    names = [cluster] if cluster else sorted(settings.inventory.clusters)
    for name in names:
        settings.get_cluster(name)
    cluster_ids: dict[str, str] = {}
    daemon = DaemonRehearsals(settings, wiring.timeout_s)

    async def rehearse_cluster(name: str) -> list[DoctorCheck]:
        result = await daemon.fetch_checks(name) or await check_cluster(wiring, name)
        cluster_ids[name] = result.cluster_id
        return [*daemon.describe_rehearsal(name), *result.checks]

    checks = await collect_checks(check_own_machine(settings), *map(rehearse_cluster, names))
    overview = await diagnose_clusters(wiring, names)  # beside the checks, it would make a slow node time out
    checks = [
        DoctorCheck("config", str(settings.path), ok=True, evidence=f"clusters: {', '.join(names)}"),
        *check_usable(overview),
        *checks,
        *check_unattended(settings),
        *check_deliveries(wiring, names),
        *check_inventory(settings, cluster_ids),
    ]
    return checks, choose_next_command(overview, checks)


async def collect_checks(*groups: Awaitable[list[DoctorCheck]]) -> list[DoctorCheck]:
    """Run the groups at the same time, and return their checks in the order of the groups.

    After an error or Ctrl-C all groups still end first, because they remove their test objects and programs.
    """
    tasks = [asyncio.ensure_future(group) for group in groups]
    try:
        await asyncio.wait(tasks)
    except asyncio.CancelledError:
        await asyncio.wait(tasks)
        raise
    return [check for task in tasks for check in task.result()]


def get_doctor_exit_code(checks: Sequence[DoctorCheck]) -> int:
    failed = [check for check in checks if not check.ok]
    if any(check.is_unreachable for check in failed):
        return UNREACHABLE
    return FINDINGS if failed else 0


def check_deliveries(wiring: Wiring, names: Sequence[str]) -> Iterator[DoctorCheck]:
    for name in names:
        for gap in wiring.read_store_gaps(name):
            evidence = f"{gap.describe()}; the last error: {gap.error}"
            yield build_warning("undelivered", name, evidence, advise("snapshots ls", name))


def check_inventory(settings: Settings, cluster_ids: Mapping[str, str]) -> Iterator[DoctorCheck]:
    """Yield doubtful values, entries that may be one cluster, and an edit that the daemon has not put in force."""
    subject = str(settings.path)
    for path, mistake in find_drill_mistakes(settings.path.parent, settings.inventory):
        yield build_warning(
            "config", str(settings.path), f"{format_path(path)}: {mistake}", advise("config validate")
        )
    for warning in settings.warnings:
        yield build_warning("config", subject, warning)
    for doubt in describe_shared_ids(settings.inventory.clusters, cluster_ids):
        yield DoctorCheck("same-cluster", subject, ok=True, evidence=doubt, is_note=True)
    for finding in find_inventory_findings(settings):
        yield build_warning("reload", subject, finding.evidence, finding.advice)


async def check_cluster(wiring: Wiring, name: str) -> ClusterChecks:
    """Run all checks of one cluster at the same time, and return them in a fixed order."""
    cluster, cluster_ids = wiring.settings.get_cluster(name), dict[str, str]()
    checks = await collect_checks(
        start_thread(lambda: list(check_backups(wiring, name, cluster))),
        check_protection(wiring.settings, name),
        start_thread(lambda: list(check_certificates(wiring, name, cluster))),
        start_thread(lambda: list(check_machines(wiring, name, cluster, cluster_ids))),
    )
    advised = tuple(replace(each, advice=replace_refused_advice(cluster, each.advice)) for each in checks)
    return ClusterChecks(advised, cluster_ids[name])


def check_sas_ends(wiring: Wiring, name: str, cluster: Cluster) -> Iterator[DoctorCheck]:
    """Check the end of each SAS with which the backups or their copies are stored."""

    def check_reference(reference: str) -> str:
        return check_sas_end(wiring.secrets.resolve(reference).decode(errors="replace"), datetime.now(UTC))

    stores = (wiring.settings.get_store(name, each) for each in cluster.backup.stores)
    for reference in dict.fromkeys(each.dated_token for each in stores if each.dated_token):
        advice = advise("page", "azure", comment=f"and store a new SAS at {reference}")
        yield run_check("store", f"{name} {reference}", partial(check_reference, reference), advice)


def check_backups(wiring: Wiring, name: str, cluster: Cluster) -> Iterator[DoctorCheck]:
    """Check the stores, and the keys with which backups are encrypted and signed."""
    for store in cluster.backup.stores:
        yield from check_store(wiring.stores, wiring.settings.get_store(name, store), name, cluster.backup)
    yield from check_sas_ends(wiring, name, cluster)
    if cluster.backup.lock is None:
        yield DoctorCheck("lock", name, ok=True, evidence=NO_LOCK, is_note=True)
    if cluster.backup.recipients:
        remedy = advise_editing_inventory("correct the keys in `backup`")
        yield run_check("encryption", name, lambda: check_encryption(wiring.cipher, cluster.backup), remedy)
    else:
        yield warn_of_no_encryption(wiring.settings, name)
    yield from check_key_files(name, cluster)
    yield check_signing(wiring, name, cluster.trust)
    yield from check_change_log(wiring.settings, name)


def check_signing(wiring: Wiring, name: str, trust: tuple[str, ...]) -> DoctorCheck:
    """Check that the inventory trusts this machine's key, and name the line to add if it does not."""
    remedy = advise("reload", comment="after you have added the key to `trust`")
    check = run_check(
        "signing", name, lambda: check_signing_key(wiring.signing_key, trust), remedy, is_note=not trust
    )
    if check.ok or not (key := wiring.read_own_key()):
        return check
    return replace(check, additions=(InventoryLine(f"clusters.{name}", format_trust_line(trust, key)),))


def note_missing_ssh(name: str) -> DoctorCheck:
    evidence = "the inventory has no `ssh`, so the nodes are unknown, and you restore by hand"
    return DoctorCheck("ssh", name, ok=True, evidence=evidence, advice=WITHOUT_SSH_PAGE, is_note=True)


def check_machines(wiring: Wiring, name: str, cluster: Cluster, cluster_ids: dict[str, str]) -> Iterator[DoctorCheck]:
    """Check jump hosts, nodes and members from one survey, and the sandbox."""
    jump_checks = [
        check_jump_host(wiring, name, each)
        for each in list_machines(name, cluster)
        if each.name.startswith(JUMP_HOST_PREFIX)
    ]
    yield from jump_checks
    jump_remedy = next((each.advice for each in jump_checks if not each.ok), NO_ADVICE)
    store = wiring.settings.get_store(name)
    survey = wiring.surveyor.try_image_tools(name, cluster, store, wiring.surveyor.survey(name, cluster, store))
    survey = wiring.surveyor.add_forwarding(name, cluster, survey)
    cluster_ids[name] = survey.cluster_id
    yield from check_other_signers(name, cluster, survey)
    yield check_site_loss(name, cluster, survey) if cluster.has_nodes else note_missing_ssh(name)
    yield from check_server_bundle(wiring, name, cluster, survey)
    yield from check_site_endpoint(wiring.secrets, name, cluster)

    def check_member(member: Member) -> list[DoctorCheck]:
        node = build_node(name, cluster, member)
        return [
            *(check_node(wiring, node, cluster, survey, jump_remedy) if member.host else ()),
            check_etcd(cluster, node, survey, jump_remedy),
        ]

    with ThreadPoolExecutor(len(cluster.members)) as pool:
        checks = [check for each in pool.map(check_member, cluster.members) for check in each]
    yield from checks
    reported = {gate for each in checks if not each.ok for gate in GATES_BY_CHECK.get(each.id, ())}
    yield from check_restore_gates(wiring, name, cluster, survey, reported)
    yield from check_link(wiring, name, cluster, survey)
    for server in cluster.api_servers:
        remedy = advise_editing_inventory(f"correct `kubernetes.api_servers` of {name}")
        check = partial(check_api_machine, wiring, build_node(name, cluster, server), server.process)
        yield run_check("api-server", f"{name} {server.name}", check, remedy)
    if sandbox := cluster.sandbox:
        version = get_running_version(survey)
        subject, remedy = (
            f"{name} {sandbox.host or 'member'}",
            advise_editing_inventory(f"correct `sandbox` of {name}"),
        )
        yield run_check("sandbox", subject, lambda: check_sandbox(wiring, name, sandbox, version), remedy)


# Let a running daemon check a cluster, because its account and its environment count.

QUERIES_MAX = 8  # at a time, so that the steps of a restore still find free slots
CHECKS_EDITION = "2"  # raise it with a check that an upgrade needs, so that an older daemon leaves it to the command


@dataclass(frozen=True, slots=True)
class ClusterChecks:
    checks: tuple[DoctorCheck, ...]
    cluster_id: str


CHECKS_ADAPTER = TypeAdapter(ClusterChecks)


def digest_cluster_settings(settings: Settings, name: str) -> str:
    cluster = settings.get_cluster(name)
    parts = (cluster, *(settings.get_store(name, each) for each in cluster.backup.stores))
    return hashlib.sha256("".join((CHECKS_EDITION, *(each.model_dump_json() for each in parts))).encode()).hexdigest()


@dataclass(slots=True)
class DaemonRehearsals:
    """The queries of one command."""

    settings: Settings
    timeout_s: float
    slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(QUERIES_MAX))
    answers: dict[str, str | None] = field(default_factory=dict)  # by cluster

    async def fetch_checks(self, name: str) -> ClusterChecks | None:
        """Return the daemon's checks; None if the command has to do them itself."""
        if not (self.settings.inventory.temporal.address or is_daemon_running(self.settings)):
            return None
        query = RehearsalQuery(name, digest_cluster_settings(self.settings, name), self.timeout_s)
        async with self.slots:
            is_silent = set(self.answers.values()) == {None}
            answer = self.answers[name] = None if is_silent else await fetch_daemon_rehearsal(self.settings, query)
        return CHECKS_ADAPTER.validate_json(answer) if answer else None

    def describe_rehearsal(self, name: str) -> Iterator[DoctorCheck]:
        """Say who has done the checks, if there may be a daemon."""
        if answer := self.answers.get(name):
            evidence = "the daemon has done the checks below, with its account and its environment"
            yield DoctorCheck("rehearsal", name, ok=True, evidence=evidence)
        elif name in self.answers:
            reason = (
                "no daemon has answered"
                if answer is None
                else "the daemon has another version, or other settings of this cluster"
            )
            yield build_warning("rehearsal", name, f"{reason}, so the checks below hold only for this command")
