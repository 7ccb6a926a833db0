"""Message templates for status reasons. A `Reason` records why an object is in its current state.

The templates produce each reason's text, and the advice that is shown with it. The texts are only displayed: no program
logic depends on them.

A template is a format string, or a function if the text has optional parts. It can use the reason's arguments by name,
`cause` (the text of the reason's first cause) and `causes` (the texts of all causes, separated by commas). A field that
is not set is the empty string.

Texts marked "Docker" are Swarm's own, which Docker's clients and users' scripts look for."""

import re
from collections.abc import Callable, Mapping
from dataclasses import replace

from pyswarm.next_steps import advised, fill, steps_of, with_steps
from pyswarm.objects import Reason
from pyswarm.status.codes import CHECK_TIMED_OUT, Code, DiskProblem, PullProblem

TAKE_OVER = "If the original cluster is lost, run `pyswarm backup --take-over`"
ACCEPT_LOST_HOME = "--accept home-may-still-write"
"""An advised command needs this to take a volume from a node that is down. Its sentence says that the node is gone."""
CONTINUE_RESTORE = "If `pyswarm restore` is no longer running, repeat the same command to continue"


class Fields(dict[str, str]):
    """The values that a template can use."""

    def __init__(self, reason: Reason, **more: str) -> None:
        super().__init__(more)
        self.update((each.name, each.value) for each in reason.arguments)
        if alias := self["volume_alias"]:  # the argument `volume` keeps the name by which programs find it
            self["volume"] = alias
        self.causes = reason.causes
        if reason.causes:
            self.update(cause=reason.causes[0].text, causes=", ".join(each.text for each in reason.causes))

    def __missing__(self, name: str) -> str:
        return ""


Template = str | Callable[[Fields], str]


def _with(text: str, name: str, suffix: str) -> Template:
    """Return a template that appends `suffix` to `text` if the field `name` is set."""
    return lambda fields: fill(text + suffix if fields[name] else text, fields)


def _ended_early(fields: Fields) -> str:
    with_code = f", with exit code {fields['exit_code']}" if fields["exit_code"] else ""
    return fields["cause"] or f"a task ended early{with_code}"


def _ended_early_advice(fields: Fields) -> str:
    logs = advised(t"`pyswarm service logs {fields['name']}`")
    return (
        advised(t"A service's program has to keep running. See why it ended: {logs}.")
        if fields["exit_code"]
        else ""
    )


def _requests_fail(fields: Fields) -> str:
    text = "{percent}% of the requests for {address} fail"
    if fields["replicas"]:
        text = "{percent}% of the requests for {address} that reach {replicas} fail"
    if fields["cause"]:
        text += " ({cause})"
    if fields["dependency"]:
        text += ", and its dependency {dependency} is not running"
    return fill(text, fields)


_CUT_OFF = ". {node} is unreachable, and may still be writing"


def _other_data(problem: str) -> Template:
    """Return a template that lets the user choose between a volume's present data and that of another node."""
    on_node = (
        "stays on {node}. To use that data once {node} is up, run `pyswarm volume update --node {node} {volume}`, "
        "unless `pyswarm why {volume}` shows it in a restore point by then"
    )
    in_kept = (
        "is in a restore point. To use that data, run `pyswarm volume restore --snapshot {kept} {volume}`"
    )
    keep = "To keep the present data, run `pyswarm volume update --node {home} {volume}`"
    group = ". Either choice also applies to {partners}, which failed over with it"
    return lambda fields: fill(
        f"{problem}, which {in_kept if fields['kept'] else on_node}. {keep}{fields['cut_off'] and _CUT_OFF}"
        f"{fields['partners'] and group}",
        fields,
    )


_LEFT_ON_NODE = "service {service} no longer has its data at {path}: it stays in {source} on {node}"


def _left_in_volume(fields: Fields) -> str:
    """Return the template that says where the data is, without advice."""
    text = (
        "service {service} no longer has its data at {path}: it stays in volume {volume}"
        if fields["heir"] == fields["service"]
        else "the data that the removed service {service} had at {path} stays in volume {volume}"
    )
    text += " on {node}" if fields["node"] else ""
    if fields["conflict"] == "database":
        text += ". {heir} has another database there now"
    elif fields["conflict"] == "version":
        text += ". The new server could not open a copy of it"
    return text


def _before_leaving_volume(fields: Fields) -> str:
    text = _left_in_volume(fields) + ".\nTo avoid that, keep the "
    text += "mount" if fields["heir"] == fields["service"] else "service's name and its mount"
    # SERVICE:PATH is an anonymous volume, which no file can name. A volume with writers has its name in the file.
    if ":" not in fields["volume"] and not fields["writers"]:
        text += ". In a Compose file, a volume with a new key keeps its data with `name: {volume}`"
    if fields["conflict"] == "version":
        text += ".\n`pyswarm database upgrade SERVICE` changes a database's version"
    elif fields["target_label"] and not (fields["returned"] or fields["conflict"]):
        text += (
            ".\nTo copy the data to {target} instead, run `pyswarm service rm {service}`, "
            "`pyswarm volume create --label {target_label} {target}` and "
            "`pyswarm volume copy {volume} {target}`. Then deploy, which brings the service back"
        )
    elif fields["target"]:
        text += (
            ".\nOr accept the risk, and let {heir} start without this data. "
            "After that, `pyswarm volume copy {volume} {target}` replaces any data in {target} with it"
        )
    return fill(text, fields)


_BEFORE_CHANGE: Mapping[str, Template] = {
    Code.DATA_LEFT_IN_VOLUME: _before_leaving_volume,
    Code.DATA_LEFT_ON_NODE: _LEFT_ON_NODE + ".\nTo avoid that, keep the mount. "
    "Or stop the service, copy the files to their new place, and then accept the risk",
}
"""For the risks that remain as notices. A notice's advice works only once the change is made."""


def text_before_change(risk: Reason) -> str:
    """Return a risk's text for a user who has yet to accept it."""
    template = _BEFORE_CHANGE.get(risk.code)
    return advised_text(risk) if template is None else _render(template, Fields(risk))


def _data_left_in_volume(fields: Fields) -> str:
    same_service = fields["heir"] == fields["service"]
    text = _left_in_volume(fields) + ". "
    if fields["returned"]:
        text += "{heir} has the earlier data of {target}. To replace that, run `pyswarm volume copy {volume} {target}`"
    elif fields["target"] and fields["conflict"] == "database":
        text += (
            "To bring the data back, run `pyswarm volume copy {volume} {target}`. "
            "The database that it replaces becomes a restore point"
        )
    elif fields["target"]:
        text += "To bring it over" if same_service else "If {heir} needs it"
        text += ", run `pyswarm volume copy {volume} {target}`, which replaces any data in {target}"
    else:
        text += (
            "To use it again, put the mount back" if same_service else "To use it again, put the service back"
        )
        text += " after `pyswarm volume move {volume} {move_to}`" if fields["move_to"] else ""
        text += (
            ". `pyswarm database upgrade SERVICE` changes a database's version"
            if fields["conflict"] == "version"
            else ""
        )
    if not fields["writers"]:
        text += ". If {volume} is not needed, run `pyswarm volume rm {volume}`"
    return fill(text, fields)


def _database_unreadable(fields: Fields) -> str:
    if fields["mismatch"] == "other directory":
        text = "{server} looks for its files in {directory}, but they are in {path}"
    else:
        text = "{server} cannot open the files of {files} in {path}"
        text += ", and keeps its own in {directory}" if fields["directory"] else ""
    return fill(text, fields)


def _database_advice(fields: Fields) -> str:
    text = "{remedy}."
    if fields["mismatch"] != "other directory":
        text = "An image of {files} brings the database back. " + text
    return fill(text, fields)


def _no_suitable_node(fields: Fields) -> str:
    total = sum(int(each.argument("nodes")) for each in fields.causes)
    if not total:
        return "no suitable node (the cluster has no nodes)"
    listed = ", ".join(f"{each.argument('nodes')} {each.text}" for each in fields.causes)
    return f"no suitable node ({total} {'node' if total == 1 else 'nodes'}: {listed})"


def _not_converged(fields: Fields) -> str:
    text = f"not converged after {fields['seconds']} s" if fields["seconds"] else "did not converge"
    return f"{text}: {fields['cause']}" if fields["cause"] else text


