"""The `pyswarm stack` commands that read Compose files: `stack deploy`, `stack plan` and `stack config`."""

import os
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
lazy import asyncio
lazy import json

import click
from click.shell_completion import CompletionItem

from cli.app import current_app, reveal_option, show_warning, warn
from cli.completers import complete_stacks
from cli.compose_files import Sources, environment_options, rendered, show_warnings
from cli.consent import for_dry_run, risk_options, will_ask
from cli.lazy import GoCommand, option_set
from cli.output.answers import OwnCommand
from cli.output.deploy import changes_anything, deploy_display
from cli.output.domains import show_addresses
from cli.output.results import HAS_CHANGES, Result
from cli.parsing.parameters import DURATION
from cli.releases import project
from cli.releases.earlier_choice import EarlierChoice
from cli.reply import current_reply, wants_json
from deployer.events import Event, Rehearsed
from pyswarm.api import DeployResponse, PlanReport, Release
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.identity.stack_names import stack_filter
from pyswarm.rules.stacks.checkpoints import is_at_checkpoint
from pyswarm.rules.stacks.revisions import in_progress
lazy from cli.compose.init import offer_init
lazy from cli.output.outcome import ChangedStack, Deployed, conclude, conclude_briefly
lazy from cli.releases.git import deploy_from_git, plan_from_git
lazy from cli.releases.offline_plan import plan_offline
lazy from cli.releases.results import Planned
lazy from cli.releases.watch import Watch, WatchRound
lazy from compose.errors import ComposeErrors
lazy from compose.start import find_files
lazy from deployer import deployment
lazy from deployer.deployment import Deployment, Options
lazy from deployer.git_queries import checked_out
lazy from deployer.loading import Stack
lazy from deployer.plan_report import plan_report
lazy from pyswarm.client import Client
lazy from pyswarm.plumbing.concurrency import run_concurrently

# `Any`: the values of a command's options.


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


def _bind_modes(context: click.Context, parameter: click.Parameter, given: Sequence[str]) -> dict[str, str]:
    pairs = [value.rpartition("=") for value in given]
    if not all(path for path, _, _ in pairs):
        raise click.BadParameter(
            "write PATH=files, PATH=data, PATH=copy, PATH=node, PATH=keep or PATH=replace"
        )
    return {path: mode for path, _, mode in pairs}


def _complete(context: click.Context, parameter: click.Parameter, typed: str) -> list[CompletionItem]:
    """Complete a stack's name if one matches, and a path otherwise."""
    return complete_stacks()(context, parameter, typed) or [CompletionItem(typed, type="file")]


