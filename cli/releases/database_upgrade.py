"""`pyswarm database upgrade`: moves a database to a new major version, or returns to the data from before that."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import click

from cli.app import current_app, show_warning, warn
from cli.backups.results import ChangedDatabase, list_previous
from cli.completers import complete
from cli.compose_files import Sources, environment_options
from cli.consent import risk_options, will_ask
from cli.output.answers import OwnCommand
from cli.output.deploy import deploy_display
from cli.output.replacing import describe_way_back, showing_steps
from cli.output.results import Result
from cli.project import SERVICE, full_name, given_project, project_option
from cli.releases import project
from cli.releases.deploy import files_option
from deployer.deployment import Deployment
from deployer.events import ignore
from pyswarm.docker import human
from pyswarm.docker.labels import DIRECTORY_LABEL
from pyswarm.errors import Invalid, NotFound
from pyswarm.identity.stack_names import member_key, member_name, stack_of
from pyswarm.identity.workloads import is_project_service
from pyswarm.next_steps import advised
from pyswarm.objects import Service
from pyswarm.operations.databases.upgrade.containers import list_changed_settings, with_settings_of
from pyswarm.operations.databases.upgrade.planning import NothingToConvert, plan_upgrade
from pyswarm.operations.databases.upgrade.running import (
    plan_revert,
    revert_upgrade,
    upgrade_database,
)
from pyswarm.operations.databases.upgrade.writers import find_writers
from pyswarm.operations.volumes.starting import wait_until_serving
from pyswarm.rules.volumes.left_data import format_moment
from pyswarm.specs import ServiceSpec, marked_as_built, tag_of
lazy from deployer.loading import Stack
lazy from pyswarm.client import Client


class Upgrade(ChangedDatabase):
    image: str
    """The image that the service runs afterwards. In a dry run it does not yet, and `previous` is empty."""


@click.command(cls=OwnCommand)
@click.argument("name", metavar="SERVICE", shell_complete=complete("service"))
@files_option
@project_option
@environment_options
@click.option("--image", metavar="IMAGE", help="Upgrade to this image, and read no Compose file.")
@click.option("--revert", is_flag=True, help="Return to the data and the image from before the last upgrade.")
@click.option(
    "--dry-run", is_flag=True, help="Check the upgrade and show its plan, without changing anything."
)
@risk_options
def upgrade(name: str, image: str | None, revert: bool, dry_run: bool, **options: Any) -> Result[Upgrade]:
    """Move a database to the major version or the C library that its Compose file now names.

    Edit the image's tag first. The database and the services that use it stop while the data is converted. The old
    data is kept, and the services start on it again if the upgrade fails or is interrupted."""
    if image == "" or (image and revert):
        raise click.UsageError("--image needs a value, and cannot be combined with --revert")
    if (image or revert) and any(options.values()):
        raise click.UsageError("--image and --revert read no Compose file")

    async def without_file(client: Client) -> Result[Upgrade]:
        service = await full_name(client, name, SERVICE)
        return await (
            _upgrade(client, service, image, dry_run) if image else _revert(client, service, dry_run)
        )

    async def from_file(client: Client, stack: Stack) -> Result[Upgrade]:
        # Without -p, the files must show that they are that stack's.
        spec = await _read_service(client, replace(stack, derived_name=not given_project()), name)
        if not options["files"] and await client.git_source(stack.name):
            # A clone may have a developer's override file, which the stack has never got.
            spec = with_settings_of(spec, (await client.get(Service, spec.name)).spec)
        return await _upgrade(client, spec.name, spec, dry_run)

    if image or revert:
        return current_app().run(without_file)
    stack_name = given_project() or current_app().run(partial(_find_stack, name=name))
    return project.run_with_stack(Sources.of({**options, "project_name": stack_name}), None, None, from_file)


async def _find_stack(client: Client, name: str) -> str:
    """Return the stack of the service with this full name, or "". It need not be named after its directory."""
    services = await client.services([("name", name)])
    return next((stack_of(service) for service in services if service.spec.name == name), "")


async def _read_service(client: Client, stack: Stack, name: str) -> ServiceSpec:
    """Return the spec that a deploy would give the service. Its image is built if need be."""
    defined = {spec.name for spec in stack.specs.services}
    service = next((full for full in (member_name(stack.name, name), name) if full in defined), None)
    if service is None:
        raise NotFound(
            f"the Compose file of stack {stack.name} has no service {name}: name another stack with -p, or the new "
            "image with --image"
        )
    try:
        deployed = (await client.get(Service, service)).spec
    except NotFound:
        raise NotFound(
            f"service {service} does not exist: start the project with its old tag and mount, and then upgrade"
        ) from None
    if is_project_service(deployed):
        return _read_project_service(stack, deployed)
    deployment = await Deployment.prepare(client, stack, on_event=ignore)
    specs = deployment.stack.specs
    spec = next(spec for spec in specs.services if spec.name == service)
    builds = tuple(build for build in specs.builds if build.image == spec.task.container.image)
    if not builds:
        return spec
    async with deploy_display() as show:
        only_this = replace(deployment.stack, specs=replace(specs, services=(spec,), builds=builds))
        deployment = replace(deployment, stack=only_this, on_event=show)
        await deployment.build()
    return marked_as_built(deployment.stack.specs.services[0], [builds[0].image])


def _read_project_service(stack: Stack, deployed: ServiceSpec) -> ServiceSpec:
    """Return the file's spec for a service of `compose up`, which has no revision that shows where it came from."""
    directory = deployed.labels.get(DIRECTORY_LABEL)
    if stack.derived_name and stack.project and directory not in (None, stack.project.directory):
        raise Invalid(
            f"{deployed.name} was started from {directory}: run this command there, or add `-p {stack.name}`"
        )
    spec = next(spec for spec in stack.specs.services if spec.name == deployed.name)
    if any(build.image == spec.task.container.image for build in stack.specs.builds):
        raise Invalid(
            f"a build would replace the image that opens the files of {spec.name}: build the new version under "
            "another tag, and name that with --image"
        )
    return spec


