"""Describes what a change does to services and their tasks."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from manager.core.effects import Draft, count, quote_name
from manager.core.staged import Staged, list_removed_services
from manager.core.state import View
from pyswarm.identity.mentions import about
from pyswarm.objects import Service
from pyswarm.rules.services.change_sentences import summarize_service
from pyswarm.rules.services.rollouts import update_settings
from pyswarm.rules.services.scaling_notes import note_on_scaling
from pyswarm.rules.tasks.states import is_job, live
from pyswarm.specs import ServiceSpec
from pyswarm.status.phrases import phrase


def describe_removals(staged: Staged) -> Iterator[Draft]:
    for service in list_removed_services(staged):
        tasks = _count_tasks(staged.view, service)
        stopping = f", with its {count(tasks, 'task')}" if tasks else ""
        yield Draft("goes", phrase("Service {}{}", quote_name(service), stopping))


def describe_updates(staged: Staged) -> Iterator[Draft]:
    for before, service in staged.updated(Service):
        old, new, name = before.spec, service.spec, quote_name(service)
        if new.stopped and not old.stopped:
            yield Draft("pauses", phrase("Service {} runs no tasks until you start it again", name))
        elif old.stopped and not new.stopped:
            yield Draft("changes", phrase("Service {} starts", name))
        if before.replicas != service.replicas:
            text = phrase(
                "Service {} goes from {} to {}", name, before.replicas, count(service.replicas, "replica")
            )
            yield Draft("changes", text)
            if note := note_on_scaling(new):
                yield Draft("pauses", about(note, service))
        yield from _describe_settings(before, service)
        if old.task != new.task and not new.stopped:
            yield _describe_replacement(staged.view, before, service)


def _describe_settings(before: Service, service: Service) -> Iterator[Draft]:
    name, status = quote_name(service), service.update_status
    changes = "; ".join(
        summarize_service(service.spec.name, before.spec, _only_settings(before.spec, service.spec))
    )
    if status is not None and status.state == "rollback_started" and before.spec != service.spec:
        yield Draft(
            "changes", phrase("Service {} returns to the image and settings of its earlier version", name)
        )
    if changes:
        yield Draft("changes", about(changes, service))


def _only_settings(old: ServiceSpec, new: ServiceSpec) -> ServiceSpec:
    """Return `new` without the changes that have an effect of their own."""
    task = replace(new.task, force_update=old.task.force_update)
    domains = old.domains if all(route in old.domains for route in new.domains) else new.domains
    return replace(new, task=task, mode=old.mode, stopped=old.stopped, domains=domains)


def _describe_replacement(view: View, before: Service, service: Service) -> Draft:
    name, tasks, settings = quote_name(service), _count_tasks(view, service), update_settings(service)
    if is_job(service):
        when = "runs now" if before.job_status != service.job_status else "changes with its next run"
        return Draft("changes", phrase("The job {} {}", name, when))
    if not tasks:
        return Draft("changes", phrase("Service {} has no running task to replace", name))
    if settings.order == "start-first" or 0 < settings.parallelism < tasks:
        return Draft("changes", phrase("A rolling update replaces the {} of {}", count(tasks, "task"), name))
    return Draft("pauses", phrase("Service {}, while an update replaces its {}", name, count(tasks, "task")))


def _count_tasks(view: View, service: Service) -> int:
    return sum(map(live, view.tasks_of_service(service.id)))
