"""Describes what a change does to services and their tasks."""

from collections.abc import Iterator
from dataclasses import replace

from manager.core.effects import Draft, quote_name
from manager.core.staged import Staged, list_removed_services
from manager.core.state import View
from manager.services.pauses import explain_pause
from pyswarm.docker.human import count
from pyswarm.identity.mentions import about
from pyswarm.objects import Service
from pyswarm.rules.services.change_sentences import summarize_service
from pyswarm.rules.services.scaling_notes import note_on_scaling
from pyswarm.rules.tasks.states import is_job, live
from pyswarm.rules.tasks.up_to_date import Matcher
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
        if old != new and not new.stopped:
            yield from _describe_replacement(staged.view, before, service, staged.tx.now)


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


def _describe_replacement(view: View, before: Service, service: Service, now: float) -> Iterator[Draft]:
    name = quote_name(service)
    if is_job(service):
        if (
            before.job_status
            and service.job_status
            and service.job_status.iteration > before.job_status.iteration
        ):
            yield Draft("changes", phrase("The job {} runs now", name))
        return
    tasks, matcher = list(filter(live, view.tasks_of_service(service.id))), Matcher(view, service)
    outdated = sum(not matcher.clean(task) for task in tasks)
    if why := explain_pause(view, service, now):
        replaced = count(outdated, "task")
        yield Draft("pauses", phrase("Service {}, while an update replaces its {}: {}", name, replaced, why))
    elif outdated:
        yield Draft("changes", phrase("A rolling update replaces {} of {}", count(outdated, "task"), name))
    elif not tasks and before.spec.task != service.spec.task:
        yield Draft("stays", phrase("Service {} has no task to replace", name))


def _count_tasks(view: View, service: Service) -> int:
    return sum(map(live, view.tasks_of_service(service.id)))
