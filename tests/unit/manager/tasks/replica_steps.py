"""Plays commands on a stage, and reads its replicas and their volumes."""

from dataclasses import replace
from types import SimpleNamespace

from manager.dispatcher.records import report
from pyswarm.objects import Node, TaskState, TaskStatusUpdate
from pyswarm.objects.anonymous_volumes import generated_name
from pyswarm.rules.containers.templating import expand_container


def play(stage, *lines):
    for line in lines:
        stage.do(line)
        stage.tick(60)


def running(stage):
    tasks = (t for t in stage.view.tasks() if t.status.state == t.desired_state == TaskState.RUNNING)
    return sorted(tasks, key=lambda task: task.slot)


def write(stage, task, paths=("/data",), **changes):
    """Report, as the task's agent, that it has written to its image's volume. Returns the volume's name."""
    status = replace(task.status, image_volumes=paths, written_volumes=paths, **changes)
    update = TaskStatusUpdate(task_id=task.id, status=status)
    stage._change(lambda tx: report(tx, [update], SimpleNamespace(node_id=task.node_id)))
    return generated_name(task.id, paths[0])


def mounted(task):
    return [(mount.source, mount.target) for mount in expand_container(task, Node(id="n")).mounts]
