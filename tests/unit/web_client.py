"""Test fixture: the web UI's server over an in-memory manager, with a signed-in user."""

import json
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from aiohttp.test_utils import TestClient, TestServer

from pyswarm.client import Client
from pyswarm.objects import Object
from pyswarm.plumbing.clock import SystemClock
from tests.unit.cli_manager import CliManager
from web.app import application
from web.auth.authenticator import TokenAuth


@dataclass
class WebClient:
    """`await ui("GET", "/api/session")` returns the response's JSON. An error fails the test unless `status` expects
    it."""

    manager: CliManager
    http: TestClient[Any, Any]
    auth: TokenAuth

    @property
    def origin(self) -> str:
        return str(self.http.make_url("/")).rstrip("/")

    async def __call__(
        self, method: str, path: str, body: object = None, status: int = 0, **headers: str
    ) -> Any:
        """Send a request. Pass headers as keywords: `Sec_Fetch_Site="cross-site"`. Origin defaults to the web UI's
        own."""
        sent = {"Origin": self.origin} | {name.replace("_", "-"): value for name, value in headers.items()}
        sent = {name: value for name, value in sent.items() if value}
        async with self.http.request(method, path, json=body, headers=sent) as response:
            text = await response.text()
            good = response.status == status if status else response.status < 400
            assert good, (method, path, response.status, text)
            return json.loads(text) if response.content_type == "application/json" else text


@asynccontextmanager
async def web_client_over(
    directory: Path, *objects: Object, live: bool = False, signed_in: bool = True
) -> AsyncGenerator[WebClient]:
    """Serve the web UI of a manager that stores `objects`. With `live`, its reconcilers run too."""
    with CliManager(directory, live=live, objects=objects) as manager:
        async with Client.local(directory / "pyswarm.sock") as client:
            auth = TokenAuth(client, "ann")
            server = TestServer(application(auth, SystemClock()))
            async with TestClient(server) as http:
                ui = WebClient(manager, http, auth)
                if signed_in:
                    await ui("POST", "/api/session", {"token": auth.token()})
                yield ui
