"""The options with which a command works on a project."""

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from typing import Any

from pyswarm.identity.stack_names import member_key


@dataclass(frozen=True, slots=True, kw_only=True)
class ProjectOptions:
    """The options that apply to every command, from the flags before it and from `COMPOSE_*` variables."""

    dry_run: bool = False
    compatibility: bool = False
    ignore_orphans: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class UpOptions:
    """Options for bringing services up: the flags of `up` that other commands share."""

    names: Sequence[str] = ()
    """The services named on the command line."""
    providers: Sequence[str] = ()
    """The names of the provider services (those with `provider:`) whose programs are run."""
    build: bool = False
    no_build: bool = False
    pull: str = "policy"
    quiet_build: bool = False
    quiet_pull: bool = False
    scales: Sequence[str] = ()
    no_start: bool = False
    no_recreate: bool = False
    force_recreate: bool = False
    always_recreate_deps: bool = False
    renew_anon_volumes: bool = False
    remove_orphans: bool = False
    timeout: float | None = None

    @classmethod
    def from_flags(cls, **flags: Any) -> UpOptions:
        """Build the options from the command's parsed flags. A flag that is not a field of this class is ignored."""
        return cls(**{each.name: flags[each.name] for each in fields(cls) if each.name in flags})

    def forces(self, service: str, stack: str) -> bool:
        """Return whether a service's containers must be recreated even if nothing changed."""
        selected = not self.names or member_key(stack, service) in self.names
        return self.force_recreate if selected else self.always_recreate_deps

    def renews(self, service: str, stack: str) -> bool:
        """Return whether a service gets new anonymous volumes. `-V` acts on what `--force-recreate` would."""
        return self.renew_anon_volumes and replace(self, force_recreate=True).forces(service, stack)


@dataclass(frozen=True, slots=True, kw_only=True)
class DownOptions:
    names: Sequence[str] = ()
    remove_orphans: bool = False
    volumes: bool = False
    images: str | None = None
    """Which images to remove: "local" for those that were named automatically, or "all"."""
    timeout: float | None = None