_DISK_PROBLEMS: Mapping[str, str] = {
    DiskProblem.NOT_MOUNTED: "{source} lies under {disk}, which is in /etc/fstab but not mounted",
    DiskProblem.GONE: "the file system with the data of {source} is no longer mounted at {disk}",
    DiskProblem.COVERED: "a new mount at {disk} hides the data of {source}",
    DiskProblem.HUNG: "the file system of {source} does not answer",
}


def _missing_disk(fields: Fields) -> str:
    problem = _DISK_PROBLEMS.get(fields["problem"], "that of {source} is missing")
    return f"waiting for a disk: {problem.format_map(fields)}"


def _disk_advice(fields: Fields) -> str:
    node = fields["node"] or "its node"
    if fields["problem"] == DiskProblem.HUNG:
        return (
            f"Check `dmesg` on {node}, and the file server if there is one. The task starts once it answers."
        )
    repair = f"Mount the disk at {fields['disk']} on {node}; the task then starts by itself."
    if fields["problem"] == DiskProblem.COVERED:
        # The task would start on the first file of a copy.
        repair = (
            f"Unmount {fields['disk']} on {node}. To move the data there, stop the service while you copy it."
        )
    return advised(
        t"{repair} To start without that data, run `pyswarm service start-empty {fields['name']}`."
    )


def _preflight(fields: Fields) -> str:
    step = fields["cause"] or f"pulling the image and checking the mounts on {fields['node']}"
    return f"{step}, while the previous task runs"


def _restart_delay(fields: Fields) -> str:
    failures = f", after {fields['failures']} failures in a row" if fields["failures"] else ""
    cause = f" ({fields['cause']})" if fields["cause"] else ""
    return f"restarts in {fields['countdown']} s{failures}{cause}"


def _copies_missing(fields: Fields) -> str:
    verb = "is" if fields["count"] == "1" else "are"
    return f"{fields['count']} of its copies {verb} missing: no other node can take its services"


def _place(fields: Fields) -> str:
    """The argument `volume` is a node's path if the data is in a bind mount."""
    return f"{'directory' if fields['volume'].startswith('/') else 'volume'} {fields['volume']}"


def _second_database_server(fields: Fields) -> str:
    advice = (
        f"If the service was renamed, add `{fields['option']}` to remove the old one. Otherwise give it its own files"
        if fields["option"]
        else "Keep one replica, or give each its own, empty volume with `x-pyswarm: {volumes_per_slot: true}`"
    )
    return (
        f"with this change to {fields['service']}, a second server would run on the database in {_place(fields)}, "
        f"which corrupts it. {advice}"
    )


def _second_writer(fields: Fields) -> str:
    return (
        f"with this change to {fields['service']}, several tasks can write to {_place(fields)} at once. That is fine "
        "for uploads, but corrupts a database. `x-pyswarm: {volumes_per_slot: true}` gives each replica its own, "
        "empty volume"
    )


def _volume_exclusive(fields: Fields) -> str:
    volume = f"the {_place(fields)}" if fields["volume"] else "a replica's own volume"
    return f"{volume} serves one task at a time"


def _file_conflict(fields: Fields) -> str:
    return (
        f"{fields['path']} has changed both in the project and in the container: deploy with "
        f"`--bind {fields['source'] or 'PATH'}=replace` or `=keep`, or set `x-pyswarm: {{on_conflict: keep}}` or "
        f"`replace` on the mount at {fields['target']}"
    )


