"""Plans or deploys one git commit. The leader runs this as a child process (`manager.releases.git.follower`).

It reads a `GitJob` from standard input and writes a `GitJobResult` to standard output, and its builds' output to
standard error. All its API calls are made on behalf of the user who connected the repository.
"""

import asyncio
import os
import sys
from dataclasses import replace
from pathlib import Path

from compose.errors import NOWHERE, ComposeErrors, Problem
from compose.files import shown_path
from compose.load import load_name
from deployer.binds import device_volumes
from deployer.binds.content import DiskReader
from deployer.builds.images import log_lines
from deployer.checkout import Checkout
from deployer.deployment import Deployment, Options
from deployer.events import BindDecided, Event, Notice, Rehearsed
from deployer.fetching import fetch_inputs, load_stack
from deployer.inputs import StackInputs
from deployer.loading import Loader, Stack, advise_own_file
from deployer.plan_report import plan_report
from deployer.selection import Part, Selection
from deployer.variables import git_env_files
from pyswarm.api import (
    ALL_RISKS,
    PLAN_ATTEMPT,
    PRIVILEGED_PLAN_ATTEMPT,
    GitJob,
    GitJobResult,
    PlanGitRequest,
    PlanReport,
    Release,
)
from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid, ManifestUnknown, PyswarmError, Unavailable, Unconfirmed
from pyswarm.host import memory_cap
from pyswarm.status.note_codes import NoteCode
from pyswarm.transport.rpc import author_peer
from pyswarm.transport.wire import from_bytes, to_bytes


async def run(job: GitJob) -> GitJobResult:
    source = job.source
    checkout = Checkout(Path(job.checkout), git_env_files(job.inputs))
    author = author_peer(source.author, source.author_id)
    try:
        async with Client(job.control) as client:
            if job.plan is None:
                return await _deploy(
                    client.speaking_for(author).accepting(*source.accepted_risks), job, checkout
                )
            report = await _plan(client.speaking_for(author).accepting(ALL_RISKS), job, checkout, job.plan)
            return GitJobResult(outcome="planned", plan=report)
    except Unconfirmed as error:
        return GitJobResult(
            outcome="broken", error=_with_relative_paths(error, job), refused_risks=error.names
        )
    except (Unavailable, Conflict) as error:
        return GitJobResult(outcome="interrupted", error=_with_relative_paths(error, job))
    except PyswarmError as error:
        lines = (str(error), *_env_file_advice(error, job, checkout), *checkout.advice())
        return GitJobResult(
            outcome="broken",
            error=_with_relative_paths("\n".join(lines), job),
            lacks_image=isinstance(error, ManifestUnknown),
        )
    except Exception as error:
        if not memory_cap.is_reached(error):
            raise
    # Leaving the handler has freed the memory that the traceback held.
    return GitJobResult(
        outcome="broken",
        error=f"preparing the commit takes more than {memory_cap.DESCRIPTION} of memory: split the project, or move "
        "large files into images",
    )


def _with_relative_paths(text: object, job: GitJob) -> str:
    """Return the text with its paths relative to the repository's root."""
    short = str(text).replace(f"{job.checkout}/", "").replace(f"{shown_path(job.checkout)}/", "")
    return short.encode(errors="replace").decode()


def _env_file_advice(error: PyswarmError, job: GitJob, checkout: Checkout) -> list[str]:
    paths = [problem.path for problem in error.problems] if isinstance(error, ComposeErrors) else []
    names = {os.path.relpath(path, checkout.root / job.source.settings.path) for path in checkout.missing}
    needs_values = any(".env_file" in path or path.startswith(("secrets.", "configs.")) for path in paths)
    if names and needs_values and (stack := job.source.preview_of):
        return [f"the branch lacks {', '.join(sorted(names))}: {advise_own_file(stack)}"]
    return [
        f"{name} is not in the repository: supply it with `--env-file {name}` or `--env-file {name}=LOCAL-FILE`"
        for name in sorted(names)
        if any(".env_file" in path for path in paths)
    ]


async def _load(client: Client, job: GitJob, checkout: Checkout) -> Stack:
    """Load the commit's project. It sees neither this process's environment nor files outside the checkout."""
    settings = job.source.settings
    directory, stack_name = checkout.root / settings.path, job.source.preview_of or job.source.id
    loader = Loader(
        [directory / name for name in checkout.compose_files(settings)],
        stack_name=stack_name,
        project_name=stack_name if settings.compose_defaults else "",
        environ={"PWD": str(directory), **job.inputs.variables},
        profiles=settings.profiles,
        disk=checkout,
    )
    if job.source.preview_of:
        inputs = await fetch_inputs(client, stack_name, settings.ref.removeprefix("refs/heads/"))
    else:
        # As under Compose, a variable from `--env-file` reaches only the services that read that file.
        unedited = frozenset(job.inputs.variables).difference(job.inputs.edited)
        inputs = StackInputs(stored=job.inputs.variables, key_owner=stack_name, interpolate_only=unedited)
    stack = await load_stack(client, loader, inputs)
    if not stack.specs.services:
        raise Invalid("the Compose file has no services")
    assert stack.project is not None
    # The leader refuses a preview's privileged build, with advice that suits previews.
    privileged = settings.privileged or bool(job.source.preview_of)
    checkout.check(device_volumes.as_binds(stack.project, stack.specs, running=()), privileged=privileged)
    return replace(
        stack,
        compose_defaults=settings.compose_defaults,
        reader=DiskReader(directory, checkout),
        selection=stack.selection and _as_connected(stack.selection, job),
    )


