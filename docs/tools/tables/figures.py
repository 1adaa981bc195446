"""The tables of measured figures, from the records in tests/tools/bench/results/."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from docs.tools.tables.markdown import REFERENCE, ROOT, format_table
from tests.tools.bench import lost_quorum
from tests.tools.bench.recording import RESULTS, Hardware, Record, list_failed_versions, read_records
from tests.tools.bench.rows import ESTIMATE, Row

BENCH_COMMAND = "python -m tests.tools.bench "  # the page names it once, and then only its options


@dataclass(frozen=True, slots=True)
class Figure:
    """A row of a record, under the name that the manual gives it."""

    label: str
    result: str  # the name of the file, without `.json`
    what: str  # the name of the row, as the benchmark yields it


@dataclass(frozen=True, slots=True)
class Choice:
    """Figures of which a table shows the first that has been recorded, or none. The best source comes first."""

    figures: tuple[Figure, ...]


RELEASE = "0.5.0"  # the last release is measured with the present benchmark too
OF_RELEASE = f"-installation-quorate-{RELEASE.replace('.', '-')}"


def choose(label: str, what: str, *results: str, former: Figure | None = None) -> Choice:
    """Prefer the present code to the last release, and both to the figure of a former method."""
    names = (f"{each}{ending}" for ending in ("", OF_RELEASE) for each in results)
    return Choice((*(Figure(label, name, what) for name in names), *((former,) if former else ())))


def choose_backup(label: str, result: str, former: Figure) -> Choice:
    return choose(label, CACHED_BACKUP, result, former=former)


def choose_lost(label: str, what: str, result: str, former: Figure | None = None) -> Choice:
    return choose(label, what, result, f"{result}-only-lost", former=former)


def join_choices(*choices: Choice) -> Choice:
    return Choice(tuple(figure for each in choices for figure in each.figures))


SMALL, LARGE = "bench-records-40000", "bench-records-400000"
KUBEADM, SYSTEMD = f"{LARGE}-control-plane-static-pods", f"{LARGE}-control-plane-systemd"
SMALL_BACKUPS, LARGE_BACKUPS = "bench-only-backup-records-40000", "bench-only-backup-records-400000"
LOOKS, TEN_BACKUPS = "bench-only-looks-records-400000", "bench-only-kubeadm-backups-records-400000"
REGION, FAR, EDGE = "bench-link-region", "bench-link-far", "bench-link-edge"
REGION_BACKUPS, FAR_BACKUPS = (f"{each}-only-backup-records-100000" for each in (REGION, FAR))
REGION_LOST, FAR_LOST = (f"{each}-only-link-records-100000" for each in (REGION, FAR))
SURVIVOR_LOST, BACKUP_LOST, MOMENT_LOST = (
    f"bench-only-from-{source}-records-400000" for source in ("survivor", "backup", "moment")
)
SMALL_BACKUP_LOST = "bench-only-from-backup-records-40000"
KUBEADM_SURVIVOR = "bench-control-plane-static-pods-only-from-survivor-records-400000"
FAR_SURVIVOR, FAR_BACKUP_LOST = (f"{FAR}-only-from-{source}-records-400000" for source in ("survivor", "backup"))
COMMANDS_BY_SIZE = {
    "40,000 records": "bench-only-commands-records-40000",
    "400,000 records": "bench-only-commands-records-400000",
    "2,500,000 records, one member": "bench-members-1-only-commands-records-2500000",
}
MIB_100, MIB_700 = "bench-mib-100", "bench-mib-700"  # of large values, as the benchmark of 0.5.0 has recorded them
KUBEADM_700, SYSTEMD_700 = f"{MIB_700}-control-plane-static-pods", f"{MIB_700}-control-plane-systemd"
DAEMON, VIEWS = "bench-only-thousand-daemon", "bench-only-thousand-views"
BACKUP, LINK_BACKUP = "backup, encrypted and read back", "backup with its read-back"
CACHED_BACKUP, UNCACHED_BACKUP = (f"{LINK_BACKUP}, database {each} the page cache" for each in ("in", "not in"))
CACHED_WRITE, UNCACHED_WRITE = (
    f"longest write during a backup, database {each} the page cache" for each in ("in", "not in")
)
LOOK_WRITE = "longest write during {}, against an idle cluster"
MEMORY = "the daemon's memory, at most"
LOST = "quorum lost: from the command to verified etcd"
LINK_LOST = "lost quorum, from a backup, to the first write"
LINK_SURVIVOR = "lost quorum, from a survivor, to the first write"
ETCD_OUTAGE, API_OUTAGE = "outage of etcd from the first stop", "outage of the API"
K3S_OUTAGE = "from the first stop until all API servers take writes, against --cluster-reset and rejoin"
LOG_DELAY = "from an acknowledged write to its stored segment, 99 %"
UNDELETE = "`undelete` of {} objects, after a compaction: until the API has them"

SITE = "kubeadm, all machines lost: from the command to a served API on new ones"
MOMENT = "restore of a moment after 700 MiB of log, against the backup alone"
BEFORE, DURING = "a client's write before a backup, p99", "a client's write during one, p99"
SANDBOX_WRITE = "a write to etcd during a proof on a member, 99 %, against the time before"

SMALL_BACKUP = choose_backup("backup, 40,000 records", SMALL_BACKUPS, Figure("backup, 100 MiB", MIB_100, BACKUP))
LARGE_BACKUP = choose("backup, 400,000 records", CACHED_BACKUP, LARGE_BACKUPS)
FAR_BACKUP = choose_backup(
    "backup, 100,000 records, 300 ms away", FAR_BACKUPS, Figure("backup, 100 MiB, 300 ms away", FAR, LINK_BACKUP)
)
SMALL_LOST = join_choices(
    choose("lost quorum, from a backup, 40,000 records", lost_quorum.FROM_BACKUP, SMALL_BACKUP_LOST),
    choose_lost("lost quorum, 40,000 records", LOST, SMALL, Figure("lost quorum, 100 MiB", MIB_100, LOST)),
)
LARGE_LOST = join_choices(
    choose("lost quorum, from a backup, 400,000 records", lost_quorum.FROM_BACKUP, BACKUP_LOST),
    choose_lost("lost quorum, 400,000 records", LOST, LARGE, Figure("lost quorum, 700 MiB", MIB_700, LOST)),
)
FAR_LOST_QUORUM = join_choices(
    choose("lost quorum, from a backup, 400,000 records, 300 ms away", lost_quorum.FROM_BACKUP, FAR_BACKUP_LOST),
    choose(
        "lost quorum, 100,000 records, 300 ms away",
        LINK_LOST,
        FAR_LOST,
        former=Figure("lost quorum, 100 MiB, 300 ms away", FAR, LINK_LOST),
    ),
)
KUBEADM_OUTAGE = choose(
    "outage of the API, 400,000 records, kubeadm",
    API_OUTAGE,
    KUBEADM,
    former=Figure("outage of the API, 700 MiB, kubeadm", KUBEADM_700, API_OUTAGE),
)

COMPARISONS: dict[str, Sequence[Figure | Choice]] = {
    "backup and restore": (
        SMALL_BACKUP,
        LARGE_BACKUP,
        choose("backup, 400,000 records, not in the page cache", UNCACHED_BACKUP, LARGE_BACKUPS),
        choose(
            "backup, 400,000 records, kubeadm",
            BACKUP,
            KUBEADM,
            former=Figure("backup, 700 MiB, kubeadm", KUBEADM_700, BACKUP),
        ),
        choose_backup(
            "backup, 700 MiB of large values",
            "bench-only-backup-mib-700",
            Figure("backup, 700 MiB", MIB_700, BACKUP),
        ),
        SMALL_LOST,
        LARGE_LOST,
        *(
            choose(
                f"from a survivor to {end}, {records:,} records",
                lost_quorum.FORCED.format(end),
                f"bench-only-from-survivor-records-{records}",
                f"bench-records-{records}-only-lost",
            )
            for records in (40_000, 400_000)
            for end in (lost_quorum.FIRST_WRITE, lost_quorum.ALL_MEMBERS)
        ),
        choose(
            "from a survivor to the first write through the API, 400,000 records, kubeadm",
            lost_quorum.FORCED.format(lost_quorum.FIRST_API_WRITE),
            KUBEADM_SURVIVOR,
        ),
        choose(
            "outage of etcd, 400,000 records",
            ETCD_OUTAGE,
            LARGE,
            former=Figure("outage of etcd, 700 MiB", MIB_700, ETCD_OUTAGE),
        ),
        KUBEADM_OUTAGE,
        choose(
            "outage of the API, 40,000 records, K3s",
            K3S_OUTAGE,
            "bench-only-k3s-records-40000",
            former=Figure("outage of the API, 100 MiB, K3s", "bench-only-k3s", K3S_OUTAGE),
        ),
        *(
            choose(
                f"whole restore, 400,000 records, {kind}",
                "whole restore",
                result,
                former=Figure(f"whole restore, 700 MiB, {kind}", former, "whole restore"),
            )
            for kind, result, former in (("kubeadm", KUBEADM, KUBEADM_700), ("systemd", SYSTEMD, SYSTEMD_700))
        ),
    ),
    "links": (
        choose_backup(
            "backup, 100,000 records, 80 ms away",
            REGION_BACKUPS,
            Figure("backup, 100 MiB, 80 ms away", REGION, LINK_BACKUP),
        ),
        FAR_BACKUP,
        choose(
            "lost quorum, 100,000 records, 80 ms away",
            LINK_LOST,
            REGION_LOST,
            former=Figure("lost quorum, 100 MiB, 80 ms away", REGION, LINK_LOST),
        ),
        FAR_LOST_QUORUM,
        choose(
            "from a survivor, 100,000 records, 300 ms away",
            LINK_SURVIVOR,
            FAR_LOST,
            former=Figure("from a survivor, 100 MiB, 300 ms away", FAR, LINK_SURVIVOR),
        ),
    ),
}
# The page shows these for the last release and for the present code, side by side.
LARGE_CLUSTER = (
    Figure("longest write during a backup", LARGE_BACKUPS, CACHED_WRITE),
    Figure("longest write during a backup, database not in the page cache", LARGE_BACKUPS, UNCACHED_WRITE),
    *(
        Figure(f"longest write during {each}", LOOKS, LOOK_WRITE.format(each))
        for each in ("`quorate`", "`doctor`", "an open console")
    ),
    Figure("backup, 400,000 records", LARGE_BACKUPS, CACHED_BACKUP),
    Figure("backup, 400,000 records, not in the page cache", LARGE_BACKUPS, UNCACHED_BACKUP),
    Figure("backup, 40,000 records", SMALL_BACKUPS, CACHED_BACKUP),
    Figure("backup, 40,000 records, not in the page cache", SMALL_BACKUPS, UNCACHED_BACKUP),
    Figure("backup, 100,000 records, 300 ms away", FAR_BACKUPS, CACHED_BACKUP),
    Figure("the daemon's memory during backups", LARGE_BACKUPS, MEMORY),
    Figure("the daemon's memory in any operation, 2,500,000 records", [*COMMANDS_BY_SIZE.values()][-1], MEMORY),
    Figure("leases that controllers lose in ten backups, kubeadm", TEN_BACKUPS, "leases that a controller has lost"),
)
VALUES: dict[str, Sequence[Figure | Choice]] = {
    "change log": (
        Figure("no delay, 500 writes a second", "bench-only-follower", LOG_DELAY),
        Figure("80 ms, 500 writes a second", f"{REGION}-only-log-delay", LOG_DELAY),
        Figure("300 ms, 50 writes a second", f"{FAR}-rate-50-only-log-delay", LOG_DELAY),
        Figure("300 ms, 500 writes a second", f"{FAR}-only-log-delay", LOG_DELAY),
        Figure("600 ms, 50 writes a second", f"{EDGE}-rate-50-only-log-delay", LOG_DELAY),
    ),
    "operations": (
        choose(
            "lost quorum, from a survivor to the first write, 400,000 records, 300 ms away",
            lost_quorum.DISTANT_SURVIVOR,
            FAR_SURVIVOR,
        ),
        choose("bytes on the link before that write", lost_quorum.LINK_BYTES, FAR_SURVIVOR),
        choose(
            "lost quorum, from a moment after 80,000 writes, against its backup of 400,000 records",
            lost_quorum.FROM_MOMENT,
            MOMENT_LOST,
        ),
        *(
            choose(f"a restore and its plan's estimate, the longer against the shorter: {case}", ESTIMATE, result)
            for case, result in (
                ("survivor", SURVIVOR_LOST),
                ("survivor, kubeadm", KUBEADM_SURVIVOR),
                ("survivor, 300 ms away", FAR_SURVIVOR),
                ("backup", BACKUP_LOST),
                ("backup, 300 ms away", FAR_BACKUP_LOST),
                ("moment", MOMENT_LOST),
            )
        ),
        *(
            choose(
                f"undelete {objects:,} objects from {records:,} records",
                UNDELETE.format(objects),
                f"{result}-records-{records}",
                former=Figure(f"undelete {objects:,} objects from {mib} MiB", result, UNDELETE.format(objects)),
            )
            for objects, records, mib, result in (
                (100, 40_000, 100, "bench-only-undelete"),
                (10_000, 400_000, 700, "bench-only-undelete-many"),
            )
        ),
        choose(
            "restore 40,000 records onto new machines, kubeadm",
            SITE,
            "bench-only-lost-site-records-40000",
            former=Figure("restore 100 MiB onto new machines, kubeadm", "bench-only-lost-site", SITE),
        ),
        choose(
            "restore a moment after 700 MiB of log, against its backup of 400,000 records",
            MOMENT,
            "bench-only-moment-records-400000",
            former=Figure(
                "restore a moment after 700 MiB of log, against its backup alone", "bench-only-moment", MOMENT
            ),
        ),
        Figure("end NOSPACE with 700 MiB", "bench-only-nospace", "NOSPACE: from the command to the first write"),
    ),
    "clients": (
        choose(
            "time of a write before a backup of 400,000 records, 99th percentile",
            BEFORE,
            LARGE,
            former=Figure("time of a write before a backup of 700 MiB, 99th percentile", MIB_700, BEFORE),
        ),
        choose(
            "the same, during the backup",
            DURING,
            LARGE,
            former=Figure("the same, during the backup", MIB_700, DURING),
        ),
        choose(
            "the same, while a member runs a sandbox of 400,000 records, compared with before",
            SANDBOX_WRITE,
            "bench-only-on-member-records-400000",
            former=Figure(
                "the same, while a member runs a sandbox of 700 MiB, compared with before",
                "bench-only-on-member",
                SANDBOX_WRITE,
            ),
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
        choose("memory during backups of 400,000 records", MEMORY, LARGE_BACKUPS),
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
    "robustness-runs-30",
    "robustness-runs-30-only-power",
    "robustness-runs-100",
    "robustness-runs-10-link-edge",
    "year",
    "year-link-far",
    "soak",
)
README_SURVIVOR = choose(
    "lost quorum, from a survivor, 400,000 records", lost_quorum.FORCED.format(lost_quorum.FIRST_WRITE), SURVIVOR_LOST
)
README_FIGURES = (README_SURVIVOR, SMALL_LOST, FAR_LOST_QUORUM, KUBEADM_OUTAGE, LARGE_BACKUP, FAR_BACKUP)
NOT_MEASURED = "not measured"


def build_performance_tables(folder: Path = RESULTS) -> dict[str, str]:
    tables = {}
    for name, listed in COMPARISONS.items():
        figures = select_figures(listed, folder)
        found = ((each.label, find_row(each, folder)) for each in figures)
        rows = ((label, *list_times(row), f"{row.seen:.2f}") for label, row in found)
        table = format_table(("what", "Quorate", "script", "ratio"), rows)
        tables[name] = f"{table}\n\n{format_sources((each.result for each in figures), folder)}"
    for name, listed in VALUES.items():
        figures = select_figures(listed, folder)
        values = ((each.label, format_value(find_row(each, folder))) for each in figures)
        table = format_table(("what", "measured"), values)
        tables[name] = f"{table}\n\n{format_sources((each.result for each in figures), folder)}"
    tables["large cluster"] = build_large_cluster_table(folder)
    tables["commands"] = build_command_table(folder)
    tables["edge"] = format_sources((f"{EDGE}-mib-10", f"{EDGE}-only-log-delay"), folder)
    tables["faults"] = format_sources(RUNS_WITH_FAULTS, folder)
    return tables


def build_large_cluster_table(folder: Path) -> str:
    lines, results = [], []
    for figure in LARGE_CLUSTER:
        both = (replace(figure, result=figure.result + OF_RELEASE), figure)
        rows = [find_row(each, folder) if has_figures(each.result, folder) else None for each in both]
        lines.append((figure.label, *(format_with_comparison(row) if row else NOT_MEASURED for row in rows)))
        results += [each.result for each in both if (folder / f"{each.result}.json").exists()]
    return f"{format_table(('what', RELEASE, 'present code'), lines)}\n\n{format_sources(results, folder)}"


def build_command_table(folder: Path) -> str:
    """Show each command in a line, with a column for each size that has been recorded."""
    results = {size: result for size, result in COMMANDS_BY_SIZE.items() if has_figures(result, folder)}
    if not results:
        return "These times are not measured."
    columns = [
        {
            row.what: f"{format_value(row)} ({row.quorate})".removesuffix(" ()")
            for row in find_record(each, folder).rows
        }
        for each in results.values()
    ]
    names = dict.fromkeys(name for column in columns for name in column)
    table = format_table(
        ("what", *results), ((name, *(each.get(name, "failed") for each in columns)) for name in names)
    )
    return f"{table}\n\n{format_sources(results.values(), folder)}"


def build_readme_tables(folder: Path = RESULTS) -> dict[str, str]:
    figures = select_figures(README_FIGURES, folder)
    rows = ((each.label, *list_times(find_row(each, folder))) for each in figures)
    records = [find_record(each.result, folder) for each in figures]
    versions = " and ".join(sorted({each.version for each in records}))
    machines = " and ".join(dict.fromkeys(format_hardware(each.hardware) for each in records))
    table = format_table(("", "Quorate", "a shell script"), rows)
    return {"figures": f"{table}\n\nThese are medians of {versions} on {machines}."}


def build_limit_tables(folder: Path = RESULTS) -> dict[str, str]:
    """List the figures of the performance page that miss their targets. The change log has a section of its own."""
    large = [choose(each.label, each.what, each.result) for each in LARGE_CLUSTER]
    tables = {"large cluster": large, **COMPARISONS, **VALUES}
    listed = (each for name, figures in tables.items() if name != "change log" for each in figures)
    missed = []
    for figure in dict.fromkeys(select_figures(listed, folder)):
        row = find_row(figure, folder)
        if row.limit is not None and row.seen > row.limit:
            missed.append((figure.label, format_value(row), format_target(row)))
    return {"missed targets": format_table(("what", "measured", "target"), missed)}


def select_figures(listed: Iterable[Figure | Choice], folder: Path) -> list[Figure]:
    selected = []
    for each in listed:
        if isinstance(each, Figure):
            selected.append(each)
        else:
            selected += [figure for figure in each.figures if has_figures(figure.result, folder)][:1]
    return selected


def has_figures(result: str, folder: Path) -> bool:
    return (folder / f"{result}.json").exists() and bool(find_record(result, folder).rows)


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


def format_with_comparison(row: Row) -> str:
    return "{} against {}".format(*list_times(row)) if row.script else format_value(row)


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
