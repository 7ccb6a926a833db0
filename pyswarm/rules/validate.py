"""Validates every spec before the control API stores it. Does no I/O.

The rules are SwarmKit's (`manager/controlapi`), extended to catch mistakes that Swarm only finds on the node. All
problems in a spec are reported together, each with the path of its field."""

import ipaddress
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from pyswarm.errors import FieldPath, FieldProblem, Invalid, InvalidFields
from pyswarm.identity.stack_names import member_name, stack_of
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.plumbing.hostport import parse_ip
from pyswarm.plumbing.message import Message
from pyswarm.rules.bundles.bundle_format import DIGEST
from pyswarm.rules.bundles.names import MAX_OWNERS
from pyswarm.rules.containers import templating
from pyswarm.rules.containers.capabilities import canonical
from pyswarm.rules.containers.log_drivers import problem as log_problem
from pyswarm.rules.containers.signals import signal_number
from pyswarm.rules.domains import dns_settings
from pyswarm.rules.domains import syntax as domain_syntax
from pyswarm.rules.domains.acme import acme_problems
from pyswarm.rules.domains.syntax import ui_domain_problems
from pyswarm.rules.networks import lan_networks
from pyswarm.rules.secrets.values import HIDDEN, find_placeholders
from pyswarm.rules.services.schedules import parse as parse_schedule
from pyswarm.rules.tasks.constraints import parse_all
from pyswarm.specs import (
    AUTOSCALE_METRICS,
    BACKUP_KEYS,
    ENCRYPTION_MODES,
    JOB_KINDS,
    KEEP,
    NO_SIZE,
    Autoscale,
    BackupSpec,
    ClusterSpec,
    ConfigSpec,
    ContainerSpec,
    CronSchedule,
    DataBackupSpec,
    FileReference,
    Healthcheck,
    Mount,
    NetworkSpec,
    NodeSpec,
    PortConfig,
    ResourceRequirements,
    SecretSpec,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)

Problems = Iterator[FieldProblem]

LEAST_COPY_EVERY = 10.0
LEAST_FAILOVER = 30.0
LEAST_BACKUP_EVERY = 60.0
_REPOSITORY = re.compile(r"(/|(sftp|s3|rest|swift|b2|azure|gs|rclone):)[^\x00-\x1f]+\Z")
"""Matches what restic accepts as `--repo`, except relative paths, which would differ from node to node."""
MIN_MEMORY = 4 * 1024 * 1024
MIN_NANO_CPUS = 1_000_000
MAX_REPLICAS = 100_000
"""The maximum number of replicas per service. It is far more than a cluster can run, and makes a typo fail instead of
being scheduled."""
_RAFT_MAX = 10_000_000
"""The upper limit for two Raft settings: the number of log entries between two snapshots, and the number kept after a
snapshot. A manager replays all of these entries when it starts."""
_SNAPSHOTS_MAX = 100
MAX_SECRET = 500 * 1024
MAX_CONFIG = 1000 * 1024
_NAME = re.compile(r"[a-zA-Z0-9](?:[-_.a-zA-Z0-9]*[a-zA-Z0-9])?")
_SERVICE_NAME_MAX = 63
_OBJECT_NAME_MAX = 256
IMAGE = re.compile(
    r"(?:(?:[a-zA-Z0-9](?:[a-zA-Z0-9.-]*[a-zA-Z0-9])?|\[[0-9a-fA-F:]+\])(?::[0-9]+)?/)?"
    r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*"
    r"(?::[\w][\w.-]{0,127})?(?:@[a-z0-9]+:[0-9a-f]{32,})?",
    re.ASCII,
)
"""The grammar of image references, as registries define it."""
JOINING = ("service:", "container:")
"""The prefixes of a namespace mode that joins another container's namespace."""
ULIMITS = (
    *("as", "core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nice", "nofile", "nproc", "rss"),
    *("rtprio", "rttime", "sigpending", "stack"),
)
"""The resource names of getrlimit(2)."""
_MAC = re.compile(r"(?!(00:){5}00)[0-9a-f][02468ace](:[0-9a-f]{2}){5}", re.IGNORECASE)
_TEMPLATE = re.compile(r"\{\{.*?\}\}")
_ABSOLUTE_TARGETS = ("bind", "volume", "tmpfs", "image", "cluster", "bundle")
MIN_AUTO_UPDATE = 10.0


