"""`pyswarm stack`: deploy, plan, config, ls, ps, services, rm."""

from __future__ import annotations

import os
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.app import (
    connected,
    current_app,
    filter_option,
    format_option,
    quiet_option,
    read_only,
    task_options,
    warn,
)
from cli.commands.completion import complete_stacks
from cli.commands.service import converge, show_tasks
from cli.compose.files import Sources, explained, rendered, show_warnings, warnings_of
from cli.lazy import Entry, LazyGroup, option_set
from cli.output import rows
from cli.output.domains import show_addresses
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from cli.parsing.parameters import DURATION
from cli.removal import until_gone
from pyswarm.api import DeployRequest, Release
from pyswarm.docker import human
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import Invalid, NotFound, PyswarmError
from pyswarm.one_off import ONE_OFF_LABEL
from pyswarm.specs import STACK_LABEL
from pyswarm.validation.stacks import action_line, check_name

if TYPE_CHECKING:
    from compose.convert import Build, StackSpecs
    from compose.deployment import Planned
    from compose.project import Project
    from compose.sources import Recorder
    from pyswarm.client import Client

STACKS = Layout(columns=("Name", "Services"), others=("Orchestrator", "Namespace"), quiet="Name")


ENTRIES = {
    "diff": Entry("cli.releases.history:diff", "Show what changed between two revisions of a stack."),
    "export": Entry("cli.releases.export:export", "Print or save the files of a stack's revision."),
    "git": Entry("cli.releases.git:git", "Manage the git repositories that stacks are deployed from."),
    "history": Entry("cli.releases.history:history", "List the revisions of a stack, newest first."),
    "rollback": Entry("cli.releases.history:rollback", "Return a whole stack to an earlier revision."),
    "run": Entry(
        "cli.releases.run:run", "Run a one-off command with a service's settings, or a scheduled job now."
    ),
}


@click.group(cls=LazyGroup, entries=ENTRIES, aliases={"up": "deploy", "down": "rm"})
def stack() -> None:
    """Manage stacks."""


def _no_file(context: click.Context, parameter: click.Parameter, name: str) -> str:
    """Reject a Compose file given as the stack name to a command that reads Compose files and has no -c."""
    reads = any(each.name == "files" for each in context.command.params)
    if (
        reads
        and not context.params.get("files")
        and str(name).endswith((".yml", ".yaml"))
        and Path(name).is_file()
    ):
        raise click.UsageError(
            f"{name} is a file, not a stack name: use {context.command_path} -c {name} STACK"
        )
    return name


stack_argument = click.argument("name", metavar="STACK", callback=_no_file, shell_complete=complete_stacks())


def _each_file(context: click.Context, parameter: click.Parameter, given: Sequence[str]) -> tuple[str, ...]:
    """Split comma-separated values of `-c` into separate files, as Docker does."""
    files: list[str] = []
    for value in given:
        files += [value] if Path(value).exists() else value.split(",")
    return tuple(files)


def _reject_compose_flag(context: click.Context, parameter: click.Parameter, given: str | None) -> None:
    """Point users who type the `-f` of `docker compose` to `-c`."""
    if given is not None:
        raise click.UsageError(f"{context.command_path} has no option -f or --file: use -c {given}")


files_option = option_set(
    click.option(
        "-c",
        "--compose-file",
        "files",
        multiple=True,
        callback=_each_file,
        metavar="FILE",
        help="Compose file, or - for stdin.",
    ),
    click.option(
        "-f", "--file", hidden=True, expose_value=False, is_eager=True, callback=_reject_compose_flag
    ),
)


