"""Adapts the limits and security options of a build to the node that runs it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pyswarm.api.node_commands import BuildImage

_CONTROLLERS = {
    **dict.fromkeys(("cpu-period", "cpu-quota", "cpu-shares"), "cpu"),
    **dict.fromkeys(("cpuset-cpus", "cpuset-mems"), "cpuset"),
    **dict.fromkeys(("memory", "memory-swap"), "memory"),
}
"""The cgroup controller that each of a build's limits needs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildNode:
    """A node's settings for build steps."""

    memory_limit: int
    """The bytes that a step may use unless its build has its own limit; 0 means unlimited."""
    apparmor_profile: str
    """The containers' default profile, or "" if they get none. In an unconfined step, the host's profiles would attach
    to the image's programs by path."""
    missing_controllers: tuple[str, ...] = ()
    cgroup_parent: str = "/"
    uses_systemd: bool = False
    """Whether systemd creates the cgroups."""
    uses_crun: bool = False

    def warnings(self, request: BuildImage) -> Sequence[str]:
        """Return a warning for each of the request's limits that this node ignores."""
        return [
            f"this node has no {_CONTROLLERS[name]} cgroup controller: --{name} is ignored"
            for name in sorted(request.limits)
            if self._ignores(name)
        ]

    def _ignores(self, limit: str) -> bool:
        return _CONTROLLERS.get(limit) in self.missing_controllers

    def limits(self, request: BuildImage) -> Mapping[str, str | Sequence[str]]:
        """Return the request's limits with the node's defaults. A privileged build gets no profile."""
        limits: dict[str, str | Sequence[str]] = dict(request.limits)
        if self.memory_limit:
            limits.setdefault("memory", str(self.memory_limit))
        if self.apparmor_profile and not request.privileged:
            own = limits.get("security-opt", ())
            # buildah uses the last profile, so the request's own wins.
            limits["security-opt"] = (
                f"apparmor={self.apparmor_profile}",
                *((own,) if isinstance(own, str) else own),
            )
        return {name: value for name, value in limits.items() if not self._ignores(name)}
