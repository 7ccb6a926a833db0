"""Defines the `pyswarm compose` command group, which takes Docker Compose's global options.

The subcommands that need no cluster are defined here too.
"""

from typing import Any
lazy import logging

import click

from cli.app import show_warning
from cli.compose.scope import ComposeCommand, refuse
from cli.compose_files import (
    PROGRESS_FORMS,
    Settings,
    Sources,
    environment_options,
    store_settings,
)
from cli.lazy import Entry, LazyGroup, option_set
from pyswarm import __version__

_UP, _PS, _RUN = "cli.compose.up", "cli.compose.ps", "cli.compose.run"
_IMAGES = "cli.compose.images"
_ENTRIES = {
    "attach": Entry(
        f"{_RUN}:attach_command", "Attach to a service's running container's input, output and errors"
    ),
    "build": Entry(f"{_IMAGES}:build", "Build or rebuild services"),
    "check": Entry(
        "cli.compose.check:check", "Validate Compose files and check that they can be deployed as a stack"
    ),
    "commit": Entry("cli.compose.commit:commit", "Create an image from a service's container"),
    "config": Entry(
        "cli.compose.config:config", "Parse, resolve and render compose file in canonical format"
    ),
    "cp": Entry("cli.compose.copy:cp", "Copy files between a service container and this machine"),
    "create": Entry(f"{_UP}:create", "Create services without starting them"),
    "down": Entry("cli.compose.down:down", "Stop and remove containers, networks"),
    "events": Entry(f"{_PS}:events", "Receive real time events from containers"),
    "exec": Entry("cli.compose.execute:exec_command", "Execute a command in a running container"),
    "export": Entry("cli.compose.commit:export", "Write a container's files as a tar archive"),
    "images": Entry(f"{_IMAGES}:images", "List images used by the created containers"),
    "init": Entry("cli.compose.init:init", "Write the Dockerfile and compose.yml that an app lacks"),
    "kill": Entry("cli.compose.down:kill", "Force stop service containers"),
    "logs": Entry("cli.compose.logs:logs", "View output from containers"),
    "ls": Entry(f"{_PS}:list_projects", "List running compose projects"),
    "pause": Entry("cli.compose.down:pause", "Pause services"),
    "port": Entry(f"{_PS}:port", "Print the public port for a port binding"),
    "ps": Entry(f"{_PS}:ps", "List containers"),
    "pull": Entry(f"{_IMAGES}:pull", "Pull service images"),
    "push": Entry(f"{_IMAGES}:push", "Push service images"),
    "restart": Entry(f"{_UP}:restart", "Restart service containers"),
    "rm": Entry("cli.compose.down:remove", "Remove stopped service containers"),
    "run": Entry(f"{_RUN}:run", "Run a one-off command on a service"),
    "scale": Entry(f"{_UP}:scale", "Scale services"),
    "start": Entry(f"{_UP}:start", "Start services"),
    "stats": Entry("cli.compose.stats:stats", "Display the resource usage of containers"),
    "stop": Entry("cli.compose.down:stop", "Stop services"),
    "top": Entry(f"{_PS}:top", "Display the running processes"),
    "unpause": Entry("cli.compose.down:unpause", "Unpause services"),
    "up": Entry(f"{_UP}:up", "Create and start containers"),
    "version": Entry(f"{_PS}:version", "Show the version information"),
    "volumes": Entry(f"{_PS}:volumes", "List volumes"),
    "wait": Entry(f"{_PS}:wait", "Block until containers of services stop"),
    "watch": Entry("cli.compose.watch:watch", "Rebuild or refresh containers when files are updated"),
}
UNSUPPORTED = {
    "publish": "share a project by committing its Compose files",
    "bridge": "pyswarm does not convert Compose files to other formats, such as Kubernetes manifests",
}


class _Group(LazyGroup):
    """The `compose` group. It refuses unsupported Docker Compose commands with a reason."""

    command_class = ComposeCommand

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args and args[0] in UNSUPPORTED:
            refuse(f"compose {args[0]}", UNSUPPORTED[args[0]])
        return super().resolve_command(ctx, args)


@click.group(cls=_Group, entries=_ENTRIES)
@click.option(
    "-f",
    "--file",
    "files",
    multiple=True,
    metavar="FILE",
    help="Compose file; repeat for overrides, - for stdin.",
)
@click.option("-p", "--project-name", default="", help="Project name.")
@environment_options
@click.option("--project-directory", default="", help="Base directory for relative paths.")
@click.option("--workdir", default="", hidden=True)
@click.option("--strict", is_flag=True, help="Treat warnings as errors.")
@click.option(
    "--ansi",
    type=click.Choice(("never", "always", "auto")),
    help="Control when to print ANSI control characters. Default: COMPOSE_ANSI, or auto.",
)
@click.option("--no-ansi", is_flag=True, hidden=True)
@click.option("--verbose", is_flag=True, hidden=True)
# It applies only to Compose files in a registry, which are refused.
@click.option("--insecure-registry", multiple=True, hidden=True, expose_value=False)
@click.version_option(
    __version__, "-v", "--version", message="pyswarm compose version %(version)s", hidden=True
)
@click.option(
    "--progress",
    type=click.Choice(PROGRESS_FORMS),
    default="auto",
    envvar="COMPOSE_PROGRESS",
    help="Set type of progress output.",
)
@click.option("--parallel", type=int, default=-1, help="Ignored: the managers decide what runs in parallel.")
@click.option("--dry-run", is_flag=True, help="Show what would be done without doing it.")
@click.option("--all-resources", is_flag=True, help="Include networks and volumes that no service uses.")
@click.option("--compatibility", is_flag=True, help="Name a service's only container `project_service_1`.")
@click.pass_context
def compose(
    ctx: click.Context,
    project_directory: str,
    workdir: str,
    ansi: str | None,
    no_ansi: bool,
    verbose: bool,
    progress: str,
    parallel: int,
    dry_run: bool,
    compatibility: bool,
    **options: Any,
) -> None:
    """Run a Compose project on one node, with the commands of `docker compose`."""
    if verbose:
        logging.basicConfig()
        logging.getLogger("deployer.projects").setLevel(logging.DEBUG)
    if parallel != -1:
        show_warning("--parallel has no effect: the managers decide what runs in parallel")
    sources = Sources(project_directory=project_directory or workdir, **options)
    store_settings(
        ctx,
        Settings(
            sources=sources,
            ansi="never" if no_ansi else ansi,
            progress=progress,
            dry_run=dry_run,
            compatibility=compatibility,
        ),
    )


source_options = option_set(
    click.option("-f", "--file", "files", multiple=True, metavar="FILE", hidden=True),
    click.option("--env-file", "env_files", multiple=True, metavar="FILE", hidden=True),
    click.option("--profile", "profiles", multiple=True, hidden=True),
    click.option("--project-directory", default="", hidden=True),
    click.option("--strict", is_flag=True, help="Treat warnings as errors."),
)
"""Lets a subcommand accept global `compose` options, such as -f, after its own name: `compose config -f FILE`. Only
subcommands that need no cluster do so. `Sources.of` reads the values.
"""