async def _upgrade(client: Client, name: str, wanted: ServiceSpec | str, dry_run: bool) -> Result[Upgrade]:
    try:
        async with showing_steps() as show:
            plan = await plan_upgrade(client, name, wanted, show)
    except NothingToConvert as outcome:
        service = await client.get(Service, name)
        if outcome.is_deployed and not dry_run:  # as after a command that was killed during the switch
            await wait_until_serving(client, [service, *await find_writers(client, service)])
        return Result(str(outcome), Upgrade(service=name, image=tag_of(service.spec), previous=()))
    old, new = plan.change.old, plan.change.new
    warn(f"{name}: {old.server} to {new.server} ({tag_of(new.spec)})")
    if changed := list_changed_settings(plan.change.service.spec.task.container, new.container):
        warn(f"  Also takes from the file: {', '.join(changed)}.")
    warn(_describe_pause(plan.change.service, plan.paused))
    warn(
        f"  Needs up to {human.decimal_size(plan.size)} on {plan.node.hostname_or_id}, which has "
        f"{human.decimal_size(plan.free)} to spare. The old data is kept."
    )
    for text in plan.warnings:
        show_warning(text)
    data = Upgrade(service=name, image=tag_of(new.spec), previous=())
    if not _is_confirmed(dry_run):
        return Result(f"{name} can be upgraded from {old.server} to {new.server}", data, text="")
    async with showing_steps() as show:
        upgraded = await upgrade_database(client, plan, show)
    tables, rows = len(upgraded.rows), sum(upgraded.rows.values())
    data["previous"] = list_previous(upgraded.replaced.places)
    stack, notes = stack_of(new.spec), describe_way_back(upgraded.replaced)
    if stack and isinstance(wanted, str):
        notes.append(_describe_edit(plan.change.service.spec, new.spec))
    if (repository := await client.git_source(stack)) and repository.failure:
        notes.append(
            advised(t"The stack's last commit was not deployed: run `pyswarm stack git deploy {stack}`")
        )
    count = f"{rows:,} rows in {tables:,} table{'s' * (tables != 1)}"
    return Result(f"{name} runs {new.server}: {count}, as before", data, notes=notes)


async def _revert(client: Client, name: str, dry_run: bool) -> Result[Upgrade]:
    async with showing_steps() as show:
        plan = await plan_revert(client, name, show)
    previous, since = plan.upgrade.previous, plan.upgrade.at
    kept = ", ".join(f"restore point {volume.id[:8]}" for volume in plan.kept.values())
    warn(f"{name}: back to {tag_of(previous)} and the data in {kept}")
    warn(_describe_pause(plan.service, plan.paused))
    warn(f"  Needs {human.decimal_size(sum(plan.sizes.values()))}. The present data is kept.")
    show_warning(
        f"the database loses every write since its upgrade at {format_moment(since)} "
        f"({human.ago(since, current_app().now()).lower()})"
    )
    data = Upgrade(service=name, image=tag_of(previous), previous=())
    if not _is_confirmed(dry_run):
        return Result(f"{name} can return to {tag_of(previous)}", data, text="")
    async with showing_steps() as show:
        replaced = await revert_upgrade(client, plan, show)
    data["previous"] = list_previous(replaced.places)
    notes = [str(place) for place in replaced.places]
    if stack_of(previous):
        notes.append(_describe_edit(plan.service.spec, previous))
    return Result(f"{name} runs {tag_of(previous)} again", data, notes=notes)


def _describe_pause(database: Service, paused: Sequence[Service]) -> str:
    names = ", ".join(service.spec.name for service in (database, *paused))
    return f"  Stops {names} until the data is copied."


def _describe_edit(before: ServiceSpec, after: ServiceSpec) -> str:
    """Say how the Compose file has to change, so that the next deploy keeps the image that fits the data."""
    targets = {mount.target for mount in before.task.container.mounts}
    edits = [f"`image: {tag_of(after)}`"]
    for mount in after.task.container.mounts:
        if mount.source and mount.target not in targets:
            source = mount.project_path or member_key(stack_of(before), mount.source)
            edits.append(f"`{source}:{mount.target}`")
    return f"Before the next deploy, write {' and '.join(edits)} in the Compose file"


def _is_confirmed(dry_run: bool) -> bool:
    if not dry_run and will_ask():
        click.confirm("Are you sure you want to continue?", abort=True, err=True)
    return not dry_run
