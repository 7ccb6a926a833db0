"""Reads the options of a build request that apply to its RUN steps, and the files that they name. Blocking."""

import ipaddress
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal

from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.plan.steps import PROXY_VARIABLES, Run, SecretMount
from pyswarm.api.node_commands import BuildImage, BuildSecret
from pyswarm.docker.units import parse_size
from pyswarm.errors import Invalid
from pyswarm.images.access import RegistryAccess
from pyswarm.images.build_network import BuildNetwork, parse_joined_task
from pyswarm.rules.validate import ULIMITS
from pyswarm.specs import ContainerSpec, ResourceRequirements, Resources, Ulimit

_CONTROLLERS = {
    **dict.fromkeys(("cpu-period", "cpu-quota", "cpu-shares"), "cpu"),
    **dict.fromkeys(("cpuset-cpus", "cpuset-mems"), "cpuset"),
    **dict.fromkeys(("memory", "memory-swap"), "memory"),
}
"""The cgroup controller that each of a build's limits needs."""
_LIMITS = ("cgroup-parent", *_CONTROLLERS, "security-opt")
_PROXY_URLS = frozenset(PROXY_VARIABLES) - {"no_proxy"}
_ULIMIT = re.compile(r"(?P<name>\w+)=(?P<soft>-?\d{1,20})(:(?P<hard>-?\d{1,20}))?")
_HOST = re.compile(r"(?P<name>[^=:\s]+)[=:](?P<address>.+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    """The settings that all steps of a build share."""

    runtime: Literal["runc", "crun"]
    container: ContainerSpec
    """Privileges, ulimits, the size of /dev/shm and the parent cgroup."""
    resources: ResourceRequirements
    network: BuildNetwork
    joined_task: str | None
    """For `BuildNetwork.TASK`: the task's id."""
    extra_hosts: Sequence[tuple[str, str]]
    """Names and their addresses."""
    secrets: Mapping[str, bytes] = field(repr=False)
    ssh: Mapping[str, Sequence[Path]]
    """An agent's socket or the files of keys, by id."""
    mark_errors: bool
    warnings: Sequence[str]
    node_proxy_env: Mapping[str, str] = field(repr=False)
    """The node's proxy. It is not a build argument, which ARG and ENV could copy into the image with its password."""
    proxy_urls: Sequence[str] = field(repr=False)
    """The proxies that the node or the build arguments give to steps."""

    def network_of(self, step: Run) -> BuildNetwork:
        return self.network if step.network == "default" else BuildNetwork.parse(step.network)

    def secret_for(self, mount: SecretMount) -> bytes | None:
        """Return a secret's content, or None if it is optional and the build lacks it. Raises Invalid."""
        if mount.required and mount.id not in self.secrets:
            raise Invalid(f"secret {mount.id} is required: pass it with --secret, or in build.secrets")
        return self.secrets.get(mount.id)


def read_options(request: BuildImage, node: BuildNode, access: RegistryAccess) -> RunOptions:
    """Return a request's options with the node's defaults. Raises Invalid."""
    if unknown := sorted(set(request.limits) - set(_LIMITS)):
        raise Invalid(
            f"build.limits: unknown resource limit {', '.join(unknown)}: use one of {', '.join(_LIMITS)}"
        )
    given = {name: [value] if isinstance(value, str) else value for name, value in request.limits.items()}
    ignored = sorted(name for name in given if _CONTROLLERS.get(name) in node.missing_controllers)
    limits = {name: values[-1] for name, values in given.items() if values and name not in ignored}
    node_proxy_env = _node_proxy_env(request, access)
    return RunOptions(
        # crun treats some security options differently (see `crun.suits`).
        runtime="crun" if node.uses_crun and "security-opt" not in limits else "runc",
        container=ContainerSpec(
            image="",
            # A privileged build gets neither the node's devices nor its unmasked /proc.
            cap_add=("ALL",) if request.privileged else (),
            security_opt=(
                *(["apparmor=unconfined"] if request.privileged else ()),
                *map(_with_profile_content, given.get("security-opt", ())),
            ),
            ulimits=tuple(map(_parse_ulimit, request.ulimits)),
            shm_size=request.shm_size,
            cgroup_parent=limits.get("cgroup-parent", ""),
        ),
        resources=_parse_resources(limits, node.memory_limit),
        network=_parse_network(request.network),
        joined_task=parse_joined_task(request.network),
        extra_hosts=[_parse_host(entry, gateway="127.0.0.1") for entry in request.extra_hosts],
        secrets={secret.get("id", ""): _read_secret(secret) for secret in request.secrets},
        ssh=dict(map(_parse_ssh, request.ssh)),
        mark_errors=request.mark_errors,
        warnings=[
            f"this node has no {_CONTROLLERS[name]} cgroup controller: --{name} is ignored"
            for name in ignored
        ],
        node_proxy_env=node_proxy_env,
        proxy_urls=[
            url
            for name, url in (*node_proxy_env.items(), *request.args.items())
            if name.lower() in _PROXY_URLS
        ],
    )


def with_host_gateway[Request: BuildImage](request: Request, address: str) -> Request:
    """Return the request with `host-gateway` in its `extra_hosts` replaced by `address`.

    Use this for a build that does not run in the node's network, where 127.0.0.1 is not the host.
    """
    hosts = (_parse_host(entry, gateway=address) for entry in request.extra_hosts)
    return replace(request, extra_hosts=tuple(":".join(host) for host in hosts))


def _node_proxy_env(request: BuildImage, access: RegistryAccess) -> Mapping[str, str]:
    """Return the node's proxy variables, except those that a build argument sets or empties in either spelling."""
    names = set(PROXY_VARIABLES) - {name.lower() for name in request.args}
    environment = {**os.environ, **access.environment()}
    return {name: value for name, value in environment.items() if name.lower() in names}


def _read_secret(secret: BuildSecret) -> bytes:
    if (value := secret.get("value")) is not None:
        return value.encode(errors="surrogateescape")
    source = Path(secret.get("source", ""))
    if not source.is_file():
        raise Invalid(f"build.secrets: there is no file {source} for secret {secret.get('id')}")
    return source.read_bytes()


def _with_profile_content(option: str) -> str:
    """Replace the path in `seccomp=/PATH` with the content of that file on the node."""
    if not option.startswith("seccomp=/"):
        return option
    path = Path(option.removeprefix("seccomp="))
    try:
        return f"seccomp={path.read_text(errors='replace')}"
    except OSError as error:
        raise Invalid(f"cannot read the seccomp profile {path}: {error.strerror}") from error


def _parse_host(entry: str, *, gateway: str) -> tuple[str, str]:
    match = _HOST.fullmatch(entry)
    if match is None:
        raise Invalid(f"build.extra_hosts: {entry!r} is not name=address")
    if match["address"] == "host-gateway":
        return match["name"], gateway
    try:
        return match["name"], str(ipaddress.ip_address(match["address"].strip("[]")))
    except ValueError:
        raise Invalid(f"build.extra_hosts: {entry!r} needs an IP address or host-gateway") from None


def _parse_network(text: str) -> BuildNetwork:
    network = BuildNetwork.parse(text)
    if network is BuildNetwork.NAMED:
        raise Invalid(f"build.network: {text!r} is not supported: use host, default or none")
    return network


def _parse_ulimit(entry: str) -> Ulimit:
    match = _ULIMIT.fullmatch(entry)
    if match is None or match["name"] not in ULIMITS:
        raise Invalid(f"build.ulimits: {entry!r} is not a ulimit: write it as nofile=1024:2048")
    return Ulimit(name=match["name"], soft=int(match["soft"]), hard=int(match["hard"] or match["soft"]))


def _parse_ssh(entry: str) -> tuple[str, Sequence[Path]]:
    name, _, paths = entry.partition("=")
    if not paths:
        raise Invalid(f"build.ssh: {entry!r} names no agent or key: write it as {name}=PATH")
    return name, [Path(path) for path in paths.split(",")]


def _parse_resources(limits: Mapping[str, str], default_memory: int) -> ResourceRequirements:
    def number(name: str, default: int = 0) -> int:
        text = limits.get(name, str(default))
        value = -1 if text == "-1" else parse_size(text)
        if value is None:
            raise Invalid(f"build.limits: --{name} must be a number, not {text!r}")
        return value

    memory = max(number("memory", default_memory), 0)
    return ResourceRequirements(
        limits=Resources(memory=memory),
        swap=_swap_limit(memory, number("memory-swap")),
        cpu_period=number("cpu-period"),
        cpu_quota=number("cpu-quota"),
        cpu_shares=number("cpu-shares"),
        cpuset_cpus=limits.get("cpuset-cpus", ""),
        cpuset_mems=limits.get("cpuset-mems", ""),
    )


def _swap_limit(memory: int, memory_and_swap: int) -> int:
    """Return the bytes of swap that a step may use, or -1 for any amount, which lets small nodes build big images."""
    if memory_and_swap <= 0:
        return -1
    if memory_and_swap < memory:
        raise Invalid("build.limits: --memory-swap includes the memory: raise it, or lower --memory")
    return memory_and_swap - memory
