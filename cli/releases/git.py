"""Implements the commands that deploy stacks from git repositories: `pyswarm stack deploy --git` and
`pyswarm stack git`."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from pathlib import PurePosixPath
from typing import Annotated, Any, TypedDict

import click

from cli.app import connected, current_app, format_option, quiet_option, read_only, show_warning, warn
from cli.backups.rehearsal import warn_if_rehearsal
from cli.completers import complete_stacks
from cli.consent import risk_options, will_ask
from cli.lazy import LazyGroup
from cli.output.activity import build_activity
from cli.output.answers import OwnCommand
from cli.output.deploy import deploy_display
from cli.output.outcome import ChangedStack, conclude, conclude_briefly
from cli.output.results import Listing, Result, listing
from cli.output.status import deploy_warnings
from cli.output.table import Layout, is_fitted, row
from cli.project import stack_argument
from cli.releases.project import show_target
from deployer import credentials
from deployer.events import if_interrupted
from deployer.rollout import Rollout, continues
from pyswarm.api import (
    BuildEvent,
    ChangeGitRequest,
    ConnectGitRequest,
    PlanGitRequest,
    PlanReport,
    RunningBuild,
)
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Row
from pyswarm.errors import Invalid, NotFound, PyswarmError, Unconfirmed
from pyswarm.objects import GitSettings, GitSource, Reason, StackRevision
from pyswarm.operations.redeploying import redeploy_commit
from pyswarm.operations.volumes.warnings import anonymous_volume_warnings, reporting_left_data
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.protocol import number_of
from pyswarm.remote import releases
from pyswarm.remote.changes import changes
from pyswarm.rules.stacks.git import check_settings
from pyswarm.rules.stacks.names import check_name
from pyswarm.rules.stacks.repositories import (
    CommitStatus,
    commit_status,
    list_warnings,
    state_of,
    with_last_outcome,
)
from pyswarm.rules.stacks.revisions import describe_image_changes
from pyswarm.status.notes import select_new
lazy from cli.releases.git_inputs import read_env_files, with_kept_settings
lazy from cli.releases.webhook import webhook_origin
lazy from compose.load import project_name
lazy from deployer.ownership import name_taken
lazy from pyswarm.client import Client
lazy from pyswarm.specs import ClusterSpec

# `Any`: the values of a command's options.

LAYOUT = Layout(
    columns=("Stack", "Repository", "Ref", "State", "Live", "Commit", "Outcome", "Revision", "Error"),
    others=("Path", "Poll", "Author", "Warnings", "Images"),
    quiet="Stack",
)


class Webhook(TypedDict):
    url: str
    secret: str


def deploy_from_git(stack_name: str | None, options: Mapping[str, Any]) -> Result[ChangedStack]:
    """Connect the stack to a git repository, and show the progress while the repository's current commit is
    deployed."""

    async def work(client: Client) -> Result[ChangedStack]:
        request = await _connection(client, stack_name, options)
        name, settings = request.stack, request.settings
        if settings.rehearse:
            await _refuse_older_managers(client)
        if will_ask():
            await client.expect_commit(request)
        notes = await client.stack_notes(name)
        await client.connect_git(request)
        if settings.follow:
            click.echo(f"Stack {name} follows {settings.ref or 'the default branch'} of {settings.url}")
            if settings.previews:
                click.echo(f"Each branch that matches {' or '.join(settings.previews)} gets a preview")
        return await _show_deploy(client, name, options, notes.known)

    return current_app().run(work)


async def _refuse_older_managers(client: Client) -> None:
    """A leader of 0.10.0 would deploy commits without their rehearsal."""
    for node in await client.nodes():
        if node.manager_status and 0 < number_of(node.description.engine_version) <= number_of("0.10.0"):
            raise Invalid(
                t"manager {node.hostname_or_id} cannot rehearse commits: run `pyswarm upgrade` first"
            )


def plan_from_git(
    stack_name: str | None, options: Mapping[str, Any], format: str = "text", *, unchanged: bool = False
) -> PlanReport:
    """Have the managers plan the repository's current commit, without connecting the stack to it."""

    async def work(client: Client) -> PlanReport:
        connection = await _connection(client, stack_name, options)
        return await client.plan_git(
            PlanGitRequest(
                connection=connection, format=format, unchanged=unchanged, reveal=options["reveal"]
            )
        )

    return current_app().run(work)