TEXT: dict[str, Template] = {
    Code.ERROR: "{detail}",
    # These follow a number of nodes ("2 insufficient memory") or "the node is".
    Code.NODE_NOT_READY: "not ready",
    Code.NODE_DOWN: "down",
    Code.NODE_DISCONNECTED: "disconnected",
    Code.NODE_GONE: "gone",
    Code.NODE_PAUSED: "paused",
    Code.NODE_DRAINED: "drained",
    Code.NODE_EXPECTED_BACK: "rebooting as planned",
    Code.NODE_REBOOTING: "about to reboot",
    Code.NODE_UNHEALTHY: "unhealthy ({check})",
    Code.CONSTRAINT_INVALID: "not matching: {detail}",
    Code.CONSTRAINT_UNMET: "not matching {constraint}",
    Code.WRONG_PLATFORM: "not of platform {platforms}",
    Code.MISSING_PLUGIN: "missing plugin {plugin}",
    Code.MISSING_WIREGUARD: "without WireGuard to encrypt its traffic (packages wireguard-tools, wireguard-go)",
    Code.MISSING_DEVICE: "without {device}",
    Code.MISSING_DOCKER_SOCKET: "without Docker's socket (managers have it, and workers labelled {label}=true)",
    Code.NODE_CANNOT_CLOSE: "too old to run a closed stack (upgrade it, or run `{opening}`)",
    Code.VOLUME_ELSEWHERE: "not holding the volume {volume}",
    Code.VOLUME_BUSY: "still using the volume {volume} for a removed task",
    Code.PATH_ELSEWHERE: "without the data in {source}",
    Code.PREVIOUS_TASK_STOPPING: "still stopping the previous task",
    Code.NAMESPACE_OWNER_ELSEWHERE: "not running {service}",
    Code.INSUFFICIENT_CPU: "insufficient CPU",
    Code.INSUFFICIENT_MEMORY: "insufficient memory",
    Code.INSUFFICIENT_RESOURCE: "insufficient {kind}",
    Code.MAX_REPLICAS: "at max_replicas_per_node ({limit})",
    Code.HOST_PORT_IN_USE: "host port {port} in use",
    # What keeps nodes from encrypting their traffic.
    Code.NODE_CANNOT_ENCRYPT: "node {node} has no WireGuard (packages wireguard-tools, wireguard-go)",
    Code.ENCRYPTION_NOT_APPLIED: "node {node} has not applied the encryption setting",
    Code.TUNNEL_UNVERIFIED: "{node} does not reach {peer} through the tunnel: {detail}",
    # Tasks that have not started.
    Code.NO_SUITABLE_NODE: _no_suitable_node,  # Docker
    Code.ALLOCATION_FAILED: "{detail}",
    Code.CANNOT_BE_CLOSED: "its stack is closed, and {option} would let it out: remove that, or run `{opening}`",
    Code.WAITING_FOR_CLUSTER_RESTORE: "waiting for `pyswarm restore` to load its images and volumes",
    Code.WAITING_FOR_VOLUME_NODE: _with(
        "waiting for node {node}, which holds the volume {volume}: {cause}", "copy", "; copy on {copy}"
    ),
    Code.WAITING_FOR_PATH_NODE: "waiting for node {node}, which has {source}: {cause}",
    Code.WAITING_FOR_VOLUME_MOVE: "waiting for the volume {volume}, which is moving to another node",
    Code.WAITING_FOR_VOLUME_COPY: "waiting for the volume {volume}, into which data is being copied",
    Code.WAITING_FOR_VOLUME_RESTORE: "waiting for the volume {volume}, which is being restored from its backup",
    Code.WAITING_FOR_VOLUME_CHECK: "waiting for the nodes to report which of them has the volume {volume}",
    Code.WAITING_FOR_VOLUME_REMOVAL: "waiting for the nodes to discard the data of the removed volume {volume}",
    Code.WAITING_FOR_DISK: _missing_disk,
    Code.WAITING_FOR_DEPENDENCIES: "waiting for {causes}",
    Code.DEPENDENCY_UNMET: "{service} ({condition})",
    Code.DEPENDENCY_NOT_DEPLOYED: "{service} (not deployed)",
    Code.RESTART_DELAY: _restart_delay,
    Code.IN_PROGRESS: _with("{step}", "elapsed", " ({elapsed} s)"),
    Code.STOPPING: "being stopped",
    Code.FINISHING: "finishing, up to {limit}",
    Code.PREVIOUS_TASK_FINISHING: "the previous task is {cause}",
    Code.KILLED_AT_STOP: "killed {period} after its stop signal: raise `stop_grace_period`, or set `init: true` if it "
    "ignores the signal",
    Code.WAITING_FOR_NEW_DATA: "paused while the data of {service} is replaced",
    Code.WAITING_FOR_SCRUB: "paused until the copied data is scrubbed",
    Code.SCRUB_FAILED: "nothing starts on the copied data, because the scrub of {service} has not succeeded: {cause}",
    Code.WAITING_FOR_PRE_START: "waiting for another replica to run the pre_start hooks",
    Code.WAITING_FOR_PREVIOUS_TASK: "waiting for the previous task to stop",
    Code.PREVIOUS_TASK_FAILED: "the previous task failed: {cause}",
    Code.PREFLIGHT: _preflight,
    Code.KEEPS_COMPLETING: "it keeps exiting with 0 and being restarted: to run it once, set `restart: on-failure` "
    "(or that condition in its restart policy)",
    # Tasks that failed.
    Code.PREFLIGHT_FAILED: "on {node}: {cause}",
    Code.EXITED: "task: non-zero exit ({exit_code})",  # Docker
    Code.OOM_KILLED: "task: non-zero exit ({exit_code}): OOM killed",  # Docker
    Code.NODE_OUT_OF_MEMORY: "task: non-zero exit ({exit_code}): OOM killed: the node ran out of memory",
    Code.UNHEALTHY: _with("task: unhealthy container (probe exited {exit_code})", "output", ": {output}"),
    Code.HEALTH_CHECK_NOT_FOUND: "the health check cannot pass, because its program is missing: {output}",
    Code.HEALTH_CHECK_TIMES_OUT: "its health check times out; it keeps running, as the only replica with its data",
    Code.STARTING_WITH_DATA: "{service} is still starting, and may be importing or migrating its data. "
    "Let it finish, or interrupt it by rolling it back or removing it",
    Code.NOT_LISTENING: "nothing listens on port {port}",
    Code.LISTENS_ON_OTHER_ADDRESS: "listens on {addresses} only",
    Code.LISTENS_ON_OTHER_PORT: "listens on {ports}, not {port}",
    Code.NOT_SERVING_TLS: "does not serve HTTPS on port {port}",
    Code.AWAITS_PORTS: "waiting up to {seconds} s for it to listen on {ports}",
    Code.PORTS_MISSED: "{replica} did not listen on {ports} within {seconds} s, and counts as ready nevertheless",
    Code.NOT_ACCEPTING: "the task has opened its published {ports}, but accepts no connection",
    Code.PUBLISHED_PORTS_CLOSED: _with(
        "{replica} does not listen on its published {ports}", "others", ", but on {others}"
    ),
    Code.CHECK_FAILS: "GET {path} for {host} gets {answer}",
    Code.REQUESTS_FAIL: _requests_fail,
    Code.FAILS_UNLIKE_OLD_TASKS: "{cause}, which the previous version answers",
    Code.MEMORY_KILLS: "the kernel has killed {processes} in {replica} that ran out of memory",
    Code.EXITED_BEFORE_SERVING: "task: exited with 0 before it served its domain",
    Code.HOOK_FAILED: "task: {detail}",
    Code.IMAGE_UNRESOLVED: "image {image} could not be resolved to a digest: services that already use it keep their "
    "digest, and for other services each node will use its local image or pull the tag ({detail})",
    Code.IMAGE_UNAVAILABLE: "{detail}",
    Code.REGISTRY_DENIED: "{detail}",
    Code.COMMAND_NOT_FOUND: "{detail}",
    Code.COMMAND_NOT_EXECUTABLE: "{detail}",
    Code.BIND_SOURCE_MISSING: "{detail}",
    Code.VOLUME_DATA_MISSING: "the data of volume {volume} is no longer on its home node",
    Code.PROJECT_FILE_CONFLICT: _file_conflict,
    Code.PORT_IN_USE: "{detail}",
    Code.DISK_FULL: "{detail}",
    Code.NETWORK_OWNER_STOPPED: "task: {task}, whose network it shares, has stopped",
    Code.CONTAINER_LOST: "task: the container is gone (the node was restarted)",
    Code.NODE_EXHAUSTED: "task: the node ran out of a resource: {detail}",
    Code.AGENT_ERROR: "agent error in step {step}: {detail}",
    Code.NODE_REMOVED: "the task's node was removed",
    Code.NODE_DOWN_TOO_LONG: "the task's node has been down for 24 hours",
    Code.STOPPED: lambda fields: fields["message"] or f"exit code {fields['exit_code']}",
    Code.EVICTED: "the task was removed from its node, and its restart policy allows no replacement",
    # Services and jobs.
    Code.HELD: lambda fields: (
        f"stopped by {fields['user'] or 'a client'} through the Docker socket, until it is started again"
    ),
    Code.NOT_RESTARTED: "{task}: {cause}",
    Code.LAST_RUN_FAILED: "the last run failed: {cause}",
    Code.RUN_TIMED_OUT: "it was stopped at its timeout of {seconds} s",
    Code.RUN_BLOCKED: "it has missed its runs since {due}, because the previous run has not finished",
    Code.RUN_TOO_LATE: "it has missed its runs since {due}, because none could start within `starting_deadline`",
    Code.RUN_WITHOUT_NODE: "it missed its run at {due}, because no available node met its placement constraints",
    Code.RUNS_SKIPPED: "it missed its runs from {due} while the cluster had no leader; only the latest was caught up",
    Code.RUN_LOST: lambda fields: (
        f"it was lost with node {fields['node']}" if fields["node"] else "it was lost with a removed node"
    ),
    Code.RUN_INTERRUPTED: _with("it was stopped before it had finished", "node", ", on node {node}"),
    Code.RUN_DRAINED: "it was stopped before it had finished, because node {node} was drained",
    Code.RUN_UNREACHABLE: "it was lost with node {node}, and may still be working there if the node is only cut off",
    Code.RUN_REPLACED: "the next run replaced it before it had finished",
    Code.RUN_NOT_STARTED: "its run of {due} has not started: {cause}",
    Code.RUN_AWAITS_NODE: "its next run waits until {until}, because the previous run may still be working on "
    "{node}, which is down",
    Code.RUN_MAY_OVERLAP: "its runs may overlap: an earlier run may still be working on {node}, which is down",
    Code.JOB_WITHOUT_REPLICAS: "it never runs, because it has 0 replicas",
    Code.JOB_WITHOUT_NODE: "it cannot run, because no node meets its requirements",
    Code.JOB_WITHOUT_DEPENDENCY: "it cannot run, because it depends on {service}, which is not deployed",
    # Revisions of stacks.
    Code.SERVICE_FAILED: "service {service}: {cause}",
    Code.DOMAIN_BROKEN: _with(
        "{cause}, although the domain worked before this revision",
        "kept",
        ". Services with data are not rolled back for that: {kept}",
    ),
    Code.NOT_CONVERGED: _not_converged,
    Code.PRE_DEPLOY_FAILED: "the pre_deploy command of {service} failed: {cause}",
    Code.RELEASE_CANCELLED: _with("it was cancelled", "user", " by {user}"),
    Code.PRE_DEPLOY_CANCELLED: "the job that ran the command was removed",
    # Updates.
    Code.UPDATING: _with("update in progress", "cause", " ({cause})"),  # Docker
    Code.UPDATE_COMPLETED: "update completed",  # Docker
    Code.UPDATE_PAUSED: "update paused due to {cause}",  # Docker
    Code.UPDATE_ROLLED_BACK: "update rolled back due to {cause}",  # Docker
    Code.DOMAIN_OPENED: "this change makes {address} public, although it does not edit its `{guard}`. To keep it "
    "private, give that address a domain with `{guard}`. If it should be public, say so there with `{ending}`",
    Code.GUARD_LOWERED: "this change lets more visitors reach the private {address}, although it does not edit its "
    "`{guard}`. To keep them out, give that address a domain with the same `{guard}`",
    Code.GUARD_EDITED: _with(
        "this change lets more visitors reach {address} by editing its `{guard}`",
        "public",
        ", and makes it public",
    ),
    Code.GUARD_BYPASSED: "service {service} publishes {port}, which bypasses the `{guard}` of {address}: anyone "
    "can visit there, and claim any user's name. Remove the port, or bind it to 127.0.0.1",
    Code.PROTECTION_KEPT: "{subject} keeps its {kept}, which this change lacks. To end that, {ending}",
    Code.SECOND_WRITER: _second_writer,
    Code.NEW_SHARED_VOLUME: (
        "the tasks of {service} share the volume {volume}. That is fine for uploads, but corrupts a database. "
        "`x-pyswarm: {{volumes_per_slot: true}}` gives each replica its own volume"
    ),
    Code.SECOND_DATABASE_SERVER: _second_database_server,
    Code.DATABASE_SHARED: lambda fields: (
        f"several tasks write to the database in {_place(fields)}, which corrupts it"
    ),
    Code.DATABASE_UNREADABLE: _database_unreadable,
    Code.INHERITED_VOLUME_UNUSED: (
        "two tasks of one replica wrote to separate volumes at {path}, and volume {volume} is not in use. "
        "To use its data instead, run `pyswarm volume copy {volume} {target}`. Remove it when you no longer need it"
    ),
    Code.ROLLBACK_REQUESTED: "manually requested rollback",  # Docker
    Code.ROLLING_BACK: "rollback in progress",
    Code.REPLICA_STARTED_EMPTY: _with(
        "replica {replica} started with an empty volume at {path} while {node} was down, and its earlier data is "
        "on {node}. To return to that data once {node} is up, run `pyswarm volume update --node {node} {volume}`. "
        "To keep the new data, run `pyswarm volume update --node {home} {volume}`",
        "cut_off",
        _CUT_OFF,
    ),
    Code.VOLUME_STARTED_EMPTY: _other_data("volume {volume} started without its earlier data"),
    Code.VOLUME_DIVERGED: _other_data("volume {volume} may lack newer data that a node has reported"),
    Code.VOLUME_WENT_BACK: _other_data(
        "volume {volume} failed over and went back to {moment}, without its newer data"
    ),
    Code.DATA_LEFT_IN_VOLUME: _data_left_in_volume,
    Code.DATA_LEFT_ON_NODE: f"{_LEFT_ON_NODE}. Copy it from there, or mount that path again",
    Code.ROLLBACK_COMPLETED: "rollback completed",  # Docker
    Code.ROLLBACK_PAUSED: "rollback paused due to {cause}",  # Docker
    Code.UPDATE_STILL_PAUSED: "it runs now, but an earlier failure has paused its update",
    Code.TASK_FAILED: _with("failure or early termination of task {task}", "cause", ": {cause}"),  # Docker
    Code.CANARY: "canary: the new version gets {share} of the requests for {seconds} s",
    Code.CANARY_FAILED: "the canary failing {errors} of {requests} requests, above max_error_rate ({limit})",
    Code.CANARY_NO_REQUESTS: "the canary got no requests, so the update continued without testing the new version",
    Code.CANARY_NO_OLD_TASKS: "the canary ended early, because no task of the previous version was left running",
    Code.TASK_STUCK: _with("task {task} is {state}", "cause", " ({cause})"),
    Code.NO_PROGRESS: "no progress for {seconds} s: {cause}",
    Code.NO_CAPACITY: "waiting for a place: {cause}",
    Code.STOP_FIRST: " (stop-first: {cause})",  # appended to the update's message
    Code.VOLUME_EXCLUSIVE: _volume_exclusive,
    Code.VOLUME_GETS_FILES: "the update writes project files into its volume",
    Code.VOLUME_HOLDS_DATABASE: "its volume holds a database",
    Code.VOLUME_IN_CANARY: "a canary release does not share its volume",
    Code.VOLUME_FILE_HELD: "its task keeps {path} locked or open for changes, as a database does",
    Code.VOLUME_UNCHECKED: "its node cannot tell whether its volume holds a database",
    # Volumes.
    Code.COPIES_MISSING: _copies_missing,
    Code.COPY_FAILED: "{detail}",
    Code.FAILOVER_BLOCKED: "failover cannot take effect: {detail}",
    Code.BACKUP_FAILED: "{detail}",
    Code.LOG_FAILED: "PostgreSQL's log is not being saved: {detail}",
    Code.LOG_GAP: "PostgreSQL's log has a gap, so no time between {time} and the next backup can be restored",
    Code.PRUNE_FAILED: "the backup was made, but old backups were not removed: {detail}",
    Code.BACKUP_UNREADABLE: "its backup cannot be restored: {detail}",
    Code.BACKUP_UNVERIFIED: "its backup could not be verified: {detail}",
    Code.PROTECTION_LATE: "its {kind} is overdue",
    Code.VOLUME_UNPROTECTED: "each node has its own volume of this name, so none of them is replicated or backed up",
    Code.MOVE_FAILED: "volume {volume}: {detail}",
    Code.MOVE_NODE_REMOVED: "node {node} was removed",
    Code.MOVE_NODE_UNREACHABLE: "node {node} is unreachable",
    Code.RESTORE_CANCELLED: "the restore was cancelled by `volume update`",
    # Domains and their certificates.
    Code.PROXY_PENDING: "waiting for the nodes' proxies",
    Code.PROXY_PROBLEM: "on {nodes}, {cause}",
    Code.GUARD_UNCONFIRMED: "the managers cannot reach {nodes}, which may still serve it without its latest guard",
    Code.ADDRESS_TAKEN: "its requests go to service {service}, which has the same host and path",
    Code.DOMAIN_MOVING: "{previous} serves it until {service} is ready",
    Code.OVERLAY_BLOCKED: "{nodes} cannot reach its tasks on {node} over UDP port {port}",
    Code.TASK_PORT_REFUSED: "a task on {node} refuses connections to port {port} from {nodes}",
    Code.TASK_PORT_SILENT: "a task on {node} does not answer connections to port {port} from {nodes}",
    Code.UI_UNREACHABLE: "{nodes} cannot reach manager {node} on port {port}/tcp",
    Code.UI_KEY_ON_WORKERS: "workers could pose as the web UI with the certificate of {host}",
    Code.SIGN_IN_NEEDS_UI: "nobody can sign in, because the web UI has no domain",
    Code.NO_HEALTHY_TASK: "{service} has no healthy task",
    Code.CERTIFICATE_PENDING: "waiting for its certificate",
    Code.CERTIFICATE_EXPIRING: _with(
        "its certificate expires at {time}", "cause", ", and renewal failed: {cause}"
    ),
    Code.CERTIFICATE_EXPIRED: _with(
        "its certificate expired at {time}", "cause", ", and renewal failed: {cause}"
    ),
    Code.RENEWAL_FAILED: "its certificate could not be replaced: {cause}",
    Code.CERTIFICATE_PAUSED: "this cluster is a restored copy, which orders no ACME certificates",
    Code.CERTIFICATE_UNUSABLE: "the certificate in secret {secret} cannot be used: {detail}",
    Code.SECRET_MISSING: "the secret {secret} does not exist",
    Code.CA_UNREACHABLE: "the CA at {url} cannot be reached: {detail}",
    Code.CA_UNTRUSTED: "TLS to the CA at {url} failed: {detail}",
    Code.CA_NEEDS_BINDING: "the CA requires external account binding",
    Code.CA_RATE_LIMITED: "the CA's rate limit was reached: {detail}",
    Code.CA_REFUSED: "the CA issued no certificate: {detail}",
    Code.CHALLENGE_NOT_SERVED: _with("no node's proxy answers the CA's challenge", "cause", ": {cause}"),
    Code.CHALLENGE_FAILED: _with("the CA's {challenge} check failed: {detail}", "cause", "; {cause}"),
    Code.DOMAIN_NOT_RESOLVED: "{host} has no address in DNS",
    Code.DOMAIN_RESOLVES_ELSEWHERE: "{host} resolves to an address that is not a node of this cluster ({address})",
    Code.WILDCARD_NEEDS_DNS: "a wildcard certificate needs a DNS-01 challenge, and no DNS provider or command is set",
    Code.DNS_COMMAND_FAILED: "the DNS command {command} failed: {detail}",
    Code.DNS_CHALLENGE_DELEGATED: "{host} leads to another name or zone ({records})",
    Code.DNS_CHALLENGE_HIDES_WILDCARD: "during the DNS-01 challenge, {wildcard} ({records}) would not answer for "
    "{host} and the names below it",
    Code.DNS_NOT_PROPAGATED: "the record {host} has not reached the name servers {servers}",
    Code.DNS_SERVERS_UNREACHABLE: "no name server of zone {zone} answers the leader",
    # DNS records.
    Code.DNS_PENDING: "its DNS records are being published",
    Code.DNS_PAUSED: "this cluster is a restored copy, which changes no DNS records",
    Code.DNS_NO_ADDRESS: "no node has an address for its DNS records",
    Code.DNS_PROVIDER_FAILED: "the DNS provider failed for zone {zone}: {detail}",
    Code.DNS_PROVIDER_HARMFUL: "pyswarm does not write to {provider}, because with dns-lexicon {detail}",
    Code.DNS_ADDRESSES_HARMFUL: "pyswarm does not write address records to {provider}, because with dns-lexicon "
    "{detail}",
    Code.DNS_PROVIDER_UNTESTED: "{provider} is untested for address records: {detail}",
    Code.DNS_RECORDS_LOST: "pyswarm has stopped writing, because other records of zone {zone} vanished or changed "
    "during its change. They were: {records}",
    Code.DNS_STOPPED: "pyswarm has stopped writing to {provider}, so the DNS records do not follow the nodes",
    Code.DNS_FOREIGN_RECORDS: "{host} has DNS records that pyswarm does not own ({records})",
    Code.DNS_UNKNOWN_SETTINGS: "{host} has DNS records ({records}), and pyswarm cannot see or keep this provider's "
    "own settings on them",
    Code.DNS_OTHER_CLUSTER: "the DNS records of {host} belong to another pyswarm cluster",
    Code.DNS_BLOCKED: "{host} has a DNS record that is in the way ({records})",
    Code.DNS_DELEGATED: "the names in {zone} are served elsewhere ({records})",
    Code.DNS_NAME_IN_USE: "{host} leads to another server, which is needed for more than the web ({records})",
    Code.DNS_HIDES_WILDCARD: "with its DNS records, {wildcard} ({records}) would no longer answer for {host} and the "
    "names below it",
    Code.REBOOT_NODE_NOT_READY: "the node is not ready",
    Code.REBOOT_WOULD_LOCK: "autolock would lock its manager: reboot it yourself, and run `pyswarm swarm unlock`",
    Code.REBOOT_ENDS_QUORUM: "the managers would lose their quorum: first bring back {managers}",
    Code.REBOOT_REFUSED: "the node has refused: {detail}",
    Code.REBOOT_MOVE_FAILED: "{count} of its services did not start on another node within `progress_deadline`",
    Code.REBOOT_OVERDUE: "after {minutes} minutes, {detail}",
    Code.REBOOT_AWAITS_MOVES: "{count} of its services must still move replicas",
    Code.REBOOT_AWAITS_DNS: "the DNS provider still lists the node",
    Code.REBOOT_AWAITS_CACHES: "DNS caches may still list the node",
    Code.REBOOT_AWAITS_PROGRAM: "{detail}",
    Code.REBOOT_AWAITS_NODE: "the node has not come back yet",
    Code.REBOOT_AWAITS_MANAGER: "its manager has not rejoined the others yet",
    Code.REBOOT_AWAITS_SERVICES: "{count} of its services must still become healthy",
    Code.DNS_NODE_REBOOTING: "its node is being rebooted",
    Code.DNS_NODE_DOWN: "its node is down",
    Code.DNS_NODE_DRAINED: "its node is drained",
    Code.DNS_NODE_LEAVING: "its node is leaving",
    Code.DNS_NO_ANSWER: "the leader gets no answer on ports 80 and 443",
    Code.DNS_RECOVERING: "it works again, and returns once it has been stable",
    # Nodes.
    Code.TUNNEL_NO_WIREGUARD: "{node} has no WireGuard (packages wireguard-tools, wireguard-go)",
    Code.TUNNEL_PORT_IN_USE: "another program on {node} uses UDP port {port}",
    Code.TUNNEL_FAILED: "WireGuard cannot be set up on {node}: {error}",
    Code.TUNNEL_NO_ROUTE: "{node} has no route to any address of {peer}",
    Code.TUNNEL_NO_HANDSHAKE: "no WireGuard handshake on UDP port {port}",
    Code.TUNNEL_NO_PUBLIC_ADDRESS: "no public address of {node} is known (see `join --external-addr`)",
    Code.TUNNEL_BEHIND_NAT: "both nodes are behind NAT, and neither accepts UDP port {port}",
    Code.TUNNEL_NO_RELAY: "both nodes are behind NAT, and no manager reaches both on UDP port {port}",
    Code.TUNNEL_LARGE_PACKETS_LOST: "small packets arrive, but those of {size} bytes or more are lost",
    Code.VXLAN_BLOCKED: "VXLAN packets on UDP port {port} get no reply",
    Code.VXLAN_BEHIND_NAT: "{node} is behind NAT, which plain VXLAN cannot cross",
    Code.PROXY_NOT_INSTALLED: "HAProxy is not installed",
    Code.PROXY_PORT_HELD: _with("port {port} is held", "holder", " by {holder}"),
    Code.PROXY_FAILED: "the proxy failed: {detail}",
    Code.PROXY_PASSWORDS_INVALID: "all requests are refused, because the basic_auth secret {secret} is "
    "invalid: {detail}",
    Code.PROXY_CERTIFICATE_INVALID: "OpenSSL rejects the certificate of {host}: it is damaged or too weak, or does not "
    "match its key",
    Code.JOINING: "joining",
    Code.HEARTBEAT_FAILURE: "heartbeat failure",  # Docker
    Code.SHUTTING_DOWN: "its machine is shutting down",
    Code.SHUT_DOWN: "its machine was shut down",
    Code.LEFT_CLUSTER: "it has left the swarm",
    Code.NOT_REJOINED: "it has not connected since the cluster was restored",
    Code.MANAGER_UNREACHABLE: "the other managers cannot reach the manager on this node",
}

