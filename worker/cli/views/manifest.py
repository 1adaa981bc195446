"""The whole manifest of one backup as text."""

from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime

from quorate.backup.bundle import group_paths_by_node
from quorate.backup.catalogue import LiveKeyCounts, Manifest
from quorate.backup.marks import MarkState
from quorate.backup.signatures import UntrustedBackup
from quorate.common.released_strings import mark_unproved
from quorate.kubernetes.kinds import REGISTRY_PREFIX, name_resource, rank_kind
from worker.cli.views.backups import format_proof
from worker.cli.views.terminal import format_table, join_lines

NO_DIRECTORY = "in no directory"


def render_manifest(manifest: Manifest, marks: MarkState) -> str:
    rows = {
        "snapshot": manifest.id,
        "created_at": manifest.created_at.isoformat(),
        "revision": manifest.revision,
        "size_bytes": manifest.size_bytes,
        "stored_bytes": manifest.stored_bytes,
        "sha256": manifest.sha256,
        "cluster_id": manifest.cluster_id,
        "etcd_version": manifest.source.version,
        "outcome": manifest.outcome,
        "key": manifest.key,
        "member": manifest.source.name,
        "operation": manifest.operation,
        "by": mark_unproved(manifest.actor),
        "proved": format_proof(manifest, marks, datetime.now(UTC)),
        **{f"keys {prefix or 'in total'}": count for prefix, count in manifest.keys.items()},
        **{
            f"live {label}": format_key_count(manifest.live[prefix])
            for prefix, label in label_prefixes(manifest.live)
        },
        **list_content_rows(manifest),
    }
    if bundle := manifest.bundle:
        rows |= {"bundle": bundle.key, "bundle size": bundle.size_bytes, "bundle sha256": bundle.sha256}
    rows |= {"stored_sha256": manifest.stored_sha256, "db_sha256": manifest.db_sha256}
    rows |= {f"finding {number}": finding for number, finding in enumerate(manifest.findings, 1)}
    table = format_table([[name, str(value)] for name, value in rows.items()])
    return f"{table}\n{render_bundle_files(bundle.files)}" if bundle else table


def render_bundle_files(files: Mapping[str, tuple[str, ...]]) -> str:
    """List the files in the bundle by node; `pull --bundle` fetches them."""
    return join_lines(
        line
        for name, paths in group_paths_by_node(files).items()
        for line in ("", f"of {name}, {len(paths)} files:", *(f"  {path}" for path in paths))
    )


def render_distrust(backup: UntrustedBackup, trust: tuple[str, ...]) -> str:
    """Say why the signature of a backup does not count, and how to trust its signer."""
    reason = join_lines(["", f"This backup does not count: {backup.reason}."])
    return "\n".join(filter(None, (reason, backup.format_trust_advice(trust, "\n    "))))


def label_prefixes(prefixes: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield each prefix with its label, workloads first. The label adds Kubernetes' name where etcd has another."""
    kinds = {prefix: prefix.removeprefix(REGISTRY_PREFIX) for prefix in prefixes}
    for prefix, kind in sorted(kinds.items(), key=lambda each: rank_kind(each[1])):
        name = name_resource(kind) if prefix.startswith(REGISTRY_PREFIX) else kind
        yield prefix, f"{prefix} ({name})" if name != kind else prefix or NO_DIRECTORY


def format_key_count(counts: LiveKeyCounts) -> str:
    return f"{counts.keys}, of which {counts.leased} have a lease" if counts.leased else str(counts.keys)


def list_content_rows(manifest: Manifest) -> dict[str, object]:
    """List what the read-back found in the snapshot."""
    content, pages = manifest.content, manifest.pages
    if not content or not pages:
        return {}
    return {
        **{f"records {label}": content.prefixes[prefix] for prefix, label in label_prefixes(content.prefixes)},
        "records in total": content.records,
        "content": content.digest,
        "pages": f"{pages.used} in use, {pages.free} free, of which {pages.torn} damaged",
    }
