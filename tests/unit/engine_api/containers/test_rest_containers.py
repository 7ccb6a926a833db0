"""Containers, images and builds over HTTP, with real manager state and scripted node replies."""

import asyncio
import base64
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from engine_api.buildkit.pb import messages_pb2 as pb
from engine_api.http.frames import framed
from node_agent.images.store.registry import access_refused
from pyswarm.api import ExecOutputMessage, LogMessage
from pyswarm.errors import ManifestUnknown, NotFound, PermissionDenied, Unavailable
from pyswarm.objects import Task, TaskState, TaskStatus
from pyswarm.transport.rpc import Peer
from tests.archives import tar_of
from tests.unit.cli_manager import ScriptedStreams
from tests.unit.docker_engine import world
from tests.unit.rest_client import Rest, rest_over

IMAGE = {
    "Id": "sha256:abc",
    "Created": "2026-01-02T03:04:05Z",
    "RepoTags": ["web:latest"],
    "Config": {"Volumes": {"/data": {}}},
}
WEB: dict[str, Any] = {"Image": "web", "Cmd": ["serve"], "HostConfig": {"NetworkMode": "default"}}


def _answers(rest: Rest, **answers: Any) -> None:
    rest.manager.played.answers |= {name.replace("_", "."): answer for name, answer in answers.items()}


async def test_a_container_from_creation_to_removal(rest: Rest) -> None:
    _answers(rest, image_inspect=IMAGE)
    made = await rest("POST", "/v1.50/containers/create?name=c1", WEB, 201)
    taken = await rest("POST", "/containers/create?name=c1", WEB, 409)
    assert f'The container name "/c1" is already in use by container "{made["Id"]}"' in taken["message"]
    assert (
        "Invalid container name (a b)"
        in (await rest("POST", "/containers/create?name=a%20b", WEB, 400))["message"]
    )
    for ref in ("c1", "/c1", made["Id"], made["Id"][:12]):
        shown = await rest("GET", f"/containers/{ref.replace('/', '%2F')}/json")
        assert (shown["Id"], shown["Name"], shown["State"]["Status"]) == (made["Id"], "/c1", "created")
    assert [mount["Destination"] for mount in shown["Mounts"]] == ["/data"]
    assert shown["Mounts"][0]["Name"], "the anonymous volume has a name for the container's lifetime"
    assert made["Id"] not in [each["Id"] for each in await rest("GET", "/containers/json")]
    assert made["Id"] in [each["Id"] for each in await rest("GET", "/containers/json?all=1")]
    await rest("POST", "/containers/c1/rename?name=c2", status=204)
    assert (await rest("POST", "/containers/c2/wait"))["StatusCode"] == 0, (
        "waiting for a container that never started returns 0"
    )
    assert "is not running" in (await rest("POST", "/containers/c2/kill", status=409))["message"]
    assert "No such container: c1" in (await rest("GET", "/containers/c1/json", status=404))["message"]


async def test_a_container_that_has_left_its_last_network_is_connected_again(rest: Rest) -> None:
    _answers(rest, image_inspect=IMAGE)
    on_front = {**WEB, "HostConfig": {"NetworkMode": "front"}}
    await rest("POST", "/containers/create?name=c1", on_front, 201)
    await rest("POST", "/containers/create?name=alone", {**WEB, "HostConfig": {"NetworkMode": "none"}}, 201)
    await rest("POST", "/networks/front/disconnect", {"Container": "c1"}, 200)
    shown = await rest("GET", "/containers/c1/json")
    assert shown["HostConfig"]["NetworkMode"] == "front", "NetworkMode keeps its value from creation"
    await rest("POST", "/networks/front/connect", {"Container": "c1"}, 200)
    assert list((await rest("GET", "/containers/c1/json"))["NetworkSettings"]["Networks"]) == ["front"]
    refused = await rest("POST", "/networks/front/connect", {"Container": "alone"}, 400)
    assert "private (none) mode" in refused["message"]


async def test_a_missing_image_is_reported_in_dockers_wording(rest: Rest) -> None:
    """Docker's client pulls the image when it gets this response, and then retries."""
    _answers(rest, image_inspect=NotFound("no"))
    refused = await rest("POST", "/containers/create", WEB, 404)
    assert refused == {"message": "No such image: web:latest"}
    _answers(rest, image_inspect=IMAGE)
    wrong = {**WEB, "HostConfig": {"NetworkMode": "nowhere"}}
    assert "nowhere not found" in (await rest("POST", "/containers/create", wrong, 400))["message"]


