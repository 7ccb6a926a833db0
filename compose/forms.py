"""Parsers (`Shape` objects) for Compose values that have several notations, such as a list or a mapping, or a
short and a long syntax.
"""

import re
from collections.abc import Mapping
from typing import Any

from compose.errors import Report
from compose.shapes import (
    AnyScalarText,
    Bool,
    Custom,
    Duration,
    Enum,
    Float,
    Int,
    ListOf,
    MapOf,
    MapOrList,
    NumberOrObj,
    Obj,
    Shape,
    ShortOrObj,
    Text,
    quoted,
    shown,
    wrong_type,
    wrong_value,
)
from compose.short_syntax import (
    MAX_PORTS,
    ShortSyntaxError,
    lift,
    parse_port,
    read_command,
    read_device,
    read_extra_hosts,
    read_mode,
    read_published,
    read_script,
    read_target_port,
    read_test,
    read_volume,
)
from compose.tree import Node, mapping
from pyswarm.specs import EVERYONE, NO_CHECK
from pyswarm.status.note_codes import NoteCode

NAME = r"[a-zA-Z0-9._-]+"
NAME_DESCRIPTION = "a name (letters, digits, dots, dashes, underscores)"
TEXT = Text()
BOOL = Bool()
STRINGS = ListOf(TEXT, "refused")
WORDS = ListOf(TEXT, "dropped")
ANY_STRINGS = ListOf(TEXT)
STRING_OR_LIST = ListOf(TEXT, "refused", scalar=True)
WORD_OR_LIST = ListOf(TEXT, "dropped", scalar=True)
LABELS = MapOrList("")
OPTIONS = MapOf(AnyScalarText())
SCRIPT = Custom("a string or a list", read_script, ANY_STRINGS)
COMMAND = Custom("a string or a list", read_command, ANY_STRINGS)
TEST = Custom("a string or a list", read_test, ANY_STRINGS)
EXTRA_HOSTS = Custom("a mapping or a list", read_extra_hosts, ANY_STRINGS)
PUBLISHED = Custom("a port or a range of ports", read_published, TEXT)
TARGET_PORT = Custom("a port number", read_target_port, Int())


class Octal(Shape[int]):
    """Parses a file mode such as 0440 into a string of octal digits."""

    expected = "a file mode such as 0440"

    def read(self, node: Node, path: str, report: Report) -> Node:
        return read_mode(node, path, report)


def _number_mode(node: Node, path: str, report: Report) -> Node:
    """Parse the `mode` of a tmpfs mount into a number, which is how Docker Compose prints it."""
    done = read_mode(node, path, report)
    return done.replaced(int(done.value, 8)) if isinstance(done.value, str) and done is not node else done


NUMBER_MODE = Custom("a file mode", _number_mode, Int())


def named_list[A](item: Shape[A], default: Mapping[str, object] | None, what: str) -> Shape[dict[str, A]]:
    """Return a parser for a value such as `depends_on`: a list of names, or a mapping from names to settings.

    The result is always the mapping. A name from the list form gets the settings in `default` (None for
    null).
    """
    long = MapOf(item, NAME, NAME_DESCRIPTION)

    def read(node: Node, path: str, report: Report) -> Node:
        value = node.value
        if isinstance(value, list):
            entries: dict[str, Node] = {}
            keys = {}
            for index, item in enumerate(value):
                if not isinstance(item.value, str):
                    wrong_type("a string", item, f"{path}[{index}]", report)
                    continue
                if item.value in entries:
                    message = f'"{shown(item.value)}" is listed twice'
                    report.error(message, f"{path}[{index}]", item.pos)
                entries[item.value] = lift(default, item)
                keys[item.value] = item.pos
            return Node(entries, node.pos, keys, node.tag)
        if isinstance(value, dict):
            return long.read(node, path, report)
        return wrong_type(f"a list of {what} or a mapping", node, path, report)

    return Custom(f"a list of {what} or a mapping", read, long)


def with_defaults[A](fields: Shape[A], defaults: Mapping[str, object]) -> Shape[A]:
    """Return a parser for a mapping that fills in `defaults` for missing keys."""

    def read(node: Node, path: str, report: Report) -> Node:
        done = fields.read(node, path, report)
        if not isinstance(done.value, dict):
            return done
        missing = {key: lift(value, done) for key, value in defaults.items() if key not in done.value}
        return done.having(missing)

    return Custom(fields.expected, read, fields)


