"""A loaded project: typed values for deploying it, and the canonical dictionary for printing it."""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal
lazy import hashlib

import yaml

from compose.errors import MissingVariable, Position, Problem
from compose.generate import Recipe
from compose.interpolate import Variable
from compose.interpolated_values import InterpolatedValues
from compose.tree import Node, below, mapping, place, plain, sequence

if TYPE_CHECKING:
    from compose.model import FileObject, LanguageModel, Network, Service, Volume


@dataclass(frozen=True, slots=True)
class Content:
    """The data of a secret or config, or the reason why it is missing."""

    data: bytes = b""
    missing: str = ""
    """The error to report if the data is needed, or "" if it was loaded."""
    variables: tuple[MissingVariable, ...] = ()
    """The variable that should have held the missing data, if any."""
    path: str = ""
    """The file or directory that a container can bind instead, even if it was not loaded. "" if there is none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Project:
    """A loaded Compose project, with all files merged and short syntaxes expanded. It is immutable."""

    name: str
    directory: str
    """The absolute directory against which the first file's relative paths were resolved."""
    services: Mapping[str, Service]
    """The enabled services, by name."""
    disabled: Mapping[str, Service]
    """The services that no active profile enables."""
    networks: Mapping[str, Network]
    volumes: Mapping[str, Volume]
    secrets: Mapping[str, FileObject]
    configs: Mapping[str, FileObject]
    models: Mapping[str, LanguageModel]
    environment: Mapping[str, str]
    """The variables used for interpolation: the caller's environment merged over the .env files."""
    has_own_name: bool = False
    """Whether the name was set, as opposed to taken from the directory."""
    warnings: tuple[Problem, ...] = ()
    files: tuple[str, ...] = ()
    """Every Compose file that was read, including included and extended ones."""
    given_files: tuple[str, ...] = ()
    """The files that were named or found, in order; `-` is standard input."""
    variables: tuple[Variable, ...] = ()
    advice: tuple[Problem, ...] = ()
    """Warnings that `--strict` does not turn into errors."""
    blank_variables: frozenset[str] = frozenset()
    """The variables that the files use, and that have neither a value nor a default."""
    recipes: Mapping[str, Recipe] = field(default_factory=dict[str, Recipe])
    """The variables of `x-pyswarm.generate`."""
    ungenerated: Sequence[str] = ()
    """Those of them that have only a placeholder."""
    interpolated: InterpolatedValues = field(
        default_factory=dict[Position, Mapping[str, str]], repr=False, compare=False
    )
    lacks_dotenv: bool = False
    """Whether other variables stand in for a missing `.env` that a service reads as its `env_file`."""
    relative_binds: Mapping[str, str] = field(default_factory=dict[str, str])
    """Maps the resolved source of each bind that was written as a relative path, or with `~`, `$PWD` or `$HOME`, to
    its written form."""
    secret_files: tuple[str, ...] = ()
    """The absolute path of each `secrets.*.file`, even if no service uses it or a later Compose file overrides it."""
    contents: Mapping[tuple[str, str], Content] = field(default_factory=dict[tuple[str, str], Content])
    """Maps ("secret" or "config", key) to the data."""
    binding_services: frozenset[str] = frozenset()
    """The services that bind their secrets and configs where `Content.path` allows it, as under Docker Compose. The
    others get stored copies."""
    tree: Node = field(default_factory=lambda: Node({}), repr=False, compare=False)
    """The canonical tree with source positions, for error messages in later steps."""
    unselected: frozenset[str] = frozenset()
    """The enabled services that the command neither names nor depends on. Their env files were not read, and they get
    no specs. They stay in `services` because they affect the others, as with an alias in `links`."""
    all_resources: bool = False
    """Whether networks, volumes and other resources count even if no service uses them."""

    def position(self, *path: str | int) -> Position:
        """Return the source position of the value at `path`: `position("services", "web", "ports", 0)`."""
        return place(self.tree, *path)[1]

    def place(self, *steps: str | int) -> tuple[str, Position]:
        """Return the dotted path (`services.web.ports[0]`) and the file position of a value, for reporting an error or
        warning about it."""
        return place(self.tree, *steps)

    # These three read the tree, because the first access to a value of `services` imports pydantic and builds its
    # models, which would make `compose ps` take 50% longer.

    def dependencies(self, service: str) -> list[str]:
        """Return the keys of a service's `depends_on`. A service that is not enabled has none."""
        return list(mapping(below(self.tree, "services", service, "depends_on")))

    def exposed_ports(self, service: str) -> list[str]:
        """Return the entries of a service's `expose`. A service that is not enabled has none."""
        return [entry.text() for entry in sequence(below(self.tree, "services", service, "expose"))]

    def has_provider(self, service: str) -> bool:
        return below(self.tree, "services", service, "provider") is not None

    def canonical(self, *, escape: bool = True, keep_env_files: bool = False) -> dict[str, object]:
        """Return the project as plain dicts and lists, in the form that `docker compose config --format json` prints.

        Networks, volumes, secrets and configs that no enabled service uses are omitted. `env_file` entries are omitted
        too, because their variables appear in `environment`. `escape` writes each `$` as `$$`, so that loading the
        output gives the same project again.
        """
        return canonical_form(
            self.tree, escape=escape, keep_env_files=keep_env_files, keep_unused=self.all_resources
        )

    def hash(self, service: str) -> str:
        """Return the SHA-256 of a service's configuration, ignoring its scale and the attributes that only
        affect when it starts.
        """
        node = mapping(self.tree.get("services"))[service]
        config = _Printer(self.tree, escape=False, keep_env_files=False).print_service(node)
        for key in ("depends_on", "scale", "profiles", "pull_policy", "build"):
            config.pop(key, None)
        deploy = config.get("deploy")
        if isinstance(deploy, dict):
            config["deploy"] = {key: part for key, part in deploy.items() if key != "replicas"}  # pyright: ignore[reportUnknownVariableType]
        text = json.dumps(config, sort_keys=True, separators=(",", ":"))
        return hashlib.sha256(text.encode()).hexdigest()