async def test_an_image_of_another_platform_must_be_pulled_again(rest: Rest) -> None:
    _answers(rest, image_inspect={**IMAGE, "Os": "linux", "Architecture": "amd64"})
    for platform in ("linux/amd64", "linux/x86_64", "amd64", "linux"):
        await rest("POST", f"/containers/create?platform={platform}", WEB, 201)
    refused = await rest("POST", "/containers/create?platform=linux/arm64", WEB, 404)
    assert "its platform (linux/amd64) does not match" in refused["message"]


async def test_a_services_containers_cannot_be_changed_directly(rest: Rest) -> None:
    task = (await rest("GET", "/containers/json"))[0]
    refused = await rest("POST", f"/containers/{task['Id']}/rename?name=x", status=409)
    assert "belongs to the service" in refused["message"]
    refused = await rest("DELETE", f"/containers/{task['Id']}", status=409)
    assert "container is running" in refused["message"]


async def test_logs_are_framed(rest: Rest) -> None:
    rest.manager.played.logs = [
        LogMessage(task_id="t", nanos=1, stream="stdout", data=b"one\n"),
        LogMessage(task_id="t", nanos=2, stream="stderr", data=b"two\n"),
    ]
    task = (await rest("GET", "/containers/json?all=1"))[0]
    async with rest.http.get(f"/containers/{task['Id']}/logs?stdout=1&stderr=1") as response:
        assert await response.read() == framed("stdout", b"one\n") + framed("stderr", b"two\n")


async def test_a_build_of_version_2_reports_in_buildkits_format(rest: Rest) -> None:
    _answers(rest, image_build={"id": "f" * 64})
    async with rest.http.post("/build?version=2", data=bytes(1024)) as response:
        *traces, result = [json.loads(line) for line in (await response.text()).splitlines()]
    assert result == {"id": "moby.image.id", "aux": {"ID": "sha256:" + "f" * 64}}
    (step,) = pb.StatusResponse.FromString(base64.b64decode(traces[-1]["aux"])).vertexes
    assert (step.name, step.HasField("completed")) == ("exporting to image", True)
    await rest("POST", "/build?version=2&session=abc", status=400)


async def test_a_build_is_printed_as_docker_prints_it(rest: Rest) -> None:
    _answers(rest, image_build={"id": "f" * 64})
    context = tar_of({"Dockerfile": b""})
    query = {"t": "web", "buildargs": json.dumps({"A": "1"}), "nocache": "1", "networkmode": "default"}
    async with rest.http.post("/build", params=query, data=context) as response:
        lines = [json.loads(line) for line in (await response.text()).splitlines()]
    assert lines == [
        {"stream": "doing image.build\n"},
        {"aux": {"ID": "sha256:" + "f" * 64}},
        {"stream": f"Successfully built {'f' * 12}\n"},
        {"stream": "Successfully tagged web:latest\n"},
    ]
    assert rest.manager.played.received == context
    assert rest.manager.played.asked[-1] == (
        "image.build",
        {
            "context": "-",
            "tags": ["web:latest"],
            "args": {"A": "1"},
            "no_cache": True,
            "mark_errors": True,
        },
    )


