"""Runs provider services (`provider: {type, options}`), for which an external program creates a resource and reports
its settings.

The protocol is Docker Compose's (docs/extension.md in docker/compose). The program runs on the same machine as
`pyswarm compose`, and is called as:

    PROGRAM compose --project-name=P up --option=value SERVICE

It prints one JSON object per line: `{"type": "info|debug|error|setenv|rawsetenv", "message": ...}`. A variable that it
sets with `setenv` reaches dependent services prefixed with the provider service's name: `URL` from `db` becomes
`DB_URL`. With `rawsetenv`, it keeps its name.

`PROGRAM compose metadata` may list the options that each command accepts; otherwise all are passed. The
command `stop` is optional, and runs only if it is listed there.
"""

import json
import os
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, cast

from deployer.projects.events import Display, Status
from deployer.projects.steps import PROVIDER_PROGRESS
from pyswarm.errors import Invalid, NotFound, PyswarmError
from pyswarm.host.subprocesses import spawn
from pyswarm.identity.stack_names import member_key
from pyswarm.plumbing.concurrency import within
from pyswarm.specs import with_container
lazy from compose.convert import StackSpecs
lazy from compose.model import Provider
lazy from compose.project import Project

PLUGIN_DIRECTORIES = (
    "~/.docker/cli-plugins",
    "/usr/local/lib/docker/cli-plugins",
    "/usr/local/libexec/docker/cli-plugins",
    "/usr/lib/docker/cli-plugins",
    "/usr/libexec/docker/cli-plugins",
)
STOP_TIMEOUT = 10.0
"""Seconds between SIGTERM and SIGKILL for a provider that is interrupted."""
MAX_LINE = 1 << 20
"""Maximum size of one message, in bytes."""


class ProviderFailed(PyswarmError):
    """A provider program reported an error or exited with a non-zero code."""


@dataclass(frozen=True, slots=True)
class Metadata:
    """The options that one command of a provider program accepts.

    `parameters` is None if the program does not list its options. For `stop`, it then lacks the command.
    """

    parameters: frozenset[str] | None = None
    required: tuple[str, ...] = ()


@dataclass(slots=True)
class Provided:
    """The environment variables for the dependents of provider services, keyed by the provider service's name."""

    variables: dict[str, dict[str, str]] = field(default_factory=dict[str, dict[str, str]])

    def environment(self, project: Project, service: str, warn: Callable[[str], None]) -> dict[str, str]:
        """Return the variables that a service receives from its providers. Warns of those that replace another."""
        declared = project.services[service]
        received: dict[str, str] = {}
        for provider in declared.depends_on:
            earlier = {**declared.environment, **received}
            for name, value in self.variables.get(provider, {}).items():
                if name in earlier and earlier[name] != value:
                    warn(f"provider {provider} overrides environment variable {name} of service {service}")
                received[name] = value
        return received


def program(kind: str) -> str:
    """Find the provider's program: the Docker plugin `docker-TYPE`, else TYPE in PATH. Raises NotFound."""
    if not kind or "/" in kind:
        raise Invalid(f"provider type {kind!r} is not the name of a program")
    for directory in PLUGIN_DIRECTORIES:
        path = Path(directory).expanduser() / f"docker-{kind}"
        if os.access(path, os.X_OK):
            return str(path)
    found = shutil.which(f"docker-{kind}") or shutil.which(kind)
    if found is None:
        raise NotFound(
            f"no program for provider type {kind!r}: install docker-{kind} in ~/.docker/cli-plugins, or {kind} in PATH"
        )
    return found


async def run(project: Project, name: str, command: str, display: Display) -> dict[str, str]:
    """Run a provider service's `up`, `stop` or `down` command, and return the variables that it sets.

    Raises ProviderFailed, NotFound or Invalid.
    """
    provider = project.services[name].provider
    assert provider is not None, "only services with a provider are passed here"
    metadata = parsed_metadata(await _metadata(program(provider.type), project), command)
    if command == "stop" and metadata.parameters is None:
        return {}

    def report(text: str) -> None:
        display.show(Status("Service", name, text))

    begun, finished = PROVIDER_PROGRESS[command]
    report(begun)
    variables = await _call(project, name, provider, command, metadata, report)
    report(finished)
    return variables


