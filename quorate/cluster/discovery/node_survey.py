"""Survey a cluster without an inventory: read from one node its own settings and the other members."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from quorate.cluster.discovery.installation import HINT_PATHS, Installation, build_installation
from quorate.cluster.discovery.unit_draft import describe_unit_change
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import NoAnswer, Refusal
from quorate.etcd.members import EtcdStatus, ListedMember
from quorate.etcd.members_in_database import StoredMembers
from quorate.inventory.distributions import DISTRIBUTIONS, Distribution
from quorate.inventory.machines import ANY_HOSTS, LOOPBACK_HOSTS, bracket_ipv6
from quorate.kubernetes.kubeadm import CERTIFICATES_DIR
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.etcd_settings import CLIENT_SIDE, PEER_SIDE, get_tls_setting
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM, CLUSTER_PROGRAMS, ETCD_PROGRAM, NodeProcess, PodManifest
from quorate.node.facts.unit_command import is_program
from quorate.node.supervision.supervised_processes import build_process_probe

ADMIN_KUBECONFIG = "/etc/kubernetes/admin.conf"
KUBEADM_CREDENTIALS = (
    (
        f"{CERTIFICATES_DIR}/etcd/ca.crt",
        f"{CERTIFICATES_DIR}/apiserver-etcd-client.crt",
        f"{CERTIFICATES_DIR}/apiserver-etcd-client.key",
    ),
    (
        f"{CERTIFICATES_DIR}/etcd/ca.crt",
        f"{CERTIFICATES_DIR}/etcd/healthcheck-client.crt",
        f"{CERTIFICATES_DIR}/etcd/healthcheck-client.key",
    ),
)
WILDCARD_HOSTS = {*ANY_HOSTS, ""}
CLIENT_PORT, PEER_PORT = 2379, 2380
USUAL_MEMBER_COUNT = 3
LOCAL_ETCD_URL = f"https://127.0.0.1:{CLIENT_PORT}"  # where a distribution's etcd listens for its own node
KEY_PAIR_FLAGS = (("client-cert-file", "client-key-file"), ("cert-file", "key-file"))
NO_SUPERVISOR, USUAL_UNIT = "none", "etcd.service"  # with `--etcd none`, the inventory is for backups only
CONTAINER_CGROUP = re.compile(r"((docker|libpod|nerdctl|cri-containerd)-)?[0-9a-f]{12,}(\.scope)?|container")
NOT_ASKED = NoAnswer("it was not asked")


@dataclass(frozen=True, slots=True)
class ClientCredential:
    """Files on a node that should give a client access to etcd, and the program that uses them there."""

    host: str
    ca: str
    cert: str
    key: str
    used_by: str

    @property
    def files(self) -> tuple[str, str, str]:
        return self.ca, self.cert, self.key


@dataclass(frozen=True, slots=True)
class VisitedNode:
    """One node with everything that could be read; `expected` is the member for which it was visited."""

    host: str
    seen: NodeState | NoAnswer
    etcd: EtcdStatus | NoAnswer = NOT_ASKED
    credential: ClientCredential | None = None
    expected: str = ""
    direct: bool = True  # False if etcd answers only from its own node
    recorded: StoredMembers | None = None  # members in the database, if etcd does not answer
    chosen: str = ""  # the unit or manifest that a person chose, if several run an etcd
    shell: str = ""  # the beginning of a command that runs as root there
    installed: Installation | None = None  # read from the unit of a distribution, if the node has one
    recorded_in: str = "the database"  # where `recorded` was read; "" if a person has named the members

    @property
    def there(self) -> NodeState | None:
        return self.seen if isinstance(self.seen, NodeState) else None

    @property
    def members(self) -> tuple[ListedMember, ...]:
        return self.etcd.members if isinstance(self.etcd, EtcdStatus) else ()

    @property
    def flags(self) -> Mapping[str, str]:
        """Flags of the node's etcd."""
        unit = self.unit(ETCD_PROGRAM)
        return unit.flags if unit else {}

    def describe_record(self) -> str:
        return f"the member list in {self.recorded_in} of {self.name}" if self.recorded_in else "the named servers"

    def unit(self, program: str) -> UnitState | None:
        """Return the unit or static pod that runs a program on this node."""
        if self.there is None:
            return None
        if program == ETCD_PROGRAM and self.chosen == NO_SUPERVISOR and self.there.unsupervised_processes:
            return next(iter(self.there.unsupervised_processes.values()))
        return self.there.units.get(find_supervisor(self, program))

    @property
    def name(self) -> str:
        """Name of the member: as listed by etcd, else from its flags; `default` is etcd's own default."""
        if self.there is None:
            return self.expected
        mine = self.etcd.member_id if isinstance(self.etcd, EtcdStatus) else ""
        listed = next((each.name for each in self.members if each.id == mine), "")
        if not listed and (installation := find_installation(self)):
            listed = self.expected or installation.node_name
        return listed or self.flags.get("name", "default")

    def manifest(self, program: str) -> PodManifest | None:
        found = self.there.programs.manifests if self.there else ()
        return next((each for each in found if each.program == program), None)

    def read_host_flags(self, program: str) -> Mapping[str, str]:
        """Return a program's flags with every path as it is on the node."""
        unit = self.unit(program)
        return unit.host_flags if unit else {}


