"""Findings about what a restore needs: the keys in bundles, every store, and a restore tool."""

from collections.abc import Iterator

from quorate.backup.recovery_kit import CA_KEY_CHOICES, is_ca_key_choice_open
from quorate.common.advice import advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.etcd.members import get_minor_version
from quorate.node.programs.restore_tool import (
    advise_fetch,
    describe_missing_tool,
    find_restore_tool,
    lacks_restore_tool,
)

# The finding that asks whether bundles get the keys of the certificate authorities.


def diagnose_ca_key_choice(case: DiagnosisContext) -> Iterator[Finding]:
    if is_ca_key_choice_open(case.settings, case.seen.manifests):
        message = "the backups lack the keys of the authorities, which a restore onto new machines needs"
        evidence = f"the earlier bundles lack them, and that may have been your choice; {CA_KEY_CHOICES}"
        yield Finding("ca-keys-undecided", "WARN", message, evidence, advise("doctor", case.name))


# Findings about one of several stores: it cannot be read, or it lacks what the others have.


def diagnose_single_stores(case: DiagnosisContext) -> Iterator[Finding]:
    """Both are warnings, because backups and restores go on with the stores that work."""
    listing = case.seen.backups
    for name, reason in listing.unread_stores.items():
        message = f"the store {name} cannot be read"
        yield Finding("store-unreachable", "WARN", message, reason, advise("doctor", case.name))
    for gap in listing.gaps:
        evidence = f"the daemon delivers this as soon as it can; the last error: {gap.error}"
        yield Finding("store-incomplete", "WARN", gap.describe(), evidence, advise("snapshots ls", case.name))


# Report nodes on which a restore would be refused for lack of a restore tool.


def diagnose_restore_tools(case: DiagnosisContext) -> Iterator[Finding]:
    """Report the problem while the members run. If the store cannot be read, it is unknown whether it has a tool."""
    if not case.settings.is_managed("restore") or case.seen.store_error or case.claim:
        return
    nodes_by_problem: dict[str, list[str]] = {}
    for name in sorted(case.seen.reachable.keys() & case.seen.answering.keys()):
        if problem := find_tool_problem(case, name):
            nodes_by_problem.setdefault(problem, []).append(name)
    if nodes_by_problem:
        nodes = (case.seen.reachable[name] for names in nodes_by_problem.values() for name in names)
        is_unknown = all(each.stored_problem for each in nodes)
        yield Finding(
            "no-restore-tool",
            "WARN",
            "a node has no restore tool of its own, and the lookup in the store has failed"
            if is_unknown
            else "a restore would be refused, because a node has no usable restore tool",
            "; ".join(f"{', '.join(names)}: {problem}" for problem, names in nodes_by_problem.items()),
            advise_fetch(case.name)
            if lacks_restore_tool(case.settings.etcd, case.seen.reachable.values())
            else advise("page", "no-restore-tool", comment="says how to give the cluster one"),
        )


def find_tool_problem(case: DiagnosisContext, name: str) -> str:
    node, version = case.seen.reachable[name], case.seen.answering[name].version
    if not node.architecture:  # the node was not asked for its tools
        return ""
    tool = find_restore_tool(case.settings.etcd, node)
    if not tool.version:
        return describe_missing_tool(case.settings.etcd, node)
    if tool.stored:
        return "no trusted key has signed the tool in the store" if tool.stored.unsigned else ""
    if not tool.image and get_minor_version(tool.version) != get_minor_version(version):
        return f"{tool.path} has version {tool.version}, but etcd has version {version}"
    return ""
