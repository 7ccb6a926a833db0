"""Builds the `resources` section of a container's OCI configuration: CPU limits, CPU shares, CPU pinning (`cpuset`),
memory limits, the PIDs limit and disk I/O limits."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from node_agent.interfaces import ImageConfig, Launch
from node_agent.runtime.cgroups import CgroupLayout
from node_agent.runtime.oci_spec.context import Context, DeviceNode, Host, Json
from node_agent.runtime.oci_spec.devices import device_rules
from node_agent.runtime.oci_spec.oom_scale import reservation_of
from pyswarm.errors import Invalid
from pyswarm.objects import Task
from pyswarm.rules.services.ignored_limits import ignored_settings
from pyswarm.specs import BlkioDevice

CPU_PERIOD = 100_000


def resources_part(context: Context) -> Json:
    return {"devices": device_rules(context), **_limits(context)}


def _limits(context: Context) -> Json:
    """Return the limits, without those of missing cgroup controllers, on which the OCI runtime would fail."""
    missing = context.cgroup.missing
    for controller, settings in ignored_settings(context.resources, missing).items():
        context.warnings.append(
            f"this node has no {controller} cgroup controller: running without the {settings}"
        )
    result: Json = {}
    for controller, section, build in (
        ("cpu", "cpu", _cpu),
        ("cpuset", "cpu", _cpuset),
        ("memory", "memory", _memory),
        ("io", "blockIO", _blkio),
        ("pids", "pids", _pids),
    ):
        if controller not in missing and (part := build(context)):
            result.setdefault(section, {}).update(part)
    return result


def _pids(context: Context) -> Json:
    pids = context.resources.limits.pids
    return {"limit": pids if pids > 0 else -1} if pids else {}


def _cpuset(context: Context) -> Json:
    cpuset = {"cpus": context.resources.cpuset_cpus, "mems": context.resources.cpuset_mems}
    return {name: value for name, value in cpuset.items() if value}


def limits(task: Task, cgroup: CgroupLayout, disks: Mapping[str, Sequence[DeviceNode]]) -> Json:
    """Return the task's resource limits that can be updated on a running container. `disks` maps each path from
    `disk_paths(task)` to the devices found there.
    """
    launch = Launch(task=task, image=ImageConfig(id="", digest=""), rootfs=Path())
    # The runtime leaves unspecified limits unchanged.
    unlimited: Json = {} if "pids" in cgroup.missing else {"pids": {"limit": -1}}
    return {**unlimited, **_limits(Context(launch, cgroup, Host(), disks))}


def disk_paths(task: Task) -> list[str]:
    """Return the paths of the disks that the task's limits refer to."""
    wanted = task.spec.resources
    rates = (
        *wanted.blkio_read_bps,
        *wanted.blkio_write_bps,
        *wanted.blkio_read_iops,
        *wanted.blkio_write_iops,
    )
    return [device.path for device in (*wanted.blkio_weight_device, *rates)]


def _cpu(context: Context) -> Json:
    wanted = context.resources
    period, quota = wanted.cpu_period, wanted.cpu_quota
    if wanted.limits.nano_cpus and not quota:
        period = period or CPU_PERIOD
        quota = max(1000, wanted.limits.nano_cpus * period // 1_000_000_000)
    if (wanted.cpu_rt_period or wanted.cpu_rt_runtime) and not context.cgroup.realtime:
        raise Invalid("cpu_rt_runtime: this node's kernel has no real-time group scheduling: leave it out")
    cpu = {
        "shares": wanted.cpu_shares,
        "period": period,
        "quota": quota,
        "realtimePeriod": wanted.cpu_rt_period,
        "realtimeRuntime": wanted.cpu_rt_runtime,
    }
    return {name: value for name, value in cpu.items() if value}


def _memory(context: Context) -> Json:
    wanted, layout = context.resources, context.cgroup
    memory: Json = {}
    limit = wanted.limits.memory
    if limit:
        memory["limit"] = limit
    reservation = reservation_of(wanted)
    if reservation:
        memory["reservation"] = reservation
    _swap(context, memory, limit)
    if wanted.swappiness is not None and wanted.swappiness != -1:
        if layout.version == "v2":
            context.warnings.append("mem_swappiness: cgroup v2 has no such setting: it is ignored")
        elif not 0 <= wanted.swappiness <= 100:
            raise Invalid(
                f"mem_swappiness: {wanted.swappiness} is out of range: write a number from 0 to 100"
            )
        else:
            memory["swappiness"] = wanted.swappiness
    if context.spec.oom_kill_disable:
        if layout.version == "v2":
            context.warnings.append("oom_kill_disable: cgroup v2 has no such setting: it is ignored")
        else:
            memory["disableOOMKiller"] = True
    return memory


def _swap(context: Context, memory: Json, limit: int) -> None:
    """Set the swap limit. OCI counts memory and swap together, and Docker's default allows as much swap as memory."""
    swap = context.resources.swap
    if not limit:
        if swap is not None and swap > 0:
            raise Invalid("memswap_limit: a swap limit requires a memory limit")
        return
    if not context.cgroup.swap:
        if swap is not None:
            context.warnings.append("memswap_limit: this node cannot limit swap: it is ignored")
        return
    memory["swap"] = limit * 2 if swap is None else -1 if swap < 0 else limit + swap


def _blkio(context: Context) -> Json:
    wanted = context.resources
    result: Json = {}
    if wanted.blkio_weight or wanted.blkio_weight_device:
        if context.cgroup.blkio_weight:
            if wanted.blkio_weight:
                result["weight"] = wanted.blkio_weight
            if wanted.blkio_weight_device:
                result["weightDevice"] = _per_device(
                    context, wanted.blkio_weight_device, "weight", "blkio_config.weight_device"
                )
        else:
            context.warnings.append(
                "blkio_config.weight: this node's kernel has no I/O weights: it is ignored"
            )
    for key, name, group in (
        ("throttleReadBpsDevice", "device_read_bps", wanted.blkio_read_bps),
        ("throttleWriteBpsDevice", "device_write_bps", wanted.blkio_write_bps),
        ("throttleReadIOPSDevice", "device_read_iops", wanted.blkio_read_iops),
        ("throttleWriteIOPSDevice", "device_write_iops", wanted.blkio_write_iops),
    ):
        if group:
            result[key] = _per_device(context, group, "rate", f"blkio_config.{name}")
    return result


def _per_device(context: Context, group: Sequence[BlkioDevice], value: str, where: str) -> list[Json]:
    result: list[Json] = []
    for index, device in enumerate(group):
        nodes = context.devices.get(device.path, ())
        if not nodes:
            raise Invalid(f"{where}[{index}]: this node has no device {device.path}")
        result.append({"major": nodes[0].major, "minor": nodes[0].minor, value: device.value})
    return result
