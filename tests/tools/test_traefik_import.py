"""Sends the same requests to Traefik and to the proxy of the imported stack, with echo servers in place of the images.

PYSWARM_TRAEFIK_PROJECTS names a directory of other projects, each a folder with `compose.yml` and any `.env`.
`pytest -s` prints the differences. Requests sign in as ann with the password `secret`.
"""

import asyncio
import os
import re
import subprocess
from collections import Counter
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import product
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web

from cli.releases.importing import read_beside
from compose.convert import convert_stack
from compose.errors import Source
from compose.importing.conversion import import_file
from compose.load import load_project
from pyswarm.objects import ProxyTarget, Secret
from tests.integration import proxy_rig
from tests.no_route_out import only_loopback

pytestmark = [pytest.mark.root, pytest.mark.needs("traefik"), pytest.mark.needs("haproxy")]

PROJECTS = Path(os.environ.get("PYSWARM_TRAEFIK_PROJECTS") or Path(__file__).parent / "traefik_projects")
USUAL_ENTRY_POINTS = {80: ("web", "http"), 443: ("websecure", "websecured", "https")}
OWN_HEADERS = {"date", "content-length", "x-forwarded-port", "x-forwarded-server", "accept-encoding", "vary"}
"""Headers that the two proxies set differently, whatever the labels say."""


@dataclass
class Answer:
    status: int
    destination: str = ""
    """The redirect's target, or the service, port and path that got the request."""
    headers: set = field(default_factory=set)


@pytest.mark.parametrize("file", sorted(PROJECTS.glob("*/compose.yml")), ids=lambda file: file.parent.name)
def test_the_imported_stack_answers_as_traefik_does(file, tmp_path):
    with only_loopback():
        kinds = asyncio.run(compare(file, tmp_path))
    print("TOTAL", file.parent.name, dict(kinds))
    assert kinds["same"] and not kinds["opened"] and not kinds["unexplained"]


async def compare(file: Path, scratch: Path) -> Counter[str]:
    imported, before, after = load_both(file, scratch)
    assert any(spec.domains for spec in after.services), "no router was converted"
    labels = {spec.name: {**spec.task.container.labels, **spec.labels} for spec in before.services}
    addresses = {name: f"127.0.1.{number}" for number, name in enumerate(labels, 1)}
    rules = " ".join(value for own in labels.values() for key, value in own.items() if key.endswith(".rule"))
    hosts = sorted(set(re.findall(r"`([\w-]+(?:\.[\w-]+)*)`", rules)))
    prefixes = {prefix.rstrip("/") for prefix in re.findall(r"`(/[\w./-]+)`", rules)}
    paths = ["/", "/a/b?c=d", *(prefix + end for prefix in sorted(prefixes) for end in ("", "/a?b=c", "x"))]
    kinds = Counter[str]()
    async with AsyncExitStack() as stack:
        rig = await stack.enter_async_context(proxy_rig.running(scratch))
        for name, own in labels.items():
            for port in {80, *(int(value) for key, value in own.items() if key.endswith("server.port"))}:
                await web.TCPSite(
                    await runner(stack, partial(echo, f"{name}:{port}")), addresses[name], port
                ).start()
        await web.UnixSite(
            await runner(stack, partial(docker_api, labels, addresses)), scratch / "api"
        ).start()
        await start_traefik(stack, before, labels, scratch, rig.client)
        secrets = tuple(Secret(id=spec.name, spec=spec) for spec in after.secrets)
        targets = {
            name: ProxyTarget(task_id=name, address=address, port=80) for name, address in addresses.items()
        }
        await rig.serve(
            *(
                proxy_rig.service(spec.name, spec.domains, targets[spec.name], secrets=secrets)
                for spec in after.services
                if spec.domains
            ),
            certificates=(proxy_rig.certificate(*hosts),),
        )
        routes = {route.host: route.tls for spec in after.services for route in spec.domains}
        reported = any(note.lost for note in imported.notes)
        for request in product((False, True), hosts, paths, (False, True)):
            old, new = [await ask(rig.client, ports, *request) for ports in ((80, 443), proxy_rig.PORTS)]
            kind = difference(
                old, new, request[2].removesuffix("x") in prefixes, reported and request[1] not in routes
            )
            if request[0] and routes.get(request[1]) == "off" and (old.status, new.status) == (404, 200):
                kind = "HTTP route also served over HTTPS"
            kinds[kind] += 1
            if kind != "same":
                print(
                    kind,
                    request,
                    old.status,
                    old.destination,
                    new.status,
                    new.destination,
                    old.headers ^ new.headers if old.status == new.status else "",
                )
    return kinds


