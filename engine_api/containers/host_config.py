"""Converts between a `docker run` request and the spec of a single-task service. Does no I/O.

A standalone container is such a service (`ServiceSpec.standalone`). It runs on the node that the client is connected
to, publishes its ports there, and restarts only as its restart policy specifies. Supported fields of the body are
parsed strictly. Settings that a node cannot apply are reported by its agent when the container starts."""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from engine_api.containers import validation
from engine_api.structs import healthcheck_json, mount_json, read_healthcheck, read_mount, read_ulimit
from engine_api.structs.containers import HOST_SETTINGS
from engine_api.structs.fields import (
    Json,
    as_bool,
    as_driver,
    as_each,
    as_int,
    as_labels,
    as_list,
    as_object,
    as_structs,
    as_text,
    as_texts,
    read,
    read_extras,
    written,
)
from engine_api.structs.tasks import CGROUP_SETTINGS
from pyswarm.errors import Conflict, Invalid
from pyswarm.rules.containers import system_paths
from pyswarm.rules.containers.mount_options import tmpfs
from pyswarm.specs import (
    OWN_NETWORKS,
    BlkioDevice,
    ContainerSpec,
    DeviceMapping,
    DeviceRequest,
    Driver,
    EndpointSpec,
    Healthcheck,
    Mount,
    NetworkAttachmentSpec,
    Placement,
    PortConfig,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
    docker_restart,
)

# Fields that differ only in name: (dataclass attribute, name in HostConfig).
_CONTAINER = (
    *HOST_SETTINGS,
    ("cap_add", "CapAdd"),
    ("cap_drop", "CapDrop"),
    ("dns_nameservers", "Dns"),
    ("dns_options", "DnsOptions"),
    ("dns_search", "DnsSearch"),
    ("init", "Init"),
    ("isolation", "Isolation"),
    ("oom_score_adj", "OomScoreAdj"),
    ("read_only", "ReadonlyRootfs"),
    ("sysctls", "Sysctls"),
)
_RATES = (
    ("blkio_weight_device", "BlkioWeightDevice", "Weight"),
    ("blkio_read_bps", "BlkioDeviceReadBps", "Rate"),
    ("blkio_write_bps", "BlkioDeviceWriteBps", "Rate"),
    ("blkio_read_iops", "BlkioDeviceReadIOps", "Rate"),
    ("blkio_write_iops", "BlkioDeviceWriteIOps", "Rate"),
)
_DEVICE = (
    ("path_on_host", "PathOnHost"),
    ("path_in_container", "PathInContainer"),
    ("permissions", "CgroupPermissions"),
)
_REQUEST = (("driver", "Driver"), ("count", "Count"), ("device_ids", "DeviceIDs"), ("options", "Options"))
_PATHS = (
    ("MaskedPaths", "masked-paths", system_paths.MASKED),
    ("ReadonlyPaths", "readonly-paths", system_paths.READ_ONLY),
)
"""For masked and read-only paths: the HostConfig field, the security option, and the default paths."""
_UNCONFINED_PATHS = "systempaths=unconfined"
_FOREVER = 10 * 365 * 86400.0
_DEFAULT_MODES = ("", "default", "bridge")
"""Network modes that mean the default network."""
DEFAULT_NETWORK = "bridge"
_NO_NETWORK = (*_DEFAULT_MODES, *OWN_NETWORKS)
_BIND_OPTIONS = frozenset(("ro", "rw", "z", "Z", "nocopy", "consistent", "cached", "delegated"))
_PROPAGATION = frozenset(("shared", "slave", "private", "rshared", "rslave", "rprivate"))


# ------------------------------------------------------------------------------------------- reading