_PLAIN_TEXT: Mapping[str, Template] = {
    Code.EXITED: "exited with code {exit_code}",
    Code.OOM_KILLED: "ran out of memory",
    Code.NODE_OUT_OF_MEMORY: "its node ran out of memory",
    Code.UNHEALTHY: _with("fails its health check", "output", ": {output}"),
    Code.EXITED_BEFORE_SERVING: "exited with 0 before it served its domain",
    Code.HOOK_FAILED: "{detail}",
    Code.CONTAINER_LOST: "the container is gone (the node was restarted)",
    Code.NODE_EXHAUSTED: "the node ran out of a resource: {detail}",
    Code.NETWORK_OWNER_STOPPED: "the task whose network it shares has stopped",
    Code.UPDATE_PAUSED: _with("its update is paused", "cause", ": {cause}"),
    Code.UPDATE_ROLLED_BACK: _with("its update was rolled back", "cause", ": {cause}"),
    Code.ROLLBACK_PAUSED: _with("its rollback is paused", "cause", ": {cause}"),
    Code.CANARY_FAILED: "the canary failed {errors} of {requests} requests, above max_error_rate ({limit})",
    Code.TASK_FAILED: _ended_early,
    Code.TASK_STUCK: _with("a task is {state}", "cause", " ({cause})"),
}
"""The templates that `plain_text` uses in place of Docker's texts, and of those with a task id."""
_DIGEST = re.compile(r"@?sha256:[0-9a-f]{64}")

