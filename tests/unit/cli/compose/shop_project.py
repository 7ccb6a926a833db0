"""A Compose project on an in-memory manager, whose scripted agent starts and stops every task."""

import time
from dataclasses import replace
from pathlib import Path

from cli.compose.display import TerminalDisplay
from cli.compose.scope import specs_of
from cli.compose_files import Settings
from deployer.projects.observed import Observed
from deployer.projects.scope import Scope
from pyswarm.objects import TaskState, TaskStatus, alive
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.tasks.states import live
from tests.unit.stack_releases import pass_preflight

COMPOSE = """
name: shop
services:
  db: {image: db, volumes: [/data], environment: [A=old]}
  web: {image: web, depends_on: [db], scale: 2, secrets: [key]}
  tool: {image: tool, profiles: [tools]}
  built: {image: registry.invalid/app, build: ., profiles: [built]}
secrets: {key: {file: key}}
"""


def act_as_agent(manager, done):
    """`manager.statuses` has, by service, the fields of the status in which its starts end."""
    while not done.wait(0.02):
        tasks = manager.objects(lambda view: [task for task in view.tasks() if alive(task.status.state)])
        manager.stopping.append({t.service_name for t in tasks if t.desired_state > TaskState.RUNNING})
        for task in tasks:
            state = min(task.desired_state, TaskState.SHUTDOWN)
            if task.node_id and state > task.status.state:
                now, command = time.time(), task.spec.container.args
                status = TaskStatus(state=state, container_id=task.id, started_at=now, timestamp=now)
                if command and state == TaskState.RUNNING:
                    code = manager.exit_code or int(command[-1])
                    status = replace(
                        status, state=TaskState.FAILED if code else TaskState.COMPLETE, exit_code=code
                    )
                if state == TaskState.RUNNING:
                    status = replace(status, **manager.statuses.get(task.service_name, {}))
                elif not task.status.started_at:
                    status = replace(status, started_at=0.0)
                manager.report(task, status)
            elif status := pass_preflight(task):
                manager.report(task, status)


def tasks(shop, name):
    return shop.objects(lambda view: {t.id: t for t in view.tasks() if name in t.service_name and live(t)})


def write_services(*services):
    Path("compose.yml").write_text("\n  ".join(("name: shop\nservices:", *services)))


def container_spec(shop, name):
    return shop.objects(
        lambda view: next(s for s in view.services() if name in s.spec.name)
    ).spec.task.container


def display():
    return TerminalDisplay(Settings(), SystemClock())


def scope_of(client, project=None):
    """Return the scope that a command without options would get."""
    observed = Observed(name=project.name if project else "shop", project=project)
    return Scope(client=client, clock=SystemClock(), display=display(), convert=specs_of, observed=observed)
