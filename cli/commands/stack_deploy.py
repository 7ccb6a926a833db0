"""The `pyswarm stack` commands that read Compose files: `stack deploy`, `stack plan` and `stack config`."""

from __future__ import annotations

import os
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.app import (
    current_app,
    warn,
)
from cli.commands.stack import stack_argument
from cli.compose.files import Sources, environment_options, explained, rendered, show_warnings, warnings_of
from cli.lazy import GoCommand, option_set
from cli.output.domains import show_addresses
from cli.parsing.parameters import DURATION
from pyswarm.api import DeployRequest, DeployResponse, Release
from pyswarm.errors import Invalid, PyswarmError, reworded
from pyswarm.one_off import ONE_OFF_LABEL
from pyswarm.specs import STACK_LABEL
from pyswarm.validation.stacks import action_line, check_name

if TYPE_CHECKING:
    from compose.convert import Build, StackSpecs
    from compose.deployment import Planned
    from compose.project import Project
    from compose.sources import Recorder
    from pyswarm.client import Client
    from pyswarm.remote.node_client import ProgressCallback


def _split_files(context: click.Context, parameter: click.Parameter, given: Sequence[str]) -> tuple[str, ...]:
    """Split comma-separated values of `-c` into separate files, as Docker does."""
    files: list[str] = []
    for value in given:
        files += [value] if Path(value).exists() else value.split(",")
    return tuple(files)


def _reject_compose_flag(context: click.Context, parameter: click.Parameter, given: str | None) -> None:
    """Reject `-f FILE`, which is the flag of `docker compose`, with an error that says to use `-c FILE`."""
    if given is not None:
        raise click.UsageError(f"{context.command_path} has no option -f or --file: use -c {given}")


files_option = option_set(
    click.option(
        "-c",
        "--compose-file",
        "files",
        multiple=True,
        callback=_split_files,
        metavar="FILE",
        help="Compose file, or - for stdin.",
    ),
    click.option(
        "-f", "--file", hidden=True, expose_value=False, is_eager=True, callback=_reject_compose_flag
    ),
)


compose_options = option_set(
    files_option,
    environment_options,
    click.option("--project-directory", default="", help="Base directory for relative paths."),
    click.option("--strict", is_flag=True, help="Treat warnings as errors."),
)
"""The options that select what to deploy."""


image_options = option_set(
    click.option(
        "--resolve-image",
        type=click.Choice(("always", "changed", "never")),
        default="always",
        help="Query the registry to resolve image digest.",
    ),
    click.option(
        "--with-registry-auth", is_flag=True, help="Send registry authentication details to the agents."
    ),
)
"""The options that decide which images a deploy uses."""


def load(name: str, sources: Sources, recorder: Recorder | None = None) -> tuple[Project, StackSpecs]:
    """Load the project and the stack's specs, and print any warnings. Raises Invalid with all errors found."""
    from compose import deployment

    check_name(name)
    project = sources.project(use=lambda project: deployment.specs_of(project, name), recorder=recorder)
    if not sources.files and project.files:
        warn(f"Using {project.files[0]}")
    with explained():
        specs = deployment.specs_of(project, name)
    show_warnings(warnings_of(project, specs, sources.strict))
    _warn_of_bound_files(project, specs)
    return project, specs


def _warn_of_bound_files(project: Project, specs: StackSpecs) -> None:
    """Warn about bind mounts of the project's files. A deploy does not restart a service when such a file changes."""
    for service in specs.services:
        for source in (Path(mount.source) for mount in service.task.container.mounts if mount.type == "bind"):
            if source.is_relative_to(project.directory) and source.is_file():
                warn(
                    f"warning: {service.name} binds the file {source}: a deploy does not notice when it changes. "
                    "Declare it under `configs:` to send it to every node and update the service with it"
                )


