"""Parsers for command-line values such as sizes, mounts, ports and references.

The grammars are Docker's, so a flag that works there works here. Errors are raised as Invalid and quote the offending
value."""

import csv
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal, cast

from cli.parsing import text_input
from pyswarm import sops
from pyswarm.docker.ports import parse_port_range, split_port_mapping
from pyswarm.docker.units import parse_size
from pyswarm.errors import Invalid
from pyswarm.images.references import tagged as tagged
from pyswarm.specs import (
    BIND_READ_ONLY,
    Driver,
    FileReference,
    GenericResource,
    Mount,
    NetworkAttachmentSpec,
    PortConfig,
    SpreadPreference,
    Ulimit,
)


def size(text: str) -> int:
    """Parse a size such as `512m`, `1.5g` or `100` into bytes. Units are powers of 1,024, as in `docker run
    --memory`."""
    count = parse_size(text)
    if count is None:
        raise Invalid(f"invalid size {text!r}: use a number with the unit b, k, m, g or t, such as 512m")
    return count


def cpus(text: str) -> int:
    """Parse a decimal number of CPUs, such as `0.5`, into nano-CPUs."""
    try:
        value = float(text)
    except ValueError:
        value = -1.0
    if not 0 <= value < 1e6:
        raise Invalid(f"invalid number of CPUs {text!r}: use a decimal number such as 0.5")
    return round(value * 1_000_000_000)


def pairs(entries: Sequence[str]) -> dict[str, str]:
    """Parse `key=value` entries into a mapping. A bare key gets an empty value, and a later entry wins."""
    return {key: value for key, _, value in (entry.partition("=") for entry in entries)}


def environment(entries: Sequence[str], files: Sequence[str], environ: Mapping[str, str]) -> tuple[str, ...]:
    """Merge `--env-file` and `--env` (which wins) into `NAME=value` entries. A bare NAME takes its value from
    `environ`, or is omitted if unset."""
    lines = [line for path in files for line in _env_file(path)]
    found: dict[str, str] = {}
    for entry in (*lines, *entries):
        name, separator, _ = entry.partition("=")
        if not name:
            raise Invalid('invalid environment variable: it has no name before "="')
        if separator:
            found[name] = entry
        elif name in environ:
            found[name] = f"{name}={environ[name]}"
    return tuple(found.values())


def _env_file(path: str) -> list[str]:
    text = text_input.read_file(path, "--env-file")
    if sops.is_encrypted(text):
        raise Invalid(sops.env_file_error(path))
    lines = (line.lstrip() for line in text.splitlines())
    return [line for line in lines if line and not line.startswith("#")]


def csv_fields(text: str, noun: str) -> list[tuple[str, str | None]]:
    """Split a CSV line of `key=value` pairs and bare keys."""
    rows = list(csv.reader([text]))
    if len(rows) != 1 or not rows[0]:
        raise Invalid(f"invalid {noun}: write one line of key=value pairs")
    found: list[tuple[str, str | None]] = []
    for field in rows[0]:
        key, separator, value = field.partition("=")
        found.append((key.strip().lower(), value if separator else None))
    return found


_TRUE, _FALSE = ("1", "t", "true"), ("0", "f", "false")


def boolean(value: str | None, key: str) -> bool:
    """Parse a boolean as Go does. A bare key (None) is true."""
    text = "true" if value is None else value.lower()
    if text not in _TRUE and text not in _FALSE:
        raise Invalid(f"invalid value for {key}: {value}: use true or false")
    return text in _TRUE


def mount(text: str) -> Mount:
    """Parse `--mount type=volume,source=data,target=/data,readonly`. All of Docker's keys are supported."""
    fields: dict[str, Any] = {"type": "volume", "bind_create_host_path": False}
    labels: dict[str, str] = {}
    options: dict[str, str] = {}
    driver = ""
    for key, value in csv_fields(text, "mount"):
        given = value or ""
        if key in ("readonly", "ro"):
            fields["read_only"] = boolean(value, key)
        elif key in ("volume-nocopy", "bind-nonrecursive", "bind-create-src"):
            name = {"volume-nocopy": "volume_no_copy", "bind-nonrecursive": "bind_non_recursive"}
            fields[name.get(key, "bind_create_host_path")] = boolean(value, key)
        elif value is None:
            raise Invalid("invalid field in mount: must be a key=value pair; quote a field that has a comma")
        elif key in _MOUNT_TEXT:
            fields[_MOUNT_TEXT[key]] = given
        elif key == "type":
            fields["type"] = given.lower()
        elif key == "volume-driver":
            driver = given
        elif key in ("volume-label", "volume-opt"):
            (labels if key == "volume-label" else options).update(pairs([given]))
        elif key == "tmpfs-size":
            fields["tmpfs_size"] = size(given)
        elif key == "tmpfs-mode":
            fields["tmpfs_mode"] = _octal(given, key)
        elif key == "bind-recursive":
            fields["bind_non_recursive"] = _recursive(given) == "disabled"
            fields["bind_read_only"] = BIND_READ_ONLY.get(given, "")
        else:
            raise Invalid(f"unexpected key {key!r} in mount")
    if driver or options:
        fields["volume_driver"] = Driver(name=driver, options=options)
    return _checked_mount(
        Mount(volume_labels=labels, **fields), {key for key, _ in csv_fields(text, "mount")}
    )


