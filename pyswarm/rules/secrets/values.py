"""Lists which fields of the specs hold values, and returns specs without them. Does no I/O.

A *value* is text in which users put passwords, such as a variable's or a command's argument. No name decides that.
Each text field of a spec is in `SHOWN` or in `VALUES`; one that is in neither is hidden whole."""

import re
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from typing import Any

from pyswarm import specs
from pyswarm.plumbing.message import Message, own_fields
from pyswarm.plumbing.url_passwords import mask_passwords
from pyswarm.specs import StrMap

HIDDEN = "(hidden)"
"""Stands for a value. An empty value stays empty."""

SHOWN: Mapping[type, str] = {
    specs.ServiceSpec: "name rebalance standalone ended",
    specs.ServiceMode: "kind",
    specs.UpdateConfig: "failure_action order",
    specs.EndpointSpec: "mode",
    specs.PortConfig: "protocol publish_mode name host_ip app_protocol",
    specs.Dependency: "service condition",
    specs.CronSchedule: "schedule time_zone concurrency",
    specs.Autoscale: "metric",
    specs.Route: "host path protocol tls certificate key basic_auth allow rate_limit take_from sign_in "
    "open_paths wider_prefix ended",
    specs.TaskSpec: "runtime built_image image_env",
    specs.ContainerSpec: "image pull_policy hostname domainname dir user groups stop_signal hosts "
    "dns_nameservers dns_search dns_options cap_add cap_drop security_opt device_cgroup_rules sysctls "
    "pids_mode ipc_mode uts_mode cgroup_mode cgroup_parent userns_mode isolation group_add mac_address "
    "network_mode volumes_from links shared_with",
    specs.Mount: "type source target consistency bind_propagation bind_read_only volume_subpath "
    "tmpfs_options project_path on_conflict",
    specs.FileOwner: "name",
    specs.FileReference: "source_id source_name target uid gid",
    specs.Ulimit: "name",
    specs.DeviceMapping: "path_on_host path_in_container permissions",
    specs.DeviceRequest: "driver device_ids capabilities",
    specs.BlkioDevice: "path",
    specs.Hook: "user working_dir",
    specs.PreStartHook: "user working_dir image",
    specs.VolumeSource: "service except_paths",
    specs.GenericResource: "kind string_value",
    specs.ResourceRequirements: "cpuset_cpus cpuset_mems",
    specs.RestartPolicy: "condition",
    specs.Placement: "constraints strategy",
    specs.SpreadPreference: "spread_descriptor",
    specs.Platform: "architecture os",
    specs.NetworkAttachmentSpec: "target aliases addresses mac_address interface_name link_local",
    specs.Driver: "name",
    specs.NetworkSpec: "name scope",
    specs.IpamPool: "subnet ip_range gateway aux_addresses",
    specs.VolumeSpec: "name ended",
    specs.BackupSpec: "secret keep inherited",
    specs.DataBackupSpec: "keep",
    specs.SecretSpec: "name",
    specs.ConfigSpec: "name",
    specs.NodeSpec: "name role availability",
    specs.ClusterSpec: "name rebalance default_address_pool ingress_node_selector ui_addr ui_cert ui_domain "
    "data_path_encryption",
    specs.ExternalCA: "protocol ca_cert",
    specs.AcmeSettings: "roots email eab_key_id eab_secret profile dns_command",
    specs.DnsSettings: "provider secret zones",
    specs.SsoProvider: "issuer client_id secret scopes groups_claim cacert",
    specs.SsoSettings: "groups emails endpoints",
    specs.ProxySettings: "trusted_proxies proxy_protocol_from",
}
"""The text fields that name, address or configure something, and that readers need."""

_FREE_TEXT = frozenset(
    {"hostname", "domainname", "dir", "working_dir", "user", "hosts", "sysctls", "open_paths"}
)
"""The fields in `SHOWN` that no reader parses, so that any known secret can be masked in them. Plans leave them out,
because a client does not know the variables of earlier deploys."""
_MASKABLE = _FREE_TEXT | {"path"}
"""A route's path is part of its address, which plans show."""

_SHOWN_VARIABLES = frozenset({"PGDATA"})
"""Clients need these to explain a database's failure."""
_PROGRAM = re.compile(r"(?:[\w.-]*/)*[a-z][a-z0-9._+-]{0,29}")
_MOUNT_FLAGS = frozenset({"bind", "rbind", "ro", "rw"})
_SHOWN_OPTIONS = frozenset(
    {"type", "encrypted", "com.docker.network.driver.mtu", "parent", "macvlan_mode", "ipvlan_mode"}
    | {"max-size", "max-file", "labels", "labels-regex", "env", "env-regex"}
)
_DIGEST_LABELS = frozenset({"pyswarm.config-hash", "com.docker.compose.config-hash"})
"""They are unsalted hashes of all of a service's values, with which a reader could test guesses."""


