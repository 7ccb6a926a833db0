"""Test fixture: the Engine API over an in-memory store, and a client for it."""

import json
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from aiohttp.test_utils import TestClient, TestServer

from engine_api.app import application
from engine_api.http.request import Backend
from pyswarm.client import Client
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Object
from pyswarm.plumbing.clock import SystemClock
from tests.unit.cli_manager import CliManager


@dataclass
class Rest:
    """`await rest("GET", "/services")` returns the response's JSON. An error fails the test unless `status` expects
    it."""

    manager: CliManager
    http: TestClient[Any, Any]

    async def __call__(
        self, method: str, path: str, body: object = None, status: int = 0, **filters: Sequence[str]
    ) -> Any:
        query = {"filters": json.dumps(filters)} if filters else {}
        async with self.http.request(method, path, json=body, params=query) as response:
            text = await response.text()
            good = response.status == status if status else response.status < 400
            assert good, (method, path, response.status, text)
            return json.loads(text) if response.content_type == "application/json" else text


@asynccontextmanager
async def rest_over(
    directory: Path, *objects: Object, live: bool = False, docker_swarm: bool = False
) -> AsyncGenerator[Rest]:
    """Serve the API of a manager that stores `objects`. With `live`, its reconcilers run too. `docker_swarm` is as in
    NodeConfig."""
    with CliManager(directory, live=live, objects=objects) as manager:
        config = NodeConfig(
            node_id="n" * 25, cluster_id="c" * 25, run_dir=str(directory), docker_swarm=docker_swarm
        )
        async with Client.local(config.socket) as client:
            backend = Backend(client, config, SystemClock())
            async with TestClient(TestServer(application(backend))) as http:
                yield Rest(manager, http)
