"""The keys of backups and the offline kit as text."""

from pathlib import Path
from typing import TYPE_CHECKING

from quorate.common.advice import AdviceFormat
from quorate.common.quantities import format_size
from quorate.common.times import format_utc_minute
from worker.cli.views.terminal import format_next, format_table

if TYPE_CHECKING:
    from quorate.backup.recovery_kit import Kit
    from worker.service.keys import KeyList, NewKey
    from worker.service.kit import ExportedKit


# The recipients of a cluster's backups, and the instructions for a new key, as text.

NOT_ENCRYPTED = (
    "backups are not encrypted (backup.recipients is empty): everyone who can read the store can read every Secret"
)


def render_key_list(keys: KeyList, format_advice: AdviceFormat) -> str:
    text = render_recipients(keys) if keys.recipients else NOT_ENCRYPTED
    return f"{text}\n{format_next(format_advice(keys.advice))}" if keys.advice else text


def render_recipients(keys: KeyList) -> str:
    rows = [
        [
            shorten_recipient(each.recipient),
            each.error or ", ".join(each.opened_by) or "no identity here: an escrow key, or a lost one",
            "-" if not keys.newest else "yes" if each.newest_backup else "NO",
        ]
        for each in keys.recipients
    ]
    notes = (
        f"{count} older backups can only be decrypted by {shorten_recipient(recipient)}"
        for recipient, count in keys.still_for.items()
    )
    return "\n".join([format_table([["RECIPIENT", "DECRYPTED BY", "NEWEST BACKUP"], *rows]), *notes])


def shorten_recipient(recipient: str) -> str:
    return recipient if len(recipient) <= 72 else f"{recipient[:60]}…{recipient[-8:]}"


def render_new_key(key: NewKey, format_advice: AdviceFormat, *, is_replacement: bool) -> str:
    count, place = len(key.needed_for), " instead of the old one" * is_replacement
    keep_note = f"keep the old keys: {count} backups need them until they are pruned"
    return "\n".join(
        [
            f"a new key is in {key.file}: copy it to another site, so that it survives the loss of this machine",
            f"1. in the inventory of {key.cluster}, add to backup.recipients{place}:",
            f'     - "{key.recipient}"',
            f"   and to backup.identities{', beside the old one' * is_replacement}:",
            f'     - "file:{key.file}"',
            f"2. quorate reload, then {format_advice(key.next)}",
            f"3. {keep_note if count else 'no backup needs the old keys'}",
        ]
    )


# The results of `quorate kit export` and `check` as text.


def render_kit_export(file: Path, export: ExportedKit, *, needs_temporal: bool) -> str:
    """`needs_temporal` is true if the daemon runs a Temporal server of its own."""
    kit = export.kit
    size = format_size(sum(each.size_bytes for each in kit.contents.values()))
    lines = [f"{file}: {len(kit.contents)} files, {size}, for {kit.python}", "not in the kit, but also needed:"]
    lines += [f"  {secret}  ({source})" for source, secret in kit.bring.items()]
    if needs_temporal:
        lines.append("  the program `temporal` in PATH  (for the daemon, which a restore needs)")
    return "\n".join([*lines, *(f"finding: {each}" for each in export.findings)])


def render_kit_check(file: Path, kit: Kit, findings: list[str]) -> str:
    heading = f"{file} is complete: {len(kit.contents)} files, made {format_utc_minute(kit.made_at)}"
    return "\n".join([heading, *(f"finding: {each}" for each in findings)])
