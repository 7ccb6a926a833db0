"""Prepares a container's inputs: its image, root file system, mounts, host name, network, and the namespaces that a
sidecar shares with another container."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from node_agent.interfaces import BindMount, ImageConfig, Launch, shared_memory
from node_agent.task import links, project_files
from node_agent.task.context import NodeContext, RunningTask
from node_agent.threads import in_thread
from pyswarm.errors import Invalid
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Node, Task
from pyswarm.plumbing.concurrency import both
from pyswarm.rules.containers.templating import expand_container
from pyswarm.specs import ContainerSpec, GenericResource

SHARED_MODES = ("service:", "container:")
"""Prefixes of the modes that share another container's namespace."""


class Preparation:
    """Prepares the container of one task."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._dependencies = context.dependencies
        self.network_owner: RunningTask | None = None
        """The task whose network namespace this task shares."""

    def expanded_task(self, task: Task, image: ImageConfig | None = None) -> tuple[Task, Sequence[str]]:
        """Expand the templates in a task's container spec, and apply its legacy links (`--link`).

        Returns the new task, and the environment variables that describe the linked containers. Raises Invalid for
        settings that this agent does not support. Given the `image`, it leaves out the inherited volumes at paths
        that neither the spec nor the image declares.
        """
        if image is not None:
            task = _with_image(task, image)
        spec = expand_container(task, self._context.node)
        task, variables = replace(task, spec=replace(task.spec, container=spec)), ()
        if workload_of(task) is RUN:
            task, variables = self.linked(task)
        refuse_unsupported(
            replace(task.spec.container, links=()) if workload_of(task) is RUN else task.spec.container
        )
        return task, variables

    def linked(self, task: Task) -> tuple[Task, Sequence[str]]:
        """Apply a container's legacy links (`--link`). Returns the task with /etc/hosts entries for the linked
        containers, and the environment variables that describe those containers.

        This applies only on the default bridge network, which has no DNS names for containers. On other networks the
        DNS resolver handles links.
        """
        if not task.spec.container.links or not self._on_default_network(task):
            return task, ()
        spec, hosts, variables = task.spec.container, list[str](), list[str]()
        for link in spec.links:
            other = self._dependencies.owner(f"container:{link.partition(':')[0]}")
            address = links.address(task, other.task)
            hosts.append(links.host(link, other.task, address))
            variables += links.variables(link, task, other.task, other.image, address)
        return replace(
            task, spec=replace(task.spec, container=replace(spec, hosts=(*spec.hosts, *hosts)))
        ), variables

    def _on_default_network(self, task: Task) -> bool:
        known = self._dependencies.tables.networks
        return all(known[attachment.network_id].network.spec.name == "bridge" for attachment in task.networks)

    async def pinned_to_layer_image(self, task: Task) -> ContainerSpec:
        """Return the task's container spec. If the task runs a kept container that already has a writable layer,
        the spec is pinned to the id of the image on which that layer was created, because the image's tag may have
        moved since.
        """
        spec = replace(task.spec.container, pull_policy=task.spec.pull_policy)
        known = (
            await in_thread(self._context.storage.layer_image, task.kept_container)
            if task.kept_container
            else ""
        )
        return replace(spec, image=f"sha256:{known}", pull_policy="never") if known else spec

    async def with_image_mounts(self, task: Task, use: Callable[[str], None]) -> Task:
        """Return the task with each mount of type `image` replaced by a read-only bind mount of that image's files.

        Each image is fetched if necessary and mounted on the node. The callback `use` is called with its id, so that
        the caller can record that the image is in use.
        """
        spec, images = task.spec.container, self._context.images
        if not any(mount.type == "image" for mount in spec.mounts):
            return task
        mounts = list(spec.mounts)
        for number, mount in enumerate(mounts):
            if mount.type == "image":
                image = await images.ensure(mount.source, "", task.spec.registry_auth)
                use(image.id)
                source = await images.mount(image)
                mounts[number] = replace(
                    mount, type="bind", source=str(source), read_only=True, bind_create_host_path=False
                )
        return replace(task, spec=replace(task.spec, container=replace(spec, mounts=tuple(mounts))))

    async def list_data_paths(self, task: Task, image: ImageConfig) -> Sequence[Path]:
        """Return the node's paths that an assigned task mounts as data."""
        task = _with_image(task, image)
        task = replace(task, spec=replace(task.spec, container=expand_container(task, self._context.node)))
        return await self._context.storage.disks.list_paths(task, image, self._dependencies.volumes)

    async def fetch_project_files(self, task: Task) -> None:
        """Bring the task's bundles to this node. Raises ProjectFileConflict if its update must not proceed."""
        await project_files.check(self._context, task, await project_files.fetch(self._context, task))

    async def mount_project_files(self, launch: Launch) -> None:
        """Apply the task's bundles to its project volumes, and mount both kinds of project files."""
        bundles = await project_files.fetch(self._context, launch.task)
        await self._context.storage.mount_project_files(launch, bundles)

    async def launch(self, task: Task, image: ImageConfig, variables: Sequence[str]) -> Launch:
        """Set up the task's root file system and network, and return its `Launch`."""
        context = self._context
        (root, mounts), (netns_of, network_mounts) = await both(
            self._root(task, image), self._namespace(task)
        )
        user, home = await context.storage.resolve_user(task, image, root)
        return Launch(
            task=task,
            image=image,
            rootfs=root,
            mounts=_merge_mounts(mounts, network_mounts, read_only=task.spec.container.read_only),
            netns=context.paths.netns(netns_of) if netns_of else None,
            hostname=hostname(self._hostname_source(task), context.node),
            env=(*generic_resources(task.assigned_generic), *variables),
            cgroup_parent=context.paths.cgroup_parent,
            user=user,
            home=home,
        )

    def _hostname_source(self, task: Task) -> Task:
        """Return the task whose settings determine this container's host name.

        A container that shares another task's network namespace takes that task's host name, to match the
        shared /etc/hostname.
        """
        return (
            self.network_owner.task
            if self.network_owner is not None and not task.spec.container.hostname
            else task
        )

    async def _root(self, task: Task, image: ImageConfig) -> tuple[Any, Sequence[BindMount]]:
        lower = await self._context.images.mount(image)
        dependencies = self._dependencies
        return await self._context.storage.prepare(
            task, image, lower, dependencies.secrets, dependencies.configs, dependencies.volumes
        )

    async def _namespace(self, task: Task) -> tuple[str, Sequence[BindMount]]:
        """Attach the task to its network. Returns the id of the task whose namespace it uses ("" for the host's), and
        the mounts for hosts, hostname and resolv.conf."""
        mode = task.spec.container.network_mode
        if mode.startswith(SHARED_MODES):
            self.network_owner = self._dependencies.owner(mode)
        owner = self.network_owner.task if self.network_owner is not None else task
        mounts = await self._context.network.attach(owner)
        return "" if mode == "host" else owner.id, mounts

    def with_shared_namespaces(self, launch: Launch, spec: ContainerSpec) -> Launch:
        """Return `launch` with the PID, IPC and UTS namespaces that the container shares with other containers.

        The namespaces are looked up on each call, because the other containers may have restarted.
        """
        joined, shared = dict[str, Path](), list[BindMount]()
        for kind, mode in (("pid", spec.pids_mode), ("ipc", spec.ipc_mode), ("uts", spec.uts_mode)):
            if mode.startswith(SHARED_MODES):
                owner = self._dependencies.owner(mode)
                joined[kind] = Path(f"/proc/{owner.status.pid}/ns/{kind}")
                if kind == "ipc":
                    shared.append(self._shared_memory(owner.task))
        return replace(launch, joined=joined, mounts=(*launch.mounts, *shared)) if joined else launch

    def _shared_memory(self, owner: Task) -> BindMount:
        if owner.spec.container.ipc_mode != "shareable":
            raise Invalid(f"ipc: {owner.service_name} has a private IPC namespace: give it `ipc: shareable`")
        return shared_memory(self._context.paths.shm(owner.id))