def hide_text(text: str) -> str:
    return text and HIDDEN


def hide_variables(env: tuple[str, ...]) -> tuple[str, ...]:
    """Return `NAME=value` entries with only their names."""
    return tuple(
        name + equals + (value if name in _SHOWN_VARIABLES else hide_text(value))
        for name, equals, value in (entry.partition("=") for entry in env)
    )


def hide_command(words: tuple[str, ...]) -> tuple[str, ...]:
    """Return a command with only its program. The first word may be an argument for the image's entrypoint instead."""
    kept = 1 if words and _PROGRAM.fullmatch(words[0]) else 0
    return words[:kept] + _hide_words(words[kept:])


def hide_command_line(line: str) -> str:
    return " ".join(hide_command(tuple(line.split())))


def hide_test(test: tuple[str, ...]) -> tuple[str, ...]:
    """Return a health check's test with only its form and program."""
    match test:
        case ("CMD", *words):
            return ("CMD", *hide_command(tuple(words)))
        case ("CMD-SHELL", *script):
            return ("CMD-SHELL", hide_command_line(" ".join(script)))
        case _:
            return test if test == ("NONE",) else _hide_words(test)


def hide_url(url: str) -> str:
    """Return a URL or path without its password and query."""
    address, mark, query = mask_passwords(url).partition("?")
    return address + mark + hide_text(query)


def hide_options(options: StrMap) -> StrMap:
    """Return a driver's options with only the values that pyswarm knows to be plain settings."""
    return {key: _hide_option(key, value) for key, value in options.items()}


def hide_labels(labels: StrMap) -> StrMap:
    """Return labels without digests of values and passwords in URLs. Filters and other tools select by the rest."""
    return {key: HIDDEN if key in _DIGEST_LABELS else mask_passwords(text) for key, text in labels.items()}


def _hide_words(words: tuple[str, ...]) -> tuple[str, ...]:
    return (HIDDEN,) if words else ()


def _hide_mapping(mapping: StrMap) -> StrMap:
    return {key: hide_text(value) for key, value in mapping.items()}


def _hide_option(key: str, value: str) -> str:
    if key == "o":  # a password may contain commas, so no unknown part stays
        parts = value.split(",")
        flags = [part for part in parts if part in _MOUNT_FLAGS]
        return ",".join(flags if flags == parts else [*flags, HIDDEN])
    if key == "device":
        return hide_url(value)
    return value if key in _SHOWN_OPTIONS else hide_text(value)


def _hide_whole(value: object) -> object:
    match value:
        case str():
            return HIDDEN
        case bytes():
            return HIDDEN.encode()
        case Mapping():
            return _hide_mapping(value)
        case _:
            return (HIDDEN,)


def _drop(value: str | bytes) -> str | bytes:
    return value[:0]


Hide = Callable[[Any], object]  # Any: the type of the field that it is listed for

VALUES: Mapping[type, Mapping[str, Hide]] = {
    specs.ServiceSpec: {
        "labels": hide_labels,
        "pre_deploy": hide_command,
        "scrub": hide_command,
        "asked": _drop,
        "maintenance_page": hide_text,
    },
    specs.Route: {
        "redirect": hide_url,
        "check": hide_url,
        "request_headers": _hide_mapping,
        "response_headers": _hide_mapping,
    },
    specs.TaskSpec: {"registry_auth": _drop},
    specs.ContainerSpec: {
        "labels": hide_labels,
        "command": hide_command,
        "args": hide_command,
        "env": hide_variables,
        "storage_opt": _hide_mapping,
        "annotations": _hide_mapping,
    },
    specs.Healthcheck: {"test": hide_test},
    specs.Mount: {"volume_labels": hide_labels, "bundle": hide_text},  # its id is a digest of the files
    specs.DeviceRequest: {"options": _hide_mapping},
    specs.Hook: {"command": hide_command, "env": hide_variables},
    specs.PreStartHook: {"command": hide_command, "env": hide_variables},
    specs.NetworkAttachmentSpec: {"driver_opts": _hide_mapping},
    specs.Driver: {"options": hide_options},
    specs.NetworkSpec: {"labels": hide_labels},
    specs.VolumeSpec: {"labels": hide_labels, "before": hide_command, "after": hide_command},
    specs.BackupSpec: {"to": hide_url},
    specs.SecretSpec: {"labels": hide_labels, "data": _drop},
    specs.ConfigSpec: {"labels": hide_labels, "data": _hide_whole},
    specs.NodeSpec: {"labels": hide_labels},
    specs.ClusterSpec: {"labels": hide_labels, "ui_key": _drop},
    specs.ExternalCA: {"url": hide_url},
    specs.AcmeSettings: {"directory": hide_url},
}
"""The fields that hold values, each with the function that returns what stays of a field that is not empty."""


