"""Chooses the version, the package manager and the steps that build an app."""

from collections.abc import Sequence
from dataclasses import replace

from compose.starter.clues import Uses, select
from compose.starter.commands import Command
from compose.starter.plan import Build, Edit
from compose.starter.recognition import App
from compose.starter.rows import Installer
from compose.starter.versions import choose_version, is_older
from pyswarm.errors import Invalid


def plan_build(app: App, commands: Sequence[Command], edits: Sequence[Edit]) -> Build | None:
    """Return None for a kind of project that needs no build."""
    runtime = app.runtime
    if not runtime.installers:
        return None
    version, installer = _choose_version(app), _choose_installer(app)
    return Build(
        version=version,
        installer=installer,
        files=[*filter(app.tree.has, installer.files)],
        needs_sources=app.find(runtime.install_needs_sources) is not None,
        tools=_choose_tools(
            app, [*(command.line for command in commands), *(edit.code or "" for edit in edits)]
        ),
        steps=_choose_steps(app, commands),
        libraries=[library.package for library, _ in select(runtime.libraries, app.code)],
    )


def _choose_version(app: App) -> str:
    preferred, pin = app.runtime.versions, None
    if found := next(select(app.runtime.ceilings, app.code), None):
        ceiling, pin = found
        preferred = [version for version in preferred if not is_older(ceiling.version, version)]
    statements = (place for statement in app.runtime.version_statements for place in statement.find(app.code))
    stated = ((choose_version(place.groups["version"], preferred), place) for place in statements)
    version, source = next(((version, place) for version, place in stated if version), (preferred[0], None))
    if pin and version == preferred[0]:
        app.note("Version", f"{version}, the newest for {pin.groups['name']} {pin.groups['version']}", pin)
    else:
        app.note("Version", version, source)
    return version


def _choose_installer(app: App) -> Installer:
    for installer, place in select(app.runtime.installers, app.code):
        app.note("Dependencies", installer.name, place.file)
        setup = installer.setup and app.fill(installer.setup, place)
        return replace(installer, setup=setup, install=app.fill(installer.install, place))
    files = " or ".join(dict.fromkeys(installer.files[0] for installer in app.runtime.installers))
    raise Invalid(
        f"{app.tree.root} is a {app.runtime.name} project: list its dependencies in {files}, and try again"
    )


def _choose_tools(app: App, lines: Sequence[str]) -> Sequence[str]:
    """Return the packages that these lines of commands and edits name, but that the project does not declare."""
    tools = [
        tool
        for tool, providers in app.runtime.tools.items()
        if any(tool in line for line in lines) and not app.find([Uses(providers)])
    ]
    if tools:
        app.note("Added packages", ", ".join(tools), None)
    return tools


def _choose_steps(app: App, commands: Sequence[Command]) -> Sequence[str]:
    steps = {
        app.fill(step.command, place): place for step, place in select(app.runtime.build_steps, app.code)
    }
    for command in commands:
        for line in command.build_steps:
            if not any(
                line.split()[:3] == known.split()[:3] for known in steps
            ):  # the same, but for its options
                steps[line] = command.source
    for line, place in steps.items():
        app.note("Build step", line, place.file)
    return [*steps]
