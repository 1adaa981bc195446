"""Draft the inventory of a cluster from its nodes: every value with its source, every open decision marked.

The inventory has one value for the whole cluster, and with a wrong one a restore would stop the wrong process. So
`init` refuses nodes that differ from each other.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from urllib.parse import urlsplit

from quorate.cluster.discovery.backup_settings import (
    MACHINE_SANDBOX_ENTRY,
    SANDBOX_ENTRY,
    Protection,
    build_backup_entries,
    build_bundle_entries,
    build_store_entry,
    build_trust_entries,
)
from quorate.cluster.discovery.credential_files import DraftValue, get_kubeconfig_path
from quorate.cluster.discovery.etcd_settings import (
    TlsValues,
    build_etcd_entries,
    build_managed_etcd_entries,
    build_process_entry,
    require_one_value,
)
from quorate.cluster.discovery.node_survey import (
    LOCAL_ETCD_URL,
    USUAL_MEMBER_COUNT,
    WILDCARD_HOSTS,
    MemberRoster,
    VisitedNode,
    build_roster,
    find_distribution,
    find_installation,
    find_supervisor,
    get_program_flags,
    list_client_urls,
    refuse_ordinary_pod,
)
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer, Refusal
from quorate.etcd.members import EtcdStatus, EtcdTarget, ListedMember
from quorate.inventory.distributions import API_PORT, Distribution, describe_distribution_support
from quorate.inventory.machines import LOOPBACK_HOSTS, OwnSsh, Ssh, bracket_ipv6
from quorate.inventory.writer import InventoryEntry, build_entry
from quorate.node.facts.processes import API_SERVER_PROGRAM, CLUSTER_PROGRAMS, ETCD_PROGRAM

ALL_SERVERS_HINT = "If all servers are dead, name each with --host NODE_NAME=ADDRESS."
ENVIRONMENT_ENTRY = InventoryEntry(
    "environment", "production", "Write `staging` if this cluster is not in production."
)
OBJECTIVES_ENTRY = InventoryEntry(
    "objectives",
    fields=(InventoryEntry("rto", "1h"), InventoryEntry("rpo", "2h")),
    source="Set the longest allowed recovery (rto) and the highest allowed age of the newest backup (rpo).",
)
APPROVAL_ENTRY = InventoryEntry(
    "approval",
    fields=(InventoryEntry("people", 1),),
    source="Write `people: 2` if a second person has to approve a restore.",
)


@dataclass(frozen=True, slots=True)
class DraftInput:
    """Input from the command line and this machine; all other values are read from the nodes."""

    cluster: DraftValue
    state_dir: str
    store: str  # a directory, until a person decides on a store
    ssh: Ssh
    tls: TlsValues
    kubeconfig: DraftValue
    api_url: str = ""  # URL in that kubeconfig, for nodes without an API server
    id: str = ""  # id of the inventory, different from all others
    own_ssh: Mapping[str, OwnSsh] = field(default_factory=dict)  # by host, if a node differs from `ssh`
    protection: Protection | None = None  # without it, a person decides on the store and the keys
    ca_keys: bool = True  # the bundle has the keys of the authorities
    login: EtcdTarget | None = None  # has the user of etcd, if there is one


@dataclass(frozen=True, slots=True)
class InventoryDraft:
    """The inventory with its comments, and findings about values that could not be confirmed."""

    entries: tuple[InventoryEntry, ...]
    findings: tuple[str, ...] = ()
    silences: tuple[str, ...] = ()  # findings about members that do not answer, which the diagnosis reports too

    def get_only_entry(self, section: str) -> InventoryEntry:
        """Return the entry below `stores` or `clusters`."""
        return next(each.fields[0] for each in self.entries if each.key == section)


def draft_inventory(given: DraftInput, met: tuple[VisitedNode, ...]) -> InventoryDraft:
    """Draft every value with its source. A value that cannot be read is marked and gets a harmless default."""
    own = find_distribution(met[0])
    if own:
        check_has_etcd(met[0], own, has_list=any(each.members or each.recorded for each in met))
    who = build_roster(met)
    met = met if own else select_current_members(met, who)
    known = {each.name: each for each in met if each.there}
    rows = tuple(MemberDraft(each, known.get(each.name), met) for each in sorted(who.members, key=lambda m: m.name))
    control = () if own else build_control_plane_entries(tuple(known.values()))
    has_api_servers = bool(control or (own and get_kubeconfig_path(met[0]) and any(map(build_api_url, rows))))
    backup = build_backup_entries(given.protection)
    has_stored_tool = bool(given.protection and given.protection.has_stored_tool)
    etcd = (
        build_managed_etcd_entries(
            given.tls, own, tuple(known.values()), f"{given.state_dir}/programs/{given.cluster.value}"
        )
        if own
        else build_etcd_entries(given.tls, tuple(known.values()), has_stored_tool=has_stored_tool)
    )
    # A protected cluster needs no edit, so its defaults are explained and not marked.
    explain = explain_default if given.protection else mark_default
    settings = (
        explain(ENVIRONMENT_ENTRY, ENVIRONMENT_ENTRY.source),
        *(
            (InventoryEntry("distribution", own.id, source=f"{own.title} starts and stops etcd itself."),)
            if own
            else ()
        ),
        InventoryEntry("ssh", fields=(*build_ssh_entries(given.ssh), *build_forward_entries(given.ssh, met, rows))),
        InventoryEntry("etcd", fields=(*etcd, *build_auth_entries(given.login))),
        InventoryEntry(
            "members",
            items=tuple((*row.entries, *build_own_ssh_entries(given.own_ssh.get(row.host))) for row in rows),
            source=f"Read from {who.source}." if who.proven else "",
            decide="" if who.proven else f"Check this list. etcd does not answer, so it was read from {who.source}.",
        ),
        *control,
        *(build_kubernetes_entries(given, rows) if has_api_servers else build_external_api_entries(given)),
        InventoryEntry("backup", fields=(*backup, *build_bundle_entries(met, ca_keys=given.ca_keys))),
        *build_trust_entries(given.protection),
        MACHINE_SANDBOX_ENTRY if own else SANDBOX_ENTRY,
        *(explain(each, each.source) for each in (OBJECTIVES_ENTRY, APPROVAL_ENTRY)),
    )
    entries = build_inventory_entries(
        InventoryEntry(given.cluster.value, fields=settings, decide=given.cluster.decide),
        inventory_id=given.id,
        state_dir=given.state_dir,
        protection=given.protection,
        store_directory=given.store,
    )
    limits = (describe_distribution_support(own),) if own and "restore" not in own.runbooks else ()
    return InventoryDraft(entries, (*limits, *list_draft_findings(met, who)), tuple(describe_silences(met)))


def build_inventory_entries(
    cluster: InventoryEntry,
    *,
    inventory_id: str,
    state_dir: str,
    protection: Protection | None,
    store_directory: str = "",
) -> tuple[InventoryEntry, ...]:
    """Build the whole file around the entry of its cluster."""
    explain = explain_default if protection else mark_default
    return (
        InventoryEntry("apiVersion", "quorate/v1"),
        *((InventoryEntry("id", inventory_id),) if inventory_id else ()),
        InventoryEntry("state_dir", state_dir),
        InventoryEntry("console", "on", "The daemon serves web pages on loopback. `quorate console` opens them."),
        InventoryEntry("records", fields=(InventoryEntry("keep_routine", "90d"),)),
        explain(
            InventoryEntry("temporal", fields=(InventoryEntry("namespace", "default"),)),
            "Add `address` to use your own Temporal server. Without it, `quorate up` starts one.",
        ),
        InventoryEntry("stores", fields=(build_store_entry(protection, store_directory),)),
        InventoryEntry("clusters", fields=(cluster,)),
    )


def build_auth_entries(login: EtcdTarget | None) -> tuple[InventoryEntry, ...]:
    return (build_entry("auth", {"user": login.user, "password": login.password}),) if login and login.user else ()


def explain_default(entry: InventoryEntry, comment: str) -> InventoryEntry:
    return replace(entry, source=comment)


def mark_default(entry: InventoryEntry, comment: str) -> InventoryEntry:
    return replace(entry, decide=comment)


def check_has_etcd(met: VisitedNode, own: Distribution, *, has_list: bool) -> None:
    """Raise Refusal if the server keeps its objects elsewhere, or if no server has a list of the members."""
    if met.there and not met.members and own.member_dir not in met.there.paths:
        if own.sqlite_file in met.there.paths:
            move = (
                f". To move them into etcd, stop {own.unit}, copy {own.mark} and the token beside it to a safe "
                "place, add `cluster-init: true` to /etc/rancher/k3s/config.yaml, start the unit, and run this "
                "command again"
            )
            raise Refusal(
                f"{own.title} on {met.host} keeps its objects in SQLite ({own.sqlite_file}), and Quorate backs up "
                f"only etcd{move if own.id == 'k3s' else ''}",
                next=advise("page", "distributions"),
            )
        if has_list:
            return
        raise Refusal(
            f"{met.host} has {own.title}, but no data of etcd in {own.data_dir}. If this server has lost its data or "
            f"runs no etcd, name another server. {ALL_SERVERS_HINT} If {own.title} keeps its objects in an "
            "external database, Quorate cannot back it up",
            next=advise("page", "distributions"),
        )
    if not has_list:
        why = met.etcd.reason if isinstance(met.etcd, NoAnswer) else ""
        keys = "" if own.files else "; set --ca, --cert and --key, `quorate page distributions` shows their paths"
        raise Refusal(
            f"{met.host}: the etcd of {own.title} does not answer: {why}{keys}. Name a server whose etcd answers. "
            f"{ALL_SERVERS_HINT} Or restore with its own command: `{own.restore}`",
            next=advise("page", "distributions"),
        )


def select_current_members(met: tuple[VisitedNode, ...], who: MemberRoster) -> tuple[VisitedNode, ...]:
    """Select the current members. The flags of a stopped member may name others that were removed long ago."""
    first, *others = met
    names = {each.name for each in who.members}
    check_member(first, names)
    current = [each for each in others if (each.expected or each.name) in names]
    for each in current:
        if each.there and find_supervisor(each, ETCD_PROGRAM) and each.name != each.expected:
            raise Refusal(
                f"{each.host} was given as member {each.expected}, but the name of its etcd is {each.name}",
                next=advise("init …", "--host", f"{each.expected}=ADDRESS"),
            )
    return first, *(
        each if find_supervisor(each, ETCD_PROGRAM) else replace(each, seen=explain_missing_etcd(each))
        for each in current
    )


def check_member(first: VisitedNode, names: set[str]) -> None:
    if not find_supervisor(first, ETCD_PROGRAM):
        refuse_ordinary_pod(first)
        raise Refusal(
            f"{first.host}: {explain_missing_etcd(first).reason}",
            next=advise("init …", "USER@HOST", comment="a member of the cluster"),
        )
    if first.name not in names:
        raise Refusal(
            f"{first.host}: the name of its etcd is {first.name}, but the members are {', '.join(sorted(names))}"
        )


def explain_missing_etcd(met: VisitedNode) -> NoAnswer:
    """Return the reason why a node has no etcd data."""
    no_etcd = NoAnswer("it has no etcd process, and no unit or static pod that would start one")
    return met.seen if isinstance(met.seen, NoAnswer) else no_etcd


def describe_silences(met: tuple[VisitedNode, ...]) -> Iterator[str]:
    for each in met:
        if isinstance(each.seen, NoAnswer):
            yield f"{each.expected} ({each.host}) could not be inspected: {each.seen.reason}"
        elif isinstance(each.etcd, NoAnswer):
            yield f"{each.name} ({each.host}): etcd does not answer: {each.etcd.reason}"


def list_draft_findings(met: tuple[VisitedNode, ...], who: MemberRoster) -> Iterator[str]:
    for each in met:
        if installation := find_installation(each):
            yield from (f"{each.name} {obstacle}" for obstacle in installation.restore_obstacles)
    if not who.proven:
        is_few = len(who.members) < USUAL_MEMBER_COUNT
        hint = "; if there are others, name them with --host MEMBER=ADDRESS" if is_few else ""
        yield f"etcd cannot confirm the members, so they are only known from {who.source}{hint}"


@dataclass(frozen=True, slots=True)
class MemberDraft:
    """The draft of one member."""

    member: ListedMember
    met: VisitedNode | None
    all: tuple[VisitedNode, ...]

    @property
    def name(self) -> str:
        return self.member.name

    @property
    def host(self) -> str:
        """Host at which the member was found or expected."""
        return next((each.host for each in self.all if self.name in {each.name, each.expected}), self.name)

    @property
    def entries(self) -> tuple[InventoryEntry, ...]:
        away = "" if self.met else "Check this address. The node could not be inspected."
        urls = self.client_urls
        return (
            InventoryEntry(
                "name",
                self.name,
                decide="This member is a learner. A restore would make it a voter." if self.member.learner else "",
            ),
            InventoryEntry("host", self.host, decide=away),
            InventoryEntry("peer_urls", self.member.peer_urls),
            InventoryEntry("client_urls", urls, decide=self._doubt(urls)),
        )

    @property
    def client_urls(self) -> tuple[str, ...]:
        """Client URLs from etcd's list, unless only the node itself can use them."""
        outside = tuple(url for url in self.member.client_urls if urlsplit(url).hostname not in LOOPBACK_HOSTS)
        if outside:
            return tuple(url.rstrip("/") for url in outside)
        return list_client_urls(self.met) if self.met and not self.is_local_by_design else (self._guess,)

    @property
    def peer_host(self) -> str:
        return urlsplit(self.member.peer_urls[0]).hostname or self.name

    @property
    def is_local_by_design(self) -> bool:
        """Tell whether the distribution lets every member hear clients on loopback only."""
        return bool(find_distribution(self.all[0])) and list_client_urls(self.all[0]) == (LOCAL_ETCD_URL,)

    @property
    def _guess(self) -> str:
        """A client URL in the form of another member's, with the host of this member's peer URL."""
        like = next(
            (urlsplit(list_client_urls(each)[0]) for each in self.all if each.there), urlsplit("https://x:2379")
        )
        if self.is_local_by_design:
            return like.geturl()
        return f"{like.scheme}://{bracket_ipv6(self.peer_host)}:{like.port}"

    def _doubt(self, urls: tuple[str, ...]) -> str:
        if self.is_local_by_design:
            return ""
        if urlsplit(urls[0]).hostname in LOOPBACK_HOSTS:
            return "etcd listens only on loopback, so Quorate needs `ssh.forward: true` to reach it."
        is_known = self.met or self.member.client_urls
        return "" if is_known else "Check this URL. It is unknown, so it was modelled on that of another member."


