"""`pyswarm deploy --watch`: deploys the project whenever its files change, over one connection."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TypedDict

import click

from cli.app import current_app, warn
from cli.consent import for_next_change
from cli.interrupts import omit_interrupt_note
from cli.output.answers import emit
from cli.output.deploy import changes_anything
from cli.output.errors import error_text
from cli.output.status_line import StatusLine
from cli.releases import watched_paths
from cli.releases.watched_paths import WatchedPaths
from cli.reply import wants_json
from cli.summaries import fetch_summary
from deployer import deployment, events
from deployer.binds.declared import project_path
from deployer.builds.kept_listings import KeptListings
from deployer.deployment import Options
from deployer.file_watch import MAX_DELAY, is_temporary, new_tree
from deployer.loading import Stack
from pyswarm.client import Client
from pyswarm.docker import human
from pyswarm.errors import Invalid, PyswarmError, Unavailable, Unconfirmed, Unreachable
from pyswarm.identity.stack_names import stack_filter
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.plumbing.printable import plain

QUIET_PERIOD = 0.05
"""Seconds without a change before a round starts. It can be short, because a later save starts the round over."""
RETRY_DELAY = 3.0
PATIENCE = 10.0
"""Seconds for which a newer save lets an older build go on. They double whenever that was not enough."""


@dataclass
class _Round:
    """Follows one deploy."""

    status: StatusLine
    show_note: Callable[[str], None]
    is_repeat: bool
    saved: str
    """Names the files that started it."""
    started_at: float = field(default_factory=time.monotonic)
    accepted: asyncio.Event = field(default_factory=asyncio.Event)
    applied: asyncio.Event = field(default_factory=asyncio.Event)
    running_after: float = 0.0
    """The seconds until all new tasks ran. The deploy then still watches that they keep running."""
    interruption: str | None = None
    """What became of the deploy, if it was cancelled."""

    @property
    def age(self) -> float:
        return time.monotonic() - self.started_at

    def on_event(self, event: events.Event) -> None:
        match event:
            case events.Notice(text, level):
                self.show_note(f"{level}: {text}")
            case events.BindDecided(path, text, routine=False) if event.is_missing or not self.is_repeat:
                self.show_note(f"{path}: {text}")
            case events.BuildStarted(image) | events.BuildProgress(image):
                self._show(f"building {image}")
            case events.Uploading(amount):
                self.status.show("sending files:", amount)
            case events.CheckpointStarted():
                self._show("taking a checkpoint")
            case events.PreDeployStarted(service):
                self._show(f"running the pre_deploy command of {service}")
            case events.Accepted():
                self.accepted.set()
            case events.Applied():
                self.applied.set()
                self._show("updating")
            case events.Converging(services) if all(each.verdict == "stable" for each in services):
                self.running_after = self.running_after or self.age
                self._show(f"running after {self.running_after:.1f} s; checking that it stays up")
            case events.Converging():
                self.running_after = 0.0
            case events.Interrupted(text):
                self.interruption = text
            case _:
                pass

    def _show(self, step: str) -> None:
        if sys.stderr.isatty():
            self.status.show(step)


def _names(paths: Collection[str]) -> str:
    names = sorted({Path(path).name for path in paths if not Path(path).is_dir()})
    return plain(human.list_first(names, 1))


class WatchRound(TypedDict):
    at: float
    saved: str
    message: str
    succeeded: bool


class Watch:
    def __init__(
        self,
        load: Callable[[Client], Awaitable[Stack]],
        options_for: Callable[[Stack], Options],
        named: Collection[str | Path],
    ) -> None:
        """`named` are the files and directories to watch even if the project cannot be loaded."""
        self._load, self._options_for = load, options_for
        self._named = watched_paths.of_files(named)
        self._paths = WatchedPaths(self._named)
        self._tree = new_tree(self._named, self._wants, lambda path: self._paths.enters(path))
        self._listings = KeptListings(watched_paths.is_unwatched)
        self._name = ""
        self._round: _Round | None = None
        self._unshipped: set[str] = set()
        self._has_deployed = False
        self._is_loaded = True
        self._notes: set[str] = set()
        self._earlier_notes: set[str] = set()
        self._status = StatusLine(sys.stderr, current_app().clock)

    def _wants(self, path: str) -> bool:
        """A project that does not load may be missing any file."""
        return self._paths.wants(path) or not (self._is_loaded or is_temporary(path))

    async def run(self) -> None:
        """Deploy until cancelled. A cluster that was never reached is an error; later, the connection is retried."""
        try:
            while True:
                try:
                    async with current_app().connection() as client, self._status.ticking():
                        await self._serve(client)
                except PyswarmError as error:
                    if not self._name:
                        raise
                    cause = (
                        "the cluster does not answer"
                        if isinstance(error, Unreachable)
                        else str(error).partition("\n")[0]
                    )
                    self._note_once(f"warning: {cause}; trying again every {RETRY_DELAY:g} s")
                    await asyncio.sleep(RETRY_DELAY)
        finally:
            self._tree.close()
            if self._round and self._round.interruption:  # only newer saves cancelled the earlier rounds
                warn(f"\nInterrupted. {self._round.interruption}")

    async def _serve(self, client: Client) -> None:
        changed: set[str] = set()
        first_save, patience = time.monotonic(), PATIENCE
        self._listings.forget()  # a lost connection may have taken some changes with it
        while True:
            self._listings.note(changed)
            current = self._round = _Round(self._status, self._note_once, self._has_deployed, _names(changed))
            async with run_concurrently(self._tree.batch(QUIET_PERIOD)) as (saved,):
                async with run_concurrently(self._deploy(client, current)) as (deploying,):
                    await until_first(saved, deploying)
                    # A save starts a young round over. An older one gets time, or steady saves would starve it.
                    if not deploying.done() and time.monotonic() - first_save > MAX_DELAY:
                        await self._await(current.accepted, deploying, patience)
                        patience *= 2
                    if current.accepted.is_set():  # its pre_deploy commands would block the next round
                        await self._await(current.applied, deploying, None)
                    is_over = deploying.done() or current.applied.is_set()
                    if deploying.done():
                        await deploying
                    elif is_over:
                        state = (
                            f"running after {current.running_after:.1f} s"
                            if current.running_after
                            else "submitted"
                        )
                        self._say(current, f"{state}, and replaced by a newer save")
                changed = await saved if is_over else changed | await saved
            if is_over:
                first_save, patience = time.monotonic(), PATIENCE

    async def _await(
        self, step: asyncio.Event, deploying: asyncio.Future[None], seconds: float | None
    ) -> None:
        """Wait until the round has taken this step, or has ended."""
        async with run_concurrently(step.wait()) as (taken,):
            await until_first(taken, deploying, timeout=MAX_DELAY)
            if not (taken.done() or deploying.done()):
                self._status.clear()
                warn("note: a newer save waits for this round's build or pre_deploy command")
                await until_first(taken, deploying, timeout=seconds)

    async def _deploy(self, client: Client, current: _Round) -> None:
        try:
            stack = await self._loaded(client)
            options = await asyncio.to_thread(self._options, stack, current.saved)
            client = for_next_change(client) if self._has_deployed else client
            response = await deployment.deploy(client, stack, options, current.on_event)
            seconds, self._has_deployed = current.running_after or current.age, True
            addresses = " ".join(map(str, (await fetch_summary(client, stack.name)).addresses[:3]))
        except Unavailable:
            raise
        except click.Abort:
            self._say(current, "not deployed")
        except Unconfirmed as error:
            self._say(current, f"not deployed: {error_text(error)}")
        except (PyswarmError, OSError) as error:
            self._say(
                current,
                f"{'failed' if current.accepted.is_set() else 'not deployed'} after {current.age:.1f} s: {error}",
            )
        else:
            revision = f" (revision {response.stack_revision.number})" if response.stack_revision else ""
            outcome = "deployed" if changes_anything(response.actions) else "up to date"
            self._say(
                current,
                f"{outcome} in {seconds:.1f} s{revision}{addresses and ': '}{addresses}",
                succeeded=True,
            )
            self._earlier_notes, self._notes = self._notes, set()
            await self._leave_out_data(client, stack)

    async def _loaded(self, client: Client) -> Stack:
        """Load the project, and watch its files before they are read for the deploy."""
        try:
            stack = await self._load(client)
        except Invalid:
            self._is_loaded = False
            raise
        self._is_loaded = True
        if not self._name:
            self._name = stack.name
            omit_interrupt_note()
            warn(
                f"Watching for changes to stack {stack.name} on {current_app().cluster_description}. Ctrl-C ends this."
            )
        if stack.name != self._name:
            raise Invalid(
                f"the project is now named {stack.name}: start the watch again to deploy it as a new stack"
            )
        for warning in stack.load_warnings:
            self._note_once(f"warning: {warning}")
        self._watch(stack)
        return stack

    def _watch(self, stack: Stack) -> None:
        paths = watched_paths.of_stack(stack, self._unshipped)
        paths = replace(paths, files=paths.files | self._named)
        if paths != self._paths:
            self._paths = paths
            self._listings.forget()
            self._tree.watch(paths.roots)

    async def _leave_out_data(self, client: Client, stack: Stack) -> None:
        """Stop watching the binds that became volumes or stay on the node, because a container may write to them."""
        assert stack.project is not None
        with suppress(PyswarmError):
            services = await client.services([stack_filter(stack.name)])
            mounts = [mount for each in services for mount in each.spec.task.container.mounts]
            self._unshipped = {
                mount.project_path or project_path(stack.project, mount.source)
                for mount in mounts
                if not mount.bundle
            }
            self._unshipped -= {mount.project_path for mount in mounts if mount.bundle}
            self._watch(stack)

    def _options(self, stack: Stack, saved: str) -> Options:
        options = self._options_for(stack)
        message = options.release.message or (saved and f"Saved {saved}")
        release = replace(options.release, message=message, from_watch=True)
        # Asking the registries in every round would be slow, and would use up their rate limits.
        resolve = (
            "changed" if self._has_deployed and options.resolve_image == "always" else options.resolve_image
        )
        return replace(options, release=release, resolve_image=resolve, listings=self._listings)

    def _say(self, current: _Round, text: str, *, succeeded: bool = False) -> None:
        self._status.clear()
        if wants_json():
            emit([WatchRound(at=current_app().now(), saved=current.saved, message=text, succeeded=succeeded)])
        else:
            click.echo(f"{time.strftime('%H:%M:%S')} {current.saved}{current.saved and ': '}{text}")

    def _note_once(self, text: str) -> None:
        """Print a note, unless this round or the last successful one has done so."""
        if text not in self._notes and text not in self._earlier_notes:
            self._status.clear()
            warn(text)
        self._notes.add(text)
