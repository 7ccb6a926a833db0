"""The Engine API's `/networks` endpoints. They cover the cluster's networks and the predefined networks `host` and
`none`, which every node has."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Any

from aiohttp import web

from engine_api import structs
from engine_api.containers.attachments import detach_stopped
from engine_api.containers.host_config import DEFAULT_NETWORK
from engine_api.containers.view import Container, containers, endpoints
from engine_api.http.request import Call, Pairs, Route, done, json_response
from engine_api.routes.swarm import NOT_IN_SWARM, has_left
from engine_api.structs.fields import as_object
from pyswarm.client import Client
from pyswarm.docker.filters import by_key, met
from pyswarm.docker.names import part_of
from pyswarm.docker.pruning import chosen
from pyswarm.errors import AlreadyExists, Conflict, InUse, NotFound, PermissionDenied
from pyswarm.objects import Network
from pyswarm.specs import Driver, NetworkSpec

HOST_AND_NONE = {
    name: Network(id=name, spec=NetworkSpec(name=name, driver=Driver(name=driver), scope="local"))
    for name, driver in (("host", "host"), ("none", "null"))
}
"""The predefined networks `host` and `none`. Clients look them up before using them in a service."""
PREDEFINED = (*HOST_AND_NONE, DEFAULT_NETWORK)


async def ls(call: Call) -> web.Response:
    filters = call.filters()
    kinds = tuple(pair for pair in filters if pair[0] in ("driver", "scope"))
    others = tuple(pair for pair in filters if pair not in kinds)
    found = [
        each
        for each in map(_as_docker_network, await call.client.networks(others))
        if _matches_filters(each, kinds)
    ]
    return json_response(
        [
            structs.network(each)
            for each in (*found, *(n for n in HOST_AND_NONE.values() if _matches_filters(n, filters)))
        ]
    )


def _as_docker_network(network: Network, scope: str = "local") -> Network:
    """Return the network as Docker's clients expect it. Only pyswarm's default network is changed: although it spans
    the cluster, it is presented as Docker's default bridge network."""
    if network.spec.name != DEFAULT_NETWORK:
        return network
    driver = Driver(name="bridge", options={"com.docker.network.bridge.default_bridge": "true"})
    return replace(
        network,
        vni=0,
        spec=replace(network.spec, driver=driver, scope=scope, attachable=False),
    )


def _matches_filters(network: Network, filters: Pairs) -> bool:
    """Return whether a predefined network, which has no labels, passes the filters."""
    facts = {"driver": network.spec.driver.name, "scope": network.spec.scope, "type": "builtin"}
    return met(
        by_key(filters),
        lambda key, value: part_of(value, network.id) if key in ("id", "name") else facts.get(key) == value,
    )


async def inspect(call: Call) -> web.Response:
    name, scope = call.part("id"), call.text("scope")
    if name in HOST_AND_NONE:
        # With the swarm scope, these are the networks that services attach to.
        found = replace(HOST_AND_NONE[name], spec=replace(HOST_AND_NONE[name].spec, scope=scope or "local"))
    else:
        found = _as_docker_network(
            await call.client.get(Network, name), "swarm" if scope == "swarm" else "local"
        )
    # Services can use any network, so all count as swarm-scoped
    if scope not in ("", "swarm", found.spec.scope):
        raise NotFound(f"network {name} not found in the scope {scope}: its scope is {found.spec.scope}")
    services, tasks = await call.client.services(), await call.client.tasks([("desired-state", "running")])
    members = None
    if call.flag("verbose"):
        members = structs.network_services(found, services, tasks, await call.client.nodes())
    return json_response(
        {**structs.network(found, members), "Containers": _members(found, containers(services, tasks))}
    )


def _members(network: Network, all_containers: Iterable[Container]) -> dict[str, Any]:
    """Return the containers running on the network, on any node, by id."""
    members: dict[str, Any] = {}
    for container in all_containers:
        endpoint = endpoints(container, {network.id: network}).get(network.spec.name)
        if endpoint is not None and container.running:
            members[container.docker_id] = {
                "Name": container.name,
                "EndpointID": endpoint["EndpointID"],
                "MacAddress": endpoint["MacAddress"],
                "IPv4Address": _cidr(endpoint["IPAddress"], endpoint["IPPrefixLen"]),
                "IPv6Address": _cidr(endpoint["GlobalIPv6Address"], endpoint["GlobalIPv6PrefixLen"]),
            }
    return members


def _cidr(address: str, length: int) -> str:
    return address and f"{address}/{length}"


async def create(call: Call) -> web.Response:
    body = as_object(await call.body(), "body")
    driver = body.get("Driver") or "bridge"
    scope = body.get("Scope") or ("local" if driver == "bridge" else "swarm")
    spec = structs.network_spec({**body, "Driver": driver, "Scope": scope})
    if body.get("EnableIPv6") is None and any(":" in pool.subnet for pool in spec.ipam):
        spec = replace(spec, enable_ipv6=True)
    if any(builtin.spec.driver.name == driver for builtin in HOST_AND_NONE.values()):
        raise PermissionDenied(f'only one instance of "{driver}" network is allowed')
    if driver == "overlay" and await has_left(call):
        raise PermissionDenied(NOT_IN_SWARM)
    if spec.name in (*PREDEFINED, "default"):
        raise PermissionDenied(f"operation is not permitted on predefined {spec.name} network")
    try:
        return json_response({"Id": (await call.client.create(spec)).id, "Warning": ""}, 201)
    except AlreadyExists:
        raise AlreadyExists(f"network with name {spec.name} already exists") from None


async def remove(call: Call) -> web.Response:
    name = call.part("id")
    if name in PREDEFINED:
        raise PermissionDenied(f"{name} is a pre-defined network and cannot be removed")
    try:
        await _remove_network(call.client, name)
    except InUse as error:
        found = await call.client.get(Network, name)
        members = _members(found, containers(await call.client.services(), await call.client.tasks()))
        names = ", ".join(
            f'name:"{each["Name"]}" id:"{each["EndpointID"][:12]}"' for each in members.values()
        )
        raise PermissionDenied(
            f"error while removing network: network {found.spec.name} has active endpoints ({names or error})"
        ) from None
    return done(204)


async def _remove_network(client: Client, ref: str) -> None:
    """Remove a network, even if stopped containers are on it. Raises InUse."""
    try:
        await client.remove("network", ref)
    except InUse:
        await detach_stopped(client, await client.get(Network, ref))
        await client.remove("network", ref)


async def prune(call: Call) -> web.Response:
    """Remove the networks that no service or task uses."""
    selection = chosen(call.filters(), call.backend.clock.now())
    removed: list[str] = []
    for found in await call.client.networks([("dangling", "true"), ("type", "custom")]):
        if selection.takes(found.spec.labels, found.meta.created_at):
            with suppress(Conflict, NotFound):  # used or removed since it was listed
                await call.client.remove("network", found.id)
                removed.append(found.spec.name)
    return json_response({"NetworksDeleted": removed or None})


ROUTES = (
    Route("GET", "/networks", ls),
    Route("GET", "/networks/", ls),
    Route("POST", "/networks/create", create),
    Route("POST", "/networks/prune", prune),
    Route("GET", "/networks/{id}", inspect),
    Route("DELETE", "/networks/{id}", remove),
)