def _refuse(subject: str, problems: Iterable[FieldProblem]) -> None:
    """Raise InvalidFields with all problems, if there are any."""
    if found := list(problems):
        raise InvalidFields(found, f"invalid {subject}")


def invalid_service_fields(spec: ServiceSpec) -> Sequence[FieldProblem]:
    """Return every invalid field of a service."""
    return list(_service(spec))


def service(spec: ServiceSpec, stored: ServiceSpec | None = None) -> None:
    """Raise Invalid unless the service spec is valid. For an existing service, `stored` is its current spec.

    An earlier release may have accepted a spec that is now invalid. Problems that `stored` already has are therefore
    ignored, so that the service can still be scaled, stopped and fixed.
    """
    found = invalid_service_fields(spec)
    known = invalid_service_fields(stored) if found and stored is not None else ()
    _refuse(
        f"service {spec.name!r}" if spec.name else "service", (each for each in found if each not in known)
    )


def network(spec: NetworkSpec) -> None:
    subject = f"network {spec.name!r}"
    # Docker allows spaces only in network names.
    _refuse(subject, _named(spec.name.replace(" ", "-") if spec.name == spec.name.strip() else spec.name))
    if spec.driver.name not in ("overlay", "bridge", *lan_networks.MODES):
        text = f"{spec.driver.name!r} is not supported: use overlay, bridge, macvlan or ipvlan"
        _refuse(subject, [FieldProblem(("driver",), text)])
    _refuse(subject, _placeholders(spec))
    _refuse(subject, lan_networks.invalid_fields(spec))
    _refuse(subject, _unenforced_restrictions(spec.driver.options))


def _unenforced_restrictions(options: Mapping[str, str]) -> Problems:
    """Yield the options with which Docker's bridge restricts access. Ignoring them would open what they close."""
    address, traffic = "com.docker.network.bridge.host_binding_ipv4", "com.docker.network.bridge.enable_icc"
    if options.get(address, "") not in ("", "0.0.0.0", "::"):
        text = "is not supported: write the address in each published port, as in 127.0.0.1:8080:80"
        yield FieldProblem(("driver", "options", address), text)
    if options.get(traffic, "").lower() in ("false", "f", "0"):
        text = "is not supported: to keep containers apart, give them separate networks"
        yield FieldProblem(("driver", "options", traffic), text)


def volume(spec: VolumeSpec) -> None:
    subject = f"volume {spec.name!r}"
    _refuse(subject, _named(spec.name))
    if spec.driver.name not in ("", "local"):
        _refuse(subject, [FieldProblem(("driver",), f"{spec.driver.name!r} is not installed: use local")])
    if "size" in spec.driver.options:
        _refuse(subject, [FieldProblem(("driver", "options", "size"), NO_SIZE, names_field=True)])
    _refuse(subject, _placeholders(spec))
    _refuse(subject, _protection(spec))


def _protection(spec: VolumeSpec) -> Problems:
    """Yield the problems with a volume's copy and backup settings."""
    copied, backup = spec.copies > 1, spec.backup
    if copied and spec.per_node:
        yield FieldProblem(
            ("copies",),
            "cannot be used with per_node, which gives each node its own volume: remove one of them",
        )
    if backup is not None and spec.per_node:
        yield FieldProblem(
            ("backup",),
            "cannot be used with per_node, which gives each node its own volume: remove one of them",
        )
    if (copied or backup) and (spec.driver.options.get("device") or spec.driver.options.get("type")):
        yield FieldProblem(
            ("copies",),
            "copies and backup: not supported for a volume with a `type` or `device` option: remove these settings",
            names_field=True,
        )
    if not copied and (spec.every or spec.failover is not None):
        yield FieldProblem(
            ("every",),
            "every and failover: these need a copy on another node: set `copies: 2`",
            names_field=True,
        )
    if spec.every and spec.every < LEAST_COPY_EVERY:
        yield FieldProblem(("every",), f"must be {LEAST_COPY_EVERY:.0f}s or more")
    if spec.failover is not None and spec.failover < LEAST_FAILOVER:
        yield FieldProblem(
            ("failover",),
            f"must be {LEAST_FAILOVER:.0f}s or more, so that an isolated node has time to stop its services",
        )
    if backup is not None:
        yield from _backup(backup) if backup.to or backup.secret else _backup_schedule(backup)
        if any(key not in BACKUP_KEYS or getattr(backup, key) for key in backup.inherited):
            yield FieldProblem(
                ("backup", "inherited"), f"can name only unset keys of {', '.join(BACKUP_KEYS)}"
            )


