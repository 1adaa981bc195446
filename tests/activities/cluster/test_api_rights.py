"""What API servers say of the rights that a restore is verified with, and of those on kubeadm's ConfigMap."""

from dataclasses import dataclass
from pathlib import Path
from typing import cast

import pytest

from activities.cluster.api_rights import ApiRights, read_kubeadm_config
from activities.cluster.queries import ForwardedApis, Tunnels
from quorate.common.errors import Denied, Forbidden, QuorateError, Refusal, Unreachable
from quorate.inventory.machines import EtcdSettings, Kubernetes
from quorate.ports import ApiServerClient, ApiServerClients
from tests.support.cluster.demo_cluster import inventory

URLS = ("https://10.0.0.1:6443", "https://10.0.0.2:6443")


@dataclass
class Server:
    trouble: QuorateError | None = None
    missing: tuple[str, ...] = ()

    def ready(self) -> None:
        if self.trouble:
            raise self.trouble

    def missing_rights(self) -> tuple[str, ...]:
        return self.missing

    def missing_kubeadm_rights(self) -> tuple[str, ...]:
        return ("get the ConfigMap kubeadm-config in kube-system",)

    def read_kubeadm_config(self) -> str:
        raise Forbidden("configmaps is forbidden")


@dataclass
class Servers:
    first: Server

    def at(self, _kubeconfig: str, url: str, _dial: str = "") -> ApiServerClient:
        return cast(ApiServerClient, self.first if url == URLS[0] else Server())


@pytest.mark.parametrize(
    ("server", "message"),
    [
        (Server(), ""),
        (Server(missing=("list nodes",)), f"{URLS[0]} does not allow this user to list nodes: "),
        (Server(Denied("it refuses the certificate")), "it refuses the certificate"),
        (Server(Unreachable("its etcd is gone"), missing=("list nodes",)), ""),
    ],
    ids=["all there", "one missing", "another user", "not ready"],
)
def test_missing_rights_are_reported_only_by_ready_api_server(tmp_path: Path, server: Server, message: str) -> None:
    kubernetes = Kubernetes(kubeconfig="file:/k", api_urls=URLS)
    demo = inventory(tmp_path).clusters["demo"].model_copy(update={"kubernetes": kubernetes})
    rights = ApiRights(ForwardedApis(cast(ApiServerClients, Servers(server)), cast(Tunnels, None)))
    found = rights.why_none("demo", demo)
    assert found.startswith(message)
    assert bool(found) is bool(message)


def test_right_to_kubeadms_configmap_is_needed_only_with_static_pods_and_not_for_a_restore(tmp_path: Path) -> None:
    kubernetes = Kubernetes(kubeconfig="file:/k", api_urls=URLS)
    units = inventory(tmp_path).clusters["demo"].model_copy(update={"kubernetes": kubernetes})
    pods = units.model_copy(update={"etcd": EtcdSettings(data_dir="/data", manifest="/manifests/etcd.yaml")})
    api = cast(ApiServerClient, Server())
    rights = ApiRights(ForwardedApis(cast(ApiServerClients, Servers(Server())), cast(Tunnels, None)))
    rights.check("demo", units, URLS[0], for_changes=True)
    assert (read_kubeadm_config(api, units), rights.why_none("demo", pods)) == ("", "")
    with pytest.raises(Refusal, match="may not get the ConfigMap kubeadm-config"):
        read_kubeadm_config(api, pods)
    with pytest.raises(Refusal, match="may not get the ConfigMap kubeadm-config"):
        rights.check("demo", pods, URLS[0], for_changes=True)
