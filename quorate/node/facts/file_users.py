"""Find the processes of a node that run or name given files, each with its unit or pod.

A process names a file in an argument, in a variable, or in a configuration file that one of these names. Files are
compared by inode as the process sees them, so links, relative paths and the mounts of a container make no difference.
Only the names of settings leave the node, never their values.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorate.node.facts.processes import parse_service_name
from quorate.remote.command import Command
from quorate.remote.node_output import contain_bad_output

RUNS = "(program)"  # in place of a setting: the process runs the file
_MARK = "quorate-file-users"
_POD_UID = re.compile(r"pod([0-9a-f_-]{32,36})")

# Reads `PID:TEXT` and prints `PID SETTING PATH` for each word that may be a wanted file or a configuration file.
# Other words are not looked up: one of them may lie on a network filesystem that hangs.
# Quorate's own commands have the paths in their arguments; they are told by _MARK or by their output markers.
_WORDS = r"""
BEGIN { n = split(ENVIRON["NAMES"], all, "\n"); for (i = 1; i <= n; i++) wanted[all[i]] = 1 }
/^[0-9]+:[ \t]*[#;]/ { next }
{
  at = index($0, ":"); pid = substr($0, 1, at - 1); text = substr($0, at + 1)
  if (text ~ /quorate-file-users|<\/%s>/) own[pid] = 1
  if (pid in own) next
  if (pid != last) flag = ""
  last = pid; setting = flag == "" ? "(argument)" : flag; flag = text ~ /^--?[A-Za-z][A-Za-z0-9_.-]*$/ ? text : ""
  if (match(text, /^[ \t"]*[A-Za-z_-][A-Za-z0-9_.-]*"?[ \t]*[=:]/)) {
    setting = substr(text, 1, RLENGTH - 1); gsub(/[ \t"]/, "", setting); text = substr(text, RLENGTH + 1)
  }
  if (setting == "_" || setting ~ /PWD$/) next
  n = split(text, words, /[][ \t\r"\047=,;:{}]+/)
  if (text ~ /^[^ ]*\/.* /) words[++n] = text
  for (i = 1; i <= n; i++) {
    name = words[i]; sub(/.*\//, "", name)
    if (name != "" && (name in wanted || name ~ /\.(pem|crt|cert?|key|ya?ml|json|toml|conf|cfg|ini)$/ ||
        setting ~ /^(--?config-file|ETCD_CONFIG_FILE)$/)) print pid "\t" setting "\t" words[i]
  }
}"""
_SCRIPT = rf"""
export LC_ALL=C; tab=$(printf '\t')
NAMES=$({{ printf '%s\n' "$0" "$@"; readlink -m -- "$@"; }} 2>/dev/null | sed 's,.*/,,'); export NAMES
words() {{ awk '{_WORDS}'; }}
locate() {{ case $word in /*) at=/proc/$p/root$word ;; *) at=/proc/$p/cwd/$word ;; esac; }}
report() {{
  printf 'use\t%s\t%s\t%s\n' "$p" "$1" "$2"
  printf 'process\t%s\t%s\t%s\n' "$p" "$(readlink /proc/"$p"/exe)" "$(tr '\n\t' '  ' </proc/"$p"/cgroup)"
}} 2>/dev/null
compare() {{ for f; do [ "$at" -ef "$f" ] && report "$setting" "$f"; done; }}
for d in /proc/[0-9]*; do p=${{d#/proc/}} at=$d/exe setting='{RUNS}'; compare "$@"; done
find /proc/[0-9]*/exe -maxdepth 0 -lname '* (deleted)' -printf '%h\t%l\n' 2>/dev/null |
  while IFS=$tab read -r d was; do
  p=${{d#/proc/}}
  for f; do [ "${{was% (deleted)}}" -ef "$f" ] && [ "$d/root" -ef / ] && report '{RUNS}' "$f"; done
done
grep -asHz '' /proc/[0-9]*/environ /proc/[0-9]*/cmdline | tr '\n\0' ' \n' | sed 's,^/proc/\([0-9]*\)/[a-z]*,\1,' |
  words | while IFS=$tab read -r p setting word; do
  locate; compare "$@"
  case $word in *.pem | *.crt | *.cer | *.cert | *.key) continue ;; esac
  [ -f "$at" ] && head -c 262144 "$at" 2>/dev/null | grep -I '' | sed "s/^/$p:/" | words |
    while IFS=$tab read -r p setting word; do locate; compare "$@"; done
done
for d in /var/log/pods/*_*_*; do printf 'pod\t%s\n' "${{d##*/}}"; done
"""


@dataclass(frozen=True, slots=True)
class FileUse:
    """A file as it was asked for, and the flag, variable or key of a configuration file that names it; or RUNS."""

    path: str
    setting: str


@dataclass(frozen=True, slots=True)
class FileUser:
    """A process that runs or names some of the files."""

    pid: int
    program: str  # the name of its executable
    uses: tuple[FileUse, ...]
    unit: str = ""  # the system service that it belongs to
    pod: str = ""  # NAMESPACE/NAME; the pod's UID if its name is unknown

    @property
    def paths(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(each.path for each in self.uses))

    @property
    def title(self) -> str:
        """The name by which a person finds the process."""
        return self.unit or (f"pod {self.pod}" if self.pod else f"{self.program} (process {self.pid})")

    def runs(self, path: str) -> bool:
        return FileUse(path, RUNS) in self.uses


def build_user_listing(paths: Iterable[str]) -> Command:
    """Build the command that prints the users of these files. It changes nothing, and needs root to see them all."""
    return Command(("sh", "-c", f"{_SCRIPT.strip()}\ntrue", _MARK, *dict.fromkeys(paths)))


@contain_bad_output
def parse_file_users(printed: str) -> tuple[FileUser, ...]:
    """Parse the listing. A process that has ended meanwhile is left out."""
    rows = [line.split("\t") for line in printed.splitlines()]
    pods = {
        uid.replace("-", ""): f"{namespace}/{name}"
        for row in rows
        if row[0] == "pod" and len(row) == 2 and row[1].count("_") == 2
        for namespace, name, uid in [row[1].split("_")]
    }
    processes = {row[1]: (row[2], row[3]) for row in rows if row[0] == "process" and len(row) == 4 and row[2]}
    return tuple(
        FileUser(
            pid=int(pid),
            program=PurePosixPath(executable.removesuffix(" (deleted)")).name,
            uses=tuple(dict.fromkeys(FileUse(r[3], r[2]) for r in rows if r[:2] == ["use", pid] and len(r) == 4)),
            unit="" if _POD_UID.search(cgroup) else parse_service_name(cgroup),
            pod=_find_pod(cgroup, pods),
        )
        for pid, (executable, cgroup) in sorted(processes.items(), key=lambda each: int(each[0]))
    )


def _find_pod(cgroup: str, pods: dict[str, str]) -> str:
    """Find a pod by its UID, which is in the name of its cgroup and in that of its directory of logs."""
    found = _POD_UID.search(cgroup)
    return pods.get(re.sub("[_-]", "", found[1]), found[1]) if found else ""
