"""`pyswarm compose down|stop|kill|rm|pause|unpause`: the commands that stop containers."""

from __future__ import annotations

from collections.abc import Sequence

import click

from cli.app import frees_space, warn
from cli.compose.files import settings
from cli.compose.provider import shut_down_providers
from cli.compose.services import discard, halt
from cli.compose.session import (
    ComposeCommand,
    Scope,
    in_project,
    note,
    remove_orphans_option,
    removes_orphans,
    report_step,
)
from cli.compose.wait import signal_tasks
from cli.consent import skips_question, yes_option
from cli.lazy import ignored_option
from cli.parsing import values
from deployer.projects import specs as local
from deployer.projects.containers import containers, short_name
from deployer.projects.hooks import raise_hook_failures
from pyswarm.api.node_commands import Pause, RemoveImages
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.objects import Kind, Service, TaskState
from pyswarm.remote import node_client
from pyswarm.risks.data_loss import kept_by_down
from pyswarm.stack_names import read_stack_label, stack_of


@click.command(cls=ComposeCommand)
@remove_orphans_option
@click.option(
    "--rmi", type=click.Choice(("local", "all")), default=None, help="Remove images used by services."
)
@click.option("-t", "--timeout", type=float, default=None, help="Specify a shutdown timeout in seconds.")
@click.option(
    "-v",
    "--volumes",
    is_flag=True,
    help="Remove the volumes that the file declares (never external ones) and anonymous volumes.",
)
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@yes_option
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
    chosen = scope.targets(names, one_offs=True, orphans=True)
    orphans = scope.orphans()
    if orphans and not removes_orphans(remove_orphans) and not names:
        found = ", ".join(sorted(orphan.spec.name for orphan in orphans))
        note(f"found orphan services ({found}) for this project: --remove-orphans removes them")
        chosen = [each for each in chosen if each not in orphans]
    if not chosen and not names:
        warn(f"no containers of project {scope.name} found")
    external = _mounted_as_external(scope)
    failures = await discard(scope, chosen, timeout, volumes=volumes)
    await shut_down_providers(scope.project, names, "down")
    if not names:
        await _remove_rest(scope)
        if volumes:
            await _remove_volumes(scope, external)
    if rmi is not None:
        await _remove_images(scope, _images_to_remove(scope, chosen, names, rmi))
    raise_hook_failures(failures)


async def _remove_rest(scope: Scope) -> None:
    """Remove the project's networks, secrets and configs, except those that are still in use."""
    client = scope.client
    networks = await client.networks(scope.label)
    secrets, configs = await client.secrets(scope.label), await client.configs(scope.label)
    kinds: list[tuple[Kind, str, str]] = [
        *(("network", network.id, network.spec.name) for network in networks),
        *(("secret", secret.id, secret.spec.name) for secret in secrets),
        *(("config", config.id, config.spec.name) for config in configs),
    ]
    for kind, ref, name in kinds:
        if settings().dry_run:
            report_step(kind.capitalize(), name, "Removing")
            continue
        try:
            await client.remove(kind, ref)
        except NotFound:
            continue
        except Conflict as error:
            note(f"{kind} {name} was not removed: {error}")
            continue
        report_step(kind.capitalize(), name, "Removed")


def _mounted_as_external(scope: Scope) -> set[str]:
    """Return the names of the external volumes that the project's services mount. A volume counts as external if its
    mount lacks the project's label."""
    mounts = (mount for service in scope.services for mount in service.spec.task.container.mounts)
    return {mount.source for mount in mounts if read_stack_label(mount.volume_labels) != scope.name}


async def _remove_volumes(scope: Scope, external: set[str]) -> None:
    """Delete the project's volumes, except those declared `external: true` in the Compose file. If the command runs
    without a Compose file, the argument `external` names the volumes to keep.
    """
    from pyswarm.remote.volume_deletion import remove_volume

    declared: set[str] | None = None
    if (project := scope.project) is not None:
        used = {mount.source for service in project.services.values() for mount in service.volumes}
        declared = {
            volume.name for key, volume in project.volumes.items() if key in used or project.all_resources
        }
        external = {volume.name for volume in project.volumes.values() if volume.external}
    spared = [service for service in scope.services if project and short_name(service) in project.disabled]
    in_use = {mount.source for service in spared for mount in service.spec.task.container.mounts}
    for volume in await scope.client.volumes():
        if stack_of(volume) != scope.name:
            continue
        reason = "it is in use" if volume.spec.name in in_use else kept_by_down(volume, declared, external)
        if reason:
            report_step("Volume", volume.spec.name, f"Kept: {reason}")
            continue
        report_step("Volume", volume.spec.name, "Removing")
        if not settings().dry_run:
            await remove_volume(scope.client, volume)
            report_step("Volume", volume.spec.name, "Removed")