def service_spec(name: str, body: object, node_id: str, image: Json) -> ServiceSpec:
    """Build the spec of a stopped container from the body of `POST /containers/create`. `image` is the image's Config,
    needed for volumes and `--publish-all`. Raises Invalid, naming the field."""
    config = as_object(body, "body")
    host = as_object(config.get("HostConfig"), "HostConfig")
    mode = as_text(host.get("NetworkMode"), "HostConfig.NetworkMode")
    named = mode and mode not in _NO_NETWORK and ":" not in mode
    return ServiceSpec(
        name=name,
        standalone="remove" if as_bool(host.get("AutoRemove"), "HostConfig.AutoRemove") else "keep",
        stopped=True,
        task=TaskSpec(
            container=_container(config, host, image, "" if named or mode in _DEFAULT_MODES else mode),
            resources=_resources(host),
            restart=_restart(host.get("RestartPolicy")),
            placement=Placement(constraints=(f"node.id=={node_id}",)),
            networks=() if ":" in mode else _networks(config, mode),
            log_driver=_log_driver(host.get("LogConfig")),
            runtime=as_text(host.get("Runtime"), "HostConfig.Runtime"),
        ),
        update=UpdateConfig(parallelism=0, monitor=0.0, failure_action="continue"),
        # As in Docker, the container has no VIP: its name resolves to its own address.
        endpoint=EndpointSpec(
            mode="dnsrr", ports=published_ports(config, host, tuple(image.get("ExposedPorts") or ()))
        ),
    )


def _container(config: Json, host: Json, image: Json, network_mode: str) -> ContainerSpec:
    def text(name: str) -> str:
        return as_text(config.get(name), name)

    no_new, security = _security(host)
    stop = config.get("StopTimeout")
    spec = ContainerSpec(
        image=text("Image"),
        pull_policy="never" if text("Image").startswith("sha256:") else "",
        labels=as_labels(config.get("Labels"), "Labels"),
        command=_command_arguments(config, "Entrypoint"),
        args=_command_arguments(config, "Cmd"),
        hostname=text("Hostname"),
        domainname=text("Domainname"),
        env=as_texts(config.get("Env"), "Env"),
        dir=text("WorkingDir") and posixpath.normpath(text("WorkingDir")),
        user=text("User"),
        tty=as_bool(config.get("Tty"), "Tty"),
        open_stdin=as_bool(config.get("OpenStdin"), "OpenStdin"),
        stdin_once=as_bool(config.get("StdinOnce"), "StdinOnce"),
        stop_signal=text("StopSignal"),
        stop_grace_period=None if stop is None else _stop_grace_period(as_int(stop, "StopTimeout")),
        healthcheck=_healthcheck(config),
        network_mode="none" if as_bool(config.get("NetworkDisabled"), "NetworkDisabled") else network_mode,
        mounts=_mounts(host, (*as_object(config.get("Volumes"), "Volumes"), *(image.get("Volumes") or ()))),
        hosts=tuple(map(_host, as_texts(host.get("ExtraHosts"), "HostConfig.ExtraHosts"))),
        ulimits=as_each(host.get("Ulimits"), "HostConfig.Ulimits", read_ulimit),
        devices=_devices(host),
        device_requests=as_each(host.get("DeviceRequests"), "HostConfig.DeviceRequests", _device_request),
        no_new_privileges=no_new,
        security_opt=security,
    )
    spec = replace(spec, **read_extras(ContainerSpec, host, _CONTAINER, "HostConfig"))
    return replace(spec, links=(*spec.links, *links_of(_endpoints(config))))


def _stop_grace_period(seconds: int) -> float:
    """Convert a stop timeout to a grace period. A negative number waits forever."""
    return float(seconds) if seconds >= 0 else _FOREVER


def _endpoints(config: Json) -> Json:
    networking = as_object(config.get("NetworkingConfig"), "NetworkingConfig")
    return as_object(networking.get("EndpointsConfig"), "EndpointsConfig")


def links_of(endpoints: Json) -> Sequence[str]:
    """Return the links specified in a container's endpoint settings."""
    return [
        link
        for name, value in endpoints.items()
        for link in as_texts(as_object(value, name).get("Links"), f"EndpointsConfig.{name}.Links")
    ]


def _healthcheck(config: Json) -> Healthcheck | None:
    """Read a container's health check. As in dockerd, a test of an unknown kind is accepted and never run."""
    check = read_healthcheck(config.get("Healthcheck"), "Healthcheck")
    if check is not None and check.test and check.test[0] not in ("NONE", "CMD", "CMD-SHELL"):
        return replace(check, test=("NONE",))
    return check


