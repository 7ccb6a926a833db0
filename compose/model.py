"""The model of a Compose file. Every attribute is declared once, with the parser for its value (see
`compose.attributes`).

The declarations follow the JSON schema of the Compose Specification; a test checks this, apart from the exceptions that
it lists. pyswarm's own extensions are under the key `x-pyswarm`.
"""

from compose.attributes import Part, called, given, maybe, need, of
from compose.forms import (
    ANY_STRINGS,
    BOOL,
    BOOL_OR_SPAN,
    CHECK,
    COMMAND,
    COUNT,
    DNS,
    DUMP,
    EXTRA_HOSTS,
    FAILOVER,
    FRACTION,
    HOOK,
    LABELS,
    NUMBER_MODE,
    OPTIONS,
    PASSWORDS,
    PROVIDER_OPTIONS,
    PUBLISHED,
    RESTART,
    SCRIPT,
    SIGN_IN,
    SSH,
    STRING_OR_LIST,
    STRINGS,
    TARGET_PORT,
    TEST,
    TEXT,
    WORD_OR_LIST,
    WORDS,
    Octal,
    device_request,
    devices,
    env_files,
    external,
    file_mounts,
    gpus,
    mounts,
    named_list,
    ports,
    short_or,
)
from compose.shapes import (
    AllOrObj,
    AnyScalarText,
    Bool,
    BoolOrObj,
    Duration,
    Enum,
    Float,
    Int,
    ListOf,
    MapOf,
    MapOrList,
    Microseconds,
    NumberOrObj,
    Obj,
    Size,
    Text,
)
from compose.short_syntax import PROTOCOLS
from pyswarm.choices import AUTOSCALE_METRICS, KEEP
from pyswarm.rules.stacks.generated_values import ALPHABETS, MAX_LENGTH, MIN_LENGTH

SPAN = maybe(Duration())

# ------------------------------------------------------------------------------------- parts of a service


class Dependency(Part):
    """An entry of `depends_on`. Omitted values get their defaults after the files are merged (see
    `compose.normalize`).
    """

    condition = need(
        given(Enum("service_started", "service_healthy", "service_completed_successfully"), "service_started")
    )
    restart = BOOL
    required = given(Bool(strict=True), True)


class ServiceNetwork(Part, nullable=True):
    aliases = WORDS
    interface_name = TEXT
    ipv4_address = TEXT
    ipv6_address = TEXT
    link_local_ips = WORDS
    mac_address = TEXT
    driver_opts = OPTIONS
    priority = Int(strings=False, floats=True)
    gw_priority = Int(strings=False, floats=True)


class ServiceModel(Part, nullable=True):
    endpoint_var = TEXT
    model_var = TEXT


class Port(Part):
    name = TEXT
    mode = given(Enum("ingress", "host"), "ingress")
    host_ip = TEXT
    target = need(TARGET_PORT)
    published = PUBLISHED
    protocol = given(Enum(*PROTOCOLS), "tcp")
    app_protocol = TEXT


class Bind(Part):
    propagation = TEXT
    create_host_path = given(BOOL, True)
    recursive = Enum("enabled", "disabled", "writable", "readonly")
    selinux = Enum("z", "Z")


class VolumeOptions(Part):
    labels = LABELS
    nocopy = BOOL
    subpath = TEXT


class Tmpfs(Part):
    size = Size(negative=False, floats=False)
    mode = NUMBER_MODE


class ImageOptions(Part):
    subpath = TEXT


class Device(Part):
    source = need(TEXT)
    target = TEXT
    permissions = given(Text("^[rwm]+$", "made of r, w and m"), "rwm")


class FileMount(Part):
    source = TEXT
    target = TEXT
    uid = TEXT
    gid = TEXT
    mode = maybe(Octal())


class DeviceRequest(Part):
    capabilities = need(given(STRINGS, []))
    count = COUNT
    device_ids = STRINGS
    driver = TEXT
    options = LABELS


class GpuRequest(DeviceRequest, open_ended=True):
    capabilities = STRINGS


class Ulimit(Part):
    soft = need(Int())
    hard = need(Int())