def load_both(file: Path, scratch: Path):
    imported = import_file(Source(str(file), file.read_text()), read_bytes=partial(read_beside, file))
    print(*imported.notes, sep="\n")
    (scratch / "imported.yml").write_text(imported.text)
    load = partial(load_project, project_directory=file.parent, project_name="p", environ={})
    return imported, *(convert_stack(load([path]), "p") for path in (file, scratch / "imported.yml"))


def difference(old: Answer, new: Answer, at_prefix_end: bool, refused: bool) -> str:
    same_destination = old.destination and old.destination == new.destination
    kinds = {
        "same": old == new,
        "kept out of shared caches": replace(old, headers=old.headers | {("cache-control", "private")})
        == new,
        "opened": old.status in (401, 403) and new.status == 200,
        "host reported as not published": refused and new.status == 404,
        "308 for another redirect status": same_destination and new.status == 308,
        "redirect to HTTPS": new.status == 308 and new.destination == "https",
        "whole path segments": at_prefix_end and not same_destination,
    }
    return next((kind for kind, applies in kinds.items() if applies), "unexplained")


async def ask(client, ports, tls: bool, host: str, path: str, signed_in: bool) -> Answer:
    url = f"{'https' if tls else 'http'}://{host}:{ports[tls]}{path}"
    headers = {"Host": host} | ({"Authorization": "Basic YW5uOnNlY3JldA=="} if signed_in else {})
    async with client.get(url, headers=headers, ssl=False, allow_redirects=False) as response:
        if "X-Echo" not in response.headers:
            location = response.headers.get("Location", "")
            return Answer(
                response.status, "https" if not tls and location == f"https://{host}{path}" else location
            )
        both = (*(await response.json()).items(), *response.headers.items())
        encoding = {"content-encoding", "transfer-encoding"}  # Traefik compresses only larger bodies
        kept = {(name.lower(), value) for name, value in both if name.lower() not in OWN_HEADERS | encoding}
        return Answer(response.status, response.headers["X-Echo"], kept)


async def runner(stack: AsyncExitStack, handler) -> web.ServerRunner:
    server = web.ServerRunner(web.Server(handler, handler_cancellation=True), shutdown_timeout=0.1)
    await server.setup()
    stack.push_async_callback(server.cleanup)
    return server


async def echo(name: str, request):
    return web.json_response(dict(request.headers), headers={"X-Echo": name + request.raw_path})


async def docker_api(labels, addresses, request):
    """Describe one container for each service, as far as Traefik's Docker provider reads it."""
    if request.path.endswith("/events"):
        await asyncio.Event().wait()
    name, body = request.path.split("/")[-2], {"ApiVersion": "1.44"}
    if name == "containers":
        body = [{"Id": name} for name in labels]
    elif name in labels:
        network = {"Ports": {"80/tcp": None}, "Networks": {"net": {"IPAddress": addresses[name]}}}
        body = {"Id": name, "Name": name, "State": {"Running": True, "Status": "running"}, "HostConfig": {}}
        body |= {"Config": {"Labels": labels[name]}, "NetworkSettings": network}
    return web.json_response(body, headers={"Api-Version": "1.44"})


async def start_traefik(stack: AsyncExitStack, specs, labels, scratch: Path, client) -> None:
    """Start Traefik with the project's entry points, or the usual ones, and wait until it has read the labels."""
    words = [word for spec in specs.services for word in spec.task.container.args or ()]
    flags = [
        word for word in words if re.match(r"(?i)--(entrypoints|providers\.docker\.(exposed|constr))", word)
    ]
    used = {
        name
        for own in labels.values()
        for key in own
        if key.lower().endswith(".entrypoints")
        for name in own[key].split(",")
    }
    for port, names in USUAL_ENTRY_POINTS.items():
        if not any(flag.endswith(f"address=:{port}") for flag in flags):
            flags.append(f"--entrypoints.{max(names, key=used.__contains__)}.address=:{port}")
    process = await asyncio.create_subprocess_exec(
        "traefik",
        *(flag.replace("address=:", "address=127.0.0.1:") for flag in flags),
        *("--global.checknewversion=false", f"--providers.docker.endpoint=unix://{scratch}/api"),
        *(
            "--api.insecure",
            "--entrypoints.traefik.address=127.0.0.1:9999",
            "--providers.providersthrottleduration=10ms",
        ),
        stdin=subprocess.DEVNULL,
        cwd=scratch,
    )
    stack.push_async_callback(process.wait)
    stack.callback(process.kill)
    async with asyncio.timeout(60):
        while process.returncode is None:
            with suppress(aiohttp.ClientError):
                async with client.get("http://127.0.0.1:9999/api/http/routers") as response:
                    if "@docker" in await response.text():
                        return
            await asyncio.sleep(0.1)
