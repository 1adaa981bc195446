"""The tables of measured figures, from the records in tests/tools/bench/results/."""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from docs.tools.tables.markdown import REFERENCE, ROOT, format_table
from tests.tools.bench import lost_quorum
from tests.tools.bench.recording import RESULTS, Hardware, Record, read_records
from tests.tools.bench.rows import ESTIMATE, Row

BENCH_COMMAND = "python -m tests.tools.bench "  # the page names it once, and then only its options


@dataclass(frozen=True, slots=True)
class Figure:
    """A row of a record, under the name that the manual gives it."""

    label: str
    result: str  # the name of the file, without `.json`
    what: str  # the name of the row, as the benchmark yields it


# The results that several figures share.
REGION, FAR, EDGE = "bench-link-region", "bench-link-far", "bench-link-edge"
SMALL_BACKUPS, BACKUPS = "bench-only-backup-records-40000", "bench-only-backup-records-400000"
SURVIVOR_LOST, BACKUP_LOST, MOMENT_LOST = (
    f"bench-only-from-{source}-records-400000" for source in ("survivor", "backup", "moment")
)
FAR_SURVIVOR_LOST, FAR_BACKUP_LOST = (f"{FAR}-only-from-{source}-records-400000" for source in ("survivor", "backup"))
LOOKS, KUBEADM_BACKUPS = "bench-only-looks-records-400000", "bench-only-kubeadm-backups-records-400000"
FOLLOWER, POD_GAPS, DAEMON = "bench-only-follower", "bench-only-pod-gaps", "bench-only-thousand-daemon"
COMMANDS_BY_SIZE = {
    "40,000 records": "bench-only-commands-records-40000",
    "400,000 records": "bench-only-commands-records-400000",
    "2,500,000 records, one member": "bench-members-1-only-commands-records-2500000",
}

# The rows that several figures share.
CACHED_BACKUP, UNCACHED_BACKUP, CACHED_WRITE, UNCACHED_WRITE = (
    f"{what}, database {place} the page cache"
    for what in ("backup with its read-back", "longest write during a backup")
    for place in ("in", "not in")
)
FORCED_FIRST, FORCED_ALL = map(lost_quorum.FORCED.format, (lost_quorum.FIRST_WRITE, lost_quorum.ALL_MEMBERS))
LOG_DELAY = "from an acknowledged write to its stored segment, 99 %"
UNDELETE = "`undelete` of {} objects, after a compaction: until the API has them"
MEMORY = "the daemon's memory, at most"

BACKUP = Figure("backup", BACKUPS, CACHED_BACKUP)
LONGEST_WRITE = Figure("longest write of a client during a backup", BACKUPS, CACHED_WRITE)
FROM_SURVIVOR = Figure("lost quorum, from a survivor", SURVIVOR_LOST, FORCED_FIRST)
FROM_BACKUP = Figure("lost quorum, from a backup", BACKUP_LOST, lost_quorum.FROM_BACKUP)
FROM_FAR_BACKUP = Figure("lost quorum, from a backup, 300 ms away", FAR_BACKUP_LOST, lost_quorum.FROM_BACKUP)
README_FIGURES = (FROM_SURVIVOR, FROM_BACKUP, FROM_FAR_BACKUP, BACKUP, LONGEST_WRITE)

LOOKS_HEADER = ("during", "longest write", "without it")

