"""Parses the `--domain` flag of `service create` and `service update`."""

from typing import Any

from cli.parsing import values
from pyswarm.docker.time_parsing import duration
from pyswarm.errors import Invalid
from pyswarm.rules.domains.syntax import open_path, redirect_url, split_address
from pyswarm.specs import EVERYONE, Route

_TEXTS = ("protocol", "tls", "certificate", "key", "basic-auth", "take-from", "rate-limit")
_SWITCHES = ("strip-prefix", "https-redirect", "sticky", "compress", "reuse-connections")
_GUARDS = ("allow", "basic-auth", "sign-in")
_HEADERS = ("request-header", "response-header")
_KEYS = (
    "host",
    "path",
    "port",
    "redirect",
    "max-body-size",
    "timeout",
    "allow",
    "sign-in",
    "open-path",
    *_TEXTS,
    *_SWITCHES,
    *_HEADERS,
)


def address(text: str) -> str:
    """Normalize `HOST[/PATH]` to the form that `Route.address` uses."""
    host, path = split_address(text)
    return Route(host=host, path=path).address


def route(text: str) -> Route:
    """Parse `shop.example.com/api,port=8080,strip-prefix`. The first field may also be written `host=...`."""
    first, _, _ = text.partition(",")
    fields: dict[str, Any] = {}  # `Any`: the values of Route's fields, which the managers validate
    for key, value in values.csv_fields(text if "=" in first else f"host={text}", "domain"):
        _set(fields, key.replace("_", "-"), value)
    if "host" not in fields:
        raise Invalid("--domain has no host name: write it first, as in shop.example.com,port=8080")
    host, path = split_address(fields.pop("host"), fields.pop("path", ""))
    fields.setdefault("tls", "secret" if "certificate" in fields else "auto")
    admitted = fields.pop("sign_in", ())
    return Route(host=host, path=path, **fields).with_sign_in(admitted)


def _set(fields: dict[str, Any], key: str, value: str | None) -> None:
    name = key.replace("-", "_")
    if key not in _KEYS:
        raise Invalid(f"--domain has no option {key!r}: its options are {', '.join(_KEYS)}")
    if key in _SWITCHES:
        fields[name] = values.boolean(value, key)
    elif key in _GUARDS and value and value.lower() == "false":
        fields["ended"] = tuple(sorted({*fields.get("ended", ()), name}))
    elif key == "sign-in" and (value is None or value.lower() == "true"):
        fields[name] = (EVERYONE,)
    elif not value:
        raise Invalid(f"the option {key} of --domain needs a value: write {key}=VALUE")
    elif key in _HEADERS:
        header, _, content = value.partition(":")
        fields.setdefault(f"{name}s", {})[header.strip()] = content.strip()
    elif key in ("allow", "sign-in"):
        fields[name] = (*fields.get(name, ()), value)
    elif key == "open-path":
        fields["open_paths"] = (*fields.get("open_paths", ()), open_path(value))
    else:
        parse = {"port": _port, "redirect": redirect_url, "max-body-size": values.size, "timeout": duration}
        fields[name] = parse.get(key, str)(value)


def _port(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 65536:
        raise Invalid(f"invalid port {text!r} in --domain: use the container's port, from 1 to 65535")
    return int(text)
