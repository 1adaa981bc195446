"""Settings of the daemon: its Temporal server, metrics, notifications and records."""

from typing import Annotated, Literal, Self

from pydantic import AfterValidator, Field, model_validator

from quorate.inventory.fields import AbsolutePath, Period, Reference, StrictModel, check_listen_address, is_unset

KEEP_ROUTINE_MIN_S = 3600.0
KEEP_HISTORY_MIN_S = 86400.0  # the limit on remedies counts the workflows of the last day
KEEP_HISTORY_MAX_S = 3650 * 86400.0


class TemporalTls(StrictModel):
    ca: Reference | None = None
    """Quorate checks the server's certificate against this authority. Without it, Quorate uses the authorities of the
    system."""
    cert: Reference | None = None
    """Quorate logs in with this client certificate. It also needs `key`."""
    key: Reference | None = None
    """It is the private key of `cert`."""

    @model_validator(mode="after")
    def check_pair(self) -> Self:
        if (self.cert is None) != (self.key is None):
            raise ValueError("expected both cert and key, or neither")
        return self


def check_keep_history(value_s: float) -> float:
    if not KEEP_HISTORY_MIN_S <= value_s <= KEEP_HISTORY_MAX_S:
        raise ValueError("expected 1d to 3650d; m means minutes, and a plain number seconds")
    return value_s


class Temporal(StrictModel):
    """The Temporal server. Without an address, `quorate up` starts an embedded one on loopback."""

    address: str | None = Field(default=None, pattern=r"^[A-Za-z0-9.-]+:[0-9]{1,5}$")
    """It is the `host:port` of your own server, or of Temporal Cloud."""
    namespace: str = Field(default="default", pattern=r"^[A-Za-z0-9._-]+$")
    """Quorate uses this namespace of the server."""
    tls: TemporalTls | None = None
    """It turns on TLS for the connection, and names the certificates."""
    api_key: Reference | None = None
    """Quorate logs in to Temporal Cloud with this key. It also turns on TLS."""
    binary: AbsolutePath | None = None
    """It is the path of the program `temporal` for the embedded server."""
    keep_history: Annotated[Period, AfterValidator(check_keep_history)] | None = Field(
        default=None, exclude_if=is_unset
    )
    """The embedded server keeps the history of a closed workflow for this long, and for 90 days without this field.
    The range is `1d` to `3650d`."""

    @model_validator(mode="after")
    def check_server_fields(self) -> Self:
        if self.api_key and not self.address:
            raise ValueError("api_key needs address: it is for the server there")
        if self.keep_history and self.address:
            raise ValueError("keep_history is for the embedded server; on yours, set the retention of the namespace")
        return self


class Metrics(StrictModel):
    """The daemon's HTTP server for metrics and health checks."""

    listen: Annotated[str, AfterValidator(check_listen_address)]
    """The daemon serves [`/metrics`](docs/reference/metrics.md), `/healthz` and `/readyz` at this `host:port`. There
    is no login. With port 0, the daemon takes any free port."""

    @property
    def host(self) -> str:
        return self.listen.rpartition(":")[0].strip("[]")

    @property
    def port(self) -> int:
        return int(self.listen.rpartition(":")[2])


class Webhook(StrictModel):
    """A receiver of notifications."""

    form: Literal["json", "slack", "pagerduty"] = "json"
    """It chooses the format of the message."""
    url: Reference | None = None
    """It holds the address of the receiver, for the forms `json` and `slack`."""
    key: Reference | None = None
    """It holds the routing key, for the form `pagerduty`."""

    @model_validator(mode="after")
    def check_form(self) -> Self:
        if self.form == "pagerduty" and not self.key:
            raise ValueError("form pagerduty needs key, a reference to the routing key; url is optional")
        if self.form != "pagerduty" and (self.key or not self.url):
            raise ValueError(f"form {self.form} needs url, a reference to the address, and no key")
        return self


class Notify(StrictModel):
    """The receivers of the daemon's notifications and heartbeats."""

    deadman: Reference | None = None
    """It holds the URL of a heartbeat monitor. The daemon calls it every minute while all is well."""
    webhooks: tuple[Webhook, ...] = ()
    """The daemon sends each notification to all of these receivers."""


def check_keep_routine(value_s: float) -> float:
    """Refuse less than an hour: `90` and `6m` are probably meant as days and months."""
    if not value_s >= KEEP_ROUTINE_MIN_S:
        raise ValueError("expected an hour or more, such as 90d; m means minutes, and a plain number seconds")
    return value_s


class Records(StrictModel):
    """The retention of the records of backups, verifications and prunes."""

    keep_routine: Annotated[Period, AfterValidator(check_keep_routine)]
    """The daemon removes [records of routine runs](docs/reference/formats.md#retention) that are older than this. The
    minimum is one hour."""


# The size from which a fleet counts as large. `docs/reference/large-fleets.md` lists what changes then.

LARGE_FLEET_ABOVE = 100  # clusters
