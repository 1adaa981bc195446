"""The gates of `upgrade`: which version may follow which, and what would keep it from starting."""

from dataclasses import dataclass

from quorate.engine.operation import UpgradeTarget
from quorate.etcd.members import CORRUPTING_VERSIONS, parse_vendor_version
from quorate.node.etcd_release import ReleaseProgram, derive_image
from quorate.node.free_space import RESERVE_BYTES, format_mib
from quorate.node.restore_tool import PROGRAM_BYTES, get_etcd_image
from quorate.node.stranded_settings import Fate, list_stranded_settings
from quorate.node.temporary_etcd import find_etcd_program
from quorate.rolling.rolling_gates import RESTART_GATES, GateTable, RollingContext, omit_gates

KNOWN_MINORS = range(4, 8)
# The lowest patch from which a minor version may be reached: etcd's upgrade guides.
PATCH_BEFORE = {6: (3, 5, 32), 7: (3, 6, 11)}
FIRST_WITH_DOWNGRADE = 6


@dataclass(frozen=True, slots=True)
class UpgradeContext(RollingContext):
    """A request for another version, and the programs of its release."""

    programs: tuple[ReleaseProgram, ...] = ()
    auth_enabled: bool = False

    @property
    def target(self) -> UpgradeTarget:
        assert self.request.upgrade, "the command has set it"
        return self.request.upgrade

    @property
    def target_minor(self) -> int:
        return parse_vendor_version(self.target.version)[1]

    @property
    def minors(self) -> dict[str, int]:
        return {name: parse_vendor_version(each.version)[1] for name, each in self.up.items()}

    @property
    def distance(self) -> int:
        """Minor versions from that of the cluster, which is its oldest member's, to the target."""
        return self.target_minor - min(self.minors.values(), default=self.target_minor)

    @property
    def changing(self) -> tuple[str, ...]:
        """The members to restart. Those of another minor version come last: they change the cluster's."""
        names = (name for name in self.serving if self.up[name].version != self.target.version)
        return tuple(sorted(names, key=lambda name: self.minors[name] != self.target_minor))

    def get_images(self, name: str) -> tuple[str, str]:
        """Return the present image of a static pod, and the new one."""
        present = get_etcd_image(self.settings.etcd, self.get_node(name))
        return present, self.target.image or derive_image(present, self.target.version)

    def describe_stranded_settings(self, fate: Fate) -> list[str]:
        """Describe each setting with this fate that the target does not know, once for all its nodes."""
        nodes: dict[tuple[str, str], list[str]] = {}
        for name in self.changing:
            unit, version = self.get_unit(name), self.up[name].version
            files = self.files.get((name, unit.unit), {})
            for each in list_stranded_settings(unit, files, present=version, target=self.target.version):
                if each.fate is fate:
                    nodes.setdefault((each.written, each.reason), []).append(name)
        return [f"{written} on {', '.join(names)}: {reason}" for (written, reason), names in nodes.items()]


def check_path(case: UpgradeContext) -> str:
    if case.target_minor not in KNOWN_MINORS:
        return f"Quorate knows the upgrades of etcd 3.{KNOWN_MINORS[0]} to 3.{KNOWN_MINORS[-1]}"
    if abs(case.distance) > 1:
        following = case.target_minor - case.distance + (1 if case.distance > 0 else -1)
        return f"etcd changes by one minor version at a time: go to 3.{following} first"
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
        "a cluster of 3.5 cannot go back to 3.4 while it serves. Install 3.4 on frozen nodes and restore a backup "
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
    if case.settings.etcd.manifest:
        unknown = [name for name in names if not all(case.get_images(name))]
        return f"the image on {', '.join(unknown)} has no version in its tag: give --image" if unknown else ""
    unknown = [name for name in names if not find_etcd_program(case.settings, case.get_node(name))]
    return (
        f"{case.settings.etcd.process} on {', '.join(unknown)} starts no program of etcd on the node"
        if unknown
        else ""
    )


def check_room(case: UpgradeContext) -> str:
    """Refuse without room for the new programs, their installed copies, and the old ones."""
    needed = (3 * sum(each.size_bytes for each in case.programs) or PROGRAM_BYTES) + RESERVE_BYTES
    return "; ".join(
        f"{format_mib(free)} are free at {case.settings.lock_dir} on {name}, {format_mib(needed)} are needed"
        for name in case.changing
        if (free := case.get_node(name).spaces.get(case.settings.lock_dir, needed)) < needed
    )


def check_sandbox(case: UpgradeContext) -> str:
    """Refuse without a rehearsal. There is none for a downgrade: an older etcd does not open a newer backup."""
    if case.distance < 0:
        return ""
    if case.settings.sandbox is None:
        return "the inventory has no `sandbox`, so the new version cannot be tried on a backup first"
    return "the store cannot be read, so there is no backup to try the new version on" if case.seen.store else ""


UPGRADE_GATES: GateTable[UpgradeContext] = (
    *omit_gates(RESTART_GATES, "version-skew"),
    ("version-skew", check_mixed_versions, False),
    ("version-path", check_path, False),
    ("no-downgrade", check_downgrade, False),
    ("patch-level", check_patch_level, False),
    ("known-bad", check_target, False),
    ("flags", check_flags, False),
    ("settings-ignored", check_ignored_settings, True),
    ("auth-rolling", check_authentication, False),
    ("no-program", check_programs, False),
    ("no-room", check_room, False),
    ("no-rehearsal", check_sandbox, True),
)