FIRST_PROBE = Probe(
    programs=True,
    paths=tuple(
        dict.fromkeys(
            (
                ADMIN_KUBECONFIG,
                *(path for each in KUBEADM_CREDENTIALS for path in each),
                *(path for each in DISTRIBUTIONS for path in build_installation(each).paths),
                *HINT_PATHS,
            )
        )
    ),
)


def build_second_probe(met: VisitedNode) -> Probe:
    """Build the second probe, for the units and manifests that the first one has found."""
    processes = met.there.programs.processes if met.there and met.chosen != NO_SUPERVISOR else ()
    if any(each.program == ETCD_PROGRAM and not (each.unit or each.in_pod) for each in processes):
        return FIRST_PROBE | build_process_probe(USUAL_UNIT) | Probe(spaces=("/",))  # the refusal needs its settings
    if installation := find_installation(met):
        return FIRST_PROBE | Probe(paths=installation.paths)
    keepers = [name for program in CLUSTER_PROGRAMS if (name := find_supervisor(met, program))]
    return FIRST_PROBE | build_process_probe(*keepers) | Probe(spaces=("/",))


def find_supervisor(met: VisitedNode, program: str) -> str:
    """Find the unit or manifest that runs a program on a node, by any name; "" if there is none.

    A running process takes precedence: packages often install a unit that is not used.
    """
    if met.there is None:
        return ""
    running = [each for each in met.there.programs.processes if each.program == program and not each.in_pod]
    if stray := [each for each in running if not each.unit]:
        if met.chosen == NO_SUPERVISOR:
            return USUAL_UNIT if program == ETCD_PROGRAM else ""
        raise explain_stray_process(met, stray[0])
    manifests = {each.path for each in met.there.programs.manifests if each.program == program}
    units = {each.unit for each in running} or {
        unit.unit for unit in met.there.units.values() if not manifests and is_unit_of_program(unit, program)
    }
    supervisors = sorted(units | manifests)
    if program == ETCD_PROGRAM and met.chosen in supervisors:
        return met.chosen
    if len(supervisors) > 1:
        raise Refusal(
            f"{met.host}: {program} is run by {' and by '.join(supervisors)}; Quorate supports one on each node",
            next=advise("init …", "--etcd", supervisors[0], comment="or another one")
            if program == ETCD_PROGRAM
            else NO_ADVICE,
        )
    return supervisors[0] if supervisors else ""