def _backup(backup: BackupSpec) -> Problems:
    if not _REPOSITORY.match(backup.to):
        yield FieldProblem(
            ("backup", "to"),
            "is not a valid backup destination: use an absolute path, sftp:user@host:/path or "
            "s3:https://host/bucket",
        )
    if not backup.secret:
        yield FieldProblem(("backup", "secret"), "specify the secret that contains RESTIC_PASSWORD")
    yield from _backup_schedule(backup)


def _backup_schedule(schedule: BackupSpec | DataBackupSpec) -> Problems:
    if schedule.point_in_time and not 3600 <= schedule.point_in_time <= 366 * 86_400:
        yield FieldProblem(("backup", "point_in_time"), "must be from 1h to 366d")
    if schedule.every and not schedule.every >= LEAST_BACKUP_EVERY:  # so that NaN is refused too
        yield FieldProblem(("backup", "every"), f"must be {LEAST_BACKUP_EVERY:.0f}s or more")
    for span, count in schedule.keep.items():
        if span not in KEEP or not count.isdecimal() or int(count) < 1:
            yield FieldProblem(
                ("backup", "keep"), f"{span}: {count}: use a count of 1 or more, for one of {', '.join(KEEP)}"
            )


def secret(spec: SecretSpec) -> None:
    _refuse(f"secret {spec.name!r}", _payload(spec, MAX_SECRET, "secret"))


def config(spec: ConfigSpec) -> None:
    _refuse(f"config {spec.name!r}", _payload(spec, MAX_CONFIG, "config"))


def node(spec: NodeSpec) -> None:
    if spec.name:
        _refuse(f"node {spec.name!r}", _named(spec.name))
    if any(not key for key in spec.labels):
        _refuse("node", [FieldProblem(("labels",), "a label needs a name")])
    if (addresses := spec.labels.get(dns_settings.ADDRESS_LABEL, "off")) not in ("off", "nat"):
        dns_settings.labelled_addresses(addresses)


def new_node_labels(names: Iterable[str]) -> None:
    """Refuse the names that no placement constraint could refer to. A node keeps such a label that it has."""
    for name in sorted(names):
        if re.search(r"[\s=]", name):
            raise Invalid(f"invalid label name {name[:80]!r}: write NAME=value, without spaces in the name")


def cluster(spec: ClusterSpec) -> None:
    _refuse("cluster", _cluster(spec))


def _cluster(spec: ClusterSpec) -> Problems:
    if not spec.heartbeat_period >= 0.1:  # so that NaN is refused too
        yield FieldProblem(("heartbeat_period",), "must be at least 100 ms")
    if not spec.heartbeat_grace >= 2:
        yield FieldProblem(
            ("heartbeat_grace",), "must be at least 2 heartbeat periods, or busy nodes would be marked down"
        )
    if spec.backup is not None and spec.backup.to:
        yield from _backup(spec.backup)
    if spec.data_backup is not None:
        yield from _backup_schedule(spec.data_backup)
    if not 2 <= spec.stack_history_limit <= 100:
        yield FieldProblem(("stack_history_limit",), "must be from 2 to 100")
    if not spec.node_cert_expiry >= 3600:
        yield FieldProblem(("node_cert_expiry",), "must be at least 1h")
    for name in ("snapshot_interval", "slow_follower_entries"):
        if not 1 <= getattr(spec.raft, name) <= _RAFT_MAX:
            yield FieldProblem(("raft", name), f"must be from 1 to {_RAFT_MAX}")
    if not 0 <= spec.raft.keep_old_snapshots <= _SNAPSHOTS_MAX:
        yield FieldProblem(("raft", "keep_old_snapshots"), f"must be from 0 to {_SNAPSHOTS_MAX}")
    if not 1024 <= spec.data_path_port <= 49151:
        yield FieldProblem(("data_path_port",), "must be from 1024 to 49151")
    if spec.data_path_encryption not in (None, *ENCRYPTION_MODES):
        yield FieldProblem(("data_path_encryption",), "must be auto, always or off")
    for index, ca in enumerate(spec.external_cas):
        if ca.protocol != "cfssl" or not ca.url.startswith("https://"):
            yield FieldProblem(
                ("external_cas", index), "must use the protocol cfssl, with a URL that begins with https://"
            )
    if spec.ui_addr and not _is_address(spec.ui_addr):
        yield FieldProblem(
            ("ui_addr",), f"{spec.ui_addr!r} is not a valid listen address: use IP:PORT, such as 0.0.0.0:8443"
        )
    if spec.default_log_driver is not None and (text := log_problem(spec.default_log_driver)):
        yield FieldProblem(("default_log_driver",), text)
    yield from _pools(spec.default_address_pool)
    yield from ui_domain_problems(spec.ui_domain)
    yield from acme_problems(spec.acme, has_dns_provider=spec.dns is not None)
    if spec.dns is not None:
        yield from dns_settings.dns_problems(spec.dns)
    if spec.proxy is not None:
        yield from domain_syntax.proxy_problems(spec.proxy)


