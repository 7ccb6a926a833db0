"""The flags of `service create` and `service update`, and how they change a spec. Does no I/O except reading env files.

`apply` serves both commands: creating a service is updating a blank spec. A flag that was not given is None (or an
empty tuple) and changes nothing."""

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, cast

import click

from cli.completers import complete
from cli.lazy import option_set
from cli.parsing import domains, values
from cli.parsing.parameters import DURATION, Parsed
from pyswarm.errors import Invalid
from pyswarm.rules.containers import capabilities
from pyswarm.specs import (
    ContainerSpec,
    Driver,
    EndpointSpec,
    Healthcheck,
    NetworkAttachmentSpec,
    Placement,
    ResourceRequirements,
    RestartPolicy,
    Route,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
    attached,
    attachments,
    overlapping_updates,
)

if TYPE_CHECKING:
    from pyswarm.objects import Kind


@dataclass(frozen=True, slots=True)
class _List:
    """A repeatable flag: `--NAME` for create, `--NAME-add` and `--NAME-rm` for update."""

    name: str
    item: str
    """What one value of the flag is, for help texts: `a DNS option`."""
    short: str = ""
    of: Kind | None = None
    """The kind of object that the flag's values name, for shell completion."""
    syntax: str = ""
    """The format of a value that is added, for help texts."""

    @property
    def add_help(self) -> str:
        return f"Add {self.item}" + (f" ({self.syntax})" if self.syntax else "")

    def option(self, *names: str, help: str) -> Callable[[Any], Any]:
        """Return the click option for one form of this flag: `--NAME`, `--NAME-add` or `--NAME-rm`."""
        return click.option(
            *names, multiple=True, help=help, shell_complete=complete(self.of) if self.of else None
        )


LISTS = (
    _List("config", "a config that is mounted in the containers", of="config"),
    _List("constraint", "a placement constraint"),
    _List("container-label", "a container label"),
    _List("dns", "a custom DNS server"),
    _List("dns-option", "a DNS option"),
    _List("dns-search", "a DNS search domain"),
    _List("domain", "a domain that is served over HTTPS", syntax="HOST[/PATH][,port=N][,OPTION=VALUE...]"),
    _List("env", "an environment variable", "-e"),
    _List("generic-resource", "a reservation of a user-defined resource, such as a GPU"),
    _List("group", "a supplementary group of the container's user"),
    _List("host", "an entry in the containers' /etc/hosts", syntax="host:ip"),
    _List("label", "a service label", "-l"),
    _List("mount", "a volume, bind or tmpfs mount"),
    _List("network", "a network attachment", of="network"),
    _List("placement-pref", "a placement preference"),
    _List("publish", "a published port", "-p"),
    _List("secret", "a secret that is mounted in the containers", of="secret"),
    _List("sysctl", "a kernel parameter (sysctl)"),
    _List("ulimit", "a resource limit (ulimit)"),
)


BYTES = Parsed("bytes", values.size)
CPUS = Parsed("decimal", values.cpus)
_COUNT = click.IntRange(min=0)


