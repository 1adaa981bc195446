"""Machines: how to reach them and what runs on them."""

import re
from collections.abc import Mapping
from ipaddress import ip_address
from operator import not_
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, TypeAdapter, model_validator

from quorate.common.digest_fields import Added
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

# The text of a proxy command: its tokens, and the names that may stand in their place.

TOKEN = re.compile("%(.?)", re.DOTALL)
TOKEN_LETTERS = ("h", "k", "n", "p", "r", "%")  # as in `expand_proxy_command` of OpenSSH's sshconnect.c
# Stricter than OpenSSH 9.6, which lets `$`, a backslash and a space pass in the name of a user.
SHELL_SAFE_NAME = re.compile(r"[\w.:@+][\w.:@+-]*")


def check_proxy_command(value: str) -> str:
    if not value.strip() or re.search(r"[\x00-\x08\x0a-\x1f\x7f]", value):
        raise ValueError("expected a command on one line, such as `nc %h %p`")
    if value.strip().lower() in {"none", "-"}:
        raise ValueError("expected a command; to connect without one, remove the line (for a member: `jump: []`)")
    if any(letter not in TOKEN_LETTERS for letter in TOKEN.findall(value)):
        raise ValueError("expected only the tokens %h, %k, %n, %p and %r; write %% for a percent sign")
    return value


def expand_tokens(text: str, names: Mapping[str, str]) -> str:
    """Replace each token by the name for its letter. ValueError if a shell would not read it as a plain word."""

    def replace_token(token: re.Match[str]) -> str:
        if token[1] == "%":
            return "%"
        if token[1] not in names:
            raise ValueError(f"{token[0]!r} is not a known token")
        if not SHELL_SAFE_NAME.fullmatch(name := names[token[1]]):
            raise ValueError(f"the name {name!r} for {token[0]} has a shell character or begins with a dash")
        return name

    return TOKEN.sub(replace_token, text)


ProxyCommand = Annotated[str, AfterValidator(check_proxy_command)]


# The addresses of machines, and the models of their SSH settings and processes.

LOOPBACK_HOSTS = frozenset({"localhost", "127.0.0.1", "::1"})
ANY_HOSTS = frozenset({"0.0.0.0", "::"})  # noqa: S104 - only compared


def bracket_ipv6(host: str) -> str:
    return f"[{host}]" if ":" in host else host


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
    """A jump host."""

    host: Host
    """It is the name or the address of the jump host."""
    port: Port = 22
    """Its SSH server listens on this port."""
    user: User | None = None
    """Quorate logs in there with this account. The default is `user` in `ssh`."""
    identity: Identity | None = None
    """It holds the private key for the jump host. The default is `identity` in `ssh`."""
    certificate: Reference | None = None
    """It holds the SSH certificate of that key. If the key is the one in `ssh`, the default is the certificate
    there."""
    known_hosts: AbsolutePath | None = None
    """It is the path of the file with its pinned host keys. The default is `known_hosts` in `ssh`."""
    host_name: Host | None = Field(default=None, exclude_if=is_unset)
    """It is the address to connect to, if that is not `host`."""
    host_key_alias: Host | None = Field(default=None, exclude_if=is_unset)
    """Its host keys are pinned under this name."""


JUMP_LIST = TypeAdapter(tuple[Jump, ...])


def parse_jump(value: object) -> object:
    """Validate one jump host or a list, so that a mistake is reported once and at its own field."""
    if value is None:
        return None
    return JUMP_LIST.validate_python(value) if isinstance(value, list | tuple) else Jump.model_validate(value)


Jumps = Annotated[Jump | tuple[Jump, ...] | None, BeforeValidator(parse_jump)]


