"""JSON for services: their specs, task counts and state."""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, cast

from engine_api.structs.fields import (
    Json,
    as_choice,
    as_each,
    as_int,
    as_labels,
    as_number,
    as_object,
    as_text,
    go_struct,
    head,
    keep_pointers,
    moment,
    nanos,
    read,
    read_extras,
    seconds,
    strings,
    written,
)
from engine_api.structs.tasks import read_attachments, read_task_spec, task_spec
from pyswarm.docker.gotemplate import Duration, Struct
from pyswarm.errors import (
    Invalid,
)
from pyswarm.images.references import tagged
from pyswarm.objects import (
    Endpoint,
    Service,
    UpdateStatus,
    VirtualIP,
)
from pyswarm.rules.services.replica_counts import ServiceCounts
from pyswarm.specs import (
    EndpointSpec,
    PortConfig,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
    attached,
)
lazy from pyswarm.rules.services.schedule_summary import summarize_schedule

_UPDATE_EXTRA = (("progress_deadline", "ProgressDeadline"),)


_PORT = (
    ("name", "Name"),
    ("protocol", "Protocol"),
    ("target_port", "TargetPort"),
    ("published_port", "PublishedPort"),
    ("publish_mode", "PublishMode"),
)
_PORT_EXTRA = (("host_ip", "HostIP"), ("app_protocol", "AppProtocol"))


_SERVICE_EXTRA = (
    ("depends_on", "DependsOn"),
    ("cron", "Cron"),
    ("autoscale", "Autoscale"),
    ("volumes_per_slot", "VolumesPerSlot"),
    ("volumes_move_after", "VolumesMoveAfter"),
    ("rebalance", "Rebalance"),
    ("domains", "Domains"),
    ("maintenance_page", "MaintenancePage"),
    ("pre_deploy", "PreDeploy"),
    ("scrub", "Scrub"),
    ("auto_update", "AutoUpdate"),
    ("canary", "Canary"),
    ("dump", "Dump"),
    ("dump_app_only", "DumpAppOnly"),
    ("ended", "Ended"),
    ("stopped", "Stopped"),
    ("standalone", "Standalone"),
)


def _mode(mode: ServiceMode) -> Struct:
    if mode.kind == "replicated":
        body = {"Replicated": go_struct("*swarm.ReplicatedService", {"Replicas": mode.replicas})}
    elif mode.kind == "global":
        body = {"Global": go_struct("*swarm.GlobalService", {})}
    elif mode.kind == "global-job":
        body = {"GlobalJob": go_struct("*swarm.GlobalJob", {})}
    else:
        counts = {"MaxConcurrent": mode.max_concurrent, "TotalCompletions": mode.total_completions}
        body = {"ReplicatedJob": go_struct("*swarm.ReplicatedJob", counts)}
    kinds = ("Replicated", "Global", "ReplicatedJob", "GlobalJob")
    return go_struct("swarm.ServiceMode", body, {kind: None for kind in kinds if kind not in body})


def _read_mode(value: object, where: str, default_replicas: int) -> ServiceMode:
    body = as_object(value, where)
    kinds = [
        kind for kind in ("Replicated", "Global", "ReplicatedJob", "GlobalJob") if body.get(kind) is not None
    ]
    if len(kinds) > 1:
        raise Invalid(f"{where}: must provide one service mode, not {' and '.join(kinds)}")
    if kinds == ["Global"]:
        return ServiceMode(kind="global")
    if kinds == ["GlobalJob"]:
        return ServiceMode(kind="global-job")
    if kinds == ["ReplicatedJob"]:
        job = as_object(body["ReplicatedJob"], f"{where}.ReplicatedJob")
        concurrent = job.get("MaxConcurrent")
        max_concurrent = (
            1 if concurrent is None else as_int(concurrent, f"{where}.ReplicatedJob.MaxConcurrent")
        )
        total = job.get("TotalCompletions")
        return ServiceMode(
            kind="replicated-job",
            max_concurrent=max_concurrent,
            total_completions=max_concurrent
            if total is None
            else as_int(total, f"{where}.ReplicatedJob.TotalCompletions"),
        )
    replicas = as_object(body.get("Replicated"), f"{where}.Replicated").get("Replicas")
    return ServiceMode(
        replicas=default_replicas if replicas is None else as_int(replicas, f"{where}.Replicated.Replicas")
    )


