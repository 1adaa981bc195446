"""The lab's own clients of etcd and of the API servers."""

from typing import TYPE_CHECKING

from deploy.lab.https import TIMEOUT_S, Caller, Identity

if TYPE_CHECKING:
    from deploy.lab.etcd_grpc import GrpcCaller
    from deploy.lab.spec import Lab

    EtcdCaller = Caller | GrpcCaller


def etcd_identity(lab: Lab) -> Identity:
    return Identity(lab.etcd.ca, lab.etcd.cert, lab.etcd.key)


def api_identity(lab: Lab) -> Identity:
    """The administrator's, also kept beside the kubeconfig."""
    folder = lab.folder / "pki" / "kubernetes"
    return Identity(str(folder / "ca.crt"), str(folder / "admin.crt"), str(folder / "admin.key"))


def connect_etcd(lab: Lab, url: str, timeout_s: float = TIMEOUT_S) -> EtcdCaller:
    """Connect to a member. A distribution may have no JSON gateway at its client port."""
    if lab.spec.control_plane != "distribution":
        return Caller(url, etcd_identity(lab), timeout_s)
    from deploy.lab.etcd_grpc import (
        GrpcCaller,
    )  # late: grpc reads its settings from the environment when it is loaded

    return GrpcCaller(url, etcd_identity(lab), timeout_s)
