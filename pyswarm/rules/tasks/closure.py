"""Says what a closed stack's tasks may reach, and words that for users. Does no I/O."""

from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import advised, step
from pyswarm.objects import Closure, Task

_RESTORED_CLUSTER = "*"


def closed_group(task: Task) -> str:
    """Return a name that the closed tasks which may reach each other share, or "" for an open task.

    A restored cluster is one copy, so its stacks keep using each other."""
    if task.closure is None:
        return ""
    return _RESTORED_CLUSTER if task.closure.is_restored else stack_of(task)


def guarded_original(closure: Closure | None) -> str:
    """Return the stack for which people need a role to get in, or "" if anyone gets in whom the specs admit.

    A restored cluster has the original's own guards and users, so it admits nobody whom the original refuses."""
    return closure.original if closure and not closure.is_restored else ""


def open_command(stack: str) -> str:
    """Return the command that opens a closed stack. The services outside stacks open only with their cluster."""
    return step(f"pyswarm stack open {stack}" if stack else "pyswarm backup --take-over")


def describe_closure(stack: str, closure: Closure) -> str:
    cause = (
        "its cluster is a restored copy" if closure.is_restored else f"it has the data of {closure.original}"
    )
    text = f"Closed, because {cause}: it reaches nothing outside, and its schedules are paused."
    if original := guarded_original(closure):
        text += (
            f" Its published ports are closed. With a role for {original}, sign in at its domains, or use "
            "`pyswarm port-forward`."
        )
    return advised(t"{text} To open it, run `{open_command(stack)}`.")
