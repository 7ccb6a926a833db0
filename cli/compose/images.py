"""`pyswarm compose build|pull|push|images`, and the image preparation that `up` does before it deploys."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from cli.app import warn
from cli.compose.files import settings
from cli.compose.local import checked, closure, select_services
from cli.compose.session import ComposeCommand, Scope, in_project, note, refuse, report_step, specs_of
from cli.compose.state import containers
from cli.output.activity import activity, is_interactive
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from deployer import credentials
from pyswarm.api.node_commands import InspectImage, PullImage, PushImage
from pyswarm.docker import human
from pyswarm.errors import Invalid, NoSuchObject, NotFound, PyswarmError
from pyswarm.generated_values import refuse_placeholders
from pyswarm.remote import node_client

if TYPE_CHECKING:
    from compose.convert import Build, StackSpecs

IMAGES = Layout(
    columns=("ContainerName", "Repository", "Tag", "Platform", "ID", "Size", "CreatedSince"),
    headers={"ContainerName": "CONTAINER", "ID": "IMAGE ID", "CreatedSince": "CREATED"},
)


async def image_id(scope: Scope, reference: str) -> str:
    """Return the id of an image on the project's node, or "" if it is missing."""
    try:
        found = await node_client.ask(scope.client, InspectImage(name=reference), node=await scope.node())
    except NotFound:
        return ""
    return str(found.get("Id", ""))


def build_all_services(builds: Sequence[Build]) -> list[Build]:
    """Deduplicate `builds`, so that an image that several services share is built only once. The order is kept."""
    return list({each.image: each for each in builds}.values())


async def build_images(
    scope: Scope, builds: Sequence[Build], *, quiet: bool = False, for_deploy: bool = False
) -> None:
    """Build the images on the project's node. With `for_deploy`, they are removed once they are superseded."""
    from cli.output.deploy import deploy_display
    from compose.builds import in_order
    from deployer import events
    from deployer.builds import images

    if settings().dry_run:
        for build in in_order(builds):
            report_step("Image", build.image, "Building")
        return

    def on_event(event: events.Event) -> None:
        if isinstance(event, events.BuildStarted):
            report_step("Image", event.image, "Building")
        if isinstance(event, events.Notice) or (not quiet and _allows_free_text()):
            show(event)
        if isinstance(event, events.BuildFinished):
            report_step("Image", event.image, "Built")

    if builds:
        async with deploy_display() as show:
            await images.build_images(
                scope.client, builds, on_event, node=await scope.node(), for_deploy=for_deploy
            )


async def pull_image(scope: Scope, reference: str, quiet: bool = False) -> None:
    report_step("Image", reference, "Pulling")
    if settings().dry_run:
        return
    request = PullImage(reference=reference, auth=credentials.registry_auth(reference))
    if quiet or not _allows_free_text() or not is_interactive():
        await node_client.ask(scope.client, request, node=await scope.node())
    else:
        async with activity(f"Pulling {reference}", scope.app.clock) as show:
            await node_client.ask(
                scope.client, replace(request, bars=True), node=await scope.node(), say=show
            )
    if not quiet:
        report_step("Image", reference, "Pulled")


def _allows_free_text() -> bool:
    """Return whether plain text may be printed along with the progress output. `--progress json` and `--progress quiet`
    do not allow it."""
    return settings().progress not in ("json", "quiet")


async def prepare(
    scope: Scope,
    specs: StackSpecs,
    *,
    build: bool = False,
    no_build: bool = False,
    pull: str = "policy",
    quiet_build: bool = False,
    quiet_pull: bool = False,
) -> Mapping[str, str]:
    """Build and pull the images that the services need on the project's node, and return their ids by name.

    An image that is still missing afterwards is left out; the agent reports the error when it tries to pull it.
    """
    found = {
        image: await image_id(scope, image)
        for image in sorted({spec.task.container.image for spec in specs.services})
    }
    wanted: list[Build] = []
    for each in build_all_services(specs.builds):
        image = values.tagged(each.image)
        policy = _policy(specs, image) if pull == "policy" else pull
        if policy == "always" and not build and not _is_default(specs, image):
            try:
                await pull_image(scope, image, quiet_pull)
                continue
            except PyswarmError as error:
                note(f"{image} cannot be pulled: {error}")
        missing = not found.get(image)
        if build or (not no_build and (missing or "build" in (pull, _policy(specs, image)))):
            wanted.append(each)
        elif no_build and missing:
            raise Invalid(
                f"services.{each.service}: image {each.image} is missing, and --no-build prevents building it"
            )
    await build_images(scope, wanted, quiet=quiet_build, for_deploy=True)
    built = {values.tagged(each.image) for each in specs.builds}
    for image in sorted(set(found) - built):
        effective = _policy(specs, image) if pull in ("policy", "build") else pull
        if effective == "always" or (not found[image] and effective != "never"):
            await pull_image(scope, image, quiet_pull)
        elif not found[image]:
            raise NoSuchObject("image", image, ": it is not on the node, and the pull policy is never")
    if settings().dry_run:
        return {}
    ids = {image: await image_id(scope, image) for image in sorted(found)}
    return {image: identifier for image, identifier in ids.items() if identifier}


def _policy(specs: StackSpecs, image: str) -> str:
    return next(
        (
            spec.task.container.pull_policy
            for spec in specs.services
            if values.tagged(spec.task.container.image) == values.tagged(image)
        ),
        "",
    )


