"""Says how to run a command with a service's volumes while the service has no task, as before its first deploy."""

import shlex
from collections.abc import Sequence
from typing import NamedTuple

from cli.project import current_project, declared_services, given_project
lazy from deployer.fetching import fetch_inputs, load_stack
lazy from deployer.loading import Loader
lazy from pyswarm.client import Client


class OneOff(NamedTuple):
    """A one-off command, in the terms that `stack run` and `compose run` share."""

    options: Sequence[str]
    arguments: Sequence[str]
    before: str = ""
    """Shell text that pipes into the command."""
    after: str = ""
    """Shell text that redirects its input or output."""

    def in_stack(self, stack: str, service: str) -> str:
        arguments = ["--", *self.arguments] if self.arguments else []
        return self._line(["stack", "run", *self.options, "-p", stack, service, *arguments])

    def in_project(self, stack: str, service: str) -> str:
        return self._line(["compose", "-p", stack, "run", "--rm", *self.options, service, *self.arguments])

    def _line(self, words: Sequence[str]) -> str:
        return f"{self.before}pyswarm {shlex.join(words)}{self.after}"


async def advise_before_deploy(client: Client, stack: str, service: str, command: OneOff) -> str | None:
    """Return an error with the two commands to use, or None unless this directory's project has that service."""
    if stack != current_project() or service not in declared_services():
        return None
    # With -p, the deploy takes over the services that `compose run` has started as dependencies.
    deploy = f"pyswarm deploy -p {stack}"
    if await _needs_stack(client, stack):
        first, second = f"{deploy} --detach", command.in_stack(stack, service)
        summary = "It needs the stack's variables, so deploy it first, and again afterwards if it has failed"
    else:
        first, second = command.in_project(stack, service), deploy
        summary = "Do this with Compose, whose volumes the deploy takes over"
    return f"service {service} of stack {stack} is not deployed yet. {summary}:\n  {first}\n  {second}"


async def _needs_stack(client: Client, stack: str) -> bool:
    """Return whether the project uses what only a stack has: stored or generated variables, or the stack's key."""
    loader = Loader((), project_name=given_project(), profiles=("*",))
    loaded = await load_stack(client, loader, await fetch_inputs(client, stack))
    assert loaded.sources is not None, "it was loaded from files"
    return bool(loaded.sources.stored_variables or loaded.placeholders or loader.keyring.has_stack_key)
