from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class NodeState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_STATE_UNKNOWN: _ClassVar[NodeState]
    NODE_STATE_DOWN: _ClassVar[NodeState]
    NODE_STATE_READY: _ClassVar[NodeState]
    NODE_STATE_DISCONNECTED: _ClassVar[NodeState]

class TaskState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TASK_STATE_NEW: _ClassVar[TaskState]
    TASK_STATE_PENDING: _ClassVar[TaskState]
    TASK_STATE_ASSIGNED: _ClassVar[TaskState]
    TASK_STATE_ACCEPTED: _ClassVar[TaskState]
    TASK_STATE_PREPARING: _ClassVar[TaskState]
    TASK_STATE_READY: _ClassVar[TaskState]
    TASK_STATE_STARTING: _ClassVar[TaskState]
    TASK_STATE_RUNNING: _ClassVar[TaskState]
    TASK_STATE_COMPLETE: _ClassVar[TaskState]
    TASK_STATE_SHUTDOWN: _ClassVar[TaskState]
    TASK_STATE_FAILED: _ClassVar[TaskState]
    TASK_STATE_REJECTED: _ClassVar[TaskState]
    TASK_STATE_REMOVE: _ClassVar[TaskState]
    TASK_STATE_ORPHANED: _ClassVar[TaskState]
NODE_STATE_UNKNOWN: NodeState
NODE_STATE_DOWN: NodeState
NODE_STATE_READY: NodeState
NODE_STATE_DISCONNECTED: NodeState
TASK_STATE_NEW: TaskState
TASK_STATE_PENDING: TaskState
TASK_STATE_ASSIGNED: TaskState
TASK_STATE_ACCEPTED: TaskState
TASK_STATE_PREPARING: TaskState
TASK_STATE_READY: TaskState
TASK_STATE_STARTING: TaskState
TASK_STATE_RUNNING: TaskState
TASK_STATE_COMPLETE: TaskState
TASK_STATE_SHUTDOWN: TaskState
TASK_STATE_FAILED: TaskState
TASK_STATE_REJECTED: TaskState
TASK_STATE_REMOVE: TaskState
TASK_STATE_ORPHANED: TaskState

class Driver(_message.Message):
    __slots__ = ("name", "options")
    class OptionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    options: _containers.ScalarMap[str, str]
    def __init__(self, name: _Optional[str] = ..., options: _Optional[_Mapping[str, str]] = ...) -> None: ...

class Healthcheck(_message.Message):
    __slots__ = ("test", "interval", "timeout", "retries", "start_period", "start_interval")
    TEST_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    START_PERIOD_FIELD_NUMBER: _ClassVar[int]
    START_INTERVAL_FIELD_NUMBER: _ClassVar[int]
    test: _containers.RepeatedScalarFieldContainer[str]
    interval: float
    timeout: float
    retries: int
    start_period: float
    start_interval: float
    def __init__(self, test: _Optional[_Iterable[str]] = ..., interval: _Optional[float] = ..., timeout: _Optional[float] = ..., retries: _Optional[int] = ..., start_period: _Optional[float] = ..., start_interval: _Optional[float] = ...) -> None: ...

class FileOwner(_message.Message):
    __slots__ = ("name", "uid", "gid")
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    GID_FIELD_NUMBER: _ClassVar[int]
    name: str
    uid: int
    gid: int
    def __init__(self, name: _Optional[str] = ..., uid: _Optional[int] = ..., gid: _Optional[int] = ...) -> None: ...

class Mount(_message.Message):
    __slots__ = ("type", "source", "target", "read_only", "consistency", "bind_propagation", "bind_create_host_path", "bind_non_recursive", "bind_read_only", "volume_no_copy", "volume_subpath", "volume_labels", "volume_driver", "tmpfs_size", "tmpfs_mode", "tmpfs_options", "project_path", "bundle", "on_conflict", "owners", "directory_mode")
    class VolumeLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TYPE_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    BIND_PROPAGATION_FIELD_NUMBER: _ClassVar[int]
    BIND_CREATE_HOST_PATH_FIELD_NUMBER: _ClassVar[int]
    BIND_NON_RECURSIVE_FIELD_NUMBER: _ClassVar[int]
    BIND_READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    VOLUME_NO_COPY_FIELD_NUMBER: _ClassVar[int]
    VOLUME_SUBPATH_FIELD_NUMBER: _ClassVar[int]
    VOLUME_LABELS_FIELD_NUMBER: _ClassVar[int]
    VOLUME_DRIVER_FIELD_NUMBER: _ClassVar[int]
    TMPFS_SIZE_FIELD_NUMBER: _ClassVar[int]
    TMPFS_MODE_FIELD_NUMBER: _ClassVar[int]
    TMPFS_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    PROJECT_PATH_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    ON_CONFLICT_FIELD_NUMBER: _ClassVar[int]
    OWNERS_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_MODE_FIELD_NUMBER: _ClassVar[int]
    type: str
    source: str
    target: str
    read_only: bool
    consistency: str
    bind_propagation: str
    bind_create_host_path: bool
    bind_non_recursive: bool
    bind_read_only: str
    volume_no_copy: bool
    volume_subpath: str
    volume_labels: _containers.ScalarMap[str, str]
    volume_driver: Driver
    tmpfs_size: int
    tmpfs_mode: int
    tmpfs_options: _containers.RepeatedScalarFieldContainer[str]
    project_path: str
    bundle: str
    on_conflict: str
    owners: _containers.RepeatedCompositeFieldContainer[FileOwner]
    directory_mode: int
    def __init__(self, type: _Optional[str] = ..., source: _Optional[str] = ..., target: _Optional[str] = ..., read_only: _Optional[bool] = ..., consistency: _Optional[str] = ..., bind_propagation: _Optional[str] = ..., bind_create_host_path: _Optional[bool] = ..., bind_non_recursive: _Optional[bool] = ..., bind_read_only: _Optional[str] = ..., volume_no_copy: _Optional[bool] = ..., volume_subpath: _Optional[str] = ..., volume_labels: _Optional[_Mapping[str, str]] = ..., volume_driver: _Optional[_Union[Driver, _Mapping]] = ..., tmpfs_size: _Optional[int] = ..., tmpfs_mode: _Optional[int] = ..., tmpfs_options: _Optional[_Iterable[str]] = ..., project_path: _Optional[str] = ..., bundle: _Optional[str] = ..., on_conflict: _Optional[str] = ..., owners: _Optional[_Iterable[_Union[FileOwner, _Mapping]]] = ..., directory_mode: _Optional[int] = ...) -> None: ...

class FileReference(_message.Message):
    __slots__ = ("source_id", "source_name", "target", "uid", "gid", "mode")
    SOURCE_ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_NAME_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    GID_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    source_id: str
    source_name: str
    target: str
    uid: str
    gid: str
    mode: int
    def __init__(self, source_id: _Optional[str] = ..., source_name: _Optional[str] = ..., target: _Optional[str] = ..., uid: _Optional[str] = ..., gid: _Optional[str] = ..., mode: _Optional[int] = ...) -> None: ...

class Ulimit(_message.Message):
    __slots__ = ("name", "soft", "hard")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOFT_FIELD_NUMBER: _ClassVar[int]
    HARD_FIELD_NUMBER: _ClassVar[int]
    name: str
    soft: int
    hard: int
    def __init__(self, name: _Optional[str] = ..., soft: _Optional[int] = ..., hard: _Optional[int] = ...) -> None: ...

class DeviceMapping(_message.Message):
    __slots__ = ("path_on_host", "path_in_container", "permissions")
    PATH_ON_HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_IN_CONTAINER_FIELD_NUMBER: _ClassVar[int]
    PERMISSIONS_FIELD_NUMBER: _ClassVar[int]
    path_on_host: str
    path_in_container: str
    permissions: str
    def __init__(self, path_on_host: _Optional[str] = ..., path_in_container: _Optional[str] = ..., permissions: _Optional[str] = ...) -> None: ...

class DeviceRequest(_message.Message):
    __slots__ = ("driver", "count", "device_ids", "capabilities", "options")
    class OptionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    DEVICE_IDS_FIELD_NUMBER: _ClassVar[int]
    CAPABILITIES_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    driver: str
    count: int
    device_ids: _containers.RepeatedScalarFieldContainer[str]
    capabilities: _containers.RepeatedScalarFieldContainer[str]
    options: _containers.ScalarMap[str, str]
    def __init__(self, driver: _Optional[str] = ..., count: _Optional[int] = ..., device_ids: _Optional[_Iterable[str]] = ..., capabilities: _Optional[_Iterable[str]] = ..., options: _Optional[_Mapping[str, str]] = ...) -> None: ...

class BlkioDevice(_message.Message):
    __slots__ = ("path", "value")
    PATH_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    path: str
    value: int
    def __init__(self, path: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...

class Hook(_message.Message):
    __slots__ = ("command", "user", "privileged", "working_dir", "env")
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    WORKING_DIR_FIELD_NUMBER: _ClassVar[int]
    ENV_FIELD_NUMBER: _ClassVar[int]
    command: _containers.RepeatedScalarFieldContainer[str]
    user: str
    privileged: bool
    working_dir: str
    env: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, command: _Optional[_Iterable[str]] = ..., user: _Optional[str] = ..., privileged: _Optional[bool] = ..., working_dir: _Optional[str] = ..., env: _Optional[_Iterable[str]] = ...) -> None: ...

class PreStartHook(_message.Message):
    __slots__ = ("command", "user", "privileged", "working_dir", "env", "image", "per_replica")
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    WORKING_DIR_FIELD_NUMBER: _ClassVar[int]
    ENV_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    PER_REPLICA_FIELD_NUMBER: _ClassVar[int]
    command: _containers.RepeatedScalarFieldContainer[str]
    user: str
    privileged: bool
    working_dir: str
    env: _containers.RepeatedScalarFieldContainer[str]
    image: str
    per_replica: bool
    def __init__(self, command: _Optional[_Iterable[str]] = ..., user: _Optional[str] = ..., privileged: _Optional[bool] = ..., working_dir: _Optional[str] = ..., env: _Optional[_Iterable[str]] = ..., image: _Optional[str] = ..., per_replica: _Optional[bool] = ...) -> None: ...

class VolumeSource(_message.Message):
    __slots__ = ("service", "read_only", "except_paths")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    EXCEPT_PATHS_FIELD_NUMBER: _ClassVar[int]
    service: str
    read_only: bool
    except_paths: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, service: _Optional[str] = ..., read_only: _Optional[bool] = ..., except_paths: _Optional[_Iterable[str]] = ...) -> None: ...

class ContainerSpec(_message.Message):
    __slots__ = ("image", "pull_policy", "labels", "command", "args", "hostname", "domainname", "env", "dir", "user", "groups", "init", "tty", "open_stdin", "read_only", "stop_signal", "stop_grace_period", "healthcheck", "mounts", "secrets", "configs", "hosts", "dns_nameservers", "dns_search", "dns_options", "cap_add", "cap_drop", "privileged", "no_new_privileges", "security_opt", "devices", "device_cgroup_rules", "device_requests", "ulimits", "sysctls", "shm_size", "pids_mode", "ipc_mode", "uts_mode", "cgroup_mode", "cgroup_parent", "userns_mode", "isolation", "oom_kill_disable", "oom_score_adj", "group_add", "storage_opt", "annotations", "post_start", "pre_stop", "mac_address", "network_mode", "volumes_from", "links", "attach_first", "stdin_once", "console_size", "volume_sources", "shared_with", "pre_start", "cloud_metadata")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class SysctlsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class StorageOptEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class AnnotationsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    PULL_POLICY_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    ARGS_FIELD_NUMBER: _ClassVar[int]
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    DOMAINNAME_FIELD_NUMBER: _ClassVar[int]
    ENV_FIELD_NUMBER: _ClassVar[int]
    DIR_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    INIT_FIELD_NUMBER: _ClassVar[int]
    TTY_FIELD_NUMBER: _ClassVar[int]
    OPEN_STDIN_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    STOP_SIGNAL_FIELD_NUMBER: _ClassVar[int]
    STOP_GRACE_PERIOD_FIELD_NUMBER: _ClassVar[int]
    HEALTHCHECK_FIELD_NUMBER: _ClassVar[int]
    MOUNTS_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    DNS_NAMESERVERS_FIELD_NUMBER: _ClassVar[int]
    DNS_SEARCH_FIELD_NUMBER: _ClassVar[int]
    DNS_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    CAP_ADD_FIELD_NUMBER: _ClassVar[int]
    CAP_DROP_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    NO_NEW_PRIVILEGES_FIELD_NUMBER: _ClassVar[int]
    SECURITY_OPT_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    DEVICE_CGROUP_RULES_FIELD_NUMBER: _ClassVar[int]
    DEVICE_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    ULIMITS_FIELD_NUMBER: _ClassVar[int]
    SYSCTLS_FIELD_NUMBER: _ClassVar[int]
    SHM_SIZE_FIELD_NUMBER: _ClassVar[int]
    PIDS_MODE_FIELD_NUMBER: _ClassVar[int]
    IPC_MODE_FIELD_NUMBER: _ClassVar[int]
    UTS_MODE_FIELD_NUMBER: _ClassVar[int]
    CGROUP_MODE_FIELD_NUMBER: _ClassVar[int]
    CGROUP_PARENT_FIELD_NUMBER: _ClassVar[int]
    USERNS_MODE_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_FIELD_NUMBER: _ClassVar[int]
    OOM_KILL_DISABLE_FIELD_NUMBER: _ClassVar[int]
    OOM_SCORE_ADJ_FIELD_NUMBER: _ClassVar[int]
    GROUP_ADD_FIELD_NUMBER: _ClassVar[int]
    STORAGE_OPT_FIELD_NUMBER: _ClassVar[int]
    ANNOTATIONS_FIELD_NUMBER: _ClassVar[int]
    POST_START_FIELD_NUMBER: _ClassVar[int]
    PRE_STOP_FIELD_NUMBER: _ClassVar[int]
    MAC_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NETWORK_MODE_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FROM_FIELD_NUMBER: _ClassVar[int]
    LINKS_FIELD_NUMBER: _ClassVar[int]
    ATTACH_FIRST_FIELD_NUMBER: _ClassVar[int]
    STDIN_ONCE_FIELD_NUMBER: _ClassVar[int]
    CONSOLE_SIZE_FIELD_NUMBER: _ClassVar[int]
    VOLUME_SOURCES_FIELD_NUMBER: _ClassVar[int]
    SHARED_WITH_FIELD_NUMBER: _ClassVar[int]
    PRE_START_FIELD_NUMBER: _ClassVar[int]
    CLOUD_METADATA_FIELD_NUMBER: _ClassVar[int]
    image: str
    pull_policy: str
    labels: _containers.ScalarMap[str, str]
    command: StringList
    args: StringList
    hostname: str
    domainname: str
    env: _containers.RepeatedScalarFieldContainer[str]
    dir: str
    user: str
    groups: _containers.RepeatedScalarFieldContainer[str]
    init: bool
    tty: bool
    open_stdin: bool
    read_only: bool
    stop_signal: str
    stop_grace_period: float
    healthcheck: Healthcheck
    mounts: _containers.RepeatedCompositeFieldContainer[Mount]
    secrets: _containers.RepeatedCompositeFieldContainer[FileReference]
    configs: _containers.RepeatedCompositeFieldContainer[FileReference]
    hosts: _containers.RepeatedScalarFieldContainer[str]
    dns_nameservers: _containers.RepeatedScalarFieldContainer[str]
    dns_search: _containers.RepeatedScalarFieldContainer[str]
    dns_options: _containers.RepeatedScalarFieldContainer[str]
    cap_add: _containers.RepeatedScalarFieldContainer[str]
    cap_drop: _containers.RepeatedScalarFieldContainer[str]
    privileged: bool
    no_new_privileges: bool
    security_opt: _containers.RepeatedScalarFieldContainer[str]
    devices: _containers.RepeatedCompositeFieldContainer[DeviceMapping]
    device_cgroup_rules: _containers.RepeatedScalarFieldContainer[str]
    device_requests: _containers.RepeatedCompositeFieldContainer[DeviceRequest]
    ulimits: _containers.RepeatedCompositeFieldContainer[Ulimit]
    sysctls: _containers.ScalarMap[str, str]
    shm_size: int
    pids_mode: str
    ipc_mode: str
    uts_mode: str
    cgroup_mode: str
    cgroup_parent: str
    userns_mode: str
    isolation: str
    oom_kill_disable: bool
    oom_score_adj: int
    group_add: _containers.RepeatedScalarFieldContainer[str]
    storage_opt: _containers.ScalarMap[str, str]
    annotations: _containers.ScalarMap[str, str]
    post_start: _containers.RepeatedCompositeFieldContainer[Hook]
    pre_stop: _containers.RepeatedCompositeFieldContainer[Hook]
    mac_address: str
    network_mode: str
    volumes_from: _containers.RepeatedScalarFieldContainer[str]
    links: _containers.RepeatedScalarFieldContainer[str]
    attach_first: bool
    stdin_once: bool
    console_size: _containers.RepeatedScalarFieldContainer[int]
    volume_sources: _containers.RepeatedCompositeFieldContainer[VolumeSource]
    shared_with: _containers.RepeatedScalarFieldContainer[str]
    pre_start: _containers.RepeatedCompositeFieldContainer[PreStartHook]
    cloud_metadata: bool
    def __init__(self, image: _Optional[str] = ..., pull_policy: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., command: _Optional[_Union[StringList, _Mapping]] = ..., args: _Optional[_Union[StringList, _Mapping]] = ..., hostname: _Optional[str] = ..., domainname: _Optional[str] = ..., env: _Optional[_Iterable[str]] = ..., dir: _Optional[str] = ..., user: _Optional[str] = ..., groups: _Optional[_Iterable[str]] = ..., init: _Optional[bool] = ..., tty: _Optional[bool] = ..., open_stdin: _Optional[bool] = ..., read_only: _Optional[bool] = ..., stop_signal: _Optional[str] = ..., stop_grace_period: _Optional[float] = ..., healthcheck: _Optional[_Union[Healthcheck, _Mapping]] = ..., mounts: _Optional[_Iterable[_Union[Mount, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[FileReference, _Mapping]]] = ..., configs: _Optional[_Iterable[_Union[FileReference, _Mapping]]] = ..., hosts: _Optional[_Iterable[str]] = ..., dns_nameservers: _Optional[_Iterable[str]] = ..., dns_search: _Optional[_Iterable[str]] = ..., dns_options: _Optional[_Iterable[str]] = ..., cap_add: _Optional[_Iterable[str]] = ..., cap_drop: _Optional[_Iterable[str]] = ..., privileged: _Optional[bool] = ..., no_new_privileges: _Optional[bool] = ..., security_opt: _Optional[_Iterable[str]] = ..., devices: _Optional[_Iterable[_Union[DeviceMapping, _Mapping]]] = ..., device_cgroup_rules: _Optional[_Iterable[str]] = ..., device_requests: _Optional[_Iterable[_Union[DeviceRequest, _Mapping]]] = ..., ulimits: _Optional[_Iterable[_Union[Ulimit, _Mapping]]] = ..., sysctls: _Optional[_Mapping[str, str]] = ..., shm_size: _Optional[int] = ..., pids_mode: _Optional[str] = ..., ipc_mode: _Optional[str] = ..., uts_mode: _Optional[str] = ..., cgroup_mode: _Optional[str] = ..., cgroup_parent: _Optional[str] = ..., userns_mode: _Optional[str] = ..., isolation: _Optional[str] = ..., oom_kill_disable: _Optional[bool] = ..., oom_score_adj: _Optional[int] = ..., group_add: _Optional[_Iterable[str]] = ..., storage_opt: _Optional[_Mapping[str, str]] = ..., annotations: _Optional[_Mapping[str, str]] = ..., post_start: _Optional[_Iterable[_Union[Hook, _Mapping]]] = ..., pre_stop: _Optional[_Iterable[_Union[Hook, _Mapping]]] = ..., mac_address: _Optional[str] = ..., network_mode: _Optional[str] = ..., volumes_from: _Optional[_Iterable[str]] = ..., links: _Optional[_Iterable[str]] = ..., attach_first: _Optional[bool] = ..., stdin_once: _Optional[bool] = ..., console_size: _Optional[_Iterable[int]] = ..., volume_sources: _Optional[_Iterable[_Union[VolumeSource, _Mapping]]] = ..., shared_with: _Optional[_Iterable[str]] = ..., pre_start: _Optional[_Iterable[_Union[PreStartHook, _Mapping]]] = ..., cloud_metadata: _Optional[bool] = ...) -> None: ...

class GenericResource(_message.Message):
    __slots__ = ("kind", "value", "string_value")
    KIND_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    STRING_VALUE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    value: int
    string_value: str
    def __init__(self, kind: _Optional[str] = ..., value: _Optional[int] = ..., string_value: _Optional[str] = ...) -> None: ...

class Resources(_message.Message):
    __slots__ = ("nano_cpus", "memory", "pids", "generic")
    NANO_CPUS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    PIDS_FIELD_NUMBER: _ClassVar[int]
    GENERIC_FIELD_NUMBER: _ClassVar[int]
    nano_cpus: int
    memory: int
    pids: int
    generic: _containers.RepeatedCompositeFieldContainer[GenericResource]
    def __init__(self, nano_cpus: _Optional[int] = ..., memory: _Optional[int] = ..., pids: _Optional[int] = ..., generic: _Optional[_Iterable[_Union[GenericResource, _Mapping]]] = ...) -> None: ...

class ResourceRequirements(_message.Message):
    __slots__ = ("limits", "reservations", "swap", "swappiness", "cpu_shares", "cpu_period", "cpu_quota", "cpu_rt_period", "cpu_rt_runtime", "cpuset_cpus", "cpuset_mems", "blkio_weight", "blkio_weight_device", "blkio_read_bps", "blkio_write_bps", "blkio_read_iops", "blkio_write_iops", "memory_low")
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    RESERVATIONS_FIELD_NUMBER: _ClassVar[int]
    SWAP_FIELD_NUMBER: _ClassVar[int]
    SWAPPINESS_FIELD_NUMBER: _ClassVar[int]
    CPU_SHARES_FIELD_NUMBER: _ClassVar[int]
    CPU_PERIOD_FIELD_NUMBER: _ClassVar[int]
    CPU_QUOTA_FIELD_NUMBER: _ClassVar[int]
    CPU_RT_PERIOD_FIELD_NUMBER: _ClassVar[int]
    CPU_RT_RUNTIME_FIELD_NUMBER: _ClassVar[int]
    CPUSET_CPUS_FIELD_NUMBER: _ClassVar[int]
    CPUSET_MEMS_FIELD_NUMBER: _ClassVar[int]
    BLKIO_WEIGHT_FIELD_NUMBER: _ClassVar[int]
    BLKIO_WEIGHT_DEVICE_FIELD_NUMBER: _ClassVar[int]
    BLKIO_READ_BPS_FIELD_NUMBER: _ClassVar[int]
    BLKIO_WRITE_BPS_FIELD_NUMBER: _ClassVar[int]
    BLKIO_READ_IOPS_FIELD_NUMBER: _ClassVar[int]
    BLKIO_WRITE_IOPS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_LOW_FIELD_NUMBER: _ClassVar[int]
    limits: Resources
    reservations: Resources
    swap: int
    swappiness: int
    cpu_shares: int
    cpu_period: int
    cpu_quota: int
    cpu_rt_period: int
    cpu_rt_runtime: int
    cpuset_cpus: str
    cpuset_mems: str
    blkio_weight: int
    blkio_weight_device: _containers.RepeatedCompositeFieldContainer[BlkioDevice]
    blkio_read_bps: _containers.RepeatedCompositeFieldContainer[BlkioDevice]
    blkio_write_bps: _containers.RepeatedCompositeFieldContainer[BlkioDevice]
    blkio_read_iops: _containers.RepeatedCompositeFieldContainer[BlkioDevice]
    blkio_write_iops: _containers.RepeatedCompositeFieldContainer[BlkioDevice]
    memory_low: int
    def __init__(self, limits: _Optional[_Union[Resources, _Mapping]] = ..., reservations: _Optional[_Union[Resources, _Mapping]] = ..., swap: _Optional[int] = ..., swappiness: _Optional[int] = ..., cpu_shares: _Optional[int] = ..., cpu_period: _Optional[int] = ..., cpu_quota: _Optional[int] = ..., cpu_rt_period: _Optional[int] = ..., cpu_rt_runtime: _Optional[int] = ..., cpuset_cpus: _Optional[str] = ..., cpuset_mems: _Optional[str] = ..., blkio_weight: _Optional[int] = ..., blkio_weight_device: _Optional[_Iterable[_Union[BlkioDevice, _Mapping]]] = ..., blkio_read_bps: _Optional[_Iterable[_Union[BlkioDevice, _Mapping]]] = ..., blkio_write_bps: _Optional[_Iterable[_Union[BlkioDevice, _Mapping]]] = ..., blkio_read_iops: _Optional[_Iterable[_Union[BlkioDevice, _Mapping]]] = ..., blkio_write_iops: _Optional[_Iterable[_Union[BlkioDevice, _Mapping]]] = ..., memory_low: _Optional[int] = ...) -> None: ...

class RestartPolicy(_message.Message):
    __slots__ = ("condition", "delay", "max_attempts", "window", "max_delay")
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_FIELD_NUMBER: _ClassVar[int]
    MAX_DELAY_FIELD_NUMBER: _ClassVar[int]
    condition: str
    delay: float
    max_attempts: int
    window: float
    max_delay: float
    def __init__(self, condition: _Optional[str] = ..., delay: _Optional[float] = ..., max_attempts: _Optional[int] = ..., window: _Optional[float] = ..., max_delay: _Optional[float] = ...) -> None: ...

class SpreadPreference(_message.Message):
    __slots__ = ("spread_descriptor",)
    SPREAD_DESCRIPTOR_FIELD_NUMBER: _ClassVar[int]
    spread_descriptor: str
    def __init__(self, spread_descriptor: _Optional[str] = ...) -> None: ...

class Platform(_message.Message):
    __slots__ = ("architecture", "os")
    ARCHITECTURE_FIELD_NUMBER: _ClassVar[int]
    OS_FIELD_NUMBER: _ClassVar[int]
    architecture: str
    os: str
    def __init__(self, architecture: _Optional[str] = ..., os: _Optional[str] = ...) -> None: ...

class Placement(_message.Message):
    __slots__ = ("constraints", "preferences", "max_replicas", "platforms", "strategy", "image_platforms")
    CONSTRAINTS_FIELD_NUMBER: _ClassVar[int]
    PREFERENCES_FIELD_NUMBER: _ClassVar[int]
    MAX_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    PLATFORMS_FIELD_NUMBER: _ClassVar[int]
    STRATEGY_FIELD_NUMBER: _ClassVar[int]
    IMAGE_PLATFORMS_FIELD_NUMBER: _ClassVar[int]
    constraints: _containers.RepeatedScalarFieldContainer[str]
    preferences: _containers.RepeatedCompositeFieldContainer[SpreadPreference]
    max_replicas: int
    platforms: _containers.RepeatedCompositeFieldContainer[Platform]
    strategy: str
    image_platforms: _containers.RepeatedCompositeFieldContainer[Platform]
    def __init__(self, constraints: _Optional[_Iterable[str]] = ..., preferences: _Optional[_Iterable[_Union[SpreadPreference, _Mapping]]] = ..., max_replicas: _Optional[int] = ..., platforms: _Optional[_Iterable[_Union[Platform, _Mapping]]] = ..., strategy: _Optional[str] = ..., image_platforms: _Optional[_Iterable[_Union[Platform, _Mapping]]] = ...) -> None: ...

class NetworkAttachmentSpec(_message.Message):
    __slots__ = ("target", "aliases", "addresses", "driver_opts", "mac_address", "priority", "gw_priority", "interface_name", "link_local")
    class DriverOptsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TARGET_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    DRIVER_OPTS_FIELD_NUMBER: _ClassVar[int]
    MAC_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    GW_PRIORITY_FIELD_NUMBER: _ClassVar[int]
    INTERFACE_NAME_FIELD_NUMBER: _ClassVar[int]
    LINK_LOCAL_FIELD_NUMBER: _ClassVar[int]
    target: str
    aliases: _containers.RepeatedScalarFieldContainer[str]
    addresses: _containers.RepeatedScalarFieldContainer[str]
    driver_opts: _containers.ScalarMap[str, str]
    mac_address: str
    priority: int
    gw_priority: int
    interface_name: str
    link_local: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, target: _Optional[str] = ..., aliases: _Optional[_Iterable[str]] = ..., addresses: _Optional[_Iterable[str]] = ..., driver_opts: _Optional[_Mapping[str, str]] = ..., mac_address: _Optional[str] = ..., priority: _Optional[int] = ..., gw_priority: _Optional[int] = ..., interface_name: _Optional[str] = ..., link_local: _Optional[_Iterable[str]] = ...) -> None: ...

