"""etcd on machines of its own: its API servers are elsewhere, and another client writes into it as they do."""

import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab.https import Caller, NoAnswerError
from deploy.lab.lab import node_exec
from deploy.lab.ready import api_identity, api_ready
from quorate.backup.bundle import UNLISTED_API_SERVERS
from tests.support.e2e.drafted_inventory import draft_inventory, existing_credentials
from tests.support.e2e.etcd_keys import get_key, put_key
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.write_load import WriteLoad
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
MAPS = "/api/v1/namespaces/default/configmaps"
CACHED = f"{MAPS}?resourceVersion=0"
RESTART = ["systemctl", "restart", "kube-apiserver", "kube-controller-manager", "kube-scheduler"]


@pytest.fixture(scope="module")
def external() -> Iterator[QuorateCli]:
    """Three members, and one machine with a control plane and no etcd."""
    for made in run_lab("x", members=3, etcd="3.6", control_plane="external"):
        yield from run_daemon(made)


def api(quorate: QuorateCli) -> Caller:
    return Caller(quorate.lab.outside[0].api_url, api_identity(quorate.lab))


def made_map(quorate: QuorateCli, name: str) -> None:
    api(quorate).call("POST", MAPS, {"metadata": {"name": name}})


def listed(quorate: QuorateCli, path: str = MAPS) -> set[str]:
    """An API server that lists anew what it has in its cache says 429, to be asked again."""
    answer: dict[str, Any] = {}

    def answered() -> bool:
        with suppress(NoAnswerError):
            answer.update(api(quorate).call("GET", path))
        return bool(answer)

    wait_until(answered, poll_s=0.2)
    return {each["metadata"]["name"] for each in answer["items"]}


def take_degraded_backup(quorate: QuorateCli) -> None:
    """The inventory does not list the machine of the API server, so the bundle lacks its files."""
    assert quorate.json("backup", quorate.cluster, exit_code=3)["findings"] == [UNLISTED_API_SERVERS]


def test_init_marks_external_api_servers_as_a_decision(external: QuorateCli, tmp_path: Path) -> None:
    drawn = draft_inventory(external.lab, tmp_path, *existing_credentials(external.lab))
    assert (drawn.code, drawn.differing(external.lab)) == (0, set())
    (marked,) = [line for line in drawn.text.splitlines() if "api_urls" in line]
    assert "DECIDE: List every API server" in marked


def test_bundle_has_the_keys_of_a_listed_api_server(external: QuorateCli) -> None:
    (machine,) = external.lab.outside
    listed = {"name": machine.name, "host": machine.address, "unit": "kube-apiserver.service"}
    with temporary_cluster_fields(external, kubernetes={"api_servers": [listed]}):
        backup = external.backup()
        shown = external.run("snapshots", "show", backup["snapshot"]).stdout
    assert (backup["outcome"], machine.name in shown, "sa.key" in shown) == ("verified", True, True), shown


def test_unknown_external_api_servers_refuse_restore(external: QuorateCli) -> None:
    inventory = yaml.safe_load(external.config.read_text())
    del inventory["clusters"][external.cluster]["kubernetes"]
    config = external.config.with_name("unknowing.yaml")
    config.write_text(yaml.safe_dump(inventory))
    take_degraded_backup(external)
    plan = QuorateCli(external.lab, config).json("plan", "restore", external.cluster, *HEALTHY, exit_code=4)
    (gate,) = plan["refusals"]
    assert (gate["id"], gate["overridable"]) == ("unknown-clients", True)
    assert external.lab.outside[0].address in gate["evidence"]


def test_external_clients_cannot_write_before_restore_is_verified(external: QuorateCli) -> None:
    """Both hammer all the time; what they have written since the backup is gone from what they read."""
    made = external.lab
    made_map(external, "kept")
    put_key(external, "/client/kept")
    take_degraded_backup(external)
    made_map(external, "lost")
    put_key(external, "/client/lost")
    posts = (f"{made.outside[0].api_url}{MAPS}",)
    with (
        WriteLoad.of(made.etcd) as client,
        WriteLoad(posts, api_identity(made), {"metadata": {"generateName": "hammer-"}}) as server,
    ):
        result = external.restore(*HEALTHY)
        ended = time.time()
        wait_until(lambda: all(each.written[-1:] > [ended] for each in (client, server)), poll_s=0.1)
    for each in (client, server):
        each.check(external.trail(result["operation"]))
    assert {"lost", "kept"} & listed(external) == {"kept"}
    assert (get_key(external, "/client/kept"), get_key(external, "/client/lost")) == ("x", "")
    (left,) = result["findings"]
    assert f"the API servers at {made.outside[0].api_url} run on no node of this cluster" in left
    assert node_exec(made, made.outside[0].name, RESTART)[0] == 0
    wait_until(lambda: api_ready(made, made.outside[0].api_url), poll_s=0.2)
    made_map(external, "since")
    wait_until(lambda: {"since", "lost", "kept"} & listed(external, CACHED) == {"since", "kept"}, poll_s=0.2)
    assert external.json("inspect", external.cluster, "--wait")["findings"] == []
