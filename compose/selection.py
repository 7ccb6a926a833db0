"""Decides which of a project's services are enabled, and which of them a command selects by name."""

from collections.abc import Collection, Mapping

from compose.normalize import implied_dependencies
from compose.tree import Node, mapping, sequence


def _profiles_of(service: Node) -> set[str]:
    return {item.text() for item in sequence(service.get("profiles"))}


def read_profiles(variables: Mapping[str, str]) -> list[str]:
    """Return the profiles in `COMPOSE_PROFILES`."""
    return [name for part in variables.get("COMPOSE_PROFILES", "").split(",") if (name := part.strip())]


def is_enabled(service: Node, profiles: Collection[str]) -> bool:
    """Return whether the service has no profile, or one of `profiles`."""
    own = _profiles_of(service)
    return not own or "*" in profiles or not own.isdisjoint(profiles)


def select(services: Mapping[str, Node], names: Collection[str], profiles: Collection[str]) -> frozenset[str]:
    """Return the named services and all that they depend on. Names that are not in `services` are skipped.

    An optional dependency counts only if one of `profiles`, or a profile of a named service, enables it.
    """
    pending = [name for name in names if name in services]
    active = {*profiles, *(profile for name in pending for profile in _profiles_of(services[name]))}
    selected = set(pending)
    while pending:
        for name, required in _dependencies(services[pending.pop()]).items():
            if name in services and name not in selected and (required or is_enabled(services[name], active)):
                selected.add(name)
                pending.append(name)
    return frozenset(selected)


def _dependencies(service: Node) -> dict[str, bool]:
    """Map each direct dependency of a service to whether it is required."""
    dependencies = dict.fromkeys(implied_dependencies(mapping(service)), True)
    for name, settings in mapping(service.get("depends_on")).items():
        required = settings.get("required")
        dependencies[name] = required is None or required.value is not False
    return dependencies
