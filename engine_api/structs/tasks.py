"""JSON for a task's spec: resources, restart policy, placement and networks."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from engine_api.structs.containers import CONTAINER_ORDER, container_spec, read_container
from engine_api.structs.fields import (
    as_driver,
    as_each,
    as_int,
    as_object,
    as_structs,
    as_text,
    as_texts,
    driver_json,
    go_struct,
    keep_pointers,
    nanos,
    read,
    read_extras,
    refuse,
    written,
)
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import (
    Invalid,
)
from pyswarm.specs import (
    GenericResource,
    NetworkAttachmentSpec,
    Placement,
    Platform,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    SpreadPreference,
    TaskSpec,
    attached,
    attachments,
)

CGROUP_SETTINGS = (
    ("cpu_shares", "CpuShares"),
    ("cpu_period", "CpuPeriod"),
    ("cpu_quota", "CpuQuota"),
    ("cpu_rt_period", "CpuRealtimePeriod"),
    ("cpu_rt_runtime", "CpuRealtimeRuntime"),
    ("cpuset_cpus", "CpusetCpus"),
    ("cpuset_mems", "CpusetMems"),
    ("blkio_weight", "BlkioWeight"),
    ("memory_low", "MemoryReservation"),
)
"""The cgroup settings that the Engine API's TaskSpec lacks. They are shown under their names in a container's
HostConfig."""
_RESOURCES_EXTRA = (
    ("swap", "SwapBytes"),
    ("swappiness", "MemorySwappiness"),
    *CGROUP_SETTINGS,
    ("blkio_weight_device", "BlkioWeightDevice"),
    ("blkio_read_bps", "BlkioDeviceReadBps"),
    ("blkio_write_bps", "BlkioDeviceWriteBps"),
    ("blkio_read_iops", "BlkioDeviceReadIOps"),
    ("blkio_write_iops", "BlkioDeviceWriteIOps"),
)


_AMOUNTS = (("nano_cpus", "NanoCPUs"), ("memory", "MemoryBytes"))
_PLATFORM = (("architecture", "Architecture"), ("os", "OS"))
_ATTACHMENT = (("target", "Target"), ("aliases", "Aliases"), ("driver_opts", "DriverOpts"))
_ATTACHMENT_EXTRA = (
    ("addresses", "Addresses"),
    ("mac_address", "MacAddress"),
    ("priority", "Priority"),
    ("gw_priority", "GwPriority"),
    ("interface_name", "InterfaceName"),
    ("link_local", "LinkLocalIPs"),
)
_RESTART = (
    ("condition", "Condition"),
    ("delay", "Delay"),
    ("max_attempts", "MaxAttempts"),
    ("window", "Window"),
)
_RESTART_EXTRA = (("max_delay", "MaxDelay"),)


_PLACEMENT_EXTRA = (("strategy", "Strategy"),)


_TASK_EXTRA = (("runtime", "OCIRuntime"),)


def generic_json(resources: Sequence[GenericResource]) -> list[Struct]:
    def to_json(item: GenericResource) -> Struct:
        kind, value = ("Named", item.string_value) if item.string_value else ("Discrete", item.value)
        inner = go_struct(f"*swarm.{kind}GenericResource", {}, {"Kind": item.kind, "Value": value})
        return go_struct("swarm.GenericResource", {f"{kind}ResourceSpec": inner})

    return [to_json(item) for item in resources]


def _read_generic(value: object, where: str) -> GenericResource:
    body = as_object(value, where)
    named = as_object(body.get("NamedResourceSpec"), f"{where}.NamedResourceSpec")
    count = as_object(body.get("DiscreteResourceSpec"), f"{where}.DiscreteResourceSpec")
    return GenericResource(
        kind=as_text((named or count).get("Kind"), f"{where}.Kind"),
        string_value=as_text(named.get("Value"), f"{where}.Value"),
        value=as_int(count.get("Value"), f"{where}.Value"),
    )


def amounts_json(amount: Resources, go_type: str, limits: bool) -> Struct:
    last = {"Pids": amount.pids} if limits else {"GenericResources": generic_json(amount.generic)}
    return go_struct(go_type, {}, {**written(amount, _AMOUNTS), **last})


def _read_amounts(value: object, where: str) -> Resources:
    body = as_object(value, where)
    return Resources(
        **read(Resources, body, _AMOUNTS, where),
        pids=as_int(body.get("Pids"), f"{where}.Pids"),
        generic=as_each(body.get("GenericResources"), f"{where}.GenericResources", _read_generic),
    )


def _requirements(resources: ResourceRequirements, defaults: bool) -> Struct | None:
    empty = Resources()
    if not defaults and resources == ResourceRequirements():
        return None
    show_limits = defaults or resources.limits != empty
    show_reservations = defaults or resources.reservations != empty
    extra = written(resources, _RESOURCES_EXTRA)
    struct = go_struct(
        "*swarm.ResourceRequirements",
        {},
        {
            "Limits": amounts_json(resources.limits, "*swarm.Limit", True) if show_limits else None,
            "Reservations": (
                amounts_json(resources.reservations, "*swarm.Resources", False) if show_reservations else None
            ),
            **extra,
        },
    )
    return keep_pointers(struct, {"SwapBytes": resources.swap, "MemorySwappiness": resources.swappiness})


def _read_requirements(value: object, base: ResourceRequirements, where: str) -> ResourceRequirements:
    body = as_object(value, where)
    extra = read_extras(ResourceRequirements, body, _RESOURCES_EXTRA, where)
    return replace(
        base,
        limits=_read_amounts(body.get("Limits"), f"{where}.Limits"),
        reservations=_read_amounts(body.get("Reservations"), f"{where}.Reservations"),
        **extra,
    )


def _restart(policy: RestartPolicy, defaults: bool, explicit: bool) -> Struct | None:
    if not (defaults or explicit) and policy == RestartPolicy():
        return None
    effective = replace(policy, delay=5.0) if defaults and policy.delay is None else policy
    shown = {name: value for name, value in written(effective, _RESTART).items() if value is not None}
    struct = go_struct("*swarm.RestartPolicy", shown, written(policy, _RESTART_EXTRA))
    return keep_pointers(struct, {"MaxDelay": policy.max_delay})


def _read_restart(value: object, base: RestartPolicy, where: str) -> RestartPolicy:
    body = as_object(value, where)
    return replace(
        base,
        **read(RestartPolicy, body, _RESTART, where),
        **read_extras(RestartPolicy, body, _RESTART_EXTRA, where),
    )


def _placement(placement: Placement, defaults: bool) -> Struct | None:
    if not defaults and placement == Placement():
        return None
    preferences = [
        go_struct(
            "swarm.PlacementPreference",
            {"Spread": go_struct("*swarm.SpreadOver", {"SpreadDescriptor": p.spread_descriptor})},
        )
        for p in placement.preferences
    ]
    return go_struct(
        "*swarm.Placement",
        {},
        {
            "Constraints": list(placement.constraints),
            "Preferences": preferences,
            "MaxReplicas": placement.max_replicas,
            "Platforms": [platform_json(p) for p in placement.platforms],
            **written(placement, _PLACEMENT_EXTRA),
        },
    )


def platform_json(platform: Platform) -> Struct:
    return go_struct("swarm.Platform", {}, written(platform, _PLATFORM))


def _read_preference(value: object, where: str) -> SpreadPreference:
    field_path = f"{where}.Spread"
    descriptor = as_object(as_object(value, field_path).get("Spread"), field_path).get("SpreadDescriptor")
    return SpreadPreference(spread_descriptor=as_text(descriptor, f"{field_path}.SpreadDescriptor"))


def _read_placement(value: object, base: Placement, where: str) -> Placement:
    body = as_object(value, where)
    return replace(
        base,
        constraints=as_texts(body.get("Constraints"), f"{where}.Constraints"),
        preferences=as_each(body.get("Preferences"), f"{where}.Preferences", _read_preference),
        max_replicas=as_int(body.get("MaxReplicas"), f"{where}.MaxReplicas"),
        platforms=as_structs(Platform, _PLATFORM, body.get("Platforms"), f"{where}.Platforms"),
        **read_extras(Placement, body, _PLACEMENT_EXTRA, where),
    )


def _attachment(attachment: NetworkAttachmentSpec) -> Struct:
    return go_struct(
        "swarm.NetworkAttachmentConfig", {}, written(attachment, (*_ATTACHMENT, *_ATTACHMENT_EXTRA))
    )


def read_attachments(
    value: object, base: Sequence[NetworkAttachmentSpec], where: str
) -> tuple[NetworkAttachmentSpec, ...]:
    before = {attachment.target: attachment for attachment in base}

    def read_one(item: object, field_path: str) -> NetworkAttachmentSpec:
        body = as_object(item, field_path)
        attachment = read(NetworkAttachmentSpec, body, _ATTACHMENT, field_path)
        if not attachment["target"]:
            raise Invalid(f"{field_path}.Target is missing: specify the network")
        extra = read_extras(NetworkAttachmentSpec, body, _ATTACHMENT_EXTRA, field_path)
        return replace(
            before.get(attachment["target"], NetworkAttachmentSpec(**attachment)), **attachment, **extra
        )

    return as_each(value, where, read_one)


def task_spec(spec: TaskSpec, *, defaults: bool = False, restart: bool = False) -> Struct:
    """Convert a task spec to the Engine API's TaskSpec. `defaults` fills in all unset values with their defaults.
    `restart` includes the restart policy even if it is the default one, which is otherwise omitted."""
    container = container_spec(spec.container)
    if defaults:
        container = _with_defaults(container)
    return go_struct(
        "swarm.TaskSpec",
        {},
        {
            "ContainerSpec": container,
            "Resources": _requirements(spec.resources, defaults),
            "RestartPolicy": _restart(spec.restart, defaults, restart),
            "Placement": _placement(spec.placement, defaults),
            "Networks": [_attachment(attachment) for attachment in attachments(spec)],
            "LogDriver": driver_json(spec.log_driver),
            **written(spec, _TASK_EXTRA),
        },
        {"ForceUpdate": spec.force_update, "Runtime": "container"},
    )


def _with_defaults(container: Struct) -> Struct:
    """Add the defaults that the Engine API inserts for `insertDefaults`, in Go's field order."""
    filled: dict[str, Any] = {
        "StopGracePeriod": nanos(10.0),
        "DNSConfig": go_struct("*swarm.DNSConfig", {}, {"Nameservers": [], "Search": [], "Options": []}),
        "Isolation": "default",
    }
    order = list(container) + [name for name in container.zero if name not in container]
    names = [name for name in CONTAINER_ORDER if name in order or name in filled]
    names += [name for name in order if name not in names]
    values = {**container.zero, **container}
    kept = {
        name: values[name] if name in container else filled[name]
        for name in names
        if name in container or name in filled
    }
    zero = {name: value for name, value in container.zero.items() if name not in kept}
    return Struct(kept, zero, container.go_type)


