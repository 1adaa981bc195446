"""The answer of `quorate init`."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from quorate.advice import Advice
from worker.service.answer import Answer
from worker.service.setup.discovery import InitOptions, InitResult
from worker.service.setup.findings import list_findings, list_notes


class InitAnswer(Answer, heading="quorate init"):
    config: Path
    """The inventory that was written."""
    cluster: str
    """The name of the cluster in it."""
    cluster_file: str
    """The file that has the cluster. It differs from `config` if `--add` has written an included file."""
    members: Sequence[Mapping[str, str]]
    """The members that were found, each with its `name` and its `host`."""
    copied: Sequence[Path]
    """The certificates and keys that were copied to this machine."""
    decide: Sequence[object]
    """The values that Quorate could not read from a node, and that you have to confirm."""
    store: str | None
    """The address of the store for the backups. This field, `age_key` and `earlier_backups` are null if no store was
    chosen."""
    age_key: Path | None
    """The file of the key that decrypts the backups. Keep a copy of it on another machine."""
    earlier_backups: int | None
    """The number of backups of this cluster that the store already had."""
    trust: Sequence[str]
    """The public keys whose signatures count. The first is the key of this machine."""
    findings: Sequence[str]
    """Sentences about other problems that were noticed."""
    notes: Sequence[str]
    """Sentences about what the daemon needs beside the inventory, and about earlier backups that cannot be used."""
    next: Advice


def build_init_answer(options: InitOptions, result: InitResult, advice: Advice) -> InitAnswer:
    name, plan = options.cluster.value, options.plan
    cluster = result.content.inventory.clusters[name]
    return InitAnswer(
        config=options.inventory_path,
        cluster=name,
        cluster_file=own_file[0] if (own_file := result.content.cluster_file) else str(options.inventory_path),
        members=[{"name": each.name, "host": each.host} for each in cluster.members],
        copied=result.copied_paths,
        decide=result.content.decisions,
        findings=list(list_findings(options, result)),
        notes=list(filter(None, (*list_notes(options, result), result.key_advice))),
        store=plan.store.settings.url if plan else None,
        age_key=plan.keys[0].path if plan else None,
        trust=cluster.trust,
        earlier_backups=len(plan.earlier.manifests) if plan else None,
        next=advice,
    )
