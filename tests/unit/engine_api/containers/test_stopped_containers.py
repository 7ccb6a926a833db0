"""What a stopped standalone container refers to: networks, host ports and other containers."""

import socket
from collections.abc import AsyncIterator
from contextlib import aclosing
from pathlib import Path
from typing import Any

import pytest

from engine_api import resumable_streams
from pyswarm.client import Client
from pyswarm.objects import Service, Task
from pyswarm.plumbing.concurrency import run_concurrently
from tests.unit.rest_client import Rest, rest_over


@pytest.fixture
async def rest(tmp_path: Path) -> AsyncIterator[Rest]:
    async with rest_over(tmp_path, live=True) as rest:
        rest.manager.played.answers["image.inspect"] = {"Id": "sha256:abc", "Config": {"Cmd": ["serve"]}}
        await rest("POST", "/networks/create", {"Name": "back"})
        yield rest


async def create(rest: Rest, name: str, endpoint: dict[str, Any] | None = None, **host: Any) -> str:
    body = {
        "Image": "web",
        "HostConfig": {"NetworkMode": "back", **host},
        "NetworkingConfig": {"EndpointsConfig": {"back": endpoint}},
    }
    return (await rest("POST", f"/containers/create?name={name}", body))["Id"]


async def start(rest: Rest, name: str) -> Task:
    """Request a start, and return the task that it creates. No node can run it, so it is removed at once."""
    async with (
        Client.local(rest.manager.run_dir / "pyswarm.sock") as client,
        aclosing(resumable_streams.objects(client, [("type", "service"), ("type", "task")])) as events,
    ):
        await anext(events)  # the container's service: the watch has begun
        async with run_concurrently(rest.http.post(f"/containers/{name}/start")):
            return await anext(event.object.task async for event in events if event.object.task)


async def test_a_removed_network_is_rejoined_by_name(rest: Rest) -> None:
    await create(
        rest, "db", {"Aliases": ["store"], "DriverOpts": {"com.docker.network.endpoint.ifname": "lan0"}}
    )
    await rest("DELETE", "/networks/back", status=204)
    assert "network back not found" in (await rest("POST", "/containers/db/start", status=404))["message"]

    network = await rest("POST", "/networks/create", {"Name": "back"})
    task = await start(rest, "db")
    (attachment,) = task.spec.networks
    assert (attachment.target, attachment.aliases, attachment.interface_name) == (
        network["Id"],
        ("store",),
        "lan0",
    )
    assert task.spec.container.network_mode == ""


async def test_a_refused_removal_leaves_stopped_containers_connected(rest: Rest) -> None:
    await create(rest, "db")
    template = {"ContainerSpec": {"Image": "web"}, "Networks": [{"Target": "back"}]}
    idle = {"Name": "idle", "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 0}}}
    await rest("POST", "/services/create", idle)
    await rest("DELETE", "/networks/back", status=403)
    assert list((await rest("GET", "/containers/db/json"))["NetworkSettings"]["Networks"]) == ["back"]


async def test_a_start_avoids_a_port_that_was_taken_since_the_creation(rest: Rest) -> None:
    bindings = {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "61100-61200"}]}
    id = await create(rest, "web", PortBindings=bindings)
    (chosen,) = rest.manager.objects(lambda view: view.get(Service, id)).spec.endpoint.ports
    with socket.create_server(("127.0.0.1", chosen.published_port)):
        (port,) = (await start(rest, "web")).endpoint.ports
    assert port.published_port in set(range(61100, 61201)) - {chosen.published_port}
    assert (await rest("GET", "/containers/web/json"))["HostConfig"]["PortBindings"] == bindings


@pytest.mark.parametrize("field", ["IpcMode", "PidMode"])
async def test_a_shared_namespace_refers_to_its_owner_by_id(rest: Rest, field: str) -> None:
    owner = await create(rest, "owner", IpcMode="shareable")
    await create(rest, "guest", **{field: "container:owner"})
    assert (await rest("GET", "/containers/guest/json"))["HostConfig"][field] == f"container:{owner}"