async def _call(
    project: Project,
    name: str,
    provider: Provider,
    command: str,
    metadata: Metadata,
    report: Callable[[str], None],
) -> dict[str, str]:
    missing = [each for each in metadata.required if each not in provider.options]
    if missing:
        raise Invalid(f"services.{name}.provider.options: {provider.type} requires {', '.join(missing)}")
    argv = arguments(project.name, name, provider, command, metadata)
    environment = {**os.environ, **project.environment}
    found: dict[str, str] = {}
    async with spawn(
        program(provider.type), *argv, stderr=None, env=environment, cwd=project.directory, limit=MAX_LINE
    ) as process:
        assert process.stdout is not None
        try:
            while line := await process.stdout.readline():
                _handle_message(name, provider.type, line, found, report)
            code = await process.wait()
        finally:
            if process.returncode is None:
                process.terminate()
                await within(STOP_TIMEOUT, process.communicate())
    if code:
        raise ProviderFailed(f"service {name}: provider {provider.type} exited with code {code}")
    return found


def arguments(project: str, service: str, provider: Provider, command: str, metadata: Metadata) -> list[str]:
    """Return the arguments to pass to the provider program."""
    options = [
        f"--{key}={value}"
        for key, values in provider.options.items()
        if metadata.parameters is None or key in metadata.parameters
        for value in values
    ]
    return ["compose", f"--project-name={project}", command, *options, service]


def _handle_message(
    name: str, kind: str, line: bytes, found: dict[str, str], report: Callable[[str], None]
) -> None:
    """Handle one message from a provider. Raises ProviderFailed."""
    if not line.strip():
        return
    try:
        message = json.loads(line)
        message_type, text = str(message["type"]), str(message.get("message", ""))
    except ValueError, KeyError, TypeError, AttributeError:
        raise ProviderFailed(
            f"service {name}: provider {kind} printed an invalid message: {line[:200].decode(errors='replace')!r}"
        ) from None
    if message_type == "error":
        raise ProviderFailed(f"service {name}: provider {kind}: {text}")
    if message_type in ("setenv", "rawsetenv"):
        key, equals, value = text.partition("=")
        if not equals or not key:
            raise ProviderFailed(
                f"service {name}: provider {kind} sent an invalid {message_type} message: it must be NAME=value"
            )
        prefix = name.upper().replace("-", "_") + "_" if message_type == "setenv" else ""
        found[prefix + key] = value
    elif message_type == "info":
        report(text)
    elif message_type != "debug":
        raise ProviderFailed(f"service {name}: provider {kind} sent an unknown message type {message_type!r}")


async def _metadata(path: str, project: Project) -> bytes:
    """Return the output of the program's `metadata` command, or nothing if it does not support it."""
    async with spawn(path, "compose", "metadata", cwd=project.directory) as process:
        out, _ = await process.communicate()
    return out if process.returncode == 0 else b""


def parsed_metadata(text: bytes, command: str) -> Metadata:
    """Parse the parameters that a provider's `metadata` output lists for `command`.

    Without metadata, all options are allowed.
    """
    try:
        document: Any = json.loads(text)
    except ValueError:
        return Metadata()
    if not isinstance(document, dict):
        return Metadata()
    commands = cast(Mapping[str, Any], document)
    part = commands.get(command)
    if not any(isinstance(commands.get(each), dict) for each in ("up", "down", command)):
        return Metadata()
    if command == "stop" and part is None:
        return Metadata()
    listed: Any = cast(Mapping[str, Any], part).get("parameters") if isinstance(part, dict) else None
    entries = [
        cast(Mapping[str, Any], each) for each in cast(list[Any], listed or []) if isinstance(each, dict)
    ]
    return Metadata(
        frozenset(str(entry.get("name", "")) for entry in entries),
        tuple(str(entry["name"]) for entry in entries if entry.get("required") is True and "name" in entry),
    )


def with_provider_variables(
    specs: StackSpecs, project: Project, provided: Provided, warn: Callable[[str], None]
) -> StackSpecs:
    """Return the specs with the providers' variables added to the environment of dependent services."""
    services: list[Any] = []
    for spec in specs.services:
        variables = provided.environment(project, member_key(specs.stack, spec.name), warn)
        if variables:
            container = spec.task.container
            kept = tuple(each for each in container.env if each.partition("=")[0] not in variables)
            added = (f"{name}={value}" for name, value in variables.items())
            spec = with_container(spec, env=(*kept, *added))
        services.append(spec)
    return replace(specs, services=tuple(services))
