"""The exact undelete avoids its four traps, refuses what it cannot do, and survives its daemon."""

import json
from base64 import b64encode

import pytest

from deploy.lab.ready import connect_etcd
from tests.support.e2e.api_servers import (
    ENCRYPTION_FILE,
    NEW_KEY,
    OLD_KEY,
    restart_api_servers,
    write_encryption_keys,
)
from tests.support.e2e.inventory_edits import temporary_fields
from tests.support.e2e.lab_histories import record_history
from tests.support.e2e.logging_sudo import record_sudo
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.mistakes.seeds import OWNED, delete_by_label, delete_namespace
from tests.support.mistakes.small_cluster import run_small_cluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    yield from run_small_cluster("eu", tmp_path_factory.mktemp("exact"))


def read_controller_state(cluster):
    return run_on_node(cluster.shop.lab, "systemctl is-active kube-controller-manager || true").strip()


def test_staged_and_paused_rollouts_stay_as_they_were_also_after_a_compaction(cluster):
    """A controller that saw the StatefulSet before its revisions would give its pod the new version."""
    shop = cluster.shop
    shop.patch("statefulset/cache", spec={"updateStrategy": {"rollingUpdate": {"partition": 1}}})
    shop.kubectl("set env statefulset/cache MODE=untried")
    shop.kubectl("rollout pause deployment/web")
    wait_until(lambda: len(cluster.read_object("controllerrevisions")["items"]) == 2, poll_s=0.5)
    shop.before = shop.dump()
    delete_namespace(shop)
    cluster.journey.wait_for_change_log(last := cluster.journey.journal.write_keys())
    connect_etcd(shop.lab, shop.lab.nodes[0].client_url).call(
        "POST", "/v3/kv/compaction", {"revision": last.revision}
    )

    operation = cluster.undelete()["operation"]

    record_history(cluster.cli, "undelete", "fenced")
    assert (shop.list_differences(), shop.restores) == (set(), [])
    assert cluster.read_object("pod/cache-0")["spec"]["containers"][0]["env"] == [{"name": "MODE", "value": "good"}]
    # The race is rare, so the order is checked too: no controller has acted before the last record was written.
    account, database = (
        int(cluster.read_object(each)["metadata"]["resourceVersion"]) for each in ("cm/kube-root-ca.crt", "db/orders")
    )
    assert account > database
    assert (
        cluster.find_stored_values("token-of-the-shop", b64encode(b"token-of-the-shop").decode(), "last-year") == []
    )
    assert cluster.cli.run("audit", "verify", operation).returncode == 0
    assert f"| Nodes | {shop.lab.nodes[0].name} |" in cluster.cli.run("report", operation, "-f", "md").stdout
    assert cluster.undelete()["outcome"] == "unchanged"


def test_garbage_collector_keeps_what_a_restored_owner_owns(cluster):
    """A collector that remembered the deleted owner would delete the Secret when it looks at it again."""
    shop = cluster.shop
    shop.kubectl("delete db/orders")
    shop.wait_until_missing(*OWNED)
    cluster.undelete("db/orders")
    owners = cluster.read_object("secret/orders")["metadata"]["ownerReferences"]
    absent = {"apiVersion": "v1", "kind": "ConfigMap", "name": "none", "uid": "none"}
    shop.patch("secret/orders", metadata={"ownerReferences": [*owners, absent]})
    wait_until(lambda: "none" not in shop.dump().get("secret/orders", {}).values(), poll_s=0.5)
    assert (shop.list_differences(), shop.restores) == (set(), [])


