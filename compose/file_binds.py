"""Turns a project's secrets and configs into read-only bind mounts of their files, as Docker Compose does."""

import posixpath
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Literal

from compose import model
from compose.errors import Report
from compose.project import Content, Project
from pyswarm.rules.validate import MAX_CONFIG, MAX_SECRET
from pyswarm.specs import ContainerSpec, Mount
from pyswarm.status.note_codes import NoteCode

FileKind = Literal["secret", "config"]

_DIRECTORIES: dict[FileKind, str] = {"secret": "/run/secrets", "config": "/"}
_LIMITS: dict[FileKind, int] = {"secret": MAX_SECRET, "config": MAX_CONFIG}


@dataclass(frozen=True, slots=True)
class _Bindable:
    kind: FileKind
    index: int
    entry: model.FileMount
    content: Content

    @property
    def target(self) -> str:
        return _full_target(self.kind, self.entry.target or self.entry.source)


def _full_target(kind: FileKind, target: str) -> str:
    """Return the absolute path of a secret or config in its container."""
    return posixpath.normpath(posixpath.join(_DIRECTORIES[kind], target))


def _entries(service: model.Service, kind: FileKind) -> list[model.FileMount]:
    return list(service.secrets if kind == "secret" else service.configs)


def _find_bindable(project: Project, name: str) -> Iterator[_Bindable]:
    for kind in _DIRECTORIES:
        for index, entry in enumerate(_entries(project.services[name], kind)):
            content = project.contents[kind, entry.source]
            if content.path:
                yield _Bindable(kind, index, entry, content)


def has_stored_copies(project: Project, name: str, container: ContainerSpec) -> bool:
    """Return whether a service's deployed `container` has stored copies of files that it could bind, and whether all of
    those files can still be stored."""
    stored = {_full_target("secret", secret.target) for secret in container.secrets}
    stored |= {_full_target("config", config.target) for config in container.configs}
    bindables = list(_find_bindable(project, name)) if stored else []
    can_store = all(0 < len(each.content.data) <= _LIMITS[each.kind] for each in bindables)
    return can_store and any(each.target in stored for each in bindables)


def stored_entries(project: Project, name: str, kind: FileKind) -> list[model.FileMount]:
    """Return those secrets or configs of a service that it does not bind."""
    binds = name in project.binding_services
    entries = _entries(project.services[name], kind)
    return [entry for entry in entries if not (binds and project.contents[kind, entry.source].path)]


def stored_targets(project: Project, name: str) -> set[str]:
    """Return the paths at which a service gets stored copies."""
    return {
        _full_target(kind, entry.target or entry.source)
        for kind in _DIRECTORIES
        for entry in stored_entries(project, name, kind)
    }


def convert(project: Project, name: str, taken: Collection[str]) -> list[Mount]:
    """Return the binds of a service's secrets and configs. Its other mounts keep their targets, which are `taken`."""
    if name not in project.binding_services:
        return []
    paths = {bindable.target: bindable.content.path for bindable in _find_bindable(project, name)}
    return [
        Mount(type="bind", source=paths[target], target=target, read_only=True, bind_create_host_path=False)
        for target in sorted(paths)
        if target not in taken
    ]


def warn_of_ignored_owners(project: Project, name: str, report: Report) -> None:
    """Warn of each bound secret or config of a service that sets an owner or a mode."""
    if name not in project.binding_services:
        return
    for bindable in _find_bindable(project, name):
        entry, path = bindable.entry, bindable.content.path
        if entry.uid or entry.gid or entry.mode is not None:
            report.warn(
                f'"uid", "gid" and "mode" have no effect: the container gets {path} with its owner and mode',
                *project.place("services", name, f"{bindable.kind}s", bindable.index),
                note_code=NoteCode.SETTING_IGNORED,
            )