# The key is the name of the block on the page. These figures stand beside the script, or beside the idle cluster.
COMPARISONS = {
    "backup": (
        BACKUP,
        LONGEST_WRITE,
        Figure("backup, database not in the page cache", BACKUPS, UNCACHED_BACKUP),
        Figure("longest write during that backup", BACKUPS, UNCACHED_WRITE),
        Figure("backup, 40,000 records", SMALL_BACKUPS, CACHED_BACKUP),
        Figure("backup, 100,000 records, 300 ms away", f"{FAR}-only-backup-records-100000", CACHED_BACKUP),
    ),
    "restore": (
        FROM_SURVIVOR,
        Figure("the same, until all members vote", SURVIVOR_LOST, FORCED_ALL),
        FROM_BACKUP,
        Figure(
            "lost quorum, from a backup, 40,000 records",
            "bench-only-from-backup-records-40000",
            lost_quorum.FROM_BACKUP,
        ),
        FROM_FAR_BACKUP,
        Figure(
            "lost quorum, from a survivor, through the API of kubeadm",
            "bench-control-plane-static-pods-only-from-survivor-records-400000",
            lost_quorum.FORCED.format(lost_quorum.FIRST_API_WRITE),
        ),
        Figure(
            "outage of the API in a restore, 40,000 records, K3s",
            "bench-only-k3s-records-40000",
            "from the first stop until all API servers take writes, against --cluster-reset and rejoin",
        ),
    ),
    "looks": tuple(
        Figure(each, LOOKS, f"longest write during {each}, against an idle cluster")
        for each in ("`quorate`", "`doctor`", "an open console")
    ),
}
VALUES = {
    "operations": (
        Figure("lost quorum, from a survivor, 300 ms away", FAR_SURVIVOR_LOST, lost_quorum.DISTANT_SURVIVOR),
        Figure("bytes on the link until the first write", FAR_SURVIVOR_LOST, lost_quorum.LINK_BYTES),
        Figure(
            "lost quorum, from a moment after 80,000 writes, compared with its backup",
            MOMENT_LOST,
            lost_quorum.FROM_MOMENT,
        ),
        Figure("undelete 100 objects, 40,000 records", "bench-only-undelete-records-40000", UNDELETE.format(100)),
        Figure("undelete 10,000 objects, 700 MiB", "bench-only-undelete-many", UNDELETE.format(10_000)),
        Figure(
            "restore onto new machines, 100 MiB, kubeadm",
            "bench-only-lost-site",
            "kubeadm, all machines lost: from the command to a served API on new ones",
        ),
        Figure("end NOSPACE, 700 MiB", "bench-only-nospace", "NOSPACE: from the command to the first write"),
    ),
    "estimates": (
        Figure("from a survivor", SURVIVOR_LOST, ESTIMATE),
        Figure("from a survivor, 300 ms away", FAR_SURVIVOR_LOST, ESTIMATE),
        Figure("from a backup", BACKUP_LOST, ESTIMATE),
        Figure("from a backup, 300 ms away", FAR_BACKUP_LOST, ESTIMATE),
        Figure("from a moment", MOMENT_LOST, ESTIMATE),
    ),
    "change log": (
        Figure("no delay, 500 writes a second", FOLLOWER, LOG_DELAY),
        Figure("80 ms, 500 writes a second", f"{REGION}-only-log-delay", LOG_DELAY),
        Figure("300 ms, 50 writes a second", f"{FAR}-rate-50-only-log-delay", LOG_DELAY),
        Figure("300 ms, 500 writes a second", f"{FAR}-only-log-delay", LOG_DELAY),
        Figure("600 ms with drops, 50 writes a second", f"{EDGE}-rate-50-only-log-delay", LOG_DELAY),
    ),
    "clients": (
        Figure(
            "longest write through an API server during ten backups, kubeadm",
            KUBEADM_BACKUPS,
            "longest write through an API server",
        ),
        Figure("leases that controllers lose in them", KUBEADM_BACKUPS, "leases that a controller has lost"),
        Figure("median write with continuous backup, compared with none", FOLLOWER, "a write to the cluster, median"),
        Figure(
            "99th percentile of the writes while a member runs a sandbox of 700 MiB, compared with before",
            "bench-only-on-member",
            "a write to etcd during a proof on a member, 99 %, against the time before",
        ),
        Figure("longest pause in `upgrade`", "bench-only-gaps", "upgrade: longest wait, any API server"),
        Figure(
            "longest pause in `rotate-authority`, kubeadm", POD_GAPS, "rotate-authority: longest wait, any API server"
        ),
        Figure(
            "the same, for a client of only one API server", POD_GAPS, "rotate-authority: longest wait, a single one"
        ),
    ),
    "daemon": (
        Figure("memory during backups", BACKUPS, MEMORY),
        Figure("share of a core to follow 500 writes a second", FOLLOWER, "the follower's share of a core"),
        Figure(
            "share of a core to follow 100 idle clusters",
            "bench-only-heartbeats",
            "100 etcds with heartbeats: more of a core",
        ),
        Figure("`quorate` with 10,000 backups", "bench-only-catalogue", "`quorate` from the local catalogue"),
        Figure("state directory after 2,000 backups", "soak", "state directory"),
    ),
    "fleet": (
        Figure("processor of the daemon", DAEMON, "daemon: processor, mean of 10 min"),
        Figure("memory of the daemon", DAEMON, "daemon: peak memory"),
        Figure("open files of the daemon", DAEMON, "daemon: most open files"),
        Figure("processor of its Temporal server", DAEMON, "embedded Temporal: processor"),
        Figure("memory of that server", DAEMON, "embedded Temporal: peak memory"),
        Figure(
            "longest time until the console shows a lost quorum",
            "bench-only-thousand-views",
            "two members killed: until the page says LOST, worst of 5",
        ),
    ),
}
# The records of the commands have further rows.
COMMANDS = (
    "`status`",
    "`doctor`",
    "`backup CLUSTER`",
    "`snapshots verify CLUSTER/latest`",
    "`snapshots verify CLUSTER --restore`",
    "`snapshots pull CLUSTER --at latest FILE`",
    "`changes CLUSTER`",
    "`undelete CLUSTER --prefix /bench/deleted --dry-run`",
    "`plan restore CLUSTER --at latest`",
    "`restore CLUSTER --at latest`",
    "`restore CLUSTER --snapshot latest`",
    "`restore CLUSTER --from-member MEMBER`",
    "`maintain CLUSTER`",
    "page `/clusters/CLUSTER`",
    "page `/clusters/CLUSTER/backups`",
    MEMORY,
    "commands and pages that failed",
)
TEST_TIMES = (
    Figure("`make demo`, new machine", "make-demo", "on a new machine"),
    Figure("`make test`, warm caches", "make-test", "with warm caches"),
    Figure("`make test`, new machine", "make-test", "on a new machine"),
    Figure("`make test-rest`, warm caches", "make-test-rest", "with warm caches"),
    Figure("`make test-rest`, new machine", "make-test-rest", "on a new machine"),
)
RUNS_WITH_FAULTS = ("robustness-runs-100", "year", "soak")


