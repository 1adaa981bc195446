"""K3s has an encryption file of its own with a KMS plugin. An undelete restarts it once, or not at all."""

import json
import re

import pytest

from deploy.lab.add_ons import KMS_SOCKET, run_kms_plugin
from deploy.lab.quorate_yaml import build_tool_entry
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.k3s_lab import run_k3s_lab
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.mistakes.application import Shop
from tests.support.mistakes.small_cluster import SmallCluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
# The keys of K3s stay, because they have encrypted its first Secrets.
USE_OWN_FILE = f"""
mkdir -p /etc/rancher/k3s/config.yaml.d && cd /etc/rancher/k3s/config.yaml.d
sed 's|"providers":\\[|&{{"kms":{{"apiVersion":"v2","name":"lab","endpoint":"unix://{KMS_SOCKET}"}}}},|' \
    /var/lib/rancher/k3s/server/cred/encryption-config.json >/etc/own-encryption.json
echo 'kube-apiserver-arg+: [encryption-provider-config=/etc/own-encryption.json]' >kms.yaml
grep -q kms /etc/own-encryption.json && systemctl restart k3s
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    for lab in run_k3s_lab("km", members=1):
        with run_kms_plugin(lab, print):
            run_on_node(lab, USE_OWN_FILE)
            with begin_journey(lab, tmp_path_factory.mktemp("kms"), etcd=build_tool_entry(lab.spec)) as journey:
                journey.protect()
                shop = Shop(lab, "shop", [])
                shop.kubectl("-n default create secret generic kept --from-literal=a=b")
                shop.kubectl("create namespace shop")
                shop.kubectl("create secret generic other --from-literal=a=b")
                shop.kubectl("create secret generic db --from-literal=password=plugh")
                yield SmallCluster(journey, shop)


def count_starts(cluster):
    return int(run_on_node(cluster.shop.lab, "journalctl -u k3s | grep -c 'Starting k3s v'"))


def test_secret_comes_back_without_a_restart(cluster):
    before, starts = cluster.read_object("secret/db"), count_starts(cluster)
    assert 'provider_name="lab"' in cluster.shop.kubectl("get --raw /metrics")
    cluster.shop.kubectl("delete secret/db")
    cluster.undelete("secret/db")
    after = cluster.read_object("secret/db")
    assert (after["metadata"]["uid"], after["data"]) == (before["metadata"]["uid"], before["data"])
    assert count_starts(cluster) == starts > 0


def test_namespace_with_an_owner_comes_back_with_one_restart(cluster):
    shop = cluster.shop
    shop.kubectl("create deployment web --image none --replicas 0")
    wait_until(lambda: cluster.read_object("replicasets")["items"], poll_s=0.5)
    before, starts = cluster.read_object("secret/db"), count_starts(cluster)
    shop.kubectl("delete namespace shop")
    cluster.undelete()
    after = cluster.read_object("secret/db")
    assert (after["metadata"]["uid"], after["data"]) == (before["metadata"]["uid"], before["data"])
    assert count_starts(cluster) == starts + 1


def test_secret_with_a_mark_that_only_the_api_server_can_see_is_removed_again(cluster):
    shop = cluster.shop
    shop.patch("secret/other", metadata={"finalizers": ["example.com/slow"]})
    shop.kubectl("delete secret/other --wait=false")
    shop.patch("secret/other", metadata={"finalizers": None})
    message = json.dumps(cluster.undelete("secret/other", exit_code=9))
    cluster.undelete(f"secret/other {re.search(r'--revision [0-9]+', message)[0]}")
    assert "deletionTimestamp" not in cluster.read_object("secret/other")["metadata"]
