"""What an API server shows about whether the cluster can be used: its answer to a write, and the leaders' Leases."""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

WEBHOOK_KINDS = ("validatingwebhookconfiguration", "mutatingwebhookconfiguration")
# The API server names a webhook only in the message of its answer.
_FAILED_CALL = re.compile(r'failed calling webhook "([^"]+)"')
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


def is_webhook_message(message: str) -> bool:
    """Tell whether the message of an API server says that a webhook cannot be called."""
    return bool(_FAILED_CALL.search(message))


def parse_leader_lease(lease: Mapping[str, Any]) -> LeaderLease | None:
    """Read a Lease; None if nobody has ever renewed it."""
    spec = lease.get("spec") or {}
    with suppress(ValueError, LookupError, TypeError):
        return LeaderLease(spec.get("holderIdentity") or "", datetime.fromisoformat(spec["renewTime"]).timestamp())
    return None


def list_webhook_owners(listing: Mapping[str, Any], webhook: str) -> list[str]:
    """List the names of the configurations that have this webhook."""
    return [
        each["metadata"]["name"]
        for each in listing.get("items") or ()
        if any(hook.get("name") == webhook for hook in each.get("webhooks") or ())
    ]
