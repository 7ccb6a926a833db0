"""Stores a stack's variables, and serves them through the Control service.

While a stack is connected to a repository, its variables are in the connection's inputs. Otherwise they are in a
`StackVariables` record."""

import asyncio
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from random import SystemRandom

from manager.auth import authors
from manager.auth.previews import refuse_if_removed
from manager.auth.rbac import Access, access_of
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import inputs_of, read_inputs
from manager.core.state import View
from manager.data.risks.operation_risks import ArrivingData
from manager.data.risks.password_risks import compare_with_release
from manager.secrets.release_values import read_passable
from manager.stacks.replaced_variables import list_replaced, list_replaced_after
from pyswarm.api import (
    ChangeVariablesRequest,
    CheckRestoreRequest,
    DataWarnings,
    DeployRequest,
    Empty,
    GenerateVariablesRequest,
    GitInputs,
    PassVariablesRequest,
    RisksResponse,
    VariablesRequest,
    VariableValues,
)
from pyswarm.errors import Invalid, NoSuchObject, NotFound, PermissionDenied
from pyswarm.identity.stack_names import list_holders, owner_of, stack_of
from pyswarm.objects import GitSource, PersonRole, StackVariables, Volume
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.stacks.generated_values import is_value, make_value, refuse_placeholders
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import to_bytes

MAX_BYTES = 256 * 1024
"""The maximum total size of a stack's variables, with their names."""
_NAME = re.compile(r"[^\W\d][\w.\[\]-]{0,254}")
_STACK_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


@dataclass(frozen=True, slots=True)
class VariableService:
    controller: Controller
    factory: ObjectFactory
    clock: Clock
    check_repository: Callable[[str], None]

    async def variables(self, request: VariablesRequest, peer: Peer) -> VariableValues:
        def read(view: View) -> VariableValues:
            access = access_of(view, peer, self.clock.now())
            _require(access, "operator" if request.reveal else "viewer", "read", request.stack)
            inputs = inputs_of(view, self.factory, request.stack)
            now = self.clock.now()
            replaced = () if request.for_deploy else list_replaced(view, self.factory, request.stack, now)
            return VariableValues(
                replaced=tuple(old if request.reveal else replace(old, value="") for old in replaced),
                values=inputs.variables if request.reveal else dict.fromkeys(inputs.variables, ""),
                generated=tuple(inputs.generated_values()),
                operators={
                    name: authors.display_name(author)
                    for author in authors.operators(view, request.stack, inputs)
                    if not author.user_id or author.user_id != access.user_id
                    for name in authors.named((author,), "variable")
                },
            )

        return await self.controller.read_latest(read)

    async def change(self, request: ChangeVariablesRequest, peer: Peer) -> RisksResponse:
        await self.controller.submit(partial(self.stage, request=request, peer=peer))
        self.check_repository(request.stack)  # a commit that was being built with the old values starts over
        return RisksResponse()

    async def check_change(self, request: ChangeVariablesRequest, peer: Peer) -> DataWarnings:
        """Answer 0.10.0's `stack env generate`. Passwords are now checked at the deploy."""
        access = access_of(self.controller.state.view, peer, self.clock.now())
        _require(access, "operator", "change", request.stack)
        return DataWarnings()

    async def check_restore(self, request: CheckRestoreRequest, peer: Peer) -> DataWarnings:
        def read(view: View) -> DataWarnings:
            operates = partial(access_of(view, peer, self.clock.now()).may, "operator")
            named = (view.by_name(Volume, name) for name in request.volumes)
            # Another team's volume counts as missing, so that the answer says nothing about its stack.
            volumes = [volume for volume in named if volume and operates(stack_of(volume))]
            if not volumes:
                raise NoSuchObject("volume", min(request.volumes, default=""))
            data = ArrivingData(volumes, request.source, request.written_at)
            risks = compare_with_release(view, self.factory, data, operates)
            return DataWarnings(warnings=tuple(risk.text for risk in risks))

        return await self.controller.read_latest(read)

    async def generate(self, request: GenerateVariablesRequest, peer: Peer) -> VariableValues:
        stack, random = request.stack, SystemRandom()
        values = await asyncio.to_thread(
            lambda: {
                recipe.name: make_value(recipe.length, recipe.alphabet, random) for recipe in request.recipes
            }
        )

        def write(tx: Transaction) -> tuple[str, ...]:
            _require(access_of(tx.view, peer, tx.now), "operator", "change", stack)
            stored = inputs_of(tx.view, self.factory, stack).variables
            new = {name: value for name, value in values.items() if not is_value(stored.get(name))}
            if new:
                self.stage(tx, ChangeVariablesRequest(stack=stack, values=new), peer, generated=tuple(new))
            return tuple(new)

        if generated := await self.controller.submit(write):
            self.check_repository(stack)
        return VariableValues(generated=generated)

    async def pass_on(self, request: PassVariablesRequest, peer: Peer) -> Empty:
        stack, original = request.stack, request.original

        def write(tx: Transaction) -> None:
            # Whoever stores a value can reveal it afterwards, so this takes the role that reveals it in the original.
            access = access_of(tx.view, peer, tx.now)
            _require(access, "operator", "read", original)
            known = read_passable(tx.view, self.factory, original, with_secrets=access.everything)
            if unknown := sorted(set(request.names) - known.keys()):
                hint = "" if access.everything else ". Only an administrator can pass on a secret's value"
                raise NotFound(
                    f"no single value of {', '.join(unknown)} is known in stack {original}: give one as NAME=VALUE, "
                    f"without --from{hint}"
                )
            values = {name: known[name] for name in request.names}
            generated = tuple(
                name for name in inputs_of(tx.view, self.factory, original).generated if name in values
            )
            self.stage(tx, ChangeVariablesRequest(stack=stack, values=values), peer, generated)

        await self.controller.submit(write)
        self.check_repository(stack)
        return Empty()

    def stage(
        self, tx: Transaction, request: ChangeVariablesRequest, peer: Peer, generated: tuple[str, ...] = ()
    ) -> None:
        stack, access = request.stack, access_of(tx.view, peer, tx.now)
        _require(access, "operator", "change", stack)
        if preview := tx.view.stack(stack).preview:
            refuse_if_removed(preview)
        recorded = authors.recorded(tx.view, stack)
        inputs = _changed(
            inputs_of(tx.view, self.factory, stack), request, authors.named(recorded, "variable")
        )
        inputs = replace(inputs, generated=(*inputs.generated, *generated))
        recorded = _credited(recorded, access, request)
        adopt(tx, stack, (*request.values, *request.unset))
        _store(tx, self.factory, stack, inputs, recorded)
        access.check_quota(tx.view, tx.changes)


