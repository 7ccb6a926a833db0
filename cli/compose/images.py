"""`pyswarm compose build|pull|push|images`."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import click

from cli.app import warn
from cli.compose.scope import ComposeCommand, in_project, note, refuse, specs_of
from cli.compose_files import PROGRESS_FORMS, settings
from cli.lazy import ignored_option
from cli.output.table import Layout, formatted, row
from deployer.projects.apply import apply
from deployer.projects.containers import containers
from deployer.projects.images import build_images, image_id, try_pull
from deployer.projects.scope import Scope
from deployer.projects.service_images import (
    declared_service,
    reason_to_skip_pull,
    service_images,
)
from deployer.projects.specs import checked, closure, select_services
from deployer.projects.steps import PullImage, PushImage
from pyswarm.api.node_commands import InspectImage
from pyswarm.docker import human
from pyswarm.docker.labels import IMAGE_ID_LABEL
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.remote import node_client
from pyswarm.rules.stacks.generated_values import refuse_placeholders
lazy from cli.commands.image_build import build_args as arguments
lazy from compose.builds import in_order
lazy from compose.convert import Build, StackSpecs
lazy from pyswarm.docker.time_parsing import parse_rfc3339

IMAGES = Layout(
    columns=("ContainerName", "Repository", "Tag", "Platform", "ID", "Size", "CreatedSince"),
    headers={"ContainerName": "CONTAINER", "ID": "IMAGE ID", "CreatedSince": "CREATED"},
)


def _one_per_image(builds: Sequence[Build]) -> list[Build]:
    """Deduplicate `builds`, so that an image that several services share is built only once. The order is kept."""
    return list({each.image: each for each in builds}.values())


# ------------------------------------------------------------------------------------------- commands


def _selected(scope: Scope, names: Sequence[str], deps: bool) -> StackSpecs:
    """Return the specs of the named services, or of all services if none is named."""
    project = scope.observed.loaded()
    for name in names:
        checked(project, name)
    specs = specs_of(project)
    refuse_placeholders(specs.builds)
    if not names:
        return specs
    return select_services(specs, closure(project, names) if deps else names)


_UNSUPPORTED = "Not supported, because pyswarm has its own builder."


@click.command(cls=ComposeCommand)
@click.option("--build-arg", "build_args", multiple=True, help="Set build-time variables for services.")
@click.option("--no-cache", is_flag=True, help="Do not use cache when building the image.")
@click.option("--pull", is_flag=True, help="Always attempt to pull a newer version of the image.")
@click.option("--push", "then_push", is_flag=True, help="Push service images.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress the build output.")
@click.option("--ssh", multiple=True, help="SSH agent socket or keys to use.")
@click.option("--with-dependencies", is_flag=True, help="Also build dependencies (transitively).")
@click.option("-m", "--memory", default="", help=_UNSUPPORTED)
@click.option("--builder", default="", help=_UNSUPPORTED)
@click.option("--check", is_flag=True, help=_UNSUPPORTED)
@click.option("--print", "print_bake", is_flag=True, help=_UNSUPPORTED)
@click.option("--provenance", default="", help=_UNSUPPORTED)
@click.option("--sbom", default="", help=_UNSUPPORTED)
@click.option("--progress", type=click.Choice(PROGRESS_FORMS), hidden=True)
@ignored_option("--parallel", "--compress", "--force-rm", "--no-rm")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(needed=True, guarded=False)
async def build(
    scope: Scope,
    build_args: tuple[str, ...],
    no_cache: bool,
    pull: bool,
    then_push: bool,
    quiet: bool,
    ssh: tuple[str, ...],
    with_dependencies: bool,
    progress: str | None,
    names: tuple[str, ...],
    **options: Any,
) -> None:
    """Build or rebuild services."""
    for key in ("memory", "builder", "check", "print_bake", "provenance", "sbom"):
        if options[key]:
            refuse(f"--{key.partition('_')[0]}", "images are built by pyswarm on the node")
    if quiet:
        settings().progress = "quiet"
    elif progress:
        settings().progress = progress
    specs = _selected(scope, names, with_dependencies)
    if not specs.builds:
        warn("no services to build")
    builds = [
        replace(
            each,
            args={**each.args, **arguments(build_args, scope.observed.loaded().environment)},
            no_cache=no_cache or each.no_cache,
            pull=pull or each.pull,
            ssh=(*each.ssh, *ssh),
        )
        for each in in_order(_one_per_image(specs.builds))
    ]
    await build_images(scope, builds, quiet=quiet)
    if then_push:
        await _push_builds(scope, builds)


@click.command(cls=ComposeCommand)
@click.option("--ignore-buildable", is_flag=True, help="Ignore images that can be built.")
@click.option("--ignore-pull-failures", is_flag=True, help="Ignore images that fail to pull.")
@click.option("--include-deps", is_flag=True, help="Also pull services declared as dependencies.")
@click.option(
    "--policy", type=click.Choice(("missing", "always")), help="Override the services' pull policies."
)
@ignored_option("--parallel", "--no-parallel")
@click.option("-q", "--quiet", is_flag=True, help="Pull without printing progress information.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(needed=True, guarded=False)
async def pull(
    scope: Scope,
    ignore_buildable: bool,
    ignore_pull_failures: bool,
    include_deps: bool,
    policy: str | None,
    quiet: bool,
    names: tuple[str, ...],
) -> None:
    """Pull service images."""
    if quiet:
        settings().progress = "quiet"
    unbuilt: list[str] = []
    specs = _selected(scope, names, include_deps)
    for image in service_images(scope.observed.loaded(), specs, with_hooks=True):
        is_present = bool(await image_id(scope, image.reference))
        reason = reason_to_skip_pull(
            image, policy or image.pull_policy, is_present=is_present, ignore_buildable=ignore_buildable
        )
        if reason is not None:
            scope.report("Image", image.name, f"Skipped {reason}")
        elif image.build is not None:
            if not await try_pull(scope, image):
                unbuilt.append(image.build.service)
        elif ignore_pull_failures:
            await try_pull(scope, image)
        else:
            await apply(scope, [PullImage(image)])
    if unbuilt:
        command = f"pyswarm compose build {' '.join(unbuilt)}"
        note(f"Some service image(s) must be built from source by running: {command}")


@click.command(cls=ComposeCommand)
@click.option("--ignore-push-failures", is_flag=True, help="Ignore images that fail to push.")
@click.option("--include-deps", is_flag=True, help="Also push images of services declared as dependencies.")
@click.option("-q", "--quiet", is_flag=True, help="Push without printing progress information.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(needed=True, guarded=False)
async def push(
    scope: Scope, ignore_push_failures: bool, include_deps: bool, quiet: bool, names: tuple[str, ...]
) -> None:
    """Push the images of services that have a `build` section."""
    if quiet:
        settings().progress = "quiet"
    specs = _selected(scope, names, include_deps)
    await _push_builds(scope, _one_per_image(specs.builds), ignore_failures=ignore_push_failures)


async def _push_builds(scope: Scope, builds: Sequence[Build], *, ignore_failures: bool = False) -> None:
    """Push each build's image under its name and its `build.tags`."""
    for built in builds:
        if not declared_service(scope.observed.loaded(), built.service).image:
            scope.report("Service", built.service, "Skipped: it has no `image` name to push to")
            continue
        for image in dict.fromkeys((built.image, *built.tags)):
            try:
                await apply(scope, [PushImage(image)])
            except PyswarmError as error:
                if not ignore_failures:
                    raise
                note(f"{image} cannot be pushed: {error}")