def build_ssh_entries(settings: Ssh) -> tuple[InventoryEntry, ...]:
    """List the SSH settings that differ from the defaults."""
    return tuple(build_entry(name, value) for name, value in settings.model_dump(exclude_defaults=True).items())


def build_own_ssh_entries(own: OwnSsh | None) -> tuple[InventoryEntry, ...]:
    return (build_entry("ssh", own.model_dump(exclude_defaults=True)),) if own else ()


def build_forward_entries(
    settings: Ssh, met: tuple[VisitedNode, ...], rows: tuple[MemberDraft, ...]
) -> tuple[InventoryEntry, ...]:
    """Set `forward` if a member answered only from its own node.

    Behind a jump host or a proxy command it is also set, as an open decision, if no member answered at all.
    """
    if settings.forward:
        return ()
    local = [each.name for each in rows if each.is_local_by_design]
    if shut := local or [each.name for each in met if not each.direct]:
        why = f"etcd on {', '.join(shut)} does not answer this machine directly, so Quorate reaches it through SSH."
        return (InventoryEntry("forward", value=True, source=why),)
    if not settings.is_direct and not any(isinstance(each.etcd, EtcdStatus) for each in met):
        return (
            InventoryEntry(
                "forward",
                value=True,
                decide="Write `false` if this machine reaches etcd without SSH. This could not be tested.",
            ),
        )
    return ()


