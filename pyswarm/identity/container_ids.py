"""Gives a task's container the name and the id that lists, filters, metrics and logs show. Does no I/O.

In a Compose-style stack, the id has Docker's form: 64 hexadecimal digits. Tools such as docker-gen search their mount
table for such an id, and compare it with the ids on the Docker socket. The id starts with the task's id, so a task's id
and its prefixes also name the container. In a Compose project it starts with `Task.replica_container` instead."""

import hashlib
import re

from pyswarm.identity.workloads import HAS_DOCKER_ID, RUN, workload_of
from pyswarm.objects import Task
from pyswarm.plumbing.clock import ID_LENGTH

_HEX_TASK_ID = re.compile(f"[0-9a-f]{{{ID_LENGTH}}}")
_TO_HEX = str.maketrans("ghijklmnopqrstuvwxyz", "0123456789abcdef0123")
SHORT_ID_LENGTH = 12


def hexadecimal(new_id: str) -> str:
    """Turn a new id into one that can start a container id. About 96 of its random bits remain.

    Its short form is a host name, and thus never a number: the C library would not look that up."""
    digits = new_id.translate(_TO_HEX)
    return f"a{digits[1:]}" if digits[:SHORT_ID_LENGTH].isdecimal() else digits


def container_id(task: Task) -> str:
    """Return the id of a task's container. If the task's id is not hexadecimal, the container has that id."""
    return _extended(task.layer_owner) if HAS_DOCKER_ID.holds(task) else task.layer_owner


def container_name(task: Task) -> str:
    """Return the name of a task's container. All runs of a standalone container share its name, as they do its id."""
    return task.service_name if workload_of(task) is RUN else task.name


def task_reference(reference: str) -> str:
    """Return the task's id if `reference` is a container's id or a long prefix of it, and otherwise `reference`."""
    task_id = reference[:ID_LENGTH]
    return task_id if _extended(task_id).startswith(reference) else reference


def _extended(task_id: str) -> str:
    if not _HEX_TASK_ID.fullmatch(task_id):
        return task_id
    return task_id + hashlib.sha256(task_id.encode()).hexdigest()[ID_LENGTH:]
