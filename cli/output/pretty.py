"""`inspect --pretty`: formats objects in Docker's human-friendly layout."""

from collections.abc import Mapping, Sequence

from pyswarm.docker import human
from pyswarm.docker.time_parsing import seconds_text
from pyswarm.objects import Config, Network, Node, Secret, Service
from pyswarm.rules.services.schedule_summary import summarize_schedule
from pyswarm.specs import Autoscale, ContainerSpec, Healthcheck, Resources, ServiceSpec, UpdateConfig
lazy from pyswarm.docker.gotemplate import Time
lazy from pyswarm.plumbing.clock import rfc3339


def _joined(lines: Sequence[str]) -> str:
    """Join lines, and escape the line breaks of the values in them."""
    return "\n".join(line.replace("\n", "\\n") for line in lines)


def _labels(labels: Mapping[str, str], head: str = "Labels:", mark: str = " - ") -> list[str]:
    if not labels:
        return []
    return [head, *(f"{mark}{key}={labels[key]}" for key in sorted(labels))]


def service(found: Service, networks: Mapping[str, Network], now: float) -> str:
    """Format a service, showing its networks by name."""
    spec = found.spec
    lines = [
        "",
        f"ID:\t\t{found.id}",
        f"Name:\t\t{spec.name}",
        *_labels(spec.labels, mark=" "),
        *_mode(found),
    ]
    if schedule := summarize_schedule(found, now):
        lines += [f" {label}:\t{text}" for label, text in schedule.facts(now).items()]
    lines += _update_status(found, now)
    lines += _placement(spec)
    if "job" not in spec.mode.kind:
        lines += _update("UpdateConfig:", "Update", spec.update or UpdateConfig())
        lines += _update("RollbackConfig:", "Rollback", spec.rollback or UpdateConfig())
    lines += _container(spec.task.container)
    lines += _resources(spec)
    if spec.task.networks:
        names = [
            networks[attachment.target].spec.name if attachment.target in networks else attachment.target
            for attachment in spec.task.networks
        ]
        lines.append(f"Networks: {' '.join(names)} ")
    lines.append(f"Endpoint Mode:\t{spec.endpoint.mode}")
    lines += _ports(found)
    if spec.endpoint.ports:
        lines[-1] += " "
    if spec.domains:
        lines += ["Domains:", *(f" {r.address}{' (sign-in)' if r.sign_in else ''}" for r in spec.domains)]
    lines += _healthcheck(spec.task.container.healthcheck)
    return _joined(lines) + "\n\n"


def _autoscale(scale: Autoscale | None) -> list[str]:
    """Return the line with an autoscaled service's replica range and targets, or no line for other services."""
    if scale is None:
        return []
    shares = [
        f"{name} {100 * share:g}%" for name, share in (("cpu", scale.cpu), ("memory", scale.memory)) if share
    ]
    metric = [f"{scale.metric} {scale.target:g}"] if scale.metric and scale.target is not None else []
    return [f" Autoscale:\t{scale.min} to {scale.max}, at {', '.join([*shares, *metric])}"]


def _mode(found: Service) -> list[str]:
    spec, mode = found.spec, found.spec.mode
    if mode.kind == "replicated":
        return ["Service Mode:\tReplicated", f" Replicas:\t{found.replicas}", *_autoscale(spec.autoscale)]
    if mode.kind == "replicated-job":
        return [
            "Service Mode:\tReplicated Job",
            f" Max Concurrent:\t{mode.max_concurrent}",
            f" Total Completions:\t{mode.total_completions}",
        ]
    return [f"Service Mode:\t{'Global' if mode.kind == 'global' else 'Global Job'}"]


def _update_status(found: Service, now: float) -> list[str]:
    status = found.update_status
    if status is None:
        return []
    lines = ["UpdateStatus:", f" State:\t\t{status.state}"]
    if status.started_at:
        lines.append(f" Started:\t{human.ago(status.started_at, now).lower()}")
    if status.completed_at and "completed" in status.state:
        lines.append(f" Completed:\t{human.ago(status.completed_at, now).lower()}")
    return [*lines, f" Message:\t{status.message}"]


