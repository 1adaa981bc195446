"""A request for another version of etcd on an observed cluster: who changes, and how far."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from quorate.engine.operation import OperationRequest
from quorate.engine.options import UpgradeOptions, UpgradeTarget
from quorate.etcd.members import EtcdStatus, parse_vendor_version
from quorate.node.facts.probe import UnitState
from quorate.node.flags.stranded_settings import Fate, list_stranded_settings
from quorate.node.programs.etcd_release import ReleaseProgram, derive_image
from quorate.node.programs.restore_tool import get_etcd_image
from quorate.node.tls.other_etcd import OtherEtcd
from quorate.rolling.rolling_gates import RollingContext
from quorate.rolling.shared_program import ProgramUser, SharedProgram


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
