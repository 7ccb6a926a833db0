"""Every route reports errors as dockerd does: missing objects, wrong types and conflicts.

The requests are generated from the route table, so new routes are covered automatically. The expected statuses are
those of dockerd 28.5, except where it returns 500 for a client's mistake.
"""

import gzip
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from engine_api.app import MAX_JSON, ROUTES
from pyswarm.objects import Cluster
from tests.unit.docker_engine import world
from tests.unit.rest_client import Rest, rest_over

RUNNING = "01" + "t" * 23
"""A container of the service `web`."""
SKIPPED_ROUTES = ("/session", "/grpc", "/metrics", "/distribution", "/images/{name:.+}/push")
"""Routes that use other protocols or contact a registry."""
VALID_REQUESTS: Mapping[str, tuple[str, object]] = {
    "/containers/{id}/rename": ("name=x", None),
    "/containers/{id}/resize": ("h=1&w=1", None),
    "/exec/{id}/resize": ("h=1&w=1", None),
    "/containers/{id}/logs": ("stdout=1", None),
    "/containers/{id}/archive": ("path=/", None),
    "/containers/{id}/exec": ("", {"Cmd": ["true"]}),
    "/images/{name:.+}/tag": ("repo=x", None),
    "/networks/{id}/connect": ("", {"Container": "c1"}),
    "/networks/{id}/disconnect": ("", {"Container": "c1"}),
    **{f"/{noun}/{{id}}/update": ("version=1", {}) for noun in ("nodes", "services", "secrets", "configs")},
}
"""The query and body that make a request valid, apart from the object that it names."""
BODIES = (
    *("/auth", "/networks/create", "/volumes/create", "/containers/create", "/services/create"),
    *(
        "/secrets/create",
        "/configs/create",
        "/swarm/unlock",
        "/swarm/update?version=1",
        "/containers/c1/update",
    ),
    *(
        f"/containers/{RUNNING}/exec",
        "/networks/front/connect",
        "/networks/front/disconnect",
        "/commit?container=c1",
    ),
    *(
        "/services/web/update?version=1",
        "/secrets/password/update?version=1",
        "/nodes/alpha/update?version=1",
    ),
    "/configs/settings/update?version=1",
)
"""The routes that read a JSON object from the body."""
LISTS = (
    "containers/json",
    "images/json",
    *["services", "tasks", "nodes", "networks", "volumes", "secrets", "configs"],
)
PRUNED = ("containers", "images", "networks", "volumes")
IMAGE = {"Id": "sha256:abc", "RepoTags": ["web:latest"], "Config": {}}
C1: dict[str, Any] = {
    "Image": "web",
    "Cmd": ["serve"],
    "HostConfig": {"NetworkMode": "front", "Binds": ["data:/data"]},
}
SERVICE = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": f"web@sha256:{'a' * 64}"}}}
CONFLICTS: tuple[tuple[str, str, object, int], ...] = (
    ("POST", "/containers/create?name=c1", C1, 409),
    ("POST", "/containers/c1/rename?name=c2", None, 409),
    ("POST", "/containers/c1/rename?name=c1", None, 400),
    ("POST", "/containers/c1/rename", None, 400),
    ("POST", "/containers/c1/rename?name=!", None, 400),
    *(
        ("POST", f"/containers/c1/{verb}", None, 409)
        for verb in ("kill", "pause", "unpause", "resize?h=1&w=1")
    ),
    ("POST", "/containers/c1/stop", None, 304),
    ("POST", "/containers/c1/exec", {"Cmd": ["true"]}, 409),
    ("GET", "/containers/c1/top", None, 409),
    ("POST", f"/containers/{RUNNING}/exec", {}, 400),
    ("POST", f"/containers/{RUNNING}/resize", None, 400),
    ("POST", f"/containers/{RUNNING}/resize?h=x&w=1", None, 400),
    ("POST", f"/containers/{RUNNING}/stop?t=x", None, 400),
    ("POST", "/containers/c1/wait?condition=x", None, 400),
    ("GET", "/containers/c1/logs", None, 400),
    ("GET", "/containers/c1/logs?stdout=1&since=x", None, 400),
    ("GET", "/containers/c1/archive", None, 400),
    ("GET", "/containers/json?limit=x", None, 400),
    ("POST", "/containers/create", {}, 400),
    ("POST", "/containers/create", {"Image": "web"}, 400),  # no command
    ("POST", "/containers/create?name=!", C1, 400),
    ("POST", "/containers/create", {"Image": "web", "HostConfig": {"Memory": "x"}}, 400),
    ("POST", "/containers/create", {"Image": "web", "HostConfig": {"Memory": 1}}, 400),
    ("POST", "/containers/c1/update", {"Memory": "x"}, 400),
    ("POST", "/commit", None, 400),
    ("POST", "/networks/create", {"Name": "front", "Driver": "overlay"}, 409),
    ("POST", "/networks/create", {"Name": "host"}, 403),
    ("POST", "/networks/create", {}, 400),
    ("DELETE", "/networks/host", None, 403),
    ("DELETE", "/networks/front", None, 403),
    ("POST", "/networks/front/connect", {"Container": "nope"}, 404),
    ("POST", "/networks/front/connect", {}, 400),
    ("DELETE", "/volumes/data", None, 409),
    ("POST", "/volumes/create", {"Name": "!"}, 400),
    ("POST", "/volumes/create", {"Name": "v", "Driver": "nope"}, 404),
    ("POST", "/services/create", SERVICE, 409),
    ("POST", "/services/create", {}, 400),
    ("POST", "/services/web/update?version=2", SERVICE, 409),
    ("POST", "/services/web/update?version=x", SERVICE, 400),
    ("POST", "/secrets/create", {"Name": "password", "Data": "eA=="}, 409),
    ("POST", "/configs/create", {"Name": "settings", "Data": "eA=="}, 409),
    ("POST", "/secrets/create", {}, 400),
    ("DELETE", "/secrets/password", None, 409),
    ("DELETE", "/configs/settings", None, 409),
    ("DELETE", "/nodes/alpha", None, 409),
    ("POST", "/swarm/init", {}, 503),
    ("POST", "/swarm/join", {}, 503),
    ("GET", "/events?since=x", None, 400),
)