MOVE_STEPS: Mapping[str, str] = {
    "copying": "copying the data while the services run",
    "copied": "copied; waiting for other volumes, replicas or dependencies to move",
    "stopping": "stopping the services",
    "finishing": "finishing the copy while the services are stopped",
    "finished": "finished; starting the services",
}
"""The text for each phase of a volume's move or restore."""
COPY_STEPS: Mapping[str, str] = {**MOVE_STEPS, "copied": "waiting for the source to move to its node"}

_NODE_LOST = (Code.NODE_DOWN, Code.NODE_DISCONNECTED)
_NODE_INACTIVE = (Code.NODE_DRAINED, Code.NODE_PAUSED)


def _start_elsewhere(fields: Fields) -> str:
    """Say how a service can start without its volumes' home node."""
    if fields["uncopied"]:
        text = (
            "`pyswarm volume update --node NODE VOLUME` is needed for each of {members}. "
            "A volume without a copy on NODE starts empty, and may not match the others."
        )
        text += " {copy} has no copy of {uncopied}." if fields["copy"] else ""
    elif fields["copy"]:
        command = "pyswarm volume update --node {copy} " + ACCEPT_LOST_HOME + " {volume}"
        text = f"`{command}` starts the service from the copy on {{copy}}."
    else:
        text = (
            "`pyswarm volume update --node NODE {volume}` starts the service on NODE. "
            "If NODE has no copy, the volume starts empty."
        )
    if fields["backed_up"] and (fields["uncopied"] or not fields["copy"]):
        restore = "`pyswarm volume restore --node NODE {backed_up}` restores its backup{backup_age}"
        if fields["logged_stack"]:
            restore = "`pyswarm stack restore {logged_stack}` restores its backup and its log"
        text = f"{restore}. Otherwise, {text}"
    return fill(text, fields)


