"""Converts single attributes of a Compose service, such as `restart`, to their values in a service spec. These
conversions do not depend on the rest of the project."""

from collections.abc import Mapping, Sequence
from typing import Literal, cast

from compose import model
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.specs import (
    BACKUP_KEYS,
    POINT_IN_TIME,
    Autoscale,
    BackupSpec,
    BlkioDevice,
    Canary,
    CronSchedule,
    DeviceRequest,
    Driver,
    GenericResource,
    Healthcheck,
    Hook,
    Placement,
    Platform,
    PortConfig,
    PreStartHook,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    SpreadPreference,
    Ulimit,
    UpdateConfig,
    VolumeSpec,
)


def count(service: model.Service) -> int:
    """Return the number of tasks that a service requests."""
    replicas = service.deploy.replicas if service.deploy is not None else None
    return next((each for each in (replicas, service.scale) if each is not None), 1)


def single(service: model.Service) -> bool:
    """Return whether a service has at most one task at a time."""
    return count(service) <= 1 and not (
        service.deploy is not None and service.deploy.mode.startswith("global")
    )


def published(text: str) -> range:
    """Return the host ports in a port's `published` value, such as `8080` or `8080-8089`. Port 0 means that the
    managers choose a port.

    As in `docker stack deploy`, every port of a range forwards to the same container port.
    """
    first, _, last = text.partition("-")
    return range(int(first or "0"), int(last or first or "0") + 1)


def port(port: model.Port, published: int) -> PortConfig:
    return PortConfig(
        target_port=port.target,
        published_port=published,
        protocol=cast(Literal["tcp", "udp", "sctp"], port.protocol),
        publish_mode=cast(Literal["ingress", "host"], port.mode),
        name=port.name,
        host_ip="" if port.host_ip in ("0.0.0.0", "::") else port.host_ip,
        app_protocol=port.app_protocol,
    )


def compose_restart(restart: str, once: bool, job: bool) -> RestartPolicy:
    """Convert Compose's `restart` to a policy. The default is `any`, or `on-failure` for a service that should run
    once."""
    name, _, attempts = restart.partition(":")
    if name == "no":
        return RestartPolicy(condition="none")
    if name == "on-failure":
        return RestartPolicy(condition="on-failure", max_attempts=int(attempts or "0"))
    if job or (once and not name):
        return RestartPolicy(condition="on-failure")
    return RestartPolicy(condition="any")


def placement(service: model.Service, deploy: model.Deploy, extra: model.Pyswarm) -> Placement:
    platforms: tuple[Platform, ...] = ()
    if service.platform:
        system, _, rest = service.platform.partition("/")
        architecture = rest.partition("/")[0]  # nodes report no variant, such as `v8` in `linux/arm64/v8`
        platforms = (Platform(os=system, architecture=architecture),)
    return Placement(
        constraints=tuple(deploy.placement.constraints),
        preferences=tuple(
            SpreadPreference(spread_descriptor=preference.spread)
            for preference in deploy.placement.preferences
            if preference.spread
        ),
        max_replicas=deploy.placement.max_replicas_per_node,
        platforms=platforms,
        strategy=extra.placement_strategy,
    )


def _nano(cpus: float) -> int:
    return round(cpus * 1_000_000_000)


