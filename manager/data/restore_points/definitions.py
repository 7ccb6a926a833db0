"""Copies a stack's code and settings into a definition, and finds the one of an earlier time. Does no I/O.

Sealed parts are copied as they are, so that a reconciler can do it without the cluster's key."""

import hashlib
import math
from collections.abc import Callable
from dataclasses import replace

from manager.auth import authors
from manager.core.sealed import Cipher, read_inputs
from manager.core.state import View
from pyswarm.api import GitInputs
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Config,
    DefinitionFile,
    GitSource,
    Meta,
    Object,
    RestorePoint,
    Secret,
    StackDefinition,
    StackRevision,
    StackVariables,
)
from pyswarm.rules.stacks.revisions import current

Put = Callable[[Object], None]
"""The `put` of a transaction or of a reconciler's plan."""


def store_definition(
    view: View, put: Put, stack: str, now: float, live: StackRevision | None = None
) -> StackDefinition | None:
    """Store the definition of `live`, by default the stack's current revision, unless it is stored, and return it.
    Without a revision there is none."""
    revision = live or current(view.revisions(stack))
    if revision is None:
        return None
    definition = _define(view, revision, now)
    if (stored := view.stack(stack).definitions) and stored[-1].digest == definition.digest:
        return stored[-1]
    for file in _list_own_files(view, revision):
        if view.get(DefinitionFile, file.id) is None:
            put(copy_file(file))
    if stored and not stored[-1].until:
        put(replace(stored[-1], until=now))
    put(definition)
    return definition


def _define(view: View, revision: StackRevision, now: float) -> StackDefinition:
    stack = view.stack(revision.stack)
    variables = stack.variables or StackVariables(id=stack.name)
    git_inputs = stack.repository.inputs if stack.repository else b""
    # Viewers see the id. It is made from ciphertexts, so it does not help to guess a value.
    sealed = b"".join(
        hashlib.sha256(part).digest() for part in (revision.content, variables.values, git_inputs)
    )
    digest = hashlib.sha256(revision.id.encode() + sealed).hexdigest()[:32]
    return StackDefinition(
        id=f"{digest}-{now:.3f}",
        digest=digest,
        revision=replace(revision, meta=Meta(), log=b"", output=""),
        variables=replace(variables, meta=Meta(), age_key=b"", authors=authors.recorded(view, stack.name)),
        git_inputs=git_inputs,
        files=tuple(file.id for file in _list_own_files(view, revision)),
        since=now,
    )


def _list_own_files(view: View, revision: StackRevision) -> list[Secret | Config]:
    """Return the revision's secrets and configs without the external ones, which their owners may revoke."""
    files = (view.get(Secret, id) or view.get(Config, id) for id in revision.files)
    return [file for file in files if file is not None and stack_of(file) == revision.stack]


def copy_file(file: Secret | Config) -> DefinitionFile:
    if isinstance(file, Secret):
        return DefinitionFile(id=file.id, stack=stack_of(file), secret=file)
    return DefinitionFile(id=file.id, stack=stack_of(file), config=file)


def find_definition_at(view: View, stack: str, time: float) -> StackDefinition | None:
    """Return the definition that was live at a time within the range of one of the stack's database logs, or None if
    it is no longer stored."""
    earlier = [definition for definition in view.stack(stack).definitions if definition.since <= time]
    return next((last for last in earlier[-1:] if time < (last.until or math.inf)), None)


def find_definition_of(view: View, point: RestorePoint) -> StackDefinition | None:
    """Return a restore point's definition, or None if its code is unknown.

    A backup without a record has only a revision from the history. It gets the stack's present variables."""
    if point.definition:
        return view.get(StackDefinition, point.definition)
    revisions = (revision for revision in view.revisions(point.stack) if revision.number == point.revision)
    return next((_define(view, revision, point.at) for revision in revisions), None)


def list_files(view: View, definition: StackDefinition) -> list[Secret | Config]:
    """Return the stack's own secrets and configs as they were stored, whether or not they still exist."""
    files: list[Secret | Config | None] = []
    for id in definition.files:
        copy = view.get(DefinitionFile, id)
        files.append((copy.secret or copy.config) if copy else view.get(Secret, id) or view.get(Config, id))
    return [file for file in files if file is not None]


def read_variables(cipher: Cipher, definition: StackDefinition) -> GitInputs:
    """Return the variables that were stored with the stack, as `inputs_of` returned them then."""
    source = GitSource(id=definition.revision.stack, inputs=definition.git_inputs)
    return read_inputs(cipher, source, definition.variables)


def list_all_revisions(view: View) -> list[StackRevision]:
    """Return the revisions of all histories, and those that restore points have outlasted."""
    copies = (*view.all(StackDefinition), *view.all(DefinitionFile))
    return [*view.all(StackRevision), *(copy.revision for copy in copies if copy.revision)]
