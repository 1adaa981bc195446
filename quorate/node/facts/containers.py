"""Recognise a unit that starts etcd in a container. Such an etcd may outlive a stop of its unit."""

import shlex

from quorate.advice import advise

RUNTIMES = ("docker", "docker-compose", "podman", "nerdctl", "ctr", "rkt")
NEEDS_PAGE = advise("page", "needs", comment="says how etcd has to be run")

# The command of each unit, and the scripts in it without comments, are searched for a line that starts a container.
_SEARCH = r"""
for u in UNITS; do
  w=$(systemctl show -p ExecStart --value -- "$u" | sed -n 's/.*argv\[\]=\(.*\) ; ignore_errors=.*/\1/p')
  { printf '%s\n' "$w"; for f in $w; do
    case "$f" in /*) [ -f "$f" ] && [ "$(head -c 2 "$f" | tr -d '\0')" = '#!' ] && head -c 65536 "$f" ;; esac
  done; } | awk -v unit="$u" '
    /^[ \t]*#/ {next}
    sub(/\\$/, "") {line = line $0; next}
    {line = ";" tolower(line $0) " "; gsub(/[\t"{}]/, " ", line)}
    {sub(/sdnotify-proxy +[^ ]+ /, ";", line)}
    match(line, /([;|&(]| exec| sudo| -c|;exec|;sudo) *([^ ]*\/|\$ *)?(RUNTIMES) ([^;|&]* )?(run|start|up) /) {
      line = substr(line, RSTART); match(line, /(RUNTIMES) /)
      print "runtime\t" unit "\t" substr(line, RSTART, RLENGTH - 1); exit}
    {line = ""}'
done
"""


def build_runtime_script(units: tuple[str, ...]) -> str:
    """Build a POSIX shell script that prints the container runtime of each unit that has one."""
    return _SEARCH.replace("RUNTIMES", "|".join(RUNTIMES)).replace("UNITS", shlex.join(units)) if units else ""


def parse_runtimes(rows: list[list[str]]) -> dict[str, str]:
    return {row[1]: row[2] for row in rows if row[0] == "runtime" and len(row) == 3}
