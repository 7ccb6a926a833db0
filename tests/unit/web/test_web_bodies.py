"""Request bodies are limited after decompression, and env files are parsed off the event loop."""

import gzip
import json
import threading

import pytest

from compose import dotenv
from tests.unit.web_client import web_client_over
from web.routes.variables import parse_variables

VARIABLES = "/api/stacks/shop/variables"


async def post_gzip(ui, path, data):
    headers = {"Origin": ui.origin, "Content-Encoding": "gzip", "Content-Type": "application/json"}
    async with ui.http.post(path, data=data, headers=headers) as response:
        return response.status, (await response.json()).get("error")


@pytest.mark.parametrize(("path", "kib"), [("/api/session", 16), (VARIABLES, 16 * 1024)])
async def test_a_body_is_limited_after_decompression(tmp_path, path, kib):
    body = gzip.compress(json.dumps({"name": "a" * kib * 1024}).encode(), 1)
    async with web_client_over(tmp_path) as ui:
        assert await post_gzip(ui, path, body) == (413, f"the request body is larger than {kib} KiB")


async def test_an_undecodable_sign_in_is_the_clients_error(tmp_path):
    async with web_client_over(tmp_path, signed_in=False) as ui:
        await ui("POST", "/api/session", {"name": "\ud800"}, status=400)
        status, error = await post_gzip(ui, "/api/session", b"not compressed")
        assert status == 400 and "Content-Encoding" in error


async def test_pasted_variables_have_the_limits_of_an_env_file(tmp_path):
    async with web_client_over(tmp_path) as ui:
        doubling = "A=xxxxxxxxxxxxxxxx\n" + "A=${A}${A}\n" * 22 + "A=1"
        refused = await ui("POST", VARIABLES, {"variables": doubling}, status=400)
        assert refused["error"].startswith("Variables:22:") and "32 MiB" in refused["error"]
        refused = await ui("POST", VARIABLES, {"variables": "#" * 600_000}, status=400)
        assert "larger than 512 KiB" in refused["error"]


async def test_pasted_variables_are_parsed_off_the_event_loop(monkeypatch):
    monkeypatch.setattr(dotenv, "parse_typed", lambda source: threading.current_thread())
    assert await parse_variables("A=1") is not threading.current_thread()
