"""Renders the cluster's containers in the Engine API's format. Does no I/O.

A container is a task that has reached a node, and is named as in Swarm: `shop_web.1.TASK`. A standalone container is a
single-task service (`ServiceSpec.standalone`). It keeps its id and name across restarts, so these come from the
service, while its state comes from the newest task."""

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from engine_api.containers import extra_fields, host_config
from engine_api.structs.fields import Json
from pyswarm.api.node_commands import ContainerReference
from pyswarm.docker import container_state, human
from pyswarm.docker.container_filters import Traits, meshed
from pyswarm.docker.container_state import State
from pyswarm.docker.labels import inspect_only, of_container
from pyswarm.docker.replica_names import listed_name
from pyswarm.identity.container_ids import container_id
from pyswarm.identity.one_off import REMOVE_ON_EXIT_LABEL
from pyswarm.identity.stack_names import has_stack_label, stack_of
from pyswarm.identity.workloads import COMPOSE, RUN, describe_container, workload_of
from pyswarm.objects import (
    ContainerStats,
    Network,
    NetworkAttachment,
    Service,
    Task,
    TaskStatus,
    UsageCounters,
    terminal,
)
from pyswarm.objects.anonymous_volumes import SLOT, mounts_of
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.tasks.restarts import followed
from pyswarm.rules.tasks.states import last_made, last_runs
from pyswarm.rules.users.label_registry import inheritable
from pyswarm.specs import OWN_NETWORKS, Mount, NetworkAttachmentSpec, PortConfig, TaskSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import task_error
from pyswarm.transport.packed_tasks import packed

NO_TIME = "0001-01-01T00:00:00Z"
"""Go's zero time, used for something that has not happened yet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    """A container: either a service's task or a standalone container."""

    task: Task | None
    """None if the container was never started."""
    service: Service | None = None
    """The service behind a standalone container; None for a service's task."""

    @property
    def _record(self) -> Service | Task:
        found = self.service or self.task
        assert found is not None, "a container is a service or a task"
        return found

    @property
    def id(self) -> str:
        """Return the id of the container's record, by which the managers and the nodes know it."""
        return self._record.id

    @property
    def docker_id(self) -> str:
        """Return the id that Docker clients see."""
        return container_id(record) if isinstance(record := self._record, Task) else record.id

    @property
    def layer_owner(self) -> str:
        """Return the id under which the node stores the container's writable layer."""
        return record.layer_owner if isinstance(record := self._record, Task) else record.id

    @property
    def name(self) -> str:
        return listed_name(record) if isinstance(record := self._record, Task) else record.spec.name

    @property
    def stack(self) -> str:
        """Return the stack whose roles apply to the container, or ""."""
        return stack_of(self._record)

    @property
    def spec(self) -> TaskSpec:
        return record.spec if isinstance(record := self._record, Task) else record.spec.task

    @property
    def mounts(self) -> Sequence[Mount]:
        """Return the spec's mounts, with the names of the anonymous volumes that the replica keeps."""
        return mounts_of(record) if isinstance(record := self._record, Task) else self.spec.container.mounts

    @property
    def created(self) -> float:
        """Return the creation time in Unix seconds."""
        return self._record.meta.created_at

    @property
    def status(self) -> TaskStatus:
        return self.task.status if self.task is not None else TaskStatus()

    @property
    def has_log(self) -> bool:
        return self.spec.log_driver is None or self.spec.log_driver.name != "none"

    @property
    def auto_remove(self) -> bool:
        if isinstance(record := self._record, Task):
            return REMOVE_ON_EXIT_LABEL in record.service_labels
        return record.spec.standalone == "remove"

    @property
    def asked(self) -> str:
        """Return, as JSON, the fields of the Docker client's create request that have no equivalent in a
        service spec."""
        return self.service.spec.asked if self.service is not None else ""

    @property
    def state(self) -> State:
        return container_state.state(self.task, by_hand=self.service is not None, again=self.will_restart)

    def described(self, now: float) -> str:
        """Return the status text, such as `Up 3 hours`."""
        return container_state.described(
            self.task, now, by_hand=self.service is not None, again=self.will_restart
        )

    @property
    def will_restart(self) -> bool:
        """Return whether an exited standalone container will be restarted under its restart policy."""
        if self.service is None or self.task is None or self.service.spec.stopped:
            return False
        return followed(self.task, self.service)

    @property
    def running(self) -> bool:
        """Return whether the container has processes, even paused ones."""
        return self.state in ("running", "paused")

    @property
    def node(self) -> str:
        """Return the id of the container's node."""
        if self.task is not None:
            return self.task.node_id
        constraints = [each.partition("==") for each in self.spec.placement.constraints]
        return next((id for key, _, id in constraints if key == "node.id"), "")

    @property
    def is_legacy(self) -> bool:
        """Return whether this is a running standalone container that an earlier release of pyswarm started. Its
        writable layer belongs to its current task, and would be lost if that task were replaced."""
        return (
            self.service is not None
            and self.task is not None
            and self.running
            and workload_of(self.task) is not RUN
        )

    def reference(self) -> ContainerReference:
        """Return the value that identifies this container in commands sent to its node's agent."""
        if self.service is None or self.is_legacy:
            return {"task": self.task.id if self.task is not None else self.id}
        return {"container": packed(describe_container(self.service))}


