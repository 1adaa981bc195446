"""Advice on settings and habits that are often copied from elsewhere and do harm.

Only observed settings are judged. If etcd's settings could not be read completely, they are skipped.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import chain

from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.quantities import GIB, MIB
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.etcd.members import CORRUPTING_VERSIONS, get_minor_version, parse_vendor_version
from quorate.etcd.tunable_flags import DEFAULT_TIMEOUTS_MS, ELECTION_FLAG, HEARTBEAT_FLAG, is_zero_duration
from quorate.node.facts import effective_flags
from quorate.node.facts.effective_flags import V2_FLAG, serves_v2_api
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.flags.unknown_flags import is_renamed_flag, list_dropped_flags, list_unknown_flags


@dataclass(frozen=True, slots=True)
class FlagLimit:
    """A flag whose value is above every recommendation; `minors` limits it to these minor versions."""

    id: str
    flag: str
    most: int
    why: str
    page: Advice = NO_ADVICE
    minors: tuple[str, ...] = ()

    def passed(self, unit: UnitState, version: str) -> bool:
        return get_numeric_flag(unit, self.flag, 0) > self.most and (not self.minors or version in self.minors)


FLAG_LIMITS = (
    FlagLimit(
        "quota-large",
        "quota-backend-bytes",
        8 * GIB,
        "etcd is tested with up to 8 GiB; above that, starts, snapshots and restores take minutes",
        advise("page", "EtcdQuotaLow"),
    ),
    FlagLimit(
        "request-large",
        "max-request-bytes",
        10 * MIB,
        "a single write above 10 MiB blocks all others; 10 MiB is the highest value recommended for large objects",
    ),
    FlagLimit(
        "snapshot-count",
        "snapshot-count",
        10_000,
        "100,000 was the default up to 3.5; since 3.6 it is 10,000, which needs less memory and lets a member "
        "catch up sooner",
        minors=("3.6", "3.7"),
    ),
)
DANGEROUS_FLAGS = {
    "force-new-cluster": "at every start the member removes all others and forms a cluster of its own",
    "unsafe-no-fsync": "etcd confirms writes before they are on disk: a power cut loses them",
}
ELECTION_FACTOR_MIN = 10.0  # minimum election timeout, in heartbeats and in round trips


def get_etcd_units(case: DiagnosisContext) -> dict[str, UnitState]:
    """Return the etcd of every reachable node whose flags are known."""
    units = {name: case.unit(node) for name, node in sorted(case.seen.reachable.items())}
    return {name: unit for name, unit in units.items() if unit.flags}


def advise_flag_removal(case: DiagnosisContext, name: str, flag: str) -> Advice:
    """Advise the command that removes a flag from etcd's settings on a member's node."""
    if distribution := case.settings.own_distribution:
        return advise(
            "page", "distributions", comment=f"remove {flag} from the configuration of {distribution.title}"
        )
    removal = case.process.advise_flag_removal(flag, case.seen.reachable.get(name))
    return case.advise_on_node(name, removal.command, comment=removal.comment, terminal=True)


def diagnose_ignored_flags(case: DiagnosisContext) -> Iterator[Finding]:
    """Report unknown settings. etcd ignores them in its environment or file, so they have no effect."""
    if case.settings.distribution:
        return  # it writes the settings for the etcd that it ships, and changes them with that etcd
    members_by_flag: dict[tuple[str, str], list[str]] = {}
    for name, unit in get_etcd_units(case).items():
        version = get_etcd_versions(case).get(name, "")
        for flag, right in list_unknown_flags(unit, version) if version else ():
            members_by_flag.setdefault((flag, right), []).append(name)
    for (flag, right), names in members_by_flag.items():
        message = f"etcd does not know the setting `{flag}`: {join_names(names)}"
        advice = advise_flag_removal(case, names[0], flag)
        yield Finding("flag-ignored", "NOTE", message, f"etcd ignores it: {right}", advice)
    yield from diagnose_dropped_flags(case)


def diagnose_dropped_flags(case: DiagnosisContext) -> Iterator[Finding]:
    """Report flags that the next minor version of etcd no longer accepts."""
    versions = get_etcd_versions(case)
    flags = {
        name: list_dropped_flags(unit, versions[name])
        for name, unit in get_etcd_units(case).items()
        if name in versions
    }
    if affected := {name: each for name, each in flags.items() if each}:
        first = next(iter(affected))
        at = parse_vendor_version(versions[first])
        names = {flag for each in affected.values() for flag in each}
        message = f"etcd {at[0]}.{at[1] + 1} does not start with these flags: {join_names(names)}"
        later = (
            "; the renamed ones are only accepted under their new names"
            if at[:2] == (3, 6) and all(map(is_renamed_flag, names))
            else ""
        )
        evidence = f"on {join_names(affected)}; {at[0]}.{at[1]} still accepts them{later}"
        yield Finding("flag-ending", "NOTE", message, evidence, advise_flag_removal(case, first, affected[first][0]))


def diagnose_v2_api(case: DiagnosisContext) -> Iterator[Finding]:
    versions, units = get_etcd_versions(case), get_etcd_units(case)
    names = [name for name, unit in units.items() if serves_v2_api(unit.flags, versions.get(name, ""))]
    if names:
        message = f"keys of the v2 API are in no backup: etcd runs with --{V2_FLAG} on {join_names(names)}"
        evidence = "a restore removes them all; move their clients to the v3 API, then remove the setting"
        yield Finding("v2-keys", "NOTE", message, evidence, advise_flag_removal(case, names[0], V2_FLAG))
        return
    # Quorate asks the client port of each member whose flags are unknown.
    unknown = [
        name for name in case.seen.answering if name not in units and serves_v2_api({V2_FLAG: "true"}, versions[name])
    ]
    answers, advice = case.seen.known_vitals.has_v2_keys, advise("page", "v2-keys")
    if holders := [name for name in unknown if answers.get(name)]:
        message = f"keys of the v2 API are in no backup: {join_names(holders)} serves some"
        yield Finding(
            "v2-keys", "NOTE", message, "a restore removes them all; move their clients to the v3 API", advice
        )
    elif unknown and case.seen.vitals and not answers:
        message = "it is unknown whether etcd has keys of the v2 API, which are in no backup"
        yield Finding("v2-keys", "NOTE", message, "no member has answered a request for /v2/keys/", advice)


def diagnose_dangerous_flags(case: DiagnosisContext) -> Iterator[Finding]:
    """Report dangerous flags that are meant for a short repair and were left in place."""
    for name, unit in get_etcd_units(case).items():
        for flag, evidence in DANGEROUS_FLAGS.items():
            if unit.flags.get(flag, "false").lower() not in {"false", "0", ""}:
                advice = advise_flag_removal(case, name, flag)
                yield Finding(flag, "WARN", f"etcd runs with --{flag}", evidence, advice).name_member(name)


def get_numeric_flag(unit: UnitState, flag: str, default: float) -> float:
    """Return a flag's number; the default if it is not a number, with which etcd would not have started."""
    try:
        return float(unit.flags.get(flag, default))
    except ValueError:
        return default


