"""A node that lacks a cgroup controller runs containers without the limits that need it, and says so."""

import os
from pathlib import Path

import pytest

from node_agent.runtime import cgroups
from node_agent.runtime.oci_spec.context import DeviceNode
from node_agent.runtime.oci_spec.resources import limits
from pyswarm.objects import Node, NodeDescription, Service
from pyswarm.rules.services.ignored_limits import limit_warnings
from pyswarm.specs import (
    BlkioDevice,
    ContainerSpec,
    NodeSpec,
    Placement,
    ResourceRequirements,
    Resources,
    ServiceSpec,
    TaskSpec,
)
from tests.unit.node_agent.runtime.oci_configs import build, launch_of

WANTED = ResourceRequirements(
    limits=Resources(nano_cpus=10**9, memory=1 << 28, pids=9),
    reservations=Resources(memory=1 << 27),
    cpuset_cpus="0",
    blkio_read_bps=(BlkioDevice(path="/dev/sda", value=5),),
)
DISKS = {"/dev/sda": [DeviceNode(path="/dev/sda", kind="b", major=8, minor=0, mode=0o600, uid=0, gid=0)]}
SETTINGS = {
    "cpu": {"cpu.period", "cpu.quota"},
    "cpuset": {"cpu.cpus"},
    "io": {"blockIO.throttleReadBpsDevice"},
    "memory": {"memory.limit", "memory.reservation", "memory.swap"},
    "pids": {"pids.limit"},
}


def layout_without(controller: str, root: Path) -> cgroups.CgroupLayout:
    (root / "cgroup.controllers").write_text(" ".join(set(SETTINGS) - {controller}) + "\n")
    return cgroups.detect(f"1 1 0:1 / {root} rw - cgroup2 cgroup2 rw\n")


@pytest.mark.parametrize("controller", SETTINGS)
def test_only_the_missing_controllers_settings_are_dropped(controller: str, tmp_path: Path) -> None:
    layout = layout_without(controller, tmp_path)
    bundle = build(layout=layout, devices=DISKS, resources=WANTED)
    updated = limits(launch_of(resources=WANTED).task, layout, DISKS)
    for resources in (bundle.config["linux"]["resources"], updated):
        names = {f"{part}.{name}" for part in resources.keys() - {"devices"} for name in resources[part]}
        assert names == set().union(*SETTINGS.values()) - SETTINGS[controller]
    (warning,) = bundle.warnings
    assert f"no {controller} cgroup controller" in warning


def test_cgroup_v1_lacks_the_controllers_that_are_not_mounted() -> None:
    layout = cgroups.detect("1 1 0:1 / /nonexistent rw - cgroup cgroup rw,blkio,cpu,pids\n")
    assert layout.missing == ("cpuset", "memory")


@pytest.mark.parametrize("controller", ["memory", "pids"])
def test_usage_comes_from_the_processes(controller: str, tmp_path: Path) -> None:
    (tmp_path / "task").mkdir()
    (tmp_path / "task/cgroup.procs").write_text(f"{os.getpid()}\n")
    used = cgroups.usage(layout_without(controller, tmp_path), "/task")
    assert (used.memory > 1 << 20, used.pids) == ((True, 0) if controller == "memory" else (False, 1))


def test_a_service_is_warned_about_only_for_its_own_limits_and_nodes() -> None:
    def node(name: str, *missing: str) -> Node:
        description = NodeDescription(hostname=name, missing_controllers=missing)
        return Node(id=name, spec=NodeSpec(name=name), description=description)

    def service(name: str, resources: ResourceRequirements, *constraints: str) -> Service:
        placement = Placement(constraints=constraints)
        task = TaskSpec(container=ContainerSpec(image="app"), resources=resources, placement=placement)
        return Service(id=name, spec=ServiceSpec(name=name, task=task))

    services = (
        service("web", WANTED),
        service("unlimited", ResourceRequirements()),
        service("elsewhere", WANTED, "node.hostname==server"),
    )
    assert [note.text for note in limit_warnings([node("pi", "memory"), node("server")], services)] == [
        "service web runs without its memory limit and soft memory limit on pi, where the kernel has no memory "
        "cgroup controller"
    ]
