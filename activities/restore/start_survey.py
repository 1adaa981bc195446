"""Examine whether the servers of K3s or RKE2 would start on some data. A plan and its step use the same code.

Tokens and decrypted keys exist only in memory, and the result holds none of them.

The data itself is read, because older backups, imported snapshots and kept data have no note of a token. The tree of
the database is walked, because free pages and earlier revisions still hold the keys of earlier tokens. The data of a
stopped member lacks the last writes of its log, so only the step is proof.
"""

import base64
import hashlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from activities.attempt import track_transfer
from activities.cluster.bundle_reader import read_bundled_token
from activities.cluster.node_details import read_servers
from activities.cluster.snapshot_files import SnapshotFiles
from activities.cluster.survey import ClusterSurveyor, ignore_message
from activities.continuous.fold_file import open_database_copy
from activities.continuous.moment_snapshot import open_snapshot
from activities.continuous.snapshot_stream import read_guarded_snapshot
from quorate.backup.catalogue import Manifest
from quorate.cluster.data_source import AssumedBackup
from quorate.cluster.state import NOT_ASKED, NotAsked
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt, NoAnswer, QuorateError, Refusal
from quorate.common.quantities import format_size
from quorate.engine.plan import Plan
from quorate.etcd.members import build_etcd_target
from quorate.node.distributions.server_state import ServerState, assume_token, compute_bootstrap_key
from quorate.node.distributions.start_checks import (
    STORED_PREFIXES,
    ExaminedServer,
    StartFindings,
    StartSituation,
    StoredData,
    hash_bootstrap_files,
    parse_stored_data,
    read_last_values,
)
from quorate.node.facts.probe import NodeState
from quorate.remote.command import Command, build_node
from quorate.restore.distributions import MEMBER_OBJECT_PREFIX, add_gates, judge_start, list_leave_gates
from quorate.restore.environment_gates import get_quota_bytes
from quorate.restore.runbook import RestoreContext

KEY_ROUNDS, KEY_BYTES, NONCE_BYTES = 4096, 32, 12
PLAN_READ_BYTES_MAX = 256 << 20  # a plan has to be ready within a minute
OUTAGE_READ_BYTES_MAX = 32 << 20  # over a distant link, while the cluster is down
CHECKED_LATER = "the step `bootstrap` checks it before anything is stopped"


def survey_start(surveyor: ClusterSurveyor, context: RestoreContext, directory: Path) -> StartFindings | NotAsked:
    """Examine the servers of K3s or RKE2 and the data for a plan. What cannot be read is named."""
    settings, nodes = context.settings, context.seen.reachable
    if not settings.has_server_token:
        return NOT_ASKED
    answers = read_servers(surveyor.hosts, context.request, context.seen)
    unknown = [
        f"the token of {name} is unknown ({answer}); {CHECKED_LATER}"
        for name, answer in answers.items()
        if isinstance(answer, NoAnswer)
    ]
    is_distant = surveyor.links.find_farthest(each.host for each in settings.members).is_distant
    limit_bytes = OUTAGE_READ_BYTES_MAX if is_distant and not context.seen.has_quorum else PLAN_READ_BYTES_MAX
    data, damage = None, ""
    try:
        with open_planned_database(surveyor, context, directory, limit_bytes) as chunks:
            data = parse_stored_data(read_database_keys(chunks, STORED_PREFIXES, directory, ignore_message))
    except QuorateError as error:
        unknown.append(f"the token that the data needs is unknown ({error}); {CHECKED_LATER}")
        if isinstance(error, Corrupt) and context.source and is_source_at_rest(context):
            damage = f"the data of {context.source.member} is damaged: {error}"
    states = {name: answer for name, answer in answers.items() if isinstance(answer, ServerState)}
    if bundle := context.token_bundle:
        token = read_bundled_token(
            surveyor.stores.at(context.request.store), surveyor.cipher, bundle, context.snapshot
        )
        states = {name: assume_token(state, token) for name, state in states.items()}
    etcd_dirs = {name: node.get_directory_state(settings.etcd.data_dir).real for name, node in nodes.items()}
    findings = examine_start(settings.distribution or "", states, etcd_dirs, data)
    if (text := findings.evidence.get("token-differs")) and not (bundle or context.source or context.file):
        text += "; if the token was rotated after the backup, add --with-old-token"
        findings = replace(findings, evidence={**findings.evidence, "token-differs": text})
    return replace(findings, unknown=(*unknown, *findings.unknown), damage=damage)


def is_source_at_rest(context: RestoreContext) -> bool:
    """Tell whether no process writes the member's data. A copy of a database that changes may only seem damaged."""
    assert context.source
    unit = context.seen.reachable[context.source.member].units.get(context.settings.etcd.process)
    return bool(context.source.operation or (unit and unit.gone))