def test_node_port_is_allocated_again_and_what_the_service_owns_gets_its_new_uid(cluster):
    shop, service = cluster.shop, cluster.read_object("service/web")
    owner = {"apiVersion": "v1", "kind": "Service", "name": "web", "uid": service["metadata"]["uid"]}
    part = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tls", "ownerReferences": [owner]}}
    shop.kubectl("create -f -", text=json.dumps(part))
    shop.kubectl("delete service/web")
    shop.wait_until_missing("secret/tls")
    cluster.undelete("service/web")
    with pytest.raises(AssertionError, match="already allocated"):
        shop.kubectl(
            f"-n default create service nodeport new --tcp=80 --node-port={service['spec']['ports'][0]['nodePort']}"
        )
    uid = cluster.read_object("service/web")["metadata"]["uid"]
    assert cluster.read_object("secret/tls")["metadata"]["ownerReferences"] == [owner | {"uid": uid}]
    shop.patch("secret/tls", metadata={"ownerReferences": None})


def test_each_named_object_comes_from_before_its_own_last_deletion(cluster):
    shop = cluster.shop
    shop.kubectl("delete secret/tls")
    shop.patch("configmap/web", data={"size": "newer"})
    shop.before = shop.dump()
    shop.kubectl("delete configmap/web")
    assert [each["name"] for each in cluster.undelete("configmaps secret/tls")["created"]] == ["tls", "web"]
    assert shop.list_differences() == set()


def test_encrypted_secret_comes_from_before_its_mark(cluster):
    cluster.shop.kubectl("delete secret/web --cascade=foreground")
    assert [each["name"] for each in cluster.undelete()["created"]] == ["web"]
    assert cluster.shop.list_differences() == set()


def test_encrypted_secret_comes_back_behind_a_logging_sudo_only_with_consent(cluster):
    cluster.shop.kubectl("delete secret/web")
    cluster.wait_for_log()
    with record_sudo(cluster.shop.lab) as is_logged:
        refused = cluster.cli.json("undelete", "prod", "--namespace", "shop", "--dry-run", exit_code=4)
        assert (refused["error"]["kind"], is_logged("EncryptionConfiguration")) == ("sudo-logged", False)
        assert [each["name"] for each in cluster.undelete()["created"]] == ["web"]
        assert is_logged("EncryptionConfiguration")


def test_token_comes_back_with_its_account_and_is_renewed_for_a_replaced_one(cluster):
    shop, metadata = cluster.shop, {"name": "ci", "annotations": {"kubernetes.io/service-account.name": "ci"}}
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata,
        "type": "kubernetes.io/service-account-token",
    }
    shop.kubectl("create serviceaccount ci")
    shop.kubectl("create -f -", text=json.dumps(secret))
    wait_until(lambda: "data" in cluster.read_object("secret/ci"), poll_s=0.5)
    token = cluster.read_object("secret/ci")["data"]["token"]
    shop.kubectl("delete serviceaccount/ci")
    shop.wait_until_missing("secret/ci")
    cluster.undelete("secret/ci")
    assert cluster.read_object("secret/ci")["data"]["token"] == token

    shop.kubectl("delete serviceaccount/ci")
    shop.wait_until_missing("secret/ci")
    shop.kubectl("create serviceaccount ci")
    assert [each["fields"] for each in cluster.undelete("secret/ci", exit_code=3)["lost"]] == [["data.token"]]
    assert cluster.read_object("secret/ci")["data"]["token"] != token
    shop.before = shop.dump()


def test_record_with_a_lost_key_is_refused_and_is_removed_if_only_the_server_lacks_the_key(cluster):
    shop, cli = cluster.shop, cluster.cli
    write_encryption_keys(cli, NEW_KEY, OLD_KEY)
    restart_api_servers(cli)
    shop.kubectl("create secret generic rotated --from-literal=a=b")
    shop.kubectl("delete secret/rotated service/web")
    # The name stays, and the key is another one.
    run_on_node(shop.lab, f"sed -i '0,/secret: .*/s//secret: {b64encode(b'x' * 32).decode()}/' {ENCRYPTION_FILE}")
    restart_api_servers(cli)
    error = cluster.undelete(exit_code=4)["error"]
    assert "records-unreadable: secret/rotated" in error["message"]
    assert "--through-api" in error["next"]

    write_encryption_keys(cli, NEW_KEY, OLD_KEY)  # the running server has not read this file
    assert cluster.undelete(exit_code=9)["created"] == []
    assert shop.list_differences() == {("service/web", "missing")}
    assert "secret/rotated" not in shop.dump()
    assert read_controller_state(cluster) == "active"

    restart_api_servers(cli)
    assert [each["name"] for each in cluster.undelete()["created"]] == ["rotated", "web"]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("secret/never", "has no secret/never in shop"),
        ("--revision 2", "does not reach back"),
        ("--deletion 99999999", "ends with revision"),
    ],
)
def test_what_no_state_has_is_refused(cluster, words, message):
    assert message in cluster.undelete(words, exit_code=2)["error"]["message"]


