"""Which clients get a digest to add to a service's image."""

import pytest

from pyswarm.errors import NotFound
from tests.unit.rest_client import rest_over


@pytest.mark.parametrize(
    ("user_agent", "built", "status"),
    [
        ("Go-http-client/1.1", True, 404),
        ("Go-http-client/1.1", False, 200),
        ("Docker-Client/28.5.2 (linux)", True, 200),
    ],
)
async def test_dockers_go_library_gets_no_digest_for_a_built_image(tmp_path, user_agent, built, status):
    async with rest_over(tmp_path, live=True) as rest:
        rest.manager.played.answers["image.resolve"] = {} if built else NotFound("not built here")
        rest.manager.played.answers["image.describe"] = {}
        rest.http.session.headers["User-Agent"] = user_agent
        await rest("GET", "/distribution/web:latest/json", status=status)