def _as_connected(selection: Selection, job: GitJob) -> Selection:
    """Return the selection with only those parts as named that the git connection names."""
    unnamed = set(selection.unnamed)
    if not job.source.settings.files:
        unnamed.add(Part.FILES)
    if job.inputs.variables or job.inputs.env_files:
        unnamed.discard(Part.ENV_FILES)
    return replace(selection, unnamed=frozenset(unnamed))


def _without_position(warning: Problem) -> Problem:
    """Leave only the key's path to locate a warning, which would otherwise count as new whenever its line moves."""
    return replace(warning, position=NOWHERE, related=()) if warning.path else warning


def _for_viewers(notice: Notice) -> str:
    """Return a notice's text without the other stacks that this process sees. The stack's viewers read it."""
    note = notice.note
    return note.text if note and note.code == NoteCode.BIND_SEPARATE_FROM_STACKS else notice.text


class _Messages:
    """Collects what a deploy tells its user, who is not attached to this process."""

    def __init__(self, job: GitJob, stack: Stack) -> None:
        assert stack.project is not None
        self._job = job
        files = _with_relative_paths(" and ".join(stack.project.given_files), job)
        self.notes = [f"Using {files} of commit {job.source.preparing[:7]}"]
        problems = stack.load_warnings if job.plan else map(_without_position, stack.load_warnings)
        self.warnings = [_with_relative_paths(text, job) for text in problems]

    def collect(self, event: Event) -> None:
        if lines := log_lines(event):
            sys.stderr.buffer.write(lines)
            sys.stderr.flush()
        elif isinstance(event, Rehearsed):
            self.notes.append(str(event))
        elif isinstance(event, BindDecided):
            self.notes.append(_with_relative_paths(f"{event.path}: {event.text}", self._job))
        elif isinstance(event, Notice) and event.level == "warning":
            self.warnings.append(_with_relative_paths(_for_viewers(event), self._job))
        elif isinstance(event, Notice):
            self.notes.append(_with_relative_paths(f"note: {event.text}", self._job))


def _options(job: GitJob, attempt: str, messages: _Messages | None = None) -> Options:
    source = job.source
    release = Release(
        trigger="git",
        commit=source.preparing,
        message=job.subject,
        commit_author=job.commit_author,
        atomic=True,
        timeout=source.settings.timeout,
        git_attempt=attempt,
        git_notes=tuple(messages.notes) if messages else (),
        git_warnings=tuple(messages.warnings) if messages else (),
        git_given=tuple(sorted(job.plan.connection.inputs.names())) if job.plan else (),
    )
    return Options(
        prune=source.settings.prune,
        with_registry_auth=True,
        logins=job.inputs.logins,
        release=release,
        wait=False,
        repeat_notes=job.plan is not None,
        rehearse=source.settings.rehearse,
    )


async def _deploy(client: Client, job: GitJob, checkout: Checkout) -> GitJobResult:
    """Submit the commit. The leader watches the rollout."""
    stack, attempt = await _load(client, job, checkout), job.source.attempt
    messages = _Messages(job, stack)
    deployment = await Deployment.prepare(client, stack, _options(job, attempt), messages.collect)
    await deployment.make_ready()  # if this stores a generated value, the leader starts the commit over
    await deployment.rehearse()
    deployment.options = _options(job, attempt, messages)
    await deployment.submit()
    return GitJobResult(outcome="deployed", warnings=tuple(messages.warnings))


async def _plan(client: Client, job: GitJob, checkout: Checkout, request: PlanGitRequest) -> PlanReport:
    if request.name_only:
        directory = checkout.root / job.source.settings.path
        files = [directory / name for name in checkout.compose_files(job.source.settings)]
        given = request.connection.inputs  # the stored inputs may be another stack's
        name, is_set = load_name(
            files, environ=given.variables, disk=Checkout(checkout.root, git_env_files(given))
        )
        return PlanReport(stack=name if is_set else request.connection.stack)
    stack = await _load(client, job, checkout)
    messages = _Messages(job, stack)
    attempt = PRIVILEGED_PLAN_ATTEMPT if job.source.settings.privileged else PLAN_ATTEMPT
    deployment = await Deployment.prepare(client, stack, _options(job, attempt), messages.collect)
    report = await plan_report(deployment, request.format, unchanged=request.unchanged, reveal=request.reveal)
    if not report.refused:
        await deployment.check()
    warnings = (f"warning: {text}" for text in messages.warnings)
    return replace(report, notes=(*messages.notes, *warnings, *report.notes), risks=tuple(deployment.risks))


if __name__ == "__main__":
    memory_cap.apply()
    sys.stdout.buffer.write(to_bytes(asyncio.run(run(from_bytes(GitJob, sys.stdin.buffer.read())))))