@dataclass(frozen=True, slots=True)
class ElectionTiming:
    """The election timing of one member; unset flags have their defaults."""

    beat_ms: float
    election_ms: float

    def __str__(self) -> str:
        return f"{self.beat_ms:.0f}/{self.election_ms:.0f} ms"


def get_complete_units(case: DiagnosisContext) -> dict[str, UnitState]:
    """Return the units whose settings were read completely."""
    return {name: unit for name, unit in get_etcd_units(case).items() if unit.whole}


def diagnose_election_timing(case: DiagnosisContext) -> Iterator[Finding]:
    """Check election timing. If it is too short, every pause of a disk or a network causes an election."""
    times = {
        name: ElectionTiming(
            get_numeric_flag(unit, HEARTBEAT_FLAG, float(DEFAULT_TIMEOUTS_MS[HEARTBEAT_FLAG])),
            get_numeric_flag(unit, ELECTION_FLAG, float(DEFAULT_TIMEOUTS_MS[ELECTION_FLAG])),
        )
        for name, unit in get_complete_units(case).items()
    }
    if len(set(times.values())) > 1:
        each = ", ".join(f"{name} {time}" for name, time in times.items())
        message = f"heartbeat-interval and election-timeout differ between members: {each}"
        evidence = "the member with the shortest timeout starts elections although the leader works"
        yield Finding("timing-differs", "NOTE", message, evidence, advise("page", "EtcdLeaderChanges"))
    yield from diagnose_short_election(
        {name: time for name, time in times.items() if time.election_ms < ELECTION_FACTOR_MIN * time.beat_ms}
    )
    yield from diagnose_slow_peers(case, times)


