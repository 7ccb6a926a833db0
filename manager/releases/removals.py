"""Records the restore point that a stack's removal leaves, with copies of its records. Does no I/O."""

from collections.abc import Iterator
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.sealed import Cipher, unpack
from manager.core.state import View
from manager.data.restore_points.definitions import copy_file
from manager.data.restore_points.recording import describe_volume, record_restore_point
from manager.releases import contents, history
from manager.releases.git.sources import idle
from pyswarm.identity.stack_names import list_holders
from pyswarm.objects import (
    Config,
    DefinitionFile,
    Object,
    RestorePoint,
    Secret,
    StackDefinition,
    StackRevision,
    Volume,
)
from pyswarm.rules.backups.choice import find_last_removal
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.rules.volumes.kept_data import is_kept, lifetime
from pyswarm.rules.volumes.volume_groups import mounts_device
from pyswarm.transport.wire import to_bytes

MAX_BYTES = 4 << 20
"""The copies must fit into one commit of the store. The oldest revisions of a larger history are left out."""


def record(tx: Transaction, cipher: Cipher, stack: str, live: StackRevision | None) -> None:
    """Leave the restore point of a stack that is being removed, and whose last complete revision is `live`.

    A further step of the same removal, such as a later `stack rm --volumes`, adds to that restore point."""
    view = tx.view
    point = find_last_removal(view.stack(stack).restore_points, view.revisions(stack))
    point = point or _begin(tx, cipher, stack, live)
    files, size = list(point.files), 0
    for copy in _copy_records(view, point):
        size += len(to_bytes(copy))
        if copy.id not in files and size <= MAX_BYTES:
            tx.put(copy)
            files.append(copy.id)
    tx.put(replace(point, files=tuple(files), expires_at=tx.now + lifetime("removed")))


def _begin(tx: Transaction, cipher: Cipher, stack: str, live: StackRevision | None) -> RestorePoint:
    view = tx.view
    if live:
        content = unpack(cipher, live.content)
        scaled = contents.with_current_scale(view, content.services, contents.specs_by_name(content))
        live = history.with_content(cipher, live, replace(content, services=scaled))
    volumes = [
        describe_volume(volume, tx.now)
        for volume in view.stack(stack).members(Volume)
        if volume.node_id and not (volume.is_scratch or is_kept(volume) or mounts_device(volume.spec))
    ]
    point = record_restore_point(
        view, tx.put, stack, "replaced", volumes, now=tx.now, cause="stack rm", live=live
    )
    if definition := view.get(StackDefinition, point.definition):
        tx.put(replace(definition, is_final=True))
    return replace(point, is_removal=True)


def _copy_records(view: View, point: RestorePoint) -> Iterator[DefinitionFile]:
    """Yield what a definition lacks, the most important first. Nothing in it is under way any more."""
    stack = view.stack(point.stack)

    def copy(name: str) -> DefinitionFile:
        return DefinitionFile(id=f"{point.id}-{name}", stack=stack.name)

    for part, name in list_holders(stack.name).items():
        if variables := view.stack(name).variables:
            yield replace(copy(part), variables=variables)
    if stack.repository:
        yield replace(copy("git"), repository=idle(stack.repository))
    yield from map(copy_file, (*stack.members(Secret), *stack.members(Config)))
    for revision in reversed(stack.revisions):
        state = "superseded" if in_progress(revision) else revision.state
        yield replace(copy(str(revision.number)), revision=replace(revision, state=state, reported=True))


def list_copies(view: View, point: RestorePoint) -> list[Object]:
    """Return the records that the stack had before its removal."""
    copies = filter(None, (view.get(DefinitionFile, id) for id in point.files))
    parts = (part for c in copies for part in (c.secret, c.config, c.revision, c.repository, c.variables))
    return [part for part in parts if part is not None]
