"""buildah's flags for a build."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.references import parse

_CAPABILITIES = ("CAP_AUDIT_WRITE", "CAP_MKNOD", "CAP_NET_RAW")
"""Those that docker gives to a step and buildah does not."""
_RESOLVER = ("--dns=127.0.0.11", "--dns-option=ndots:0")
"""Who answers for names in the network of a container."""
LIMITS = (
    *("cgroup-parent", "cpu-period", "cpu-quota", "cpu-shares", "cpuset-cpus", "cpuset-mems"),
    *("memory", "memory-swap", "security-opt"),
)


def _isolation(request: BuildImage) -> Sequence[str]:
    """Steps run in a chroot, the cheapest; limits, a network or a /dev/shm of their own need an OCI runtime."""
    own = request.network.startswith("ns:")
    if not own and request.network not in ("", "default", "host", "none"):
        raise Invalid(f"build.network: {request.network!r} is not supported: use host, default or none")
    if not own and request.network != "none" and not request.shm_size and not request.limits:
        return ("--isolation=chroot",)
    network = request.network if own or request.network == "none" else "host"
    names = _RESOLVER if own else ()
    shm = [f"--shm-size={request.shm_size}"] if request.shm_size else []
    unknown = sorted(set(request.limits) - set(LIMITS))
    if unknown:
        raise Invalid(f"build.limits: unknown {', '.join(unknown)}: one of {', '.join(LIMITS)}")
    limits = [
        f"--{name}={value}"
        for name, values in sorted(request.limits.items())
        for value in ((values,) if isinstance(values, str) else values)
    ]
    return ("--isolation=oci", f"--network={network}", *names, *shm, *limits)


def _host(entry: str) -> str:
    """`name=address` or `name:address` as buildah takes it. Steps are on the node's own network, so the way to the host
    (`host-gateway`) is the loopback interface."""
    name, _, address = re.split("([=:])", entry, maxsplit=1) if re.search("[=:]", entry) else (entry, "", "")
    if not name or not address:
        raise Invalid(f"build.extra_hosts: {entry!r} is not name=address")
    return f"{name}:{'127.0.0.1' if address == 'host-gateway' else address.strip('[]')}"


def _cache_repository(entry: str) -> str:
    """The repository that a cache_from or cache_to entry names; "" for caches that are no registry."""
    if "=" not in entry:
        return parse(entry).repository
    pairs = (part.partition("=") for part in entry.split(","))
    fields = {name: value for name, _, value in pairs}
    return parse(fields["ref"]).repository if fields.get("type") == "registry" and "ref" in fields else ""


def build_flags(request: BuildImage) -> Sequence[str]:
    """buildah's flags for a request. Pure."""
    # What a failed step leaves behind would hold its image for ever.
    flags: list[str] = ["--layers", *_isolation(request), "--identity-label=false", "--force-rm"]
    flags += ["--cap-add=all"] if request.privileged else [f"--cap-add={','.join(_CAPABILITIES)}"]
    if len(request.platforms) > 1:
        flags += [f"--platform={','.join(request.platforms)}"]
        flags += [f"--manifest={parse(tag).made_name}" for tag in request.tags[:1]]
    else:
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
    flags += [f"--ulimit={entry}" for entry in request.ulimits]
    flags += ["--no-cache"] if request.no_cache else []
    flags += ["--pull=always"] if request.pull else ["--pull=false"]
    return flags
