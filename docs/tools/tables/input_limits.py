"""The table of limits on input. Each number has its home in the module that enforces it."""

from activities import user_files, zip_files
from activities.adapters import http, kube_api
from activities.adapters.etcd import connection, metrics
from activities.adapters.local import release_files
from activities.adapters.ssh import commands, config
from activities.cluster.bundle_reader import BUNDLE_BYTES_MAX
from docs.tools.tables.markdown import REFERENCE, format_table
from quorate.backup import bundle, catalogue
from quorate.common import times, yaml_reader
from quorate.common.input_files import format_limit as size
from quorate.continuous.segment import SEGMENT_BYTES_MAX
from quorate.drill.sandbox import api_server
from quorate.engine import operation, operation_records, record_files
from quorate.etcd.database import bbolt, page_check, page_reader, wal
from quorate.kubernetes import stored_objects
from quorate.remote.command import OUTPUT_BYTES_MAX, STREAM_BYTES_MAX
from worker.runtime import limited_server as server
from worker.service.kit import KIT_FILE_BYTES_MAX
from worker.service.operations.steering import REASON_LENGTH_MAX

PAGE = REFERENCE / "input.md"
REFUSED = "The command ends with exit code 2."
DAMAGED = "It counts as damaged."
FAILED_REQUEST = "The request fails."
FAILED_COMMAND = "That command counts as failed."

FILES = (
    (
        "An inventory, scenario, report or signature, also on standard input; all files of one pattern in `include`",
        size(user_files.FILE_BYTES_MAX),
        REFUSED,
    ),
    (
        "A kubeconfig, `known_hosts`, key or secret",
        size(user_files.FILE_BYTES_MAX),
        "It is a credential that cannot be read.",
    ),
    (
        "YAML; an alias counts as a copy of what it refers to",
        (
            f"{yaml_reader.DEPTH_MAX} levels, {yaml_reader.VALUES_MAX:,} keys and values, "
            f"{size(yaml_reader.CHARACTERS_MAX)} of text"
        ),
        "The file is invalid.",
    ),
    (
        "The configuration of SSH",
        (
            f"{size(user_files.FILE_BYTES_MAX)} for each file, {config.INCLUDE_DEPTH_MAX} levels of `Include`, "
            f"{config.HOPS_MAX} jump hosts"
        ),
        "It is refused.",
    ),
    (
        "A time; the reason for a cancellation",
        f"{times.TEXT_LENGTH_MAX} characters; {REASON_LENGTH_MAX} characters",
        REFUSED,
    ),
    ("The signature of an approval", f"{operation.SIGNATURE_MAX:,} characters", "The approval does not count."),
    (
        "A snapshot file",
        (
            f"{size(bbolt.DB_BYTES_MAX)}, the size in its header, and the free disk; "
            f"{page_reader.LEVELS_MAX} levels of pages; one compression"
        ),
        "The file is refused.",
    ),
    (
        "The records of a snapshot, with those on its free pages",
        f"{page_check.ROWS_MAX:,}",
        "The backup is stored without the number of its keys, and is `degraded`.",
    ),
    (
        "The zip file of a snapshot or a kit",
        (
            f"an index of {size(zip_files.INDEX_BYTES_MAX)}; no other compression than deflate; "
            f"{size(KIT_FILE_BYTES_MAX)} for each file of a kit"
        ),
        DAMAGED,
    ),
    (
        "An archive of etcd that `init` downloads or copies",
        size(http.DOWNLOAD_BYTES_MAX),
        "It is not used.",
    ),
    (
        "The content of an archive of etcd",
        (
            f"{size(release_files.ARCHIVE_BYTES_MAX)} in {release_files.ARCHIVE_ENTRIES_MAX:,} entries; "
            f"{size(release_files.PROGRAM_BYTES_MAX)} for each file, and "
            f"{size(release_files.HEADER_BYTES_MAX)} for each header"
        ),
        REFUSED,
    ),
)
CLUSTERS = (
    (
        "A record under `/registry`",
        f"{size(stored_objects.RECORD_BYTES_MAX)}; {stored_objects.JSON_LEVELS_MAX} levels of JSON",
        "It is backed up and restored, but [not understood](#records-that-are-not-understood).",
    ),
    (
        "One answer of etcd",
        size(connection.ANSWER_BYTES_MAX),
        "The request fails. A snapshot arrives in many answers, and the change log asks for fragments.",
    ),
    ("The metrics of etcd", size(metrics.ANSWER_BYTES_MAX), "They are unknown, and a backup goes on without them."),
    (
        "One answer of an API server; of the one in the sandbox",
        f"{size(kube_api.ANSWER_BYTES_MAX)}; {size(api_server.ANSWER_BYTES_MAX)}",
        FAILED_REQUEST,
    ),
    ("The output of a command that reads a node", size(OUTPUT_BYTES_MAX), FAILED_COMMAND),
    (
        "A database or a program from a node; one file of etcd's WAL",
        f"{size(STREAM_BYTES_MAX)}; {size(wal.LOG_FILE_BYTES_MAX)}",
        FAILED_COMMAND,
    ),
    (
        "The output of any other command on a node",
        size(commands.KEPT_OUTPUT_BYTES),
        "Quorate keeps only the end, and waits no longer than for a silent command.",
    ),
    (
        "The files of one node in a bundle",
        f"{size(bundle.NODE_BYTES_MAX)} in {bundle.NODE_FILES_MAX} files; {size(bundle.FILE_BYTES_MAX)} for each",
        "The backup leaves the file out, and names it.",
    ),
)
STORES = (
    ("A manifest or a mark in a store", size(catalogue.MANIFEST_BYTES_MAX), DAMAGED),
    ("A bundle in a store, decompressed", size(BUNDLE_BYTES_MAX), DAMAGED),
    ("A segment of the change log", size(SEGMENT_BYTES_MAX), DAMAGED),
    (
        "A plan or an outcome in a store",
        size(operation_records.RECORD_BYTES_MAX),
        "It counts as damaged, which prevents no backup and no restore.",
    ),
    (
        "All files of one operation in a store, with its audit trail",
        size(record_files.OPERATION_BYTES_MAX),
        "They are not fetched.",
    ),
)
HTTP = (
    ("The answer of a webhook", size(http.ANSWER_BYTES_MAX), "Quorate ignores the rest; only the status counts."),
    (
        "Connections to `/metrics` with `/healthz` and `/readyz`, or to `snapshots browse`",
        (
            f"{server.CONNECTIONS_MAX} at once; {server.NEW_CONNECTIONS_MAX:,} new ones from one address in "
            f"{server.RATE_PERIOD_S:g} s"
        ),
        "The oldest connection is closed; the answer is 429.",
    ),
    (
        "A request on such a connection",
        f"{size(server.HEADERS_BYTES_MAX)} of headers; {server.SILENCE_S:g} s of silence",
        "The answer is 431; the connection is closed.",
    ),
    ("A request to the console", "[size, time, rate and connections](console.md#limits)", "It is refused."),
)


def build_limit_tables() -> dict[str, str]:
    return {"limits": format_table(("input", "limit", "beyond it"), (*FILES, *CLUSTERS, *STORES, *HTTP))}
