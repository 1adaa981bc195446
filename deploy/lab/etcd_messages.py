"""The messages of etcd's gRPC API that the lab uses. They are its own: checkers share no code with Quorate."""

from typing import TYPE_CHECKING

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

if TYPE_CHECKING:
    from google.protobuf.message import Message

Field = descriptor_pb2.FieldDescriptorProto
HEADER = "1 Header header"
# Number, type and name of each field, as in etcd's rpc.proto. A type with [] is repeated; an enum is a number.
MESSAGES = {
    "Header": "1 uint64 cluster_id, 2 uint64 member_id, 3 int64 revision",
    "KeyValue": "1 bytes key, 3 int64 mod_revision, 5 bytes value, 6 int64 lease",
    "RangeRequest": "1 bytes key, 2 bytes range_end, 3 int64 limit, 4 int64 revision, 7 bool serializable, "
    "9 bool count_only",
    "RangeResponse": f"{HEADER}, 2 KeyValue[] kvs, 3 bool more, 4 int64 count",
    "PutRequest": "1 bytes key, 2 bytes value, 3 int64 lease",
    "PutResponse": HEADER,
    "DeleteRangeRequest": "1 bytes key, 2 bytes range_end",
    "DeleteRangeResponse": HEADER,
    "RequestOp": "2 PutRequest request_put, 3 DeleteRangeRequest request_delete_range",
    "TxnRequest": "2 RequestOp[] success",
    "TxnResponse": HEADER,
    "CompactRequest": "1 int64 revision, 2 bool physical",
    "CompactResponse": HEADER,
    "LeaseGrantRequest": "1 int64 TTL",
    "LeaseGrantResponse": f"{HEADER}, 2 int64 ID",
    "Member": "1 uint64 ID, 2 string name, 3 string[] peerURLs, 4 string[] clientURLs, 5 bool isLearner",
    "MemberListRequest": "1 bool linearizable",
    "MemberListResponse": f"{HEADER}, 2 Member[] members",
    "StatusRequest": "",
    "StatusResponse": f"{HEADER}, 2 string version, 3 int64 dbSize, 4 uint64 leader, 9 int64 dbSizeInUse, "
    "12 int64 dbSizeQuota",
    "HashKVRequest": "1 int64 revision",
    "HashKVResponse": f"{HEADER}, 2 uint32 hash",
    "AlarmMember": "1 uint64 memberID, 2 int32 alarm",
    "AlarmRequest": "",  # it asks for all alarms
    "AlarmResponse": f"{HEADER}, 2 AlarmMember[] alarms",
}


def build_pool() -> descriptor_pool.DescriptorPool:
    file = descriptor_pb2.FileDescriptorProto(name="lab.proto", syntax="proto3")
    for message, fields in MESSAGES.items():
        file.message_type.add(name=message, field=[build_field(*each.split()) for each in fields.split(",") if each])
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return pool


def build_field(number: str, written_type: str, name: str) -> Field:
    kind = written_type.removesuffix("[]")
    label = Field.LABEL_OPTIONAL if kind == written_type else Field.LABEL_REPEATED
    if kind in MESSAGES:
        return Field(name=name, number=int(number), label=label, type=Field.TYPE_MESSAGE, type_name=kind)
    return Field(name=name, number=int(number), label=label, type=getattr(Field, f"TYPE_{kind.upper()}"))


POOL = build_pool()


def create_message(name: str) -> Message:
    return message_factory.GetMessageClass(POOL.FindMessageTypeByName(name))()