def _is_address(text: str) -> bool:
    """Return whether the text is `IP:PORT`, with an IPv6 address in brackets."""
    host, colon, port = text.rpartition(":")
    address = parse_ip(host[1:-1] if host.startswith("[") and host.endswith("]") else host)
    return address is not None and bool(colon) and port.isdecimal() and 0 < int(port) < 65536


def _pools(pools: Sequence[str]) -> Problems:
    """Yield the problems with the cluster's default address pools. Each must be a network, and they must not overlap,
    or one subnet could be allocated twice."""
    if not pools:
        yield FieldProblem(("default_address_pool",), "name at least one network, such as 10.0.0.0/8")
    known: list[ipaddress.IPv4Network | ipaddress.IPv6Network] = []
    for pool in pools:
        try:
            network = ipaddress.ip_network(pool)
        except ValueError as error:
            yield FieldProblem(("default_address_pool",), f"{error}: write it as 10.20.0.0/16")
            continue
        for other in known:
            if network.version == other.version and network.overlaps(other):
                yield FieldProblem(
                    ("default_address_pool",),
                    f"{network} overlaps {other}: the address pools must not overlap",
                )
        known.append(network)


# ---------------------------------------------------------------------------------------------- parts


def _named(name: str, max_length: int = _OBJECT_NAME_MAX) -> Problems:
    if not name:
        yield FieldProblem(("name",), "must be provided")
    elif len(name) > max_length:
        yield FieldProblem(("name",), f"must be {max_length} characters or fewer, is {len(name)}")
    elif not _NAME.fullmatch(name):
        yield FieldProblem(
            ("name",),
            f"{name!r} must start and end with a letter or digit and contain only letters, digits, '-', '_' and '.'",
        )


def _payload(spec: SecretSpec | ConfigSpec, limit: int, subject: str) -> Problems:
    yield from _named(spec.name)
    yield from _placeholders(spec)
    if not 0 < len(spec.data) <= limit:
        yield FieldProblem(
            ("data",), f"a {subject} must have 1 to {limit} bytes, but this one has {len(spec.data)}"
        )


def _placeholders(spec: Message) -> Problems:
    for path in find_placeholders(spec):
        yield FieldProblem(
            path, f"has the placeholder {HIDDEN}, which viewers get instead of a value: give the real value"
        )


def _service(spec: ServiceSpec) -> Problems:
    yield from _placeholders(spec)
    if workload_of(spec) is RUN:  # a container's name need not be a valid DNS name
        yield from _named(re.sub(r"[-_.]\Z", "0", spec.name))
    else:
        # A stack's services reach each other without its prefix, so only the rest must fit in a DNS label.
        prefix = member_name(stack_of(spec), "")
        extra = min(len(prefix), _SERVICE_NAME_MAX) if spec.name.startswith(prefix) else 0
        yield from _named(spec.name, _SERVICE_NAME_MAX + extra)
    yield from _task(spec.task)
    yield from templating.invalid_fields(spec)
    yield from _mode(spec)
    yield from _updates(spec)
    yield from _endpoint(spec)
    yield from domain_syntax.invalid_fields(spec)
    yield from _canary(spec)
    yield from _attachments(spec.task)
    if any(d.service == spec.name for d in spec.depends_on):
        yield FieldProblem(("depends_on",), f"{spec.name} cannot depend on itself")