def _images_to_remove(scope: Scope, removed: Sequence[Service], names: Sequence[str], rmi: str) -> set[str]:
    """Return the images of the removed services and of those that `names` selects in the file. If `rmi` is "local",
    return only the images that were named automatically (`<project>-<service>`)."""
    from compose.builds import image_name

    used = {service.spec.task.container.image for service in removed}
    if scope.project is None:
        return {image for image in used if rmi == "all" or image.startswith(f"{scope.name}-")}
    generated: set[str] = set()
    for name, service in scope.project.services.items():
        if names and name not in names:
            continue
        if service.image:
            used.add(values.tagged(service.image))
        elif service.build is not None:
            generated.add(image_name(scope.name, name))
    return generated if rmi == "local" else generated | used


async def _remove_images(scope: Scope, images: set[str]) -> None:
    for name in sorted(images):
        report_step("Image", name, "Removing")
        if settings().dry_run:
            continue
        try:
            await node_client.ask(scope.client, RemoveImages(references=(name,)), node=await scope.node())
        except NotFound:
            continue
        except PyswarmError as error:
            note(f"image {name} was not removed: {error}")
            continue
        report_step("Image", name, "Removed")


@click.command(cls=ComposeCommand)
@click.option("-t", "--timeout", type=float, default=None, help="Specify a shutdown timeout in seconds.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project()
async def stop(scope: Scope, timeout: float | None, names: tuple[str, ...]) -> None:
    """Stop services. Their containers keep their files, and `start` starts them again."""
    chosen = scope.targets(names)
    failures = await halt(scope, chosen, timeout)
    await shut_down_providers(scope.project, names, "stop")
    raise_hook_failures(failures)


@click.command(cls=ComposeCommand)
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project()
async def pause(scope: Scope, names: tuple[str, ...]) -> None:
    """Pause the processes of services."""
    await _set_paused(scope, names, True)


@click.command(cls=ComposeCommand)
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project()
async def unpause(scope: Scope, names: tuple[str, ...]) -> None:
    """Unpause the processes of services."""
    await _set_paused(scope, names, False)


async def _set_paused(scope: Scope, names: Sequence[str], paused: bool) -> None:
    found = containers(scope.targets(names), scope.tasks)
    verb = "Pausing" if paused else "Unpausing"
    for container in found:
        if not container.is_running or container.task.status.paused == paused:
            continue
        if settings().dry_run:
            report_step("Container", container.name, verb)
            continue
        await node_client.ask(
            scope.client, Pause(task=container.task.id, paused=paused), node=container.task.node_id
        )
        report_step("Container", container.name, f"{verb.removesuffix('ing')}ed")


@click.command(cls=ComposeCommand)
@remove_orphans_option
@click.option("-s", "--signal", "name", default="SIGKILL", help="SIGNAL to send to the container.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project()
async def kill(scope: Scope, remove_orphans: bool | None, name: str, names: tuple[str, ...]) -> None:
    """Force stop service containers. A container killed with SIGKILL is not restarted."""
    remove_orphans = removes_orphans(remove_orphans)
    chosen = scope.targets(names, one_offs=not names, orphans=remove_orphans)
    running = [container for container in containers(chosen, scope.tasks) if container.is_running]
    if not running:
        warn("no container to kill")
    if settings().dry_run:
        for container in running:
            report_step("Container", container.name, "Killing")
        return
    by_id = {each.id: each for each in chosen}
    if name.upper().removeprefix("SIG") in ("KILL", "9"):
        for service_id in sorted({each.task.service_id for each in running}):
            service = by_id[service_id]
            if service.spec.task.restart.condition != "none" and service.spec.mode.kind == "replicated":
                await scope.amend(service, local.stopped)
    reached = await signal_tasks(scope, [each.task for each in running], name)
    for container in running:
        if container.task.id in reached:
            report_step("Container", container.name, "Killed")
    if remove_orphans:
        await discard(scope, scope.orphans())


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
    chosen = scope.targets(names, one_offs=True)
    if not first:
        alive = {
            task.service_id
            for task in scope.tasks
            if task.status.state <= TaskState.RUNNING and task.desired_state <= TaskState.RUNNING
        }
        chosen = [each for each in chosen if each.id not in alive]
    if not chosen:
        warn("no stopped containers")
        return
    if not force and not settings().dry_run:
        listed = ", ".join(sorted(short_name(each) for each in chosen))
        click.confirm(f"Going to remove {listed}\nAre you sure?", abort=True)
    await discard(scope, chosen, volumes=volumes)