ULIMITS = MapOf(NumberOrObj(Int(), of(Ulimit)))


class EnvFile(Part, extensions=False):
    path = need(TEXT)
    required = given(BOOL, True)
    format = Enum("raw", "")


class Hook(Part):
    command = need(maybe(COMMAND))
    user = TEXT
    privileged = BOOL
    working_dir = TEXT
    environment = MapOrList(None)


class PreStart(Hook, open_ended=True):
    """An entry of `pre_start`: a container that runs before the service's own.

    It accepts all container attributes of a service.
    """

    command = maybe(COMMAND)
    image = TEXT
    per_replica = BOOL


class Build(Part):
    context = given(TEXT, ".")
    dockerfile = TEXT
    dockerfile_inline = TEXT
    entitlements = ANY_STRINGS
    args = MapOrList(None, variables=True)
    ssh = SSH
    labels = LABELS
    cache_from = ANY_STRINGS
    cache_to = ANY_STRINGS
    no_cache = BOOL
    no_cache_filter = STRING_OR_LIST
    additional_contexts = LABELS
    network = TEXT
    provenance = AnyScalarText(booleans=True)
    sbom = AnyScalarText(booleans=True)
    pull = BOOL
    target = TEXT
    shm_size = Size(floats=False)
    extra_hosts = EXTRA_HOSTS
    isolation = TEXT
    privileged = BOOL
    secrets = file_mounts(of(FileMount))
    tags = ANY_STRINGS
    ulimits = ULIMITS
    platforms = ANY_STRINGS


class BlkioLimit(Part, extensions=False):
    path = TEXT
    rate = Size(floats=False)


class BlkioWeight(Part, extensions=False):
    path = TEXT
    weight = Int()


class Blkio(Part, extensions=False):
    device_read_bps = ListOf(of(BlkioLimit))
    device_read_iops = ListOf(of(BlkioLimit))
    device_write_bps = ListOf(of(BlkioLimit))
    device_write_iops = ListOf(of(BlkioLimit))
    weight = Int()
    weight_device = ListOf(of(BlkioWeight))


class Healthcheck(Part):
    disable = BOOL
    interval = SPAN
    retries = maybe(Int(low=0, floats=True))
    test = maybe(TEST)
    timeout = SPAN
    start_period = SPAN
    start_interval = SPAN


class Logging(Part):
    driver = TEXT
    options = MapOf(AnyScalarText(nullable=True))


class CredentialSpec(Part):
    config = TEXT
    file = TEXT
    registry = TEXT


class Extends(Part, extensions=False):
    service = need(TEXT)
    file = TEXT


class Watch(Part):
    ignore = STRING_OR_LIST
    include = STRING_OR_LIST
    path = need(TEXT)
    action = need(Enum("rebuild", "sync", "restart", "sync+restart", "sync+exec"))
    target = TEXT
    exec = maybe(of(Hook))
    initial_sync = Bool(strict=True)


class Develop(Part, nullable=True):
    watch = ListOf(of(Watch))


class Provider(Part):
    type = need(TEXT)
    options = PROVIDER_OPTIONS


# ------------------------------------------------------------------------------------------------- deploy


class UpdateConfig(Part):
    parallelism = maybe(Int(low=0))
    delay = SPAN
    failure_action = Enum("pause", "continue", "rollback")
    monitor = SPAN
    max_failure_ratio = Float(low=0)
    order = Enum("start-first", "stop-first")


class RollbackConfig(UpdateConfig):
    failure_action = Enum("pause", "continue")


class DiscreteResource(Part):
    kind = TEXT
    value = Int(floats=True)


class GenericResource(Part):
    discrete_resource_spec = of(DiscreteResource)


class Limits(Part):
    cpus = Float(low=0)
    memory = Size(numbers=False)
    pids = Int()


class Reservations(Part):
    cpus = Float(low=0)
    memory = Size(numbers=False)
    generic_resources = ListOf(of(GenericResource))
    devices = ListOf(device_request(of(DeviceRequest)))


class Resources(Part):
    limits = of(Limits)
    reservations = of(Reservations)