def _command_arguments(config: Json, name: str) -> tuple[str, ...] | None:
    """Parse the field `name` of a container's Config, which is Entrypoint or Cmd. Returns None, meaning that the
    image's value applies, if the field is null or is an empty Cmd. An empty Entrypoint returns (), which clears the
    image's entrypoint."""
    value = config.get(name)
    if value is None:
        return None
    arguments = as_texts([value] if isinstance(value, str) else value, name)
    if name == "Entrypoint":
        return () if arguments in ((), ("",)) else arguments
    return arguments or None


def _host(text: str) -> str:
    """Convert an ExtraHosts entry to a line of /etc/hosts."""
    name, address = validation.extra_host(text)
    return f"{address} {name}"


def _security(host: Json) -> tuple[bool, tuple[str, ...]]:
    """Return (no_new_privileges, security_opt)."""
    no_new, kept = False, list[str]()
    for option in as_texts(host.get("SecurityOpt"), "HostConfig.SecurityOpt"):
        if option.replace(":", "=").partition("=")[0] == "no-new-privileges":
            no_new = not option.endswith("false")
        else:
            kept.append(option)
    if host.get("MaskedPaths") == [] and host.get("ReadonlyPaths") == []:
        kept.append(_UNCONFINED_PATHS)
    else:
        kept += _path_security_options(host)
    return no_new, tuple(kept)


def _path_security_options(host: Json) -> Iterator[str]:
    """Yield security options for masked and read-only paths that differ from the defaults."""
    for name, option, default in _PATHS:
        paths = as_texts(host.get(name), f"HostConfig.{name}")
        if invalid := [each for each in paths if ":" in each or not each.startswith("/")]:
            raise Invalid(f"HostConfig.{name}: {invalid[0]!r}: use an absolute path without a colon")
        if host.get(name) is not None and set(paths) != set(default):
            yield f"{option}={':'.join(paths)}"


def _devices(host: Json) -> tuple[DeviceMapping, ...]:
    found = as_structs(DeviceMapping, _DEVICE, host.get("Devices"), "HostConfig.Devices")
    return tuple(replace(each, permissions=each.permissions or "rwm") for each in found)


def _device_request(value: object, where: str) -> DeviceRequest:
    body = as_object(value, where)
    lists = as_list(body.get("Capabilities"), f"{where}.Capabilities")
    names = tuple(name for each in lists for name in as_texts(each, f"{where}.Capabilities"))
    return DeviceRequest(**read(DeviceRequest, body, _REQUEST, where), capabilities=names)


def _resources(host: Json) -> ResourceRequirements:
    def integer(name: str) -> int:
        return as_int(host.get(name), f"HostConfig.{name}")

    memory, swap, swappiness = integer("Memory"), integer("MemorySwap"), host.get("MemorySwappiness")
    rates = {attribute: _rates(host, name, amount) for attribute, name, amount in _RATES}
    return ResourceRequirements(
        limits=Resources(nano_cpus=integer("NanoCpus"), memory=memory, pids=max(0, integer("PidsLimit"))),
        # The Engine API counts memory and swap together. -1 means unlimited in both the API and the spec.
        swap=None if not swap else -1 if swap < 0 else max(0, swap - memory),
        swappiness=None if swappiness in (None, -1) else integer("MemorySwappiness"),
        **rates,
        **read_extras(ResourceRequirements, host, CGROUP_SETTINGS, "HostConfig"),
    )


def requested_changes(body: Json) -> Json:
    """Return the fields that a `POST /containers/ID/update` request wants to change.

    A field with an empty value is ignored. The exception is PidsLimit: both 0 and -1 remove that limit.
    """
    changes = as_object({name: value for name, value in body.items() if value}, "body")
    if body.get("PidsLimit") is not None and as_int(body["PidsLimit"], "PidsLimit") <= 0:
        return as_object({**changes, "PidsLimit": 0}, "body")
    return changes