async def _refuse_foreign_file(client: Client, project: Project, specs: StackSpecs) -> None:
    """Guard against deploying another project's Compose file by accident.

    Without -c, the search for a Compose file continues in the parent directories. Raises Invalid if the file was found
    in a parent directory and does not define all the services that the stack already runs.
    """
    found = Path(project.files[0]).absolute()
    if found.parent not in Path.cwd().parents:
        return
    services = await client.services([("label", f"{STACK_LABEL}={specs.stack}")])
    deployed = {service.spec.name for service in services if ONE_OFF_LABEL not in service.spec.labels}
    if missing := sorted(deployed - {spec.name for spec in specs.services}):
        raise Invalid(
            f"this directory has no Compose file, and the nearest one, {found}, seems to belong to another project: "
            f"it does not define {', '.join(missing)}, which stack {specs.stack} runs. Choose the file with -c FILE"
        )


# ------------------------------------------------------------------------------------------- deploy


git_options = option_set(
    click.option("--git", metavar="URL", help="Have the cluster fetch, build and deploy a git repository."),
    click.option(
        "--ref", default="", help="With --git: the branch, tag or commit. Default: the default branch."
    ),
    click.option(
        "--path", default="", metavar="DIR", help="With --git: the project's directory in the repository."
    ),
    click.option("--follow", is_flag=True, help="With --git: deploy each new commit."),
    click.option(
        "--poll", type=DURATION, help="With --follow: how often to poll (default 1m; 0 disables polling)."
    ),
    click.option(
        "--git-secret",
        default="",
        metavar="SECRET",
        help="With --git: the secret that holds the repository's token or SSH key.",
    ),
    click.option(
        "--privileged",
        is_flag=True,
        help="With --git: allow access to the nodes, such as bind mounts and unsandboxed builds.",
    ),
)
_GIT_ONLY = ("ref", "path", "follow", "poll", "git_secret", "privileged")
_NOT_WITH_GIT = ("dry_run", "no_build", "resolve_image", "project_directory", "strict", "message")


def _refuse_options(names: Sequence[str], problem: str) -> None:
    context = click.get_current_context()
    for name in names:
        if context.get_parameter_source(name) == click.core.ParameterSource.COMMANDLINE:
            raise click.UsageError(f"--{name.replace('_', '-')} {problem}")


@click.command(cls=GoCommand)
@compose_options
@git_options
@click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for the services to converge.")
@click.option(
    "--dry-run",
    is_flag=True,
    help="Show what would change without changing anything. Exits with 1 if the deploy would be refused.",
)
@click.option("--prune", is_flag=True, help="Prune services that are no longer referenced.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")
@image_options
@click.option("--timeout", type=DURATION, help="Give up waiting after this time, with exit code 1.")
@click.option(
    "--no-build", is_flag=True, help="Do not build images, even for services that have a `build` section."
)
@click.option(
    "--atomic", is_flag=True, help="Roll the whole stack back if any service fails or --timeout expires."
)
@click.option("-m", "--message", default="", help="A description of this deploy, shown by `stack history`.")
@stack_argument
def deploy(
    name: str,
    dry_run: bool,
    prune: bool,
    resolve_image: str,
    with_registry_auth: bool,
    no_build: bool,
    **options: Any,
) -> None:
    """Deploy a new stack or update an existing stack."""
    if options["git"] is not None:
        from cli.releases.git import deploy_from_git

        _refuse_options(_NOT_WITH_GIT, "cannot be combined with --git")
        deploy_from_git(name, click.get_current_context().params)
        return
    _refuse_options(_GIT_ONLY, "needs --git")
    from compose import deployment
    from compose.sources import Recorder

    sources, recorder = Sources.of(options), Recorder()
    project, specs = load(name, sources, recorder)
    recorded = recorder.sources(project, specs, os.environ, sources.env_files, sources.profiles)
    if no_build:
        specs = replace(specs, builds=())
    request = _request(specs, prune, resolve_image, with_registry_auth)
    request = replace(request, release=replace(_release(project, options), sources=recorded))

    async def work(client: Client) -> None:
        if not sources.files:
            await _refuse_foreign_file(client, project, specs)
        if dry_run:
            found = await _show_plan(client, specs, request, "text", False)
            if found.refused:
                click.get_current_context().exit(1)
        await deployment.check(client, request, specs.external_volumes)
        if dry_run:
            return
        await build_all(client, specs.builds)
        await _deploy(client, request, options)
        await show_addresses(client, specs.services, wait=not options["detach"])

    current_app().run(work)