def render(value: object, form: Literal["json", "yaml"], indent: int = 2) -> str:
    """Render a canonical dictionary as text, as `compose config` prints it."""
    if form == "json":
        return json.dumps(value, indent=indent, ensure_ascii=False) + "\n"
    return yaml.dump(
        _for_yaml(value),
        Dumper=Dumper,
        indent=indent,
        sort_keys=False,
        allow_unicode=True,
        default_flow_style=False,
        width=4096,
    )


_JSON_ONLY: Mapping[str, Mapping[str, object]] = {
    "services": {"command": None, "entrypoint": None},
    "networks": {"ipam": {}},
    "deploy": {"resources": {}, "placement": {}},
}
"""Empty values that `compose config` prints in JSON output but omits from YAML output. The YAML may be used as a
Compose file, and `docker stack` rejects some of these values.
"""


def _for_yaml(value: object) -> object:
    if not isinstance(value, dict):
        return value
    document: dict[str, object] = dict(value)  # pyright: ignore[reportUnknownArgumentType]  # keys are strings here
    for kind in ("services", "networks"):
        entries = document.get(kind)
        if isinstance(entries, dict):
            document[kind] = {name: _entry_for_yaml(entry, kind) for name, entry in entries.items()}  # pyright: ignore[reportUnknownVariableType]
    return document


def _entry_for_yaml(entry: object, kind: str) -> object:
    if not isinstance(entry, dict):
        return entry
    fields: dict[str, object] = entry  # pyright: ignore[reportUnknownVariableType]  # keys are strings here
    json_only = _JSON_ONLY[kind]
    return {
        key: _entry_for_yaml(part, "deploy") if key == "deploy" else part
        for key, part in fields.items()
        if key not in json_only or part != json_only[key]
    }


class Dumper(yaml.SafeDumper):
    """A YAML dumper that quotes every string that another parser might misread, and writes no aliases."""

    def ignore_aliases(self, data: object) -> bool:
        return True

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        """Indent a list below its key, as Docker Compose does. libyaml's faster dumper cannot."""
        super().increase_indent(flow, indentless=False)


