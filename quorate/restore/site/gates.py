"""The gates of a restore onto new machines. Each check describes what it found, or returns ""."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.backup.catalogue import Manifest
from quorate.cluster.state import ClusterState
from quorate.engine.approved_plan import SiteMachine, SiteMove
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids, list_gates
from quorate.engine.plan import Gate
from quorate.inventory.machines import ANY_HOSTS
from quorate.inventory.models import Cluster
from quorate.inventory.same_cluster import is_loopback
from quorate.kubernetes.encryption import StorageKey, parse_encryption_config
from quorate.node.controllers import HOLD_SETTINGS
from quorate.node.distributions.server_settings import ServerSettings
from quorate.node.distributions.start_checks import ETCD_ROLE, StoredNode, list_settings_problems
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import API_SERVER_PROGRAM, ETCD_PROGRAM
from quorate.restore.distributions import SERVER_GATES
from quorate.restore.runbook import list_processes
from quorate.restore.site.addresses import AddressRewrite, get_kind
from quorate.restore.site.bundle_contents import BundleContents, BundledNode
from quorate.restore.site.node_files import SiteFiles
from quorate.restore.site.server_files import KEY_DIRECTORIES, get_peer_host, list_written_paths

# The checks of a new server of K3s. Each lists what it has found.

OWN_ADDRESS_SETTINGS = ("node-ip", "bind-address")
# These may name an address in front of the machine, which it does not have itself.
OUTER_ADDRESS_SETTINGS = ("node-external-ip", "advertise-address")
MINOR_VERSION = re.compile(r"\bv(\d+\.\d+)\.")


def list_server_misfits(settings: ServerSettings, own: SiteMachine, move: SiteMove) -> Iterator[str]:
    """List why the server would not be the member that the inventory describes, or would start its controllers."""
    peer_host, node_ip = get_peer_host(own), settings.get_value("node-ip").partition(",")[0].strip()
    if not normalize_address(peer_host):
        yield f"its peer URL has the name {peer_host}, but {settings.program} uses only an IP address there"
    # If node-ip is a list with an IPv4 and an IPv6 address, `settings` keeps only the last one.
    # So it is compared only if it has the IP version of the peer URL.
    elif get_kind(node_ip) == get_kind(peer_host) and normalize_address(node_ip) != normalize_address(peer_host):
        yield f"node-ip would be {node_ip}, but its peer URL has {peer_host}"
    if (node_name := settings.get_value("node-name").lower()) not in {"", own.node_name}:
        yield f"node-name would stay {node_name}, because Quorate cannot replace it in the old files"
    if twins := [each.name for each in move.new if each.node_name == own.node_name and each != own]:
        yield f"its Node would have the name {own.node_name}, as that of {', '.join(twins)}"
    if not any(list_settings_problems(settings)):
        for name in HOLD_SETTINGS:
            if not settings.is_enabled(name):
                yield f"{name} is false in {settings.get_setting(name).source}, so the controllers cannot be held"


def list_foreign_settings(settings: ServerSettings, own: SiteMachine, addresses: Collection[str]) -> Iterator[str]:
    """List the addresses in the settings that the machine does not have."""
    for name in (*OWN_ADDRESS_SETTINGS, *OUTER_ADDRESS_SETTINGS):
        allowed_addresses = {*addresses, *ANY_HOSTS, *(own.hosts if name in OUTER_ADDRESS_SETTINGS else ())}
        for address in filter(None, map(normalize_address, settings.get_value(name).replace(",", " ").split())):
            if address not in allowed_addresses:
                yield f"{own.name} does not have the address {address}, which {settings.program} would get as {name}"


def list_interface_paths(settings: ServerSettings) -> tuple[str, ...]:
    """List the path of the network interface without which the server ends at its start."""
    name = settings.get_value("flannel-iface")
    return (f"/sys/class/net/{name}",) if name and settings.get_value("flannel-backend") != "none" else ()


def list_missing_interfaces(settings: ServerSettings, own: SiteMachine, paths: Collection[str]) -> Iterator[str]:
    if any(path not in paths for path in list_interface_paths(settings)):
        name = settings.get_value("flannel-iface")
        yield f"{own.name} does not have the interface {name}, which {settings.program} would get as flannel-iface"


def list_other_versions(program: str, printed: str, nodes: Collection[StoredNode]) -> Iterator[str]:
    """Compare the output of `--version` with the minor versions of the servers in the data."""
    servers = (MINOR_VERSION.search(each.kubelet_version) for each in nodes if ETCD_ROLE in each.labels)
    stored, installed = sorted({found[1] for found in servers if found}), MINOR_VERSION.search(printed)
    if stored and installed and installed[1] not in stored:
        yield f"{program} {' or '.join(stored)}, which has written the data (it has {installed[1]})"


# The checks of every new machine, and the table of the gates.

DEFAULT_API_PORT = "6443"
OWN_ADDRESS_FLAGS = (
    "listen-peer-urls",
    "listen-client-urls",
    "listen-client-http-urls",
    "listen-metrics-urls",
    "bind-address",
)


@dataclass(frozen=True, slots=True)
class NewNode:
    """A new machine, and what it is to get."""

    name: str
    state: NodeState  # with the paths of the files and of the programs
    template: BundledNode
    addresses: AddressRewrite
    files: SiteFiles
    checksums: Mapping[str, str]  # of those files that it has already
    printed_version: str = ""  # by the program of a distribution

    def get_flags(self, program: str) -> dict[str, str]:
        """Return the flags that a program will have."""
        return self.addresses.rewrite_flags(self.template.flags.get(program, {}))


@dataclass(frozen=True, slots=True)
class SiteSurvey:
    """Everything that was observed for a restore onto new machines."""

    settings: Cluster  # of the new cluster
    seen: ClusterState  # its nodes and members, with the backups of the lost cluster
    manifest: Manifest
    bundle: BundleContents
    move: SiteMove
    nodes: tuple[NewNode, ...]
    old_ports: tuple[str, ...]  # `host:port` of the old members and API servers, which were asked
    answers: Mapping[str, str]  # for those that accept a connection, from where
    made_credentials: tuple[str, ...] = ()  # references of the inventory whose files the restore writes
    lost_credentials: tuple[str, ...] = ()  # why each of the others cannot be read
    is_old_site_hidden: bool = False  # its ports are reached only through SSH, so their silence proves nothing
    stored_nodes: tuple[StoredNode, ...] = ()  # in the data of a distribution, if the plan has read it
    fetches: tuple[tuple[str, str], ...] = ()  # those of `made_credentials` that come from a server, with its file


def has_control_plane(settings: Cluster) -> bool:
    """Tell whether the restore starts API servers and controllers, and verifies them."""
    return bool(settings.control_plane or (settings.distribution and settings.kubernetes))


def list_old_ports(
    entries: tuple[Cluster, ...], manifests: Iterable[Manifest], bundle: BundleContents, new: Cluster
) -> list[str]:
    """List `host:port` of the old members and API servers. Those of the new cluster are left out."""
    urls = [url for manifest in manifests for each in manifest.members for url in each.peer_urls]
    api_flags = next(iter(bundle.nodes.values())).flags.get(API_SERVER_PROGRAM, {})
    ports: list[tuple[str, object]] = []
    for old in entries:
        urls += [url for member in old.members for url in member.peer_urls + member.client_urls]
        urls += old.kubernetes.api_urls if old.kubernetes else ()
        if old.control_plane or old.distribution:
            ports += [(member.host, api_flags.get("secure-port", DEFAULT_API_PORT)) for member in old.members]
    ports += [(url.hostname or "", url.port) for url in map(urlsplit, urls)]
    taken = {host for member in new.members for host in member.hosts}
    return sorted({f"{host}:{port}" for host, port in ports if port and host not in taken and not is_loopback(host)})


def check_old_site(survey: SiteSurvey) -> str:
    answers = "; ".join(f"{port} from {where}" for port, where in sorted(survey.answers.items()))
    if survey.is_old_site_hidden and not answers:
        return (
            f"it is unknown whether {survey.manifest.cluster} still runs: its ports are reached only through SSH, "
            "and Quorate does not log in to the old machines"
        )
    return answers and (
        f"{survey.manifest.cluster} still accepts connections, and two copies of one cluster would act on the same "
        f"cloud accounts and volumes: {answers}"
    )


def check_authority_keys(survey: SiteSurvey) -> str:
    paths: dict[str, set[str]] = {}
    for node in survey.nodes:
        for path, authority in node.files.unsigned.items():
            paths.setdefault(authority, set()).add(path)
    listed = "; ".join(f"{authority} for {', '.join(sorted(each))}" for authority, each in sorted(paths.items()))
    return listed and (
        f"the new addresses need new certificates, but neither {survey.manifest.id} (`backup.bundle.ca_keys`) nor "
        f"`etcd.authority` has the key of these authorities: {listed}"
    )


def check_blank_nodes(survey: SiteSurvey) -> str:
    found = ((node.name, ", ".join(list_obstacles(survey.settings, node))) for node in survey.nodes)
    return "; ".join(f"{name} has {obstacles}" for name, obstacles in found if obstacles)


def list_obstacles(settings: Cluster, node: NewNode) -> Iterator[str]:
    """List files that differ from those to be laid, and processes whose settings are in other files or that run."""
    files = node.files
    for path in files.paths:
        is_same = node.checksums.get(path) == files.files[path].sha256
        if path in node.state.paths and not is_same and path not in files.replaceable:
            yield f"another {path}"
    for path in list_written_paths(settings, KEY_DIRECTORIES):
        if path in node.state.paths:
            yield path
    for process in list_processes(settings):
        unit = node.state.units.get(process)
        own_file = node.template.units.get(process, {}).get("FragmentPath", process)
        if unit and unit.load != "not-found" and not unit.gone:
            yield f"{process}, which is {unit.state}"
        elif unit and unit.load != "not-found" and (own_file == process or own_file not in node.state.paths):
            yield f"a {process} of its own"


def check_site_settings(survey: SiteSurvey) -> str:
    """Refuse if the old files would not make the cluster that the inventory describes."""
    old, new = survey.bundle.settings, survey.settings
    pairs = {
        "the process of etcd": (old.etcd.process, new.etcd.process),
        "etcd.data_dir": (old.etcd.data_dir, new.etcd.data_dir),
        "etcd.wal_dir": (old.etcd.wal_dir or "not set", new.etcd.wal_dir or "not set"),
        "control_plane": tuple(", ".join(sorted(list_processes(each)[1:])) or "empty" for each in (old, new)),
    }
    found = [f"{key} is {now}, but it was {then} at the backup" for key, (then, now) in pairs.items() if then != now]
    found = found or [f"{node.name}: {each}" for node in survey.nodes for each in list_misfits(new, node)]
    return "; ".join((*found, *list_foreign_api_servers(survey)))


def list_foreign_api_servers(survey: SiteSurvey) -> Iterator[str]:
    """List API servers that may be the old ones. The old kubeconfig is valid there, and a restore deletes Nodes."""
    old, new = survey.bundle.settings, survey.settings
    own_hosts = {host for member in new.members for host in member.hosts} | {each.host for each in new.api_servers}
    own_addresses = {address for node in survey.nodes for address in node.state.signs.addresses}
    for url in new.kubernetes.api_urls if new.kubernetes and has_control_plane(new) else ():
        host = urlsplit(url).hostname or ""
        if host not in own_hosts and normalize_address(host) not in own_addresses:
            yield f"kubernetes.api_urls has {url}, which is no address of a new machine"
    for host in sorted({each.host for each in new.api_servers} & {each.host for each in old.api_servers}):
        yield f"kubernetes.api_servers has {host}, which is a machine of the old cluster"


def list_misfits(settings: Cluster, node: NewNode) -> Iterator[str]:
    for process in list_processes(settings):
        if process not in node.template.units and process not in node.files.files:
            yield f"the backup has no {process} of {node.addresses.own.template}"
    if node.files.server:
        yield from list_server_misfits(node.files.server.settings, node.addresses.own, node.addresses.move)
    wanted = node.addresses.own.peer_urls
    peer_urls = node.get_flags(ETCD_PROGRAM).get("initial-advertise-peer-urls", ",".join(wanted))
    if set(peer_urls.split(",")) != set(wanted):
        yield f"--initial-advertise-peer-urls would be {peer_urls}, the inventory says {','.join(wanted)}"


def check_own_addresses(survey: SiteSurvey) -> str:
    """Refuse if a program would listen at an address that its machine does not have."""
    return "; ".join(
        each for node in survey.nodes if node.state.signs.addresses for each in list_foreign_addresses(node)
    )


def list_foreign_addresses(node: NewNode) -> Iterator[str]:
    if node.files.server:
        yield from list_foreign_settings(node.files.server.settings, node.addresses.own, node.state.signs.addresses)
        yield from list_missing_interfaces(node.files.server.settings, node.addresses.own, node.state.paths)
    yield from (
        f"{node.name} does not have the address {host}, which {program} would get in --{flag}"
        for program in sorted(node.template.flags)
        for flag, value in node.get_flags(program).items()
        if flag in OWN_ADDRESS_FLAGS
        for host in filter(None, (urlsplit(each).hostname if "://" in each else each for each in value.split(",")))
        if not is_loopback(host) and normalize_address(host) not in node.state.signs.addresses
    )


def check_programs(survey: SiteSurvey) -> str:
    found = ((node.name, ", ".join(list_missing_programs(survey, node))) for node in survey.nodes)
    return "; ".join(f"{name} has no {missing}" for name, missing in found if missing)


def locate_programs(template: BundledNode, files: SiteFiles) -> Mapping[str, str]:
    """Return the path or the image of each program. A distribution has one, which runs or brings all others."""
    if server := files.server:
        return {server.settings.program: server.program_path or server.settings.program}
    return template.programs


def list_missing_programs(survey: SiteSurvey, node: NewNode) -> Iterator[str]:
    """List programs by their path, and images. A program that was started by its bare name is not looked for."""
    for program, place in sorted(locate_programs(node.template, node.files).items()):
        is_image = not place.startswith("/") and place != program
        if place.startswith("/") and place not in node.state.paths:
            yield place
        elif is_image and place not in node.state.images:
            yield f"image {place}"
        else:
            yield from list_other_versions(program, node.printed_version, survey.stored_nodes)


def check_credentials(survey: SiteSurvey) -> str:
    reasons = "; ".join(survey.lost_credentials)
    return reasons and f"Quorate could not verify the new cluster, and cannot make these from the backup: {reasons}"


def check_site_login(survey: SiteSurvey) -> str:
    if not survey.manifest.auth:
        return ""
    return (
        "authentication is enabled in the backup, and the login cannot be tested before etcd runs on the new machines"
    )


def check_moment_keys(survey: SiteSurvey) -> str:
    """Refuse a moment after a rotation of the encryption key. A distribution keeps that key in etcd."""
    moment = survey.seen.restore.moment_survey
    if not moment or not survey.settings.control_plane:
        return ""
    files = (file.data or b"" for node in survey.nodes for file in node.template.files.values())
    configs = [parse_encryption_config(data) for data in files if b"EncryptionConfig" in data]
    if None in configs:  # its keys are unknown
        return ""
    keys = (key for config in filter(None, configs) for listed in config.keys.values() for key in listed)
    bundled = {StorageKey(key.provider, key.name.partition(":")[0]) for key in keys}  # as a record is parsed
    missing = ", ".join(sorted(f"{each.name!r} of {each.provider}" for each in moment.storage_keys - bundled))
    return missing and (
        f"this moment has objects that are encrypted with {missing}, and the files of {survey.manifest.id} lack "
        "that key; choose a moment before the key was changed, or the backup alone"
    )


SITE_GATES: GateTable[SiteSurvey] = (
    GateRule("no-ca-keys", check_authority_keys, Override.NEVER),
    GateRule("old-site-answers", check_old_site, Override.ALLOWED),
    GateRule("not-blank", check_blank_nodes, Override.NEVER),
    GateRule("site-differs", check_site_settings, Override.NEVER),
    GateRule("foreign-address", check_own_addresses, Override.ALLOWED),
    GateRule("program-missing", check_programs, Override.ALLOWED),
    GateRule("no-credentials", check_credentials, Override.NEVER),
    GateRule("auth-unproved", check_site_login, Override.ALLOWED),
    GateRule("encryption-key-missing", check_moment_keys, Override.ALLOWED),
)
SITE_GATE_IDS = list_gate_ids(SITE_GATES)
# Those gates of every restore that need neither the files nor the data of a node. The first decide whether the
# bundle is opened at all.
SOURCE_GATE_IDS = frozenset(
    {"manifest-unsigned", "quarantined", "sealed", "majority-unreachable", "node-unreachable"}
)
SHARED_GATE_IDS = SOURCE_GATE_IDS | {
    *("claimed", "clock-skew", "layout", "no-tool", "tool-unsigned", "suspect", "version", "no-bump", "no-space"),
    *("quota", "not-forwarded", "no-kubeconfig", "not-mounted"),
    *list_gate_ids(SERVER_GATES),
}


def list_site_gates(survey: SiteSurvey) -> tuple[Gate, ...]:
    return tuple(list_gates(SITE_GATES, survey))
