"""Has the cluster generate the missing values of `x-pyswarm.generate`, unless something may depend on older ones."""

import asyncio
from collections.abc import Collection
from dataclasses import replace

from compose.generate import Recipe
from compose.recorded_values import values_in
from deployer import variables
from deployer.events import Notice
from deployer.loading import Stack
from pyswarm.api import VariableRecipe
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_filter
from pyswarm.rules.data.contents import server_contents
from pyswarm.rules.stacks.generated_values import ALPHABETS, DEFAULT_LENGTH, is_value
from pyswarm.rules.volumes.volume_writers import mounts_volume
from pyswarm.specs import ServiceSpec
lazy from pyswarm.client import Client


def missing(stack: Stack) -> dict[str, Recipe]:
    """Return the recipes of the variables that have only a placeholder."""
    project = stack.project
    return {name: project.recipes[name] for name in project.ungenerated} if project else {}


def notices(stack: Stack, copied_volumes: Collection[str]) -> list[Notice]:
    """Say what will be generated, and warn about data that may come from outside the cluster's volumes."""
    if not (names := missing(stack)):
        return []
    reveal = f"`pyswarm stack env ls {stack.name} --reveal`"
    return [
        Notice(f"the deploy generates and stores {', '.join(names)}: see {reveal} afterwards", "note"),
        *(
            Notice(
                f"{name} gets a new value: if {mount.target} of {spec.name} has data that needs an older one, store "
                f"that with `pyswarm stack env set {stack.name} --stdin {name}`"
            )
            for name in names
            for spec in _users(stack, name)
            for mount in spec.task.container.mounts
            if mount.source in copied_volumes or (mount.type == "bind" and not mount.read_only)
        ),
    ]


async def refusal(client: Client, stack: Stack) -> str:
    """Return an error message if a volume or a service may depend on a missing variable's older value, or ""."""
    if not (recipes := missing(stack)):
        return ""
    causes: dict[str, str] = {}
    deployed = await client.services([stack_filter(stack.name)])
    # The last revision shows which variables the files in use were written with. A database's password may be older.
    volumes = [
        volume
        for volume in await client.volumes()
        if server_contents(volume.contents) or not any(mounts_volume(each.spec, volume) for each in deployed)
    ]
    for name in recipes:
        users = _users(stack, name)
        if used := [
            volume.spec.name for volume in volumes if any(mounts_volume(spec, volume) for spec in users)
        ]:
            causes[name] = f"volume {', '.join(sorted(used))} may hold data that needs an older one"
    if deployed:
        number, sources = await variables.deployed_sources(client, stack.name)
        earlier = await asyncio.to_thread(values_in, sources)
        causes |= {
            name: f"it had one in revision {number}"
            for name in recipes
            # The cause that names a volume stays, because it says what a new value would break.
            if name not in causes and (earlier.get(name) or name in sources.recipe_variables)
        }
    # Read last: a simultaneous first deploy stores its values before it creates its volumes.
    stored = await variables.stored(client, stack.name)
    return "\n".join(
        f"stack {stack.name}: {name} has no value, and none is generated because {cause}. Store the old value with "
        f"`pyswarm stack env set {stack.name} --stdin {name}`, or make a new one with "
        f"`pyswarm stack env generate {stack.name} {name}{_flags(recipes[name])}`"
        for name, cause in sorted(causes.items())
        if not is_value(stored.get(name))
    )


def _flags(recipe: Recipe) -> str:
    is_default = recipe == (DEFAULT_LENGTH, ALPHABETS[0])
    return "" if is_default else f" --length {recipe.length} --alphabet {recipe.alphabet}"


def _users(stack: Stack, name: str) -> list[ServiceSpec]:
    return [spec for spec in stack.specs.services if name in stack.placeholders.get(spec.name, ())]


async def generate(client: Client, stack: Stack) -> Stack:
    """Have the leader store a value for each missing variable, and return the stack as loaded with those values."""
    if stack.origin is None:
        raise Invalid(
            f"stack {stack.name} needs generated values, and its specs changed after loading: call "
            "`Client.generate_variables` first, and pass the variables to `load` as `stored`"
        )
    recipes = [VariableRecipe(name=name, **recipe._asdict()) for name, recipe in missing(stack).items()]
    await client.generate_variables(stack.name, recipes)
    stored = await client.deploy_variables(stack.name)
    loader, inputs, _ = stack.origin
    values = {**inputs.stored, **{name: stored.get(name, "") for name in missing(stack)}}
    loaded = await asyncio.to_thread(loader.load, replace(inputs, stored=values))
    return replace(stack, specs=loaded.specs, project=loaded.project, sources=loaded.sources)
