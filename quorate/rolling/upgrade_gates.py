"""The gates of `upgrade`: which version may follow which, and what would keep it from starting."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorate.engine.gates import GateRule, GateTable, Override, omit_gates
from quorate.engine.operation import OperationRequest
from quorate.engine.options import UpgradeOptions, UpgradeTarget
from quorate.etcd.members import CORRUPTING_VERSIONS, EtcdStatus, parse_vendor_version
from quorate.etcd.membership import find_spare_problem_of_all
from quorate.kubernetes.kubeadm import get_local_etcd, has_local_etcd, read_etcd_arguments, read_kubernetes_version
from quorate.node.data.free_space import RESERVE_BYTES, format_mib
from quorate.node.facts.probe import UnitState
from quorate.node.flags.unknown_flags import Fate, explain_unknown_flag, list_stranded_settings
from quorate.node.programs.etcd_release import ReleaseProgram, derive_image
from quorate.node.programs.restore_tool import PROGRAM_BYTES, get_etcd_image
from quorate.node.programs.temporary_etcd import find_etcd_program
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.node.tls.leaf_files import OtherEtcd
from quorate.rolling.certificate_gates import OtherStatuses, explain_restart_obstacle
from quorate.rolling.rolling_gates import RESTART_GATES, RollingContext

# Decide what a new etcd program means for the other processes that run it.
# A second etcd, such as one for events, changes its version with the members if it has the same nodes and versions.
# Any other process would change its version unnoticed, whenever it starts next.


@dataclass(frozen=True, slots=True)
class ProgramUser:
    """A process beside a member that runs the member's program."""

    node: str
    title: str
    program: str
    etcd: OtherEtcd | None = None  # if it is a member of another cluster, and its unit starts the same path
    unit: UnitState | None = None


@dataclass(frozen=True, slots=True)
class SharedProgram:
    """The other users of the program, the status of each that is an etcd, and the members' versions by node."""

    users: tuple[ProgramUser, ...] = ()
    statuses: OtherStatuses = field(default_factory=dict)
    versions: Mapping[str, str] = field(default_factory=dict)

    def list_restarted(self, target: str) -> Iterator[tuple[OtherEtcd, UnitState, EtcdStatus]]:
        """List the other etcd processes that can change their version with the members."""
        for user in self.users:
            if user.etcd and user.unit and not self._explain_obstacle(user, target):
                status = self.statuses[user.etcd]
                assert isinstance(status, EtcdStatus), "no answer is an obstacle"
                yield replace(user.etcd, cluster_id=status.cluster_id), user.unit, status

    def list_left_running(self, target: str, nodes: Collection[str]) -> Iterator[tuple[ProgramUser, str]]:
        """List the processes on these nodes that are not restarted, each with the reason."""
        return (
            (user, reason)
            for user in self.users
            if user.node in nodes and (reason := self._explain_obstacle(user, target))
        )

    def _explain_obstacle(self, user: ProgramUser, target: str) -> str:
        if user.etcd is None:
            return "Quorate does not restart it"
        own = self.statuses.get(user.etcd)
        if (reason := explain_restart_obstacle(user.etcd, self.statuses)) or not isinstance(own, EtcdStatus):
            return reason
        cluster = {
            other.node: each.version
            for other, each in self.statuses.items()
            if isinstance(each, EtcdStatus) and each.cluster_id == own.cluster_id
        }
        # On fewer nodes it would pass its point of no return before the members do.
        if missing := sorted(self.versions.keys() - cluster.keys()):
            return f"its cluster has no member on {', '.join(missing)}"
        foreign = sorted(set(cluster.values()) - {target, *self.versions.values()})
        return f"its cluster has another version, {', '.join(foreign)}" if foreign else ""


# A request for another version of etcd on an observed cluster: who changes, and how far.