@contextmanager
def open_planned_database(
    surveyor: ClusterSurveyor, context: RestoreContext, directory: Path, limit_bytes: int = PLAN_READ_BYTES_MAX
) -> Iterator[Iterable[bytes]]:
    """Open the database that a plan restores. That of a stopped member lacks the last writes of its log."""
    request, settings, source = context.request, context.settings, context.source
    if isinstance(context.origin, AssumedBackup):
        raise Refusal("a rehearsal reads no data")
    if context.origin.size_bytes > limit_bytes:
        raise Refusal(f"a plan reads no data above {format_size(limit_bytes)}")
    if context.file and not context.file.backup:
        files, location = SnapshotFiles(surveyor.hosts, directory), context.file.file.location
        with files.open_snapshot(location, request.cluster, settings, ignore_message) as opened:
            yield opened.read_chunks()
        return
    if source is None:
        survey = context.seen.restore.moment_survey
        backup = context.file.backup if context.file else survey.backup if survey else context.origin
        assert isinstance(backup, Manifest), "what is no member's is a backup"
        with open_snapshot(
            surveyor.stores.at(request.store),
            surveyor.cipher,
            backup,
            settings.backup.identities,
            survey.moment if survey else None,
            signers=surveyor.find_signers(settings),
            directory=directory,
            tick=ignore_message,
        ) as snapshot:
            yield snapshot.read_chunks()
        return
    member = settings.member(source.member, request.cluster)
    if source.scratch:
        member_dir = source.scratch.member or f"{settings.etcd.data_dir}/member"
        command = Command(("cat", "--", f"{member_dir}/snap/db"), prints_much=True, is_secret=True)
        yield surveyor.hosts.read(build_node(request.cluster, settings, member), command)
    else:
        seen = context.seen
        quota_bytes = get_quota_bytes(settings, seen, member.name, seen.reachable.get(member.name, NodeState()))
        with surveyor.etcds.at(build_etcd_target(settings, member)) as etcd:
            yield track_transfer("read", read_guarded_snapshot(etcd, member.name, lambda: quota_bytes))


def read_database_keys(
    chunks: Iterable[bytes], prefixes: tuple[bytes, ...], directory: Path, tick: Heartbeat
) -> dict[bytes, bytes]:
    """Read keys of a snapshot or of a member's database, through an encrypted temporary file in `directory`."""
    with open_database_copy(chunks, directory, tick) as copy:
        return read_last_values(copy.read, prefixes)


def examine_start(
    program: str, states: Mapping[str, ServerState], etcd_dirs: Mapping[str, str], data: StoredData | None
) -> StartFindings:
    """Judge the servers, which are given by member name. Without data, only their settings are checked."""
    servers = {
        name: ExaminedServer(state, etcd_dirs[name], decrypt_file_hashes(data, state.password) if data else None)
        for name, state in sorted(states.items())
    }
    return judge_start(StartSituation(program, servers, data))


def decrypt_file_hashes(data: StoredData, password: str) -> dict[str, str] | None:
    """Decrypt the bootstrap data, and hash its files; None if the password does not open it."""
    decrypted = decrypt_bootstrap(data.encrypted_values, password)
    return hash_bootstrap_files(decrypted) if decrypted else None


def decrypt_bootstrap(values: Mapping[bytes, bytes], password: str) -> bytes | None:
    """Decrypt the value that belongs to a password; None if there is none, or the password does not open it.

    The value is a salt, a colon, and nonce and cipher text in base64. Source in K3s: pkg/cluster/encrypt.go.
    """
    value = values.get(compute_bootstrap_key(password))
    if not password or not value:
        return None
    salt, _, encoded = value.partition(b":")
    cipher = AESGCM(hashlib.pbkdf2_hmac("sha1", password.encode(), salt, KEY_ROUNDS, KEY_BYTES))
    try:
        sealed = base64.b64decode(encoded)
        return cipher.decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], None)
    except ValueError, InvalidTag:
        return None


# Look in the data of a restore of k0s for members that are asked to leave.


def add_leave_gate(plan: Plan, surveyor: ClusterSurveyor, context: RestoreContext, directory: Path) -> Plan:
    """Add the gate to the plan of a k0s cluster. If the data cannot be read, the plan says what to check."""
    if context.settings.distribution != "k0s":
        return plan
    try:
        with open_planned_database(surveyor, context, directory) as chunks:
            objects = read_database_keys(chunks, (MEMBER_OBJECT_PREFIX,), directory, ignore_message)
    except QuorateError as error:
        warning = (
            f"it is unknown whether an EtcdMember in the data says `leave: true` ({error}); after the restore, "
            "check that every member is listed: `k0s etcd member-list`"
        )
        return replace(plan, losses=(*plan.losses, warning))
    return add_gates(plan, list_leave_gates(objects, context.staying), context.request.overrides)
