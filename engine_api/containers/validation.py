"""Docker's validation errors and warnings for container creation, in the wording that its clients match on. Does no
I/O. Field types are checked not here but by the code that reads them."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from engine_api.structs.fields import Json, as_list, as_object, as_text, as_texts
from pyswarm.errors import Invalid
from pyswarm.rules.containers import capabilities
from pyswarm.rules.containers.signals import signal_number
from pyswarm.rules.validate import is_ip

MIB = 1 << 20
MIN_MEMORY = 6 * MIB
"""Minimum memory limit in bytes; no container can start with less."""
MIN_HEALTH_DURATION = 1_000_000
"""Minimum health check duration, in nanoseconds."""
_OPTIONS = {"bind": "BindOptions", "volume": "VolumeOptions", "tmpfs": "TmpfsOptions"}
_MODES = {
    "IpcMode": ("IPC mode", "private|shareable|none|host|container:.+"),
    "PidMode": ("PID mode", "private|host|container:.+"),
    "UTSMode": ("UTS mode", "private|host"),
    "CgroupnsMode": ("cgroup namespace mode", "private|host"),
    "Isolation": ("isolation", "default"),
}
"""Maps each HostConfig field that selects a mode to its name in Docker's error messages and a regular expression for
its valid values."""
_CPU_SET = re.compile(r"(\d+(-\d+)?(,\d+(-\d+)?)*)?")


def check(config: Json, host: Json) -> None:
    """Validate the Config and HostConfig of a request to create a container. Raises Invalid for the first problem."""
    for reasons in (
        _process_errors(config, host),
        _mode_errors(host),
        _network_errors(config, host),
        _mount_list_errors(host),
    ):
        _refuse_first(reasons)
    _refuse_first(_health_errors(as_object(config.get("Healthcheck"), "Healthcheck")))
    if name := as_text(config.get("StopSignal"), "StopSignal"):
        signal(name)
    restart(host)
    limits(host)


def warnings(host: Json) -> Sequence[str]:
    published = host.get("NetworkMode") == "host" and host.get("PortBindings")
    return ["Published ports are discarded when using host network mode"] if published else []


def signal(name: str) -> int:
    """Return the signal's number. Raises Invalid."""
    try:
        if re.fullmatch(r"SIG\d+", name.upper()):
            raise Invalid(name)
        return signal_number(name)
    except Invalid:
        raise Invalid(
            f"invalid signal: {name}: use a name such as SIGTERM, or a number from 1 to 64"
        ) from None


def restart(host: Json) -> None:
    """Raise Invalid for an invalid restart policy."""
    policy = as_object(host.get("RestartPolicy"), "HostConfig.RestartPolicy")
    name, count = policy.get("Name") or "no", _number(policy, "MaximumRetryCount")
    known = ("no", "always", "on-failure", "unless-stopped")
    errors = {
        f"unknown policy '{name}'; use one of {', '.join(known)}": name not in known,
        "maximum retry count can only be used with 'on-failure'": count and name != "on-failure",
        "maximum retry count cannot be negative": count < 0,
    }
    _refuse({f"invalid restart policy: {reason}": applies for reason, applies in errors.items()})
    _refuse(
        {"can't create 'AutoRemove' container with restart policy": host.get("AutoRemove") and name != "no"}
    )


def limits(host: Json) -> None:
    """Raise Invalid for limits that are contradictory or out of range."""
    memory, swap, reserved = (_number(host, name) for name in ("Memory", "MemorySwap", "MemoryReservation"))
    cpus, quota, period = (_number(host, name) for name in ("NanoCpus", "CpuQuota", "CpuPeriod"))
    swappiness, weight, shares = (
        _number(host, name) for name in ("MemorySwappiness", "BlkioWeight", "CpuShares")
    )
    _refuse(
        {
            "Minimum memory limit allowed is 6MB": memory and memory < MIN_MEMORY,
            "Minimum memoryswap limit should be larger than memory limit, see usage": 0 < swap < memory,
            "You should always set the Memory limit when using Memoryswap limit, see usage": swap > 0
            and not memory,
            f"Invalid value: {swappiness}, valid memory swappiness range is 0-100": not -1
            <= swappiness
            <= 100,
            "Minimum memory reservation allowed is 6MB": 0 < reserved < MIN_MEMORY,
            "Minimum memory limit can not be less than memory reservation limit, see usage": 0
            < memory
            < reserved,
            "Conflicting options: Nano CPUs and CPU Period cannot both be set": cpus and period,
            "Conflicting options: Nano CPUs and CPU Quota cannot both be set": cpus and quota,
            "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)": period
            and not 1000 <= period <= 1_000_000,
            "CPU cfs quota can not be less than 1ms (i.e. 1000)": 0 < quota < 1000,
            f"invalid CPU shares ({shares}): value must be a positive integer": shares < 0,
            "Range of blkio weight is from 10 to 1000": weight and not 10 <= weight <= 1000,
        }
    )
    for suffix in ("Cpus", "Mems"):
        text = as_text(host.get(f"Cpuset{suffix}"), f"HostConfig.Cpuset{suffix}")
        _refuse(
            {
                f"Invalid value {text} for cpuset {suffix.lower()}: write 0-3 or 0,1": not _CPU_SET.fullmatch(
                    text
                )
            }
        )


