"""A cluster with its control plane: how it looks, comes back, and what belongs to it besides its data."""

import base64
from pathlib import Path

import pytest

from deploy.lab.lab import digest, load, wreck
from tests.support.e2e.api_servers import (
    ENCRYPTION_FILE,
    NEW_KEY,
    OLD_KEY,
    SECRETS_PATH,
    UNIT_FILE,
    api_client,
    is_api_server_ready,
    restart_api_servers,
    run_on_all_nodes,
    write_encryption_keys,
)
from tests.support.e2e.cluster_health import power_cycle_all_nodes, wait_until_healthy
from tests.support.e2e.drafted_inventory import draft_inventory, existing_credentials
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.undone_restore import cancel_during_step, read_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
WHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
TOOL = "/usr/local/bin/etcdutl"
TABLES = (
    "MEMBER ROLE HEALTH REVISION LAG DB IN USE OF QUOTA ALARMS VERSION",
    "NODE SSH ETCD UNIT DISK FREE FSYNC P99 CERTIFICATE ENDS",
    "NODE KUBE-APISERVER KUBE-CONTROLLER-MANAGER KUBE-SCHEDULER",
    "BACKUP AGE REVISION SIZE OUTCOME",
)


def test_inspect_shows_healthy_cluster_on_one_screen(whole: QuorateCli) -> None:
    names = [node.name for node in whole.lab.nodes]
    wait_until_healthy(whole)
    done = whole.run("inspect", whole.cluster)
    assert (done.returncode, done.stderr) == (0, "")
    lines = done.stdout.splitlines()
    head = [" ".join(line.split()) for line in lines]
    assert all(table in head for table in TABLES)
    assert all(sum(line.startswith(f"{name} ") for line in lines) == 3 for name in names)
    assert sum(" leader " in line for line in lines) == 1
    assert "no problems found" in lines
    assert any(line.startswith("etcd 3.6.") and " · Kubernetes 1." in line for line in lines)
    tables = done.stdout.partition("no problems found")[0].partition(f"{whole.cluster}  NOTE ")[0].splitlines()
    assert max(map(len, tables)) <= 120


def test_inspect_json_contains_what_the_screen_shows(whole: QuorateCli) -> None:
    wait_until_healthy(whole)
    answer = whole.json("inspect", whole.cluster)
    assert answer["findings"] == []
    assert {each["level"] for each in answer["advice"]} <= {"NOTE"}
    assert answer["kubernetes_nodes"] is not None
    assert len(set(answer["versions"]["kubernetes"].values())) == 1
    for member in answer["members"]:
        assert member["behind"] >= 0
        assert 0 < member["fsync_p99_s"] < 60
        assert 0 < member["machine"]["certificate"]["days_left"] < 400
        assert member["machine"]["disk_free_bytes"] > 0
        assert member["machine"]["memory_bytes"] > 0
        assert member["machine"]["cpus"] > 0


def test_init_drafts_inventory_of_lab_with_control_plane(whole: QuorateCli, tmp_path: Path) -> None:
    drawn = draft_inventory(whole.lab, tmp_path, *existing_credentials(whole.lab))
    assert (drawn.code, drawn.differing(whole.lab), drawn.said["findings"]) == (0, set(), [])


def test_control_plane_works_after_restore(whole: QuorateCli) -> None:
    load(whole.lab, 4)
    before = digest(whole.lab)
    assert before.objects > 100
    whole.backup()
    wreck(whole.lab, "quorum-loss")
    result = whole.restore()
    assert result["outcome"] == "restored"
    assert result["api_outage_s"] > 0
    assert digest(whole.lab) == before
    assert {step["id"] for step in result["steps"]} >= {"fence-api", "start-api", "verify-api"}
    power_cycle_all_nodes(whole)


@pytest.fixture(scope="module")
def encrypted(whole: QuorateCli) -> QuorateCli:
    """There is one Secret, and the backup has it."""
    write_encryption_keys(whole, OLD_KEY)
    run_on_all_nodes(
        whole,
        rf"sed -i 's|--allow-privileged=true|& \\\n    --encryption-provider-config={ENCRYPTION_FILE}|' {UNIT_FILE}",
    )
    restart_api_servers(whole)
    secret = {"metadata": {"name": "kept"}, "stringData": {"word": "xyzzy"}}
    api_client(whole).call("POST", SECRETS_PATH, {"apiVersion": "v1", "kind": "Secret", **secret})
    whole.backup()
    return whole


