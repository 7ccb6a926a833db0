"""Reads the rules of `develop.watch`, and matches changed paths against them.

Each service gets the strongest action that its rules request: rebuild, then restart, then sync."""

import os
import posixpath
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from deployer.file_watch import is_temporary
from deployer.projects import specs as local
from pyswarm.errors import Invalid
from pyswarm.images.dockerignore import Pattern, excluded, ignored_by, patterns_in
lazy from compose.project import Project

_ACTIONS = ("sync", "rebuild", "restart", "sync+restart", "sync+exec")
Patterns = Sequence[tuple[Pattern, bool]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """One entry of `develop.watch`."""

    service: str
    path: str
    """Absolute path of a directory or a file."""
    action: Literal["sync", "rebuild", "restart", "sync+restart", "sync+exec"]
    target: str = ""
    ignore: Patterns = ()
    """Patterns relative to `path`."""
    include: Patterns = ()
    command: tuple[str, ...] = ()
    """The command for sync+exec."""
    initial: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingActions:
    """The actions that one service needs after some changes."""

    service: str
    rebuild: bool = False
    restart: bool = False
    copies: tuple[tuple[str, str], ...] = ()
    """Pairs of (local path, container path). If the local path was deleted, the container path is deleted too."""
    commands: tuple[tuple[str, ...], ...] = ()


def read_rules(project: Project, names: Sequence[str], warn: Callable[[str], None]) -> list[Rule]:
    """Return the watch rules of these services, or of all. Raises Invalid if there are none or one is invalid."""
    for name in names:
        local.checked(project, name)
    found: list[Rule] = []
    for name, service in sorted(project.services.items()):
        if (names and name not in names) or service.develop is None:
            continue
        context = service.build.context if service.build is not None else ""
        for index, each in enumerate(service.develop.watch):
            field_path = f"services.{name}.develop.watch[{index}]"
            if each.action not in _ACTIONS:
                raise Invalid(f"{field_path}.action: {each.action!r} is not one of {', '.join(_ACTIONS)}")
            if each.action.startswith("sync") and not each.target:
                raise Invalid(f"{field_path}: {each.action} needs a target: the path in the container")
            if each.action == "rebuild" and service.build is None:
                raise Invalid(f"{field_path}: rebuild needs a build section in service {name}")
            if each.action == "sync+exec" and (each.exec is None or not each.exec.command):
                raise Invalid(f"{field_path}: sync+exec needs exec.command")
            has_old_initial_sync = each.extensions.get("x-initialSync") is True
            if has_old_initial_sync:
                warn(f"{field_path}: `x-initialSync` is deprecated: rename it to `initial_sync`")
            path = os.path.normpath(Path(project.directory) / each.path)
            found.append(
                Rule(
                    service=name,
                    path=path,
                    action=each.action,  # pyright: ignore[reportArgumentType]  # checked above
                    target=each.target,
                    ignore=(*_docker_ignore(context, path), *ignored_by(each.ignore)),
                    include=ignored_by(each.include),
                    command=tuple(each.exec.command or ()) if each.exec is not None else (),
                    initial=each.initial_sync or has_old_initial_sync,
                )
            )
    if not found:
        raise Invalid("none of the selected services is configured for watch: add a develop.watch section")
    return found


def _docker_ignore(context: str, path: str) -> Patterns:
    """Return the build context's `.dockerignore` patterns for a `develop.watch` rule that watches `path`.

    The patterns are relative to the context directory, so none are returned unless `path` is that directory.
    """
    file = Path(context) / ".dockerignore" if context.startswith("/") else None
    if file is None or os.path.normpath(context) != path or not file.is_file():
        return ()
    return patterns_in(file)


def matched(rule: Rule, path: str) -> str | None:
    """Match a changed file against a `develop.watch` rule. Returns `path` relative to `rule.path` ("." if the two are
    the same), or None if the rule does not apply to the file."""
    relative = os.path.relpath(path, rule.path)
    if relative.startswith(".."):
        return None
    if is_temporary(path):
        return None
    if relative != ".":
        if excluded(relative, rule.ignore) or Path(relative).parts[0] == ".git":
            return None
        if rule.include and not excluded(relative, rule.include):
            return None
    return relative


def plan(rules: Sequence[Rule], paths: Iterable[str]) -> list[PendingActions]:
    """Return one PendingActions per service affected by the changed paths, sorted by service name. If several rules of
    a service match a path, the first wins."""
    actions: dict[str, dict[str, Rule]] = {}
    for path in sorted(set(paths)):
        for rule in rules:
            if matched(rule, path) is None:
                continue
            actions.setdefault(rule.service, {}).setdefault(path, rule)
    return [_pending_actions(service, actions[service]) for service in sorted(actions)]


def _pending_actions(service: str, changed: Mapping[str, Rule]) -> PendingActions:
    if any(rule.action == "rebuild" for rule in changed.values()):
        return PendingActions(service=service, rebuild=True)
    copies: list[tuple[str, str]] = []
    for path, rule in changed.items():
        if rule.action.startswith("sync"):
            relative = matched(rule, path) or "."
            target = rule.target if relative == "." else posixpath.join(rule.target, *Path(relative).parts)
            copies.append((path, target))
    commands = dict.fromkeys(rule.command for rule in changed.values() if rule.action == "sync+exec")
    return PendingActions(
        service=service,
        restart=any(rule.action.endswith("restart") for rule in changed.values()),
        copies=tuple(copies),
        commands=tuple(commands),
    )
