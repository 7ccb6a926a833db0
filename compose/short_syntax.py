"""Parses the short syntax of ports, volumes, devices, hosts and commands into the long syntax."""

import posixpath
import re
from contextlib import suppress

from compose.errors import Report
from compose.shapes import quoted, shown, wrong_type, wrong_value
from compose.tree import Node
from compose.units import parse_integer
from pyswarm.docker.ports import parse_port_range, split_port_mapping
from pyswarm.plumbing.hostport import parse_ip

MAX_PORTS = 16_384
PROTOCOLS = ("tcp", "udp", "sctp")

_DRIVE = re.compile(r"[A-Za-z]:/")
_PROPAGATIONS = frozenset(("rprivate", "private", "rshared", "shared", "rslave", "slave"))
_OPERATORS = frozenset(";&|<>")


class ShortSyntaxError(Exception):
    """Text that is not valid short syntax. `problem` says what is wrong with its `part`, or else with all of it."""

    def __init__(self, problem: str, part: str | None = None) -> None:
        super().__init__(problem)
        self._part = part

    def describe(self, node: Node) -> str:
        """Return the message for the value that has this error."""
        return str(self) if self._part is None else f"{quoted(node, self._part)} {self}"


# ---------------------------------------------------------------------------------------------- ports


def port_range(text: str) -> tuple[int, int]:
    """Parse `80` or `80-89` into the first and last port. Raises ShortSyntaxError."""
    found = parse_port_range(text)
    if found is None:
        raise ShortSyntaxError("is not a port or a range of ports", text)
    first, last = found
    if first > 65535 or last > 65535:
        raise ShortSyntaxError("is above 65535, the highest port", text)
    if last < first:
        raise ShortSyntaxError("is a range that ends before it starts", text)
    return first, last


def count_ports(text: str) -> int:
    """Return how many ports `parse_port` makes of `text` at most, without making them."""
    first, last = parse_port_range(split_port_mapping(text).target) or (1, 0)
    return min(max(last - first + 1, 0), MAX_PORTS)


def parse_port(text: str) -> list[dict[str, str | int]]:
    """Expand `[[ip:]published:]target[/protocol]` into ports. Raises ShortSyntaxError."""
    host_ip, published, target, protocol = split_port_mapping(text)
    protocol = "tcp" if protocol is None else protocol.lower()
    if protocol not in PROTOCOLS:
        raise ShortSyntaxError(f"is not one of the protocols {', '.join(PROTOCOLS)}", protocol)
    if not target:
        raise ShortSyntaxError("has no container port", text)
    first, last = port_range(target)
    if not first:
        raise ShortSyntaxError("container port 0 cannot be published")
    if last - first >= MAX_PORTS:
        raise ShortSyntaxError(f"a service cannot have more than {MAX_PORTS} ports")
    common: dict[str, str | int] = {"mode": "ingress"}
    if host_ip:
        common["host_ip"] = _host_ip(host_ip)
    if not published:
        return [{**common, "target": port, "protocol": protocol} for port in range(first, last + 1)]
    low, high = port_range(published)
    if high - low == last - first:
        return [
            {**common, "target": first + step, "published": str(low + step), "protocol": protocol}
            for step in range(last - first + 1)
        ]
    if first == last:
        return [{**common, "target": first, "published": published, "protocol": protocol}]
    raise ShortSyntaxError(
        f"the published ports {published} and the container ports {target} differ in length: use ranges of equal size"
    )


def _host_ip(text: str) -> str:
    address = bare_address(text)
    if text.replace(":", "").isdecimal() and text.count(":") < 2:
        raise ShortSyntaxError("is an extra port number: write [ADDRESS:]PUBLISHED:TARGET", text)
    if ":" in text and address is text:
        raise ShortSyntaxError("is not an address: write IPv6 addresses in brackets", text)
    if parse_ip(address.partition("%")[0]) is None:
        raise ShortSyntaxError("is not an IP address", text)
    return address


# -------------------------------------------------------------------------------------------- volumes


def is_path(source: str) -> bool:
    """Return whether a volume's source is a host path rather than a volume name."""
    if source[:1] in (".", "/", "~") or source.startswith("\\\\"):
        return True
    return len(source) > 1 and source[0].isalpha() and source[1] == ":"