_UNSUPPORTED = {
    "PluginSpec": "plugin services are not supported: use a container",
    "NetworkAttachmentSpec": "attach containers to networks with `docker network connect`",
}


def read_task_spec(value: object, base: TaskSpec, where: str) -> TaskSpec:
    body = as_object(value, where)
    refuse(body, where, _UNSUPPORTED)
    if as_text(body.get("Runtime"), f"{where}.Runtime") not in ("", "container"):
        raise Invalid(
            f"{where}.Runtime: {body['Runtime']!r} is not supported, because services can only run containers: "
            "omit this field"
        )
    container = read_container(body.get("ContainerSpec"), base.container, f"{where}.ContainerSpec")
    task = replace(
        base,
        container=container,
        resources=_read_requirements(body.get("Resources"), base.resources, f"{where}.Resources"),
        restart=_read_restart(body.get("RestartPolicy"), base.restart, f"{where}.RestartPolicy"),
        placement=_read_placement(body.get("Placement"), base.placement, f"{where}.Placement"),
        log_driver=as_driver(body.get("LogDriver"), f"{where}.LogDriver"),
        force_update=as_int(body.get("ForceUpdate"), f"{where}.ForceUpdate"),
        **read_extras(TaskSpec, body, _TASK_EXTRA, where),
    )
    return attached(task, read_attachments(body.get("Networks"), base.networks, f"{where}.Networks"))
