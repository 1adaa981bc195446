"""Machines: how to reach them and what runs on them."""

from ipaddress import ip_address
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, TypeAdapter, model_validator

from quorate.digest_fields import Added
from quorate.inventory.fields import (
    AbsolutePath,
    Duration,
    Host,
    Identity,
    MemberName,
    Port,
    Reference,
    Role,
    StrictModel,
    UnitName,
    Url,
    User,
    is_unset,
    split_url,
)
from quorate.inventory.proxy_command import ProxyCommand


def is_loopback_host(host: str) -> bool:
    """Tell whether a host is `localhost` or a loopback address."""
    if ":" not in host and not host.startswith("127."):
        return host == "localhost"
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return False


def is_loopback_url(url: str) -> bool:
    """Tell whether a URL means, on each machine, that machine itself. An invalid URL does not."""
    try:
        return is_loopback_host(split_url(url)[0])
    except ValueError:
        return False


def strip_slash(url: str) -> str:
    """Turn `https://a:2380/` into `https://a:2380`; etcd accepts only URLs without the slash."""
    return url.rstrip("/")


OriginUrl = Annotated[Url, AfterValidator(strip_slash)]


class Jump(StrictModel):
    """A jump host. A user, an identity or a known_hosts file that is left out is the same as for the nodes."""

    host: Host
    port: Port = 22
    user: User | None = None
    identity: Identity | None = None
    certificate: Reference | None = None
    known_hosts: AbsolutePath | None = None
    host_name: Host | None = Field(default=None, exclude_if=is_unset)
    host_key_alias: Host | None = Field(default=None, exclude_if=is_unset)


JUMP_LIST = TypeAdapter(tuple[Jump, ...])


def parse_jump(value: object) -> object:
    """Validate one jump host or a list, so that a mistake is reported once and at its own field."""
    if value is None:
        return None
    return JUMP_LIST.validate_python(value) if isinstance(value, list | tuple) else Jump.model_validate(value)


Jumps = Annotated[Jump | tuple[Jump, ...] | None, BeforeValidator(parse_jump)]


class Ssh(StrictModel):
    """How nodes are reached; the account needs password-less sudo unless it is root.

    `certificate` is what an authority has signed for the key of `identity` (`id-cert.pub`). With `forward`
    etcd and the API servers are reached through SSH as well, as their own nodes reach them.

    `jump` is one jump host, or several in the order in which they are passed. `proxy_command` leads to the first jump
    host, or to the node if there is none. `host_name` and `host_key_alias` are `HostName` and `HostKeyAlias` of ssh.
    They describe one machine, so a cluster has them only in the `ssh` of a member.
    """

    user: User
    identity: Identity
    certificate: Added[Reference | None] = None
    known_hosts: AbsolutePath
    port: Port = 22
    sudo: bool = True
    connect_timeout_s: Duration = 5.0
    jump: Added[Jumps] = None
    forward: Added[bool] = False
    proxy_command: ProxyCommand | None = Field(default=None, exclude_if=is_unset)
    host_name: Host | None = Field(default=None, exclude_if=is_unset)
    host_key_alias: Host | None = Field(default=None, exclude_if=is_unset)

    @property
    def hops(self) -> tuple[Jump, ...]:
        """The jump hosts, the nearest first."""
        return (self.jump,) if isinstance(self.jump, Jump) else self.jump or ()

    @property
    def is_direct(self) -> bool:
        """Whether this machine opens the TCP connection to the node itself."""
        return not self.hops and not self.proxy_command

    def complete_hop(self, hop: Jump) -> Jump:
        """Fill in what a jump host leaves out. A certificate is taken over only together with its key."""
        same_key = hop.identity in {None, self.identity}
        return hop.model_copy(
            update={
                "user": hop.user or self.user,
                "identity": hop.identity or self.identity,
                "certificate": hop.certificate or (self.certificate if same_key else None),
                "known_hosts": hop.known_hosts or self.known_hosts,
            }
        )

    def apply_own(self, own: "OwnSsh | None") -> "Ssh":
        """Return the settings of a machine that has some of its own."""
        if own is None:
            return self
        changes = {name: value for name, value in own if value is not None}
        if own.identity not in {None, self.identity}:
            changes["certificate"] = own.certificate
        if own.jump is not None or own.proxy_command:
            changes |= {"jump": own.jump or None, "proxy_command": own.proxy_command}
        elif self.hops:  # the machine's own user and key are not those of the cluster's jump hosts
            changes["jump"] = tuple(map(self.complete_hop, self.hops))
        return self.model_copy(update=changes)


