"""Authentication for the web UI, and protection from other sites."""

import re

import pytest
from aiohttp import WSServerHandshakeError

from tests.unit.web_client import web_client_over
from web.auth import csrf


async def test_a_token_signs_in_one_browser(tmp_path):
    async with web_client_over(tmp_path, signed_in=False) as ui:
        assert (await ui("GET", "/api/session", status=401))["auth"] == "token"
        token = ui.auth.token()
        await ui("POST", "/api/session", {"token": "x" + token}, status=403)
        async with ui.http.post(
            "/api/session", json={"token": token}, headers={"Origin": ui.origin}
        ) as entered:
            cookie = entered.headers["Set-Cookie"]
        assert "HttpOnly" in cookie and "SameSite=Strict" in cookie
        assert (await ui("GET", "/api/session"))["user"]["name"] == "ann"
        ui.http.session.cookie_jar.clear()
        assert "already used" in (await ui("POST", "/api/session", {"token": token}, status=403))["error"]
        await ui("GET", "/api/session", status=401)


async def test_a_new_token_replaces_the_one_before(tmp_path):
    async with web_client_over(tmp_path, signed_in=False) as ui:
        previous = ui.auth.token()
        ui.auth.token()
        await ui("POST", "/api/session", {"token": previous}, status=403)


async def test_signing_out_ends_the_session(tmp_path):
    async with web_client_over(tmp_path) as ui:
        jar = list(ui.http.session.cookie_jar)
        await ui("DELETE", "/api/session")
        ui.http.session.cookie_jar.update_cookies({each.key: each for each in jar})
        await ui("GET", "/api/session", status=401)


async def test_no_data_without_a_session(tmp_path):
    async with web_client_over(tmp_path, signed_in=False) as ui:
        for resource in ui.http.server.app.router.resources():
            for route in resource:
                if route.method == "HEAD" or not resource.canonical.startswith("/api/"):
                    continue
                if resource.canonical == "/api/session" and route.method != "GET":
                    continue
                path = re.sub(r"{\w+}", "x", resource.canonical.replace("{kind}", "secrets"))
                status = 404 if path == "/api/x" else 401
                await ui(route.method, path, {} if route.method == "POST" else None, status=status)


@pytest.mark.parametrize(
    "headers",
    [
        {"Host": "evil.example"},
        {"Origin": "https://evil.example"},
        {"Origin": "null"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": ""},
        {"Sec_Fetch_Site": "cross-site"},
        {"Sec_Fetch_Site": "same-site"},
    ],
)
async def test_a_cross_site_request_changes_nothing(tmp_path, headers):
    async with web_client_over(tmp_path) as ui:
        await ui("POST", "/api/networks", {"name": "mine"}, status=403, **headers)
        assert ui.manager.objects(lambda view: list(view.networks())) == []
        await ui("POST", "/api/networks", {"name": "mine"})


async def test_a_cross_site_request_cannot_read_a_stream(tmp_path):
    async with web_client_over(tmp_path) as ui:
        async with ui.http.ws_connect("/api/state", origin=ui.origin) as socket:
            assert (await socket.receive_json())["snapshot"]
        for origin in ("https://evil.example", None):
            with pytest.raises(WSServerHandshakeError, match="403"):
                await ui.http.ws_connect("/api/state", origin=origin)


async def test_the_content_security_policy_allows_only_the_web_uis_own_code(tmp_path):
    async with web_client_over(tmp_path, signed_in=False) as ui:
        for path in ("/", "/services/web", "/static/main.js", "/api/session", "/static/none.js"):
            async with ui.http.get(path) as response:
                policy = response.headers["Content-Security-Policy"]
                assert "default-src 'none'" in policy and "unsafe" not in policy and "*" not in policy
                assert response.headers["X-Frame-Options"] == "DENY"
                assert response.headers["X-Content-Type-Options"] == "nosniff"
        async with ui.http.get("/") as response:
            text = await response.text()
        assert "<script>" not in text and "style=" not in text and "//" not in text.replace("<!doctype", "")


async def test_only_the_web_uis_own_files_are_served(tmp_path):
    async with web_client_over(tmp_path, signed_in=False) as ui:
        for path in ("/static/..%2fapp.py", "/static/%2fetc%2fpasswd", "/static/app.py"):
            await ui("GET", path, status=404)
        async with ui.http.get("/static/app.css") as first:
            tag = first.headers["ETag"]
        async with ui.http.get("/static/app.css", headers={"If-None-Match": tag}) as again:
            assert again.status == 304


def test_the_local_web_ui_accepts_only_loopback_host_names():
    assert all(map(csrf.loopback_only, ("localhost", "127.0.0.1", "::1")))
    assert not any(map(csrf.loopback_only, ("", "localhost.evil.example", "10.0.0.1")))
