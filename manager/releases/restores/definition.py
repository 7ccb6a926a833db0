"""Gives a stack the code and settings of an earlier time, in the transaction that replaces its data. Does no I/O.

This is a rollback whose target may have left the history, so it also brings back what has been removed since."""

from dataclasses import replace

from manager.auth.rbac import Access
from manager.core import closing
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import unpack
from manager.core.state import View
from manager.data.restore_points.definitions import find_definition_of, list_files, read_variables
from manager.data.restore_points.places import locate
from manager.data.restore_points.recording import adopt_restore_points
from manager.data.restore_points.removal import return_per_node_data
from manager.data.risks.data_dependencies import find_dependencies
from manager.releases import removals, rollbacks
from manager.releases.git.sources import pause_after_rollback
from manager.stacks import variables
from pyswarm.api import DeployResponse, RestoredCode, RevisionContent
from pyswarm.errors import Invalid, NotFound
from pyswarm.objects import SLOT_OF_LABEL, Config, Meta, RestorePoint, Secret, StackDefinition, Volume
from pyswarm.rules.backups.choice import find_last_removal
from pyswarm.rules.volumes.volume_owners import inherited_volume
from pyswarm.specs import VERSION_OF_LABEL, base_name


def restore(tx: Transaction, factory: ObjectFactory, code: RestoredCode, access: Access) -> DeployResponse:
    """Stage the definition that `code` names, as a new revision. Raises NotFound if it is gone."""
    view, stack = tx.view, code.stack
    definition = find_definition(view, code)
    if definition.removed_at and view.stack(stack).preview:
        raise Invalid(f"preview {stack} cannot get the secrets and the data of a removed stack of its name")
    removal = _put_back_removed(tx, definition)
    later = (each for each in view.revisions(stack) if each.started_at > definition.revision.started_at)
    undoes_release = any(revision.restores != definition.revision.number for revision in later)
    undoes_release = undoes_release and not (removal and removal.definition == definition.id)
    # The data of a service that was added since stays, and may still need its password.
    dependencies = find_dependencies(view, factory, stack)
    needed = dependencies.passwords if dependencies else ()
    variables.restore(tx, factory, access, definition.variables, read_variables(factory, definition), needed)
    for file in list_files(view, definition):
        _put_back(tx, replace(file, meta=Meta()))
    content = unpack(factory, definition.revision.content)
    left = {entry.name: entry.kept for entry in locate(view, removal).volumes} if removal else {}
    for volume in list(view.stack(stack).members(Volume)):
        is_recreated = volume.replacement is not None and volume.spec.name in volume.replacement.created
        if is_recreated and (removed := describe_removed(view, stack, volume.spec.name, content)):
            data = view.by_name(Volume, left.get(volume.spec.name, ""))
            backups = replace(volume.backups, series=data.original_series) if data else volume.backups
            tx.put(replace(volume, spec=removed.spec, owner=removed.owner, backups=backups))
    for name in {spec.name for spec in content.volumes} - left.keys():
        if removal and view.by_name(Volume, name) is None:
            return_per_node_data(tx, stack, name, removal.at)
    adopt_restore_points(tx, stack, definition.removed_at)
    response = rollbacks.restore(tx, factory, definition.revision, code, access)
    if definition.removed_at:
        closing.return_former_setting(tx, stack)
    return pause_after_rollback(tx, stack, response) if undoes_release else response


def _put_back_removed(tx: Transaction, definition: StackDefinition) -> RestorePoint | None:
    """Give a removed stack its history, key and git connection again, and return its removal's restore point.

    A successor keeps its own."""
    stack = tx.view.stack(definition.revision.stack)
    own = [point for point in stack.restore_points if point.removed_at == definition.removed_at]
    removal = find_last_removal(own, stack.revisions)
    for record in removals.list_copies(tx.view, removal) if removal else ():
        if isinstance(record, Secret | Config):
            _put_back(tx, record)
        else:
            tx.put(record)
    return removal


def find_definition(view: View, code: RestoredCode) -> StackDefinition:
    point = RestorePoint(id="", stack=code.stack, revision=code.revision, definition=code.definition)
    definition = find_definition_of(view, point)
    if definition is None or definition.revision.stack != code.stack:
        raise NotFound(f"stack {code.stack} no longer has the code of that time: choose another")
    return definition


def describe_removed(view: View, stack: str, name: str, content: RevisionContent) -> Volume | None:
    """Return the record, without an id, that a removed volume has under this content. None if that does not know it."""
    declared = {spec.name: spec for spec in content.volumes}
    if name in declared:
        return Volume(id="", spec=declared[name])
    entries = (entry for point in view.stack(stack).restore_points for entry in point.volumes)
    if owner := next((entry.owner for entry in entries if entry.name == name), None):
        return inherited_volume(name, stack, owner)
    base, _, slot = name.rpartition(".")
    if (model := declared.get(base)) and slot.isdecimal():
        labels = {**model.labels, SLOT_OF_LABEL: base}
        return Volume(id="", spec=replace(model, name=name, labels=labels, per_node=None))
    return None


def _put_back(tx: Transaction, file: Secret | Config) -> None:
    """Recreate a removed secret or config. It keeps its id, by which the revision's services and files refer to it."""
    if tx.view.get(type(file), file.id) is not None:
        return
    spec = file.spec
    if tx.view.by_name(type(file), spec.name) is not None:
        base = base_name(spec)
        spec = replace(spec, name=f"{base}-{file.id[:10]}", labels={**spec.labels, VERSION_OF_LABEL: base})
    tx.put(replace(file, spec=spec))