def _update(config: UpdateConfig | None, defaults: bool) -> Struct | None:
    if config is None:
        if not defaults:
            return None
        config = UpdateConfig()
    monitor = 5.0 if config.monitor is None and defaults else config.monitor
    shown: dict[str, Any] = {"Parallelism": config.parallelism}
    if config.delay:
        shown["Delay"] = nanos(config.delay)
    shown["FailureAction"] = config.failure_action
    if monitor is not None:
        shown["Monitor"] = nanos(monitor)
    shown |= {"MaxFailureRatio": config.max_failure_ratio or 0, "Order": config.order}
    zero = {"Delay": Duration(0), "Monitor": Duration(0), **written(config, _UPDATE_EXTRA)}
    struct = go_struct("*swarm.UpdateConfig", shown, {k: v for k, v in zero.items() if k not in shown})
    return keep_pointers(struct, {"ProgressDeadline": config.progress_deadline})


def _read_update(value: object, base: UpdateConfig | None, where: str) -> UpdateConfig | None:
    if value is None:
        return None
    body = as_object(value, where)
    actions = ("pause", "continue", "rollback")
    monitor = seconds(body.get("Monitor"), f"{where}.Monitor")
    base = base or UpdateConfig()
    order = as_choice(body.get("Order"), f"{where}.Order", ("stop-first", "start-first"), "stop-first")
    return replace(
        base,
        parallelism=as_int(body.get("Parallelism"), f"{where}.Parallelism"),
        delay=seconds(body.get("Delay"), f"{where}.Delay"),
        failure_action=as_choice(body.get("FailureAction"), f"{where}.FailureAction", actions, "pause"),
        monitor=monitor or None,
        max_failure_ratio=as_number(body.get("MaxFailureRatio") or 0, f"{where}.MaxFailureRatio"),
        order=order,
        # Docker's clients send the whole spec back, so an order that stays the same is no choice of their user.
        explicit_order=base.explicit_order if order == base.order else order == "start-first",
        **read_extras(UpdateConfig, body, _UPDATE_EXTRA, where),
    )


def port_json(port: PortConfig) -> Struct:
    return go_struct("swarm.PortConfig", {}, written(port, (*_PORT, *_PORT_EXTRA)))


def _read_port(base: Sequence[PortConfig], value: object, where: str) -> PortConfig:
    body = as_object(value, where)
    port = PortConfig(**read(PortConfig, body, _PORT, where))
    for old in base:
        if replace(old, host_ip="", app_protocol="", slot=0) == port:
            port = old
    return replace(port, **read_extras(PortConfig, body, _PORT_EXTRA, where))


def _endpoint_spec(spec: EndpointSpec) -> Struct:
    return go_struct(
        "*swarm.EndpointSpec", {}, {"Mode": spec.mode, "Ports": [port_json(port) for port in spec.ports]}
    )


def _read_endpoint(value: object, base: EndpointSpec, where: str) -> EndpointSpec:
    body = as_object(value, where)
    ports = as_each(body.get("Ports"), f"{where}.Ports", partial(_read_port, base.ports))
    return EndpointSpec(
        mode=as_choice(body.get("Mode"), f"{where}.Mode", ("vip", "dnsrr"), "vip"), ports=ports
    )


_TOP_LEVEL_NETWORKS = {"Networks": "beside"}
"""The entry in `ServiceSpec.asked` (the stored details of a client's request) for a client that put `Networks` next to
`TaskTemplate` instead of inside it. Old clients do this, and expect to read the networks back in the same place."""


def _stored_request(spec: ServiceSpec) -> Json:
    """Return the parts of a Docker client's create or update request that were saved verbatim with the service. They
    are saved because the spec's own fields cannot reproduce them."""
    return json.loads(spec.asked) if spec.asked else {}


def _image(spec: ServiceSpec) -> str:
    """Return the image name to show to clients. The spec stores the image with a tag and a digest. If the client gave
    the name without a digest, that original name is shown, because clients compare it with what they sent."""
    image, requested = spec.task.container.image, _stored_request(spec).get("Image", "")
    return requested if requested and image.partition("@")[0] in (requested, tagged(requested)) else image