class TaskSpec(_message.Message):
    __slots__ = ("container", "resources", "restart", "placement", "networks", "log_driver", "force_update", "runtime", "registry_auth", "built_image", "image_env")
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    RESTART_FIELD_NUMBER: _ClassVar[int]
    PLACEMENT_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    LOG_DRIVER_FIELD_NUMBER: _ClassVar[int]
    FORCE_UPDATE_FIELD_NUMBER: _ClassVar[int]
    RUNTIME_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_AUTH_FIELD_NUMBER: _ClassVar[int]
    BUILT_IMAGE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_ENV_FIELD_NUMBER: _ClassVar[int]
    container: ContainerSpec
    resources: ResourceRequirements
    restart: RestartPolicy
    placement: Placement
    networks: _containers.RepeatedCompositeFieldContainer[NetworkAttachmentSpec]
    log_driver: Driver
    force_update: int
    runtime: str
    registry_auth: str
    built_image: str
    image_env: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, container: _Optional[_Union[ContainerSpec, _Mapping]] = ..., resources: _Optional[_Union[ResourceRequirements, _Mapping]] = ..., restart: _Optional[_Union[RestartPolicy, _Mapping]] = ..., placement: _Optional[_Union[Placement, _Mapping]] = ..., networks: _Optional[_Iterable[_Union[NetworkAttachmentSpec, _Mapping]]] = ..., log_driver: _Optional[_Union[Driver, _Mapping]] = ..., force_update: _Optional[int] = ..., runtime: _Optional[str] = ..., registry_auth: _Optional[str] = ..., built_image: _Optional[str] = ..., image_env: _Optional[_Iterable[str]] = ...) -> None: ...

class ServiceMode(_message.Message):
    __slots__ = ("kind", "replicas", "max_concurrent", "total_completions")
    KIND_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    MAX_CONCURRENT_FIELD_NUMBER: _ClassVar[int]
    TOTAL_COMPLETIONS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    replicas: int
    max_concurrent: int
    total_completions: int
    def __init__(self, kind: _Optional[str] = ..., replicas: _Optional[int] = ..., max_concurrent: _Optional[int] = ..., total_completions: _Optional[int] = ...) -> None: ...

class UpdateConfig(_message.Message):
    __slots__ = ("parallelism", "delay", "failure_action", "monitor", "max_failure_ratio", "order", "progress_deadline", "explicit_order")
    PARALLELISM_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    FAILURE_ACTION_FIELD_NUMBER: _ClassVar[int]
    MONITOR_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILURE_RATIO_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_DEADLINE_FIELD_NUMBER: _ClassVar[int]
    EXPLICIT_ORDER_FIELD_NUMBER: _ClassVar[int]
    parallelism: int
    delay: float
    failure_action: str
    monitor: float
    max_failure_ratio: float
    order: str
    progress_deadline: float
    explicit_order: bool
    def __init__(self, parallelism: _Optional[int] = ..., delay: _Optional[float] = ..., failure_action: _Optional[str] = ..., monitor: _Optional[float] = ..., max_failure_ratio: _Optional[float] = ..., order: _Optional[str] = ..., progress_deadline: _Optional[float] = ..., explicit_order: _Optional[bool] = ...) -> None: ...

class PortConfig(_message.Message):
    __slots__ = ("target_port", "published_port", "protocol", "publish_mode", "name", "host_ip", "app_protocol", "slot")
    TARGET_PORT_FIELD_NUMBER: _ClassVar[int]
    PUBLISHED_PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    PUBLISH_MODE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    HOST_IP_FIELD_NUMBER: _ClassVar[int]
    APP_PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    target_port: int
    published_port: int
    protocol: str
    publish_mode: str
    name: str
    host_ip: str
    app_protocol: str
    slot: int
    def __init__(self, target_port: _Optional[int] = ..., published_port: _Optional[int] = ..., protocol: _Optional[str] = ..., publish_mode: _Optional[str] = ..., name: _Optional[str] = ..., host_ip: _Optional[str] = ..., app_protocol: _Optional[str] = ..., slot: _Optional[int] = ...) -> None: ...

class EndpointSpec(_message.Message):
    __slots__ = ("mode", "ports")
    MODE_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    mode: str
    ports: _containers.RepeatedCompositeFieldContainer[PortConfig]
    def __init__(self, mode: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[PortConfig, _Mapping]]] = ...) -> None: ...

class Dependency(_message.Message):
    __slots__ = ("service", "condition", "restart", "required")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    RESTART_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_FIELD_NUMBER: _ClassVar[int]
    service: str
    condition: str
    restart: bool
    required: bool
    def __init__(self, service: _Optional[str] = ..., condition: _Optional[str] = ..., restart: _Optional[bool] = ..., required: _Optional[bool] = ...) -> None: ...

class CronSchedule(_message.Message):
    __slots__ = ("schedule", "time_zone", "concurrency", "history", "starting_deadline", "timeout")
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    STARTING_DEADLINE_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    schedule: str
    time_zone: str
    concurrency: str
    history: int
    starting_deadline: float
    timeout: float
    def __init__(self, schedule: _Optional[str] = ..., time_zone: _Optional[str] = ..., concurrency: _Optional[str] = ..., history: _Optional[int] = ..., starting_deadline: _Optional[float] = ..., timeout: _Optional[float] = ...) -> None: ...

class Autoscale(_message.Message):
    __slots__ = ("min", "max", "cpu", "memory", "metric", "target", "cooldown")
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    CPU_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    METRIC_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    COOLDOWN_FIELD_NUMBER: _ClassVar[int]
    min: int
    max: int
    cpu: float
    memory: float
    metric: str
    target: float
    cooldown: float
    def __init__(self, min: _Optional[int] = ..., max: _Optional[int] = ..., cpu: _Optional[float] = ..., memory: _Optional[float] = ..., metric: _Optional[str] = ..., target: _Optional[float] = ..., cooldown: _Optional[float] = ...) -> None: ...

class Canary(_message.Message):
    __slots__ = ("weight", "duration", "max_error_rate")
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    DURATION_FIELD_NUMBER: _ClassVar[int]
    MAX_ERROR_RATE_FIELD_NUMBER: _ClassVar[int]
    weight: float
    duration: float
    max_error_rate: float
    def __init__(self, weight: _Optional[float] = ..., duration: _Optional[float] = ..., max_error_rate: _Optional[float] = ...) -> None: ...

class Route(_message.Message):
    __slots__ = ("host", "path", "port", "protocol", "strip_prefix", "redirect", "tls", "certificate", "key", "https_redirect", "max_body_size", "timeout", "request_headers", "response_headers", "sticky", "basic_auth", "allow", "compress", "rate_limit", "take_from", "sign_in", "open_paths", "allows_nobody", "wider_prefix", "check", "reuse_connections", "ended")
    class RequestHeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class ResponseHeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    STRIP_PREFIX_FIELD_NUMBER: _ClassVar[int]
    REDIRECT_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    HTTPS_REDIRECT_FIELD_NUMBER: _ClassVar[int]
    MAX_BODY_SIZE_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_HEADERS_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_HEADERS_FIELD_NUMBER: _ClassVar[int]
    STICKY_FIELD_NUMBER: _ClassVar[int]
    BASIC_AUTH_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FIELD_NUMBER: _ClassVar[int]
    COMPRESS_FIELD_NUMBER: _ClassVar[int]
    RATE_LIMIT_FIELD_NUMBER: _ClassVar[int]
    TAKE_FROM_FIELD_NUMBER: _ClassVar[int]
    SIGN_IN_FIELD_NUMBER: _ClassVar[int]
    OPEN_PATHS_FIELD_NUMBER: _ClassVar[int]
    ALLOWS_NOBODY_FIELD_NUMBER: _ClassVar[int]
    WIDER_PREFIX_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    REUSE_CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    host: str
    path: str
    port: int
    protocol: str
    strip_prefix: bool
    redirect: str
    tls: str
    certificate: str
    key: str
    https_redirect: bool
    max_body_size: int
    timeout: float
    request_headers: _containers.ScalarMap[str, str]
    response_headers: _containers.ScalarMap[str, str]
    sticky: bool
    basic_auth: str
    allow: _containers.RepeatedScalarFieldContainer[str]
    compress: bool
    rate_limit: str
    take_from: str
    sign_in: _containers.RepeatedScalarFieldContainer[str]
    open_paths: _containers.RepeatedScalarFieldContainer[str]
    allows_nobody: bool
    wider_prefix: str
    check: str
    reuse_connections: bool
    ended: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, host: _Optional[str] = ..., path: _Optional[str] = ..., port: _Optional[int] = ..., protocol: _Optional[str] = ..., strip_prefix: _Optional[bool] = ..., redirect: _Optional[str] = ..., tls: _Optional[str] = ..., certificate: _Optional[str] = ..., key: _Optional[str] = ..., https_redirect: _Optional[bool] = ..., max_body_size: _Optional[int] = ..., timeout: _Optional[float] = ..., request_headers: _Optional[_Mapping[str, str]] = ..., response_headers: _Optional[_Mapping[str, str]] = ..., sticky: _Optional[bool] = ..., basic_auth: _Optional[str] = ..., allow: _Optional[_Iterable[str]] = ..., compress: _Optional[bool] = ..., rate_limit: _Optional[str] = ..., take_from: _Optional[str] = ..., sign_in: _Optional[_Iterable[str]] = ..., open_paths: _Optional[_Iterable[str]] = ..., allows_nobody: _Optional[bool] = ..., wider_prefix: _Optional[str] = ..., check: _Optional[str] = ..., reuse_connections: _Optional[bool] = ..., ended: _Optional[_Iterable[str]] = ...) -> None: ...

class ServiceSpec(_message.Message):
    __slots__ = ("name", "labels", "task", "mode", "update", "rollback", "endpoint", "depends_on", "cron", "autoscale", "volumes_per_slot", "volumes_move_after", "rebalance", "stopped", "pre_deploy", "auto_update", "asked", "standalone", "domains", "canary", "dump", "dump_app_only", "ended", "maintenance_page")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    DEPENDS_ON_FIELD_NUMBER: _ClassVar[int]
    CRON_FIELD_NUMBER: _ClassVar[int]
    AUTOSCALE_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_PER_SLOT_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_MOVE_AFTER_FIELD_NUMBER: _ClassVar[int]
    REBALANCE_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    PRE_DEPLOY_FIELD_NUMBER: _ClassVar[int]
    AUTO_UPDATE_FIELD_NUMBER: _ClassVar[int]
    ASKED_FIELD_NUMBER: _ClassVar[int]
    STANDALONE_FIELD_NUMBER: _ClassVar[int]
    DOMAINS_FIELD_NUMBER: _ClassVar[int]
    CANARY_FIELD_NUMBER: _ClassVar[int]
    DUMP_FIELD_NUMBER: _ClassVar[int]
    DUMP_APP_ONLY_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_PAGE_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    task: TaskSpec
    mode: ServiceMode
    update: UpdateConfig
    rollback: UpdateConfig
    endpoint: EndpointSpec
    depends_on: _containers.RepeatedCompositeFieldContainer[Dependency]
    cron: CronSchedule
    autoscale: Autoscale
    volumes_per_slot: bool
    volumes_move_after: float
    rebalance: str
    stopped: bool
    pre_deploy: _containers.RepeatedScalarFieldContainer[str]
    auto_update: float
    asked: str
    standalone: str
    domains: _containers.RepeatedCompositeFieldContainer[Route]
    canary: Canary
    dump: bool
    dump_app_only: bool
    ended: _containers.RepeatedScalarFieldContainer[str]
    maintenance_page: str
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., task: _Optional[_Union[TaskSpec, _Mapping]] = ..., mode: _Optional[_Union[ServiceMode, _Mapping]] = ..., update: _Optional[_Union[UpdateConfig, _Mapping]] = ..., rollback: _Optional[_Union[UpdateConfig, _Mapping]] = ..., endpoint: _Optional[_Union[EndpointSpec, _Mapping]] = ..., depends_on: _Optional[_Iterable[_Union[Dependency, _Mapping]]] = ..., cron: _Optional[_Union[CronSchedule, _Mapping]] = ..., autoscale: _Optional[_Union[Autoscale, _Mapping]] = ..., volumes_per_slot: _Optional[bool] = ..., volumes_move_after: _Optional[float] = ..., rebalance: _Optional[str] = ..., stopped: _Optional[bool] = ..., pre_deploy: _Optional[_Iterable[str]] = ..., auto_update: _Optional[float] = ..., asked: _Optional[str] = ..., standalone: _Optional[str] = ..., domains: _Optional[_Iterable[_Union[Route, _Mapping]]] = ..., canary: _Optional[_Union[Canary, _Mapping]] = ..., dump: _Optional[bool] = ..., dump_app_only: _Optional[bool] = ..., ended: _Optional[_Iterable[str]] = ..., maintenance_page: _Optional[str] = ...) -> None: ...

class IpamPool(_message.Message):
    __slots__ = ("subnet", "ip_range", "gateway", "aux_addresses")
    class AuxAddressesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SUBNET_FIELD_NUMBER: _ClassVar[int]
    IP_RANGE_FIELD_NUMBER: _ClassVar[int]
    GATEWAY_FIELD_NUMBER: _ClassVar[int]
    AUX_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    subnet: str
    ip_range: str
    gateway: str
    aux_addresses: _containers.ScalarMap[str, str]
    def __init__(self, subnet: _Optional[str] = ..., ip_range: _Optional[str] = ..., gateway: _Optional[str] = ..., aux_addresses: _Optional[_Mapping[str, str]] = ...) -> None: ...

class NetworkSpec(_message.Message):
    __slots__ = ("name", "labels", "driver", "internal", "attachable", "ingress", "enable_ipv4", "enable_ipv6", "scope", "ipam_driver", "ipam")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_FIELD_NUMBER: _ClassVar[int]
    ATTACHABLE_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    ENABLE_IPV4_FIELD_NUMBER: _ClassVar[int]
    ENABLE_IPV6_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    IPAM_DRIVER_FIELD_NUMBER: _ClassVar[int]
    IPAM_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    driver: Driver
    internal: bool
    attachable: bool
    ingress: bool
    enable_ipv4: bool
    enable_ipv6: bool
    scope: str
    ipam_driver: Driver
    ipam: _containers.RepeatedCompositeFieldContainer[IpamPool]
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., driver: _Optional[_Union[Driver, _Mapping]] = ..., internal: _Optional[bool] = ..., attachable: _Optional[bool] = ..., ingress: _Optional[bool] = ..., enable_ipv4: _Optional[bool] = ..., enable_ipv6: _Optional[bool] = ..., scope: _Optional[str] = ..., ipam_driver: _Optional[_Union[Driver, _Mapping]] = ..., ipam: _Optional[_Iterable[_Union[IpamPool, _Mapping]]] = ...) -> None: ...

class BackupSpec(_message.Message):
    __slots__ = ("to", "secret", "every", "keep", "point_in_time")
    class KeepEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TO_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    EVERY_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    POINT_IN_TIME_FIELD_NUMBER: _ClassVar[int]
    to: str
    secret: str
    every: float
    keep: _containers.ScalarMap[str, str]
    point_in_time: float
    def __init__(self, to: _Optional[str] = ..., secret: _Optional[str] = ..., every: _Optional[float] = ..., keep: _Optional[_Mapping[str, str]] = ..., point_in_time: _Optional[float] = ...) -> None: ...

class DataBackupSpec(_message.Message):
    __slots__ = ("every", "keep", "point_in_time")
    class KeepEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    EVERY_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    POINT_IN_TIME_FIELD_NUMBER: _ClassVar[int]
    every: float
    keep: _containers.ScalarMap[str, str]
    point_in_time: float
    def __init__(self, every: _Optional[float] = ..., keep: _Optional[_Mapping[str, str]] = ..., point_in_time: _Optional[float] = ...) -> None: ...

class VolumeSpec(_message.Message):
    __slots__ = ("name", "labels", "driver", "per_node", "copies", "every", "before", "after", "failover", "backup", "ended")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    PER_NODE_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    EVERY_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    FAILOVER_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    driver: Driver
    per_node: bool
    copies: int
    every: float
    before: _containers.RepeatedScalarFieldContainer[str]
    after: _containers.RepeatedScalarFieldContainer[str]
    failover: float
    backup: BackupSpec
    ended: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., driver: _Optional[_Union[Driver, _Mapping]] = ..., per_node: _Optional[bool] = ..., copies: _Optional[int] = ..., every: _Optional[float] = ..., before: _Optional[_Iterable[str]] = ..., after: _Optional[_Iterable[str]] = ..., failover: _Optional[float] = ..., backup: _Optional[_Union[BackupSpec, _Mapping]] = ..., ended: _Optional[_Iterable[str]] = ...) -> None: ...

class SecretSpec(_message.Message):
    __slots__ = ("name", "labels", "data", "driver", "templating")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    DRIVER_FIELD_NUMBER: _ClassVar[int]
    TEMPLATING_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    data: bytes
    driver: Driver
    templating: Driver
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., data: _Optional[bytes] = ..., driver: _Optional[_Union[Driver, _Mapping]] = ..., templating: _Optional[_Union[Driver, _Mapping]] = ...) -> None: ...

class ConfigSpec(_message.Message):
    __slots__ = ("name", "labels", "data", "templating")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    TEMPLATING_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    data: bytes
    templating: Driver
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., data: _Optional[bytes] = ..., templating: _Optional[_Union[Driver, _Mapping]] = ...) -> None: ...

class NodeSpec(_message.Message):
    __slots__ = ("name", "labels", "role", "availability")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    AVAILABILITY_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    role: str
    availability: str
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., role: _Optional[str] = ..., availability: _Optional[str] = ...) -> None: ...

class ExternalCA(_message.Message):
    __slots__ = ("url", "protocol", "ca_cert")
    URL_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    CA_CERT_FIELD_NUMBER: _ClassVar[int]
    url: str
    protocol: str
    ca_cert: str
    def __init__(self, url: _Optional[str] = ..., protocol: _Optional[str] = ..., ca_cert: _Optional[str] = ...) -> None: ...

class RaftSettings(_message.Message):
    __slots__ = ("snapshot_interval", "keep_old_snapshots", "slow_follower_entries")
    SNAPSHOT_INTERVAL_FIELD_NUMBER: _ClassVar[int]
    KEEP_OLD_SNAPSHOTS_FIELD_NUMBER: _ClassVar[int]
    SLOW_FOLLOWER_ENTRIES_FIELD_NUMBER: _ClassVar[int]
    snapshot_interval: int
    keep_old_snapshots: int
    slow_follower_entries: int
    def __init__(self, snapshot_interval: _Optional[int] = ..., keep_old_snapshots: _Optional[int] = ..., slow_follower_entries: _Optional[int] = ...) -> None: ...

