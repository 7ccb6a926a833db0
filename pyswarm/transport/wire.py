"""A generic codec between protobuf and objects, driven by the dataclasses' type hints.

The mapping, which `proto/generate.py` writes as .proto files:

- str, Literal -> string; bytes; bool; int -> int64; float -> double; IntEnum -> an enum of the same numbers;
- tuple[T, ...] -> repeated T; Mapping[str, str] -> map<string, string>; a dataclass -> a message;
- a scalar that may be None, or whose default is not protobuf's zero, is `optional`: absent means the
  dataclass's default, so a field added later reads from old state as its default;
- tuple[T, ...] | None -> a message `<T>List`, since protobuf cannot tell an absent list from an empty one.

Only values that differ from the default are written. Unknown fields of a newer version are preserved
(`pyswarm.plumbing.message`). Unknown enum numbers are not preserved: each is read as the next lower known value."""

import dataclasses
import types
import typing
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from enum import IntEnum
from functools import cache
from typing import Any, Literal, cast, get_args, get_origin

from pyswarm.api import ListResponse
from pyswarm.errors import Invalid
from pyswarm.objects import INTERNAL_KINDS, KINDS, Assignments, Kind, Object
from pyswarm.plumbing.message import default_of, own_fields
from pyswarm.specs import PortConfig, TaskSpec
lazy from pyswarm.v1 import api_pb2, objects_pb2

# `Any` here: the codec is generic over every message class and field type by design.

_SCALARS: Mapping[type, tuple[str, Any]] = {
    str: ("string", ""),
    bytes: ("bytes", b""),
    bool: ("bool", False),
    int: ("int64", 0),
    float: ("double", 0.0),
}
_MISSING = dataclasses.MISSING


@dataclass(frozen=True, slots=True)
class Field:
    """How one dataclass field is encoded."""

    name: str
    shape: Literal["scalar", "enum", "message", "list", "map", "optional_list"]
    item: Any
    """The scalar, enum or dataclass type (of the elements, for lists)."""
    proto: str
    """Type as written in the .proto file, with `optional` or `repeated`."""


def _strip_optional(hint: Any) -> tuple[Any, bool]:
    if get_origin(hint) in (typing.Union, types.UnionType):
        rest = [arg for arg in get_args(hint) if arg is not type(None)]
        if len(rest) != 1:
            raise TypeError(f"only `X | None` can be serialized, not {hint}")
        return rest[0], True
    return hint, False


def _scalar_of(hint: Any) -> Any:
    return str if get_origin(hint) is Literal else hint


def _proto_name(item: Any) -> str:
    return _SCALARS[item][0] if item in _SCALARS else item.__name__


def _describe(field: dataclasses.Field[Any], hint: Any) -> Field:
    inner, nullable = _strip_optional(hint)
    origin = get_origin(inner)
    if origin is tuple:
        item = _scalar_of(get_args(inner)[0])
        name = _proto_name(item)
        if nullable:
            wrapper = {str: "StringList", int: "IntList"}.get(item) or f"{item.__name__}List"
            return Field(field.name, "optional_list", item, wrapper)
        return Field(field.name, "list", item, f"repeated {name}")
    if origin is not None and origin is not Literal:
        return Field(field.name, "map", str, "map<string, string>")
    item = _scalar_of(inner)
    if dataclasses.is_dataclass(item):
        return Field(field.name, "message", item, cast("type", item).__name__)
    zero = 0 if issubclass(item, IntEnum) else _SCALARS[item][1]
    default = default_of(field)
    optional = "optional " if nullable or default not in (zero, _MISSING) else ""
    shape: Literal["enum", "scalar"] = "enum" if issubclass(item, IntEnum) else "scalar"
    return Field(field.name, shape, item, optional + _proto_name(item))


@cache
def fields_of(cls: type) -> tuple[Field, ...]:
    """Return the encoding of each field of a dataclass, in definition order."""
    hints = typing.get_type_hints(cls)
    return tuple(_describe(field, hints[field.name]) for field in own_fields(cls))


# ---------------------------------------------------------------------------------------------- codec

_MANY_PORTS = 100
_PORT_LISTS = 8
"""The number of long port lists (at least `_MANY_PORTS` ports) whose encoding is cached."""
_decoded_ports: dict[tuple[bytes, ...], tuple[PortConfig, ...]] = {}
"""Long lists of ports, by the encodings of their elements."""
_encoded_ports: dict[int, tuple[object, list[bytes]]] = {}
"""Caches the results of `_delimited_ports` by the `id()` of the port list. Each entry also holds a reference to the
list, so that Python cannot reuse that id.
"""

_Filler = Callable[[Any, Any], None]
_Reader = Callable[[Any], Any]


@cache
def _message_class(cls: type) -> Any:
    return getattr(objects_pb2, cls.__name__, None) or getattr(api_pb2, cls.__name__)


