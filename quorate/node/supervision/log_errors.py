"""Find the reason of a failure in the last log lines of a process."""

import re
from collections.abc import Sequence

from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.remote.command import Command

MESSAGE_LENGTH_MAX = 200
SYSTEMD_MESSAGES = re.compile(r"Failed with result|Main process exited|Scheduled restart")  # no reason given
FATAL_MESSAGES = re.compile(r'"level":"(fatal|panic)"|^panic:|^unexpected fault address')
KILL_MESSAGES = re.compile(r"Failed with result '(signal|oom-kill|timeout|watchdog)'")
DAMAGE_MESSAGES = re.compile(
    r"crc mismatch|wal: file not found|wal: (max entry size|slice bounds)|unexpected EOF|invalid database"
    r"|checksum error|invalid freelist|freepages|unexpected fault address|snap: (crc|empty|no available)"
    r"|failed to recover v3 backend|page \d+: (already freed|unexpected)|page expected to be|invalid page type",
    re.IGNORECASE,
)
RESOURCE_MESSAGES = re.compile(r"no space left|cannot allocate memory|permission denied|read-only file system")
LOG_FIELDS = ("msg", "error", "environment-variable")  # the readable fields of a JSON line

# How klog marks warnings, errors and fatal messages; an unknown flag is reported without a mark.
_ERROR_LINES = "^[WEF][0-9]{4} |panic|rror|Control process exited"
# What etcd logs as an error with every orderly stop.
SHUTDOWN_MESSAGES = re.compile(r"use of closed network connection|[Ss]erver closed")
# Causes that an operator can fix; they are preferred to the errors that follow from them.
CAUSE_WORDS = re.compile(
    r"expired|x509|tls: |certificate|no such file|permission denied|already in use|unknown flag|no space left"
    r"|unable to transform",  # a Secret that an API server cannot decrypt
    re.IGNORECASE,
)


def build_error_query(process: SupervisedProcess) -> Command:
    """Print the last errors, the newest at the end."""
    log = process.build_log_query()
    return Command(("sh", "-c", f"{{ {log}; }} | grep -E '{_ERROR_LINES}' | tail -n 40 | cut -c1-600; true"))


def choose_cause_line(said: str) -> str:
    """Return the last line that names a cause, else the last line."""
    lines = [line.strip() for line in said.splitlines() if line.strip() and not SHUTDOWN_MESSAGES.search(line)]
    causes = [line for line in lines if CAUSE_WORDS.search(line)]
    return (causes or lines or [""])[-1]


def find_exit_reason(words: Sequence[str]) -> str:
    """Return the last line that gives a reason, preferably a fatal one; "" if there is none."""
    own = [word for word in words if not SYSTEMD_MESSAGES.search(word)]
    telling = [word for word in own if FATAL_MESSAGES.search(word)] or own
    return format_log_line(telling[-1]) if telling else ""


def quote_log(error: Exception, log: str) -> str:
    """Add the end of a log to an error. A fatal message comes first, because alerts and lists show only one line."""
    lines = log.splitlines()
    fatal = find_last_end([each for each in lines if FATAL_MESSAGES.search(each)])
    reason = f"the last fatal message in the log is: {format_log_line(fatal)}\n" if fatal else ""
    ending = "".join(f"\n{each}" for each in dict.fromkeys(map(format_log_line, lines)))
    return f"{reason}{error}" + (f"\nthe log ends with:{ending}" if ending else "")


def find_last_end(words: Sequence[str]) -> str:
    """Return the last line which says that the process has given up or was killed; "" if there is none."""
    *earlier, last = "", *(word for word in words if FATAL_MESSAGES.search(word) or KILL_MESSAGES.search(word))
    # After a panic of etcd's logger, Go repeats the message without its error.
    is_repetition = earlier and f'"msg":"{last.removeprefix("panic: ").strip()}"' in earlier[-1]
    return earlier[-1] if is_repetition else last


def reports_damage(word: str) -> bool:
    """Tell whether a line blames the data. etcd uses some of these words also if it only lacks room or a right."""
    return bool(DAMAGE_MESSAGES.search(word)) and not RESOURCE_MESSAGES.search(word)


def reports_failure(words: Sequence[str]) -> bool:
    """Tell whether the process has failed by itself. etcd survives what it logs as an error in JSON."""
    return any(FATAL_MESSAGES.search(word) or not word.startswith("{") for word in words)


def format_log_line(word: str) -> str:
    """Format a log line. JSON that was cut off is read too."""
    found = (re.search(rf'"{field}":"((?:[^"\\]|\\.)*)"', word) for field in LOG_FIELDS)
    said = ": ".join(each[1].replace('\\"', '"') for each in found if each) or word.strip()
    return said if len(said) <= MESSAGE_LENGTH_MAX else f"{said[: MESSAGE_LENGTH_MAX - 1]}…"
