"""The finding that asks whether bundles get the keys of the certificate authorities."""

from collections.abc import Iterator

from quorate.advice import advise
from quorate.backup.site_loss import CA_KEY_CHOICES, is_ca_key_choice_open
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding


def diagnose_ca_key_choice(case: DiagnosisContext) -> Iterator[Finding]:
    if is_ca_key_choice_open(case.settings, case.seen.manifests):
        message = "the backups lack the keys of the authorities, which a restore onto new machines needs"
        evidence = f"the earlier bundles lack them, and that may have been your choice; {CA_KEY_CHOICES}"
        yield Finding("ca-keys-undecided", "WARN", message, evidence, advise("doctor", case.name))