def _release(project: Project, options: Mapping[str, Any]) -> Release:
    from cli.releases.commit import checked_out

    commit, subject = checked_out(Path(project.directory))
    timeout = options["timeout"] if options["atomic"] else None
    return Release(
        commit=commit, message=options["message"] or subject, atomic=options["atomic"], timeout=timeout or 0.0
    )


def _request(specs: StackSpecs, prune: bool, resolve_image: str, with_registry_auth: bool) -> DeployRequest:
    from compose.deployment import request_of

    request = request_of(specs, prune=prune, resolve_image=resolve_image)
    if with_registry_auth:
        from cli.commands.service_edit import with_auth

        request = replace(request, services=tuple(map(with_auth, request.services)))
    return request


async def _deploy(client: Client, request: DeployRequest, options: Mapping[str, Any]) -> None:
    from compose.plan import summary

    response = await client.deploy(request)
    if not options.get("quiet"):
        warn(summary(request.stack, Counter(each.action for each in response.actions)))
    for text in response.warnings:
        warn(f"warning: {text}")
    revision = response.stack_revision
    if revision is not None and revision.state == "pre_deploy":
        if options.get("detach"):
            click.echo(f"Revision {revision.number} of {request.stack} starts with its pre_deploy commands")
            return
        from cli.releases.rollout import pre_deploy

        await pre_deploy(client, revision, options)
    for line in filter(None, map(action_line, response.actions)):
        click.echo(line)
    if all(each.action == "unchanged" for each in response.actions):
        click.echo(f"Stack {request.stack} is up to date")
    else:
        await _warn_of_nodes(client)
    if not options.get("detach"):
        await _follow(client, request, response, options)


async def _follow(
    client: Client, request: DeployRequest, response: DeployResponse, options: Mapping[str, Any]
) -> None:
    """Show the deploy's progress until its services have converged. The progress modules are imported here, so that
    importing them does not delay the deploy request."""
    from cli.commands.service import converge
    from cli.releases import rollout
    from compose.deployment import waited_for

    if response.stack_revision is not None:
        await rollout.follow(client, response.stack_revision, options)
    elif ids := await waited_for(client, request, response):
        await converge(client, ids, options)


async def _warn_of_nodes(client: Client) -> None:
    """Warn about each node that accepts no new tasks, with the reason."""
    for node in await client.nodes():
        for finding in node.description.findings:
            if finding.severe:
                warn(
                    f"warning: {node.description.hostname} accepts no new tasks: {finding.text}: {finding.remedy}"
                )


async def build_all(client: Client, builds: Sequence[Build]) -> None:
    """Build each of the stack's images once, on the manager's node. Other nodes fetch them from there."""
    from cli.builds.parallel import run_builds

    await run_builds(builds, lambda each: build_one(client, each))


