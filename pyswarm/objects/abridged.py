"""Reduces objects to the fields that the history keeps.

Specs are rebuilt from a list of fields, because environments, commands and driver options often hold passwords."""

from dataclasses import replace

from pyswarm.objects import Cluster, Config, Node, Object, Secret, Service, Task, Volume
from pyswarm.specs import (
    ConfigSpec,
    ContainerSpec,
    Driver,
    Mount,
    SecretSpec,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)


def abridged(obj: Object) -> Object:
    match obj:
        case Task():
            return abridged_task(obj)
        case Service():
            return replace(obj, spec=_service_spec(obj.spec), previous_spec=None, outgoing_routes=())
        case Secret():
            return replace(obj, spec=SecretSpec(name=obj.spec.name, labels=obj.spec.labels))
        case Config():
            return replace(obj, spec=ConfigSpec(name=obj.spec.name, labels=obj.spec.labels))
        case Volume():
            driver = Driver(name=obj.spec.driver.name)
            return replace(obj, spec=VolumeSpec(name=obj.spec.name, labels=obj.spec.labels, driver=driver))
        case Node():
            description = replace(obj.description, root_ca="", store_roots="", volumes=(), devices=())
            return replace(obj, description=description, certificates=(), drain=None)
        case Cluster():
            return Cluster(id=obj.id, meta=obj.meta, spec=replace(obj.spec, ui_key=b""))
        case _:
            return obj


def abridged_task(task: Task) -> Task:
    return replace(task, spec=_task_spec(task.spec))


def _service_spec(spec: ServiceSpec) -> ServiceSpec:
    return ServiceSpec(
        name=spec.name,
        labels=spec.labels,
        task=_task_spec(spec.task),
        mode=spec.mode,
        endpoint=spec.endpoint,
        cron=spec.cron,
        autoscale=spec.autoscale,
        stopped=spec.stopped,
        standalone=spec.standalone,
    )


def _task_spec(spec: TaskSpec) -> TaskSpec:
    full = spec.container
    mounts = tuple(
        Mount(type=mount.type, source=mount.source, target=mount.target, read_only=mount.read_only)
        for mount in full.mounts
    )
    container = ContainerSpec(
        image=full.image, labels=full.labels, tty=full.tty, stop_signal=full.stop_signal, mounts=mounts
    )
    return TaskSpec(
        container=container, resources=spec.resources, restart=spec.restart, placement=spec.placement
    )