def containers(services: Iterable[Service], tasks: Iterable[Task]) -> list[Container]:
    """Return all containers, newest first."""
    standalone = {service.id: service for service in services if workload_of(service.spec) is RUN}
    runs: dict[str, list[Task]] = {id: [] for id in standalone}
    found: list[Container] = []
    for task in last_runs(tasks):
        if task.service_id in standalone:
            runs[task.service_id].append(task)
        # A task with a layer belongs to a removed standalone container
        elif container_state.has_container(task) and workload_of(task) is not RUN:
            found.append(Container(task=task))
    found += [Container(task=last_made(runs[id]), service=service) for id, service in standalone.items()]
    return sorted(found, key=lambda each: (-each.created, each.id))


def labels(container: Container) -> dict[str, str]:
    """Return the container's labels, including Swarm's labels if it belongs to a service."""
    if container.service is not None or container.task is None:
        return dict(container.spec.container.labels)
    return of_container(container.task)


def _labels_with_image(container: Container, image: Json) -> dict[str, str]:
    """Return the container's labels and its image's, sorted as in Docker. An image cannot place a stack's container in
    another project."""
    own, of_image = labels(container), (image.get("Config") or {}).get("Labels") or {}
    in_stack = has_stack_label(own if container.service is None else container.service.spec.labels)
    merged = {**(inheritable(of_image) if in_stack else of_image), **own}
    return dict(sorted(merged.items()))


# ------------------------------------------------------------------------------------------- the list


def filter_attributes(
    container: Container, networks: Mapping[str, Network], images: Mapping[str, Json]
) -> Traits:
    """Return the attributes that filters match against. `networks` and `images` are as for `summary`."""
    image = images.get(image_name(container), {})
    at = ports(container, image.get("Config") or {})
    attached = endpoints(container, networks)
    return Traits(
        id=container.docker_id,
        name=container.name,
        aliases=(container.task.name,) if container.task and container.task.replica_container else (),
        state=container.state,
        image=container.spec.container.image,
        image_id=image_id(container, image).removeprefix("sha256:"),
        exit_code=container_state.last_exit_code(container.task),
        health=container_state.health(container.status),
        labels=_labels_with_image(container, image),
        networks={endpoint["NetworkID"] or name: name for name, endpoint in attached.items()},
        mounts=[text for mount in container.mounts for text in (mount.source, mount.target)],
        published=[(each["PublicPort"], each["Type"]) for each in at if "PublicPort" in each],
        exposed=[(each["PrivatePort"], each["Type"]) for each in at],
        is_task=container.service is None,
    )


def summary(
    container: Container, status: str, networks: Mapping[str, Network], images: Mapping[str, Json]
) -> dict[str, Any]:
    """Return an entry of `GET /containers/json`. `networks` is keyed by id, and `images` by `image_name`."""
    spec = container.spec.container
    image = images.get(image_name(container), {})
    entrypoint, command = host_config.command_line(spec, image.get("Config") or {})
    attached = endpoints(container, networks)
    return {
        "Id": container.docker_id,
        "Names": [f"/{container.name}"],
        "Image": _image_without_digest(container),
        "ImageID": image_id(container, image),
        "Command": human.command([*entrypoint, *command]),
        "Created": int(container.created),
        "Ports": ports(container, image.get("Config") or {}),
        "Labels": _labels_with_image(container, image),
        "State": container.state,
        "Status": status,
        "HostConfig": {
            "NetworkMode": network_mode(container, attached),
            **({"Annotations": dict(spec.annotations)} if spec.annotations else {}),
        },
        "NetworkSettings": {"Networks": attached},
        "Mounts": _mount_points(container),
    }