def _placement(spec: ServiceSpec) -> list[str]:
    placement = spec.task.placement
    lines = ["Placement:"]
    if placement.constraints:
        lines.append(f" Constraints:\t[{' '.join(placement.constraints)}]")
    if placement.preferences:
        shown = ", ".join(f"spread={preference.spread_descriptor}" for preference in placement.preferences)
        lines.append(f" Preferences:   [{shown}]")
    if placement.max_replicas:
        lines.append(f" Max Replicas Per Node:   {placement.max_replicas}")
    return lines


def _update(head: str, operation: str, config: UpdateConfig) -> list[str]:
    monitor = 5.0 if config.monitor is None else config.monitor
    delay = [f" Delay:\t\t{seconds_text(config.delay)}"] if config.delay else []
    return [
        head,
        f" Parallelism:\t{config.parallelism}",
        *delay,
        f" On failure:\t{config.failure_action}",
        f" Monitoring Period: {seconds_text(monitor)}",
        f" Max failure ratio: {config.max_failure_ratio:g}",
        f" {operation} order:".ljust(20) + config.order,
    ]


def _container(spec: ContainerSpec) -> list[str]:
    lines = ["ContainerSpec:", f" Image:\t\t{spec.image}"]
    if spec.command:
        lines.append(f" Command:\t{' '.join(spec.command)} ")
    if spec.args:
        lines.append(f" Args:\t\t{' '.join(spec.args)} ")
    if spec.env:
        lines.append(f" Env:\t\t{' '.join(spec.env)} ")
    if spec.dir:
        lines.append(f" Dir:\t\t{spec.dir}")
    if spec.init is not None:
        lines.append(f" Init:\t\t{'true' if spec.init else 'false'}")
    if spec.user:
        lines.append(f" User: {spec.user}")
    if spec.mounts:
        lines.append("Mounts:")
    for mount in spec.mounts:
        lines += [
            f" Target:\t{mount.target}",
            f"  Source:\t{mount.source or mount.project_path}",
            f"  ReadOnly:\t{'true' if mount.read_only else 'false'}",
            f"  Type:\t\t{mount.type}",
        ]
    for head, refs in (("Configs:", spec.configs), ("Secrets:", spec.secrets)):
        if refs:
            lines.append(head)
        for ref in refs:
            lines += [f" Target:\t{ref.target}", f"  Source:\t{ref.source_name}"]
    return lines


def _resources(spec: ServiceSpec) -> list[str]:
    def amounts(head: str, amount: Resources) -> list[str]:
        lines = [f"  CPU:\t\t{amount.nano_cpus / 1e9:g}"] if amount.nano_cpus else []
        lines += [f"  Memory:\t{human.binary_size(amount.memory)}"] if amount.memory else []
        return [head, *lines] if lines else []

    resources = spec.task.resources
    inside = amounts(" Reservations:", resources.reservations) + amounts(" Limits:", resources.limits)
    return ["Resources:", *inside]


def _ports(found: Service) -> list[str]:
    ports = found.endpoint.ports if found.endpoint else found.spec.endpoint.ports
    lines = ["Ports:"] if ports else []
    for port in ports:
        lines += [
            f" PublishedPort = {port.published_port}",
            f"  Protocol = {port.protocol}",
            f"  TargetPort = {port.target_port}",
            f"  PublishMode = {port.publish_mode}",
        ]
    return lines


def _healthcheck(check: Healthcheck | None) -> list[str]:
    if check is None:
        return []
    *tests, last_test = [f"\t Test = {word}" for word in check.test] or [""]
    return [
        " Healthcheck:",
        f"  Interval = {seconds_text(check.interval or 0)}",
        f"  Retries = {check.retries or 0}",
        f"  StartPeriod =\t{seconds_text(check.start_period or 0)}",
        f"  Timeout =\t{seconds_text(check.timeout or 0)}",
        *(["  Tests:", *tests, f"{last_test} "] if check.test else []),
    ]


