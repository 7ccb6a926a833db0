"""Reports this node's description to its manager."""

import asyncio
from collections.abc import Awaitable, Callable

from node_agent.report_stream import Reports
from pyswarm.api import SessionMessage, UpdateStatusRequest
from pyswarm.objects import NodeDescription


class DescriptionReports:
    """Sends the node's description with each registration, and again whenever it changes."""

    def __init__(
        self,
        refresh: Callable[[], Awaitable[None]],
        describe: Callable[[], NodeDescription],
    ) -> None:
        """`refresh` reads the files that `describe` needs."""
        self._refresh = refresh
        self._describe = describe
        self._changed = asyncio.Event()
        self._registered: NodeDescription | None = None
        self.reported: NodeDescription | None = None
        """The description last reported in the current session, or None between sessions."""

    def update(self) -> None:
        """Send the managers this node's current description. The session and its streams (exec, logs) continue."""
        self._changed.set()

    async def for_registration(self) -> NodeDescription:
        """Return the description for a new session. Later changes are reported once that session is open."""
        await self._refresh()
        self._changed.clear()
        self._registered = self._describe()
        return self._registered

    async def stream(self, session: SessionMessage) -> Reports:
        self.reported = self._registered
        try:
            while True:
                await self._changed.wait()
                self._changed.clear()
                await self._refresh()
                description = self._describe()
                yield UpdateStatusRequest(session_id=session.session_id, description=description)
                self.reported = description
        finally:
            self.reported = None
