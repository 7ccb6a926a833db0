"""The images that a project builds, and the order in which to build them."""

import hashlib
import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from compose import convert_fields, model
from compose.errors import Report
from compose.project import Project
from compose.tree import child_path
from pyswarm.images.references import familiar, tagged


@dataclass(frozen=True, slots=True, kw_only=True)
class Build:
    """An image to build before the stack is deployed."""

    service: str
    """The service's name in the Compose file, without the stack's prefix."""
    image: str
    """The tag of the built image, which the service then runs."""
    context: str
    """Absolute directory, or the URL of a git repository or archive."""
    dockerfile: str = "Dockerfile"
    """The Dockerfile's path, absolute or relative to the build context; "" when `dockerfile_inline` is set."""
    dockerfile_inline: str = ""
    args: Mapping[str, str]
    target: str = ""
    labels: Mapping[str, str]
    tags: tuple[str, ...] = ()
    """Additional tags for the same image."""
    cache_from: tuple[str, ...] = ()
    no_cache: bool = False
    pull: bool = False
    network: str = ""
    shm_size: int = 0
    extra_hosts: tuple[str, ...] = ()
    """Additional /etc/hosts entries as `name:address`."""
    additional_contexts: Mapping[str, str]
    secrets: Mapping[str, bytes]
    """Build secrets by id."""
    secret_files: tuple[str, ...] = ()
    """The absolute paths of all the project's secret files, which are left out of every context."""
    secret_digests: tuple[str, ...] = field(default=(), repr=False)
    """The SHA-256 of each of the project's secret files. A context may hold a copy under another name."""
    ssh: tuple[str, ...] = ()
    ulimits: tuple[str, ...] = ()
    """Entries of the form `name=soft:hard`."""
    platforms: tuple[str, ...] = ()
    bases: tuple[Build, ...] = ()
    """Builds of the services whose images this build uses as additional contexts."""


def image_name(stack: str, service: str) -> str:
    """Return the tag for a service with `build` but no `image`. As in Docker Compose, it is `stack-service`."""
    return f"{stack}-{service}:latest".lower()


def in_order(builds: Sequence[Build]) -> list[Build]:
    """Flatten the builds and the builds of their base images into one list, with base images first.

    Each image appears once. The `bases` field of each returned build is cleared."""
    found: dict[str, Build] = {}

    def take(build: Build) -> None:
        if build.image not in found:
            for base in build.bases:
                take(base)
            found[build.image] = replace(build, bases=())

    for each in builds:
        take(each)
    return list(found.values())


def _has_name(build: Build, image: str) -> bool:
    return familiar(tagged(image)) in (familiar(tagged(name)) for name in (build.image, *build.tags))


def group_equal(builds: Sequence[Build]) -> list[list[Build]]:
    """Return the builds and their bases as `in_order` does, in groups that differ only in their names."""
    groups: list[list[Build]] = []
    for build in in_order(builds):
        equal = next((group for group in groups if _unnamed(group[0]) == _unnamed(build)), None)
        if equal is None:
            groups.append([build])
        else:
            equal.append(build)
    return groups


def merge_names(group: Sequence[Build]) -> Build:
    """Return the first of these equal builds, with the names of the others as additional tags."""
    names = dict.fromkeys(name for build in group for name in (build.image, *build.tags))
    return replace(group[0], tags=tuple(name for name in names if name != group[0].image))


def _unnamed(build: Build) -> Build:
    dockerfile = posixpath.normpath(posixpath.join(build.context, build.dockerfile))
    return replace(build, service="", image="", tags=(), bases=(), dockerfile=dockerfile)


def _recipe(build: Build) -> Build:
    """Return the build without its names, and without the settings that only decide what is reused."""
    return replace(_unnamed(build), cache_from=(), no_cache=False, pull=False)


