"""Writes `Task.reserved_names`, so that a name in a stack's files never leads its tasks to another stack."""

import functools
from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Network, Service, StackRevision, Task, alive
from pyswarm.rules.stacks.revisions import current, dns_names
from pyswarm.rules.tasks.up_to_date import up_to_date


class NameReserver:
    """Its keys name stacks. It runs after the reconcilers that create tasks, so no node sees a task without them."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        stacks: list[str] = []
        if isinstance(obj, StackRevision):
            stacks = [obj.stack]
        elif isinstance(obj, Task) and change.before is None:
            stacks = [stack_of(obj)]
        elif isinstance(obj, Service):
            before, after = change.of(Service)
            if before is None or after is None or before.spec != after.spec:
                stacks = [stack_of(member) for member in (obj, *_networks(view, obj))]
        return [("stack", stack) for stack in stacks if stack]

    def everything(self, view: View) -> Iterable[Key]:
        return [("stack", stack) for stack in {stack_of(service) for service in view.services()} if stack]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        return Plan(puts=[task for _, stack in keys for task in _changed_tasks(view, stack)])


def _changed_tasks(view: View, stack: str) -> Iterable[Task]:
    history = view.revisions(stack)
    exposed = _services_beside_other_stacks(view, stack) if history else ()
    if not exposed:
        return
    services = view.stack(stack).members(Service)
    existing = dns_names(s.spec for s in services if recorded_stack(s.spec) and not s.pending_delete)
    newest, applied = history[-1], current(history)
    for service in exposed:
        # Until its `pre_deploy` commands have succeeded, a revision applies only to them and to what they need.
        is_ahead = newest.state == "pre_deploy" and service.id in (newest.job, *newest.started_early)
        revision = newest if is_ahead else applied
        declared = revision.declared_names if revision else ()
        names = tuple(sorted({*declared, *existing}))
        for task in view.tasks_of_service(service.id):
            # Only newer files release a name, and only for the tasks that match them: an old version still means
            # the stack's own service by a name that has been pruned.
            follows_files = declared and not service.pending_delete and up_to_date(service, task)
            reserved = names if follows_files else tuple(sorted({*names, *task.reserved_names}))
            if alive(task.status.state) and reserved != task.reserved_names:
                yield replace(task, reserved_names=reserved)


def _services_beside_other_stacks(view: View, stack: str) -> list[Service]:
    """Return the stack's services that may see other stacks' names. The others' tasks are spared the list."""

    @functools.cache
    def has_guests(network_id: str) -> bool:
        return any(stack_of(service) != stack for service in view.services_on_network(network_id))

    return [
        service
        for service in view.stack(stack).members(Service)
        if any(stack_of(network) != stack or has_guests(network.id) for network in _networks(view, service))
    ]


def _networks(view: View, service: Service) -> list[Network]:
    found = (view.get(Network, attachment.target) for attachment in service.spec.task.networks)
    return [network for network in found if network is not None]