def _scalars[Command: Callable[..., Any]]() -> list[Callable[[Command], Command]]:
    """Return the options that `service create` and `service update` share."""
    option = click.option
    update: list[Callable[[Any], Any]] = []
    for kind in ("update", "rollback"):
        actions = ("pause", "continue", "rollback") if kind == "update" else ("pause", "continue")
        update += [
            option(f"--{kind}-delay", type=DURATION, help=f"Delay between task {kind}s (default 0s)"),
            option(
                f"--{kind}-failure-action",
                type=click.Choice(actions),
                help=f"Action on {kind} failure (default pause)",
            ),
            option(
                f"--{kind}-max-failure-ratio",
                type=float,
                help=f"Failure rate to tolerate during {kind}s (default 0)",
            ),
            option(
                f"--{kind}-monitor",
                type=DURATION,
                help=f"Duration after each task {kind} to monitor for failure (default 5s)",
            ),
            option(
                f"--{kind}-order",
                type=click.Choice(("start-first", "stop-first")),
                help=f"Whether {kind}s first stop the old task or start the new one (default stop-first)",
            ),
            option(
                f"--{kind}-parallelism",
                type=_COUNT,
                help=f"Maximum number of tasks that {kind}s replace at the same time, 0 for all (default 1)",
            ),
        ]
    return [
        option("--cap-add", multiple=True, help="Add Linux capabilities"),
        option("--cap-drop", multiple=True, help="Drop Linux capabilities"),
        option("--credential-spec", hidden=True),
        option("-d", "--detach/--no-detach", default=False, help="Do not wait for the service to converge"),
        option("--endpoint-mode", type=click.Choice(("vip", "dnsrr")), help="Endpoint mode (default vip)"),
        option("--entrypoint", help="Overwrite the default ENTRYPOINT of the image"),
        option("--health-cmd", help="Command to run to check health"),
        option("--health-interval", type=DURATION, help="Time between health checks"),
        option("--health-retries", type=_COUNT, help="Consecutive failures needed to report unhealthy"),
        option(
            "--health-start-interval",
            type=DURATION,
            help=("Time between health checks during the start period"),
        ),
        option(
            "--health-start-period",
            type=DURATION,
            help=("Time for the container to start before failed health checks count"),
        ),
        option("--health-timeout", type=DURATION, help="Maximum time to allow one health check to run"),
        option("--hostname", help="Container hostname"),
        option("--init/--no-init", default=None, help="Use an init inside each container to reap processes"),
        option("--isolation", hidden=True),
        option("--limit-cpu", type=CPUS, help="Limit CPUs"),
        option("--limit-memory", type=BYTES, help="Limit memory"),
        option("--limit-pids", type=_COUNT, help="Limit maximum number of processes (default 0 = unlimited)"),
        option("--log-driver", help="Logging driver for the service"),
        option("--log-opt", multiple=True, help="Logging driver options"),
        option(
            "--max-concurrent",
            type=_COUNT,
            help="Number of job tasks to run concurrently (default equal to --replicas)",
        ),
        option("--no-healthcheck/--with-healthcheck", default=False, help="Disable the image's HEALTHCHECK"),
        option("--no-resolve-image", is_flag=True, help="Do not pin the image to its digest"),
        option("--oom-score-adj", type=click.IntRange(-1000, 1000), help="Tune host's OOM preferences"),
        option("-q", "--quiet", is_flag=True, help="Suppress progress output"),
        option("--read-only/--no-read-only", default=None, help="Mount the root filesystem as read only"),
        option("--replicas", type=_COUNT, help="Number of tasks"),
        option(
            "--replicas-max-per-node",
            type=_COUNT,
            help="Maximum number of tasks per node (default 0 = unlimited)",
        ),
        option("--reserve-cpu", type=CPUS, help="Reserve CPUs"),
        option("--reserve-memory", type=BYTES, help="Reserve memory"),
        option(
            "--restart-condition",
            type=click.Choice(("none", "on-failure", "any")),
            help="When to restart (default any; on-failure for jobs)",
        ),
        option("--restart-delay", type=DURATION, help="Delay between restart attempts (default 5s)"),
        option("--restart-max-attempts", type=_COUNT, help="Maximum number of restarts before giving up"),
        option("--restart-window", type=DURATION, help="Window used to evaluate the restart policy"),
        *update,
        option(
            "--stop-grace-period",
            type=DURATION,
            help="Time to wait before force killing a container (default 10s)",
        ),
        option("--stop-signal", help="Signal to stop the container"),
        option("--timeout", type=DURATION, help="Give up waiting after this time, with exit code 1"),
        option("-t", "--tty/--no-tty", default=None, help="Allocate a pseudo-TTY"),
        option("-u", "--user", help="Username or UID (format: <name|uid>[:<group|gid>])"),
        option(
            "--with-registry-auth", is_flag=True, help="Send registry authentication details to the agents"
        ),
        option("-w", "--workdir", help="Working directory inside the container"),
    ]