def _volume_node_advice(fields: Fields) -> str:
    node, volume = fields["node"], fields["volume"]
    cause = fields.causes[0].code if fields.causes else ""
    alternative = _start_elsewhere(fields)
    if found_on := fields["found_on"]:
        return advised(
            t"{found_on} has joined again as a new node and has data of this volume. "
            t"`pyswarm volume update --node {found_on} {ACCEPT_LOST_HOME} {volume}` starts the service with that data."
        )
    if cause == Code.NODE_EXPECTED_BACK:
        return f"The service starts by itself when {node} is back."
    if cause == Code.NODE_GONE:
        return alternative
    if cause in _NODE_LOST:
        return advised(t"Bring {node} back. If it is gone permanently, {alternative}")
    move = f"`pyswarm volume move {volume} NODE`"
    if cause in _NODE_INACTIVE:
        return advised(
            t"Run `pyswarm node update --availability active {node}`, or move the data with {move}."
        )
    if cause == Code.NODE_UNHEALTHY:
        return advised(t"Fix the problem that `pyswarm why {node}` shows. The service then starts by itself.")
    remedy = f"Move the data to another node with {move}."
    if cause != Code.CONSTRAINT_UNMET:
        return remedy
    if _is_pin(Fields(fields.causes[0])):
        return f"{remedy} {_UNPIN}"
    return f"{remedy} To run the service where its data is, change the constraint or the labels of {node}."


_RUN_NOW = "To run it now, use `pyswarm service update --force {name}`."
_RUN_IF_OFF = (
    "Bring {node} back. If it is switched off, run the job now with `pyswarm service update --force {name}`."
)
_UNPIN = (
    "If the node that the service is pinned to is gone permanently, remove it with `pyswarm node rm NODE`, copy the "
    "directories that the service binds to another node, and run `pyswarm stack deploy` again. If your file sets the "
    "constraint, change it."
)


def _is_pin(fields: Fields) -> bool:
    return fields["constraint"].replace(" ", "").startswith("node.id==")


def _constraint_advice(fields: Fields) -> str:
    if fields["label"]:
        return f"Add the label to a node: `pyswarm node update --label-add {fields['label']} NODE`."
    if _is_pin(fields):
        return _UNPIN
    return "Change the placement constraint, or check the nodes with `pyswarm node inspect --pretty NODE`."


PULL_ADVICE: Mapping[str, str] = {
    PullProblem.RATE_LIMIT: "The registry's rate limit is reached. Try later, use a mirror, or run `{login}` "
    "and deploy with `--with-registry-auth`.",
    PullProblem.DOCKER_ZSTD: "The node's buildah cannot read zstd layers in a Docker manifest. Use a tag with gzip "
    "layers, push the image with `oci-mediatypes=true`, or install buildah 1.42.1 or later.",
    PullProblem.CERTIFICATE: "The node does not accept the registry's certificate. If the registry has its own CA, "
    "save that as /etc/docker/certs.d/HOST/ca.crt on each node.",
    PullProblem.PLAIN_HTTP: "The registry has no TLS. To use it anyway, run "
    "`pyswarm node update --insecure-registry-add HOST NODE`.",
    PullProblem.PLATFORM: "The image has no variant for this platform. Use a tag that has one, or another node.",
}


def _login_command(registry: str) -> str:
    """Without a registry, the command logs in to Docker Hub."""
    return "pyswarm login" if registry in ("", "docker.io") else f"pyswarm login {registry}"


def pull_advice(problem: str, registry: str) -> str:
    return PULL_ADVICE[problem].format(login=_login_command(registry))


def _denied_advice(fields: Fields) -> str:
    return (
        "Check the image name for a typing error. If the image is private, run "
        f"`{_login_command(fields['registry'])}` and deploy with `--with-registry-auth`."
    )


def _image_advice(fields: Fields) -> str:
    if fields["problem"] in PULL_ADVICE:
        return pull_advice(fields["problem"], fields["registry"])
    if fields["outage"]:
        return "The registry is unreachable or busy. If that lasts, check its name and the node's connection to it."
    return (
        "Check the image name and tag. To use your own image, add `build:` to the Compose file "
        "or run `pyswarm image build DIR`."
    )


def _port_advice(fields: Fields) -> str:
    if fields["program"] == "systemd-resolve":  # the kernel cuts process names to 15 characters
        return (
            "The node needs systemd-resolved to resolve names. Publish the port on one of the node's addresses, "
            "as in `192.0.2.10:53:53/udp`."
        )
    return "Stop the program (`ss -ltnup` shows it), or publish another port."


_NOT_IN_IMAGE = "The command is not in the image. Check `command`, `entrypoint` and `healthcheck`."
_INSTALL_WIREGUARD = "Run `pyswarm setup` on {node}."
_MORE_MEMORY = (
    "Raise the memory limit (`deploy.resources.limits.memory`), or make the service use less memory."
)
_LESS_ON_NODE = (
    "Reserve the memory that the service needs (`deploy.resources.reservations.memory`), "
    "set `limits.memory` on any service that keeps growing (see `pyswarm top`), or add memory."
)
_RESERVE_LESS = (
    "Reserve less (`deploy.resources.reservations`), or add a node with `pyswarm join-token worker`."
)
_ACTIVATE = "Activate a node with `pyswarm node update --availability active NODE`."
_START_NODES = "Start the nodes that are down. See `pyswarm node ls` and `pyswarm why NODE`."


def _exit_advice(fields: Fields) -> str:
    by_exit_code = {
        "127": _NOT_IN_IMAGE,
        "137": f"The container was killed, possibly for lack of memory. {_MORE_MEMORY}",
    }
    return by_exit_code.get(
        fields["exit_code"], advised(t"Check its logs with `pyswarm logs {fields['name']}`.")
    )


def _start_advice(fields: Fields) -> str:
    if fields["starting"] == "unlimited":
        limit = "This start may take as long as it needs."
    elif fields["limit"]:
        limit = f"A first start may take up to {fields['limit']}."
    else:
        limit = "It may take its `start_period` and then `retries` failed checks."
    return advised(t"{limit} If it should be ready by now, see `pyswarm logs {fields['name']}`.")


_MORE_CHECK_TIME = (
    "If the application works, raise the health check's `timeout` or `retries`, or use a lighter `test`."
)


def _health_advice(fields: Fields) -> str:
    if fields["starting"]:
        return _start_advice(fields)
    if fields["exit_code"] == "127":
        return _NOT_IN_IMAGE
    if fields["exit_code"] == str(CHECK_TIMED_OUT):
        return _MORE_CHECK_TIME
    return "Correct the health check, or raise its `start_period` for a slow start."


def _challenge_advice(fields: Fields) -> str:
    if fields["type"] == "caa":
        return "Allow this CA in the domain's CAA records."
    if fields["challenge"] == "dns-01":
        return "Check that the TXT record gets published, or raise `pyswarm domain acme --dns-wait TIME`."
    if fields["type"] == "dns":
        return "Check the domain's DNS records and name servers."
    return "Check that the CA can reach port 80 at every address of the domain."


def _expiry_advice(fields: Fields) -> str:
    return "" if fields["cause"] else "If the certificate is your own, deploy a newer one."


def point_to_dependency(name: str) -> str:
    return advised(t"Check {name} first: `pyswarm why {name}`.")


def _requests_advice(fields: Fields) -> str:
    if fields["dependency"]:
        return point_to_dependency(fields["dependency"])
    return fill(
        "Look for the error in `pyswarm logs {name}`, and check the services that it needs. If it hangs, run "
        "`pyswarm service update --force {name}`.",
        fields,
    )


def _memory_kills_advice(fields: Fields) -> str:
    return _MORE_MEMORY if fields["limit"] else _LESS_ON_NODE


