"""Replace a directory by renames; the names beside it are the whole state."""

from dataclasses import dataclass

from quorate.common.errors import Refusal
from quorate.node.facts.probe import NodeState
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_rename_command

SELINUX_FILE = "/sys/fs/selinux/enforce"  # exists if SELinux is on, enforcing or not


@dataclass(frozen=True, slots=True)
class DirectoryOwnership:
    """Owner and mode of a directory itself, not of its content."""

    owner: str
    mode: str = "700"

    @property
    def exact_mode(self) -> str:
        """Mode with five digits: only then chmod also clears the setgid bit that a directory has inherited."""
        return f"{int(self.mode, 8):05o}"


@dataclass(frozen=True, slots=True)
class DirectorySwap:
    """The names of one generation, all on one filesystem.

    `inner` is the part of the restore tool's output that is needed, if not all of it is.
    """

    live: str
    operation: str
    generation: int = 1
    inner: str = ""

    @property
    def staged(self) -> str:
        return f"{self.live}.quorate-{self.operation}-g{self.generation}"

    @property
    def part(self) -> str:
        return f"{self.staged}.part"

    @property
    def built(self) -> str:
        return f"{self.part}/{self.inner}" if self.inner else self.part

    @property
    def kept(self) -> str:
        return f"{self.live}.before-{self.operation}"

    @property
    def names(self) -> tuple[str, ...]:
        return self.live, self.staged, self.kept, self.part

    def dressed(self, looks: DirectoryOwnership, seen: NodeState) -> tuple[Command, ...]:
        """Give the built data the owner, mode and SELinux label of the data that it replaces."""
        return (
            Command(("chown", "-R", looks.owner, self.part), given=(self.part,)),
            Command(("chmod", looks.exact_mode, self.built), given=(self.part,)),
            *self._label(seen),
        )

    def named(self) -> tuple[Command, ...]:
        return (
            Command(("mv", "-T", self.built, self.staged), given=(self.part, f"!{self.staged}")),
            *((self._build_remove_part(),) if self.inner else ()),
        )

    def unlike(self, looks: DirectoryOwnership, seen: NodeState) -> tuple[Command, ...]:
        """Repair owner and mode of staged data if they are not as set: some filesystems change them."""
        there = seen.paths[self.staged]
        owner = () if there.is_owned_by(looks.owner) else (Command(("chown", looks.owner, self.staged)),)
        mode = () if there.mode == looks.mode else (Command(("chmod", looks.exact_mode, self.staged)),)
        rest = (self._build_remove_part(),) if self.inner and self.part in seen.paths else ()
        return (*owner, *mode, *rest)

    def swap(self, seen: NodeState) -> tuple[Command, ...]:
        """Rename the live directory to keep it, then rename the staged one into its place."""
        keep, place = build_rename_command(self.live, self.kept), build_rename_command(self.staged, self.live)
        match seen.has(self.live, self.staged, self.kept):
            case (True, True, False):
                return keep, place
            case (False, True, True):
                return (place,)
            case (False, True, False):  # wiped: nothing to keep, so a marker file takes its place
                return self._mark(), place
            case (True, False, True):
                return ()
        raise Refusal(f"cannot swap {self.live}: {self._there(seen)}")

    def set_aside(self, seen: NodeState) -> tuple[Command, ...]:
        """Do only the first half of a swap."""
        if self.kept in seen.paths:
            return ()
        return (build_rename_command(self.live, self.kept) if self.live in seen.paths else self._mark(),)

    def clear_place(self, seen: NodeState) -> tuple[Command, ...]:
        """Remove the empty directory that a boot may have created after `set_aside`. With content, that fails."""
        return (Command(("rmdir", self.live)),) if all(seen.has(self.live, self.staged, self.kept)) else ()

    def withdraw(self, seen: NodeState) -> tuple[Command, ...]:
        """Undo only the second half of a swap."""
        is_swapped = seen.has(self.live, self.staged, self.kept) == (True, False, True)
        return (build_rename_command(self.live, self.staged),) if is_swapped else ()

    def put_back(self, seen: NodeState) -> tuple[Command, ...]:
        """Undo a swap from wherever it stopped."""
        displace, restore = build_rename_command(self.live, self.staged), build_rename_command(self.kept, self.live)
        if self.kept in seen.paths and seen.paths[self.kept].kind != "directory":
            restore = Command(("rm", "-f", self.kept))  # the marker file of a wiped node
        match seen.has(self.live, self.staged, self.kept):
            case (_, _, False):
                return ()
            case (False, _, True):
                return (restore,)
            case (True, False, True):
                return displace, restore
        raise Refusal(f"cannot put {self.kept} back: {self._there(seen)}")

    def _label(self, seen: NodeState) -> tuple[Command, ...]:
        """Copy the SELinux label of the live data; if that is gone, take the label that the policy has for its path.

        Not `restorecon`: it would use the path under which the data is staged.
        """
        live, on = seen.has(self.live, SELINUX_FILE)
        if not on:
            return ()
        if live:
            return (Command(("chcon", "-R", f"--reference={self.live}", self.built), given=(self.live, self.part)),)
        script = 'chcon -R "$(matchpathcon -n "$1")" "$2"'
        return (Command(("sh", "-c", script, "label", self.live, self.built), given=(self.part,)),)

    def _build_remove_part(self) -> Command:
        return Command(("rmdir", self.part), given=(self.staged,))

    def _mark(self) -> Command:
        return Command(("install", "-m", "0600", "/dev/null", self.kept), given=(f"!{self.live}", f"!{self.kept}"))

    def _there(self, seen: NodeState) -> str:
        names = (self.live, self.staged, self.kept)
        return "only these exist: " + (
            ", ".join(path for path in names if path in seen.paths) or "none of its directories exist"
        )
