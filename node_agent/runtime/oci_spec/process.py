"""Builds the `process` section of a container's OCI configuration: command, environment, working directory, user,
additional groups (`group_add`), capabilities and ulimits.
"""

from collections.abc import Sequence

from node_agent.interfaces import Launch
from node_agent.runtime.oci_spec.context import Context, Json
from node_agent.runtime.oci_spec.mounts import INIT_TARGET
from node_agent.runtime.oci_spec.oom_scale import reservation_of
from pyswarm.errors import Invalid
from pyswarm.rules.validate import ULIMITS
from pyswarm.specs import Ulimit

DEFAULT_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
INFINITY = (1 << 64) - 1

DEFAULT_ROWS, DEFAULT_COLS = 24, 80
"""The size of a terminal for which the client gives none."""


def process_part(context: Context, caps: tuple[str, ...]) -> Json:
    launch, spec = context.launch, context.spec
    uid, gid, groups = launch.user
    process: Json = {
        "terminal": spec.tty,
        "user": {"uid": uid, "gid": gid, "additionalGids": list(_groups(gid, groups))},
        "args": list(_arguments(context)),
        "env": list(environment(launch)),
        "cwd": spec.dir or launch.image.working_dir or "/",
        "capabilities": capability_sets(caps),
        "noNewPrivileges": context.security.no_new_privileges,
        "oomScoreAdj": _oom_score_adj(context),
    }
    if spec.tty:
        has_size = len(spec.console_size) == 2 and all(0 < each < 1 << 16 for each in spec.console_size)
        rows, cols = spec.console_size if has_size else (DEFAULT_ROWS, DEFAULT_COLS)
        process["consoleSize"] = {"height": rows, "width": cols}
    limits = _rlimits(context)
    if limits:
        process["rlimits"] = limits
    if context.security.apparmor:
        process["apparmorProfile"] = context.security.apparmor
    if not process["cwd"].startswith("/"):
        raise Invalid(f"working_dir: {process['cwd']!r} is not absolute: it must begin with /")
    return process


def _groups(gid: int, groups: tuple[int, ...]) -> tuple[int, ...]:
    """Return the groups without duplicates, with the primary group first as in Docker."""
    return tuple(dict.fromkeys((gid, *groups)))


def capability_sets(caps: Sequence[str]) -> Json:
    """Return the capability sets that Docker gives a container: `caps` as the bounding, effective and permitted sets,
    and no inheritable or ambient capabilities (CVE-2022-24769).

    Non-root users get the same sets, because execve(2) drops all their capabilities anyway, except the program's file
    capabilities. Under no-new-privileges, even those are granted only if they were already in the permitted set.
    """
    names = list(caps)
    return {"bounding": names, "effective": names, "permitted": names}


def _arguments(context: Context) -> tuple[str, ...]:
    spec, image = context.spec, context.launch.image
    entrypoint = image.entrypoint if spec.command is None else spec.command
    # Overriding the entrypoint discards the image's CMD, as with `docker run --entrypoint`.
    inherited = image.cmd if spec.command is None else ()
    argv = (*entrypoint, *(inherited if spec.args is None else spec.args))
    if not argv:
        raise Invalid("command: the image has no command to run: set `command` or `entrypoint`")
    if not argv[0]:
        raise Invalid("command: the name of the program is empty")
    return (INIT_TARGET, "--", *argv) if spec.init else argv


def environment(launch: Launch) -> tuple[str, ...]:
    """Return the `NAME=value` entries from Docker's defaults, the image, `launch.env` and the spec."""
    spec = launch.task.spec.container
    defaults = [DEFAULT_PATH]
    if launch.hostname:
        defaults.append(f"HOSTNAME={launch.hostname}")
    if spec.tty:
        defaults.append("TERM=xterm")
    return merge_environment(*defaults, *launch.image.env, *launch.env, *spec.env)


def merge_environment(*entries: str) -> tuple[str, ...]:
    """Return one `NAME=value` entry for each variable. Later ones win, and a bare `NAME` removes the variable."""
    values: dict[str, str] = {}
    for entry in entries:
        name, separator, _ = entry.partition("=")
        if separator:
            values[name] = entry
        else:
            values.pop(name, None)
    return tuple(values.values())


def _oom_score_adj(context: Context) -> int:
    wanted, minimum = context.spec.oom_score_adj, context.host.oom_score_adj_min
    if not -1000 <= wanted <= 1000:
        raise Invalid(f"oom_score_adj: {wanted} is out of range: write a number from -1000 to 1000")
    if wanted == 0:
        return max(minimum, context.host.oom_scale.score(reservation_of(context.resources)))
    if wanted >= minimum:
        return wanted
    context.warnings.append(
        f"oom_score_adj: {wanted} is lower than the agent may set without CAP_SYS_RESOURCE: using {minimum}"
    )
    return minimum


def _rlimits(context: Context) -> list[Json]:
    result: list[Json] = []
    given = {limit.name.lower() for limit in context.spec.ulimits}
    for limit in (*(limit for limit in DEFAULT_LIMITS if limit.name not in given), *context.spec.ulimits):
        name = f"RLIMIT_{limit.name.upper()}"
        if name not in RLIMITS:
            raise Invalid(f"ulimits.{limit.name}: there is no such limit: see getrlimit(2) for the names")
        soft = INFINITY if limit.soft < 0 else limit.soft
        hard = INFINITY if limit.hard < 0 else limit.hard
        if soft > hard:
            raise Invalid(
                f"ulimits.{limit.name}: the soft limit {limit.soft} is above the hard one {limit.hard}"
            )
        maximum = None if context.host.hard_limits is None else context.host.hard_limits.get(name)
        if maximum is not None and hard > maximum:
            if limit not in DEFAULT_LIMITS:
                context.warnings.append(
                    f"ulimits.{limit.name}: the agent may not raise its own hard limit {maximum} (no "
                    f"CAP_SYS_RESOURCE): using {maximum} instead of {_format_limit(hard)}"
                )
            hard, soft = maximum, min(soft, maximum)
        result.append({"type": name, "hard": hard, "soft": soft})
    return result


DEFAULT_LIMITS = (Ulimit(name="nofile", soft=1024, hard=524_288),)
"""Docker's default ulimits. The agent's own limit of open files is unbounded, which would hang programs that
loop over every possible file descriptor.
"""


def _format_limit(limit: int) -> str:
    return "unlimited" if limit == INFINITY else str(limit)


RLIMITS: tuple[str, ...] = tuple(f"RLIMIT_{name.upper()}" for name in ULIMITS)
