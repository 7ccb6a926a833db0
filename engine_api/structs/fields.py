"""Field-level helpers that write the Engine API's JSON as Go does, and parse it strictly.

Any problem in a document is raised as Invalid, naming the field. `go_struct` omits the fields that Go's `omitempty`
omits. One table of (dataclass attribute, JSON name) pairs serves both directions: `written` converts a dataclass to
JSON fields, and `read` converts JSON fields to the dataclass's keyword arguments. `read_extras` parses pyswarm's
extension fields, which a client may not know."""

import base64
import binascii
import dataclasses
import functools
import types
import typing
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, cast

from pyswarm.docker.gotemplate import Duration, Struct, Time
from pyswarm.errors import Invalid
from pyswarm.objects import Meta
from pyswarm.plumbing.clock import rfc3339
from pyswarm.plumbing.message import own_fields
from pyswarm.specs import Driver

# A JSON document: nothing narrower than Any describes what a client may send.
Json = Mapping[str, Any]

# ------------------------------------------------------------------------------------------- building blocks


def nanos(seconds: float) -> Duration:
    """Convert seconds to the Engine API's integer nanoseconds."""
    return Duration(round(seconds * 1_000_000_000))


def seconds(value: object, where: str) -> float:
    """Convert the Engine API's nanoseconds to seconds. Raises Invalid."""
    return as_int(value, where) / 1_000_000_000


def moment(stamp: float) -> Time:
    """Format a time in RFC 3339 as Go does, without trailing zeros in the fraction."""
    text = rfc3339(stamp).removesuffix("Z")
    return Time((text.rstrip("0").rstrip(".") if "." in text else text) + "Z")


def go_struct(
    go_type: str,
    always: Mapping[str, Any],
    maybe: Mapping[str, Any] | None = None,
    last: Mapping[str, Any] | None = None,
) -> Struct:
    """Build the JSON object for the Go type `go_type`. It has all fields of `always`, then the non-empty fields of
    `maybe` (Go's `omitempty`), then all fields of `last`."""
    kept = {name: value for name, value in (maybe or {}).items() if present(value)}
    zero = {name: value for name, value in (maybe or {}).items() if name not in kept}
    return Struct({**always, **kept, **(last or {})}, zero, go_type)


def present(value: object) -> bool:
    """Return whether Go's omitempty keeps the value. It omits false, zero, nil and empty values, but never a struct."""
    return isinstance(value, Struct) or (value is not None and value != 0 and value not in ("", [], {}))


def strings(values: Mapping[str, str]) -> dict[str, str]:
    return {key: values[key] for key in sorted(values)}


def driver_json(driver: Driver | None, go_type: str = "*swarm.Driver") -> Struct | None:
    if driver is None or (not driver.name and not driver.options):
        return None
    return go_struct(go_type, {}, {"Name": driver.name, "Options": strings(driver.options)})


_SECONDS = frozenset(
    (
        "delay",
        "window",
        "max_delay",
        "progress_deadline",
        "timeout",
        "starting_deadline",
        "cooldown",
        "duration",
        "volumes_move_after",
    )
)
_SPELLING = {"path_on_host": "PathOnHost", "device_ids": "DeviceIDs", "cpu": "CPU"}


def camel(name: str) -> str:
    return _SPELLING.get(name) or "".join(part.capitalize() for part in name.split("_"))


Table = Iterable[tuple[str, str]]


def written(value: object, table: Table) -> dict[str, Any]:
    return {name: plain(attribute, getattr(value, attribute)) for attribute, name in table}


def read(cls: type[Any], body: Json, table: Table, where: str) -> dict[str, Any]:
    """Parse fields of the JSON object `body` into keyword arguments for the dataclass `cls`. `table` lists the fields
    as (attribute, JSON name) pairs. Raises Invalid.

    A field that is missing from `body` gets the empty value of its type or, if that type is a `Literal`, the
    dataclass's default."""
    hints, found = _hints(cls), dict[str, Any]()
    for attribute, name in table:
        hint, field_path = hints[attribute], f"{where}{where and '.'}{name}"
        if typing.get_origin(hint) is typing.Literal:
            default: Any = next(each.default for each in dataclasses.fields(cls) if each.name == attribute)
            found[attribute] = as_choice(body.get(name), field_path, typing.get_args(hint), default)
        else:
            found[attribute] = parse(hint, attribute, body.get(name), field_path)
    return found