ADVICE: Mapping[str, Template] = {
    Code.DATABASE_SHARED: "Keep one server: remove a second service, or run `pyswarm service scale {name}=1` and "
    "end any autoscaling. Then check the data. `x-pyswarm: {{volumes_per_slot: true}}` gives each replica its own, "
    "empty volume.",
    Code.SCRUB_FAILED: "Mend the command and deploy the stack again, or return to its old data with "
    "`pyswarm stack restore {stack} --undo`.",
    Code.WAITING_FOR_DISK: _disk_advice,
    Code.DATABASE_UNREADABLE: _database_advice,
    Code.WAITING_FOR_PATH_NODE: "A bind mount's data does not move. Make {node} available again, or copy {source} "
    "to another node and deploy with a placement constraint for that node. If it is shared storage, deploy with "
    "`x-pyswarm: {{shared_binds: true}}` on the service.",
    Code.WAITING_FOR_CLUSTER_RESTORE: f"{CONTINUE_RESTORE}. If it had --stack, name this stack too.",
    Code.WAITING_FOR_VOLUME_NODE: _volume_node_advice,
    Code.REGISTRY_DENIED: _denied_advice,
    Code.IMAGE_UNAVAILABLE: _image_advice,
    Code.INSUFFICIENT_CPU: _RESERVE_LESS,
    Code.INSUFFICIENT_MEMORY: _RESERVE_LESS,
    Code.CONSTRAINT_UNMET: _constraint_advice,
    Code.CONSTRAINT_INVALID: _constraint_advice,
    Code.NODE_DRAINED: _ACTIVATE,
    Code.NODE_PAUSED: _ACTIVATE,
    Code.NODE_UNHEALTHY: "Find the node's problem with `pyswarm doctor --all`.",
    Code.VOLUME_ELSEWHERE: (
        "The node that holds the volume must be up. `pyswarm volume inspect {volume}` shows which node that is."
    ),
    Code.HOST_PORT_IN_USE: "Publish another port, or run no more replicas than there are nodes.",
    Code.NODE_DOWN: _START_NODES,
    Code.NODE_DISCONNECTED: _START_NODES,
    Code.NODE_NOT_READY: _START_NODES,
    Code.HELD: (
        "If no backup or other tool needs it stopped, run `docker start {container}`, or deploy the stack again."
    ),
    Code.DEPENDENCY_NOT_DEPLOYED: "Deploy {service}, or remove it from `depends_on`.",
    Code.PORT_IN_USE: _port_advice,
    Code.PROXY_NOT_INSTALLED: "Install HAProxy on the node with `pyswarm doctor --fix`.",
    Code.PROXY_PORT_HELD: "Stop the program that uses the port. The proxy then starts by itself.",
    Code.SIGN_IN_NEEDS_UI: "Give it one with `pyswarm swarm update --ui-domain HOST`.",
    Code.OVERLAY_BLOCKED: "Allow UDP port {port} in both directions between {node} and {nodes}.",
    Code.TASK_PORT_REFUSED: "Make the application listen on 0.0.0.0:{port}, or correct the domain's `port`.",
    Code.TASK_PORT_SILENT: "Check whether the application is stuck or overloaded.",
    Code.GUARD_UNCONFIRMED: "If the guard has changed, reconnect or shut down {nodes}.",
    Code.ADDRESS_TAKEN: "Remove the domain from one of the two services.",
    Code.CANARY: "To end the canary now, run `pyswarm service promote {name}` or `pyswarm service rollback {name}`.",
    Code.CERTIFICATE_PAUSED: f"{TAKE_OVER}.",
    Code.DOMAIN_NOT_RESOLVED: "Add an A or AAAA record for {host} with the address of a node.",
    Code.DOMAIN_RESOLVES_ELSEWHERE: "Point {host} at the nodes. If {address} is your CDN, load balancer or router, "
    "check that it forwards ports 80 and 443 to them.",
    Code.UI_UNREACHABLE: "Open port {port}/tcp on {node} to all nodes, and check that its manager runs.",
    Code.UI_KEY_ON_WORKERS: "Choose a name that it does not cover, with `pyswarm swarm update --ui-domain HOST`.",
    Code.CHALLENGE_FAILED: _challenge_advice,
    Code.WILDCARD_NEEDS_DNS: "Connect its zone with `pyswarm domain dns`, set a command with `pyswarm domain acme "
    "--dns-command PATH`, or use your own certificate.",
    Code.DNS_NOT_PROPAGATED: "Check that these servers get the zone's changes. If they are only slow, give them more "
    "time with `pyswarm domain acme --dns-wait 30m`.",
    Code.DNS_CHALLENGE_HIDES_WILDCARD: "Copy the wildcard's records to {host}, and to used names below it.",
    Code.DNS_SERVERS_UNREACHABLE: "Let the managers reach them on port 53, or wait a fixed time instead with "
    "`pyswarm domain acme --dns-wait 60s`.",
    Code.DNS_PAUSED: f"{TAKE_OVER}.",
    Code.DNS_NO_ADDRESS: "Name a node's public address with `pyswarm node update --label-add pyswarm.dns=IP NODE`. "
    "In a private network, use `pyswarm domain dns --private-addresses`.",
    Code.DNS_PROVIDER_FAILED: "pyswarm keeps trying. If the credentials or the provider's address have changed, run "
    "`pyswarm domain dns --secret-file FILE`.",
    Code.DNS_PROVIDER_HARMFUL: "Move the zone to a tested provider (see `pyswarm domain dns --help`), or keep its "
    "records yourself and run `pyswarm domain dns --off`.",
    Code.DNS_ADDRESSES_HARMFUL: "Move the zone to a tested provider (see `pyswarm domain dns --help`), or keep its "
    "addresses yourself and use --certificates-only.",
    Code.DNS_PROVIDER_UNTESTED: "To accept that risk, run `pyswarm domain dns` with --allow-untested.",
    Code.DNS_RECORDS_LOST: "If someone else made that change, run `pyswarm domain dns --resume`. Otherwise restore "
    "the records, and use another provider.",
    Code.DNS_STOPPED: "`pyswarm domain dns` shows the cause.",
    Code.DNS_FOREIGN_RECORDS: "To point {host} only at this cluster, run `pyswarm domain dns --take-over '{name}'`.",
    Code.DNS_UNKNOWN_SETTINGS: "If they are plain records, hand them over by adding the TXT record {marker} with the "
    "text `{content}`.",
    Code.DNS_OTHER_CLUSTER: "Remove the domain from that cluster. Or delete the TXT record {marker}, and run "
    "`pyswarm domain dns --take-over '{name}'`.",
    Code.DNS_BLOCKED: "Remove it at the DNS provider. To keep the name working meanwhile, replace it there with an A "
    "record, and then run `pyswarm domain dns --take-over '{name}'`.",
    Code.DNS_DELEGATED: "Add the records there. If the same provider has that zone, add it to "
    "`pyswarm domain dns --zone ZONE`.",
    Code.DNS_NAME_IN_USE: "Give that server a name of its own, and point those records at it. Then run "
    "`pyswarm domain dns --take-over '{name}'`.",
    Code.DNS_CHALLENGE_DELEGATED: "pyswarm does not follow it. Remove it if no other program needs it, or use "
    "`pyswarm domain acme --dns-command PATH`.",
    Code.DNS_HIDES_WILDCARD: "Give those names the records that they still need. To go ahead, run "
    "`pyswarm domain dns --take-over '{name}'`.",
    Code.DNS_NO_ANSWER: "Open TCP ports 80 and 443 in the node's firewall.",
    Code.DNS_COMMAND_FAILED: "Check that {command} exists and works on every manager.",
    Code.CA_UNREACHABLE: "Check that the managers can reach the CA, and its URL in `pyswarm domain acme`.",
    Code.CA_UNTRUSTED: "For a private CA, give its root with `pyswarm domain acme --cacert FILE`.",
    Code.CA_NEEDS_BINDING: "Set the account's key with `pyswarm domain acme --eab-key-id ID --eab-secret SECRET`.",
    Code.SECRET_MISSING: "Create the secret with `pyswarm secret create {secret} FILE`.",
    Code.CERTIFICATE_UNUSABLE: "Deploy a secret with a valid certificate for {name} and its key, in PEM.",
    Code.CERTIFICATE_EXPIRING: _expiry_advice,
    Code.CERTIFICATE_EXPIRED: _expiry_advice,
    Code.NODE_CANNOT_ENCRYPT: _INSTALL_WIREGUARD,
    Code.TUNNEL_NO_WIREGUARD: _INSTALL_WIREGUARD,
    Code.TUNNEL_PORT_IN_USE: "Stop the program that `ss -lunp` shows on {node}.",
    Code.TUNNEL_NO_ROUTE: "Give both nodes IPv4 or both IPv6, or give a manager both so that it can relay.",
    Code.TUNNEL_NO_HANDSHAKE: "Allow UDP port {port} in the firewalls of both nodes and of their providers.",
    Code.TUNNEL_NO_RELAY: "Allow UDP port {port} in the firewalls of the managers and of their providers.",
    Code.TUNNEL_LARGE_PACKETS_LOST: "Check the MTU of the links between the nodes.",
    Code.VXLAN_BLOCKED: "Allow UDP port {port} in both directions, in the firewalls of both nodes and of their "
    "providers. If `pyswarm node inspect --pretty NODE` shows an address that the other node cannot reach, leave and "
    "join again with `--data-path-addr`.",
    Code.VXLAN_BEHIND_NAT: "Use WireGuard, which can: `pyswarm swarm update --data-path-encryption always`.",
    Code.OOM_KILLED: _MORE_MEMORY,
    Code.NODE_OUT_OF_MEMORY: _LESS_ON_NODE,
    Code.JOB_WITHOUT_REPLICAS: "Set `replicas` to 1: a scheduled job has tasks only during its runs. "
    "To suspend it, use `pyswarm service pause {name}`.",
    Code.JOB_WITHOUT_NODE: "Compare its placement constraints, platform and reservations with `pyswarm node ls` "
    "and `pyswarm node inspect NODE`.",
    Code.JOB_WITHOUT_DEPENDENCY: "Deploy {service}, or remove it from `depends_on`.",
    Code.RUN_AWAITS_NODE: _RUN_IF_OFF,
    Code.RUN_MAY_OVERLAP: "Bring {node} back. If it is gone permanently, run `pyswarm node rm {node}`.",
    Code.RUN_UNREACHABLE: _RUN_IF_OFF,
    Code.RUN_REPLACED: "Schedule the runs further apart, or set `concurrency: forbid`.",
    Code.RUN_TIMED_OUT: "Check `pyswarm logs {name}`, or raise `x-pyswarm.schedule.timeout`.",
    Code.RUN_BLOCKED: "Check `pyswarm logs {name}`. Set `x-pyswarm.schedule.timeout` to stop runs that hang.",
    Code.RUN_TOO_LATE: _RUN_NOW,
    Code.RUN_DRAINED: _RUN_NOW,
    Code.RUN_LOST: _RUN_NOW,
    Code.RUN_INTERRUPTED: _RUN_NOW,
    Code.COMMAND_NOT_FOUND: _NOT_IN_IMAGE,
    Code.COMMAND_NOT_EXECUTABLE: "The command is not executable. Set its execute bit (`chmod +x`) in the image or "
    "the mounted directory.",
    Code.PROJECT_FILE_CONFLICT: "`keep` leaves the container's version of {path} in place. `replace` delivers the "
    "project's version, and renames the container's to NAME.container-N.",
    Code.VOLUME_DATA_MISSING: "Check the node's disk. If `pyswarm volume ls` shows data on another node, "
    "`pyswarm volume update --node NODE {volume}` starts from it; with the home node, it gives up the missing data. "
    "`pyswarm volume restore {volume}` restores a backup.",
    Code.BIND_SOURCE_MISSING: "Constrain the service to the node that has {source}, or use a volume or a path in "
    "the project. An empty directory on another node would start the service without its data.",
    Code.HEALTH_CHECK_NOT_FOUND: "Add {program} to the image, or change or disable `healthcheck`.",
    Code.HEALTH_CHECK_TIMES_OUT: f"{_MORE_CHECK_TIME} If it hangs, run `pyswarm service update --force {{name}}`.",
    Code.UNHEALTHY: _health_advice,
    Code.FAILS_UNLIKE_OLD_TASKS: "See the error in `pyswarm logs {name}`, fix it and deploy again. If such answers are "
    "expected, give the domain another `check`.",
    Code.DOMAIN_BROKEN: "The cause may be any service that the domain needs: see `pyswarm stack logs {stack}`. If "
    "such answers are expected, give the domain another `check`.",
    Code.REQUESTS_FAIL: _requests_advice,
    Code.CHECK_FAILS: "See the error in `pyswarm logs {name}`. If that answer is expected, give the domain another "
    "`check`.",
    Code.PUBLISHED_PORTS_CLOSED: "Make the application listen on 0.0.0.0 at that port, or correct `ports`. If it "
    "only starts slowly, give it a `healthcheck`.",
    Code.NOT_ACCEPTING: "See `pyswarm logs {name}`. If it only starts slowly, give it a `healthcheck`.",
    Code.PORTS_MISSED: "If it only starts slowly, give it a `healthcheck`.",
    Code.MEMORY_KILLS: _memory_kills_advice,
    Code.NOT_LISTENING: "The task gets requests once it listens on 0.0.0.0:{port}. See `pyswarm service logs {name}`.",
    Code.LISTENS_ON_OTHER_ADDRESS: "Make the application listen on 0.0.0.0:{port}, so that the proxy can reach it.",
    Code.LISTENS_ON_OTHER_PORT: "Set the domain's `port`, or make the application listen on 0.0.0.0:{port}.",
    Code.NOT_SERVING_TLS: "Remove the domain's `protocol: https`. Visitors get HTTPS without it.",
    Code.EXITED_BEFORE_SERVING: "Run the server in the foreground. See `pyswarm service logs {name}`.",
    Code.DISK_FULL: "Free disk space on the node. See `pyswarm system df` and `pyswarm system prune`.",
    Code.EXITED: _exit_advice,
    Code.FINISHING: "If it will not finish, end it with `pyswarm kill {task}`.",
    Code.TASK_FAILED: _ended_early_advice,
}
"""Maps a reason code to the template of the advice that tells users how to fix the problem. The field `{name}` in a
template is the service's name. If several reasons apply, the advice that comes first in this table is shown."""


