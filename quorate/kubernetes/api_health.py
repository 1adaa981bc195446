"""What an API server shows about whether the cluster can be used: its answer to a write, and the leaders' Leases.

The write is a dry run, which passes through the admission webhooks and stores nothing. The API server names a
failing webhook only after that webhook's time-out, so this answer needs a long wait.
"""

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from quorate.common.advice import Advice

WEBHOOK_KINDS = ("validatingwebhookconfiguration", "mutatingwebhookconfiguration")
# The API server names a webhook only in the message of its answer.
_FAILED_CALL = re.compile(r'failed calling webhook "([^"]+)"')
_CALLED_SERVICE = re.compile(r'Post "https://([a-z0-9-]+)\.([a-z0-9-]+)\.svc:')
_DENIAL = re.compile(r'admission webhook "([^"]+)" denied the request')


@dataclass(frozen=True, slots=True)
class WebhookRejection:
    """An admission webhook that has rejected a write."""

    webhook: str
    resource: str  # of the write, such as `leases`
    reason: str  # the message of the API server
    is_denial: bool = False  # the webhook has answered; otherwise the call has failed
    configurations: tuple[str, ...] = ()  # that have this webhook, as KIND/NAME; none if they cannot be listed


@dataclass(frozen=True, slots=True)
class LeaderLease:
    holder: str
    renewed_at: float  # by the clock of the holder


@dataclass(frozen=True, slots=True)
class ApiHealth:
    """The answers of one API server."""

    leases: dict[str, LeaderLease] = field(default_factory=dict)  # by the role of the controller
    rejection: WebhookRejection | None = None
    fence: str = ""  # the undelete whose admission fence is in force


def parse_webhook_rejection(resource: str, answer: str) -> WebhookRejection | None:
    """Read the answer to a write; None unless a webhook has rejected it."""
    with suppress(ValueError, LookupError, TypeError):
        message = str(json.loads(answer)["message"])
        if match := _FAILED_CALL.search(message) or _DENIAL.search(message):
            return WebhookRejection(match[1], resource, message, is_denial=match.re is _DENIAL)
    return None


def find_dead_webhook(message: str) -> str:
    """Return the webhook that cannot be called, by the message of an API server; "" if there is none."""
    return match[1] if (match := _FAILED_CALL.search(message)) else ""


def advise_webhook_removal(webhook: str, configurations: Sequence[str], *, kubeconfig: str, url: str) -> Advice:
    """The command names the cluster, because the current context of kubectl may be that of another one."""
    kind, _, path = kubeconfig.partition(":")
    cluster = (*(("--kubeconfig", path) if kind == "file" else ()), "--server", url)
    if configurations:
        comment = "only if you cannot repair the webhook; save it first with `get -o yaml`"
        return Advice("kubectl delete", (*configurations, *cluster), comment)
    comment = f"delete the configuration that has {webhook}"
    return Advice("kubectl get", (",".join(WEBHOOK_KINDS), "-o", "yaml", *cluster), comment)


def parse_leader_lease(lease: Mapping[str, Any]) -> LeaderLease | None:
    """Read a Lease; None if nobody has ever renewed it."""
    spec = lease.get("spec") or {}
    with suppress(ValueError, LookupError, TypeError):
        return LeaderLease(spec.get("holderIdentity") or "", datetime.fromisoformat(spec["renewTime"]).timestamp())
    return None


def list_webhook_owners(listing: Mapping[str, Any], webhook: str, message: str) -> list[str]:
    """List the configurations that have this webhook. Two releases of a chart differ only in its Service."""
    called = find_called_service(message)

    def is_called(hook: Mapping[str, Any]) -> bool:
        service = hook.get("clientConfig", {}).get("service") or {}
        return not called or called == (service.get("name"), service.get("namespace"))

    return [
        each["metadata"]["name"]
        for each in listing.get("items") or ()
        if any(hook.get("name") == webhook and is_called(hook) for hook in each.get("webhooks") or ())
    ]


def find_called_service(message: str) -> tuple[str, str] | None:
    """Return the name and the namespace of the Service of a webhook that cannot be called."""
    return (match[1], match[2]) if (match := _CALLED_SERVICE.search(message)) else None


# Say in plain words what an API server has answered to /readyz.


def list_failed_checks(answer: str) -> list[str]:
    return re.findall(r"^\[-\](\S+)", answer, re.MULTILINE)


def is_unready_despite_etcd(answer: str) -> bool:
    """Tell whether checks fail although that of etcd passes."""
    return bool(list_failed_checks(answer)) and "[+]etcd ok" in answer


def describe_failed_checks(answer: str) -> str:
    """Name the checks that fail; "" if the answer lists none."""
    if not (failed := list_failed_checks(answer)):
        return ""
    etcd = " (its check of etcd passes)" if is_unready_despite_etcd(answer) else ""
    return f"it is not ready, because these checks fail: {', '.join(failed)[:300]}{etcd}"
