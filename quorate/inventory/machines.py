"""Machines: how to reach them and what runs on them."""

from typing import Annotated, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, model_validator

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
)


def strip_slash(url: str) -> str:
    """Turn `https://a:2380/` into `https://a:2380`; etcd accepts only URLs without the slash."""
    return url.rstrip("/")


OriginUrl = Annotated[Url, AfterValidator(strip_slash)]


class Jump(StrictModel):
    """The one machine behind which the nodes are; what is left out is as for them."""

    host: Host
    port: Port = 22
    user: User | None = None
    identity: Identity | None = None
    certificate: Reference | None = None
    known_hosts: AbsolutePath | None = None


class Ssh(StrictModel):
    """How nodes are reached; the account needs password-less sudo unless it is root.

    `certificate` is what an authority has signed for the key of `identity` (`id-cert.pub`). With `forward`
    etcd and the API servers are reached through SSH as well, as their own nodes reach them.
    """

    user: User
    identity: Identity
    certificate: Reference | None = None
    known_hosts: AbsolutePath
    port: Port = 22
    sudo: bool = True
    connect_timeout_s: Duration = 5.0
    jump: Jump | None = None
    forward: bool = False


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
    """How etcd runs on a node, a unit or a static pod; `restore_tool` is etcdutl, or etcdctl before 3.5."""

    unit: UnitName | None = None
    manifest: AbsolutePath | None = None
    data_dir: AbsolutePath
    wal_dir: AbsolutePath | None = None  # only if etcd has this flag
    restore_tool: AbsolutePath = "/usr/local/bin/etcdutl"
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

    @property
    def hosts(self) -> tuple[str, ...]:
        """All names and addresses of the member."""
        urls = (urlsplit(each).hostname for each in self.peer_urls + self.client_urls)
        return tuple(dict.fromkeys((self.host, *filter(None, urls))))


class Sandbox(StrictModel):
    """A machine of no cluster, where an etcd is started from a backup to prove it; nothing of it stays there.

    Without `ssh` it is reached as the members are. `etcd` and `restore_tool` are its programs: etcd has to be of the
    backup's minor version, and of the tool the store may have one. `data_dir` needs room for three times a snapshot.
    Where `api_server` names a kube-apiserver, one is started on that etcd after it, and read through.
    """

    name: MemberName = "sandbox"
    host: Host
    ssh: Ssh | None = None
    data_dir: AbsolutePath = "/var/lib/quorate/sandbox/data"
    etcd: AbsolutePath = "/usr/local/bin/etcd"
    restore_tool: AbsolutePath = "/usr/local/bin/etcdutl"
    api_server: AbsolutePath | None = None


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


class Kubernetes(StrictModel):
    kubeconfig: Reference
    api_urls: tuple[OriginUrl, ...] = Field(min_length=1)
    api_servers: tuple[ApiServer, ...] = Field(default=(), exclude_if=is_unset)
    drain_members: bool = Field(default=True, exclude_if=bool)
