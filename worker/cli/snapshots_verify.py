"""`quorate snapshots verify` and `pull`: fetch a backup, decrypt it and check it again."""

import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.errors import BadInput, Corrupt, Failed, Refusal
from worker.cli.common import completion
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.follow import HOUR, OperationFollower
from worker.cli.common.options import ActorOption, OutputOption, StoreName, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.service.inputs import get_actor, make_operation_id, parse_duration_option
from worker.service.snapshot_lookup import SnapshotId, find_snapshot

if TYPE_CHECKING:
    from quorate.backup.catalogue import Manifest
    from quorate.ports import ObjectStore
    from worker.runtime.wiring import Wiring

FIELDS = ("snapshot", "ok", "size_bytes", "sha256", "revision", "encrypted", "file")
PULL_TITLES = {"bundle": "Fetch and verify the bundle", "snapshot": "Fetch and verify the snapshot"}
SnapshotOrCluster = Annotated[
    str,
    typer.Argument(
        metavar="SNAPSHOT|CLUSTER",
        help="This is an id from `quorate snapshots ls`, CLUSTER/latest, or the name of a cluster.",
        autocompletion=completion.complete_clusters_and_snapshots,
    ),
]
AllOption = Annotated[
    bool, typer.Option("--all", help="If you name a cluster, also verify the backups that were verified recently.")
]
RestoreOption = Annotated[
    bool, typer.Option("--restore", help="Start etcd from the backup in the sandbox, and compare its data.")
]
FileArgument = Annotated[
    Path | None, typer.Argument(metavar="[FILE]", help="Write into this new file. Only its owner can read it.")
]
BundleOption = Annotated[
    Path | None,
    typer.Option(
        "--bundle",
        metavar="FILE",
        help="Write the bundle of the backup into this tar file. It contains private keys in plain text.",
    ),
]


