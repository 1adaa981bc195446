"""The gates of `upgrade`: which version may follow which, and what would keep it from starting."""

from quorate.engine.gates import GateRule, GateTable, Override, omit_gates
from quorate.etcd.members import CORRUPTING_VERSIONS, parse_vendor_version
from quorate.etcd.membership import find_spare_problem_of_all
from quorate.kubernetes.kubeadm_config import has_local_etcd
from quorate.kubernetes.kubeadm_record import read_etcd_arguments
from quorate.node.data.free_space import RESERVE_BYTES, format_mib
from quorate.node.flags.stranded_settings import Fate
from quorate.node.flags.unknown_flags import explain_unknown_flag
from quorate.node.programs.restore_tool import PROGRAM_BYTES
from quorate.node.programs.temporary_etcd import find_etcd_program
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.rolling.etcd_pin import explain_unstartable_etcd, read_kubernetes_minor
from quorate.rolling.rolling_gates import RESTART_GATES
from quorate.rolling.upgrade_context import UpgradeContext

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