class RestartPolicy(Part):
    condition = Enum("none", "on-failure", "any", "no", "always", "unless-stopped", "")
    delay = SPAN
    max_attempts = maybe(Int(low=0))
    window = SPAN


class Preference(Part):
    spread = TEXT


class Placement(Part):
    constraints = ANY_STRINGS
    preferences = ListOf(of(Preference))
    max_replicas_per_node = Int(low=0)


class Deploy(Part, nullable=True):
    mode = Enum("replicated", "global", "replicated-job", "global-job")
    endpoint_mode = Enum("vip", "dnsrr")
    replicas = maybe(Int(low=0))
    labels = LABELS
    rollback_config = maybe(of(RollbackConfig))
    update_config = maybe(of(UpdateConfig))
    resources = of(Resources)
    restart_policy = maybe(of(RestartPolicy))
    placement = of(Placement)


# ---------------------------------------------------------------------------------------------- x-pyswarm
# `make docs` copies the docstrings of these attributes into docs/reference/x-pyswarm.md.


class Schedule(Part, extensions=False):
    schedule = TEXT
    """Another name for `cron`."""
    cron = TEXT
    """A five-field cron expression, a macro such as `@daily`, or an interval such as `@every 90s`."""
    time_zone = TEXT
    """The time zone of the expression, such as `Europe/Oslo`. Default: `UTC`."""
    concurrency = given(Enum("allow", "forbid", "replace"), "forbid")
    """If the previous run is still active: wait for it (`forbid`), run both (`allow`) or stop it (`replace`)."""
    history = given(Int(low=0), 3)
    """The number of runs to keep."""
    starting_deadline = SPAN
    """How late a missed run may still start. Default: no limit."""
    timeout = SPAN
    """How long a run may take before it is stopped and counts as failed. Default: no limit."""


class AutoUpdate(Part, extensions=False):
    every = given(Duration(), 3600.0)
    """How often the registry is checked for a new digest of the image's tag, at least `10s`."""


class AutoscaleRule(Part, extensions=False):
    min = given(Int(low=0), 1)
    """The lowest number of replicas."""
    max = given(Int(low=1), 10)
    """The highest number of replicas."""
    cpu = maybe(FRACTION)
    """The target CPU usage, relative to the reservation or else the limit."""
    memory = maybe(FRACTION)
    """The target memory usage, relative to the reservation or else the limit."""
    metric = Enum(*AUTOSCALE_METRICS)
    """Another metric to scale on, together with `target`."""
    target = maybe(Float(low=0))
    """The target value of `metric` per task: bytes per second, or a number of processes for `pids`."""
    cooldown = given(Duration(), 300.0)
    """Delays scaling down: the service keeps the highest replica count that was needed during this period."""


class CanaryRule(Part, extensions=False):
    weight = given(FRACTION, 0.1)
    """The share of requests that the new version gets."""
    duration = called("for", given(Duration(), 300.0))
    """How long the canary runs before the update continues."""
    max_error_rate = given(FRACTION, 0.01)
    """The update is rolled back if a larger share of the new version's requests fails."""


