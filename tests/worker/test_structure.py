"""Rules about what a module may know, do and load, which the import rules cannot express."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.loaded_modules import list_loaded_modules
from tests.support.report.sample_reports import GOLDEN

ROOT = Path(__file__).parents[2]
KNOW_STORE_KINDS = ("quorate/inventory/stores.py", "activities/adapters/stores/")
STORE_KIND = re.compile(r"\.(s3|azure)$|(store|settings|stores\[.*\]|get_store\(.*\))\.directory$")
DAEMON_MODULES = {"temporalio.worker", "worker.daemon", "worker.console", "structlog", "prometheus_client", "jinja2"}
ADAPTER_MODULES = {"worker.runtime.wiring", "paramiko", "botocore", "cryptography", "pyrage", "zstandard"}
CLUSTER_MODULES = {"worker.runtime.wiring", "paramiko", "grpc", "temporalio", "activities.cluster.survey"}
PLAN_MODULES = {"quorate.engine.plan", "quorate.cluster.state", "quorate.backup.catalogue"}
WRITING_CALL = re.compile(
    r"\.(write_text|write_bytes|touch|rename|hardlink_to|symlink_to)\(|\.replace\([^,()=]+\)|"
    r"\bos\.(replace|link|symlink|O_WRONLY|O_RDWR|O_CREAT)\b|\bshutil\.(move|copy\w*)\(|"
    r"\b(open|FileIO)\(.*\"([wax]b?\+?|rb?\+)\""
)
# These write by themselves, because a power cut may take what they write.
OTHER_WRITERS = {
    "activities/adapters/local/sqlite_store_cache.py": "a cache",
    "activities/backup/log_proof.py": "a cache",
    "activities/drill/site_proof.py": "a temporary file",
    "activities/links.py": "a cache",
    "activities/undelete/handover.py": "a temporary file",
    "worker/__main__.py": "the null device",
    "worker/cli/common/approval_signature.py": "a temporary file",
    "worker/daemon/process/logging_setup.py": "a log",
    "worker/daemon/process/health.py": "a probe of the disk",
    "worker/daemon/temporal/server_connection.py": "a temporary file, and a log",
    "worker/private_network.py": "a file of /proc",
    "worker/runtime/boot_unit.py": "a symbolic link, whose directory it syncs",
    "worker/runtime/daemon_status.py": "a lock",
    "worker/runtime/health_file.py": "the state of a running daemon",
    "worker/runtime/temporal_server.py": "a log",
    "worker/service/backup/browse.py": "a temporary file",
    "worker/service/daemon/start.py": "a log",
    "worker/service/records/operation_history.py": "a record on its way out",
    "worker/service/setup/etcd_fetch.py": "a temporary file",
    "worker/state/daemon_notes.py": "a cache",
}


def test_only_named_modules_write_files_without_the_durable_helper() -> None:
    writers = {
        str(path.relative_to(ROOT))
        for package in ("quorate", "activities", "workflows", "worker")
        for path in (ROOT / package).rglob("*.py")
        if WRITING_CALL.search(path.read_text())
    }
    assert writers == {"activities/durable_files.py", *OTHER_WRITERS}


SHELL_WRITER = re.compile(
    r"(?:^|[\s;&|({])(?<!crictl )(?:(?:mv|rm|rmdir|ln|cp|mkdir|touch|tee|truncate) +[-\"$/]|install -[mDd]|sed -i)"
    r"|\btar (?:-C \S+ )?-[cx]"
    r"|(?:^|[ ;])>>? ?(?!/dev/|\$\()[\"$/]"
)
# The scripts of these modules change files on a node, and do not end with a sync of their own.
OTHER_NODE_WRITERS = {
    "activities/adapters/ssh/commands.py": "a temporary program",
    "activities/adapters/stores/directory_store.py": "advice",
    "quorate/backup/bundle.py": "its function `flush` syncs",
    "quorate/backup/recovery_kit.py": "advice",
    "quorate/cluster/control_plane.py": "advice",
    "quorate/node/data/data_directory.py": "staged data, which is synced before it gets its name",
    "quorate/node/data/free_space.py": "a transfer, which is checked or synced before it is used",
    "quorate/node/data/own_database.py": "staged data",
    "quorate/node/join/kubeadm_join.py": "a temporary file; an archive, after which the next command syncs",
    "quorate/node/missing_files.py": "an archive, whose files are synced before they get their names",
    "quorate/node/programs/etcd_release.py": "a temporary copy",
    "quorate/node/programs/restore_tool.py": "programs, which are synced before they get their name",
    "quorate/node/programs/temporary_etcd.py": "a log",
    "quorate/node/speed_test.py": "temporary files",
    "quorate/node/supervision/distribution_unit.py": "staged data",
    "quorate/node/supervision/static_pod.py": "advice",
    "quorate/node/supervision/systemd.py": "the proof of a fence, which is made again",
    "quorate/node/tls/leaf_renewal.py": "two renames, to which it appends the sync",
    "quorate/restore/by_hand.py": "advice",
    "quorate/drill/sandbox/api_server.py": "the sandbox, which a boot empties",
    "quorate/drill/sandbox/etcd_server.py": "advice",
    "quorate/drill/faults.py": "a mark that the reboot removes",
    "quorate/restore/site/followups.py": "advice",
}


def list_shell_texts(node: ast.AST) -> Iterator[str]:
    """List strings, and the command lines that `format_durable` does not know. A replacement syncs its own file."""
    match node:
        case ast.Expr(value=ast.Constant()) | ast.Call(func=ast.Name(id="format_replacement")):
            return
        case ast.Constant(value=str(text)):
            yield text
        case ast.JoinedStr():
            yield "".join(each.value if isinstance(each, ast.Constant) else "$x" for each in node.values)
        case ast.Tuple(elts=[ast.Constant(value="tar" | "sed" | "tee" | "truncate"), *_]):
            yield " ".join(str(getattr(each, "value", "$x")) for each in node.elts)
        case _:
            yield from (text for child in ast.iter_child_nodes(node) for text in list_shell_texts(child))


def test_only_named_modules_change_files_on_nodes_without_a_sync() -> None:
    writers = {
        str(path.relative_to(ROOT))
        for package in ("quorate", "activities")
        for path in (ROOT / package).rglob("*.py")
        for text in list_shell_texts(ast.parse(path.read_text()))
        if SHELL_WRITER.search(re.split(r"sync -[df]", text)[-1])
    }
    assert writers == {"quorate/remote/disk_sync.py", *OTHER_NODE_WRITERS}


def test_no_module_takes_an_unreadable_path_for_a_missing_one() -> None:
    assert {
        str(path.relative_to(ROOT))
        for package in ("quorate", "activities", "workflows", "worker")
        for path in (ROOT / package).rglob("*.py")
        if re.search(r"\.(exists|is_file|is_dir)\(\)", path.read_text())
    } == {"worker/state/operation_record.py"}, (
        "use activities/path_checks.py"
    )  # that one asks the entries of os.scandir


def test_only_model_and_adapters_know_the_kind_of_a_store() -> None:
    found = [
        f"{path.relative_to(ROOT)}:{node.lineno}"
        for package in ("quorate", "activities", "workflows", "worker")
        for path in (ROOT / package).rglob("*.py")
        if not str(path.relative_to(ROOT)).startswith(KNOW_STORE_KINDS)
        and re.search(r"\.(s3|azure|directory)\b", text := path.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Attribute) and STORE_KIND.search(ast.unparse(node))
    ]
    assert found == []


def test_wiring_has_no_statement_that_branches_loops_or_catches() -> None:
    module = ast.parse((ROOT / "worker/runtime/wiring.py").read_text())
    nodes = (node for each in ast.walk(module) if isinstance(each, ast.FunctionDef) for node in ast.walk(each))
    assert [node.lineno for node in nodes if isinstance(node, ast.If | ast.For | ast.While | ast.Try)] == []


@pytest.mark.parametrize(
    ("command", "needed", "needless"),
    [
        ("backup demo", "temporalio.client", ADAPTER_MODULES | PLAN_MODULES),
        ("operations ls", "worker.service.json.operations", ADAPTER_MODULES | PLAN_MODULES | CLUSTER_MODULES),
        ("operations show latest", "worker.runtime.store_wiring", CLUSTER_MODULES),
        ("audit show latest", "worker.runtime.store_wiring", CLUSTER_MODULES | {"quorate.engine.plan"}),
        ("audit verify latest", "worker.runtime.store_wiring", CLUSTER_MODULES | {"quorate.engine.plan"}),
        ("snapshots ls", "worker.runtime.store_wiring", CLUSTER_MODULES | {"quorate.engine.plan"}),
        ("drill ls", "quorate.drill.coverage", CLUSTER_MODULES | ADAPTER_MODULES | {"quorate.engine.plan"}),
        (
            "restore unknown",  # it ends before it asks a node
            "worker.service.operations.plan_and_run",
            {
                "botocore",
                "paramiko",
                "activities.undelete",
                "activities.drill",
                "activities.rolling",
                "quorate.report",
            },
        ),
    ],
)
def test_command_loads_no_needless_module(tmp_path: Path, command: str, needed: str, needless: set[str]) -> None:
    config = tmp_path / "quorate.yaml"
    config.write_text(INVENTORY.format(state=tmp_path, store=tmp_path))
    record = tmp_path / "operations" / "drill-01JD0000000000000000000000"
    record.mkdir(parents=True)
    (record / "outcome.json").write_text('{"outcome": "passed"}')
    loaded = list_loaded_modules(config, command)
    assert loaded & {needed, *needless, *DAEMON_MODULES, "rich"} == {needed}


def test_unchanged_html_report_is_verified_without_jinja(tmp_path: Path) -> None:
    config = tmp_path / "quorate.yaml"
    config.write_text(INVENTORY.format(state=tmp_path, store=tmp_path))
    loaded = list_loaded_modules(config, f"report verify {GOLDEN / 'drill.html'}")
    assert loaded & {"quorate.report.seal", "jinja2", "markupsafe"} == {"quorate.report.seal"}