def diagnose_short_election(short: dict[str, ElectionTiming]) -> Iterator[Finding]:
    if short:
        first = next(iter(short.values()))
        message = (
            f"election-timeout {first.election_ms:.0f} ms is less "
            f"than {ELECTION_FACTOR_MIN:.0f} x heartbeat-interval "
            f"{first.beat_ms:.0f} ms: {join_names(short)}"
        )
        evidence = "a few late heartbeats cause an election, during which writes wait; below 5 x etcd does not start"
        yield Finding("election-timeout", "NOTE", message, evidence, advise("page", "EtcdLeaderChanges"))


def diagnose_slow_peers(case: DiagnosisContext, times: dict[str, ElectionTiming]) -> Iterator[Finding]:
    medians = {name: each.peer_median_s for name, each in case.seen.known_vitals.members.items()}
    far = {
        name: f"{name} {1000 * took:.0f} ms"
        for name, time in times.items()
        if (took := medians.get(name)) and time.election_ms < ELECTION_FACTOR_MIN * 1000 * took
    }
    if far:
        message = (
            f"election-timeout is less than {ELECTION_FACTOR_MIN:.0f} "
            f"round trips between members: {', '.join(far.values())}"
        )
        evidence = "these are median round-trip times; raise both intervals, to the same values on every member"
        yield Finding("election-distance", "NOTE", message, evidence, advise("page", "EtcdPeerSlow"))


def diagnose_compaction(case: DiagnosisContext) -> Iterator[Finding]:
    """Check that exactly one of etcd and kube-apiserver compacts."""
    units = get_complete_units(case)
    own = {
        name: retention
        for name, unit in units.items()
        if not is_zero_duration(retention := unit.flags.get("auto-compaction-retention", "0"))
    }
    apis = get_api_server_flags(case)
    off = sorted(
        name for name, flags in apis.items() if is_zero_duration(flags.get("etcd-compaction-interval", "5m"))
    )
    if apis and own and not off:
        each = ", ".join(f"{name} {retention}" for name, retention in own.items())
        message = f"etcd and kube-apiserver both compact: auto-compaction-retention {each}"
        evidence = "kube-apiserver already compacts every 5 minutes: one of the two is enough"
        advice = advise_flag_removal(case, next(iter(own)), "auto-compaction-retention")
        yield Finding("compaction-twice", "NOTE", message, evidence, advice)
    if apis and len(off) == len(apis) and units and not own:
        message = (
            f"no compaction takes place: --etcd-compaction-interval=0 on {join_names(off)}, and etcd has no "
            "auto-compaction-retention"
        )
        evidence = "etcd keeps every revision until the quota is full, then it refuses writes"
        advice = advise(
            "inspect", case.name, comment="after you removed --etcd-compaction-interval from the API servers"
        )
        yield Finding("compaction-none", "NOTE", message, evidence, advice)


def get_api_server_flags(case: DiagnosisContext) -> dict[str, Mapping[str, str]]:
    """Return the flags of each running API server, by node."""
    process = next((each.process for each in case.settings.control_plane if each.role == "kube-apiserver"), "")
    out: dict[str, Mapping[str, str]] = {}
    for name, node in sorted(case.seen.reachable.items()):
        unit = node.units.get(process)
        argv = unit.written_argv if unit else ()
        if unit and unit.state == "active" and argv:
            out[name] = effective_flags.parse_arguments(argv)
    return out


def diagnose_flag_limits(case: DiagnosisContext) -> Iterator[Finding]:
    """Report quotas, sizes and counts that differ between members or exceed every recommendation."""
    units = get_complete_units(case)
    quotas = {name: get_numeric_flag(unit, "quota-backend-bytes", 0) for name, unit in units.items()}
    if len(set(quotas.values())) > 1:
        each = ", ".join(
            f"{name} {quota / GIB:.1f} GiB" if quota else f"{name} unset" for name, quota in quotas.items()
        )
        message = f"quota-backend-bytes differs between members: {each}"
        yield Finding(
            "quota-differs",
            "NOTE",
            message,
            "when the smallest quota is full, writes stop on all members",
            advise("page", "EtcdQuotaLow"),
        )
    for limit in FLAG_LIMITS:
        names = [
            name
            for name, unit in units.items()
            if limit.passed(unit, get_minor_version(get_etcd_versions(case).get(name, "")))
        ]
        if names:
            message = f"{limit.flag} is {units[names[0]].flags[limit.flag]} on {join_names(names)}"
            advice = limit.page or advise_flag_removal(case, names[0], limit.flag)
            yield Finding(limit.id, "NOTE", message, limit.why, advice)