@dataclass(frozen=True, slots=True)
class UpgradeContext(RollingContext):
    """A request for another version, and the programs of its release."""

    request: OperationRequest[UpgradeOptions]
    programs: tuple[ReleaseProgram, ...] = ()
    auth_enabled: bool = False
    archive_sha256: str = ""  # "" if the release is a directory or an image
    shared: SharedProgram = field(default_factory=SharedProgram)

    @property
    def target(self) -> UpgradeTarget:
        assert self.request.options.upgrade, "the command has set it"
        return self.request.options.upgrade

    @property
    def target_minor(self) -> int:
        return parse_vendor_version(self.target.version)[1]

    @property
    def minors(self) -> dict[str, int]:
        return {name: parse_vendor_version(each.version)[1] for name, each in self.up.items()}

    @property
    def distance(self) -> int:
        """Minor versions from that of the oldest member to the target."""
        return self.target_minor - min(self.minors.values(), default=self.target_minor)

    @property
    def held_minor(self) -> int:
        """The minor version at which an enabled downgrade holds the cluster, whatever its members run; or 0."""
        targets = (status.downgrade_target for _, _, status in self.list_processes())
        return max((parse_vendor_version(each)[1] for each in targets if each), default=0)

    @property
    def ends_downgrade(self) -> bool:
        return 0 < self.held_minor < self.target_minor

    @property
    def changing(self) -> tuple[str, ...]:
        """The members to restart. Those of another minor version come last: they change the cluster's."""
        names = {name for name, _, status in self.list_processes() if status.version != self.target.version}
        return tuple(sorted(names, key=lambda name: (self.minors[name] != self.target_minor, name)))

    @property
    def other_etcds(self) -> tuple[OtherEtcd, ...]:
        return tuple(other for other, _, _ in self.shared.list_restarted(self.target.version))

    def list_processes(self) -> Iterator[tuple[str, UnitState, EtcdStatus]]:
        """List the members, and the other etcd processes that change with them, each with its node."""
        yield from ((name, self.get_unit(name), self.up[name]) for name in self.serving)
        for other, unit, status in self.shared.list_restarted(self.target.version):
            yield other.node, unit, status

    def list_left_running(self) -> Iterator[tuple[ProgramUser, str]]:
        return self.shared.list_left_running(self.target.version, self.changing)

    def get_images(self, name: str) -> tuple[str, str]:
        """Return the present image of a static pod, and the new one."""
        present = get_etcd_image(self.settings.etcd, self.get_node(name))
        return present, self.target.image or derive_image(present, self.target.version)

    def describe_stranded_settings(self, fate: Fate) -> list[str]:
        """Describe each setting with this fate that the target does not know, once for all its nodes."""
        places: dict[tuple[str, str], list[str]] = {}
        for name, unit, status in self.list_processes():
            files = self.files.get((name, unit.unit), {})
            is_other_argument = fate is Fate.STOPS_ETCD and unit.unit != self.settings.etcd.process
            place = f"{name} ({unit.unit})" if is_other_argument else name
            for each in list_stranded_settings(unit, files, present=status.version, target=self.target.version):
                if each.fate is fate:
                    places.setdefault((each.written, each.reason), []).append(place)
        return [f"{written} on {', '.join(names)}: {reason}" for (written, reason), names in places.items()]


# The effect of `etcd.local.imageTag` in kubeadm's configuration on later runs of kubeadm.
# kubeadm keeps a pinned version, but writes the manifest anew with its own flags (kubeadm's phases/etcd/local.go).

LAST_WITH_EXPERIMENTAL_FLAGS = 33  # minor versions of Kubernetes
FIRST_WITH_ONLY_FEATURE_GATES = 36


def explain_unstartable_etcd(kubernetes_minor: int, etcd_version: str) -> str:
    """Say why this etcd exits with the manifest that this kubeadm writes; "" if it starts, or if one is unknown."""
    major, minor, _ = parse_vendor_version(etcd_version)
    if major != 3 or not kubernetes_minor:
        return ""
    if kubernetes_minor <= LAST_WITH_EXPERIMENTAL_FLAGS and minor >= 7:
        return f"kubeadm 1.{kubernetes_minor} sets --experimental-initial-corrupt-check, which etcd 3.{minor} lacks"
    if kubernetes_minor >= FIRST_WITH_ONLY_FEATURE_GATES and minor < 6:
        return f"kubeadm 1.{kubernetes_minor} sets --feature-gates, which etcd 3.{minor} lacks"
    return ""


def read_kubernetes_minor(config: str) -> int:
    """Return 34 for 1.34.2; 0 if the configuration has no version."""
    return parse_vendor_version(read_kubernetes_version(config))[1]


def read_pinned_tag(config: str) -> str:
    return str(get_local_etcd(config).get("imageTag") or "")


