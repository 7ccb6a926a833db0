"""Defines a report stream, and sends its reports to the leader. The agent's streams are in `reports`."""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing

from pyswarm.api import SessionMessage, UpdateStatusRequest, methods
from pyswarm.errors import Unavailable
from pyswarm.plumbing.retrying import retry
from pyswarm.transport.rpc import Stub

REPORT_RETRY_DELAY = 0.5

Reports = AsyncGenerator[UpdateStatusRequest]
ReportStream = Callable[[SessionMessage], Reports]
"""Yields the reports of one session, given the session's first message.

Each session starts the stream anew, and closes it at its end. A `yield` returns once the leader has stored the report.
"""


async def send_reports(stub: Stub, reports: Reports) -> None:
    async with aclosing(reports):
        async for report in reports:
            await send_report(stub, report)


async def send_report(stub: Stub, report: UpdateStatusRequest) -> None:
    """Send a report until the leader has stored it. Ending the session over a slow disk would end its builds too,
    and heartbeats detect a lost connection or leader."""
    await retry(lambda: stub.unary(methods.UPDATE_STATUS, report), Unavailable, pause=REPORT_RETRY_DELAY)