class Ssh(StrictModel):
    """The SSH settings with which Quorate reaches the nodes."""

    user: User
    """Quorate logs in with this account. It must be root, or have `sudo` without a password."""
    identity: Identity
    """It holds the private SSH key. To use an SSH agent instead, write `agent`, or `agent:SHA256:…` for one of its
    keys."""
    certificate: Added[Reference | None] = None
    """It holds the SSH certificate of that key, such as `id-cert.pub`."""
    known_hosts: AbsolutePath
    """It is the path of the file with the pinned host keys."""
    port: Port = 22
    """The SSH servers of the nodes listen on this port."""
    sudo: bool = True
    """Quorate runs its commands with `sudo`. If `user` is root, set it to `false`."""
    allow_sudo_log: Added[bool] = Field(default=False, exclude_if=not_)
    """With `true`, Quorate sends keys and data through a `sudo` that [records input and
    output](runbooks/guides/needs.md#the-ssh-account). Whoever can read that log can then read them."""
    connect_timeout_s: Duration = 5.0
    """Quorate waits this long for each part of a login. `quorate inspect` waits 2 s less for a node that does not
    answer."""
    jump: Added[Jumps] = None
    """Quorate connects through this jump host. If there are several, list the nearest one first."""
    forward: Added[bool] = False
    """With `true`, Quorate also reaches etcd and the API servers through SSH. It connects to them as their own nodes
    do."""
    proxy_command: ProxyCommand | None = Field(default=None, exclude_if=is_unset)
    """This [command](docs/reference/access.md#proxy-commands) connects to the first jump host, or to the node if
    there is none."""
    host_name: Host | None = Field(default=None, exclude_if=is_unset)
    """It is the address to connect to, if that is not `host`. It is allowed here only for a sandbox. OpenSSH calls it
    `HostName`."""
    host_key_alias: Host | None = Field(default=None, exclude_if=is_unset)
    """The host keys are pinned under this name. It is allowed here only for a sandbox. OpenSSH calls it
    `HostKeyAlias`."""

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

    def apply_own(self, own: OwnSsh | None) -> Ssh:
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
    """The SSH settings in which one machine differs from its cluster."""

    host_name: Host | None = None
    """It is the address to connect to, if that is not `host`."""
    port: Port | None = None
    """The SSH server of this node listens on this port."""
    user: User | None = None
    """Quorate logs in to this node with this account."""
    identity: Identity | None = None
    """It holds the private key for this node. A different key does not use the cluster's `certificate`."""
    certificate: Reference | None = None
    """It holds the SSH certificate of that key."""
    known_hosts: AbsolutePath | None = None
    """It is the path of the file with this node's pinned host keys."""
    host_key_alias: Host | None = None
    """The host keys of this node are pinned under this name."""
    sudo: bool | None = None
    """It says whether Quorate runs its commands on this node with `sudo`."""
    jump: Jumps = None
    """These jump hosts replace the cluster's `jump` and `proxy_command`. With `[]`, Quorate connects directly."""
    proxy_command: ProxyCommand | None = None
    """This command replaces the cluster's `jump` and `proxy_command`."""


def check_shared_ssh(ssh: Ssh) -> Ssh:
    if ssh.host_name or ssh.host_key_alias:
        raise ValueError("host_name and host_key_alias describe one machine: move them to the `ssh` of its member")
    return ssh


SharedSsh = Annotated[Ssh, AfterValidator(check_shared_ssh)]


class Tls(StrictModel):
    ca: Reference = Field(default="", exclude_if=not_)
    """It holds the authority that has signed the members' certificates. Without `ssh`, you may leave it out if that
    is a public authority."""
    cert: Reference = Field(default="", exclude_if=not_)
    """It holds the client certificate that Quorate shows to etcd. Without `ssh`, you may leave it out if etcd asks
    for none."""
    key: Reference = Field(default="", exclude_if=not_)
    """It holds the private key of `cert`."""

    @model_validator(mode="after")
    def check_pair(self) -> Self:
        if bool(self.cert) != bool(self.key):
            raise ValueError("expected both cert and key")
        return self


