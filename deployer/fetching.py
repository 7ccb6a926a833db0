"""Fetches a stack's inputs from the managers and loads it with them, for every kind of deploy."""

import asyncio
from collections.abc import AsyncGenerator, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial

from compose.errors import ComposeErrors, Problem
from deployer import variables
from deployer.events import Notice
from deployer.inputs import StackInputs
from deployer.loading import Loader, Stack
from deployer.previews import inputs as previews
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.identity.stack_names import owner_of, stack_filter
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.stacks.generated_values import placeholder
from pyswarm.sops.keyring import Keyring
lazy from pyswarm.client import Client


@asynccontextmanager
async def reading_ahead(client: Client, stack: str) -> AsyncGenerator[Client]:
    """Like `Client.sharing_reads`, and start a deploy's usual reads. One that fails raises only where it is needed."""
    async with client.sharing_reads() as reader:
        of_stack = reader.revisions(stack), reader.stack_notes(stack), reader.services([stack_filter(stack)])
        previous = variables.deployed_sources(reader, stack)  # its second call overlaps loading the project
        async with run_concurrently(
            *of_stack, previous, reader.info(), reader.nodes(), reader.managers(), reader.volumes()
        ):
            yield reader


async def fetch_inputs(client: Client, stack: str, preview: str | None = None) -> StackInputs:
    """Return the inputs of a stack, or of its preview of that name. Neither need exist."""
    if preview is not None:
        return await previews.fetch_inputs(client, stack, preview)
    if not stack:
        return StackInputs()
    try:
        return StackInputs(stored=await client.deploy_variables(stack), key_owner=stack)
    except PermissionDenied:  # a viewer may still plan
        placeholders: dict[str, str] = {}
        with suppress(PermissionDenied):
            placeholders = {name: placeholder(name) for name in await client.variables(stack)}
        return StackInputs(stored=placeholders, is_withheld=True, key_owner=stack)


async def load_stack(client: Client, loader: Loader, inputs: StackInputs) -> Stack:
    """Load the stack, without changing the cluster. Raises ComposeErrors.

    Only the files say which keys, generated values and hosts they need. A pass that reveals one is provisional, and
    its result and its errors are dropped."""
    loader = loader.of_preview(inputs.preview) if inputs.preview else loader
    inputs = previews.add_stand_ins(inputs, await asyncio.to_thread(loader.read_texts), keep_defaults=True)
    await _fetch_keys(client, inputs.key_owner, loader.keyring)
    while True:
        try:
            stack = await asyncio.to_thread(loader.load, inputs)
        except ComposeErrors as errors:
            has_new_keys = await _fetch_keys(client, inputs.key_owner, loader.keyring)
            completed = previews.add_stand_ins(inputs, loader.read_texts(), keep_defaults=has_new_keys)
            completed = replace(completed, generated=inputs.generated | errors.ungenerated)
            completed = _presume_stored(completed, (*errors.problems, *errors.warnings))
            if not has_new_keys and completed == inputs and inputs.is_withheld and inputs.stored:
                completed = _drop_invalid_placeholders(inputs, errors)
            elif not has_new_keys and completed == inputs:
                if inputs.is_withheld and inputs.generated:  # a placeholder may have caused the errors
                    cause = Problem(_describe_withheld(loader.name(), inputs.generated))
                    raise ComposeErrors((*errors.problems, cause), errors.warnings) from None
                raise await previews.explain_errors(client, inputs, errors) from None
        else:
            assert stack.project is not None
            completed = await previews.add_hosts(client, inputs.add_declarations(stack.project), stack)
            completed = _presume_stored(completed, stack.specs.warnings)
            if not await _fetch_keys(client, inputs.key_owner, loader.keyring) and completed == inputs:
                return await previews.add_notices(client, inputs, _note_withheld(stack, inputs))
        inputs = completed


def _presume_stored(inputs: StackInputs, problems: Iterable[Problem]) -> StackInputs:
    """Give the unset variables a placeholder if the user may not read the stored ones. No deploy accepts that."""
    if not inputs.is_withheld:
        return inputs
    unset = {variable.name for problem in problems for variable in problem.variables}
    return replace(inputs, generated=inputs.generated | unset)


def _drop_invalid_placeholders(inputs: StackInputs, errors: ComposeErrors) -> StackInputs:
    """Leave the variables that the errors name to their defaults, or all of them if they name none."""
    valid = {name: text for name, text in inputs.stored.items() if f"${{{name}}}" not in str(errors)}
    return replace(inputs, stored={} if valid == inputs.stored else valid, hides_numbers=True)


def _note_withheld(stack: Stack, inputs: StackInputs) -> Stack:
    """Return the stack with a notice, and with nothing to generate, if its placeholders may stand for stored values."""
    if not inputs.is_withheld or stack.project is None:
        return stack
    names = inputs.generated.union(
        stack.project.ungenerated, stack.sources.stored_variables if stack.sources else ()
    )
    notices = [Notice(_describe_withheld(stack.name, names))] if names else []
    return replace(stack, project=replace(stack.project, ungenerated=()), notices=(*stack.notices, *notices))


def _describe_withheld(stack: str, names: Iterable[str]) -> str:
    return (
        f"you may not deploy stack {stack}, or read what it stores for {', '.join(sorted(names))}: this requires the "
        "operator role for it"
    )


async def complete_stack(client: Client, stack: Stack) -> Stack:
    """Give a stack that `loading.load` returned its stored variables and keys. Raises ComposeErrors."""
    if (origin := stack.origin) is None:
        return stack
    is_edited = stack.specs != origin.specs  # another load would drop the caller's edits
    if stack.lacks_inputs:
        inputs = await fetch_inputs(client, stack.name)
        await _fetch_keys(client, stack.name, origin.loader.keyring)
        stack = _note_withheld(stack, inputs)
        if inputs.stored or origin.loader.keyring.has_stack_key:
            if is_edited:
                raise Invalid(
                    f"stack {stack.name} has stored variables, and its specs changed after loading: pass the "
                    "variables to `load` as `stored`"
                )
            return await load_stack(client, origin.loader, inputs)
    return replace(stack, origin=None if is_edited else origin, lacks_inputs=False)


async def _fetch_keys(client: Client, stack: str | None, keyring: Keyring) -> bool:
    """Ask the managers for the keys of the locked files, and return whether the answer is new."""
    before = keyring.key_count, keyring.is_denied
    if stack and keyring.has_locked_files:
        try:
            await keyring.add_stack_key(await client.stack_key(stack), partial(client.data_key, stack))
            if owner_of(stack) != stack:  # production's ciphertext must not become a preview's password
                keyring.has_stack_key |= bool(await client.stack_key(owner_of(stack)))
        except PermissionDenied:
            keyring.is_denied = True
    return (keyring.key_count, keyring.is_denied) != before
