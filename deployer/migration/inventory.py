"""Reads what Docker runs, on this machine and, through pyswarm's agents, on the others. Changes nothing."""

import asyncio
import json
from collections.abc import Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field, replace

from deployer.migration import container_files
from pyswarm.api.node_commands import CallDocker
from pyswarm.docker import dockerd
from pyswarm.docker.dockerd import Json
from pyswarm.errors import Invalid, NotFound, PyswarmError, Unavailable
from pyswarm.objects import Config, Node, Secret, Service
from pyswarm.remote import node_client
from pyswarm.specs import PROJECT_LABEL
lazy from pyswarm.client import Client

DEFAULT_SOCKET = "/var/run/docker.sock"
TASK_LABEL = "com.docker.swarm.task.id"
SERVICE_ID_LABEL = "com.docker.swarm.service.id"
RUNNING = ("running", "paused", "restarting")
"""The states of a container that has a process, or is about to get one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Engine:
    """The Docker daemon of one machine."""

    name: str
    """The host name of the machine's pyswarm node, or else Docker's name for the machine."""
    socket: str
    node_id: str = ""
    """The machine's pyswarm node; "" if it has none."""
    swarm_id: str = ""
    """The machine's Swarm node; "" if it has none."""
    local: bool = False
    """Whether this is the machine on which the command runs."""

    async def call(self, client: Client | None, method: str, path: str, body: Json = None) -> Json:
        """Send a request to this daemon, and return its JSON response."""
        if self.local:
            return await dockerd.call(self.socket, method, path, body)
        assert client is not None, "other machines are found only through a cluster"
        request = CallDocker(socket=self.socket, method=method, path=path, body=json.dumps(body))
        async with aclosing(node_client.pieces(client, request, node=self.node_id)) as response:
            return dockerd.decoded(b"".join([data async for data in response]))


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """One Docker daemon with its containers and volumes."""

    engine: Engine
    info: Json
    containers: Sequence[Json] = ()
    """The containers as `GET /containers/json` lists them, including stopped ones."""
    volumes: Mapping[str, Json] = field(default_factory=dict[str, Json])
    """The volumes, by name."""
    bind_blockers: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    """The bind mounts whose sources are gone or were replaced, as blockers, by the id of the running container."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Inventory:
    """Docker's objects as its API returns them."""

    machines: Sequence[Machine]
    """The machines whose Docker was read. The machine on which the command runs comes first."""
    networks: Sequence[Json] = ()
    details: Mapping[str, Json] = field(default_factory=dict[str, Json])
    """The Compose containers on this machine and their images, as `docker inspect` shows them, by id."""
    copied_secrets: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    """The paths of the secrets that are not mounts, by the id of the running Compose container."""
    nodes: Sequence[Json] = ()
    services: Sequence[Json] = ()
    tasks: Sequence[Json] = ()
    secrets: Sequence[Json] = ()
    configs: Sequence[Json] = ()
    unreachable: Mapping[str, str] = field(default_factory=dict[str, str])
    """Why Docker could not be read, by the name of the pyswarm node."""

    def machine(self, swarm_id: str) -> Machine | None:
        """Return the machine of a Swarm node, or None if its Docker could not be read."""
        return next((machine for machine in self.machines if machine.engine.swarm_id == swarm_id), None)

    def hostname(self, swarm_id: str) -> str:
        """Return the host name that pyswarm uses for the Swarm node with this id. If that machine's Docker daemon was
        not read, return its host name in Swarm."""
        if machine := self.machine(swarm_id):
            return machine.engine.name
        return next((n["Description"]["Hostname"] for n in self.nodes if n["ID"] == swarm_id), swarm_id)


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The objects that already exist in the migration's target, the pyswarm cluster. All fields are empty if that
    cluster has not been created yet."""

    nodes: Sequence[Node] = ()
    services: Sequence[Service] = ()
    secrets: Sequence[Secret] = ()
    configs: Sequence[Config] = ()


async def read_target(client: Client | None) -> Target:
    if client is None:
        return Target()
    return Target(
        nodes=await node_client.ready(client),
        services=await client.services(),
        secrets=await client.secrets(),
        configs=await client.configs(),
    )


async def read(client: Client | None, sockets: Mapping[str, str]) -> Inventory:
    """Read the objects of each machine's Docker daemon.

    `sockets` maps a node's name to the path of its Docker socket; the key "" holds the default path.
    """
    local = Engine(name="", socket=sockets[""], local=True)
    try:
        info = await _info(client, local)
    except Unavailable as error:
        raise Unavailable(
            f"{error}. Run this as root on a machine with Docker, or specify --docker-socket"
        ) from None
    engines, unreachable = await _engines(client, sockets)
    same_engine = next(
        (engine for engine, engine_info in engines if _identity(engine_info) == _identity(info)), None
    )
    local = replace(
        local,
        name=same_engine.name if same_engine else info["Name"],
        node_id=same_engine.node_id if same_engine else "",
        swarm_id=_swarm_id(info),
    )
    found = [(local, info), *(engine for engine in engines if engine[0] is not same_engine)]
    names = [engine.name for engine, _ in found]
    if twice := sorted({name for name in names if names.count(name) > 1}):
        cause = unreachable.get(twice[0], "give each its own host name, and check --docker-socket")
        raise Invalid(f"two machines with Docker are named {twice[0]}: {cause}")
    machines = await asyncio.gather(*(_machine(client, engine, engine_info) for engine, engine_info in found))
    details: dict[str, Json] = {}
    secrets: dict[str, Sequence[str]] = {}
    for container in machines[0].containers:
        if PROJECT_LABEL in container["Labels"] and TASK_LABEL not in container["Labels"]:
            with suppress(NotFound):
                details[container["Id"]] = await local.call(
                    None, "GET", f"/containers/{container['Id']}/json"
                )
                secrets[container["Id"]] = await container_files.copied_secrets(
                    local.socket, details[container["Id"]]
                )
                if (image := container["ImageID"]) not in details:
                    details[image] = await local.call(None, "GET", f"/images/{image}/json")
    kinds = ("nodes", "services", "tasks", "secrets", "configs") if is_manager(info) else ()
    lists = {kind: await local.call(None, "GET", f"/{kind}") or () for kind in ("networks", *kinds)}
    return Inventory(
        machines=machines, details=details, copied_secrets=secrets, unreachable=unreachable, **lists
    )


def is_manager(info: Json) -> bool:
    """Return whether a daemon is a Swarm manager."""
    return bool(info["Swarm"].get("ControlAvailable"))


def _swarm_id(info: Json) -> str:
    return info["Swarm"].get("NodeID") or ""


def _identity(info: Json) -> tuple[str, str, str]:
    """Identify a daemon. Its id is not enough, because machines that were cloned from one disk image share it."""
    return info["ID"], info["Name"], _swarm_id(info)


async def _info(client: Client | None, engine: Engine) -> Json:
    version = await engine.call(client, "GET", "/version")
    if (version.get("Platform") or {}).get("Name") == "pyswarm":
        raise Invalid(f"{engine.socket} is pyswarm's own socket, not Docker's")
    return await engine.call(client, "GET", "/info")


async def _engines(
    client: Client | None, sockets: Mapping[str, str]
) -> tuple[list[tuple[Engine, Json]], dict[str, str]]:
    """Query the Docker daemon on each pyswarm node that is ready.

    Returns a (daemon, `docker info` data) pair for each daemon that answered, and an error message by host name for
    each that did not."""
    engines: list[tuple[Engine, Json]] = []
    unreachable: dict[str, str] = {}
    for node in await node_client.ready(client) if client is not None else ():
        name = node.description.hostname
        engine = Engine(name=name, socket=sockets.get(name, sockets[""]), node_id=node.id)
        try:
            info = await _info(client, engine)
            engines.append((replace(engine, swarm_id=_swarm_id(info)), info))
        except PyswarmError as error:
            unreachable[name] = str(error)
    return engines, unreachable


async def _machine(client: Client | None, engine: Engine, info: Json) -> Machine:
    containers: list[Json] = [
        {**container, "Labels": container.get("Labels") or {}, "Mounts": container.get("Mounts") or []}
        for container in await engine.call(client, "GET", "/containers/json?all=1")
    ]
    listed = (await engine.call(client, "GET", "/volumes"))["Volumes"] or ()
    volumes = {volume["Name"]: volume for volume in listed}
    blockers = {
        container["Id"]: await container_files.bind_blockers(
            client, engine, container, container_files.binds(container, volumes)
        )
        for container in containers
        if container["State"] in RUNNING and container["Labels"].keys() & {PROJECT_LABEL, TASK_LABEL}
    }
    return Machine(engine=engine, info=info, containers=containers, volumes=volumes, bind_blockers=blockers)


async def volume_sizes(client: Client | None, inventory: Inventory) -> dict[tuple[str, str], int]:
    """Return the bytes of each Docker volume, by machine and name. Docker walks all files for this."""
    sizes: dict[tuple[str, str], int] = {}

    async def measure(engine: Engine) -> None:
        with suppress(PyswarmError):  # before 23.0, Docker refuses while it measures for another client
            for volume in (await engine.call(client, "GET", "/system/df?type=volume")).get("Volumes") or ():
                if (size := (volume.get("UsageData") or {}).get("Size", -1)) >= 0:
                    sizes[engine.name, volume["Name"]] = size

    await asyncio.gather(*(measure(machine.engine) for machine in inventory.machines))
    return sizes