class AcmeSettings(_message.Message):
    __slots__ = ("directory", "roots", "email", "eab_key_id", "eab_secret", "profile", "dns_command", "dns_always", "dns_wait")
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    ROOTS_FIELD_NUMBER: _ClassVar[int]
    EMAIL_FIELD_NUMBER: _ClassVar[int]
    EAB_KEY_ID_FIELD_NUMBER: _ClassVar[int]
    EAB_SECRET_FIELD_NUMBER: _ClassVar[int]
    PROFILE_FIELD_NUMBER: _ClassVar[int]
    DNS_COMMAND_FIELD_NUMBER: _ClassVar[int]
    DNS_ALWAYS_FIELD_NUMBER: _ClassVar[int]
    DNS_WAIT_FIELD_NUMBER: _ClassVar[int]
    directory: str
    roots: str
    email: str
    eab_key_id: str
    eab_secret: str
    profile: str
    dns_command: str
    dns_always: bool
    dns_wait: float
    def __init__(self, directory: _Optional[str] = ..., roots: _Optional[str] = ..., email: _Optional[str] = ..., eab_key_id: _Optional[str] = ..., eab_secret: _Optional[str] = ..., profile: _Optional[str] = ..., dns_command: _Optional[str] = ..., dns_always: _Optional[bool] = ..., dns_wait: _Optional[float] = ...) -> None: ...

class DnsSettings(_message.Message):
    __slots__ = ("provider", "secret", "zones", "ttl", "private_addresses", "certificates_only")
    PROVIDER_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    ZONES_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    PRIVATE_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_ONLY_FIELD_NUMBER: _ClassVar[int]
    provider: str
    secret: str
    zones: _containers.RepeatedScalarFieldContainer[str]
    ttl: int
    private_addresses: bool
    certificates_only: bool
    def __init__(self, provider: _Optional[str] = ..., secret: _Optional[str] = ..., zones: _Optional[_Iterable[str]] = ..., ttl: _Optional[int] = ..., private_addresses: _Optional[bool] = ..., certificates_only: _Optional[bool] = ...) -> None: ...

class SsoProvider(_message.Message):
    __slots__ = ("issuer", "client_id", "secret", "scopes", "groups_claim", "cacert", "allow_http")
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    SCOPES_FIELD_NUMBER: _ClassVar[int]
    GROUPS_CLAIM_FIELD_NUMBER: _ClassVar[int]
    CACERT_FIELD_NUMBER: _ClassVar[int]
    ALLOW_HTTP_FIELD_NUMBER: _ClassVar[int]
    issuer: str
    client_id: str
    secret: str
    scopes: _containers.RepeatedScalarFieldContainer[str]
    groups_claim: str
    cacert: str
    allow_http: bool
    def __init__(self, issuer: _Optional[str] = ..., client_id: _Optional[str] = ..., secret: _Optional[str] = ..., scopes: _Optional[_Iterable[str]] = ..., groups_claim: _Optional[str] = ..., cacert: _Optional[str] = ..., allow_http: _Optional[bool] = ...) -> None: ...

class SsoSettings(_message.Message):
    __slots__ = ("provider", "groups", "emails", "endpoints")
    class GroupsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class EmailsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    PROVIDER_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    EMAILS_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    provider: SsoProvider
    groups: _containers.ScalarMap[str, str]
    emails: _containers.ScalarMap[str, str]
    endpoints: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, provider: _Optional[_Union[SsoProvider, _Mapping]] = ..., groups: _Optional[_Mapping[str, str]] = ..., emails: _Optional[_Mapping[str, str]] = ..., endpoints: _Optional[_Iterable[str]] = ...) -> None: ...

class ProxySettings(_message.Message):
    __slots__ = ("trusted_proxies", "proxy_protocol_from")
    TRUSTED_PROXIES_FIELD_NUMBER: _ClassVar[int]
    PROXY_PROTOCOL_FROM_FIELD_NUMBER: _ClassVar[int]
    trusted_proxies: _containers.RepeatedScalarFieldContainer[str]
    proxy_protocol_from: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, trusted_proxies: _Optional[_Iterable[str]] = ..., proxy_protocol_from: _Optional[_Iterable[str]] = ...) -> None: ...

class ClusterSpec(_message.Message):
    __slots__ = ("name", "labels", "task_history_limit", "stack_history_limit", "heartbeat_period", "heartbeat_grace", "node_cert_expiry", "default_log_driver", "autolock", "rebalance", "default_address_pool", "subnet_size", "data_path_port", "ingress_node_selector", "external_cas", "ui_addr", "ui_cert", "ui_key", "left", "raft", "ca_force_rotate", "acme", "proxy", "ui_domain", "backup", "data_path_encryption", "plain_text_accepted", "data_backup", "dns", "sso")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    TASK_HISTORY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    STACK_HISTORY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_PERIOD_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_GRACE_FIELD_NUMBER: _ClassVar[int]
    NODE_CERT_EXPIRY_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_LOG_DRIVER_FIELD_NUMBER: _ClassVar[int]
    AUTOLOCK_FIELD_NUMBER: _ClassVar[int]
    REBALANCE_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_ADDRESS_POOL_FIELD_NUMBER: _ClassVar[int]
    SUBNET_SIZE_FIELD_NUMBER: _ClassVar[int]
    DATA_PATH_PORT_FIELD_NUMBER: _ClassVar[int]
    INGRESS_NODE_SELECTOR_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_CAS_FIELD_NUMBER: _ClassVar[int]
    UI_ADDR_FIELD_NUMBER: _ClassVar[int]
    UI_CERT_FIELD_NUMBER: _ClassVar[int]
    UI_KEY_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    RAFT_FIELD_NUMBER: _ClassVar[int]
    CA_FORCE_ROTATE_FIELD_NUMBER: _ClassVar[int]
    ACME_FIELD_NUMBER: _ClassVar[int]
    PROXY_FIELD_NUMBER: _ClassVar[int]
    UI_DOMAIN_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    DATA_PATH_ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    PLAIN_TEXT_ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    DATA_BACKUP_FIELD_NUMBER: _ClassVar[int]
    DNS_FIELD_NUMBER: _ClassVar[int]
    SSO_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    task_history_limit: int
    stack_history_limit: int
    heartbeat_period: float
    heartbeat_grace: float
    node_cert_expiry: float
    default_log_driver: Driver
    autolock: bool
    rebalance: str
    default_address_pool: _containers.RepeatedScalarFieldContainer[str]
    subnet_size: int
    data_path_port: int
    ingress_node_selector: _containers.RepeatedScalarFieldContainer[str]
    external_cas: _containers.RepeatedCompositeFieldContainer[ExternalCA]
    ui_addr: str
    ui_cert: str
    ui_key: bytes
    left: bool
    raft: RaftSettings
    ca_force_rotate: int
    acme: AcmeSettings
    proxy: ProxySettings
    ui_domain: str
    backup: BackupSpec
    data_path_encryption: str
    plain_text_accepted: bool
    data_backup: DataBackupSpec
    dns: DnsSettings
    sso: SsoSettings
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., task_history_limit: _Optional[int] = ..., stack_history_limit: _Optional[int] = ..., heartbeat_period: _Optional[float] = ..., heartbeat_grace: _Optional[float] = ..., node_cert_expiry: _Optional[float] = ..., default_log_driver: _Optional[_Union[Driver, _Mapping]] = ..., autolock: _Optional[bool] = ..., rebalance: _Optional[str] = ..., default_address_pool: _Optional[_Iterable[str]] = ..., subnet_size: _Optional[int] = ..., data_path_port: _Optional[int] = ..., ingress_node_selector: _Optional[_Iterable[str]] = ..., external_cas: _Optional[_Iterable[_Union[ExternalCA, _Mapping]]] = ..., ui_addr: _Optional[str] = ..., ui_cert: _Optional[str] = ..., ui_key: _Optional[bytes] = ..., left: _Optional[bool] = ..., raft: _Optional[_Union[RaftSettings, _Mapping]] = ..., ca_force_rotate: _Optional[int] = ..., acme: _Optional[_Union[AcmeSettings, _Mapping]] = ..., proxy: _Optional[_Union[ProxySettings, _Mapping]] = ..., ui_domain: _Optional[str] = ..., backup: _Optional[_Union[BackupSpec, _Mapping]] = ..., data_path_encryption: _Optional[str] = ..., plain_text_accepted: _Optional[bool] = ..., data_backup: _Optional[_Union[DataBackupSpec, _Mapping]] = ..., dns: _Optional[_Union[DnsSettings, _Mapping]] = ..., sso: _Optional[_Union[SsoSettings, _Mapping]] = ...) -> None: ...

class Meta(_message.Message):
    __slots__ = ("version", "created_at", "updated_at")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_FIELD_NUMBER: _ClassVar[int]
    version: int
    created_at: float
    updated_at: float
    def __init__(self, version: _Optional[int] = ..., created_at: _Optional[float] = ..., updated_at: _Optional[float] = ...) -> None: ...

class Reference(_message.Message):
    __slots__ = ("kind", "id", "stack")
    KIND_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    kind: str
    id: str
    stack: str
    def __init__(self, kind: _Optional[str] = ..., id: _Optional[str] = ..., stack: _Optional[str] = ...) -> None: ...

class Part(_message.Message):
    __slots__ = ("text", "references")
    TEXT_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    text: str
    references: _containers.RepeatedCompositeFieldContainer[Reference]
    def __init__(self, text: _Optional[str] = ..., references: _Optional[_Iterable[_Union[Reference, _Mapping]]] = ...) -> None: ...

class StoredPhrase(_message.Message):
    __slots__ = ("parts",)
    PARTS_FIELD_NUMBER: _ClassVar[int]
    parts: _containers.RepeatedCompositeFieldContainer[Part]
    def __init__(self, parts: _Optional[_Iterable[_Union[Part, _Mapping]]] = ...) -> None: ...

class Argument(_message.Message):
    __slots__ = ("name", "value", "parts")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    parts: _containers.RepeatedCompositeFieldContainer[Part]
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ..., parts: _Optional[_Iterable[_Union[Part, _Mapping]]] = ...) -> None: ...

class Reason(_message.Message):
    __slots__ = ("code", "arguments", "causes", "since", "text", "parts")
    CODE_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    CAUSES_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    code: str
    arguments: _containers.RepeatedCompositeFieldContainer[Argument]
    causes: _containers.RepeatedCompositeFieldContainer[Reason]
    since: float
    text: str
    parts: _containers.RepeatedCompositeFieldContainer[Part]
    def __init__(self, code: _Optional[str] = ..., arguments: _Optional[_Iterable[_Union[Argument, _Mapping]]] = ..., causes: _Optional[_Iterable[_Union[Reason, _Mapping]]] = ..., since: _Optional[float] = ..., text: _Optional[str] = ..., parts: _Optional[_Iterable[_Union[Part, _Mapping]]] = ...) -> None: ...

class DatabaseFiles(_message.Message):
    __slots__ = ("engine", "version", "path", "c_library")
    ENGINE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    C_LIBRARY_FIELD_NUMBER: _ClassVar[int]
    engine: str
    version: str
    path: str
    c_library: str
    def __init__(self, engine: _Optional[str] = ..., version: _Optional[str] = ..., path: _Optional[str] = ..., c_library: _Optional[str] = ...) -> None: ...

class MountContent(_message.Message):
    __slots__ = ("target", "source", "subpath", "has_content", "database", "image", "is_on_own_disk")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    SUBPATH_FIELD_NUMBER: _ClassVar[int]
    HAS_CONTENT_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    IS_ON_OWN_DISK_FIELD_NUMBER: _ClassVar[int]
    target: str
    source: str
    subpath: str
    has_content: bool
    database: DatabaseFiles
    image: str
    is_on_own_disk: bool
    def __init__(self, target: _Optional[str] = ..., source: _Optional[str] = ..., subpath: _Optional[str] = ..., has_content: _Optional[bool] = ..., database: _Optional[_Union[DatabaseFiles, _Mapping]] = ..., image: _Optional[str] = ..., is_on_own_disk: _Optional[bool] = ...) -> None: ...

class PastContent(_message.Message):
    __slots__ = ("content", "until")
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    content: MountContent
    until: float
    def __init__(self, content: _Optional[_Union[MountContent, _Mapping]] = ..., until: _Optional[float] = ...) -> None: ...

class DiskShortage(_message.Message):
    __slots__ = ("mount_point", "resource", "free", "total", "is_full", "services")
    MOUNT_POINT_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    FREE_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    IS_FULL_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    mount_point: str
    resource: str
    free: int
    total: int
    is_full: bool
    services: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, mount_point: _Optional[str] = ..., resource: _Optional[str] = ..., free: _Optional[int] = ..., total: _Optional[int] = ..., is_full: _Optional[bool] = ..., services: _Optional[_Iterable[str]] = ...) -> None: ...

class Finding(_message.Message):
    __slots__ = ("check", "text", "remedy", "severe", "shortage")
    CHECK_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    SEVERE_FIELD_NUMBER: _ClassVar[int]
    SHORTAGE_FIELD_NUMBER: _ClassVar[int]
    check: str
    text: str
    remedy: str
    severe: bool
    shortage: DiskShortage
    def __init__(self, check: _Optional[str] = ..., text: _Optional[str] = ..., remedy: _Optional[str] = ..., severe: _Optional[bool] = ..., shortage: _Optional[_Union[DiskShortage, _Mapping]] = ...) -> None: ...

class NodeDescription(_message.Message):
    __slots__ = ("hostname", "platform", "resources", "engine_version", "engine_labels", "plugins", "root_ca", "store_roots", "certificate_issuer", "kernel", "os_name", "cgroup", "wireguard_key", "devices", "subnets", "findings", "volumes", "volume_filesystem", "volume_reflinks", "docker_socket", "inherited_volumes", "mtu", "missing_controllers", "reboot_required", "firewall")
    class EngineLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class InheritedVolumesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    PLATFORM_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    ENGINE_VERSION_FIELD_NUMBER: _ClassVar[int]
    ENGINE_LABELS_FIELD_NUMBER: _ClassVar[int]
    PLUGINS_FIELD_NUMBER: _ClassVar[int]
    ROOT_CA_FIELD_NUMBER: _ClassVar[int]
    STORE_ROOTS_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_ISSUER_FIELD_NUMBER: _ClassVar[int]
    KERNEL_FIELD_NUMBER: _ClassVar[int]
    OS_NAME_FIELD_NUMBER: _ClassVar[int]
    CGROUP_FIELD_NUMBER: _ClassVar[int]
    WIREGUARD_KEY_FIELD_NUMBER: _ClassVar[int]
    DEVICES_FIELD_NUMBER: _ClassVar[int]
    SUBNETS_FIELD_NUMBER: _ClassVar[int]
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FILESYSTEM_FIELD_NUMBER: _ClassVar[int]
    VOLUME_REFLINKS_FIELD_NUMBER: _ClassVar[int]
    DOCKER_SOCKET_FIELD_NUMBER: _ClassVar[int]
    INHERITED_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    MTU_FIELD_NUMBER: _ClassVar[int]
    MISSING_CONTROLLERS_FIELD_NUMBER: _ClassVar[int]
    REBOOT_REQUIRED_FIELD_NUMBER: _ClassVar[int]
    FIREWALL_FIELD_NUMBER: _ClassVar[int]
    hostname: str
    platform: Platform
    resources: Resources
    engine_version: str
    engine_labels: _containers.ScalarMap[str, str]
    plugins: _containers.RepeatedScalarFieldContainer[str]
    root_ca: str
    store_roots: str
    certificate_issuer: str
    kernel: str
    os_name: str
    cgroup: str
    wireguard_key: str
    devices: _containers.RepeatedScalarFieldContainer[str]
    subnets: _containers.RepeatedScalarFieldContainer[str]
    findings: _containers.RepeatedCompositeFieldContainer[Finding]
    volumes: _containers.RepeatedScalarFieldContainer[str]
    volume_filesystem: str
    volume_reflinks: bool
    docker_socket: bool
    inherited_volumes: _containers.ScalarMap[str, str]
    mtu: int
    missing_controllers: _containers.RepeatedScalarFieldContainer[str]
    reboot_required: bool
    firewall: str
    def __init__(self, hostname: _Optional[str] = ..., platform: _Optional[_Union[Platform, _Mapping]] = ..., resources: _Optional[_Union[Resources, _Mapping]] = ..., engine_version: _Optional[str] = ..., engine_labels: _Optional[_Mapping[str, str]] = ..., plugins: _Optional[_Iterable[str]] = ..., root_ca: _Optional[str] = ..., store_roots: _Optional[str] = ..., certificate_issuer: _Optional[str] = ..., kernel: _Optional[str] = ..., os_name: _Optional[str] = ..., cgroup: _Optional[str] = ..., wireguard_key: _Optional[str] = ..., devices: _Optional[_Iterable[str]] = ..., subnets: _Optional[_Iterable[str]] = ..., findings: _Optional[_Iterable[_Union[Finding, _Mapping]]] = ..., volumes: _Optional[_Iterable[str]] = ..., volume_filesystem: _Optional[str] = ..., volume_reflinks: _Optional[bool] = ..., docker_socket: _Optional[bool] = ..., inherited_volumes: _Optional[_Mapping[str, str]] = ..., mtu: _Optional[int] = ..., missing_controllers: _Optional[_Iterable[str]] = ..., reboot_required: _Optional[bool] = ..., firewall: _Optional[str] = ...) -> None: ...

class NodeStatus(_message.Message):
    __slots__ = ("state", "message", "addr", "since", "restarting_since", "answers", "reason", "boot_id")
    STATE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ADDR_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    RESTARTING_SINCE_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    BOOT_ID_FIELD_NUMBER: _ClassVar[int]
    state: NodeState
    message: str
    addr: str
    since: float
    restarting_since: float
    answers: bool
    reason: Reason
    boot_id: str
    def __init__(self, state: _Optional[_Union[NodeState, str]] = ..., message: _Optional[str] = ..., addr: _Optional[str] = ..., since: _Optional[float] = ..., restarting_since: _Optional[float] = ..., answers: _Optional[bool] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., boot_id: _Optional[str] = ...) -> None: ...

class ManagerStatus(_message.Message):
    __slots__ = ("addr", "api", "leader", "reachability", "raft_id", "etcd_version", "raft_addr")
    ADDR_FIELD_NUMBER: _ClassVar[int]
    API_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    REACHABILITY_FIELD_NUMBER: _ClassVar[int]
    RAFT_ID_FIELD_NUMBER: _ClassVar[int]
    ETCD_VERSION_FIELD_NUMBER: _ClassVar[int]
    RAFT_ADDR_FIELD_NUMBER: _ClassVar[int]
    addr: str
    api: str
    leader: bool
    reachability: str
    raft_id: str
    etcd_version: str
    raft_addr: str
    def __init__(self, addr: _Optional[str] = ..., api: _Optional[str] = ..., leader: _Optional[bool] = ..., reachability: _Optional[str] = ..., raft_id: _Optional[str] = ..., etcd_version: _Optional[str] = ..., raft_addr: _Optional[str] = ...) -> None: ...

class IssuedCertificate(_message.Message):
    __slots__ = ("serial", "until")
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    serial: str
    until: float
    def __init__(self, serial: _Optional[str] = ..., until: _Optional[float] = ...) -> None: ...

class NodeAddresses(_message.Message):
    __slots__ = ("local", "observed", "translated", "tunnel")
    LOCAL_FIELD_NUMBER: _ClassVar[int]
    OBSERVED_FIELD_NUMBER: _ClassVar[int]
    TRANSLATED_FIELD_NUMBER: _ClassVar[int]
    TUNNEL_FIELD_NUMBER: _ClassVar[int]
    local: _containers.RepeatedScalarFieldContainer[str]
    observed: str
    translated: bool
    tunnel: str
    def __init__(self, local: _Optional[_Iterable[str]] = ..., observed: _Optional[str] = ..., translated: _Optional[bool] = ..., tunnel: _Optional[str] = ...) -> None: ...

class NodeReboot(_message.Message):
    __slots__ = ("phase", "since", "reason", "settled_at", "boot_id", "excused", "awaited")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    SETTLED_AT_FIELD_NUMBER: _ClassVar[int]
    BOOT_ID_FIELD_NUMBER: _ClassVar[int]
    EXCUSED_FIELD_NUMBER: _ClassVar[int]
    AWAITED_FIELD_NUMBER: _ClassVar[int]
    phase: str
    since: float
    reason: Reason
    settled_at: float
    boot_id: str
    excused: _containers.RepeatedScalarFieldContainer[str]
    awaited: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, phase: _Optional[str] = ..., since: _Optional[float] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., settled_at: _Optional[float] = ..., boot_id: _Optional[str] = ..., excused: _Optional[_Iterable[str]] = ..., awaited: _Optional[_Iterable[str]] = ...) -> None: ...

class DrainedReplica(_message.Message):
    __slots__ = ("service_id", "service_name", "slot", "state", "reason", "worked", "stalled_since", "awaits_dependency")
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    SERVICE_NAME_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    WORKED_FIELD_NUMBER: _ClassVar[int]
    STALLED_SINCE_FIELD_NUMBER: _ClassVar[int]
    AWAITS_DEPENDENCY_FIELD_NUMBER: _ClassVar[int]
    service_id: str
    service_name: str
    slot: int
    state: str
    reason: Reason
    worked: bool
    stalled_since: float
    awaits_dependency: bool
    def __init__(self, service_id: _Optional[str] = ..., service_name: _Optional[str] = ..., slot: _Optional[int] = ..., state: _Optional[str] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., worked: _Optional[bool] = ..., stalled_since: _Optional[float] = ..., awaits_dependency: _Optional[bool] = ...) -> None: ...

class NodeDrain(_message.Message):
    __slots__ = ("since", "replicas", "has_replacements")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    HAS_REPLACEMENTS_FIELD_NUMBER: _ClassVar[int]
    since: float
    replicas: _containers.RepeatedCompositeFieldContainer[DrainedReplica]
    has_replacements: bool
    def __init__(self, since: _Optional[float] = ..., replicas: _Optional[_Iterable[_Union[DrainedReplica, _Mapping]]] = ..., has_replacements: _Optional[bool] = ...) -> None: ...

class RemovedVolume(_message.Message):
    __slots__ = ("name", "volume_id", "at", "skips_trash")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VOLUME_ID_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    SKIPS_TRASH_FIELD_NUMBER: _ClassVar[int]
    name: str
    volume_id: str
    at: float
    skips_trash: bool
    def __init__(self, name: _Optional[str] = ..., volume_id: _Optional[str] = ..., at: _Optional[float] = ..., skips_trash: _Optional[bool] = ...) -> None: ...

class Node(_message.Message):
    __slots__ = ("id", "meta", "spec", "description", "status", "manager_status", "role", "data_path_addr", "certificate_serial", "certificates", "certificate_wanted", "number", "addresses", "external_addrs", "learned_addrs", "reboot", "removed_volumes", "drain")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    MANAGER_STATUS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    DATA_PATH_ADDR_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_SERIAL_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_WANTED_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_ADDRS_FIELD_NUMBER: _ClassVar[int]
    LEARNED_ADDRS_FIELD_NUMBER: _ClassVar[int]
    REBOOT_FIELD_NUMBER: _ClassVar[int]
    REMOVED_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    DRAIN_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    spec: NodeSpec
    description: NodeDescription
    status: NodeStatus
    manager_status: ManagerStatus
    role: str
    data_path_addr: str
    certificate_serial: str
    certificates: _containers.RepeatedCompositeFieldContainer[IssuedCertificate]
    certificate_wanted: str
    number: int
    addresses: NodeAddresses
    external_addrs: _containers.RepeatedScalarFieldContainer[str]
    learned_addrs: _containers.RepeatedScalarFieldContainer[str]
    reboot: NodeReboot
    removed_volumes: _containers.RepeatedCompositeFieldContainer[RemovedVolume]
    drain: NodeDrain
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., spec: _Optional[_Union[NodeSpec, _Mapping]] = ..., description: _Optional[_Union[NodeDescription, _Mapping]] = ..., status: _Optional[_Union[NodeStatus, _Mapping]] = ..., manager_status: _Optional[_Union[ManagerStatus, _Mapping]] = ..., role: _Optional[str] = ..., data_path_addr: _Optional[str] = ..., certificate_serial: _Optional[str] = ..., certificates: _Optional[_Iterable[_Union[IssuedCertificate, _Mapping]]] = ..., certificate_wanted: _Optional[str] = ..., number: _Optional[int] = ..., addresses: _Optional[_Union[NodeAddresses, _Mapping]] = ..., external_addrs: _Optional[_Iterable[str]] = ..., learned_addrs: _Optional[_Iterable[str]] = ..., reboot: _Optional[_Union[NodeReboot, _Mapping]] = ..., removed_volumes: _Optional[_Iterable[_Union[RemovedVolume, _Mapping]]] = ..., drain: _Optional[_Union[NodeDrain, _Mapping]] = ...) -> None: ...