class OwnSsh(StrictModel):
    """The SSH settings in which one machine differs from its cluster.

    `jump` and `proxy_command` are one route: either of them replaces both of the cluster's, and `jump: []` is a
    direct connection. Another `identity` does not take over the cluster's certificate.
    """

    host_name: Host | None = None
    port: Port | None = None
    user: User | None = None
    identity: Identity | None = None
    certificate: Reference | None = None
    known_hosts: AbsolutePath | None = None
    host_key_alias: Host | None = None
    sudo: bool | None = None
    jump: Jumps = None
    proxy_command: ProxyCommand | None = None


def check_shared_ssh(ssh: Ssh) -> Ssh:
    if ssh.host_name or ssh.host_key_alias:
        raise ValueError("host_name and host_key_alias describe one machine: move them to the `ssh` of its member")
    return ssh


SharedSsh = Annotated[Ssh, AfterValidator(check_shared_ssh)]


class Tls(StrictModel):
    ca: Reference
    cert: Reference
    key: Reference


class Auth(StrictModel):
    """Who we are where authentication is enabled in etcd: a user that has the role `root`."""

    user: str = Field(min_length=1, max_length=255)
    password: Reference


class Authority(StrictModel):
    """The authority that signs etcd's certificates, if its key is on no node. Only the daemon reads the key."""

    cert: Reference
    key: Reference


class EtcdSettings(StrictModel):
    """How etcd runs on a node, a unit or a static pod; `restore_tool` is etcdutl, or etcdctl before 3.5.

    `programs` is a directory or a release archive of etcd on Quorate's machine, for programs that the nodes lack.
    """

    unit: UnitName | None = None
    manifest: AbsolutePath | None = None
    data_dir: AbsolutePath
    wal_dir: AbsolutePath | None = None  # only if etcd has this flag
    restore_tool: AbsolutePath = "/usr/local/bin/etcdutl"
    programs: AbsolutePath | None = Field(default=None, exclude_if=is_unset)
    tls: Tls | None = None
    auth: Auth | None = None
    authority: Authority | None = None
    grace_s: Duration = 0.1  # a kill is safe: the WAL is synced. Handing over takes 7 s

    @model_validator(mode="after")
    def check_one(self) -> Self:
        if self.manifest and self.unit:
            raise ValueError("expected unit or manifest, not both")
        if self.wal_dir and f"{self.data_dir}/".startswith(f"{self.wal_dir}/"):
            raise ValueError("expected a wal_dir that is not the data_dir and does not hold it")
        return self

    @property
    def process(self) -> str:
        """Name of the process on a node: its unit, or the manifest of its static pod."""
        return self.manifest or self.unit or "etcd.service"

    @property
    def directories(self) -> tuple[str, ...]:
        return (self.data_dir, self.wal_dir) if self.wal_dir else (self.data_dir,)


class Member(StrictModel):
    name: MemberName
    host: Host
    peer_urls: tuple[OriginUrl, ...] = Field(min_length=1)
    client_urls: tuple[OriginUrl, ...] = Field(min_length=1)
    zone: str | None = Field(default=None, min_length=1, max_length=63, exclude_if=is_unset)
    ssh: OwnSsh | None = Field(default=None, exclude_if=is_unset)

    @property
    def remote_client_urls(self) -> tuple[str, ...]:
        """The client URLs that the other members can use. Only these tell the member from the others."""
        if all(map(is_loopback_url, self.peer_urls)):  # all members are on one machine
            return self.client_urls
        return tuple(url for url in self.client_urls if not is_loopback_url(url))

    @property
    def hosts(self) -> tuple[str, ...]:
        """All names and addresses of the member."""
        urls = (split_url(each)[0] for each in self.peer_urls + self.remote_client_urls)
        return tuple(dict.fromkeys((self.host, *filter(None, urls))))


