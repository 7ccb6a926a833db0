"""Warns about Traefik labels that have no effect in the cluster. Does no I/O."""

import re
from collections.abc import Iterable, Iterator

from pyswarm.objects import Reason
from pyswarm.rules.domains.exposure import list_guards
from pyswarm.specs import ServiceSpec
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note

_IMAGE = re.compile(r"(?:^|/|:-)traefik(?:[:@}][^/]{0,250})?$")
_FLAGS = ("--providers.docker", "--providers.swarm")
_GUARD = re.compile(r"(?<!no)(?<!no[-_])auth|allowlist|whitelist")
"""Matches the types of Traefik's guards, and the usual names of those that a file provider defines."""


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


def list_ignored_guards(spec: ServiceSpec) -> list[str]:
    """Return the middlewares that restrict access to the service under Traefik, if no domain of it has a guard."""
    served = [route for route in spec.domains if not route.redirect]
    if not served or any(map(list_guards, served)):
        return []
    labels = _read_labels(spec)
    lists = (value for key, value in labels.items() if key.endswith(".middlewares"))
    used = {entry.partition("@")[0].strip() for entries in lists for entry in entries.split(",")}
    # A definition has the form traefik.http.middlewares.NAME.TYPE.OPTION.
    definitions = (key.split(".") for key in labels if key.startswith("traefik.http.middlewares."))
    types = {parts[3]: parts[4] for parts in definitions if len(parts) > 4}
    return sorted(name for name in used if _GUARD.search(types.get(name, name)))


def _runs_traefik(spec: ServiceSpec) -> bool:
    container = spec.task.container
    arguments = (*(container.command or ()), *(container.args or ()))
    return spec.name.rpartition("_")[2] == "traefik" or is_traefik(container.image, arguments)


def _has_label(spec: ServiceSpec, suffix: str) -> bool:
    return any(key.endswith(suffix) for key in _read_labels(spec))


def _read_labels(spec: ServiceSpec) -> dict[str, str]:
    """Return the service's labels for Traefik in lower case, or none if it has turned Traefik off."""
    labels = {
        key.lower(): value.lower()
        for key, value in (*spec.task.container.labels.items(), *spec.labels.items())
        if key.lower().startswith("traefik.")
    }
    return {} if labels.get("traefik.enable") == "false" else labels
