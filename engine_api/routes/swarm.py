"""Handles the Engine API's `/swarm` routes, which read and change the cluster's settings, join tokens and unlock
key."""

from contextlib import suppress
from dataclasses import replace

from aiohttp import web

from engine_api import structs
from engine_api.containers.watch import removal
from engine_api.http.request import Call, Route, done, error_response, json_response
from engine_api.structs.fields import as_choice, as_object
from engine_api.structs.issuers import with_issuer
from pyswarm.api import ALL_RISKS, RotateRequest
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotFound
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Cluster
from pyswarm.specs import INGRESS, NodeSpec

ALREADY_IN_SWARM = (
    "This node is already part of a swarm. Use `pyswarm leave` on this machine to leave it, and `pyswarm init` or "
    "`pyswarm join` to start or join another one."
)
JOIN = (
    "a node cannot join another swarm through this API, because its own manager serves the API: run "
    "`pyswarm leave --force` and `pyswarm join --token TOKEN HOST:PORT` on the machine"
)
LEAVE = (
    "a node cannot leave through this API, because its own manager serves the API: run `pyswarm leave` on "
    "the machine, or remove the node with `docker node rm`"
)


LAST_MANAGER = (
    "You are attempting to leave the swarm on a node that is participating as a manager. Removing the last manager "
    "erases all current state of the swarm. Use `--force` to ignore this message."
)
NOT_IN_SWARM = (
    'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm '
    "and try again."
)
MEMBERSHIP_ROUTES = ("/swarm/init", "/swarm/join", "/swarm/leave")
SWARM_RESOURCES = ("swarm", "services", "tasks", "nodes", "secrets", "configs")


async def inspect(call: Call) -> web.Response:
    tokens = await call.client.join_tokens()
    cluster = await call.client.get(Cluster, "")
    shown = structs.cluster(cluster, join_tokens=(tokens.worker, tokens.manager))
    return json_response({**shown, "TLSInfo": with_issuer(shown["TLSInfo"])})


async def update(call: Call) -> web.Response:
    """Update the settings, and rotate the root CA, the join tokens or the unlock key if requested."""
    cluster = call.check_version(await call.client.get(Cluster, ""))
    body = await call.body()
    spec = structs.cluster_spec(body, cluster.spec)
    root = structs.new_root(body, cluster.spec)
    if root is not None:  # first, because it may be refused
        await call.client.rotate_ca(cert=root.cert, key=root.key)
        cluster = await call.client.get(Cluster, "")
        spec = structs.cluster_spec(body, cluster.spec)
    if spec != cluster.spec:
        await call.client.update(cluster, spec)
    rotated = RotateRequest(
        worker_token=call.flag("rotateWorkerToken"), manager_token=call.flag("rotateManagerToken")
    )
    if rotated != RotateRequest():
        await call.client.join_tokens(rotated)
    if call.flag("rotateManagerUnlockKey"):
        await call.client.unlock_key(rotate=True)
    return done()


async def unlock_key(call: Call) -> web.Response:
    return json_response({"UnlockKey": await call.client.unlock_key()})


async def unlock(call: Call) -> web.Response:
    await call.client.unlock(structs.unlock_key(await call.body()))
    return done()


async def join(call: Call) -> web.Response:
    """Refuse `docker swarm join`, which is not supported. While the node is in a swarm, the HTTP status is 503, as in
    Docker. After `docker swarm leave` it is 501 (not implemented), because such a node can start a new swarm but cannot
    join one through this API."""
    return error_response(501, JOIN) if await has_left(call) else error_response(503, ALREADY_IN_SWARM)


# ------------------------------------------------------------------------------------------------------ leave, init


def needs_swarm(route: Route) -> bool:
    """Return whether the route is available only while the node is in a swarm."""
    return route.path.split("/")[1] in SWARM_RESOURCES and route.path not in MEMBERSHIP_ROUTES


async def has_left(call: Call) -> bool:
    """Return whether a Docker client has made this machine leave its swarm."""
    return call.backend.config.docker_swarm and (await call.client.get(Cluster, "")).spec.left


async def leave(call: Call) -> web.Response:
    """Handle `docker swarm leave`, which is allowed only on a single node created with `pyswarm init --docker-swarm`.
    It deletes the swarm's objects and records that the node has left, so that Docker's clients see no swarm. The
    pyswarm cluster itself keeps running, and standalone containers remain."""
    if not call.backend.config.docker_swarm:
        return error_response(501, LEAVE)
    if await has_left(call):
        return error_response(503, "This node is not part of a swarm")
    if len(await call.client.nodes()) > 1:
        return error_response(501, f"other machines are in this swarm: {LEAVE}")
    if not call.flag("force"):
        return error_response(503, LAST_MANAGER)
    await _remove_swarm_objects(call.client.accepting(ALL_RISKS))  # the user has asked to delete everything
    cluster = await call.client.get(Cluster, "")
    await call.client.update(cluster, replace(cluster.spec, left=True))
    return done()


async def _remove_swarm_objects(client: Client) -> None:
    services = [each for each in await client.services() if workload_of(each.spec) is not RUN]
    for service in services:
        with suppress(NotFound):
            await client.remove("service", service.id)
    for service in services:
        await removal(client, service)
    await _set_node_spec(client, NodeSpec(role="manager"))  # a drained node would start no containers
    for secret in await client.secrets():
        await client.remove("secret", secret.id)
    for config in await client.configs():
        with suppress(Conflict):  # a standalone container uses it
            await client.remove("config", config.id)
    for network in await client.networks([("driver", "overlay")]):
        with suppress(Conflict):
            await client.remove("network", network.id)


async def _set_node_spec(client: Client, spec: NodeSpec) -> None:
    """Replace the spec of the swarm's only node."""
    for node in await client.nodes():
        if node.spec != spec:
            await client.update(node, spec)


async def _is_alone(call: Call) -> bool:
    """Return whether Docker's clients may reinitialize this swarm: it must have a single node, which was created with
    `pyswarm init --docker-swarm`."""
    return call.backend.config.docker_swarm and len(await call.client.nodes()) == 1


async def init(call: Call) -> web.Response:
    """Handle `docker swarm init`. After `docker swarm leave`, this starts a new swarm with the given settings. The node
    keeps its addresses and ports.

    A node that is still in its swarm accepts only `--force-new-cluster`, and only if it is the only node. It already
    has quorum then, so just the join tokens are rotated."""
    body = as_object(await call.body(), "body")
    if not await has_left(call) and not (body.get("ForceNewCluster") and await _is_alone(call)):
        return error_response(503, ALREADY_IN_SWARM)
    cluster = await call.client.get(Cluster, "")
    availability = as_choice(body.get("Availability"), "Availability", ("active", "pause", "drain"), "active")
    if cluster.spec.left:
        await call.client.update(cluster, structs.new_cluster_spec(body, cluster.spec))
        await _set_node_spec(call.client, NodeSpec(role="manager", availability=availability))
    if not any(network.spec.ingress for network in await call.client.networks()):
        await call.client.create(INGRESS)
    await call.client.join_tokens(RotateRequest(worker_token=True, manager_token=True))
    return json_response(call.backend.config.node_id)


ROUTES = (
    Route("GET", "/swarm", inspect),
    Route("POST", "/swarm/init", init),
    Route("POST", "/swarm/join", join),
    Route("POST", "/swarm/leave", leave),
    Route("POST", "/swarm/update", update),
    Route("GET", "/swarm/unlockkey", unlock_key),
    Route("POST", "/swarm/unlock", unlock),
)