def _split_volume(text: str) -> list[str]:
    """Split at colons, treating a single letter before a colon as a Windows drive."""
    sections: list[str] = []
    current = ""
    for char in text:
        if char == ":" and not (len(current) == 1 and current.isalpha()):
            sections.append(current)
            current = ""
        else:
            current += char
    return [*sections, current]


def parse_volume(text: str) -> dict[str, object]:
    """Parse `[source:]target[:options]` into a mount. Raises ShortSyntaxError."""
    if not text:
        raise ShortSyntaxError("the volume entry is empty")
    if len(text) <= 2:
        return {"type": "volume", "target": text, "volume": {}}
    sections = _split_volume(text)
    if any(not section for section in sections):
        raise ShortSyntaxError("has an empty section between colons", text)
    if len(sections) > 3:
        raise ShortSyntaxError("has too many colons", text)
    source, target = ("", sections[0]) if len(sections) == 1 else (sections[0], sections[1])
    mount: dict[str, object] = {"type": "bind" if is_path(source) else "volume"}
    if source:
        mount["source"] = source
    mount["target"] = posixpath.normpath("/" + target.lstrip("/")) if target.startswith("/") else target
    _volume_options(mount, sections[2].split(",") if len(sections) == 3 else [])
    return mount


def _volume_options(mount: dict[str, object], options: list[str]) -> None:
    bind: dict[str, object] = {}
    volume: dict[str, object] = {}
    for option in options:
        if option == "ro":
            mount["read_only"] = True
        elif option == "rw":
            mount.pop("read_only", None)
        elif option == "nocopy":
            volume["nocopy"] = True
        elif option in _PROPAGATIONS:
            bind["propagation"] = option
        elif option in ("z", "Z"):
            bind["selinux"] = option
    if mount["type"] == "bind":
        bind["create_host_path"] = True
    if bind:
        mount["bind"] = bind
    if volume or mount["type"] == "volume":
        mount["volume"] = volume


def unknown_volume_options(text: str) -> list[str]:
    """Return the options of a short-syntax volume that Compose silently ignores."""
    sections = _split_volume(text)
    if len(sections) != 3:
        return []
    known = {"ro", "rw", "nocopy", "z", "Z", "cached", "delegated", "consistent", *_PROPAGATIONS}
    return [option for option in sections[2].split(",") if option not in known]


# ---------------------------------------------------------------------------------- devices, hosts


def parse_device(text: str) -> dict[str, str]:
    """Parse `source[:target[:permissions]]` or a CDI device name. Raises ShortSyntaxError."""
    parts = text.split(":")
    if len(parts) > 3:
        raise ShortSyntaxError("has too many colons", text)
    source = parts[0]
    target = parts[1] if len(parts) > 1 else source
    permissions = parts[2] if len(parts) > 2 else "rwm"
    if not source:
        raise ShortSyntaxError("names no device", text)
    if not permissions or any(char not in "rwm" for char in permissions):
        raise ShortSyntaxError("has device permissions other than the letters r, w and m", text)
    return {"source": source, "target": target, "permissions": permissions}


def parse_host(text: str) -> tuple[str, list[str]]:
    """Parse `name:address` or `name=address,address` into the name and its addresses. Raises ShortSyntaxError."""
    name, equals, address = text.partition("=")
    if not equals:
        name, colon, address = text.partition(":")
        if not colon:
            raise ShortSyntaxError("is not in the form name=address", text)
    addresses = address.split(",")
    if not name or not all(addresses):
        raise ShortSyntaxError("is not in the form name=address", text)
    return name, [bare_address(each) for each in addresses]


def bare_address(address: str) -> str:
    """Strip the brackets from an IPv6 address."""
    if address.startswith("[") and address.endswith("]"):
        return address[1:-1]
    return address


# ------------------------------------------------------------------------------------------- commands


def shell_words(text: str) -> tuple[list[str], str]:
    """Split a command line into arguments, and return them with the shell operator that ended it ("" if none).

    Compose runs no shell: quotes and backslashes are honored, and the line ends at the first `;`, `&`, `|`, `<` or `>`
    outside quotes. Raises ShortSyntaxError for unclosed quotes and for parentheses."""
    return _Words(text).split()