_PLAIN = re.compile(r"[A-Za-z_./$](?:[A-Za-z0-9_./@${}= -]|:(?=\S))*\Z")
_WORDS = frozenset(["y", "yes", "n", "no", "on", "off", "true", "false", "null"])


def _represent_text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    plain_text = _PLAIN.match(text) and text.lower() not in _WORDS and not text.endswith(" ")
    style = (
        None if plain_text else "|" if "\n" in text and all(map(str.isprintable, text.split("\n"))) else '"'
    )
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)


Dumper.add_representer(str, _represent_text)


def canonical_form(
    tree: Node, *, escape: bool, keep_env_files: bool, keep_unused: bool = False
) -> dict[str, object]:
    """Convert a loaded project's tree to the plain values that `compose config` prints.

    See `Project.canonical`.
    """
    return _Printer(tree, escape, keep_env_files).print(keep_unused)


class _Printer:
    def __init__(self, tree: Node, escape: bool, keep_env_files: bool) -> None:
        self._tree = tree
        self._escape = escape
        self._keep_env_files = keep_env_files

    def print(self, keep_unused: bool) -> dict[str, object]:
        services = mapping(self._tree.get("services"))
        name = self._tree.get("name")
        done: dict[str, object] = {
            "name": name and plain(name),
            "services": {key: self.print_service(node) for key, node in sorted(services.items())},
        }
        for kind in ("networks", "volumes", "secrets", "configs", "models"):
            entries = mapping(self._tree.get(kind))
            used = _used(kind, services)
            if keep_unused:
                used |= declared_keys(self._tree, kind)
            kept = {key: self._plain(entries[key]) for key in sorted(entries) if key in used}
            if kept:
                done[kind] = {key: _without_empty(entry) for key, entry in kept.items()}
        for key, node in mapping(self._tree).items():
            if key.startswith("x-"):
                done[key] = self._plain(node, extension=True)
        return done

    def print_service(self, node: Node) -> dict[str, object]:
        value = mapping(node)
        done: dict[str, object] = {"command": None, "entrypoint": None}
        for key, child in sorted(value.items()):
            if key in ("env_file", "label_file") and not self._keep_env_files:
                continue
            if key.startswith("x-") and key != "x-pyswarm":
                done[key] = self._plain(child, extension=True)
            elif not _left_out(key, child.value):
                printed = self._plain(child, within=key)
                if not _is_default(key, printed):
                    done[key] = printed
        return done

    def _plain(self, node: Node, extension: bool = False, within: str = "") -> object:
        """Convert a tree node to plain values, omitting empty attributes as Docker Compose does.

        `within` is the node's key in its parent.
        """
        value = node.value
        if isinstance(value, str):
            return value.replace("$", "$$") if self._escape else value
        if isinstance(value, dict):
            entries: dict[str, object] = {}
            for key, child in value.items():
                outside = extension or key.startswith("x-")
                kept = outside or within in _OWN_KEYS
                if not outside and key in _ENDINGS and not kept and child.value in (False, []):
                    entries[key] = _ENDINGS[key] if child.value == [] else child.value
                elif kept or not (_left_out(key, child.value) or _is_zero_pause(within, key, child.value)):
                    entries[key] = self._plain(child, outside, key)
            return entries
        if isinstance(value, list):
            return [self._plain(child, extension) for child in value]
        return value


_SWITCHES = frozenset(("attach", "init", "enable_ipv4", "enable_ipv6", "required", "create_host_path"))
"""Attributes printed even when false, because false differs from unset."""
_COUNTS = frozenset(
    ("replicas", "scale", "parallelism", "retries", "max_attempts", "soft", "hard", "value", "target")
)
"""Attributes printed even when 0."""
_SIZES = frozenset(
    ("mem_limit", "mem_reservation", "mem_swappiness", "memswap_limit", "shm_size", "memory", "size", "rate")
)
_COLLECTIONS = frozenset(
    (
        "additional_contexts",
        "args",
        "aux_addresses",
        "driver_opts",
        "environment",
        "labels",
        "options",
        "ulimits",
    )
)
"""Names of the mappings that `compose config` omits when they are empty. Any other mapping is printed even when empty,
because its presence has a meaning.
"""