def resources(service: model.Service, deploy: model.Deploy) -> ResourceRequirements:
    limits, reservations = deploy.resources.limits, deploy.resources.reservations
    memory = limits.memory or service.mem_limit
    blkio = service.blkio_config or model.Blkio()
    return ResourceRequirements(
        limits=Resources(
            nano_cpus=_nano(limits.cpus or service.cpus or service.cpu_count),
            memory=memory,
            pids=max(limits.pids or service.pids_limit, 0),
        ),
        reservations=Resources(
            nano_cpus=_nano(reservations.cpus),
            memory=reservations.memory,
            generic=tuple(
                GenericResource(
                    kind=resource.discrete_resource_spec.kind, value=resource.discrete_resource_spec.value
                )
                for resource in reservations.generic_resources
            ),
        ),
        swap=_swap(service.memswap_limit, memory),
        swappiness=service.mem_swappiness,
        cpu_shares=service.cpu_shares,
        cpu_period=service.cpu_period,
        cpu_quota=service.cpu_quota,
        cpu_rt_period=service.cpu_rt_period,
        cpu_rt_runtime=service.cpu_rt_runtime,
        cpuset_cpus=service.cpuset,
        blkio_weight=blkio.weight,
        blkio_weight_device=tuple(
            BlkioDevice(path=device.path, value=device.weight) for device in blkio.weight_device
        ),
        blkio_read_bps=_rates(blkio.device_read_bps),
        blkio_write_bps=_rates(blkio.device_write_bps),
        blkio_read_iops=_rates(blkio.device_read_iops),
        blkio_write_iops=_rates(blkio.device_write_iops),
        memory_low=service.mem_reservation,
    )


def _rates(limits: Sequence[model.BlkioLimit]) -> tuple[BlkioDevice, ...]:
    return tuple(BlkioDevice(path=limit.path, value=limit.rate) for limit in limits)


def _swap(total: int, memory: int) -> int | None:
    """Return the swap allowed on top of memory. `memswap_limit` is the sum of both."""
    if total == 0:
        return None
    return -1 if total < 0 else max(total - memory, 0)


def update(said: model.UpdateConfig | None, extra: model.Pyswarm | None) -> UpdateConfig | None:
    deadline = extra.progress_deadline if extra is not None else None
    if said is None:
        return None if deadline is None else UpdateConfig(progress_deadline=deadline)
    return UpdateConfig(
        parallelism=1 if said.parallelism is None else said.parallelism,
        delay=said.delay or 0.0,
        failure_action=cast(Literal["pause", "continue", "rollback"], said.failure_action or "pause"),
        monitor=said.monitor,
        max_failure_ratio=said.max_failure_ratio,
        order=cast(Literal["stop-first", "start-first"], said.order or "stop-first"),
        progress_deadline=deadline,
        explicit_order=said.order == "start-first",
    )


def log_driver(said: model.Logging | None) -> Driver | None:
    if said is None or not (said.driver or said.options):
        return None
    return Driver(name=said.driver, options=said.options)


def cron(said: model.Schedule | None) -> CronSchedule | None:
    if said is None:
        return None
    return CronSchedule(
        schedule=said.schedule or said.cron,
        time_zone=said.time_zone,
        concurrency=cast(Literal["allow", "forbid", "replace"], said.concurrency),
        history=said.history,
        starting_deadline=said.starting_deadline,
        timeout=said.timeout,
    )


def autoscale(said: model.AutoscaleRule | None) -> Autoscale | None:
    if said is None:
        return None
    return Autoscale(
        min=said.min,
        max=said.max,
        cpu=said.cpu,
        memory=said.memory,
        metric=said.metric,
        target=said.target,
        cooldown=said.cooldown,
    )


def canary(config: model.CanaryRule | None) -> Canary | None:
    if config is None:
        return None
    return Canary(weight=config.weight, duration=config.duration, max_error_rate=config.max_error_rate)


def environment(environment: Mapping[str, str | None]) -> tuple[str, ...]:
    return tuple(sorted(name if value is None else f"{name}={value}" for name, value in environment.items()))


def healthcheck(said: model.Healthcheck | None) -> Healthcheck | None:
    if said is None:
        return None
    if said.disable:
        return Healthcheck(test=("NONE",))
    return Healthcheck(
        test=tuple(said.test or ()),
        interval=said.interval,
        timeout=said.timeout,
        retries=said.retries,
        start_period=said.start_period,
        start_interval=said.start_interval,
    )


def host(entry: str) -> str:
    name, _, address = entry.partition("=")
    return f"{address} {name}"


