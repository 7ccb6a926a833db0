"""Container Device Interface: specs, device requests, and the resulting OCI configuration."""

import json
from pathlib import Path
from typing import Any

import pytest

from node_agent.runtime import cdi
from node_agent.runtime.oci_spec.context import DeviceNode
from pyswarm.errors import Invalid
from pyswarm.objects import Task
from pyswarm.specs import ContainerSpec, DeviceMapping, DeviceRequest, GenericResource, TaskSpec

GPUS = """
cdiVersion: 0.6.0
kind: nvidia.com/gpu
containerEdits:
  env: [NVIDIA_VISIBLE_DEVICES=void]
  deviceNodes: [{path: /dev/nvidiactl}]
  mounts: [{hostPath: /usr/lib/libcuda.so.1, containerPath: /usr/lib/libcuda.so.1, options: [ro, bind]}]
  hooks: [{hookName: createContainer, path: /usr/bin/nvidia-cdi-hook, args: [nvidia-cdi-hook, update-ldcache]}]
devices:
  - {name: "0", containerEdits: {deviceNodes: [{path: /dev/nvidia0}]}}
  - {name: GPU-aa, containerEdits: {deviceNodes: [{path: /dev/nvidia0}]}}
  - {name: "1", containerEdits: {deviceNodes: [{path: /dev/nvidia1, permissions: r, uid: 7}], additionalGids: [44]}}
  - {name: all, containerEdits: {deviceNodes: [{path: /dev/nvidia0}, {path: /dev/nvidia1}]}}
"""
"""As `nvidia-ctk cdi generate` writes it, with two names for the first device."""


def devices(*texts: str) -> cdi.Devices:
    return {device.name: device for text in texts for device in cdi.parse(text)}


def find_device(path: str) -> DeviceNode | None:
    known = {"/dev/nvidiactl": 255, "/dev/nvidia0": 0, "/dev/nvidia1": 1}
    return DeviceNode(path=path, kind="c", major=195, minor=known[path]) if path in known else None


def config() -> dict[str, Any]:
    return {
        "process": {"user": {"uid": 3, "gid": 4, "additionalGids": [4]}, "env": ["A=1", "B=2"]},
        "mounts": [{"destination": "/proc"}],
        "linux": {"resources": {"devices": [{"allow": False}]}},
    }


def asking(*requests: DeviceRequest, named: tuple[str, ...] = (), given: tuple[str, ...] = ()) -> Task:
    container = ContainerSpec(
        device_requests=requests, devices=tuple(DeviceMapping(path_on_host=name) for name in named)
    )
    assigned = tuple(GenericResource(kind="nvidia.com/gpu", string_value=name) for name in given)
    return Task(id="t", spec=TaskSpec(container=container), assigned_generic=assigned)


@pytest.mark.parametrize(
    ("task", "names"),
    [
        (asking(DeviceRequest(capabilities=("gpu",), count=-1)), ["all"]),
        (asking(DeviceRequest(capabilities=("gpu",))), ["all"]),
        (asking(DeviceRequest(capabilities=("gpu", "utility"), driver="nvidia", count=1)), ["0"]),
        (asking(DeviceRequest(capabilities=("gpu",), count=2)), ["0", "1"]),
        (asking(DeviceRequest(capabilities=("gpu",), device_ids=("GPU-aa", "1"))), ["GPU-aa", "1"]),
        (asking(DeviceRequest(driver="cdi", device_ids=("nvidia.com/gpu=1",))), ["1"]),
        (asking(named=("nvidia.com/gpu=0", "/dev/null")), ["0"]),
        (asking(given=("1",)), ["1"]),
    ],
)
def test_a_task_gets_the_devices_that_it_requests(task: Task, names: list[str]) -> None:
    assert cdi.wants_devices(task)
    assert [device.name.partition("=")[2] for device in cdi.chosen(task, devices(GPUS))] == names


