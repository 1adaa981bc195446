"""Check the versions of etcd and Kubernetes: combinations that do not fit, and releases with known faults."""

from collections.abc import Iterator
from itertools import chain

from quorate.advice import Advice, advise
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.etcd.members import CORRUPTING_VERSIONS, get_minor_version, parse_vendor_version
from quorate.node.facts.probe import NodeState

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