def list_performance_results() -> list[str]:
    figures = (each for listed in (*COMPARISONS.values(), *VALUES.values()) for each in listed)
    return list(dict.fromkeys((*(each.result for each in figures), *COMMANDS_BY_SIZE.values())))


def build_performance_tables(folder: Path = RESULTS) -> dict[str, str]:
    tables = {"machine": describe_machine(list_performance_results(), folder)}
    for name, figures in COMPARISONS.items():
        table = format_comparisons(
            LOOKS_HEADER if name == "looks" else ("what", "Quorate", "script"), figures, folder
        )
        tables[name] = f"{table}\n\n{format_sources((each.result for each in figures), folder)}"
    tables |= {name: format_values(figures, folder) for name, figures in VALUES.items()}
    return tables | {"commands": build_command_table(folder)}


def build_readme_tables(folder: Path = RESULTS) -> dict[str, str]:
    table = format_comparisons(("400,000 records", "Quorate", "by hand"), README_FIGURES, folder)
    return {"figures": f"{table}\n\n{describe_machine((each.result for each in README_FIGURES), folder)}"}


def build_test_tables(folder: Path = RESULTS) -> dict[str, str]:
    times = f"{format_values(TEST_TIMES, folder)} {describe_machine((each.result for each in TEST_TIMES), folder)}"
    faults = f"{format_sources(RUNS_WITH_FAULTS, folder)} {describe_machine(RUNS_WITH_FAULTS, folder)}"
    return {"times": times, "faults": faults}


def build_command_table(folder: Path) -> str:
    """Show each command in a line, with a column for each size."""
    results = COMMANDS_BY_SIZE.values()
    columns = [{row.what: format_value(row) for row in find_record(each, folder).rows} for each in results]
    rows = ((name, *(each.get(name, "failed") for each in columns)) for name in COMMANDS)
    return f"{format_table(('what', *COMMANDS_BY_SIZE), rows)}\n\n{format_sources(results, folder)}"


def format_comparisons(header: Sequence[str], figures: Sequence[Figure], folder: Path) -> str:
    found = ((each.label, find_row(each, folder)) for each in figures)
    return format_table(
        header, ((label, round_numbers(row.quorate), round_numbers(row.script)) for label, row in found)
    )


def format_values(figures: Sequence[Figure], folder: Path) -> str:
    table = format_table(
        ("what", "measured"), ((each.label, format_value(find_row(each, folder))) for each in figures)
    )
    return f"{table}\n\n{format_sources((each.result for each in figures), folder)}"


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
    """Name each command with all its recorded runs, also the failed ones."""
    stored = (load_records(each, folder) for each in dict.fromkeys(results))
    commands = (f"`{each[-1].command.removeprefix(BENCH_COMMAND)}` ({describe_runs(each)})" for each in stored)
    return f"Measured with {', '.join(commands)}."


def describe_runs(records: Sequence[Record]) -> str:
    runs, failures = sum(each.runs for each in records), sum(each.failures for each in records)
    return f"{runs} {'run' if runs == 1 else 'runs'}" + (f", **{failures} failed**" if failures else "")


def describe_machine(results: Iterable[str], folder: Path) -> str:
    records = [find_record(each, folder) for each in results]
    versions = " and ".join(sorted({each.version for each in records}))
    machines = " and ".join(dict.fromkeys(format_hardware(each.hardware) for each in records))
    return f"The figures are of Quorate {versions} on {machines}."


def format_hardware(hardware: Hardware) -> str:
    processor = re.sub(r"\((R|TM)\)| Processor| CPU| @", "", hardware.processor)
    return f"{processor} ({hardware.cores} cores, {hardware.memory_gib} GiB)"


def format_value(row: Row) -> str:
    return round_numbers(f"{row.seen:.2f}") + (" times as long" if row.unit == " x" else row.unit)


def round_numbers(text: str) -> str:
    """Give each decimal number three digits, or more if its whole part needs them."""
    return re.sub(
        r"\d+\.\d+", lambda found: format(float(found[0]), ".3g" if float(found[0]) < 100 else ",.0f"), text
    )


TABLES_BY_PAGE: dict[Path, Callable[[], dict[str, str]]] = {
    REFERENCE / "performance.md": build_performance_tables,
    ROOT / "docs/contributing/tests.md": build_test_tables,
    ROOT / "README.md": build_readme_tables,
}