class Domain(Part, extensions=False):
    host = need(TEXT)
    """The host name, optionally with a path: `shop.example.com/api`. `*.example.com` matches any one label."""
    path = TEXT
    """A prefix of whole path segments; with a final `*`, `/api*` also matches `/apix`.
    The longest matching prefix wins. Default: `/`."""
    port = Int(low=1)
    """The container's port. Default: the first HTTP port of `expose`, `ports` or the image's `EXPOSE`; else 80."""
    protocol = Enum("http", "https", "h2c")
    """The protocol that the container serves; gRPC needs `h2c`. `https` accepts any certificate. Default: `http`."""
    strip_prefix = BOOL
    """Removes the path prefix from requests, and passes it in `X-Forwarded-Prefix`. Default: `false`."""
    redirect = TEXT
    """Redirects permanently to this host name or URL, appending the path (after `strip_prefix`) and the query."""
    tls = Enum("auto", "acme", "cluster", "secret", "off")
    """The certificate's source; `off` allows plain HTTP. Default: `secret` with `certificate`, otherwise `auto`."""
    certificate = TEXT
    """The secret that holds your own certificate chain."""
    key = TEXT
    """The secret that holds the certificate's private key. Default: the key is in the `certificate` secret."""
    https_redirect = given(BOOL, True)
    """Redirects HTTP requests to HTTPS."""
    max_body_size = Size()
    """Refuses larger request bodies with 413, and those of unknown length with 411. Default: no limit."""
    timeout = SPAN
    """How long the proxy waits for data from the service, before or during a response. Default: `1m`."""
    request_headers = OPTIONS
    """Headers to set on requests. An empty value removes the header."""
    response_headers = OPTIONS
    """Headers to set on responses. An empty value removes the header."""
    sticky = BOOL
    """Keeps each client on one task with a cookie. Default: `false`."""
    basic_auth = given(PASSWORDS, "")
    """The secret that holds the allowed users, as `htpasswd -B` writes them. `false` ends this guard."""
    allow = maybe(STRING_OR_LIST)
    """The client addresses and CIDR ranges to serve; others get 403. `[]` ends this guard. Default: all."""
    sign_in = maybe(SIGN_IN)
    """Admits only the cluster's users: all with `true`, or those in a list of user names and `group:NAME`. `false` ends
    this guard."""
    open_paths = STRING_OR_LIST
    """The path prefixes that need no sign-in, such as a webhook's."""
    compress = BOOL
    """Compresses text responses with gzip, except event streams. JSON and plain text need HAProxy 2.8.1.
    Default: `false`."""
    rate_limit = TEXT
    """Requests per visitor and period, such as `10/s` or `100/5m`; more get 429."""
    check = CHECK
    """The container's path that [shows whether a task serves](../concepts/health.md#failed-requests). With `false`,
    failed requests count against neither the service nor its updates. Default: the domain's own path."""
    reuse_connections = BOOL
    """Makes `POST` [faster](domains.md#the-cost-of-a-post), but one gets 502 if the app closes its connection just
    then. Default: `false`."""
    take_from = TEXT
    """Moves the host and path here from this service of another stack, such as `shop_web`."""


class Pyswarm(Part, extensions=False):
    """pyswarm's extensions to a service (`x-pyswarm`)."""

    domains = ListOf(short_or("a host name or a mapping", "host", of(Domain)), scalar=True)
    """Host names at which every node serves the service over HTTPS."""
    canary = maybe(of(CanaryRule))
    """Tries each new version on a share of the requests to `domains` before the update continues."""
    schedule = maybe(short_or("a cron expression or a mapping", "schedule", of(Schedule)))
    """Runs the service as a scheduled job."""
    max_concurrent = maybe(Int(1))
    """How many of a replicated job's `replicas` run at once. Default: all."""
    autoscale = maybe(of(AutoscaleRule))
    """Adjusts the number of replicas to the load."""
    volumes_per_slot = BOOL
    """Gives each replica its own volumes (`data.1`, `data.2`) and DNS name. Default: `false`."""
    volumes_move_after = SPAN
    """How long a replica waits for the unavailable node that holds its volumes, before it starts on another
    node, from their copies or else empty. Default: forever.
    """
    keep_anonymous_volumes = maybe(BOOL)
    """`false` gives each task of a Compose-style stack new anonymous volumes, which suits a cache. Default: `true`."""
    shared_binds = maybe(BOOL)
    """Lets a service with writable bind mounts move to any node that has those directories. Use it if they are shared
    storage or may start empty. Default: `false`.
    """
    rebalance = Enum("off", "gentle")
    """Whether healthy tasks move to nodes that join or return. Default: the cluster's setting."""
    placement_strategy = Enum("spread", "binpack")
    """Whether tasks go to the emptiest or the fullest suitable node. Default: `spread`."""
    progress_deadline = SPAN
    """An update fails if it makes no progress for this long, not counting configured waits such as
    `stop_grace_period`; `0s` disables the limit. Default: `10m`."""
    restart_max_delay = SPAN
    """The longest delay between restarts in a crash loop. Default: `5m`."""
    pre_deploy = maybe(SCRIPT)
    """A command that `stack deploy` runs once with the new image, before it changes any service."""
    scrub = maybe(SCRIPT)
    """A command that cleans the data from `stack restore --from`, after `pre_deploy` and before any service starts."""
    auto_update = maybe(of(AutoUpdate))
    """Deploys the image's tag again when it points to a new digest. Only in stacks."""
    dump = maybe(DUMP)
    """Adds a dump of the service's PostgreSQL, MySQL, MariaDB or MongoDB to each backup. `app-only` needs no root
    password for MySQL or MariaDB, and `false` ends the dumps. Default: `false`."""
    cloud_metadata = BOOL
    """Lets the service reach the [cloud's metadata service](../concepts/security.md#a-clouds-metadata-service), and so
    use its node's instance role. Only for administrators. Default: `false`."""


