"""`pyswarm service`: create, ls, ps, inspect, logs, scale, update, rollback, pause, resume, start-empty, rm."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, TypedDict

import click

from cli.app import (
    connected,
    current_app,
    filter_option,
    format_option,
    frees_space,
    inspect_format_option,
    pretty_option,
    quiet_option,
    read_only,
    show_warning,
    task_options,
    warn,
)
from cli.completers import complete
from cli.consent import confirm_loss, risk_options, will_ask
from cli.lazy import Entry, LazyGroup, option_set
from cli.output import inspection, rows
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.output.table import formatted, is_fitted, with_more_columns
from cli.parsing import values
from cli.parsing.parameters import DURATION
from cli.project import SERVICE, NameArgument, name_argument
from engine_api import structs
from pyswarm.client import Client, update_request
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import Invalid
from pyswarm.next_steps import advised
from pyswarm.objects import Node, Service, TaskState, alive, kind_of
from pyswarm.operations.volumes.warnings import reporting_service_change
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.tasks.states import awaited_disk
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import task_error
from pyswarm.status.wording import advice
lazy from cli.output import pretty
lazy from cli.output.deploy import deploy_display
lazy from cli.output.progress import wait
lazy from deployer.rollout import Rollout
lazy from deployer.service_edits import assess_before_edit, find_revision
lazy from pyswarm.operations.volumes import empty_starts
lazy from pyswarm.remote.wait import Wait
lazy from pyswarm.rules.services.convergence.progress import Progress, autoscaling_notes
lazy from pyswarm.rules.services.scaling_notes import note_on_scaling
lazy from pyswarm.rules.services.schedule_summary import summarize_schedule


@click.group(
    cls=LazyGroup,
    suggestions={
        "restart": "update --force",
        "stop": "scale SERVICE=0",
        "delete": "rm",
        "suspend": "pause",
        "unpause": "resume",
    },
    entries={
        "create": Entry("cli.commands.service_edit:create", "Create a new service"),
        "logs": Entry("cli.commands.logs:logs", "Fetch the logs of a service or task"),
        "update": Entry("cli.commands.service_edit:update", "Update a service"),
    },
)
def service() -> None:
    """Manage services."""


_wait_options = option_set(
    click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for services to converge."),
    click.option("-q", "--quiet", is_flag=True, help="Suppress progress output."),
    click.option("--timeout", type=DURATION, help="Give up waiting after this time, with exit code 1."),
)
"""The options that control how `converge` waits."""


async def converge(
    client: Client, ids: Sequence[str], options: Mapping[str, Any], rolling_back: bool = False
) -> None:
    """Show the services' progress until they have converged, unless `--detach` was given."""
    if options.get("detach"):
        return
    request = Wait(
        services=ids,
        timeout=options.get("timeout"),
        rolling_back=rolling_back,
        quiet=bool(options.get("quiet")),
    )
    await wait(client, request, current_app().clock)


async def assess_for_wait(client: Client, edited: Service, options: Mapping[str, Any]) -> Sequence[Progress]:
    """Return the `before` of `converge_edit`. Call this before the edit."""
    if options["detach"]:
        return ()
    return await assess_before_edit(client, edited)


async def converge_edit(
    client: Client,
    edited: Service,
    before: Sequence[Progress],
    options: Mapping[str, Any],
    rolling_back: bool,
) -> None:
    """Like `converge`, and then fail as a deploy would if the edit has broken a domain of the service's stack."""
    clock = current_app().clock
    began = clock.monotonic()
    await converge(client, [edited.id], options, rolling_back)
    if not before:
        return
    if revision := await find_revision(client, edited, before):
        async with deploy_display(quiet=True) as show:
            await Rollout(client, show, options["timeout"]).follow_edit(revision, clock.monotonic() - began)


@service.command("ls")
@filter_option
@format_option
@quiet_option()
@read_only
async def list_services(client: Client, filters: tuple[str, ...], format: str, quiet: bool) -> None:
    """List services."""
    found, counts = await client.counted(values.filters(filters))
    click.echo(formatted(rows.services(found, counts), rows.SERVICES, format, quiet), nl=False)


@service.command()
@name_argument("services", SERVICE, nargs=-1, required=True, shell_complete=complete("service"))
@task_options
@read_only
async def ps(client: Client, services: tuple[str, ...], **options: Any) -> None:
    """List the tasks of one or more services."""
    await show_tasks_of(client, Service, services, **options)


