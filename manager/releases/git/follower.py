"""Continuous deployment from git (GitOps): polls the stacks' repositories and deploys their new commits. Runs on the
leader.

Only the time of the next check is kept in memory. A new leader checks every repository immediately, and so restarts
a deploy that was interrupted."""

import asyncio
import hashlib
import itertools
import logging
import math
import os
import shutil
import sys
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from manager.core import child_process
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.notifications import outbox
from manager.notifications.deploys import broken_commit
from manager.releases import deploys, logs, retries, unattended
from manager.releases.git import branches, remote, sources
from manager.releases.git.remote import GitFailed, Head, Remote
from manager.releases.git.replies import Refusal
from pyswarm.api import GitInputs, GitJob, GitJobResult, PlanGitRequest, PlanReport
from pyswarm.errors import Conflict, Invalid, PyswarmError, Unavailable
from pyswarm.identity.stack_kinds import GETS_GIT_INPUTS, StackKind, classify_stack
from pyswarm.identity.stack_names import owner_of, shared_name
from pyswarm.logs.bounded import BoundedLog
from pyswarm.objects import BrokenCommit, Cluster, GitSource, StackPreviews, StackRevision
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.status.stored_phrases import with_phrases
from pyswarm.transport.wire import from_bytes, to_bytes

log = logging.getLogger(__name__)

MAX_CHECKS, MAX_DEPLOYS = 8, 2
"""The maximum numbers of concurrent polls, and of concurrent fetches and builds."""
JOB_TIMEOUT, REHEARSAL_TIMEOUT = 3600.0, 4 * 3600.0
"""Seconds for a commit's builds, and for those together with its rehearsal."""
RETRY_DELAY, QUICK_RETRIES, SLOW_RETRY = 2.0, 3, 60.0
"""A failed check is retried `QUICK_RETRIES` times, with a delay that grows by `RETRY_DELAY` seconds each time. Then its
error is stored for users to see, and it is retried at the poll interval, or every `SLOW_RETRY` seconds if polling is
off."""
MAX_ERROR, MAX_BROKEN = 3000, 10
"""Limits on what a stack's `GitSource` record stores: the length of an error message, and the number of commits
that could not be deployed."""


@dataclass(frozen=True, slots=True)
class Workspace:
    checkouts: Path
    private: Path
    """A directory on a tmpfs, for credentials."""
    control: str
    """The socket on which a child process calls the control API."""


@dataclass(slots=True)
class Preparation:
    """A commit that is being fetched or built."""

    commit: str
    subject: str = ""
    author: str = ""
    log: BoundedLog = field(default_factory=BoundedLog)
    refusal: Refusal | None = None


