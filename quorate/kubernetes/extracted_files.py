"""The files of an extract: objects as YAML, and the script that gives them their old metadata."""

import json
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import yaml

from quorate.kubernetes.kinds import KubeObject, get_annotations, get_group_kind
from quorate.kubernetes.object_cleanup import LAST_APPLIED
from quorate.kubernetes.recreation import RecreatedObject

# The shell script that gives applied objects their old metadata. No manifest can do that.
# Both `kubectl apply` and `kubectl create` record all fields of a manifest as their own, defaults included. The next
# apply of the team's shorter manifest would then clear those fields, or report a conflict.

SERVER_SIDE_APPLY = "apply --server-side --force-conflicts --field-manager=quorate"  # this keeps LAST_APPLIED
UID_MARK = re.compile(r"\\u0000(\d+)\\u0000")  # where the JSON of a patch needs the uid of an owner
LASTING_UID = "go-template={{if not .metadata.deletionTimestamp}}{{.metadata.uid}}{{end}}"
HEADER = """\
#!/bin/sh
# Run this right after `kubectl apply`. It gives the objects their old owners, field managers and last-applied
# annotation, so that the next deployment behaves as before. It has no value of a Secret.
# It passes its arguments, such as --context, on to kubectl.
failed=0
"""
FOOTER = """
[ "$failed" = 0 ] || echo "Some objects did not get their old metadata. Mend the cause and run $0 again." >&2
exit "$failed"
"""


def build_metadata_script(objects: Sequence[RecreatedObject], *, secrets_file: str) -> str:
    """Build the script. `secrets_file` is the name of the manifests of the Secrets, in the script's directory."""
    lines = list[str]()
    if any(each.is_secret and LAST_APPLIED in get_annotations(each.manifest) for each in objects):
        # The annotation of a Secret repeats its values, so it stays in that file.
        lines.append(f'kubectl "$@" {SERVER_SIDE_APPLY} -f "$(dirname "$0")/{secrets_file}" >/dev/null || failed=1')
    for each in objects:
        lines += ("", *format_object_commands(each))
    return HEADER + "\n".join(lines) + "\n" + FOOTER


def format_object_commands(each: RecreatedObject) -> Iterator[str]:
    """Format the commands for one object. The field managers come last, because each other patch changes them."""
    last_applied = get_annotations(each.manifest).get(LAST_APPLIED)
    last_patch = each.build_metadata_patch({})
    if last_applied is None:
        last_patch["metadata"]["annotations"] = {LAST_APPLIED: None}
    elif not each.is_secret:
        annotation_patch = quote_json({"metadata": {"annotations": {LAST_APPLIED: last_applied}}})
        yield f"{format_patch(each, annotation_patch)} >/dev/null || failed=1"
    if each.owners:
        yield from format_owner_commands(each)
    yield f"{format_patch(each, quote_json(last_patch))} || failed=1"


def format_owner_commands(each: RecreatedObject) -> Iterator[str]:
    """Look up the present uid of each owner. Kubernetes deletes an object whose owner is gone or is going."""
    lookups = []
    for index, owner in enumerate(each.owners):
        group, kind = get_group_kind(owner)
        target = format_target(each, f"{kind}.{group}".rstrip("."), owner["name"])
        lookups.append(f'uid{index}=$(kubectl "$@" get {target} -o \'{LASTING_UID}\') && [ -n "$uid{index}" ]')
    owners = [{**owner, "uid": f"\0{index}\0"} for index, owner in enumerate(each.owners)]
    patch = UID_MARK.sub(r"""'"$uid\1"'""", quote_json({"metadata": {"ownerReferences": owners}}))
    warning = shlex.quote(f"{each.kind}/{each.name} stays without an owner.")
    yield f"if {' && '.join(lookups)}; then"
    yield f"  {format_patch(each, patch)} >/dev/null || failed=1"
    yield "else"
    yield f"  printf '%s\\n' {warning} >&2"
    yield "fi"


def format_patch(each: RecreatedObject, quoted_patch: str) -> str:
    """Format a merge patch. It goes through a pipe, because it may be longer than an argument can be."""
    group, _, version = each.manifest["apiVersion"].rpartition("/")
    target = format_target(each, f"{each.kind}.{version}.{group}", each.name)
    return f"printf '%s' {quoted_patch} | kubectl \"$@\" patch {target} --type=merge --patch-file=/dev/stdin"


def format_target(each: RecreatedObject, kind: str, name: str) -> str:
    """Name an object in the namespace of `each`. The kind in an owner reference is free text, and must be no flag."""
    namespace = each.manifest["metadata"].get("namespace")
    return shlex.join((*(("-n", namespace) if namespace else ()), f"{kind.lstrip('-')}/{name}"))


def quote_json(value: Any) -> str:
    return shlex.quote(json.dumps(value, separators=(",", ":")))


# Write objects as YAML that people can edit and all Kubernetes parsers read alike.

# YAML versions differ in what is a number or a boolean (`1e3`, `y`, `0o7`), so all but plain words are quoted.
PLAIN_WORD = re.compile(r"[A-Za-z][A-Za-z0-9._/-]*")
LINE_BREAKS = re.compile("[\r\x85\u2028\u2029]")  # some parsers treat these as line breaks
YAML_KEYWORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})


class ManifestDumper(yaml.SafeDumper):
    """Writes repeated values in full instead of as aliases."""

    def ignore_aliases(self, _data: object) -> bool:
        return True


def represent_text(dumper: ManifestDumper, value: str) -> yaml.ScalarNode:
    if PLAIN_WORD.fullmatch(value) and value.lower() not in YAML_KEYWORDS:
        style = None
    elif "\n" in value and value[0] not in " \t\n" and not LINE_BREAKS.search(value):
        style = "|"  # the library quotes text that a block cannot hold
    else:
        style = '"'
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style=style)


ManifestDumper.add_representer(str, represent_text)


def dump_manifests(objects: Iterable[KubeObject]) -> str:
    """Write the objects as consecutive documents for `kubectl apply -f`."""
    return yaml.dump_all(
        objects, Dumper=ManifestDumper, explicit_start=True, sort_keys=False, allow_unicode=True, width=float("inf")
    )
