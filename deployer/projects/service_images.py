"""The images that a project's services use, and the rules for when `pyswarm compose` pulls them."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from pyswarm.identity.stack_names import member_key
from pyswarm.images.references import tagged
lazy from compose.builds import image_name
lazy from compose.convert import StackSpecs
lazy from compose.model import Service
lazy from compose.project import Project

if TYPE_CHECKING:
    from compose.convert import Build

DEFAULT_PLATFORM = "DOCKER_DEFAULT_PLATFORM"
"""The variable that holds the platform of services without `platform`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceImage:
    """An image that one or more services use."""

    name: str
    """The name as the Compose file writes it, which progress lines show."""
    pull_policy: str
    platform: str
    build: Build | None = None
    has_generated_name: bool = False
    """Whether it is built for a service without `image`. Such an image is in no registry."""

    @property
    def reference(self) -> str:
        return tagged(self.name)


def declared_service(project: Project, name: str) -> Service:
    """Return a service whatever its profiles, because a build may be based on a service that is not enabled."""
    return project.services.get(name) or project.disabled[name]


def written_name(project: Project, service: str) -> str:
    """Return the name of a service's image, with a tag only if the Compose file gives one."""
    generated = image_name(project.name, service).removesuffix(":latest")
    return declared_service(project, service).image or generated


def service_images(project: Project, specs: StackSpecs, *, with_hooks: bool = False) -> list[ServiceImage]:
    """Return each image of the services in `specs` once, and with `with_hooks` those of their `pre_start` too.

    The first service that uses an image sets its policy and platform.
    """
    keys = [member_key(specs.stack, spec.name) for spec in specs.services]
    uses = [(key, written_name(project, key)) for key in keys]
    if with_hooks:
        uses += [(key, hook.image) for key in keys for hook in project.services[key].pre_start if hook.image]
    builds = {tagged(build.image): build for build in specs.builds}
    images: dict[str, ServiceImage] = {}
    for key, name in uses:
        service, build = project.services[key], builds.get(tagged(name))
        image = ServiceImage(
            name=name,
            pull_policy=service.pull_policy,
            platform=service.platform or project.environment.get(DEFAULT_PLATFORM, ""),
            build=build,
            has_generated_name=build is not None and not project.services[build.service].image,
        )
        images.setdefault(image.reference, image)
    return list(images.values())


def mounted_images(specs: StackSpecs) -> list[ServiceImage]:
    """Return each image that the services mount as a volume once."""
    mounts = (mount for spec in specs.services for mount in spec.task.container.mounts)
    names = sorted({mount.source for mount in mounts if mount.type == "image"})
    return [ServiceImage(name=name, pull_policy="missing", platform="") for name in names]


def reason_to_skip_pull(
    image: ServiceImage, policy: str, *, is_present: bool, ignore_buildable: bool
) -> str | None:
    """Return why `compose pull` leaves an image out, or None if it pulls it."""
    if image.has_generated_name:
        return "No image to be pulled"
    if policy in ("never", "build"):
        return f"The pull policy is {policy}"
    # `latest` is expected to move, so the Compose Specification exempts it from `missing`.
    if policy == "missing" and is_present and not image.reference.endswith(":latest"):
        return "Image is already present locally"
    if ignore_buildable and image.build is not None:
        return "Image can be built"
    return None