def _lift_ports(ports: list[dict[str, str | int]], at: Node) -> list[Node]:
    """Convert the ports parsed from one short-syntax entry to tree nodes, with the source position of the node `at`.

    A value that is the same for all ports of a range, such as the protocol, is stored in one shared node.
    """
    known = {value: lift(value, at) for value in ports[0].values()}
    entries = ({key: known.get(value) or lift(value, at) for key, value in port.items()} for port in ports)
    return [Node(each, at.pos, via=at.via) for each in entries]


def ports[A](port: Shape[A]) -> Shape[list[A]]:
    """Return the parser for a service's `ports`, in which one short-syntax entry may expand to many ports."""
    long = with_defaults(port, {"mode": "ingress", "protocol": "tcp"})

    def read(node: Node, path: str, report: Report) -> Node:
        if not isinstance(node.value, list):
            return wrong_type("a list", node, path, report)
        found: list[Node] = []
        for index, item in enumerate(node.value):
            item_path = f"{path}[{index}]"
            value = item.value
            if isinstance(value, dict):
                found.append(long.read(item, item_path, report))
            elif isinstance(value, (int, str)) and not isinstance(value, bool):
                try:
                    found.extend(_lift_ports(parse_port(str(value)), item))
                    if len(found) > MAX_PORTS:
                        raise ShortSyntaxError(f"a service cannot have more than {MAX_PORTS} ports")
                except ShortSyntaxError as error:
                    wrong_value(error.describe(item), item, item_path, report)
                    if report.templates:
                        found.append(item)
            else:
                wrong_type("a port, a string or a mapping", item, item_path, report)
        return Node(found, node.pos, None, node.tag)

    return Custom("a list", read, ListOf(port))


_KINDS = ("bind", "tmpfs", "volume", "image")
"""Mount types that have their own settings, under a key of the same name."""


def mounts[A](mount: Shape[A]) -> Shape[list[A]]:
    """Return the parser for a service's `volumes`.

    It warns about settings that belong to a different mount type.
    """

    def read(node: Node, path: str, report: Report) -> Node:
        done = mount.read(node, path, report)
        kind = done.get("type")
        if kind is not None and kind.text() in _KINDS:
            for key in _KINDS:
                if key != kind.text() and key in mapping(done):
                    message = f'"{key}" is ignored for a mount of type {kind.text()}'
                    report.warn(message, path, done.key_position(key), note_code=NoteCode.SETTING_IGNORED)
        return done

    return ListOf(ShortOrObj("a string or a mapping", read_volume, Custom(mount.expected, read, mount)))


def devices[A](device: Shape[A]) -> Shape[list[A]]:
    def read(node: Node, path: str, report: Report) -> Node:
        done = device.read(node, path, report)
        source = done.get("source")
        return done if source is None or "target" in mapping(done) else done.having({"target": source})

    return ListOf(ShortOrObj("a string or a mapping", read_device, Custom("a mapping", read, device)))


def file_mounts[A](fields: Shape[A], directory: str = "") -> Shape[list[A]]:
    """Return the parser for a service's `secrets` or `configs`.

    `directory` is the default directory of the target ("" for no default).
    """

    def finish(node: Node) -> Node:
        source = node.get("source")
        if directory and source is not None and isinstance(source.value, str) and node.get("target") is None:
            return node.having({"target": source.replaced(f"{directory}/{source.value}")})
        return node

    def short(node: Node, _text: str, _path: str, _report: Report) -> Node:
        return finish(Node({"source": node}, node.pos, {"source": node.pos}))

    def long(node: Node, path: str, report: Report) -> Node:
        return finish(fields.read(node, path, report))

    return ListOf(ShortOrObj("a name or a mapping", short, Custom("a mapping", long, fields)))


def _read_count(node: Node, path: str, report: Report) -> Node:
    if node.value == "all":
        return node.replaced(-1)
    return Int(low=-1).read(node, path, report)


COUNT = Custom('a number or "all"', _read_count, Int())


def device_request[A](fields: Shape[A]) -> Shape[A]:
    def read(node: Node, path: str, report: Report) -> Node:
        done = fields.read(node, path, report)
        entries = mapping(done)
        if "count" in entries and "device_ids" in entries:
            report.error('"count" and "device_ids" cannot be used together', path, done.key_position("count"))
        elif isinstance(done.value, dict) and "count" not in entries and "device_ids" not in entries:
            return done.having({"count": Node(-1, done.pos)})
        return done

    return Custom("a mapping", read, fields)