async def _connection(
    client: Client, stack_name: str | None, options: Mapping[str, Any]
) -> ConnectGitRequest:
    """Return the request for the options that `deploy` and `plan` share."""
    settings = GitSettings(
        url=options["git"],
        ref=options["ref"],
        path=options["path"],
        files=tuple(filter(None, options["files"])),
        profiles=tuple(filter(None, options["profiles"])),
        secret=options["git_secret"],
        follow=options.get("follow", False),
        poll=GitSettings().poll if options.get("poll") is None else options["poll"],
        timeout=options.get("timeout") or 0.0,
        prune=options["prune"],
        privileged=options["privileged"],
        compose_defaults=stack_name is None,
        previews=tuple(filter(None, options.get("previews", ()))),
        rehearse=options.get("rehearse", False),
    )
    name = stack_name or options["project_name"]
    if name or stack_name is not None:
        check_name(name)
        settings = await with_kept_settings(client, name, settings)
    check_settings(settings if name else replace(settings, previews=()))  # the stack may follow already
    logins = credentials.registry_auths(show_warning) if options["with_registry_auth"] else {}
    inputs = replace(read_env_files(options["env_files"], settings.path), logins=logins)
    stack = await _stack_name(client, ConnectGitRequest(stack=name, settings=settings, inputs=inputs))
    if not name:
        settings = await with_kept_settings(client, stack, settings)
    return ConnectGitRequest(stack=stack, settings=settings, inputs=inputs)


async def _stack_name(client: Client, request: ConnectGitRequest) -> str:
    """Print and return the stack's name. Raises Invalid if it is derived, and another project's stack has it."""
    name, settings = request.stack, request.settings
    if not name:
        unnamed = replace(request, stack=_derived_name(settings))
        name = (await client.plan_git(PlanGitRequest(connection=unnamed, name_only=True))).stack
        await _refuse_other_project(client, name, settings, await client.git_source(name))
    show_target(settings.url, name)
    return name


def _derived_name(settings: GitSettings) -> str:
    """Return the name of the project's directory in a clone of the repository."""
    repository = settings.url.rstrip("/").replace(":", "/").rpartition("/")[2].removesuffix(".git")
    return project_name(PurePosixPath(repository, settings.path).name)


async def _refuse_other_project(
    client: Client, name: str, settings: GitSettings, previous: GitSource | None
) -> None:
    if previous is None:
        if name in await client.stacks():
            raise name_taken(name, "was not deployed from git")
    elif (previous.settings.url, previous.settings.path) != (settings.url, settings.path):
        raise name_taken(name, f"was deployed from {previous.settings.url} {previous.settings.path}".rstrip())


async def _show_deploy(
    client: Client, name: str, options: Mapping[str, Any], known_notes: Sequence[Reason]
) -> Result[ChangedStack]:
    """Show the deploy's progress until the requested commit is live. Raises an error if the commit cannot be deployed,
    or was rolled back."""
    await warn_if_rehearsal(client)
    if options["detach"]:
        return await conclude_briefly(client, name, f"{name} is being deployed", quiet=True)
    quiet, timeout = options["quiet"], options.get("timeout") or None
    warn_once = cache(show_warning)
    earlier = {revision.number for revision in await client.revisions(name) if revision.finished_at}
    async with (
        reporting_left_data(client, warn_once, stack=name),
        deploy_display(quiet=quiet, verify_lines=False) as show,
    ):
        with if_interrupted(show, continues(name)):
            source = await _wait_for_build(client, name, quiet, timeout)
        if not source.revision or source.paused != options.get("paused", False):
            raise PyswarmError(f"the deploy of stack {name} was cancelled")
        if source.notes and not quiet:
            warn("\n".join(source.notes))
        revision = await releases.until(client, name, source.revision, lambda _: True)
        if revision.number not in earlier:  # a deploy that changes nothing shares an earlier revision
            for line in describe_image_changes(revision):
                warn(line)
        await Rollout(client, show, timeout).follow(revision)
        for note in select_new(await anonymous_volume_warnings(client, revision.changed), known_notes):
            warn_once(note.text)
    for text in ((await client.git_source(name)) or source).warnings:
        warn_once(text)
    headline = f"Commit {source.commit[:7]} is live as revision {source.revision} of {name}"
    if quiet:
        return await conclude_briefly(client, name, headline, revision=source.revision)
    return await conclude(client, name, headline, revision=source.revision, known_notes=known_notes)