class VirtualIP(_message.Message):
    __slots__ = ("network_id", "addr")
    NETWORK_ID_FIELD_NUMBER: _ClassVar[int]
    ADDR_FIELD_NUMBER: _ClassVar[int]
    network_id: str
    addr: str
    def __init__(self, network_id: _Optional[str] = ..., addr: _Optional[str] = ...) -> None: ...

class Endpoint(_message.Message):
    __slots__ = ("spec", "ports", "virtual_ips")
    SPEC_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    VIRTUAL_IPS_FIELD_NUMBER: _ClassVar[int]
    spec: EndpointSpec
    ports: _containers.RepeatedCompositeFieldContainer[PortConfig]
    virtual_ips: _containers.RepeatedCompositeFieldContainer[VirtualIP]
    def __init__(self, spec: _Optional[_Union[EndpointSpec, _Mapping]] = ..., ports: _Optional[_Iterable[_Union[PortConfig, _Mapping]]] = ..., virtual_ips: _Optional[_Iterable[_Union[VirtualIP, _Mapping]]] = ...) -> None: ...

class UpdateStatus(_message.Message):
    __slots__ = ("state", "started_at", "completed_at", "message", "progressed_at", "next_at", "total", "reason", "stop_first", "rollback_reason", "canary_untested")
    STATE_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_AT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    PROGRESSED_AT_FIELD_NUMBER: _ClassVar[int]
    NEXT_AT_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    STOP_FIRST_FIELD_NUMBER: _ClassVar[int]
    ROLLBACK_REASON_FIELD_NUMBER: _ClassVar[int]
    CANARY_UNTESTED_FIELD_NUMBER: _ClassVar[int]
    state: str
    started_at: float
    completed_at: float
    message: str
    progressed_at: float
    next_at: float
    total: int
    reason: Reason
    stop_first: Reason
    rollback_reason: Reason
    canary_untested: Reason
    def __init__(self, state: _Optional[str] = ..., started_at: _Optional[float] = ..., completed_at: _Optional[float] = ..., message: _Optional[str] = ..., progressed_at: _Optional[float] = ..., next_at: _Optional[float] = ..., total: _Optional[int] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., stop_first: _Optional[_Union[Reason, _Mapping]] = ..., rollback_reason: _Optional[_Union[Reason, _Mapping]] = ..., canary_untested: _Optional[_Union[Reason, _Mapping]] = ...) -> None: ...

class JobStatus(_message.Message):
    __slots__ = ("iteration", "last_execution", "scheduled_since", "failure", "missed", "timed_out", "ended_iteration", "ended_at", "interrupted_slot", "paused_at", "rehearsed_since")
    ITERATION_FIELD_NUMBER: _ClassVar[int]
    LAST_EXECUTION_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_SINCE_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    TIMED_OUT_FIELD_NUMBER: _ClassVar[int]
    ENDED_ITERATION_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_FIELD_NUMBER: _ClassVar[int]
    INTERRUPTED_SLOT_FIELD_NUMBER: _ClassVar[int]
    PAUSED_AT_FIELD_NUMBER: _ClassVar[int]
    REHEARSED_SINCE_FIELD_NUMBER: _ClassVar[int]
    iteration: int
    last_execution: float
    scheduled_since: float
    failure: Reason
    missed: Reason
    timed_out: int
    ended_iteration: int
    ended_at: float
    interrupted_slot: str
    paused_at: float
    rehearsed_since: float
    def __init__(self, iteration: _Optional[int] = ..., last_execution: _Optional[float] = ..., scheduled_since: _Optional[float] = ..., failure: _Optional[_Union[Reason, _Mapping]] = ..., missed: _Optional[_Union[Reason, _Mapping]] = ..., timed_out: _Optional[int] = ..., ended_iteration: _Optional[int] = ..., ended_at: _Optional[float] = ..., interrupted_slot: _Optional[str] = ..., paused_at: _Optional[float] = ..., rehearsed_since: _Optional[float] = ...) -> None: ...

class AutoscaleStatus(_message.Message):
    __slots__ = ("at", "replicas", "desired", "by_hand")
    AT_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    DESIRED_FIELD_NUMBER: _ClassVar[int]
    BY_HAND_FIELD_NUMBER: _ClassVar[int]
    at: _containers.RepeatedScalarFieldContainer[float]
    replicas: _containers.RepeatedScalarFieldContainer[int]
    desired: int
    by_hand: bool
    def __init__(self, at: _Optional[_Iterable[float]] = ..., replicas: _Optional[_Iterable[int]] = ..., desired: _Optional[int] = ..., by_hand: _Optional[bool] = ...) -> None: ...

class DatabaseUpgrade(_message.Message):
    __slots__ = ("previous", "volumes", "kept_moment", "at", "kept_in")
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    KEPT_MOMENT_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    KEPT_IN_FIELD_NUMBER: _ClassVar[int]
    previous: ServiceSpec
    volumes: _containers.RepeatedScalarFieldContainer[str]
    kept_moment: float
    at: float
    kept_in: str
    def __init__(self, previous: _Optional[_Union[ServiceSpec, _Mapping]] = ..., volumes: _Optional[_Iterable[str]] = ..., kept_moment: _Optional[float] = ..., at: _Optional[float] = ..., kept_in: _Optional[str] = ...) -> None: ...

class Maintenance(_message.Message):
    __slots__ = ("since", "message")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    since: float
    message: str
    def __init__(self, since: _Optional[float] = ..., message: _Optional[str] = ...) -> None: ...

class Service(_message.Message):
    __slots__ = ("id", "meta", "spec", "spec_version", "previous_spec", "previous_spec_version", "endpoint", "update_status", "job_status", "autoscale_status", "pending_delete", "same_updates", "in_canary", "replaces", "outgoing_routes", "retiring", "path_nodes", "preview_of", "canary_requests", "canary_errors", "split_addresses", "contents", "dumped_at", "last_upgrade", "log_nodes", "logs_lost_at", "data_replaced_at", "held_until", "maintenance")
    class PathNodesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    SPEC_VERSION_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_SPEC_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_SPEC_VERSION_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    UPDATE_STATUS_FIELD_NUMBER: _ClassVar[int]
    JOB_STATUS_FIELD_NUMBER: _ClassVar[int]
    AUTOSCALE_STATUS_FIELD_NUMBER: _ClassVar[int]
    PENDING_DELETE_FIELD_NUMBER: _ClassVar[int]
    SAME_UPDATES_FIELD_NUMBER: _ClassVar[int]
    IN_CANARY_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    OUTGOING_ROUTES_FIELD_NUMBER: _ClassVar[int]
    RETIRING_FIELD_NUMBER: _ClassVar[int]
    PATH_NODES_FIELD_NUMBER: _ClassVar[int]
    PREVIEW_OF_FIELD_NUMBER: _ClassVar[int]
    CANARY_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    CANARY_ERRORS_FIELD_NUMBER: _ClassVar[int]
    SPLIT_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    DUMPED_AT_FIELD_NUMBER: _ClassVar[int]
    LAST_UPGRADE_FIELD_NUMBER: _ClassVar[int]
    LOG_NODES_FIELD_NUMBER: _ClassVar[int]
    LOGS_LOST_AT_FIELD_NUMBER: _ClassVar[int]
    DATA_REPLACED_AT_FIELD_NUMBER: _ClassVar[int]
    HELD_UNTIL_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    spec: ServiceSpec
    spec_version: int
    previous_spec: ServiceSpec
    previous_spec_version: int
    endpoint: Endpoint
    update_status: UpdateStatus
    job_status: JobStatus
    autoscale_status: AutoscaleStatus
    pending_delete: bool
    same_updates: int
    in_canary: bool
    replaces: _containers.RepeatedScalarFieldContainer[str]
    outgoing_routes: _containers.RepeatedCompositeFieldContainer[Route]
    retiring: bool
    path_nodes: _containers.ScalarMap[str, str]
    preview_of: str
    canary_requests: int
    canary_errors: int
    split_addresses: _containers.RepeatedScalarFieldContainer[str]
    contents: _containers.RepeatedCompositeFieldContainer[MountContent]
    dumped_at: float
    last_upgrade: DatabaseUpgrade
    log_nodes: _containers.RepeatedScalarFieldContainer[str]
    logs_lost_at: float
    data_replaced_at: float
    held_until: float
    maintenance: Maintenance
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., spec: _Optional[_Union[ServiceSpec, _Mapping]] = ..., spec_version: _Optional[int] = ..., previous_spec: _Optional[_Union[ServiceSpec, _Mapping]] = ..., previous_spec_version: _Optional[int] = ..., endpoint: _Optional[_Union[Endpoint, _Mapping]] = ..., update_status: _Optional[_Union[UpdateStatus, _Mapping]] = ..., job_status: _Optional[_Union[JobStatus, _Mapping]] = ..., autoscale_status: _Optional[_Union[AutoscaleStatus, _Mapping]] = ..., pending_delete: _Optional[bool] = ..., same_updates: _Optional[int] = ..., in_canary: _Optional[bool] = ..., replaces: _Optional[_Iterable[str]] = ..., outgoing_routes: _Optional[_Iterable[_Union[Route, _Mapping]]] = ..., retiring: _Optional[bool] = ..., path_nodes: _Optional[_Mapping[str, str]] = ..., preview_of: _Optional[str] = ..., canary_requests: _Optional[int] = ..., canary_errors: _Optional[int] = ..., split_addresses: _Optional[_Iterable[str]] = ..., contents: _Optional[_Iterable[_Union[MountContent, _Mapping]]] = ..., dumped_at: _Optional[float] = ..., last_upgrade: _Optional[_Union[DatabaseUpgrade, _Mapping]] = ..., log_nodes: _Optional[_Iterable[str]] = ..., logs_lost_at: _Optional[float] = ..., data_replaced_at: _Optional[float] = ..., held_until: _Optional[float] = ..., maintenance: _Optional[_Union[Maintenance, _Mapping]] = ...) -> None: ...

class NetworkAttachment(_message.Message):
    __slots__ = ("network_id", "addresses", "aliases", "mac_address")
    NETWORK_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    MAC_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    network_id: str
    addresses: _containers.RepeatedScalarFieldContainer[str]
    aliases: _containers.RepeatedScalarFieldContainer[str]
    mac_address: str
    def __init__(self, network_id: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ..., aliases: _Optional[_Iterable[str]] = ..., mac_address: _Optional[str] = ...) -> None: ...

class PreflightResult(_message.Message):
    __slots__ = ("task_id", "error")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    error: Reason
    def __init__(self, task_id: _Optional[str] = ..., error: _Optional[_Union[Reason, _Mapping]] = ...) -> None: ...

class HookResult(_message.Message):
    __slots__ = ("name", "exit_code", "error", "output")
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_FIELD_NUMBER: _ClassVar[int]
    name: str
    exit_code: int
    error: str
    output: str
    def __init__(self, name: _Optional[str] = ..., exit_code: _Optional[int] = ..., error: _Optional[str] = ..., output: _Optional[str] = ...) -> None: ...

class RouteAnswer(_message.Message):
    __slots__ = ("address", "status")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    address: str
    status: int
    def __init__(self, address: _Optional[str] = ..., status: _Optional[int] = ...) -> None: ...

class TaskStatus(_message.Message):
    __slots__ = ("state", "timestamp", "message", "err", "container_id", "pid", "exit_code", "oom_killed", "health", "ports", "started_at", "finished_at", "running_since", "offline_restarts", "paused", "image_id", "reason", "image_volumes", "image_ports", "preflight", "previous_exit_code", "written_volumes", "changed_files", "lost_at", "failed_check", "database_paths", "image_transfer", "hooks", "awaits_post_start", "listening_ports", "listening_since", "missed_ports", "answers", "answers_for", "memory_kills", "memory_killed_at", "contents", "killed_after", "found_database")
    STATE_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    ERR_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_ID_FIELD_NUMBER: _ClassVar[int]
    PID_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    OOM_KILLED_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_FIELD_NUMBER: _ClassVar[int]
    RUNNING_SINCE_FIELD_NUMBER: _ClassVar[int]
    OFFLINE_RESTARTS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    IMAGE_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    IMAGE_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    IMAGE_PORTS_FIELD_NUMBER: _ClassVar[int]
    PREFLIGHT_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FILES_FIELD_NUMBER: _ClassVar[int]
    LOST_AT_FIELD_NUMBER: _ClassVar[int]
    FAILED_CHECK_FIELD_NUMBER: _ClassVar[int]
    DATABASE_PATHS_FIELD_NUMBER: _ClassVar[int]
    IMAGE_TRANSFER_FIELD_NUMBER: _ClassVar[int]
    HOOKS_FIELD_NUMBER: _ClassVar[int]
    AWAITS_POST_START_FIELD_NUMBER: _ClassVar[int]
    LISTENING_PORTS_FIELD_NUMBER: _ClassVar[int]
    LISTENING_SINCE_FIELD_NUMBER: _ClassVar[int]
    MISSED_PORTS_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    ANSWERS_FOR_FIELD_NUMBER: _ClassVar[int]
    MEMORY_KILLS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_KILLED_AT_FIELD_NUMBER: _ClassVar[int]
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    KILLED_AFTER_FIELD_NUMBER: _ClassVar[int]
    FOUND_DATABASE_FIELD_NUMBER: _ClassVar[int]
    state: TaskState
    timestamp: float
    message: str
    err: str
    container_id: str
    pid: int
    exit_code: int
    oom_killed: bool
    health: str
    ports: _containers.RepeatedCompositeFieldContainer[PortConfig]
    started_at: float
    finished_at: float
    running_since: float
    offline_restarts: int
    paused: bool
    image_id: str
    reason: Reason
    image_volumes: _containers.RepeatedScalarFieldContainer[str]
    image_ports: _containers.RepeatedScalarFieldContainer[int]
    preflight: PreflightResult
    previous_exit_code: int
    written_volumes: _containers.RepeatedScalarFieldContainer[str]
    changed_files: _containers.RepeatedScalarFieldContainer[str]
    lost_at: float
    failed_check: Reason
    database_paths: _containers.RepeatedScalarFieldContainer[str]
    image_transfer: str
    hooks: _containers.RepeatedCompositeFieldContainer[HookResult]
    awaits_post_start: bool
    listening_ports: IntList
    listening_since: float
    missed_ports: _containers.RepeatedScalarFieldContainer[int]
    answers: _containers.RepeatedCompositeFieldContainer[RouteAnswer]
    answers_for: float
    memory_kills: int
    memory_killed_at: _containers.RepeatedScalarFieldContainer[float]
    contents: _containers.RepeatedCompositeFieldContainer[MountContent]
    killed_after: float
    found_database: bool
    def __init__(self, state: _Optional[_Union[TaskState, str]] = ..., timestamp: _Optional[float] = ..., message: _Optional[str] = ..., err: _Optional[str] = ..., container_id: _Optional[str] = ..., pid: _Optional[int] = ..., exit_code: _Optional[int] = ..., oom_killed: _Optional[bool] = ..., health: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[PortConfig, _Mapping]]] = ..., started_at: _Optional[float] = ..., finished_at: _Optional[float] = ..., running_since: _Optional[float] = ..., offline_restarts: _Optional[int] = ..., paused: _Optional[bool] = ..., image_id: _Optional[str] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., image_volumes: _Optional[_Iterable[str]] = ..., image_ports: _Optional[_Iterable[int]] = ..., preflight: _Optional[_Union[PreflightResult, _Mapping]] = ..., previous_exit_code: _Optional[int] = ..., written_volumes: _Optional[_Iterable[str]] = ..., changed_files: _Optional[_Iterable[str]] = ..., lost_at: _Optional[float] = ..., failed_check: _Optional[_Union[Reason, _Mapping]] = ..., database_paths: _Optional[_Iterable[str]] = ..., image_transfer: _Optional[str] = ..., hooks: _Optional[_Iterable[_Union[HookResult, _Mapping]]] = ..., awaits_post_start: _Optional[bool] = ..., listening_ports: _Optional[_Union[IntList, _Mapping]] = ..., listening_since: _Optional[float] = ..., missed_ports: _Optional[_Iterable[int]] = ..., answers: _Optional[_Iterable[_Union[RouteAnswer, _Mapping]]] = ..., answers_for: _Optional[float] = ..., memory_kills: _Optional[int] = ..., memory_killed_at: _Optional[_Iterable[float]] = ..., contents: _Optional[_Iterable[_Union[MountContent, _Mapping]]] = ..., killed_after: _Optional[float] = ..., found_database: _Optional[bool] = ...) -> None: ...

class Trial(_message.Message):
    __slots__ = ("failing_since", "served_routes", "rejection", "awaits_visitors", "same_version")
    FAILING_SINCE_FIELD_NUMBER: _ClassVar[int]
    SERVED_ROUTES_FIELD_NUMBER: _ClassVar[int]
    REJECTION_FIELD_NUMBER: _ClassVar[int]
    AWAITS_VISITORS_FIELD_NUMBER: _ClassVar[int]
    SAME_VERSION_FIELD_NUMBER: _ClassVar[int]
    failing_since: float
    served_routes: _containers.RepeatedScalarFieldContainer[str]
    rejection: Reason
    awaits_visitors: bool
    same_version: bool
    def __init__(self, failing_since: _Optional[float] = ..., served_routes: _Optional[_Iterable[str]] = ..., rejection: _Optional[_Union[Reason, _Mapping]] = ..., awaits_visitors: _Optional[bool] = ..., same_version: _Optional[bool] = ...) -> None: ...

class Task(_message.Message):
    __slots__ = ("id", "meta", "service_id", "slot", "node_id", "spec", "spec_version", "service_name", "service_labels", "endpoint", "status", "desired_state", "networks", "assigned_generic", "job_iteration", "not_before", "restarts", "window_start", "window_restarts", "waiting_for", "slot_volumes", "backoff", "layer", "evicted", "rollout", "waiting_reason", "failing_since", "proxied", "preflight_for", "first_start_deadline", "route_ports", "tls_ports", "replica_hostname", "unproven", "inherited_volumes", "held", "held_by", "shared_mounts", "routes", "only_replica", "leaving_since", "dependencies", "runs_pre_start", "replica_container", "previous_addresses", "awaited_ports", "patience", "asked_at", "trial", "request_failure", "stopped_by_refill", "resumes_after", "skipped", "raised_grace_period", "commanded", "previous_exit_code", "reserved_names")
    class ServiceLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class InheritedVolumesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    SPEC_VERSION_FIELD_NUMBER: _ClassVar[int]
    SERVICE_NAME_FIELD_NUMBER: _ClassVar[int]
    SERVICE_LABELS_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    DESIRED_STATE_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNED_GENERIC_FIELD_NUMBER: _ClassVar[int]
    JOB_ITERATION_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_FIELD_NUMBER: _ClassVar[int]
    RESTARTS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_START_FIELD_NUMBER: _ClassVar[int]
    WINDOW_RESTARTS_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_FIELD_NUMBER: _ClassVar[int]
    SLOT_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    LAYER_FIELD_NUMBER: _ClassVar[int]
    EVICTED_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    WAITING_REASON_FIELD_NUMBER: _ClassVar[int]
    FAILING_SINCE_FIELD_NUMBER: _ClassVar[int]
    PROXIED_FIELD_NUMBER: _ClassVar[int]
    PREFLIGHT_FOR_FIELD_NUMBER: _ClassVar[int]
    FIRST_START_DEADLINE_FIELD_NUMBER: _ClassVar[int]
    ROUTE_PORTS_FIELD_NUMBER: _ClassVar[int]
    TLS_PORTS_FIELD_NUMBER: _ClassVar[int]
    REPLICA_HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    UNPROVEN_FIELD_NUMBER: _ClassVar[int]
    INHERITED_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    HELD_BY_FIELD_NUMBER: _ClassVar[int]
    SHARED_MOUNTS_FIELD_NUMBER: _ClassVar[int]
    ROUTES_FIELD_NUMBER: _ClassVar[int]
    ONLY_REPLICA_FIELD_NUMBER: _ClassVar[int]
    LEAVING_SINCE_FIELD_NUMBER: _ClassVar[int]
    DEPENDENCIES_FIELD_NUMBER: _ClassVar[int]
    RUNS_PRE_START_FIELD_NUMBER: _ClassVar[int]
    REPLICA_CONTAINER_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    AWAITED_PORTS_FIELD_NUMBER: _ClassVar[int]
    PATIENCE_FIELD_NUMBER: _ClassVar[int]
    ASKED_AT_FIELD_NUMBER: _ClassVar[int]
    TRIAL_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FAILURE_FIELD_NUMBER: _ClassVar[int]
    STOPPED_BY_REFILL_FIELD_NUMBER: _ClassVar[int]
    RESUMES_AFTER_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    RAISED_GRACE_PERIOD_FIELD_NUMBER: _ClassVar[int]
    COMMANDED_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    RESERVED_NAMES_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    service_id: str
    slot: int
    node_id: str
    spec: TaskSpec
    spec_version: int
    service_name: str
    service_labels: _containers.ScalarMap[str, str]
    endpoint: EndpointSpec
    status: TaskStatus
    desired_state: TaskState
    networks: _containers.RepeatedCompositeFieldContainer[NetworkAttachment]
    assigned_generic: _containers.RepeatedCompositeFieldContainer[GenericResource]
    job_iteration: int
    not_before: float
    restarts: int
    window_start: float
    window_restarts: int
    waiting_for: str
    slot_volumes: bool
    backoff: int
    layer: str
    evicted: bool
    rollout: str
    waiting_reason: Reason
    failing_since: float
    proxied: bool
    preflight_for: str
    first_start_deadline: float
    route_ports: _containers.RepeatedScalarFieldContainer[int]
    tls_ports: _containers.RepeatedScalarFieldContainer[int]
    replica_hostname: str
    unproven: bool
    inherited_volumes: _containers.ScalarMap[str, str]
    held: bool
    held_by: str
    shared_mounts: _containers.RepeatedCompositeFieldContainer[Mount]
    routes: _containers.RepeatedCompositeFieldContainer[Route]
    only_replica: bool
    leaving_since: float
    dependencies: _containers.RepeatedScalarFieldContainer[str]
    runs_pre_start: bool
    replica_container: str
    previous_addresses: _containers.RepeatedScalarFieldContainer[str]
    awaited_ports: IntList
    patience: float
    asked_at: float
    trial: Trial
    request_failure: Reason
    stopped_by_refill: bool
    resumes_after: str
    skipped: bool
    raised_grace_period: float
    commanded: bool
    previous_exit_code: int
    reserved_names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., service_id: _Optional[str] = ..., slot: _Optional[int] = ..., node_id: _Optional[str] = ..., spec: _Optional[_Union[TaskSpec, _Mapping]] = ..., spec_version: _Optional[int] = ..., service_name: _Optional[str] = ..., service_labels: _Optional[_Mapping[str, str]] = ..., endpoint: _Optional[_Union[EndpointSpec, _Mapping]] = ..., status: _Optional[_Union[TaskStatus, _Mapping]] = ..., desired_state: _Optional[_Union[TaskState, str]] = ..., networks: _Optional[_Iterable[_Union[NetworkAttachment, _Mapping]]] = ..., assigned_generic: _Optional[_Iterable[_Union[GenericResource, _Mapping]]] = ..., job_iteration: _Optional[int] = ..., not_before: _Optional[float] = ..., restarts: _Optional[int] = ..., window_start: _Optional[float] = ..., window_restarts: _Optional[int] = ..., waiting_for: _Optional[str] = ..., slot_volumes: _Optional[bool] = ..., backoff: _Optional[int] = ..., layer: _Optional[str] = ..., evicted: _Optional[bool] = ..., rollout: _Optional[str] = ..., waiting_reason: _Optional[_Union[Reason, _Mapping]] = ..., failing_since: _Optional[float] = ..., proxied: _Optional[bool] = ..., preflight_for: _Optional[str] = ..., first_start_deadline: _Optional[float] = ..., route_ports: _Optional[_Iterable[int]] = ..., tls_ports: _Optional[_Iterable[int]] = ..., replica_hostname: _Optional[str] = ..., unproven: _Optional[bool] = ..., inherited_volumes: _Optional[_Mapping[str, str]] = ..., held: _Optional[bool] = ..., held_by: _Optional[str] = ..., shared_mounts: _Optional[_Iterable[_Union[Mount, _Mapping]]] = ..., routes: _Optional[_Iterable[_Union[Route, _Mapping]]] = ..., only_replica: _Optional[bool] = ..., leaving_since: _Optional[float] = ..., dependencies: _Optional[_Iterable[str]] = ..., runs_pre_start: _Optional[bool] = ..., replica_container: _Optional[str] = ..., previous_addresses: _Optional[_Iterable[str]] = ..., awaited_ports: _Optional[_Union[IntList, _Mapping]] = ..., patience: _Optional[float] = ..., asked_at: _Optional[float] = ..., trial: _Optional[_Union[Trial, _Mapping]] = ..., request_failure: _Optional[_Union[Reason, _Mapping]] = ..., stopped_by_refill: _Optional[bool] = ..., resumes_after: _Optional[str] = ..., skipped: _Optional[bool] = ..., raised_grace_period: _Optional[float] = ..., commanded: _Optional[bool] = ..., previous_exit_code: _Optional[int] = ..., reserved_names: _Optional[_Iterable[str]] = ...) -> None: ...

