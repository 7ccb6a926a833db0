"""Fixtures for deploys from git."""

import asyncio

import pytest

from tests.unit import cli_manager


@pytest.fixture
def endless_builds(monkeypatch):
    """Make every build print one line and hang. The list holds the builds that are running."""
    builds, command = [], cli_manager.ScriptedStreams.command

    async def hanging(self, messages, peer):
        async for reply in command(self, messages, peer):
            yield reply
            if reply.kind == "events":
                builds.append(reply)
                try:
                    await asyncio.Event().wait()
                finally:
                    builds.pop()

    monkeypatch.setattr(cli_manager.ScriptedStreams, "command", hanging)
    return builds
