"""The options of each runbook: what a person chooses beyond the cluster. A planner sees only those of its runbook.

Each option travels in the field of `RequestPayload` that has its name.
"""

from dataclasses import dataclass, fields, replace
from typing import Any, Self

from quorate.backup.catalogue import LATEST
from quorate.backup.snapshot_file import FileLocation, parse_file_location
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.engine.undeletion import Reversion, UndeleteChoice
from quorate.inventory.machines import Authority
from quorate.runbooks.row import Runbook
from quorate.runbooks.table import find_runbook


@dataclass(frozen=True, slots=True)
class Options:
    """The base of all options. A runbook that has none, such as `freeze` or `maintain`, gets this class itself."""


NO_OPTIONS = Options()


@dataclass(frozen=True, slots=True)
class RestoreOptions(Options):
    """The source of a restore, and the nodes that take no part in it."""

    snapshot: str = LATEST  # a backup, or the location of a file; ignored with `from_member` or `from_kept`
    from_member: str = ""  # the member whose present data is restored; with `from_kept`, whose kept data
    from_kept: str = ""  # the operation whose kept data is restored; by default from the member with the longest log
    powered_off: tuple[str, ...] = ()  # NODE=EVIDENCE for each node that does not answer, and is off as a person says
    without: tuple[str, ...] = ()  # members that are gone for good; the restored cluster blocks their addresses
    moment: MomentChoice | None = None  # of the change log; if `snapshot` is an id, it is folded from that backup
    endpoint: str = ""  # of a lost site: the host that takes the place of the one in front of its API servers
    with_old_token: bool = False  # the servers get the token in the bundle of the backup

    @property
    def file_location(self) -> FileLocation | None:
        """The file that `snapshot` names. Only a command reads it; the daemon gets the id of its import."""
        return parse_file_location(self.snapshot)

    def get_other_cluster(self, cluster: str) -> str:
        """Return the cluster whose backup `snapshot` names; "" if that is `cluster` itself."""
        name, slash, _ = self.snapshot.partition("/")
        return name if slash and name != cluster and not self.file_location else ""

    def pin_moment(self, moment: Moment) -> Self:
        """Name exactly this moment and its backup, because `latest` is another moment in each later plan."""
        return replace(self, snapshot=moment.backup, moment=MomentChoice(revision=moment.revision))

    def pin_member(self, member: str) -> Self:
        """Name the survivor that a restore without a source has chosen."""
        return replace(self, from_member=member, moment=None)


@dataclass(frozen=True, slots=True)
class LayOptions(Options):
    """The node that has lost files, and the backup that has them."""

    member: str = ""  # the member on that node
    snapshot: str = LATEST  # by default the newest of the backups whose bundles hold most of the lost files


@dataclass(frozen=True, slots=True)
class MemberOptions(Options):
    """The member that is started, or that gets the addresses of the inventory."""

    member: str = ""  # its name in the inventory


@dataclass(frozen=True, slots=True)
class ReplacementOptions(Options):
    """The member that is replaced."""

    member: str = ""  # by default the only one whose data differs from the others
    snapshot: str = ""  # only a drill names one. No backup is read; the result of a refusal repeats the name


@dataclass(frozen=True, slots=True)
class MembershipOptions(Options):
    """The members that leave in a `scale` or a `migrate`. Those that join are the new ones of the inventory."""

    remove: tuple[str, ...] = ()  # by default none leaves in a `scale`, and all leave in a `migrate`
    only_remove: bool = False  # no member joins, even if the inventory has new ones; a remedy sets it


@dataclass(frozen=True, slots=True)
class UpgradeTarget:
    """The version of etcd that a person asks for, and where it comes from."""

    version: str  # all three numbers, such as 3.6.14
    release: str = ""  # for systemd units: the archive or directory with its programs, on the daemon's machine
    image: str = ""  # for static pods; by default the present image with the version in its tag
    soak_s: float = 0.0  # the wait before the last member is upgraded
    on_member: bool = False  # rehearse on the node of a follower, whatever sandbox the inventory has


@dataclass(frozen=True, slots=True)
class UpgradeOptions(Options):
    """The target of an upgrade."""

    upgrade: UpgradeTarget | None = None  # None only in an adoption, which continues a plan and makes none


@dataclass(frozen=True, slots=True)
class FlagOptions(Options):
    """The flags of etcd that get other values."""

    flags: tuple[tuple[str, str], ...] = ()  # names and values, as `parse_assignments` returns them


@dataclass(frozen=True, slots=True)
class CertificateOptions(Options):
    """The authority that signs new certificates."""

    authority: Authority | None = None  # it replaces `etcd.authority` of the inventory; None keeps that one


@dataclass(frozen=True, slots=True)
class TidyOptions(Options):
    """The age from which kept data is removed."""

    older_than_s: float = 0.0  # 0 uses `keep` of the inventory


@dataclass(frozen=True, slots=True)
class UndeleteOptions(Options):
    """The objects that are created again, and their source."""

    undelete: UndeleteChoice | None = None  # every request has one; the payload's field is empty for other runbooks


@dataclass(frozen=True, slots=True)
class RevertOptions(Options):
    """The objects or keys that get a former version."""

    revert: Reversion | None = None  # the command fills it in when it has compared the versions


def get_options_type(runbook: Runbook) -> type[Options]:
    """Return the class that the row names. It imports nothing, because a workflow decodes its request with it."""
    options_type: type[Options] = globals()[runbook.options]
    return options_type


def build_options(runbook: str, **values: Any) -> Options:
    """Build the options of any runbook from those of `values` that it has."""
    row = find_runbook(runbook)
    kind = get_options_type(row) if row else Options
    return kind(**{each.name: values[each.name] for each in fields(kind) if each.name in values})