@click.command(cls=ComposeCommand)
@click.option("--format", type=click.Choice(("table", "json")), default="table", help="Format the output.")
@click.option("-q", "--quiet", is_flag=True, help="Only display IDs.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(guarded=False)
async def images(scope: Scope, format: str, quiet: bool, names: tuple[str, ...]) -> None:
    """List images used by the created containers."""
    shown: list[Any] = []
    for container in containers(scope.observed.chosen(names), scope.tasks):
        reference = container.task.spec.container.image
        try:
            found = await node_client.ask(
                scope.client, InspectImage(name=reference), node=container.task.node_id
            )
        except NotFound:  # the image was removed after the container was created
            found = {"Id": container.task.spec.container.labels.get(IMAGE_ID_LABEL, "")}
        name, _, tag = reference.partition("@")[0].rpartition(":")
        identifier = str(found.get("Id", "")).removeprefix("sha256:")
        shown.append(
            row(
                ContainerName=container.name,
                Repository=name,
                Tag=tag,
                Platform=f"{found.get('Os', 'linux')}/{found['Architecture']}"
                if "Architecture" in found
                else "",
                ID=human.short(identifier),
                Size=human.decimal_size(int(found.get("Size", 0))),
                CreatedSince=human.ago(_creation_time(found.get("Created")), scope.clock.now())
                if "Created" in found
                else "N/A",
            )
        )
    if quiet:
        click.echo("".join(f"{name}\n" for name in dict.fromkeys(each["ID"] for each in shown)), nl=False)
    else:
        click.echo(formatted(shown, IMAGES, "" if format == "table" else format), nl=False)


def _creation_time(value: Any) -> float:
    """Return an image's creation time from the text or number that its node reported."""
    return parse_rfc3339(value) if isinstance(value, str) and value else float(value or 0)