def explain_stray_process(met: VisitedNode, process: NodeProcess) -> Refusal:
    """Refuse a process that no unit runs. Offer the way without SSH, and a unit unless it runs in a container."""
    assert met.there
    runner, etcd = describe_cgroup(process.cgroup), met.there.unsupervised_processes.get(str(process.pid))
    is_container = bool(CONTAINER_CGROUP.fullmatch(runner))
    place = "runs in a container" if is_container else f"is run by {runner}"
    message = (
        f"{met.host}: {process.program} (process {process.pid}) {place}, but Quorate can stop and start only system "
        "units and static pods. It can back up this cluster, but not restore it; `quorate page needs` says how to "
        "change that"
    )
    if etcd and not is_container:
        message += (
            f". With `--etcd {NO_SUPERVISOR}`, it takes backups over SSH, and needs no certificates from you.\n"
            f"{describe_unit_change(etcd)}"
        )
    flags = etcd.flags if etcd else parse_arguments(process.argv) if process.program == ETCD_PROGRAM else {}
    return Refusal(message, next=advise_init_by_address(met.host, flags, "protects the cluster without SSH"))


def refuse_ordinary_pod(met: VisitedNode) -> None:
    """Raise Refusal if etcd runs in a pod. The caller has found no manifest of a static pod."""
    for each in met.there.programs.processes if met.there else ():
        if each.program == ETCD_PROGRAM and each.in_pod:
            comment = "SERVICE is a name or an address at which this machine reaches the pods"
            raise Refusal(
                f"{met.host}: etcd (process {each.pid}) runs in an ordinary pod, but Quorate can stop and start only "
                "system units and static pods. It can back up this cluster, but not restore it",
                next=advise_init_by_address("SERVICE", parse_arguments(each.argv), comment),
            )


def advise_init_by_address(host: str, flags: Mapping[str, str], comment: str) -> Advice:
    listening = split_url_list(flags.get("listen-client-urls", "")) or (f"http://:{CLIENT_PORT}",)
    url = next((each for each in listening if urlsplit(each).hostname not in LOOPBACK_HOSTS), listening[0])
    tls_hint = "; give --ca, --cert and --key if etcdctl needs them" if url.startswith("https:") else ""
    return advise("init …", replace_wildcard_host(url, host), comment=comment + tls_hint)


def describe_cgroup(cgroup: str) -> str:
    """Name what runs a process. With cgroups of version 1 there is a line for each controller."""
    names = (line.rpartition("/")[2] for line in reversed(cgroup.split()))
    return next(filter(None, names), "no unit")


def find_distribution(met: VisitedNode) -> Distribution | None:
    """Find a distribution that starts etcd itself, with the unit and the paths that it has on this node."""
    installation = find_installation(met)
    return installation.distribution if installation else None


def find_installation(met: VisitedNode) -> Installation | None:
    """Find a distribution by its unit, else by its usual paths.

    Files that it left behind on a node that now runs another etcd do not count.
    """
    there = met.there.paths if met.there else {}
    found = met.installed or next((build_installation(each) for each in DISTRIBUTIONS if each.mark in there), None)
    return found if found and find_supervisor(met, ETCD_PROGRAM) in {"", found.distribution.unit} else None


def is_etcd_running(met: VisitedNode) -> bool:
    """Whether an etcd process was seen on the node."""
    return met.there is not None and any(each.program == ETCD_PROGRAM for each in met.there.programs.processes)


def is_unit_of_program(unit: UnitState, program: str) -> bool:
    """Whether a unit starts this program. A unit that starts a script may be recognised only by its name."""
    if unit.load != "loaded" or not unit.argv:
        return False
    other = any(is_program(unit.argv[0], (each,)) for each in CLUSTER_PROGRAMS)
    return is_program(unit.argv[0], (program,)) or (unit.unit == f"{program}.service" and not other)


def get_program_flags(met: VisitedNode, program: str) -> Mapping[str, str]:
    """Return a program's flags from its running process, else from its manifest or unit."""
    if program == ETCD_PROGRAM or met.there is None:
        return met.flags
    unit = met.unit(program)
    return parse_arguments(unit.argv) if unit else {}


