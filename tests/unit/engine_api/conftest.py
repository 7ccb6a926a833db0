"""Fixtures for the tests of the Engine API."""

import pytest

from tests.unit.docker_engine import world
from tests.unit.rest_client import rest_over


@pytest.fixture
async def rest(tmp_path):
    """A client for the API of the sample cluster."""
    async with rest_over(tmp_path, *world(0.0)) as rest:
        yield rest