def _task(task: TaskSpec) -> Problems:
    container = task.container
    if not container.image:
        yield FieldProblem(("image",), "must be provided")
    elif not IMAGE.fullmatch(container.image):
        yield FieldProblem(
            ("image",), f"{container.image!r} is not a valid reference (name[:tag][@digest], in lower case)"
        )
    if task.log_driver is not None and (text := log_problem(task.log_driver)):
        yield FieldProblem(("log_driver",), text)
    yield from _container(container)
    yield from _resources(task.resources)
    yield from _restart(task)
    yield from _placement(task)
    yield from _mounts(container.mounts)
    yield from _files(("secrets",), container.secrets)
    yield from _files(("configs",), container.configs)
    if container.healthcheck is not None:
        yield from _healthcheck(container.healthcheck)
    if container.stop_grace_period is not None and container.stop_grace_period < 0:
        yield FieldProblem(("stop_grace_period",), "cannot be negative")


def _container(container: ContainerSpec) -> Problems:
    """Yield a problem for each container setting that is invalid or unsupported on every node, such as an unknown
    ulimit."""
    for name, value, allowed in (
        ("pid", container.pids_mode, ("private", "host")),
        ("ipc", container.ipc_mode, ("private", "host", "shareable", "none")),
        ("uts", container.uts_mode, ("private", "host")),
        ("userns_mode", container.userns_mode, ("host",)),
    ):
        if value and value not in allowed and not (name != "userns_mode" and value.startswith(JOINING)):
            yield FieldProblem((name,), f"{value!r} is not one of {', '.join(allowed)}")
    named: list[tuple[Callable[[str, str], object], str, str]] = []
    if container.stop_signal:
        named.append((signal_number, "stop_signal", container.stop_signal))
    named += [(canonical, key, name) for key in ("cap_add", "cap_drop") for name in getattr(container, key)]
    for read, where, name in named:
        try:
            read(name, where)
        except InvalidFields as error:
            yield from error.problems
    if container.storage_opt:
        yield FieldProblem(("storage_opt",), "not supported: the writable layer has no size limit")
    for limit in container.ulimits:
        if limit.name not in ULIMITS:
            yield FieldProblem(
                ("ulimits",), f"unknown ulimit {limit.name!r}: use one of {', '.join(ULIMITS)}"
            )
        elif limit.hard >= 0 and not 0 <= limit.soft <= limit.hard:
            yield FieldProblem(
                ("ulimits",),
                f"{limit.name}: the soft limit {limit.soft} is above the hard limit {limit.hard}",
            )


def _resources(resources: ResourceRequirements) -> Problems:
    for section, amount in (("limits", resources.limits), ("reservations", resources.reservations)):
        if amount.nano_cpus and amount.nano_cpus < MIN_NANO_CPUS:
            yield FieldProblem(("resources", section, "cpus"), "must be at least 0.001")
        if amount.memory and amount.memory < MIN_MEMORY:
            yield FieldProblem(
                ("resources", section, "memory"), f"must be at least 4 MiB, is {amount.memory} bytes"
            )
    limits, reserved = resources.limits, resources.reservations
    if limits.memory and reserved.memory > limits.memory:
        yield FieldProblem(
            ("resources", "reservations", "memory"),
            "the reservation is more than the limit, so no task could ever use it",
        )
    if limits.nano_cpus and reserved.nano_cpus > limits.nano_cpus:
        yield FieldProblem(
            ("resources", "reservations", "cpus"),
            "the reservation is more than the limit, so no task could ever use it",
        )
    if reserved.pids:
        yield FieldProblem(
            ("resources", "reservations", "pids"), "pids cannot be reserved: set a limit instead"
        )
    for generic in reserved.generic:
        if generic.value <= 0 and not generic.string_value:
            yield FieldProblem(
                ("resources", "reservations", "generic"),
                f"{generic.kind!r}: ask for a whole number of 1 or more",
            )


def _restart(task: TaskSpec) -> Problems:
    restart = task.restart
    for name, value in (
        ("delay", restart.delay),
        ("window", restart.window),
        ("max_attempts", restart.max_attempts),
    ):
        if value is not None and value < 0:
            yield FieldProblem(("restart_policy", name), "cannot be negative")


def _placement(task: TaskSpec) -> Problems:
    try:
        parse_all(task.placement.constraints, "placement")
    except InvalidFields as error:
        yield from error.problems
    if task.placement.max_replicas < 0:
        yield FieldProblem(("placement", "max_replicas_per_node"), "cannot be negative")
    if task.placement.strategy not in ("", "spread", "binpack"):
        yield FieldProblem(
            ("placement", "strategy"), f"{task.placement.strategy!r} is neither spread nor binpack"
        )


