"""`quorate snapshots`: list the backups that can be restored, and show one."""

from typing import TYPE_CHECKING, Annotated, Any

import typer

from worker.cli.common import completion
from worker.cli.common.context import cli_context
from worker.cli.common.options import OutputOption, StoreName
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.snapshots_browse import browse
from worker.cli.snapshots_extract import extract
from worker.cli.snapshots_import import import_snapshot
from worker.cli.snapshots_protect import protect, unprotect
from worker.cli.snapshots_prune import prune
from worker.cli.snapshots_verify import pull, verify
from worker.cli.views.terminal import join_lines
from worker.service.exit_codes import FINDINGS
from worker.service.snapshot_lookup import SnapshotId, find_snapshot, read_backup_index

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping
    from datetime import datetime

    from quorate.backup.catalogue import LiveKeyCounts, Manifest
    from quorate.backup.marks import MarkState
    from worker.runtime.wiring import Wiring

SNAPSHOTS_SHOWN = 100  # people do not read more
NO_DIRECTORY = "in no directory"

app = typer.Typer(help="List, verify, fetch and remove backups.", no_args_is_help=True, rich_markup_mode=None)

OptionalCluster = Annotated[
    str,
    typer.Argument(
        metavar="[CLUSTER]",
        help="Look only at this cluster. The default is all clusters.",
        autocompletion=completion.complete_clusters,
    ),
]


FreshOption = Annotated[
    bool, typer.Option("--fresh", help="Compare the cache with the store now, even if it is recent.")
]
AllSnapshotsOption = Annotated[
    bool, typer.Option("--all", help=f"Include backups before the last {SNAPSHOTS_SHOWN}.")
]
RebuildOption = Annotated[bool, typer.Option("--rebuild", help="Read the whole store again, and replace the cache.")]