@functools.cache
def _hints(cls: type[Any]) -> Mapping[str, Any]:
    return typing.get_type_hints(cls)


def plain(name: str, value: object) -> Any:
    """Convert a spec value to JSON by the default rule: field names become CamelCase, and tuples become lists."""
    if isinstance(value, (int, float)) and name in _SECONDS:
        return nanos(value)
    if isinstance(value, tuple):
        return [plain(name, each) for each in cast("tuple[object, ...]", value)]
    if isinstance(value, Mapping):
        return strings(cast("Mapping[str, str]", value))
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        fields = {f.name: getattr(value, f.name) for f in own_fields(value)}
        return Struct({camel(key): plain(key, each) for key, each in fields.items()})
    return value


def read_extras(cls: type[Any], body: Json, table: Table, where: str) -> dict[str, Any]:
    """Parse the extension fields present in `body` into keyword arguments for `cls`."""
    hints = _hints(cls)
    return {
        attribute: parse(hints[attribute], attribute, body[name], f"{where}.{name}")
        for attribute, name in table
        if name in body
    }


def parse(hint: Any, name: str, value: Any, where: str) -> Any:
    """Parse a JSON value that `plain` produced back into a spec value, guided by the field's type `hint`. Raises
    Invalid."""
    origin, args = typing.get_origin(hint), typing.get_args(hint)
    if origin in (types.UnionType, typing.Union):
        if value is None:
            return None
        return parse(next(arg for arg in args if arg is not type(None)), name, value, where)
    if origin is tuple:
        return as_each(value, where, functools.partial(parse, args[0], name))
    if origin is not None and isinstance(origin, type) and issubclass(origin, Mapping):
        return as_labels(value, where)
    if dataclasses.is_dataclass(hint):
        body, hints = as_object(value, where), _hints(hint)
        known = {f.name: camel(f.name) for f in own_fields(hint)}
        given = {
            key: parse(hints[key], key, body[shown], f"{where}.{shown}")
            for key, shown in known.items()
            if shown in body
        }
        required = (f.name for f in own_fields(hint) if f.default is f.default_factory is dataclasses.MISSING)
        if missing := [known[key] for key in required if key not in given]:
            raise Invalid(f"{where}: required fields are missing: {', '.join(missing)}")
        return cast("Callable[..., Any]", hint)(**given)
    if hint is float:
        return seconds(value, where) if name in _SECONDS else float(as_number(value, where))
    if hint is bool:
        return as_bool(value, where)
    return as_int(value, where) if hint is int else as_text(value, where)


# ------------------------------------------------------------------------------------------- reading JSON


class Fields(dict[str, Any]):
    """A JSON object from a client. Lookups ignore case, as Go's decoder does: docker-py writes `replicated` for
    `Replicated`."""

    def _actual_key(self, name: object) -> object:
        if super().__contains__(name):
            return name
        lower = str(name).lower()
        return next((key for key in self if key.lower() == lower), name)

    def __contains__(self, name: object) -> bool:
        return super().__contains__(self._actual_key(name))

    def __getitem__(self, name: str) -> Any:
        return super().__getitem__(cast("str", self._actual_key(name)))

    def get(self, name: str, default: Any = None) -> Any:
        return super().get(cast("str", self._actual_key(name)), default)


def as_object(value: object, where: str) -> Json:
    if value is None:
        return Fields()
    if not isinstance(value, Mapping):
        raise Invalid(f"{where} must be an object, not {_type_name(value)}")
    return value if isinstance(value, Fields) else Fields(cast("Json", value))


def refuse(body: Json, where: str, reasons: Mapping[str, str]) -> None:
    """Raise Invalid if an unsupported field is set. `reasons` maps each such field to the explanation."""
    for name, reason in reasons.items():
        if body.get(name) == {} or present(body.get(name)):
            raise Invalid(f"{where}{where and '.'}{name} is not supported: {reason}")