compose_options = option_set(
    click.argument("arguments", nargs=-1, metavar="[FILE... | ./DIR | STACK]", shell_complete=_complete),
    files_option,
    click.option(
        "-p",
        "--project-name",
        default="",
        metavar="NAME",
        help="The stack's name. Default: the file's `name:`, or its directory's name.",
    ),
    environment_options,
    click.option("--project-directory", default="", help="Base directory for relative paths."),
    click.option(
        "--bind",
        multiple=True,
        callback=_bind_modes,
        metavar="PATH=MODE",
        help="What a relative bind mount becomes: files, data, copy or node. Or whether to keep or replace "
        "its files that a container has changed too.",
    ),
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


def _options(options: Mapping[str, Any]) -> Options:
    return Options(
        prune=options["prune"],
        binds=options["bind"],
        resolve_image=options["resolve_image"],
        with_registry_auth=options["with_registry_auth"],
    )


# ------------------------------------------------------------------------------------------- deploy


git_options = option_set(
    click.option("--git", metavar="URL", help="Have the cluster fetch the project from a git repository."),
    click.option(
        "--ref", default="", help="With --git: the branch, tag or commit. Default: the default branch."
    ),
    click.option(
        "--path", default="", metavar="DIR", help="With --git: the project's directory in the repository."
    ),
    click.option(
        "--git-secret",
        default="",
        metavar="SECRET",
        help="With --git: the secret that holds the repository's token or SSH key.",
    ),
    click.option(
        "--privileged/--no-privileged",
        default=False,
        help="With --git: give commits access to other stacks and to the nodes, such as bind mounts.",
    ),
)
_GIT_ONLY = ("ref", "path", "follow", "poll", "previews", "git_secret", "privileged")
_NOT_WITH_GIT = (
    "build",
    "no_build",
    "resolve_image",
    "project_directory",
    "strict",
    "message",
    "bind",
    "renew_anon_volumes",
    "preview",
)

preview_option = click.option(
    "--preview", metavar="NAME", help="Use a separate copy of the stack, with its own URLs and empty volumes."
)


def _refuse_options(names: Sequence[str], problem: str) -> None:
    context = click.get_current_context()
    for name in names:
        if context.get_parameter_source(name) == click.core.ParameterSource.COMMANDLINE:
            raise click.UsageError(f"--{name.replace('_', '-')} {problem}")


@click.command(cls=OwnCommand, events=lambda: WatchRound)
@compose_options
@git_options
@click.option("--follow/--no-follow", default=False, help="With --git: deploy each new commit.")
@click.option(
    "--poll", type=DURATION, help="With --follow: how often to poll (default 1m; 0 disables polling)."
)
@click.option(
    "--previews",
    multiple=True,
    metavar="PATTERN",
    help="With --follow: keep a preview of each branch that matches, such as 'feature/*'; '' for none.",
)
@preview_option
@click.option("--watch", is_flag=True, help="Stay running, and deploy whenever the project's files change.")
@click.option("-d", "--detach/--no-detach", default=False, help="Do not wait for the services to converge.")
@click.option(
    "--dry-run",
    is_flag=True,
    help="Show what would change without changing anything. Fails if the deploy would be refused.",
)
@reveal_option
@click.option("--prune/--no-prune", default=False, help="Prune services that are no longer referenced.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")
@image_options
@click.option(
    "--timeout",
    type=DURATION,
    help="Stop waiting for pre_deploy and the rollout after this time, with exit code 1. "
    "With --git: also the limit for each commit.",
)
@click.option(
    "--no-build", is_flag=True, help="Do not build images, even for services that have a `build` section."
)
@click.option(
    "-V",
    "--renew-anon-volumes",
    is_flag=True,
    help="Restart all services with new anonymous volumes. The previous volumes are not deleted.",
)
@click.option("--atomic", is_flag=True, help="Undo the deploy if it fails or --timeout expires.")
@click.option(
    "--rehearse/--no-rehearse",
    default=False,
    help="First run the release on a temporary copy of the stack's data, and deploy only if it works there. "
    "With --git: for each commit.",
)
@click.option("-m", "--message", default="", help="A description of this deploy, shown by `stack history`.")
@risk_options
def deploy(arguments: Sequence[str], **options: Any) -> Result[Deployed] | Result[Planned] | None:
    """Deploy a new stack or update an existing stack.

    Name Compose files or a project's directory, or nothing for the project in this directory. Docker's form,
    `-c FILE STACK`, works too. With --git, the options that you leave out keep their stored values.
    """
    sources, name = project.split_arguments(arguments, Sources.of(options))
    if not options["dry_run"]:
        _refuse_options(["reveal"], "needs --dry-run")
    if options["git"] is not None:
        _refuse_options((*_NOT_WITH_GIT, "watch"), "cannot be combined with --git")
        options["files"] = sources.files
        if options["dry_run"]:
            return _conclude_dry_run(plan_from_git(name, options, _plan_format()))
        return _with_rehearsal(deploy_from_git(name, options), None)
    _refuse_options(_GIT_ONLY, "needs --git")
    if options["rehearse"] and (options["watch"] or options["preview"] is not None):
        raise click.UsageError("--rehearse cannot be combined with --watch or --preview")
    if name is None and options["preview"] is None and not options["dry_run"] and will_ask():
        offer_init(sources)
    if options["watch"]:
        return _watch(sources, name, options)

    async def work(client: Client, stack: Stack) -> Result[Deployed] | Result[Planned]:
        settings = _deploy_options(stack, options)
        async with nullcontext() if options["dry_run"] else deployment.abandoned_on_error(client, stack.name):
            await project.refuse_foreign_file(client, sources, stack)
        quiet, docker_form = options["quiet"], bool(name and sources.files)
        if options["dry_run"]:
            async with deploy_display(quiet=quiet) as show:
                prepared = await deployment.Deployment.prepare(client, stack, settings, show)
                return await _dry_run(prepared, options["reveal"])
        rehearsed: Rehearsed | None = None

        def on_event(event: Event) -> None:
            nonlocal rehearsed
            if isinstance(event, Rehearsed):
                rehearsed = event
            show(event)

        async with deploy_display(quiet=quiet, hold_routine=True, verify_lines=docker_form) as show:
            response = await deployment.deploy(client, stack, settings, on_event)
        if settings.wait and not quiet:
            return _with_rehearsal(await _conclude_deployed(client, stack, response, docker_form), rehearsed)
        return _with_rehearsal(await _conclude_accepted(client, stack, response, settings.wait), rehearsed)

    return project.run_with_stack(sources, name, options["preview"], work, deploying=not options["dry_run"])


def _with_rehearsal(result: Result[ChangedStack], rehearsed: Rehearsed | None) -> Result[Deployed]:
    assert result.data is not None
    return Result(result.message, Deployed(**result.data, rehearsal=rehearsed), result.text, result.notes)


def _deploy_options(loaded: Stack, options: Mapping[str, Any]) -> Options:
    return replace(
        _options(options),
        build=not options["no_build"],
        renew_anon_volumes=options["renew_anon_volumes"],
        release=_release(loaded, options),
        wait=not options["detach"],
        timeout=options["timeout"],
        repeat_notes=options["dry_run"],
        rehearse=options["rehearse"],
    )


def _watch(sources: Sources, name: str | None, options: Mapping[str, Any]) -> None:
    _refuse_options(("detach", "dry_run", "quiet", "renew_anon_volumes"), "cannot be combined with --watch")
    if "-" in sources.files:
        raise click.UsageError("--watch needs files, and cannot read standard input")
    try:
        files = [*map(Path, sources.files)] or find_files(sources.directory or Path.cwd(), os.environ)
    except ComposeErrors:  # the user may still write one
        files = [Path(sources.directory or Path.cwd())]
    named = [*files, *(file.parent for file in files if file.is_file()), *sources.env_files]

    offer = EarlierChoice()

    async def load(client: Client) -> Stack:
        loader = project.make_loader(sources, name)
        if options["preview"] is None:
            loader = await offer.apply(client, loader)
        stack = await project.load(client, loader, options["preview"])
        if stack.preview is None:
            await project.refuse_foreign_file(client, sources, stack)
        return stack

    def options_for(stack: Stack) -> Options:
        settings = _deploy_options(stack, options)
        return replace(settings, release=replace(settings.release, message=options["message"]))

    async def run() -> None:
        await Watch(load, options_for, named).run()

    asyncio.run(run())


def _deploys_changes(response: DeployResponse) -> bool:
    """A repeated deploy changes nothing itself, but answers for the release that it has joined."""
    revision = response.stack_revision
    return changes_anything(response.actions) or bool(revision and in_progress(revision) and revision.changed)


async def _conclude_deployed(
    client: Client, stack: Stack, response: DeployResponse, docker_form: bool
) -> Result[ChangedStack]:
    changed, revision = _deploys_changes(response), response.stack_revision
    subject = f"Stack {stack.name}" if docker_form else stack.name
    subject = f"Preview {stack.preview.name} of {stack.preview.of}" if stack.preview else subject
    headline = f"{subject} is {'deployed' if changed else 'up to date'}"
    headline += f" (revision {revision.number})" if revision is not None else ""
    if not stack.preview and not any(spec.domains or spec.endpoint.ports for spec in stack.specs.services):
        return await conclude_briefly(client, stack.name, headline, revision=revision and revision.number)
    return await conclude(
        client,
        stack.name,
        headline,
        revision=revision and revision.number,
        wait=True,
        brief=not changed,
        docker_form=docker_form,
        known_notes=response.known_notes,
    )


async def _conclude_accepted(
    client: Client, stack: Stack, response: DeployResponse, waited: bool
) -> Result[ChangedStack]:
    """Print the closing lines for `--detach` and `--quiet`."""
    revision, changed = response.stack_revision, _deploys_changes(response)
    if not waited and revision is not None and revision.state == "pre_deploy":
        first = "a checkpoint" if is_at_checkpoint(revision) else "its pre_deploy commands"
        click.echo(f"Revision {revision.number} of {stack.name} starts with {first}")
    elif not changed:
        click.echo(f"Stack {stack.name} is up to date")
    elif revision and not waited and not changes_anything(response.actions):
        click.echo(f"Stack {stack.name} is up to date")
        warn(f"note: revision {revision.number}, which has these settings, is still being deployed")
    specs = stack.specs.services
    if stack.preview:  # its domains are not those in the files
        specs = [service.spec for service in await client.services([stack_filter(stack.name)])]
    await show_addresses(client, specs, wait=waited, known_notes=response.known_notes)
    progress = "deployed" if waited else "being deployed"
    headline = f"{stack.name} is {progress if changed else 'up to date'}"
    return await conclude_briefly(
        client, stack.name, headline, revision=revision and revision.number, quiet=True
    )


def _release(stack: Stack, options: Mapping[str, Any]) -> Release:
    assert stack.project is not None
    commit, subject = checked_out(Path(stack.project.directory))
    return Release(commit=commit, message=options["message"] or subject, atomic=options["atomic"])


def _plan_format() -> str:
    return "json" if wants_json() else "text"


async def _dry_run(deployment: Deployment, reveal: bool) -> Result[Planned]:
    result = _conclude_dry_run(await plan_report(deployment, _plan_format(), unchanged=False, reveal=reveal))
    if result.error:
        return result
    deployment.client = for_dry_run(deployment.client)  # the plan has the risks
    try:
        await deployment.check()
    except PyswarmError as refusal:
        return replace(result, error=refusal)
    return result


def _conclude_dry_run(report: PlanReport) -> Result[Planned]:
    """The plan's notes say why the deploy would be refused."""
    return replace(_conclude_plan(report), error=Invalid() if report.refused else None)


# ------------------------------------------------------------------------------------------- plan, config


@click.command(cls=OwnCommand)
@compose_options
@git_options
@preview_option
@click.option(
    "--prune/--no-prune", default=False, help="Include the removal of services that are no longer referenced."
)
@click.option(
    "--format", type=click.Choice(("text", "json", "dot", "graph")), default="text", show_default=True
)
@click.option("--unchanged", is_flag=True, help="Also show unchanged objects.")
@reveal_option
@click.option("--detailed-exitcode", is_flag=True, help="Exit with 3 if there are changes.")
@image_options
@click.option(
    "--build", is_flag=True, help="Build the images first, so that changed sources show in the plan."
)
def plan(
    arguments: Sequence[str], format: str, unchanged: bool, detailed_exitcode: bool, **options: Any
) -> Result[Planned]:
    """Show what a deploy would change, field by field, without changing anything.

    If no cluster is configured, the plan is for an empty one, and also shows the start order, ports, domains, builds
    and shipped files.
    """
    sources, name = project.split_arguments(arguments, Sources.of(options))
    if options["git"] is not None:
        _refuse_options(_NOT_WITH_GIT, "cannot be combined with --git")
        report = plan_from_git(name, {**options, "files": sources.files}, format, unchanged=unchanged)
    else:
        _refuse_options(_GIT_ONLY, "needs --git")
        if options["preview"] is not None:
            _refuse_options(["build"], "cannot be combined with --preview")
        if current_app().has_cluster or options["build"] or options["preview"] is not None:
            work = partial(_plan_from_files, options=options, format=format, unchanged=unchanged)
            report = project.run_with_stack(sources, name, options["preview"], work)
        else:
            report = plan_offline(sources, name, _options(options), format)
    return replace(
        _conclude_plan(report), exit_code=HAS_CHANGES if detailed_exitcode and report.has_changes else 0
    )


async def _plan_from_files(
    client: Client, stack: Stack, options: Mapping[str, Any], format: str, *, unchanged: bool
) -> PlanReport:
    async with deploy_display() as show:
        settings = replace(_options(options), repeat_notes=True)
        deployment = await Deployment.prepare(client, stack, settings, show)
        if options["build"]:
            await deployment.build()
    # The client shares these reads with the plan, which would make them in turn.
    async with run_concurrently(client.services(), client.networks(), client.secrets(), client.configs()):
        return await plan_report(
            deployment, format, unchanged=unchanged, built=options["build"], reveal=options["reveal"]
        )


def _conclude_plan(report: PlanReport) -> Result[Planned]:
    current_reply().risks.extend(report.risks)
    for line in report.notes:
        if line.startswith("warning: "):
            show_warning(line.removeprefix("warning: "))
        else:
            warn(line)
    if not wants_json():
        return Result(text=report.text)
    found = Planned(
        **json.loads(report.text), has_changes=report.has_changes, refused=report.refused, notes=report.notes
    )
    return Result(f"{report.stack} {'would change' if report.has_changes else 'is up to date'}", found)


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
    show_warnings((*project.warnings, *project.advice))
    click.echo(rendered(project.canonical(), format), nl=False)