def security(options: Sequence[str]) -> tuple[bool, tuple[str, ...]]:
    """Split security options into the no-new-privileges flag and the remaining options."""
    flag = False
    rest: list[str] = []
    for option in options:
        key, _, value = option.replace("=", ":", 1).partition(":")
        if key == "no-new-privileges":
            flag = value.lower() not in ("false", "0")
        else:
            rest.append(option)
    return flag, tuple(rest)


def device_requests(service: model.Service) -> tuple[DeviceRequest, ...]:
    deploy = service.deploy
    requests = [*service.gpus, *(deploy.resources.reservations.devices if deploy is not None else [])]
    gpus = len(service.gpus)
    return tuple(
        DeviceRequest(
            driver=request.driver,
            count=request.count,
            device_ids=tuple(request.device_ids),
            capabilities=tuple(request.capabilities) or (("gpu",) if index < gpus else ()),
            options=request.options,
        )
        for index, request in enumerate(requests)
    )


def ulimit(name: str, value: int | model.Ulimit) -> Ulimit:
    if isinstance(value, int):
        return Ulimit(name=name, soft=value, hard=value)
    return Ulimit(name=name, soft=value.soft, hard=value.hard)


def build_ulimit(name: str, value: int | model.Ulimit) -> str:
    limit = ulimit(name, value)
    return f"{limit.name}={limit.soft}:{limit.hard}"


def volume(
    extra: model.PyswarmVolume | None, name: str, labels: Mapping[str, str], driver: Driver
) -> VolumeSpec:
    if extra is None:
        return VolumeSpec(name=name, labels=labels, driver=driver)
    return VolumeSpec(
        name=name,
        labels={**labels, BACKUP_LABEL: "false"} if extra.backup is False else labels,
        driver=driver,
        per_node=extra.per_node,
        copies=extra.copies,
        every=extra.every or 0.0,
        before=tuple(extra.before or ()),
        after=tuple(extra.after or ()),
        failover=None if extra.failover is False else extra.failover,
        backup=_backup(extra.backup),
        ended=_list_ended(extra),
    )


def _list_ended(extra: model.PyswarmVolume) -> tuple[str, ...]:
    """Return the settings that the files turn off explicitly, as `VolumeSpec.ended` names them."""
    is_ended = {
        "before": extra.before == [],
        "backup": extra.backup is True,
        "failover": extra.failover is False,
    }
    if extra.backup is not None and not isinstance(extra.backup, bool):
        is_ended["every"] = extra.backup.every == 0
        is_ended["point_in_time"] = extra.backup.point_in_time in (False, 0)
        is_ended |= {period: count == 0 for period, count in _keep_counts(extra.backup).items()}
    return tuple(setting for setting, ended in is_ended.items() if ended)


def _keep_counts(backup: model.VolumeBackup) -> Mapping[str, int]:
    return backup.keep if isinstance(backup.keep, dict) else {}


def _backup(backup: model.VolumeBackup | bool | None) -> BackupSpec | None:
    if backup is None or isinstance(backup, bool):
        return None
    keep = {span: str(count) for span, count in _keep_counts(backup).items() if count}
    point_in_time = POINT_IN_TIME if backup.point_in_time is True else backup.point_in_time or 0.0
    return BackupSpec(
        to=backup.to or "",
        secret=backup.secret or "",
        every=backup.every or 0.0,
        keep=keep,
        point_in_time=point_in_time,
        inherited=tuple(key for key in BACKUP_KEYS if getattr(backup, key) is None),
    )


def pre_start_hook(hook: model.PreStart) -> PreStartHook:
    return PreStartHook(
        command=tuple(hook.command or ()),
        user=hook.user,
        privileged=hook.privileged,
        working_dir=hook.working_dir,
        env=environment(hook.environment),
        image=hook.image,
        per_replica=hook.per_replica,
    )


def hook(hook: model.Hook) -> Hook:
    return Hook(
        command=tuple(hook.command or ()),
        user=hook.user,
        privileged=hook.privileged,
        working_dir=hook.working_dir,
        env=environment(hook.environment),
    )