class VolumeBackup(Part, extensions=False):
    to = maybe(TEXT)
    """The restic repository: a directory on the node, `sftp:user@host:/path` or `s3:https://host/bucket`. Default:
    the cluster's."""
    secret = maybe(TEXT)
    """With `to`: the secret that holds restic's environment variables, such as `RESTIC_PASSWORD`."""
    every = SPAN
    """The time between backups, at least `1m`; `0s` means only on request. Default: the cluster's."""
    keep = maybe(AllOrObj(Obj[dict[str, int]]({span: Int(low=0) for span in KEEP}, extensions=False)))
    """`all`, or how many backups to keep for `last`, `hourly`, `daily`, `weekly`, `monthly` and `yearly`; `0` ends a
    period. Default: the cluster's."""
    point_in_time = maybe(BOOL_OR_SPAN)
    """How far back a PostgreSQL in the volume can be restored to any second: `true` for `7d`, a duration, or `false`.
    Default: the cluster's."""


class Generated(Part):
    name = need(given(TEXT, ""))
    """The variable's name."""
    length = maybe(Int(MIN_LENGTH, MAX_LENGTH))
    """The number of characters, from 8 to 1024. For `base64`, the number of random bytes to encode. Default: 32."""
    alphabet = maybe(Enum(*ALPHABETS))
    """`lowercase` has only letters. `symbols` has at least one small letter, capital, digit and one of `-_.`, and is
    safe in URLs and shells. Default: `alphanumeric`."""


class Previews(Part, extensions=False):
    domain = need(TEXT)
    """Each preview's hosts are direct subdomains of this name."""
    expire_after = SPAN
    """The time after its last deploy at which a preview is removed, such as `3d` or `12h`. Default: `7d`."""
    limit = maybe(Int(low=1))
    """The most previews that the stack may have, up to 100. Default: 10."""
    tls = maybe(Enum("auto", "acme", "cluster", "off"))
    """The certificates' source, as for a domain. Default: `auto`."""
    basic_auth = given(PASSWORDS, "")
    """The secret that holds the users who may open the previews, as `htpasswd -B` writes them."""
    allow = maybe(STRING_OR_LIST)
    """The client addresses and CIDR ranges that may open the previews. Default: all."""
    sign_in = maybe(SIGN_IN)
    """The cluster's users who may open the previews, as for a domain."""


class PyswarmProject(Part):
    """pyswarm's extensions at the top level of a file (`x-pyswarm`)."""

    generate = ListOf(short_or("a name or a mapping", "name", of(Generated)))
    """The variables for which the first deploy [generates and stores a value](../guides/secrets.md)."""
    previews = maybe(of(Previews))
    """Enables [previews](../guides/previews.md) of the stack."""
    maintenance_page = TEXT
    """The top-level config with the HTML of the stack's [maintenance page](domains.md#maintenance), up to 8 KiB."""


