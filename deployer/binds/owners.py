"""Gives shipped files, secrets and configs the owners and modes that the user gave them for a program. Blocking.

Owners are part of a service's spec, not of its bundles. So a bundle's id does not depend on who has the files, and
nodes that do not know about owners can still unpack it."""

import json
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from compose import model
from compose.convert import StackSpecs
from deployer.binds.content import Content
from deployer.events import Notice
from deployer.loading import Stack
from deployer.notes import lasting_notice
from pyswarm.identity.stack_names import member_name
from pyswarm.identity.workloads import SECRETS_KEEP_OWNERS
from pyswarm.rules.bundles.names import MAX_OWNERS
from pyswarm.specs import (
    IMAGE_LABEL,
    ContainerSpec,
    FileOwner,
    FileReference,
    Mount,
    ServiceSpec,
    with_container,
)
from pyswarm.status.note_codes import NoteCode

OWNERS_LABEL = "pyswarm.owners"
"""Marks a service that follows the owners of its project's files. The value is a JSON list of the targets of the
secrets and configs that took their file's owner or mode."""
_SECRETS = "/run/secrets/"


class Owners:
    """Applies the owners of one project's files to its services."""

    def __init__(self, stack: Stack, sources: Mapping[str, tuple[str, Content]]) -> None:
        """`sources` has the absolute path and the content of each bind, by project path."""
        assert stack.project is not None and stack.reader is not None
        self._project = stack.project
        self._is_local = stack.reader.is_local
        self._sources = sources
        self._own_uids, self._own_gids = {0, os.geteuid()}, {0, os.getegid()}
        if status := self._status(stack.project.directory):
            self._own_uids.add(status.st_uid)
            self._own_gids.add(status.st_gid)
        self.notices: list[Notice] = []

    def applied(self, specs: StackSpecs, running: Sequence[ServiceSpec]) -> StackSpecs:
        before = {spec.name: spec for spec in running}
        declared = {
            member_name(specs.stack, name): service for name, service in self._project.services.items()
        }
        services = (self._service(s, declared.get(s.name), before.get(s.name)) for s in specs.services)
        return replace(specs, services=tuple(services))

    def _service(
        self, spec: ServiceSpec, declared: model.Service | None, before: ServiceSpec | None
    ) -> ServiceSpec:
        container = spec.task.container
        secret_files, config_files = dict[str, str](), dict[str, str]()
        if declared and SECRETS_KEEP_OWNERS.holds(spec):
            secret_files = dict(_files(declared.secrets, self._project.secrets))
            config_files = dict(_files(declared.configs, self._project.configs))
        if (
            not secret_files
            and not config_files
            and not any(mount.project_path for mount in container.mounts)
        ):
            return spec
        old = before.task.container if before else ContainerSpec()
        followed: list[str] = json.loads(before.labels.get(OWNERS_LABEL, "[]")) if before else []
        secrets = self._references(container.secrets, secret_files, old.secrets, followed)
        configs = self._references(container.configs, config_files, old.configs, followed)
        mounts = tuple(self._mount(mount, before) for mount in container.mounts)
        if before is not None and OWNERS_LABEL not in before.labels and _outline(before) == _outline(spec):
            # An earlier release deployed it, and an upgrade restarts nothing.
            if (secrets, configs, mounts) != (container.secrets, container.configs, container.mounts):
                text = (
                    "gets your files' owners and modes when its image, command, environment or mounts change"
                )
                self.notices.append(
                    lasting_notice(
                        NoteCode.OWNERS_POSTPONED, f"{spec.name} {text}", "note", service=spec.name
                    )
                )
            return spec
        plain = container.secrets + container.configs
        taken = [reference.target for reference in secrets + configs if reference not in plain]
        spec = replace(spec, labels={**spec.labels, OWNERS_LABEL: json.dumps(taken)})
        return with_container(spec, secrets=secrets, configs=configs, mounts=mounts)

    def _references(
        self,
        references: Sequence[FileReference],
        files: Mapping[str, str],
        before: Sequence[FileReference],
        followed: Sequence[str],
    ) -> tuple[FileReference, ...]:
        """Return secrets or configs with their files' owners and modes. `before` has the deployed ones, of which those
        with a target in `followed` took them from their file."""
        deployed = {old.target: old for old in before if old.target in followed}
        return tuple(
            self._reference(new, files.get(new.target.removeprefix(_SECRETS)), deployed.get(new.target))
            for new in references
        )

    def _reference(self, new: FileReference, file: str | None, old: FileReference | None) -> FileReference:
        if file is None:
            return new
        status = self._status(Path(self._project.directory, file))
        if status is None:
            return replace(new, uid=old.uid, gid=old.gid, mode=old.mode) if old else new
        uid, gid = self._given(status)
        if uid or (gid and status.st_mode & stat.S_IRGRP):
            return replace(new, uid=str(uid), gid=str(gid), mode=status.st_mode & 0o777)
        return replace(new, mode=0o555) if status.st_mode & stat.S_IXUSR else new

    def _mount(self, mount: Mount, before: ServiceSpec | None) -> Mount:
        if mount.project_path not in self._sources:
            return mount
        source, content = self._sources[mount.project_path]
        status = self._status(source)
        if status is not None:
            owners = tuple(self._changes_of_owner(status, content if mount.bundle else Content()))
            if len(owners) > MAX_OWNERS:
                text = (
                    f"the owner changes more than {MAX_OWNERS} times, so all files get the directory's owner"
                )
                path = mount.project_path
                self.notices.append(lasting_notice(NoteCode.OWNERS_TOO_MANY, f"in {path}, {text}", path=path))
                owners = tuple(owner for owner in owners if not owner.name)
            unsent = content.kind == "directory" and not (mount.bundle and content.entries)
            prepared = owners or status.st_mode & stat.S_IWOTH
            mode = status.st_mode & 0o777 if mount.type == "volume" and unsent and prepared else 0
            mount = replace(mount, owners=owners, directory_mode=mode)
        # Git keeps no owners, and a deploy from a fresh clone must not lock a program out of its data.
        if before is not None and (status is None or mount.type == "volume"):
            for old in before.task.container.mounts:
                if old.project_path == mount.project_path:
                    mode = mount.directory_mode or old.directory_mode
                    return replace(mount, owners=mount.owners or old.owners, directory_mode=mode)
        return mount

    def _changes_of_owner(self, top: os.stat_result, content: Content) -> Iterator[FileOwner]:
        """Yield the entries whose given owner differs from their parent's."""
        owners = {"": self._given(top)}
        if any(owners[""]):
            yield FileOwner(uid=owners[""][0], gid=owners[""][1])
        for name, source in sorted(content.entries.items()):
            # A name that is not valid UTF-8 cannot be part of a spec.
            if name and name.isprintable() and isinstance(source, Path):
                with suppress(FileNotFoundError):
                    uid, gid = owners[name] = self._given(source.lstat())
                    if (uid, gid) != owners.get(name.rpartition("/")[0]):
                        yield FileOwner(name=name, uid=uid, gid=gid)

    def _given(self, status: os.stat_result) -> tuple[int, int]:
        """Return a file's uid and gid, with 0 in place of the ids of whoever has the project."""
        if status.st_uid not in self._own_uids:
            return status.st_uid, status.st_gid
        return 0, 0 if status.st_gid in self._own_gids else status.st_gid

    def _status(self, path: str | Path) -> os.stat_result | None:
        """Return a file's status, or None unless it is on the user's own machine."""
        with suppress(OSError):
            return Path(path).stat() if self._is_local else None
        return None


def _files(
    uses: Sequence[model.FileMount], known: Mapping[str, model.FileObject]
) -> Iterator[tuple[str, str]]:
    """Yield the target and the file of each secret or config for which the service sets no owner or mode."""
    for use in uses:
        file = known[use.source].file
        if file and not use.uid and not use.gid and use.mode is None:
            yield (use.target or use.source).removeprefix(_SECRETS), file


def _outline(spec: ServiceSpec) -> object:
    """Return the parts of a spec that the managers store as they were sent, and whose change replaces its tasks."""
    container = spec.task.container
    mounts = sorted((mount.target, mount.bundle) for mount in container.mounts)
    return spec.labels.get(IMAGE_LABEL), container.command, container.args, sorted(container.env), mounts
