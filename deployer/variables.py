"""Reads a stack's stored variables, and keeps a deploy from blanking a variable."""

import asyncio
import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from compose import dotenv
from compose.builds import in_order
from compose.recorded_values import parse_env_file, values_in
from deployer.loading import Stack
from pyswarm.api import GitInputs, StackSources
from pyswarm.errors import PermissionDenied
from pyswarm.identity.stack_names import shared_name
from pyswarm.images.build_network import BuildNetwork
lazy from pyswarm.client import Client


async def stored(client: Client, stack: str) -> Mapping[str, str]:
    """Return the stack's stored variables. A viewer gets none, nor does a preview before it exists."""
    try:
        return await client.deploy_variables(stack)
    except PermissionDenied:
        return {}


async def refusal(client: Client, stack: Stack, *, from_git: bool) -> str:
    """Return an error message if the files use an unset variable that had a value in the current revision, or ""."""
    if stack.project is None or not (stack.project.blank_variables or stack.project.lacks_dotenv):
        return ""
    number, sources = await deployed_sources(client, stack.name)
    values = await asyncio.to_thread(values_in, sources)
    blank = set(stack.project.blank_variables)
    if stack.project.lacks_dotenv and stack.sources is not None:
        dotenv_values = await asyncio.to_thread(values_in, replace(sources, env_files=(), variables={}))
        blank |= dotenv_values.keys() - set(stack.sources.stored_variables)
        values = dotenv_values | values
    if stack.preview and from_git:  # a branch cannot have the local values of an earlier `deploy --preview`
        blank &= set(sources.stored_variables)
    lost = sorted(name for name in blank if values.get(name))
    if not lost:
        return ""
    alternative = "" if stack.preview else ", or pass --env-file"
    return (
        f"stack {stack.name}: this deploy would blank {', '.join(lost)}, which had a value in revision "
        f"{number}: store it with `pyswarm stack env set {stack.name} {lost[0]}=VALUE`{alternative}. "
        f"To blank it on purpose, give it an empty value: `{lost[0]}=`"
    )


async def deployed_sources(client: Client, stack: str) -> tuple[int, StackSources]:
    """Return the number and sources of the last revision that was deployed from files. They may be 0 and empty."""
    history = await client.revisions(stack)
    revision = next((r for r in reversed(history) if r.applied_at and r.has_sources), None)
    if revision is None:
        return 0, StackSources()
    return revision.number, (await client.revision(stack, revision.number)).readable_sources or StackSources()


async def overreach(client: Client, stack: Stack) -> str:
    """Return an error message if another operator's variable may lead the deploy to this machine's files outside the
    project, or reaches a build with access to its node. Otherwise return "".

    The managers limit a deploy to its authors' rights (`manager.auth.authors`), but cannot see these two uses."""
    project, sources = stack.project, stack.sources
    if project is None or sources is None or not sources.stored_variables:
        return ""
    builds = list(in_order(stack.specs.builds))
    paths = {
        *(str(Path(sources.root, file.name)) for file in sources.files if file.name not in sources.env_files),
        *project.relative_binds,
        *(path for build in builds for path in (build.context, *build.additional_contexts.values())),
        *(str(Path(build.context, build.dockerfile)) for build in builds),
    }
    outside = sorted(
        path
        for path in map(os.path.normpath, paths)
        if Path(path).is_absolute() and not Path(path).is_relative_to(project.directory)
    )
    open_builds = [
        build for build in builds if build.ssh or not BuildNetwork.parse(build.network).is_isolated
    ]
    if not outside and not open_builds:
        return ""
    operators = await client.variable_operators(shared_name(stack.preview.of)) if stack.preview else {}
    with suppress(
        *([PermissionDenied] if stack.preview else [])
    ):  # no role covers a preview before it exists
        operators = {**operators, **await client.variable_operators(stack.name)}
    for name in sorted(operators.keys() & set(sources.stored_variables)):
        value = project.environment.get(name, "")
        part = os.path.normpath(value).strip("./~")
        uses = [
            *(
                f"may choose the path {path}, outside the project"
                for path in outside
                if ".." in value or part in path
            ),
            *(
                f"may reach the build of {build.service}, which uses `ssh` or `network`"
                for build in open_builds
            ),
        ]
        if uses:
            return (
                f"stack {stack.name}: variable {name}, which {operators[name]} set, {uses[0]}. To approve that, an "
                f"administrator sets it again with `pyswarm stack env set {stack.name} {name}=VALUE`"
            )
    return ""


def git_env_files(inputs: GitInputs) -> dict[str, bytes]:
    """Return a git connection's env files, updated with the variables that were changed after their upload."""
    files = {file.name: file.data for file in inputs.env_files}
    for file in inputs.env_files:
        values = parse_env_file(file, inputs.variables) if file.name in inputs.variable_files else {}
        if edited := values.keys() & set(inputs.edited):
            kept = {name: value for name, value in values.items() if name not in edited}
            changed = {name: inputs.variables[name] for name in sorted(edited & inputs.variables.keys())}
            files[file.name] = dotenv.render(kept | changed).encode()
    return files
