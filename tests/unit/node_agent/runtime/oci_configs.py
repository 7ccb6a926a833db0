"""Builds a task's OCI configuration for a sample machine."""

from dataclasses import replace
from pathlib import Path
from typing import Any

from node_agent.interfaces import ImageConfig, Launch
from node_agent.runtime.cgroups import CgroupLayout
from node_agent.runtime.oci_spec import config as oci_config
from node_agent.runtime.oci_spec.context import DeviceNode, Host
from pyswarm.objects import Task
from pyswarm.specs import ContainerSpec, ResourceRequirements, TaskSpec

V1 = CgroupLayout(
    version="v1",
    v1={name: f"/sys/fs/cgroup/{name}" for name in ("cpu", "memory", "pids", "devices", "blkio")},
    unified="",
)
V2 = CgroupLayout()


def launch_of(**fields: Any) -> Launch:
    """Return a Launch. Keywords set its fields or `resources`; all other keywords set fields of ContainerSpec."""
    own = {name: fields.pop(name) for name in list(fields) if name in Launch.__dataclass_fields__}
    resources = fields.pop("resources", ResourceRequirements())
    values: dict[str, Any] = {"command": ("/bin/app",), **fields}
    container = ContainerSpec(**values)
    base = Launch(
        task=Task(id="t1", spec=TaskSpec(container=container, resources=resources)),
        image=ImageConfig(id="i", digest="d"),
        rootfs=Path("/root/fs"),
        hostname="box",
    )
    return replace(base, **own)


def build(
    *,
    layout: CgroupLayout = V2,
    host: Host | None = None,
    devices: dict[str, list[DeviceNode]] | None = None,
    systemd: bool = False,
    **fields: Any,
) -> oci_config.Bundle:
    return oci_config.build(
        launch_of(**fields), cgroup=layout, host=host or Host(), devices=devices, systemd=systemd
    )