def _missing() -> Iterator[tuple[str, str, object, int]]:
    for route in ROUTES:
        if "{" in route.path and not route.path.startswith(SKIPPED_ROUTES):
            query, body = VALID_REQUESTS.get(route.path, ("", None))
            yield route.method, f"{re.sub('{[^}]*}', 'nope', route.path)}?{query}", body, 404


async def _wrong(rest: Rest, method: str, path: str, body: object, status: int) -> str:
    """Describe what is wrong with the response, or return "" if it is correct."""
    async with rest.http.request(method, path, json=body) as response:
        text = await response.text()
        good = response.status == status
        if status >= 400 and method != "HEAD":
            good = good and response.content_type == "application/json"
            good = good and re.fullmatch(r'{"message":"[^\n]+"}\n', text) is not None
        return "" if good else f"{method} {path} {body}: {response.status}, not {status}: {text}"


async def test_every_route_refuses_as_docker_does(tmp_path: Path) -> None:
    requests = (
        *(("POST", path, 5, 400) for path in BODIES),
        *(("GET", f"/{noun}?filters={text}", None, 400) for noun in LISTS for text in ("x", '{"x":["y"]}')),
        *(("POST", f"/{noun}/prune?filters=x", None, 400) for noun in PRUNED),
        *CONFLICTS,
    )
    async with rest_over(tmp_path, *world(0.0), Cluster(id="c" * 25)) as rest:
        found = [await _wrong(rest, *request) for request in _missing()]
        rest.manager.played.answers |= {"image.inspect": IMAGE, "image.ls": []}
        for name in ("c1", "c2"):
            await rest("POST", f"/containers/create?name={name}", C1, 201)
        found += [await _wrong(rest, *request) for request in requests]
    assert not any(found), "\n".join(filter(None, found))


async def test_a_json_body_is_limited_after_decompression(tmp_path):
    headers = {"Content-Encoding": "gzip", "Content-Type": "application/json"}
    async with rest_over(tmp_path) as rest:
        for data, status in ((gzip.compress(b" " * (MAX_JSON + 1), 1), 413), (b"not compressed", 400)):
            async with rest.http.post("/services/create", data=data, headers=headers) as response:
                assert response.status == status
