"""What every part of a configuration may look at: the task, the machine, and how it is to be secured."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from node_agent.interfaces import Launch
from node_agent.runtime.cgroups import CgroupLayout
from pyswarm.specs import ContainerSpec, ResourceRequirements
from pyswarm.validation import capabilities

Json = dict[str, Any]  # a JSON document's own shape


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceNode:
    """A device as stat(2) of the node shows it."""

    path: str
    kind: str
    """`c` or `b`."""
    major: int
    minor: int
    mode: int = 0o660
    uid: int = 0
    gid: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """What of the machine and of the agent's own rights decides a configuration."""

    capabilities: frozenset[str] = frozenset(capabilities.ALL)
    """What the agent holds and can so give away."""
    hard_limits: Mapping[str, int] | None = None
    """The agent's hard limits by RLIMIT name, where it may not raise them (no CAP_SYS_RESOURCE)."""
    oom_score_adj_min: int = -1000
    """No lower value can be set."""
    apparmor: bool = False
    apparmor_profile: str = ""
    """What containers get by default."""
    sysctls: frozenset[str] = frozenset()
    """Which of DEFAULT_SYSCTLS this kernel has."""
    init: str = ""
    """Path of the static init program; "" when there is none."""
    recursive_read_only: bool = False
    """Whether kernel and runtime can make all that is mounted below a bind read-only (`rro`)."""


DEFAULT_SYSCTLS: Mapping[str, str] = {
    "net.ipv4.ip_unprivileged_port_start": "0",
    "net.ipv4.ping_group_range": "0 2147483647",
}
"""Docker's: with a namespace of its own, any process may listen on port 80 and send a ping."""


@dataclass(frozen=True, slots=True)
class Security:
    """`security_opt`, read."""

    seccomp: str | None = ""
    apparmor: str = ""
    unmasked: bool = False
    no_new_privileges: bool = False
    writable_cgroups: bool = False
    masked: tuple[str, ...] | None = None
    """In place of the usual paths."""
    read_only: tuple[str, ...] | None = None


@dataclass(slots=True)
class Context:
    """What every part of the configuration may look at."""

    launch: Launch
    cgroup: CgroupLayout
    host: Host
    devices: Mapping[str, Sequence[DeviceNode]]
    security: Security = field(default_factory=Security)
    warnings: list[str] = field(default_factory=list[str])

    @property
    def spec(self) -> ContainerSpec:
        return self.launch.task.spec.container

    @property
    def resources(self) -> ResourceRequirements:
        return self.launch.task.spec.resources