class PyswarmVolume(Part, extensions=False):
    """pyswarm's extensions to a volume (`x-pyswarm`)."""

    per_node = maybe(BOOL)
    """Whether each node has its own separate volume, instead of one node holding the only volume. Default:
    depends on how services use the volume.
    """
    copies = Int(low=1)
    """The number of nodes that hold the data: the home node, on which the services run, plus the nodes that keep a
    replica. `1` ends the replication. Default: `1`.
    """
    every = SPAN
    """The time between replica updates, at least `10s`. Default: `5m`."""
    before = maybe(HOOK)
    """Runs before each copy, backup or checkpoint, in a container that writes to the volume. `[]` ends it."""
    after = maybe(SCRIPT)
    """Runs after each such snapshot, in the same container as `before`."""
    failover = maybe(FAILOVER)
    """How long the home node must be down before the newest replica takes over, at least `30s`. It extends, with
    `copies`, to the service's volumes that set no `copies`. `false` ends it. Default: never.
    """
    backup = maybe(BoolOrObj(of(VolumeBackup)))
    """Overrides the cluster's backup settings key by key. `true` for the cluster's alone, or `false` for no
    backups. Default: `true`."""


BIND_MODES = ("files", "data", "copy", "node")
CONFLICT_POLICIES = ("keep", "replace")


class PyswarmMount(PyswarmVolume, extensions=False):
    """pyswarm's extensions to a relative bind mount (`x-pyswarm`). A volume's keys apply to the path's volume.
    A bind of a node's directory takes only `backup: false`."""

    mode = Enum(*BIND_MODES)
    """What a deploy does with the path: ship all its `files`, keep `data` there and send nothing, `copy` it into a
    volume once, or bind the same path on the `node`. Default: depends on its content.
    """
    on_conflict = Enum(*CONFLICT_POLICIES)
    """Whether to `keep` or `replace` a shipped file that a container has changed, when a deploy changes it too.
    Default: the update fails.
    """


class Mount(Part):
    type = need(Enum("bind", "volume", "tmpfs", "cluster", "npipe", "image"))
    source = TEXT
    target = TEXT
    read_only = BOOL
    consistency = TEXT
    bind = of(Bind)
    volume = of(VolumeOptions)
    tmpfs = of(Tmpfs)
    image = of(ImageOptions)
    pyswarm = called("x-pyswarm", maybe(of(PyswarmMount)))


# ----------------------------------------------------------------------------------------------- services

_PULL_POLICY = r"^(always|never|build|if_not_present|missing|refresh|daily|weekly|every_([0-9]+[wdhms])+)$"
_REMOVED = {
    "log_driver": 'write "logging.driver"',
    "log_opt": 'write "logging.options"',
    "net": 'write "network_mode"',
    "dockerfile": 'write "build.dockerfile"',
    "volume_driver": 'write "driver" under the top-level "volumes"',
    "cpu_quota_period": 'write "cpu_period"',
    **{
        key: f'write "deploy.{key}"'
        for key in (
            "endpoint_mode",
            "placement",
            "replicas",
            "resources",
            "restart_policy",
            "rollback_config",
            "update_config",
        )
    },
}