def diagnose_disabled_units(case: DiagnosisContext) -> Iterator[Finding]:
    """Report units that run but are not enabled, which shows only at the next reboot."""
    for name, node in sorted(case.seen.reachable.items()):
        units = sorted(u.unit for u in node.units.values() if u.state == "active" and u.file_state == "disabled")
        if units:
            message = f"{join_names(units)} runs but is not enabled"
            evidence = "after a reboot systemd does not start it, unless another unit requires it"
            advice = case.advise_on_node(name, f"systemctl enable {' '.join(units)}")
            yield Finding("not-enabled", "NOTE", message, evidence, advice).name_member(name)


def diagnose_cron_jobs(case: DiagnosisContext) -> Iterator[Finding]:
    """Report cron jobs that take or delete backups. Deleting by age alone ends with the last good backup."""
    by_age = {name: node.habits for name, node in sorted(case.seen.reachable.items()) if node.habits}
    for name, habits in by_age.items():
        for path, line in habits:
            edit = case.advise_on_node(name, f"vi {path}", terminal=True)
            if "delete" in line or "rm" in line.split():
                message = f"{path} deletes backups by age alone: `{line}`"
                evidence = (
                    "if backups stop, it deletes them until none is left; `backup.retention` always keeps the "
                    "newest verified ones"
                )
                advice = edit.with_comment("use quorate snapshots prune instead")
                yield Finding("cron-deletes", "NOTE", message, evidence, advice).name_member(name)
            else:
                message = f"{path} also takes snapshots"
                evidence = "these snapshots are not verified, and each one reads the whole database again"
                advice = edit.with_comment("use backup.schedule instead")
                yield Finding("cron-snapshot", "NOTE", message, evidence, advice).name_member(name)


# Check the versions of etcd and Kubernetes: combinations that do not fit, and releases with known faults.

# Up to 1.32 the lowest recommended version, later the one that kubeadm installs with the first release.
ETCD_MIN_BY_KUBERNETES = {
    "1.25": "3.5.4",
    "1.26": "3.5.6",
    "1.27": "3.5.7",
    "1.28": "3.5.9",
    "1.29": "3.5.10",
    "1.30": "3.5.12",
    "1.31": "3.5.13",
    "1.32": "3.5.15",
    "1.33": "3.5.21",
    "1.34": "3.6.4",
    "1.35": "3.6.6",
}
# In earlier patches a defragmentation, or an upgrade to 3.6, has damaged members: etcd's changelogs.
FIXED_VERSIONS = {"3.4": "3.4.38", "3.5": "3.5.26", "3.6": "3.6.6"}


def is_outdated_patch(version: str) -> bool:
    """Tell whether a later patch of the same minor version fixes a fault that damages members."""
    return parse_vendor_version(version) < parse_vendor_version(FIXED_VERSIONS.get(get_minor_version(version), "0"))


def get_etcd_versions(case: DiagnosisContext) -> dict[str, str]:
    """Return etcd's version by member."""
    return {name: etcd.version for name, etcd in sorted(case.seen.answering.items())}


def get_kubernetes_versions(case: DiagnosisContext) -> dict[str, str]:
    """Return kube-apiserver's version by URL; if none answers, the version in its manifest by node."""
    if case.seen.known_vitals.apis:
        return dict(sorted(case.seen.known_vitals.apis.items()))
    found = {name: read_api_image_version(case, node) for name, node in sorted(case.seen.reachable.items())}
    return {name: version for name, version in found.items() if version}


def read_api_image_version(case: DiagnosisContext, node: NodeState) -> str:
    """Read the version from an image such as `registry.k8s.io/kube-apiserver:v1.34.1`."""
    process = next((each.process for each in case.settings.control_plane if each.role == "kube-apiserver"), "")
    unit = node.units.get(process)
    image = unit.manifest.image if unit and unit.manifest else ""
    version = image.rpartition(":v")[2] if ":v" in image else ""
    return version.partition("@")[0]


