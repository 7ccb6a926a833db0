"""Finds the bind mounts that refer to a project's own paths. Does no I/O."""

import posixpath
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from compose.convert import StackSpecs
from compose.errors import ComposeErrors, Problem
from compose.model import BIND_MODES, CONFLICT_POLICIES, PyswarmMount, PyswarmVolume
from compose.project import Project
from pyswarm.errors import Invalid
from pyswarm.specs import Mount, ServiceSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Bind:
    """One project path, with all the mounts of it."""

    path: str
    """Its identity: `.`, `./data`, `../shared` or `~/media`."""
    source: str
    """Its absolute path on the machine that loaded the project."""
    uses: Sequence[tuple[ServiceSpec, Mount]]
    writable: bool
    """Whether a service mounts it writable."""
    settings: PyswarmVolume | None = None
    mode: str = ""
    """The user's choice among BIND_MODES, if any."""
    mode_from_option: bool = False
    on_conflict: str = ""
    """The user's choice among CONFLICT_POLICIES, if any."""


def binds_of(project: Project, specs: StackSpecs, modes: Mapping[str, str]) -> list[Bind]:
    """Return the project's binds, parents first. Raises Invalid.

    `modes` has a mode or a conflict policy for some paths, and overrides the Compose file's choices."""
    uses: dict[str, list[tuple[ServiceSpec, Mount]]] = defaultdict(list)
    for service in specs.services:
        for mount in service.task.container.mounts:
            if mount.type == "bind" and (path := project_path(project, mount.source)):
                uses[path].append((service, mount))
    modes = {_spelled(path): mode for path, mode in modes.items()}
    for path, mode in modes.items():
        if path not in uses:
            raise Invalid(
                f"--bind: the project does not bind {path}; it binds {', '.join(sorted(uses)) or 'nothing'}"
            )
        if mode not in (choices := (*BIND_MODES, *CONFLICT_POLICIES)):
            raise Invalid(f"--bind {path}={mode}: the mode must be one of {', '.join(choices)}")
    policies = {path: mode for path, mode in modes.items() if mode in CONFLICT_POLICIES}
    modes = {path: mode for path, mode in modes.items() if path not in policies}
    settings, device_settings = _settings(project), _device_settings(project)
    binds = (
        Bind(
            path=path,
            source=posixpath.normpath(mounts[0][1].source),
            uses=mounts,
            writable=not all(mount.read_only for _, mount in mounts),
            settings=settings.get(path) or device_settings.get(path),
            mode=modes.get(path) or (settings[path].mode if path in settings else ""),
            mode_from_option=path in modes,
            on_conflict=policies.get(path) or (settings[path].on_conflict if path in settings else ""),
        )
        for path, mounts in uses.items()
    )
    return sorted(binds, key=lambda bind: PurePosixPath(bind.source).parts)


def project_path(project: Project, source: str) -> str:
    """Return the project path of a bind's resolved source, or "" if the file gave an absolute path on the nodes."""
    source = posixpath.normpath(source)
    written = project.relative_binds.get(source)
    if written is None:
        return ""
    if written.startswith("/"):
        # `${PWD}/data` is `./data` from any working directory, unless the project binds both.
        path = posixpath.relpath(source, project.environment["PWD"])
        if posixpath.normpath(posixpath.join(project.directory, path)) not in project.relative_binds:
            return _spelled(path)
    return _spelled(written if written.startswith("~") else posixpath.relpath(source, project.directory))


def below(path: str, parent: str) -> str | None:
    """Return a project path relative to `parent`: "" if they are equal, and None if it is not inside."""
    if path == parent:
        return ""
    rest = path.removeprefix(f"{parent}/")
    return None if rest == path or rest.split("/")[0] == ".." else rest


def _spelled(path: str) -> str:
    normal = posixpath.normpath(path)
    return normal if normal.split("/")[0] in (".", "..", "~") else f"./{normal}"


def _device_settings(project: Project) -> dict[str, PyswarmVolume]:
    """Return the `x-pyswarm` key of the named volumes that become binds, by the project path in their `device`."""
    settings: dict[str, PyswarmVolume] = {}
    for volume in project.volumes.values():
        path = project_path(project, volume.driver_opts.get("device", ""))
        if path and volume.pyswarm is not None and volume.pyswarm.per_node is None:
            settings[path] = volume.pyswarm
    return settings


def _settings(project: Project) -> dict[str, PyswarmMount]:
    """Return the `x-pyswarm` key of each project path that has one. It applies to all mounts of that path."""
    settings: dict[str, PyswarmMount] = {}
    for name, service in project.services.items():
        for index, mount in enumerate(service.volumes):
            if mount.pyswarm is None:
                continue
            path = project_path(project, mount.source) if mount.type == "bind" else ""
            place = project.place("services", name, "volumes", index, "x-pyswarm")
            if not path and mount.type == "bind" and mount.pyswarm == PyswarmMount(backup=False):
                continue  # see `NO_BACKUP_LABEL`
            if not path:
                text = (
                    "x-pyswarm on a mount applies only to a relative bind, or as `backup: false` to any bind"
                )
                raise ComposeErrors([Problem(text, *place)])
            if settings.setdefault(path, mount.pyswarm) != mount.pyswarm:
                raise ComposeErrors(
                    [Problem(f"another mount of {path} has other settings: keep one", *place)]
                )
    return settings