async def _wait_for_build(client: Client, name: str, quiet: bool, timeout: float | None) -> GitSource:
    """Show the fetch and the builds of the requested commit. Raises an error if they fail or take too long."""
    if any(revision.state == "pre_deploy" for revision in await client.revisions(name)):
        warn(t"Waiting for a deploy's checkpoint or migration; `pyswarm stack cancel {name}` stops it")
    elif not quiet:
        warn("Fetching the repository")
    try:
        async with (
            asyncio.timeout(timeout),
            run_concurrently(*([] if quiet else [_show_builds(client, name)])),
        ):
            source = with_last_outcome(await _wait_for_revision(client, name, quiet))
    except TimeoutError:
        raise PyswarmError(t"timed out before the commit was built\n{continues(name)}") from None
    if source.trouble:
        raise PyswarmError(source.trouble)
    if source.refused_risks:
        raise Unconfirmed(f"commit {source.commit[:7]} is held back: {source.failure}", source.refused_risks)
    if source.failure:
        raise Invalid(f"commit {source.commit[:7]} cannot be deployed: {source.failure}\nNothing was changed")
    return source


async def _show_builds(client: Client, name: str) -> None:
    """Show the progress of the stack's image builds, one build at a time. Polls the managers until cancelled."""

    async def running() -> list[RunningBuild]:
        await asyncio.sleep(releases.POLL)
        with suppress(PyswarmError):  # the deploy continues even if its builds cannot be listed
            return [each for each in await client.builds() if each.stack == name]
        return []

    while True:
        build = next((each for each in await running() if each.current), None)
        if build is None:
            continue
        shown = None
        async with build_activity(f"Building {build.image}", current_app().clock) as show:
            while build is not None:
                if build.current not in (None, shown):
                    shown = build.current
                    show(BuildEvent(kind="started", step=shown))
                show(BuildEvent(kind="output", text=build.last_line))
                build = {each.id: each for each in await running()}.get(build.id)


async def _wait_for_revision(client: Client, name: str, quiet: bool) -> GitSource:
    """Wait until the managers have turned the requested git commit into a new revision of the stack, or have failed to.
    Returns the stack's `GitSource`."""
    shown = ""
    async for source in changes(client, lambda: client.git_source(name), poll=releases.POLL):
        if source is None:
            break
        if source.trouble or not source.requested:
            return source
        if source.preparing not in ("", shown) and not quiet:
            work = "Loading, building and rehearsing" if source.settings.rehearse else "Loading and building"
            warn(f"{work} commit {source.preparing[:7]}")
        shown = source.preparing
    raise NotFound(f"stack {name} was disconnected from its repository")


@click.group(cls=LazyGroup, entries={})
def git() -> None:
    """Manage the git repositories that stacks are deployed from."""


@git.command("ls", cls=OwnCommand)
@format_option
@click.option("--no-trunc", is_flag=True, help="Do not truncate output.")
@quiet_option("Only display stack names.")
@read_only
async def list_sources(
    client: Client, format: str, no_trunc: bool, quiet: bool
) -> Annotated[Result[Listing], LAYOUT]:
    """List the stacks that are deployed from git, with their live and newest commits."""
    full = no_trunc or format in ("json", "yaml")
    rows: list[Row] = []
    footer: list[str] = []
    for source in await client.git_sources():
        history = await client.revisions(source.id)
        images = _describe_images(source, history)
        rows.append(_row(source, commit_status(source, history), images, full, is_fitted(format)))
        footer += (*deploy_warnings(source.id, list_warnings(source)), *images)
    await warn_if_rehearsal(client)
    return listing(rows, LAYOUT, format, quiet, footer if format in ("", "table") and not quiet else ())