def describe_pin(config: str, tag: str) -> str:
    """Describe what a tag does at the next `kubeadm upgrade`."""
    minor = read_kubernetes_minor(config)
    failure = explain_unstartable_etcd(minor + 1, tag) if minor else ""
    effect = f"the next minor upgrade fails: {failure}" if failure else "`kubeadm upgrade` no longer upgrades etcd"
    return f"etcd.local.imageTag in the ConfigMap kubeadm-config pins etcd to {tag}, so {effect}"


# The checks, and the table of the gates.

KNOWN_MINORS = range(4, 8)
# The lowest patch from which a minor version may be reached: etcd's upgrade guides.
PATCH_BEFORE = {6: (3, 5, 32), 7: (3, 6, 11)}
FIRST_WITH_DOWNGRADE = 6


def check_path(case: UpgradeContext) -> str:
    if case.target_minor not in KNOWN_MINORS:
        return f"Quorate knows the upgrades of etcd 3.{KNOWN_MINORS[0]} to 3.{KNOWN_MINORS[-1]}"
    if abs(case.distance) > 1:
        following = case.target_minor - case.distance + (1 if case.distance > 0 else -1)
        return f"etcd changes by one minor version at a time: go to 3.{following} first"
    if case.held_minor and case.target_minor > case.held_minor + 1:
        return f"a downgrade holds the cluster at 3.{case.held_minor}: go to 3.{case.held_minor + 1} first"
    return ""


def check_mixed_versions(case: UpgradeContext) -> str:
    """Refuse mixed versions, unless the target finishes that upgrade or takes it back."""
    found = set(case.minors.values())
    listed = " and ".join(f"3.{each}" for each in sorted(found))
    return (
        f"the members run {listed}: bring all to one of these first"
        if len(found) > 1 and case.target_minor not in found
        else ""
    )


def check_downgrade(case: UpgradeContext) -> str:
    if case.distance != -1 or case.target_minor + 1 >= FIRST_WITH_DOWNGRADE:
        return ""
    older = [each.id for each in case.seen.counting if parse_vendor_version(each.version)[1] == case.target_minor]
    return (
        "Quorate does not take 3.5 back to 3.4. By hand it loses nothing: etcd's guide \"Downgrade etcd from 3.5 to "
        '3.4" changes one member after another to 3.4.32 or later with --next-cluster-version-compatible, if '
        "authentication is disabled. Otherwise install 3.4 on frozen nodes and restore a backup "
        f"of 3.4, which loses later writes: `quorate plan restore {case.request.cluster} --snapshot "
        f"{older[-1] if older else 'SNAPSHOT'}`"
    )


def check_patch_level(case: UpgradeContext) -> str:
    least = PATCH_BEFORE.get(case.target_minor) if case.distance == 1 else None
    low = [
        f"{name} runs {each.version}"
        for name, each in case.up.items()
        if least and parse_vendor_version(each.version) < least
    ]
    return f"{', '.join(low)}: upgrade to {'.'.join(map(str, least))} or a later patch first" if least and low else ""


def check_flags(case: UpgradeContext) -> str:
    return "; ".join(case.describe_stranded_settings(Fate.STOPS_ETCD))


def check_ignored_settings(case: UpgradeContext) -> str:
    found = "; ".join(case.describe_stranded_settings(Fate.LOSES_EFFECT))
    return f"etcd {case.target.version} starts, but without the effect of {found}" if found else ""


def check_authentication(case: UpgradeContext) -> str:
    rolls = not (case.auth_enabled and case.distance == 1 and case.target_minor == 5)
    return "" if rolls else "members of 3.4 and 3.5 cannot serve together while etcd's authentication is enabled"


def check_target(case: UpgradeContext) -> str:
    version = case.target.version
    return (
        f"etcd {version} can leave members with different data after a crash"
        if version in CORRUPTING_VERSIONS
        else ""
    )


def check_programs(case: UpgradeContext) -> str:
    names = [name for name in case.changing if name in case.seen.reachable]
    if get_etcd_process(case.settings).runs_from_image:
        if without := [name for name in names if not case.get_node(name).images]:
            return f"Quorate tries an image only with containerd, and `ctr` lists none on {', '.join(without)}"
        unknown = [name for name in names if not all(case.get_images(name))]
        return f"the image on {', '.join(unknown)} has no version in its tag: give --image" if unknown else ""
    unknown = [name for name in names if not find_etcd_program(case.settings, case.get_node(name))]
    return (
        f"{case.settings.etcd.process} on {', '.join(unknown)} starts no program of etcd on the node"
        if unknown
        else ""
    )