class TaskStatusUpdate(_message.Message):
    __slots__ = ("task_id", "status")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    status: TaskStatus
    def __init__(self, task_id: _Optional[str] = ..., status: _Optional[_Union[TaskStatus, _Mapping]] = ...) -> None: ...

class UsageCounters(_message.Message):
    __slots__ = ("user_nanos", "system_nanos", "periods", "throttled_periods", "throttled_nanos", "reads", "writes", "rx_packets", "rx_errors", "rx_dropped", "tx_packets", "tx_errors", "tx_dropped")
    USER_NANOS_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_NANOS_FIELD_NUMBER: _ClassVar[int]
    PERIODS_FIELD_NUMBER: _ClassVar[int]
    THROTTLED_PERIODS_FIELD_NUMBER: _ClassVar[int]
    THROTTLED_NANOS_FIELD_NUMBER: _ClassVar[int]
    READS_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    RX_PACKETS_FIELD_NUMBER: _ClassVar[int]
    RX_ERRORS_FIELD_NUMBER: _ClassVar[int]
    RX_DROPPED_FIELD_NUMBER: _ClassVar[int]
    TX_PACKETS_FIELD_NUMBER: _ClassVar[int]
    TX_ERRORS_FIELD_NUMBER: _ClassVar[int]
    TX_DROPPED_FIELD_NUMBER: _ClassVar[int]
    user_nanos: int
    system_nanos: int
    periods: int
    throttled_periods: int
    throttled_nanos: int
    reads: int
    writes: int
    rx_packets: int
    rx_errors: int
    rx_dropped: int
    tx_packets: int
    tx_errors: int
    tx_dropped: int
    def __init__(self, user_nanos: _Optional[int] = ..., system_nanos: _Optional[int] = ..., periods: _Optional[int] = ..., throttled_periods: _Optional[int] = ..., throttled_nanos: _Optional[int] = ..., reads: _Optional[int] = ..., writes: _Optional[int] = ..., rx_packets: _Optional[int] = ..., rx_errors: _Optional[int] = ..., rx_dropped: _Optional[int] = ..., tx_packets: _Optional[int] = ..., tx_errors: _Optional[int] = ..., tx_dropped: _Optional[int] = ...) -> None: ...

class ContainerStats(_message.Message):
    __slots__ = ("task_id", "timestamp", "cpu_nanos", "memory", "memory_limit", "pids", "network_rx", "network_tx", "block_read", "block_write", "memory_cache", "memory_rss", "probes", "failed_probes", "counters", "layer_size")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_FIELD_NUMBER: _ClassVar[int]
    CPU_NANOS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    MEMORY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    PIDS_FIELD_NUMBER: _ClassVar[int]
    NETWORK_RX_FIELD_NUMBER: _ClassVar[int]
    NETWORK_TX_FIELD_NUMBER: _ClassVar[int]
    BLOCK_READ_FIELD_NUMBER: _ClassVar[int]
    BLOCK_WRITE_FIELD_NUMBER: _ClassVar[int]
    MEMORY_CACHE_FIELD_NUMBER: _ClassVar[int]
    MEMORY_RSS_FIELD_NUMBER: _ClassVar[int]
    PROBES_FIELD_NUMBER: _ClassVar[int]
    FAILED_PROBES_FIELD_NUMBER: _ClassVar[int]
    COUNTERS_FIELD_NUMBER: _ClassVar[int]
    LAYER_SIZE_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    timestamp: float
    cpu_nanos: int
    memory: int
    memory_limit: int
    pids: int
    network_rx: int
    network_tx: int
    block_read: int
    block_write: int
    memory_cache: int
    memory_rss: int
    probes: int
    failed_probes: int
    counters: UsageCounters
    layer_size: int
    def __init__(self, task_id: _Optional[str] = ..., timestamp: _Optional[float] = ..., cpu_nanos: _Optional[int] = ..., memory: _Optional[int] = ..., memory_limit: _Optional[int] = ..., pids: _Optional[int] = ..., network_rx: _Optional[int] = ..., network_tx: _Optional[int] = ..., block_read: _Optional[int] = ..., block_write: _Optional[int] = ..., memory_cache: _Optional[int] = ..., memory_rss: _Optional[int] = ..., probes: _Optional[int] = ..., failed_probes: _Optional[int] = ..., counters: _Optional[_Union[UsageCounters, _Mapping]] = ..., layer_size: _Optional[int] = ...) -> None: ...

class AllocatedPool(_message.Message):
    __slots__ = ("subnet", "gateway")
    SUBNET_FIELD_NUMBER: _ClassVar[int]
    GATEWAY_FIELD_NUMBER: _ClassVar[int]
    subnet: str
    gateway: str
    def __init__(self, subnet: _Optional[str] = ..., gateway: _Optional[str] = ...) -> None: ...

class Network(_message.Message):
    __slots__ = ("id", "meta", "spec", "pools", "vni", "pending_delete")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    POOLS_FIELD_NUMBER: _ClassVar[int]
    VNI_FIELD_NUMBER: _ClassVar[int]
    PENDING_DELETE_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    spec: NetworkSpec
    pools: _containers.RepeatedCompositeFieldContainer[AllocatedPool]
    vni: int
    pending_delete: bool
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., spec: _Optional[_Union[NetworkSpec, _Mapping]] = ..., pools: _Optional[_Iterable[_Union[AllocatedPool, _Mapping]]] = ..., vni: _Optional[int] = ..., pending_delete: _Optional[bool] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("task_id", "service_id", "node_id", "node_addr", "address", "mac_address", "healthy", "names", "address6", "starting", "lost", "stack", "fallback", "awaits_ports")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDR_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    MAC_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    HEALTHY_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    ADDRESS6_FIELD_NUMBER: _ClassVar[int]
    STARTING_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    FALLBACK_FIELD_NUMBER: _ClassVar[int]
    AWAITS_PORTS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    service_id: str
    node_id: str
    node_addr: str
    address: str
    mac_address: str
    healthy: bool
    names: _containers.RepeatedScalarFieldContainer[str]
    address6: str
    starting: bool
    lost: bool
    stack: str
    fallback: bool
    awaits_ports: bool
    def __init__(self, task_id: _Optional[str] = ..., service_id: _Optional[str] = ..., node_id: _Optional[str] = ..., node_addr: _Optional[str] = ..., address: _Optional[str] = ..., mac_address: _Optional[str] = ..., healthy: _Optional[bool] = ..., names: _Optional[_Iterable[str]] = ..., address6: _Optional[str] = ..., starting: _Optional[bool] = ..., lost: _Optional[bool] = ..., stack: _Optional[str] = ..., fallback: _Optional[bool] = ..., awaits_ports: _Optional[bool] = ...) -> None: ...

class ServiceEntry(_message.Message):
    __slots__ = ("service_id", "name", "mode", "vip", "names", "vip6", "stack", "resolves_to_self", "replica_addresses", "replica_hostname", "preview_of", "resolves_to_tasks")
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    VIP_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    VIP6_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    RESOLVES_TO_SELF_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    REPLICA_HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    PREVIEW_OF_FIELD_NUMBER: _ClassVar[int]
    RESOLVES_TO_TASKS_FIELD_NUMBER: _ClassVar[int]
    service_id: str
    name: str
    mode: str
    vip: str
    names: _containers.RepeatedScalarFieldContainer[str]
    vip6: str
    stack: str
    resolves_to_self: bool
    replica_addresses: _containers.RepeatedScalarFieldContainer[str]
    replica_hostname: str
    preview_of: str
    resolves_to_tasks: bool
    def __init__(self, service_id: _Optional[str] = ..., name: _Optional[str] = ..., mode: _Optional[str] = ..., vip: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., vip6: _Optional[str] = ..., stack: _Optional[str] = ..., resolves_to_self: _Optional[bool] = ..., replica_addresses: _Optional[_Iterable[str]] = ..., replica_hostname: _Optional[str] = ..., preview_of: _Optional[str] = ..., resolves_to_tasks: _Optional[bool] = ...) -> None: ...

class TunnelEnd(_message.Message):
    __slots__ = ("node_addr", "key")
    NODE_ADDR_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    node_addr: str
    key: str
    def __init__(self, node_addr: _Optional[str] = ..., key: _Optional[str] = ...) -> None: ...

class NetworkTable(_message.Message):
    __slots__ = ("network", "members", "services", "node_addrs", "tunnel_ends")
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDRS_FIELD_NUMBER: _ClassVar[int]
    TUNNEL_ENDS_FIELD_NUMBER: _ClassVar[int]
    network: Network
    members: _containers.RepeatedCompositeFieldContainer[Member]
    services: _containers.RepeatedCompositeFieldContainer[ServiceEntry]
    node_addrs: _containers.RepeatedScalarFieldContainer[str]
    tunnel_ends: _containers.RepeatedCompositeFieldContainer[TunnelEnd]
    def __init__(self, network: _Optional[_Union[Network, _Mapping]] = ..., members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., services: _Optional[_Iterable[_Union[ServiceEntry, _Mapping]]] = ..., node_addrs: _Optional[_Iterable[str]] = ..., tunnel_ends: _Optional[_Iterable[_Union[TunnelEnd, _Mapping]]] = ...) -> None: ...

class NetworkChange(_message.Message):
    __slots__ = ("network_id", "members", "removed_members", "services", "removed_services", "node_addrs", "tunnel_ends")
    NETWORK_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_SERVICES_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDRS_FIELD_NUMBER: _ClassVar[int]
    TUNNEL_ENDS_FIELD_NUMBER: _ClassVar[int]
    network_id: str
    members: _containers.RepeatedCompositeFieldContainer[Member]
    removed_members: _containers.RepeatedScalarFieldContainer[str]
    services: _containers.RepeatedCompositeFieldContainer[ServiceEntry]
    removed_services: _containers.RepeatedScalarFieldContainer[str]
    node_addrs: StringList
    tunnel_ends: TunnelEndList
    def __init__(self, network_id: _Optional[str] = ..., members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., removed_members: _Optional[_Iterable[str]] = ..., services: _Optional[_Iterable[_Union[ServiceEntry, _Mapping]]] = ..., removed_services: _Optional[_Iterable[str]] = ..., node_addrs: _Optional[_Union[StringList, _Mapping]] = ..., tunnel_ends: _Optional[_Union[TunnelEndList, _Mapping]] = ...) -> None: ...

class IngressTarget(_message.Message):
    __slots__ = ("address", "node_addr", "mac_address", "node_id")
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDR_FIELD_NUMBER: _ClassVar[int]
    MAC_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    address: str
    node_addr: str
    mac_address: str
    node_id: str
    def __init__(self, address: _Optional[str] = ..., node_addr: _Optional[str] = ..., mac_address: _Optional[str] = ..., node_id: _Optional[str] = ...) -> None: ...

class IngressPort(_message.Message):
    __slots__ = ("service_id", "port", "targets", "more_ports")
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    MORE_PORTS_FIELD_NUMBER: _ClassVar[int]
    service_id: str
    port: PortConfig
    targets: _containers.RepeatedCompositeFieldContainer[IngressTarget]
    more_ports: _containers.RepeatedCompositeFieldContainer[PortConfig]
    def __init__(self, service_id: _Optional[str] = ..., port: _Optional[_Union[PortConfig, _Mapping]] = ..., targets: _Optional[_Iterable[_Union[IngressTarget, _Mapping]]] = ..., more_ports: _Optional[_Iterable[_Union[PortConfig, _Mapping]]] = ...) -> None: ...

class IngressChange(_message.Message):
    __slots__ = ("service_id", "ports")
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    PORTS_FIELD_NUMBER: _ClassVar[int]
    service_id: str
    ports: _containers.RepeatedCompositeFieldContainer[IngressPort]
    def __init__(self, service_id: _Optional[str] = ..., ports: _Optional[_Iterable[_Union[IngressPort, _Mapping]]] = ...) -> None: ...

class EncryptionPolicy(_message.Message):
    __slots__ = ("prepare", "send", "require", "serial")
    PREPARE_FIELD_NUMBER: _ClassVar[int]
    SEND_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_FIELD_NUMBER: _ClassVar[int]
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    prepare: str
    send: str
    require: str
    serial: int
    def __init__(self, prepare: _Optional[str] = ..., send: _Optional[str] = ..., require: _Optional[str] = ..., serial: _Optional[int] = ...) -> None: ...

class EncryptionState(_message.Message):
    __slots__ = ("policy", "failures")
    POLICY_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    policy: EncryptionPolicy
    failures: _containers.RepeatedCompositeFieldContainer[Reason]
    def __init__(self, policy: _Optional[_Union[EncryptionPolicy, _Mapping]] = ..., failures: _Optional[_Iterable[_Union[Reason, _Mapping]]] = ...) -> None: ...

class PeerEntry(_message.Message):
    __slots__ = ("node_id", "hostname", "node_addr", "local_addr", "number", "private", "key", "addresses", "endpoints", "relay", "down", "mtu", "observed_addr")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDR_FIELD_NUMBER: _ClassVar[int]
    LOCAL_ADDR_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    PRIVATE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    RELAY_FIELD_NUMBER: _ClassVar[int]
    DOWN_FIELD_NUMBER: _ClassVar[int]
    MTU_FIELD_NUMBER: _ClassVar[int]
    OBSERVED_ADDR_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    hostname: str
    node_addr: str
    local_addr: str
    number: int
    private: bool
    key: str
    addresses: _containers.RepeatedScalarFieldContainer[str]
    endpoints: _containers.RepeatedScalarFieldContainer[str]
    relay: bool
    down: bool
    mtu: int
    observed_addr: str
    def __init__(self, node_id: _Optional[str] = ..., hostname: _Optional[str] = ..., node_addr: _Optional[str] = ..., local_addr: _Optional[str] = ..., number: _Optional[int] = ..., private: _Optional[bool] = ..., key: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ..., endpoints: _Optional[_Iterable[str]] = ..., relay: _Optional[bool] = ..., down: _Optional[bool] = ..., mtu: _Optional[int] = ..., observed_addr: _Optional[str] = ...) -> None: ...

class PeerTable(_message.Message):
    __slots__ = ("complete", "policy", "peers", "removed")
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    complete: bool
    policy: EncryptionPolicy
    peers: _containers.RepeatedCompositeFieldContainer[PeerEntry]
    removed: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, complete: _Optional[bool] = ..., policy: _Optional[_Union[EncryptionPolicy, _Mapping]] = ..., peers: _Optional[_Iterable[_Union[PeerEntry, _Mapping]]] = ..., removed: _Optional[_Iterable[str]] = ...) -> None: ...

class PeerPath(_message.Message):
    __slots__ = ("peer_id", "state", "relay_id", "endpoint", "reason", "encrypted", "plain", "network_ids")
    PEER_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    RELAY_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    PLAIN_FIELD_NUMBER: _ClassVar[int]
    NETWORK_IDS_FIELD_NUMBER: _ClassVar[int]
    peer_id: str
    state: str
    relay_id: str
    endpoint: str
    reason: Reason
    encrypted: bool
    plain: bool
    network_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, peer_id: _Optional[str] = ..., state: _Optional[str] = ..., relay_id: _Optional[str] = ..., endpoint: _Optional[str] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., encrypted: _Optional[bool] = ..., plain: _Optional[bool] = ..., network_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class PathReport(_message.Message):
    __slots__ = ("node_id", "paths", "applied", "implementation", "blocked")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PATHS_FIELD_NUMBER: _ClassVar[int]
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    IMPLEMENTATION_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    paths: _containers.RepeatedCompositeFieldContainer[PeerPath]
    applied: int
    implementation: str
    blocked: _containers.RepeatedCompositeFieldContainer[PeerPath]
    def __init__(self, node_id: _Optional[str] = ..., paths: _Optional[_Iterable[_Union[PeerPath, _Mapping]]] = ..., applied: _Optional[int] = ..., implementation: _Optional[str] = ..., blocked: _Optional[_Iterable[_Union[PeerPath, _Mapping]]] = ...) -> None: ...

class Generation(_message.Message):
    __slots__ = ("id", "epoch", "origin", "source", "parent", "parent_at", "volume_id")
    ID_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    PARENT_AT_FIELD_NUMBER: _ClassVar[int]
    VOLUME_ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    epoch: int
    origin: str
    source: str
    parent: str
    parent_at: float
    volume_id: str
    def __init__(self, id: _Optional[str] = ..., epoch: _Optional[int] = ..., origin: _Optional[str] = ..., source: _Optional[str] = ..., parent: _Optional[str] = ..., parent_at: _Optional[float] = ..., volume_id: _Optional[str] = ...) -> None: ...

class Refill(_message.Message):
    __slots__ = ("id", "service_id", "state", "paused", "expires_at", "stack", "fills_first", "volumes", "created", "source_stack", "is_loan", "job_id")
    ID_FIELD_NUMBER: _ClassVar[int]
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    FILLS_FIRST_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    SOURCE_STACK_FIELD_NUMBER: _ClassVar[int]
    IS_LOAN_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    service_id: str
    state: str
    paused: _containers.RepeatedScalarFieldContainer[str]
    expires_at: float
    stack: str
    fills_first: bool
    volumes: _containers.RepeatedScalarFieldContainer[str]
    created: _containers.RepeatedScalarFieldContainer[str]
    source_stack: str
    is_loan: bool
    job_id: str
    def __init__(self, id: _Optional[str] = ..., service_id: _Optional[str] = ..., state: _Optional[str] = ..., paused: _Optional[_Iterable[str]] = ..., expires_at: _Optional[float] = ..., stack: _Optional[str] = ..., fills_first: _Optional[bool] = ..., volumes: _Optional[_Iterable[str]] = ..., created: _Optional[_Iterable[str]] = ..., source_stack: _Optional[str] = ..., is_loan: _Optional[bool] = ..., job_id: _Optional[str] = ...) -> None: ...

class VolumeMove(_message.Message):
    __slots__ = ("to", "group", "phase", "since", "known", "error", "snapshot", "backup", "series", "any_stack", "source", "backup_time", "backup_group", "refill")
    TO_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    PHASE_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    BACKUP_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    ANY_STACK_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    BACKUP_TIME_FIELD_NUMBER: _ClassVar[int]
    BACKUP_GROUP_FIELD_NUMBER: _ClassVar[int]
    REFILL_FIELD_NUMBER: _ClassVar[int]
    to: str
    group: str
    phase: str
    since: float
    known: str
    error: str
    snapshot: str
    backup: str
    series: str
    any_stack: bool
    source: str
    backup_time: float
    backup_group: _containers.RepeatedScalarFieldContainer[str]
    refill: Refill
    def __init__(self, to: _Optional[str] = ..., group: _Optional[str] = ..., phase: _Optional[str] = ..., since: _Optional[float] = ..., known: _Optional[str] = ..., error: _Optional[str] = ..., snapshot: _Optional[str] = ..., backup: _Optional[str] = ..., series: _Optional[str] = ..., any_stack: _Optional[bool] = ..., source: _Optional[str] = ..., backup_time: _Optional[float] = ..., backup_group: _Optional[_Iterable[str]] = ..., refill: _Optional[_Union[Refill, _Mapping]] = ...) -> None: ...

class VolumeCopy(_message.Message):
    __slots__ = ("node_id", "at", "known", "freeze", "generation", "was_home", "series", "is_stale")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    FREEZE_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    WAS_HOME_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    IS_STALE_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    at: float
    known: str
    freeze: float
    generation: str
    was_home: bool
    series: str
    is_stale: bool
    def __init__(self, node_id: _Optional[str] = ..., at: _Optional[float] = ..., known: _Optional[str] = ..., freeze: _Optional[float] = ..., generation: _Optional[str] = ..., was_home: _Optional[bool] = ..., series: _Optional[str] = ..., is_stale: _Optional[bool] = ...) -> None: ...

class OtherData(_message.Message):
    __slots__ = ("node_id", "is_newer", "kept_in", "went_back_to")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    IS_NEWER_FIELD_NUMBER: _ClassVar[int]
    KEPT_IN_FIELD_NUMBER: _ClassVar[int]
    WENT_BACK_TO_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    is_newer: bool
    kept_in: str
    went_back_to: float
    def __init__(self, node_id: _Optional[str] = ..., is_newer: _Optional[bool] = ..., kept_in: _Optional[str] = ..., went_back_to: _Optional[float] = ...) -> None: ...

class VolumeBackups(_message.Message):
    __slots__ = ("at", "snapshot", "asked", "tried", "trouble", "reason", "series", "provisional_until", "freeze", "destination", "new_repository", "generation", "tried_generation", "ahead_of_failover", "tried_history", "has_no_predecessor")
    AT_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    ASKED_FIELD_NUMBER: _ClassVar[int]
    TRIED_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    PROVISIONAL_UNTIL_FIELD_NUMBER: _ClassVar[int]
    FREEZE_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    NEW_REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    TRIED_GENERATION_FIELD_NUMBER: _ClassVar[int]
    AHEAD_OF_FAILOVER_FIELD_NUMBER: _ClassVar[int]
    TRIED_HISTORY_FIELD_NUMBER: _ClassVar[int]
    HAS_NO_PREDECESSOR_FIELD_NUMBER: _ClassVar[int]
    at: float
    snapshot: str
    asked: float
    tried: float
    trouble: str
    reason: Reason
    series: str
    provisional_until: float
    freeze: float
    destination: str
    new_repository: bool
    generation: str
    tried_generation: str
    ahead_of_failover: str
    tried_history: str
    has_no_predecessor: bool
    def __init__(self, at: _Optional[float] = ..., snapshot: _Optional[str] = ..., asked: _Optional[float] = ..., tried: _Optional[float] = ..., trouble: _Optional[str] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., series: _Optional[str] = ..., provisional_until: _Optional[float] = ..., freeze: _Optional[float] = ..., destination: _Optional[str] = ..., new_repository: _Optional[bool] = ..., generation: _Optional[str] = ..., tried_generation: _Optional[str] = ..., ahead_of_failover: _Optional[str] = ..., tried_history: _Optional[str] = ..., has_no_predecessor: _Optional[bool] = ...) -> None: ...

