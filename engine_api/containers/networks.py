"""POST /networks/ID/connect and disconnect, for running or stopped standalone containers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from ipaddress import ip_address, ip_network

from aiohttp import web

from engine_api.containers import extra_fields, host_config
from engine_api.containers.create import linked
from engine_api.containers.logs_stats import find
from engine_api.containers.store import changeable
from engine_api.containers.view import Container, network_mode
from engine_api.events.local_events import publish_network_event
from engine_api.http.request import Call, Route, done
from engine_api.structs.fields import Json, as_object, as_text
from pyswarm.api.node_commands import AwaitNetworks
from pyswarm.errors import Invalid, NotFound, PermissionDenied, PyswarmError
from pyswarm.objects import Network
from pyswarm.remote import node_client
from pyswarm.specs import OWN_NETWORKS, NetworkAttachmentSpec, ServiceSpec
from pyswarm.validation.validate import is_ip

Attachments = Sequence[NetworkAttachmentSpec]


async def connect(call: Call) -> web.Response:
    if (name := call.part("id")) in OWN_NETWORKS:
        raise Invalid(
            f"cannot connect container to {name} network - container must be created in {name} network mode"
        )
    network = await call.client.get(Network, call.part("id"))
    body = as_object(await call.body(), "body")
    attachment = replace(
        host_config.endpoint(network.spec.name, body.get("EndpointConfig")), target=network.id
    )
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
    response = await _attach(
        call, container, network, lambda old: (*_without(old, network), attachment), endpoint, links
    )
    if container.running:
        publish_network_event(call, network, "connect", container)
    return response


async def disconnect(call: Call) -> web.Response:
    network = await call.client.get(Network, call.part("id"))
    body = as_object(await call.body(), "body")
    container = await find(call.client, as_text(body.get("Container"), "Container"))

    def remaining(old: Attachments) -> Attachments:
        kept = _without(old, network)
        if len(kept) == len(old):
            raise NotFound(f"container {container.id} is not connected to network {network.spec.name}")
        return kept

    response = await _attach(call, container, network, remaining)
    if container.running:
        publish_network_event(call, network, "disconnect", container)
    return response


def _without(old: Attachments, network: Network) -> Attachments:
    return tuple(each for each in old if each.target != network.id)


async def _attach(
    call: Call,
    container: Container,
    network: Network,
    edit: Callable[[Attachments], Attachments],
    endpoint: Json | None = None,
    links: Sequence[str] = (),
) -> web.Response:
    service = changeable(
        container, "use `docker service update --network-add` or `--network-rm` to change its networks"
    )

    def changed(spec: ServiceSpec) -> ServiceSpec:
        networks = tuple(edit(spec.task.networks))
        mode = spec.task.container.network_mode if networks else "none"
        container_spec = spec.task.container
        inner = replace(
            container_spec,
            network_mode="" if networks and mode == "none" else mode,
            links=tuple(dict.fromkeys((*container_spec.links, *links))),
        )
        extra = extra_fields.with_endpoint(spec.asked, endpoint or {})
        if not networks and mode != container_spec.network_mode:
            # Unlike a container that was created with `--network none`, a disconnected one can be connected again.
            default_mode = network_mode(container, (network.spec.name,))
            extra = extra_fields.updated(extra, {"NetworkMode": default_mode}, {})
        return replace(spec, asked=extra, task=replace(spec.task, networks=networks, container=inner))

    now = await call.client.amend(service, changed)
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
