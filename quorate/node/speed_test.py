"""Measure on a node what etcd will feel there: the sync of its disk, and the round trip to its peers."""

import math
import re
import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.etcd.latencies import parse_latencies
from quorate.node.data.free_space import RESERVE_BYTES, WAL_BYTES
from quorate.node.programs.temporary_etcd import ENV_PROGRAM, OUTPUT_TO_FILE
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

SCRATCH_BYTES = 2 * WAL_BYTES + RESERVE_BYTES
LOSSES_MAX = 3  # after so many connections without an answer no further one is tried

# systemd ends the unit and removes the directory, whatever happens to the connection. It would replace the `$` of
# a script in its arguments, so the script is in a file. That file and the output are in memory.
_IN_UNIT = rf"""
p=$(readlink -m -- "$1"); mountpoint -q -- "$p" || p=$(dirname "$p")
while [ ! -d "$p" ]; do p=$(dirname "$p"); done
d="${{p%/}}/.quorate-speed-test-$$"
t=$(mktemp -d /run/quorate-speed-test.XXXXXXXX) || exit; trap 'rm -rf "$t"' EXIT; trap 'exit 1' HUP PIPE TERM
printf '%s\n' "$4" >"$t/script"
systemd-run --quiet --wait --collect --unit="quorate-speed-test-$$" \
  --property=PrivateNetwork=yes --property=RuntimeMaxSec=$(($2 + 60)) --property="ExecStopPost=/bin/rm -rf \"$d\"" \
  {ENV_PROGRAM} {shlex.join(OUTPUT_TO_FILE)} "$t/output" bash "$t/script" "$d" "$2" "$3" 2>&1
cat "$t/output" 2>&1; true
"""
_WRITES = r"""
export LC_ALL=C; d=$1 url=http://127.0.0.1:22379; mkdir -m 0700 "$d" || exit
repeat() { local end=$((SECONDS + $1)); shift; while [ $SECONDS -lt $end ]; do "$@"; done; }
sync_once() {
  dd if=/dev/zero of="$d/log" bs=2300 count=1 oflag=append conv=notrunc,fdatasync 2>&1 | tail -n 1; sleep 0.02; }
[ -n "$3" ] || { repeat "$2" sync_once; exit; }
"$3" --data-dir="$d/etcd" --listen-client-urls=$url --advertise-client-urls=$url \
  --listen-peer-urls=http://127.0.0.1:22380 </dev/null >"$d/log" 2>&1 &
ask() { { printf '%s %s HTTP/1.0\r\nContent-Length: %s\r\n\r\n%s' "$1" "$2" "${#3}" "$3" >&3; cat <&3; } \
  3<>/dev/tcp/127.0.0.1/22379; }
put() { ask POST /v3/kv/put "{\"key\":\"cQ==\",\"value\":\"$value\"}" >/dev/null 2>&1; }
printf -v value '%01600d' 0
until put; do kill -0 $! 2>/dev/null || { tail -n 1 "$d/log"; exit 1; }; sleep 0.2; done
repeat "$2" put
ask GET /metrics | grep '^etcd_disk_.*_bucket'
kill -9 $!
"""
# A refusal takes a round trip too, so a port at which nothing listens yet can be measured.
_DIALS = rf"""
export LC_ALL=C; n=$1; shift
for to; do
  i=0 lost=0
  while [ $i -lt "$n" ] && [ $lost -lt {LOSSES_MAX} ]; do
    said=$(timeout 2 bash -c 'TIMEFORMAT="took %R"; time true 3<>"/dev/tcp/$0/$1"' "${{to%:*}}" "${{to##*:}}" 2>&1)
    case "$? $said" in 0*) how=open ;; *refused*) how=refused ;; *) how=lost lost=$((lost + 1)) ;; esac
    printf 'dial\t%s\t%s\t%s\n' "$to" $how "${{said##*took }}"; i=$((i + 1))
  done
done
"""


@dataclass(frozen=True, slots=True)
class DiskSpeed:
    """99th percentiles of one disk; None if there were too few writes. `source` tells what has written."""

    source: str
    syncs: int = 0
    sync_p99_s: float | None = None
    commit_p99_s: float | None = None


@dataclass(frozen=True, slots=True)
class RoundTrips:
    """Connections from one node to one port."""

    times_s: tuple[float, ...] = ()
    lost: int = 0
    open: bool = False  # a process has accepted one

    @property
    def median_s(self) -> float | None:
        return find_quantile(self.times_s, 0.5)

    @property
    def p99_s(self) -> float | None:
        return find_quantile(self.times_s, 0.99)


def build_disk_test(directory: str, duration_s: float, program: str) -> Command:
    """Let an etcd of its own write on the file system of a directory. Without a program `dd` writes as etcd does."""
    return Command(
        ("sh", "-c", _IN_UNIT, "disk", directory, f"{duration_s:.0f}", program, _WRITES), silence_s=duration_s + 70
    )


@contain_bad_output
def parse_disk_test(printed: str) -> DiskSpeed:
    if (found := parse_latencies(printed)).fsyncs:
        return DiskSpeed("scratch etcd", int(found.fsyncs[-1][1]), found.fsync_p99_s, found.commit_p99_s)
    times_s = [float(each) for each in re.findall(r"copied, ([\d.e-]+) s", printed)]
    return DiskSpeed("dd", len(times_s), find_quantile(times_s, 0.99))


def format_address(url: str) -> str:
    parts = urlsplit(url)
    return f"{parts.hostname}:{parts.port}"


def build_network_test(urls: Iterable[str], connections: int) -> Command:
    return Command(("sh", "-c", _DIALS, "network", str(connections), *dict.fromkeys(map(format_address, urls))))


@contain_bad_output
def parse_network_test(printed: str) -> dict[str, RoundTrips]:
    """Return the connections by `host:port`."""
    rows = [row for line in printed.splitlines() if len(row := line.split("\t")) == 4 and row[0] == "dial"]
    return {
        address: RoundTrips(
            times_s=tuple(float(took) for _, to, how, took in rows if to == address and how != "lost"),
            lost=sum(to == address and how == "lost" for _, to, how, _ in rows),
            open=any(to == address and how == "open" for _, to, how, _ in rows),
        )
        for address in dict.fromkeys(row[1] for row in rows)
    }


def find_quantile(values: Sequence[float], part: float) -> float | None:
    return sorted(values)[math.ceil(part * len(values)) - 1] if values else None
