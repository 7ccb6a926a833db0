"""`pyswarm compose down|stop|kill|rm|pause|unpause`: the commands that stop containers."""

import click

from cli import pruning
from cli.app import frees_space, warn
from cli.compose.scope import ComposeCommand, in_project, remove_orphans_option, removes_orphans
from cli.compose_files import settings
from cli.consent import accept_option, risk_options, skips_question
from cli.lazy import ignored_option
from cli.parsing.parameters import SECONDS
from deployer.projects.apply import apply
from deployer.projects.containers import short_name
from deployer.projects.down import take_down
from deployer.projects.hooks import raise_hook_failures
from deployer.projects.options import DownOptions
from deployer.projects.plan.down import select_removed
from deployer.projects.plan.stops import plan_kill, plan_pause, plan_removal, plan_stop, select_removable
from deployer.projects.scope import Scope
from deployer.projects.steps import Signal


@click.command(cls=ComposeCommand)
@remove_orphans_option
@click.option(
    "--rmi", type=click.Choice(("local", "all")), default=None, help="Remove images used by services."
)
@click.option("-t", "--timeout", type=SECONDS, default=None, help="Specify a shutdown timeout in seconds.")
@click.option(
    "-v",
    "--volumes",
    is_flag=True,
    help="Remove the volumes that the file declares (never external ones) and anonymous volumes.",
)
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@risk_options
@frees_space
@in_project()
async def down(
    scope: Scope,
    remove_orphans: bool | None,
    rmi: str | None,
    timeout: float | None,
    volumes: bool,
    names: tuple[str, ...],
) -> None:
    """Stop and remove containers, networks."""
    options = DownOptions(
        names=names,
        remove_orphans=removes_orphans(remove_orphans),
        volumes=volumes,
        images=rmi,
        timeout=timeout,
    )
    if not names and not select_removed(scope.observed, options):
        warn(f"no containers of project {scope.name} found")
    removable = await scope.client.volumes(scope.label) if volumes and not names else ()
    await take_down(scope, options)
    await pruning.show_undo(scope.client, {volume.spec.name for volume in removable})


@click.command(cls=ComposeCommand)
@click.option("-t", "--timeout", type=SECONDS, default=None, help="Specify a shutdown timeout in seconds.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@accept_option
@in_project()
async def stop(scope: Scope, timeout: float | None, names: tuple[str, ...]) -> None:
    """Stop services. Their containers keep their files, and `start` starts them again."""
    outcome = await apply(scope, plan_stop(scope.observed, names, timeout))
    raise_hook_failures(outcome.hook_failures)


@click.command(cls=ComposeCommand)
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project()
async def pause(scope: Scope, names: tuple[str, ...]) -> None:
    """Pause the processes of services."""
    await apply(scope, plan_pause(scope.observed, names, paused=True))


@click.command(cls=ComposeCommand)
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project()
async def unpause(scope: Scope, names: tuple[str, ...]) -> None:
    """Unpause the processes of services."""
    await apply(scope, plan_pause(scope.observed, names, paused=False))


@click.command(cls=ComposeCommand)
@remove_orphans_option
@click.option("-s", "--signal", "name", default="SIGKILL", help="SIGNAL to send to the container.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@accept_option
@in_project()
async def kill(scope: Scope, remove_orphans: bool | None, name: str, names: tuple[str, ...]) -> None:
    """Force stop service containers. A container killed with SIGKILL is not restarted."""
    plan = plan_kill(scope.observed, names, name, remove_orphans=removes_orphans(remove_orphans))
    if not any(isinstance(step, Signal) and step.containers for step in plan):
        warn("no container to kill")
    await apply(scope, plan)


@click.command("rm", cls=ComposeCommand)
@ignored_option("-a", "--all")
@click.option("-f", "--force", is_flag=True, callback=skips_question, help="Don't ask to confirm removal.")
@click.option(
    "-s", "--stop", "first", is_flag=True, help="Stop the containers, if required, before removing."
)
@click.option("-v", "--volumes", is_flag=True, help="Also remove the containers' anonymous volumes.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project()
async def remove(scope: Scope, force: bool, first: bool, volumes: bool, names: tuple[str, ...]) -> None:
    """Remove stopped service containers."""
    chosen = select_removable(scope.observed, names, running_too=first)
    if not chosen:
        warn("no stopped containers")
        return
    if not force and not settings().dry_run:
        listed = ", ".join(sorted(short_name(each) for each in chosen))
        click.confirm(f"Going to remove {listed}\nAre you sure?", abort=True)
    await apply(scope, plan_removal(scope.observed, chosen, volumes=volumes))