def verify(
    ctx: typer.Context,
    snapshot: SnapshotOrCluster,
    *,
    store: StoreName = "",
    restore: RestoreOption = False,
    everything: AllOption = False,
    who: ActorOption = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Check that a backup is not damaged.

    Quorate fetches and decrypts the backup, compares its hashes and its content, checks every page of the database,
    and records the result. The exit code is 7 if the backup is damaged.

    If you name a cluster, the daemon verifies every backup that was not verified within `backup.verify_within`. The
    exit code is then 3 if one is damaged.

    With --restore, the daemon starts an etcd from the backup in the sandbox. For a cluster, it takes the newest
    backup that counts.
    """
    if everything and (restore or "/" in snapshot):
        raise BadInput("--all is for a whole cluster, and not with --restore, which takes the newest backup")
    if restore:
        return prove_snapshot(ctx, snapshot, store, output, get_actor(who), parse_duration_option(wait_timeout))
    if "/" not in snapshot:
        return verify_cluster(
            ctx, snapshot, store, output, get_actor(who), parse_duration_option(wait_timeout), everything=everything
        )
    return verify_one_snapshot(ctx, snapshot, store, output, get_actor(who))


def pull(
    ctx: typer.Context,
    snapshot: SnapshotId,
    to: FileArgument = None,
    bundle: BundleOption = None,
    store: StoreName = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Write the snapshot of a backup into a file.

    The file is verified and has the bytes that etcd sent, so that you can use it with `etcdutl snapshot restore`.
    With --bundle, you also get the files of the nodes: certificates, keys, units and settings.
    """
    here, file, tar = cli_context(ctx), to.absolute() if to else None, bundle.absolute() if bundle else None
    with json_errors(here, output, dict.fromkeys(FIELDS)) as fields:
        if not (file or tar):
            raise BadInput("nothing to do: expected FILE, --bundle FILE or both")
        found = TrustedSnapshot.of(here.wiring(), snapshot, store, fields)
        fields["file"] = str(file) if file else None
        targets = {key: path for key, path in (("bundle", tar), ("snapshot", file)) if path}
        fetch_files(found, targets, output, fields)
        fields.update(found.sound())
    if output is OutputForm.JSON:
        print_json(fields)
        return 0
    if file:
        print_text(format_sound_snapshot(found.manifest, file))
    if tar:
        print_text(f"The bundle of {found.manifest.id} is in {tar}. It holds private keys in plain text.")
        print_text(f"  To list its files: tar tvf {shlex.quote(str(tar))}")
    return 0


def fetch_files(
    found: "TrustedSnapshot", targets: dict[str, Path], output: OutputForm, fields: dict[str, Any]
) -> None:
    """Write the bundle, the snapshot or both, and show the progress. `targets` has the keys of `PULL_TITLES`."""
    from worker.cli.views.local_progress import open_local_progress

    for path in targets.values():
        require_new_file(path)
    titles = {key: PULL_TITLES[key] for key in targets}
    place = found.store or found.wiring.settings.cluster(found.manifest.cluster).backup.stores[0]
    with open_local_progress(output, heading=f"PULL {found.manifest.id}", titles=titles, place=place) as progress:
        if tar := targets.get("bundle"):
            with progress.track_step("bundle"):
                write_new_file(tar, progress.count_bytes(found.bundle(), "written"))
            fields["bundle"] = str(tar)
        if file := targets.get("snapshot"):
            with progress.track_step("snapshot"):
                write_new_file(file, progress.count_bytes(found.bytes_sent(), "written"))


def verify_cluster(
    ctx: typer.Context, cluster: str, store: str, output: OutputForm, who: str, patience_s: float, *, everything: bool
) -> int:
    from quorate.runbooks.verify import build_verify_request
    from worker.cli.views.results import print_result

    here = cli_context(ctx)
    with json_errors(here, output, {}, runbook="verify") as fields:
        settings = here.settings()
        settings.cluster(cluster)
        asked = replace(
            build_verify_request(settings.inventory, cluster, make_operation_id("verify"), who),
            store=settings.store(cluster, store),
        )
        asked = replace(asked, verify_within_s=0.0) if everything else asked
        result = OperationFollower(here, output, patience_s, fields).begin(settings, "verify", asked)
    return print_result(result, here, output)


def prove_snapshot(
    ctx: typer.Context, snapshot: str, store: str, output: OutputForm, who: str, patience_s: float
) -> int:
    """Resolve the name first, so that the operation concerns one fixed snapshot."""
    from quorate.runbooks.prove import build_prove_request
    from worker.cli.views.results import print_result

    here = cli_context(ctx)
    with json_errors(here, output, {}, runbook="prove") as fields:
        settings, cluster = here.settings(), snapshot.partition("/")[0]
        settings.cluster(cluster)
        asked = build_prove_request(settings.inventory, cluster, make_operation_id("prove"), who)
        found = find_snapshot(here.wiring(), snapshot, store).id if "/" in snapshot else ""
        asked = replace(asked, store=settings.store(cluster, store), snapshot=found)
        result = OperationFollower(here, output, patience_s, fields).begin(settings, "prove", asked)
    return print_result(result, here, output)


def verify_one_snapshot(ctx: typer.Context, snapshot: str, store: str, output: OutputForm, who: str) -> int:
    """Verify one snapshot in this process."""
    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(FIELDS)) as fields:
        found = TrustedSnapshot.of(here.wiring(), snapshot, store, fields)
        verify_and_mark(found.wiring, found.manifest, store, who, fields)
        fields.update(found.sound())
    if output is OutputForm.JSON:
        print_json(fields)
    else:
        print_text(format_sound_snapshot(found.manifest, None))
    return 0


