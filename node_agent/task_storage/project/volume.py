"""Makes a project volume ready for a task: its owners, its bundle and its subpaths. All calls block."""

import logging
import os
from collections.abc import Sequence
from copy import deepcopy
from pathlib import Path

from node_agent.bundles.cache import UnpackedBundle
from node_agent.interfaces import ProjectFileConflict
from node_agent.storage import confined
from node_agent.task_storage.project import record, tree
from node_agent.task_storage.project.delivery import Delivery
from node_agent.task_storage.project.record import Claim, Summary
from pyswarm.errors import Invalid
from pyswarm.rules.bundles.names import CONTENT
from pyswarm.specs import Mount

_log = logging.getLogger(__name__)
_MAX_HISTORY = 200
"""How many of a service's bundles are recognized as a rollback."""


def has_changed_file(root: Path) -> bool:
    """Return whether the volume whose data is at `root` holds a single file that differs from the delivered one."""
    with confined.located(root, CONTENT) as path:
        current = tree.fingerprint(path)
    if current is None or current == tree.DIRECTORY:
        return False
    return all(version.fingerprint != current for version in record.read_delivered(root).get(CONTENT, ()))


class ProjectVolume:
    """One task's use of a project volume. The caller lets one task at a time work on a volume."""

    def __init__(
        self, root: Path, service: str, mounts: Sequence[Mount], bundle: UnpackedBundle | None
    ) -> None:
        """`mounts` are the task's mounts of the volume whose data is at `root`. `service` is "" for a one-off task."""
        self._root = root
        self._service = service
        self._bundle = bundle
        writers_last = sorted(mounts, key=lambda mount: not mount.read_only)
        self._mounts = {mount.volume_subpath: mount for mount in writers_last}
        for subpath, mount in self._mounts.items():
            if not record.is_content(subpath):
                raise Invalid(
                    f"{mount.project_path}: the subpath {subpath!r} must be `content` or lie below it"
                )

    def check(self) -> None:
        """Raise ProjectFileConflict if the task would see a conflict that its mounts do not settle. Writes nothing.

        A bundle that the service has started with before always passes, since that is a restart or a rollback."""
        summary = record.read_summary(self._root)
        if self._bundle is None or self._bundle.id in summary.history.get(self._service, ()):
            return
        for name in Delivery(self._root, self._bundle, summary).conflicts():
            mount = self._mount_of(name)
            if mount is not None and not mount.on_conflict:
                path = mount.project_path + name.removeprefix(mount.volume_subpath)
                raise ProjectFileConflict(
                    os.fsencode(path).decode(errors="replace"), mount.target, mount.project_path
                )

    def prepare(self, user: tree.Owner) -> None:
        """Apply the bundle and create missing subpaths. In an unsettled conflict, the container's version stays."""
        stored = record.read_summary(self._root)
        summary = deepcopy(stored)
        summary.subpaths = sorted({*summary.subpaths, *self._mounts})
        self._claim(summary, user)
        self._note_owners(summary)
        if (summary.claims, summary.owners) != (stored.claims, stored.owners):
            self._change_owners(stored, summary)
        applied = self._bundle is not None and self._apply(self._bundle, summary)
        missing = sorted({name for subpath in self._mounts for name in tree.missing(self._root, subpath)})
        summary.created = sorted({*summary.created, *missing})
        if applied or summary != stored:
            record.write_summary(self._root, summary)
        for name in missing:
            tree.create(self._root, name, summary.owner(name))
        self._change_modes(summary)

    def _mount_of(self, name: str) -> Mount | None:
        return next(
            (self._mounts[subpath] for subpath in tree.lineage(name) if subpath in self._mounts), None
        )

    def _policy(self, name: str) -> str:
        mount = self._mount_of(name)
        return "" if mount is None else mount.on_conflict

    def _claim(self, summary: Summary, user: tree.Owner) -> None:
        """Claim the task's subpaths for its user. The first claim holds, except that a writer displaces a reader, and
        a service displaces a one-off task. Root needs no claim."""
        if user[0] == 0:
            return
        for subpath, mount in self._mounts.items():
            held, claim = summary.claims.get(subpath), Claim(*user, self._service, not mount.read_only)
            if (
                held is None
                or held.service == claim.service
                or (claim.writes, bool(claim.service)) > (held.writes, bool(held.service))
            ):
                summary.claims[subpath] = claim

    def _note_owners(self, summary: Summary) -> None:
        """Replace the given owners within each mount that has any, apart from those of other mounts nested in it."""
        for subpath, mount in self._mounts.items():
            if mount.owners:
                kept = {
                    name: owner
                    for name, owner in summary.owners.items()
                    if next((p for p in tree.lineage(name) if p in summary.subpaths), "") != subpath
                }
                summary.owners = kept | tree.owners_of(mount)

    def _change_modes(self, summary: Summary) -> None:
        """Give directories their `directory_mode`, unless a container has chosen another mode."""
        for subpath, mount in self._mounts.items():
            old, new = summary.modes.get(subpath, 0o755), mount.directory_mode
            if new and new != old:
                with confined.pinned(self._root, f"{subpath}/.") as path:
                    if path is not None and path.stat().st_mode & 0o7777 == old:
                        path.chmod(new)
                summary.modes[subpath] = new
                record.write_summary(self._root, summary)

    def _change_owners(self, before: Summary, after: Summary) -> None:
        """Give what the agent has made to its new owner, unless a container has chosen another owner."""
        for name in {*record.read_delivered(self._root), *before.created}:
            old, new = before.owner(name), after.owner(name)
            if old != new:
                with confined.pinned(self._root, name) as path:
                    if path is not None and path.stat().st_uid == old[0]:
                        os.chown(path, *new)

    def _apply(self, bundle: UnpackedBundle, summary: Summary) -> bool:
        """Apply the bundle and note it in `summary`. Returns False if there was nothing to do."""
        if self._service:
            earlier = [other for other in summary.history.get(self._service, ()) if other != bundle.id]
            summary.history[self._service] = [*earlier, bundle.id][-_MAX_HISTORY:]
        if summary.bundle == bundle.id and not any(map(self._policy, summary.conflicts)):
            return False
        summary.bundle = ""
        record.write_summary(self._root, summary)
        summary.conflicts = Delivery(self._root, bundle, summary).apply(self._policy)
        summary.bundle = bundle.id
        if summary.conflicts:
            _log.warning(
                "%s: kept the container's version of %d shipped files, such as %r",
                self._root,
                len(summary.conflicts),
                summary.conflicts[0],
            )
        return True
