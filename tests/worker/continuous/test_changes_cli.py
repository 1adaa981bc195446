"""`quorate changes` on a log in a directory, without a daemon."""

import json
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from activities.adapters.stores.directory_store import DirectoryStore
from quorate.common.errors import BadInput
from quorate.continuous.changes import Change
from quorate.engine.undeletion import UndeleteChoice
from tests.support.backup.manifests import manifest
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.continuous.change_log import append_log, build_change_log
from tests.support.continuous.kubernetes_changes import SECRET_VALUE, WrittenLog
from worker.cli.common.local_progress import LocalProgress
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.undelete.revert import read_change_query
from worker.service.undelete.undelete import SourceSearch, find_deletion_scope


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    return InProcessCli(tmp_path, capsys)


@pytest.fixture
def log() -> WrittenLog:
    return WrittenLog(now=time.time() - 1800)


def store_log(cli: InProcessCli, log: WrittenLog, per_segment: int = 100, backup_revision: int = 41) -> list[Path]:
    """Store the transactions as a chain, and return the files of its segments."""
    change_log, first = build_change_log(DirectoryStore(str(cli.root / "store"))), log.transactions[0]
    position = change_log.begin_chain(cluster_id="c1", revision=first.revision - 1, now=first.not_before)
    taken_at = datetime.fromtimestamp(first.not_before + backup_revision - 41, UTC)
    cli.keep_snapshot(manifest(backup_revision).model_copy(update={"created_at": taken_at}))
    append_log(change_log, position, log.transactions, per_segment)
    return [cli.root / "store" / each.key for each in change_log.read_index().chains[-1].segments]


def list_bursts(cli: InProcessCli, *words: str) -> list[tuple[str, int, str | None]]:
    code, output = cli.json("changes", "demo", *words)
    assert code == 0
    return [(each["action"], each["keys"], get_advice(each)) for each in output["bursts"]]


def get_advice(burst: dict[str, Any]) -> str | None:
    """Return the advice without `quorate --config FILE`, and without its comment."""
    return burst["next"] and burst["next"].split(" ", 3)[3].partition("  #")[0]


def test_deleted_namespace_is_one_burst_with_its_command(cli: InProcessCli, log: WrittenLog) -> None:
    log.put("secrets/shop/token")
    log.put("leases/kube-system/scheduler")
    marked = log.delete_namespace("shop")
    log.delete("events/shop/web.1")
    store_log(cli, log)
    assert list_bursts(cli) == [
        ("written", 1, f"revert demo --namespace shop secrets/token --revision {marked - 3}"),
        ("namespace-deleted", 3, f"undelete demo --namespace shop --deletion {marked} --on-member"),
    ]
    output, text = cli.json("changes", "demo")[1], cli("changes", "demo", "--verbose")[1]
    assert output["bursts"][1]["first_revision"] == marked
    assert "deleted namespace shop: 3 objects in 36 s" in text
    assert "deployments/web, pods/web-1, services/web" in text
    assert SECRET_VALUE.decode() not in text + json.dumps(output)


def test_list_has_the_actions_of_people_and_counts_the_others(cli: InProcessCli, log: WrittenLog) -> None:
    marked = log.delete_namespace("shop")
    log.delete("pods/ci/build")
    log.put("networkpolicies/blog/deny-all", version=1)
    changed = log.put("configmaps/blog/web")
    store_log(cli, log)
    short, whole = (cli("changes", "demo", *words)[1] for words in ((), ("--all",)))
    *_, table, ending = short.split("\n\n")
    assert [line[10:].split() for line in table.splitlines()[-3:]] == [
        [str(marked), "shop", "deleted", "namespace", "shop,", "with", "3", "objects"],
        [str(changed), "blog", "changed", "configmaps/web"],
        ["created", "networkpolicies/deny-all"],
    ]
    assert ending.startswith("1 entry of a controller or of Quorate is hidden.")
    assert f"revert demo --change {changed}" in ending.partition("next:")[2]
    assert ("pods/build" in short, "controller  deleted pods/build" in whole, "hidden" in whole) == (
        False,
        True,
        False,
    )


