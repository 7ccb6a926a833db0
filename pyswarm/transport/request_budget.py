"""Refuses a request that is small on the wire but huge once decoded.

An empty nested message takes two bytes, and becomes an object of several hundred. The values are therefore counted in
the wire format, before protobuf allocates anything."""

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import DecodeError

from pyswarm.errors import Invalid

MAX_VALUES = 2_000_000
MESSAGE_WEIGHT = 4
"""The number of values that a nested message or a map entry counts as, in addition to its fields."""
_VARINT, _DELIMITED = 0, 2
_FIXED_SIZES = {1: 8, 5: 4}
_TEXTS = (FieldDescriptor.TYPE_STRING, FieldDescriptor.TYPE_BYTES)


def check(descriptor: Descriptor, data: bytes) -> None:
    """Raise Invalid if the encoded message has more than `MAX_VALUES` values. May raise DecodeError."""
    if len(data) * MESSAGE_WEIGHT // 2 <= MAX_VALUES:
        return
    values, pending = 0, [(descriptor, 0, len(data))]
    while pending:
        message, position, end = pending.pop()
        while position < end:
            number, start, position = _field(data, position, end)
            field = message.fields_by_number.get(number) if start else None
            if field is None or field.type in _TEXTS:
                values += 1
            elif field.message_type is not None:
                values += MESSAGE_WEIGHT
                pending.append((field.message_type, start, position))
            else:  # packed numbers take at least a byte each
                values += 1 + position - start
            if values > MAX_VALUES:
                raise Invalid(
                    f"the request has more than {MAX_VALUES:,} values: split it into smaller requests"
                )


def _field(data: bytes, position: int, end: int) -> tuple[int, int, int]:
    """Return the number of the field at `position`, the start of its length-delimited content or 0, and its end."""
    tag, position = _varint(data, position, end)
    start = 0
    if tag & 7 == _DELIMITED:
        length, start = _varint(data, position, end)
        position = start + length
    elif tag & 7 == _VARINT:
        _, position = _varint(data, position, end)
    else:
        position += _FIXED_SIZES.get(tag & 7, end)  # proto3 has no other wire types
    if position > end or not 0 < tag >> 3 < 1 << 29:
        raise DecodeError("a field is truncated or has an invalid tag")
    return tag >> 3, start, position


def _varint(data: bytes, position: int, end: int) -> tuple[int, int]:
    value = shift = 0
    while position < end and shift < 70:
        byte = data[position]
        value, shift, position = value | (byte & 0x7F) << shift, shift + 7, position + 1
        if byte < 0x80:
            return value, position
    raise DecodeError("a number is truncated or too long")