def list_client_urls(met: VisitedNode) -> tuple[str, ...]:
    """List client URLs that other machines can use; loopback only if there is no other."""
    if find_distribution(met):
        rows = met.members or (met.recorded.members if met.recorded else ())
        hosts = {urlsplit(url).hostname for row in rows for url in row.client_urls}
        is_local = hosts and hosts <= LOOPBACK_HOSTS
        return (LOCAL_ETCD_URL if is_local else f"https://{bracket_ipv6(met.host)}:{CLIENT_PORT}",)
    advertised = split_url_list(met.flags.get("advertise-client-urls", "")) or (f"http://localhost:{CLIENT_PORT}",)
    listening = [
        replace_wildcard_host(url, met.host) for url in split_url_list(met.flags.get("listen-client-urls", ""))
    ]
    outside = [url for url in (*advertised, *listening) if urlsplit(url).hostname not in LOOPBACK_HOSTS]
    said = [url for url in advertised if url in outside]
    return tuple(said or outside[:1] or advertised)


def replace_wildcard_host(url: str, host: str) -> str:
    """Replace a wildcard address in a URL by the node's known host."""
    parts = urlsplit(url)
    return f"{parts.scheme}://{bracket_ipv6(host)}:{parts.port}" if (parts.hostname or "") in WILDCARD_HOSTS else url


def split_url_list(text: str) -> tuple[str, ...]:
    return tuple(each.strip().rstrip("/") for each in text.split(",") if each.strip())


def list_client_credentials(met: VisitedNode) -> tuple[ClientCredential, ...]:
    """List files on the node that may give a client access, the most likely first; the first that works is used."""
    if own := find_distribution(met):
        return tuple(ClientCredential(met.host, *paths, used_by=own.title) for paths in own.files)
    api, etcd = met.read_host_flags(API_SERVER_PROGRAM), met.read_host_flags(ETCD_PROGRAM)
    there = met.there.paths if met.there else {}
    ca = get_tls_setting(etcd, "trusted-ca-file")
    by_api = [api.get(name, "") for name in ("etcd-cafile", "etcd-certfile", "etcd-keyfile")]
    found = (
        ClientCredential(met.host, by_api[0], by_api[1], by_api[2], API_SERVER_PROGRAM),
        *(
            ClientCredential(met.host, *paths, used_by="kubeadm")
            for paths in KUBEADM_CREDENTIALS
            if all(path in there for path in paths)
        ),
        *(
            ClientCredential(met.host, ca, get_tls_setting(etcd, cert, side), get_tls_setting(etcd, key, side), user)
            for side, user in ((CLIENT_SIDE, "etcd itself"), (PEER_SIDE, "etcd's peers"))
            for cert, key in KEY_PAIR_FLAGS
        ),
    )
    usable = {each.files: each for each in reversed(found) if all(path.startswith("/") for path in each.files)}
    return tuple(usable.values())[::-1]


@dataclass(frozen=True, slots=True)
class MemberRoster:
    """The members of the cluster, and the source of the list."""

    members: tuple[ListedMember, ...]
    source: str
    proven: bool  # True if etcd itself reported it; --initial-cluster only describes a member's first start


def omit_founders(met: tuple[VisitedNode, ...]) -> tuple[VisitedNode, ...]:
    """Leave out the nodes that list only themselves, although the first node counts them into a larger cluster.

    The first node of kubeadm or K3s founds a cluster of its own when it starts without its data.
    """

    def is_alone(node: VisitedNode) -> bool:
        return len(node.members or (node.recorded.members if node.recorded else ())) == 1

    return met if is_alone(met[0]) else tuple(each for each in met if not is_alone(each))


def build_roster(met: tuple[VisitedNode, ...]) -> MemberRoster:
    """Build the list from etcd's own if a member answers, else from databases or the flags of the first start."""
    member_lists = {each.name: each.members for each in omit_founders(met) if each.members}
    lists = {tuple(sorted((m.id, m.name, m.peer_urls) for m in members)) for members in member_lists.values()}
    if len(lists) > 1:
        raise Refusal(
            f"{' and '.join(sorted(member_lists))} have different member lists",
            next=advise_etcdctl(met, "member", "list"),
        )
    if member_lists:
        name, members = next(iter(member_lists.items()))
        return MemberRoster(
            tuple(name_member(each, met) for each in members), f"etcd's member list, from {name}", proven=True
        )
    if written := [(each.recorded, each) for each in omit_founders(met) if each.recorded]:
        last, node = max(written, key=lambda each: each[0].index)
        return MemberRoster(last.members, node.describe_record(), proven=False)
    begun: dict[str, dict[str, None]] = {}
    for each in met:
        for name, url in parse_initial_cluster(each):
            begun.setdefault(name, {})[url] = None
    rows = tuple(ListedMember("", name, tuple(urls), ()) for name, urls in begun.items())
    return MemberRoster(rows, "--initial-cluster", proven=False)


