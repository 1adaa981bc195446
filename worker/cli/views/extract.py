"""The result of `quorate snapshots extract` as text."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable

from quorate.continuous.log_moments import describe_moment
from quorate.kubernetes.skipped_objects import ObjectRemark
from quorate.undelete.extract import SECRETS_FILE, VOLUMES_FOLDER
from worker.cli.views.terminal import format_next
from worker.service.backup.extract import Extraction, ExtractResult, format_remarks

NAMED_FINISHED_MAX = 10


def format_extract_heading(extraction: Extraction) -> str:
    request = extraction.request
    source = f"{request.cluster} at revision {request.moment.revision}" if request.moment else request.snapshot
    return f"EXTRACT {extraction.namespace} from {source}"


def render_extract_result(result: ExtractResult) -> str:
    """Describe what was written, what was changed, what is missing, and the next command."""
    objects = result.objects
    counts = ", ".join(format_kind_count(kind, count) for kind, count in objects.kinds.items())
    lines = [f"read the objects at {describe_moment(result.moment)}"] if result.moment else []
    lines.append(f"wrote {counts or 'nothing'} to {result.directory}")
    if objects.secrets:
        lines.append(
            f"  {SECRETS_FILE} has the values of the Secrets in plain text: delete it after the last command"
        )
    if objects.volumes:
        lines.append(f"  {VOLUMES_FOLDER}/ has the PersistentVolumes: create one only if the cluster has lost it too")
    if objects.changed:
        lines += ["changed:", *(f"  {each}" for each in format_remarks(objects.changed))]
    if objects.left_out:
        lines += ["left out:", *(f"  {each}" for each in group_remarks(objects.left_out))]
    if objects.finished:
        names = ", ".join(f"{each.kind}/{each.name}" for each in objects.finished[:NAMED_FINISHED_MAX])
        more = " and others" if len(objects.finished) > NAMED_FINISHED_MAX else ""
        lines.append(f"  to get an object that had finished, extract it by its name: {names}{more}")
    lines += [f"finding: {each}" for each in result.findings]
    commands = result.commands
    lines += [f"first: {each}" for each in commands.first]
    if commands.apply:
        lines.append(format_next(f"{commands.apply} && {commands.then}"))
    return "\n".join(lines)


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
