"""Converts a build request to buildah's command-line flags."""

from __future__ import annotations

import re
import resource
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.references import parse

_Request = TypeVar("_Request", bound=BuildImage)

_CAPABILITIES = ("CAP_AUDIT_WRITE", "CAP_MKNOD", "CAP_NET_RAW")
"""The capabilities that Docker gives to a build step and buildah does not."""
_RESOLVER = ("--dns=127.0.0.11", "--dns-option=ndots:0")
"""The buildah flags that point build steps at pyswarm's embedded DNS server (127.0.0.11, as in Docker). They are used
when the build's network is `ns:PATH`, which means an existing network namespace.
"""
_HIGHEST_ULIMIT = 1_048_576
LIMITS = (
    *("cgroup-parent", "cpu-period", "cpu-quota", "cpu-shares", "cpuset-cpus", "cpuset-mems"),
    *("memory", "memory-swap", "security-opt"),
)


def default_ulimits() -> Mapping[str, int]:
    """Return the default ulimits of build steps for open files and processes, capped at this process's hard limits.

    Without explicit limits, buildah 1.39 raises both to 1048576, which fails without CAP_SYS_RESOURCE. The process
    limit is also capped at the kernel's pid_max, because buildah 1.28 lowers its own limit to that value and a step
    cannot exceed it.
    """
    processes = min(int(Path("/proc/sys/kernel/pid_max").read_text()), _HIGHEST_ULIMIT)
    return {
        "nofile": _capped(resource.RLIMIT_NOFILE, _HIGHEST_ULIMIT),
        "nproc": _capped(resource.RLIMIT_NPROC, processes),
    }


def _capped(kind: int, wanted: int) -> int:
    hard = resource.getrlimit(kind)[1]
    return wanted if hard == resource.RLIM_INFINITY else min(hard, wanted)


def _isolation(request: BuildImage) -> Sequence[str]:
    """Return the flags for the network and limits of steps. Steps run under runc with their own PID and IPC
    namespaces, by default on the node's network."""
    joins_namespace = request.network.startswith("ns:")
    if not joins_namespace and request.network not in ("", "default", "host", "none"):
        raise Invalid(f"build.network: {request.network!r} is not supported: use host, default or none")
    network = request.network if joins_namespace or request.network == "none" else "host"
    names = _RESOLVER if joins_namespace else ()
    shm = [f"--shm-size={request.shm_size}"] if request.shm_size else []
    unknown = sorted(set(request.limits) - set(LIMITS))
    if unknown:
        raise Invalid(
            f"build.limits: unknown resource limit {', '.join(unknown)}: use one of {', '.join(LIMITS)}"
        )
    limits = [
        f"--{name}={value}"
        for name, values in sorted(request.limits.items())
        for value in ((values,) if isinstance(values, str) else values)
    ]
    return ("--isolation=oci", f"--network={network}", *names, *shm, *limits)


def with_host_gateway(request: _Request, address: str) -> _Request:
    """Return the request with `host-gateway` in its `extra_hosts` replaced by `address`.

    Use this for a build that runs in a container's network, where 127.0.0.1 is not the host.
    """
    return replace(request, extra_hosts=tuple(_host(entry, address) for entry in request.extra_hosts))


def _host(entry: str, gateway: str = "127.0.0.1") -> str:
    """Convert a build's `extra_hosts` entry (`name=address` or `name:address`) to buildah's `name:address` form.

    The special address `host-gateway` becomes `gateway`. The default suits build steps on the host's network.
    """
    name, _, address = re.split("([=:])", entry, maxsplit=1) if re.search("[=:]", entry) else (entry, "", "")
    if not name or not address:
        raise Invalid(f"build.extra_hosts: {entry!r} is not name=address")
    return f"{name}:{gateway if address == 'host-gateway' else address.strip('[]')}"


def _cache_repository(entry: str) -> str:
    """Return the repository of a cache_from or cache_to entry; "" for a cache that is not in a registry."""
    if "=" not in entry:
        return parse(entry).repository
    pairs = (part.partition("=") for part in entry.split(","))
    fields = {name: value for name, _, value in pairs}
    return parse(fields["ref"]).repository if fields.get("type") == "registry" and "ref" in fields else ""


def build_flags(request: BuildImage, ulimits: Mapping[str, int]) -> Sequence[str]:
    """Return buildah's flags for a request. `ulimits` apply unless the request sets them. Does no I/O."""
    # Without --force-rm the container of a failed step would keep its image from ever being removed.
    flags: list[str] = ["--layers", *_isolation(request), "--identity-label=false", "--force-rm"]
    flags += ["--cap-add=all"] if request.privileged else [f"--cap-add={','.join(_CAPABILITIES)}"]
    flags += [f"--platform={platform}" for platform in request.platforms]
    flags += [f"--tag={parse(tag).made_name}" for tag in request.tags]
    flags += [f"--build-arg={name}={value}" for name, value in sorted(request.args.items())]
    flags += [f"--label={name}={value}" for name, value in sorted(request.labels.items())]
    flags += [f"--target={request.target}"] if request.target else []
    flags += [f"--cache-from={name}" for name in filter(None, map(_cache_repository, request.cache_from))]
    flags += [f"--cache-to={name}" for name in filter(None, map(_cache_repository, request.cache_to))]
    flags += [f"--add-host={_host(entry)}" for entry in request.extra_hosts]
    flags += [f"--ssh={entry}" for entry in request.ssh]
    flags += [
        f"--build-context={name}={value}" for name, value in sorted(request.additional_contexts.items())
    ]
    given = {entry.partition("=")[0] for entry in request.ulimits}
    flags += [f"--ulimit={name}={value}:{value}" for name, value in ulimits.items() if name not in given]
    flags += [f"--ulimit={entry}" for entry in request.ulimits]
    flags += ["--no-cache"] if request.no_cache else []
    flags += ["--pull=always" if request.pull else "--pull=missing"]
    return flags
