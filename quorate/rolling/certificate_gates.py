"""The gates of a rotation of certificates: reasons to refuse it before anything is changed.

What expired certificates or unfit keys break is no reason to refuse: their rotation is what mends it.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from urllib.parse import urlsplit

from quorate.cluster.comparison.regressions import END_TOLERANCE_S, Announcement, announce_certificate_end
from quorate.cluster.history import find_impostor_evidence
from quorate.cluster.late_answers import explain_timed_out_reads
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.common.quantities import DAY_S
from quorate.common.times import format_utc_time
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids
from quorate.engine.operation import OperationRequest
from quorate.etcd.members import EtcdStatus, compute_quorum
from quorate.inventory.machines import LOOPBACK_HOSTS
from quorate.node.facts.certificates import (
    CLOCK_ALLOWANCE_S,
    EXPIRY_NOTICE_DAYS,
    Certificate,
    choose_lifetime_s,
    choose_successor_validity,
    choose_validity,
    is_from_kubeadm,
)
from quorate.node.supervision.log_errors import find_last_end, reports_damage
from quorate.node.supervision.supervised_processes import get_etcd_process, may_any_be_from_kubeadm
from quorate.node.tls.leaf_files import LeafCertificate, NodeLeaves, OtherEtcd
from quorate.node.tls.leaf_renewal import AuthorityKey

# When each certificate of a rotation ends before and afterwards, and which certificates stay as they are.

THIS_MACHINE = "this machine"


@dataclass(frozen=True, slots=True)
class CertificateEnd:
    """The end of a certificate and of the one that replaces it. `cut_s` is the time that its authority takes away."""

    node: str
    path: str
    old: float
    new: float
    cut_s: float = 0.0

    def describe(self) -> str:
        return f"{self.node}: {self.path} ends {format_utc_time(self.new)} instead of {format_utc_time(self.old)}"


@dataclass(frozen=True, slots=True)
class EndForecast:
    """Computes the ends as the step that signs will."""

    now: float
    static_etcd: bool
    static_api: bool
    new_authority: bool = False

    def compute_end(self, node: str, path: str, old: Certificate, authority: Certificate) -> CertificateEnd:
        former = authority.validity
        kubeadm = is_from_kubeadm(old, static_etcd=self.static_etcd, static_api=self.static_api)
        successor = choose_successor_validity(former, self.now) if self.new_authority else None
        new = choose_validity(old.validity, former, self.now, successor=successor, kubeadm=kubeadm)
        wanted_s = choose_lifetime_s(old.validity, former, self.now, kubeadm=kubeadm)
        return CertificateEnd(node, path, old.not_after, new.ends, max(0.0, new.begins + wanted_s - new.ends))


def announce_earlier_ends(ends: Iterable[CertificateEnd]) -> tuple[Announcement, ...]:
    return tuple(
        announce_certificate_end(each.node, each.path, old=each.old, new=each.new)
        for each in ends
        if each.new < each.old - END_TOLERANCE_S
    )


def summarize_ends(ends: tuple[CertificateEnd, ...], cluster: str) -> Iterator[str]:
    """Tell when the first new certificate ends, and whether the authority has cut any short."""
    if not ends:
        return
    first = min(ends, key=lambda each: each.new)
    summary = f"the first of the new certificates ends {format_utc_time(first.new)}"
    if cut := [each for each in ends if each.cut_s >= 1]:
        most_s = max(each.cut_s for each in cut)
        lost = f"up to {most_s / DAY_S:.0f} days" if most_s >= 2 * DAY_S else "less than 2 days"
        summary += (
            f"; {len(cut)} of {len(ends)} end with their authority, which shortens them by {lost}. "
            f"`quorate rotate-authority {cluster}` replaces it"
        )
    yield summary


def group_paths(files: Iterable[tuple[str, str]]) -> str:
    """Format pairs of node and path; nodes with the same paths are named together."""
    by_node: dict[str, dict[str, None]] = {}
    for node, path in files:
        by_node.setdefault(node, {})[path] = None
    by_paths: dict[str, list[str]] = {}
    for node, paths in by_node.items():
        by_paths.setdefault(", ".join(paths), []).append(node)
    return "; ".join(f"{paths} on {', '.join(nodes)}" for paths, nodes in by_paths.items())


# The context of a rotation, its checks, and the table of its gates.

RECENT_BACKUP_S = DAY_S  # longer than for work on data: a rotation changes none
NO_GAIN_DAYS = 180.0  # if the authority has more left, a rotation that gains no time is meant to replace keys
SURVEY_S = 60.0  # a survey may take as long, so that clocks seem to differ


@dataclass(frozen=True, slots=True)
class RotationContext:
    """A request to rotate certificates, and what was found on the nodes.

    `own` are Quorate's own certificates by the file that has them, `given` the authority in the inventory by its
    public key.
    """

    request: OperationRequest
    seen: ClusterState
    found: Mapping[str, NodeLeaves]
    own: Mapping[str, Certificate] = field(default_factory=dict)
    given: Mapping[str, AuthorityKey] = field(default_factory=dict)

    @property
    def leaves(self) -> Iterator[tuple[str, LeafCertificate]]:
        """Yield every certificate with the name of its member."""
        return ((name, leaf) for name, node in sorted(self.found.items()) for leaf in node.leaves)

    @property
    def expired(self) -> tuple[str, ...]:
        """List the certificates that have expired by the clocks of their machines."""
        return (
            *(path for path, each in self.own.items() if each.expired(self.seen.asked_at)),
            *(
                f"{leaf.place.cert} on {name}"
                for name, leaf in self.leaves
                if leaf.certificate and leaf.certificate.expired(self.seen.reachable[name].now)
            ),
        )

    @property
    def is_repair(self) -> bool:
        """Tell whether the old pairs keep members down, so that going back to them is of no use."""
        silent = (node for name, node in self.seen.reachable.items() if name not in self.seen.answering)
        return bool(self.expired) or any(node.signs.unfit_keys for node in silent)

    @property
    def unstartable_members(self) -> tuple[str, ...]:
        """The members that stay down after a rotation: the node is silent, or etcd is stopped or has no data."""
        settings, seen = self.request.settings, self.seen

        def is_stopped(name: str) -> bool:
            node = seen.reachable.get(name)
            if node is None or get_etcd_process(settings).seen(node).gone:
                return True
            has_data = node.has_database(settings.etcd.data_dir) and name not in seen.outage.blank_members
            return not has_data or reports_damage(find_last_end(node.signs.words))

        return tuple(filter(is_stopped, seen.silent_members))

    @property
    def can_regain_quorum(self) -> bool:
        members = self.seen.etcd.keys() - self.seen.left_out_by.keys()
        return self.seen.has_quorum or len(members) - len(self.unstartable_members) >= compute_quorum(len(members))

    def find_signer(self, member: str, leaf: LeafCertificate) -> AuthorityKey | None:
        """Return the authority's key in the inventory, or else on the member's own node or on any other."""
        if is_own_authority(leaf):
            return None
        others = (node.signers for name, node in sorted(self.found.items()) if name != member)
        known = (self.given, self.found[member].signers, *others)
        return next((signers[leaf.issuer] for signers in known if leaf.issuer in signers), None)

    def list_ends(self, *, new_authority: bool = False) -> tuple[CertificateEnd, ...]:
        """List the present and the new end of every certificate that an authority at hand can renew."""
        settings = self.request.settings
        static_api = may_any_be_from_kubeadm(settings.api_processes)
        forecast = EndForecast(
            self.seen.asked_at, get_etcd_process(settings).may_be_from_kubeadm, static_api, new_authority
        )
        authorities = {key: each for node in self.found.values() for key, each in node.authorities.items()}
        keys = {*self.given, *(key for node in self.found.values() for key in node.signers)}
        signing = {each.subject: each for key, each in authorities.items() if key in keys}
        if new_authority:  # the authority of a kubeconfig stays
            issuers = {leaf.issuer for _, leaf in self.leaves}
            signing = {name: each for name, each in signing.items() if each.public_key in issuers}
        own = ((THIS_MACHINE, path, each, signing.get(each.issuer)) for path, each in self.own.items())
        on_nodes = (
            (name, leaf.place.cert, leaf.certificate, authorities.get(leaf.issuer))
            for name, leaf in self.leaves
            if self.find_signer(name, leaf)
        )
        ends = (forecast.compute_end(name, path, old, by) for name, path, old, by in (*on_nodes, *own) if old and by)
        return tuple(dict.fromkeys(ends))


def is_own_authority(leaf: LeafCertificate) -> bool:
    return leaf.certificate is not None and leaf.certificate.public_key == leaf.issuer != ""


RotationCheck = Callable[[RotationContext], str]


def check_openssl(case: RotationContext) -> str:
    names = [name for name, node in sorted(case.found.items()) if not node.openssl]
    return f"{', '.join(names)} has no openssl, which makes the new keys there" if names else ""


def check_old_certificates(case: RotationContext) -> str:
    """Refuse if an old certificate cannot tell the names and usages of the new one."""
    lost = [f"{leaf.place.cert} on {name}" for name, leaf in case.leaves if leaf.certificate is None]
    return (
        f"{', '.join(lost)} cannot be read, and only it tells names and usages of a new one; "
        f"`quorate lay {case.request.cluster} --node NODE` restores lost files"
        if lost
        else ""
    )


def check_separate_files(case: RotationContext) -> str:
    both = [f"{leaf.place.cert} on {name}" for name, leaf in case.leaves if leaf.place.cert == leaf.place.key]
    return f"{', '.join(both)} holds a certificate and its key in one file" if both else ""


def check_signer(case: RotationContext) -> str:
    if own := group_paths((name, leaf.place.cert) for name, leaf in case.leaves if is_own_authority(leaf)):
        return f"{own} is its own authority, so nobody would trust a new one"
    bare = [
        f"{leaf.place.cert} on {name}"
        for name, leaf in case.leaves
        if leaf.certificate and case.find_signer(name, leaf) is None
    ]
    return f"neither a node nor the inventory has the key of the authority of {', '.join(bare)}" if bare else ""


def check_authority_end(case: RotationContext) -> str:
    """Refuse if the authority ends so soon that the new certificates would be due at once, or gain no day."""
    ends = [each for each in case.list_ends() if each.node != THIS_MACHINE]
    gain_s = min((each.new for each in ends), default=0.0) - min((each.old for each in ends), default=0.0)
    soon = case.seen.asked_at + (EXPIRY_NOTICE_DAYS if gain_s >= DAY_S else NO_GAIN_DAYS) * DAY_S
    cut = [each.new for each in ends if each.cut_s and each.new < soon]
    if not cut or case.is_repair:
        return ""
    return (
        f"the authority ends {format_utc_time(min(cut))}, and new certificates would end with it; "
        f"`quorate rotate-authority {case.request.cluster}` replaces both"
    )


def check_clocks(case: RotationContext) -> str:
    """Refuse if a node would take a new certificate for one that is not valid yet."""
    late = {
        name: behind_s
        for name, node in sorted(case.seen.reachable.items())
        if node.now and (behind_s := case.seen.asked_at - node.now) > CLOCK_ALLOWANCE_S - SURVEY_S
    }
    listed = ", ".join(f"{name} by {behind_s:.0f} s" for name, behind_s in late.items())
    return f"clocks are behind, so that a new certificate would not be valid yet: {listed}" if late else ""


def check_quorum(case: RotationContext) -> str:
    if case.is_repair or case.seen.has_quorum:
        return ""
    return explain_timed_out_reads(case.request.settings, case.seen) or (
        "no member serves a linearizable read, and no certificate has expired: something else is wrong"
    )


def check_members_up(case: RotationContext) -> str:
    if case.is_repair or not case.seen.silent_members:
        return ""
    return f"{', '.join(case.seen.silent_members)} does not answer, so its new certificate cannot be verified"


def check_impostor(case: RotationContext) -> str:
    return find_impostor_evidence(case.seen)


def check_nodes_reachable(case: RotationContext) -> str:
    silent = {name: each for name, each in case.seen.unreachable.items() if name not in case.seen.left_out_by}
    reasons = "; ".join(each.reason for _, each in sorted(silent.items()))
    return f"the certificates of {', '.join(sorted(silent))} would stay as they are: {reasons}" if silent else ""


def check_backup(case: RotationContext) -> str:
    newest = max((each.created_at.timestamp() for each in case.seen.counting), default=0.0)
    if case.is_repair or case.seen.asked_at - newest <= RECENT_BACKUP_S:
        return ""
    return f"there is no backup of the last 24 hours; `quorate backup {case.request.cluster}` takes one"


ROTATION_GATES: GateTable[RotationContext] = (
    GateRule("no-openssl", check_openssl, Override.NEVER),
    GateRule("names", check_old_certificates, Override.NEVER),
    GateRule("one-file", check_separate_files, Override.NEVER),
    GateRule("signer", check_signer, Override.NEVER),
    GateRule("authority-ends", check_authority_end, Override.ALLOWED),
    GateRule("clock", check_clocks, Override.NEVER),
    GateRule("no-quorum", check_quorum, Override.NEVER),
    GateRule("impostor", check_impostor, Override.NEVER),
    GateRule("member-down", check_members_up, Override.NEVER),
    GateRule("node-unreachable", check_nodes_reachable, Override.ALLOWED),
    GateRule("no-backup", check_backup, Override.ALLOWED),
)
ROTATION_GATE_IDS = list_gate_ids(ROTATION_GATES)


# Decide what a new authority means for other processes that use the files of the present one.
# A second etcd is restarted with the members, if all of it runs beside them. Any other process would be locked out.

OtherStatuses = Mapping[OtherEtcd, EtcdStatus | NoAnswer]


@dataclass(frozen=True, slots=True)
class SharedFiles:
    """The certificates on each node, the authority that is replaced, and what the other etcd processes answered."""

    found: Mapping[str, NodeLeaves]
    public_key: str
    statuses: OtherStatuses

    @property
    def restarted(self) -> tuple[OtherEtcd, ...]:
        """The other etcd processes that can be restarted one after another."""
        return tuple(
            replace(each, cluster_id=status.cluster_id)
            for name, node in sorted(self.found.items())
            for each in node.other_etcds
            if each.unit in self._list_users(name) and not explain_restart_obstacle(each, self.statuses)
            if isinstance(status := self.statuses[each], EtcdStatus)
        )

    def list_locked_out(self) -> Iterator[str]:
        """Describe each process that uses a file of the authority and cannot be restarted."""
        for name, node in sorted(self.found.items()):
            etcds = {each.unit: each for each in node.other_etcds}
            for title, paths in self._list_users(name).items():
                reason = (
                    explain_restart_obstacle(etcds[title], self.statuses)
                    if title in etcds
                    else "Quorate does not restart it"
                )
                if reason:
                    yield f"{title} on {name} uses {', '.join(paths)}, and {reason}"

    def is_restarted(self, url: str) -> bool:
        """Return whether a client URL is one of an etcd that is restarted."""
        known = [
            urlsplit(each)
            for other in self.restarted
            if isinstance(status := self.statuses[replace(other, cluster_id="")], EtcdStatus)
            for row in status.members
            for each in row.client_urls
        ]
        asked = urlsplit(url)
        return any(each.port == asked.port and asked.hostname in {each.hostname, *LOOPBACK_HOSTS} for each in known)

    def _list_users(self, name: str) -> dict[str, tuple[str, ...]]:
        node = self.found[name]
        return list_users_of(node, node.list_files_of(self.public_key))


def explain_restart_obstacle(other: OtherEtcd, statuses: OtherStatuses) -> str:
    """Say why a second etcd cannot be restarted in turn with the other members of its cluster; "" if it can."""
    status = statuses.get(other, NoAnswer("it was not asked"))
    if isinstance(status, NoAnswer):
        return f"it serves no read to Quorate: {status.reason}"
    answering = {
        each.member_id
        for each in statuses.values()
        if isinstance(each, EtcdStatus) and each.cluster_id == status.cluster_id
    }
    missing = sorted(row.name or row.id for row in status.members if row.id not in answering)
    return f"its cluster also has {', '.join(missing)}, which is down or runs elsewhere" if missing else ""


def list_users_of(node: NodeLeaves, files: Collection[str]) -> dict[str, tuple[str, ...]]:
    """List those of these files that each other unit, pod or process uses."""
    used: dict[str, tuple[str, ...]] = {}
    for user in node.users:
        if paths := [path for path in user.paths if path in files]:
            used[user.title] = tuple(dict.fromkeys((*used.get(user.title, ()), *paths)))
    return used