def create_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add all options of `service create` to a command."""
    modes = ("replicated", "global", "replicated-job", "global-job")
    lists = [
        each.option(
            *([each.short] if each.short else []),
            f"--{each.name}",
            f"{each.name.replace('-', '_')}_add",
            help=each.add_help,
        )
        for each in LISTS
    ]
    extra = [
        click.option("--env-file", multiple=True, help="Read in a file of environment variables"),
        click.option("--mode", type=click.Choice(modes), default="replicated", help="Service mode"),
        click.option("--name", default="", help="Service name"),
    ]
    return option_set(*lists, *extra, *_scalars())(command)


def update_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add all options of `service update` to a command."""
    lists: list[Callable[[Any], Any]] = []
    for each in LISTS:
        aliases = ("--domain",) if each.name == "domain" else ()
        lists.append(each.option(f"--{each.name}-add", *aliases, help=each.add_help))
        lists.append(each.option(f"--{each.name}-rm", help=f"Remove {each.item}"))
    extra = [
        click.option("--args", help="Service command args"),
        click.option("--force", is_flag=True, help="Force update even if no changes require it"),
        click.option("--image", help="Service image tag"),
        click.option("--rollback", is_flag=True, help="Rollback to previous specification"),
    ]
    return option_set(*lists, *extra, *_scalars())(command)


class Flags:
    """The options of one command line: `flags["limit_cpu"]`, None or () when not given."""

    def __init__(self, given: Mapping[str, Any]) -> None:
        self._given = given

    def __getitem__(self, name: str) -> Any:
        return self._given.get(name)

    def adding(self, name: str) -> tuple[str, ...]:
        return self._given.get(f"{name}_add") or ()

    def removing(self, name: str) -> tuple[str, ...]:
        return self._given.get(f"{name}_rm") or ()

    def changed(self, fields: Mapping[str, str]) -> dict[str, Any]:
        """Return keyword arguments for `dataclasses.replace`: the spec attribute and new value for each flag
        that was given.
        """
        return {field: self[flag] for field, flag in fields.items() if self[flag] is not None}


def apply(
    spec: ServiceSpec,
    given: Mapping[str, Any],
    environ: Mapping[str, str],
    network_ids: Mapping[str, str] | None = None,
) -> ServiceSpec:
    """Return `spec` with the flags applied. `environ` supplies the value of a bare `--env NAME`. `network_ids` maps
    network names to ids, to match attachments that the spec stores by id. Raises Invalid."""
    flags = Flags(given)
    ids = network_ids or {}
    mode = _mode(spec.mode, flags)
    changed = replace(
        spec,
        name=flags["name"] or spec.name,
        labels=_labels(spec.labels, flags, "label"),
        task=_run_once(_task(spec.task, flags, environ, ids), mode, flags),
        mode=mode,
        update=_update(spec.update, flags, "update"),
        rollback=_update(spec.rollback, flags, "rollback"),
        endpoint=_endpoint(spec.endpoint, flags),
        domains=_domains(spec.domains, flags),
    )
    if spec.domains:
        return changed
    update, rollback = (
        config is None and flags[f"{kind}_order"] is None
        for kind, config in (("update", spec.update), ("rollback", spec.rollback))
    )
    return overlapping_updates(changed, update=update, rollback=rollback)


def _domains(routes: Sequence[Route], flags: Flags) -> tuple[Route, ...]:
    removed = [domains.address(text) for text in flags.removing("domain")]
    if unknown := sorted(set(removed) - {route.address for route in routes}):
        raise Invalid(t"the service has no domain {unknown[0]}: see `pyswarm domain ls`")
    added = [domains.route(text) for text in flags.adding("domain")]
    return _merged(routes, added, removed, lambda route: route.address)


def _run_once(task: TaskSpec, mode: ServiceMode, flags: Flags) -> TaskSpec:
    """Make `on-failure` the default restart condition of a job, so that a completed task is not run again."""
    if not mode.kind.endswith("-job") or flags["restart_condition"] or task.restart.condition != "any":
        return task
    return replace(task, restart=replace(task.restart, condition="on-failure"))


def _without[T](items: Sequence[T], removed: Sequence[str], key: Callable[[T], str]) -> tuple[T, ...]:
    return tuple(item for item in items if key(item) not in removed)


def _merged[T](
    items: Sequence[T], added: Sequence[T], removed: Sequence[str], key: Callable[[T], str]
) -> tuple[T, ...]:
    """Return `items` with `added` appended. An existing item is dropped if its key is in `removed`, or if an added item
    has the same key."""
    keys = [key(item) for item in added]
    return (*_without(items, [*removed, *keys], key), *added)


