"""Settings of the console: where it listens, and who may log in."""

import re
from ipaddress import ip_address, ip_network
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BeforeValidator, ConfigDict, Field, model_validator

from quorate.common.ssh_signatures import PASSKEY_TYPE, parse_public_key
from quorate.inventory.backup_policy import expand_switch
from quorate.inventory.fields import Reference, StrictModel, check_absolute_path, check_listen_address, list_repeated

SOCKET_PREFIX = "unix:"
NAME_LENGTH_MAX = 64
ORIGIN = re.compile(r"(?P<site>https://[a-z0-9.-]+|http://localhost)(?::(?P<port>[1-9][0-9]{0,4}))?/?")


def is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def check_console_address(value: str) -> str:
    if value.startswith(SOCKET_PREFIX):
        check_absolute_path(value.removeprefix(SOCKET_PREFIX))
        return value
    try:
        return check_listen_address(value)
    except ValueError:
        raise ValueError("expected host:port, such as 127.0.0.1:9643, or unix:/absolute/path") from None


def parse_origin(value: str) -> str:
    """Write an address as a browser writes its origin: in lower case, and without a default port or a slash."""
    match = ORIGIN.fullmatch(value.lower())
    if not match or int(match["port"] or 0) > 65535:
        raise ValueError("expected https://HOST or https://HOST:PORT, without a path; http is only for localhost")
    default_port = "443" if match["site"].startswith("https:") else "80"
    return match["site"] if match["port"] in {None, default_port} else f"{match['site']}:{match['port']}"


def check_proxy_network(value: str) -> str:
    try:
        network = ip_network(value)
    except ValueError:
        raise ValueError("expected an IP address or a network, such as 10.0.0.5 or 10.0.0.0/28") from None
    if network.overlaps(ip_network("127.0.0.0/8" if network.version == 4 else "::1")):
        raise ValueError(
            "every account of this machine can connect from loopback; for a proxy on this machine, "
            "write `listen: unix:/absolute/path` and leave out `from`"
        )
    return value


def parse_passkey(text: str) -> str:
    key = parse_public_key(text)
    if not key.startswith(f"{PASSKEY_TYPE} "):
        raise ValueError(f"expected a passkey, `{PASSKEY_TYPE} …`; the console's page /passkey makes one")
    return key


class ConsoleTls(StrictModel):
    cert: Reference
    """It holds the certificate for the host of `url`, followed by its chain."""
    key: Reference
    """It is the private key of `cert`."""


class ConsoleProxy(StrictModel):
    """A reverse proxy that logs people in, and sends their name in a header."""

    model_config = ConfigDict(serialize_by_alias=True)

    header: str = Field(pattern=r"^[A-Za-z][A-Za-z0-9-]{0,63}$")
    """The proxy sends the name of the person in this header, such as `X-Forwarded-User`."""
    networks: tuple[Annotated[str, AfterValidator(check_proxy_network)], ...] = Field(default=(), alias="from")
    """The console believes the header only from these addresses or networks. You need it with a port, and must leave
    it out with a socket."""

    def has_address(self, address: str) -> bool:
        return any(ip_address(address) in ip_network(each) for each in self.networks)


class ConsolePerson(StrictModel):
    """A person who may log in."""

    name: str = Field(min_length=1, max_length=NAME_LENGTH_MAX)
    """It is the name in the audit trail. List a name several times to give it several passkeys."""
    may: Literal["view", "operate"] = "view"
    """With `operate`, the person may also use the console's actions, such as resolving a hold."""
    key: Annotated[str, AfterValidator(parse_passkey)] | None = None
    """It is the public key of a passkey, as the page `/passkey` prints it. Without it, only the proxy logs the person
    in."""


class Console(StrictModel):
    """The web pages of the daemon."""

    listen: Annotated[str, AfterValidator(check_console_address)] = "127.0.0.1:9643"
    """The console listens at this `host:port`, or at `unix:/absolute/path`. A socket needs `url` and `people`. An
    address beyond loopback also needs `tls`."""
    url: Annotated[str, AfterValidator(parse_origin)] | None = None
    """It is the address that people open, such as `https://quorate.example.org`. Notifications link to it, and
    passkeys work only there."""
    tls: ConsoleTls | None = None
    """It turns on HTTPS, and names the certificate."""
    proxy: ConsoleProxy | None = None
    """It lets a reverse proxy log people in."""
    people: tuple[ConsolePerson, ...] = ()
    """It lists who may log in with a passkey or through the proxy."""

    @property
    def socket_path(self) -> str:
        """The Unix socket; "" if the console listens on a port."""
        return self.listen.removeprefix(SOCKET_PREFIX) if self.listen.startswith(SOCKET_PREFIX) else ""

    @property
    def host(self) -> str:
        return "" if self.socket_path else self.listen.rpartition(":")[0].strip("[]")

    @property
    def port(self) -> int:
        return 0 if self.socket_path else int(self.listen.rpartition(":")[2])

    @property
    def link_base(self) -> str:
        """The beginning of a link in a notification; "" if the port is not known before the daemon starts."""
        return self.url or (f"http://{self.listen}" if self.port else "")

    @model_validator(mode="after")
    def check_reach(self) -> Self:
        if not is_loopback(self.host):
            needed = ("url", "people") if self.socket_path else ("tls", "url", "people")
            if missing := [name for name in needed if not getattr(self, name)]:
                raise ValueError(f"a console that listens on {self.listen} needs {' and '.join(missing)}")
        if self.tls and not (self.url or "").startswith("https:"):
            raise ValueError("tls needs url, the https address that people open")
        if self.proxy and is_loopback(self.host):
            raise ValueError("every account of this machine reaches loopback, so proxy needs `listen: unix:/PATH`")
        if self.proxy and bool(self.proxy.networks) == bool(self.socket_path):
            raise ValueError("expected proxy.from, the addresses of the proxy, with a port but not with a socket")
        return self

    @model_validator(mode="after")
    def check_people(self) -> Self:
        keys = [each.key for each in self.people if each.key]
        if keys and not self.url:
            raise ValueError("a passkey needs url, the address at which it was made")
        repeated_keys = set(list_repeated(keys))
        if names := sorted({each.name for each in self.people if each.key in repeated_keys}):
            raise ValueError(f"a key stands twice in people: {', '.join(names)}")
        if names := list_repeated(name for name, _ in {(each.name, each.may) for each in self.people}):
            raise ValueError(f"{', '.join(names)} stands in people with two different values of `may`")
        return self


ConsoleSetting = Annotated[
    Console | None,
    BeforeValidator(expand_switch, json_schema_input_type=Console | Literal["on", "off"] | bool | None),
]