def as_list(value: object, where: str) -> Sequence[Any]:
    if value is None:
        return ()
    if not isinstance(value, (list, tuple)):
        raise Invalid(f"{where} must be a list, not {_type_name(value)}")
    return cast("Sequence[Any]", value)


def as_each[T](value: object, where: str, reader: Callable[[object, str], T]) -> tuple[T, ...]:
    """Parse a list, passing each item to `reader` with its own field path."""
    return tuple(reader(item, f"{where}[{index}]") for index, item in enumerate(as_list(value, where)))


def as_structs[T](cls: type[T], table: Table, value: object, where: str) -> tuple[T, ...]:
    """Parse a JSON list of objects into dataclasses, using a table of (attribute, JSON name) pairs that covers all
    their fields."""
    return as_each(
        value,
        where,
        lambda item, field_path: cls(**read(cls, as_object(item, field_path), table, field_path)),
    )


_TYPE_NAMES: Mapping[type, str] = {
    bool: "a boolean",
    str: "a string",
    int: "a number",
    float: "a number",
    list: "a list",
    dict: "an object",
}


def _type_name(value: object) -> str:
    return _TYPE_NAMES.get(cast("type", type(value)), "null")


def as_text(value: object, where: str) -> str:
    if value is None:
        return ""
    if not isinstance(value, str):
        raise Invalid(f"{where} must be a string, not {_type_name(value)}")
    return str(value)


def as_int(value: object, where: str) -> int:
    if value is None:
        return 0
    if isinstance(value, bool) or not isinstance(value, (int, float)) or value != int(value):
        raise Invalid(f"{where} must be a whole number, not {_type_name(value)}")
    return int(value)


def as_number(value: object, where: str) -> float:
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise Invalid(f"{where} must be a number, not {_type_name(value)}")
    return float(value)


def as_bool(value: object, where: str) -> bool:
    if value is None:
        return False
    if not isinstance(value, bool):
        raise Invalid(f"{where} must be true or false, not {_type_name(value)}")
    return value


def as_texts(value: object, where: str) -> tuple[str, ...]:
    return as_each(value, where, as_text)


def as_labels(value: object, where: str) -> dict[str, str]:
    return {str(key): as_text(each, f"{where}.{key}") for key, each in as_object(value, where).items()}


def as_choice(value: object, where: str, choices: Sequence[str], default: str) -> Any:
    """Parse one of `choices`. Returns Any because each caller's field is a Literal of exactly these values."""
    text = as_text(value, where) or default
    if text not in choices:
        raise Invalid(f"{where}: unknown value {text!r}: choose one of {', '.join(choices)}")
    return text


def as_data(value: object, where: str) -> bytes:
    try:
        return base64.b64decode(as_text(value, where), validate=True)
    except binascii.Error as error:
        raise Invalid(f"{where} must be base64: {error}") from None


def as_driver(value: object, where: str) -> Driver | None:
    if value is None:
        return None
    body = as_object(value, where)
    if not body.get("Name") and not body.get("Options"):
        return None
    return Driver(
        name=as_text(body.get("Name"), f"{where}.Name"),
        options=as_labels(body.get("Options"), f"{where}.Options"),
    )


def keep_pointers(struct: Struct, values: Mapping[str, Any]) -> Struct:
    """Return a copy of the JSON object `struct` that includes the fields named in `values` even if they are false or
    zero. A field whose value in `values` is None stays omitted.

    `go_struct` omits all empty optional fields, like Go's `omitempty`. Use this function afterwards for fields that are
    pointers in Go, because Go omits a pointer only when it is nil."""
    kept = dict(struct)
    zero = dict(struct.zero)
    for name, value in values.items():
        if value is not None and name in zero:
            kept[name] = zero.pop(name)
    return Struct(kept, zero, struct.go_type)


def head(object_id: str, meta: Meta) -> dict[str, Any]:
    """Return the JSON fields that all Swarm objects have in common: `ID`, `Version`, `CreatedAt` and `UpdatedAt`."""
    return {
        "ID": object_id,
        "Version": go_struct("swarm.Version", {}, {"Index": meta.version}),
        "CreatedAt": moment(meta.created_at),
        "UpdatedAt": moment(meta.updated_at),
    }