async def test_images_are_found_by_name(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        rows = [
            {"Id": "1", "RepoTags": ["web:1", "api:1"], "Labels": {}},
            {"Id": "2", "RepoTags": [], "Labels": {"a": "b"}},
        ]
        _answers(rest, image_ls=rows, image_inspect=NotFound("no"))
        for key, value, tags in (
            ("reference", "web", ["web:1"]),
            ("dangling", "true", []),
            ("label", "a=b", []),
        ):
            query = {"filters": json.dumps({key: [value]})}
            async with rest.http.get("/images/json", params=query) as response:
                assert [each["RepoTags"] for each in await response.json()] == [tags]
        gone = await rest("GET", "/images/team/web:2/json", status=404)
        assert gone["message"] == "No such image: team/web:2"


async def test_an_early_pull_failure_is_an_http_error_and_a_later_one_a_stream_line(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        _answers(rest, image_pull=NotFound("no such repository"), image_push=access_refused("x", "denied"))
        refused = await rest("POST", "/images/create?fromImage=web&tag=1", status=404)
        assert refused["message"] == "no such repository"
        async with rest.http.post("/images/web/push?tag=1") as response:
            lines = [json.loads(line) for line in (await response.text()).splitlines()]
        assert (
            lines[-1]["error"]
            == "registry x refused access: denied (run `pyswarm login x` or `docker login x`)"
        )
        assert "specify an image" in (await rest("POST", "/images/create", status=400))["message"]


@pytest.mark.parametrize(
    ("error", "words"),
    [
        (ManifestUnknown("any wording"), "manifest for web:1 not found: "),
        (
            PermissionDenied("registry r refused access"),
            "pull access denied for web, repository does not exist",
        ),
    ],
)
async def test_an_image_that_cannot_be_pulled_is_not_found_in_dockers_wording(
    rest: Rest, error: Exception, words: str
) -> None:
    _answers(rest, image_pull=error)
    assert words in (await rest("POST", "/images/create?fromImage=web&tag=1", status=404))["message"]


async def test_a_container_shows_its_image_with_the_requested_digest(rest: Rest) -> None:
    _answers(rest, image_inspect=IMAGE)
    pinned = f"web@sha256:{'a' * 64}"
    await rest("POST", "/containers/create?name=c1", {**WEB, "Image": pinned}, 201)
    assert (await rest("GET", "/containers/c1/json"))["Config"]["Image"] == pinned


async def test_an_attached_client_keeps_receiving_output_after_a_leader_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def cut(self: ScriptedStreams, messages: Any, peer: Any) -> AsyncIterator[ExecOutputMessage]:
        await anext(messages)
        yield ExecOutputMessage(kind="stdout", data=b"one\ntw")
        raise Unavailable("this manager does not lead any more")

    monkeypatch.setattr(ScriptedStreams, "exec", cut)
    async with rest_over(tmp_path, *world(0.0)) as rest, asyncio.timeout(60):
        task = (await rest("GET", "/containers/json"))[0]
        rest.manager.played.logs = [
            LogMessage(task_id=task["Id"], nanos=number, stream="stdout", data=data)
            for number, data in enumerate((b"one\n", b"two\n", b"three\n"), 1)
        ]
        async with rest.http.post(f"/containers/{task['Id']}/attach?stream=1&stdout=1") as response:
            received = await response.read()
    assert received == framed("stdout", b"one\ntw") + framed("stdout", b"o\n") + framed("stdout", b"three\n")


async def test_a_paginated_container_list_equals_the_whole_list(
    rest: Rest, monkeypatch: pytest.MonkeyPatch
) -> None:
    _answers(rest, image_inspect=IMAGE)
    for name in ("c3", "c1", "c4", "c2"):
        await rest("POST", f"/containers/create?name={name}", WEB, 201)

    async def names(query: str, **filters: list[str]) -> list[str]:
        return [each["Names"][0] for each in await rest("GET", f"/containers/json?{query}", **filters)]

    whole = await names("all=1")
    assert len(whole) > 6 and whole[:4] == ["/c2", "/c4", "/c1", "/c3"]
    monkeypatch.setattr("manager.query.PAGE_SIZE", 3)
    monkeypatch.setattr("engine_api.http.lists.BATCH_SIZE", 2)
    assert await names("all=1") == whole
    assert await names("limit=4") == whole[:4]
    assert await names("all=1", before=["c4"], since=[whole[6]]) == whole[2:6]
    await rest("GET", "/containers/json", status=404, before=["nobody"])
    async with rest.http.get("/containers/json?all=1") as response:
        assert response.headers["Transfer-Encoding"] == "chunked"
    await rest("POST", "/containers/c2/rename?name=c5", status=204)
    assert await names("limit=1") == ["/c5"]


async def test_an_image_lookup_is_cached_per_user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ask = AsyncMock(return_value=IMAGE)
    monkeypatch.setattr("pyswarm.remote.node_client.ask", ask)
    task = Task(id="t" * 25, status=TaskStatus(state=TaskState.RUNNING, container_id="t", image_id="abc"))
    async with rest_over(tmp_path, task) as rest:
        for person, asked in (("ann", 1), ("ann", 1), ("bob", 2)):
            monkeypatch.setattr(
                "engine_api.http.request.caller", lambda request, by=person: Peer("admin", by=by)
            )
            await rest("GET", "/containers/json")
            assert ask.call_count == asked


async def test_a_container_that_joins_a_services_volume_gets_a_warning(tmp_path: Path) -> None:
    mount = {"Type": "volume", "Source": "rows", "Target": "/db"}
    service = {"Name": "rows-db", "TaskTemplate": {"ContainerSpec": {"Image": "db", "Mounts": [mount]}}}
    async with rest_over(tmp_path, *world(0.0)) as rest:
        _answers(rest, image_inspect=IMAGE)
        await rest("POST", "/services/create", service)
        created = await rest("POST", "/containers/create", {**WEB, "HostConfig": {"Binds": ["rows:/db"]}})
        assert "several tasks can write to volume rows" in created["Warnings"][0]