def group_by_version(found: dict[str, str]) -> dict[str, list[str]]:
    """Group names by version, the newest first."""
    versions = sorted(set(found.values()), key=parse_vendor_version, reverse=True)
    return {each: [name for name, version in found.items() if version == each] for each in versions}


def describe_versions(found: dict[str, str]) -> str:
    return "; ".join(f"{version} on {', '.join(names)}" for version, names in group_by_version(found).items())


def advise_upgrade(case: DiagnosisContext, version: str) -> Advice:
    """Advise the plan of an upgrade. Under systemd a person has to fetch the release first."""
    if case.settings.distribution:
        return advise("backup", case.name, comment="then upgrade the distribution")
    upgrade = advise("upgrade", case.name, version)
    if case.process.runs_from_image:
        return upgrade.with_arguments("--dry-run")
    return advise("page", "upgrade", comment="then", then=upgrade.with_arguments("--release", "FILE"))


def diagnose_mixed_versions(case: DiagnosisContext) -> Iterator[Finding]:
    """Report mixed etcd versions. During an upgrade a lost member cannot be replaced by one of the other version."""
    versions = get_etcd_versions(case)
    if len({get_minor_version(each) for each in versions.values()}) > 1:
        newest = next(iter(group_by_version(versions)))
        message = f"an upgrade of etcd has stopped halfway: {describe_versions(versions)}"
        evidence = (
            "the cluster uses the older version's features until every member has the newer one; once all run "
            f"{newest}, the way back is a downgrade or a backup"
        )
        advice = advise_upgrade(case, newest)
        yield Finding("version-skew", "WARN", message, evidence, advice)


def diagnose_corrupting_versions(case: DiagnosisContext) -> Iterator[Finding]:
    if versions := {
        name: version for name, version in get_etcd_versions(case).items() if version in CORRUPTING_VERSIONS
    }:
        message = f"this version of etcd can damage its data: {describe_versions(versions)}"
        evidence = "3.5.0 to 3.5.2 can leave members with different data after a crash; fixed in 3.5.3"
        advice = advise_upgrade(case, FIXED_VERSIONS["3.5"])
        yield Finding("version-corrupts", "WARN", message, evidence, advice)


def diagnose_old_versions(case: DiagnosisContext) -> Iterator[Finding]:
    """Report etcd versions with known faults, and those too old for their Kubernetes."""
    versions = {
        name: version for name, version in get_etcd_versions(case).items() if version not in CORRUPTING_VERSIONS
    }
    below = {name: each for name, each in versions.items() if is_outdated_patch(each)}
    if below:
        marks = join_names({FIXED_VERSIONS[get_minor_version(each)] for each in below.values()})
        message = f"a later patch of etcd fixes faults that damage members: {describe_versions(below)}"
        evidence = f"before {marks} a defragmentation or an upgrade could damage members"
        yield Finding(
            "version-old",
            "NOTE",
            message,
            evidence,
            advise_upgrade(case, FIXED_VERSIONS[get_minor_version(max(below.values(), key=parse_vendor_version))]),
        )
    served = max(get_kubernetes_versions(case).values(), key=parse_vendor_version, default="")
    wanted = ETCD_MIN_BY_KUBERNETES.get(get_minor_version(served), "")
    late = {
        name: each
        for name, each in get_etcd_versions(case).items()
        if parse_vendor_version(each) < parse_vendor_version(wanted or "0")
    }
    if late:
        message = f"etcd is too old for Kubernetes {served}: {describe_versions(late)}"
        evidence = f"Kubernetes {get_minor_version(served)} needs etcd {wanted} or later"
        advice = advise_upgrade(case, wanted)
        yield Finding("version-kubernetes", "NOTE", message, evidence, advice)


def diagnose_mixed_kubernetes(case: DiagnosisContext) -> Iterator[Finding]:
    versions = get_kubernetes_versions(case)
    if len({get_minor_version(each) for each in versions.values()}) > 1:
        lowest, *_, highest = sorted(chain(versions.values()), key=parse_vendor_version)
        message = f"an upgrade of Kubernetes has stopped halfway: {describe_versions(versions)}"
        evidence = (
            f"API servers may differ by one minor version, and only during an upgrade; here they are {lowest} and "
            f"{highest}"
        )
        advice = advise("backup", case.name, comment="then continue the upgrade")
        yield Finding("kubernetes-skew", "NOTE", message, evidence, advice)