class GitFollower:
    def __init__(
        self, controller: Controller, factory: ObjectFactory, clock: Clock, workspace: Workspace
    ) -> None:
        self._controller = controller
        self._factory = factory
        self._clock = clock
        self._workspace = workspace
        self._changed = asyncio.Event()
        self._due: dict[str, float] = {}
        """When to check each stack next, by the monotonic clock. A stack without an entry is due. The list of a
        stack's branches is checked apart from its own deploys, under its `shared_name`."""
        self._failures: dict[str, int] = {}
        self._checks = asyncio.Semaphore(MAX_CHECKS)
        self._slots = {kind: asyncio.Semaphore(MAX_DEPLOYS) for kind in StackKind}
        """Previews have slots of their own, so that they never delay production."""
        self._plans, self._plan_numbers = asyncio.Semaphore(MAX_DEPLOYS), itertools.count()
        self.preparations: dict[str, Preparation] = {}
        """The commit that each stack is about to deploy."""

    def check_soon(self, stack: str) -> None:
        """Check the stack's repository as soon as no other check of it is running."""
        self._due.pop(stack, None)
        self._due.pop(shared_name(stack), None)
        self._changed.set()

    def cancel(self, tx: Transaction, stack: str, user: str) -> bool:
        """Stop the stack's fetch or build, and return whether there was one. Its commit is not tried again."""
        source, pending = tx.view.stack(stack).repository, self.preparations.get(stack)
        if source is None:
            return False
        commit = source.preparing or (pending.commit if pending else "")
        if not (source.requested or source.preparing or commit not in ("", source.commit)):
            return False
        source = replace(source, preparing=commit, cancellations=source.cancellations + 1)
        if commit:
            result = GitJobResult(outcome="broken", error=f"it was cancelled by {user or 'an administrator'}")
            source = self._recorder(source.attempt, pending or Preparation(commit), result)(source, tx)
        else:
            trouble = "the requested deploy was cancelled"
            source = with_phrases(replace(source, trouble=trouble), trouble)
        tx.put(sources.idle(source))
        return True

    async def run(self) -> None:
        """Follow all repositories until cancelled."""
        for directory in (self._workspace.checkouts, self._workspace.private):
            await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)
        self._controller.observe(self._observe)
        running: dict[str, tuple[object, asyncio.Task[None]]] = {}
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    self._changed.clear()
                    wanted, ready = await self._controller.read(_wanted)
                    self._due = {stack: at for stack, at in self._due.items() if stack in wanted}
                    self._failures = {stack: n for stack, n in self._failures.items() if stack in wanted}
                    for stack, (connection, task) in list(running.items()):
                        if task.done():
                            del running[stack]
                        elif wanted.get(stack) != connection and not task.cancelling():
                            task.cancel()
                            self._due.pop(stack, None)  # a cancelled check does not schedule the next one
                    now, waiting = self._clock.monotonic(), ready - running.keys()
                    for stack in sorted(each for each in waiting if self._due.get(each, 0.0) <= now):
                        task = group.create_task(self._check(stack))
                        task.add_done_callback(lambda _: self._changed.set())
                        running[stack] = wanted[stack], task
                    soonest = min((self._due[each] for each in ready - running.keys()), default=math.inf)
                    await within(soonest - now if soonest < math.inf else None, self._changed.wait())
        finally:
            self._controller.unobserve(self._observe)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        if any(isinstance(change.obj, (Cluster, GitSource, StackRevision)) for change in changes):
            self._changed.set()
        for _, attempt in (change.of(StackRevision) for change in changes):
            if attempt and attempt.missed_attempts:
                self.check_soon(attempt.stack)  # the check schedules the retry, even if polling is off
        for before, after in (change.of(StackPreviews) for change in changes):
            if (
                before
                and after
                and (before.settings != after.settings or len(after.active) < len(before.active))
            ):
                self.check_soon(shared_name(after.id))  # a waiting branch may now get its preview

    @asynccontextmanager
    async def opened(self, source: GitSource) -> AsyncGenerator[Remote]:
        """Yield a `Remote` for accessing a stack's git repository with its credentials.

        Raises an error if the user who configured the repository may no longer deploy the stack or use those
        credentials.
        """
        owner = await self._controller.read(partial(_owner, source))
        secret = await self._controller.read(
            lambda view: sources.credentials(view, self._factory, owner, self._clock.now())
        )
        settings = replace(owner.settings, ref=source.settings.ref)
        with remote.opened(
            settings, secret, owner.host_keys, self._workspace.private, owner.id
        ) as repository:
            yield repository

    async def plan(self, source: GitSource, request: PlanGitRequest) -> PlanReport:
        """Fetch the source's commit and plan it, apart from any running deploy. Raises GitFailed or Invalid."""
        async with self._plans, self._directory(f"{source.id}/plan-{next(self._plan_numbers)}") as directory:
            async with self.opened(source) as repository:
                commit, subject = await repository.fetch(
                    await self._head(source, repository), directory / "git"
                )
                await repository.check_out(commit, directory / "git", directory / "files")
            result = await self._run_job(
                replace(source, preparing=commit), Preparation(commit, subject), directory / "files", request
            )
        if result.plan is None:
            kind = Invalid if result.outcome == "broken" else Unavailable
            raise kind(
                f"commit {commit[:7]} cannot be deployed: {_shorten(result.error)}\nNothing was changed"
            )
        return replace(result.plan, commit=commit, subject=deploys.one_line(subject))

    async def _head(self, source: GitSource, repository: Remote) -> Head:
        """Return the commit that a user has chosen, or else ask the server for the latest."""
        commit = await self._controller.read(partial(sources.chosen_commit, source))
        return Head(commit, commit) if commit else await repository.head()

    async def _check(self, stack: str) -> None:
        """Poll the stack's repository, and deploy its commit if it is new. Errors are recorded instead of raised, so
        that they stop neither the other stacks nor the leader."""
        self._due[stack] = self._clock.monotonic() + SLOW_RETRY
        with suppress(Unavailable, Conflict):
            source = await self._controller.read(lambda view: view.stack(owner_of(stack)).repository)
            if source is None:
                return
            if stack != source.id:
                await self._check_branches(source)
                return
            try:
                await self._deploy_if_new(source)
            except Exception as error:
                if not isinstance(error, (PyswarmError, OSError)):
                    log.exception("checking the repository of stack %s failed unexpectedly", stack)
                await self._failed(source, str(error) or repr(error))
            else:
                self._failures.pop(stack, None)
                retry_at = await self._controller.read(partial(_retry_time, stack))
                until_retry = math.inf if retry_at is None else max(RETRY_DELAY, retry_at - self._clock.now())
                self._schedule(stack, min(source.settings.poll or math.inf, until_retry))
                if source.preview_of:  # a push during the deploy has requested nothing
                    self.check_soon(shared_name(source.preview_of))
                if source.keeps_commit or source.requested_commit:  # this check has not looked for a push
                    self.check_soon(stack)

    async def _check_branches(self, source: GitSource) -> None:
        """Compare the stack's previews with the repository's branches. If these cannot be read, nothing changes."""

        def write(commits: dict[str, str], existing: Collection[str], tx: Transaction) -> list[str]:
            stored = tx.view.stack(source.id).repository
            return (
                branches.synchronize(tx, stored, commits, existing)
                if stored and stored.settings == source.settings
                else []
            )

        try:
            async with self.opened(source) as repository, self._checks:
                existing = await repository.other_branches()
                commits = await asyncio.to_thread(branches.matching, source.settings, existing)
                if rivals := await self._controller.read(partial(branches.list_rivals, source.id, commits)):
                    async with self._directory(shared_name(source.id)) as directory:
                        newest = await repository.sort_newest_first(rivals, directory)
                    commits = {name: commits[name] for name in (*newest, *commits)}
            for stack in await self._controller.submit(partial(write, commits, existing)):
                if stack not in self.preparations and self._due.get(stack) == math.inf:
                    self.check_soon(stack)
        except (PyswarmError, OSError) as error:  # the stack's own check reports it
            log.info("cannot list the branches of stack %s: %s", source.id, error)
            self._schedule(shared_name(source.id), source.settings.poll or SLOW_RETRY)
        else:
            self._schedule(shared_name(source.id), source.settings.poll or math.inf)

    def _schedule(self, stack: str, seconds: float) -> None:
        if stack in self._due:  # otherwise `check_soon` was called during the check
            self._due[stack] = self._clock.monotonic() + seconds

    async def _failed(self, source: GitSource, error: str) -> None:
        failures = self._failures[source.id] = self._failures.get(source.id, 0) + 1
        if failures <= QUICK_RETRIES:
            self._schedule(source.id, RETRY_DELAY * failures)
            return
        self._schedule(source.id, source.settings.poll or SLOW_RETRY)
        if not source.trouble:
            log.warning("stack %s cannot be deployed from git: %s", source.id, error)
        await self._change(source, partial(_with_error, _shorten(error)))

    async def _change(
        self, source: GitSource, change: Callable[[GitSource, Transaction], GitSource]
    ) -> GitSource:
        """Update the stored `GitSource` and return it. Raises Conflict if a user has replaced or removed it."""

        def write(tx: Transaction) -> GitSource:
            stored = tx.view.stack(source.id).repository
            if stored is None or _connection(stored) != _connection(source):
                raise Conflict(
                    f"the git settings of stack {source.id} were changed or removed meanwhile by another request"
                )
            if (changed := change(stored, tx)) != stored:
                tx.put(changed)
            return changed

        return await self._controller.submit(write)

    async def _needs_deploy(self, source: GitSource, commit: str) -> bool:
        return await self._controller.read(partial(sources.needs_deploy, source, commit, self._clock.now()))

    async def _deploy_if_new(self, source: GitSource) -> None:
        async with self.opened(source) as repository:
            async with self._checks:
                head = await self._head(source, repository)
            if await self._needs_deploy(source, head.commit):
                async with self._preparing(source, head.commit) as (pending, directory):
                    pending.commit, pending.subject = await repository.fetch(head, directory / "git")
                    pending.author = await repository.author(pending.commit, directory / "git")
                    if await self._needs_deploy(source, pending.commit):
                        await self._deploy(source, repository, pending, directory)
                        return
        if source.trouble or source.attempt:
            await self._change(source, lambda now, _: replace(now, trouble="", attempt="", preparing=""))

    @asynccontextmanager
    async def _preparing(self, source: GitSource, commit: str) -> AsyncGenerator[tuple[Preparation, Path]]:
        """List the commit in `preparations`, wait for its turn, and yield it with a directory for its files."""
        stack, slots = source.id, self._slots[_kind_of(source)]
        self.preparations[stack] = Preparation(commit)
        if slots.locked():
            self.preparations[stack].log.write(
                f"Waiting for one of {MAX_DEPLOYS} other deploys from git to finish building: `pyswarm stack git ls` "
                "lists them, and `pyswarm stack cancel STACK` ends one\n".encode()
            )
        try:
            async with slots, self._directory(stack) as directory:
                yield self.preparations[stack], directory
        finally:
            del self.preparations[stack]

    @asynccontextmanager
    async def _directory(self, stack: str) -> AsyncGenerator[Path]:
        """Yield an empty directory in which to check out the stack's repository. A stack always gets the same path, so
        that the node that builds its images can reuse the build context that it cached for that path."""
        self._workspace.checkouts.mkdir(mode=0o700, parents=True, exist_ok=True)
        directory = self._workspace.checkouts / hashlib.sha256(stack.encode()).hexdigest()[:24]
        await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)
        directory.mkdir()
        try:
            yield directory
        finally:
            await asyncio.to_thread(shutil.rmtree, directory, ignore_errors=True)

    async def _deploy(
        self, source: GitSource, repository: Remote, pending: Preparation, directory: Path
    ) -> None:
        commit = pending.commit
        log.info("deploying commit %s of stack %s", commit[:7], source.id)
        source = await self._change(source, partial(_start_attempt, commit))
        if not source.attempt:
            return
        if source.preview_of:  # a push during the fetch found no build to end
            self.check_soon(shared_name(source.preview_of))
        try:
            await repository.check_out(commit, directory / "git", directory / "files")
        except Invalid as error:
            result = GitJobResult(outcome="broken", error=str(error))
        else:
            result = await self._run_job(source, pending, directory / "files")
        if result.outcome == "interrupted":
            raise GitFailed(f"the deployment of commit {commit[:7]} was interrupted: {result.error}")
        if result.outcome == "deployed":
            await self._change(
                source, partial(unattended.with_late_warnings, result.warnings, source.warnings)
            )
        else:
            await self._change(source, self._recorder(source.attempt, pending, result))

    def _recorder(
        self, attempt: str, pending: Preparation, result: GitJobResult
    ) -> Callable[[GitSource, Transaction], GitSource]:
        output = logs.pack_build(self._factory, pending.log.text)
        return partial(
            _with_failure,
            attempt,
            pending.subject,
            result,
            author=pending.author,
            output=output,
            refusal=pending.refusal,
        )

    async def _run_job(
        self, source: GitSource, pending: Preparation, checkout: Path, plan: PlanGitRequest | None = None
    ) -> GitJobResult:
        owner = await self._controller.read(partial(_owner, source))
        inputs = from_bytes(GitInputs, self._factory.unseal(owner.inputs))
        job = GitJob(
            source=sources.without_content(source),
            inputs=inputs if GETS_GIT_INPUTS.holds(_kind_of(source)) else GitInputs(logins=inputs.logins),
            subject=pending.subject,
            commit_author=pending.author,
            checkout=str(checkout),
            control=f"unix:{self._workspace.control}",
            plan=plan,
        )
        environment = {**os.environ, "TMPDIR": str(checkout.parent), "XDG_CACHE_HOME": str(checkout.parent)}
        command = (sys.executable, "-m", "deployer.git_job")
        rehearses = source.settings.rehearse and plan is None
        limit = REHEARSAL_TIMEOUT if rehearses else JOB_TIMEOUT
        try:
            done = await child_process.run(
                command,
                input=to_bytes(job),
                environment=environment,
                timeout=limit,
                on_stderr=pending.log.write,
            )
        except TimeoutError:
            work = "builds and rehearsal" if rehearses else "builds"
            return GitJobResult(outcome="broken", error=f"its {work} took longer than {limit / 60:g} minutes")
        if done.code:
            return GitJobResult(
                error=done.errors[-MAX_ERROR // 2 :] or f"its process ended with code {done.code}"
            )
        return from_bytes(GitJobResult, done.output)


def _shorten(error: str) -> str:
    """Cut a long error in the middle, because its remedy is at the end."""
    return error if len(error) <= MAX_ERROR else f"{error[: MAX_ERROR // 2]}...{error[-MAX_ERROR // 2 :]}"


def _connection(source: GitSource) -> object:
    """Return the settings that a poll of the git repository depends on. A running poll is cancelled if these settings
    change."""
    return source.settings, source.author_id, source.inputs, source.paused, source.cancellations


def _wanted(view: View) -> tuple[dict[str, object], set[str]]:
    """Return two things about the stacks that are deployed from git:
    - For each stack, the settings that a poll of its repository depends on.
    - The names of the stacks whose repository may be polled now.
    """
    found = list(view.all(GitSource))
    listed = {shared_name(each.id): _connection(each) for each in found if each.settings.previews}
    ready = {each.id for each in found if sources.may_start(view, each)}
    ready |= set() if is_rehearsal(view.cluster) else listed.keys()
    return {each.id: _connection(each) for each in found} | listed, ready


def _retry_time(stack: str, view: View) -> float | None:
    source = view.stack(stack).repository
    return sources.retry_time(source, view) if source else None


def _kind_of(source: GitSource) -> StackKind:
    return classify_stack(is_preview=bool(source.preview_of), from_git=True)


def _owner(source: GitSource, view: View) -> GitSource:
    """Return the connection that has the credentials: for a branch's preview, that of its stack."""
    owner = view.stack(source.preview_of).repository if source.preview_of else source
    if owner is None:
        raise GitFailed(f"stack {source.preview_of} was disconnected from its repository")
    return owner


def _start_attempt(commit: str, source: GitSource, tx: Transaction) -> GitSource:
    """Return the stack's `GitSource` record, marked as starting a deploy of `commit`, which has just been fetched.

    During the fetch, the commit may have been deployed already, or automatic deploys may have been paused. The record
    is then marked as idle instead, unless a user has explicitly requested this deploy.
    """
    may_deploy = source.requested or sources.following(source)
    if not may_deploy or not sources.needs_deploy(source, commit, tx.now, tx.view):
        return sources.idle(source)
    return replace(source, attempt=tx.view.new_id(), preparing=commit)


def _with_error(error: str, source: GitSource, tx: Transaction) -> GitSource:
    """Return the stack's `GitSource` record, updated with the `error` from a failed poll of its repository.

    A user may have requested a deploy. That request stays pending for the next poll if the stack has automatic deploys,
    and is dropped otherwise. So is one for a certain commit, which the repository may have lost.
    """
    is_for_latest = not (source.keeps_commit or source.requested_commit)
    requested = source.requested and is_for_latest and sources.following(source)
    return with_phrases(replace(sources.idle(source), trouble=error, requested=requested), error)


def _count_missed_attempts(source: GitSource) -> int:
    """Return `BrokenCommit.missed_attempts` for the attempt that has just found an image missing."""
    if source.preview_of or not sources.following(source):
        return 0
    is_retry = source.failure and source.preparing == source.commit and not source.requested
    return source.broken[-1].missed_attempts + 1 if is_retry else 1


def _with_failure(
    attempt: str,
    subject: str,
    result: GitJobResult,
    source: GitSource,
    tx: Transaction,
    *,
    author: str = "",
    output: bytes = b"",
    refusal: Refusal | None = None,
) -> GitSource:
    """Return the stack's `GitSource` record, updated with the error of a broken commit, and post a notification."""
    if source.attempt != attempt:
        return source
    failure = _shorten(result.error)
    if refusal is not None:
        failure = refusal.put_back(failure)
    ended = sources.with_outcome(source, failure=failure, refused_risks=result.refused_risks)
    if sources.is_redeploy(source):
        return with_phrases(ended, failure)
    log.warning(
        "commit %s of stack %s failed to deploy and is marked as broken: %s",
        source.preparing[:7],
        source.id,
        failure,
    )
    entry = BrokenCommit(
        commit=source.preparing,
        subject=deploys.one_line(subject),
        error=failure,
        at=tx.now,
        author=deploys.one_line(author),
        log=output,
        missed_attempts=_count_missed_attempts(source) if result.lacks_image else 0,
    )
    earlier = (each for each in source.broken if each.commit != entry.commit)
    broken = with_phrases(replace(ended, broken=(*earlier, entry)[-MAX_BROKEN:]), failure)
    if entry.missed_attempts <= 1:  # the first attempt's notification covers the later ones
        retry_seconds = sum(retries.MISSING_IMAGE_DELAYS) if entry.missed_attempts else 0.0
        for reader, channels in outbox.group_by_reader(tx.view):
            outbox.post(tx, broken_commit(reader.render(broken), retry_seconds), channels)
    return broken