def _render(template: Template, fields: Fields) -> str:
    return fill(template, fields) if isinstance(template, str) else template(fields)


def text(reason: Reason) -> str:
    """Return the text of a reason, rendered from the template for its code. If the code is unknown because a newer
    version wrote it, return the text that is stored in the reason."""
    template = TEXT.get(reason.code)
    return (reason.text or reason.code) if template is None else _render(template, Fields(reason))


def advised_text(reason: Reason) -> str:
    """Return the stored text of a reason, with its next steps."""
    return with_steps(reason.text, steps_of(reason, text(reason)))


def plain_text(reason: Reason) -> str:
    """Return the text of a reason in the words of a deploy, without task ids and digests."""
    causes = tuple(replace(cause, text=plain_text(cause)) for cause in reason.causes)
    reworded = replace(reason, causes=causes)
    if template := _PLAIN_TEXT.get(reason.code):
        words = _render(template, Fields(reworded))
    else:
        words = str(reason) if causes == reason.causes else text(reworded)
    return with_steps(_DIGEST.sub("", words), steps_of(words, advised_text(reason)))


def advice(*reasons: Reason | None, name: str = "", down_dependency: str = "") -> str:
    """Return advice on how to resolve the problem that `reasons` describe for the service `name`, or "" if there is
    none.

    If several of the reasons or their causes have advice, the one listed first in `ADVICE` is used. A health check
    is not blamed while the service has a `down_dependency`.
    """
    by_code: dict[str, Reason] = {}
    for reason in filter(None, reasons):
        for each in reason.walk():
            by_code.setdefault(each.code, each)
    best = next((code for code in ADVICE if code in by_code), None)
    if down_dependency and best in (Code.UNHEALTHY, Code.HEALTH_CHECK_TIMES_OUT):
        return point_to_dependency(down_dependency)
    remedy = "" if best is None else _render(ADVICE[best], Fields(by_code[best], name=name))
    # The scheduler does not check the constraints of unavailable nodes, so one of them may match.
    if best == Code.CONSTRAINT_UNMET and by_code.keys() & _NODE_LOST:
        return advised(
            t"If a matching node is down, start it, and repeat a failed deploy. Otherwise: {remedy}"
        )
    if best == Code.CONSTRAINT_UNMET and by_code.keys() & _NODE_INACTIVE:
        return advised(t"If a matching node is drained or paused, activate it. Otherwise: {remedy}")
    return remedy
