"""No commit to the store ends a route's guard, or a volume's replicas or backups, unless a user wrote a value for it.

No history writes such a value for a volume."""

from collections.abc import Mapping

from tests.sim.stacks.model import require
from tests.sim.stacks.project import STACK


def _list_protection(world) -> dict[str, set[str]]:
    """Return the protection of each path of the stack's domain, and of each volume by its id."""
    protection = {}
    for service in (service for service in world.services.values() if not service.pending_delete):
        for route in (route for route in service.spec.domains if route.host == "app.test"):
            guards = {"allow": route.allow, "sign_in": route.sign_in, "basic_auth": route.basic_auth}
            protection[route.path] = {guard for guard, value in guards.items() if value}
    for volume in (volume for volume in world.volumes.values() if volume.spec.name.startswith(STACK)):
        settings = {
            "copies": volume.spec.copies > 1 and not volume.settings_from,
            "backup": volume.spec.backup,
        }
        protection[volume.id] = {setting for setting, value in settings.items() if value}
    return protection


class OmissionModel:
    def __init__(self) -> None:
        self._protection: dict[str, set[str]] = {}
        self._written: set[tuple[str, str]] = set()
        """The guards that a user has turned off. A commit may be deployed much later."""
        self._ended: list[str] = []

    def note_values(self, path: str, guards: Mapping[str, object]) -> None:
        self._written |= {(path, guard) for guard, value in guards.items() if not value}

    def note_commit(self, before, after) -> None:
        protection = _list_protection(after)
        for subject in protection.keys() & self._protection.keys():
            for setting in self._protection[subject] - protection[subject]:
                if (subject, setting) not in self._written:
                    self._ended.append(f"{subject} has lost `{setting}`")
        self._protection = protection

    def check(self) -> None:
        require("omission", not self._ended, "; ".join(sorted(self._ended)))