class Builds:
    """Collects the builds of one project. Errors go to `report`."""

    def __init__(self, project: Project, stack: str, report: Report) -> None:
        self._project = project
        self._stack = stack
        self._report = report
        self._builds: dict[str, Build | None] = {}

    def of(self, name: str) -> Build | None:
        """Return a service's build, or None if it has none or its build depends on itself."""
        if name not in self._builds:
            self._builds[name] = None
            service = self._project.services.get(name) or self._project.disabled.get(name)
            if service is not None and service.build is not None:
                build = self._builds[name] = self._build(name, service.build, service)
                self._check_names(build)
        return self._builds[name]

    def _check_names(self, build: Build) -> None:
        """Report an error if this build and a different one compete for an image that one of their services runs."""
        for other in filter(None, self._builds.values()):
            shared = [one.image for one, two in ((build, other), (other, build)) if _has_name(two, one.image)]
            if shared and _recipe(other) != _recipe(build):
                self._report.error(
                    f'service "{other.service}" builds {shared[0]} differently, so both would run one of the builds: '
                    'give each service its own "image", or leave "image" out',
                    *self._project.place("services", build.service, "build"),
                )
                return

    def _contexts(self, name: str, build: model.Build) -> tuple[Mapping[str, str], tuple[Build, ...]]:
        """Resolve the `service:NAME` entries in a build's `additional_contexts` to the images of those services.

        Returns all additional contexts after this replacement, and the builds that produce those images."""
        contexts, bases = dict(build.additional_contexts), list[Build]()
        for key, location in build.additional_contexts.items():
            kind, _, other = location.partition(":")
            if kind == "service" and (base := self.of(other)) is not None:
                contexts[key] = f"docker-image://{base.image}"
                bases.append(base)
            elif kind == "service":
                self._report.error(
                    f'service "{other}" cannot be a build context: it has no "build" section, or its build '
                    "depends on this build",
                    *self._project.place("services", name, "build", "additional_contexts", key),
                )
        return contexts, tuple(bases)

    def _secret_digests(self) -> tuple[str, ...]:
        keys = (key for key, secret in self._project.secrets.items() if secret.file and not secret.external)
        contents = (self._project.contents["secret", key].data for key in keys)
        return tuple(sorted(hashlib.sha256(data).hexdigest() for data in contents if data))

    def _key(self, entry: str) -> str:
        """Return a `build.ssh` entry (`ID=PATH`) with a relative PATH resolved against the project's directory."""
        id, _, path = entry.partition("=")
        return entry if path[:1] in ("", "~") else f"{id}={posixpath.join(self._project.directory, path)}"

    def _build(self, name: str, build: model.Build, service: model.Service) -> Build:
        secrets: dict[str, bytes] = {}
        for index, mount in enumerate(build.secrets):
            content = self._project.contents[("secret", mount.source)]
            path = f"{child_path('services', name)}.build.secrets[{index}]"
            at = self._project.position("services", name, "build", "secrets")
            if self._project.secrets[mount.source].external:
                self._report.error(
                    "a build cannot use an external secret, because its data never leaves the cluster: "
                    'define the secret with "file" or "environment"',
                    path,
                    at,
                )
            elif content.missing:
                self._report.error(content.missing, path, at, variables=content.variables)
            secrets[mount.target or mount.source] = content.data
        contexts, bases = self._contexts(name, build)
        return Build(
            service=name,
            image=service.image or image_name(self._stack, name),
            context=build.context,
            dockerfile=build.dockerfile,
            dockerfile_inline=build.dockerfile_inline,
            args={key: value for key, value in build.args.items() if value is not None},
            target=build.target,
            labels=build.labels,
            tags=tuple(build.tags),
            cache_from=tuple(build.cache_from),
            no_cache=build.no_cache,
            pull=build.pull or service.pull_policy == "always",
            network=build.network,
            shm_size=build.shm_size,
            extra_hosts=tuple(entry.replace("=", ":", 1) for entry in build.extra_hosts),
            additional_contexts=contexts,
            bases=bases,
            secrets=secrets,
            secret_files=self._project.secret_files,
            secret_digests=self._secret_digests(),
            ssh=tuple(map(self._key, build.ssh)),
            ulimits=tuple(
                convert_fields.build_ulimit(key, value) for key, value in sorted(build.ulimits.items())
            ),
            platforms=(service.platform,) if service.platform else tuple(build.platforms),
        )