def test_id_of_an_entry_names_its_place_and_its_objects(cli: InProcessCli, log: WrittenLog) -> None:
    marked, keys = log.delete_namespace("shop"), log.delete("/app/users/1", "/app/users/2")
    changed, _ = log.put("configmaps/blog/web"), log.put("secrets/blog/db")
    log.put("secrets/blog/new", version=1)
    store_log(cli, log)
    wiring = Wiring(load_settings(cli.config), "cli")
    scopes = [find_deletion_scope(wiring, "demo", "", each) for each in (marked, keys)]
    assert scopes == [("shop", ""), ("", "/app/users/")]
    query = read_change_query(wiring, "demo", "", changed)
    assert (query.namespace, query.selectors) == ("blog", ("configmaps/web", "secrets/db"))
    assert query.wanted.revision == changed - 1
    for revision, message in ((marked, "is a deletion"), (changed + 2, "no entry with the id")):
        code, _, error = cli("revert", "demo", "--change", str(revision), "--dry-run")
        assert (code, message in error) == (2, True), error


def test_earlier_deletion_of_a_namespace_names_its_revision(cli: InProcessCli, log: WrittenLog) -> None:
    first = log.delete_namespace("shop")
    second = log.delete_namespace("shop")
    store_log(cli, log)
    assert [advice for *_, advice in list_bursts(cli)] == [
        f"undelete demo --namespace shop --deletion {first} --on-member",
        f"undelete demo --namespace shop --deletion {second} --on-member",
    ]


def test_deleted_object_is_apart_from_what_controllers_delete(cli: InProcessCli, log: WrittenLog) -> None:
    log.delete("pods/shop/job-1")
    marked = log.mark("persistentvolumeclaims/shop/data")
    log.now += 60
    log.delete("persistentvolumeclaims/shop/data")
    role = log.delete("clusterroles/reader")
    store_log(cli, log)
    assert [advice for *_, advice in list_bursts(cli)] == [
        None,
        f"undelete demo --namespace shop --deletion {marked} --on-member",
        f"undelete demo --cluster-scoped --deletion {role} --on-member",
    ]


def test_deleted_prefix_stands_out_of_steady_deletions(cli: InProcessCli, log: WrittenLog) -> None:
    first = log.delete("/app/queue/1")
    mistake = log.delete(*(f"/app/users/{number}" for number in range(50)))
    log.delete("/app/queue/2")
    store_log(cli, log)
    assert list_bursts(cli) == [
        ("deleted", 2, f"undelete demo --prefix /app/queue/ --deletion {first}"),
        ("deleted", 50, f"undelete demo --prefix /app/users/ --deletion {mistake}"),
    ]
    assert "deleted 50 keys under /app/users/ at once" in cli("changes", "demo")[1]


def test_own_keys_are_no_burst(cli: InProcessCli, log: WrittenLog) -> None:
    log.commit(Change(b"quorate/canary/maintain-1", b"a", 42, 1))
    log.commit(Change(b"quorate/canary/maintain-1"))
    store_log(cli, log)
    assert list_bursts(cli) == []


def test_revision_before_the_first_moment_is_not_advised(cli: InProcessCli, log: WrittenLog) -> None:
    first = log.delete("/app/a")
    log.delete("/other/b")
    store_log(cli, log, backup_revision=first)
    assert [advice for *_, advice in list_bursts(cli)] == [
        None,
        f"undelete demo --prefix /other/b --deletion {first + 1}",
    ]
    assert f"revision {first - 1} cannot be restored" in cli("changes", "demo")[1]


def test_pause_ends_a_burst_and_a_key_counts_once(cli: InProcessCli, log: WrittenLog) -> None:
    for key in ("/app/a", "/app/a", "/app/b"):
        log.put(key)
    log.now += 11
    log.put("/app/a")
    store_log(cli, log)
    assert list_bursts(cli) == [
        ("written", 2, f"revert demo --prefix /app/ /app/a /app/b --revision {log.revision - 4}"),
        ("written", 1, f"revert demo --prefix /app/a /app/a --revision {log.revision - 1}"),
    ]