def _fill_scalar(name: str) -> Callable[[Any, Any], None]:
    def fill(message: Any, value: Any) -> None:
        if value is not None:
            setattr(message, name, value)

    return fill


def _fill_message(name: str, cls: type) -> Callable[[Any, Any], None]:
    def fill(message: Any, value: Any) -> None:
        if value is not None:
            target = getattr(message, name)
            target.SetInParent()
            _filler(cls)(target, value)

    return fill


def _fill_task_spec(name: str) -> Callable[[Any, Any], None]:
    def fill(message: Any, value: Any) -> None:
        if value is not None:
            target = getattr(message, name)
            target.SetInParent()
            target.MergeFromString(_encoded_specs.encoded(value))

    return fill


def _fill_list(name: str, item: Any) -> Callable[[Any, Any], None]:
    def fill_scalars(message: Any, value: Any) -> None:
        getattr(message, name).extend(value)

    def fill_messages(message: Any, value: Any) -> None:
        target, fill_item = getattr(message, name), _filler(item)
        for element in value:
            fill_item(target.add(), element)

    return fill_messages if dataclasses.is_dataclass(item) else fill_scalars


def _fill_ports(name: str) -> Callable[[Any, Any], None]:
    """Return a function that writes a list of ports into the field `name` of a protobuf message.

    The encoding of a long list is cached, because every task of a service carries the same list, and some services
    (such as media servers) publish thousands of ports."""
    fill_each = _fill_list(name, PortConfig)

    def fill(message: Any, value: Any) -> None:
        if len(value) < _MANY_PORTS:
            fill_each(message, value)
        else:
            tag = _varint(message.DESCRIPTOR.fields_by_name[name].number << 3 | 2)
            message.MergeFromString(tag + tag.join(_delimited_ports(value)))

    return fill


def _delimited_ports(ports: tuple[PortConfig, ...]) -> list[bytes]:
    """Return the protobuf encoding of each port, preceded by its length. If `ports` was decoded earlier (by
    `_read_ports`) and is still cached, its original bytes are reused instead of being encoded again."""
    found = _encoded_ports.get(id(ports))
    if found is None:
        received = next((key for key, known in list(_decoded_ports.items()) if known is ports), None)
        encoded = [_varint(len(data)) + data for data in received or map(_plain_bytes, ports)]
        found = _remember(_encoded_ports, id(ports), (ports, encoded))
    return found[1]


def _remember[T](known: dict[Any, T], key: object, value: T) -> T:
    if len(known) >= _PORT_LISTS:
        known.clear()
    known[key] = value
    return value


def _fill_wrapped(name: str, item: Any) -> Callable[[Any, Any], None]:
    fill_values = _fill_list("values", item)

    def fill(message: Any, value: Any) -> None:
        if value is not None:
            target = getattr(message, name)
            target.SetInParent()
            fill_values(target, value)

    return fill


def _fill_map(name: str) -> Callable[[Any, Any], None]:
    def fill(message: Any, value: Any) -> None:
        getattr(message, name).update(value)

    return fill


def _field_filler(field: Field) -> Callable[[Any, Any], None]:
    match field.shape:
        case "message":
            return (
                _fill_task_spec(field.name)
                if field.item is TaskSpec
                else _fill_message(field.name, field.item)
            )
        case "list":
            return _fill_ports(field.name) if field.item is PortConfig else _fill_list(field.name, field.item)
        case "map":
            return _fill_map(field.name)
        case "optional_list":
            return _fill_wrapped(field.name, field.item)
        case _:
            return _fill_scalar(field.name)


@cache
def _filler(cls: type) -> _Filler:
    """Return a function that writes a `cls` into its protobuf message, omitting default values."""
    defaults = {f.name: default_of(f) for f in own_fields(cls)}
    steps = tuple((f.name, defaults[f.name], _field_filler(f)) for f in fields_of(cls))

    def fill(message: Any, obj: Any) -> None:
        for name, default, write in steps:
            value = getattr(obj, name)
            if value is not default and value != default:
                write(message, value)
        if obj.unknown:
            message.MergeFromString(obj.unknown)

    return fill


def _read_enum(cls: type[IntEnum]) -> _Reader:
    known = {int(member): member for member in cls}
    ascending = sorted(known)

    def read(number: Any) -> Any:
        member = known.get(number)
        if member is not None:
            return member
        lower = [n for n in ascending if n <= number]
        return known[lower[-1] if lower else ascending[0]]

    return read


