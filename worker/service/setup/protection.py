"""Settle how `quorate init` protects a cluster: its name, its age key, and the earlier signers to trust."""

import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from activities.path_checks import path_exists
from quorate.backup.catalogue import BackupIndex, Manifest, find_newest_backup
from quorate.backup.signatures import UntrustedBackup, list_untrusted_backups
from quorate.backup.signers import describe_unlisted_signer
from quorate.cluster.discovery.earlier_backups import Signer, list_signers
from quorate.common.errors import NOTHING_DONE, BadInput, QuorateError
from quorate.common.ssh_signatures import format_fingerprint
from quorate.inventory.fields import ResourceName
from worker.runtime.wiring import build_signatures
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.files import expand_path
from worker.service.setup.keys import AgeKey, make_age_key, read_age_key, read_signing_key
from worker.service.setup.store import ChosenStore

DEFAULT_NAME = "main"
TRUST_NOBODY = "none"
NEW_KEY = "new"
SIGNER_PLACEHOLDER = "SIGNER"


@dataclass(frozen=True, slots=True)
class ProtectionPlan:
    """All that was settled before a node is asked. The first of `keys` encrypts new backups."""

    cluster: str
    store: ChosenStore
    keys: tuple[AgeKey, ...]
    earlier: BackupIndex
    signers: tuple[Signer, ...]
    trusted_signers: tuple[Signer, ...]

    @property
    def has_backups(self) -> bool:
        return bool(self.earlier.manifests or self.earlier.damaged or self.earlier.archived)

    @property
    def trusted_backups(self) -> tuple[Manifest, ...]:
        """The earlier backups that a person has accepted. The restore of an unsigned one needs an override."""
        return tuple(backup for signer in self.trusted_signers for backup in signer.backups)

    @property
    def newest(self) -> Manifest | None:
        """The backup that a restore would choose."""
        return find_newest_backup(
            (each for each in self.trusted_backups if each.id not in self.earlier.quarantined), ()
        )