class Auth(StrictModel):
    """The login for an etcd whose authentication is enabled."""

    user: str = Field(min_length=1, max_length=255)
    """Quorate logs in as this etcd user, which must have the role `root`."""
    password: Reference
    """It holds the password of that user."""


class Authority(StrictModel):
    """The authority that signs etcd's certificates, if its key is on no node."""

    cert: Reference
    """It holds the certificate of etcd's authority."""
    key: Reference
    """It holds the private key of the authority. Only the daemon reads it."""


class EtcdSettings(StrictModel):
    """The settings of etcd, which runs as a systemd unit or as a static pod."""

    unit: UnitName | None = None
    """etcd runs as this systemd unit. If you set neither field, the unit is `etcd.service`."""
    manifest: AbsolutePath | None = None
    """etcd runs as a static pod, and this is the path of its manifest."""
    data_dir: AbsolutePath = Field(default="", exclude_if=not_)
    """It is etcd's data directory. It may be a mount point or a symbolic link. You need it if you set `ssh`."""
    wal_dir: AbsolutePath | None = None
    """It is the directory of the write-ahead log. Set it only if etcd has the flag `--wal-dir`."""
    restore_tool: AbsolutePath = "/usr/local/bin/etcdutl"
    """It is the path of `etcdutl`. Before etcd 3.5, give the path of `etcdctl`."""
    programs: AbsolutePath | None = Field(default=None, exclude_if=is_unset)
    """It is a directory or a release archive of etcd on Quorate's machine. If no node has `etcdutl`, a backup [copies
    it from there into the store](runbooks/variants/restore-sources.md#from-the-release-of-etcd). A
    [sandbox](docs/operate/sandbox.md#on-k3s) gets `etcd` and `kube-apiserver` from there, and a node gets
    [an etcd that it lacks](runbooks/variants/restore-sources.md#etcd-for-a-node-that-has-none)."""
    tls: Tls | None = None
    """It names the certificates with which Quorate connects to etcd."""
    auth: Auth | None = None
    """It names the user with which Quorate logs in. Set it only if etcd's authentication is enabled."""
    authority: Authority | None = None
    """It names the authority that signs new certificates. Set it only if no node has its key."""
    grace_s: Duration = 0.1  # handing over takes 7 s
    """When Quorate stops etcd, it kills the process after this time. That loses no data, because etcd has already
    written its log."""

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
    """It must equal etcd's flag `--name` on this node. Only [some characters](docs/reference/input.md#member-names)
    are allowed."""
    host: Host = Field(default="", exclude_if=not_)
    """Quorate reaches the node with SSH at this name or address. You need it if you set `ssh`."""
    peer_urls: tuple[OriginUrl, ...] = Field(default=(), min_length=1, exclude_if=not_)
    """The other members reach this member at these URLs. Leave them out only for [one address of all
    members](runbooks/guides/without-ssh.md#members-that-quorate-cannot-address)."""
    client_urls: tuple[OriginUrl, ...] = Field(min_length=1)
    """Clients, including Quorate, reach this member at these URLs."""
    zone: str | None = Field(default=None, min_length=1, max_length=63, exclude_if=is_unset)
    """Members with the same zone may fail together. Without it, a change of the members uses the zone label of the
    Kubernetes Node."""
    ssh: OwnSsh | None = Field(default=None, exclude_if=is_unset)
    """It has the SSH settings in which this member differs from the cluster."""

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
        return tuple(dict.fromkeys(filter(None, (self.host, *urls))))


DEFAULT_API_SERVER = "/usr/local/bin/kube-apiserver"
ApiServerSwitch = AbsolutePath | Literal["on", "off"] | bool | None


def expand_api_server(value: object) -> object:
    """Expand `on` to the usual path and `off` to none; YAML reads both as booleans."""
    if value is True or value == "on":
        return DEFAULT_API_SERVER
    return None if value is False or value == "off" else value