def _read_image(task: TaskSpec, base: ServiceSpec) -> tuple[TaskSpec, Json]:
    """Decide which image a service uses after a create or update request.

    `task` comes from the request, and `base` is the service's current spec. An update often repeats the image name that
    `inspect` returned. The service then keeps its pinned digest, unless the client forces an update or changes the
    container. As with dockerd, the new tasks then get the image that the name has now.

    Returns the task spec with the chosen image, and a JSON object to save in `ServiceSpec.asked`. If the client wrote
    the image name without a digest, that object records the name as written."""
    image = task.container.image
    if image != _image(base):
        return task, {"Image": image} if image and "@" not in image else {}
    kept = {name: value for name, value in _stored_request(base).items() if name == "Image"}
    pinned = replace(task.container, image=base.task.container.image)
    if task.force_update != base.task.force_update or pinned != base.task.container:
        return task, kept
    return replace(task, container=pinned), kept


def service_spec_json(spec: ServiceSpec, *, defaults: bool = False) -> Struct:
    """Convert a service spec to the Engine API's ServiceSpec. `defaults` corresponds to `insertDefaults`."""
    container = replace(spec.task.container, image=_image(spec))
    task = task_spec(
        replace(spec.task, container=container),
        defaults=defaults,
        restart="RestartPolicy" in _stored_request(spec),
    )
    top_level: dict[str, Any] = {}
    if "Networks" in _stored_request(spec) and "Networks" in task:
        top_level = {"Networks": task["Networks"]}
        task = Struct(
            {name: value for name, value in task.items() if name != "Networks"}, task.zero, task.go_type
        )
    return go_struct(
        "swarm.ServiceSpec",
        {
            "Name": spec.name,
            "Labels": strings(spec.labels),
            "TaskTemplate": task,
            "Mode": _mode(spec.mode),
        },
        {
            "UpdateConfig": _update(spec.update, defaults and "job" not in spec.mode.kind),
            "RollbackConfig": _update(spec.rollback, defaults and "job" not in spec.mode.kind),
            **top_level,
            "EndpointSpec": _endpoint_spec(spec.endpoint),
            **written(spec, _SERVICE_EXTRA),
        },
    )


def _without_defaults(body: Json, full: Json, plain: Json) -> Json:
    """Return the `body` of a service update without the default values that the client echoed back.

    A client may read a service with `insertDefaults`, which fills in all unset fields, and then send the result back in
    an update. Storing those defaults would count as a change and needlessly replace tasks.

    `full` is the JSON of the service's current spec with the defaults filled in, and `plain` is the same without them.
    """
    kept: dict[str, Any] = {}
    for name, value in body.items():
        if name in full and name not in plain and value == full[name]:
            continue
        whole, part = full.get(name), plain.get(name)
        nested = isinstance(value, Mapping) and isinstance(whole, Mapping) and isinstance(part, Mapping)
        kept[name] = (
            _without_defaults(cast("Json", value), cast("Json", whole), cast("Json", part))
            if nested
            else value
        )
    return kept


def service_spec(body: object, base: ServiceSpec | None = None) -> ServiceSpec:
    """Parse the body of a request to create or update a service. For an update, `base` is the current spec, and
    settings that the Engine API has no field for keep their values from it. Raises Invalid, naming the invalid
    field."""
    spec = as_object(body, "body")
    if base is not None:
        spec = as_object(
            _without_defaults(spec, service_spec_json(base, defaults=True), service_spec_json(base)), "body"
        )
    old = base or ServiceSpec()
    task = read_task_spec(spec.get("TaskTemplate"), old.task, "TaskTemplate")
    top_level = not task.networks and bool(spec.get("Networks"))
    if top_level:
        task = attached(task, read_attachments(spec["Networks"], old.task.networks, "Networks"))
    task, stored = _read_image(task, old)
    stored = {**stored, **(_TOP_LEVEL_NETWORKS if top_level else {})}
    mode = _read_mode(spec.get("Mode"), "Mode", old.mode.replicas if old.autoscale else 1)
    policy = as_object(
        as_object(spec.get("TaskTemplate"), "TaskTemplate").get("RestartPolicy"), "RestartPolicy"
    )
    if policy.get("Condition") and task.restart == RestartPolicy():
        stored["RestartPolicy"] = "usual"
    if mode.kind.endswith("-job") and not policy.get("Condition"):
        # A job without a restart condition restarts only on failure, so that a completed task is not run again.
        task = replace(task, restart=replace(task.restart, condition="on-failure"))
    return replace(
        old,
        name=as_text(spec.get("Name"), "Name"),
        labels=as_labels(spec.get("Labels"), "Labels"),
        task=task,
        mode=mode,
        update=_read_update(spec.get("UpdateConfig"), old.update, "UpdateConfig"),
        rollback=_read_update(spec.get("RollbackConfig"), old.rollback, "RollbackConfig"),
        endpoint=_read_endpoint(spec.get("EndpointSpec"), old.endpoint, "EndpointSpec"),
        asked=json.dumps(stored, separators=(",", ":")) if stored else "",
        **read_extras(ServiceSpec, spec, _SERVICE_EXTRA, "Service"),
    )