class _Words:
    def __init__(self, text: str) -> None:
        self._text = text
        self._words: list[str] = []
        self._word = ""
        self._started = False
        self._quote = ""

    def split(self) -> tuple[list[str], str]:
        escaped = False
        for char in self._text:
            if escaped:
                self._take(char)
                escaped = False
            elif char == "\\" and self._quote != "'":
                escaped = True
            elif char in " \t\r\n" and not self._quote:
                self._end_word()
            elif not self._quote and char in _OPERATORS:
                if char == ">" and self._word[:1].isdigit():
                    self._started = False
                self._end_word()
                return self._words, char
            else:
                self._char(char)
        if self._quote:
            raise ShortSyntaxError("has a quote that is not closed")
        if escaped:
            raise ShortSyntaxError("ends with a backslash: remove it, or double it")
        self._end_word()
        return self._words, ""

    def _char(self, char: str) -> None:
        quote = self._quote
        if char in "'\"" and quote in ("", char):
            self._started = self._started or bool(quote)
            self._quote = "" if quote else char
            return
        if char == "`" and quote in ("", "`"):
            self._quote = "" if quote else "`"
        elif char == "(" and quote in ("", ")"):
            if quote or not self._word.endswith("$"):
                raise ShortSyntaxError(
                    "has a parenthesis outside quotes: quote it, or escape it with a backslash"
                )
            self._quote = ")"
        elif char == ")" and quote in ("", ")"):
            self._quote = "" if quote else ")"
        self._take(char)

    def _take(self, char: str) -> None:
        self._word += char
        self._started = True

    def _end_word(self) -> None:
        if self._started:
            self._words.append(self._word)
        self._word = ""
        self._started = False


# -------------------------------------------------------------------------------------- as shapes


def lift(value: object, at: Node) -> Node:
    """Convert plain Python values to tree nodes, giving each the source position of `at`."""
    if isinstance(value, dict):
        items: dict[str, object] = value  # pyright: ignore[reportUnknownVariableType]  # keys are strings here
        return Node({key: lift(child, at) for key, child in items.items()}, at.pos, None, "", at.via)
    if isinstance(value, list):
        children: list[object] = value  # pyright: ignore[reportUnknownVariableType]
        return Node([lift(child, at) for child in children], at.pos, None, "", at.via)
    assert value is None or isinstance(value, (str, int, float, bool))
    return Node(value, at.pos, None, "", at.via)


def read_volume(node: Node, text: str, path: str, report: Report) -> Node:
    try:
        mount = parse_volume(text)
    except ShortSyntaxError as error:
        return wrong_value(error.describe(node), node, path, report)
    if _DRIVE.match(text):
        report.warn(
            f'"{text[:2]}" is treated as a Windows drive, as in Docker Compose: volume names need at '
            "least two characters",
            path,
            node.pos,
        )
    for option in unknown_volume_options(text):
        report.warn(f'unknown volume option "{shown(option)}" is ignored', path, node.pos)
    return lift(mount, node)


def read_device(node: Node, text: str, path: str, report: Report) -> Node:
    try:
        return lift(parse_device(text), node)
    except ShortSyntaxError as error:
        return wrong_value(error.describe(node), node, path, report)


def _substitutes_command(text: str) -> bool:
    """Return whether the text has `$(` outside single quotes, and starts no shell of its own to read that."""
    return "$(" in re.sub(r"\\.|'[^']*'", "_", text) and not re.search(r"\b(a|ba|da|z)?sh\s+-", text)


def read_script(node: Node, path: str, report: Report) -> Node:
    """Read a command of `x-pyswarm`. A string with a shell operator runs whole, in a shell that stops at an error."""
    with suppress(ShortSyntaxError):  # `read_command` reports it
        if isinstance(node.value, str) and (_substitutes_command(node.value) or shell_words(node.value)[1]):
            return lift(["/bin/sh", "-ec", node.value], node)
    return read_command(node, path, report)


