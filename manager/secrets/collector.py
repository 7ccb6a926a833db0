"""Garbage collection of secrets and configs: deletes old versions once no service, rollback spec, task or revision
needs them.

Old versions come from config and secret rotation. When the content of a stack's secret or config changes, the next
deploy creates a new object, with its own name and the label `pyswarm.version-of`, and updates the services to use it.
Each secret and config is reconciled separately."""

from collections.abc import Collection, Iterable

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.stack_names import has_stack_label, stack_of
from pyswarm.objects import Config, Secret, Service, StackRevision, Task, alive
from pyswarm.specs import VERSION_OF_LABEL, ServiceSpec, base_name, domain_secrets


class VersionCollector:
    """Deletes old versions of a stack's secrets and configs once they have been superseded and nothing uses them."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after, obj = change.before, change.after, change.obj
        if isinstance(obj, (Secret, Config)):
            return _siblings(view, obj) if after is not None and before is None else ()
        if isinstance(before, StackRevision):
            released = set(before.files) - set(after.files if isinstance(after, StackRevision) else ())
            return [(kind, id) for id in sorted(released) for kind in ("secret", "config")]
        if isinstance(before, Service):
            if isinstance(after, Service) and _references(view, after) == _references(view, before):
                return ()
            return _references(view, before)
        if isinstance(before, Task) and alive(before.status.state):
            if isinstance(after, Task) and alive(after.status.state):
                return ()
            return _of_spec(view, ServiceSpec(task=before.spec))
        return ()

    def everything(self, view: View) -> Iterable[Key]:
        objects = [*view.secrets(), *view.configs()]
        return [_key(obj) for obj in objects if has_stack_label(obj.spec.labels)]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for kind, id in keys:
            obj = view.get(Secret, id) if kind == "secret" else view.get(Config, id)
            if obj is not None and _superseded(view, obj) and not in_use(view, obj):
                plan.delete(obj)
        return plan


def _key(obj: Secret | Config) -> Key:
    return ("secret" if isinstance(obj, Secret) else "config", obj.id)


def _of_spec(view: View, spec: ServiceSpec | None) -> list[Key]:
    if spec is None:
        return []
    container = spec.task.container
    routed = (view.by_name(Secret, name) for name in domain_secrets(spec))
    return [
        *(_key(secret) for secret in routed if secret is not None),
        *(("secret", reference.source_id) for reference in container.secrets),
        *(("config", reference.source_id) for reference in container.configs),
    ]


def _references(view: View, service: Service) -> list[Key]:
    return [*_of_spec(view, service.spec), *_of_spec(view, service.previous_spec)]


def versions[File: Secret | Config](view: View, kind: type[File], name: str) -> list[File]:
    """Return all versions of the secret or config with this base name, oldest first."""
    return sorted(view.versions(kind, name), key=lambda o: o.meta.created_at)


def _in_its_stack(view: View, obj: Secret | Config) -> list[Secret | Config]:
    """Return all versions of the secret or config that belong to its stack, including this one."""
    stack = stack_of(obj)
    return [o for o in versions(view, type(obj), base_name(obj.spec)) if stack_of(o) == stack]


def _siblings(view: View, obj: Secret | Config) -> list[Key]:
    if VERSION_OF_LABEL not in obj.spec.labels:
        return []
    return [_key(other) for other in _in_its_stack(view, obj) if other.id != obj.id]


def _superseded(view: View, obj: Secret | Config) -> bool:
    """Return whether a newer version of the secret or config exists. Objects that were not created by a stack deploy
    never count as superseded."""
    if not has_stack_label(obj.spec.labels):
        return False
    age = (obj.meta.created_at, obj.id)
    return any((other.meta.created_at, other.id) > age for other in _in_its_stack(view, obj))


def in_use(view: View, obj: Secret | Config) -> bool:
    """Return whether a service, its previous spec, a live task or a stored stack revision refers to the secret or
    config."""
    if view.revisions_with_file(obj.id):
        return True
    users = view.services_with_secret if isinstance(obj, Secret) else view.services_with_config
    if users(obj.id) or view.is_in_previous_spec(obj):
        return True
    return any(alive(task.status.state) for task in view.tasks_with_file(obj.id))
