"""Finds the confidential values that a stack's containers may print. Does no I/O.

The values of other stacks and of the cluster's settings are left out. These containers never got them, and a mask would
confirm a guess that one of them prints."""

import zlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from manager.core.sealed import Cipher, inputs_of, unpack
from manager.core.state import View
from pyswarm.api import RevisionContent, StackSources
from pyswarm.docker.labels import is_lent_to
from pyswarm.errors import Fatal
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Config, Secret, Service
from pyswarm.plumbing.url_passwords import find_passwords
from pyswarm.rules.masking import Masker, list_assigned
from pyswarm.rules.secrets.values import list_maskable
from pyswarm.rules.users.label_registry import LABELS
from pyswarm.specs import ContainerSpec

_MACHINE_VARIABLES = ("HOME", "PWD", "COMPOSE_PROJECT_NAME", "COMPOSE_PROFILES")
"""The loader records these for its own use."""


def masker_for(view: View, cipher: Cipher, stack: str) -> Masker:
    """Return the masker for the output of a stack's tasks, or with "" of all tasks outside stacks.

    It also knows the earlier values that the stack's revisions have, since kept logs may hold them. It decodes each
    revision, so the leader asks `StackMaskers` instead."""
    containers = list(_list_live_containers(view, stack))
    variables: set[str] = set()
    written: set[str] = set()
    with suppress(Fatal):  # nobody can read a damaged record, and it must not hide the logs
        variables.update(inputs_of(view, cipher, stack).variables.values())
    for revision in view.revisions(stack):
        with suppress(Fatal, zlib.error):
            content = unpack(cipher, revision.content)
            containers += (service.task.container for service in content.services)
            variables.update(_list_variable_values(content))
            written.add(_read_yaml_files(content))
    # Those of `service update --env-add` or of Docker's client are in no file.
    variables.update(_omit_written(_list_env_values(containers), "\n".join(written)))
    secrets = [password.encode(errors="replace") for password in _list_url_passwords(view, containers)]
    for secret in _list_secrets(view, stack, containers):
        with suppress(Fatal):
            secrets.append(cipher.unseal(secret.spec.data))
    return Masker(secrets, variables)


def _list_live_containers(view: View, stack: str) -> Iterator[ContainerSpec]:
    """Yield the specs of the services, and of each version that their tasks run or ran."""
    outside_stacks = (service for service in view.services() if not stack_of(service))
    for service in view.stack(stack).members(Service) if stack else outside_stacks:
        yield service.spec.task.container
        yield from {
            task.spec_version: task.spec.container for task in view.tasks_of_service(service.id)
        }.values()


def _list_secrets(view: View, stack: str, containers: Sequence[ContainerSpec]) -> Iterator[Secret]:
    """Yield the secrets that the containers mount, and those that earlier ones may have mounted."""
    mounted = {file.source_id for container in containers for file in container.secrets}
    for secret in view.secrets():
        is_available = stack_of(secret) == stack or (stack and is_lent_to(secret.spec.labels, stack))
        if secret.id in mounted or (is_available and not secret.reserved_for):
            yield secret


def _list_url_passwords(view: View, containers: Sequence[ContainerSpec]) -> Iterator[str]:
    texts = {value for container in containers for value in _list_values(container)}
    config_ids = {file.source_id for container in containers for file in container.configs}
    configs = filter(None, (view.get(Config, id) for id in config_ids))
    texts.update(config.spec.data.decode(errors="replace") for config in configs)
    return (password for text in texts for password in find_passwords(text))


def _list_variable_values(content: RevisionContent) -> Iterator[str]:
    """Yield the variables that a deploy used, and the services' values that its YAML files do not spell out. Those
    came from a variable, an env file or an encrypted file."""
    if (sources := content.sources) is None:
        return
    yield from (value for name, value in sources.variables.items() if name not in _MACHINE_VARIABLES)
    values = {value for service in content.services for value in _list_values(service.task.container)}
    files = (file.spec for file in (*content.secrets, *content.configs))
    for spec in (*content.services, *content.networks, *content.volumes, *files):
        values.update(list_maskable(spec, LABELS))
    used = "\0".join(values)
    for file in sources.files:
        if file.name in sources.env_files or PurePosixPath(file.name).name == ".env":
            # A program may print one of these without the text that the Compose file puts around it.
            values.update(
                value for value in list_assigned(file.data.decode(errors="replace")) if value in used
            )
    values -= {"CMD-SHELL"}  # the loader adds it
    yield from _omit_written(values, _read_yaml_files(content))


def _read_yaml_files(content: RevisionContent) -> str:
    """Return the text of a revision's Compose files, including those that they include."""
    sources = content.sources or StackSources()
    files = (
        file.data
        for file in sources.files
        if file.name in sources.compose_files or file.name.endswith((".yml", ".yaml"))
    )
    return b"\n".join(files).decode(errors="replace").replace("$$", "$")


def _omit_written(values: Iterable[str], written: str) -> Iterator[str]:
    return (line for value in values for line in value.splitlines() if line.strip() not in written)


def _list_env_values(containers: Iterable[ContainerSpec]) -> set[str]:
    return {entry.partition("=")[2] for container in containers for entry in container.env}


def _list_values(container: ContainerSpec) -> Iterator[str]:
    yield from _list_env_values([container])
    yield from (*(container.command or ()), *(container.args or ()))
    yield from container.healthcheck.test if container.healthcheck else ()