@dataclass(frozen=True, slots=True)
class TrustedSnapshot:
    """A snapshot with a trusted signature, and its store."""

    wiring: "Wiring"
    manifest: "Manifest"
    store: str

    @classmethod
    def of(cls, wiring: "Wiring", snapshot: str, store: str, fields: dict[str, Any]) -> "TrustedSnapshot":
        """Find the snapshot. `fields` has its facts afterwards, also if it is refused."""
        from quorate.backup.manifest_signature import find_signature_problem

        found = find_snapshot(wiring, snapshot, store)
        fields.update(snapshot=found.id, ok=False, encrypted=found.encryption is not None)
        trust = wiring.settings.cluster(found.cluster).trust
        if trust and (why := find_signature_problem(found, trust, wiring.signatures)):
            raise Refusal(f"{found.id}: {why}", next=f"quorate snapshots ls {found.cluster}")
        return cls(wiring, found, store)

    def bytes_sent(self) -> Iterator[bytes]:
        """Yield the bytes that etcd sent, and verify them meanwhile."""
        from activities.streams.snapshot_reader import read_snapshot

        return read_snapshot(self._there, self.wiring.cipher, self.manifest, self._identities)

    def bundle(self) -> Iterator[bytes]:
        from activities.backup.bundle_reader import read_bundle

        return read_bundle(self._there, self.wiring.cipher, self.manifest, self._identities)

    def sound(self) -> dict[str, Any]:
        """Return the fields of a snapshot that was verified completely."""
        each = self.manifest
        return {"ok": True, "size_bytes": each.size_bytes, "sha256": each.sha256, "revision": each.revision}

    @property
    def _there(self) -> "ObjectStore":
        return self.wiring.stores.at(self.wiring.settings.store(self.manifest.cluster, self.store))

    @property
    def _identities(self) -> tuple[str, ...]:
        return self.wiring.settings.cluster(self.manifest.cluster).backup.identities


def verify_and_mark(wiring: "Wiring", found: "Manifest", store: str, who: str, fields: dict[str, Any]) -> None:
    """Verify the snapshot, and mark it as verified or as quarantined; `latest` ignores a quarantined one."""
    from quorate.remote.command import Ticket
    from worker.service.record_lookup import record_outcome

    ticket = Ticket(make_operation_id("verify"), 1, 1, "verify", who)
    identities = wiring.settings.cluster(found.cluster).backup.identities
    fields.update(operation=ticket.operation, cluster=found.cluster)
    try:
        with record_outcome(wiring, ticket.operation, "sound", fields):
            there = wiring.marking(found.cluster, store, ticket)
            wiring.verifying.proved(there, found, identities, ticket)
            if why := wiring.verifying.bundle(there, found, identities):
                raise Failed(
                    f"{found.id} is sound, but its bundle is not: {why}", next=f"quorate backup {found.cluster}"
                )
    except Corrupt as error:
        following = f"quorate snapshots ls {found.cluster}"
        raise Corrupt(f"{found.id} is quarantined, and `latest` skips it: {error}", next=following) from error


def format_sound_snapshot(found: "Manifest", file: Path | None) -> str:
    from quorate.text.quantities import format_size

    sound = f"{found.id} is sound: {format_size(found.size_bytes)}, revision {found.revision}, sha256 {found.sha256}"
    if file is None:
        return sound
    command = f"etcdutl snapshot status {shlex.quote(str(file))} -w table"
    return f"{sound}\nThe snapshot is in {file}.\n  To inspect it: {command}"


def write_new_file(to: Path, pieces: Iterator[bytes]) -> None:
    """Write the file to disk completely before it gets its name; never overwrite another."""
    part = to.with_name(f".{to.name}.part")
    with (
        remove_partial_file(to, part),
        os.fdopen(os.open(part, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file,
    ):
        for piece in pieces:
            file.write(piece)
        file.flush()
        os.fsync(file.fileno())
    with map_file_errors(to):
        os.link(part, to)
        part.unlink()


def require_new_file(to: Path) -> None:
    if to.exists():
        raise BadInput(f"{to} already exists; nothing was written")


@contextmanager
def remove_partial_file(to: Path, part: Path) -> Iterator[None]:
    """Remove an incomplete file after an error."""
    require_new_file(to)
    with map_file_errors(to):
        try:
            yield
        except BaseException:
            with suppress(OSError):
                part.unlink()
            raise


@contextmanager
def map_file_errors(to: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BadInput(f"{to} cannot be written: {error.strerror}") from error
