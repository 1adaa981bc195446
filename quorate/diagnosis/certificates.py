"""Findings about certificates that expire soon, those of the nodes and those of Quorate itself."""

import math
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from quorate.cluster.outage_causes import advise_rotation, list_etcd_certificates
from quorate.cluster.state import ClusterState
from quorate.common.advice import Advice, advise
from quorate.common.quantities import DAY_S
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.node.facts.certificates import EXPIRY_NOTICE_DAYS, Certificate, list_issuers
from quorate.node.facts.etcd_settings import is_self_signed_file
from quorate.restore.environment_gates import CERTIFICATE_DAYS_MIN

# Find the certificate of a node that expires first, and advise to renew those that expire soon.


def find_first_expiry(seen: ClusterState, name: str) -> tuple[str, Certificate] | None:
    """Return the etcd certificate that expires first; None if none was seen.

    A member's own certificate comes before an authority that expires on the same day.
    """
    ends = sorted(
        (*list_etcd_certificates(seen, name), *list_self_signed(seen, name)),
        key=lambda each: (each[1].not_after // DAY_S, each[1].authority, each[0]),
    )
    return next(iter(ends), None)


def list_self_signed(seen: ClusterState, name: str) -> Iterator[tuple[str, Certificate]]:
    """List the certificates that etcd has made itself. No gate and no rotation is about them."""
    files = seen.certificates.get(name, {})
    return ((path, each) for path in sorted(files) if is_self_signed_file(path) for each in files[path])


def advise_etcd_renewal(case: DiagnosisContext, name: str, path: str, certificate: Certificate) -> Advice:
    """Advise the command that renews a certificate in etcd's flags."""
    if case.settings.distribution:
        renewal = case.process.advise_renewal(path)
        return case.advise_on_node(name, renewal.command, comment=renewal.comment)
    if needs_new_authority(case.seen, name, certificate):
        return advise("rotate-authority", case.name)
    return advise_rotation(case.name)


def needs_new_authority(seen: ClusterState, name: str, found: Certificate) -> bool:
    """Return whether a certificate is an authority, or has one that ends too soon for a renewal to help."""
    known = (each for file in seen.certificates.get(name, {}).values() for each in file)
    now = seen.reachable[name].now
    return found.authority or any(each.days_left(now) < EXPIRY_NOTICE_DAYS for each in list_issuers(found, known))


def describe_renewal(seen: ClusterState, name: str, found: Certificate) -> str:
    if found.authority:
        return "it has signed the others: a new one takes two restarts of each member"
    if needs_new_authority(seen, name, found):
        return "its authority ends soon too, and a new certificate would end with it"
    return "a new one takes no restart"


def diagnose_certificate_expiry(case: DiagnosisContext) -> Iterator[Finding]:
    """Advise to renew certificates that expire within 30 days; below a week it is a finding, after expiry a cause."""
    for name, node in sorted(case.seen.reachable.items()):
        for path, certificate in list_etcd_certificates(case.seen, name):
            if CERTIFICATE_DAYS_MIN <= (left := certificate.days_left(node.now)) < EXPIRY_NOTICE_DAYS:
                message = f"{path} expires in {left:.0f} days"
                evidence = describe_renewal(case.seen, name, certificate)
                advice = advise_etcd_renewal(case, name, path, certificate)
                yield Finding("certificate-soon", "NOTE", message, evidence, advice).name_member(name)
        for path, certificate in list_self_signed(case.seen, name):
            if (left := certificate.days_left(node.now)) < EXPIRY_NOTICE_DAYS:
                message = f"{path} " + (f"expires in {left:.0f} days" if left > 0 else "has expired")
                evidence = (
                    "etcd has made it for auto-tls, and makes a new one only if the file is missing at its start"
                )
                advice = advise("page", "certificate-soon")
                yield Finding("certificate-soon", "NOTE", message, evidence, advice).name_member(name)


# The finding `credential-expiring`: one of Quorate's own credentials ends soon, and nothing has renewed it.

NOTICE_S = 14 * DAY_S  # as for `quorate doctor` and the alert QuorateCredentialExpiring
NAME_BY_KIND = {
    "etcd-client": "client certificate for etcd",
    "etcd-ca": "copy of etcd's authority",
    "kubeconfig": "kubeconfig",
    "sas": "SAS for the store",
}


def diagnose_own_credentials(expiries: Mapping[str, float], now: float) -> Iterator[Finding]:
    """Report all that end soon in one finding. SSH certificates are left out, since they often last for a day."""
    ending = {
        name: expiries[kind] for kind, name in NAME_BY_KIND.items() if expiries.get(kind, math.inf) < now + NOTICE_S
    }
    if ending:
        message = "; ".join(describe_end(name, end, now) for name, end in ending.items())
        evidence = "after that day, Quorate cannot log in with it"
        yield Finding("credential-expiring", "WARN", message, evidence, advise("page", "credential-expiring"))


def describe_end(name: str, end: float, now: float) -> str:
    return f"Quorate's {name} {'expires' if end > now else 'expired'} on {datetime.fromtimestamp(end, UTC):%Y-%m-%d}"