def _may_start_with(text: str, start: str) -> bool:
    """Return whether the text starts with `start`, or might once a node has expanded its template."""
    return text.startswith((start, "{{"))


def _mounts(mounts: Iterable[Mount]) -> Problems:
    targets: set[str] = set()
    for index, mount in enumerate(mounts):
        where = ("mounts", index)
        if mount.type not in _ABSOLUTE_TARGETS:
            yield FieldProblem(where, f"mounts of type {mount.type} do not exist on Linux")
        if not _may_start_with(mount.target, "/"):
            yield FieldProblem((*where, "target"), f"{mount.target!r} must be an absolute path")
        elif posixpath.normpath(mount.target) in ("/", "//"):
            yield FieldProblem((*where, "target"), "nothing can be mounted over the container's root")
        if ".." in PurePosixPath(mount.target).parts:
            yield FieldProblem((*where, "target"), f"{mount.target!r} must not contain '..'")
        if mount.type == "bind" and not _may_start_with(mount.source, "/"):
            yield FieldProblem(
                (*where, "source"), f"a bind mount needs an absolute path, not {mount.source!r}"
            )
        if mount.type == "tmpfs" and mount.source:
            yield FieldProblem((*where, "source"), "a tmpfs has no source")
        if mount.type == "volume" and mount.source and not _NAME.fullmatch(_TEMPLATE.sub("x", mount.source)):
            yield FieldProblem((*where, "source"), f"{mount.source!r} is not a valid volume name")
        if mount.target in targets:
            yield FieldProblem((*where, "target"), f"{mount.target} is used by another mount too")
        targets.add(mount.target)
        yield from _project_files(where, mount)


def _project_files(where: FieldPath, mount: Mount) -> Problems:
    if (mount.bundle or mount.type == "bundle") and not DIGEST.fullmatch(mount.bundle):
        yield FieldProblem(
            (*where, "bundle"), "must be the id of files that `pyswarm stack deploy` has shipped"
        )
    if mount.type == "bundle" and (mount.source or not mount.read_only):
        yield FieldProblem(where, "a bundle has no source, and must be mounted read-only")
    if mount.bundle and mount.type != "bundle" and not (mount.type == "volume" and mount.source):
        yield FieldProblem((*where, "bundle"), "can be written only into a named volume")
    if mount.bundle and (mount.volume_subpath.startswith("/") or ".." in mount.volume_subpath.split("/")):
        yield FieldProblem((*where, "volume_subpath"), "must be a relative path without '..'")
    ids = (id for owner in mount.owners for id in (owner.uid, owner.gid))
    if len(mount.owners) > MAX_OWNERS or not all(0 <= id < 2**32 - 1 for id in ids):
        yield FieldProblem((*where, "owners"), f"must be at most {MAX_OWNERS} valid user and group ids")
    if mount.directory_mode & ~0o777:
        yield FieldProblem((*where, "directory_mode"), "must be between 0 and 0777")
    if mount.on_conflict not in ("", "keep", "replace"):
        yield FieldProblem((*where, "on_conflict"), f"must be keep or replace, not {mount.on_conflict!r}")


def _files(where: FieldPath, files: Iterable[FileReference]) -> Problems:
    targets: dict[str, str] = {}
    for index, file in enumerate(files):
        target = file.target or file.source_name
        if not file.source_id and not file.source_name:
            yield FieldProblem((*where, index), "names no source: specify the secret or config to mount")
        if ".." in PurePosixPath(target).parts:
            yield FieldProblem((*where, index, "target"), f"{target!r} must not contain '..'")
        if target in targets:
            yield FieldProblem(
                (*where, index, "target"),
                f"{targets[target]} and {file.source_name} are both mounted at {target}",
            )
        targets[target] = file.source_name
        for name, value in (("uid", file.uid), ("gid", file.gid)):
            if value and not value.isdigit():
                yield FieldProblem((*where, index, name), f"{value!r} must be a number")
        if file.mode & ~0o7777:
            yield FieldProblem((*where, index, "mode"), f"{file.mode:o} has bits that are not permissions")


def _healthcheck(check: Healthcheck) -> Problems:
    if check.test and check.test[0] not in ("NONE", "CMD", "CMD-SHELL"):
        yield FieldProblem(("healthcheck", "test"), "must start with NONE, CMD or CMD-SHELL")
    for name in ("interval", "timeout", "start_period", "start_interval", "retries"):
        value = getattr(check, name)
        if value is not None and value < 0:
            yield FieldProblem(("healthcheck", name), "cannot be negative")
        if value and name in ("interval", "timeout", "start_interval") and value < 0.001:
            yield FieldProblem(("healthcheck", name), "must be at least 1 ms")


