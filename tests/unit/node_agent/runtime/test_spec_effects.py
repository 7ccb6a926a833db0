"""A field that has reached the spec also changes the container that the node plans (see spec_effects)."""

from dataclasses import is_dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from node_agent.interfaces import ImageConfig, Launch
from node_agent.network.plan import etc_hosts, resolv_conf
from node_agent.runtime.cgroups import CgroupLayout
from node_agent.runtime.oci_spec import config
from node_agent.runtime.oci_spec.context import DeviceNode, Host
from node_agent.task import lifecycle, preparation
from pyswarm.errors import Invalid
from pyswarm.objects import Node, Task
from pyswarm.plumbing.message import own_fields
from pyswarm.specs import ContainerSpec, Healthcheck, TaskSpec, Ulimit
from tests.unit.node_agent.runtime.oci_configs import V1
from tests.unit.spec_effects import EFFECTIVE, REFUSED, SAMPLES, TESTED_IN

BASE = TaskSpec(
    container=ContainerSpec(
        command=("/app",),
        tty=True,
        healthcheck=Healthcheck(test=("CMD", "true")),
        ulimits=(Ulimit(name="core", soft=5, hard=9),),
    )
)


def planned(spec: TaskSpec) -> tuple[Any, ...]:
    """Return what a node builds from a spec: OCI configurations for both cgroup versions, /etc files and the health
    check."""
    task, container = Task(id="t1", spec=spec), spec.container
    preparation.refuse_unsupported(container)
    launch = Launch(
        task=task,
        image=ImageConfig(id="i", digest="d"),
        rootfs=Path("/rootfs"),
        hostname=preparation.hostname(task, Node(id="n1")),
    )
    host, devices = (
        Host(init="/init"),
        {"/dev/fuse": [DeviceNode(path="/dev/fuse", kind="c", major=10, minor=229)]},
    )
    bundles = [config.build(launch, cgroup=each, host=host, devices=devices) for each in (V1, CgroupLayout())]
    return (
        [(each.config, each.seccomp) for each in bundles],
        resolv_conf.host_resolv_file(container, resolv_conf.ResolvConf()),
        etc_hosts.extra_hosts(container, "192.0.2.9"),
        lifecycle.health_policy(container.healthcheck, None),
    )


def with_field(value: Any, cls: str, name: str, sample: Any) -> Any:
    """Return a copy of a spec in which every instance of the class `cls` has `sample` in the field `name`."""
    if type(value).__name__ == cls:
        return replace(value, **{name: sample})
    if isinstance(value, tuple):
        return tuple(with_field(each, cls, name, sample) for each in value)
    if not is_dataclass(value):
        return value
    return replace(
        value, **{f.name: with_field(getattr(value, f.name), cls, name, sample) for f in own_fields(value)}
    )


@pytest.mark.parametrize(("cls", "name"), [(cls, name) for cls in SAMPLES for name in SAMPLES[cls]])
def test_a_field_changes_the_planned_container(cls: str, name: str) -> None:
    spec = with_field(BASE, cls, name, SAMPLES[cls][name])
    if cls == "Resources":  # a reservation must not be mistaken for a limit
        spec = replace(spec, resources=replace(spec.resources, reservations=BASE.resources.reservations))
    assert planned(spec) != planned(BASE)


def test_a_field_without_effect_is_noticed() -> None:
    spec = with_field(BASE, "ContainerSpec", "mac_address", "02:42:ac:11:00:02")
    assert spec != BASE and planned(spec) == planned(BASE)


@pytest.mark.parametrize("name", REFUSED)
def test_an_unsupported_value_is_rejected(name: str) -> None:
    with pytest.raises(Invalid, match=name):
        planned(with_field(BASE, "ContainerSpec", name, REFUSED[name]))


def test_every_field_of_a_container_is_accounted_for() -> None:
    assert {f"ContainerSpec.{each.name}" for each in own_fields(ContainerSpec)} - EFFECTIVE == set()
    assert [path for path in TESTED_IN.values() if not (Path(__file__).parents[4] / path).exists()] == []