def updated(spec: TaskSpec, changes: Json) -> TaskSpec:
    """Apply the limits and restart policy in `changes` (as returned by `requested_changes`) to the spec. Raises Invalid
    or Conflict."""
    present = host_config(spec, (), "")
    known = {name for _, name in CGROUP_SETTINGS} | {name for _, name, _ in _RATES}
    known |= {"Memory", "MemorySwap", "MemorySwappiness", "NanoCpus", "PidsLimit"}
    unknown = sorted(
        name for name, value in changes.items() if value and name not in (*known, "RestartPolicy")
    )
    if unknown:
        raise Invalid(f"{unknown[0]} cannot be updated: recreate the container")
    host = {name: changes.get(name, present[name]) for name in known}
    if changes.get("Memory") and not changes.get("MemorySwap") and 0 < host["MemorySwap"] < host["Memory"]:
        raise Conflict(
            "Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time"
        )
    validation.limits(host)
    validation.restart(changes)
    policy = as_object(changes.get("RestartPolicy"), "RestartPolicy")
    return replace(
        spec, resources=_resources(host), restart=_restart(policy) if policy.get("Name") else spec.restart
    )


def _rates(host: Json, name: str, amount: str) -> tuple[BlkioDevice, ...]:
    return as_structs(
        BlkioDevice, (("path", "Path"), ("value", amount)), host.get(name), f"HostConfig.{name}"
    )


def _restart(value: object) -> RestartPolicy:
    policy = as_object(value, "HostConfig.RestartPolicy")
    attempts = as_int(policy.get("MaximumRetryCount"), "HostConfig.RestartPolicy.MaximumRetryCount")
    name = as_text(policy.get("Name"), "HostConfig.RestartPolicy.Name")
    found = docker_restart(name, attempts)
    if found is None:
        raise Invalid(
            f"HostConfig.RestartPolicy.Name: {name!r}: use no, always, unless-stopped or on-failure"
        )
    return found


def _log_driver(value: object) -> Driver | None:
    """Parse LogConfig. Options without a driver name apply to the default driver."""
    body = as_object(value, "HostConfig.LogConfig")
    named = {"Name": body.get("Type"), "Options": body.get("Config")}
    return as_driver(named, "HostConfig.LogConfig") if body.get("Type") or body.get("Config") else None


def _mounts(host: Json, volumes: Sequence[str]) -> tuple[Mount, ...]:
    """Return a container's mounts, from the `Binds`, `Mounts` and `Tmpfs` of its HostConfig. Each path in `volumes`
    gets an anonymous volume, unless something is already mounted there."""
    found = [bind(text) for text in as_texts(host.get("Binds"), "HostConfig.Binds")]
    found += as_each(host.get("Mounts"), "HostConfig.Mounts", read_mount)
    found += [_tmpfs(*each) for each in as_labels(host.get("Tmpfs"), "HostConfig.Tmpfs").items()]
    by_target: dict[str, Mount] = {}
    for mount in found:
        # An identical duplicate is allowed: earlier releases showed a mount under both Binds and Mounts.
        if by_target.setdefault(posixpath.normpath(mount.target), mount).source != mount.source:
            raise Invalid(f"Duplicate mount point: {mount.target}")
    free = dict.fromkeys(path for path in map(posixpath.normpath, volumes) if path not in by_target)
    found += [Mount(type="volume", target=path) for path in free]
    _check_drivers(found, as_text(host.get("VolumeDriver"), "HostConfig.VolumeDriver"))
    return tuple(found)


def _check_drivers(mounts: Sequence[Mount], default: str) -> None:
    """Raise Invalid for a volume whose driver no node has. Falling back to the local driver would put its data in the
    wrong place."""
    for mount in mounts:
        name = (mount.volume_driver.name if mount.volume_driver is not None else "") or default
        if mount.type == "volume" and name not in ("", "local"):
            raise Invalid(f'error looking up volume plugin {name}: plugin "{name}" not found: use local')


