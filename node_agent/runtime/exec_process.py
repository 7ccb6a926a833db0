"""Builds the process for `runc exec`: the container's own process with the request's overrides."""

from collections.abc import Collection, Sequence
from typing import Any

from node_agent.interfaces import ExecRequest
from node_agent.runtime import users
from node_agent.runtime.oci_spec.process import DEFAULT_COLS, DEFAULT_ROWS, capability_sets, merge_environment
from pyswarm.errors import Invalid
from pyswarm.rules.containers import capabilities

Json = dict[str, Any]


def build(container_process: Json, request: ExecRequest, pid: int, held: Collection[str]) -> Json:
    """Return the OCI `process` object for an exec in a running container.

    `container_process` is the `process` object of the container's main process, and `pid` is its process id. User
    names are looked up in the container's root file system. `held` lists the agent's capabilities; a privileged command
    gets all of them.
    """
    process = {key: value for key, value in container_process.items() if key != "consoleSize"}
    process["args"] = list(request.argv)
    process["terminal"] = request.tty
    process["env"] = _environment(container_process["env"], request)
    if request.working_dir:
        if not request.working_dir.startswith("/"):
            raise Invalid(f"working_dir: {request.working_dir!r} must begin with /")
        process["cwd"] = request.working_dir
    if request.user:
        process["user"] = _user(pid, request.user, request.groups)
    names: Sequence[str] = container_process["capabilities"]["bounding"]
    if request.privileged:
        names = [name for name in capabilities.ALL if name in held]
        process.pop("apparmorProfile", None)
    process["capabilities"] = capability_sets(names)
    if request.tty:
        process["consoleSize"] = {
            "height": request.rows or DEFAULT_ROWS,
            "width": request.cols or DEFAULT_COLS,
        }
    return process


def _user(pid: int, text: str, groups: Sequence[str]) -> Json:
    user = users.of_process(pid, text)
    added = (users.of_process(pid, f"{user.uid}:{name}").gid for name in groups)
    gids = dict.fromkeys((user.gid, *user.groups, *added))
    return {"uid": user.uid, "gid": user.gid, "additionalGids": list(gids)}


def _environment(container_env: Sequence[str], request: ExecRequest) -> list[str]:
    """Return the container's environment, overridden by the request's."""
    has_term = any(entry.startswith("TERM=") for entry in container_env)
    defaults = ["TERM=xterm"] if request.tty and not has_term else []
    return list(merge_environment(*container_env, *defaults, *request.env))