async def build_one(client: Client, build: Build, *, quiet: bool = False, node: str = "") -> str:
    """Build one image and return its id. An error includes the last lines of the build's output."""
    from cli.builds.submit import build_on, request_for
    from cli.output.activity import activity, is_interactive

    if not quiet and (_verbose() or not is_interactive()):
        click.echo(f"Building {build.image}", err=True)
    if len(build.platforms) > 1:
        warn(f"warning: services.{build.service}.build.platforms: building only for the node's own platform")
    request = request_for(build)
    lines: deque[str] = deque(maxlen=20)
    clock = current_app().clock
    started = clock.monotonic()
    try:
        if quiet or _verbose():
            log_line: ProgressCallback = (
                lines.append if quiet else lambda line: warn(f"{build.image}: {line}")
            )
            return (await build_on(client, request, node, log_line))["id"]
        async with activity(f"Building {build.image}", clock) as show:

            def on_progress(line: str) -> None:
                lines.append(line)
                show(line)

            response = await build_on(client, request, node, on_progress)
        if is_interactive():
            click.echo(f"Built {build.image} in {clock.monotonic() - started:.1f} s", err=True)
        return response["id"]
    except PyswarmError as error:
        output = "".join(f"\n  {line}" for line in lines)
        raise reworded(error, f"services.{build.service}.build: {error}{output}") from None


def _verbose() -> bool:
    """Return whether to show build output, which --log-level info or debug enables."""
    return current_app().log_level in ("debug", "info")


# ------------------------------------------------------------------------------------------- plan, config


@click.command(cls=GoCommand)
@compose_options
@click.option("--prune", is_flag=True, help="Include the removal of services that are no longer referenced.")
@click.option(
    "--format", type=click.Choice(("text", "json", "dot", "graph")), default="text", show_default=True
)
@click.option("--unchanged", is_flag=True, help="Also show unchanged objects.")
@click.option("--detailed-exitcode", is_flag=True, help="Exit with 3 if there are changes.")
@image_options
@click.option(
    "--build", is_flag=True, help="Build the images first, so that changed sources show in the plan."
)
@stack_argument
def plan(
    name: str, prune: bool, format: str, unchanged: bool, detailed_exitcode: bool, **options: Any
) -> None:
    """Show what a deploy would change, field by field, without changing anything."""
    _, specs = load(name, Sources.of(options))
    request = _request(specs, prune, options["resolve_image"], options["with_registry_auth"])

    async def work(client: Client) -> bool:
        if options["build"]:
            await build_all(client, specs.builds)
        unbuilt = replace(specs, builds=()) if options["build"] else specs
        return (await _show_plan(client, unbuilt, request, format, unchanged)).plan.empty

    empty = current_app().run(work)
    if detailed_exitcode and not empty:
        click.get_current_context().exit(3)


async def _show_plan(
    client: Client, specs: StackSpecs, request: DeployRequest, format: str, unchanged: bool
) -> Planned:
    """Print the plan and the managers' warnings, and return both."""
    from compose import plan as planning
    from compose.deployment import planned

    found = await planned(client, specs, request.prune, request=request)
    if found.refused:
        warn(f"warning: a deploy would be refused: {found.refused}")
    if specs.builds:
        images = ", ".join(sorted({build.image for build in specs.builds}))
        warn(
            f"note: a deploy first builds {images}. This plan uses the last build; `pyswarm stack plan --build` "
            "includes changes to the sources"
        )
    for warning in found.warnings:
        warn(f"warning: {warning}")
    render = {"json": planning.render_json, "dot": planning.render_dot, "graph": planning.render_graph}
    text = (
        render[format](found.plan)
        if format in render
        else planning.render_text(found.plan, unchanged=unchanged)
    )
    click.echo(text.rstrip("\n"))
    return found


@click.command(cls=GoCommand)
@files_option
@environment_options
@click.option("--format", type=click.Choice(("yaml", "json")), default="yaml", show_default=True)
@click.option("--skip-interpolation", is_flag=True, help="Leave variables in place.")
def config(format: str, skip_interpolation: bool, **options: Any) -> None:
    """Output the final config file, after merges and interpolations."""

    sources = Sources.of(options)
    if skip_interpolation:
        click.echo(rendered(sources.template(), format), nl=False)
        return
    project = sources.project()
    show_warnings(project.warnings)
    click.echo(rendered(project.canonical(), format), nl=False)