def _image_without_digest(container: Container) -> str:
    """Return the image name without the digest that the managers pin a service's image to."""
    name = container.spec.container.image
    return name if container.service is not None else human.image(name)


def image_name(container: Container) -> str:
    """Return the name or id by which to look up the container's image. Once the node has reported which image it used,
    this is that image's id, because the name in the spec may since have been moved to a newer image."""
    resolved_id = container.status.image_id
    return f"sha256:{resolved_id}" if resolved_id else container.spec.container.image


def image_id(container: Container, image: Json) -> str:
    """Return the image's id if it is known, and otherwise the digest that the name is pinned to."""
    name = image_name(container)
    return str(image.get("Id") or (name if container.status.image_id else name.partition("@")[2]))


def ports(container: Container, image: Json) -> list[dict[str, Any]]:
    """Return a container's `Ports` list for `docker ps`. It has the ports published on the container's node and those
    reached through the routing mesh. For a running container, it also has the ports that are exposed but not published.
    `image` is the image's Config."""
    published = container.status.ports if container.running else ()
    found: list[dict[str, Any]] = [
        {
            "IP": port.host_ip or "0.0.0.0",
            "PrivatePort": port.target_port,
            "PublicPort": port.published_port,
            "Type": port.protocol,
        }
        for port in published
    ]
    task = container.task
    if task is not None and container.service is None:
        found += [{"PrivatePort": port.target_port, "Type": port.protocol} for port in meshed(task)]
    known = {(each["PrivatePort"], each["Type"]) for each in found}
    exposed = (
        {*(image.get("ExposedPorts") or ()), *extra_fields.exposed(container.asked)}
        if container.running
        else ()
    )
    parts = (text.partition("/") for text in exposed)
    extra = {(int(number), protocol or "tcp") for number, _, protocol in parts if number.isdecimal()}
    return found + [{"PrivatePort": number, "Type": protocol} for number, protocol in sorted(extra - known)]


def network_mode(container: Container, attached: Collection[str]) -> str:
    """Return the container's network mode, as `--network` would specify it."""
    mode = container.spec.container.network_mode
    return mode or next(iter(attached), host_config.DEFAULT_NETWORK)


def endpoints(container: Container, networks: Mapping[str, Network]) -> dict[str, dict[str, Any]]:
    """Return the container's endpoint on each network, by network name. Endpoints have no address until it runs."""
    mode = container.spec.container.network_mode
    if mode in OWN_NETWORKS:
        return {mode: _endpoint("", None, None, ())}
    given = container.task.networks if container.task is not None and container.running else ()
    attached = {each.network_id: each for each in given}
    requested = {attachment.target: attachment for attachment in container.spec.networks}
    found: dict[str, dict[str, Any]] = {}
    for id in dict.fromkeys((*requested, *attached)):
        network = networks.get(id)
        gateways = [pool.gateway for pool in network.pools] if network is not None and id in attached else []
        name = network.spec.name if network is not None else id
        found[name] = _endpoint(id, requested.get(id), attached.get(id), gateways)
        if id in attached and name != host_config.DEFAULT_NETWORK:
            found[name]["DNSNames"] = _names(container, (container.name, *(found[name]["Aliases"] or ())))
    return found


def _names(container: Container, first: Iterable[str]) -> list[str]:
    """Return the names in `first`, followed by the container's short id and host name, which are its default DNS names
    on a network."""
    names = (*first, container.id[:12], container.spec.container.hostname)
    return list(dict.fromkeys(filter(None, names)))


def with_own_aliases(container: Container, attached: Mapping[str, Json]) -> dict[str, Json]:
    """Return the container's network endpoints in the format of API versions before 1.45. In that format, the `Aliases`
    on a user-defined network also include the container's short id and host name."""
    return {
        name: endpoint
        if name in (host_config.DEFAULT_NETWORK, *OWN_NETWORKS)
        else {**endpoint, "Aliases": _names(container, endpoint["Aliases"] or ())}
        for name, endpoint in attached.items()
    }


