"""Which pulls from Docker Hub wait for each other."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from node_agent.images.transfer.registry_turns import RegistryTurns
from pyswarm.images.references import parse
from pyswarm.plumbing.concurrency import within


@pytest.mark.parametrize(
    ("first", "second", "waits"),
    [
        ("postgres:15", "postgres:16", True),
        ("grafana/loki", "grafana/grafana", True),
        ("postgres", "redis", False),
        ("grafana/loki", "prom/prometheus", False),
    ],
)
async def test_related_images_are_pulled_in_turn_without_using_the_rate_limit(first, second, waits):
    library = Mock(store=Mock(blob_digests=set, refresh=AsyncMock()))
    turns = RegistryTurns(library)

    async def pull():
        async with turns.turn(parse(second), None, ""):
            pass

    async with turns.turn(parse(first), None, ""):
        pulling = asyncio.create_task(pull())
        assert await within(0.3 if waits else 60, asyncio.shield(pulling)) != waits
    await pulling
    assert not library.registry.return_value.mock_calls