def _describe_images(source: GitSource, history: Sequence[StackRevision]) -> Sequence[str]:
    """Describe the images that the newest commit changed. One that changed nothing shares an earlier revision."""
    for revision in history:
        if revision.number == source.revision and revision.commit == source.commit:
            return describe_image_changes(revision)
    return ()


def _row(
    source: GitSource, status: CommitStatus, images: Sequence[str], full: bool, whole_error: bool
) -> Row:
    error, digits = source.trouble or status.error, None if full else 7
    one_line = " ".join(error.split())
    return row(
        Stack=source.id,
        Repository=source.settings.url,
        Ref=source.settings.ref.removeprefix("refs/heads/" if source.preview_of else "") or "HEAD",
        Path=source.settings.path,
        Poll=f"{source.settings.poll:g}s",
        Author=source.author,
        Warnings="; ".join(source.warnings),
        Images="; ".join(images),
        State=f"{state_of(source)} {source.preparing[:7]}".strip(),
        Live=status.live[:digits] + (" (failed)" if status.live_failed else ""),
        Commit=status.newest[:digits],
        Outcome=status.outcome,
        Revision="" if source.preparing else str(source.revision or ""),
        Error=error if full else one_line if whole_error else human.ellipsis(one_line, 60),
    )


@git.command(cls=OwnCommand)
@stack_argument()
@connected
async def pause(client: Client, name: str) -> Result:
    """Stop deploying new commits."""
    await client.change_git(ChangeGitRequest(stack=name, action="pause"))
    return Result(f"New commits of {name} are not deployed", text=name)


@git.command(cls=OwnCommand)
@stack_argument()
@connected
async def resume(client: Client, name: str) -> Result:
    """Resume deploying new commits. A commit that was rolled back is not redeployed."""
    await client.change_git(ChangeGitRequest(stack=name, action="resume"))
    await warn_if_rehearsal(client)
    return Result(f"New commits of {name} are deployed", text=name)


@git.command(cls=OwnCommand)
@stack_argument()
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the deploy.")
@click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")
@risk_options
@connected
async def deploy(client: Client, name: str, **options: Any) -> Result[ChangedStack]:
    """Deploy the latest commit now, even if it failed or was rolled back before."""
    before = await client.git_source(name)
    if before is not None and will_ask():
        await client.expect_commit(ConnectGitRequest(stack=name, settings=before.settings))
    notes = await client.stack_notes(name)
    await client.change_git(ChangeGitRequest(stack=name, action="deploy"))
    return await _show_deploy(
        client, name, {**options, "paused": before is not None and before.paused}, notes.known
    )


async def deploy_running(client: Client, source: GitSource) -> Result[ChangedStack]:
    notes = await client.stack_notes(source.id)
    await redeploy_commit(client, source, asks=will_ask())
    return await _show_deploy(
        client, source.id, {"detach": False, "quiet": False, "paused": source.paused}, notes.known
    )


@git.command(cls=OwnCommand)
@click.argument("name", metavar="STACK", shell_complete=complete_stacks())
@connected
async def disconnect(client: Client, name: str) -> Result:
    """Disconnect a stack from its repository. The stack keeps running."""
    await client.change_git(ChangeGitRequest(stack=name, action="disconnect"))
    return Result(f"{name} is disconnected from its repository", text=name)


@git.command(cls=OwnCommand)
@stack_argument()
@click.option("--rotate", is_flag=True, help="Generate a new webhook secret.")
@connected
async def webhook(client: Client, name: str, rotate: bool) -> Result[Webhook]:
    """Show the webhook URL and secret to enter in the git server's settings."""
    key, info = await client.git_webhook_key(name, rotate=rotate), await client.info()
    spec = info.cluster.spec if info.cluster is not None else ClusterSpec()
    origin, warning = webhook_origin(spec, info.node_addr, await client.domains() if spec.ui_domain else ())
    await warn_if_rehearsal(client)
    if warning:
        show_warning(warning)
    url = f"{origin}/hooks/git/{name}"
    return Result(data=Webhook(url=url, secret=key), text=f"URL:    {url}\nSecret: {key}")