def _endpoint(
    network: str,
    requested: NetworkAttachmentSpec | None,
    attachment: NetworkAttachment | None,
    gateways: Sequence[str],
) -> dict[str, Any]:
    """Build an EndpointSettings object from the requested and the actual attachment."""
    requested = requested or NetworkAttachmentSpec(target=network)
    addresses = [each.partition("/") for each in (attachment.addresses if attachment is not None else ())]
    four = next((each for each in addresses if ":" not in each[0]), ("", "", ""))
    six = next((each for each in addresses if ":" in each[0]), ("", "", ""))
    fixed: dict[str, Any] = {
        "IPv6Address" if ":" in each else "IPv4Address": each for each in requested.addresses
    }
    if requested.link_local:
        fixed["LinkLocalIPs"] = list(requested.link_local)
    return {
        "IPAMConfig": fixed or None,
        "Links": None,
        "Aliases": list(requested.aliases) or None,
        "MacAddress": attachment.mac_address if attachment is not None else requested.mac_address,
        "DriverOpts": dict(requested.driver_opts) or None,
        "GwPriority": requested.gw_priority,
        "NetworkID": network,
        "EndpointID": _fingerprint(network, attachment) if attachment is not None else "",
        "Gateway": next((each for each in gateways if ":" not in each), ""),
        "IPAddress": four[0],
        "IPPrefixLen": int(four[2] or 0),
        "IPv6Gateway": next((each for each in gateways if ":" in each), ""),
        "GlobalIPv6Address": six[0],
        "GlobalIPv6PrefixLen": int(six[2] or 0),
        "DNSNames": None,
    }


def _fingerprint(network: str, attachment: NetworkAttachment) -> str:
    """Return a synthetic endpoint id of the same length as Docker's. Some clients treat an endpoint without an id as
    not connected."""
    return hashlib.sha256(f"{network} {attachment.mac_address} {attachment.addresses}".encode()).hexdigest()


def _mount_points(container: Container) -> list[dict[str, Any]]:
    """Return a container's Mounts. The names of a project's anonymous volumes contain the replica's number."""
    mounts = container.spec.container.mounts
    if (task := container.task) is not None and workload_of(task) is COMPOSE:
        mounts = [replace(mount, source=mount.source.replace(SLOT, str(task.slot))) for mount in mounts]
    return [mount_point(mount) for mount in mounts]


def mount_point(mount: Mount) -> dict[str, Any]:
    """Return a mount as an entry of the container's Mounts."""
    named = {"Name": mount.source, "Driver": "local"} if mount.type == "volume" else {}
    return {
        "Type": mount.type,
        **named,
        "Source": "" if mount.type == "volume" else mount.source,
        "Destination": mount.target,
        "Mode": _mode(mount),
        "RW": not mount.read_only,
        "Propagation": mount.bind_propagation or ("rprivate" if mount.type == "bind" else ""),
    }


def _mode(mount: Mount) -> str:
    """Return a mount's `Mode`, which in Docker holds the options of the short syntax. That syntax cannot express a bind
    whose source must exist, such as a project's secret."""
    if mount.type == "bind" and not mount.bind_create_host_path:
        return ""
    return "ro" if mount.read_only else "z" if mount.type == "volume" else ""


def with_volume_sources(shown: Mapping[str, Any], state: str) -> dict[str, Any]:
    """Return the `docker inspect` response `shown` with the `Source` directory of each volume mount filled in. The path
    is built from pyswarm's state directory (`state`), below which every node stores its volumes in the same layout."""
    mounts = [
        {**mount, "Source": f"{state}/agent/volumes/{mount['Name']}/_data"} if mount.get("Name") else mount
        for mount in shown["Mounts"]
    ]
    return {**shown, "Mounts": mounts}


# ------------------------------------------------------------------------------------------- one container


