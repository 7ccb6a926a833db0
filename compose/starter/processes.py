"""Chooses an app's services, its port, and the command that runs before each release."""

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from compose.starter.clues import select
from compose.starter.commands import Command, adapt_to_image, split_command
from compose.starter.recognition import App
from pyswarm.errors import Invalid

_RELEASES = ("release", "migrate")
_ON_DEMAND = ("console", "rake", "test")
"""These processes of a Procfile are no services."""
_PORT_IN_COMMAND = r"(?:[-.]port[ =]|\s-p ?|\bPORT=|[\s=](?:0\.0\.0\.0)?:)(\d{2,5})\b"
_WEB_SERVER_IMAGES = r"(nginx|httpd|caddy)(:|$)|php:.*apache"
"""These official images listen on port 80."""


@dataclass(frozen=True, slots=True)
class Processes:
    commands: Sequence[Command]
    """All that the new Compose file or Dockerfile runs."""
    services: Mapping[str, Sequence[str] | None]
    """The arguments of each, with `web` first. None if the project's own Dockerfile has them."""
    release: Sequence[str] | None
    port: int


def choose_processes(app: App) -> Processes:
    commands = _choose_commands(app)
    port = _choose_port(app, commands["web"]) if "web" in commands else app.runtime.port

    def split(subject: str, command: Command | None) -> Sequence[str] | None:
        if command is None:
            app.note(subject, "the image's command", app.dockerfile and app.dockerfile.name)
            return None
        arguments = split_command(command, port)
        app.note(subject, shlex.join(arguments), command.source)
        return arguments

    release = _choose_release(app)
    return Processes(
        commands=[*filter(None, (*commands.values(), release))],
        services={name: split(f"Service {name}", command) for name, command in commands.items()},
        release=release and split("Before each release", release),
        port=port,
    )


def _choose_commands(app: App) -> dict[str, Command | None]:
    others = {name: line for name, line in app.procfile.items() if name not in (*_RELEASES, *_ON_DEMAND)}
    if taken := {"db", "redis"} & others.keys():
        raise Invalid(
            f"{others[min(taken)].source}: remove this process, as the stack runs its databases itself"
        )
    web = others.pop("web", None)
    commands = {name: _adapt(app, command) for name, command in others.items()}
    if app.dockerfile and (app.dockerfile.command or web is None):
        return {"web": None, **commands}
    if web is None and app.framework and app.framework.command:
        web = Command(app.fill(app.framework.command), app.evidence)
    if web is None and not commands:
        raise Invalid(f"{app.tree.root / 'Procfile'} has no process that keeps running: add `web: COMMAND`")
    return {"web": _adapt(app, web), **commands} if web else {**commands}


def _choose_release(app: App) -> Command | None:
    for name in _RELEASES:
        if name in app.procfile:
            return _adapt(app, app.procfile[name])
    for step, place in select(app.runtime.migrations, app.code):
        return _adapt(app, Command(app.fill(step.command, place), place))
    return None


def _adapt(app: App, command: Command) -> Command:
    """The project's own image may lack the PATH that a script's command needs, so there a command stays as it is."""
    if app.dockerfile:
        return command
    line, build_steps = adapt_to_image(command.line, app.code.manifest.scripts)
    return replace(command, line=line, build_steps=build_steps)


def _choose_port(app: App, web: Command | None) -> int:
    """Unless its own Dockerfile exposes one, the app gets the port as PORT too. So one from its code is right."""
    own = app.dockerfile
    line = web.line if web else " ".join(own.command if own else ())
    if own and own.ports:
        port, source = own.ports[0], own.name
    elif named := re.search(_PORT_IN_COMMAND, line):
        port, source = int(named[1]), web.source if web else own and own.name
    elif own and re.match(_WEB_SERVER_IMAGES, own.base):
        port, source = 80, own.name
    elif "$PORT" not in line and (place := app.find(app.runtime.own_ports)):
        port, source = int(place.groups["port"]), place
    else:
        port, source = app.runtime.port, None
    if not 0 < port < 65536:
        raise Invalid(f"{source}: {port} is not a port")
    app.note("Port", str(port) if source else f"{port}, which the app gets as PORT", source)
    return port
