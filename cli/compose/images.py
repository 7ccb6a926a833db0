"""`pyswarm compose build|pull|push|images`, and the image preparation that `up` does before it deploys."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from cli.app import warn
from cli.compose.files import PROGRESS_FORMS, settings
from cli.compose.session import ComposeCommand, Scope, in_project, note, refuse, report_step, specs_of
from cli.lazy import ignored_option
from cli.output.activity import activity, is_interactive
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from deployer import credentials
from deployer.projects.containers import containers
from deployer.projects.service_images import (
    ServiceImage,
    declared_service,
    mounted_images,
    reason_to_skip_pull,
    service_images,
)
from deployer.projects.specs import IMAGE_ID_LABEL, checked, closure, select_services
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


def _one_per_image(builds: Sequence[Build]) -> list[Build]:
    """Deduplicate `builds`, so that an image that several services share is built only once. The order is kept."""
    return list({each.image: each for each in builds}.values())


async def _build(scope: Scope, builds: Sequence[Build], *, quiet: bool, for_deploy: bool = False) -> None:
    if builds:
        from cli.compose.builds import build_images  # slow to import, and most commands build nothing

        await build_images(scope, builds, quiet=quiet, for_deploy=for_deploy)


async def _pull(scope: Scope, image: ServiceImage, quiet: bool = False) -> None:
    """Pull an image to the project's node. `quiet` leaves out the progress of its layers."""
    report_step("Image", image.name, "Pulling")
    if settings().dry_run:
        return
    auth = credentials.registry_auth(image.reference)
    request = PullImage(reference=image.reference, auth=auth, platform=image.platform)
    if quiet or settings().progress not in ("auto", "tty") or not is_interactive():
        await node_client.ask(scope.client, request, node=await scope.node())
    else:
        async with activity(f"Pulling {image.name}", scope.app.clock) as show:
            await node_client.ask(
                scope.client, replace(request, bars=True), node=await scope.node(), say=show
            )
    report_step("Image", image.name, "Pulled")


async def _try_pull(scope: Scope, image: ServiceImage, quiet: bool = False) -> bool:
    """Pull an image, and return whether that worked. A failure is only a warning."""
    try:
        await _pull(scope, image, quiet)
    except PyswarmError as error:
        note(f"{image.name} cannot be pulled: {error}")
        return False
    return True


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
    needed = service_images(scope.loaded(), specs)
    builds: list[Build] = []
    for image in needed:
        if image.build is None:
            continue
        policy = image.pull_policy if pull == "policy" else pull
        prefers_pull = policy == "always" and not build and not image.has_generated_name
        if prefers_pull and await _try_pull(scope, image, quiet_pull):
            continue
        missing = not await image_id(scope, image.reference)
        if build or (not no_build and (missing or "build" in (pull, image.pull_policy))):
            builds.append(image.build)
        elif missing:
            raise Invalid(
                f"services.{image.build.service}: image {image.name} is missing, and --no-build prevents building it"
            )
    await _build(scope, builds, quiet=quiet_build, for_deploy=True)
    for image in needed:
        if image.build is None:
            policy = image.pull_policy if pull in ("policy", "build") else pull
            await _pull_if_needed(scope, image, policy, quiet_pull)
    mounted = mounted_images(specs)
    for image in mounted:
        await _pull_if_needed(scope, image, "never" if pull == "never" else image.pull_policy, quiet_pull)
    if settings().dry_run:
        return {}
    ids = {image.reference: await image_id(scope, image.reference) for image in (*needed, *mounted)}
    return {reference: identifier for reference, identifier in ids.items() if identifier}


async def _pull_if_needed(scope: Scope, image: ServiceImage, policy: str, quiet: bool) -> None:
    if policy != "always" and await image_id(scope, image.reference):
        return
    if policy == "never":
        raise NoSuchObject("image", image.reference, ": it is not on the node, and the pull policy is never")
    await _pull(scope, image, quiet)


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
    from cli.commands.image import build_args as arguments
    from compose.builds import in_order

    builds = [
        replace(
            each,
            args={**each.args, **arguments(build_args, scope.loaded().environment)},
            no_cache=no_cache or each.no_cache,
            pull=pull or each.pull,
            ssh=(*each.ssh, *ssh),
        )
        for each in in_order(_one_per_image(specs.builds))
    ]
    await _build(scope, builds, quiet=quiet)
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
    for image in service_images(scope.loaded(), specs, with_hooks=True):
        is_present = bool(await image_id(scope, image.reference))
        reason = reason_to_skip_pull(
            image, policy or image.pull_policy, is_present=is_present, ignore_buildable=ignore_buildable
        )
        if reason is not None:
            report_step("Image", image.name, f"Skipped {reason}")
        elif image.build is not None:
            if not await _try_pull(scope, image):
                unbuilt.append(image.build.service)
        elif ignore_pull_failures:
            await _try_pull(scope, image)
        else:
            await _pull(scope, image)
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
        if not declared_service(scope.loaded(), built.service).image:
            report_step("Service", built.service, "Skipped: it has no `image` name to push to")
            continue
        for image in dict.fromkeys((built.image, *built.tags)):
            try:
                await _push(scope, image)
            except PyswarmError as error:
                if not ignore_failures:
                    raise
                note(f"{image} cannot be pushed: {error}")


async def _push(scope: Scope, image: str) -> None:
    reference = values.tagged(image)
    report_step("Image", image, "Pushing")
    if settings().dry_run:
        return
    request = PushImage(reference=reference, auth=credentials.registry_auth(reference))
    await node_client.ask(scope.client, request, node=await scope.node())
    report_step("Image", image, "Pushed")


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
                CreatedSince=human.ago(_creation_time(found.get("Created")), scope.app.now())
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
    from pyswarm.docker.time_parsing import parse_rfc3339

    return parse_rfc3339(value) if isinstance(value, str) and value else float(value or 0)
