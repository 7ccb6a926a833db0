"""Gives shipped files and file secrets the owners that the user gave them for a program. Blocking.

Owners are part of a service's spec, not of its bundles. So a bundle's id does not depend on who has the files, and
nodes that do not know about owners can still unpack it."""

from __future__ import annotations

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
from pyswarm.bundles import MAX_OWNERS
from pyswarm.specs import IMAGE_LABEL, FileOwner, FileReference, Mount, ServiceSpec, with_container
from pyswarm.workloads import SECRETS_KEEP_OWNERS

OWNERS_LABEL = "pyswarm.owners"
"""Marks a service that follows the owners of its project's files. The value is a JSON list of the targets of the
secrets that took their file's owner."""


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
        declared = {f"{specs.stack}_{name}": service for name, service in self._project.services.items()}
        services = (self._service(s, declared.get(s.name), before.get(s.name)) for s in specs.services)
        return replace(specs, services=tuple(services))

    def _service(
        self, spec: ServiceSpec, declared: model.Service | None, before: ServiceSpec | None
    ) -> ServiceSpec:
        container = spec.task.container
        files = dict(self._secret_files(declared)) if declared and SECRETS_KEEP_OWNERS.holds(spec) else {}
        if not files and not any(mount.project_path for mount in container.mounts):
            return spec
        secrets = tuple(
            self._secret(secret, files.get(secret.target), before) for secret in container.secrets
        )
        mounts = tuple(self._mount(mount, before) for mount in container.mounts)
        if before is not None and OWNERS_LABEL not in before.labels and _outline(before) == _outline(spec):
            # An earlier release deployed it, and an upgrade restarts nothing.
            if (secrets, mounts) != (container.secrets, container.mounts):
                text = (
                    "gets your files' owners and modes when its image, command, environment or mounts change"
                )
                self.notices.append(Notice(f"{spec.name} {text}", "note"))
            return spec
        taken = [new.target for new, old in zip(secrets, container.secrets, strict=True) if new != old]
        spec = replace(spec, labels={**spec.labels, OWNERS_LABEL: json.dumps(taken)})
        return with_container(spec, secrets=secrets, mounts=mounts)

    def _secret_files(self, service: model.Service) -> Iterator[tuple[str, str]]:
        """Yield the target and the file of each secret for which the service sets no owner or mode."""
        for use in service.secrets:
            file = self._project.secrets[use.source].file
            if file and not use.uid and not use.gid and use.mode is None:
                yield (use.target or use.source).removeprefix("/run/secrets/"), file

    def _secret(self, secret: FileReference, file: str | None, before: ServiceSpec | None) -> FileReference:
        if file is None:
            return secret
        if status := self._status(Path(self._project.directory, file)):
            uid, gid = self._given(status)
            if uid or (gid and status.st_mode & stat.S_IRGRP):
                return replace(secret, uid=str(uid), gid=str(gid), mode=status.st_mode & 0o777)
        elif before is not None and secret.target in json.loads(before.labels.get(OWNERS_LABEL, "[]")):
            for old in before.task.container.secrets:
                if old.target == secret.target:
                    return replace(secret, uid=old.uid, gid=old.gid, mode=old.mode)
        return secret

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
                self.notices.append(Notice(f"in {mount.project_path}, {text}"))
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


def _outline(spec: ServiceSpec) -> object:
    """Return the parts of a spec that the managers store as they were sent, and whose change replaces its tasks."""
    container = spec.task.container
    mounts = sorted((mount.target, mount.bundle) for mount in container.mounts)
    return spec.labels.get(IMAGE_LABEL), container.command, container.args, sorted(container.env), mounts
