"""A task's secret and config files. They are written to the tmpfs below `Paths.task_run`, never to a disk."""

import os
from collections.abc import Mapping
from pathlib import Path

from node_agent.interfaces import BindMount, Paths
from pyswarm.errors import Invalid
from pyswarm.objects import Config, Node, Secret, Task
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.containers.templating import render_payload
from pyswarm.specs import ContainerSpec, FileReference

_SECRETS = "/run/secrets"
_MODE_MASK = 0o7777


class TaskFiles:
    """Writes the secret and config files for the tasks of one node."""

    def __init__(self, paths: Paths, node: Node) -> None:
        """Create the writer. `node` supplies the values for templates in secrets and configs."""
        self._paths = paths
        self._node = node

    def write(
        self, task: Task, secrets: Mapping[str, Secret], configs: Mapping[str, Config]
    ) -> list[BindMount]:
        """Write the task's secrets and configs, and return their mounts."""
        spec, binds = task.spec.container, list[BindMount]()
        if not spec.secrets and not spec.configs:
            return binds
        run = self._paths.task_run(task.id)
        shared, used_names = run / "secrets", set[str]()
        one_mount = not _has_other_mounts_among_secrets(spec)
        for number, reference in enumerate(spec.secrets):
            where = f"secrets[{number}]"
            item = secrets.get(reference.source_id)
            if item is None:
                raise Invalid(
                    f"{where}: the managers have not sent secret {reference.source_name} to this node"
                )
            content = render_payload(item, task, self._node, secrets, configs)
            target = _file_target(where, reference, item.spec.name, _SECRETS)
            if target in used_names:
                raise Invalid(f"{where}: target {target} is used twice")
            used_names.add(target)
            if one_mount and target.startswith(_SECRETS + "/"):
                _write(shared / target.removeprefix(_SECRETS + "/"), content, reference, where)
            else:
                binds.append(self._write_file(task, f"s{number}", target, content, reference, where))
        if shared.exists():
            binds.append(_bound(shared, _SECRETS))
        for number, reference in enumerate(spec.configs):
            where = f"configs[{number}]"
            config = configs.get(reference.source_id)
            if config is None:
                raise Invalid(
                    f"{where}: the managers have not sent config {reference.source_name} to this node"
                )
            content = render_payload(config, task, self._node, secrets, configs)
            target = _file_target(where, reference, config.spec.name, "/")
            binds.append(self._write_file(task, f"c{number}", target, content, reference, where))
        return binds

    def _write_file(
        self, task: Task, name: str, target: str, content: bytes, reference: FileReference, where: str
    ) -> BindMount:
        path = self._paths.task_run(task.id) / "files" / name
        _write(path, content, reference, where)
        return _bound(path, target)


def _has_other_mounts_among_secrets(spec: ContainerSpec) -> bool:
    """Return whether a mount or config lies at or below /run/secrets. The secrets cannot share one read-only mount
    there then, because it would have no mount point for it."""
    targets = [mount.target for mount in spec.mounts] + [config.target for config in spec.configs]
    return any(f"{clean_path('/' + target.lstrip('/'))}/".startswith(f"{_SECRETS}/") for target in targets)


def _bound(source: Path, target: str) -> BindMount:
    return BindMount(source=str(source), target=target, options=("rbind", "rprivate", "ro"))


def _file_target(where: str, reference: FileReference, name: str, base: str) -> str:
    target = reference.target or name
    if ".." in target.split("/") or not target.strip("/") or "\0" in target:
        raise Invalid(
            f"{where}: invalid target {target!r}: use a file name, or an absolute path without `..`"
        )
    return clean_path(target if target.startswith("/") else f"{base}/{target}")


def _write(path: Path, content: bytes, reference: FileReference, where: str) -> None:
    """Write a secret or config file, keeping it private until its owner and mode are set. An existing file is replaced
    atomically, so that a running container never finds the file missing."""
    if not (reference.uid or "0").isdecimal() or not (reference.gid or "0").isdecimal():
        raise Invalid(f"{where}: uid and gid must be numbers, not {reference.uid!r} and {reference.gid!r}")
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o755)
    temporary = path.with_name(f".{path.name}.new")
    temporary.unlink(missing_ok=True)
    fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    with open(fd, "wb") as file:
        file.write(content)
        os.fchown(fd, int(reference.uid or "0"), int(reference.gid or "0"))
        os.fchmod(fd, reference.mode & _MODE_MASK)
    temporary.replace(path)