DEFAULT_API_SERVER = "/usr/local/bin/kube-apiserver"
ApiServerSwitch = AbsolutePath | Literal["on", "off"] | bool | None


def expand_api_server(value: object) -> object:
    """Expand `on` to the usual path and `off` to none; YAML reads both as booleans."""
    if value is True or value == "on":
        return DEFAULT_API_SERVER
    return None if value is False or value == "off" else value


class Sandbox(StrictModel):
    """A machine of no cluster, where an etcd is started from a backup to prove it; nothing of it stays there.

    Without `ssh` it is reached as the members are. `etcd` and `restore_tool` are its programs: etcd has to be of the
    backup's minor version, and of the tool the store may have one. `data_dir` needs room for three times a snapshot.
    Where `api_server` is `on` or names a kube-apiserver, one is started on that etcd after it, and read through.
    If the cluster runs static pods, a program that the machine lacks comes from their images.

    With `on_member` in place of `host`, the node of a follower is the sandbox, with that node's programs and keys.
    `memory_mib`, `cpu_percent` (100 is one core) and `write_mib_s` are its limits there.
    """

    name: MemberName = "sandbox"
    host: Host | None = Field(default=None, exclude_if=is_unset)
    on_member: bool = Field(default=False, exclude_if=lambda value: not value)
    memory_mib: int | None = Field(default=None, ge=128, exclude_if=is_unset)
    cpu_percent: int | None = Field(default=None, ge=10, exclude_if=is_unset)
    write_mib_s: int | None = Field(default=None, ge=1, exclude_if=is_unset)
    ssh: Ssh | None = None
    data_dir: AbsolutePath = "/var/lib/quorate/sandbox/data"
    etcd: AbsolutePath = "/usr/local/bin/etcd"
    restore_tool: AbsolutePath = "/usr/local/bin/etcdutl"
    api_server: Annotated[
        AbsolutePath | None, BeforeValidator(expand_api_server, json_schema_input_type=ApiServerSwitch)
    ] = None

    @model_validator(mode="after")
    def check_place(self) -> Self:
        if self.on_member == (self.host is not None):
            raise ValueError("expected either `host`, or `on_member: true`")
        if self.on_member and self.ssh:
            raise ValueError("`ssh` is for a sandbox with a `host`; a member is reached with its own settings")
        if self.host and (self.memory_mib or self.cpu_percent or self.write_mib_s):
            raise ValueError("memory_mib, cpu_percent and write_mib_s need `on_member: true`")
        return self


MEMBER_SANDBOX = Sandbox(on_member=True, api_server=DEFAULT_API_SERVER)


def expand_sandbox(value: object) -> object:
    """Expand `member` to a sandbox on a follower's node."""
    if isinstance(value, str) and value != "member":
        raise ValueError(f"expected `member`, or a machine such as {{host: ADDRESS}}, but found {value!r}")
    return MEMBER_SANDBOX if value == "member" else value


class Component(StrictModel):
    """One process of the control plane that runs on every member's node."""

    role: Role
    unit: UnitName | None = None
    manifest: AbsolutePath | None = None
    grace_s: Duration = 2.0

    @model_validator(mode="after")
    def check_one(self) -> Self:
        if (self.unit is None) == (self.manifest is None):
            raise ValueError("expected exactly one of unit, manifest")
        return self

    @property
    def process(self) -> str:
        """Name of the process on a node: its unit, or the manifest of its static pod."""
        return self.unit or self.manifest or ""


class ApiServer(Component):
    """An API server on a machine that has no member. It is reached over SSH as the members are."""

    role: Literal["kube-apiserver"] = "kube-apiserver"
    name: MemberName
    host: Host
    ssh: OwnSsh | None = Field(default=None, exclude_if=is_unset)


class Kubernetes(StrictModel):
    kubeconfig: Reference
    api_urls: tuple[OriginUrl, ...] = Field(min_length=1)
    api_servers: tuple[ApiServer, ...] = Field(default=(), exclude_if=is_unset)
    drain_members: bool = Field(default=True, exclude_if=bool)
    undelete: Literal["exact", "through-api"] | None = Field(default=None, exclude_if=is_unset)
