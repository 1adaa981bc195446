"""The tables of measured figures, from the records in tests/tools/bench/results/."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from docs.tools.tables.markdown import REFERENCE, ROOT, format_table
from tests.tools.bench.recording import RESULTS, Hardware, Record, list_failed_versions, read_records
from tests.tools.bench.rows import Row

BENCH_COMMAND = "python -m tests.tools.bench "  # the page names it once, and then only its options


@dataclass(frozen=True, slots=True)
class Figure:
    """A row of a record, under the name that the manual gives it."""

    label: str
    result: str  # the name of the file, without `.json`
    what: str  # the name of the row, as the benchmark yields it


SMALL, LARGE, HUGE = "bench-mib-100", "bench-mib-700", "bench-mib-2048"
KUBEADM, SYSTEMD = f"{LARGE}-control-plane-static-pods", f"{LARGE}-control-plane-systemd"
REGION, FAR, EDGE = "bench-link-region", "bench-link-far", "bench-link-edge"
DAEMON, VIEWS = "bench-only-thousand-daemon", "bench-only-thousand-views"
BACKUP, LINK_BACKUP = "backup, encrypted and read back", "backup with its read-back"
LOST = "quorum lost: from the command to verified etcd"
LINK_LOST = "lost quorum, from a backup, to the first write"
LINK_SURVIVOR = "lost quorum, from a survivor, to the first write"
ETCD_OUTAGE, API_OUTAGE = "outage of etcd from the first stop", "outage of the API"
K3S_OUTAGE = "from the first stop until all API servers take writes, against --cluster-reset and rejoin"
LOG_DELAY = "from an acknowledged write to its stored segment, 99 %"
UNDELETE = "`undelete` of {} objects, after a compaction: until the API has them"

COMPARISONS: dict[str, Sequence[Figure]] = {
    "backup and restore": (
        Figure("backup, 100 MiB", SMALL, BACKUP),
        Figure("backup, 700 MiB", LARGE, BACKUP),
        Figure("backup, 700 MiB, kubeadm", KUBEADM, BACKUP),
        Figure("first backup, 2 GiB", HUGE, BACKUP),
        Figure("lost quorum, 100 MiB", SMALL, LOST),
        Figure("lost quorum, 700 MiB", LARGE, LOST),
        Figure("lost quorum, 2 GiB", HUGE, LOST),
        Figure("outage of etcd, 700 MiB", LARGE, ETCD_OUTAGE),
        Figure("outage of the API, 700 MiB, kubeadm", KUBEADM, API_OUTAGE),
        Figure("outage of the API, 100 MiB, K3s", "bench-only-k3s", K3S_OUTAGE),
        Figure("whole restore, 700 MiB, kubeadm", KUBEADM, "whole restore"),
        Figure("whole restore, 700 MiB, systemd", SYSTEMD, "whole restore"),
    ),
    "links": (
        Figure("backup, 80 ms away", REGION, LINK_BACKUP),
        Figure("backup, 300 ms away", FAR, LINK_BACKUP),
        Figure("lost quorum, from a backup, 80 ms away", REGION, LINK_LOST),
        Figure("lost quorum, from a backup, 300 ms away", FAR, LINK_LOST),
        Figure("lost quorum, from a survivor, 300 ms away", FAR, LINK_SURVIVOR),
    ),
}
VALUES: dict[str, Sequence[Figure]] = {
    "change log": (
        Figure("no delay, 500 writes a second", "bench-only-follower", LOG_DELAY),
        Figure("80 ms, 500 writes a second", f"{REGION}-only-log-delay", LOG_DELAY),
        Figure("300 ms, 50 writes a second", f"{FAR}-rate-50-only-log-delay", LOG_DELAY),
        Figure("300 ms, 500 writes a second", f"{FAR}-only-log-delay", LOG_DELAY),
        Figure("600 ms, 50 writes a second", f"{EDGE}-rate-50-only-log-delay", LOG_DELAY),
    ),
    "operations": (
        Figure("undelete 100 objects from 100 MiB", "bench-only-undelete", UNDELETE.format(100)),
        Figure("undelete 10,000 objects from 700 MiB", "bench-only-undelete-many", UNDELETE.format(10_000)),
        Figure(
            "restore 100 MiB onto new machines, kubeadm",
            "bench-only-lost-site",
            "kubeadm, all machines lost: from the command to a served API on new ones",
        ),
        Figure(
            "restore a moment after 700 MiB of log, against its backup alone",
            "bench-only-moment",
            "restore of a moment after 700 MiB of log, against the backup alone",
        ),
        Figure("end NOSPACE with 700 MiB", "bench-only-nospace", "NOSPACE: from the command to the first write"),
    ),
    "clients": (
        Figure("time of a write before a backup, 99th percentile", LARGE, "a client's write before a backup, p99"),
        Figure("the same, during a backup", LARGE, "a client's write during one, p99"),
        Figure(
            "the same, while a member runs a sandbox, compared with before",
            "bench-only-on-member",
            "a write to etcd during a proof on a member, 99 %, against the time before",
        ),
        Figure(
            "median time of a write with continuous backup, compared with none",
            "bench-only-follower",
            "a write to the cluster, median",
        ),
        Figure("longest pause in `upgrade`", "bench-only-gaps", "upgrade: longest wait, any API server"),
        Figure(
            "longest pause in `rotate-authority`, kubeadm",
            "bench-only-pod-gaps",
            "rotate-authority: longest wait, any API server",
        ),
        Figure(
            "the same, for a client of only one API server",
            "bench-only-pod-gaps",
            "rotate-authority: longest wait, a single one",
        ),
    ),
    "daemon": (
        Figure("memory during a backup of 700 MiB", LARGE, "worker memory, at most"),
        Figure(
            "share of a core to follow 500 writes a second", "bench-only-follower", "the follower's share of a core"
        ),
        Figure(
            "share of a core to follow 100 idle clusters",
            "bench-only-heartbeats",
            "100 etcds with heartbeats: more of a core",
        ),
        Figure("`quorate` with 10,000 backups", "bench-only-catalogue", "`quorate` from the local catalogue"),
        Figure("state directory after 2,000 backups", "soak", "state directory"),
    ),
    "fleet": (
        Figure("processor of a daemon with 1,000 clusters", DAEMON, "daemon: processor, mean of 10 min"),
        Figure("memory of a daemon with 1,000 clusters", DAEMON, "daemon: peak memory"),
        Figure("open files of that daemon", DAEMON, "daemon: most open files"),
        Figure("processor of its Temporal server", DAEMON, "embedded Temporal: processor"),
        Figure("memory of that server", DAEMON, "embedded Temporal: peak memory"),
        Figure(
            "longest time until the console shows a lost quorum",
            VIEWS,
            "two members killed: until the page says LOST, worst of 5",
        ),
    ),
    "tests": (
        Figure("`make demo`, new machine", "make-demo", "on a new machine"),
        Figure("`make test`, warm caches", "make-test", "with warm caches"),
        Figure("`make test`, new machine", "make-test", "on a new machine"),
        Figure("`make test-rest`, warm caches", "make-test-rest", "with warm caches"),
        Figure("`make test-rest`, new machine", "make-test-rest", "on a new machine"),
    ),
}
RUNS_WITH_FAULTS = (
    "robustness",
    "robustness-runs-100",
    "robustness-runs-10-link-edge",
    "year",
    "year-link-far",
    "soak",
)
README_FIGURES = (
    Figure("lost quorum, 100 MiB", SMALL, LOST),
    Figure("the same, 300 ms away", FAR, LINK_LOST),
    Figure("API outage in a restore, kubeadm, 700 MiB", KUBEADM, API_OUTAGE),
    Figure("backup, 100 MiB", SMALL, BACKUP),
    Figure("the same, 300 ms away", FAR, LINK_BACKUP),
)


def build_performance_tables(folder: Path = RESULTS) -> dict[str, str]:
    tables = {}
    for name, figures in COMPARISONS.items():
        found = ((each.label, find_row(each, folder)) for each in figures)
        rows = ((label, *list_times(row), f"{row.seen:.2f}") for label, row in found)
        table = format_table(("what", "Quorate", "script", "ratio"), rows)
        tables[name] = f"{table}\n\n{format_sources((each.result for each in figures), folder)}"
    for name, figures in VALUES.items():
        values = ((each.label, format_value(find_row(each, folder))) for each in figures)
        table = format_table(("what", "measured"), values)
        tables[name] = f"{table}\n\n{format_sources((each.result for each in figures), folder)}"
    tables["edge"] = format_sources((f"{EDGE}-mib-10", f"{EDGE}-only-log-delay"), folder)
    tables["faults"] = format_sources(RUNS_WITH_FAULTS, folder)
    return tables


def build_readme_tables(folder: Path = RESULTS) -> dict[str, str]:
    rows = ((each.label, *list_times(find_row(each, folder))) for each in README_FIGURES)
    records = [find_record(each.result, folder) for each in README_FIGURES]
    machines = dict.fromkeys(f"{each.version} on {format_hardware(each.hardware)}" for each in records)
    table = format_table(("", "Quorate", "a shell script"), rows)
    return {"figures": f"{table}\n\nThese are medians of {', and of '.join(machines)}."}


def build_limit_tables(folder: Path = RESULTS) -> dict[str, str]:
    """List the figures of the performance page that miss their targets. The change log has a section of its own."""
    tables = {**COMPARISONS, **VALUES}
    missed = []
    for figure in (each for name, figures in tables.items() if name != "change log" for each in figures):
        row = find_row(figure, folder)
        if row.limit is not None and row.seen > row.limit:
            missed.append((figure.label, format_value(row), format_target(row)))
    return {"missed targets": format_table(("what", "measured", "target"), missed)}


def load_records(result: str, folder: Path) -> list[Record]:
    path = folder / f"{result}.json"
    if not path.exists():
        raise ValueError(f"{path} is missing: record that measurement, or remove it from {Path(__file__).name}")
    return read_records(path)


def find_record(result: str, folder: Path) -> Record:
    """Return the latest record that has figures, or the latest one if all have failed."""
    records = load_records(result, folder)
    return next((each for each in reversed(records) if each.rows), records[-1])


def find_row(figure: Figure, folder: Path) -> Row:
    rows = find_record(figure.result, folder).rows
    found = [row for row in rows if row.what == figure.what]
    if len(found) != 1:
        raise ValueError(
            f"{figure.result}.json needs exactly one row {figure.what!r}, and has {[row.what for row in rows]}: "
            f"record it again, or correct {Path(__file__).name}"
        )
    return found[0]


def format_sources(results: Iterable[str], folder: Path) -> str:
    """Format a list of the commands. Those with the same version, hardware, runs and failures share a line."""
    commands_by_facts: dict[str, list[str]] = {}
    for result in dict.fromkeys(results):
        for records in group_by_version(result, folder):
            command = records[-1].command.removeprefix(BENCH_COMMAND)
            commands_by_facts.setdefault(describe_runs(records), []).append(f"`{command}`")
    return "\n".join(f"- {', '.join(commands)}: {facts}" for facts, commands in commands_by_facts.items())


def group_by_version(result: str, folder: Path) -> Iterator[list[Record]]:
    """Group the record whose figures are shown, and all records of the versions that have a failure."""
    shown, stored = find_record(result, folder), load_records(result, folder)
    records = [each for each in stored if each.version in list_failed_versions(stored) or each == shown]
    for version in dict.fromkeys(each.version for each in records):
        yield [each for each in records if each.version == version]


def describe_runs(records: Sequence[Record]) -> str:
    machines = " and ".join(dict.fromkeys(format_hardware(each.hardware) for each in records))
    runs, failures = sum(each.runs for each in records), sum(each.failures or 0 for each in records)
    is_known = all(each.failures is not None for each in records)
    if failures:
        failed = f"**{'' if is_known else 'at least '}{failures} failed**"
    else:
        failed = "0 failed" if is_known else "failures unknown"
    return f"{records[0].version}, {machines}, {runs} {'run' if runs == 1 else 'runs'}, {failed}"


def format_hardware(hardware: Hardware) -> str:
    processor = re.sub(r"\((R|TM)\)| Processor| CPU| @", "", hardware.processor)
    return f"{processor} ({hardware.cores} cores, {hardware.memory_gib} GiB)"


def list_times(row: Row) -> tuple[str, str]:
    return round_numbers(row.quorate), round_numbers(row.script)


def format_value(row: Row) -> str:
    return round_numbers(f"{row.seen:.2f}") + format_unit(row)


def format_target(row: Row) -> str:
    return "as long" if (row.limit, row.unit) == (1, " x") else f"{row.limit:g}{format_unit(row)}"


def format_unit(row: Row) -> str:
    return " times as long" if row.unit == " x" else row.unit


def round_numbers(text: str) -> str:
    """Give each decimal number three digits, or more if its whole part needs them."""
    return re.sub(
        r"\d+\.\d+", lambda found: format(float(found[0]), ".3g" if float(found[0]) < 100 else ",.0f"), text
    )


TABLES_BY_PAGE: dict[Path, Callable[[], dict[str, str]]] = {
    REFERENCE / "performance.md": build_performance_tables,
    REFERENCE / "limits.md": build_limit_tables,
    ROOT / "README.md": build_readme_tables,
}
