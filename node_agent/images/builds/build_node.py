"""Describes the node that runs a build's steps."""

from dataclasses import dataclass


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
