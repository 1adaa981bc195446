"""The wire format of protobuf, for messages whose definitions Quorate does not have.

The library `protobuf` reads such messages about as fast. But loading it takes 25 ms, which is a tenth of the time of
`quorate operations ls`, and it has no public function that writes a field by its number.
"""

from collections.abc import Iterator


def read_protobuf_integers(data: bytes) -> dict[int, int]:
    """Read the integers of a protobuf message by field number."""
    return {number: value for number, value in read_protobuf_fields(data) if isinstance(value, int)}


def read_protobuf_message(data: bytes, wanted: int) -> bytes:
    return next(
        (value for number, value in read_protobuf_fields(data) if number == wanted and isinstance(value, bytes)), b""
    )


def read_protobuf_fields(data: bytes, *, is_strict: bool = False) -> Iterator[tuple[int, int | bytes]]:
    """Read the fields of a protobuf message; these messages have only varints and lengths.

    A damaged message is read as far as possible. With `is_strict`, it raises ValueError at that place.
    """
    at, end = 0, len(data)
    while at < end:
        if at + 1 < end and (tag := data[at]) < 0x80 and (value := data[at + 1]) < 0x80:  # the usual, fast case
            at += 2
        else:
            try:
                tag, at = decode_varint(data, at)
                value, at = decode_varint(data, at)
            except IndexError:
                break
        match tag & 7:
            case 0:
                yield tag >> 3, value
            case 2:
                yield tag >> 3, data[at : at + value]
                at += value
            case _:
                break
    else:
        if at == end:
            return
    if is_strict:
        raise ValueError("the protobuf message is cut off or damaged")


def decode_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return the number and the offset behind it. Raise IndexError if it does not end, or has more than 64 bits."""
    number = data[at]
    if number < 0x80:
        return number, at + 1
    number &= 0x7F
    for shift in (7, 14, 21, 28, 35, 42, 49, 56):
        at += 1
        byte = data[at]
        if byte < 0x80:
            return number | byte << shift, at + 1
        number |= (byte & 0x7F) << shift
    if data[at + 1] != 1:
        raise IndexError(at)
    return number | 1 << 63, at + 2


def encode_varint(number: int) -> bytes:
    digits = []
    while number > 0x7F:
        digits.append(number & 0x7F | 0x80)
        number >>= 7
    digits.append(number)
    return bytes(digits)


def encode_protobuf_field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return encode_varint(number << 3) + encode_varint(value)
    return encode_varint(number << 3 | 2) + encode_varint(len(value)) + value
