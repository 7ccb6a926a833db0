"""Finds the confidential values that a stack's containers and builds may print. Does no I/O.

The values of other stacks and of the cluster's settings are left out. These containers never got them, and a mask would
confirm a guess that one of them prints."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from manager.core.factory import ObjectFactory
from manager.core.sealed import inputs_of, unpack
from manager.core.state import View
from pyswarm.api import StackSources
from pyswarm.objects import Secret, Service
from pyswarm.plumbing.url_passwords import find_passwords
from pyswarm.rules.masking import Masker
from pyswarm.specs import TaskSpec


def masker_for(view: View, factory: ObjectFactory, stack: str, tasks: Iterable[TaskSpec] = ()) -> Masker:
    """Return the masker for the output of a stack, and of these tasks. `stack` is "" for tasks outside any stack.

    It knows the stack's secrets, those that it mounts, and its stored variables, also as its revisions had them. It
    decodes every revision, so keep it for as long as a request lasts."""
    members = view.stack(stack)
    inputs = inputs_of(view, factory, stack)
    specs = [*tasks, *(service.spec.task for service in members.members(Service))]
    secret_ids = {secret.id for secret in members.members(Secret)}
    variables = set(inputs.variables.values())
    for revision in members.revisions:
        content = unpack(factory, revision.content)
        deployed = [service.task for service in content.services]
        specs += deployed
        if content.sources is not None:
            variables.update(_list_variable_values(content.sources, deployed))
    secret_ids.update(file.source_id for spec in specs for file in spec.container.secrets)
    secrets = [factory.content(secret) for id in secret_ids if (secret := view.get(Secret, id))]
    settings = {value for spec in specs for value in _list_environment_values(spec)}
    secrets += (password.encode() for value in settings for password in find_passwords(value))
    return Masker(secrets, variables)


def _list_variable_values(sources: StackSources, specs: Sequence[TaskSpec]) -> Iterator[str]:
    """Yield the stored variables that a deploy used, and the environment's values that its Compose files do not spell
    out. Those came from the shell, an env file or an encrypted file."""
    for name in {*sources.stored_variables, *sources.generated_variables} & sources.variables.keys():
        yield sources.variables[name]
    written = b"\n".join(file.data for file in sources.files if file.name in sources.compose_files)
    values = {value for spec in specs for value in _list_environment_values(spec)}
    yield from (value for value in values if value.encode() not in written)


def _list_environment_values(spec: TaskSpec) -> Iterator[str]:
    return (entry.partition("=")[2] for entry in spec.container.env)