def check_shared_program(case: UpgradeContext) -> str:
    return "; ".join(
        f"{user.title} on {user.node} runs {user.program} too, and {reason}"
        for user, reason in case.list_left_running()
    )


def check_image_name(case: UpgradeContext) -> str:
    """Refuse an image that kubeadm's configuration cannot name: it has only a repository and a tag."""
    if not (get_etcd_process(case.settings).may_be_from_kubeadm and has_local_etcd(case.kubeadm_config)):
        return ""
    images = sorted({case.get_images(name)[1] for name in case.changing} - {""})
    others = [each for each in images if not each.partition("@")[0].rpartition(":")[0].endswith("/etcd")]
    return f"kubeadm starts only an image named REPOSITORY/etcd, not {', '.join(others)}" if others else ""


def check_kubeadm_flags(case: UpgradeContext) -> str:
    """Refuse a version that exits with the manifest that kubeadm writes at the next join or upgrade."""
    config, version = case.kubeadm_config, case.target.version
    if not (get_etcd_process(case.settings).may_be_from_kubeadm and has_local_etcd(config) and case.changing):
        return ""
    extra = (
        f"etcd.local.extraArgs in the ConfigMap kubeadm-config sets --{flag}: {reason}"
        for flag in read_etcd_arguments(config)
        if (reason := explain_unknown_flag(flag, version))
    )
    found = "; ".join(filter(None, (explain_unstartable_etcd(read_kubernetes_minor(config), version), *extra)))
    return f"`kubeadm join` and `kubeadm upgrade` would fail: {found}" if found else ""


def check_room(case: UpgradeContext) -> str:
    """Refuse without room for the new programs, their installed copies, and the old ones."""
    needed = (3 * sum(each.size_bytes for each in case.programs) or PROGRAM_BYTES) + RESERVE_BYTES
    return "; ".join(
        f"{format_mib(free)} are free at {case.settings.lock_dir} on {name}, {format_mib(needed)} are needed"
        for name in case.changing
        if (free := case.get_node(name).spaces.get(case.settings.lock_dir, needed)) < needed
    )


def rehearses_on_member(case: UpgradeContext) -> bool:
    return case.target.on_member or bool(case.settings.sandbox and case.settings.sandbox.on_member)


def check_sandbox(case: UpgradeContext) -> str:
    """Refuse without a rehearsal. There is none for a downgrade: an older etcd does not open a newer backup."""
    if case.distance < 0 or not case.changing:
        return ""
    if rehearses_on_member(case):
        if problem := find_spare_problem_of_all(case.up):
            return f"the new version cannot be tried on a member's node: {problem}"
    elif case.settings.sandbox is None:
        return (
            "the inventory has no `sandbox`, so the new version cannot be tried on a backup first; "
            "with --on-member, it is tried on the node of a member that is not the leader"
        )
    return (
        "the store cannot be read, so there is no backup to try the new version on" if case.seen.store_error else ""
    )


UPGRADE_GATES: GateTable[UpgradeContext] = (
    *omit_gates(RESTART_GATES, "version-skew"),
    GateRule("version-skew", check_mixed_versions, Override.NEVER),
    GateRule("version-path", check_path, Override.NEVER),
    GateRule("no-downgrade", check_downgrade, Override.NEVER),
    GateRule("patch-level", check_patch_level, Override.NEVER),
    GateRule("known-bad", check_target, Override.NEVER),
    GateRule("flags", check_flags, Override.NEVER),
    GateRule("settings-ignored", check_ignored_settings, Override.ALLOWED),
    GateRule("auth-rolling", check_authentication, Override.NEVER),
    GateRule("no-program", check_programs, Override.NEVER),
    GateRule("shared-program", check_shared_program, Override.ALLOWED),
    GateRule("image-name", check_image_name, Override.NEVER),
    GateRule("kubeadm-flags", check_kubeadm_flags, Override.ALLOWED),
    GateRule("no-room", check_room, Override.NEVER),
    GateRule("no-rehearsal", check_sandbox, Override.ALLOWED),
)