@pytest.mark.parametrize(
    ("task", "reason"),
    [
        (
            asking(DeviceRequest(capabilities=("tpu",))),
            r"device_requests\[0\]: this node has no device for tpu",
        ),
        (asking(DeviceRequest(capabilities=("gpu",), driver="amd")), "no device for amd"),
        (
            asking(DeviceRequest(capabilities=("gpu",), count=3)),
            "3 devices of kind nvidia.com/gpu were requested, but this node has 2",
        ),
        (
            asking(DeviceRequest(capabilities=("gpu",), device_ids=("7",))),
            "has no CDI device nvidia.com/gpu=7",
        ),
        (asking(named=("amd.com/gpu=0",)), "has no CDI device amd.com/gpu=0; available: nvidia.com/gpu=0, "),
    ],
)
def test_a_device_that_the_node_lacks_is_refused(task: Task, reason: str) -> None:
    with pytest.raises(Invalid, match=reason):
        cdi.chosen(task, devices(GPUS))


def test_a_task_without_cdi_devices_requests_none() -> None:
    assert not cdi.wants_devices(asking(named=("/dev/null",)))
    assert not cdi.wants_devices(Task(id="t", assigned_generic=(GenericResource(kind="gpu", value=2),)))


def test_two_names_of_one_device_are_one_resource() -> None:
    assert [(r.kind, r.string_value) for r in cdi.resources(devices(GPUS))] == [
        ("nvidia.com/gpu", "0"),
        ("nvidia.com/gpu", "1"),
    ]


def test_a_container_gets_the_edits_of_its_devices() -> None:
    made = config()
    cdi.inject(
        made, cdi.chosen(asking(named=("nvidia.com/gpu=0", "nvidia.com/gpu=1")), devices(GPUS)), find_device
    )
    assert made["process"]["env"] == ["A=1", "B=2", "NVIDIA_VISIBLE_DEVICES=void"]
    assert made["process"]["user"]["additionalGids"] == [4, 44]
    assert [mount["destination"] for mount in made["mounts"]] == ["/proc", "/usr/lib/libcuda.so.1"]
    assert [hook["path"] for hook in made["hooks"]["createContainer"]] == ["/usr/bin/nvidia-cdi-hook"]
    nodes = {node["path"]: (node["major"], node["minor"], node["uid"]) for node in made["linux"]["devices"]}
    assert nodes == {
        "/dev/nvidiactl": (195, 255, 3),
        "/dev/nvidia0": (195, 0, 3),
        "/dev/nvidia1": (195, 1, 7),
    }
    rules = [(rule.get("minor"), rule.get("access")) for rule in made["linux"]["resources"]["devices"]]
    assert rules == [(None, None), (255, "rwm"), (0, "rwm"), (1, "r")]
    assert list(made)[-1] == "linux"


def test_a_described_device_that_is_missing_is_an_error() -> None:
    gone = GPUS.replace("/dev/nvidia1", "/dev/nvidia9")
    with pytest.raises(Invalid, match="needs /dev/nvidia9, which this node does not have"):
        cdi.inject(config(), cdi.chosen(asking(named=("nvidia.com/gpu=1",)), devices(gone)), find_device)


def test_unsupported_cdi_fields_are_refused() -> None:
    edits = {"netDevices": [{"hostInterfaceName": "a", "name": "b"}]}
    text = json.dumps(
        {"cdiVersion": "1.1.0", "kind": "a.com/b", "devices": [{"name": "c", "containerEdits": edits}]}
    )
    with pytest.raises(Invalid, match="netDevices, which is not supported"):
        cdi.inject(config(), tuple(devices(text).values()), find_device)


def test_cdi_specs_are_loaded_from_their_directories(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A later directory takes precedence. An invalid file is logged and skipped."""
    for name, text in {
        "a/nvidia.yaml": GPUS,
        "a/readme.txt": "x",
        "a/broken.json": "{",
        "a/old.yaml": "{cdiVersion: 2.0.0, kind: a.com/b}",
        "a/bad.yaml": "{cdiVersion: 1.0.0, kind: b, devices: [{name: c}]}",
        "a/odd.yaml": "{cdiVersion: 1.0.0, kind: a.com/b, containerEdits: {deviceNodes: [{}]}}",
        "b/own.yaml": "{cdiVersion: 1.0.0, kind: nvidia.com/gpu, devices: [{name: '0'}]}",
    }.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    found = cdi.read([tmp_path / "a", tmp_path / "b", tmp_path / "none"])
    assert list(found) == [f"nvidia.com/gpu={name}" for name in ("0", "GPU-aa", "1", "all")]
    assert found["nvidia.com/gpu=0"].edits == {}
    assert sum("is not a valid CDI spec" in record.message for record in caplog.records) == 4