@dataclass(slots=True)
class ProtectionQuestions:
    """Takes each answer from its flag or from the terminal. Otherwise one error names all missing flags."""

    store: ChosenStore
    folder: Path  # of the inventory
    state_dir: Path
    taken_names: Collection[str]  # of the clusters that the inventory has
    dialog: SetupDialog
    list_node_questions: Callable[[], list[tuple[str, list[str]]]] = list  # they come in the same error
    missing_answers: list[tuple[str, list[str]]] = field(default_factory=list)  # explanation and flags

    def settle_plan(self, cluster: str, age_keys: tuple[str, ...], trust: tuple[str, ...]) -> ProtectionPlan:
        try:
            stored_names = [name for name in self.store.list_cluster_names() if name not in self.taken_names]
        except QuorateError as error:
            raise self.store.explain_error(error) from error
        cluster = cluster or self._choose_name(stored_names)
        try:
            earlier = self.store.read_backups(cluster)
            self._try_writing(cluster, has_backups=bool(earlier.manifests))
        except QuorateError as error:
            raise self.store.explain_error(error) from error
        keys = self._choose_keys(cluster, earlier, age_keys)
        signers = list_signers(earlier.manifests, build_signatures())
        trusted = self._choose_signers(cluster, signers, keys, trust)
        if self.missing_answers:
            explanations, flags = zip(*self.missing_answers, *self.list_node_questions(), strict=True)
            raise BadInput(
                "\n".join(("the store has backups, and there is no terminal to ask about them on", *explanations)),
                next=advise_repeat(*chain(*flags), comment="after you checked these values"),
            )
        plan = ProtectionPlan(cluster, self.store, keys, earlier, signers, trusted)
        if plan.newest:
            check_decryptable(plan.newest, keys)
        return plan

    def _try_writing(self, cluster: str, *, has_backups: bool) -> None:
        """Refuse a store that takes no writes, unless it has backups: their restore only needs to read."""
        try:
            if (prune_error := self.store.rehearse(cluster)) and not has_backups:
                note = (
                    "Allow these keys to delete, and to read locks if the bucket sets any (`quorate page stores`), "
                    f"or take `retention` out of the inventory. Now, {prune_error}"
                )
                self.store = replace(self.store, note=f"{self.store.note} {note}".lstrip())
        except QuorateError as error:
            if not has_backups:
                raise
            finding = f"You can restore from this store, but new backups will fail: {error}"
            self.store = replace(self.store, finding=f"{self.store.finding} {finding}".lstrip())

    def _choose_name(self, stored_names: list[str]) -> str:
        """Never choose a name silently if the store has backups: they may be this cluster's, or another one's."""
        default = stored_names[0] if len(stored_names) == 1 else "" if stored_names else DEFAULT_NAME
        explanation = (
            f"The store has backups of: {', '.join(stored_names)}. To restore or continue them, use the same name. "
            "Give any other cluster a new name."
        )
        if self.dialog.may_ask:
            if stored_names:
                self.dialog.show_notice(explanation)
            default = "" if default in self.taken_names else default
            question = f"Name of the cluster [{default}]:" if default else "Name of the cluster:"
            return self.dialog.ask_value(
                question, lambda answer: check_cluster_name(answer or default, self.taken_names)
            )
        if not default:
            raise BadInput(f"name the cluster with --cluster\n{explanation}", next=advise_repeat("--cluster", "NAME"))
        if stored_names:
            self.missing_answers.append((explanation, ["--cluster", default]))
        return check_cluster_name(default, self.taken_names)

    def _choose_keys(self, cluster: str, earlier: BackupIndex, flag_values: tuple[str, ...]) -> tuple[AgeKey, ...]:
        default_path = self.folder / f"{cluster}-age.key"
        used_recipients = dict.fromkeys(recipient for each in earlier.manifests for recipient in each.recipients)
        newest = next((each for each in reversed(earlier.manifests) if each.encryption), None)

        def read_keys(words: tuple[str, ...]) -> tuple[AgeKey, ...]:
            if NEW_KEY in words and path_exists(default_path):
                raise BadInput(
                    f"{default_path} exists, and init does not overwrite a key: move it away", outcome=NOTHING_DONE
                )
            keys = tuple(
                make_age_key(default_path) if each == NEW_KEY else read_age_key(expand_path(each), used_recipients)
                for each in words
            )
            # The newest backup may be a stranger's, so a key for any backup is enough until the signers are chosen.
            if newest and not any(recipient in used_recipients for key in keys for recipient in key.recipients):
                check_decryptable(newest, keys)
            return keys

        if flag_values:
            return read_keys(tuple(dict.fromkeys(flag_values)))
        if path_exists(default_path):
            return read_keys((str(default_path),))
        if newest is None:
            return (make_age_key(default_path),)
        explanation = f"The backups of {cluster} are encrypted for {', '.join(newest.recipients)}."
        if not self.dialog.may_ask:
            instruction = (
                "Name your copy of the key with --age-key FILE. With --age-key new, they cannot be restored."
            )
            self.missing_answers.append((f"{explanation} {instruction}", ["--age-key", "FILE"]))
            return ()
        self.dialog.show_notice(f"{explanation} If the key is lost, type `new`; then they cannot be restored.")
        return self.dialog.ask_value("Path of your copy of the key:", lambda answer: read_keys((answer,)))

    def _choose_signers(
        self, cluster: str, signers: tuple[Signer, ...], keys: tuple[AgeKey, ...], flag_values: tuple[str, ...]
    ) -> tuple[Signer, ...]:
        own_key = read_signing_key(self.state_dir)
        own = tuple(each for each in signers if own_key and each.key == own_key)
        others = tuple(each for each in signers if each not in own)
        signer_list = "\n".join(describe_signers(cluster, others, keys))
        if flag_values:
            check_trust_flags(flag_values, signers, cluster)
            return (*own, *(each for each in others if each.name in flag_values))
        if not others:
            return own
        if self.dialog.may_ask:
            self.dialog.show_notice(signer_list)
            return (*own, *(each for each in others if self.dialog.ask_yes(format_trust_question(each))))
        # Whoever can write to the store can add a signer, so only the key file can put one into the command.
        names = [each.name for each in others if is_named_by_key_file(each, keys)]
        names = names or [TRUST_NOBODY if own else SIGNER_PLACEHOLDER]
        instruction = (
            "Name each key of your own machines with --trust, or use --trust none. With --trust unsigned, "
            "`init` also reads a backup that nobody has signed."
        )
        suggested = [backup for each in signers if each in own or each.name in names for backup in each.backups]
        if suggested:
            instruction += "".join(
                f"\nThe command below leaves out a NEWER backup: {each.describe(time.time())}."
                + (
                    f" If this was your machine, add --trust {format_fingerprint(each.signer_key)}"
                    if each.signer_key
                    else ""
                )
                for each in list_newer_backups(others, suggested)
            )
        self.missing_answers.append(
            (f"{signer_list}\n{instruction}", [word for name in names for word in ("--trust", name)])
        )
        return own


