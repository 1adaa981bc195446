"""The requests of etcd's JSON gateway, sent by gRPC: the client port of K3s speaks nothing else."""

from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import grpc
from google.protobuf.json_format import MessageToDict, ParseDict

from deploy.lab.etcd_messages import create_message
from deploy.lab.https import NEAR_DSCP, TIMEOUT_S, NoAnswerError

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from deploy.lab.https import Identity

# The gateway's path, and etcd's service and method.
METHODS = {
    "/v3/kv/range": ("KV", "Range"),
    "/v3/kv/put": ("KV", "Put"),
    "/v3/kv/deleterange": ("KV", "DeleteRange"),
    "/v3/kv/txn": ("KV", "Txn"),
    "/v3/kv/compaction": ("KV", "Compact"),
    "/v3/lease/grant": ("Lease", "LeaseGrant"),
    "/v3/cluster/member/list": ("Cluster", "MemberList"),
    "/v3/maintenance/status": ("Maintenance", "Status"),
    "/v3/maintenance/hashkv": ("Maintenance", "HashKV"),
    "/v3/maintenance/alarm": ("Maintenance", "Alarm"),
}
OPTIONS = (
    ("grpc.max_receive_message_length", -1),
    ("grpc.use_local_subchannel_pool", 1),  # a new channel does not inherit the backoff of an older one
    ("grpc.enable_http_proxy", 0),
    ("grpc.dscp", NEAR_DSCP),
)


class GrpcCaller:
    """One connection to a member, used as a `Caller` is. Without an identity, it has no TLS."""

    def __init__(self, url: str, identity: Identity | None, timeout_s: float = TIMEOUT_S) -> None:
        self.url, self.timeout_s = url, timeout_s
        self.credentials = None
        if identity:
            ca, key, cert = (Path(path).read_bytes() for path in (identity.ca, identity.key, identity.cert))
            self.credentials = grpc.ssl_channel_credentials(ca, key, cert)
        self.channel: grpc.Channel | None = None

    def call(self, _method: str, path: str, body: Any = None) -> Any:
        """Return what the gateway would, as far as `etcd_messages` has the fields."""
        if path == "/health":
            self.call("POST", "/v3/kv/range", {"key": "AA=="})
            return {"health": "false" if self.call("POST", "/v3/maintenance/alarm").get("alarms") else "true"}
        service, name = METHODS[path]
        response = self.send(service, name, ParseDict(body or {}, create_message(f"{name}Request")))
        return MessageToDict(response, preserving_proto_field_name=True)

    def send(self, service: str, name: str, request: Message) -> Message:
        """Send one request. Once the caller is connected, several threads may do that at once."""
        channel = self.channel = self.channel or self.connect()
        send: Any = channel.unary_unary(f"/etcdserverpb.{service}/{name}", None, None)
        try:
            answer = send(request.SerializeToString(), timeout=self.timeout_s)
        except grpc.RpcError as error:
            self.close()
            raise NoAnswerError(f"{name} at {self.url}: {error.details()}") from error
        return create_message(f"{name}Response").FromString(answer)

    def connect(self) -> grpc.Channel:
        target = urlsplit(self.url).netloc
        if self.credentials:
            return grpc.secure_channel(target, self.credentials, OPTIONS)
        return grpc.insecure_channel(target, OPTIONS)

    def close(self) -> None:
        channel, self.channel = self.channel, None
        if channel:
            channel.close()
