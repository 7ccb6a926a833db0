"""Reads Traefik's static configuration, and decides which of its entry points are public."""

import re
import tomllib
from collections.abc import Callable
from dataclasses import dataclass

from compose.errors import ComposeErrors, Source
from compose.importing.document import Data, Document, as_list, pairs, plain
from compose.importing.traefik.settings import (
    Settings,
    Unconvertible,
    canonical,
    flatten,
    has_variable,
    is_on,
    is_true,
    read_labels,
    sections,
    split,
)
from compose.read import documents

ReadFile = Callable[[str], str | None]
"""Returns the text at a path relative to the imported file, or None if it is not available."""

WEB_PORTS = ("80", "443")
_USUAL_PORTS = {
    **dict.fromkeys(("web", "http", "insecure"), "80"),
    **dict.fromkeys(("websecure", "websecured", "web-secure", "web-secured", "https", "secure"), "443"),
}
_PRIVATE = re.compile(r"intern|intra|priv|local|admin|vpn|tail|(?<![a-z])lan(?![a-z])")
_STATIC_FILES = [
    f"{folder}/traefik.{kind}" for folder in ("/etc/traefik", "") for kind in ("toml", "yaml", "yml")
]


@dataclass(frozen=True, slots=True)
class EntryPoint:
    name: str
    port: str = ""
    """The one of `WEB_PORTS` that replaces it. Empty unless it is known to be public."""
    tls: bool = False
    upgrades: bool = False
    """Whether it redirects to HTTPS."""
    default: bool = False
    middlewares: tuple[str, ...] = ()
    tls_options: str = ""


def static_settings(document: Document, traefik: Data, read_file: ReadFile) -> Settings:
    """Return the settings from the first of Traefik's sources: a file, flags, or variables. Raises Unconvertible."""
    command = " ".join(map(str, ("", *as_list(traefik.get("entrypoint")), *as_list(traefik.get("command")))))
    words = re.split(r"\s--", re.sub("[\"']", "", command))[1:]
    flags = read_labels([re.sub(r"^([\w.-]+)\s+", r"\1=", word) for word in words])
    for target in (flags["configfile"],) if "configfile" in flags else _STATIC_FILES:
        for text in read_mounted(document, traefik, target, read_file):
            return _parse_file(text, target)
    variables = {key.replace("_", "."): value for key, value in flatten(pairs(traefik.get("environment")))}
    settings = flags or sections(variables).get("traefik", {})
    incomplete = "extends" in traefik or (not flags and "env_file" in traefik)
    if "configfile" in settings or not settings or incomplete:
        expected = settings.get("configfile", "/etc/traefik/traefik.yml")
        raise Unconvertible(f"Traefik's own settings cannot be read: expected flags, or a mounted {expected}")
    return {key: value or "true" for key, value in settings.items()}


def read_mounted(document: Document, traefik: Data, target: str, read_file: ReadFile) -> list[str]:
    """Return the text of the config or bind mount at `target`, if there is one."""
    for kind in ("configs", "volumes"):
        for mount in as_list(traefik.get(kind)):
            parts = split(mount, ":") if isinstance(mount, str) else []
            fields = dict(zip(("source", "target"), parts, strict=False)) or pairs(mount)
            source = str(fields.get("source"))
            mount_point = str(fields.get("target", f"/{source}")).rstrip("/")
            if not f"{target}/".startswith(f"{mount_point}/"):
                continue
            config = pairs(pairs(document.data.get(kind)).get(source))
            path = f"{config.get('file', source)}{target.removeprefix(mount_point)}"
            if text := config.get("content") or read_file(path):
                return [str(text)]
            if mount_point == target:
                raise Unconvertible(f"{path} cannot be read")
    return []


def _parse_file(text: str, name: str) -> Settings:
    try:
        return dict(
            flatten(
                tomllib.loads(text) if name.endswith(".toml") else plain(documents(Source(name, text))[0])
            )
        )
    except ComposeErrors, ValueError, IndexError, RecursionError:
        raise Unconvertible(f"{name} is invalid") from None


def entry_points(settings: Settings, traefik: Data | None) -> dict[str, EntryPoint]:
    """Return the entry points by name. For a Traefik outside the file, only the usual names count as public."""
    if traefik is None:
        return {
            name: EntryPoint(name, port, tls=port == "443", default=name in ("web", "websecure"))
            for name, port in _USUAL_PORTS.items()
        }
    return {
        name: EntryPoint(
            name,
            _public_port(name, options.get("address", ""), traefik),
            tls=is_on(options, "http.tls"),
            upgrades=is_on(options, "http.redirections"),
            default=is_true(options.get("asdefault")),
            middlewares=tuple(
                item for key in options if key.startswith("http.middlewares") for item in split(options[key])
            ),
            tls_options=options.get("http.tls.options", ""),
        )
        for name, options in (sections(settings, "entrypoints.") or {"http": {"address": ":80"}}).items()
    }


def _public_port(name: str, address: str, traefik: Data) -> str:
    host, _, target = canonical(address).removesuffix("/tcp").rpartition(":")
    on_host = [(host, target, target)] if traefik.get("network_mode") == "host" else []
    for host_ip, published, container_port in on_host or map(port_fields, as_list(traefik.get("ports"))):
        everywhere = {host, host_ip} <= {"", "0.0.0.0", "::", "[::]"}
        # A variable in place of the published port may hold an address too.
        fixed = published and (host_ip or published == target or not has_variable(published))
        if container_port == target and everywhere and fixed and not _PRIVATE.search(name):
            return published if published in WEB_PORTS else _USUAL_PORTS.get(name, "")
    return ""


def port_fields(port: object) -> tuple[str, ...]:
    """Return the host address, published port and target of an entry of `ports`, with canonical variables."""
    fields = {key: canonical(value) for key, value in flatten(port)}
    if "" in fields:
        return ("", "", *fields[""].removesuffix("/tcp").rsplit(":", 2))[-3:]
    return tuple(fields.get(key, "") for key in ("host_ip", "published", "target"))
