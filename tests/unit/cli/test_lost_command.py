"""A script must not start a command again that may still be running, such as a migration."""

from unittest.mock import AsyncMock

import pytest

from cli import exec_streams
from cli.output.errors import describe_failure
from pyswarm.api import ExecStart
from pyswarm.errors import Disconnected


async def test_a_lost_command_is_not_one_to_try_again(monkeypatch):
    monkeypatch.setattr(exec_streams, "_run", AsyncMock(side_effect=Disconnected()))
    with pytest.raises(exec_streams.ConnectionLost, match="was not stopped") as lost:
        await exec_streams.attach(None, ExecStart(task="t", attach=True))
    assert describe_failure(lost.value)[:2] == ("failed", "connection-lost")