_MOUNT_TEXT = {
    "source": "source",
    "src": "source",
    "target": "target",
    "dst": "target",
    "destination": "target",
    "consistency": "consistency",
    "bind-propagation": "bind_propagation",
    "volume-subpath": "volume_subpath",
    "image-subpath": "volume_subpath",
}
_MOUNT_TYPES = ("bind", "volume", "tmpfs", "image", "cluster", "npipe")


def _recursive(value: str) -> str:
    if value not in ("enabled", "disabled", "writable", "readonly"):
        raise Invalid(
            f"invalid value for bind-recursive: {value}: use enabled, disabled, writable or readonly"
        )
    return value


def _octal(text: str, key: str) -> int:
    try:
        return int(text, 8)
    except ValueError:
        raise Invalid(f"invalid value for {key}: {text}: use an octal mode such as 0400") from None


def _checked_mount(found: Mount, keys: set[str]) -> Mount:
    if found.type not in _MOUNT_TYPES:
        raise Invalid(f"invalid mount type {found.type!r}: choose one of {', '.join(_MOUNT_TYPES)}")
    if not found.target:
        raise Invalid(f"target is required in the mount of {found.source or found.type}")
    for kind in ("volume", "bind", "tmpfs", "image"):
        misplaced = sorted(key for key in keys if key.startswith(f"{kind}-"))
        if misplaced and found.type != kind:
            raise Invalid(f"cannot mix {misplaced[0]} with mount type {found.type!r}")
    if found.type == "bind" and not found.source:
        raise Invalid(f"source is required in the bind mount at {found.target}")
    if found.type != "bind":
        return replace(found, bind_create_host_path=True)
    return (
        replace(found, source=str(Path(found.source).absolute())) if found.source.startswith(".") else found
    )


def references(entries: Sequence[str], kind: str) -> tuple[FileReference, ...]:
    """Parse `--secret NAME` or `--secret source=NAME,target=FILE,uid=0,gid=0,mode=0444`, and likewise `--config`."""
    found = tuple(_reference(entry, kind) for entry in entries)
    targets = [ref.target for ref in found]
    for target in targets:
        if targets.count(target) > 1:
            raise Invalid(f"duplicate {kind} target for {target} not allowed")
    return found


def _reference(text: str, kind: str) -> FileReference:
    fields = csv_fields(text, kind)
    if len(fields) == 1 and fields[0][1] is None:
        name = next(iter(csv.reader([text])))[0]
        return FileReference(source_name=name, target=name)
    found: dict[str, Any] = {}
    for key, value in fields:
        if value is None:
            raise Invalid(f"invalid field {key!r} in {kind} {text!r}: must be a key=value pair")
        if key in ("source", "src"):
            found["source_name"] = value
        elif key == "target":
            found["target"] = value
        elif key in ("uid", "gid"):
            found[key] = value
        elif key == "mode":
            found["mode"] = _octal(value, key)
        else:
            raise Invalid(f"invalid field in {kind} request: {key}")
    if not found.get("source_name"):
        raise Invalid(f"invalid {kind} {text!r}: source is required: add source=NAME")
    found.setdefault("target", found["source_name"])
    return FileReference(**found)


def network(text: str) -> NetworkAttachmentSpec:
    """Parse `--network NAME` or `--network name=NAME,alias=A,driver-opt=K=V,ip=ADDRESS`."""
    fields = csv_fields(text, "network")
    if all(value is None for _, value in fields):
        return NetworkAttachmentSpec(target=text)
    target = mac = ""
    aliases: list[str] = []
    addresses: list[str] = []
    options: dict[str, str] = {}
    for key, value in fields:
        if value is None:
            raise Invalid(f"invalid field {key!r} in network: must be a key=value pair")
        if key == "name":
            target = value
        elif key == "alias":
            aliases.append(value)
        elif key in ("ip", "ip6"):
            addresses.append(value)
        elif key == "mac-address":
            mac = value
        elif key == "driver-opt":
            options.update(pairs([value]))
        else:
            raise Invalid(f"invalid field key {key!r} in network")
    if not target:
        raise Invalid("invalid network: name is required: add name=NETWORK")
    return NetworkAttachmentSpec(
        target=target,
        aliases=tuple(aliases),
        addresses=tuple(addresses),
        driver_opts=options,
        mac_address=mac,
    )


def ports(text: str) -> tuple[PortConfig, ...]:
    """Parse `--publish`: `8080:80`, `53:53/udp`, `80`, `8000-8002:80-82`, `127.0.0.1:8080:80`, or
    `published=8080,target=80,protocol=tcp,mode=host`."""
    return _long_port(text) if "=" in text else _short_ports(text)