def _store(
    tx: Transaction, factory: ObjectFactory, stack: str, inputs: GitInputs, recorded: authors.Authors
) -> None:
    source = tx.view.stack(stack).repository
    if source is None:
        _put_record(tx, factory, stack, inputs, recorded)
    else:
        source = replace(
            source, inputs=factory.seal(to_bytes(inputs)), authors=recorded, has_new_variables=True
        )
        attach(tx, factory, replace(source, attempt="", preparing=""))


def restore(
    tx: Transaction,
    factory: ObjectFactory,
    access: Access,
    record: StackVariables,
    earlier: GitInputs,
    needed: Collection[str],
) -> None:
    """Give the stack of an earlier `record` its `earlier` variables. Of those added since, the `needed` and the
    generated ones stay, because data may depend on them."""
    stack = record.id
    inputs = inputs_of(tx.view, factory, stack)
    values = dict(earlier.variables.items() - inputs.variables.items())
    unset = inputs.variables.keys() - {*earlier.variables, *inputs.generated, *needed}
    adopt(tx, stack, earlier.variables.keys() - set(record.left or ()))
    if not values and not unset:
        return
    inputs = _changed(
        inputs, change := ChangeVariablesRequest(stack=stack, values=values, unset=tuple(unset)), set()
    )
    inputs = replace(
        inputs, generated=(*inputs.generated, *(name for name in earlier.generated if name in values))
    )
    # A value answers to its author and to the user who has brought it back, so that neither lends the other a right.
    names = {f"variable {name}" for name in values}
    others = {name for author in record.authors for name in author.inputs} - names
    recorded = (
        *_credited(authors.recorded(tx.view, stack), access, change),
        *authors.without(record.authors, others),
    )
    _store(tx, factory, stack, inputs, recorded)


def with_values(inputs: GitInputs, given: Mapping[str, str], unset: Collection[str] = ()) -> GitInputs:
    """Set and remove variables. An empty value, such as an env file's blank entry, never replaces a generated one."""
    generated = inputs.generated_values()
    values = {name: value for name, value in inputs.variables.items() if name not in unset}
    values |= {name: value for name, value in given.items() if is_value(value) or name not in generated}
    kept = tuple(name for name, value in generated.items() if values.get(name) == value)
    return replace(inputs, variables=values, generated=kept)


def mark_generated(request: DeployRequest, inputs: GitInputs) -> DeployRequest:
    """Record which of a deploy's variables are generated, so that they stay hidden after they have been replaced."""
    if (sources := request.release.sources) is None:
        return request
    if not request.dry_run:  # an export's placeholder must never become a value
        refuse_placeholders(sources.variables)
    names = sorted(name for name, _ in inputs.generated_values().items() & sources.variables.items())
    sources = replace(sources, generated_variables=tuple(names))
    return replace(request, release=replace(request.release, sources=sources))