def test_undelete_survives_a_killed_daemon_in_every_step(cluster):
    shop, cli = cluster.shop, cluster.cli
    shop.kubectl("create configmap slow")
    shop.patch("configmap/slow", metadata={"finalizers": ["example.com/slow"]})
    shop.kubectl("delete namespace shop --wait=false")
    with cluster.start_operation("undelete", "--namespace", "shop") as operation:
        cli.kill("daemon")
        shop.patch("configmap/slow", metadata={"finalizers": None})
        for step, word in (
            ("fence", "grant"),
            ("write", "service/web"),
            ("restart", "stop"),
            ("lift", "txn"),
            ("compare", "create"),
        ):
            cluster.journey.start_daemon()
            cluster.kill_daemon_at(operation, step, word)
    cluster.journey.start_daemon()
    assert cli.json("watch", operation)["outcome"] == "undeleted"
    assert (shop.list_differences(), shop.restores) == (set(), [])
    assert (cluster.list_timers(), cluster.list_fence_objects()) == ([], [])


def test_user_without_the_right_to_fence_stops_the_controller_manager(cluster, tmp_path):
    shop, cli = cluster.shop, cluster.cli
    rule = {"apiGroups": ["", "apps", "coordination.k8s.io", "shop.example.com"], "resources": ["*"], "verbs": ["*"]}
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "narrow"}}
    shop.kubectl("create -f -", text=json.dumps(role | {"rules": [rule]}))
    shop.kubectl("-n default create serviceaccount narrow")
    shop.kubectl("create clusterrolebinding narrow --clusterrole narrow --serviceaccount default:narrow")
    kubeconfig = json.loads(shop.kubectl("config view --flatten -o json"))
    kubeconfig["users"][0]["user"] = {"token": shop.kubectl("-n default create token narrow").strip()}
    (path := tmp_path / "narrow").write_text(json.dumps(kubeconfig))
    path.chmod(0o600)
    shop.kubectl("delete db/orders")
    shop.wait_until_missing(*OWNED)
    with temporary_fields(cli, {"clusters": {"prod": {"kubernetes": {"kubeconfig": f"file:{path}"}}}}):
        assert "Stop the operators" in cli.run("undelete", "prod", "-n", "shop", "--dry-run").stdout
        assert "pause" in {step["id"] for step in cluster.undelete()["steps"]}
    assert (shop.list_differences(), read_controller_state(cluster)) == (set(), "active")


def test_object_of_a_pipeline_stays_and_its_fields_are_named(cluster):
    shop, deployment = cluster.shop, cluster.read_object("deployment/web")
    delete_by_label(shop)
    deployment["metadata"].pop("resourceVersion")
    deployment["spec"] |= {"minReadySeconds": 7, "paused": False}
    shop.kubectl("create -f -", text=json.dumps(deployment))
    result = cluster.undelete(exit_code=3)
    assert [(each["subject"], "spec.minReadySeconds" in each["fields"]) for each in result["lost"]] == [
        ("deployment.apps/web", True)
    ]
    report = cluster.cli.run("report", result["operation"], "-f", "md").stdout
    assert "| nothing is missing or different | deployment.apps/web | FAILED |" in report
    assert "| kept object | shop | secret/web |" in report
    assert "| Nodes | none |" in report  # no owner was written, so nothing has restarted
    cluster.run(result["next"])
    assert "minReadySeconds" not in cluster.read_object("deployment/web")["spec"]