def _changed_strings(items: Sequence[str], flags: Flags, name: str) -> tuple[str, ...]:
    """Apply the add and remove flags to a list of strings, keeping order and dropping duplicates."""
    kept = [item for item in items if item not in flags.removing(name)]
    return tuple(dict.fromkeys([*kept, *flags.adding(name)]))


def _labels(labels: Mapping[str, str], flags: Flags, name: str) -> Mapping[str, str]:
    if not flags.adding(name) and not flags.removing(name):
        return labels
    kept = {key: value for key, value in labels.items() if key not in flags.removing(name)}
    return {**kept, **values.pairs(flags.adding(name))}


# ------------------------------------------------------------------------------------------- the task


def _task(spec: TaskSpec, flags: Flags, environ: Mapping[str, str], ids: Mapping[str, str]) -> TaskSpec:
    log = spec.log_driver
    if flags["log_driver"] is not None or flags["log_opt"]:
        name = flags["log_driver"] if flags["log_driver"] is not None else (log.name if log else "")
        log = Driver(name=name, options=values.pairs(flags["log_opt"] or ()))
    task = replace(
        spec,
        container=_container(spec.container, flags, environ),
        resources=_resources(spec.resources, flags),
        restart=_restart(spec.restart, flags),
        placement=_placement(spec.placement, flags),
        log_driver=log,
    )
    return attached(task, _networks(attachments(spec), flags, ids))


_CONTAINER_TEXTS = {
    "hostname": "hostname",
    "dir": "workdir",
    "user": "user",
    "isolation": "isolation",
    "init": "init",
    "tty": "tty",
    "read_only": "read_only",
    "stop_signal": "stop_signal",
    "stop_grace_period": "stop_grace_period",
    "oom_score_adj": "oom_score_adj",
}


def _container(spec: ContainerSpec, flags: Flags, environ: Mapping[str, str]) -> ContainerSpec:
    if flags["credential_spec"]:
        raise Invalid("--credential-spec is for Windows containers, which pyswarm does not run")
    cap_add, cap_drop = _capabilities(spec, flags)
    return replace(
        spec,
        **flags.changed(_CONTAINER_TEXTS),
        image=values.tagged(flags["image"]) if flags["image"] else spec.image,
        command=_command(spec.command, flags["entrypoint"]),
        args=_arguments(spec.args, flags),
        env=_env(spec.env, flags, environ),
        labels=_labels(spec.labels, flags, "container_label"),
        groups=_changed_strings(spec.groups, flags, "group"),
        dns_nameservers=_changed_strings(spec.dns_nameservers, flags, "dns"),
        dns_search=_changed_strings(spec.dns_search, flags, "dns_search"),
        dns_options=_changed_strings(spec.dns_options, flags, "dns_option"),
        hosts=_hosts(spec.hosts, flags),
        mounts=_merged(
            spec.mounts,
            [values.mount(text) for text in flags.adding("mount")],
            flags.removing("mount"),
            lambda mount: mount.target,
        ),
        secrets=_files(spec.secrets, flags, "secret"),
        configs=_files(spec.configs, flags, "config"),
        sysctls=_labels(spec.sysctls, flags, "sysctl"),
        ulimits=_merged(
            spec.ulimits,
            [values.ulimit(text) for text in flags.adding("ulimit")],
            flags.removing("ulimit"),
            lambda limit: limit.name,
        ),
        cap_add=cap_add,
        cap_drop=cap_drop,
        healthcheck=_health(spec.healthcheck, flags),
    )


def _command(command: tuple[str, ...] | None, entrypoint: str | None) -> tuple[str, ...] | None:
    if entrypoint is None:
        return command
    return tuple(_split(entrypoint)) or None


def _split(text: str) -> list[str]:
    try:
        return shlex.split(text)
    except ValueError as error:
        raise Invalid(f"cannot split the command into arguments: {error}") from None


def _arguments(args: tuple[str, ...] | None, flags: Flags) -> tuple[str, ...] | None:
    """Return the container's arguments. Update takes them as one `--args` string; create takes them after the image."""
    if flags["arguments"]:
        return tuple(flags["arguments"])
    if flags["args"] is None:
        return args
    return tuple(_split(flags["args"])) or None