async def show_tasks_of(
    client: Client, cls: type[Service | Node], names: Sequence[str], filters: Sequence[str], **shown: Any
) -> None:
    """Print the tasks of the named services or nodes, and then an error for each name that is unknown."""
    found, errors = await inspection.gather(names, lambda ref: client.get(cls, ref))
    if found:
        wanted = [(kind_of(owner), owner.id) for owner in found]
        await show_tasks(client, await client.tasks([*wanted, *values.filters(filters)]), **shown)
    inspection.finish(errors)


async def show_tasks(
    client: Client,
    tasks: Sequence[Any],
    format: str,
    no_resolve: bool,
    no_trunc: bool,
    quiet: bool,
    with_health: bool = False,
) -> None:
    """Print a table of tasks. Nodes are fetched only if their names are shown. `with_health` adds a column to the
    default table if a task has a health check."""
    nodes = {} if no_resolve or quiet else {node.id: node for node in await client.nodes()}
    shown = rows.tasks(
        tasks,
        nodes,
        current_app().now(),
        whole_error=is_fitted(format),
        resolve=not no_resolve,
        full=no_trunc or quiet,
        indent=not format or format.startswith("table"),
    )
    layout = rows.TASKS
    health = {human.short(t.id, no_trunc): t.status.health for t in tasks if alive(t.status.state)}
    if with_health and not (format or quiet) and any(health.values()):
        shown, layout = with_more_columns(
            shown, layout, {"Health": [health.get(each["ID"], "") for each in shown]}
        )
    click.echo(formatted(shown, layout, format, quiet), nl=False)
    if not (quiet or format):
        errors = filter(None, (task_error(t.status) for t in tasks if t.desired_state <= TaskState.RUNNING))
        for hint in dict.fromkeys(
            advice(each) for each in errors if each.code == Code.WAITING_FOR_VOLUME_NODE
        ):
            warn(f"A task is waiting for its volume. {hint}")
        for hint in dict.fromkeys(advice(awaited_disk(task), name=task.service_name) for task in tasks):
            if hint:
                warn(f"A task is waiting for a disk. {hint}")


@service.command()
@name_argument("services", SERVICE, nargs=-1, required=True, shell_complete=complete("service"))
@inspect_format_option
@pretty_option
@read_only
async def inspect(client: Client, services: tuple[str, ...], format: str, human_friendly: bool) -> None:
    """Display detailed information on one or more services."""
    networks = {network.id: network for network in await client.networks()} if human_friendly else {}

    def struct(found: Service) -> Struct:
        return structs.service(found, defaults=True, now=current_app().now())

    def text(found: Service) -> str:
        return pretty.service(found, networks, current_app().now())

    await inspection.inspect(
        services, lambda ref: client.get(Service, ref), struct, format, text if human_friendly else None
    )


@service.command()
@name_argument("name", SERVICE, metavar="SERVICE", shell_complete=complete("service"))
@_wait_options
@risk_options
@connected
async def rollback(client: Client, name: str, **options: Any) -> None:
    """Revert changes to a service's configuration."""
    before = await client.get(Service, name)
    stack_before = await assess_for_wait(client, before, options)
    changed = await client.rollback(before)
    click.echo(name)
    async with reporting_service_change(client, changed, show_warning):
        await converge_edit(client, changed, stack_before, options, rolling_back=True)


@service.command(cls=OwnCommand)
@name_argument("name", SERVICE, metavar="SERVICE", shell_complete=complete("service"))
@_wait_options
@connected
async def promote(client: Client, name: str, **options: Any) -> Result:
    """Accept a service's canary version, and continue its update."""
    changed = await client.promote(await client.get(Service, name))
    click.echo(name)
    await converge(client, [changed.id], options)
    return Result(f"{name} is promoted", text="")


@service.command(cls=OwnCommand)
@name_argument("name", SERVICE, metavar="SERVICE", shell_complete=complete("service"))
@connected
async def pause(client: Client, name: str) -> Result:
    """Pause a scheduled job.

    An active run continues, and you can still start runs by hand. Deploys and rollbacks keep the pause."""
    job = await client.pause_schedule(await client.get(Service, name))
    return Result(advised(t"{job.spec.name} is paused until `pyswarm service resume {job.spec.name}`"))


class Resumed(TypedDict):
    next_run: str | None


@service.command(cls=OwnCommand)
@name_argument("name", SERVICE, metavar="SERVICE", shell_complete=complete("service"))
@connected
async def resume(client: Client, name: str) -> Result[Resumed]:
    """Resume a paused job from its next scheduled time."""
    job, now = await client.resume_schedule(await client.get(Service, name)), current_app().now()
    schedule = summarize_schedule(job, now)
    assert schedule is not None, "the leader resumes only a scheduled job"
    resumed = Resumed(next_run=rfc3339(schedule.next_run_at) if schedule.next_run_at else None)
    return Result(f"{job.spec.name} is resumed. Next run: {schedule.facts(now)['Next run']}", resumed)