# ------------------------------------------------------------------------------------------- commands


def _selected(scope: Scope, names: Sequence[str], deps: bool) -> StackSpecs:
    """Return the specs of the named services, or of all services if none is named."""
    project = scope.loaded()
    for name in names:
        checked(project, name)
    specs = specs_of(project)
    refuse_placeholders(specs.builds)
    if not names:
        return specs
    return select_services(specs, closure(project, names) if deps else names)


_UNSUPPORTED = "Not supported, because pyswarm builds with buildah."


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
    names: tuple[str, ...],
    **options: Any,
) -> None:
    """Build or rebuild services."""
    for key in ("memory", "builder", "check", "print_bake", "provenance", "sbom"):
        if options[key]:
            refuse(f"--{key.partition('_')[0]}", "images are built by buildah on the node")
    specs = _selected(scope, names, with_dependencies)
    if not specs.builds:
        warn("no services to build")
    from cli.commands.image import build_args as arguments
    from compose.builds import in_order

    builds = [
        replace(
            each,
            args={**each.args, **arguments(build_args)},
            no_cache=no_cache or each.no_cache,
            pull=pull or each.pull,
            ssh=(*each.ssh, *ssh),
        )
        for each in in_order(build_all_services(specs.builds))
    ]
    await build_images(scope, builds, quiet=quiet)
    for each in builds if then_push else ():
        await _push(scope, each.image)


@click.command(cls=ComposeCommand)
@click.option("--ignore-buildable", is_flag=True, help="Ignore images that can be built.")
@click.option("--ignore-pull-failures", is_flag=True, help="Ignore images that fail to pull.")
@click.option("--include-deps", is_flag=True, help="Also pull services declared as dependencies.")
@click.option("--policy", type=click.Choice(("missing", "always")), default="always", help="Pull policy.")
@click.option("-q", "--quiet", is_flag=True, help="Pull without printing progress information.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(needed=True, guarded=False)
async def pull(
    scope: Scope,
    ignore_buildable: bool,
    ignore_pull_failures: bool,
    include_deps: bool,
    policy: str,
    quiet: bool,
    names: tuple[str, ...],
) -> None:
    """Pull service images."""
    specs = _selected(scope, names, include_deps)
    built = {values.tagged(each.image) for each in specs.builds}
    for image in sorted({spec.task.container.image for spec in specs.services}):
        if image in built and (ignore_buildable or _is_default(specs, image)):
            continue
        if policy == "missing" and await image_id(scope, image):
            continue
        try:
            await pull_image(scope, image, quiet)
        except PyswarmError as error:
            if not ignore_pull_failures and image not in built:
                raise
            note(f"{image} cannot be pulled: {error}")


def _is_default(specs: StackSpecs, image: str) -> bool:
    """Return whether the image name was generated for a service that has no `image`.

    Such an image is in no registry.
    """
    return image.startswith(f"{specs.stack}-") and "/" not in image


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
    del quiet
    specs = _selected(scope, names, include_deps)
    for each in build_all_services(specs.builds):
        if not scope.loaded().services[each.service].image:
            report_step("Service", each.service, "Skipped: it has no `image` name to push to")
            continue
        for image in dict.fromkeys((each.image, *each.tags)):
            try:
                await _push(scope, image)
            except PyswarmError as error:
                if not ignore_push_failures:
                    raise
                note(f"{image} cannot be pushed: {error}")


async def _push(scope: Scope, image: str) -> None:
    reference = values.tagged(image)
    report_step("Image", reference, "Pushing")
    if settings().dry_run:
        return
    request = PushImage(reference=reference, auth=credentials.registry_auth(reference))
    await node_client.ask(scope.client, request, node=await scope.node())
    report_step("Image", reference, "Pushed")


@click.command(cls=ComposeCommand)
@click.option("--format", type=click.Choice(("table", "json")), default="table", help="Format the output.")
@click.option("-q", "--quiet", is_flag=True, help="Only display IDs.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(guarded=False)
async def images(scope: Scope, format: str, quiet: bool, names: tuple[str, ...]) -> None:
    """List images used by the created containers."""
    shown: list[Any] = []
    for container in containers(scope.chosen(names), scope.tasks):
        reference = container.task.spec.container.image
        try:
            found = await node_client.ask(
                scope.client, InspectImage(name=reference), node=container.task.node_id
            )
        except NotFound:
            continue
        name, _, tag = reference.partition("@")[0].rpartition(":")
        identifier = str(found.get("Id", "")).removeprefix("sha256:")
        shown.append(
            row(
                ContainerName=container.name,
                Repository=name,
                Tag=tag,
                Platform=f"{found.get('Os', 'linux')}/{found.get('Architecture', '')}",
                ID=human.short(identifier),
                Size=human.decimal_size(found.get("Size", 0)),
                CreatedSince=human.ago(_creation_time(found.get("Created")), scope.app.now()),
            )
        )
    if quiet:
        click.echo("".join(f"{name}\n" for name in dict.fromkeys(each["ID"] for each in shown)), nl=False)
    else:
        click.echo(formatted(shown, IMAGES, "" if format == "table" else format), nl=False)


def _creation_time(value: Any) -> float:
    """Return an image's creation time from the text or number that its node reported."""
    from pyswarm.docker.time_parsing import parse_rfc3339

    return parse_rfc3339(value) if isinstance(value, str) and value else float(value or 0)
