"""A command that runs two event loops prints no traceback for the calls that the first one cancelled."""

import asyncio
from types import SimpleNamespace

from cli.app import App


def test_only_a_delivery_to_a_closed_loop_is_ignored(caplog):
    earlier = asyncio.new_event_loop()
    earlier.close()

    async def deliver(work):
        asyncio.get_running_loop().call_soon(earlier.call_soon_threadsafe, print)
        asyncio.get_running_loop().call_soon(int, "another failure")
        await asyncio.sleep(0)

    App.run(SimpleNamespace(_with_client=deliver), None)
    assert [record.exc_info[0] for record in caplog.records] == [ValueError]