def _mode(spec: ServiceSpec) -> Problems:
    mode = spec.mode
    if not 0 <= mode.replicas <= MAX_REPLICAS:
        yield FieldProblem(("mode", "replicas"), f"must be from 0 to {MAX_REPLICAS}, is {mode.replicas}")
    if mode.kind in JOB_KINDS:
        if spec.update is not None:
            yield FieldProblem(("update_config",), "jobs have no rolling updates: they run again instead")
        if spec.rollback is not None:
            yield FieldProblem(("rollback_config",), "jobs cannot be rolled back")
        if spec.task.restart.condition == "any":
            yield FieldProblem(
                ("restart_policy", "condition"),
                "a job runs to completion, so it cannot use the restart condition `any`: use on-failure or none",
            )
        if mode.max_concurrent < 0 or mode.total_completions < 0:
            yield FieldProblem(("mode",), "max_concurrent and total_completions cannot be negative")
        yield from _schedule(spec.cron)
    elif spec.cron is not None:
        yield FieldProblem(("schedule",), "only jobs (replicated-job, global-job) can have a schedule")
    if spec.volumes_per_slot:
        yield from _own_volumes(spec)
    elif spec.volumes_move_after is not None:
        yield FieldProblem(
            ("volumes_move_after",),
            "applies only to services with volumes_per_slot: set that, or remove this setting",
        )
    if spec.auto_update is not None and not spec.auto_update >= MIN_AUTO_UPDATE:
        yield FieldProblem(("auto_update",), f"`every` must be at least {MIN_AUTO_UPDATE:g}s")
    image = spec.task.container.image
    if spec.auto_update and "@" in image and ":" not in image.partition("@")[0].rpartition("/")[2]:
        yield FieldProblem(("auto_update",), "the image has a digest but no tag to follow: use NAME:TAG")
    if spec.autoscale is not None:
        if mode.kind != "replicated":
            yield FieldProblem(("autoscale",), "only replicated services can be autoscaled")
        yield from _autoscale(spec, spec.autoscale)


def _canary(spec: ServiceSpec) -> Problems:
    if spec.canary is None:
        return
    if not spec.domains:
        yield FieldProblem(
            ("canary",), "needs `domains`, because the proxy splits and measures a canary's requests"
        )
    if not 0 < spec.canary.weight < 1:
        yield FieldProblem(("canary",), "weight must be above 0% and below 100%")
    if not 0 <= spec.canary.max_error_rate <= 1:
        yield FieldProblem(("canary",), "max_error_rate must be from 0% to 100%")
    if not 1 <= spec.canary.duration <= 30 * 86_400:
        yield FieldProblem(("canary",), "`for` must be from 1s to 720h")


def _autoscale(spec: ServiceSpec, scale: Autoscale) -> Problems:
    if not 0 <= scale.min <= scale.max:
        yield FieldProblem(("autoscale",), "`min` must be 0 or more and not above `max`")
    resources = spec.task.resources
    for share, given, name in (
        (scale.cpu, resources.reservations.nano_cpus or resources.limits.nano_cpus, "cpus"),
        (scale.memory, resources.reservations.memory or resources.limits.memory, "memory"),
    ):
        if share and not given:
            yield FieldProblem(
                ("autoscale",),
                f"a percentage of {name} needs a reference amount: set deploy.resources.reservations.{name} "
                f"or limits.{name}",
            )
    if scale.metric and scale.metric not in AUTOSCALE_METRICS:
        yield FieldProblem(
            ("autoscale", "metric"), f"{scale.metric!r} is not one of {', '.join(AUTOSCALE_METRICS)}"
        )


def _schedule(cron: CronSchedule | None) -> Problems:
    """Check that the schedule has a next run time. Otherwise the job would wait silently forever."""
    if cron is None:
        return
    try:
        parse_schedule(cron.schedule, cron.time_zone)
    except Invalid as error:
        yield FieldProblem(("schedule",), str(error), names_field=True)
    if cron.timeout is not None and not cron.timeout > 0:
        yield FieldProblem(("schedule",), "timeout must be positive: omit it for no limit")
    if cron.history < 0:
        yield FieldProblem(("schedule",), "history cannot be negative")


