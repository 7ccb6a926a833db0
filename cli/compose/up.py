"""`pyswarm compose up|create|start|restart|scale`: commands that create and start containers."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import click

from cli.compose.attach import Foreground
from cli.compose.scope import (
    ComposeCommand,
    in_project,
    refuse,
    remove_orphans_option,
    removes_orphans,
    specs_of,
)
from cli.compose_files import settings
from cli.consent import accept_option, risk_options
from cli.interrupts import omit_interrupt_note
from cli.lazy import option_set
from cli.parsing.parameters import SECONDS
from deployer.projects import specs as local
from deployer.projects.apply import apply
from deployer.projects.options import UpOptions
from deployer.projects.placement import removing_unscheduled
from deployer.projects.plan.starts import plan_restart, plan_scale, plan_start
from deployer.projects.scope import Scope
from deployer.projects.service_providers import providers
from deployer.projects.up import create_containers
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_key
from pyswarm.rules.stacks.generated_values import refuse_placeholders
lazy from cli.compose.watch import watching
lazy from compose.convert import StackSpecs

_create_options = option_set(
    click.option("--build", is_flag=True, help="Build images before starting containers."),
    click.option("--no-build", is_flag=True, help="Don't build an image, even if it's missing."),
    click.option(
        "--force-recreate",
        is_flag=True,
        help="Recreate containers even if their configuration and image haven't changed.",
    ),
    click.option("--no-recreate", is_flag=True, help="If containers already exist, don't recreate them."),
    click.option(
        "--pull",
        type=click.Choice(("always", "missing", "never", "build", "policy")),
        default="policy",
        help="Pull image before running.",
    ),
    click.option("--quiet-pull", is_flag=True, help="Pull without printing progress information."),
    remove_orphans_option,
    click.option("--scale", "scales", multiple=True, metavar="SERVICE=NUM", help="Scale SERVICE to NUM."),
    risk_options,
)
"""Options that `up` and `create` share."""


@click.command(cls=ComposeCommand)
@click.option("--abort-on-container-exit", is_flag=True, help="Stop all containers if any was stopped.")
@click.option("--abort-on-container-failure", is_flag=True, help="Stop all containers if any failed.")
@click.option("--always-recreate-deps", is_flag=True, help="Recreate dependent containers.")
@click.option("--attach", "attach", multiple=True, help="Restrict attaching to the specified services.")
@click.option("--attach-dependencies", is_flag=True, help="Attach to log output of dependent services too.")
@click.option("-d", "--detach", is_flag=True, help="Run containers in the background.")
@click.option("--exit-code-from", default="", help="Return the exit code of the selected service container.")
@click.option("--menu/--no-menu", default=False, hidden=True)
@click.option("--no-attach", multiple=True, help="Do not attach (stream logs) to the specified services.")
@click.option("--no-color", is_flag=True, help="Produce monochrome output.")
@click.option("--no-deps", is_flag=True, help="Don't start linked services.")
@click.option("--no-log-prefix", is_flag=True, help="Don't print prefix in logs.")
@click.option("--no-start", is_flag=True, help="Don't start the services after creating them.")
@click.option("--quiet-build", is_flag=True, help="Suppress the build output.")
@click.option(
    "-V",
    "--renew-anon-volumes",
    is_flag=True,
    help="Recreate anonymous volumes instead of reusing those of the previous containers.",
)
@click.option(
    "-t",
    "--timeout",
    type=SECONDS,
    default=None,
    help="Seconds to wait for containers to stop before killing them.",
)
@click.option("--timestamps", is_flag=True, help="Show timestamps.")
@click.option("--wait", "until_healthy", is_flag=True, help="Wait for services to be running|healthy.")
@click.option("--wait-timeout", type=SECONDS, default=None, help="Maximum number of seconds to wait.")
@click.option("-w", "--watch", "then_watch", is_flag=True, help="Watch source code and refresh containers.")
@_create_options
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(needed=True, creates=True)
async def up(scope: Scope, names: tuple[str, ...], **options: Any) -> int | None:
    """Create and start containers."""
    _check(options)
    options["remove_orphans"] = removes_orphans(options["remove_orphans"])
    async with removing_unscheduled(scope):
        return await _up(scope, names, options)


async def _up(scope: Scope, names: tuple[str, ...], options: Mapping[str, Any]) -> int | None:
    aborts = options["abort_on_container_exit"] or options["exit_code_from"]
    started_at = scope.clock.now()
    specs = _selected(scope, names, bool(options["no_deps"]))
    shown = _logged_services(scope, specs, names, options)
    selected = [] if options["no_deps"] and names else names or list(scope.observed.loaded().services)
    start = await create_containers(
        scope, specs, UpOptions.from_flags(names=names, providers=selected, **options)
    )
    if options["no_start"]:
        return None
    if options["until_healthy"]:
        start = replace(start, healthy=True, timeout=options["wait_timeout"])
    if options["detach"] or options["until_healthy"] or settings().dry_run:
        omit_interrupt_note()  # from here on, Ctrl-C leaves nothing to go on by itself
        await apply(scope, [start])
        return None
    view = Foreground(
        scope,
        start,
        shown,
        since=started_at,
        prefix=not options["no_log_prefix"],
        monochrome=bool(options["no_color"]),
        timestamps=bool(options["timestamps"]),
        abort="failure" if options["abort_on_container_failure"] else "exit" if aborts else "",
        code_from=str(options["exit_code_from"]),
        grace=options["timeout"],
        named=names,
    )
    if not options["then_watch"]:
        return await view.run()
    return await view.run(watching(scope, specs, quiet=bool(options["quiet_build"])))


def _check(options: Mapping[str, Any]) -> None:
    """Reject mutually exclusive flags, with Docker Compose's messages."""
    if options["build"] and options["no_build"]:
        raise Invalid("--build and --no-build are incompatible")
    if options["force_recreate"] and options["no_recreate"]:
        raise Invalid("--force-recreate and --no-recreate are incompatible")
    if options["always_recreate_deps"] and options["no_recreate"]:
        raise Invalid("--always-recreate-deps and --no-recreate are incompatible")
    background = options["detach"] or options["until_healthy"]
    stopping = ("abort_on_container_exit", "abort_on_container_failure", "exit_code_from")
    if background and any(options[key] for key in (*stopping, "attach", "attach_dependencies")):
        raise Invalid(
            "--detach and --wait cannot be combined with --abort-on-container-exit, "
            "--abort-on-container-failure, --exit-code-from, --attach or --attach-dependencies"
        )
    if options["abort_on_container_exit"] and options["abort_on_container_failure"]:
        raise Invalid("--abort-on-container-exit and --abort-on-container-failure are incompatible")
    if background and options["then_watch"]:
        raise Invalid("--watch cannot be combined with --detach or --wait")
    if options["attach"] and options["attach_dependencies"]:
        raise Invalid("--attach and --attach-dependencies are incompatible")
    if options["menu"]:
        refuse("--menu", "there is no interactive menu: press Ctrl+C to stop")