def build_control_plane_entries(known: tuple[VisitedNode, ...]) -> tuple[InventoryEntry, ...]:
    keepers = {
        role: require_one_value(f"the unit or manifest of {role}", known, partial(find_supervisor, program=role))
        for role in CLUSTER_PROGRAMS[1:]
    }
    rows = tuple(
        (InventoryEntry("role", role), build_process_entry(keeper)) for role, keeper in keepers.items() if keeper
    )
    return (InventoryEntry("control_plane", items=rows, source="Found on every node."),) if rows else ()


def build_kubernetes_entries(given: DraftInput, rows: tuple[MemberDraft, ...]) -> tuple[InventoryEntry, ...]:
    config = given.kubeconfig
    fields = (
        InventoryEntry("kubeconfig", config.value, config.source, config.decide),
        InventoryEntry(
            "api_urls",
            tuple(filter(None, map(build_api_url, rows))),
            source="One on each server."
            if find_distribution(rows[0].all[0])
            else "Read from --advertise-address and --secure-port.",
            decide="" if all(row.met for row in rows) else "Check these URLs. Some nodes could not be inspected.",
        ),
    )
    distribution = find_distribution(node := rows[0].all[0])
    can_pause = distribution.id == "k3s" if distribution else find_supervisor(node, program="kube-controller-manager")
    way = InventoryEntry("undelete", "exact", source="Deleted records are written back into etcd. Or: through-api.")
    return (InventoryEntry("kubernetes", fields=(*fields, way) if can_pause else fields),)


def build_external_api_entries(given: DraftInput) -> tuple[InventoryEntry, ...]:
    """Build the entries for API servers on other machines; they cannot be found from etcd's nodes."""
    if not given.api_url:
        return ()
    config, why = given.kubeconfig, "List every API server that uses this etcd. None runs on its nodes."
    urls = InventoryEntry("api_urls", (given.api_url,), decide=why)
    return (
        InventoryEntry(
            "kubernetes", fields=(InventoryEntry("kubeconfig", config.value, config.source, config.decide), urls)
        ),
    )


def build_api_url(row: MemberDraft) -> str:
    """Build the URL of the API server on a member's node; "" if a distribution runs none there."""
    if installation := (row.met and find_installation(row.met)) or find_installation(row.all[0]):
        return f"https://{bracket_ipv6(row.peer_host)}:{installation.api_port}" if installation.api_port else ""
    flags = get_program_flags(row.met, API_SERVER_PROGRAM) if row.met else {}
    address = flags.get("advertise-address") or flags.get("bind-address", "")
    host = row.host if address in WILDCARD_HOSTS else address
    return f"https://{bracket_ipv6(host)}:{flags.get('secure-port', API_PORT)}"
