"""The runbook `update-member`: give a member that keeps its data the URLs that the inventory has for it.

The other members dial a new peer URL at once, and etcd does not check that it answers. So the member listens at both
addresses first, and every other node connects to the new one.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from urllib.parse import urlsplit

from quorate.common.advice import advise
from quorate.common.errors import Refusal
from quorate.engine.approved_plan import FormerAddress, NodePlan, Step, StepDetail, assign_step
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids, list_gates, omit_gates
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.options import MemberOptions
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.etcd.members import ListedMember
from quorate.etcd.membership import find_member_row
from quorate.inventory.machines import ANY_HOSTS, LOOPBACK_HOSTS, Member
from quorate.kubernetes.kubeadm import read_external_endpoints
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.flags.flag_edit import plan_edit
from quorate.node.speed_test import RoundTrips
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.node.tls.leaf_files import PEER, SERVER, list_leaf_places
from quorate.restore.environment_gates import check_unknown_clients
from quorate.rolling.api_servers import check_api_servers_listed, get_host, list_api_processes
from quorate.rolling.certificate_gates import RotationContext, announce_earlier_ends
from quorate.rolling.rolling_gates import (
    RESTART_GATES,
    RollingContext,
    check_nodes_reachable,
    describe_silent_members,
)
from quorate.rolling.rolling_plan import (
    API_STEP,
    FIRST_STEPS,
    LAST_STEPS,
    RECORD_STEP,
    RESTART_STEP,
    build_api_step,
    build_rolling_plan,
    list_node_plans,
)
from quorate.rolling.rotate_certificates import LAY_STEP, SIGN_STEP, build_renewals, list_shown_hosts
from quorate.runbooks.table import get_runbook

# The gates of `update-member`, and the URLs at which a member listens on its way to another address.

LISTEN_DEFAULTS = {"listen-peer-urls": "http://localhost:2380", "listen-client-urls": "http://localhost:2379"}
FURTHER_LISTEN_FLAGS = ("listen-metrics-urls", "listen-client-http-urls")  # etcd exits if it cannot bind these too


@dataclass(frozen=True, slots=True)
class AddressContext(RollingContext):
    """A request to give a member the URLs of the inventory. The member was asked at `client_url`."""

    request: OperationRequest[MemberOptions]
    client_url: str = ""
    trips: Mapping[str, Mapping[str, RoundTrips]] = field(default_factory=dict)  # to the new URLs, by node
    resolved: Mapping[str, str] = field(default_factory=dict)  # addresses of names in the URLs, as its node has them

    @property
    def member(self) -> Member:
        return self.settings.member(self.request.options.member, self.request.cluster)

    @property
    def row(self) -> ListedMember:
        """The member as the cluster lists it; without an id if it does not."""
        mine, member = self.up.get(self.member.name), self.member
        found = find_member_row(self.rows, member.name, member.peer_urls, mine.member_id if mine else "")
        return found or ListedMember("", member.name, member.peer_urls, member.client_urls)

    @property
    def dropped_client_urls(self) -> set[str]:
        return set(self.row.client_urls) - set(self.member.client_urls)

    def bind(self, url: str) -> str:
        """Return the URL at which etcd listens for an advertised one: it takes addresses only."""
        parts = urlsplit(url)
        host = self.resolved.get(get_host(url), get_host(url))
        return f"{parts.scheme}://{format_address(host, parts.port)}"

    def list_listen_urls(self) -> list[str]:
        """List the URLs at which the member listens for peers and clients now."""
        flags = self.get_unit(self.member.name).flags
        return [url for flag in LISTEN_DEFAULTS for url in flags.get(flag, "").split(",") if url]

    def bind_former(self, url: str) -> str:
        """Return the URL at which etcd has listened for one of its present URLs.

        A name that the member gives up may already resolve to another address, or to none. Then the only listener
        with its port stands for it.
        """
        bound, is_kept = self.bind(url), url in (*self.member.peer_urls, *self.member.client_urls)
        if (
            is_kept
            or normalize_address(get_host(url))
            or any(is_listening_at(each, bound) for each in self.list_listen_urls())
        ):
            return bound
        port = urlsplit(url).port
        found = [
            each
            for each in self.list_listen_urls()
            if urlsplit(each).port == port and get_host(each) not in LOOPBACK_HOSTS
        ]
        return found[0] if len(found) == 1 else bound

    def choose_listeners(self, *, keep_former: bool) -> dict[str, str]:
        """Choose the values of both flags that tell etcd where to listen."""
        flags, member = self.get_unit(self.member.name).flags, self.member
        sides = ((self.row.peer_urls, member.peer_urls), (self.row.client_urls, member.client_urls))
        return {
            flag: ",".join(
                merge_listeners(
                    tuple(flags.get(flag, default).split(",")),
                    add=tuple(self.bind(url) for url in new if url not in old),
                    drop=set() if keep_former else set(map(self.bind_former, old)) - set(map(self.bind, new)),
                )
            )
            for (flag, default), (old, new) in zip(LISTEN_DEFAULTS.items(), sides, strict=True)
        }

    def choose_final_listeners(self) -> dict[str, str]:
        """Choose the values of all flags with listeners, so that none stays at a former address."""
        flags = self.get_unit(self.member.name).flags
        further = {flag: flags[flag] for flag in FURTHER_LISTEN_FLAGS if flags.get(flag)}
        moved = {flag: new for flag, old in further.items() if (new := self._move_listeners(old)) != old}
        return {
            flag: self._move_listeners(urls) for flag, urls in self.choose_listeners(keep_former=False).items()
        } | moved

    @property
    def moved_hosts(self) -> dict[str, str]:
        """The address that follows each one which the member gives up. That for clients wins over that for peers."""
        row, member = self.row, self.member
        kept = (
            {get_host(self.bind(url)) for url in (*member.peer_urls, *member.client_urls)}
            | LOOPBACK_HOSTS
            | ANY_HOSTS
        )
        return {
            host: get_host(self.bind(new[0]))
            for old, new in ((row.peer_urls, member.peer_urls), (row.client_urls, member.client_urls))
            for url in old
            if (host := get_host(self.bind_former(url))) not in kept
        }

    def _move_listeners(self, urls: str) -> str:
        def move(url: str) -> str:
            parts, host = urlsplit(url), self.moved_hosts.get(get_host(url))
            return parts._replace(netloc=format_address(host, parts.port)).geturl() if host else url

        return ",".join(dict.fromkeys(map(move, urls.split(","))))

    @property
    def can_listen_twice(self) -> bool:
        """Whether it can serve at its former and its new address at once. One port has only one scheme."""
        old = (*self.row.peer_urls, *self.row.client_urls)
        both = ",".join(self.choose_listeners(keep_former=True).values()).split(",")
        return self.member.name in self.up and all(
            self.has_address(self.bind_former(url))
            and any(is_listening_at(each, self.bind(url)) and each[:5] == url[:5] for each in both)
            for url in old
        )

    def has_address(self, url: str) -> bool:
        host, known = get_host(self.bind(url)), self.get_node(self.member.name).signs.addresses
        return host in LOOPBACK_HOSTS or not known or normalize_address(host) in known


def format_address(host: str, port: int | None) -> str:
    return f"{f'[{host}]' if ':' in host else host}:{port}"


def is_listening_at(listener: str, url: str) -> bool:
    """Tell whether connections to a URL arrive at a listener."""
    hosts = {get_host(listener), get_host(url)}
    same = len(hosts) == 1 or hosts <= LOOPBACK_HOSTS or get_host(listener) in ANY_HOSTS
    return same and urlsplit(listener).port == urlsplit(url).port


def merge_listeners(present: tuple[str, ...], *, add: tuple[str, ...], drop: set[str]) -> tuple[str, ...]:
    """Add and drop listeners. Those on loopback stay: tools on the node use them."""
    found = [each for each in present if each not in drop or get_host(each) in LOOPBACK_HOSTS]
    for url in add:
        scheme = urlsplit(url).scheme
        found = [
            urlsplit(each)._replace(scheme=scheme).geturl() if is_listening_at(each, url) else each for each in found
        ]
        found += [] if any(is_listening_at(each, url) for each in found) else [url]
    return tuple(found)


def check_others_up(case: AddressContext) -> str:
    up = {each.member_id for each in case.up.values()} | {case.row.id}
    down = sorted(row.name or row.id for row in case.rows if row.id not in up and not row.learner)
    return f"{describe_silent_members(case, down)}: bring it back first" if down else ""


def check_reachable(case: AddressContext) -> str:
    own = case.seen.unreachable.get(case.member.name)
    return own.reason if own else check_nodes_reachable(case)


def check_member_data(case: AddressContext) -> str:
    name = case.member.name
    if not case.rows or name not in case.seen.reachable:
        return ""
    if case.row.id and case.get_node(name).has_database(case.settings.etcd.data_dir):
        return ""
    return f"{name} is no member with data on this machine: `quorate replace-member {case.request.cluster} {name}`"


def check_not_stacked(case: AddressContext) -> str:
    if get_etcd_process(case.settings).may_be_from_kubeadm and case.settings.control_plane:
        return (
            "kubeadm has this node's address in certificates, kubeconfigs and annotations too: use `quorate migrate`"
        )
    return ""


def check_addresses(case: AddressContext) -> str:
    """Refuse URLs at which the member could not listen."""
    member, node = case.member, case.get_node(case.member.name)
    former = (*case.row.peer_urls, *case.row.client_urls)
    listeners = case.list_listen_urls()
    taken = node.listening - {urlsplit(url).port for url in (*former, *listeners)}
    uses, found = {each.use for each in list_leaf_places(case.settings, node)}, []
    for use, urls in ((PEER, member.peer_urls), (SERVER, member.client_urls)):
        for url in (each for each in urls if each not in former and member.name in case.seen.reachable):
            if not case.has_address(url) and not any(is_listening_at(each, url) for each in listeners):
                found.append(f"no interface of {member.name} has the address of {url}")
            if urlsplit(url).port in taken:
                found.append(f"another process on {member.name} has the port of {url}")
            if url.startswith("https:") and use not in uses and not any(each.startswith("https:") for each in former):
                found.append(f"etcd on {member.name} has no {use} certificate for {url}")
    return "; ".join((*found, *describe_stale_listeners(case)))


def describe_stale_listeners(case: AddressContext) -> Iterator[str]:
    """Name the listeners that would stay at an address which the node lacks. etcd exits if it cannot bind one."""
    member = case.member
    flags = {**case.get_unit(member.name).flags, **case.choose_final_listeners()}
    advertised = {get_host(case.bind(url)) for url in (*member.peer_urls, *member.client_urls)}
    for flag in (*LISTEN_DEFAULTS, *FURTHER_LISTEN_FLAGS):
        for url in flags.get(flag, "").split(","):
            address = normalize_address(host := get_host(url))
            if not address or address.startswith("127.") or host in ANY_HOSTS | advertised:
                continue
            if not case.has_address(url):
                yield f"--{flag} would keep {url}, but no interface of {member.name} has that address"


def check_probes(case: AddressContext) -> str:
    """Refuse if the kubelet would go on probing a static pod at the former address, and restart it for ever."""
    manifest = case.settings.etcd.manifest
    texts = case.files.get((case.member.name, manifest), {}).values() if manifest else ()
    hosts = {host for text in texts for host in re.findall(r"""\bhost["']?:\s*["']?([\w.:]+)""", text)}
    former = ", ".join(sorted(hosts & case.moved_hosts.keys()))
    return f"a probe in {manifest} asks {former}: let it ask a listener at 127.0.0.1 first" if former else ""


def check_reach(case: AddressContext) -> str:
    return "; ".join(
        f"{name} gets no answer from {address}"
        for name, found in sorted(case.trips.items())
        for address, trips in found.items()
        if not trips.times_s
    )


def check_api_servers_follow(case: AddressContext) -> str:
    return check_api_servers_listed(case) if case.dropped_client_urls else ""


def check_clients(case: AddressContext) -> str:
    return check_unknown_clients(case.settings, case.seen) if case.dropped_client_urls else ""


ADDRESS_GATES: GateTable[AddressContext] = (
    *omit_gates(RESTART_GATES, "member-down", "node-unreachable"),
    GateRule("member-down", check_others_up, Override.NEVER),
    GateRule("node-unreachable", check_reachable, Override.NEVER),
    GateRule("no-data", check_member_data, Override.NEVER),
    GateRule("stacked", check_not_stacked, Override.NEVER),
    GateRule("address", check_addresses, Override.NEVER),
    GateRule("probes", check_probes, Override.NEVER),
    GateRule("reach", check_reach, Override.NEVER),
    GateRule("api-servers", check_api_servers_follow, Override.ALLOWED),
    GateRule("unknown-clients", check_clients, Override.ALLOWED),
)


# The plan: its steps and its notes.

CERTIFICATE_STEP = replace(LAY_STEP, title="Install certificates for both addresses")
LISTEN_STEP = replace(RESTART_STEP, key="listen", title="Restart the member with both addresses")
DIAL_STEP = Step("dial", "Connect to the member from every other node", "members.dial", "cluster")
UPDATE_STEP = Step(
    "update",
    "Update the member's peer URLs in the cluster",
    "members.update",
    "cluster",
    undo="members.update_back",
)
ADVERTISE_STEP = replace(RESTART_STEP, key="advertise", title="Restart the member with only the new address")
UPDATE_STEPS = (
    *FIRST_STEPS,
    CERTIFICATE_STEP,
    LISTEN_STEP,
    DIAL_STEP,
    UPDATE_STEP,
    API_STEP,
    ADVERTISE_STEP,
    *LAST_STEPS,
)


def plan_update(case: AddressContext, certificates: RotationContext) -> Plan:
    """Plan the move; Refusal if the member has the URLs of the inventory already."""
    member, row = case.member, case.row
    if row.id and (set(row.peer_urls), set(row.client_urls)) == (set(member.peer_urls), set(member.client_urls)):
        raise Refusal(
            f"nothing to do: {member.name} has the URLs of the inventory. Write the new ones there first",
            next=advise("page", "update-member"),
        )
    present = (each for each in case.members if each.name in case.up or each == member)
    node_plans = tuple(add_names(certificates, each, case) for each in list_node_plans(case, present))
    signing = (
        (SIGN_STEP, assign_step(CERTIFICATE_STEP, member.name)) if any(each.renews for each in node_plans) else ()
    )
    former = FormerAddress(member.name, row.peer_urls, case.client_url)
    everybody = tuple(sorted({*case.serving, member.name}))
    whole = build_rolling_plan(
        case,
        RUNBOOK.name,
        (*list_gates(ADDRESS_GATES, case), *SIGNER_RULE.judge_case((case, certificates))),
        (*signing, *list_move_steps(case, former, everybody)),
        node_plans,
        before=StepDetail(case.serving, moved=former),
        after=everybody,
    )
    renewed = (
        f"{member.name}: {one.cert} also for {', '.join(one.adds)}" for each in node_plans for one in each.renews
    )
    moves = f"{member.name} moves from {', '.join((*row.peer_urls, *row.client_urls))}"
    paths = {(each.member, one.cert) for each in node_plans for one in each.renews}
    ends = [each for each in certificates.list_ends() if (each.node, each.path) in paths]
    changes = (moves, *renewed, *(each.describe() for each in ends), *whole.changes)
    afterwards = tuple(describe_etcds_left_behind(case, certificates))
    return replace(whole, changes=changes, afterwards=afterwards).with_announcements(announce_earlier_ends(ends))


def describe_etcds_left_behind(case: AddressContext, certificates: RotationContext) -> Iterator[str]:
    """Name each second etcd on the member's node that stays at the former address."""
    node = certificates.found.get(case.member.name)
    for other in node.other_etcds if node else ():
        if urls := [url for url in (other.client_url, other.peer_url) if get_host(url) in case.moved_hosts]:
            yield f"{other.unit} on {other.node} stays at {', '.join(urls)}: move it before you remove that address"


def list_move_steps(case: AddressContext, former: FormerAddress, everybody: tuple[str, ...]) -> Iterator[Step]:
    """List the steps. A member that cannot listen at both addresses is away between the update and its restart."""
    member, name = case.member, case.member.name
    final = case.choose_final_listeners() | {
        "initial-advertise-peer-urls": ",".join(member.peer_urls),
        "advertise-client-urls": ",".join(member.client_urls),
    }
    update = StepDetail(case.serving, member_id=case.row.id, moved=former)
    if case.can_listen_twice:
        both = build_restart(case, case.choose_listeners(keep_former=True))
        yield assign_step(LISTEN_STEP, name, replace(both, moved=former))
        yield assign_step(DIAL_STEP, name, StepDetail(case.serving, urls=member.peer_urls))
        yield assign_step(UPDATE_STEP, name, update)
        yield from list_api_steps(case, everybody)
        yield assign_step(ADVERTISE_STEP, name, build_restart(case, final))
    else:
        others = tuple(each for each in case.serving if each != name and len(everybody) > 2)
        yield assign_step(replace(UPDATE_STEP, undo="", commits=True), name, update)
        yield assign_step(ADVERTISE_STEP, name, replace(build_restart(case, final), serving=others))
        yield from list_api_steps(case, everybody)
    recorded = read_external_endpoints(case.kubeadm_config)
    if (urls := replace_urls(case, recorded)) != recorded:
        yield replace(RECORD_STEP, detail=StepDetail(everybody, urls=urls))


def build_restart(case: AddressContext, flags: dict[str, str]) -> StepDetail:
    edit = plan_edit(case.files.get((case.member.name, case.settings.etcd.process), {}), flags)
    return StepDetail(case.serving, restarts=(ETCD_PROGRAM,), edit=edit)


def list_api_steps(case: AddressContext, serving: tuple[str, ...]) -> Iterator[Step]:
    outside = {each.name for each in case.settings.api_servers}
    for api in list_api_processes(case):
        if api.node in {*serving, *outside} and (servers := replace_urls(case, api.servers)) != api.servers:
            yield build_api_step(case, api, servers, serving)


def replace_urls(case: AddressContext, urls: tuple[str, ...]) -> tuple[str, ...]:
    dropped = {*case.dropped_client_urls, *map(case.bind, case.dropped_client_urls)}
    return tuple(dict.fromkeys(case.member.client_urls[0] if url.rstrip("/") in dropped else url for url in urls))


def add_names(certificates: RotationContext, node_plan: NodePlan, case: AddressContext) -> NodePlan:
    """Renew those certificates of the member that lack its new address."""
    if node_plan.member != case.member.name:
        return node_plan
    return replace(
        node_plan, renews=tuple(each for each in build_renewals(certificates, node_plan.member) if each.adds)
    )


def check_address_signers(contexts: tuple[AddressContext, RotationContext]) -> str:
    case, certificates = contexts
    lacking = [
        f"{leaf.place.cert} is not valid for {host}"
        for name, leaf in certificates.leaves
        if name == case.member.name and leaf.certificate and not certificates.find_signer(name, leaf)
        for host in list_shown_hosts(case.member, (leaf.place.use,), leaf.certificate)
        if not leaf.certificate.covers(host)
    ]
    if not lacking:
        return ""
    return f"{'; '.join(lacking)}, and neither a node nor the inventory has the key of its authority"


SIGNER_RULE = GateRule("signer", check_address_signers, Override.NEVER)


RUNBOOK = get_runbook("update-member")
PROCEDURE = Procedure(
    steps=UPDATE_STEPS, result=OperationResult, gates=list_gate_ids(ADDRESS_GATES), plan=plan_update
)
