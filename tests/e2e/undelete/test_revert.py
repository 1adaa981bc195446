"""`revert` and `undelete --through-api` write through a real API server, and say what is not back."""

from base64 import b64encode

import pytest

from tests.support.e2e.inventory_edits import temporary_fields
from tests.support.e2e.lab_histories import record_history
from tests.support.mistakes.seeds import (
    apply_wrong_values,
    delete_definition,
    list_advised_commands,
    recreate_in_part,
    uninstall_release,
)
from tests.support.mistakes.small_cluster import run_small_cluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
NAMES = "configmap/web secret/web deploy/web"
TOKENS = tuple(
    form for each in ("token-of-the-shop", "outdated-token") for form in (each, b64encode(each.encode()).decode())
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    yield from run_small_cluster("rv", tmp_path_factory.mktemp("revert"))


def test_revert_shows_the_difference_and_can_be_reverted(cluster):
    shop = cluster.shop
    apply_wrong_values(shop)
    screen = cluster.journey.type(f"quorate revert prod --namespace shop {NAMES} --dry-run").said
    assert "data.colour\n    - grey\n    + red" in screen
    assert "containers[0].env[0].value\n    - bad\n    + good" in screen
    assert [each for each in TOKENS if each in screen] == []

    for colour in ("red", "grey", "red"):
        result = cluster.revert(NAMES)
        assert (len(result["items"]), cluster.read_object("configmap/web")["data"]["colour"]) == (3, colour)
    record_history(cluster.cli, "revert", "reverted")
    wait_until(lambda: not shop.list_differences(), poll_s=0.5)
    cluster.wait_for_log()
    versions = cluster.cli.json("changes", "prod", "--namespace", "shop", "deploy/web")["versions"]
    assert [each["action"] for each in versions] == ["created", *["changed"] * 4]
    assert cluster.find_stored_values(*TOKENS) == []
    assert cluster.cli.run("report", result["operation"]).returncode == 0


def test_object_whose_content_changes_before_the_approval_is_left_alone(cluster):
    shop, cli = cluster.shop, cluster.cli
    shop.patch("configmap/web", data={"colour": "grey"})
    shop.patch("db/orders", spec={"restoreFrom": "wrong"})
    with (
        temporary_fields(cli, {"clusters": {"prod": {"approval": {"people": 2}}}}),
        cluster.start_operation(
            "revert", "--namespace", "shop", "cm/web", "database/orders", "--as", "ann"
        ) as operation,
    ):
        shop.patch("configmap/web", data={"size": "small"})
        shop.patch("db/orders --subresource=status", status={"restoreId": "later"})
        approve = (
            "approve",
            operation,
            "--digest",
            cli.json("operations", "show", operation)["digest"],
            "--as",
            "kim",
        )
        wait_until(lambda: cli.run(*approve).returncode == 0, poll_s=1)
        result = cli.json("watch", operation, exit_code=3)
    record_history(cli, "revert", "incomplete")
    assert result["findings"] == ["not reverted: configmaps/web: it has changed since the plan"]
    assert {path for _, path in shop.list_differences()} == {"data.colour", "data.size", "status.restoreId"}


def test_definition_is_reverted_from_its_stored_version(cluster):
    shop = cluster.shop
    shop.before = shop.dump()
    shop.patch(f"crd/{shop.definition}", spec={"names": {"categories": ["wrong"]}})
    (item,) = cluster.run(f"quorate revert prod --cluster-scoped crd/{shop.definition}")["items"]
    assert (item["fields"], shop.list_differences()) == (["spec.names.categories"], set())


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--namespace shop configmap/never", "has no configmap/never"),
        ("--namespace shop configmaps", "name the objects as KIND/NAME"),
        ("--namespace shop configmap/web --revision 2", "does not reach back"),
        ("--prefix /registry/configmaps/", "overlaps /registry/"),
        ("--prefix /app/ /other/key", "is no key under"),
    ],
)
def test_revert_refuses_bad_input(cluster, words, message):
    assert message in cluster.run(f"quorate revert prod {words}", exit_code=2)["error"]["message"]
    assert cluster.shop.list_differences() == set()


def list_content_differences(shop):
    """Uids are new on this way. The operator may be faster than the write of the status."""
    return {
        (name, path)
        for name, path in shop.list_differences()
        if not (
            path.endswith(".uid")
            or name.startswith("replicaset/")
            or "bound-by-controller" in path
            or (shop.restores and path == "status.restoreId")
        )
    }


@pytest.mark.parametrize("mistake", [delete_definition, uninstall_release])
def test_whole_cascade_comes_back_through_the_api(cluster, mistake):
    shop = cluster.shop
    wait_until(shop.is_known_to_garbage_collector, poll_s=1)
    shop.before = shop.dump()
    (command,) = list_advised_commands(cluster.journey, shop, [mistake])[:1]
    cluster.run(f"{command} --through-api")
    assert list_content_differences(shop) == set()


def test_way_through_the_api_fills_the_account_starts_a_paused_deployment_and_names_differences(cluster):
    shop = cluster.shop
    shop.kubectl("rollout pause deployment/web")
    shop.before = shop.dump()
    recreate_in_part(shop)
    lost = cluster.undelete("--through-api", exit_code=3)["lost"]
    assert list_content_differences(shop) == {(each["subject"], path) for each in lost for path in each["fields"]}
    assert [each["subject"] for each in lost] == ["namespace/shop", "secret/web", "configmap/web"]