def processors(nano_cpus: int, cores: int) -> None:
    """Raise Invalid for a CPU limit above the node's CPU count."""
    if nano_cpus > cores * 1_000_000_000:
        raise Invalid(f"range of CPUs is from 0.01 to {cores}.00, as there are only {cores} CPUs available")


def _process_errors(config: Json, host: Json) -> Iterator[str]:
    directory, score = as_text(config.get("WorkingDir"), "WorkingDir"), _number(host, "OomScoreAdj")
    if directory and not posixpath.isabs(directory):
        yield f"the working directory '{directory}' is invalid, it needs to be an absolute path"
    if abs(score) > 1000:
        yield f"Invalid value {score}, range for oom score adj is [-1000, 1000]"
    if _number(host, "ShmSize") < 0:
        yield "SHM size can not be less than 0"
    if "" in as_object(host.get("Annotations"), "HostConfig.Annotations"):
        yield "invalid Annotations: the empty string is not permitted as an annotation key"
    for text in as_texts(config.get("Env"), "Env"):
        if not text.partition("=")[0]:
            yield f"invalid environment variable: {text}"
    for field in ("CapAdd", "CapDrop"):
        for name in _texts(host, field):
            try:
                capabilities.canonical(name, field)
            except Invalid:
                yield f'invalid {field}: unknown capability: "CAP_{name.upper().removeprefix("CAP_")}"'


def _mode_errors(host: Json) -> Iterator[str]:
    for field, (label, known) in _MODES.items():
        mode = as_text(host.get(field), f"HostConfig.{field}")
        if mode and not re.fullmatch(known, mode):
            yield f"invalid {label}: {mode}: one of {known.replace('|', ', ').replace('.+', 'NAME')}"


def _network_errors(config: Json, host: Json) -> Iterator[str]:
    mode = as_text(host.get("NetworkMode"), "HostConfig.NetworkMode")
    if mode.startswith("container:"):
        candidates = {
            "hostname and the network mode": config.get("Hostname"),
            "dns and the network mode": host.get("Dns"),
            "port publishing and the container type network mode": host.get("PortBindings")
            or host.get("PublishAllPorts"),
        }
        yield from (
            f"conflicting options: {conflict}" for conflict, conflicts in candidates.items() if conflicts
        )
    if mode == "host" and host.get("Links"):
        yield "conflicting options: host type networking can't be used with links"
    for text in _texts(host, "ExtraHosts"):
        name, address = extra_host(text)
        if not name or not address:
            yield f'bad format for add-host: "{text}": write NAME:ADDRESS'
        elif address != "host-gateway" and not is_ip(address):
            yield f'invalid IP address in add-host: "{address}"'


def extra_host(text: str) -> tuple[str, str]:
    """Split `name:address` or `name=address`."""
    name, _, address = text.partition("=" if "=" in text else ":")
    return name, address.strip("[]")


def _health_errors(health: Json) -> Iterator[str]:
    for name in ("Interval", "Timeout", "StartPeriod", "StartInterval"):
        if 0 < _number(health, name) < MIN_HEALTH_DURATION or _number(health, name) < 0:
            yield f"{name} in Healthcheck cannot be less than 1ms"
    if _number(health, "Retries") < 0:
        yield "Retries in Healthcheck cannot be negative"


def _mount_list_errors(host: Json) -> Iterator[str]:
    for target in as_object(host.get("Tmpfs"), "HostConfig.Tmpfs"):
        yield from _target_errors(target)
    for each in as_list(host.get("Mounts"), "HostConfig.Mounts"):
        mount = as_object(each, "HostConfig.Mounts")
        kind = as_text(mount.get("Type"), "HostConfig.Mounts.Type") or "volume"
        yield from (
            f'invalid mount config for type "{kind}": {reason}' for reason in _mount_errors(mount, kind)
        )


def _mount_errors(mount: Json, kind: str) -> Iterator[str]:
    source, target = (as_text(mount.get(name), f"HostConfig.Mounts.{name}") for name in ("Source", "Target"))
    if kind not in (*_OPTIONS, "image", "cluster", "npipe"):
        yield "mount type unknown"
    yield from _target_errors(target) if target else ("field Target must not be empty",)
    if kind == "bind" and not source:
        yield "field Source must not be empty"
    if kind == "bind" and not posixpath.isabs(source):
        yield f"invalid mount path: '{source}' mount path must be absolute"
    if kind == "tmpfs" and source:
        yield "field Source must not be specified"
    for option_kind, name in _OPTIONS.items():
        if mount.get(name) is not None and kind != option_kind:
            yield f"field {name} must not be specified"


def _target_errors(path: str) -> Iterator[str]:
    if not posixpath.isabs(path):
        yield f"invalid mount path: '{path}' mount path must be absolute"
    if not posixpath.normpath(path).strip("/"):
        yield "invalid specification: destination can't be '/'"


def _texts(host: Json, name: str) -> Sequence[str]:
    return as_texts(host.get(name), f"HostConfig.{name}")


def _number(body: Json, name: str) -> int:
    """Return the integer field `name` of `body`, or 0 if it is not an integer. A wrong type is reported elsewhere, when
    the request is converted."""
    value = body.get(name)
    return int(value) if isinstance(value, int) else 0


def _refuse(reasons: Mapping[str, object]) -> None:
    _refuse_first(reason for reason, applies in reasons.items() if applies)


def _refuse_first(reasons: Iterable[str]) -> None:
    for reason in reasons:
        raise Invalid(reason)