def _read_ports(messages: Any) -> tuple[PortConfig, ...]:
    """Decode a list of ports. Long lists are cached, so that all tasks of a service share one tuple of ports, which
    also makes comparing their ports fast.

    If a long list is not in the cache, any ports that it has in common with the most recently cached list are reused
    rather than decoded again. For example, a task's ports also appear in the list of all ports that the routing mesh
    publishes."""
    read = _reader(PortConfig, False)
    if len(messages) < _MANY_PORTS:
        return tuple(map(read, messages))
    key = tuple(each.SerializeToString() for each in messages)
    if (found := _decoded_ports.get(key)) is not None:
        return found
    known = {data: port for old in list(_decoded_ports.items())[-1:] for data, port in zip(*old, strict=True)}
    ports = tuple(known.get(data) or read(each) for data, each in zip(key, messages, strict=True))
    return _remember(_decoded_ports, key, ports)


def _field_reader(field: Field, keep: bool) -> _Reader | None:
    """Return the converter for a field's value, or None if it needs no conversion."""
    if field.shape == "map":
        return dict
    if field.shape == "enum":
        return _read_enum(field.item)
    nested = dataclasses.is_dataclass(field.item)
    if field.shape == "message" and field.item is TaskSpec and not keep:
        return lambda value: _decoded_specs.read(TaskSpec, value)
    if field.shape == "message":
        return lambda value: _reader(field.item, keep)(value)
    if field.shape == "list" and field.item is PortConfig and not keep:
        return _read_ports
    if field.shape == "list":
        return (lambda value: tuple(map(_reader(field.item, keep), value))) if nested else tuple
    if field.shape == "optional_list":
        return (
            (lambda value: tuple(map(_reader(field.item, keep), value.values)))
            if nested
            else lambda v: tuple(v.values)
        )
    return None


@cache
def _reader(cls: type, keep: bool = False) -> _Reader:
    """Return a function that reads a message into a `cls`. With `keep` it also preserves unknown fields, which is
    slower."""
    readers = {f.name: _field_reader(f, keep) for f in fields_of(cls)}
    required = {
        field.name: _zero(field)
        for field, declared in zip(fields_of(cls), own_fields(cls), strict=True)
        if default_of(declared) is _MISSING
    }

    def read(message: Any) -> Any:
        values: dict[str, Any] = {}
        for descriptor, value in message.ListFields():
            name = descriptor.name
            convert = readers.get(name, _UNKNOWN)
            if convert is not _UNKNOWN:
                values[name] = convert(value) if convert is not None else value
        for name, zero in required.items():
            if name not in values:
                values[name] = zero()
        if keep:
            values["unknown"] = _unknown(message)
        return cls(**values)

    return read


_UNKNOWN: Any = object()


def _unknown(message: Any) -> bytes:
    """Return the unknown fields of this message itself, excluding those of nested messages."""
    rest = type(message)()
    rest.CopyFrom(message)
    for descriptor, _ in rest.ListFields():
        rest.ClearField(descriptor.name)
    return rest.SerializeToString()


def _zero(field: Field) -> Callable[[], Any]:
    """Return a factory for the value of an absent field that has no default: protobuf's zero value for its type."""
    match field.shape:
        case "message":
            return lambda: _reader(field.item)(_message_class(field.item)())
        case "list":
            return tuple
        case "map":
            return dict
        case "optional_list":
            return lambda: None
        case "enum":
            return lambda: _read_enum(field.item)(0)
        case "scalar":
            return lambda: _SCALARS[field.item][1]


class _EncodingCache:
    """Caches the serialized form of large objects that many messages share, so that each is encoded once.

    The cache is bounded, and holds references to the objects so that their ids are not reused."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._known: dict[int, tuple[object, bytes]] = {}

    def encoded(self, obj: object) -> bytes:
        known = self._known.pop(id(obj), None)
        if known is None:
            known = (obj, _plain_bytes(obj))
            if len(self._known) >= self._size:
                del self._known[next(iter(self._known))]
        self._known[id(obj)] = known
        return known[1]


_shared = _EncodingCache(32)
_listed = _EncodingCache(1_000)
"""Cache for objects in lists, since clients request the same list repeatedly and little changes."""
_encoded_specs = _EncodingCache(128)
"""A service's tasks and their events repeat one spec, which is half the work of encoding or decoding them."""


def _varint(number: int) -> bytes:
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


_SHARED_FIELDS = ("networks", "network_changes", "ingress_changes")
"""Fields of `Assignments` whose elements are the same objects for many nodes."""
_LISTS: Mapping[str, type] = {
    f"{kind}s": cls for kind, cls in KINDS.items() if kind not in {"cluster", *INTERNAL_KINDS}
}
"""The fields of `ListResponse`, with their element types."""


@cache
def _tag(cls: type, field: str) -> bytes:
    """Return the tag that precedes each element of a repeated field: its number and wire type 2."""
    number = _message_class(cls).DESCRIPTOR.fields_by_name[field].number
    return _varint(number << 3 | 2)