def _long_port(text: str) -> tuple[PortConfig, ...]:
    target: list[int] = []
    published: list[int] = []
    protocol: Any = "tcp"
    mode: Any = "ingress"
    extra: dict[str, str] = {}
    for key, value in csv_fields(text, "port"):
        if value is None:
            raise Invalid(f"invalid field {key!r} in port {text!r}: must be a key=value pair")
        if key == "protocol":
            protocol = _protocol(value, text)
        elif key == "mode":
            if value.lower() not in ("ingress", "host"):
                raise Invalid(f"invalid publish mode value {value!r} (must be either 'ingress' or 'host')")
            mode = value.lower()
        elif key == "target":
            target = _port_range(value, text)
        elif key == "published":
            published = _port_range(value, text)
        elif key in ("name", "host_ip", "app_protocol"):
            extra[key] = value
        else:
            raise Invalid(f"invalid field key {key!r} in port {text!r}")
    if not target:
        raise Invalid(f"missing mandatory field 'target' in port {text!r}")
    shared: dict[str, Any] = {"protocol": protocol, "publish_mode": mode, **extra}
    return _paired(published, target, text, shared)


def _protocol(value: str, text: str) -> Literal["tcp", "udp", "sctp"]:
    if value.lower() not in ("tcp", "udp", "sctp"):
        raise Invalid(f"invalid protocol value {value!r} in port {text!r}: choose tcp, udp or sctp")
    return cast("Literal['tcp', 'udp', 'sctp']", value.lower())


def _short_ports(text: str) -> tuple[PortConfig, ...]:
    mapping = split_port_mapping(text)
    address = mapping.address.removeprefix("[").removesuffix("]")
    shared: dict[str, Any] = {"protocol": _protocol(mapping.protocol or "tcp", text), "host_ip": address}
    published = _port_range(mapping.published, text) if mapping.published else []
    return _paired(published, _port_range(mapping.target, text), text, shared)


def _port_range(value: str, text: str) -> list[int]:
    found = parse_port_range(value.strip())
    if found is None:
        raise Invalid(f"invalid port {value!r} in {text!r}: use a number or a range such as 80-82")
    first, last = found
    if not (0 < first <= last <= 65535):
        raise Invalid(f"invalid port {value!r} in {text!r}: ports are 1 to 65535")
    return list(range(first, last + 1))


def _paired(
    published: list[int], target: list[int], text: str, shared: Mapping[str, Any]
) -> tuple[PortConfig, ...]:
    if not published:
        return tuple(PortConfig(target_port=port, **shared) for port in target)
    if len(target) == 1 and len(published) > 1:
        raise Invalid(f"invalid published port {text!r}: a range needs a target range of the same length")
    if len(published) != len(target):
        raise Invalid(f"invalid ranges in port {text!r}: the published and target ranges differ in length")
    return tuple(
        PortConfig(target_port=inner, published_port=outer, **shared)
        for outer, inner in zip(published, target, strict=True)
    )


def preference(text: str) -> SpreadPreference:
    """Parse `--placement-pref spread=node.labels.zone`."""
    strategy, separator, descriptor = text.partition("=")
    if not separator or not descriptor:
        raise Invalid(f'placement preference {text!r} must be of the format "<strategy>=<arg>"')
    if strategy.strip() != "spread":
        raise Invalid(f"unsupported placement preference {strategy} (only spread is supported)")
    return SpreadPreference(spread_descriptor=descriptor.strip())


def generic_resources(entries: Sequence[str]) -> tuple[GenericResource, ...]:
    """Parse `--generic-resource gpu=2`, which requests a number of resources of one kind."""
    found: dict[str, GenericResource] = {}
    for entry in (part for text in entries for part in text.split(",")):
        kind, _, value = entry.partition("=")
        if not kind or not value.isdigit():
            raise Invalid(f"invalid generic-resource request {entry!r}: use KIND=NUMBER")
        found[kind] = GenericResource(kind=kind, value=int(value))
    return tuple(found.values())


def ulimit(text: str) -> Ulimit:
    """Parse `--ulimit nofile=1024:2048`. A single number sets both limits, and -1 means unlimited."""
    name, separator, value = text.partition("=")
    soft, _, hard = value.partition(":")
    try:
        low, high = int(soft), int(hard or soft)
    except ValueError:
        raise Invalid(f"invalid ulimit argument: {text}: use NAME=SOFT[:HARD]") from None
    if not separator or (high != -1 and (low > high or low == -1)):
        raise Invalid(f"invalid ulimit argument: {text}: soft limit must not exceed the hard limit")
    return Ulimit(name=name, soft=low, hard=high)


def host(text: str) -> str:
    """Convert `--host name:address` to a line of /etc/hosts."""
    name, separator, address = text.partition(":")
    if not separator or not name or not address:
        name, separator, address = text.partition("=")
    if not separator or not name or not address:
        raise Invalid(f"bad format for add-host: {text!r}: use NAME:ADDRESS")
    return f"{address.strip('[]')} {name}"


def filters(entries: Sequence[str]) -> list[tuple[str, str]]:
    """Parse `--filter key=value` entries."""
    found: list[tuple[str, str]] = []
    for entry in entries:
        key, separator, value = entry.partition("=")
        if not separator:
            raise Invalid(f"invalid filter {entry!r}: use KEY=VALUE")
        found.append((key.strip().lower(), value.strip()))
    return found