def may_lack_members(met: tuple[VisitedNode, ...]) -> bool:
    """Whether only flags name the members, and so few that others may have joined later."""
    has_list = any(each.members or each.recorded for each in omit_founders(met))
    installation = find_installation(met[0])
    has_etcd = installation.is_etcd_member if installation else bool(find_supervisor(met[0], ETCD_PROGRAM))
    return has_etcd and not has_list and len(build_roster(met).members) < USUAL_MEMBER_COUNT


def list_servers_as_members(met: tuple[VisitedNode, ...]) -> tuple[VisitedNode, ...]:
    """Take the servers that a person has named as the members, if they belong to a distribution and have no list."""
    first, *others = met
    if not (find_installation(first) and may_lack_members(met)):
        return met

    def describe_server(node: VisitedNode) -> ListedMember:
        installation = find_installation(node)
        address = (installation.node_ip if installation else "") or node.host
        return ListedMember("", node.name, (f"https://{bracket_ipv6(address)}:{PEER_PORT}",), ())

    servers = {each.name: describe_server(each) for each in met}
    return replace(first, recorded=StoredMembers(tuple(servers.values()), 0), recorded_in=""), *others


def advise_etcdctl(met: tuple[VisitedNode, ...], *words: str) -> Advice:
    """Advise an etcdctl command for the first member that answered, with the files that gave access there."""
    first = next(each for each in met if each.members)
    url = next((url for row in first.members if row.name == first.name for url in row.client_urls), "")
    keys = first.credential.files if first.credential else ()
    files = (f"--{flag}={path}" for flag, path in zip(("cacert", "cert", "key"), keys, strict=False) if path)
    return Advice(f"{first.shell} etcdctl", (*((f"--endpoints={url}",) if url else ()), *files, *words))


def parse_initial_cluster(met: VisitedNode) -> Iterator[tuple[str, str]]:
    """List (name, peer URL) of all members in the flags of a member's first start, itself included."""
    for each in met.flags.get("initial-cluster", "").split(","):
        name, _, url = each.strip().partition("=")
        if name and url:
            yield name, url.rstrip("/")
    if met.there and find_supervisor(met, ETCD_PROGRAM) and not met.flags.get("initial-cluster"):
        for url in split_url_list(met.flags.get("initial-advertise-peer-urls", "http://localhost:2380")):
            yield met.name, url


def name_member(member: ListedMember, met: tuple[VisitedNode, ...]) -> ListedMember:
    """Add a missing name: a member that has never started has none in etcd's list, but its node may know it."""
    if member.name:
        return member
    names_by_url = {url: name for each in met for name, url in parse_initial_cluster(each)}
    name = next((names_by_url[url] for url in member.peer_urls if url in names_by_url), "")
    if not name:
        raise Refusal(
            f"member {member.id} ({', '.join(member.peer_urls)}) was added but never started, so it has no name",
            next=advise_etcdctl(met, "member", "remove", member.id).with_comment("or start it"),
        )
    return ListedMember(member.id, name, member.peer_urls, member.client_urls, member.learner)


def list_unvisited_members(met: tuple[VisitedNode, ...], hosts: Mapping[str, str]) -> dict[str, str]:
    """List the hosts, by member, that have not been visited; `hosts` overrides the addresses in peer URLs."""
    been = {each.expected or each.name for each in met} | {each.name for each in met}
    who = build_roster(met)
    known = {
        each.name: hosts.get(each.name) or urlsplit(each.peer_urls[0]).hostname or each.name
        for each in sorted(who.members, key=lambda member: member.name)  # etcd sorts by id
    }
    named_by_hand = {} if who.proven else hosts
    return {name: host for name, host in {**named_by_hand, **known}.items() if name not in been}
