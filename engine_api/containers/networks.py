"""POST /networks/ID/connect and disconnect, for running or stopped standalone containers."""

from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_address, ip_network

from aiohttp import web

from engine_api.containers import attachments, extra_fields, host_config
from engine_api.containers.create import linked
from engine_api.containers.logs_stats import find
from engine_api.containers.store import changeable
from engine_api.containers.view import Container
from engine_api.events.local_events import publish_network_event
from engine_api.http.request import Call, Route, done
from engine_api.structs.fields import as_object, as_text
from pyswarm.api.node_commands import AwaitNetworks
from pyswarm.errors import Invalid, NotFound, PermissionDenied, PyswarmError
from pyswarm.objects import Network
from pyswarm.remote import node_client
from pyswarm.rules.validate import is_ip
from pyswarm.specs import OWN_NETWORKS, ServiceSpec, with_container


async def connect(call: Call) -> web.Response:
    if (name := call.part("id")) in OWN_NETWORKS:
        raise Invalid(
            f"cannot connect container to {name} network - container must be created in {name} network mode"
        )
    network = await call.client.get(Network, call.part("id"))
    body = as_object(await call.body(), "body")
    attachment = host_config.endpoint(network.spec.name, body.get("EndpointConfig"))
    subnets = [ip_network(pool.subnet) for pool in network.pools]
    for text in attachment.addresses:
        if not is_ip(text):
            raise Invalid(f"invalid endpoint settings: invalid IPv{6 if ':' in text else 4} address: {text}")
        if not any(ip_address(text) in subnet for subnet in subnets):
            raise Invalid(
                f"invalid config for network {network.spec.name}: no configured subnet contains IP address {text}"
            )
    container = await find(call.client, as_text(body.get("Container"), "Container"))
    mode = container.spec.container.network_mode
    if mode not in ("", "none"):
        raise Invalid(
            "container sharing network namespace with another container or host cannot be connected to any other "
            "network"
        )
    if mode == "none" and not extra_fields.has_field(container.asked, "NetworkMode"):
        raise Invalid(
            "container cannot be connected to multiple networks with one of the networks in private (none) mode"
        )
    if container.running and any(each.target == network.id for each in container.spec.networks):
        raise PermissionDenied(
            f"endpoint with name {container.name} already exists in network {network.spec.name}"
        )
    endpoint = {network.spec.name: body.get("EndpointConfig") or {}}
    links = await linked(call.client, host_config.links_of(endpoint))

    def connected(spec: ServiceSpec) -> ServiceSpec:
        spec = attachments.attach(spec, network, attachment)
        spec = with_container(spec, links=tuple(dict.fromkeys((*spec.task.container.links, *links))))
        return replace(spec, asked=extra_fields.with_endpoint(spec.asked, endpoint))

    response = await _change_networks(call, container, connected)
    if container.running:
        publish_network_event(call, network, "connect", container)
    return response


async def disconnect(call: Call) -> web.Response:
    network = await call.client.get(Network, call.part("id"))
    body = as_object(await call.body(), "body")
    container = await find(call.client, as_text(body.get("Container"), "Container"))

    def disconnected(spec: ServiceSpec) -> ServiceSpec:
        if not attachments.is_attached(spec, network):
            raise NotFound(f"container {container.id} is not connected to network {network.spec.name}")
        return attachments.detach(spec, network)

    response = await _change_networks(call, container, disconnected)
    if container.running:
        publish_network_event(call, network, "disconnect", container)
    return response


async def _change_networks(
    call: Call, container: Container, change: Callable[[ServiceSpec], ServiceSpec]
) -> web.Response:
    service = changeable(
        container, "use `docker service update --network-add` or `--network-rm` to change its networks"
    )
    now = await call.client.amend(service, change)
    if container.running:
        networks = tuple(attachment.target for attachment in now.spec.task.networks)
        question = AwaitNetworks(container=container.id, networks=networks)
        try:
            await node_client.ask(call.client, question, node=container.node)
        except PyswarmError:
            before = service.spec.task
            await call.client.amend(now, lambda spec: replace(spec, task=before))
            raise
    return done()


ROUTES = (
    Route("POST", "/networks/{id}/connect", connect),
    Route("POST", "/networks/{id}/disconnect", disconnect),
)