def _appended(obj: Any, fields: Iterable[str], memory: _EncodingCache) -> bytes:
    """Encode the message `obj`, using the cache `memory` for the elements of the list fields named in `fields`.

    The message is first encoded without those fields. Their elements are then appended to the bytes, which protobuf's
    format allows."""
    parts = [_plain_bytes(dataclasses.replace(obj, **dict.fromkeys(fields, ())))]
    for field in fields:
        tag = _tag(type(obj), field)
        for each in getattr(obj, field):
            data = memory.encoded(each)
            parts += [tag, _varint(len(data)), data]
    return b"".join(parts)


def to_bytes(obj: Any) -> bytes:
    """Serialize one of the API's dataclasses to protobuf bytes."""
    if type(obj) is Assignments and obj.peers is not None:
        peers = _shared.encoded(obj.peers)
        rest = to_bytes(dataclasses.replace(obj, peers=None))
        return b"".join((rest, _tag(Assignments, "peers"), _varint(len(peers)), peers))
    if type(obj) is Assignments and any(getattr(obj, field) for field in _SHARED_FIELDS):
        return _appended(obj, _SHARED_FIELDS, _shared)
    if type(obj) is ListResponse:
        return _appended(obj, _LISTS, _listed)
    return _plain_bytes(obj)


def encode_request(request: Any) -> bytes:
    """Like `to_bytes`. Raises Invalid for a user's value that does not fit, such as a huge number."""
    try:
        return to_bytes(request)
    except (ValueError, TypeError, OverflowError) as error:
        raise Invalid(f"the request cannot be sent: {error}") from None


def _plain_bytes(obj: Any) -> bytes:
    message = _message_class(type(obj))()
    _filler(type(obj))(message, obj)
    return message.SerializeToString()


def canonical_bytes(obj: Any) -> bytes:
    """Serialize with sorted maps, so that equal objects give equal bytes."""
    message = _message_class(type(obj))()
    _filler(type(obj))(message, obj)
    return message.SerializeToString(deterministic=True)


def descriptor_of(cls: type) -> Any:
    """Return the protobuf `Descriptor` of one of the API's dataclasses."""
    return _message_class(cls).DESCRIPTOR


def from_bytes[T](cls: type[T], data: bytes) -> T:
    """Reverse `to_bytes`. Raises protobuf's DecodeError if the bytes are not such a message."""
    return cast("T", _read_list(data)) if cls is ListResponse else _read(cls, data)


def _read[T](cls: type[T], data: bytes) -> T:
    message = _message_class(cls)()
    message.ParseFromString(data)
    message.DiscardUnknownFields()
    if message.ByteSize() == len(data):
        return _reader(cls)(message)
    message.ParseFromString(data)
    return _reader(cls, keep=True)(message)


class _DecodingCache:
    """Caches decoded objects by class and encoded bytes; a lookup takes a hundredth of the time to decode. When the
    cache is full, the least recently used half is evicted."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._new: dict[tuple[type, bytes], Any] = {}
        self._old: dict[tuple[type, bytes], Any] = {}

    def read(self, cls: type, message: Any) -> Any:
        data = message.SerializeToString(deterministic=True)
        key = cls, data
        found = self._new.get(key)
        if found is None:
            found = self._old.get(key) or _read(cls, data)
            if len(self._new) >= self._size:
                self._old, self._new = self._new, {}
            self._new[key] = found
        return found


_known = _DecodingCache(1_000)
_decoded_specs = _DecodingCache(128)


def _read_list(data: bytes) -> ListResponse:
    """Decode a `ListResponse`. Most of its objects have usually been decoded before, and are taken from a cache."""
    message = _message_class(ListResponse)()
    message.ParseFromString(data)
    found: dict[str, tuple[Any, ...]] = {}
    for field, cls in _LISTS.items():
        elements = getattr(message, field)
        if elements:
            found[field] = tuple(_known.read(cls, each) for each in elements)
            message.ClearField(field)
    rest = _read(ListResponse, message.SerializeToString())
    return dataclasses.replace(rest, **found)  # pyright: ignore[reportArgumentType] - the table pairs them


def encode(obj: Object) -> bytes:
    """Encode an object for storage, without `meta.version`, which the store tracks itself."""
    if obj.meta.version:
        obj = dataclasses.replace(obj, meta=dataclasses.replace(obj.meta, version=0))
    return to_bytes(obj)


def decode(kind: Kind, data: bytes, version: int = 0) -> Object:
    """Decode a stored object, setting `meta.version` to its store revision."""
    obj = from_bytes(KINDS[kind], data)
    return with_version(obj, version)


def with_version(obj: Object, version: int) -> Object:
    """Return the object with `meta.version` set to `version`."""
    if obj.meta.version == version:
        return obj
    return dataclasses.replace(obj, meta=dataclasses.replace(obj.meta, version=version))
