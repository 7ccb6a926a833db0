"""Converts the mounts of a Coolify template: inline files become configs, and named volumes are declared."""

import posixpath
import re
from pathlib import PurePosixPath

from compose.budget import Budget
from compose.errors import Position
from compose.importing.document import Data, Document, as_list, pairs

MOUNT_KEYS = ("content", "is_directory", "isDirectory")
"""The keys that Coolify adds to a mount's long syntax."""
_VOLUME_NAME = re.compile(r"[A-Za-z0-9][\w.-]*")


def _ends(mount: object) -> tuple[str, str]:
    """Return a mount's source and target."""
    if isinstance(mount, dict):
        return str(mount.get("source") or ""), str(mount.get("target") or "")
    source, *rest = str(mount).split(":")
    return (source, rest[0]) if rest else ("", source)


def undeclared_volumes(document: Document) -> list[str]:
    """Return the named volumes that the services mount and the file does not declare."""
    declared = pairs(document.data.get("volumes"))
    sources = (
        _ends(mount)[0]
        for service in document.services.values()
        for mount in as_list(service.get("volumes"))
        if not isinstance(mount, dict) or mount.get("type", "volume") == "volume"
    )
    return [source for source in sources if _VOLUME_NAME.fullmatch(source) and source not in declared]


def convert_mounts(document: Document) -> None:
    """Convert all mounts. A service that mounts an inline file's path, or a directory above it, gets the file too."""
    mounts = [
        (name, mount)
        for name, service in document.services.items()
        for mount in as_list(service.get("volumes"))
    ]
    own = {id(mount): config for name, mount in mounts if (config := _add_config(document, name, mount))}
    files = {
        PurePosixPath(_ends(mount)[0]): own[id(mount)]
        for _, mount in mounts
        if id(mount) in own and _ends(mount)[0]
    }
    Budget().spend(Position(document.source), values=len(mounts) * len(own))
    for name, mount in mounts:
        service = document.data["services"][name]
        source, target = _ends(mount)
        if config := own.get(id(mount)) or ("/" in source and files.get(PurePosixPath(source))):
            _mount_config(document, service, config, target)
            service["volumes"] = [other for other in as_list(service.get("volumes")) if other is not mount]
            if not service["volumes"]:
                del service["volumes"]
        elif isinstance(mount, str) and source.endswith("/") and _VOLUME_NAME.fullmatch(source[:-1]):
            named = mount.replace("/", "", 1)
            service["volumes"] = [named if other == mount else other for other in as_list(service["volumes"])]
        elif source.startswith("."):
            for path, config in files.items():
                if path.is_relative_to(source):
                    _mount_config(document, service, config, posixpath.join(target, path.relative_to(source)))


def declare_volumes(document: Document) -> None:
    """Declare every named volume that a service mounts."""
    for name in undeclared_volumes(document):
        document.mapping(document.data, "volumes")[name] = None


def _add_config(document: Document, service: str, mount: object) -> str | None:
    """Remove Coolify's keys from a mount. If it is an inline file, declare a config and return its name."""
    if not isinstance(mount, dict):
        return None
    content, *is_directory = (mount.pop(key, None) for key in MOUNT_KEYS)
    source, target = _ends(mount)
    if content is None or any(is_directory):
        if mount.get("type") == "bind" and (any(is_directory) or source.startswith(".")):
            document.mapping(mount, "bind").setdefault("create_host_path", True)
        return None
    configs = document.mapping(document.data, "configs")
    config = {"content": str(content).replace("$", "$$") or "\n"}  # a config cannot be empty
    name = stem = re.sub(r"[^A-Za-z0-9]+", "-", posixpath.basename(target))[:24].strip("-") or "file"
    number = 1
    while configs.setdefault(name, config) != config:
        number += 1
        name = f"{stem}-{number}"
    if not mount.get("read_only"):
        document.note(f"services.{service}", f"{target} is now the read-only config {name}")
    return name


def _mount_config(document: Document, service: Data, config: str, target: str) -> None:
    # Coolify makes every inline file executable.
    document.append(service, "configs", {"source": config, "target": target, "mode": "0755"})
