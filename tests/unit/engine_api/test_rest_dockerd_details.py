"""Details of the Engine API in which tools rely on dockerd's behaviour."""

import asyncio
import json
import time
from dataclasses import replace

import pytest

from pyswarm import __version__
from pyswarm.errors import NotFound
from pyswarm.objects import AllocatedPool, Cluster, Network, Task, TaskState, TaskStatus
from pyswarm.plumbing.clock import rfc3339_nanos
from pyswarm.remote import node_client
from pyswarm.specs import Driver, IpamPool, NetworkSpec
from tests.unit.cli_manager import NODE
from tests.unit.docker_engine import world
from tests.unit.rest_client import rest_over
from tests.unit.stack_releases import NODES


async def test_a_bridge_shows_only_the_addresses_that_were_asked_for(tmp_path):
    """Terraform and OpenTofu replace a network whose configuration differs from what they sent."""
    spec = NetworkSpec(name="asked", driver=Driver(name="bridge"), ipam=(IpamPool(subnet="10.77.8.0/24"),))
    asked = Network(
        id="a" * 25, spec=spec, vni=4200, pools=(AllocatedPool(subnet="10.77.8.0/24", gateway="10.77.8.1"),)
    )
    pools = (AllocatedPool(subnet="10.0.9.0/24", gateway="10.0.9.1"),)
    chosen = Network(id="b" * 25, spec=replace(spec, name="chosen", ipam=()), vni=4201, pools=pools)
    async with rest_over(tmp_path, asked, chosen) as rest:
        shown = await rest("GET", "/networks/asked")
        assert (shown["IPAM"]["Config"], shown["Options"]) == ([{"Subnet": "10.77.8.0/24"}], {})
        shown = await rest("GET", "/networks/chosen")
        assert shown["IPAM"]["Config"] == [{"Subnet": "10.0.9.0/24", "Gateway": "10.0.9.1"}]


async def test_an_inherited_volume_wins_over_an_anonymous_one(rest):
    rest.manager.played.answers["image.inspect"] = {"Id": "sha256:abc", "Config": {}}
    body = {"Image": "web", "Cmd": ["true"], "Volumes": {"/test": {}}}
    await rest("POST", "/containers/create?name=first", body, status=201)
    inheriting = {**body, "HostConfig": {"VolumesFrom": ["first"]}}
    await rest("POST", "/containers/create?name=second", inheriting, status=201)
    first, second = [
        (await rest("GET", f"/containers/{name}/json"))["Mounts"] for name in ("first", "second")
    ]
    assert [each["Name"] for each in second] == [first[0]["Name"]]


@pytest.mark.parametrize("since", [{"since": "0"}, {}])
async def test_past_events_come_with_since_zero_or_only_until(tmp_path, since):
    async with rest_over(tmp_path, *world(0.0)) as rest, asyncio.timeout(60):
        rest.manager.played.answers |= {"image.inspect": {"Id": "sha256:" + "ab" * 32}, "image.tag": {}}
        await rest("POST", "/images/web/tag?repo=shop&tag=2", status=201)
        async with rest.http.get("/events", params={**since, "until": str(int(time.time()) + 1)}) as response:
            assert [json.loads(line)["Action"] for line in (await response.read()).splitlines()] == ["tag"]


async def test_past_events_end_at_an_until_that_has_passed(tmp_path):
    async with rest_over(tmp_path, *world(0.0)) as rest, asyncio.timeout(60):
        rest.manager.played.answers |= {"image.inspect": {"Id": "sha256:" + "ab" * 32}, "image.tag": {}}
        await rest("POST", "/images/web/tag?repo=shop&tag=before", status=201)
        until = f"{time.time():.6f}"
        await rest("POST", "/images/web/tag?repo=shop&tag=after", status=201)
        async with rest.http.get("/events", params={"until": until}) as response:
            events = map(json.loads, (await response.read()).splitlines())
        assert [each["Actor"]["Attributes"]["name"] for each in events] == ["shop:before"]


async def test_a_detached_exec_reports_its_exit(tmp_path):
    objects = world(0.0)
    task = next(each for each in objects if isinstance(each, Task) and each.status.state == TaskState.RUNNING)
    async with rest_over(tmp_path, *objects) as rest, asyncio.timeout(60):
        rest.manager.played.exec_code = 3
        made = await rest("POST", f"/containers/{task.id}/exec", {"Cmd": ["false"]}, status=201)
        async with rest.http.get("/events", params={"filters": '{"event":["exec_die"]}'}) as response:
            await rest("POST", f"/exec/{made['Id']}/start", {"Detach": True})
            attributes = json.loads(await response.content.readline())["Actor"]["Attributes"]
        assert (attributes["execID"], attributes["exitCode"]) == (made["Id"], "3")


async def test_the_engine_has_a_docker_version_and_pyswarm_is_a_component(tmp_path):
    async with rest_over(tmp_path, Cluster(id="c" * 25), replace(NODES[0], id=NODE)) as rest:
        rest.manager.played.answers["image.ls"] = []
        version, info = await rest("GET", "/version"), await rest("GET", "/info")
    components = {component["Name"]: component["Version"] for component in version["Components"]}
    assert tuple(map(int, version["Version"].split("."))) >= (28, 3, 0)
    assert components == {"Engine": version["Version"], "pyswarm": __version__}
    assert info["ServerVersion"] == version["Version"]


async def test_events_resume_to_the_nanosecond(tmp_path):
    async with rest_over(tmp_path, *world(0.0)) as rest, asyncio.timeout(60):
        rest.manager.played.answers |= {"image.inspect": {"Id": "sha256:" + "ab" * 32}, "image.tag": {}}
        await rest("POST", "/images/web/tag?repo=shop&tag=2", status=201)

        async def times(since: int, until: int) -> list[int]:
            query = {"since": rfc3339_nanos(since), "until": rfc3339_nanos(until)}
            async with rest.http.get("/events", params=query) as response:
                return [json.loads(line)["timeNano"] for line in (await response.read()).splitlines()]

        (tagged,) = await times(0, time.time_ns())
        assert await times(tagged, tagged) == [tagged]
        assert await times(tagged + 1, time.time_ns()) == await times(0, tagged - 1) == []


async def test_a_containers_image_is_found_by_id_on_its_worker(tmp_path, monkeypatch):
    image = {"Id": "sha256:" + "ab" * 32, "Size": 1, "Created": "", "Config": {"Labels": {"from": "image"}}}
    status = TaskStatus(state=TaskState.RUNNING, container_id="t" * 25, image_id="ab" * 32, started_at=1.0)

    async def only_on_worker(client, request, node=""):
        if node != "worker":
            raise NotFound("no such image")
        return image

    monkeypatch.setattr(node_client, "ask", only_on_worker)
    async with rest_over(tmp_path, Task(id="t" * 25, node_id="worker", status=status)) as rest:
        (listed,) = await rest("GET", "/containers/json")
        for name in (listed["ImageID"], "ab" * 32, "ab" * 6):
            assert (await rest("GET", f"/images/{name}/json"))["Id"] == image["Id"]
            await rest("GET", f"/images/{name}/history")
        assert listed["Labels"]["from"] == "image"
        await rest("GET", f"/images/{'cd' * 32}/json", status=404)
        await rest("DELETE", f"/images/{image['Id']}", status=404)
