"""Learn from its answers which S3 features a store supports, because many differ from Amazon's."""

import base64
import hashlib
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

NOT_IMPLEMENTED = frozenset({"NotImplemented", "XNotImplemented"})
REFUSAL_CODES = NOT_IMPLEMENTED | {
    "InvalidArgument",
    "InvalidRequest",
}  # the error names the header; a wrong checksum has other codes


@dataclass(slots=True)
class StoreFeatures:
    """The features of one store, shared by all its users. Each counts as supported until the store refuses it.

    `create_only`: the store refuses to overwrite an object (`If-None-Match: *`). `crc32`: it accepts this checksum;
    otherwise MD5 is used, which S3 has supported from its beginning.
    """

    create_only: bool = True
    crc32: bool = True
    tried: bool = False
    has_archive: bool = False  # a listing has shown an archived object
    versions_refused_until: float = 0.0  # on the monotonic clock

    def asked[T](self, ask: Callable[[], T]) -> T:
        """Send the request. Repeat it with fewer headers for as long as the store refuses one of them."""
        while True:
            before = self.create_only, self.crc32
            try:
                return ask()
            except ClientError as error:
                if before == (self.create_only, self.crc32):  # otherwise another thread has learnt it meanwhile
                    self.learn(error)
                if before == (self.create_only, self.crc32):
                    raise

    def learn(self, error: ClientError) -> None:
        """Note the refused header, if it is optional."""
        answer = error.response.get("Error", {})
        code, said = str(answer.get("Code", "")), " ".join(map(str, answer.values())).lower()
        if code not in REFUSAL_CODES:
            return
        if self.crc32 and "checksum" in said:
            self.crc32 = False
        elif self.create_only and ("if-none-match" in said or code in NOT_IMPLEMENTED):
            self.create_only = False
        elif code in NOT_IMPLEMENTED:
            self.crc32 = False

    @property
    def condition(self) -> dict[str, Any]:
        return {"IfNoneMatch": "*"} if self.create_only else {}

    def checksum(self, data: bytes | bytearray) -> dict[str, Any]:
        """Return the checksum header with which the store verifies the received bytes."""
        if self.crc32:
            return {"ChecksumCRC32": encode_base64(zlib.crc32(data).to_bytes(4, "big"))}
        return {"ContentMD5": compute_md5(data)}


def use_md5_checksum(request: Any, **_: Any) -> None:
    """Replace the CRC32 that botocore adds to a request that needs a checksum. Every store takes MD5."""
    for name in ("x-amz-checksum-crc32", "x-amz-sdk-checksum-algorithm", "Content-MD5"):
        del request.headers[name]
    request.headers["Content-MD5"] = compute_md5(request.body)


def compute_md5(data: bytes | bytearray) -> str:
    return encode_base64(hashlib.md5(data, usedforsecurity=False).digest())


def encode_base64(digest: bytes) -> str:
    return base64.b64encode(digest).decode()