class LogState(_message.Message):
    __slots__ = ("history", "since", "generation", "epoch", "destination", "position", "at", "is_flowing", "gap_from", "reason")
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    IS_FLOWING_FIELD_NUMBER: _ClassVar[int]
    GAP_FROM_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    history: str
    since: float
    generation: str
    epoch: int
    destination: str
    position: int
    at: float
    is_flowing: bool
    gap_from: float
    reason: Reason
    def __init__(self, history: _Optional[str] = ..., since: _Optional[float] = ..., generation: _Optional[str] = ..., epoch: _Optional[int] = ..., destination: _Optional[str] = ..., position: _Optional[int] = ..., at: _Optional[float] = ..., is_flowing: _Optional[bool] = ..., gap_from: _Optional[float] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ...) -> None: ...

class Verification(_message.Message):
    __slots__ = ("at", "tried", "reason")
    AT_FIELD_NUMBER: _ClassVar[int]
    TRIED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    at: float
    tried: float
    reason: Reason
    def __init__(self, at: _Optional[float] = ..., tried: _Optional[float] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ...) -> None: ...

class RemovedNode(_message.Message):
    __slots__ = ("id", "hostname", "down_since")
    ID_FIELD_NUMBER: _ClassVar[int]
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    DOWN_SINCE_FIELD_NUMBER: _ClassVar[int]
    id: str
    hostname: str
    down_since: float
    def __init__(self, id: _Optional[str] = ..., hostname: _Optional[str] = ..., down_since: _Optional[float] = ...) -> None: ...

class VolumeOwner(_message.Message):
    __slots__ = ("service", "replica", "path", "renewed")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    RENEWED_FIELD_NUMBER: _ClassVar[int]
    service: str
    replica: str
    path: str
    renewed: int
    def __init__(self, service: _Optional[str] = ..., replica: _Optional[str] = ..., path: _Optional[str] = ..., renewed: _Optional[int] = ...) -> None: ...

class VolumeUse(_message.Message):
    __slots__ = ("stack", "service", "slot", "path", "subpath", "since", "left", "left_in_version", "settled", "stack_removed")
    STACK_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    SUBPATH_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    LEFT_IN_VERSION_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    STACK_REMOVED_FIELD_NUMBER: _ClassVar[int]
    stack: str
    service: str
    slot: int
    path: str
    subpath: str
    since: float
    left: Reason
    left_in_version: int
    settled: bool
    stack_removed: bool
    def __init__(self, stack: _Optional[str] = ..., service: _Optional[str] = ..., slot: _Optional[int] = ..., path: _Optional[str] = ..., subpath: _Optional[str] = ..., since: _Optional[float] = ..., left: _Optional[_Union[Reason, _Mapping]] = ..., left_in_version: _Optional[int] = ..., settled: _Optional[bool] = ..., stack_removed: _Optional[bool] = ...) -> None: ...

class GroupMembership(_message.Message):
    __slots__ = ("stack", "service", "replica", "writes")
    STACK_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    REPLICA_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    stack: str
    service: str
    replica: str
    writes: bool
    def __init__(self, stack: _Optional[str] = ..., service: _Optional[str] = ..., replica: _Optional[str] = ..., writes: _Optional[bool] = ...) -> None: ...

class Volume(_message.Message):
    __slots__ = ("id", "meta", "spec", "node_id", "scattered", "anywhere", "move", "trouble", "copies", "copy_trouble", "started_from", "backups", "stranded", "move_reason", "copy_reason", "removed_home", "verification", "owner", "uses", "failed_over_from", "generation", "stored_on", "replaced_copies", "unchecked_nodes", "other_data", "replaced_at", "unchecked_epoch", "failed_targets", "moved_at", "database_subpaths", "settings_from", "memberships", "kept_moment", "contents", "is_scratch", "past_contents", "awaits_replica", "predates_record", "log", "expires_at", "is_checkpoint")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SCATTERED_FIELD_NUMBER: _ClassVar[int]
    ANYWHERE_FIELD_NUMBER: _ClassVar[int]
    MOVE_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    COPIES_FIELD_NUMBER: _ClassVar[int]
    COPY_TROUBLE_FIELD_NUMBER: _ClassVar[int]
    STARTED_FROM_FIELD_NUMBER: _ClassVar[int]
    BACKUPS_FIELD_NUMBER: _ClassVar[int]
    STRANDED_FIELD_NUMBER: _ClassVar[int]
    MOVE_REASON_FIELD_NUMBER: _ClassVar[int]
    COPY_REASON_FIELD_NUMBER: _ClassVar[int]
    REMOVED_HOME_FIELD_NUMBER: _ClassVar[int]
    VERIFICATION_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    USES_FIELD_NUMBER: _ClassVar[int]
    FAILED_OVER_FROM_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    STORED_ON_FIELD_NUMBER: _ClassVar[int]
    REPLACED_COPIES_FIELD_NUMBER: _ClassVar[int]
    UNCHECKED_NODES_FIELD_NUMBER: _ClassVar[int]
    OTHER_DATA_FIELD_NUMBER: _ClassVar[int]
    REPLACED_AT_FIELD_NUMBER: _ClassVar[int]
    UNCHECKED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    FAILED_TARGETS_FIELD_NUMBER: _ClassVar[int]
    MOVED_AT_FIELD_NUMBER: _ClassVar[int]
    DATABASE_SUBPATHS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FROM_FIELD_NUMBER: _ClassVar[int]
    MEMBERSHIPS_FIELD_NUMBER: _ClassVar[int]
    KEPT_MOMENT_FIELD_NUMBER: _ClassVar[int]
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    IS_SCRATCH_FIELD_NUMBER: _ClassVar[int]
    PAST_CONTENTS_FIELD_NUMBER: _ClassVar[int]
    AWAITS_REPLICA_FIELD_NUMBER: _ClassVar[int]
    PREDATES_RECORD_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    IS_CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    spec: VolumeSpec
    node_id: str
    scattered: bool
    anywhere: bool
    move: VolumeMove
    trouble: str
    copies: _containers.RepeatedCompositeFieldContainer[VolumeCopy]
    copy_trouble: str
    started_from: float
    backups: VolumeBackups
    stranded: bool
    move_reason: Reason
    copy_reason: Reason
    removed_home: RemovedNode
    verification: Verification
    owner: VolumeOwner
    uses: _containers.RepeatedCompositeFieldContainer[VolumeUse]
    failed_over_from: str
    generation: Generation
    stored_on: str
    replaced_copies: _containers.RepeatedCompositeFieldContainer[VolumeCopy]
    unchecked_nodes: _containers.RepeatedScalarFieldContainer[str]
    other_data: OtherData
    replaced_at: _containers.RepeatedScalarFieldContainer[float]
    unchecked_epoch: int
    failed_targets: _containers.RepeatedScalarFieldContainer[str]
    moved_at: float
    database_subpaths: _containers.RepeatedScalarFieldContainer[str]
    settings_from: str
    memberships: _containers.RepeatedCompositeFieldContainer[GroupMembership]
    kept_moment: float
    contents: _containers.RepeatedCompositeFieldContainer[MountContent]
    is_scratch: bool
    past_contents: _containers.RepeatedCompositeFieldContainer[PastContent]
    awaits_replica: bool
    predates_record: bool
    log: LogState
    expires_at: float
    is_checkpoint: bool
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., spec: _Optional[_Union[VolumeSpec, _Mapping]] = ..., node_id: _Optional[str] = ..., scattered: _Optional[bool] = ..., anywhere: _Optional[bool] = ..., move: _Optional[_Union[VolumeMove, _Mapping]] = ..., trouble: _Optional[str] = ..., copies: _Optional[_Iterable[_Union[VolumeCopy, _Mapping]]] = ..., copy_trouble: _Optional[str] = ..., started_from: _Optional[float] = ..., backups: _Optional[_Union[VolumeBackups, _Mapping]] = ..., stranded: _Optional[bool] = ..., move_reason: _Optional[_Union[Reason, _Mapping]] = ..., copy_reason: _Optional[_Union[Reason, _Mapping]] = ..., removed_home: _Optional[_Union[RemovedNode, _Mapping]] = ..., verification: _Optional[_Union[Verification, _Mapping]] = ..., owner: _Optional[_Union[VolumeOwner, _Mapping]] = ..., uses: _Optional[_Iterable[_Union[VolumeUse, _Mapping]]] = ..., failed_over_from: _Optional[str] = ..., generation: _Optional[_Union[Generation, _Mapping]] = ..., stored_on: _Optional[str] = ..., replaced_copies: _Optional[_Iterable[_Union[VolumeCopy, _Mapping]]] = ..., unchecked_nodes: _Optional[_Iterable[str]] = ..., other_data: _Optional[_Union[OtherData, _Mapping]] = ..., replaced_at: _Optional[_Iterable[float]] = ..., unchecked_epoch: _Optional[int] = ..., failed_targets: _Optional[_Iterable[str]] = ..., moved_at: _Optional[float] = ..., database_subpaths: _Optional[_Iterable[str]] = ..., settings_from: _Optional[str] = ..., memberships: _Optional[_Iterable[_Union[GroupMembership, _Mapping]]] = ..., kept_moment: _Optional[float] = ..., contents: _Optional[_Iterable[_Union[MountContent, _Mapping]]] = ..., is_scratch: _Optional[bool] = ..., past_contents: _Optional[_Iterable[_Union[PastContent, _Mapping]]] = ..., awaits_replica: _Optional[bool] = ..., predates_record: _Optional[bool] = ..., log: _Optional[_Union[LogState, _Mapping]] = ..., expires_at: _Optional[float] = ..., is_checkpoint: _Optional[bool] = ...) -> None: ...

class Secret(_message.Message):
    __slots__ = ("id", "meta", "spec", "operator", "reserved_for")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    OPERATOR_FIELD_NUMBER: _ClassVar[int]
    RESERVED_FOR_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    spec: SecretSpec
    operator: str
    reserved_for: str
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., spec: _Optional[_Union[SecretSpec, _Mapping]] = ..., operator: _Optional[str] = ..., reserved_for: _Optional[str] = ...) -> None: ...

class Config(_message.Message):
    __slots__ = ("id", "meta", "spec")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    spec: ConfigSpec
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., spec: _Optional[_Union[ConfigSpec, _Mapping]] = ...) -> None: ...

class DeployStart(_message.Message):
    __slots__ = ("changes", "time")
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    changes: int
    time: float
    def __init__(self, changes: _Optional[int] = ..., time: _Optional[float] = ...) -> None: ...

class ServiceCount(_message.Message):
    __slots__ = ("service", "count")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    service: str
    count: int
    def __init__(self, service: _Optional[str] = ..., count: _Optional[int] = ...) -> None: ...

class RemovedService(_message.Message):
    __slots__ = ("id", "name", "removed_at", "log_nodes", "logs_lost_at")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REMOVED_AT_FIELD_NUMBER: _ClassVar[int]
    LOG_NODES_FIELD_NUMBER: _ClassVar[int]
    LOGS_LOST_AT_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    removed_at: float
    log_nodes: _containers.RepeatedScalarFieldContainer[str]
    logs_lost_at: float
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., removed_at: _Optional[float] = ..., log_nodes: _Optional[_Iterable[str]] = ..., logs_lost_at: _Optional[float] = ...) -> None: ...

class StackOrder(_message.Message):
    __slots__ = ("id", "meta", "changes", "latest", "revision", "author", "trigger", "scaled", "abandoned", "project_notes", "cluster_notes", "pinned_in_files", "removed_services", "purged_images", "last_images")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    LATEST_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    SCALED_FIELD_NUMBER: _ClassVar[int]
    ABANDONED_FIELD_NUMBER: _ClassVar[int]
    PROJECT_NOTES_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_NOTES_FIELD_NUMBER: _ClassVar[int]
    PINNED_IN_FILES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_SERVICES_FIELD_NUMBER: _ClassVar[int]
    PURGED_IMAGES_FIELD_NUMBER: _ClassVar[int]
    LAST_IMAGES_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    changes: int
    latest: DeployStart
    revision: int
    author: str
    trigger: str
    scaled: _containers.RepeatedCompositeFieldContainer[ServiceCount]
    abandoned: bool
    project_notes: _containers.RepeatedCompositeFieldContainer[Reason]
    cluster_notes: _containers.RepeatedCompositeFieldContainer[Reason]
    pinned_in_files: _containers.RepeatedScalarFieldContainer[str]
    removed_services: _containers.RepeatedCompositeFieldContainer[RemovedService]
    purged_images: _containers.RepeatedScalarFieldContainer[str]
    last_images: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., changes: _Optional[int] = ..., latest: _Optional[_Union[DeployStart, _Mapping]] = ..., revision: _Optional[int] = ..., author: _Optional[str] = ..., trigger: _Optional[str] = ..., scaled: _Optional[_Iterable[_Union[ServiceCount, _Mapping]]] = ..., abandoned: _Optional[bool] = ..., project_notes: _Optional[_Iterable[_Union[Reason, _Mapping]]] = ..., cluster_notes: _Optional[_Iterable[_Union[Reason, _Mapping]]] = ..., pinned_in_files: _Optional[_Iterable[str]] = ..., removed_services: _Optional[_Iterable[_Union[RemovedService, _Mapping]]] = ..., purged_images: _Optional[_Iterable[str]] = ..., last_images: _Optional[_Iterable[str]] = ...) -> None: ...

class InheritedChanges(_message.Message):
    __slots__ = ("since", "services", "author", "author_id")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_ID_FIELD_NUMBER: _ClassVar[int]
    since: int
    services: _containers.RepeatedScalarFieldContainer[str]
    author: str
    author_id: str
    def __init__(self, since: _Optional[int] = ..., services: _Optional[_Iterable[str]] = ..., author: _Optional[str] = ..., author_id: _Optional[str] = ...) -> None: ...

class Rescaling(_message.Message):
    __slots__ = ("service", "before", "after")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    service: str
    before: int
    after: int
    def __init__(self, service: _Optional[str] = ..., before: _Optional[int] = ..., after: _Optional[int] = ...) -> None: ...

class ImageChange(_message.Message):
    __slots__ = ("service", "old", "new", "with_settings")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    OLD_FIELD_NUMBER: _ClassVar[int]
    NEW_FIELD_NUMBER: _ClassVar[int]
    WITH_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    service: str
    old: str
    new: str
    with_settings: bool
    def __init__(self, service: _Optional[str] = ..., old: _Optional[str] = ..., new: _Optional[str] = ..., with_settings: _Optional[bool] = ...) -> None: ...

class Checkpoint(_message.Message):
    __slots__ = ("at", "volumes", "left_out", "obstacle")
    AT_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    at: float
    volumes: _containers.RepeatedScalarFieldContainer[str]
    left_out: _containers.RepeatedScalarFieldContainer[str]
    obstacle: str
    def __init__(self, at: _Optional[float] = ..., volumes: _Optional[_Iterable[str]] = ..., left_out: _Optional[_Iterable[str]] = ..., obstacle: _Optional[str] = ...) -> None: ...

class StackRevision(_message.Message):
    __slots__ = ("id", "meta", "stack", "number", "author", "author_id", "trigger", "commit", "message", "restores", "atomic", "timeout", "state", "reason", "output", "rolled_back_by", "rollback_refusal", "started_at", "applied_at", "finished_at", "services", "changed", "pre_deploy", "job", "started_early", "images", "files", "bundles", "reported", "has_sources", "content", "log", "commit_author", "min_wait", "start", "digest", "live_commit", "excused", "worked", "created", "rescaled", "declared_replicas", "guard", "automatic", "not_started", "build_node", "from_watch", "headlines", "missed_attempts", "image_changes", "update_warnings", "new_warnings", "settings_hashes", "update_obstacles", "protection_digest", "steps", "keeps_secrets", "skipped_steps", "accepted_risks", "declared_names", "working_routes", "phrases", "checkpoint", "restored_to", "older_files")
    class SettingsHashesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_ID_FIELD_NUMBER: _ClassVar[int]
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    RESTORES_FIELD_NUMBER: _ClassVar[int]
    ATOMIC_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_FIELD_NUMBER: _ClassVar[int]
    ROLLED_BACK_BY_FIELD_NUMBER: _ClassVar[int]
    ROLLBACK_REFUSAL_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    APPLIED_AT_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    PRE_DEPLOY_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    STARTED_EARLY_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    BUNDLES_FIELD_NUMBER: _ClassVar[int]
    REPORTED_FIELD_NUMBER: _ClassVar[int]
    HAS_SOURCES_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    COMMIT_AUTHOR_FIELD_NUMBER: _ClassVar[int]
    MIN_WAIT_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    LIVE_COMMIT_FIELD_NUMBER: _ClassVar[int]
    EXCUSED_FIELD_NUMBER: _ClassVar[int]
    WORKED_FIELD_NUMBER: _ClassVar[int]
    CREATED_FIELD_NUMBER: _ClassVar[int]
    RESCALED_FIELD_NUMBER: _ClassVar[int]
    DECLARED_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    GUARD_FIELD_NUMBER: _ClassVar[int]
    AUTOMATIC_FIELD_NUMBER: _ClassVar[int]
    NOT_STARTED_FIELD_NUMBER: _ClassVar[int]
    BUILD_NODE_FIELD_NUMBER: _ClassVar[int]
    FROM_WATCH_FIELD_NUMBER: _ClassVar[int]
    HEADLINES_FIELD_NUMBER: _ClassVar[int]
    MISSED_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    IMAGE_CHANGES_FIELD_NUMBER: _ClassVar[int]
    UPDATE_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    NEW_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_HASHES_FIELD_NUMBER: _ClassVar[int]
    UPDATE_OBSTACLES_FIELD_NUMBER: _ClassVar[int]
    PROTECTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    KEEPS_SECRETS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_STEPS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    DECLARED_NAMES_FIELD_NUMBER: _ClassVar[int]
    WORKING_ROUTES_FIELD_NUMBER: _ClassVar[int]
    PHRASES_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    RESTORED_TO_FIELD_NUMBER: _ClassVar[int]
    OLDER_FILES_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    stack: str
    number: int
    author: str
    author_id: str
    trigger: str
    commit: str
    message: str
    restores: int
    atomic: bool
    timeout: float
    state: str
    reason: Reason
    output: str
    rolled_back_by: int
    rollback_refusal: Reason
    started_at: float
    applied_at: float
    finished_at: float
    services: _containers.RepeatedScalarFieldContainer[str]
    changed: _containers.RepeatedScalarFieldContainer[str]
    pre_deploy: _containers.RepeatedScalarFieldContainer[str]
    job: str
    started_early: _containers.RepeatedScalarFieldContainer[str]
    images: _containers.RepeatedScalarFieldContainer[str]
    files: _containers.RepeatedScalarFieldContainer[str]
    bundles: _containers.RepeatedScalarFieldContainer[str]
    reported: bool
    has_sources: bool
    content: bytes
    log: bytes
    commit_author: str
    min_wait: float
    start: DeployStart
    digest: str
    live_commit: str
    excused: _containers.RepeatedScalarFieldContainer[str]
    worked: _containers.RepeatedScalarFieldContainer[str]
    created: _containers.RepeatedScalarFieldContainer[str]
    rescaled: _containers.RepeatedCompositeFieldContainer[Rescaling]
    declared_replicas: _containers.RepeatedCompositeFieldContainer[ServiceCount]
    guard: InheritedChanges
    automatic: bool
    not_started: _containers.RepeatedScalarFieldContainer[str]
    build_node: str
    from_watch: bool
    headlines: _containers.RepeatedScalarFieldContainer[str]
    missed_attempts: int
    image_changes: _containers.RepeatedCompositeFieldContainer[ImageChange]
    update_warnings: _containers.RepeatedScalarFieldContainer[str]
    new_warnings: _containers.RepeatedScalarFieldContainer[str]
    settings_hashes: _containers.ScalarMap[str, str]
    update_obstacles: _containers.RepeatedScalarFieldContainer[str]
    protection_digest: str
    steps: _containers.RepeatedScalarFieldContainer[str]
    keeps_secrets: bool
    skipped_steps: _containers.RepeatedScalarFieldContainer[str]
    accepted_risks: _containers.RepeatedScalarFieldContainer[str]
    declared_names: _containers.RepeatedScalarFieldContainer[str]
    working_routes: _containers.RepeatedScalarFieldContainer[str]
    phrases: _containers.RepeatedCompositeFieldContainer[StoredPhrase]
    checkpoint: Checkpoint
    restored_to: float
    older_files: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., stack: _Optional[str] = ..., number: _Optional[int] = ..., author: _Optional[str] = ..., author_id: _Optional[str] = ..., trigger: _Optional[str] = ..., commit: _Optional[str] = ..., message: _Optional[str] = ..., restores: _Optional[int] = ..., atomic: _Optional[bool] = ..., timeout: _Optional[float] = ..., state: _Optional[str] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., output: _Optional[str] = ..., rolled_back_by: _Optional[int] = ..., rollback_refusal: _Optional[_Union[Reason, _Mapping]] = ..., started_at: _Optional[float] = ..., applied_at: _Optional[float] = ..., finished_at: _Optional[float] = ..., services: _Optional[_Iterable[str]] = ..., changed: _Optional[_Iterable[str]] = ..., pre_deploy: _Optional[_Iterable[str]] = ..., job: _Optional[str] = ..., started_early: _Optional[_Iterable[str]] = ..., images: _Optional[_Iterable[str]] = ..., files: _Optional[_Iterable[str]] = ..., bundles: _Optional[_Iterable[str]] = ..., reported: _Optional[bool] = ..., has_sources: _Optional[bool] = ..., content: _Optional[bytes] = ..., log: _Optional[bytes] = ..., commit_author: _Optional[str] = ..., min_wait: _Optional[float] = ..., start: _Optional[_Union[DeployStart, _Mapping]] = ..., digest: _Optional[str] = ..., live_commit: _Optional[str] = ..., excused: _Optional[_Iterable[str]] = ..., worked: _Optional[_Iterable[str]] = ..., created: _Optional[_Iterable[str]] = ..., rescaled: _Optional[_Iterable[_Union[Rescaling, _Mapping]]] = ..., declared_replicas: _Optional[_Iterable[_Union[ServiceCount, _Mapping]]] = ..., guard: _Optional[_Union[InheritedChanges, _Mapping]] = ..., automatic: _Optional[bool] = ..., not_started: _Optional[_Iterable[str]] = ..., build_node: _Optional[str] = ..., from_watch: _Optional[bool] = ..., headlines: _Optional[_Iterable[str]] = ..., missed_attempts: _Optional[int] = ..., image_changes: _Optional[_Iterable[_Union[ImageChange, _Mapping]]] = ..., update_warnings: _Optional[_Iterable[str]] = ..., new_warnings: _Optional[_Iterable[str]] = ..., settings_hashes: _Optional[_Mapping[str, str]] = ..., update_obstacles: _Optional[_Iterable[str]] = ..., protection_digest: _Optional[str] = ..., steps: _Optional[_Iterable[str]] = ..., keeps_secrets: _Optional[bool] = ..., skipped_steps: _Optional[_Iterable[str]] = ..., accepted_risks: _Optional[_Iterable[str]] = ..., declared_names: _Optional[_Iterable[str]] = ..., working_routes: _Optional[_Iterable[str]] = ..., phrases: _Optional[_Iterable[_Union[StoredPhrase, _Mapping]]] = ..., checkpoint: _Optional[_Union[Checkpoint, _Mapping]] = ..., restored_to: _Optional[float] = ..., older_files: _Optional[_Iterable[str]] = ...) -> None: ...