def _env(env: tuple[str, ...], flags: Flags, environ: Mapping[str, str]) -> tuple[str, ...]:
    added = values.environment(flags.adding("env"), flags["env_file"] or (), environ)
    found = {entry.partition("=")[0]: entry for entry in (*env, *added)}
    return tuple(entry for name, entry in found.items() if name not in flags.removing("env"))


def _hosts(hosts: tuple[str, ...], flags: Flags) -> tuple[str, ...]:
    removed = [text.partition(":") for text in flags.removing("host")]
    kept = tuple(
        line
        for line in hosts
        if not any(
            name in line.split()[1:] and (not address or line.split()[0] == address)
            for name, _, address in removed
        )
    )
    return (*kept, *(values.host(text) for text in flags.adding("host")))


def _files(refs: tuple[Any, ...], flags: Flags, kind: str) -> tuple[Any, ...]:
    """Apply the add and remove flags to a service's secrets or configs.

    A removal matches the source name, and an addition replaces a reference with the same target.
    """
    kept = tuple(ref for ref in refs if ref.source_name not in flags.removing(kind))
    added = values.references(flags.adding(kind), kind)
    targets = [ref.target for ref in added]
    return (*(ref for ref in kept if ref.target not in targets), *added)


def _capabilities(spec: ContainerSpec, flags: Flags) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the new (cap_add, cap_drop). As in `docker service update`, adding a dropped capability undoes the drop,
    and vice versa."""
    if not flags["cap_add"] and not flags["cap_drop"]:
        return spec.cap_add, spec.cap_drop
    adding = [capabilities.spelled(name) for name in flags["cap_add"] or ()]
    dropping = [capabilities.spelled(name) for name in flags["cap_drop"] or ()]
    add, drop = set(spec.cap_add), set(spec.cap_drop)
    if "RESET" in (name.removeprefix("CAP_") for name in adding):
        add, adding = set(), [name for name in adding if name != "CAP_RESET"]
    if "RESET" in (name.removeprefix("CAP_") for name in dropping):
        drop, dropping = set(), [name for name in dropping if name != "CAP_RESET"]
    undone = {name for name in adding if name in drop}
    add |= {name for name in adding if name not in undone}
    drop -= undone
    undone = {name for name in dropping if name in spec.cap_add and name not in adding}
    drop |= {name for name in dropping if name not in undone}
    add -= undone
    return tuple(sorted(add - drop)), tuple(sorted(drop))


_HEALTH = {
    "interval": "health_interval",
    "timeout": "health_timeout",
    "retries": "health_retries",
    "start_period": "health_start_period",
    "start_interval": "health_start_interval",
}


def _health(check: Healthcheck | None, flags: Flags) -> Healthcheck | None:
    changed = flags.changed(_HEALTH)
    if flags["no_healthcheck"]:
        if changed or flags["health_cmd"] is not None:
            raise Invalid("--no-healthcheck conflicts with --health-* options")
        return Healthcheck(test=("NONE",))
    if flags["health_cmd"] is not None:
        changed["test"] = ("CMD-SHELL", flags["health_cmd"]) if flags["health_cmd"] else ()
    if not changed:
        return check
    base = check or Healthcheck()
    if base.test == ("NONE",) and "test" not in changed:
        base = Healthcheck()
    return replace(base, **changed)


def _resources(resources: ResourceRequirements, flags: Flags) -> ResourceRequirements:
    limits = replace(
        resources.limits,
        **flags.changed({"nano_cpus": "limit_cpu", "memory": "limit_memory", "pids": "limit_pids"}),
    )
    kinds = [text.partition("=")[0] for text in flags.removing("generic_resource")]
    reservations = replace(
        resources.reservations,
        **flags.changed({"nano_cpus": "reserve_cpu", "memory": "reserve_memory"}),
        generic=_merged(
            resources.reservations.generic,
            values.generic_resources(flags.adding("generic_resource")),
            kinds,
            lambda item: item.kind,
        ),
    )
    return replace(resources, limits=limits, reservations=reservations)


def _restart(policy: RestartPolicy, flags: Flags) -> RestartPolicy:
    fields = {
        "condition": "restart_condition",
        "delay": "restart_delay",
        "max_attempts": "restart_max_attempts",
        "window": "restart_window",
    }
    changed = flags.changed(fields)
    if changed:
        changed.setdefault("delay", 5.0 if policy.delay is None else policy.delay)
    return replace(policy, **changed)


def _placement(placement: Placement, flags: Flags) -> Placement:
    added = [values.preference(text) for text in flags.adding("placement_pref")]
    removed = [values.preference(text) for text in flags.removing("placement_pref")]
    kept = tuple(each for each in placement.preferences if each not in removed)
    return replace(
        placement,
        constraints=_changed_strings(placement.constraints, flags, "constraint"),
        preferences=(*kept, *added),
        **flags.changed({"max_replicas": "replicas_max_per_node"}),
    )


def _networks(
    networks: tuple[NetworkAttachmentSpec, ...], flags: Flags, ids: Mapping[str, str]
) -> tuple[NetworkAttachmentSpec, ...]:
    def key(attachment: NetworkAttachmentSpec) -> str:
        return ids.get(attachment.target, attachment.target)

    added = [values.network(text) for text in flags.adding("network")]
    before = {key(attachment) for attachment in networks}
    for attachment in added:
        if key(attachment) in before and key(attachment) not in {
            ids.get(n, n) for n in flags.removing("network")
        }:
            raise Invalid(f"service is already attached to network {attachment.target}")
    removed = [ids.get(name, name) for name in flags.removing("network")]
    return _merged(networks, added, removed, key)


# ------------------------------------------------------------------------------------------- the service


def _mode(mode: ServiceMode, flags: Flags) -> ServiceMode:
    kind = flags["mode"] or mode.kind
    replicas, concurrent = flags["replicas"], flags["max_concurrent"]
    if kind in ("global", "global-job"):
        if replicas is not None:
            raise Invalid("replicas can only be used with replicated or replicated-job mode")
        if concurrent is not None:
            raise Invalid("max-concurrent can only be used with replicated-job mode")
        if flags["replicas_max_per_node"]:
            raise Invalid("replicas-max-per-node can only be used with replicated or replicated-job mode")
        return replace(mode, kind=kind)
    if kind == "replicated":
        if concurrent is not None:
            raise Invalid("max-concurrent can only be used with replicated-job mode")
        return replace(mode, kind=kind, replicas=mode.replicas if replicas is None else replicas)
    total = replicas if replicas is not None else mode.total_completions
    if concurrent is None:
        creating = flags["mode"] is not None
        concurrent = total if creating else mode.max_concurrent
    return replace(mode, kind=kind, total_completions=total, max_concurrent=concurrent)


def _update(config: UpdateConfig | None, flags: Flags, kind: str) -> UpdateConfig | None:
    names = ("parallelism", "delay", "failure_action", "monitor", "max_failure_ratio", "order")
    changed = flags.changed({name: f"{kind}_{name}" for name in names})
    if not changed:
        return config
    ratio = changed.get("max_failure_ratio", 0.0)
    if not 0 <= ratio <= 1:
        raise Invalid(f"--{kind}-max-failure-ratio {ratio} must be between 0 and 1")
    if "order" in changed:
        changed = {**changed, "explicit_order": changed["order"] == "start-first"}
    return replace(config or UpdateConfig(monitor=5.0), **changed)


def _endpoint(endpoint: EndpointSpec, flags: Flags) -> EndpointSpec:
    added = [port for text in flags.adding("publish") for port in values.ports(text)]
    removed = [_target(text) for text in flags.removing("publish")]
    kept = tuple(
        port
        for port in endpoint.ports
        if (port.target_port, port.protocol) not in removed and port not in added
    )
    mode = cast("Any", flags["endpoint_mode"] or endpoint.mode)
    return replace(endpoint, mode=mode, ports=(*kept, *added))


def _target(text: str) -> tuple[int, str]:
    """Parse a `--publish-rm` value (`80`, `80/udp` or a full port spec) into the target port and protocol to remove."""
    port = values.ports(text)[0]
    return port.target_port, port.protocol