def test_undecryptable_secrets_are_reported_and_advice_fixes_them(encrypted: QuorateCli) -> None:
    whole = encrypted
    write_encryption_keys(whole, NEW_KEY)
    held = whole.restore(*WHY, exit_code=10)
    assert "some Secrets cannot be decrypted" in held["error"]["message"]
    assert "xyzzy" not in str(held)
    write_encryption_keys(whole, NEW_KEY, OLD_KEY)
    restart_api_servers(whole)
    assert whole.run("retry", held["operation"]).returncode == 0
    result = whole.json("watch", held["operation"])
    assert (result["outcome"], [each for each in result["findings"] if "decrypted" in each]) == ("restored", [])
    assert word(whole) == b"xyzzy"


def word(product: QuorateCli) -> bytes:
    return base64.b64decode(api_client(product).call("GET", f"{SECRETS_PATH}/kept")["data"]["word"])


def test_kept_data_is_restored_after_aborted_restore_with_clients_admitted(
    encrypted: QuorateCli,
) -> None:
    """Held where no rollback is left, aborted, taken over."""
    whole = encrypted
    write_encryption_keys(whole, NEW_KEY)
    held = whole.restore(*WHY, exit_code=10)["operation"]
    assert whole.json("abort", held, exit_code=10)["outcome"] == "held"
    refused = whole.json("plan", "restore", whole.cluster, "--from-kept", held, *WHY, exit_code=4)
    assert [gate["id"] for gate in refused["refusals"]] == ["claimed"]
    write_encryption_keys(whole, NEW_KEY, OLD_KEY)
    result = whole.restore("--from-kept", held, "--override-gate", "claimed", *WHY)
    assert (result["outcome"], word(whole)) == ("restored", b"xyzzy")
    assert whole.json("inspect", whole.cluster)["findings"] == []
    assert [whole.run("audit", "verify", each).returncode for each in (held, result["operation"])] == [0, 0]
    assert run_on_node(whole.lab, f"ls /var/lib/quorate/{whole.cluster}/claim 2>&1 || true").endswith(
        "No such file or directory"
    )


def listed(product: QuorateCli, number: int, url: str) -> bool:
    return url in run_on_node(product.lab, f"cat {UNIT_FILE}", number)


@pytest.fixture(scope="module")
def without(whole: QuorateCli) -> tuple[str, ...]:
    """The last member is gone for good, and what says so to a restore."""
    away = whole.lab.nodes[-1]
    whole.backup()
    gone = ("--without", away.name, *WHY)
    wreck(whole.lab, "stop-node", away.name)
    wait_until(lambda: whole.run("plan", "restore", whole.cluster, *gone).returncode == 0)
    return gone


def asked(product: QuorateCli, number: int) -> str:
    """The servers that the API server which runs was told."""
    words = run_on_node(product.lab, "tr '\\0' '\\n' </proc/$(pidof kube-apiserver)/cmdline", number)
    return next(word for word in words.splitlines() if word.startswith("--etcd-servers="))


def test_cancelled_restore_puts_back_etcd_server_lists_and_removes_tools(
    whole: QuorateCli, without: tuple[str, ...]
) -> None:
    staying = whole.lab.nodes[:-1]
    run_on_node(whole.lab, f"mv {TOOL} {TOOL}.away")
    try:
        before = [(read_node(whole, node), asked(whole, number)) for number, node in enumerate(staying)]
        cancel_during_step(whole, "unlist", staying[0], "cp", "-aL *", *without)
        assert all(is_api_server_ready(whole, number) for number, _ in enumerate(staying))
        assert [(read_node(whole, node), asked(whole, number)) for number, node in enumerate(staying)] == before
    finally:
        run_on_node(whole.lab, f"mv {TOOL}.away {TOOL}")


def test_restore_removes_lost_node_from_etcd_server_lists(whole: QuorateCli, without: tuple[str, ...]) -> None:
    """The last test of this lab: it ends with two members."""
    *staying, away = whole.lab.nodes
    result = whole.restore(*without)
    assert (result["outcome"], "unlist" in {step["id"] for step in result["steps"]}) == ("restored", True)
    assert not any(listed(whole, number, away.client_url) for number, _ in enumerate(staying))
    assert all(listed(whole, number, staying[0].client_url) for number, _ in enumerate(staying))
    assert any(f"{away.client_url} was removed from --etcd-servers" in each for each in result["findings"])
