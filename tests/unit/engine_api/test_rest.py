"""The Engine API's common behavior: versions, errors, filters."""

from pathlib import Path

import pytest

from engine_api.http import versions
from engine_api.http.request import read_filters
from pyswarm.errors import Invalid
from tests.unit.rest_client import Rest, rest_over


async def test_a_client_agrees_on_a_version(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        async with rest.http.head("/_ping") as response:
            assert response.status == 200
            assert response.headers["Api-Version"] == versions.text(versions.NEWEST)
            assert response.headers["Ostype"] == "linux"
        for version in ("v1.24", "v1.41", f"v{versions.text(versions.NEWEST)}"):
            assert await rest("GET", f"/{version}/_ping") == "OK"
        new = await rest("GET", "/v1.99/services", status=400)
        assert new["message"].startswith("client version 1.99 is too new. Maximum supported API version is ")
        old = await rest("GET", "/v1.23/services", status=400)
        assert old["message"].startswith(
            "client version 1.23 is too old. Minimum supported API version is 1.24"
        )


async def test_errors_are_json_that_docker_reads(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        async with rest.http.get("/v1.50/services/nope") as response:
            assert response.status == 404
            assert response.headers["Content-Type"] == "application/json"
            assert await response.json() == {"message": "service nope not found"}
        assert "does not serve GET /nope" in (await rest("GET", "/nope", status=404))["message"]
        assert (await rest("DELETE", "/info", status=404))["message"].startswith("page not found")


async def test_services_are_found_by_both_forms_of_filters(rest: Rest) -> None:
    for filters in ('{"name":["web1"]}', '{"name":{"web1":true}}'):
        async with rest.http.get("/services", params={"filters": filters}) as response:
            assert [each["Spec"]["Name"] for each in await response.json()] == ["web10"]


@pytest.mark.parametrize("text", ["x", "[]", '{"name": "web"}', '{"name": 1}', "[" * 100_000])
def test_a_malformed_filter_is_refused(text: str) -> None:
    with pytest.raises(Invalid, match="invalid filter"):
        read_filters(text)