def _selected(scope: Scope, names: Sequence[str], no_deps: bool) -> StackSpecs:
    """Return the specs of the Compose services in `names`, or of all services if `names` is empty. Their dependencies
    are included unless `no_deps` is set.

    The specs are not yet pinned to a node or to image ids.
    """
    project = scope.observed.loaded()
    specs = specs_of(project)
    if names:
        for name in names:
            local.checked(project, name)
        specs = local.select_services(specs, names if no_deps else local.closure(project, names))
    refuse_placeholders(specs)
    if not (specs.services or providers(project, names or None) or project.all_resources):
        raise Invalid("no service selected")
    return specs


def _logged_services(
    scope: Scope, specs: StackSpecs, names: Sequence[str], options: Mapping[str, Any]
) -> list[str]:
    """Return the names of the services whose logs `compose up` prints, according to `--attach` and related options."""
    project = scope.observed.loaded()
    if options["attach"]:
        wanted = [local.checked(project, name) and name for name in options["attach"]]
        included = {member_key(scope.name, spec.name) for spec in specs.services}
        if others := [
            name for name in wanted if name not in included and project.services[name].provider is None
        ]:
            raise Invalid(f"cannot attach to services not included in up: {', '.join(others)}")
    elif names and not options["attach_dependencies"]:
        wanted = list(names)
    else:
        wanted = sorted(project.services)
    hidden = set(options["no_attach"])
    if options["exit_code_from"]:
        local.checked(project, options["exit_code_from"])
    return [
        name
        for name in wanted
        if name not in hidden
        and project.services[name].provider is None
        and (project.services[name].attach or name in options["attach"])
    ]


@click.command(cls=ComposeCommand)
@_create_options
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(needed=True, creates=True)
async def create(scope: Scope, names: tuple[str, ...], **options: Any) -> None:
    """Create containers without starting them."""
    if options["build"] and options["no_build"]:
        raise Invalid("--build and --no-build are incompatible")
    await create_containers(
        scope, _selected(scope, names, False), UpOptions.from_flags(names=names, no_start=True, **options)
    )


# ------------------------------------------------------------------------------------------- start, restart


@click.command(cls=ComposeCommand)
@click.option("--wait", "until_healthy", is_flag=True, help="Wait for services to be running|healthy.")
@click.option("--wait-timeout", type=SECONDS, default=None, help="Maximum number of seconds to wait.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@accept_option
@in_project()
async def start(
    scope: Scope, until_healthy: bool, wait_timeout: float | None, names: tuple[str, ...]
) -> None:
    """Start services and their dependencies."""
    omit_interrupt_note()
    await apply(scope, plan_start(scope.observed, names, healthy=until_healthy, timeout=wait_timeout))


@click.command(cls=ComposeCommand)
@click.option("--no-deps", is_flag=True, help="Don't restart dependent services.")
@click.option("-t", "--timeout", type=SECONDS, default=None, help="Specify a shutdown timeout in seconds.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@accept_option
@in_project()
async def restart(scope: Scope, no_deps: bool, timeout: float | None, names: tuple[str, ...]) -> None:
    """Restart service containers."""
    await apply(scope, plan_restart(scope.observed, names, no_deps=no_deps, grace=timeout))


@click.command(cls=ComposeCommand)
@click.option("--no-deps", is_flag=True, help="Don't start linked services.")
@click.argument("scales", nargs=-1, required=True, metavar="SERVICE=REPLICAS...")
@risk_options
@in_project(creates=True)
async def scale(scope: Scope, no_deps: bool, scales: tuple[str, ...]) -> None:
    """Scale services."""
    await apply(scope, plan_scale(scope.observed, local.parse_scales(scales), no_deps=no_deps))