compose_options = option_set(
    files_option,
    click.option(
        "--env-file",
        "env_files",
        multiple=True,
        metavar="FILE",
        help="Read variables from this file instead of .env.",
    ),
    click.option("--profile", "profiles", multiple=True, help="Enable a profile."),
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
    """Point out bind mounts of single project files: their content is not in the spec, so a deploy misses changes."""
    for service in specs.services:
        for source in (Path(each.source) for each in service.task.container.mounts if each.type == "bind"):
            if source.is_relative_to(project.directory) and source.is_file():
                warn(
                    f"warning: {service.name} binds the file {source}: a deploy does not notice when it changes. "
                    "Declare it under `configs:` to send it to every node and update the service with it"
                )


async def _refuse_foreign_file(client: Client, project: Project, specs: StackSpecs) -> None:
    """Refuse a file that was found in a parent directory, if it lacks services that the stack has. It probably belongs
    to another project."""
    found = Path(project.files[0]).absolute()
    if found.parent not in Path.cwd().parents:
        return
    services = await client.services([("label", f"{STACK_LABEL}={specs.stack}")])
    deployed = {each.spec.name for each in services if ONE_OFF_LABEL not in each.spec.labels}
    if missing := sorted(deployed - {each.name for each in specs.services}):
        raise Invalid(
            f"{found} was found in a parent directory, and does not define {', '.join(missing)} of the stack "
            f"{specs.stack}. Name the stack's Compose file with -c"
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
        "--poll", type=DURATION, help="With --follow: the time between checks (default 1m; 0 for none)."
    ),
    click.option(
        "--git-secret",
        default="",
        metavar="SECRET",
        help="With --git: the secret with a token or an SSH key.",
    ),
    click.option(
        "--privileged", is_flag=True, help="With --git: allow bind mounts and other access to the nodes."
    ),
)
_GIT_ONLY = ("ref", "path", "follow", "poll", "git_secret", "privileged")
_NOT_WITH_GIT = ("dry_run", "no_build", "resolve_image", "project_directory", "strict", "message")


def _refuse_options(names: Sequence[str], problem: str) -> None:
    context = click.get_current_context()
    for name in names:
        if context.get_parameter_source(name) == click.core.ParameterSource.COMMANDLINE:
            raise click.UsageError(f"--{name.replace('_', '-')} {problem}")


@stack.command(context_settings={"allow_interspersed_args": True})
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
@click.option("--no-build", is_flag=True, help="Do not build the images of services with `build`.")
@click.option(
    "--atomic", is_flag=True, help="Roll the whole stack back if any service fails, or on --timeout."
)
@click.option("-m", "--message", default="", help="Describe the revision in `stack history`.")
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
    """Deploy a new stack or update an existing stack, atomically."""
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
    from cli.releases import rollout
    from compose.deployment import waited_for
    from compose.plan import summary

    answer = await client.deploy(request)
    if not options.get("quiet"):
        warn(summary(request.stack, Counter(each.action for each in answer.actions)))
    for text in answer.warnings:
        warn(f"warning: {text}")
    revision = answer.stack_revision
    if revision is not None and revision.state == "pre_deploy":
        if options.get("detach"):
            click.echo(f"Revision {revision.number} of {request.stack} starts with its pre_deploy commands")
            return
        await rollout.pre_deploy(client, revision, options)
    for line in filter(None, map(action_line, answer.actions)):
        click.echo(line)
    if all(each.action == "unchanged" for each in answer.actions):
        click.echo(f"Stack {request.stack} is up to date")
    else:
        await _warn_of_nodes(client)
    if options.get("detach"):
        return
    if revision is not None:
        await rollout.follow(client, revision, options)
    elif ids := await waited_for(client, request, answer):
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
    """Build one image and return its id. Its whole output is shown at a verbose log level, its end when it fails."""
    from cli.builds.submit import build_on, request_for
    from cli.commands.image import nodes_say
    from cli.output.activity import activity, is_interactive

    if not quiet and (_verbose() or not is_interactive()):
        click.echo(f"Building {build.image}", err=True)
    if len(build.platforms) > 1:
        warn(f"warning: services.{build.service}.build.platforms: building only for the node's own platform")
    asked = request_for(build)
    lines: deque[str] = deque(maxlen=20)
    clock = current_app().clock
    started = clock.monotonic()
    try:
        if quiet or _verbose():
            return (
                await build_on(client, asked, node, lines.append if quiet else nodes_say(False, build.image))
            )["id"]
        async with activity(f"Building {build.image}", clock) as show:

            def say(line: str) -> None:
                lines.append(line)
                show(line)

            answer = await build_on(client, asked, node, say)
        if is_interactive():
            click.echo(f"Built {build.image} in {clock.monotonic() - started:.1f} s", err=True)
        return answer["id"]
    except PyswarmError as error:
        output = "".join(f"\n  {line}" for line in lines)
        raise type(error)(f"services.{build.service}.build: {error}{output}") from None


