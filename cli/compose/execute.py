"""`pyswarm compose exec`: run a command in a running container."""

import os

import click

from cli.compose.scope import ComposeCommand, in_project
from cli.exec_streams import attach, terminals
from cli.parsing import values
from deployer.projects.scope import Scope
from pyswarm.api import ExecStart
from pyswarm.errors import Invalid


@click.command("exec", cls=ComposeCommand, context_settings={"allow_interspersed_args": False})
@click.option("-d", "--detach", is_flag=True, help="Run command in the background.")
@click.option("-e", "--env", multiple=True, help="Set environment variables.")
@click.option("--index", type=int, default=0, help="Index of the container if service has multiple replicas.")
@click.option("-i", "--interactive/--no-interactive", default=True, hidden=True)
@click.option("-T", "--no-tty", "--no-TTY", "no_tty", is_flag=True, help="Disable pseudo-TTY allocation.")
@click.option("-t", "--tty", "want_tty", is_flag=True, hidden=True)
@click.option("--privileged", is_flag=True, help="Give extended privileges to the process.")
@click.option("-u", "--user", default="", help="Run the command as this user.")
@click.option("-w", "--workdir", default="", help="Path to workdir directory for this command.")
@click.argument("name", metavar="SERVICE")
@click.argument("argv", nargs=-1, required=True, type=click.UNPROCESSED, metavar="COMMAND [ARGS]...")
@in_project(guarded=False)
async def exec_command(
    scope: Scope,
    detach: bool,
    env: tuple[str, ...],
    index: int,
    interactive: bool,
    no_tty: bool,
    want_tty: bool,
    privileged: bool,
    user: str,
    workdir: str,
    name: str,
    argv: tuple[str, ...],
) -> int:
    """Execute a command in a running container."""
    tty = not no_tty and not detach and terminals()
    if want_tty and not tty and not no_tty and not detach:
        raise Invalid("the input device is not a TTY: omit -t")
    container = scope.observed.running(name, index)
    start = ExecStart(
        task=container.task.id,
        argv=argv,
        env=values.environment(env, (), scope.project.environment if scope.project else os.environ),
        user=user,
        working_dir=workdir,
        tty=tty,
        stdin=interactive and not detach,
        privileged=privileged,
    )
    if scope.options.dry_run:
        scope.report("Container", container.name, "Executing")
        return 0
    return await attach(scope.client, start, detach=detach)
