"""The result of `quorate snapshots extract` as text."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable

from quorate.runbooks.extract import DEFINITIONS_FOLDER, ObjectRemark
from worker.service.backups.extract import ExtractResult, format_remarks


def render_extract_result(result: ExtractResult) -> str:
    """Describe what was written, what was changed, what is missing, and the next command."""
    objects = result.objects
    counts = ", ".join(format_kind_count(kind, count) for kind, count in objects.kinds.items())
    lines = [f"wrote {counts or 'nothing'} to {result.directory}"]
    if objects.secrets:
        lines.append(
            "  2-secrets.yaml has the values of the Secrets in plain text: delete it after you have applied it"
        )
    if objects.changed:
        lines += ["changed:", *(f"  {each}" for each in format_remarks(objects.changed))]
    if objects.left_out:
        lines += ["left out:", *(f"  {each}" for each in group_remarks(objects.left_out))]
    lines += [f"finding: {each}" for each in result.findings]
    if objects.definitions:
        command = f"kubectl create -f {result.directory / DEFINITIONS_FOLDER}"
        lines.append(f"first, if the cluster has also lost the definitions of custom resources: {command}")
    return "\n".join([*lines, f"next: {result.advice}"])


def format_kind_count(kind: str, count: int) -> str:
    """`1 Pod`, `2 Pods`, `2 Ingresses`, `2 NetworkPolicies`."""
    if count == 1 or (kind.endswith("s") and not kind.endswith("ss")):
        return f"{count} {kind}"
    if re.search("[^aeiou]y$", kind):
        return f"{count} {kind[:-1]}ies"
    return f"{count} {kind}{'es' if kind.endswith(('ss', 'x', 'ch', 'sh')) else 's'}"


def group_remarks(remarks: Iterable[ObjectRemark]) -> list[str]:
    """Group remarks by their reason; kinds that were not read at all come last. `-o json` has the names."""
    counts_by_reason = defaultdict[str, Counter[str]](Counter)
    for each in sorted(remarks, key=lambda each: not each.name):
        counts_by_reason[each.reason][each.kind] += bool(each.name)
    return [
        f"{', '.join(format_kind_count(kind, count) if count else kind for kind, count in counts.items())}: {reason}"
        for reason, counts in counts_by_reason.items()
    ]
