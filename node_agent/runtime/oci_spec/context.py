"""The inputs for building a container's OCI configuration: the task, the host and the security options."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from node_agent.interfaces import Launch
from node_agent.runtime.cgroups import CgroupLayout
from node_agent.runtime.oci_spec.oom_scale import OomScale
from pyswarm.rules.containers import capabilities
from pyswarm.specs import ContainerSpec, ResourceRequirements

Json = dict[str, Any]  # arbitrary JSON


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceNode:
    """A host device, as reported by stat(2)."""

    path: str
    kind: str
    """`c` for a character device, or `b` for a block device."""
    major: int
    minor: int
    mode: int = 0o660
    uid: int = 0
    gid: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """The host features and agent privileges that affect a container's OCI configuration (config.json)."""

    capabilities: frozenset[str] = frozenset(capabilities.ALL)
    """The capabilities that the agent has, and can therefore grant."""
    hard_limits: Mapping[str, int] | None = None
    """The agent's hard limits by RLIMIT name, if it cannot raise them (no CAP_SYS_RESOURCE)."""
    oom_score_adj_min: int = -1000
    """The lowest oom_score_adj that the agent can set."""
    oom_scale: OomScale = field(default_factory=OomScale)
    apparmor: bool = False
    apparmor_profile: str = ""
    """The name of the default AppArmor profile for containers."""
    sysctls: frozenset[str] = frozenset()
    """Which of DEFAULT_SYSCTLS this kernel has."""
    init: str = ""
    """Path of the static init program; "" when there is none."""
    recursive_read_only: bool = False
    """Whether the kernel and the runtime support recursively read-only bind mounts (`rro`)."""


DEFAULT_SYSCTLS: Mapping[str, str] = {
    "net.ipv4.ip_unprivileged_port_start": "0",
    "net.ipv4.ping_group_range": "0 2147483647",
}
"""Docker's default sysctls for a container with its own network namespace. They let any process listen on a privileged
port, such as 80, and send pings.
"""


@dataclass(frozen=True, slots=True)
class Security:
    """The parsed `security_opt`."""

    seccomp: str | None = ""
    apparmor: str = ""
    unmasked: bool = False
    no_new_privileges: bool = False
    writable_cgroups: bool = False
    masked: tuple[str, ...] | None = None
    """Replaces the default masked paths."""
    read_only: tuple[str, ...] | None = None


@dataclass(slots=True)
class Context:
    """The inputs from which all sections of a container's OCI configuration (config.json) are built."""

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
