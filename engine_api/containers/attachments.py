"""Changes the networks in a standalone container's spec.

Docker lets a client remove a network whose containers are all stopped, but a spec can refer only to networks that
exist. Such containers therefore leave the network first, and rejoin it by name at their next start."""

from collections.abc import Sequence
from dataclasses import replace
from typing import cast

from engine_api.containers import extra_fields, host_config
from engine_api.containers.view import Container, containers, endpoints
from pyswarm.client import Client
from pyswarm.docker.container_state import is_lost
from pyswarm.errors import NotFound
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Network, Service, Task, terminal
from pyswarm.specs import NetworkAttachmentSpec, ServiceSpec, with_container


def is_attached(spec: ServiceSpec, network: Network) -> bool:
    return any(attachment.target == network.id for attachment in spec.task.networks)


def attach(spec: ServiceSpec, network: Network, attachment: NetworkAttachmentSpec) -> ServiceSpec:
    """Return the spec with `attachment` as its only attachment to the network."""
    networks = (*_other_attachments(spec, network), replace(attachment, target=network.id))
    asked = extra_fields.without_removed_network(spec.asked, network.spec.name)
    spec = replace(spec, asked=asked, task=replace(spec.task, networks=networks))
    return with_container(spec, network_mode="")


def detach(spec: ServiceSpec, network: Network) -> ServiceSpec:
    """Return the spec without the network."""
    spec = replace(spec, task=replace(spec.task, networks=_other_attachments(spec, network)))
    if spec.task.networks:
        return spec
    # Unlike a container that was created with `--network none`, a disconnected one can be connected again.
    asked = extra_fields.updated(spec.asked, {"NetworkMode": network.spec.name}, {})
    return with_container(replace(spec, asked=asked), network_mode="none")


def _other_attachments(spec: ServiceSpec, network: Network) -> tuple[NetworkAttachmentSpec, ...]:
    return tuple(attachment for attachment in spec.task.networks if attachment.target != network.id)


async def detach_stopped(client: Client, network: Network) -> None:
    """Take all containers off a network that is to be removed, provided that only stopped standalone containers use it.

    Raises Conflict if one is started meanwhile."""
    services, tasks = await client.services(), await client.tasks()
    users = [
        service for service in services if is_attached(service.spec, network) and not service.pending_delete
    ]
    if not all(_is_stopped_container(service, tasks) for service in users):
        return
    name = network.spec.name
    for service in users:
        endpoint = endpoints(Container(task=None, service=service), {network.id: network})[name]
        spec = detach(service.spec, network)
        asked = extra_fields.with_removed_network(spec.asked, name, endpoint)
        await client.update(service, replace(spec, asked=asked), resolve_image="never")


def _is_stopped_container(service: Service, tasks: Sequence[Task]) -> bool:
    runs = [task for task in tasks if task.service_id == service.id]
    if workload_of(service.spec) is not RUN or not all(terminal(task.status.state) for task in runs):
        return False
    (container,) = containers([service], runs)
    return not container.will_restart and not is_lost(container.status)


async def rejoin_removed(client: Client, service: Service) -> Service:
    """Attach a stopped container to the networks that have the names of its removed ones. Raises NotFound."""
    removed = extra_fields.removed_networks(service.spec.asked)
    if not removed:
        return service
    networks = {network.spec.name: network for network in await client.networks()}
    spec = service.spec
    for name, endpoint in removed.items():
        if name not in networks:
            raise NotFound(
                f"network {name} not found: it was removed while container {spec.name} was stopped. Create the "
                "network again, or recreate the container"
            )
        spec = attach(spec, networks[name], host_config.endpoint(name, endpoint))
    return cast("Service", await client.update(service, spec, resolve_image="never"))