def attach(tx: Transaction, factory: ObjectFactory, source: GitSource) -> None:
    """Store a git connection whose inputs hold all the stack's variables."""
    _put_record(tx, factory, source.id, GitInputs(), (), read_inputs(factory, source, None).variables)
    tx.put(source)


def detach(tx: Transaction, factory: ObjectFactory, stack: str) -> None:
    """Save the variables of a git connection that this transaction is about to delete."""
    if (source := tx.view.stack(stack).repository) is not None:
        others = [name for each in source.authors for name in each.inputs if not name.startswith("variable ")]
        inputs = inputs_of(tx.view, factory, stack)
        _put_record(tx, factory, stack, inputs, authors.without(source.authors, others))


def leave(tx: Transaction, factory: ObjectFactory, stack: str) -> None:
    """Mark the variables of a removed stack and of its previews, so that no later stack gets them unasked."""
    for name in list_holders(stack).values():
        if record := tx.view.stack(name).variables:
            tx.put(replace(record, left=tuple(sorted(read_inputs(factory, None, record).variables))))


def adopt(tx: Transaction, stack: str, names: Collection[str]) -> None:
    """Note that a user has chosen these variables, in case a removed stack has left them."""
    record = tx.view.stack(stack).variables
    if record and (adopted := set(record.left or ()).intersection(names)):
        tx.put(replace(record, left=tuple(name for name in record.left or () if name not in adopted)))


def _put_record(
    tx: Transaction,
    factory: ObjectFactory,
    stack: str,
    inputs: GitInputs,
    recorded: authors.Authors,
    in_git: Mapping[str, str] | None = None,
) -> None:
    """Store the `inputs`, and keep the values that they replace. `in_git` are the values that a connection holds."""
    record = tx.view.stack(stack).variables
    replaced = list_replaced_after(tx.view, factory, stack, tx.now, in_git or inputs.variables)
    left = (record and record.left) or ()
    if inputs.variables or replaced or recorded or left or (record and record.age_key):
        values = VariableValues(values=inputs.variables, generated=inputs.generated, replaced=replaced)
        sealed = factory.seal(to_bytes(values))
        tx.put(replace(record or StackVariables(id=stack), values=sealed, authors=recorded, left=left))
    elif record is not None:
        tx.delete(record)


def _credited(recorded: authors.Authors, access: Access, request: ChangeVariablesRequest) -> authors.Authors:
    """Record the change's author. A removal stays on record until an administrator sets or removes that variable."""
    changed, removed = ([f"variable {name}" for name in names] for names in (request.values, request.unset))
    if access.everything:
        return authors.credited(authors.without(recorded, removed), access, request.stack, changed)
    return authors.credited(recorded, access, request.stack, [*changed, *removed])


def _changed(inputs: GitInputs, request: ChangeVariablesRequest, on_record: set[str]) -> GitInputs:
    check_stack_name(owner_of(request.stack))
    for name, value in request.values.items():
        if not _NAME.fullmatch(name):
            raise Invalid(
                f"invalid variable name {name[:40]!r}: use at most 255 letters, digits and _, and no digit first"
            )
        if "\0" in value:
            raise Invalid(f"the value of {name} contains a NUL character: use a secret for binary data")
    unset = set(request.unset)
    if unknown := sorted(unset - inputs.variables.keys() - on_record):
        raise NotFound(
            t"stack {request.stack} has no variable {', '.join(unknown)}: see `pyswarm stack env ls {request.stack}`"
        )
    inputs = with_values(inputs, request.values, unset)
    values = inputs.variables
    if sum(len((name + value).encode()) for name, value in values.items()) > MAX_BYTES:
        raise Invalid(
            f"the variables of stack {request.stack} would exceed {MAX_BYTES >> 10} KiB: use secrets for large values"
        )
    edited = (
        name
        for name in {*inputs.edited, *unset, *request.values}
        if name in values or any(name.encode() in file.data for file in inputs.env_files)
    )
    return replace(inputs, edited=tuple(sorted(edited)))


def check_stack_name(stack: str) -> None:
    if not _STACK_NAME.fullmatch(stack):
        raise Invalid(f"invalid stack name: {stack!r}: use at most 63 letters, digits, - and _")


def _require(access: Access, role: PersonRole, verb: str, stack: str) -> None:
    if not access.may(role, owner_of(stack)):
        raise PermissionDenied(
            f"{access.name} may not {verb} the variables of stack {stack}: this requires the {role} role for it"
        )