def inspect(container: Container, networks: Mapping[str, Network], image: Json) -> dict[str, Any]:
    """Return the response to `GET /containers/ID/json`. `image` is the response to `GET /images/NAME/json`, or {} if
    the image is unknown."""
    spec, image_config = container.spec.container, image.get("Config") or {}
    entrypoint, command = host_config.command_line(spec, image_config)
    argv = [*entrypoint, *command] or [""]
    attached = endpoints(container, networks)
    published = _requested_ports(container)
    config = host_config.config(spec, image_config, _image_without_digest(container))
    hidden = inspect_only(container.task) if container.task else {}
    shown = {
        "Id": container.docker_id,
        "Created": rfc3339(container.created),
        "Path": argv[0],
        "Args": argv[1:],
        "State": _state(container),
        "Image": image_id(container, image),
        "ResolvConfPath": "",
        "HostnamePath": "",
        "HostsPath": "",
        "LogPath": "",
        "Name": f"/{container.name}",
        "RestartCount": container.task.restarts + container.task.status.offline_restarts
        if container.task
        else 0,
        "Driver": "overlay2",
        "Platform": "linux",
        "MountLabel": "",
        "ProcessLabel": "",
        "AppArmorProfile": "",
        "ExecIDs": None,
        "HostConfig": host_config.host_config(
            container.spec, published, network_mode(container, attached), auto_remove=container.auto_remove
        ),
        "GraphDriver": {"Name": "overlay2", "Data": None},
        "Mounts": _mount_points(container),
        "Config": {
            **config,
            "Hostname": spec.hostname
            or (container.task.default_hostname if container.task else container.id[:12]),
            "Labels": dict(sorted((_labels_with_image(container, image) | hidden).items())),
        },
        "NetworkSettings": {
            "Bridge": "",
            "SandboxID": "",
            "SandboxKey": "",
            "HairpinMode": False,
            "LinkLocalIPv6Address": "",
            "LinkLocalIPv6PrefixLen": 0,
            "SecondaryIPAddresses": None,
            "SecondaryIPv6Addresses": None,
            "Ports": _bound_ports(container, image_config),
            **_legacy_network_fields(attached),
            "Networks": attached,
        },
    }
    return _with_full_links(extra_fields.merge_into(shown, container.asked), container)


def _with_full_links(shown: dict[str, Any], container: Container) -> dict[str, Any]:
    """Rewrite HostConfig.Links to the full form that Docker shows and tools compare: `/db:/web/alias`."""
    if (
        not shown["HostConfig"]["Links"]
        or host_config.DEFAULT_NETWORK not in shown["NetworkSettings"]["Networks"]
    ):
        return shown
    pairs = (link.partition(":") for link in container.spec.container.links)
    links = [f"/{name}:/{container.name}/{alias or name}" for name, _, alias in pairs]
    return {**shown, "HostConfig": {**shown["HostConfig"], "Links": links}}


def _requested_ports(container: Container) -> Sequence[PortConfig]:
    """Return the ports that the container asked to publish on its node."""
    if container.service is not None:
        return container.service.spec.endpoint.ports
    assert container.task is not None, "a container is a service or a task"
    return [port for port in container.task.endpoint.ports if port.publish_mode == "host"]


def _bound_ports(container: Container, image: Json) -> dict[str, Any]:
    """Map every exposed port to its host bindings, or to null if it is not published."""
    found: dict[str, Any] = {
        f"{port['PrivatePort']}/{port['Type']}": None for port in ports(container, image)
    }
    if container.running:
        at = host_config.bindings(container.status.ports)
        found |= {
            name: [{**each, "HostIp": each["HostIp"] or "0.0.0.0"} for each in bound]
            for name, bound in at.items()
        }
    return found


