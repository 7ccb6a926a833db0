"""Adapts the limits and security options of a build to the node that runs it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pyswarm.api.node_commands import BuildImage


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildNode:
    """A node's settings for build steps."""

    memory_limit: int
    """The bytes that a step may use unless its build has its own limit; 0 means unlimited."""
    apparmor_profile: str
    """The containers' default profile, or "" if they get none. In an unconfined step, the host's profiles would attach
    to the image's programs by path."""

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
        return limits