def _with_image(task: Task, image: ImageConfig) -> Task:
    return replace(task, status=replace(task.status, image_id=image.id, image_volumes=tuple(image.volumes)))


def _merge_mounts(
    task_mounts: Sequence[BindMount], network: Sequence[BindMount], *, read_only: bool
) -> tuple[BindMount, ...]:
    """Return the task's mounts, followed by the mounts of /etc/hosts, /etc/hostname and /etc/resolv.conf
    (`network`).

    Each of those three is left out if the task has its own mount at that path. They are mounted read-only if the
    container's root file system is read-only.
    """
    targets = {mount.target for mount in task_mounts}
    extra = [mount for mount in network if mount.target not in targets]
    if read_only:
        extra = [replace(mount, options=(*mount.options, "ro")) for mount in extra]
    return (*task_mounts, *extra)


def hostname(task: Task, node: Node) -> str:
    """Return the container's host name: the spec's, else the node's on the host network, else the default."""
    spec = task.spec.container
    if spec.hostname:
        return spec.hostname
    return node.description.hostname if spec.network_mode == "host" else task.default_hostname


def generic_resources(assigned: Sequence[GenericResource]) -> tuple[str, ...]:
    """Return the environment variables for a task's generic resources, such as `DOCKER_RESOURCE_GPU=uuid1,uuid2`."""
    values: dict[str, list[str]] = {}
    for resource in assigned:
        name = f"DOCKER_RESOURCE_{resource.kind.upper()}"
        values.setdefault(name, []).append(resource.string_value or str(resource.value))
    return tuple(f"{name}={','.join(values[name])}" for name in sorted(values))


def refuse_unsupported(spec: ContainerSpec) -> None:
    """Raise Invalid for settings that this agent does not support, so that the task is rejected with a reason instead
    of running without them."""
    if spec.volumes_from:
        raise Invalid("volumes_from is not supported: mount the same named volume in both services")
    if spec.links:
        raise Invalid("links is not supported: services on one network reach each other by name")
    if spec.storage_opt:
        raise Invalid("storage_opt is not supported: the writable layer has no size limit")
    if spec.isolation not in ("", "default"):
        raise Invalid(f"isolation: {spec.isolation} is supported only on Windows")