@service.command("start-empty", cls=OwnCommand)
@name_argument("name", SERVICE, metavar="SERVICE", shell_complete=complete("service"))
@_wait_options
@risk_options
@connected
async def start_empty(client: Client, name: str, **options: Any) -> Result:
    """Start a service without the disk that it waits for.

    Its tasks then use the directories as they are, usually empty, and so does any other service that mounts them.
    Nothing is deleted. If the disk is mounted later, it hides what was written meanwhile."""
    waiting = await client.get(Service, name)
    waits = await empty_starts.plan_empty_start(client, waiting)
    warnings = [
        f"{waiting.spec.name} will use {', '.join(wait.volumes or wait.paths)} on {wait.hostname} without the data "
        f"of the disk at {wait.disk}"
        for wait in waits
    ]
    confirm_loss(warnings, force=not will_ask())
    await empty_starts.start_empty(client, waiting, waits)
    ended = "\n".join(f"{waiting.spec.name} no longer waits for {w.disk} on {w.hostname}" for w in waits)
    click.echo(ended)
    await converge(client, [waiting.id], options, rolling_back=True)  # an earlier rollback is no failure here
    return Result(ended, text="")


def _scale(text: str) -> tuple[str, int]:
    name, separator, count = text.partition("=")
    if not separator or not name:
        raise Invalid(f"invalid scale specifier '{text}': use SERVICE=REPLICAS")
    if not count.isdigit():
        raise Invalid(f"{name}: invalid replicas value {count}: use a number of 0 or more")
    return name, int(count)


class Scaled(TypedDict):
    replicas: Mapping[str, int]


@service.command(cls=OwnCommand)
@name_argument(
    "scales",
    SERVICE,
    separator="=",
    nargs=-1,
    required=True,
    metavar="SERVICE=REPLICAS...",
    shell_complete=complete("service"),
)
@_wait_options
@risk_options
@frees_space
@connected
async def scale(client: Client, scales: tuple[str, ...], **options: Any) -> Result[Scaled]:
    """Scale one or multiple replicated services."""
    wanted = dict(map(_scale, scales))
    failures = inspection.Failures()
    changed: list[str] = []
    found: dict[str, Service] = {}
    for name in wanted:
        with failures.collect(name):
            found[name] = _require_scalable(await client.get(Service, name))
    await client.expect(
        update_request(old, _with_count(old.spec, wanted[name])) for name, old in found.items()
    )
    for name, old in found.items():
        count = wanted[name]
        with failures.collect(name):
            scaled = await _scale_one(client, old, count)
            changed.append(scaled.id)
            click.echo(f"{name} scaled to {count}")
            note_scaling(scaled, options)
    if changed:
        await converge(client, changed, options)
    failures.finish()
    return Result(data=Scaled(replicas=wanted))


def note_scaling(scaled: Service, options: Mapping[str, Any]) -> None:
    """Say if a count that was set by hand starts nothing. Also say what autoscaling does with it, unless the progress
    display is going to."""
    if stopped := note_on_scaling(scaled.spec):
        warn(stopped.replace("`", ""))
    if scaled.spec.autoscale is not None and (options.get("detach") or options.get("quiet")):
        for note in autoscaling_notes(scaled):
            warn(f"{scaled.spec.name}: {note}")


def _require_scalable(found: Service) -> Service:
    if found.spec.mode.kind not in ("replicated", "replicated-job"):
        raise Invalid("scale can only be used with replicated or replicated-job mode")
    return found


def _with_count(spec: ServiceSpec, count: int) -> ServiceSpec:
    if spec.mode.kind == "replicated":
        return replace(spec, mode=replace(spec.mode, replicas=count))
    return replace(spec, mode=replace(spec.mode, total_completions=count))


async def _scale_one(client: Client, found: Service, count: int) -> Service:
    scaled = await client.update(found, _with_count(found.spec, count), resolve_image="never")
    assert isinstance(scaled, Service), "an update returns the kind that it was given"
    return scaled


@service.command("rm")
@click.argument(
    "services",
    cls=NameArgument,
    meanings=SERVICE,
    deletes=True,
    nargs=-1,
    required=True,
    shell_complete=complete("service"),
)
@frees_space
@risk_options
@connected
async def remove(client: Client, services: tuple[str, ...]) -> None:
    """Remove one or more services."""
    await inspection.remove_all(client, "service", services)