class Sandbox(StrictModel):
    """The machine on which Quorate starts a backup to prove it or to read it. Nothing of the backup stays there.

    If the cluster runs static pods, a program that the machine lacks comes from their images.
    """

    name: MemberName = "sandbox"
    """Plans and results call the machine by this name."""
    host: Host | None = Field(default=None, exclude_if=is_unset)
    """Quorate reaches the machine with SSH at this name or address. You need either this or `on_member`."""
    on_member: bool = Field(default=False, exclude_if=lambda value: not value)
    """If it is true, the node of a member that is not the leader is the sandbox, with the programs and keys of that
    node."""
    memory_mib: int | None = Field(default=None, ge=128, exclude_if=is_unset)
    """On a member, the sandbox may use this much memory. The default follows the size of the backup."""
    cpu_percent: int | None = Field(default=None, ge=10, exclude_if=is_unset)
    """On a member, the sandbox may use this much of the processor. The default is 100, which is one core."""
    write_mib_s: int | None = Field(default=None, ge=1, exclude_if=is_unset)
    """On a member, the sandbox may write this many MiB in a second. The default is 50."""
    ssh: Ssh | None = None
    """It has the same fields as [the cluster's `ssh`](docs/reference/configuration.md#clustersnamessh). Without it,
    Quorate logs in as it does on the members."""
    data_dir: AbsolutePath = "/var/lib/quorate/sandbox/data"
    """Quorate restores the backup into this directory. It needs room for twice the size of a snapshot plus
    192 MiB, and for the programs that Quorate sends."""
    etcd: AbsolutePath = "/usr/local/bin/etcd"
    """It is the path of `etcd`, which must have the minor version of the backup or a later one."""
    restore_tool: AbsolutePath = "/usr/local/bin/etcdutl"
    """It is the path of `etcdutl`. If the program is missing, Quorate sends the copy from the store."""
    api_server: Annotated[
        AbsolutePath | None, BeforeValidator(expand_api_server, json_schema_input_type=ApiServerSwitch)
    ] = None
    """It is the path of `kube-apiserver`, and `on` means `/usr/local/bin/kube-apiserver`. Without it, a proof starts
    only etcd."""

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
    """It says which part of the control plane this process is."""
    unit: UnitName | None = None
    """The process runs as this systemd unit."""
    manifest: AbsolutePath | None = None
    """The process runs as a static pod, and this is the path of its manifest."""
    grace_s: Duration = 2.0
    """When Quorate stops the process, it kills it after this time."""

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
    """It has only one value, so you can leave it out."""
    name: MemberName
    """Plans and results call the machine by this name."""
    host: Host
    """Quorate reaches the machine with SSH at this name or address."""
    ssh: OwnSsh | None = Field(default=None, exclude_if=is_unset)
    """It has the SSH settings in which this machine differs, as [for a
    member](docs/reference/configuration.md#clustersnamemembersssh)."""


class Kubernetes(StrictModel):
    kubeconfig: Reference
    """It holds the kubeconfig of an administrator of the cluster."""
    api_urls: tuple[OriginUrl, ...] = Field(min_length=1)
    """It lists the URL of each API server, including those on [other
    machines](docs/reference/init.md#api-servers-on-other-machines)."""
    api_servers: tuple[ApiServer, ...] = Field(default=(), exclude_if=is_unset)
    """It describes the API servers on machines without a member, so that Quorate can back up their files, and
    update their flags and certificates."""
    drain_members: bool = Field(default=True, exclude_if=bool)
    """With `true`, `quorate maintain` [disconnects the API servers](runbooks/maintain.md#the-drain) from a
    member before it defragments that member."""
    undelete: Literal["exact", "through-api"] | None = Field(default=None, exclude_if=is_unset)
    """This is [the way](runbooks/undelete.md#the-two-ways) that `quorate undelete` takes by default. Without the
    field, it goes through the API."""
