"""Tracks the running image builds, so that the web UI and other clients can show their progress.

The leader relays every build's output from its node to its client, and remembers the current step in memory. A change
of leader aborts the running builds, so nothing is stored."""

from collections.abc import Callable, Generator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from manager.auth.rbac import access_of
from manager.core.controller import Controller
from pyswarm.api import BuildsResponse, Empty, NodeCommand, NodeReply, RunningBuild
from pyswarm.api.node_commands import BuildImage, BuildInSandbox, BuildSubject, read
from pyswarm.images.build_lines import format_heading
from pyswarm.images.current_step import MAX_LINE, CurrentStep
from pyswarm.plumbing.clock import Clock, RandomIds
from pyswarm.transport.rpc import Peer


@dataclass(frozen=True, slots=True)
class BuildTracker:
    controller: Controller
    clock: Clock
    _running: dict[str, tuple[RunningBuild, Peer]] = field(
        default_factory=dict[str, tuple[RunningBuild, Peer]]
    )
    """By id: each build and the caller who started it."""

    async def builds(self, request: Empty, peer: Peer) -> BuildsResponse:
        """Return the running image builds that the caller has started or may view.

        A role in a stack lets the caller view that stack's builds. Builds outside any stack require a cluster-wide
        role."""
        access = await self.controller.read(lambda view: access_of(view, peer, self.clock.now()))
        own_ids = (access.user_id, peer.node_id or access.user_id)  # her identity, and her certificate's id
        return BuildsResponse(
            builds=tuple(
                build
                for build, caller in self._running.values()
                if access.may("viewer", build.stack) or (caller.author_id or caller.node_id) in own_ids
            )
        )

    @contextmanager
    def tracking(self, command: NodeCommand, caller: Peer) -> Generator[Callable[[NodeReply], None]]:
        """Track an image build for the duration of the `with` block.

        Yields a callback. Pass it each of the node's replies to `command`, and it records the build's progress. If
        `command` is not a build, the callback does nothing."""
        if command.verb not in (BuildImage.verb, BuildInSandbox.verb):
            yield lambda _: None
            return
        subject, id = read(BuildSubject, command.args), RandomIds().new_id()
        image = next(map(str, subject.tags), "")
        started = RunningBuild(
            id=id, image=image, stack=subject.stack, node_id=command.node, started_at=self.clock.now()
        )

        current = CurrentStep()

        def note(reply: NodeReply) -> None:
            for event in reply.events:
                current.update(event)
            build = replace(started, last_line=current.last_line)
            if current.step is not None:
                step = replace(current.step, instruction=current.step.instruction[:MAX_LINE])
                build = replace(build, step=format_heading(step), current=step)
            self._running[id] = build, caller

        self._running[id] = started, caller
        try:
            yield note
        finally:
            del self._running[id]
