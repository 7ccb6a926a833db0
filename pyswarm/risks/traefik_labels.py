"""Warns about Traefik labels that have no effect in the cluster. Does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from pyswarm.objects import Reason
from pyswarm.specs import ServiceSpec
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note

_IMAGE = re.compile(r"(?:^|/|:-)traefik(?:[:@}][^/]{0,250})?$")
_FLAGS = ("--providers.docker", "--providers.swarm")


def is_traefik(image: str, arguments: Iterable[str]) -> bool:
    """Return whether a container with this image and command runs Traefik."""
    return bool(_IMAGE.search(image)) or any(word.lower().startswith(_FLAGS) for word in arguments)


def traefik_warnings(deployed: Iterable[ServiceSpec], cluster: Iterable[ServiceSpec]) -> Iterator[Reason]:
    """Yield warnings for middlewares beside domains, and for rules without a domain if no service runs Traefik."""
    names: list[str] = []
    for spec in sorted(deployed, key=lambda spec: spec.name):
        if spec.domains and _has_label(spec, ".middlewares"):
            text = (
                f"the Traefik middlewares in the labels of {spec.name} do not protect its domains: "
                "give the domains `basic_auth`, `allow` or `sign_in` as needed, and remove the labels"
            )
            yield lasting_note(NoteCode.TRAEFIK_MIDDLEWARES_IGNORED, text, service=spec.name)
        elif not spec.domains and _has_label(spec, ".rule"):
            names.append(spec.name)
    if names and not any(map(_runs_traefik, cluster)):
        text = (
            f"nothing serves the routes in the Traefik labels of {', '.join(names)}, because no service runs "
            "Traefik: convert them to domains with `pyswarm stack import FILE`"
        )
        yield lasting_note(NoteCode.TRAEFIK_ROUTES_UNSERVED, text, services=", ".join(names))


def _runs_traefik(spec: ServiceSpec) -> bool:
    container = spec.task.container
    arguments = (*(container.command or ()), *(container.args or ()))
    return spec.name.rpartition("_")[2] == "traefik" or is_traefik(container.image, arguments)


def _has_label(spec: ServiceSpec, suffix: str) -> bool:
    labels = {
        key.lower(): value.lower()
        for key, value in (*spec.task.container.labels.items(), *spec.labels.items())
    }
    return labels.get("traefik.enable") != "false" and any(
        key.startswith("traefik.") and key.endswith(suffix) for key in labels
    )