def bind(text: str) -> Mount:
    """Parse `SOURCE:TARGET[:OPTIONS]`, where SOURCE is a host path or a volume name. Raises Invalid."""
    parts = text.split(":")
    if len(parts) == 1 and text.startswith("/"):
        return Mount(type="volume", target=text)  # an anonymous volume
    source, target = (parts[0], parts[1]) if len(parts) > 1 else ("", "")
    options = parts[2].split(",") if len(parts) == 3 else []
    unknown = [each for each in options if each not in _BIND_OPTIONS and each not in _PROPAGATION]
    if unknown or {"ro", "rw"} <= set(options):
        raise Invalid(f"HostConfig.Binds: invalid mode: {parts[2]}")
    if len(parts) > 3 or not source or not target.startswith("/"):
        raise Invalid(f"HostConfig.Binds: invalid volume specification: {text!r}: write SOURCE:/TARGET[:ro]")
    read_only = "ro" in options
    if source.startswith("/"):
        propagation = next((each for each in options if each in _PROPAGATION), "")
        return Mount(
            type="bind", source=source, target=target, read_only=read_only, bind_propagation=propagation
        )
    return Mount(
        type="volume", source=source, target=target, read_only=read_only, volume_no_copy="nocopy" in options
    )


def _tmpfs(target: str, text: str) -> Mount:
    try:
        return tmpfs(f"{target}:{text}")
    except Invalid as error:
        raise Invalid(f"HostConfig.Tmpfs: {target}: {error}") from None


def published_ports(config: Json, host: Json, exposed: Sequence[str]) -> tuple[PortConfig, ...]:
    """Return the ports that a create request publishes. `exposed` lists the image's ports."""
    found: dict[tuple[int, str, int, str], PortConfig] = {}
    bindings = as_object(host.get("PortBindings"), "HostConfig.PortBindings")
    for name, items in bindings.items():
        where = f"HostConfig.PortBindings.{name}"
        for item in as_list(items, where) or [{}]:
            body = as_object(item, where)
            address = as_text(body.get("HostIp"), f"{where}.HostIp")
            port = _port(name, as_text(body.get("HostPort"), f"{where}.HostPort"), address)
            found[port.target_port, port.protocol, port.published_port, port.host_ip] = port
    if as_bool(host.get("PublishAllPorts"), "HostConfig.PublishAllPorts"):
        known = {(port.target_port, port.protocol) for port in found.values()}
        for name in (*as_object(config.get("ExposedPorts"), "ExposedPorts"), *exposed):
            port = _port(name, "", "")
            if (port.target_port, port.protocol) not in known:
                found[port.target_port, port.protocol, 0, ""] = port
    return tuple(found.values())


def _port(name: str, published: str, address: str) -> PortConfig:
    target, _, protocol = name.partition("/")
    for number in (target, published or "0"):
        if not number.isdecimal() or len(number) > 5 or int(number) > 65535:
            raise Invalid(f'invalid port specification: "{number}": write a number up to 65535')
    if protocol not in ("", "tcp", "udp", "sctp"):
        raise Invalid(f"invalid port {name}: the protocol must be tcp, udp or sctp")
    return PortConfig(
        target_port=int(target),
        published_port=int(published or "0"),
        protocol=protocol or "tcp",
        publish_mode="host",
        host_ip="" if address in ("0.0.0.0", "::") else address,
    )


def _networks(config: Json, mode: str) -> tuple[NetworkAttachmentSpec, ...]:
    """Return the container's network attachments: first the network given with `--network` (`mode`), then the other
    networks in the request's endpoint settings. Returns () if the container uses only the default network, without any
    settings."""
    given = _endpoints(config)
    first = [] if mode in _NO_NETWORK else [mode]
    names = [*first, *(name for name in given if name not in (mode, *_NO_NETWORK))]
    found = [endpoint(name, given.get(name)) for name in names]
    if not found and mode in _DEFAULT_MODES:
        # Clients refer to the default network by its name or by an empty one.
        found = [
            endpoint(DEFAULT_NETWORK, next((given[name] for name in _DEFAULT_MODES if given.get(name)), None))
        ]
    address = as_text(config.get("MacAddress"), "MacAddress")
    if found and not found[0].mac_address:
        found[0] = replace(found[0], mac_address=address)
    return () if found == [NetworkAttachmentSpec(target=DEFAULT_NETWORK)] else tuple(found)