def gpus[A](request: Shape[A]) -> Shape[list[A]]:
    listed = ListOf(device_request(request))

    def read(node: Node, path: str, report: Report) -> Node:
        if isinstance(node.value, str):
            if node.value != "all":
                return wrong_value(f'{quoted(node)} is not "all" or a list', node, path, report)
            return lift([{"count": -1}], node)
        return listed.read(node, path, report)

    return Custom('"all" or a list', read, ListOf(request))


def env_files[A](file: Shape[A]) -> Shape[list[A]]:
    """Return the parser for `env_file`, which converts every notation to a list of mappings."""
    long = with_defaults(file, {"required": True})

    def read(node: Node, path: str, report: Report) -> Node:
        items = node.value if isinstance(node.value, list) else [node]
        if isinstance(node.value, dict) or node.value is None:
            return wrong_type("a string or a list", node, path, report)
        files: list[Node] = []
        for index, item in enumerate(items):
            item_path = f"{path}[{index}]" if isinstance(node.value, list) else path
            if isinstance(item.value, str):
                files.append(Node({"path": item, "required": Node(True, item.pos)}, item.pos))
            elif isinstance(item.value, dict):
                files.append(long.read(item, item_path, report))
            else:
                wrong_type("a string or a mapping", item, item_path, report)
        return Node(files, node.pos, None, node.tag)

    return Custom("a string or a list", read, ListOf(file))


def _read_ssh(node: Node, path: str, report: Report) -> Node:
    """Parse `build.ssh` (SSH agents and keys) into a list of `id` or `id=path`."""
    value = node.value
    if isinstance(value, dict):
        read = MapOrList(None).read(node, path, report)
        items = [
            child.replaced(key if child.value is None else f"{key}={child.value}")
            for key, child in mapping(read).items()
        ]
        return Node(items, node.pos, None, node.tag)
    return STRING_OR_LIST.read(node, path, report)


SSH = Custom("a list or a mapping", _read_ssh, ANY_STRINGS)


def short_or[A](expected: str, key: str, fields: Shape[A]) -> Shape[A]:
    """Return a parser for a mapping that may be abbreviated to a string, which becomes the value of `key`."""

    def short(node: Node, _text: str, _path: str, _report: Report) -> Node:
        return Node({key: node}, node.pos, {key: node.pos}, node.tag)

    return ShortOrObj(expected, short, fields)


def _provider_options(node: Node, path: str, report: Report) -> Node:
    if not isinstance(node.value, dict):
        return wrong_type("a mapping", node, path, report)
    item = AnyScalarText(booleans=True)
    entries = {
        key: ListOf(item).read(
            child if isinstance(child.value, list) else Node([child], child.pos), f"{path}.{key}", report
        )
        for key, child in node.value.items()
    }
    return node.replaced(entries)


PROVIDER_OPTIONS = Custom("a mapping", _provider_options, MapOf(ANY_STRINGS))


def _read_dns(node: Node, path: str, report: Report) -> Node:
    """Parse `dns` into a list of name servers, dropping the empty entries that unset variables leave."""
    done = WORD_OR_LIST.read(node, path, report)
    if not isinstance(done.value, list):
        return done
    return done.replaced([item for item in done.value if item.value != ""])


DNS = Custom("a string or a list", _read_dns, ANY_STRINGS)
_RESTART = r"^(|no|always|unless-stopped|on-failure(:\d+)?)$"


def _read_restart(node: Node, path: str, report: Report) -> Node:
    if node.value is False:
        return wrong_type("a string", node, path, report, ': write "no" in quotes')
    return Text(_RESTART, "one of no, always, on-failure[:times], unless-stopped").read(node, path, report)


RESTART = Custom("a string", _read_restart, TEXT)


def _fraction(node: Node, path: str, report: Report) -> Node:
    """Read a fraction, written as 0.7 or "70%"."""
    if isinstance(node.value, str) and re.fullmatch(r"\d{1,4}(\.\d+)?%", node.value):
        return node.replaced(float(node.value[:-1]) / 100)
    return Float(low=0).read(node, path, report)