def _other_addresses(member: Node) -> list[str]:
    """Return a line for each kind of address that differs from the advertised one."""
    addresses = {
        "Local": member.data_path_addr,
        "Observed": member.addresses.observed,
        "External": ", ".join(member.external_addrs),
        "Learned": ", ".join(member.learned_addrs),
    }
    return [
        f" {kind + ' Address:':22}\t{text}"
        for kind, text in addresses.items()
        if text not in ("", member.status.addr)
    ]


def node(found: Node) -> str:
    """Format a node."""
    description = found.description
    lines = [f"ID:\t\t\t{found.id}", *([f"Name:\t\t\t{found.spec.name}"] if found.spec.name else [])]
    lines += _labels(found.spec.labels)
    lines += [
        f"Hostname:              \t{description.hostname}",
        f"Joined at:             \t{_format_time(found.meta.created_at)}",
        "Status:",
        f" State:\t\t\t{found.status.state.name.capitalize()}",
        *([f" Message:              \t{found.status.message}"] if found.status.message else []),
        f" Availability:         \t{found.spec.availability.capitalize()}",
        f" Address:\t\t{found.status.addr}",
        *_other_addresses(found),
    ]
    if found.manager_status is not None:
        manager = found.manager_status
        lines += [
            "Manager Status:",
            f" Address:\t\t{manager.addr}",
            f" Raft Status:\t\t{manager.reachability.capitalize()}",
            f" Leader:\t\t{'Yes' if manager.leader else 'No'}",
        ]
    platform = description.platform
    lines += [
        "Platform:",
        f" Operating System:\t{platform.os}",
        f" Architecture:\t\t{platform.architecture}",
        "Resources:",
        f" CPUs:\t\t\t{description.resources.nano_cpus // 1_000_000_000}",
        f" Memory:\t\t{human.binary_size(description.resources.memory)}",
    ]
    lines += _plugins(found)
    lines.append(f"Engine Version:\t\t{description.engine_version}")
    lines += _labels(description.engine_labels, "Engine Labels:")
    if description.root_ca:
        lines += ["TLS Info:", " TrustRoot:", *description.root_ca.splitlines()]
    return _joined(lines) + "\n"


def _plugins(found: Node) -> list[str]:
    kinds: dict[str, list[str]] = {}
    for plugin in sorted(found.description.plugins):
        kind, _, name = plugin.partition("/")
        kinds.setdefault(kind, []).append(name)
    return ["Plugins:", *(f" {kind}:\t\t{', '.join(kinds[kind])}" for kind in sorted(kinds))] if kinds else []


def _format_time(stamp: float) -> str:
    """Format a time as Docker's pretty output does: `2026-01-02 03:04:05.123 +0000 utc`."""
    return Time(rfc3339(stamp)).shown().replace("UTC", "utc")


def secret(found: Secret) -> str:
    """Format a secret, without its data."""
    driver = found.spec.driver.name if found.spec.driver else ""
    return _payload(found, " " * 14, [f"Driver:{' ' * 12}{driver}"], " " * 8)


def _payload(found: Secret | Config, gap: str, extra: Sequence[str], before_time: str) -> str:
    """Format the fields that secrets and configs share. Docker aligns the two kinds differently, hence the spacing
    arguments."""
    lines = [
        f"ID:{gap}{found.id}",
        f"Name:{gap}{found.spec.name}",
        *_labels(found.spec.labels),
        *extra,
        f"Created at:{before_time}{_format_time(found.meta.created_at)}",
        f"Updated at:{before_time}{_format_time(found.meta.updated_at)}",
    ]
    return _joined(lines) + "\n"


def config(found: Config) -> str:
    """Format a config, including its data."""
    data = found.spec.data.decode(errors="replace")
    return _payload(found, "\t\t\t", [], f"{' ' * 12}\t") + f"Data:\n{data}\n"