def endpoint(network: str, value: object) -> NetworkAttachmentSpec:
    """Convert an EndpointSettings object to a network attachment. Raises Invalid."""
    where = f"EndpointsConfig.{network}"
    body = as_object(value, where)
    ipam = as_object(body.get("IPAMConfig"), f"{where}.IPAMConfig")
    addresses = [
        as_text(ipam.get(name), f"{where}.IPAMConfig.{name}") for name in ("IPv4Address", "IPv6Address")
    ]
    options = as_labels(body.get("DriverOpts"), f"{where}.DriverOpts")
    return NetworkAttachmentSpec(
        target=network,
        aliases=as_texts(body.get("Aliases"), f"{where}.Aliases"),
        addresses=tuple(each for each in addresses if each),
        driver_opts=options,
        interface_name=options.get("com.docker.network.endpoint.ifname", ""),
        mac_address=as_text(body.get("MacAddress"), f"{where}.MacAddress"),
        gw_priority=as_int(body.get("GwPriority"), f"{where}.GwPriority"),
        link_local=as_texts(ipam.get("LinkLocalIPs"), f"{where}.IPAMConfig.LinkLocalIPs"),
    )


# ------------------------------------------------------------------------------------------- writing

_UNREPRESENTED: Mapping[str, Any] = {
    "VolumeDriver": "",
    "Cgroup": "",
    "PublishAllPorts": False,
    "DeviceRequests": None,
    **dict.fromkeys(("CpuCount", "CpuPercent", "IOMaximumIOps", "IOMaximumBandwidth"), 0),
}
"""The HostConfig fields that `docker inspect` always shows but that pyswarm's spec has no field for, with their default
values. If a client sets one, its value is saved with the other details of its request, in `ServiceSpec.asked`."""


def host_config(
    spec: TaskSpec, ports: Sequence[PortConfig], network: str, *, auto_remove: bool = False
) -> dict[str, Any]:
    """Return a container's HostConfig. `ports` are the ports published on its node, and `network` is its first
    network's name."""
    container, resources = spec.container, spec.resources
    binds = [_bind_text(mount) for mount in container.mounts if _is_bind(mount)]
    swap, memory = resources.swap, resources.limits.memory
    security_options = {
        name: value for name, _, value in (each.partition("=") for each in container.security_opt)
    }
    paths = {
        name: list(
            system_paths.listed(security_options[option])
            if option in security_options
            else ()
            if _UNCONFINED_PATHS in container.security_opt
            else default
        )
        for name, option, default in _PATHS
    }
    security = [
        each for each in container.security_opt if not each.startswith(tuple(f"{row[1]}=" for row in _PATHS))
    ]
    return {
        **_UNREPRESENTED,
        **paths,
        "Binds": binds or None,
        "ContainerIDFile": "",
        "LogConfig": {
            "Type": spec.log_driver.name if spec.log_driver else "json-file",
            "Config": dict(spec.log_driver.options) if spec.log_driver else {},
        },
        "NetworkMode": container.network_mode or network or "default",
        "PortBindings": bindings(ports),
        "RestartPolicy": restart_policy(spec.restart),
        "AutoRemove": auto_remove,
        "Mounts": [mount_json(mount) for mount in container.mounts if not _is_bind(mount)],
        **{name: None if value == [] else value for name, value in written(container, _CONTAINER).items()},
        "ConsoleSize": list(container.console_size or (0, 0)),
        "IpcMode": container.ipc_mode or "private",
        "ShmSize": container.shm_size or 64 << 20,
        "ExtraHosts": [f"{line.partition(' ')[2]}:{line.partition(' ')[0]}" for line in container.hosts]
        or None,
        "SecurityOpt": [
            *(["no-new-privileges"] if container.no_new_privileges else []),
            *security,
        ]
        or None,
        "Devices": [
            written(device, _DEVICE) | {"PathInContainer": device.path_in_container or device.path_on_host}
            for device in container.devices
        ],
        "Ulimits": [
            {"Name": ulimit.name, "Hard": ulimit.hard, "Soft": ulimit.soft} for ulimit in container.ulimits
        ],
        "Runtime": spec.runtime or "runc",
        **written(resources, CGROUP_SETTINGS),
        **{
            name: [{"Path": each.path, amount: each.value} for each in getattr(resources, attribute)] or None
            for attribute, name, amount in _RATES
        },
        "NanoCpus": resources.limits.nano_cpus,
        "Memory": memory,
        "MemorySwap": 2 * memory if swap is None else -1 if swap < 0 else swap + memory,
        "MemorySwappiness": resources.swappiness,
        "PidsLimit": resources.limits.pids or None,
    }