def _own_volumes(spec: ServiceSpec) -> Problems:
    sources = [m.source for m in spec.task.container.mounts if m.type == "volume" and m.source]
    if spec.mode.kind != "replicated":
        yield FieldProblem(
            ("volumes_per_slot",),
            "only replicated services have slots (numbered replicas): use mode replicated",
        )
    if spec.scrub:
        yield FieldProblem(("scrub",), "cannot reach every replica's own volumes: give it to another service")
    if not sources:
        yield FieldProblem(
            ("volumes_per_slot",), "the service mounts no named volume: name one, e.g. data:/var/lib/db"
        )
    for source in sources:
        if "{{" in source:
            yield FieldProblem(
                ("volumes_per_slot",),
                f"volume {source!r} needs no template: write a plain name, and each replica gets its own "
                "volume, such as NAME.2 for the second",
            )
    if spec.volumes_move_after is not None and not spec.volumes_move_after >= 0:
        yield FieldProblem(("volumes_move_after",), "cannot be negative")


def _updates(spec: ServiceSpec) -> Problems:
    for where, update in ((("update_config",), spec.update), (("rollback_config",), spec.rollback)):
        if update is None:
            continue
        if update.parallelism < 0:
            yield FieldProblem((*where, "parallelism"), "cannot be negative")
        if update.delay < 0 or (update.monitor is not None and update.monitor < 0):
            yield FieldProblem(where, "delay and monitor cannot be negative")
        if not 0 <= update.max_failure_ratio <= 1:
            yield FieldProblem((*where, "max_failure_ratio"), "must be from 0 to 1")
    if spec.rollback is not None and spec.rollback.failure_action == "rollback":
        yield FieldProblem(
            ("rollback_config", "failure_action"), "a failed rollback cannot roll back: use pause or continue"
        )


def _endpoint(spec: ServiceSpec) -> Problems:
    ports = spec.endpoint.ports
    if spec.endpoint.mode == "dnsrr" and any(p.publish_mode == "ingress" for p in ports):
        yield FieldProblem(
            ("ports",), "endpoint mode dnsrr has no VIP for ingress ports: publish with mode=host or use vip"
        )
    seen: set[tuple[int, str, str]] = set()
    for index, port in enumerate(ports):
        yield from _port(("ports", index), port)
        key = (port.published_port, port.protocol, port.host_ip)
        if port.published_port and key in seen:
            yield FieldProblem(("ports", index), f"{port.published_port}/{port.protocol} is published twice")
        seen.add(key)


def _port(where: FieldPath, port: PortConfig) -> Problems:
    if not 1 <= port.target_port <= 65535:
        yield FieldProblem((*where, "target"), f"must be from 1 to 65535, is {port.target_port}")
    if not 0 <= port.published_port <= 65535:
        yield FieldProblem((*where, "published"), f"must be from 0 to 65535, is {port.published_port}")
    if port.slot and port.publish_mode != "host":
        yield FieldProblem((*where, "slot"), "only a port in host mode can belong to one replica")
    if port.host_ip and not is_ip(port.host_ip):
        yield FieldProblem((*where, "host_ip"), f"{port.host_ip!r} is not an IP address")


def _attachments(task: TaskSpec) -> Problems:
    """Yield the problems with the addresses in a task's network attachments. These addresses are sent to every node on
    the network, so a malformed one would keep all of those nodes from applying their network configuration."""
    for index, each in enumerate(task.networks):
        if each.mac_address and not _MAC.fullmatch(each.mac_address.replace("-", ":")):
            yield FieldProblem(
                ("networks", index, "mac_address"),
                f"{each.mac_address!r} is not a unicast MAC address, such as 02:42:ac:11:00:02",
            )
        for ip in each.link_local:
            if not is_ip(ip):
                yield FieldProblem(("networks", index, "link_local_ips"), f"{ip!r} is not an IP address")
        if not re.fullmatch(r"[\w.@-]{0,15}", each.interface_name, re.ASCII):
            yield FieldProblem(
                ("networks", index, "interface_name"),
                "must have at most 15 letters, digits, '.', '_' and '-'",
            )


def is_ip(text: str) -> bool:
    """Return whether the text is exactly an IPv4 or IPv6 address. Nodes write it into their nftables rules."""
    return parse_ip(text) is not None and re.fullmatch(r"[\w.:%-]+", text) is not None