def _one_vip_per_network(vips: Iterable[VirtualIP]) -> Iterable[VirtualIP]:
    """Return one virtual IP per network, as clients expect, preferring IPv4."""
    return {vip.network_id: vip for vip in sorted(vips, key=lambda vip: ":" not in vip.addr)}.values()


def _endpoint(endpoint: Endpoint | None) -> Struct:
    if endpoint is None:
        return go_struct(
            "swarm.Endpoint", {"Spec": go_struct("swarm.EndpointSpec", {}, {"Mode": "", "Ports": []})}
        )
    vips = [
        go_struct("swarm.EndpointVirtualIP", {}, {"NetworkID": vip.network_id, "Addr": vip.addr})
        for vip in _one_vip_per_network(endpoint.virtual_ips)
    ]
    return go_struct(
        "swarm.Endpoint",
        {"Spec": _endpoint_spec(endpoint.spec)},
        {"Ports": [port_json(port) for port in endpoint.ports], "VirtualIPs": vips},
    )


def _update_status(status: UpdateStatus | None) -> Struct | None:
    if status is None:
        return None
    return go_struct(
        "*swarm.UpdateStatus",
        {},
        {
            "State": status.state,
            "StartedAt": moment(status.started_at) if status.started_at else None,
            "CompletedAt": moment(status.completed_at) if status.completed_at else None,
            "Message": status.message,
        },
    )


def _schedule_status(job: Service, now: float) -> dict[str, object]:
    if (schedule := summarize_schedule(job, now)) is None:
        return {}
    times = {
        "LastEndedAt": schedule.last_ended_at,
        "NextExecution": schedule.next_run_at,
        "PausedAt": schedule.paused_at,
    }
    return {
        "LastOutcome": schedule.last_outcome,
        **{name: moment(at) if at else None for name, at in times.items()},
    }


def service(
    obj: Service, *, defaults: bool = False, counts: ServiceCounts | None = None, now: float = 0.0
) -> Struct:
    """Convert a service to the Engine API's format. `counts` adds ServiceStatus (`?status=true`), and `now` adds the
    state of a job's schedule, which Docker does not have."""
    status = job = None
    if counts is not None:
        status = go_struct(
            "*swarm.ServiceStatus",
            {
                "RunningTasks": counts.running,
                "DesiredTasks": counts.desired,
                "CompletedTasks": counts.completed,
            },
        )
    if obj.job_status is not None:
        last = obj.job_status.last_execution
        job = go_struct(
            "*swarm.JobStatus",
            {"JobIteration": go_struct("swarm.Version", {}, {"Index": obj.job_status.iteration})}
            | ({"LastExecution": moment(last)} if last else {}),
            _schedule_status(obj, now) if now else None,
        )
    previous = obj.previous_spec
    return go_struct(
        "swarm.Service",
        {**head(obj.id, obj.meta), "Spec": service_spec_json(obj.spec, defaults=defaults)}
        | ({"PreviousSpec": service_spec_json(previous)} if previous else {})
        | {"Endpoint": _endpoint(obj.endpoint)},
        {
            "PreviousSpec": None if previous is None else {},
            "UpdateStatus": _update_status(obj.update_status),
            "ServiceStatus": status,
            "JobStatus": job,
        },
    )
