"""Reports unlikely `x-pyswarm` values at the lines of a Compose file, by the rules of `unlikely_values`."""

from collections.abc import Iterator, Mapping

from compose.errors import Problem
from compose.project import Project
from pyswarm.objects import PreviewSettings
from pyswarm.rules.stacks.unlikely_values import (
    COPY_INTERVAL_RULES,
    DOMAIN_RULES,
    PREVIEW_RULES,
    SERVICE_RULES,
    Rules,
    find,
)
from pyswarm.specs import ServiceSpec


def advise_on_values(
    project: Project, services: Mapping[str, ServiceSpec], previews: PreviewSettings | None
) -> Iterator[Problem]:
    """Yield the warnings for a valid project. `services` is keyed by the services' names in the Compose file."""

    def check[Settings](rules: Rules[Settings], settings: Settings, *steps: str | int) -> Iterator[Problem]:
        for warning in find(rules, settings):
            yield Problem(warning.text, *project.place(*steps, *warning.path))

    for name, spec in services.items():
        service_path = ("services", name)
        yield from check(SERVICE_RULES, spec, *service_path, "x-pyswarm")
        for index, route in enumerate(spec.domains):
            yield from check(DOMAIN_RULES, route, *service_path, "x-pyswarm", "domains", index)
        for index, mount in enumerate(project.services[name].volumes):
            if mount.pyswarm is not None:
                mount_path = (*service_path, "volumes", index)
                yield from check(COPY_INTERVAL_RULES, mount.pyswarm.every, *mount_path, "x-pyswarm")
    for key, volume in project.volumes.items():
        if volume.pyswarm is not None:
            yield from check(COPY_INTERVAL_RULES, volume.pyswarm.every, "volumes", key, "x-pyswarm")
    if previews is not None:
        yield from check(PREVIEW_RULES, previews, "x-pyswarm", "previews")
