"""Service routes."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from aiohttp import web

from engine_api import structs
from engine_api.containers.host_config import DEFAULT_NETWORK
from engine_api.http.lists import Entries, list_response
from engine_api.http.request import Call, Route, done, json_response
from engine_api.routes import logs
from engine_api.structs.fields import as_choice
from pyswarm.docker.names import random_name
from pyswarm.errors import NotFound
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Service
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import both
from pyswarm.rules.services.replica_counts import ServiceCounts
from pyswarm.specs import NetworkAttachmentSpec, ServiceSpec


async def ls(call: Call) -> web.Response:
    """List services, omitting those that represent standalone containers."""
    (listed, counts), default_network = await both(_listed(call), _default_attachment(call))
    return list_response(
        _ENTRY_CACHE.encode(each.id, each, default_network, counts.get(each.id))
        for each in listed
        if workload_of(each.spec) is not RUN
    )


async def _listed(call: Call) -> tuple[Sequence[Service], Mapping[str, ServiceCounts]]:
    """Return the services, with task counts only if the client requested them."""
    if call.flag("status"):
        return await call.client.counted(call.filters())
    return await call.client.services(call.filters()), {}


def _entry(
    service: Service, default_network: tuple[NetworkAttachmentSpec, ...], counts: ServiceCounts | None
) -> object:
    return structs.service(_without_default_network(service, default_network), counts=counts)


_ENTRY_CACHE = Entries(_entry)


async def _find_service(call: Call) -> Service:
    return _reject_standalone(await call.client.get(Service, call.part("id")))


def _reject_standalone(service: Service) -> Service:
    if workload_of(service.spec) is RUN:
        raise NotFound(f"service {service.spec.name} not found")
    return service


async def inspect(call: Call) -> web.Response:
    service, default_network = await both(_find_service(call), _default_attachment(call))
    return json_response(
        structs.service(
            _without_default_network(service, default_network), defaults=call.flag("insertDefaults")
        )
    )


async def _default_attachment(call: Call) -> tuple[NetworkAttachmentSpec, ...]:
    """Return the default network attachment, which the managers give a service that specifies none."""
    found = await call.client.networks([("name", DEFAULT_NETWORK)])
    return tuple(NetworkAttachmentSpec(target=each.id) for each in found if each.spec.name == DEFAULT_NETWORK)


def _without_default_network(service: Service, default_network: tuple[NetworkAttachmentSpec, ...]) -> Service:
    """Return the service with an empty network list if it is attached only to the default network.

    The managers add that network to a service that specifies none. It is hidden because Docker clients compare the
    returned spec with the one that they sent.
    """
    if service.spec.task.networks != default_network:
        return service
    return replace(service, spec=replace(service.spec, task=replace(service.spec.task, networks=())))


async def create(call: Call) -> web.Response:
    spec = _with_auth(structs.service_spec(await call.body()), call.registry_auth())
    if not spec.name:
        spec = replace(spec, name=random_name(RandomIds()))
    client, warnings = call.collecting_warnings()
    created = await client.create(spec)
    return json_response({"ID": created.id, "Warnings": warnings or None}, 201)


async def update(call: Call) -> web.Response:
    """Write a new spec, or roll back to the previous one (`rollback=previous`)."""
    service = _reject_standalone(await call.current(Service))
    rollback = as_choice(call.text("rollback"), "rollback", ("none", "previous"), "none")
    login = as_choice(call.text("registryAuthFrom"), "registryAuthFrom", ("spec", "previous-spec"), "spec")
    client, warnings = call.collecting_warnings()
    if rollback == "previous":
        await client.rollback(service)
        return json_response({"Warnings": warnings or None})
    spec = structs.service_spec(await call.body(), service.spec)
    spec = _with_auth(replace(spec, name=spec.name or service.spec.name), call.registry_auth())
    same_image = spec.task.container.image == service.spec.task.container.image
    await client.update(
        service, spec, resolve_image="never" if same_image else "always", previous_login=login != "spec"
    )
    return json_response({"Warnings": warnings or None})


def _with_auth(spec: ServiceSpec, auth: str) -> ServiceSpec:
    """Return the spec with its registry credentials set to `auth`.

    If `auth` is empty and the spec is used to update a service, the service keeps its existing credentials.
    """
    return replace(spec, task=replace(spec.task, registry_auth=auth))


async def remove(call: Call) -> web.Response:
    await call.client.remove("service", (await _find_service(call)).id)
    return done()


async def show_logs(call: Call) -> web.StreamResponse:
    service = await _find_service(call)
    wanted = logs.request(call, services=(service.id,))
    return await logs.stream(call, wanted, tty=service.spec.task.container.tty)


ROUTES = (
    Route("GET", "/services", ls),
    Route("POST", "/services/create", create),
    Route("GET", "/services/{id}", inspect),
    Route("POST", "/services/{id}/update", update),
    Route("DELETE", "/services/{id}", remove),
    Route("GET", "/services/{id}/logs", show_logs),
)
