"""Decide how a server of K3s or RKE2 joins its cluster again, and find what would keep it out.

A server without data joins the URL in its setting `server`, as a learner that the leader promotes. Without that
setting it founds a new cluster. Sources in K3s: pkg/cluster/bootstrap.go, and `join` in pkg/etcd/etcd.go.
"""

import json
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.inventory.distributions import API_PORT, Distribution
from quorate.inventory.machines import Member
from quorate.node.distributions.server_settings import ARGUMENTS_SOURCE, HTTPS_PORT
from quorate.node.distributions.server_state import ServerState
from quorate.node.join.member_join import JoinFile

JOIN_FILE_NAME = "zz-quorate-join.yaml"  # of several files, the last by name wins
OWN_HOSTS = ("localhost", "127.0.0.1", "::1")


@dataclass(frozen=True, slots=True)
class RejoinSituation:
    """The server that joins, and a healthy one. It holds their tokens, so it must not be part of a payload."""

    distribution: Distribution
    member: Member
    state: ServerState
    peer: Member
    peer_state: ServerState

    @property
    def is_url_fixed(self) -> bool:
        """An argument of the unit overrules every file."""
        return self.state.settings.get_setting("server").source == ARGUMENTS_SOURCE

    @property
    def url(self) -> str:
        """The URL through which the server joins."""
        if self.is_url_fixed:
            return self.state.settings.get_value("server")
        settings, host = self.peer_state.settings, urlsplit(self.peer.peer_urls[0]).netloc.rpartition(":")[0]
        port = settings.get_value("supervisor-port") or self.distribution.api_ports[-1]
        if port == API_PORT:  # the API server's own port serves the joins too
            port = settings.get_value("https-listen-port") or port
        return f"https://{host}:{port}"


def build_join_file(situation: RejoinSituation) -> JoinFile:
    """Build the file. A server that has made its token itself needs that too, and gets its path."""
    state = situation.state
    entries = {"server": situation.url}
    if state.token.source == (own_token := f"{state.settings.server_dir}/token"):
        entries["token-file"] = own_token
    text = "".join(f"{name}: {json.dumps(value)}\n" for name, value in entries.items())
    return JoinFile(f"{state.settings.config_file}.d/{JOIN_FILE_NAME}", text, situation.url)


def list_join_problems(situation: RejoinSituation, etcd_dir: str) -> Iterator[str]:
    """List why the server could not join. `etcd_dir` is the directory that the replacement empties."""
    state, settings, peer = situation.state, situation.state.settings, situation.peer.name
    yield from settings.problems
    if state.etcd_dir != etcd_dir:
        yield f"it keeps its data in {state.etcd_dir}, but the inventory says {etcd_dir}"
    yield from (
        f"it has the setting {name}" for name in ("cluster-reset", "disable-etcd") if settings.is_enabled(name)
    )
    if not state.password:
        yield f"it has no valid token: set `token` in {settings.config_file} to that of {peer}"
    elif state.password != situation.peer_state.password:
        yield f"its token, from {state.token.source}, is not that of {peer}"
    if problem := find_join_url_problem(situation.url, situation.member.hosts):
        yield problem


def find_join_url_problem(url: str, own_hosts: Collection[str]) -> str:
    """Say why a server without data cannot join this URL; "" if it may."""
    if not format_dial_address(url):
        return "its setting `server` is no URL, so it would found a new cluster"
    if urlsplit(url).hostname in {*own_hosts, *OWN_HOSTS}:
        return "its setting `server` names the server itself: name another server in the arguments of its unit"
    return ""


def format_dial_address(url: str) -> str:
    """Return `host:port` of a URL; "" if it has no host or is invalid."""
    try:
        parts = urlsplit(url)
        port = parts.port or HTTPS_PORT
    except ValueError:
        return ""
    return f"{parts.hostname}:{port}" if parts.hostname else ""


def describe_differing_keys(situation: RejoinSituation) -> str:
    """Name the authorities and keys that differ from the cluster's. A missing one is fetched at the start."""
    own, others = situation.state.file_hashes, situation.peer_state.file_hashes
    paths = sorted(path for path in own.keys() & others.keys() if own[path] != others[path])
    if not paths:
        return ""
    directory = situation.state.settings.server_dir
    return f"{', '.join(paths)} in {directory} of {situation.member.name} differ from those of {situation.peer.name}"


def list_rejoin_changes(situation: RejoinSituation) -> Iterator[str]:
    """Describe the changes on the node, for the plan."""
    name, file = situation.member.name, build_join_file(situation)
    yield f"{name} joins through {file.url}; {file.path} says so until the server has data"
    yield f"the API server and the kubelet of {name} are away until it has joined; its Node and its pods stay"


def list_rejoin_followups(situation: RejoinSituation) -> Iterator[str]:
    settings = situation.state.settings
    if not settings.get_value("server") or settings.get_setting("server").source.endswith(JOIN_FILE_NAME):
        yield (
            f"{situation.member.name} has no setting `server`, so it founds a new cluster if it ever starts without "
            f"data: add `server: {situation.url}` and the token to {settings.config_file} there"
        )
