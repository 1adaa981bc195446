"""The files that the arguments of K3s and RKE2 name belong in the bundle."""

import pytest

from quorate.backup.bundle import find_argument_paths, find_referenced_paths
from quorate.backup.request import BundleRequest
from quorate.node.tar_archive import PackedFile

SERVER = BundleRequest(token="/srv/k3s/server/token")


def pack_text(text: str) -> tuple[PackedFile, ...]:
    return (PackedFile("/etc/rancher/k3s/config.yaml", 0o600, "root", "root", 0, 0, 0, text.encode()),)


@pytest.mark.parametrize(
    "text",
    [
        "kube-apiserver-arg:\n  - audit-policy-file=/srv/named\n",
        "kube-apiserver-arg+:\n  - '--audit-policy-file=/srv/named'  # a comment\n",
        'kubelet-arg: "config=/srv/named"\n',
        "kube-apiserver-arg: [v=2, audit-policy-file=/srv/named, audit-log-maxage=30]\n",
        "ExecStart=/usr/local/bin/k3s server --kube-apiserver-arg=audit-policy-file=/srv/named\n",
        "ExecStart=/usr/local/bin/k3s \\\n    server \\\n\t'--token-file' \\\n\t'/srv/named' \\\n",
        "K3S_TOKEN_FILE='/srv/named'\n",
    ],
)
def test_file_in_an_argument_is_found(text: str) -> None:
    assert find_argument_paths(SERVER, pack_text(text)) == {"/srv/named"}


@pytest.mark.parametrize(
    "text",
    [
        "kube-apiserver-arg: [audit-log-path=/srv/audit.log]\n",
        "kube-apiserver-arg: [encryption-provider-config=/srv/k3s/server/cred/encryption-config.json]\n",
        "kube-apiserver-arg: [client-ca-file=/srv/k3s/server/tls/client-ca.crt]\n",
        "# kubelet-arg: config=/srv/earlier\n",
        "ExecStartPre=/sbin/modprobe overlay\n",
    ],
)
def test_logs_programs_and_files_from_the_snapshot_are_left_out(text: str) -> None:
    assert find_argument_paths(SERVER, pack_text(text)) == set()


@pytest.mark.parametrize(
    "text",
    [
        "token: /abc",
        "etcd-s3-secret-key: /abc",
        "k3s server --token /abc --agent-token=/abc",
        "K3S_TOKEN=/abc",
        "keys:\n  - name: key1\n    secret: /abc=\n",
        "aadClientSecret: /abc",
        "secret_access_key: /abc",
    ],
)
def test_secret_that_begins_with_a_slash_is_no_path(text: str) -> None:
    assert find_argument_paths(SERVER, pack_text(text)) | find_referenced_paths(pack_text(text)) == set()


def test_arguments_are_not_searched_on_a_cluster_without_a_token() -> None:
    assert find_argument_paths(BundleRequest(), pack_text("--config=/srv/named")) == set()
