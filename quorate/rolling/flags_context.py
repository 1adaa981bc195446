"""A request for other flags of etcd on an observed cluster: what each member needs, and in which files."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.engine.operation import OperationRequest
from quorate.engine.options import FlagOptions
from quorate.etcd.membership import order_leader_last
from quorate.etcd.tunable_flags import QUOTA_FLAG, spell_flags
from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG
from quorate.node.facts.flag_values import is_same_value
from quorate.node.flags.flag_edit import SettingsEdit, plan_changes
from quorate.restore.environment_gates import get_quota_bytes
from quorate.rolling.rolling_gates import RollingContext

CHECK_VERB = "members.check_flags"


@dataclass(frozen=True, slots=True)
class FlagsContext(RollingContext):
    request: OperationRequest[FlagOptions]
    added_files: Mapping[str, str] = field(default_factory=dict)  # by server of K3s, the file for new flags
    outdated: frozenset[str] = frozenset()  # members whose configuration file is newer than their process

    @property
    def requested_values(self) -> dict[str, str]:
        return dict(self.request.options.flags)

    @property
    def restarts_at_once(self) -> bool:
        """Under NOSPACE, a server of K3s exits right after its start, so none can serve before all have the quota."""
        was_full = self.request.shown and any(each.verb == CHECK_VERB for each in self.request.shown.steps)
        has_all_nodes = all(each.name in self.added_files for each in self.members)
        return bool(has_all_nodes and (self.nospace or was_full))

    @property
    def serving(self) -> tuple[str, ...]:
        """The leader comes last. The order that a person has approved stays, also if another member leads by now."""
        silent = sorted(each.name for each in self.members if each.name not in self.up and self.restarts_at_once)
        names = (*silent, *order_leader_last(dict(sorted(self.up.items()))))
        steps = self.request.shown.steps if self.request.shown else ()
        approved = next((each.detail.serving for each in steps if each.detail and each.detail.serving), ())
        return approved if set(approved) == set(names) else names

    def plan_edits(self) -> dict[str, SettingsEdit]:
        """Plan the edit of each member that needs a restart, in their order."""
        edits = {name: self._plan_edit(name) for name in self.serving if name in self.seen.reachable}
        return {name: each for name, each in edits.items() if each.flags}

    def get_version(self, name: str) -> str:
        """Take a silent member for one like the others, or else like the newest backup."""
        others = (*(each.version for each in self.up.values()), *(each.version for each in self.seen.counting[-1:]))
        return self.up[name].version if name in self.up else next(iter(others), "")

    def get_files(self, name: str) -> Mapping[str, str]:
        return self.files.get((name, self.settings.etcd.process), {})

    def spell_values(self, name: str) -> dict[str, str]:
        flags = self.get_unit(name).flags
        in_file = CONFIG_FILE_FLAG in flags or name in self.added_files
        return spell_flags(self.requested_values, self.get_version(name), flags, in_file=in_file)

    def get_future_flags(self, name: str) -> dict[str, str]:
        return self.get_unit(name).flags | self.spell_values(name)

    def get_present_quota_bytes(self, name: str) -> int:
        return get_quota_bytes(self.settings, self.seen, name, self.get_node(name))

    def get_future_quota_bytes(self, name: str) -> int:
        return int(self.requested_values.get(QUOTA_FLAG, 0)) or self.get_present_quota_bytes(name)

    def _plan_edit(self, name: str) -> SettingsEdit:
        """A flag is left out only if both the process and its files have the value."""
        unit, texts, added = self.get_unit(name), self.get_files(name), self.added_files.get(name, "")
        differing = {
            flag: value
            for flag, value in self.spell_values(name).items()
            if name in self.outdated
            or (flag == QUOTA_FLAG and int(value) != self.get_present_quota_bytes(name))
            or self.restarts_at_once  # a server that restarts by itself must not change the plan
            or not is_same_value(unit.flags.get(flag, ""), value)
            or not SettingsEdit((), ((flag, value),), added_file=added).is_written(texts)
        }
        return plan_changes(texts, differing, running=unit.flags, added_file=added)
