"""Remembers the work that a client's calls have started in the cluster. See `Client.recording`."""

from collections.abc import Awaitable

from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied
lazy from pyswarm.api.lasting_work import LastingWork
lazy from pyswarm.api.methods import Method


class StartedWork:
    """The latest work that goes on if the caller is interrupted."""

    def __init__(self) -> None:
        self.latest: LastingWork | None = None
        self.is_accepted = False
        """Whether the cluster has answered. Until then, the work may or may not have begun."""

    def note_requested(self, work: LastingWork) -> None:
        self.latest, self.is_accepted = work, False

    async def record[RequestT, ResponseT](
        self, method: Method[RequestT, ResponseT], request: RequestT, call: Awaitable[ResponseT]
    ) -> ResponseT:
        """Await the call, and remember the work that its method declares."""
        work = method.leaves(request, None)
        if work is None:
            return await call
        before = self.latest, self.is_accepted
        self.note_requested(work)
        try:
            response = await call
        except Conflict, Invalid, NotFound, PermissionDenied:
            # A refusal starts nothing. After any other error, the leader may have made the change.
            if self.latest is work:  # otherwise a concurrent call has replaced it
                self.latest, self.is_accepted = before
            raise
        self.latest, self.is_accepted = method.leaves(request, response), True
        return response
