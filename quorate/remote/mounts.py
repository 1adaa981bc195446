"""Find the disks that a node is set up to mount at or above a directory, and that are not mounted.

The probe reports them, and the guard refuses to act beneath them. An entry counts whatever its options are: with
`noauto` a person mounts it after each boot, and it hides data just as well.
"""

import shlex
from collections.abc import Iterable
from dataclasses import dataclass

from quorate.common.advice import advise

FSTAB = "/etc/fstab"
NOT_MOUNTED = "not-mounted"  # the id of the gate, of the finding and of their page
NOT_MOUNTED_PAGE = advise("page", NOT_MOUNTED)

# The output is `MOUNT POINT|SOURCE OF A BIND MOUNT|FILE`, with 0x1f between the fields. The name of a unit is its
# mount point, and a masked unit has no `What`. Distributions ship a `tmp.mount` that they do not use.
_ENTRIES = r"""
function decode(text, form, base,   done, code, i) {
  while (match(text, form)) {
    code = 0
    for (i = RSTART + 1 + (base == 16); i < RSTART + 4; i++)
      code = code * base + index("0123456789abcdef", substr(text, i, 1)) - 1
    done = done substr(text, 1, RSTART - 1) sprintf("%c", code); text = substr(text, RSTART + 4)
  }
  return done text
}
function octal(text) { return decode(text, "\\\\[0-7][0-7][0-7]", 8) }
function entry(point, source, options, file) {
  gsub("/+", "/", point); sub("/$", "", point)
  if (point ~ "^/") print point "\037" ("," options "," ~ /,r?bind,/ ? source : "") "\037" file
}
BEGIN {
  while ((getline <ARGV[1]) > 0) { sub(/\r$/, ""); if ($1 !~ /^#/) entry(octal($2), octal($1), $4, ARGV[1]) }
  for (n = 2; n < ARGC; n++) {
    name = ARGV[n]; sub(".*/", "", name); sub(/[.]mount$/, "", name); split("", unit)
    if (known[name]++ || name == "tmp") continue
    while ((getline <ARGV[n]) > 0) {
      key = $0; sub(/=.*/, "", key); gsub(/[ \t]/, "", key); sub(/^[^=]*=[ \t]*/, ""); sub(/[ \t\r]+$/, "")
      unit[key] = $0
    }
    close(ARGV[n]); gsub(/-/, "/", name)
    if (unit["What"] != "")
      entry("/" decode(name, "\\\\x[0-9a-f][0-9a-f]", 16), unit["What"], unit["Options"], ARGV[n])
  }
}"""
# The trigger of an automount is no disk. Its line begins with `?`.
_MOUNTED = r"""{
  gsub(/\\040/, " ", $5); gsub(/\\134/, "\\", $5); print ($0 ~ / - autofs / ? "?" : "") $5
}"""
# Resolving the directories first sets off their automounts. The mount point of another disk is resolved only if it is
# not mounted, since a look at a dead network share never ends. A bind mount that was made before the disk of its
# source was mounted shows another directory than that source.
_SCRIPT = r"""(
export LC_ALL=C; nl='
'
entries=$(awk ENTRIES FSTAB /etc/systemd/system/*.mount /run/systemd/system/*.mount \
  /usr/local/lib/systemd/system/*.mount /usr/lib/systemd/system/*.mount)
[ -n "$entries" ] || exit 0
examine() (
  depth=$1; shift; paths=$nl
  for p; do paths="$paths$p/$nl$(readlink -m -- "$p" || readlink -f "$p")/$nl"; done
  mounted="$nl$(awk MOUNTED /proc/self/mountinfo)$nl"
  printf '%s\n' "$entries" | while IFS=SEPARATOR read -r point source file; do
    real=$point state=missing
    case $mounted in *"$nl$point$nl"*|*"$nl?$point$nl"*) ;;
      *) real=$(timeout 2 readlink -m -- "$point" || timeout 2 readlink -f "$point") || real=$point ;; esac
    case $paths in *"$nl$real/"*) ;; *) continue ;; esac
    if [ -n "$source" ] && [ "$depth" -lt 4 ]; then
      below=${paths#*"$nl$real/"}; examine $((depth + 1)) "$source/${below%%"$nl"*}"
    fi
    case $mounted in *"$nl$real$nl"*) [ -z "$source" ] || [ "$source" -ef "$real" ] && continue; state=stale ;; esac
    printf 'unmounted\t%s\t%s\t%s\n' "$point" "$file" "$state"
  done
)
examine 0 DIRECTORIES
) 2>/dev/null"""


@dataclass(frozen=True, slots=True)
class MissingMount:
    """An entry of /etc/fstab, or a mount unit, that is not in effect."""

    point: str
    file: str = FSTAB
    is_stale_bind: bool = False  # it is mounted, but does not show its source

    def describe(self) -> str:
        state = "does not show the source of its bind mount" if self.is_stale_bind else "is not mounted"
        return f"{self.point} {state} (see {self.file})"

    def list_commands(self) -> tuple[tuple[str, ...], ...]:
        """List the commands that mount it."""
        if self.file != FSTAB:
            return (("systemctl", "restart", self.file.rpartition("/")[2]),)
        return (("umount", self.point), ("mount", self.point)) if self.is_stale_bind else (("mount", self.point),)


def build_mount_script(directories: Iterable[str]) -> str:
    """Build shell text that prints the missing mounts of etcd's directories, the source of a bind mount first."""
    paths = (path for each in directories for path in (each, f"{each}/member/wal"))
    return (
        _SCRIPT.replace("FSTAB", FSTAB)
        .replace("SEPARATOR", "\"$(printf '\\037')\"")
        .replace("MOUNTED", shlex.quote(_MOUNTED))
        .replace("ENTRIES", shlex.quote(_ENTRIES))
        .replace("DIRECTORIES", shlex.join(paths))
    )


def parse_missing_mounts(rows: Iterable[list[str]]) -> tuple[MissingMount, ...]:
    found = (MissingMount(r[1], r[2], r[3] == "stale") for r in rows if r[0] == "unmounted" and len(r) == 4)
    return tuple(dict.fromkeys(found))