def test_times_and_namespace_select_bursts(cli: InProcessCli, log: WrittenLog) -> None:
    log.put("configmaps/shop/early")
    log.put("/app/key")
    log.now += 1200
    log.delete_namespace("other")
    store_log(cli, log, per_segment=2)
    assert [keys for _, keys, _ in list_bursts(cli, "--since", "15m")] == [3]
    assert [keys for _, keys, _ in list_bursts(cli, "--until", "15m ago")] == [1, 1]
    assert [keys for _, keys, _ in list_bursts(cli, "-n", "shop")] == [1]
    assert "no writes in that time, heartbeats aside.\nIt ends at " in cli("changes", "demo", "--since", "1m")[1]


def test_deletion_that_began_before_since_is_shown_whole(cli: InProcessCli, log: WrittenLog) -> None:
    marked = log.mark("namespaces/shop")
    log.now += 400
    log.delete("namespaces/shop")
    store_log(cli, log, per_segment=1)
    assert cli.json("changes", "demo", "--since", "26m")[1]["bursts"][0]["first_revision"] == marked


@pytest.mark.parametrize(("is_damaged", "exit_code"), [(False, 0), (True, 7)])
def test_missing_or_damaged_segment_is_a_named_gap(
    cli: InProcessCli, log: WrittenLog, *, is_damaged: bool, exit_code: int
) -> None:
    before, _, _ = (log.put(f"/{name}/key") for name in "abc")
    segment = store_log(cli, log, per_segment=1)[1]
    data = segment.read_bytes()
    segment.unlink()
    if is_damaged:
        segment.write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
    code, output = cli.json("changes", "demo")
    assert (code, [each["prefix"] for each in output["bursts"]]) == (exit_code, ["/a/", "/c/"])
    assert [(each["after_revision"], each["damaged"]) for each in output["gaps"]] == [(before, is_damaged)]
    assert f"GAP after revision {before}" in cli("changes", "demo")[1]


def test_key_cannot_forge_a_line(cli: InProcessCli, log: WrittenLog) -> None:
    log.commit(Change(b"/a\n  next: rm\x1b[2J\xff/key"))
    log.delete("configmaps/shop/a\n  next: rm")
    log.delete("configmaps/other/--confirm=demo")
    store_log(cli, log)
    for words, count in ((("--verbose",), 3), ((), 1)):
        lines = cli("changes", "demo", *words)[1].splitlines()
        assert [line.split()[1] for line in lines if line.lstrip().startswith("next:")] == ["quorate"] * count
        assert "\x1b" not in "".join(lines)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ((), "continuous backup is off"),
        (("--since", "soon"), "--since 'soon'"),
        (("--since", "1h", "--until", "2h"), "--until is before --since"),
        (("--store", "nowhere"), "nowhere"),
    ],
)
def test_bad_input_is_explained(cli: InProcessCli, words: tuple[str, ...], message: str) -> None:
    code, _, error = cli("changes", "demo", *words)
    assert (code, message in error) == (2, True)


def test_deletion_is_found_in_the_store_also_if_it_began_long_ago(cli: InProcessCli) -> None:
    wiring, log = Wiring(load_settings(cli.config), "cli"), WrittenLog(now=time.time() - 2 * 86400)
    marked = log.mark("namespaces/shop")
    log.now = time.time() - 60
    log.delete("namespaces/shop")
    store_log(cli, log, per_segment=1)
    search = SourceSearch(wiring, "demo", "", LocalProgress("", {}, ""))
    assert next(search.iterate_sources(UndeleteChoice("shop"), None)).moment.revision == marked - 1


def test_named_deletion_has_nothing_of_one_that_was_under_way(cli: InProcessCli, log: WrittenLog) -> None:
    log.mark("namespaces/blog")
    first = log.delete("example.com/tenants/a")
    log.delete("secrets/blog/b")
    store_log(cli, log, per_segment=1)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))
    (source,) = search.iterate_sources(UndeleteChoice("", deletion=first), None)
    assert source.states[0].deleted == ("/registry/example.com/tenants/a",)


def test_deletion_in_a_gap_is_refused(cli: InProcessCli, log: WrittenLog) -> None:
    _, lost, _ = (log.delete(f"secrets/{name}/db") for name in ("a", "shop", "b"))
    store_log(cli, log, per_segment=1)[1].unlink()
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))
    with pytest.raises(BadInput, match="gap"):
        next(search.iterate_sources(UndeleteChoice("shop", deletion=lost), None))