def _verbose() -> bool:
    """Return whether to show build output, which --log-level info or debug enables."""
    return current_app().log_level in ("debug", "info")


# ------------------------------------------------------------------------------------------- plan, config


@stack.command()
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
        images = ", ".join(sorted({each.image for each in specs.builds}))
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


@stack.command()
@files_option
@click.option(
    "--env-file",
    "env_files",
    multiple=True,
    metavar="FILE",
    help="Read variables from this file instead of .env.",
)
@click.option("--profile", "profiles", multiple=True, help="Enable a profile.")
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


# ------------------------------------------------------------------------------------------- looking


async def suggestion(client: Client, name: str) -> str:
    """Return ` (did you mean shop?)` if another stack has a similar name, and "" otherwise."""
    return did_you_mean(name, sorted((await client.stacks()).keys() - {name}))


@stack.command("ls")
@format_option
@quiet_option("Only display stack names.")
@read_only
async def list_stacks(client: Client, format: str, quiet: bool) -> None:
    """List stacks."""
    counts = await client.stacks()
    shown = [
        row(Name=name, Services=str(counts[name]), Orchestrator="Swarm", Namespace="")
        for name in sorted(counts, key=human.natural)
    ]
    click.echo(formatted(shown, STACKS, format, quiet), nl=False)


@stack.command()
@stack_argument
@filter_option
@format_option
@quiet_option()
@read_only
async def services(client: Client, name: str, filters: tuple[str, ...], format: str, quiet: bool) -> None:
    """List the services in the stack."""
    found, counts = await client.counted([("label", f"{STACK_LABEL}={name}")])
    if not found:
        warn(
            f"Nothing found in stack: {name}{await suggestion(client, name)}"
        )  # not an error in Docker, except for `stack ps`
        return
    if filters:
        matching = {each.id for each in await client.services(values.filters(filters))}
        found = [each for each in found if each.id in matching]
    click.echo(formatted(rows.services(found, counts), rows.SERVICES, format, quiet), nl=False)


@stack.command()
@stack_argument
@task_options
@read_only
async def ps(
    client: Client,
    name: str,
    filters: tuple[str, ...],
    **shown: Any,
) -> None:
    """List the tasks in the stack."""
    label = [("label", f"{STACK_LABEL}={name}")]
    tasks = await client.tasks(label)
    if not tasks and not await client.services(label):
        raise NotFound(f"nothing found in stack: {name}{await suggestion(client, name)}")
    if filters:
        matching = {each.id for each in await client.tasks(values.filters(filters))}
        tasks = tuple(each for each in tasks if each.id in matching)
    await show_tasks(client, tasks, **shown)


# ------------------------------------------------------------------------------------------- rm


@stack.command("rm")
@click.argument("names", nargs=-1, required=True, metavar="STACK...", shell_complete=complete_stacks())
@click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for stack removal.")
@click.option("--timeout", type=DURATION, help="Give up waiting after this time, with exit code 1.")
@connected
async def remove(client: Client, names: tuple[str, ...], detach: bool, timeout: float | None) -> None:
    """Remove one or more stacks, and wait until their tasks have stopped."""
    for name in names:
        check_name(name)
    removed: list[str] = []
    for name in names:
        try:
            answer = await client.remove_stack(name)
        except NotFound:
            warn(f"Nothing found in stack: {name}{await suggestion(client, name)}")
            continue
        for action in answer.actions:
            click.echo(action_line(replace(action, action="remove")))
        removed.append(name)
    if not detach:
        for name in removed:
            await until_gone(client, name, timeout)