class Service(Part, deprecated=_REMOVED):
    develop = maybe(of(Develop))
    deploy = maybe(of(Deploy))
    annotations = LABELS
    attach = given(BOOL, True)
    build = maybe(short_or("a path or a mapping", "context", of(Build)))
    blkio_config = maybe(of(Blkio))
    cap_add = WORDS
    cap_drop = WORDS
    cgroup = Enum("host", "private")
    cgroup_parent = TEXT
    command = maybe(COMMAND)
    configs = file_mounts(of(FileMount))
    container_name = Text("[a-zA-Z0-9][a-zA-Z0-9_.-]+", "a container's name")
    cpu_count = Int(low=0)
    cpu_percent = Float(low=0)
    cpu_shares = Int(floats=True)
    cpu_quota = Int(floats=True)
    cpu_period = Microseconds()
    cpu_rt_period = Microseconds()
    cpu_rt_runtime = Microseconds()
    cpus = Float(low=0)
    cpuset = TEXT
    credential_spec = maybe(of(CredentialSpec))
    depends_on = named_list(of(Dependency), {"condition": "service_started", "required": True}, "services")
    device_cgroup_rules = STRINGS
    devices = devices(of(Device))
    dns = DNS
    dns_opt = WORDS
    dns_search = WORD_OR_LIST
    domainname = TEXT
    entrypoint = maybe(COMMAND)
    env_file = env_files(of(EnvFile))
    label_file = ListOf(TEXT, scalar=True)
    environment = MapOrList(None, variables=True)
    expose = ListOf(AnyScalarText(), "dropped")
    extends = maybe(short_or("a service or a mapping", "service", of(Extends)))
    provider = maybe(of(Provider))
    external_links = STRINGS
    extra_hosts = EXTRA_HOSTS
    gpus = gpus(of(GpuRequest))
    group_add = ListOf(AnyScalarText(), "refused")
    healthcheck = maybe(of(Healthcheck))
    hostname = TEXT
    image = TEXT
    init = maybe(BOOL)
    ipc = TEXT
    isolation = TEXT
    labels = LABELS
    links = WORDS
    logging = maybe(of(Logging))
    mac_address = TEXT
    mem_limit = Size()
    mem_reservation = Size(floats=False)
    mem_swappiness = maybe(Size(floats=False))
    memswap_limit = Size()
    network_mode = TEXT
    models = named_list(of(ServiceModel), None, "models")
    networks = named_list(of(ServiceNetwork), None, "networks")
    oom_kill_disable = BOOL
    oom_score_adj = Int(low=-1000, high=1000)
    pid = maybe(Text(nullable=True))
    pids_limit = Int(floats=True)
    platform = TEXT
    ports = ports(of(Port))
    pre_start = ListOf(of(PreStart))
    post_start = ListOf(of(Hook))
    pre_stop = ListOf(of(Hook))
    privileged = BOOL
    profiles = WORDS
    pull_policy = Text(
        _PULL_POLICY, "a pull policy (always, never, missing, build, daily, weekly, every_<time>)"
    )
    pull_refresh_after = TEXT
    read_only = BOOL
    restart = RESTART
    runtime = TEXT
    scale = maybe(Int(low=0))
    security_opt = STRINGS
    shm_size = Size()
    secrets = file_mounts(of(FileMount), "/run/secrets")
    sysctls = LABELS
    stdin_open = BOOL
    stop_grace_period = SPAN
    stop_signal = TEXT
    storage_opt = MapOf(AnyScalarText(nullable=True, booleans=True))
    tmpfs = WORD_OR_LIST
    tty = BOOL
    ulimits = ULIMITS
    use_api_socket = Bool(strict=True)
    user = TEXT
    uts = TEXT
    userns_mode = TEXT
    volumes = mounts(of(Mount))
    volumes_from = STRINGS
    working_dir = TEXT
    pyswarm = called("x-pyswarm", maybe(of(Pyswarm)))


# ------------------------------------------------------------------------------- other top-level elements


class Pool(Part):
    subnet = TEXT
    ip_range = TEXT
    gateway = TEXT
    aux_addresses = MapOf(TEXT)


class Ipam(Part):
    driver = TEXT
    config = ListOf(of(Pool))
    options = MapOf(TEXT)


class Network(Part, nullable=True):
    name = TEXT
    driver = TEXT
    driver_opts = OPTIONS
    ipam = of(Ipam)
    external = external()
    internal = BOOL
    enable_ipv4 = maybe(BOOL)
    enable_ipv6 = maybe(BOOL)
    attachable = BOOL
    labels = LABELS


class Volume(Part, nullable=True):
    name = TEXT
    driver = TEXT
    driver_opts = OPTIONS
    external = external()
    labels = LABELS
    pyswarm = called("x-pyswarm", maybe(of(PyswarmVolume)))


class ConfigObject(Part):
    """An entry of the top-level `configs` section."""

    name = TEXT
    content = maybe(TEXT)
    environment = TEXT
    file = TEXT
    external = external(open_ended=True)
    labels = LABELS
    template_driver = TEXT


class FileObject(ConfigObject):
    """An entry of the top-level `secrets` section. It has all attributes of a config, plus a driver."""

    driver = TEXT
    driver_opts = OPTIONS


class LanguageModel(Part):
    name = TEXT
    model = need(given(TEXT, ""))
    context_size = Int(strings=False)
    runtime_flags = ANY_STRINGS
