"""Copies the node labels, secrets, configs, networks and images that stacks need from Docker to pyswarm, while Docker
still runs the stacks."""

from collections.abc import Callable, Sequence
from contextlib import aclosing
from dataclasses import replace

from deployer.credentials import registry_auth
from deployer.migration import desired
from deployer.migration.inventory import Inventory
from deployer.migration.journal import Record
from deployer.migration.plan import MIGRATED_LABEL, Image, SecretSource, Stack
from pyswarm.api import node_commands as ask
from pyswarm.errors import PyswarmError, reworded
from pyswarm.images.references import tagged
from pyswarm.objects import Node
from pyswarm.remote import node_client
from pyswarm.specs import SecretSpec, ServiceSpec
lazy from pyswarm.client import Client


class Preparation:
    def __init__(self, client: Client, record: Record, report: Callable[[str], None]) -> None:
        self._client = client
        self._record = record
        self._report = report
        self._sources: dict[tuple[str, str], tuple[str, str]] = {}
        """For each image copied from Docker: (name, image id) -> (name pinned to a digest, id of the node with it)."""
        self._present: set[tuple[str, str]] = set()
        """A (pinned image name, node id) pair for each image that a node already has."""

    async def run(self, inventory: Inventory) -> Record:
        """Copy the node labels, networks, volume definitions, configs, secrets and images of the stacks to pyswarm.

        Returns the migration's record, updated with each service's image name pinned to a digest."""
        client, local = self._client, self._record.engines[0]
        present = await node_client.ready(client)
        nodes = desired.with_swarm_labels(present, inventory)
        for before, after in zip(present, nodes, strict=True):
            if after.spec != before.spec:
                self._report(f"Copying the labels of node {after.description.hostname}")
                await client.update(before, after.spec)
        stacks = [(stack, desired.specs_of(stack, local.node_id)) for stack in self._record.group]
        wanted = [each for _, specs in stacks for each in (*specs.networks, *specs.volumes)]
        for stack, specs in stacks:
            wanted += [*desired.external_networks(stack, specs), *desired.external_volumes(stack, specs)]
            wanted += desired.anonymous_volumes(stack, specs)
        existing = (*await client.networks(), *await client.volumes(), *await client.configs())
        existing_keys = {(type(each.spec), each.spec.name) for each in existing}
        for spec in (*wanted, *(each for stack, _ in stacks for each in desired.configs(stack))):
            if (type(spec), spec.name) not in existing_keys:
                existing_keys.add((type(spec), spec.name))
                await client.create(spec)
        secrets = {each.name: each for stack, _ in stacks for each in stack.secrets}
        for secret in secrets.values():
            await self._copy_secret(secret)
        images = {
            service.name: await self._copy_image(stack, service, nodes)
            for stack, specs in stacks
            for service in specs.services
        }
        return replace(self._record, images=images)

    async def _copy_secret(self, secret: SecretSource) -> None:
        """Copy a Swarm secret to pyswarm. Its value passes only through memory and the cluster's encrypted
        connections."""
        self._report(f"Copying secret {secret.name}")
        engine = self._record.engine(secret.node)
        request = ask.ReadDockerSecret(socket=engine.socket, container=secret.container, path=secret.path)
        try:
            async with aclosing(node_client.pieces(self._client, request, node=engine.node_id)) as pieces:
                data = b"".join([each async for each in pieces])
        except PyswarmError as error:
            raise reworded(error, f"secret {secret.name}: {error}") from None
        labels = {**secret.labels, MIGRATED_LABEL: secret.id}
        await self._client.create(SecretSpec(name=secret.name, labels=labels, data=data))

    async def _copy_image(self, stack: Stack, service: ServiceSpec, nodes: Sequence[Node]) -> str:
        """Put the service's image on every node that may run the service, and return the image's name pinned to a
        digest.

        The nodes get exactly the image that Docker runs, even if its tag now points to another image. If possible, they
        pull it from its registry, so that later deploys also get the image from there. Otherwise it is copied from
        Docker's image store.
        """
        image = stack.images[service.name]
        node_ids = [each.id for each in desired.possible_nodes(stack, service, nodes)]
        if image.digest:
            reference = f"{image.name}@{image.digest}"
            try:
                for node in (each for each in node_ids if (reference, each) not in self._present):
                    self._report(f"Pulling {image.name} on {_hostname(nodes, node)}")
                    request = ask.EnsureImage(reference=reference, auth=registry_auth(reference))
                    await node_client.ask(self._client, request, node=node)
                    self._present.add((reference, node))
                return reference
            except PyswarmError as error:
                if not image.id:
                    raise
                self._report(
                    f"warning: {error}; Docker's copy is used until you run `pyswarm pull {image.name}`"
                )
        if not image.id:
            return service.task.container.image
        image = replace(image, name=tagged(service.task.container.image.partition("@")[0]))
        pinned, source = await self._import(image)
        if stack.kind != "project":  # nodes that lack an image ask the leader first
            node_ids += [each.id for each in nodes if each.manager_status and each.manager_status.leader]
        for node in (each for each in node_ids if (pinned, each) not in self._present):
            self._report(f"Sending image {image.name} to {_hostname(nodes, node)}")
            saved = node_client.pieces(self._client, ask.SaveImages(references=(pinned,)), node=source)
            async with aclosing(saved):
                await node_client.ask(self._client, ask.LoadImages(), node=node, data=saved)
            self._present.add((pinned, node))
        return pinned

    async def _import(self, image: Image) -> tuple[str, str]:
        """Copy an image from Docker to pyswarm, unless an earlier call did so. Returns the image's name pinned to a
        digest, and the id of the node that has the image."""
        engine = self._record.engine(image.node)
        if (image.name, image.id) not in self._sources:
            self._report(f"Copying image {image.name} on {engine.name}")
            request = ask.ImportDockerImage(socket=engine.socket, id=image.id, name=image.name)
            await node_client.ask(self._client, request, node=engine.node_id)
            resolve = ask.ResolveImage(reference=image.name, built=True)
            resolved = await node_client.ask(self._client, resolve, node=engine.node_id)
            self._sources[image.name, image.id] = resolved["pinned"], engine.node_id
            self._present.add(self._sources[image.name, image.id])
        return self._sources[image.name, image.id]


def _hostname(nodes: Sequence[Node], id: str) -> str:
    return next(node.description.hostname for node in nodes if node.id == id)
