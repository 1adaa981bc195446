"""When each certificate of a rotation ends before and afterwards, and which certificates stay as they are."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from quorate.comparison.announcements import Announcement, announce_certificate_end
from quorate.comparison.regressions import END_TOLERANCE_S
from quorate.node.facts.certificates import (
    DAY_S,
    Certificate,
    choose_lifetime_s,
    choose_successor_validity,
    choose_validity,
    is_from_kubeadm,
)
from quorate.text.times import format_utc_time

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