def read_command(node: Node, path: str, report: Report) -> Node:
    """Read a command: null, a string that is split as a shell would split it, or a list."""
    value = node.value
    if value is None:
        return node
    if isinstance(value, list):
        for index, item in enumerate(value):
            if not isinstance(item.value, str):
                wrong_type("a string", item, f"{path}[{index}]", report, ": write it in quotes")
        return node
    if not isinstance(value, str):
        return wrong_type("a string or a list", node, path, report)
    try:
        words, cut = shell_words(value)
    except ShortSyntaxError as error:
        return wrong_value(error.describe(node), node, path, report)
    if cut:
        report.warn(
            f'the command ends before "{cut}" because no shell runs it: write ["sh", "-c", "..."] to use one',
            path,
            node.pos,
        )
    return lift(list(words), node)


def read_test(node: Node, path: str, report: Report) -> Node:
    """Read a health check's test: a shell command, or a list that starts with CMD, CMD-SHELL or NONE."""
    value = node.value
    if isinstance(value, str):
        return lift(["CMD-SHELL", value], node)
    if not isinstance(value, list):
        return wrong_type("a string or a list", node, path, report)
    for index, item in enumerate(value):
        if not isinstance(item.value, str):
            return wrong_type("a string", item, f"{path}[{index}]", report)
    if value and value[0].value not in ("NONE", "CMD", "CMD-SHELL"):
        message = "the first item must be CMD, CMD-SHELL or NONE"
        return wrong_value(message, value[0], f"{path}[0]", report)
    return node


def read_extra_hosts(node: Node, path: str, report: Report) -> Node:
    """Read extra hosts into a list of `name=address`."""
    value = node.value
    if isinstance(value, dict):
        hosts: list[Node] = []
        for name, child in value.items():
            addresses = child.value if isinstance(child.value, list) else [child]
            for address in addresses:
                if not isinstance(address.value, str):
                    wrong_type("an address", address, f"{path}.{name}", report)
                    continue
                hosts.append(address.replaced(f"{name}={bare_address(address.value)}"))
        return node.replaced(hosts)
    if not isinstance(value, list):
        return wrong_type("a mapping or a list of name=address", node, path, report)
    items: list[Node] = []
    for index, item in enumerate(value):
        if not isinstance(item.value, str):
            wrong_type("a string", item, f"{path}[{index}]", report)
            continue
        try:
            name, addresses = parse_host(item.value)
        except ShortSyntaxError as error:
            wrong_value(error.describe(item), item, f"{path}[{index}]", report)
            if report.templates:
                items.append(item)
            continue
        items += [item.replaced(f"{name}={address}") for address in addresses]
    return Node(items, node.pos, None, node.tag)


def read_published(node: Node, path: str, report: Report) -> Node:
    """Read a published port or port range into a string."""
    value = node.value
    if isinstance(value, bool) or not isinstance(value, (int, str)):
        return wrong_type("a port or a range of ports", node, path, report)
    text = str(value)
    if text:
        try:
            port_range(text)
        except ShortSyntaxError as error:
            return wrong_value(error.describe(node), node, path, report)
    return node.replaced(text)


def read_target_port(node: Node, path: str, report: Report) -> Node:
    value = node.value
    number = parse_integer(value) if isinstance(value, str) else value
    if isinstance(number, bool) or not isinstance(number, int):
        return wrong_type("a port number", node, path, report)
    if not 0 < number <= 65535:
        return wrong_value(f"{number} is not a port number (1 to 65535)", node, path, report)
    return node.replaced(number)


def read_mode(node: Node, path: str, report: Report) -> Node:
    """Read permission bits such as `0440` or "0440". The canonical form is the octal string that Compose prints."""
    value = node.value
    if isinstance(value, str):
        text = value.removeprefix("0o")
        if not re.fullmatch(r"[0-7]{1,5}", text):
            return wrong_value(f"{quoted(node)} is not a file mode such as 0440", node, path, report)
        number = int(text, 8)
    elif isinstance(value, int) and not isinstance(value, bool):
        number = value
    else:
        return wrong_type("a file mode such as 0440", node, path, report)
    if not 0 <= number <= 0o7777:
        return wrong_value(f"{shown(value)} is not a file mode such as 0440", node, path, report)
    return node.replaced(f"{number:04o}")
