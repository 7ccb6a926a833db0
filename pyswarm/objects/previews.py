"""Previews: short-lived copies of a stack, each of which is a stack of its own."""

import math
from dataclasses import field, replace
from typing import Literal

from pyswarm.objects.meta import Meta, StoredPhrase
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import Route

PREVIEW_SEPARATOR = "--"
"""Stands between the two parts of the name of a preview's stack, as in `shop--login`. The second part never has it."""

SHARED_SUFFIX = ":previews"
"""Added to a stack's name, it names the variables and the key that its previews share. No stack has such a name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PreviewSettings(Message):
    """The top-level `x-pyswarm.previews`."""

    domain: str = ""
    expire_after: float = 7 * 86_400.0
    """Seconds after a preview's last deploy at which it is removed."""
    limit: int = 10
    """The most previews that the stack may have."""
    tls: Literal["auto", "acme", "cluster", "off"] = "auto"
    basic_auth: str = ""
    """The name that all versions of the secret with the allowed users share."""
    allow: tuple[str, ...] = ()
    sign_in: tuple[str, ...] = ()
    ended: tuple[str, ...] = ()
    """As in `Route`."""

    @property
    def route(self) -> Route:
        """Return a route that stands for all previews."""
        route = Route(
            host=f"*.{self.domain}",
            tls=self.tls,
            allow=self.allow,
            basic_auth=self.basic_auth,
            ended=self.ended,
        )
        return route.with_sign_in(self.sign_in)

    def with_guards(self, route: Route) -> PreviewSettings:
        """Return the settings with the guards of `route`, which derives from some settings' `route`."""
        guards = {"allow": route.allow, "basic_auth": route.passwords, "sign_in": route.sign_in}
        return replace(self, **guards, tls=route.tls, ended=route.ended)

    @property
    def is_private(self) -> bool:
        return bool(self.basic_auth or self.allow or self.sign_in)


@dataclass(frozen=True, slots=True, kw_only=True)
class Preview(Message):
    stack: str
    """The preview's own stack."""
    of: str = ""
    """The stack that it is a copy of."""
    name: str = ""
    """The name that a user gave it, or that of its branch."""
    from_branch: bool = False
    """Whether the managers deploy it from the branch `name`."""
    label: str = ""
    """The first label of its main host, with which the labels of its other hosts begin."""
    settings: PreviewSettings = field(default_factory=PreviewSettings)
    created_at: float = 0.0
    deployed_at: float = 0.0
    """When its last deploy was begun or accepted."""
    state: Literal["active", "removing", "cleared"] = "active"
    """`cleared`: its objects are gone, and only `nodes` may still have its data."""
    nodes: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    """Once it is cleared: the names that its volumes had."""
    is_copy: bool = False
    """Whether it is a temporary copy, which has the code and the data of `of`, and any stack name."""
    lifetime: float = 0.0
    """For a temporary copy: seconds from its creation to its removal, or 0 if it is kept."""
    seed: bytes = field(default=b"", repr=False)
    """For a temporary copy: the source of its random values, encrypted."""
    is_rehearsal: bool = False
    """Whether it is a temporary copy for trying a release. It has no public host, and `keep` only renews its lease."""
    creator: str = ""
    """The name of the user who made it, or "" if the managers did."""
    is_filling: bool = False
    """For a temporary copy: whether its creator's client is still giving it its data."""

    @property
    def is_kept(self) -> bool:
        return self.is_copy and not self.lifetime

    @property
    def host(self) -> str:
        return f"{self.label}.{self.settings.domain}"

    @property
    def expires_at(self) -> float:
        if self.is_copy:
            return self.created_at + (self.lifetime or math.inf)
        return self.deployed_at + self.settings.expire_after


@dataclass(frozen=True, slots=True, kw_only=True)
class IdleBranch(Message):
    """A branch that matches `GitSettings.previews`, but has no preview."""

    name: str
    commit: str = ""
    waiting: bool = False
    """Whether it gets a preview as soon as it can. Otherwise its preview has ended, and only a push starts another."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackPreviews(Message):
    """A stack's previews. Its id is the stack's name. Only the managers write it, so it alone decides which stacks are
    previews."""

    id: str
    meta: Meta = field(default_factory=Meta)
    settings: PreviewSettings | None = None
    """The settings in the stack's own deploy, which a branch's files cannot override."""
    previews: tuple[Preview, ...] = ()
    branches: tuple[IdleBranch, ...] = ()
    """The most recently pushed first."""
    allowed: tuple[str, ...] = ()
    """The objects of other stacks that an administrator lets the previews use, each as `KIND NAME`."""
    obstacle: str = ""
    """Why the waiting branches get no preview."""
    phrases: tuple[StoredPhrase, ...] = ()
    """The references in its messages. See `pyswarm.status.stored_phrases`."""

    @property
    def active(self) -> list[Preview]:
        return [preview for preview in self.previews if preview.state == "active"]

    def named(self, name: str) -> Preview | None:
        """Return the preview of this name. A branch must never get a temporary copy, with its data."""
        return next((p for p in self.active if p.name == name and not p.is_copy), None)
