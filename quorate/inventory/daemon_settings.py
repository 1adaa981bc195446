"""Settings of the daemon: its Temporal server, metrics, notifications and records."""

from typing import Annotated, Literal, Self

from pydantic import AfterValidator, Field, model_validator

from quorate.inventory.fields import AbsolutePath, Period, Reference, StrictModel, check_listen_address, is_unset

KEEP_ROUTINE_MIN_S = 3600.0
KEEP_HISTORY_MIN_S = 86400.0  # the limit on remedies counts the workflows of the last day
KEEP_HISTORY_MAX_S = 3650 * 86400.0


class TemporalTls(StrictModel):
    ca: Reference | None = None
    cert: Reference | None = None
    key: Reference | None = None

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
    """Without an address `quorate up` starts a server of its own, on loopback."""

    address: str | None = Field(default=None, pattern=r"^[A-Za-z0-9.-]+:[0-9]{1,5}$")
    namespace: str = Field(default="default", pattern=r"^[A-Za-z0-9._-]+$")
    tls: TemporalTls | None = None
    api_key: Reference | None = None  # needs TLS, even without `tls`
    binary: AbsolutePath | None = None
    keep_history: Annotated[Period, AfterValidator(check_keep_history)] | None = Field(
        default=None, exclude_if=is_unset
    )

    @model_validator(mode="after")
    def check_server_fields(self) -> Self:
        if self.api_key and not self.address:
            raise ValueError("api_key needs address: it is for the server there")
        if self.keep_history and self.address:
            raise ValueError("keep_history is for the embedded server; on yours, set the retention of the namespace")
        return self


class Metrics(StrictModel):
    """Where `/metrics` is served, as host:port; port 0 is any that is free. Whoever reaches it reads the figures."""

    listen: Annotated[str, AfterValidator(check_listen_address)]

    @property
    def host(self) -> str:
        return self.listen.rpartition(":")[0].strip("[]")

    @property
    def port(self) -> int:
        return int(self.listen.rpartition(":")[2])


class Webhook(StrictModel):
    """Who is told of what failed: any receiver of JSON, Slack, or PagerDuty by its routing key."""

    form: Literal["json", "slack", "pagerduty"] = "json"
    url: Reference | None = None
    key: Reference | None = None

    @model_validator(mode="after")
    def check_form(self) -> Self:
        if self.form == "pagerduty" and not self.key:
            raise ValueError("form pagerduty needs key, a reference to the routing key; url is optional")
        if self.form != "pagerduty" and (self.key or not self.url):
            raise ValueError(f"form {self.form} needs url, a reference to the address, and no key")
        return self


class Notify(StrictModel):
    """`deadman` is an address that is called every minute while the daemon is well."""

    deadman: Reference | None = None
    webhooks: tuple[Webhook, ...] = ()


def check_keep_routine(value_s: float) -> float:
    """Refuse less than an hour: `90` and `6m` are probably meant as days and months."""
    if not value_s >= KEEP_ROUTINE_MIN_S:
        raise ValueError("expected an hour or more, such as 90d; m means minutes, and a plain number seconds")
    return value_s


class Records(StrictModel):
    """The daemon removes records of backups, verifications and prunes that are older than `keep_routine`."""

    keep_routine: Annotated[Period, AfterValidator(check_keep_routine)]