def _is_bind(mount: Mount) -> bool:
    """Return whether the mount can be expressed with `-v`."""
    return mount.type in ("bind", "volume") and bool(mount.source) and not mount.volume_subpath


def _bind_text(mount: Mount) -> str:
    options = [
        *(["ro"] if mount.read_only else []),
        *([mount.bind_propagation] if mount.bind_propagation else []),
    ]
    return ":".join([mount.source, mount.target, *([",".join(options)] if options else [])])


def bindings(ports: Sequence[PortConfig]) -> dict[str, list[dict[str, str]]]:
    """Format ports as PortBindings: `{"80/tcp": [{"HostIp": "", "HostPort": "8080"}]}`."""
    found: dict[str, list[dict[str, str]]] = {}
    for port in ports:
        at = {"HostIp": port.host_ip, "HostPort": str(port.published_port) if port.published_port else ""}
        found.setdefault(f"{port.target_port}/{port.protocol}", []).append(at)
    return found


def restart_policy(policy: RestartPolicy) -> Mapping[str, Any]:
    """Convert a restart policy to the form of `docker run --restart`."""
    names = {"none": "no", "on-failure": "on-failure", "any": "always"}
    return {"Name": names[policy.condition], "MaximumRetryCount": policy.max_attempts}


def config(spec: ContainerSpec, image: Json, name: str) -> dict[str, Any]:
    """Return a container's Config: its own settings merged over the image's Config. `name` is the image name to
    show."""
    command, args = command_line(spec, image)
    health = healthcheck_json(spec.healthcheck) or image.get("Healthcheck")
    return {
        "Hostname": spec.hostname,
        "Domainname": spec.domainname,
        "User": spec.user or image.get("User") or "",
        "AttachStdin": False,
        "AttachStdout": False,
        "AttachStderr": False,
        "ExposedPorts": dict(image.get("ExposedPorts") or {}),
        "Tty": spec.tty,
        "OpenStdin": spec.open_stdin,
        "StdinOnce": bool(spec.stdin_once),
        "Env": _environment(image.get("Env") or (), spec.env),
        "Cmd": args or None,
        "Image": name,
        "Volumes": image.get("Volumes"),
        "WorkingDir": spec.dir or image.get("WorkingDir") or "",
        "Entrypoint": command or None,
        "OnBuild": None,
        "Labels": {**(image.get("Labels") or {}), **spec.labels},
        **({"Healthcheck": health} if health else {}),
        **({"StopSignal": signal} if (signal := spec.stop_signal or image.get("StopSignal")) else {}),
        **({"StopTimeout": round(spec.stop_grace_period)} if spec.stop_grace_period is not None else {}),
    }


def command_line(spec: ContainerSpec, image: Json) -> tuple[list[str], list[str]]:
    """Return (entrypoint, command). Overriding the entrypoint discards the image's command."""
    if spec.command is not None:
        return list(spec.command), list(spec.args or ())
    return list(image.get("Entrypoint") or ()), list(
        spec.args if spec.args is not None else image.get("Cmd") or ()
    )


def _environment(image: Sequence[str], container_env: Sequence[str]) -> list[str]:
    """Merge a container's environment variables with its image's. The container's come first, and override
    image variables of the same name. An entry without `=` also overrides the image's variable, and is returned
    unchanged."""
    container_by_name = {each.partition("=")[0]: each for each in container_env}
    return [
        *container_by_name.values(),
        *(each for each in image if each.partition("=")[0] not in container_by_name),
    ]