def _legacy_network_fields(attached: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
    """Return the top-level network fields that older clients read, taken from the endpoint on the default network."""
    endpoint = attached.get("bridge") or _endpoint("", None, None, ())
    names = (
        *("EndpointID", "Gateway", "GlobalIPv6Address", "GlobalIPv6PrefixLen"),
        *("IPAddress", "IPPrefixLen", "IPv6Gateway", "MacAddress"),
    )
    return {name: endpoint[name] for name in names}


def _state(container: Container) -> dict[str, Any]:
    status, state = container.status, container.state
    health = container_state.health(status)
    error = "" if container_state.began(status) else status.err
    return {
        "Status": state,
        "Running": state in container_state.LIVE,
        "Paused": state == "paused",
        "Restarting": state == "restarting",
        "OOMKilled": status.oom_killed,
        "Dead": state == "dead",
        "Pid": status.pid if container.running else 0,
        "ExitCode": exit_code(status) or container_state.last_exit_code(container.task),
        "Error": "its node is down" if container_state.is_lost(status) else error,
        **run_times(status),
        **({"Health": {"Status": health, "FailingStreak": 0, "Log": []}} if health else {}),
    }


def run_times(status: TaskStatus) -> dict[str, str]:
    """Return the fields of `State` that say when a run started and ended."""
    finished_at = container_state.finished_at(status)
    return {
        "StartedAt": rfc3339(status.started_at) if status.started_at else NO_TIME,
        "FinishedAt": rfc3339(finished_at) if finished_at else NO_TIME,
    }


def exit_code(status: TaskStatus) -> int:
    """Return the container's exit code: 0 while it runs, and Docker's code for a failed start if it could not start."""
    if status.exit_code is not None:
        return status.exit_code
    error = task_error(status)
    if error is None or status.started_at or not terminal(status.state):
        return container_state.exit_code(status)
    if error.code == Code.COMMAND_NOT_FOUND:
        return 127
    return 126 if error.code == Code.COMMAND_NOT_EXECUTABLE else 128


# ----------------------------------------------------------------------------------------- resource usage


def stats(
    container: Container, use: ContainerStats, before: ContainerStats | None, cores: int
) -> dict[str, Any]:
    """Return the response to `GET /containers/ID/stats`. `use` is the current sample of the container's resource usage,
    and `before` the previous one. Clients compute the CPU percentage by dividing the increase in the container's CPU
    time between the two by the increase in the system's. Counters that the node does not report are left out."""
    counters = use.counters
    packets = {name: getattr(counters, name) for name in _PACKET_COUNTERS if counters}
    networks = {"eth0": {**packets, "rx_bytes": use.network_rx, "tx_bytes": use.network_tx}}
    return {
        "id": container.docker_id,
        "name": f"/{container.name}",
        "read": rfc3339(use.timestamp),
        "preread": rfc3339(before.timestamp) if before is not None else NO_TIME,
        "num_procs": 0,
        "pids_stats": {"current": use.pids},
        "cpu_stats": _processors(use, cores),
        "precpu_stats": _processors(before, cores) if before is not None else _processors(EMPTY_STATS, 0),
        "memory_stats": {"usage": use.memory, "limit": use.memory_limit, "stats": {}},
        **({} if container.spec.container.network_mode == "host" else {"networks": networks}),
        "blkio_stats": {
            **dict.fromkeys(_NULL_BLKIO_STATS),
            "io_service_bytes_recursive": _block_io(use.block_read, use.block_write),
            "io_serviced_recursive": _block_io(counters.reads, counters.writes) if counters else None,
        },
        "storage_stats": {},
    }


_NULL_BLKIO_STATS = (
    *("io_queue_recursive", "io_service_time_recursive", "io_wait_time_recursive"),
    *("io_merged_recursive", "io_time_recursive", "sectors_recursive"),
)
"""The block I/O statistics that are reported as null, as Docker also does on cgroup v2."""
EMPTY_STATS = ContainerStats(task_id="", counters=UsageCounters())
"""Stands for a missing sample, for which Docker reports zeros."""
_PACKET_COUNTERS = ("rx_packets", "rx_errors", "rx_dropped", "tx_packets", "tx_errors", "tx_dropped")


def _block_io(read: int, write: int) -> list[dict[str, Any]]:
    """Return the totals of all disks, as those of the device 0:0."""
    return [
        {"major": 0, "minor": 0, "op": op, "value": value} for op, value in (("read", read), ("write", write))
    ]


def _processors(use: ContainerStats, cores: int) -> dict[str, Any]:
    shown: dict[str, Any] = {
        "cpu_usage": {"total_usage": use.cpu_nanos},
        # Wraps around at 64 bits, as the kernel's counters do.
        "system_cpu_usage": round(use.timestamp * cores * 1_000_000_000) % (1 << 64),
        "online_cpus": cores,
    }
    if counters := use.counters:
        shown["cpu_usage"] |= {
            "usage_in_kernelmode": counters.system_nanos,
            "usage_in_usermode": counters.user_nanos,
        }
        shown["throttling_data"] = {
            "periods": counters.periods,
            "throttled_periods": counters.throttled_periods,
            "throttled_time": counters.throttled_nanos,
        }
    return shown
