"""Chooses the digest of each service in an automatic deploy: a new commit, or an image update. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

from manager.core.state import View
from manager.mounts.mount_contents import find_contents
from pyswarm.identity.workloads import recorded_stack
from pyswarm.images.references import tagged
from pyswarm.objects import MountContent, Service
from pyswarm.rules.data.contents import place_of, server_contents
from pyswarm.specs import ServiceSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A service whose `image` is a tag."""

    name: str
    newest: str
    """The image that the tag points to now."""
    running: str | None = None
    """The service's present image; None if the service is new, or had another tag."""
    holds_database: bool = False
    wants_newest: bool = False
    """Whether the service has `auto_update` or `pull_policy: always`."""


@dataclass(frozen=True, slots=True)
class Choice:
    image: str
    why: Literal["newest", "database", "with database", "rejected", "equivalent"]


def choose_digests(
    candidates: Sequence[Candidate], fallbacks: Mapping[str, str], equivalents: Mapping[str, str]
) -> dict[str, Choice]:
    """Return the image for each of a stack's services, by name.

    `fallbacks` maps each rejected image to the one that the stack runs in its place. `equivalents` does the same for
    the images that are new only for other architectures."""
    wanted_tags = {tag_of(service.newest) for service in candidates if service.wants_newest}
    database_images = {
        tag_of(service.newest): service.running
        for service in candidates
        if service.holds_database and service.running
    }

    def choose(service: Candidate) -> Choice:
        tag = tag_of(service.newest)
        if service.running and service.running == equivalents.get(service.newest):
            return Choice(service.running, "equivalent")
        # A new version may convert the files, which no rollback undoes.
        if service.holds_database and service.running and not service.wants_newest:
            return Choice(service.running, "database")
        # A backup job needs the tools of its server's version.
        if not service.holds_database and tag in database_images and tag not in wanted_tags:
            return Choice(database_images[tag], "with database")
        if service.newest in fallbacks:
            return Choice(service.running or fallbacks[service.newest], "rejected")
        if service.running is None and service.newest in equivalents:
            return Choice(equivalents[service.newest], "equivalent")
        return Choice(service.newest, "newest")

    return {service.name: choose(service) for service in candidates}


def read_candidate(view: View, spec: ServiceSpec) -> Candidate:
    """Describe the service of a spec that is pinned to its tag's newest digest."""
    newest, databases = image_of(spec), server_contents(find_contents(view, spec))
    service = view.service_named(spec.name) or _find_predecessor(view, spec, databases)
    running = image_of(service.spec) if service else ""
    return Candidate(
        name=spec.name,
        newest=newest,
        running=running if running and tag_of(running) == tag_of(newest) else None,
        holds_database=bool(databases),
        wants_newest=bool(spec.auto_update) or spec.task.container.pull_policy == "always",
    )


def _find_predecessor(view: View, spec: ServiceSpec, databases: Sequence[MountContent]) -> Service | None:
    """Return the stack's service that has the spec's tag on one of the databases, as it has before a rename."""
    sources = {database.source for database in databases if database.source}
    for service in view.services() if sources else ():
        same_stack = recorded_stack(service.spec) == recorded_stack(spec)
        same_data = any(place_of(mount).source in sources for mount in service.spec.task.container.mounts)
        if same_stack and same_data and tag_of(image_of(service.spec)) == tag_of(image_of(spec)):
            return service
    return None


def mention_newer_image(spec: ServiceSpec, git_stack: str | None = None) -> str:
    """Return the warning for a database that does not get the image in `spec`. The command in it updates the whole
    `git_stack`, with its backup jobs, or else the one service."""
    if git_stack:
        command = f"pyswarm stack git deploy {git_stack}"
    else:
        command = f"pyswarm service update --image {tag_of(image_of(spec))} {spec.name}"
    return (
        f"service {spec.name} holds a database, so it keeps its image: `{command}` updates it to "
        f"the newer {image_of(spec)}"
    )


def image_of(spec: ServiceSpec) -> str:
    return spec.task.container.image


def tag_of(image: str) -> str:
    return tagged(image).partition("@")[0]
