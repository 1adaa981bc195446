"""The finding `credential-expiring`: one of Quorate's own credentials ends soon, and nothing has renewed it."""

import math
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from quorate.advice import advise
from quorate.diagnosis.finding import Finding
from quorate.node.facts.certificates import DAY_S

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