def without_values[M: Message](spec: M) -> M:
    """Return a spec, or any part of one, with `HIDDEN` in place of its values. The result is only for reading."""
    changes: dict[str, object] = {"unknown": b""} if spec.unknown else {}  # a newer version's fields
    for name, hide in _hiders(type(spec)):
        if (value := getattr(spec, name)) and (hidden := hide(value)) != value:
            changes[name] = hidden
    if isinstance(spec, specs.ContainerSpec) and spec.command and spec.args:
        changes["args"] = _hide_words(spec.args)  # the entrypoint is the program
    return replace(spec, **changes) if changes else spec


def find_placeholders(spec: Message) -> Iterator[tuple[str, ...]]:
    """Yield the path of each field that has `HIDDEN` where a value belongs, as in a copy of what a viewer gets."""
    values = VALUES.get(type(spec), {})
    for name, hide in _hiders(type(spec)):
        value = getattr(spec, name)
        if not value or hide is hide_labels:  # any label may have that text
            continue
        if name not in values:
            yield from ((name, *path) for part in _list_parts(value) for path in find_placeholders(part))
        elif suspects := [text for text in _list_texts(value) if HIDDEN in text]:
            placeholders = tuple(text for text in _list_texts(hide(value)) if HIDDEN in text)
            if any(text.startswith(placeholders) for text in suspects):  # a revision's end with a tag
                yield (name,)


def lacks_values(specs: Iterable[Message]) -> bool:
    """Return whether the leader has withheld values of these specs from their reader."""
    return any(path for spec in specs for path in find_placeholders(spec))


def is_shown_in_plans(cls: type, name: str) -> bool:
    """Return whether a plan has the text of this field of a spec without `--reveal`."""
    return name in SHOWN.get(cls, "").split() and name not in _FREE_TEXT


def list_settings(spec: Message) -> Iterator[str]:
    """Yield the shown texts that readers act on, such as names, images, domains and schedules."""
    shown = SHOWN.get(type(spec), "").split()
    for field in own_fields(spec):
        value = getattr(spec, field.name)
        if field.name not in shown:
            yield from (text for part in _list_parts(value) for text in list_settings(part))
        elif value and field.name not in _MASKABLE:
            yield from _list_texts(value)


def list_maskable(spec: Message, own_labels: Container[str]) -> Iterator[str]:
    """Yield the texts that viewers get but do not act on: users' labels, URL paths and free text. They may hold a
    password's hash or a webhook's token. `own_labels` are the labels that pyswarm acts on."""
    for field in own_fields(spec):
        value, hide = getattr(spec, field.name), VALUES.get(type(spec), {}).get(field.name)
        if not value:
            continue
        if hide is hide_labels:
            yield from (text for key, text in value.items() if key not in own_labels)
        elif hide is hide_url:
            yield value.partition("?")[0].split("/", 3)[-1] if "://" in value else value
        elif field.name in _MASKABLE:
            yield from (word.strip("/*") for text in _list_texts(value) for word in text.split())
        else:
            yield from (text for part in _list_parts(value) for text in list_maskable(part, own_labels))


def _list_parts(value: object) -> list[Message]:
    return [part for part in (value if isinstance(value, tuple) else (value,)) if isinstance(part, Message)]


def _list_texts(value: Any) -> list[str]:  # Any: the type of a text field
    if isinstance(value, bytes):
        return [value.decode("latin-1")]
    return (
        [value] if isinstance(value, str) else list(value.values() if isinstance(value, Mapping) else value)
    )


@cache
def _hiders(cls: type) -> tuple[tuple[str, Hide], ...]:
    shown, values = SHOWN.get(cls, "").split(), VALUES.get(cls, {})
    return tuple((f.name, values.get(f.name, _hide_unlisted)) for f in own_fields(cls) if f.name not in shown)


def _hide_unlisted(value: object) -> object:
    match value:
        case int() | float() | (int(), *_):
            return value
        case Message():
            return without_values(value)
        case (Message(), *_):
            return tuple(map(without_values, value))
        case _:
            return _hide_whole(value)