@app.command()
def ls(
    ctx: typer.Context,
    cluster: OptionalCluster = "",
    store: StoreName = "",
    fresh: FreshOption = False,
    rebuild: RebuildOption = False,
    everything: AllSnapshotsOption = False,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """List the backups, the newest first.

    Only backups with a trusted manifest count. The table has the newest 100 backups, and the JSON output has all of
    them.
    """
    from worker.service.backup_list import BackupLists, ReadMode, format_list_notes

    how = ReadMode.REBUILT if rebuild else ReadMode.COMPARED if fresh else ReadMode.REMEMBERED
    there = BackupLists(cli_context(ctx).settings(), how)
    last = 0 if everything or output is OutputForm.JSON else SNAPSHOTS_SHOWN
    found = {
        name: there.of(name, store, last) for name in ([cluster] if cluster else there.settings.inventory.clusters)
    }
    shelves = {name: each.shelf for name, each in found.items()}
    manifests = [each for shelf in shelves.values() for each in reversed(shelf.manifests)]
    why = {id_: said for each in found.values() for id_, said in each.discounted.items()}
    untrusted = {id_ for each in found.values() for id_ in each.doubted}
    damaged = {key: why for shelf in shelves.values() for key, why in shelf.damaged.items()}
    archived = {key: why for shelf in shelves.values() for key, why in shelf.archived.items()}
    marks = {each.id: shelf.standing(each) for shelf in shelves.values() for each in shelf.manifests}
    if output is OutputForm.JSON:
        rows = [
            {**snapshot_json(each), **marks_json(marks[each.id]), "doubted": why.get(each.id)} for each in manifests
        ]
        compared = {name: each.compared.isoformat() for name, each in found.items()}
        print_json({"snapshots": rows, "damaged": damaged, "archived": archived, "compared_at": compared})
    else:
        print_text(render_snapshots(manifests, marks, untrusted) if manifests else "there are no snapshots")
        notes = [f"does not count: {each}: {said}" for each, said in why.items()]
        if untrusted:
            notes.append(
                "If one of your machines has signed a backup, `quorate snapshots show ID` shows how to trust it."
            )
        notes += [f"invalid {'mark' if '/marks/' in key else 'manifest'}: {said}" for key, said in damaged.items()]
        if archived:
            example = next(iter(archived.values()))
            notes.append(f"archived by the store, and left out: {len(archived)}, such as {example}")
        if notes := [*notes, *format_list_notes(found)]:
            print_text(join_lines(notes))
    return FINDINGS if damaged or archived or why else 0


@app.command()
def show(
    ctx: typer.Context, snapshot: SnapshotId, store: StoreName = "", output: OutputOption = OutputForm.TABLE
) -> int:
    """Show the whole manifest of one backup."""
    wiring = cli_context(ctx).wiring()
    found = find_snapshot(wiring, snapshot, store)
    marks = read_backup_index(wiring, found.cluster, store).standing(found)
    if output is OutputForm.JSON:
        print_json(found.model_dump(mode="json"))
    else:
        print_text(render_snapshot(found, marks))
        if found.bundle:
            print_text(render_bundle_files(found.bundle.files))
        print_distrust(wiring, found)
    return 0


def print_distrust(wiring: "Wiring", manifest: "Manifest") -> None:
    """If the signature of a backup does not count, say why, and how to trust its signer."""
    from quorate.backup.manifest_signature import find_untrusted_backups
    from quorate.backup.untrusted_backups import UntrustedBackup

    trust = wiring.settings.cluster(manifest.cluster).trust
    if reason := find_untrusted_backups((manifest,), trust, wiring.signatures).get(manifest.id):
        print_text(join_lines(["", f"This backup does not count: {reason}."]))
        if advice := UntrustedBackup(manifest, reason).format_trust_advice(trust, "\n    "):
            print_text(advice)


app.command()(verify)
app.command()(pull)
app.command()(prune)
app.command("import")(import_snapshot)
app.command()(extract)
app.command()(browse)
app.command()(protect)
app.command()(unprotect)


def snapshot_json(each: "Manifest") -> dict[str, Any]:
    return {
        "snapshot": each.id,
        "created_at": each.created_at.isoformat(),
        "revision": each.revision,
        "size_bytes": each.size_bytes,
        "stored_bytes": each.stored_bytes,
        "sha256": each.sha256,
        "cluster_id": each.cluster_id,
        "etcd_version": each.source.version,
        "outcome": each.outcome,
    }


def marks_json(marks: "MarkState") -> dict[str, Any]:
    return {
        "verified_at": marks.verified.isoformat() if marks.verified else None,
        "restored_at": marks.restored.isoformat() if marks.restored else None,
        "quarantined_at": marks.quarantined.isoformat() if marks.quarantined else None,
        "protected": marks.protected,
    }


def format_proof(each: "Manifest", marks: "MarkState", now: "datetime") -> str:
    """Say how the backup was verified last, and when. Every backup was read back before it was published."""
    from quorate.text.quantities import format_seconds

    known = {"restored": marks.restored, "verified": marks.verified, "read back": each.created_at}
    if marks.restored == marks.verified:
        del known["verified"]  # a restore includes a verification
    said = [f"{how} {format_seconds((now - at).total_seconds())} ago" for how, at in known.items() if at]
    return ", ".join((*said[: max(1, len(said) - 1)], *marks.words))


def render_snapshots(
    manifests: "list[Manifest]", marks: "dict[str, MarkState]", untrusted: "Collection[str]" = ()
) -> str:
    from datetime import UTC, datetime

    from quorate.text.quantities import format_seconds, format_size
    from worker.cli.views.format import format_table

    now = datetime.now(UTC)
    rows = [["SNAPSHOT", "AGE", "REVISION", "SIZE", "STORED", "ETCD", "CLUSTER ID", "OUTCOME", "PROVED"]]
    rows += [
        [
            each.id,
            format_seconds((now - each.created_at).total_seconds()),
            str(each.revision),
            format_size(each.size_bytes),
            format_size(each.stored_bytes),
            each.source.version,
            each.cluster_id,
            "UNTRUSTED" if each.id in untrusted else each.outcome,
            format_proof(each, marks[each.id], now),
        ]
        for each in manifests
    ]
    return format_table(rows)


def render_snapshot(each: "Manifest", marks: "MarkState") -> str:
    from datetime import UTC, datetime

    from worker.cli.views.format import format_table

    flat = {
        **snapshot_json(each),
        "key": each.key,
        "member": each.source.name,
        "operation": each.operation,
        "by": each.actor,
    }
    flat |= {"proved": format_proof(each, marks, datetime.now(UTC))}
    flat |= {f"keys {prefix or 'in total'}": count for prefix, count in each.keys.items()}
    flat |= {f"live {label}": format_key_count(each.live[prefix]) for prefix, label in label_prefixes(each.live)}
    flat |= list_content_fields(each)
    if each.bundle:
        flat |= {
            "bundle": each.bundle.key,
            "bundle size": each.bundle.size_bytes,
            "bundle sha256": each.bundle.sha256,
        }
    flat |= {"stored_sha256": each.stored_sha256, "db_sha256": each.db_sha256}
    flat |= {f"finding {number}": finding for number, finding in enumerate(each.findings, 1)}
    return format_table([[name, str(value)] for name, value in flat.items()])


def render_bundle_files(files: "Mapping[str, tuple[str, ...]]") -> str:
    """List the files in the bundle by node; `pull --bundle` fetches them."""
    from quorate.backup.bundle import group_paths_by_node

    nodes = group_paths_by_node(files)
    return join_lines(
        line
        for name, paths in nodes.items()
        for line in ("", f"of {name}, {len(paths)} files:", *(f"  {path}" for path in paths))
    )


def label_prefixes(prefixes: "Iterable[str]") -> "Iterator[tuple[str, str]]":
    """Yield each prefix with its label, workloads first. The label adds Kubernetes' name where etcd has another."""
    from quorate.kubernetes.storage_names import REGISTRY_PREFIX, name_resource, rank_kind

    kinds = {prefix: prefix.removeprefix(REGISTRY_PREFIX) for prefix in prefixes}
    for prefix, kind in sorted(kinds.items(), key=lambda each: rank_kind(each[1])):
        name = name_resource(kind) if prefix.startswith(REGISTRY_PREFIX) else kind
        yield prefix, f"{prefix} ({name})" if name != kind else prefix or NO_DIRECTORY


def format_key_count(live: "LiveKeyCounts") -> str:
    return f"{live.keys}, of which {live.leased} have a lease" if live.leased else str(live.keys)


def list_content_fields(each: "Manifest") -> dict[str, object]:
    """List what the read-back found in the snapshot."""
    if not each.content or not each.pages:
        return {}
    counts = each.content.prefixes
    return {
        **{f"records {label}": counts[prefix] for prefix, label in label_prefixes(counts)},
        "records in total": each.content.records,
        "content": each.content.digest,
        "pages": f"{each.pages.used} in use, {each.pages.free} free, of which {each.pages.torn} damaged",
    }