class GitSettings(_message.Message):
    __slots__ = ("url", "ref", "path", "files", "profiles", "secret", "follow", "poll", "prune", "privileged", "compose_defaults", "timeout", "previews")
    URL_FIELD_NUMBER: _ClassVar[int]
    REF_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    PROFILES_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    POLL_FIELD_NUMBER: _ClassVar[int]
    PRUNE_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    COMPOSE_DEFAULTS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    PREVIEWS_FIELD_NUMBER: _ClassVar[int]
    url: str
    ref: str
    path: str
    files: _containers.RepeatedScalarFieldContainer[str]
    profiles: _containers.RepeatedScalarFieldContainer[str]
    secret: str
    follow: bool
    poll: float
    prune: bool
    privileged: bool
    compose_defaults: bool
    timeout: float
    previews: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, url: _Optional[str] = ..., ref: _Optional[str] = ..., path: _Optional[str] = ..., files: _Optional[_Iterable[str]] = ..., profiles: _Optional[_Iterable[str]] = ..., secret: _Optional[str] = ..., follow: _Optional[bool] = ..., poll: _Optional[float] = ..., prune: _Optional[bool] = ..., privileged: _Optional[bool] = ..., compose_defaults: _Optional[bool] = ..., timeout: _Optional[float] = ..., previews: _Optional[_Iterable[str]] = ...) -> None: ...

class BrokenCommit(_message.Message):
    __slots__ = ("commit", "subject", "error", "at", "author", "log", "missed_attempts")
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    MISSED_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    commit: str
    subject: str
    error: str
    at: float
    author: str
    log: bytes
    missed_attempts: int
    def __init__(self, commit: _Optional[str] = ..., subject: _Optional[str] = ..., error: _Optional[str] = ..., at: _Optional[float] = ..., author: _Optional[str] = ..., log: _Optional[bytes] = ..., missed_attempts: _Optional[int] = ...) -> None: ...

class InputAuthor(_message.Message):
    __slots__ = ("name", "user_id", "grant", "inputs")
    NAME_FIELD_NUMBER: _ClassVar[int]
    USER_ID_FIELD_NUMBER: _ClassVar[int]
    GRANT_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    user_id: str
    grant: Grant
    inputs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., user_id: _Optional[str] = ..., grant: _Optional[_Union[Grant, _Mapping]] = ..., inputs: _Optional[_Iterable[str]] = ...) -> None: ...

class GitRedeploy(_message.Message):
    __slots__ = ("commit", "revision", "failure", "refused_risks")
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    REFUSED_RISKS_FIELD_NUMBER: _ClassVar[int]
    commit: str
    revision: int
    failure: str
    refused_risks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, commit: _Optional[str] = ..., revision: _Optional[int] = ..., failure: _Optional[str] = ..., refused_risks: _Optional[_Iterable[str]] = ...) -> None: ...

class GitSource(_message.Message):
    __slots__ = ("id", "meta", "settings", "author", "author_id", "inputs", "webhook_key", "host_keys", "paused", "requested", "attempt", "preparing", "commit", "revision", "failure", "warnings", "trouble", "broken", "notes", "cancellations", "authors", "requested_by", "preview_of", "keep_changes", "missed_lookups", "missed_lookup_at", "has_new_variables", "accepted_risks", "refused_risks", "phrases", "requested_commit", "keeps_commit", "redeploy")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_ID_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    WEBHOOK_KEY_FIELD_NUMBER: _ClassVar[int]
    HOST_KEYS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    REQUESTED_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    PREPARING_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    BROKEN_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    CANCELLATIONS_FIELD_NUMBER: _ClassVar[int]
    AUTHORS_FIELD_NUMBER: _ClassVar[int]
    REQUESTED_BY_FIELD_NUMBER: _ClassVar[int]
    PREVIEW_OF_FIELD_NUMBER: _ClassVar[int]
    KEEP_CHANGES_FIELD_NUMBER: _ClassVar[int]
    MISSED_LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    MISSED_LOOKUP_AT_FIELD_NUMBER: _ClassVar[int]
    HAS_NEW_VARIABLES_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    REFUSED_RISKS_FIELD_NUMBER: _ClassVar[int]
    PHRASES_FIELD_NUMBER: _ClassVar[int]
    REQUESTED_COMMIT_FIELD_NUMBER: _ClassVar[int]
    KEEPS_COMMIT_FIELD_NUMBER: _ClassVar[int]
    REDEPLOY_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    settings: GitSettings
    author: str
    author_id: str
    inputs: bytes
    webhook_key: bytes
    host_keys: str
    paused: bool
    requested: bool
    attempt: str
    preparing: str
    commit: str
    revision: int
    failure: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    trouble: str
    broken: _containers.RepeatedCompositeFieldContainer[BrokenCommit]
    notes: _containers.RepeatedScalarFieldContainer[str]
    cancellations: int
    authors: _containers.RepeatedCompositeFieldContainer[InputAuthor]
    requested_by: str
    preview_of: str
    keep_changes: bool
    missed_lookups: int
    missed_lookup_at: float
    has_new_variables: bool
    accepted_risks: _containers.RepeatedScalarFieldContainer[str]
    refused_risks: _containers.RepeatedScalarFieldContainer[str]
    phrases: _containers.RepeatedCompositeFieldContainer[StoredPhrase]
    requested_commit: str
    keeps_commit: bool
    redeploy: GitRedeploy
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., settings: _Optional[_Union[GitSettings, _Mapping]] = ..., author: _Optional[str] = ..., author_id: _Optional[str] = ..., inputs: _Optional[bytes] = ..., webhook_key: _Optional[bytes] = ..., host_keys: _Optional[str] = ..., paused: _Optional[bool] = ..., requested: _Optional[bool] = ..., attempt: _Optional[str] = ..., preparing: _Optional[str] = ..., commit: _Optional[str] = ..., revision: _Optional[int] = ..., failure: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ..., trouble: _Optional[str] = ..., broken: _Optional[_Iterable[_Union[BrokenCommit, _Mapping]]] = ..., notes: _Optional[_Iterable[str]] = ..., cancellations: _Optional[int] = ..., authors: _Optional[_Iterable[_Union[InputAuthor, _Mapping]]] = ..., requested_by: _Optional[str] = ..., preview_of: _Optional[str] = ..., keep_changes: _Optional[bool] = ..., missed_lookups: _Optional[int] = ..., missed_lookup_at: _Optional[float] = ..., has_new_variables: _Optional[bool] = ..., accepted_risks: _Optional[_Iterable[str]] = ..., refused_risks: _Optional[_Iterable[str]] = ..., phrases: _Optional[_Iterable[_Union[StoredPhrase, _Mapping]]] = ..., requested_commit: _Optional[str] = ..., keeps_commit: _Optional[bool] = ..., redeploy: _Optional[_Union[GitRedeploy, _Mapping]] = ...) -> None: ...

class StackVariables(_message.Message):
    __slots__ = ("id", "meta", "values", "authors", "age_key", "left")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    AUTHORS_FIELD_NUMBER: _ClassVar[int]
    AGE_KEY_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    values: bytes
    authors: _containers.RepeatedCompositeFieldContainer[InputAuthor]
    age_key: bytes
    left: StringList
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., values: _Optional[bytes] = ..., authors: _Optional[_Iterable[_Union[InputAuthor, _Mapping]]] = ..., age_key: _Optional[bytes] = ..., left: _Optional[_Union[StringList, _Mapping]] = ...) -> None: ...

class ImageWatch(_message.Message):
    __slots__ = ("id", "meta", "rejected", "trouble", "skips_newest")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    REJECTED_FIELD_NUMBER: _ClassVar[int]
    TROUBLE_FIELD_NUMBER: _ClassVar[int]
    SKIPS_NEWEST_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    rejected: _containers.RepeatedScalarFieldContainer[str]
    trouble: str
    skips_newest: bool
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., rejected: _Optional[_Iterable[str]] = ..., trouble: _Optional[str] = ..., skips_newest: _Optional[bool] = ...) -> None: ...

class Notice(_message.Message):
    __slots__ = ("id", "at", "topic", "stack", "level", "title", "body", "final", "recipients", "incident")
    ID_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    FINAL_FIELD_NUMBER: _ClassVar[int]
    RECIPIENTS_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_FIELD_NUMBER: _ClassVar[int]
    id: str
    at: float
    topic: str
    stack: str
    level: str
    title: str
    body: str
    final: bool
    recipients: _containers.RepeatedScalarFieldContainer[str]
    incident: str
    def __init__(self, id: _Optional[str] = ..., at: _Optional[float] = ..., topic: _Optional[str] = ..., stack: _Optional[str] = ..., level: _Optional[str] = ..., title: _Optional[str] = ..., body: _Optional[str] = ..., final: _Optional[bool] = ..., recipients: _Optional[_Iterable[str]] = ..., incident: _Optional[str] = ...) -> None: ...

class Channel(_message.Message):
    __slots__ = ("id", "meta", "added_at", "url", "service", "topics", "stacks", "outbox", "delivered_at", "error", "dropped", "heartbeat", "attempted_at", "refusal", "dropped_at")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    ADDED_AT_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    STACKS_FIELD_NUMBER: _ClassVar[int]
    OUTBOX_FIELD_NUMBER: _ClassVar[int]
    DELIVERED_AT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTED_AT_FIELD_NUMBER: _ClassVar[int]
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    DROPPED_AT_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    added_at: float
    url: bytes
    service: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    stacks: _containers.RepeatedScalarFieldContainer[str]
    outbox: _containers.RepeatedCompositeFieldContainer[Notice]
    delivered_at: float
    error: str
    dropped: int
    heartbeat: float
    attempted_at: float
    refusal: str
    dropped_at: float
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., added_at: _Optional[float] = ..., url: _Optional[bytes] = ..., service: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., stacks: _Optional[_Iterable[str]] = ..., outbox: _Optional[_Iterable[_Union[Notice, _Mapping]]] = ..., delivered_at: _Optional[float] = ..., error: _Optional[str] = ..., dropped: _Optional[int] = ..., heartbeat: _Optional[float] = ..., attempted_at: _Optional[float] = ..., refusal: _Optional[str] = ..., dropped_at: _Optional[float] = ...) -> None: ...

class Incident(_message.Message):
    __slots__ = ("id", "meta", "notice", "channels", "subject_id", "told_by_deploy", "missed_by")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    NOTICE_FIELD_NUMBER: _ClassVar[int]
    CHANNELS_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_ID_FIELD_NUMBER: _ClassVar[int]
    TOLD_BY_DEPLOY_FIELD_NUMBER: _ClassVar[int]
    MISSED_BY_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    notice: Notice
    channels: _containers.RepeatedScalarFieldContainer[str]
    subject_id: str
    told_by_deploy: _containers.RepeatedScalarFieldContainer[str]
    missed_by: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., notice: _Optional[_Union[Notice, _Mapping]] = ..., channels: _Optional[_Iterable[str]] = ..., subject_id: _Optional[str] = ..., told_by_deploy: _Optional[_Iterable[str]] = ..., missed_by: _Optional[_Iterable[str]] = ...) -> None: ...

class JoinTokens(_message.Message):
    __slots__ = ("worker", "manager")
    WORKER_FIELD_NUMBER: _ClassVar[int]
    MANAGER_FIELD_NUMBER: _ClassVar[int]
    worker: str
    manager: str
    def __init__(self, worker: _Optional[str] = ..., manager: _Optional[str] = ...) -> None: ...

class Revoked(_message.Message):
    __slots__ = ("serial", "until")
    SERIAL_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    serial: str
    until: float
    def __init__(self, serial: _Optional[str] = ..., until: _Optional[float] = ...) -> None: ...

class RootRotation(_message.Message):
    __slots__ = ("cert", "key", "cross_signed")
    CERT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CROSS_SIGNED_FIELD_NUMBER: _ClassVar[int]
    cert: str
    key: bytes
    cross_signed: str
    def __init__(self, cert: _Optional[str] = ..., key: _Optional[bytes] = ..., cross_signed: _Optional[str] = ...) -> None: ...

class RootCA(_message.Message):
    __slots__ = ("cert", "key", "join_tokens", "revoked", "rotation")
    CERT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    JOIN_TOKENS_FIELD_NUMBER: _ClassVar[int]
    REVOKED_FIELD_NUMBER: _ClassVar[int]
    ROTATION_FIELD_NUMBER: _ClassVar[int]
    cert: str
    key: bytes
    join_tokens: JoinTokens
    revoked: _containers.RepeatedCompositeFieldContainer[Revoked]
    rotation: RootRotation
    def __init__(self, cert: _Optional[str] = ..., key: _Optional[bytes] = ..., join_tokens: _Optional[_Union[JoinTokens, _Mapping]] = ..., revoked: _Optional[_Iterable[_Union[Revoked, _Mapping]]] = ..., rotation: _Optional[_Union[RootRotation, _Mapping]] = ...) -> None: ...

class Grant(_message.Message):
    __slots__ = ("role", "stack")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    role: str
    stack: str
    def __init__(self, role: _Optional[str] = ..., stack: _Optional[str] = ...) -> None: ...

class SignedIn(_message.Message):
    __slots__ = ("digest", "ends", "limit")
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    ENDS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    digest: bytes
    ends: float
    limit: float
    def __init__(self, digest: _Optional[bytes] = ..., ends: _Optional[float] = ..., limit: _Optional[float] = ...) -> None: ...

class IssuedContext(_message.Message):
    __slots__ = ("name", "issued_at", "expires_at")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ISSUED_AT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    name: str
    issued_at: float
    expires_at: float
    def __init__(self, name: _Optional[str] = ..., issued_at: _Optional[float] = ..., expires_at: _Optional[float] = ...) -> None: ...

class SsoAccount(_message.Message):
    __slots__ = ("issuer", "subject", "email", "groups", "mapped")
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    EMAIL_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    MAPPED_FIELD_NUMBER: _ClassVar[int]
    issuer: str
    subject: str
    email: str
    groups: _containers.RepeatedScalarFieldContainer[str]
    mapped: bool
    def __init__(self, issuer: _Optional[str] = ..., subject: _Optional[str] = ..., email: _Optional[str] = ..., groups: _Optional[_Iterable[str]] = ..., mapped: _Optional[bool] = ...) -> None: ...

class User(_message.Message):
    __slots__ = ("id", "name", "grants", "password", "sessions", "created_at", "contexts", "sso", "first_id")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    CONTEXTS_FIELD_NUMBER: _ClassVar[int]
    SSO_FIELD_NUMBER: _ClassVar[int]
    FIRST_ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    grants: _containers.RepeatedCompositeFieldContainer[Grant]
    password: bytes
    sessions: _containers.RepeatedCompositeFieldContainer[SignedIn]
    created_at: float
    contexts: _containers.RepeatedCompositeFieldContainer[IssuedContext]
    sso: SsoAccount
    first_id: str
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., grants: _Optional[_Iterable[_Union[Grant, _Mapping]]] = ..., password: _Optional[bytes] = ..., sessions: _Optional[_Iterable[_Union[SignedIn, _Mapping]]] = ..., created_at: _Optional[float] = ..., contexts: _Optional[_Iterable[_Union[IssuedContext, _Mapping]]] = ..., sso: _Optional[_Union[SsoAccount, _Mapping]] = ..., first_id: _Optional[str] = ...) -> None: ...

class ImageBackup(_message.Message):
    __slots__ = ("reference", "in_registry", "snapshot", "at", "reason")
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    IN_REGISTRY_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    reference: str
    in_registry: bool
    snapshot: str
    at: float
    reason: Reason
    def __init__(self, reference: _Optional[str] = ..., in_registry: _Optional[bool] = ..., snapshot: _Optional[str] = ..., at: _Optional[float] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ...) -> None: ...

class ImageVerification(_message.Message):
    __slots__ = ("snapshot", "outcome")
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    snapshot: str
    outcome: Verification
    def __init__(self, snapshot: _Optional[str] = ..., outcome: _Optional[_Union[Verification, _Mapping]] = ...) -> None: ...

class Cluster(_message.Message):
    __slots__ = ("id", "meta", "spec", "root_ca", "schema_version", "unlock_key", "users", "ui_link", "contexts", "encryption", "backup_series", "new_backup_repository", "image_backups", "state_verification", "image_verifications", "dns_stop", "restoring", "unrestored_services", "migrations")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    ROOT_CA_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    UNLOCK_KEY_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    UI_LINK_FIELD_NUMBER: _ClassVar[int]
    CONTEXTS_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    BACKUP_SERIES_FIELD_NUMBER: _ClassVar[int]
    NEW_BACKUP_REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    IMAGE_BACKUPS_FIELD_NUMBER: _ClassVar[int]
    STATE_VERIFICATION_FIELD_NUMBER: _ClassVar[int]
    IMAGE_VERIFICATIONS_FIELD_NUMBER: _ClassVar[int]
    DNS_STOP_FIELD_NUMBER: _ClassVar[int]
    RESTORING_FIELD_NUMBER: _ClassVar[int]
    UNRESTORED_SERVICES_FIELD_NUMBER: _ClassVar[int]
    MIGRATIONS_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    spec: ClusterSpec
    root_ca: RootCA
    schema_version: int
    unlock_key: bytes
    users: _containers.RepeatedCompositeFieldContainer[User]
    ui_link: UiLink
    contexts: _containers.RepeatedCompositeFieldContainer[IssuedContext]
    encryption: EncryptionState
    backup_series: str
    new_backup_repository: bool
    image_backups: _containers.RepeatedCompositeFieldContainer[ImageBackup]
    state_verification: Verification
    image_verifications: _containers.RepeatedCompositeFieldContainer[ImageVerification]
    dns_stop: Reason
    restoring: bool
    unrestored_services: _containers.RepeatedScalarFieldContainer[str]
    migrations: int
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., spec: _Optional[_Union[ClusterSpec, _Mapping]] = ..., root_ca: _Optional[_Union[RootCA, _Mapping]] = ..., schema_version: _Optional[int] = ..., unlock_key: _Optional[bytes] = ..., users: _Optional[_Iterable[_Union[User, _Mapping]]] = ..., ui_link: _Optional[_Union[UiLink, _Mapping]] = ..., contexts: _Optional[_Iterable[_Union[IssuedContext, _Mapping]]] = ..., encryption: _Optional[_Union[EncryptionState, _Mapping]] = ..., backup_series: _Optional[str] = ..., new_backup_repository: _Optional[bool] = ..., image_backups: _Optional[_Iterable[_Union[ImageBackup, _Mapping]]] = ..., state_verification: _Optional[_Union[Verification, _Mapping]] = ..., image_verifications: _Optional[_Iterable[_Union[ImageVerification, _Mapping]]] = ..., dns_stop: _Optional[_Union[Reason, _Mapping]] = ..., restoring: _Optional[bool] = ..., unrestored_services: _Optional[_Iterable[str]] = ..., migrations: _Optional[int] = ...) -> None: ...

class CertificateSource(_message.Message):
    __slots__ = ("kind", "directory", "secrets", "managers_only")
    KIND_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    MANAGERS_ONLY_FIELD_NUMBER: _ClassVar[int]
    kind: str
    directory: str
    secrets: _containers.RepeatedScalarFieldContainer[str]
    managers_only: bool
    def __init__(self, kind: _Optional[str] = ..., directory: _Optional[str] = ..., secrets: _Optional[_Iterable[str]] = ..., managers_only: _Optional[bool] = ...) -> None: ...

class CertificateOrder(_message.Message):
    __slots__ = ("started_at", "url", "key", "challenges")
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CHALLENGES_FIELD_NUMBER: _ClassVar[int]
    started_at: float
    url: str
    key: bytes
    challenges: _containers.RepeatedCompositeFieldContainer[ProxyChallenge]
    def __init__(self, started_at: _Optional[float] = ..., url: _Optional[str] = ..., key: _Optional[bytes] = ..., challenges: _Optional[_Iterable[_Union[ProxyChallenge, _Mapping]]] = ...) -> None: ...

class Certificate(_message.Message):
    __slots__ = ("id", "meta", "source", "inputs", "issued_by", "chain", "key", "issuer", "not_before", "not_after", "renew_at", "ask_at", "order", "ordered_at", "failures", "retry_at", "reason", "unused", "interrupted", "addresses", "failed_at", "dns_retries")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    ISSUED_BY_FIELD_NUMBER: _ClassVar[int]
    CHAIN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_FIELD_NUMBER: _ClassVar[int]
    RENEW_AT_FIELD_NUMBER: _ClassVar[int]
    ASK_AT_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    ORDERED_AT_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    RETRY_AT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    UNUSED_FIELD_NUMBER: _ClassVar[int]
    INTERRUPTED_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    FAILED_AT_FIELD_NUMBER: _ClassVar[int]
    DNS_RETRIES_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    source: CertificateSource
    inputs: str
    issued_by: CertificateSource
    chain: str
    key: bytes
    issuer: str
    not_before: float
    not_after: float
    renew_at: float
    ask_at: float
    order: CertificateOrder
    ordered_at: float
    failures: int
    retry_at: float
    reason: Reason
    unused: bool
    interrupted: CertificateOrder
    addresses: _containers.RepeatedScalarFieldContainer[str]
    failed_at: _containers.RepeatedScalarFieldContainer[float]
    dns_retries: int
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., source: _Optional[_Union[CertificateSource, _Mapping]] = ..., inputs: _Optional[str] = ..., issued_by: _Optional[_Union[CertificateSource, _Mapping]] = ..., chain: _Optional[str] = ..., key: _Optional[bytes] = ..., issuer: _Optional[str] = ..., not_before: _Optional[float] = ..., not_after: _Optional[float] = ..., renew_at: _Optional[float] = ..., ask_at: _Optional[float] = ..., order: _Optional[_Union[CertificateOrder, _Mapping]] = ..., ordered_at: _Optional[float] = ..., failures: _Optional[int] = ..., retry_at: _Optional[float] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., unused: _Optional[bool] = ..., interrupted: _Optional[_Union[CertificateOrder, _Mapping]] = ..., addresses: _Optional[_Iterable[str]] = ..., failed_at: _Optional[_Iterable[float]] = ..., dns_retries: _Optional[int] = ...) -> None: ...

class Issuer(_message.Message):
    __slots__ = ("id", "meta", "key", "root")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    key: bytes
    root: str
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., key: _Optional[bytes] = ..., root: _Optional[str] = ...) -> None: ...

class ProxyTarget(_message.Message):
    __slots__ = ("task_id", "address", "port", "weight", "route_ports", "closed_routes")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    ROUTE_PORTS_FIELD_NUMBER: _ClassVar[int]
    CLOSED_ROUTES_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    address: str
    port: int
    weight: int
    route_ports: _containers.RepeatedScalarFieldContainer[int]
    closed_routes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, task_id: _Optional[str] = ..., address: _Optional[str] = ..., port: _Optional[int] = ..., weight: _Optional[int] = ..., route_ports: _Optional[_Iterable[int]] = ..., closed_routes: _Optional[_Iterable[int]] = ...) -> None: ...

class UiLink(_message.Message):
    __slots__ = ("root", "manager", "proxy")
    ROOT_FIELD_NUMBER: _ClassVar[int]
    MANAGER_FIELD_NUMBER: _ClassVar[int]
    PROXY_FIELD_NUMBER: _ClassVar[int]
    root: str
    manager: bytes
    proxy: bytes
    def __init__(self, root: _Optional[str] = ..., manager: _Optional[bytes] = ..., proxy: _Optional[bytes] = ...) -> None: ...