def list_newer_backups(
    signers: tuple[Signer, ...], trusted_backups: Collection[Manifest]
) -> tuple[UntrustedBackup, ...]:
    """List the backups of these signers that are newer than all that count."""
    reasons = {
        backup.id: f"its manifest {describe_unlisted_signer(each.key) if each.key else 'is not signed'}"
        for each in signers
        for backup in each.backups
    }
    return list_untrusted_backups((backup for each in signers for backup in each.backups), reasons, trusted_backups)


def check_cluster_name(name: str, taken_names: Collection[str]) -> str:
    try:
        TypeAdapter(ResourceName).validate_python(name)
    except ValidationError:
        raise BadInput(
            f"{name!r} is not a valid name for a cluster: use up to 63 lower-case letters, digits, dots and hyphens, "
            "with a letter or a digit at both ends",
            outcome=NOTHING_DONE,
        ) from None
    if name in taken_names:
        raise BadInput(
            f"the inventory has a cluster {name} already",
            outcome=NOTHING_DONE,
            next=advise_repeat("--cluster", "NAME"),
        )
    return name


def check_trust_flags(flag_values: tuple[str, ...], signers: tuple[Signer, ...], cluster: str) -> None:
    if TRUST_NOBODY in flag_values and len(set(flag_values)) > 1:
        raise BadInput("--trust none cannot be combined with another --trust", outcome=NOTHING_DONE)
    if unknown := sorted(set(flag_values) - {TRUST_NOBODY, *(each.name for each in signers)}):
        signer_list = "".join(f"\n  {each}" for each in signers) or " none"
        raise BadInput(
            f"--trust {unknown[0]} matches no backup of {cluster}; nothing was done. The store has:{signer_list}"
        )


def describe_signers(cluster: str, signers: tuple[Signer, ...], keys: tuple[AgeKey, ...]) -> Iterator[str]:
    yield f"The backups of {cluster} have these signers. A backup counts only if you trust its signer."
    for each in signers:
        yield f"  {each}" + ("; your key file names this signer" if is_named_by_key_file(each, keys) else "")


def is_named_by_key_file(signer: Signer, keys: tuple[AgeKey, ...]) -> bool:
    return bool(signer.key) and any(key.names_signer(signer.key) for key in keys)


def format_trust_question(signer: Signer) -> str:
    if signer.key:
        return f"Is {signer.name} the key of one of your machines?"
    return "Are the unsigned backups yours? A restore takes one only by its id, and with an override."


def check_decryptable(backup: Manifest, keys: tuple[AgeKey, ...]) -> None:
    """Raise BadInput unless a key decrypts the backup. Who asks for a new key has accepted that none does."""
    if not any(key.is_new for key in keys) and not is_decryptable(backup, keys):
        raise BadInput(
            f"{', '.join(str(key.path) for key in keys)} does not decrypt {backup.id}, which is encrypted for "
            f"{', '.join(backup.recipients)}",
            outcome=NOTHING_DONE,
            next=advise_repeat("--age-key", "FILE", comment="with the right key; if it is lost: --age-key new"),
        )


def is_decryptable(backup: Manifest, keys: tuple[AgeKey, ...]) -> bool:
    return not backup.encryption or any(set(key.recipients) & set(backup.recipients) for key in keys)