_OWN_KEYS = _COLLECTIONS | {"annotations", "storage_opt", "sysctls"}
"""Mappings with user-defined keys. Every entry is printed, even if its value is 0 or its key matches an attribute's
name."""


_ENDINGS: dict[str, object] = {
    "allow": [],
    "before": [],
    "backup": False,
    "basic_auth": False,
    "failover": False,
    "sign_in": False,
}
"""The values of `x-pyswarm` that end a protection, which leaving them out would not."""


def _left_out(key: str, value: object) -> bool:
    """Return whether Docker Compose omits an attribute with this value as empty."""
    if value is False:
        return key not in _SWITCHES
    if isinstance(value, (int, float)) and not isinstance(value, bool) and value == 0:
        return key not in _COUNTS
    if value == "0":
        return key in _SIZES
    if value == []:
        return key not in ("command", "entrypoint")
    return value == {} and key in _COLLECTIONS


def _is_zero_pause(within: str, key: str, value: object) -> bool:
    """Return whether the value is a zero `delay` or `monitor` of an update or rollback, which is omitted.

    Docker Compose prints zero durations only for health checks and restart policies.
    """
    return value == "0s" and key in ("delay", "monitor") and within in ("update_config", "rollback_config")


_KEPT_WHEN_EMPTY = frozenset(
    (
        "attach",
        "blkio_config",
        "build",
        "command",
        "credential_spec",
        "deploy",
        "develop",
        "entrypoint",
        "healthcheck",
        "init",
        "logging",
        "scale",
    )
)


def _is_empty(value: object) -> bool:
    return value is None or value == "" or value is False or value == [] or value == {}


def _is_default(key: str, value: object) -> bool:
    """Return whether a service's attribute is empty: an empty list or mapping, null, false or ""."""
    if key in _KEPT_WHEN_EMPTY or key.startswith("x-"):
        return value is None and key in ("healthcheck", "develop")
    return _is_empty(value)


def _without_empty(entry: object) -> object:
    """Return a network, volume, secret or config without its empty attributes."""
    if not isinstance(entry, dict):
        return entry
    fields: dict[str, object] = entry  # pyright: ignore[reportUnknownVariableType]  # keys are strings here
    kept = ("ipam", "content", "enable_ipv4", "enable_ipv6")
    return {
        key: value
        for key, value in fields.items()
        if key in kept or key.startswith("x-") or not _is_empty(value)
    }


def declared_keys(tree: Node, kind: str) -> set[str]:
    """Return the keys of a top-level section, without the network `default`, which every loaded project has."""
    keys = set(mapping(tree.get(kind)))
    return keys - {"default"} if kind == "networks" else keys


def _used(kind: str, services: Mapping[str, Node]) -> set[str]:
    """Return the names of the resources of one kind that the services refer to."""
    used: set[str] = set()
    for service in services.values():
        if kind in ("networks", "models"):
            used.update(mapping(service.get(kind)))
        elif kind == "volumes":
            for mount in sequence(service.get("volumes")):
                source, form = mount.get("source"), mount.get("type")
                if source is not None and form is not None and form.value == "volume":
                    used.add(source.text())
        else:
            items = [*sequence(service.get(kind)), *sequence(below(service, "build", kind))]
            used.update(source.text() for item in items if (source := item.get("source")) is not None)
            for domain in sequence(below(service, "x-pyswarm", "domains")) if kind == "secrets" else ():
                named = (domain.get(key) for key in ("certificate", "key", "basic_auth"))
                used.update(each.text() for each in named if each is not None and each.value)
            config = below(service, "credential_spec", "config")
            if kind == "configs" and config is not None:
                used.add(config.text())
    return used