class Visitor(_message.Message):
    __slots__ = ("session_id", "limit", "name", "email", "groups")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    EMAIL_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    limit: float
    name: str
    email: str
    groups: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, session_id: _Optional[str] = ..., limit: _Optional[float] = ..., name: _Optional[str] = ..., email: _Optional[str] = ..., groups: _Optional[_Iterable[str]] = ...) -> None: ...

class Gate(_message.Message):
    __slots__ = ("visitors",)
    VISITORS_FIELD_NUMBER: _ClassVar[int]
    visitors: _containers.RepeatedCompositeFieldContainer[Visitor]
    def __init__(self, visitors: _Optional[_Iterable[_Union[Visitor, _Mapping]]] = ...) -> None: ...

class MaintenancePage(_message.Message):
    __slots__ = ("html", "holds_requests")
    HTML_FIELD_NUMBER: _ClassVar[int]
    HOLDS_REQUESTS_FIELD_NUMBER: _ClassVar[int]
    html: str
    holds_requests: bool
    def __init__(self, html: _Optional[str] = ..., holds_requests: _Optional[bool] = ...) -> None: ...

class ProxyService(_message.Message):
    __slots__ = ("service_id", "name", "routes", "targets", "secrets", "rolled_back", "standby", "link", "gate", "passthrough", "maintenance")
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ROUTES_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    ROLLED_BACK_FIELD_NUMBER: _ClassVar[int]
    STANDBY_FIELD_NUMBER: _ClassVar[int]
    LINK_FIELD_NUMBER: _ClassVar[int]
    GATE_FIELD_NUMBER: _ClassVar[int]
    PASSTHROUGH_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_FIELD_NUMBER: _ClassVar[int]
    service_id: str
    name: str
    routes: _containers.RepeatedCompositeFieldContainer[Route]
    targets: _containers.RepeatedCompositeFieldContainer[ProxyTarget]
    secrets: _containers.RepeatedCompositeFieldContainer[Secret]
    rolled_back: bool
    standby: _containers.RepeatedCompositeFieldContainer[ProxyTarget]
    link: UiLink
    gate: Gate
    passthrough: bool
    maintenance: MaintenancePage
    def __init__(self, service_id: _Optional[str] = ..., name: _Optional[str] = ..., routes: _Optional[_Iterable[_Union[Route, _Mapping]]] = ..., targets: _Optional[_Iterable[_Union[ProxyTarget, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[Secret, _Mapping]]] = ..., rolled_back: _Optional[bool] = ..., standby: _Optional[_Iterable[_Union[ProxyTarget, _Mapping]]] = ..., link: _Optional[_Union[UiLink, _Mapping]] = ..., gate: _Optional[_Union[Gate, _Mapping]] = ..., passthrough: _Optional[bool] = ..., maintenance: _Optional[_Union[MaintenancePage, _Mapping]] = ...) -> None: ...

class ProxyCertificate(_message.Message):
    __slots__ = ("id", "names", "chain", "key", "managers_only", "covers_ui")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    CHAIN_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MANAGERS_ONLY_FIELD_NUMBER: _ClassVar[int]
    COVERS_UI_FIELD_NUMBER: _ClassVar[int]
    id: str
    names: _containers.RepeatedScalarFieldContainer[str]
    chain: str
    key: bytes
    managers_only: bool
    covers_ui: bool
    def __init__(self, id: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., chain: _Optional[str] = ..., key: _Optional[bytes] = ..., managers_only: _Optional[bool] = ..., covers_ui: _Optional[bool] = ...) -> None: ...

class ProxyChallenge(_message.Message):
    __slots__ = ("token", "answer")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    ANSWER_FIELD_NUMBER: _ClassVar[int]
    token: str
    answer: str
    def __init__(self, token: _Optional[str] = ..., answer: _Optional[str] = ...) -> None: ...

class ProxyTable(_message.Message):
    __slots__ = ("complete", "services", "certificates", "challenges", "removed_services", "removed_certificates", "removed_challenges", "settings")
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    CHALLENGES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_SERVICES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_CHALLENGES_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    complete: bool
    services: _containers.RepeatedCompositeFieldContainer[ProxyService]
    certificates: _containers.RepeatedCompositeFieldContainer[ProxyCertificate]
    challenges: _containers.RepeatedCompositeFieldContainer[ProxyChallenge]
    removed_services: _containers.RepeatedScalarFieldContainer[str]
    removed_certificates: _containers.RepeatedScalarFieldContainer[str]
    removed_challenges: _containers.RepeatedScalarFieldContainer[str]
    settings: ProxySettings
    def __init__(self, complete: _Optional[bool] = ..., services: _Optional[_Iterable[_Union[ProxyService, _Mapping]]] = ..., certificates: _Optional[_Iterable[_Union[ProxyCertificate, _Mapping]]] = ..., challenges: _Optional[_Iterable[_Union[ProxyChallenge, _Mapping]]] = ..., removed_services: _Optional[_Iterable[str]] = ..., removed_certificates: _Optional[_Iterable[str]] = ..., removed_challenges: _Optional[_Iterable[str]] = ..., settings: _Optional[_Union[ProxySettings, _Mapping]] = ...) -> None: ...

class RouteTraffic(_message.Message):
    __slots__ = ("service_id", "host", "path", "requests", "client_errors", "errors", "latency", "node")
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ERRORS_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    LATENCY_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    service_id: str
    host: str
    path: str
    requests: int
    client_errors: int
    errors: int
    latency: float
    node: str
    def __init__(self, service_id: _Optional[str] = ..., host: _Optional[str] = ..., path: _Optional[str] = ..., requests: _Optional[int] = ..., client_errors: _Optional[int] = ..., errors: _Optional[int] = ..., latency: _Optional[float] = ..., node: _Optional[str] = ...) -> None: ...

class TaskTraffic(_message.Message):
    __slots__ = ("task_id", "requests", "errors")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    requests: int
    errors: int
    def __init__(self, task_id: _Optional[str] = ..., requests: _Optional[int] = ..., errors: _Optional[int] = ...) -> None: ...

class RecentTraffic(_message.Message):
    __slots__ = ("task_id", "address", "requests", "answered", "errors", "failing_pages", "lost_pages")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    FAILING_PAGES_FIELD_NUMBER: _ClassVar[int]
    LOST_PAGES_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    address: str
    requests: int
    answered: int
    errors: int
    failing_pages: int
    lost_pages: int
    def __init__(self, task_id: _Optional[str] = ..., address: _Optional[str] = ..., requests: _Optional[int] = ..., answered: _Optional[int] = ..., errors: _Optional[int] = ..., failing_pages: _Optional[int] = ..., lost_pages: _Optional[int] = ...) -> None: ...

class ProbeResult(_message.Message):
    __slots__ = ("service_id", "task_id", "port", "outcome")
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    service_id: str
    task_id: str
    port: int
    outcome: str
    def __init__(self, service_id: _Optional[str] = ..., task_id: _Optional[str] = ..., port: _Optional[int] = ..., outcome: _Optional[str] = ...) -> None: ...

class ProxyReport(_message.Message):
    __slots__ = ("challenges", "problems", "routes", "tasks", "node_id", "certificates", "probing", "probes", "recent", "maintenance")
    class MaintenanceEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CHALLENGES_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    ROUTES_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    PROBING_FIELD_NUMBER: _ClassVar[int]
    PROBES_FIELD_NUMBER: _ClassVar[int]
    RECENT_FIELD_NUMBER: _ClassVar[int]
    MAINTENANCE_FIELD_NUMBER: _ClassVar[int]
    challenges: _containers.RepeatedScalarFieldContainer[str]
    problems: _containers.RepeatedCompositeFieldContainer[Reason]
    routes: _containers.RepeatedCompositeFieldContainer[RouteTraffic]
    tasks: _containers.RepeatedCompositeFieldContainer[TaskTraffic]
    node_id: str
    certificates: _containers.RepeatedScalarFieldContainer[str]
    probing: bool
    probes: _containers.RepeatedCompositeFieldContainer[ProbeResult]
    recent: _containers.RepeatedCompositeFieldContainer[RecentTraffic]
    maintenance: _containers.ScalarMap[str, str]
    def __init__(self, challenges: _Optional[_Iterable[str]] = ..., problems: _Optional[_Iterable[_Union[Reason, _Mapping]]] = ..., routes: _Optional[_Iterable[_Union[RouteTraffic, _Mapping]]] = ..., tasks: _Optional[_Iterable[_Union[TaskTraffic, _Mapping]]] = ..., node_id: _Optional[str] = ..., certificates: _Optional[_Iterable[str]] = ..., probing: _Optional[bool] = ..., probes: _Optional[_Iterable[_Union[ProbeResult, _Mapping]]] = ..., recent: _Optional[_Iterable[_Union[RecentTraffic, _Mapping]]] = ..., maintenance: _Optional[_Mapping[str, str]] = ...) -> None: ...

class Assignments(_message.Message):
    __slots__ = ("complete", "sequence", "tasks", "secrets", "configs", "networks", "volumes", "ingress", "network_changes", "ingress_changes", "removed_tasks", "removed_secrets", "removed_configs", "removed_networks", "removed_volumes", "acknowledge", "released", "proxy", "successors", "peers")
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    INGRESS_FIELD_NUMBER: _ClassVar[int]
    NETWORK_CHANGES_FIELD_NUMBER: _ClassVar[int]
    INGRESS_CHANGES_FIELD_NUMBER: _ClassVar[int]
    REMOVED_TASKS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_SECRETS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_NETWORKS_FIELD_NUMBER: _ClassVar[int]
    REMOVED_VOLUMES_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGE_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    PROXY_FIELD_NUMBER: _ClassVar[int]
    SUCCESSORS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    complete: bool
    sequence: int
    tasks: _containers.RepeatedCompositeFieldContainer[Task]
    secrets: _containers.RepeatedCompositeFieldContainer[Secret]
    configs: _containers.RepeatedCompositeFieldContainer[Config]
    networks: _containers.RepeatedCompositeFieldContainer[NetworkTable]
    volumes: _containers.RepeatedCompositeFieldContainer[Volume]
    ingress: IngressPortList
    network_changes: _containers.RepeatedCompositeFieldContainer[NetworkChange]
    ingress_changes: _containers.RepeatedCompositeFieldContainer[IngressChange]
    removed_tasks: _containers.RepeatedScalarFieldContainer[str]
    removed_secrets: _containers.RepeatedScalarFieldContainer[str]
    removed_configs: _containers.RepeatedScalarFieldContainer[str]
    removed_networks: _containers.RepeatedScalarFieldContainer[str]
    removed_volumes: _containers.RepeatedScalarFieldContainer[str]
    acknowledge: int
    released: _containers.RepeatedScalarFieldContainer[str]
    proxy: ProxyTable
    successors: _containers.RepeatedCompositeFieldContainer[Task]
    peers: PeerTable
    def __init__(self, complete: _Optional[bool] = ..., sequence: _Optional[int] = ..., tasks: _Optional[_Iterable[_Union[Task, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[Secret, _Mapping]]] = ..., configs: _Optional[_Iterable[_Union[Config, _Mapping]]] = ..., networks: _Optional[_Iterable[_Union[NetworkTable, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[Volume, _Mapping]]] = ..., ingress: _Optional[_Union[IngressPortList, _Mapping]] = ..., network_changes: _Optional[_Iterable[_Union[NetworkChange, _Mapping]]] = ..., ingress_changes: _Optional[_Iterable[_Union[IngressChange, _Mapping]]] = ..., removed_tasks: _Optional[_Iterable[str]] = ..., removed_secrets: _Optional[_Iterable[str]] = ..., removed_configs: _Optional[_Iterable[str]] = ..., removed_networks: _Optional[_Iterable[str]] = ..., removed_volumes: _Optional[_Iterable[str]] = ..., acknowledge: _Optional[int] = ..., released: _Optional[_Iterable[str]] = ..., proxy: _Optional[_Union[ProxyTable, _Mapping]] = ..., successors: _Optional[_Iterable[_Union[Task, _Mapping]]] = ..., peers: _Optional[_Union[PeerTable, _Mapping]] = ...) -> None: ...

class ChunkSummary(_message.Message):
    __slots__ = ("id", "entries", "size", "stored")
    ID_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    id: str
    entries: int
    size: int
    stored: int
    def __init__(self, id: _Optional[str] = ..., entries: _Optional[int] = ..., size: _Optional[int] = ..., stored: _Optional[int] = ...) -> None: ...

class StoredBundle(_message.Message):
    __slots__ = ("id", "meta", "stack", "chunks", "reserved_until", "uploader_id")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    RESERVED_UNTIL_FIELD_NUMBER: _ClassVar[int]
    UPLOADER_ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    stack: str
    chunks: _containers.RepeatedCompositeFieldContainer[ChunkSummary]
    reserved_until: float
    uploader_id: str
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., stack: _Optional[str] = ..., chunks: _Optional[_Iterable[_Union[ChunkSummary, _Mapping]]] = ..., reserved_until: _Optional[float] = ..., uploader_id: _Optional[str] = ...) -> None: ...

class StoredChunk(_message.Message):
    __slots__ = ("id", "meta", "data")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    data: bytes
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., data: _Optional[bytes] = ...) -> None: ...

class DnsName(_message.Message):
    __slots__ = ("id", "meta", "zone", "stack", "wanted", "unused_since", "removing", "take_over", "owned", "ours", "published", "ttl", "reason", "alias_of", "hides_wildcard")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    ZONE_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    WANTED_FIELD_NUMBER: _ClassVar[int]
    UNUSED_SINCE_FIELD_NUMBER: _ClassVar[int]
    REMOVING_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    OWNED_FIELD_NUMBER: _ClassVar[int]
    OURS_FIELD_NUMBER: _ClassVar[int]
    PUBLISHED_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ALIAS_OF_FIELD_NUMBER: _ClassVar[int]
    HIDES_WILDCARD_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    zone: str
    stack: str
    wanted: _containers.RepeatedScalarFieldContainer[str]
    unused_since: float
    removing: bool
    take_over: bool
    owned: bool
    ours: _containers.RepeatedScalarFieldContainer[str]
    published: _containers.RepeatedScalarFieldContainer[str]
    ttl: int
    reason: Reason
    alias_of: str
    hides_wildcard: bool
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., zone: _Optional[str] = ..., stack: _Optional[str] = ..., wanted: _Optional[_Iterable[str]] = ..., unused_since: _Optional[float] = ..., removing: _Optional[bool] = ..., take_over: _Optional[bool] = ..., owned: _Optional[bool] = ..., ours: _Optional[_Iterable[str]] = ..., published: _Optional[_Iterable[str]] = ..., ttl: _Optional[int] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., alias_of: _Optional[str] = ..., hides_wildcard: _Optional[bool] = ...) -> None: ...

class DnsAddress(_message.Message):
    __slots__ = ("id", "meta", "node_id", "probed", "reason", "failures", "failed_at", "must_recover", "returns_at", "leaving_until", "cached_until")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PROBED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    FAILED_AT_FIELD_NUMBER: _ClassVar[int]
    MUST_RECOVER_FIELD_NUMBER: _ClassVar[int]
    RETURNS_AT_FIELD_NUMBER: _ClassVar[int]
    LEAVING_UNTIL_FIELD_NUMBER: _ClassVar[int]
    CACHED_UNTIL_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    node_id: str
    probed: bool
    reason: Reason
    failures: int
    failed_at: float
    must_recover: bool
    returns_at: float
    leaving_until: float
    cached_until: float
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., node_id: _Optional[str] = ..., probed: _Optional[bool] = ..., reason: _Optional[_Union[Reason, _Mapping]] = ..., failures: _Optional[int] = ..., failed_at: _Optional[float] = ..., must_recover: _Optional[bool] = ..., returns_at: _Optional[float] = ..., leaving_until: _Optional[float] = ..., cached_until: _Optional[float] = ...) -> None: ...

class PreviewSettings(_message.Message):
    __slots__ = ("domain", "expire_after", "limit", "tls", "basic_auth", "allow", "sign_in", "ended")
    DOMAIN_FIELD_NUMBER: _ClassVar[int]
    EXPIRE_AFTER_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    BASIC_AUTH_FIELD_NUMBER: _ClassVar[int]
    ALLOW_FIELD_NUMBER: _ClassVar[int]
    SIGN_IN_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    domain: str
    expire_after: float
    limit: int
    tls: str
    basic_auth: str
    allow: _containers.RepeatedScalarFieldContainer[str]
    sign_in: _containers.RepeatedScalarFieldContainer[str]
    ended: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, domain: _Optional[str] = ..., expire_after: _Optional[float] = ..., limit: _Optional[int] = ..., tls: _Optional[str] = ..., basic_auth: _Optional[str] = ..., allow: _Optional[_Iterable[str]] = ..., sign_in: _Optional[_Iterable[str]] = ..., ended: _Optional[_Iterable[str]] = ...) -> None: ...

class Preview(_message.Message):
    __slots__ = ("stack", "of", "name", "from_branch", "label", "settings", "created_at", "deployed_at", "state", "nodes", "volumes")
    STACK_FIELD_NUMBER: _ClassVar[int]
    OF_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    FROM_BRANCH_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    DEPLOYED_AT_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    stack: str
    of: str
    name: str
    from_branch: bool
    label: str
    settings: PreviewSettings
    created_at: float
    deployed_at: float
    state: str
    nodes: _containers.RepeatedScalarFieldContainer[str]
    volumes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, stack: _Optional[str] = ..., of: _Optional[str] = ..., name: _Optional[str] = ..., from_branch: _Optional[bool] = ..., label: _Optional[str] = ..., settings: _Optional[_Union[PreviewSettings, _Mapping]] = ..., created_at: _Optional[float] = ..., deployed_at: _Optional[float] = ..., state: _Optional[str] = ..., nodes: _Optional[_Iterable[str]] = ..., volumes: _Optional[_Iterable[str]] = ...) -> None: ...

class IdleBranch(_message.Message):
    __slots__ = ("name", "commit", "waiting")
    NAME_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    name: str
    commit: str
    waiting: bool
    def __init__(self, name: _Optional[str] = ..., commit: _Optional[str] = ..., waiting: _Optional[bool] = ...) -> None: ...

class StackPreviews(_message.Message):
    __slots__ = ("id", "meta", "settings", "previews", "branches", "allowed", "obstacle", "phrases")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    PREVIEWS_FIELD_NUMBER: _ClassVar[int]
    BRANCHES_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    PHRASES_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    settings: PreviewSettings
    previews: _containers.RepeatedCompositeFieldContainer[Preview]
    branches: _containers.RepeatedCompositeFieldContainer[IdleBranch]
    allowed: _containers.RepeatedScalarFieldContainer[str]
    obstacle: str
    phrases: _containers.RepeatedCompositeFieldContainer[StoredPhrase]
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., settings: _Optional[_Union[PreviewSettings, _Mapping]] = ..., previews: _Optional[_Iterable[_Union[Preview, _Mapping]]] = ..., branches: _Optional[_Iterable[_Union[IdleBranch, _Mapping]]] = ..., allowed: _Optional[_Iterable[str]] = ..., obstacle: _Optional[str] = ..., phrases: _Optional[_Iterable[_Union[StoredPhrase, _Mapping]]] = ...) -> None: ...

class MomentVolume(_message.Message):
    __slots__ = ("name", "at", "generation", "snapshot", "kept", "node_id", "has_database", "owner", "contents", "series", "destination", "secret")
    NAME_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    HAS_DATABASE_FIELD_NUMBER: _ClassVar[int]
    OWNER_FIELD_NUMBER: _ClassVar[int]
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    name: str
    at: float
    generation: str
    snapshot: str
    kept: str
    node_id: str
    has_database: bool
    owner: VolumeOwner
    contents: _containers.RepeatedCompositeFieldContainer[MountContent]
    series: str
    destination: str
    secret: str
    def __init__(self, name: _Optional[str] = ..., at: _Optional[float] = ..., generation: _Optional[str] = ..., snapshot: _Optional[str] = ..., kept: _Optional[str] = ..., node_id: _Optional[str] = ..., has_database: _Optional[bool] = ..., owner: _Optional[_Union[VolumeOwner, _Mapping]] = ..., contents: _Optional[_Iterable[_Union[MountContent, _Mapping]]] = ..., series: _Optional[str] = ..., destination: _Optional[str] = ..., secret: _Optional[str] = ...) -> None: ...

class Omission(_message.Message):
    __slots__ = ("name", "cause")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    name: str
    cause: str
    def __init__(self, name: _Optional[str] = ..., cause: _Optional[str] = ...) -> None: ...

class StackMoment(_message.Message):
    __slots__ = ("id", "meta", "stack", "kind", "at", "revision", "cause", "definition", "volumes", "omitted", "is_pending", "removed_at", "is_provisional")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    OMITTED_FIELD_NUMBER: _ClassVar[int]
    IS_PENDING_FIELD_NUMBER: _ClassVar[int]
    REMOVED_AT_FIELD_NUMBER: _ClassVar[int]
    IS_PROVISIONAL_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    stack: str
    kind: str
    at: float
    revision: int
    cause: str
    definition: str
    volumes: _containers.RepeatedCompositeFieldContainer[MomentVolume]
    omitted: _containers.RepeatedCompositeFieldContainer[Omission]
    is_pending: bool
    removed_at: float
    is_provisional: bool
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., stack: _Optional[str] = ..., kind: _Optional[str] = ..., at: _Optional[float] = ..., revision: _Optional[int] = ..., cause: _Optional[str] = ..., definition: _Optional[str] = ..., volumes: _Optional[_Iterable[_Union[MomentVolume, _Mapping]]] = ..., omitted: _Optional[_Iterable[_Union[Omission, _Mapping]]] = ..., is_pending: _Optional[bool] = ..., removed_at: _Optional[float] = ..., is_provisional: _Optional[bool] = ...) -> None: ...

class StackDefinition(_message.Message):
    __slots__ = ("id", "meta", "revision", "variables", "git_inputs", "files", "since", "until", "removed_at", "digest", "is_final")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    VARIABLES_FIELD_NUMBER: _ClassVar[int]
    GIT_INPUTS_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    REMOVED_AT_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    IS_FINAL_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    revision: StackRevision
    variables: StackVariables
    git_inputs: bytes
    files: _containers.RepeatedScalarFieldContainer[str]
    since: float
    until: float
    removed_at: float
    digest: str
    is_final: bool
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., revision: _Optional[_Union[StackRevision, _Mapping]] = ..., variables: _Optional[_Union[StackVariables, _Mapping]] = ..., git_inputs: _Optional[bytes] = ..., files: _Optional[_Iterable[str]] = ..., since: _Optional[float] = ..., until: _Optional[float] = ..., removed_at: _Optional[float] = ..., digest: _Optional[str] = ..., is_final: _Optional[bool] = ...) -> None: ...

class DefinitionFile(_message.Message):
    __slots__ = ("id", "meta", "stack", "secret", "config")
    ID_FIELD_NUMBER: _ClassVar[int]
    META_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    id: str
    meta: Meta
    stack: str
    secret: Secret
    config: Config
    def __init__(self, id: _Optional[str] = ..., meta: _Optional[_Union[Meta, _Mapping]] = ..., stack: _Optional[str] = ..., secret: _Optional[_Union[Secret, _Mapping]] = ..., config: _Optional[_Union[Config, _Mapping]] = ...) -> None: ...

class StringList(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, values: _Optional[_Iterable[str]] = ...) -> None: ...

class IngressPortList(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedCompositeFieldContainer[IngressPort]
    def __init__(self, values: _Optional[_Iterable[_Union[IngressPort, _Mapping]]] = ...) -> None: ...

class TunnelEndList(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedCompositeFieldContainer[TunnelEnd]
    def __init__(self, values: _Optional[_Iterable[_Union[TunnelEnd, _Mapping]]] = ...) -> None: ...

class IntList(_message.Message):
    __slots__ = ("values",)
    VALUES_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, values: _Optional[_Iterable[int]] = ...) -> None: ...