FRACTION = Custom('a fraction such as 0.7 or "70%"', _fraction, Float())


def external(open_ended: bool = False) -> Shape[bool]:
    """Return the parser for `external`: a boolean, or the legacy form `{name: x}`."""
    old = Obj[Any]({"name": TEXT}, open_ended=open_ended)

    def read(node: Node, path: str, report: Report) -> Node:
        return (old if isinstance(node.value, dict) else BOOL).read(node, path, report)

    return Custom("true or false", read, BOOL)


def maybe_external[A](fields: Shape[A], kind: str) -> Shape[A]:
    """Return the parser for a top-level network, volume, secret or config.

    It converts the legacy `external: {name: x}` to `external: true` and `name: x`.
    """

    def read(node: Node, path: str, report: Report) -> Node:
        done = fields.read(node, path, report)
        entries = mapping(done)
        external = entries.get("external")
        if external is None:
            return done
        if isinstance(external.value, dict):
            report.warn(
                f'"external.name" is deprecated: use "name" together with "external: true" for the {kind}',
                path,
                external.pos,
                note_code=NoteCode.SYNTAX_OUTDATED,
            )
            name = external.value.get("name")
            named = entries.get("name")
            if name is not None and named is not None and name.value != named.value:
                report.error('"name" and "external.name" differ', path, done.key_position("name"))
            entries = {**entries, "external": external.replaced(True)}
            if name is not None:
                entries["name"] = name
        return done.replaced(entries)

    return Custom(fields.expected, read, fields)


def _read_sign_in(node: Node, path: str, report: Report) -> Node:
    """Read a boolean or a list as a list. An empty list or value is refused, because it would admit everyone."""
    if isinstance(node.value, list) and node.value:
        return ListOf(Text()).read(node, path, report)
    if not isinstance(node.value, (bool, str)):
        return wrong_value(f"must be {SIGN_IN.expected}", node, path, report)
    is_on = Bool().read(node, path, report).value is True
    return node.replaced([node.replaced(EVERYONE)] if is_on else [])


SIGN_IN: Shape[list[str]] = Custom("true, false or a list of users and groups", _read_sign_in, ListOf(Text()))


def _read_passwords(node: Node, path: str, report: Report) -> Node:
    return node if node.value is False else TEXT.read(node, path, report)


PASSWORDS: Shape[bool | str] = Custom("a secret's name, or false", _read_passwords, NumberOrObj(Bool(), TEXT))


def _read_failover(node: Node, path: str, report: Report) -> Node:
    return node if node.value is False else Duration().read(node, path, report)


def _read_bool_or_span(node: Node, path: str, report: Report) -> Node:
    is_bool = isinstance(node.value, bool) or str(node.value).isalpha()
    return (Bool() if is_bool else Duration()).read(node, path, report)


def _read_dump(node: Node, path: str, report: Report) -> Node:
    return node if node.value == "app-only" else Bool().read(node, path, report)


DUMP: Shape[bool | str] = Custom("true, false or app-only", _read_dump, NumberOrObj(Bool(), Enum("app-only")))
BOOL_OR_SPAN: Shape[bool | float] = Custom(
    "true, false or a duration such as 14d", _read_bool_or_span, NumberOrObj(Bool(), Duration())
)
FAILOVER: Shape[bool | float] = Custom(
    "a duration such as 1m, or false", _read_failover, NumberOrObj(Bool(), Duration())
)


def _read_hook(node: Node, path: str, report: Report) -> Node:
    """Read a volume's command. An unset variable gives an empty string, which must not count as an explicit `[]`."""
    is_blank = isinstance(node.value, str) and not node.value.strip()
    return node.replaced(None) if is_blank else read_script(node, path, report)


HOOK = Custom(SCRIPT.expected, _read_hook, ANY_STRINGS)


def _read_check(node: Node, path: str, report: Report) -> Node:
    """Read a path or a boolean as a `Route.check`."""
    if isinstance(node.value, str) and node.value.startswith("/"):
        return node
    switch = str(node.value).lower()  # interpolation gives a string
    if switch not in ("true", "false", NO_CHECK):
        return wrong_value(f"must be {CHECK.expected}", node, path, report)
    return node.replaced("" if switch == "true" else NO_CHECK)


CHECK: Shape[str] = Custom("a path such as /health, or false", _read_check, Text())
