from pyswarm.v1 import objects_pb2 as _objects_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Empty(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SpecBox(_message.Message):
    __slots__ = ("service", "network", "volume", "secret", "config", "node", "cluster")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    service: _objects_pb2.ServiceSpec
    network: _objects_pb2.NetworkSpec
    volume: _objects_pb2.VolumeSpec
    secret: _objects_pb2.SecretSpec
    config: _objects_pb2.ConfigSpec
    node: _objects_pb2.NodeSpec
    cluster: _objects_pb2.ClusterSpec
    def __init__(self, service: _Optional[_Union[_objects_pb2.ServiceSpec, _Mapping]] = ..., network: _Optional[_Union[_objects_pb2.NetworkSpec, _Mapping]] = ..., volume: _Optional[_Union[_objects_pb2.VolumeSpec, _Mapping]] = ..., secret: _Optional[_Union[_objects_pb2.SecretSpec, _Mapping]] = ..., config: _Optional[_Union[_objects_pb2.ConfigSpec, _Mapping]] = ..., node: _Optional[_Union[_objects_pb2.NodeSpec, _Mapping]] = ..., cluster: _Optional[_Union[_objects_pb2.ClusterSpec, _Mapping]] = ...) -> None: ...

class ObjectBox(_message.Message):
    __slots__ = ("service", "task", "node", "network", "volume", "secret", "config", "cluster", "risks")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    NETWORK_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    RISKS_FIELD_NUMBER: _ClassVar[int]
    service: _objects_pb2.Service
    task: _objects_pb2.Task
    node: _objects_pb2.Node
    network: _objects_pb2.Network
    volume: _objects_pb2.Volume
    secret: _objects_pb2.Secret
    config: _objects_pb2.Config
    cluster: _objects_pb2.Cluster
    risks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    def __init__(self, service: _Optional[_Union[_objects_pb2.Service, _Mapping]] = ..., task: _Optional[_Union[_objects_pb2.Task, _Mapping]] = ..., node: _Optional[_Union[_objects_pb2.Node, _Mapping]] = ..., network: _Optional[_Union[_objects_pb2.Network, _Mapping]] = ..., volume: _Optional[_Union[_objects_pb2.Volume, _Mapping]] = ..., secret: _Optional[_Union[_objects_pb2.Secret, _Mapping]] = ..., config: _Optional[_Union[_objects_pb2.Config, _Mapping]] = ..., cluster: _Optional[_Union[_objects_pb2.Cluster, _Mapping]] = ..., risks: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ...) -> None: ...

class Filter(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: str
    def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class ListRequest(_message.Message):
    __slots__ = ("kind", "filters", "after", "counted", "by_stack")
    KIND_FIELD_NUMBER: _ClassVar[int]
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    COUNTED_FIELD_NUMBER: _ClassVar[int]
    BY_STACK_FIELD_NUMBER: _ClassVar[int]
    kind: str
    filters: _containers.RepeatedCompositeFieldContainer[Filter]
    after: str
    counted: bool
    by_stack: bool
    def __init__(self, kind: _Optional[str] = ..., filters: _Optional[_Iterable[_Union[Filter, _Mapping]]] = ..., after: _Optional[str] = ..., counted: _Optional[bool] = ..., by_stack: _Optional[bool] = ...) -> None: ...

class TaskCounts(_message.Message):
    __slots__ = ("running", "desired", "completed")
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    DESIRED_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_FIELD_NUMBER: _ClassVar[int]
    running: int
    desired: int
    completed: int
    def __init__(self, running: _Optional[int] = ..., desired: _Optional[int] = ..., completed: _Optional[int] = ...) -> None: ...

class StackSize(_message.Message):
    __slots__ = ("name", "services")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    name: str
    services: int
    def __init__(self, name: _Optional[str] = ..., services: _Optional[int] = ...) -> None: ...

class ListResponse(_message.Message):
    __slots__ = ("services", "tasks", "nodes", "networks", "volumes", "secrets", "configs", "revision", "next", "counts", "stacks")
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    STACKS_FIELD_NUMBER: _ClassVar[int]
    services: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Service]
    tasks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Task]
    nodes: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Node]
    networks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Network]
    volumes: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Volume]
    secrets: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Secret]
    configs: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Config]
    revision: int
    next: str
    counts: _containers.RepeatedCompositeFieldContainer[TaskCounts]
    stacks: _containers.RepeatedCompositeFieldContainer[StackSize]
    def __init__(self, services: _Optional[_Iterable[_Union[_objects_pb2.Service, _Mapping]]] = ..., tasks: _Optional[_Iterable[_Union[_objects_pb2.Task, _Mapping]]] = ..., nodes: _Optional[_Iterable[_Union[_objects_pb2.Node, _Mapping]]] = ..., networks: _Optional[_Iterable[_Union[_objects_pb2.Network, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[_objects_pb2.Volume, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[_objects_pb2.Secret, _Mapping]]] = ..., configs: _Optional[_Iterable[_Union[_objects_pb2.Config, _Mapping]]] = ..., revision: _Optional[int] = ..., next: _Optional[str] = ..., counts: _Optional[_Iterable[_Union[TaskCounts, _Mapping]]] = ..., stacks: _Optional[_Iterable[_Union[StackSize, _Mapping]]] = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ("kind", "ref", "last_run")
    KIND_FIELD_NUMBER: _ClassVar[int]
    REF_FIELD_NUMBER: _ClassVar[int]
    LAST_RUN_FIELD_NUMBER: _ClassVar[int]
    kind: str
    ref: str
    last_run: bool
    def __init__(self, kind: _Optional[str] = ..., ref: _Optional[str] = ..., last_run: _Optional[bool] = ...) -> None: ...

class CreateRequest(_message.Message):
    __slots__ = ("spec", "idempotency_key", "resolve_image", "accepted_risks")
    SPEC_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    RESOLVE_IMAGE_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    spec: SpecBox
    idempotency_key: str
    resolve_image: str
    accepted_risks: _objects_pb2.StringList
    def __init__(self, spec: _Optional[_Union[SpecBox, _Mapping]] = ..., idempotency_key: _Optional[str] = ..., resolve_image: _Optional[str] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ...) -> None: ...

class UpdateRequest(_message.Message):
    __slots__ = ("kind", "id", "version", "spec", "rollback", "node", "move", "back_up", "snapshot", "only", "force", "resolve_image", "previous_login", "promote", "external_addrs", "take_over", "new_repository", "whole_stack", "hold_task", "release_task", "copy_to", "schedule_paused", "restored_services", "accepted_risks", "backup_time", "backup_group", "loaded", "commanded")
    KIND_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    MOVE_FIELD_NUMBER: _ClassVar[int]
    BACK_UP_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    ONLY_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    RESOLVE_IMAGE_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_LOGIN_FIELD_NUMBER: _ClassVar[int]
    PROMOTE_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_ADDRS_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    NEW_REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    WHOLE_STACK_FIELD_NUMBER: _ClassVar[int]
    HOLD_TASK_FIELD_NUMBER: _ClassVar[int]
    RELEASE_TASK_FIELD_NUMBER: _ClassVar[int]
    COPY_TO_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_PAUSED_FIELD_NUMBER: _ClassVar[int]
    RESTORED_SERVICES_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    BACKUP_TIME_FIELD_NUMBER: _ClassVar[int]
    BACKUP_GROUP_FIELD_NUMBER: _ClassVar[int]
    LOADED_FIELD_NUMBER: _ClassVar[int]
    COMMANDED_FIELD_NUMBER: _ClassVar[int]
    kind: str
    id: str
    version: int
    spec: SpecBox
    rollback: bool
    node: str
    move: bool
    back_up: bool
    snapshot: str
    only: bool
    force: bool
    resolve_image: str
    previous_login: bool
    promote: bool
    external_addrs: _objects_pb2.StringList
    take_over: bool
    new_repository: bool
    whole_stack: bool
    hold_task: str
    release_task: str
    copy_to: str
    schedule_paused: bool
    restored_services: _objects_pb2.StringList
    accepted_risks: _objects_pb2.StringList
    backup_time: float
    backup_group: _containers.RepeatedScalarFieldContainer[str]
    loaded: bool
    commanded: bool
    def __init__(self, kind: _Optional[str] = ..., id: _Optional[str] = ..., version: _Optional[int] = ..., spec: _Optional[_Union[SpecBox, _Mapping]] = ..., rollback: _Optional[bool] = ..., node: _Optional[str] = ..., move: _Optional[bool] = ..., back_up: _Optional[bool] = ..., snapshot: _Optional[str] = ..., only: _Optional[bool] = ..., force: _Optional[bool] = ..., resolve_image: _Optional[str] = ..., previous_login: _Optional[bool] = ..., promote: _Optional[bool] = ..., external_addrs: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ..., take_over: _Optional[bool] = ..., new_repository: _Optional[bool] = ..., whole_stack: _Optional[bool] = ..., hold_task: _Optional[str] = ..., release_task: _Optional[str] = ..., copy_to: _Optional[str] = ..., schedule_paused: _Optional[bool] = ..., restored_services: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ..., backup_time: _Optional[float] = ..., backup_group: _Optional[_Iterable[str]] = ..., loaded: _Optional[bool] = ..., commanded: _Optional[bool] = ...) -> None: ...

class RemoveRequest(_message.Message):
    __slots__ = ("kind", "ref", "force", "accepted_risks")
    KIND_FIELD_NUMBER: _ClassVar[int]
    REF_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    ref: str
    force: bool
    accepted_risks: _objects_pb2.StringList
    def __init__(self, kind: _Optional[str] = ..., ref: _Optional[str] = ..., force: _Optional[bool] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ...) -> None: ...

class RotateRequest(_message.Message):
    __slots__ = ("worker_token", "manager_token")
    WORKER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    MANAGER_TOKEN_FIELD_NUMBER: _ClassVar[int]
    worker_token: bool
    manager_token: bool
    def __init__(self, worker_token: _Optional[bool] = ..., manager_token: _Optional[bool] = ...) -> None: ...

class RotateCARequest(_message.Message):
    __slots__ = ("cert", "key", "cert_expiry", "external_cas")
    CERT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CERT_EXPIRY_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_CAS_FIELD_NUMBER: _ClassVar[int]
    cert: str
    key: str
    cert_expiry: float
    external_cas: _containers.RepeatedCompositeFieldContainer[_objects_pb2.ExternalCA]
    def __init__(self, cert: _Optional[str] = ..., key: _Optional[str] = ..., cert_expiry: _Optional[float] = ..., external_cas: _Optional[_Iterable[_Union[_objects_pb2.ExternalCA, _Mapping]]] = ...) -> None: ...

class UnlockKeyRequest(_message.Message):
    __slots__ = ("rotate",)
    ROTATE_FIELD_NUMBER: _ClassVar[int]
    rotate: bool
    def __init__(self, rotate: _Optional[bool] = ...) -> None: ...

class UnlockKeyResponse(_message.Message):
    __slots__ = ("key", "write_error")
    KEY_FIELD_NUMBER: _ClassVar[int]
    WRITE_ERROR_FIELD_NUMBER: _ClassVar[int]
    key: str
    write_error: str
    def __init__(self, key: _Optional[str] = ..., write_error: _Optional[str] = ...) -> None: ...

class JoinTokensResponse(_message.Message):
    __slots__ = ("worker", "manager", "addresses")
    WORKER_FIELD_NUMBER: _ClassVar[int]
    MANAGER_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    worker: str
    manager: str
    addresses: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, worker: _Optional[str] = ..., manager: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ...) -> None: ...

class DeployRequest(_message.Message):
    __slots__ = ("stack", "services", "networks", "volumes", "secrets", "configs", "prune", "dry_run", "resolve_image", "built_images", "release", "skips_builds", "previews", "preview", "accepted_risks", "unbuilt_images", "without_start")
    STACK_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    PRUNE_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    RESOLVE_IMAGE_FIELD_NUMBER: _ClassVar[int]
    BUILT_IMAGES_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    SKIPS_BUILDS_FIELD_NUMBER: _ClassVar[int]
    PREVIEWS_FIELD_NUMBER: _ClassVar[int]
    PREVIEW_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    UNBUILT_IMAGES_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_START_FIELD_NUMBER: _ClassVar[int]
    stack: str
    services: _containers.RepeatedCompositeFieldContainer[_objects_pb2.ServiceSpec]
    networks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.NetworkSpec]
    volumes: _containers.RepeatedCompositeFieldContainer[_objects_pb2.VolumeSpec]
    secrets: _containers.RepeatedCompositeFieldContainer[_objects_pb2.SecretSpec]
    configs: _containers.RepeatedCompositeFieldContainer[_objects_pb2.ConfigSpec]
    prune: bool
    dry_run: bool
    resolve_image: str
    built_images: _containers.RepeatedScalarFieldContainer[str]
    release: Release
    skips_builds: bool
    previews: _objects_pb2.PreviewSettings
    preview: PreviewRequest
    accepted_risks: _objects_pb2.StringList
    unbuilt_images: _containers.RepeatedScalarFieldContainer[str]
    without_start: bool
    def __init__(self, stack: _Optional[str] = ..., services: _Optional[_Iterable[_Union[_objects_pb2.ServiceSpec, _Mapping]]] = ..., networks: _Optional[_Iterable[_Union[_objects_pb2.NetworkSpec, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[_objects_pb2.VolumeSpec, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[_objects_pb2.SecretSpec, _Mapping]]] = ..., configs: _Optional[_Iterable[_Union[_objects_pb2.ConfigSpec, _Mapping]]] = ..., prune: _Optional[bool] = ..., dry_run: _Optional[bool] = ..., resolve_image: _Optional[str] = ..., built_images: _Optional[_Iterable[str]] = ..., release: _Optional[_Union[Release, _Mapping]] = ..., skips_builds: _Optional[bool] = ..., previews: _Optional[_Union[_objects_pb2.PreviewSettings, _Mapping]] = ..., preview: _Optional[_Union[PreviewRequest, _Mapping]] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ..., unbuilt_images: _Optional[_Iterable[str]] = ..., without_start: _Optional[bool] = ...) -> None: ...

class DeployAction(_message.Message):
    __slots__ = ("kind", "name", "id", "action", "image", "retry", "recreates", "migrates", "pause")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    RETRY_FIELD_NUMBER: _ClassVar[int]
    RECREATES_FIELD_NUMBER: _ClassVar[int]
    MIGRATES_FIELD_NUMBER: _ClassVar[int]
    PAUSE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    name: str
    id: str
    action: str
    image: str
    retry: bool
    recreates: bool
    migrates: bool
    pause: str
    def __init__(self, kind: _Optional[str] = ..., name: _Optional[str] = ..., id: _Optional[str] = ..., action: _Optional[str] = ..., image: _Optional[str] = ..., retry: _Optional[bool] = ..., recreates: _Optional[bool] = ..., migrates: _Optional[bool] = ..., pause: _Optional[str] = ...) -> None: ...

class DeployResponse(_message.Message):
    __slots__ = ("actions", "warnings", "revision", "stack_revision", "restored", "dns_records", "left_data", "image_warnings", "added_writers", "openings", "kept_protection", "notes", "known_notes", "other_risks", "plain_warnings", "undone_changes", "completed", "checkpoint")
    ACTIONS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    STACK_REVISION_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FIELD_NUMBER: _ClassVar[int]
    DNS_RECORDS_FIELD_NUMBER: _ClassVar[int]
    LEFT_DATA_FIELD_NUMBER: _ClassVar[int]
    IMAGE_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    ADDED_WRITERS_FIELD_NUMBER: _ClassVar[int]
    OPENINGS_FIELD_NUMBER: _ClassVar[int]
    KEPT_PROTECTION_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    KNOWN_NOTES_FIELD_NUMBER: _ClassVar[int]
    OTHER_RISKS_FIELD_NUMBER: _ClassVar[int]
    PLAIN_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    UNDONE_CHANGES_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    actions: _containers.RepeatedCompositeFieldContainer[DeployAction]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    revision: int
    stack_revision: _objects_pb2.StackRevision
    restored: RevisionContent
    dns_records: _containers.RepeatedCompositeFieldContainer[PlannedRecords]
    left_data: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    image_warnings: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    added_writers: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    openings: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    kept_protection: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    notes: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    known_notes: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    other_risks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    plain_warnings: _objects_pb2.StringList
    undone_changes: _containers.RepeatedScalarFieldContainer[str]
    completed: RevisionContent
    checkpoint: _objects_pb2.Checkpoint
    def __init__(self, actions: _Optional[_Iterable[_Union[DeployAction, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ..., revision: _Optional[int] = ..., stack_revision: _Optional[_Union[_objects_pb2.StackRevision, _Mapping]] = ..., restored: _Optional[_Union[RevisionContent, _Mapping]] = ..., dns_records: _Optional[_Iterable[_Union[PlannedRecords, _Mapping]]] = ..., left_data: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., image_warnings: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., added_writers: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., openings: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., kept_protection: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., notes: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., known_notes: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., other_risks: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., plain_warnings: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ..., undone_changes: _Optional[_Iterable[str]] = ..., completed: _Optional[_Union[RevisionContent, _Mapping]] = ..., checkpoint: _Optional[_Union[_objects_pb2.Checkpoint, _Mapping]] = ...) -> None: ...

class RemoveStackRequest(_message.Message):
    __slots__ = ("stack", "only_preview", "accepted_risks", "volumes")
    STACK_FIELD_NUMBER: _ClassVar[int]
    ONLY_PREVIEW_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    stack: str
    only_preview: bool
    accepted_risks: _objects_pb2.StringList
    volumes: bool
    def __init__(self, stack: _Optional[str] = ..., only_preview: _Optional[bool] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ..., volumes: _Optional[bool] = ...) -> None: ...

class EventsRequest(_message.Message):
    __slots__ = ("filters", "after", "snapshot", "brief", "marked", "since", "until", "records", "earliest", "batches")
    FILTERS_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    BRIEF_FIELD_NUMBER: _ClassVar[int]
    MARKED_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    EARLIEST_FIELD_NUMBER: _ClassVar[int]
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    filters: _containers.RepeatedCompositeFieldContainer[Filter]
    after: int
    snapshot: bool
    brief: bool
    marked: bool
    since: float
    until: float
    records: bool
    earliest: float
    batches: bool
    def __init__(self, filters: _Optional[_Iterable[_Union[Filter, _Mapping]]] = ..., after: _Optional[int] = ..., snapshot: _Optional[bool] = ..., brief: _Optional[bool] = ..., marked: _Optional[bool] = ..., since: _Optional[float] = ..., until: _Optional[float] = ..., records: _Optional[bool] = ..., earliest: _Optional[float] = ..., batches: _Optional[bool] = ...) -> None: ...

class EventMessage(_message.Message):
    __slots__ = ("action", "time", "revision", "kind", "id", "name", "object", "by", "found", "abridged", "stack", "node", "past")
    ACTION_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    ABRIDGED_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PAST_FIELD_NUMBER: _ClassVar[int]
    action: str
    time: float
    revision: int
    kind: str
    id: str
    name: str
    object: ObjectBox
    by: str
    found: ListResponse
    abridged: bool
    stack: str
    node: str
    past: _containers.RepeatedCompositeFieldContainer[EventMessage]
    def __init__(self, action: _Optional[str] = ..., time: _Optional[float] = ..., revision: _Optional[int] = ..., kind: _Optional[str] = ..., id: _Optional[str] = ..., name: _Optional[str] = ..., object: _Optional[_Union[ObjectBox, _Mapping]] = ..., by: _Optional[str] = ..., found: _Optional[_Union[ListResponse, _Mapping]] = ..., abridged: _Optional[bool] = ..., stack: _Optional[str] = ..., node: _Optional[str] = ..., past: _Optional[_Iterable[_Union[EventMessage, _Mapping]]] = ...) -> None: ...

class StateBackup(_message.Message):
    __slots__ = ("destination", "sent_at", "late_at", "error", "prune_error")
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    SENT_AT_FIELD_NUMBER: _ClassVar[int]
    LATE_AT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    PRUNE_ERROR_FIELD_NUMBER: _ClassVar[int]
    destination: str
    sent_at: float
    late_at: float
    error: str
    prune_error: str
    def __init__(self, destination: _Optional[str] = ..., sent_at: _Optional[float] = ..., late_at: _Optional[float] = ..., error: _Optional[str] = ..., prune_error: _Optional[str] = ...) -> None: ...

class InfoResponse(_message.Message):
    __slots__ = ("cluster", "node_id", "node_addr", "is_leader", "version", "raft_version", "managers", "nodes", "services", "tasks_running", "tasks_paused", "tasks", "manager_addresses", "state_dir", "run_dir", "user", "state_backup")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ADDR_FIELD_NUMBER: _ClassVar[int]
    IS_LEADER_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    RAFT_VERSION_FIELD_NUMBER: _ClassVar[int]
    MANAGERS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    TASKS_RUNNING_FIELD_NUMBER: _ClassVar[int]
    TASKS_PAUSED_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    MANAGER_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    STATE_DIR_FIELD_NUMBER: _ClassVar[int]
    RUN_DIR_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    STATE_BACKUP_FIELD_NUMBER: _ClassVar[int]
    cluster: _objects_pb2.Cluster
    node_id: str
    node_addr: str
    is_leader: bool
    version: str
    raft_version: str
    managers: int
    nodes: int
    services: int
    tasks_running: int
    tasks_paused: int
    tasks: int
    manager_addresses: _containers.RepeatedScalarFieldContainer[str]
    state_dir: str
    run_dir: str
    user: _objects_pb2.User
    state_backup: StateBackup
    def __init__(self, cluster: _Optional[_Union[_objects_pb2.Cluster, _Mapping]] = ..., node_id: _Optional[str] = ..., node_addr: _Optional[str] = ..., is_leader: _Optional[bool] = ..., version: _Optional[str] = ..., raft_version: _Optional[str] = ..., managers: _Optional[int] = ..., nodes: _Optional[int] = ..., services: _Optional[int] = ..., tasks_running: _Optional[int] = ..., tasks_paused: _Optional[int] = ..., tasks: _Optional[int] = ..., manager_addresses: _Optional[_Iterable[str]] = ..., state_dir: _Optional[str] = ..., run_dir: _Optional[str] = ..., user: _Optional[_Union[_objects_pb2.User, _Mapping]] = ..., state_backup: _Optional[_Union[StateBackup, _Mapping]] = ...) -> None: ...

class SourceFile(_message.Message):
    __slots__ = ("name", "kind", "data", "source")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    name: str
    kind: str
    data: bytes
    source: str
    def __init__(self, name: _Optional[str] = ..., kind: _Optional[str] = ..., data: _Optional[bytes] = ..., source: _Optional[str] = ...) -> None: ...

class StackSources(_message.Message):
    __slots__ = ("root", "directory", "compose_files", "env_files", "profiles", "variables", "files", "secret_variables", "stored_variables", "recipe_variables", "generated_variables")
    class VariablesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class SecretVariablesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ROOT_FIELD_NUMBER: _ClassVar[int]
    DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    COMPOSE_FILES_FIELD_NUMBER: _ClassVar[int]
    ENV_FILES_FIELD_NUMBER: _ClassVar[int]
    PROFILES_FIELD_NUMBER: _ClassVar[int]
    VARIABLES_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    SECRET_VARIABLES_FIELD_NUMBER: _ClassVar[int]
    STORED_VARIABLES_FIELD_NUMBER: _ClassVar[int]
    RECIPE_VARIABLES_FIELD_NUMBER: _ClassVar[int]
    GENERATED_VARIABLES_FIELD_NUMBER: _ClassVar[int]
    root: str
    directory: str
    compose_files: _containers.RepeatedScalarFieldContainer[str]
    env_files: _containers.RepeatedScalarFieldContainer[str]
    profiles: _containers.RepeatedScalarFieldContainer[str]
    variables: _containers.ScalarMap[str, str]
    files: _containers.RepeatedCompositeFieldContainer[SourceFile]
    secret_variables: _containers.ScalarMap[str, str]
    stored_variables: _containers.RepeatedScalarFieldContainer[str]
    recipe_variables: _containers.RepeatedScalarFieldContainer[str]
    generated_variables: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, root: _Optional[str] = ..., directory: _Optional[str] = ..., compose_files: _Optional[_Iterable[str]] = ..., env_files: _Optional[_Iterable[str]] = ..., profiles: _Optional[_Iterable[str]] = ..., variables: _Optional[_Mapping[str, str]] = ..., files: _Optional[_Iterable[_Union[SourceFile, _Mapping]]] = ..., secret_variables: _Optional[_Mapping[str, str]] = ..., stored_variables: _Optional[_Iterable[str]] = ..., recipe_variables: _Optional[_Iterable[str]] = ..., generated_variables: _Optional[_Iterable[str]] = ...) -> None: ...

class LocalValue(_message.Message):
    __slots__ = ("name", "value", "route", "path", "is_chosen", "is_untraceable")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    ROUTE_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    IS_CHOSEN_FIELD_NUMBER: _ClassVar[int]
    IS_UNTRACEABLE_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: bytes
    route: str
    path: str
    is_chosen: bool
    is_untraceable: bool
    def __init__(self, name: _Optional[str] = ..., value: _Optional[bytes] = ..., route: _Optional[str] = ..., path: _Optional[str] = ..., is_chosen: _Optional[bool] = ..., is_untraceable: _Optional[bool] = ...) -> None: ...

class Release(_message.Message):
    __slots__ = ("trigger", "commit", "message", "sources", "atomic", "timeout", "git_attempt", "git_notes", "git_warnings", "build_log", "commit_author", "min_wait", "start", "build_node", "git_given", "keep_changes", "from_watch", "notes", "risks", "local_values")
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    ATOMIC_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    GIT_ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    GIT_NOTES_FIELD_NUMBER: _ClassVar[int]
    GIT_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    BUILD_LOG_FIELD_NUMBER: _ClassVar[int]
    COMMIT_AUTHOR_FIELD_NUMBER: _ClassVar[int]
    MIN_WAIT_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    BUILD_NODE_FIELD_NUMBER: _ClassVar[int]
    GIT_GIVEN_FIELD_NUMBER: _ClassVar[int]
    KEEP_CHANGES_FIELD_NUMBER: _ClassVar[int]
    FROM_WATCH_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    RISKS_FIELD_NUMBER: _ClassVar[int]
    LOCAL_VALUES_FIELD_NUMBER: _ClassVar[int]
    trigger: str
    commit: str
    message: str
    sources: StackSources
    atomic: bool
    timeout: float
    git_attempt: str
    git_notes: _containers.RepeatedScalarFieldContainer[str]
    git_warnings: _containers.RepeatedScalarFieldContainer[str]
    build_log: str
    commit_author: str
    min_wait: float
    start: _objects_pb2.DeployStart
    build_node: str
    git_given: _containers.RepeatedScalarFieldContainer[str]
    keep_changes: bool
    from_watch: bool
    notes: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    risks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    local_values: _containers.RepeatedCompositeFieldContainer[LocalValue]
    def __init__(self, trigger: _Optional[str] = ..., commit: _Optional[str] = ..., message: _Optional[str] = ..., sources: _Optional[_Union[StackSources, _Mapping]] = ..., atomic: _Optional[bool] = ..., timeout: _Optional[float] = ..., git_attempt: _Optional[str] = ..., git_notes: _Optional[_Iterable[str]] = ..., git_warnings: _Optional[_Iterable[str]] = ..., build_log: _Optional[str] = ..., commit_author: _Optional[str] = ..., min_wait: _Optional[float] = ..., start: _Optional[_Union[_objects_pb2.DeployStart, _Mapping]] = ..., build_node: _Optional[str] = ..., git_given: _Optional[_Iterable[str]] = ..., keep_changes: _Optional[bool] = ..., from_watch: _Optional[bool] = ..., notes: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., risks: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., local_values: _Optional[_Iterable[_Union[LocalValue, _Mapping]]] = ...) -> None: ...

class RevisionContent(_message.Message):
    __slots__ = ("services", "networks", "volumes", "secrets", "configs", "sources", "declared", "previews")
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    NETWORKS_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    DECLARED_FIELD_NUMBER: _ClassVar[int]
    PREVIEWS_FIELD_NUMBER: _ClassVar[int]
    services: _containers.RepeatedCompositeFieldContainer[_objects_pb2.ServiceSpec]
    networks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.NetworkSpec]
    volumes: _containers.RepeatedCompositeFieldContainer[_objects_pb2.VolumeSpec]
    secrets: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Secret]
    configs: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Config]
    sources: StackSources
    declared: _containers.RepeatedCompositeFieldContainer[_objects_pb2.ServiceSpec]
    previews: _objects_pb2.PreviewSettings
    def __init__(self, services: _Optional[_Iterable[_Union[_objects_pb2.ServiceSpec, _Mapping]]] = ..., networks: _Optional[_Iterable[_Union[_objects_pb2.NetworkSpec, _Mapping]]] = ..., volumes: _Optional[_Iterable[_Union[_objects_pb2.VolumeSpec, _Mapping]]] = ..., secrets: _Optional[_Iterable[_Union[_objects_pb2.Secret, _Mapping]]] = ..., configs: _Optional[_Iterable[_Union[_objects_pb2.Config, _Mapping]]] = ..., sources: _Optional[_Union[StackSources, _Mapping]] = ..., declared: _Optional[_Iterable[_Union[_objects_pb2.ServiceSpec, _Mapping]]] = ..., previews: _Optional[_Union[_objects_pb2.PreviewSettings, _Mapping]] = ...) -> None: ...

class RevisionsRequest(_message.Message):
    __slots__ = ("stack", "only_notes")
    STACK_FIELD_NUMBER: _ClassVar[int]
    ONLY_NOTES_FIELD_NUMBER: _ClassVar[int]
    stack: str
    only_notes: bool
    def __init__(self, stack: _Optional[str] = ..., only_notes: _Optional[bool] = ...) -> None: ...

class StackNotes(_message.Message):
    __slots__ = ("current", "known")
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    current: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    known: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    def __init__(self, current: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., known: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ...) -> None: ...

class RevisionsResponse(_message.Message):
    __slots__ = ("revisions", "start", "notes")
    REVISIONS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    revisions: _containers.RepeatedCompositeFieldContainer[_objects_pb2.StackRevision]
    start: _objects_pb2.DeployStart
    notes: StackNotes
    def __init__(self, revisions: _Optional[_Iterable[_Union[_objects_pb2.StackRevision, _Mapping]]] = ..., start: _Optional[_Union[_objects_pb2.DeployStart, _Mapping]] = ..., notes: _Optional[_Union[StackNotes, _Mapping]] = ...) -> None: ...

class GetRevisionRequest(_message.Message):
    __slots__ = ("stack", "number", "secrets", "reveal")
    STACK_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    SECRETS_FIELD_NUMBER: _ClassVar[int]
    REVEAL_FIELD_NUMBER: _ClassVar[int]
    stack: str
    number: int
    secrets: bool
    reveal: bool
    def __init__(self, stack: _Optional[str] = ..., number: _Optional[int] = ..., secrets: _Optional[bool] = ..., reveal: _Optional[bool] = ...) -> None: ...

class GetRevisionResponse(_message.Message):
    __slots__ = ("revision", "content")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    revision: _objects_pb2.StackRevision
    content: RevisionContent
    def __init__(self, revision: _Optional[_Union[_objects_pb2.StackRevision, _Mapping]] = ..., content: _Optional[_Union[RevisionContent, _Mapping]] = ...) -> None: ...

class RollbackStackRequest(_message.Message):
    __slots__ = ("stack", "number", "dry_run", "keep_secrets", "accepted_risks", "skipped_steps", "reveal", "replaces")
    STACK_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    KEEP_SECRETS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_STEPS_FIELD_NUMBER: _ClassVar[int]
    REVEAL_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    stack: str
    number: int
    dry_run: bool
    keep_secrets: bool
    accepted_risks: _objects_pb2.StringList
    skipped_steps: _containers.RepeatedScalarFieldContainer[str]
    reveal: bool
    replaces: int
    def __init__(self, stack: _Optional[str] = ..., number: _Optional[int] = ..., dry_run: _Optional[bool] = ..., keep_secrets: _Optional[bool] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ..., skipped_steps: _Optional[_Iterable[str]] = ..., reveal: _Optional[bool] = ..., replaces: _Optional[int] = ...) -> None: ...

class CancelReleaseRequest(_message.Message):
    __slots__ = ("stack",)
    STACK_FIELD_NUMBER: _ClassVar[int]
    stack: str
    def __init__(self, stack: _Optional[str] = ...) -> None: ...

class AbandonDeployRequest(_message.Message):
    __slots__ = ("stack",)
    STACK_FIELD_NUMBER: _ClassVar[int]
    stack: str
    def __init__(self, stack: _Optional[str] = ...) -> None: ...

class ReleaseLogRequest(_message.Message):
    __slots__ = ("stack", "number", "commit")
    STACK_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    stack: str
    number: int
    commit: str
    def __init__(self, stack: _Optional[str] = ..., number: _Optional[int] = ..., commit: _Optional[str] = ...) -> None: ...

class LogSection(_message.Message):
    __slots__ = ("phase", "service", "text")
    PHASE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    phase: str
    service: str
    text: str
    def __init__(self, phase: _Optional[str] = ..., service: _Optional[str] = ..., text: _Optional[str] = ...) -> None: ...

class ReleaseLog(_message.Message):
    __slots__ = ("number", "commit", "sections", "running")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    SECTIONS_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    number: int
    commit: str
    sections: _containers.RepeatedCompositeFieldContainer[LogSection]
    running: bool
    def __init__(self, number: _Optional[int] = ..., commit: _Optional[str] = ..., sections: _Optional[_Iterable[_Union[LogSection, _Mapping]]] = ..., running: _Optional[bool] = ...) -> None: ...

class PathsRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    def __init__(self, node_id: _Optional[str] = ...) -> None: ...

class PathsResponse(_message.Message):
    __slots__ = ("reports", "mode", "encryption", "switching", "waiting_for")
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    ENCRYPTION_FIELD_NUMBER: _ClassVar[int]
    SWITCHING_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[_objects_pb2.PathReport]
    mode: str
    encryption: _objects_pb2.EncryptionState
    switching: bool
    waiting_for: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    def __init__(self, reports: _Optional[_Iterable[_Union[_objects_pb2.PathReport, _Mapping]]] = ..., mode: _Optional[str] = ..., encryption: _Optional[_Union[_objects_pb2.EncryptionState, _Mapping]] = ..., switching: _Optional[bool] = ..., waiting_for: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ...) -> None: ...

class GitInputs(_message.Message):
    __slots__ = ("variables", "logins", "env_files", "variable_files", "edited", "generated")
    class VariablesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class LoginsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    VARIABLES_FIELD_NUMBER: _ClassVar[int]
    LOGINS_FIELD_NUMBER: _ClassVar[int]
    ENV_FILES_FIELD_NUMBER: _ClassVar[int]
    VARIABLE_FILES_FIELD_NUMBER: _ClassVar[int]
    EDITED_FIELD_NUMBER: _ClassVar[int]
    GENERATED_FIELD_NUMBER: _ClassVar[int]
    variables: _containers.ScalarMap[str, str]
    logins: _containers.ScalarMap[str, str]
    env_files: _containers.RepeatedCompositeFieldContainer[SourceFile]
    variable_files: _containers.RepeatedScalarFieldContainer[str]
    edited: _containers.RepeatedScalarFieldContainer[str]
    generated: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, variables: _Optional[_Mapping[str, str]] = ..., logins: _Optional[_Mapping[str, str]] = ..., env_files: _Optional[_Iterable[_Union[SourceFile, _Mapping]]] = ..., variable_files: _Optional[_Iterable[str]] = ..., edited: _Optional[_Iterable[str]] = ..., generated: _Optional[_Iterable[str]] = ...) -> None: ...

class ConnectGitRequest(_message.Message):
    __slots__ = ("stack", "settings", "inputs", "accepted_risks", "keeps_commit")
    STACK_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    KEEPS_COMMIT_FIELD_NUMBER: _ClassVar[int]
    stack: str
    settings: _objects_pb2.GitSettings
    inputs: GitInputs
    accepted_risks: _containers.RepeatedScalarFieldContainer[str]
    keeps_commit: bool
    def __init__(self, stack: _Optional[str] = ..., settings: _Optional[_Union[_objects_pb2.GitSettings, _Mapping]] = ..., inputs: _Optional[_Union[GitInputs, _Mapping]] = ..., accepted_risks: _Optional[_Iterable[str]] = ..., keeps_commit: _Optional[bool] = ...) -> None: ...

class PlanGitRequest(_message.Message):
    __slots__ = ("connection", "name_only", "format", "unchanged", "reveal")
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    NAME_ONLY_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_FIELD_NUMBER: _ClassVar[int]
    REVEAL_FIELD_NUMBER: _ClassVar[int]
    connection: ConnectGitRequest
    name_only: bool
    format: str
    unchanged: bool
    reveal: bool
    def __init__(self, connection: _Optional[_Union[ConnectGitRequest, _Mapping]] = ..., name_only: _Optional[bool] = ..., format: _Optional[str] = ..., unchanged: _Optional[bool] = ..., reveal: _Optional[bool] = ...) -> None: ...

class PlanReport(_message.Message):
    __slots__ = ("stack", "notes", "text", "has_changes", "refused", "risks", "commit", "subject")
    STACK_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    HAS_CHANGES_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    RISKS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    stack: str
    notes: _containers.RepeatedScalarFieldContainer[str]
    text: str
    has_changes: bool
    refused: bool
    risks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    commit: str
    subject: str
    def __init__(self, stack: _Optional[str] = ..., notes: _Optional[_Iterable[str]] = ..., text: _Optional[str] = ..., has_changes: _Optional[bool] = ..., refused: _Optional[bool] = ..., risks: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., commit: _Optional[str] = ..., subject: _Optional[str] = ...) -> None: ...

class ChangeGitRequest(_message.Message):
    __slots__ = ("stack", "action", "keep_changes", "accepted_risks", "commit", "keeps_commit")
    STACK_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    KEEP_CHANGES_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    KEEPS_COMMIT_FIELD_NUMBER: _ClassVar[int]
    stack: str
    action: str
    keep_changes: bool
    accepted_risks: _containers.RepeatedScalarFieldContainer[str]
    commit: str
    keeps_commit: bool
    def __init__(self, stack: _Optional[str] = ..., action: _Optional[str] = ..., keep_changes: _Optional[bool] = ..., accepted_risks: _Optional[_Iterable[str]] = ..., commit: _Optional[str] = ..., keeps_commit: _Optional[bool] = ...) -> None: ...

class GitSourcesResponse(_message.Message):
    __slots__ = ("sources",)
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    sources: _containers.RepeatedCompositeFieldContainer[_objects_pb2.GitSource]
    def __init__(self, sources: _Optional[_Iterable[_Union[_objects_pb2.GitSource, _Mapping]]] = ...) -> None: ...

class GitWebhookKeyRequest(_message.Message):
    __slots__ = ("stack", "rotate")
    STACK_FIELD_NUMBER: _ClassVar[int]
    ROTATE_FIELD_NUMBER: _ClassVar[int]
    stack: str
    rotate: bool
    def __init__(self, stack: _Optional[str] = ..., rotate: _Optional[bool] = ...) -> None: ...

class GitWebhookKeyResponse(_message.Message):
    __slots__ = ("key",)
    KEY_FIELD_NUMBER: _ClassVar[int]
    key: str
    def __init__(self, key: _Optional[str] = ...) -> None: ...

class GitWebhookRequest(_message.Message):
    __slots__ = ("stack", "body", "signature", "token")
    STACK_FIELD_NUMBER: _ClassVar[int]
    BODY_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    stack: str
    body: bytes
    signature: str
    token: str
    def __init__(self, stack: _Optional[str] = ..., body: _Optional[bytes] = ..., signature: _Optional[str] = ..., token: _Optional[str] = ...) -> None: ...

class GitJob(_message.Message):
    __slots__ = ("source", "inputs", "subject", "checkout", "control", "plan", "commit_author")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    CHECKOUT_FIELD_NUMBER: _ClassVar[int]
    CONTROL_FIELD_NUMBER: _ClassVar[int]
    PLAN_FIELD_NUMBER: _ClassVar[int]
    COMMIT_AUTHOR_FIELD_NUMBER: _ClassVar[int]
    source: _objects_pb2.GitSource
    inputs: GitInputs
    subject: str
    checkout: str
    control: str
    plan: PlanGitRequest
    commit_author: str
    def __init__(self, source: _Optional[_Union[_objects_pb2.GitSource, _Mapping]] = ..., inputs: _Optional[_Union[GitInputs, _Mapping]] = ..., subject: _Optional[str] = ..., checkout: _Optional[str] = ..., control: _Optional[str] = ..., plan: _Optional[_Union[PlanGitRequest, _Mapping]] = ..., commit_author: _Optional[str] = ...) -> None: ...

class GitJobResult(_message.Message):
    __slots__ = ("outcome", "error", "warnings", "plan", "lacks_image", "refused_risks")
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    PLAN_FIELD_NUMBER: _ClassVar[int]
    LACKS_IMAGE_FIELD_NUMBER: _ClassVar[int]
    REFUSED_RISKS_FIELD_NUMBER: _ClassVar[int]
    outcome: str
    error: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    plan: PlanReport
    lacks_image: bool
    refused_risks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, outcome: _Optional[str] = ..., error: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ..., plan: _Optional[_Union[PlanReport, _Mapping]] = ..., lacks_image: _Optional[bool] = ..., refused_risks: _Optional[_Iterable[str]] = ...) -> None: ...

class VariablesRequest(_message.Message):
    __slots__ = ("stack", "reveal")
    STACK_FIELD_NUMBER: _ClassVar[int]
    REVEAL_FIELD_NUMBER: _ClassVar[int]
    stack: str
    reveal: bool
    def __init__(self, stack: _Optional[str] = ..., reveal: _Optional[bool] = ...) -> None: ...

class VariableValues(_message.Message):
    __slots__ = ("values", "operators", "generated")
    class ValuesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class OperatorsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    VALUES_FIELD_NUMBER: _ClassVar[int]
    OPERATORS_FIELD_NUMBER: _ClassVar[int]
    GENERATED_FIELD_NUMBER: _ClassVar[int]
    values: _containers.ScalarMap[str, str]
    operators: _containers.ScalarMap[str, str]
    generated: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, values: _Optional[_Mapping[str, str]] = ..., operators: _Optional[_Mapping[str, str]] = ..., generated: _Optional[_Iterable[str]] = ...) -> None: ...

class ChangeVariablesRequest(_message.Message):
    __slots__ = ("stack", "values", "unset", "accepted_risks")
    class ValuesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    STACK_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    UNSET_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    stack: str
    values: _containers.ScalarMap[str, str]
    unset: _containers.RepeatedScalarFieldContainer[str]
    accepted_risks: _objects_pb2.StringList
    def __init__(self, stack: _Optional[str] = ..., values: _Optional[_Mapping[str, str]] = ..., unset: _Optional[_Iterable[str]] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ...) -> None: ...

class StackKeyRequest(_message.Message):
    __slots__ = ("stack", "create", "wrapped_key")
    STACK_FIELD_NUMBER: _ClassVar[int]
    CREATE_FIELD_NUMBER: _ClassVar[int]
    WRAPPED_KEY_FIELD_NUMBER: _ClassVar[int]
    stack: str
    create: bool
    wrapped_key: str
    def __init__(self, stack: _Optional[str] = ..., create: _Optional[bool] = ..., wrapped_key: _Optional[str] = ...) -> None: ...

class StackKeyResponse(_message.Message):
    __slots__ = ("public_key", "data_key")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    DATA_KEY_FIELD_NUMBER: _ClassVar[int]
    public_key: str
    data_key: bytes
    def __init__(self, public_key: _Optional[str] = ..., data_key: _Optional[bytes] = ...) -> None: ...

class VariableRecipe(_message.Message):
    __slots__ = ("name", "length", "alphabet")
    NAME_FIELD_NUMBER: _ClassVar[int]
    LENGTH_FIELD_NUMBER: _ClassVar[int]
    ALPHABET_FIELD_NUMBER: _ClassVar[int]
    name: str
    length: int
    alphabet: str
    def __init__(self, name: _Optional[str] = ..., length: _Optional[int] = ..., alphabet: _Optional[str] = ...) -> None: ...

class GenerateVariablesRequest(_message.Message):
    __slots__ = ("stack", "recipes")
    STACK_FIELD_NUMBER: _ClassVar[int]
    RECIPES_FIELD_NUMBER: _ClassVar[int]
    stack: str
    recipes: _containers.RepeatedCompositeFieldContainer[VariableRecipe]
    def __init__(self, stack: _Optional[str] = ..., recipes: _Optional[_Iterable[_Union[VariableRecipe, _Mapping]]] = ...) -> None: ...

class CheckRestoreRequest(_message.Message):
    __slots__ = ("volumes", "source", "written_at")
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    WRITTEN_AT_FIELD_NUMBER: _ClassVar[int]
    volumes: _containers.RepeatedScalarFieldContainer[str]
    source: str
    written_at: float
    def __init__(self, volumes: _Optional[_Iterable[str]] = ..., source: _Optional[str] = ..., written_at: _Optional[float] = ...) -> None: ...

class DataWarnings(_message.Message):
    __slots__ = ("warnings",)
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class BuildStep(_message.Message):
    __slots__ = ("id", "stage", "position", "instruction")
    ID_FIELD_NUMBER: _ClassVar[int]
    STAGE_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    INSTRUCTION_FIELD_NUMBER: _ClassVar[int]
    id: int
    stage: str
    position: str
    instruction: str
    def __init__(self, id: _Optional[int] = ..., stage: _Optional[str] = ..., position: _Optional[str] = ..., instruction: _Optional[str] = ...) -> None: ...

class BuildEvent(_message.Message):
    __slots__ = ("kind", "step", "text", "is_error", "exit_code", "missing_source", "explains_wait")
    KIND_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    IS_ERROR_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    MISSING_SOURCE_FIELD_NUMBER: _ClassVar[int]
    EXPLAINS_WAIT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    step: BuildStep
    text: str
    is_error: bool
    exit_code: int
    missing_source: str
    explains_wait: bool
    def __init__(self, kind: _Optional[str] = ..., step: _Optional[_Union[BuildStep, _Mapping]] = ..., text: _Optional[str] = ..., is_error: _Optional[bool] = ..., exit_code: _Optional[int] = ..., missing_source: _Optional[str] = ..., explains_wait: _Optional[bool] = ...) -> None: ...

class RunningBuild(_message.Message):
    __slots__ = ("id", "image", "stack", "node_id", "started_at", "step", "last_line", "current")
    ID_FIELD_NUMBER: _ClassVar[int]
    IMAGE_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    LAST_LINE_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    id: str
    image: str
    stack: str
    node_id: str
    started_at: float
    step: str
    last_line: str
    current: BuildStep
    def __init__(self, id: _Optional[str] = ..., image: _Optional[str] = ..., stack: _Optional[str] = ..., node_id: _Optional[str] = ..., started_at: _Optional[float] = ..., step: _Optional[str] = ..., last_line: _Optional[str] = ..., current: _Optional[_Union[BuildStep, _Mapping]] = ...) -> None: ...

class BuildsResponse(_message.Message):
    __slots__ = ("builds",)
    BUILDS_FIELD_NUMBER: _ClassVar[int]
    builds: _containers.RepeatedCompositeFieldContainer[RunningBuild]
    def __init__(self, builds: _Optional[_Iterable[_Union[RunningBuild, _Mapping]]] = ...) -> None: ...

class AddChannelRequest(_message.Message):
    __slots__ = ("name", "url", "topics", "stacks", "heartbeat")
    NAME_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    STACKS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    name: str
    url: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    stacks: _containers.RepeatedScalarFieldContainer[str]
    heartbeat: float
    def __init__(self, name: _Optional[str] = ..., url: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., stacks: _Optional[_Iterable[str]] = ..., heartbeat: _Optional[float] = ...) -> None: ...

class ChannelRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class ChannelsResponse(_message.Message):
    __slots__ = ("channels",)
    CHANNELS_FIELD_NUMBER: _ClassVar[int]
    channels: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Channel]
    def __init__(self, channels: _Optional[_Iterable[_Union[_objects_pb2.Channel, _Mapping]]] = ...) -> None: ...

class IssueClientRequest(_message.Message):
    __slots__ = ("name", "csr", "user", "lifetime", "admin")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CSR_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_FIELD_NUMBER: _ClassVar[int]
    ADMIN_FIELD_NUMBER: _ClassVar[int]
    name: str
    csr: str
    user: str
    lifetime: float
    admin: bool
    def __init__(self, name: _Optional[str] = ..., csr: _Optional[str] = ..., user: _Optional[str] = ..., lifetime: _Optional[float] = ..., admin: _Optional[bool] = ...) -> None: ...

class IssueClientResponse(_message.Message):
    __slots__ = ("cert", "ca", "managers")
    CERT_FIELD_NUMBER: _ClassVar[int]
    CA_FIELD_NUMBER: _ClassVar[int]
    MANAGERS_FIELD_NUMBER: _ClassVar[int]
    cert: str
    ca: str
    managers: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, cert: _Optional[str] = ..., ca: _Optional[str] = ..., managers: _Optional[_Iterable[str]] = ...) -> None: ...

class UsersResponse(_message.Message):
    __slots__ = ("users", "sso")
    USERS_FIELD_NUMBER: _ClassVar[int]
    SSO_FIELD_NUMBER: _ClassVar[int]
    users: _containers.RepeatedCompositeFieldContainer[_objects_pb2.User]
    sso: _objects_pb2.SsoSettings
    def __init__(self, users: _Optional[_Iterable[_Union[_objects_pb2.User, _Mapping]]] = ..., sso: _Optional[_Union[_objects_pb2.SsoSettings, _Mapping]] = ...) -> None: ...

class SaveUserRequest(_message.Message):
    __slots__ = ("name", "grants", "password", "create", "renew", "guest", "accepted_risks")
    NAME_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CREATE_FIELD_NUMBER: _ClassVar[int]
    RENEW_FIELD_NUMBER: _ClassVar[int]
    GUEST_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    grants: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Grant]
    password: str
    create: bool
    renew: bool
    guest: bool
    accepted_risks: _objects_pb2.StringList
    def __init__(self, name: _Optional[str] = ..., grants: _Optional[_Iterable[_Union[_objects_pb2.Grant, _Mapping]]] = ..., password: _Optional[str] = ..., create: _Optional[bool] = ..., renew: _Optional[bool] = ..., guest: _Optional[bool] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ...) -> None: ...

class RemoveUserRequest(_message.Message):
    __slots__ = ("name", "accepted_risks")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    accepted_risks: _objects_pb2.StringList
    def __init__(self, name: _Optional[str] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ...) -> None: ...

class SetPasswordRequest(_message.Message):
    __slots__ = ("name", "password", "current")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    name: str
    password: str
    current: str
    def __init__(self, name: _Optional[str] = ..., password: _Optional[str] = ..., current: _Optional[str] = ...) -> None: ...

class SignInRequest(_message.Message):
    __slots__ = ("name", "password", "source")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    name: str
    password: str
    source: str
    def __init__(self, name: _Optional[str] = ..., password: _Optional[str] = ..., source: _Optional[str] = ...) -> None: ...

class SignInResponse(_message.Message):
    __slots__ = ("session", "ends")
    SESSION_FIELD_NUMBER: _ClassVar[int]
    ENDS_FIELD_NUMBER: _ClassVar[int]
    session: str
    ends: float
    def __init__(self, session: _Optional[str] = ..., ends: _Optional[float] = ...) -> None: ...

class SetUpSsoRequest(_message.Message):
    __slots__ = ("settings", "client_secret", "check")
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_SECRET_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    settings: _objects_pb2.SsoSettings
    client_secret: str
    check: bool
    def __init__(self, settings: _Optional[_Union[_objects_pb2.SsoSettings, _Mapping]] = ..., client_secret: _Optional[str] = ..., check: _Optional[bool] = ...) -> None: ...

class SsoRequest(_message.Message):
    __slots__ = ("browser_secret", "code", "state", "issuer", "source")
    BROWSER_SECRET_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    browser_secret: str
    code: str
    state: str
    issuer: str
    source: str
    def __init__(self, browser_secret: _Optional[str] = ..., code: _Optional[str] = ..., state: _Optional[str] = ..., issuer: _Optional[str] = ..., source: _Optional[str] = ...) -> None: ...

class VisitRequest(_message.Message):
    __slots__ = ("host", "state", "path")
    HOST_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    host: str
    state: str
    path: str
    def __init__(self, host: _Optional[str] = ..., state: _Optional[str] = ..., path: _Optional[str] = ...) -> None: ...

class RedirectResponse(_message.Message):
    __slots__ = ("url", "user", "has_role")
    URL_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    HAS_ROLE_FIELD_NUMBER: _ClassVar[int]
    url: str
    user: str
    has_role: bool
    def __init__(self, url: _Optional[str] = ..., user: _Optional[str] = ..., has_role: _Optional[bool] = ...) -> None: ...

class ExactTimes(_message.Message):
    __slots__ = ("since", "until", "bounds_only")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    BOUNDS_ONLY_FIELD_NUMBER: _ClassVar[int]
    since: int
    until: int
    bounds_only: bool
    def __init__(self, since: _Optional[int] = ..., until: _Optional[int] = ..., bounds_only: _Optional[bool] = ...) -> None: ...

class LogSearch(_message.Message):
    __slots__ = ("pattern", "level", "before", "after")
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    pattern: str
    level: str
    before: int
    after: int
    def __init__(self, pattern: _Optional[str] = ..., level: _Optional[str] = ..., before: _Optional[int] = ..., after: _Optional[int] = ...) -> None: ...

class LogsRequest(_message.Message):
    __slots__ = ("services", "tasks", "nodes", "follow", "tail", "since", "until", "stdout", "stderr", "tail_until", "batches", "exact", "stacks", "kept", "masked", "search", "overlapping", "leader_sorts")
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    TAIL_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    STDOUT_FIELD_NUMBER: _ClassVar[int]
    STDERR_FIELD_NUMBER: _ClassVar[int]
    TAIL_UNTIL_FIELD_NUMBER: _ClassVar[int]
    BATCHES_FIELD_NUMBER: _ClassVar[int]
    EXACT_FIELD_NUMBER: _ClassVar[int]
    STACKS_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    MASKED_FIELD_NUMBER: _ClassVar[int]
    SEARCH_FIELD_NUMBER: _ClassVar[int]
    OVERLAPPING_FIELD_NUMBER: _ClassVar[int]
    LEADER_SORTS_FIELD_NUMBER: _ClassVar[int]
    services: _containers.RepeatedScalarFieldContainer[str]
    tasks: _containers.RepeatedScalarFieldContainer[str]
    nodes: _containers.RepeatedScalarFieldContainer[str]
    follow: bool
    tail: int
    since: float
    until: float
    stdout: bool
    stderr: bool
    tail_until: bool
    batches: bool
    exact: ExactTimes
    stacks: _containers.RepeatedScalarFieldContainer[str]
    kept: bool
    masked: bool
    search: LogSearch
    overlapping: bool
    leader_sorts: bool
    def __init__(self, services: _Optional[_Iterable[str]] = ..., tasks: _Optional[_Iterable[str]] = ..., nodes: _Optional[_Iterable[str]] = ..., follow: _Optional[bool] = ..., tail: _Optional[int] = ..., since: _Optional[float] = ..., until: _Optional[float] = ..., stdout: _Optional[bool] = ..., stderr: _Optional[bool] = ..., tail_until: _Optional[bool] = ..., batches: _Optional[bool] = ..., exact: _Optional[_Union[ExactTimes, _Mapping]] = ..., stacks: _Optional[_Iterable[str]] = ..., kept: _Optional[bool] = ..., masked: _Optional[bool] = ..., search: _Optional[_Union[LogSearch, _Mapping]] = ..., overlapping: _Optional[bool] = ..., leader_sorts: _Optional[bool] = ...) -> None: ...

class LogMessage(_message.Message):
    __slots__ = ("task_id", "service_id", "service_name", "slot", "node_id", "nanos", "stream", "data", "warning", "lines", "mark", "line_count", "searched", "horizon")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    SERVICE_NAME_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NANOS_FIELD_NUMBER: _ClassVar[int]
    STREAM_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    LINES_FIELD_NUMBER: _ClassVar[int]
    MARK_FIELD_NUMBER: _ClassVar[int]
    LINE_COUNT_FIELD_NUMBER: _ClassVar[int]
    SEARCHED_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    service_id: str
    service_name: str
    slot: int
    node_id: str
    nanos: int
    stream: str
    data: bytes
    warning: str
    lines: bytes
    mark: str
    line_count: int
    searched: bool
    horizon: int
    def __init__(self, task_id: _Optional[str] = ..., service_id: _Optional[str] = ..., service_name: _Optional[str] = ..., slot: _Optional[int] = ..., node_id: _Optional[str] = ..., nanos: _Optional[int] = ..., stream: _Optional[str] = ..., data: _Optional[bytes] = ..., warning: _Optional[str] = ..., lines: _Optional[bytes] = ..., mark: _Optional[str] = ..., line_count: _Optional[int] = ..., searched: _Optional[bool] = ..., horizon: _Optional[int] = ...) -> None: ...

class ExecStart(_message.Message):
    __slots__ = ("task", "argv", "env", "user", "working_dir", "tty", "stdin", "privileged", "rows", "cols", "attach", "hang_up")
    TASK_FIELD_NUMBER: _ClassVar[int]
    ARGV_FIELD_NUMBER: _ClassVar[int]
    ENV_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    WORKING_DIR_FIELD_NUMBER: _ClassVar[int]
    TTY_FIELD_NUMBER: _ClassVar[int]
    STDIN_FIELD_NUMBER: _ClassVar[int]
    PRIVILEGED_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    COLS_FIELD_NUMBER: _ClassVar[int]
    ATTACH_FIELD_NUMBER: _ClassVar[int]
    HANG_UP_FIELD_NUMBER: _ClassVar[int]
    task: str
    argv: _containers.RepeatedScalarFieldContainer[str]
    env: _containers.RepeatedScalarFieldContainer[str]
    user: str
    working_dir: str
    tty: bool
    stdin: bool
    privileged: bool
    rows: int
    cols: int
    attach: bool
    hang_up: bool
    def __init__(self, task: _Optional[str] = ..., argv: _Optional[_Iterable[str]] = ..., env: _Optional[_Iterable[str]] = ..., user: _Optional[str] = ..., working_dir: _Optional[str] = ..., tty: _Optional[bool] = ..., stdin: _Optional[bool] = ..., privileged: _Optional[bool] = ..., rows: _Optional[int] = ..., cols: _Optional[int] = ..., attach: _Optional[bool] = ..., hang_up: _Optional[bool] = ...) -> None: ...

class ExecInputMessage(_message.Message):
    __slots__ = ("start", "kind", "data")
    START_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    start: ExecStart
    kind: str
    data: bytes
    def __init__(self, start: _Optional[_Union[ExecStart, _Mapping]] = ..., kind: _Optional[str] = ..., data: _Optional[bytes] = ...) -> None: ...

class ExecOutputMessage(_message.Message):
    __slots__ = ("kind", "data")
    KIND_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    kind: str
    data: bytes
    def __init__(self, kind: _Optional[str] = ..., data: _Optional[bytes] = ...) -> None: ...

class NodeCommand(_message.Message):
    __slots__ = ("node", "verb", "args", "data", "eof", "accepted_risks")
    NODE_FIELD_NUMBER: _ClassVar[int]
    VERB_FIELD_NUMBER: _ClassVar[int]
    ARGS_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    EOF_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    node: str
    verb: str
    args: str
    data: bytes
    eof: bool
    accepted_risks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, node: _Optional[str] = ..., verb: _Optional[str] = ..., args: _Optional[str] = ..., data: _Optional[bytes] = ..., eof: _Optional[bool] = ..., accepted_risks: _Optional[_Iterable[str]] = ...) -> None: ...

class NodeReply(_message.Message):
    __slots__ = ("kind", "text", "data", "error_class", "error_kind", "error_arguments", "events")
    KIND_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    ERROR_CLASS_FIELD_NUMBER: _ClassVar[int]
    ERROR_KIND_FIELD_NUMBER: _ClassVar[int]
    ERROR_ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    text: str
    data: bytes
    error_class: str
    error_kind: str
    error_arguments: _containers.RepeatedScalarFieldContainer[str]
    events: _containers.RepeatedCompositeFieldContainer[BuildEvent]
    def __init__(self, kind: _Optional[str] = ..., text: _Optional[str] = ..., data: _Optional[bytes] = ..., error_class: _Optional[str] = ..., error_kind: _Optional[str] = ..., error_arguments: _Optional[_Iterable[str]] = ..., events: _Optional[_Iterable[_Union[BuildEvent, _Mapping]]] = ...) -> None: ...

class StatsRequest(_message.Message):
    __slots__ = ("tasks",)
    TASKS_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tasks: _Optional[_Iterable[str]] = ...) -> None: ...

class StatsResponse(_message.Message):
    __slots__ = ("stats",)
    STATS_FIELD_NUMBER: _ClassVar[int]
    stats: _containers.RepeatedCompositeFieldContainer[_objects_pb2.ContainerStats]
    def __init__(self, stats: _Optional[_Iterable[_Union[_objects_pb2.ContainerStats, _Mapping]]] = ...) -> None: ...

class FiguresRequest(_message.Message):
    __slots__ = ("services",)
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    services: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, services: _Optional[_Iterable[str]] = ...) -> None: ...

class Use(_message.Message):
    __slots__ = ("id", "cpu", "memory", "cpu_hour", "memory_hour", "disk", "disk_size", "disk_hour")
    ID_FIELD_NUMBER: _ClassVar[int]
    CPU_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    CPU_HOUR_FIELD_NUMBER: _ClassVar[int]
    MEMORY_HOUR_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    DISK_SIZE_FIELD_NUMBER: _ClassVar[int]
    DISK_HOUR_FIELD_NUMBER: _ClassVar[int]
    id: str
    cpu: float
    memory: int
    cpu_hour: _containers.RepeatedScalarFieldContainer[float]
    memory_hour: _containers.RepeatedScalarFieldContainer[float]
    disk: int
    disk_size: int
    disk_hour: _containers.RepeatedScalarFieldContainer[float]
    def __init__(self, id: _Optional[str] = ..., cpu: _Optional[float] = ..., memory: _Optional[int] = ..., cpu_hour: _Optional[_Iterable[float]] = ..., memory_hour: _Optional[_Iterable[float]] = ..., disk: _Optional[int] = ..., disk_size: _Optional[int] = ..., disk_hour: _Optional[_Iterable[float]] = ...) -> None: ...

class FiguresResponse(_message.Message):
    __slots__ = ("nodes", "services", "tasks", "machines")
    NODES_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    MACHINES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[Use]
    services: _containers.RepeatedCompositeFieldContainer[Use]
    tasks: _containers.RepeatedCompositeFieldContainer[Use]
    machines: _containers.RepeatedCompositeFieldContainer[Use]
    def __init__(self, nodes: _Optional[_Iterable[_Union[Use, _Mapping]]] = ..., services: _Optional[_Iterable[_Union[Use, _Mapping]]] = ..., tasks: _Optional[_Iterable[_Union[Use, _Mapping]]] = ..., machines: _Optional[_Iterable[_Union[Use, _Mapping]]] = ...) -> None: ...

class FailuresRequest(_message.Message):
    __slots__ = ("service", "task")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    TASK_FIELD_NUMBER: _ClassVar[int]
    service: str
    task: str
    def __init__(self, service: _Optional[str] = ..., task: _Optional[str] = ...) -> None: ...

class FailuresResponse(_message.Message):
    __slots__ = ("tasks",)
    TASKS_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Task]
    def __init__(self, tasks: _Optional[_Iterable[_Union[_objects_pb2.Task, _Mapping]]] = ...) -> None: ...

class PastUsageRequest(_message.Message):
    __slots__ = ("id", "since")
    ID_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    id: str
    since: float
    def __init__(self, id: _Optional[str] = ..., since: _Optional[float] = ...) -> None: ...

class UsagePeriod(_message.Message):
    __slots__ = ("start", "end", "cpu", "cpu_peak", "memory", "memory_peak", "disk")
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    CPU_FIELD_NUMBER: _ClassVar[int]
    CPU_PEAK_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    MEMORY_PEAK_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    start: float
    end: float
    cpu: float
    cpu_peak: float
    memory: int
    memory_peak: int
    disk: int
    def __init__(self, start: _Optional[float] = ..., end: _Optional[float] = ..., cpu: _Optional[float] = ..., cpu_peak: _Optional[float] = ..., memory: _Optional[int] = ..., memory_peak: _Optional[int] = ..., disk: _Optional[int] = ...) -> None: ...

class PastUsageResponse(_message.Message):
    __slots__ = ("periods",)
    PERIODS_FIELD_NUMBER: _ClassVar[int]
    periods: _containers.RepeatedCompositeFieldContainer[UsagePeriod]
    def __init__(self, periods: _Optional[_Iterable[_Union[UsagePeriod, _Mapping]]] = ...) -> None: ...

class StoredEvents(_message.Message):
    __slots__ = ("events", "positions", "record_events", "record_positions")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    RECORD_EVENTS_FIELD_NUMBER: _ClassVar[int]
    RECORD_POSITIONS_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[EventMessage]
    positions: _containers.RepeatedScalarFieldContainer[int]
    record_events: _containers.RepeatedCompositeFieldContainer[EventMessage]
    record_positions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, events: _Optional[_Iterable[_Union[EventMessage, _Mapping]]] = ..., positions: _Optional[_Iterable[int]] = ..., record_events: _Optional[_Iterable[_Union[EventMessage, _Mapping]]] = ..., record_positions: _Optional[_Iterable[int]] = ...) -> None: ...

class StoredFailure(_message.Message):
    __slots__ = ("task", "lines")
    TASK_FIELD_NUMBER: _ClassVar[int]
    LINES_FIELD_NUMBER: _ClassVar[int]
    task: _objects_pb2.Task
    lines: _containers.RepeatedCompositeFieldContainer[LogMessage]
    def __init__(self, task: _Optional[_Union[_objects_pb2.Task, _Mapping]] = ..., lines: _Optional[_Iterable[_Union[LogMessage, _Mapping]]] = ...) -> None: ...

class Domain(_message.Message):
    __slots__ = ("host", "path", "service_id", "service", "stack", "tls", "state", "reasons", "tasks", "issuer", "not_before", "not_after", "renew_at", "attempt_failed", "requests", "errors", "latency", "traffic", "probing", "chosen_port", "dns_zone", "dns_addresses", "sign_in", "is_redirect")
    HOST_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    SERVICE_ID_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASONS_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_FIELD_NUMBER: _ClassVar[int]
    RENEW_AT_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FAILED_FIELD_NUMBER: _ClassVar[int]
    REQUESTS_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    LATENCY_FIELD_NUMBER: _ClassVar[int]
    TRAFFIC_FIELD_NUMBER: _ClassVar[int]
    PROBING_FIELD_NUMBER: _ClassVar[int]
    CHOSEN_PORT_FIELD_NUMBER: _ClassVar[int]
    DNS_ZONE_FIELD_NUMBER: _ClassVar[int]
    DNS_ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    SIGN_IN_FIELD_NUMBER: _ClassVar[int]
    IS_REDIRECT_FIELD_NUMBER: _ClassVar[int]
    host: str
    path: str
    service_id: str
    service: str
    stack: str
    tls: str
    state: str
    reasons: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    tasks: int
    issuer: str
    not_before: float
    not_after: float
    renew_at: float
    attempt_failed: bool
    requests: int
    errors: int
    latency: float
    traffic: _containers.RepeatedCompositeFieldContainer[_objects_pb2.RouteTraffic]
    probing: bool
    chosen_port: int
    dns_zone: str
    dns_addresses: _containers.RepeatedScalarFieldContainer[str]
    sign_in: _containers.RepeatedScalarFieldContainer[str]
    is_redirect: bool
    def __init__(self, host: _Optional[str] = ..., path: _Optional[str] = ..., service_id: _Optional[str] = ..., service: _Optional[str] = ..., stack: _Optional[str] = ..., tls: _Optional[str] = ..., state: _Optional[str] = ..., reasons: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., tasks: _Optional[int] = ..., issuer: _Optional[str] = ..., not_before: _Optional[float] = ..., not_after: _Optional[float] = ..., renew_at: _Optional[float] = ..., attempt_failed: _Optional[bool] = ..., requests: _Optional[int] = ..., errors: _Optional[int] = ..., latency: _Optional[float] = ..., traffic: _Optional[_Iterable[_Union[_objects_pb2.RouteTraffic, _Mapping]]] = ..., probing: _Optional[bool] = ..., chosen_port: _Optional[int] = ..., dns_zone: _Optional[str] = ..., dns_addresses: _Optional[_Iterable[str]] = ..., sign_in: _Optional[_Iterable[str]] = ..., is_redirect: _Optional[bool] = ...) -> None: ...

class DomainsResponse(_message.Message):
    __slots__ = ("domains",)
    DOMAINS_FIELD_NUMBER: _ClassVar[int]
    domains: _containers.RepeatedCompositeFieldContainer[Domain]
    def __init__(self, domains: _Optional[_Iterable[_Union[Domain, _Mapping]]] = ...) -> None: ...

class DomainCAResponse(_message.Message):
    __slots__ = ("root",)
    ROOT_FIELD_NUMBER: _ClassVar[int]
    root: str
    def __init__(self, root: _Optional[str] = ...) -> None: ...

class RenewCertificateRequest(_message.Message):
    __slots__ = ("host",)
    HOST_FIELD_NUMBER: _ClassVar[int]
    host: str
    def __init__(self, host: _Optional[str] = ...) -> None: ...

class MaintenanceRequest(_message.Message):
    __slots__ = ("stack", "action", "message")
    STACK_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    stack: str
    action: str
    message: str
    def __init__(self, stack: _Optional[str] = ..., action: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class MaintenanceResponse(_message.Message):
    __slots__ = ("is_on", "is_shown", "confirmed", "pending", "absent")
    IS_ON_FIELD_NUMBER: _ClassVar[int]
    IS_SHOWN_FIELD_NUMBER: _ClassVar[int]
    CONFIRMED_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    ABSENT_FIELD_NUMBER: _ClassVar[int]
    is_on: bool
    is_shown: bool
    confirmed: _containers.RepeatedScalarFieldContainer[str]
    pending: _containers.RepeatedScalarFieldContainer[str]
    absent: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, is_on: _Optional[bool] = ..., is_shown: _Optional[bool] = ..., confirmed: _Optional[_Iterable[str]] = ..., pending: _Optional[_Iterable[str]] = ..., absent: _Optional[_Iterable[str]] = ...) -> None: ...

class SetUpDnsRequest(_message.Message):
    __slots__ = ("settings", "secret_data", "allow_untested", "resume")
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    SECRET_DATA_FIELD_NUMBER: _ClassVar[int]
    ALLOW_UNTESTED_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    settings: _objects_pb2.DnsSettings
    secret_data: bytes
    allow_untested: bool
    resume: bool
    def __init__(self, settings: _Optional[_Union[_objects_pb2.DnsSettings, _Mapping]] = ..., secret_data: _Optional[bytes] = ..., allow_untested: _Optional[bool] = ..., resume: _Optional[bool] = ...) -> None: ...

class DnsResponse(_message.Message):
    __slots__ = ("settings", "addresses", "names", "now", "stopped")
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    NOW_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    settings: _objects_pb2.DnsSettings
    addresses: _containers.RepeatedCompositeFieldContainer[_objects_pb2.DnsAddress]
    names: _containers.RepeatedCompositeFieldContainer[_objects_pb2.DnsName]
    now: float
    stopped: _objects_pb2.Reason
    def __init__(self, settings: _Optional[_Union[_objects_pb2.DnsSettings, _Mapping]] = ..., addresses: _Optional[_Iterable[_Union[_objects_pb2.DnsAddress, _Mapping]]] = ..., names: _Optional[_Iterable[_Union[_objects_pb2.DnsName, _Mapping]]] = ..., now: _Optional[float] = ..., stopped: _Optional[_Union[_objects_pb2.Reason, _Mapping]] = ...) -> None: ...

class TakeOverDnsNameRequest(_message.Message):
    __slots__ = ("host",)
    HOST_FIELD_NUMBER: _ClassVar[int]
    host: str
    def __init__(self, host: _Optional[str] = ...) -> None: ...

class Withdrawal(_message.Message):
    __slots__ = ("pending", "seconds", "error")
    PENDING_FIELD_NUMBER: _ClassVar[int]
    SECONDS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    pending: bool
    seconds: float
    error: str
    def __init__(self, pending: _Optional[bool] = ..., seconds: _Optional[float] = ..., error: _Optional[str] = ...) -> None: ...

class PlannedRecords(_message.Message):
    __slots__ = ("host", "addresses", "action", "problem")
    HOST_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    host: str
    addresses: _containers.RepeatedScalarFieldContainer[str]
    action: str
    problem: str
    def __init__(self, host: _Optional[str] = ..., addresses: _Optional[_Iterable[str]] = ..., action: _Optional[str] = ..., problem: _Optional[str] = ...) -> None: ...

class RebootNodesRequest(_message.Message):
    __slots__ = ("node_ids", "cancel", "accepted_risks")
    NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    node_ids: _containers.RepeatedScalarFieldContainer[str]
    cancel: bool
    accepted_risks: _objects_pb2.StringList
    def __init__(self, node_ids: _Optional[_Iterable[str]] = ..., cancel: _Optional[bool] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ...) -> None: ...

class RefillRequest(_message.Message):
    __slots__ = ("action", "id", "service", "volumes", "paused", "spec", "upgraded_from", "is_revert", "accepted_risks", "stack", "fills_first", "code", "cause", "node", "labels", "job", "source_stack")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ACTION_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    UPGRADED_FROM_FIELD_NUMBER: _ClassVar[int]
    IS_REVERT_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    STACK_FIELD_NUMBER: _ClassVar[int]
    FILLS_FIRST_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    SOURCE_STACK_FIELD_NUMBER: _ClassVar[int]
    action: str
    id: str
    service: str
    volumes: _containers.RepeatedScalarFieldContainer[str]
    paused: _containers.RepeatedScalarFieldContainer[str]
    spec: _objects_pb2.ServiceSpec
    upgraded_from: _objects_pb2.ServiceSpec
    is_revert: bool
    accepted_risks: _containers.RepeatedScalarFieldContainer[str]
    stack: str
    fills_first: bool
    code: RestoredCode
    cause: str
    node: str
    labels: _containers.ScalarMap[str, str]
    job: _objects_pb2.ServiceSpec
    source_stack: str
    def __init__(self, action: _Optional[str] = ..., id: _Optional[str] = ..., service: _Optional[str] = ..., volumes: _Optional[_Iterable[str]] = ..., paused: _Optional[_Iterable[str]] = ..., spec: _Optional[_Union[_objects_pb2.ServiceSpec, _Mapping]] = ..., upgraded_from: _Optional[_Union[_objects_pb2.ServiceSpec, _Mapping]] = ..., is_revert: _Optional[bool] = ..., accepted_risks: _Optional[_Iterable[str]] = ..., stack: _Optional[str] = ..., fills_first: _Optional[bool] = ..., code: _Optional[_Union[RestoredCode, _Mapping]] = ..., cause: _Optional[str] = ..., node: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., job: _Optional[_Union[_objects_pb2.ServiceSpec, _Mapping]] = ..., source_stack: _Optional[str] = ...) -> None: ...

class RefillResponse(_message.Message):
    __slots__ = ("volumes", "risks")
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    RISKS_FIELD_NUMBER: _ClassVar[int]
    volumes: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Volume]
    risks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    def __init__(self, volumes: _Optional[_Iterable[_Union[_objects_pb2.Volume, _Mapping]]] = ..., risks: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ...) -> None: ...

class SessionRequest(_message.Message):
    __slots__ = ("description", "session_id", "data_path_addr", "addr", "join_addr", "api_addr", "going_down", "running_tasks", "boot_id", "clone", "moved_to", "local_addrs")
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    DATA_PATH_ADDR_FIELD_NUMBER: _ClassVar[int]
    ADDR_FIELD_NUMBER: _ClassVar[int]
    JOIN_ADDR_FIELD_NUMBER: _ClassVar[int]
    API_ADDR_FIELD_NUMBER: _ClassVar[int]
    GOING_DOWN_FIELD_NUMBER: _ClassVar[int]
    RUNNING_TASKS_FIELD_NUMBER: _ClassVar[int]
    BOOT_ID_FIELD_NUMBER: _ClassVar[int]
    CLONE_FIELD_NUMBER: _ClassVar[int]
    MOVED_TO_FIELD_NUMBER: _ClassVar[int]
    LOCAL_ADDRS_FIELD_NUMBER: _ClassVar[int]
    description: _objects_pb2.NodeDescription
    session_id: str
    data_path_addr: str
    addr: str
    join_addr: str
    api_addr: str
    going_down: bool
    running_tasks: _containers.RepeatedScalarFieldContainer[str]
    boot_id: str
    clone: bool
    moved_to: str
    local_addrs: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, description: _Optional[_Union[_objects_pb2.NodeDescription, _Mapping]] = ..., session_id: _Optional[str] = ..., data_path_addr: _Optional[str] = ..., addr: _Optional[str] = ..., join_addr: _Optional[str] = ..., api_addr: _Optional[str] = ..., going_down: _Optional[bool] = ..., running_tasks: _Optional[_Iterable[str]] = ..., boot_id: _Optional[str] = ..., clone: _Optional[bool] = ..., moved_to: _Optional[str] = ..., local_addrs: _Optional[_Iterable[str]] = ...) -> None: ...

class ManagerHosts(_message.Message):
    __slots__ = ("api", "hosts")
    API_FIELD_NUMBER: _ClassVar[int]
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    api: str
    hosts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, api: _Optional[str] = ..., hosts: _Optional[_Iterable[str]] = ...) -> None: ...

class SessionMessage(_message.Message):
    __slots__ = ("session_id", "node", "managers", "heartbeat_period", "data_path_port", "root_ca", "manager_hosts")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    MANAGERS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_PERIOD_FIELD_NUMBER: _ClassVar[int]
    DATA_PATH_PORT_FIELD_NUMBER: _ClassVar[int]
    ROOT_CA_FIELD_NUMBER: _ClassVar[int]
    MANAGER_HOSTS_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    node: _objects_pb2.Node
    managers: _containers.RepeatedScalarFieldContainer[str]
    heartbeat_period: float
    data_path_port: int
    root_ca: str
    manager_hosts: _containers.RepeatedCompositeFieldContainer[ManagerHosts]
    def __init__(self, session_id: _Optional[str] = ..., node: _Optional[_Union[_objects_pb2.Node, _Mapping]] = ..., managers: _Optional[_Iterable[str]] = ..., heartbeat_period: _Optional[float] = ..., data_path_port: _Optional[int] = ..., root_ca: _Optional[str] = ..., manager_hosts: _Optional[_Iterable[_Union[ManagerHosts, _Mapping]]] = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ("session_id", "restarting")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    RESTARTING_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    restarting: bool
    def __init__(self, session_id: _Optional[str] = ..., restarting: _Optional[bool] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ("period", "now")
    PERIOD_FIELD_NUMBER: _ClassVar[int]
    NOW_FIELD_NUMBER: _ClassVar[int]
    period: float
    now: float
    def __init__(self, period: _Optional[float] = ..., now: _Optional[float] = ...) -> None: ...

class AssignmentsRequest(_message.Message):
    __slots__ = ("session_id",)
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    def __init__(self, session_id: _Optional[str] = ...) -> None: ...

class MachineStats(_message.Message):
    __slots__ = ("cpu_share", "memory", "disk", "disk_size")
    CPU_SHARE_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    DISK_FIELD_NUMBER: _ClassVar[int]
    DISK_SIZE_FIELD_NUMBER: _ClassVar[int]
    cpu_share: float
    memory: int
    disk: int
    disk_size: int
    def __init__(self, cpu_share: _Optional[float] = ..., memory: _Optional[int] = ..., disk: _Optional[int] = ..., disk_size: _Optional[int] = ...) -> None: ...

class UpdateStatusRequest(_message.Message):
    __slots__ = ("session_id", "updates", "stats", "applied", "description", "machine", "proxy", "paths")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    UPDATES_FIELD_NUMBER: _ClassVar[int]
    STATS_FIELD_NUMBER: _ClassVar[int]
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    MACHINE_FIELD_NUMBER: _ClassVar[int]
    PROXY_FIELD_NUMBER: _ClassVar[int]
    PATHS_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    updates: _containers.RepeatedCompositeFieldContainer[_objects_pb2.TaskStatusUpdate]
    stats: _containers.RepeatedCompositeFieldContainer[_objects_pb2.ContainerStats]
    applied: int
    description: _objects_pb2.NodeDescription
    machine: MachineStats
    proxy: _objects_pb2.ProxyReport
    paths: _objects_pb2.PathReport
    def __init__(self, session_id: _Optional[str] = ..., updates: _Optional[_Iterable[_Union[_objects_pb2.TaskStatusUpdate, _Mapping]]] = ..., stats: _Optional[_Iterable[_Union[_objects_pb2.ContainerStats, _Mapping]]] = ..., applied: _Optional[int] = ..., description: _Optional[_Union[_objects_pb2.NodeDescription, _Mapping]] = ..., machine: _Optional[_Union[MachineStats, _Mapping]] = ..., proxy: _Optional[_Union[_objects_pb2.ProxyReport, _Mapping]] = ..., paths: _Optional[_Union[_objects_pb2.PathReport, _Mapping]] = ...) -> None: ...

class ListenRequest(_message.Message):
    __slots__ = ("session_id",)
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    def __init__(self, session_id: _Optional[str] = ...) -> None: ...

class Demand(_message.Message):
    __slots__ = ("id", "logs", "exec", "command")
    ID_FIELD_NUMBER: _ClassVar[int]
    LOGS_FIELD_NUMBER: _ClassVar[int]
    EXEC_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    id: str
    logs: LogsRequest
    exec: ExecStart
    command: NodeCommand
    def __init__(self, id: _Optional[str] = ..., logs: _Optional[_Union[LogsRequest, _Mapping]] = ..., exec: _Optional[_Union[ExecStart, _Mapping]] = ..., command: _Optional[_Union[NodeCommand, _Mapping]] = ...) -> None: ...

class AnswerMessage(_message.Message):
    __slots__ = ("demand_id", "log", "exec", "reply")
    DEMAND_ID_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    EXEC_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    demand_id: str
    log: LogMessage
    exec: ExecOutputMessage
    reply: NodeReply
    def __init__(self, demand_id: _Optional[str] = ..., log: _Optional[_Union[LogMessage, _Mapping]] = ..., exec: _Optional[_Union[ExecOutputMessage, _Mapping]] = ..., reply: _Optional[_Union[NodeReply, _Mapping]] = ...) -> None: ...

class AnswerInput(_message.Message):
    __slots__ = ("exec", "command")
    EXEC_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    exec: ExecInputMessage
    command: NodeCommand
    def __init__(self, exec: _Optional[_Union[ExecInputMessage, _Mapping]] = ..., command: _Optional[_Union[NodeCommand, _Mapping]] = ...) -> None: ...

class FetchImageRequest(_message.Message):
    __slots__ = ("session_id", "reference", "have", "token")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    HAVE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    reference: str
    have: _containers.RepeatedScalarFieldContainer[str]
    token: str
    def __init__(self, session_id: _Optional[str] = ..., reference: _Optional[str] = ..., have: _Optional[_Iterable[str]] = ..., token: _Optional[str] = ...) -> None: ...

class ImagePiece(_message.Message):
    __slots__ = ("file", "data")
    FILE_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    file: str
    data: bytes
    def __init__(self, file: _Optional[str] = ..., data: _Optional[bytes] = ...) -> None: ...

class SocketPiece(_message.Message):
    __slots__ = ("data", "task_id")
    DATA_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    task_id: str
    def __init__(self, data: _Optional[bytes] = ..., task_id: _Optional[str] = ...) -> None: ...

class HeldVolume(_message.Message):
    __slots__ = ("name", "title", "services", "replica_on", "home_lost", "moving", "move_to", "move_phase", "move_error", "staying_tasks")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    REPLICA_ON_FIELD_NUMBER: _ClassVar[int]
    HOME_LOST_FIELD_NUMBER: _ClassVar[int]
    MOVING_FIELD_NUMBER: _ClassVar[int]
    MOVE_TO_FIELD_NUMBER: _ClassVar[int]
    MOVE_PHASE_FIELD_NUMBER: _ClassVar[int]
    MOVE_ERROR_FIELD_NUMBER: _ClassVar[int]
    STAYING_TASKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    title: str
    services: _containers.RepeatedScalarFieldContainer[str]
    replica_on: str
    home_lost: bool
    moving: bool
    move_to: str
    move_phase: str
    move_error: str
    staying_tasks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., title: _Optional[str] = ..., services: _Optional[_Iterable[str]] = ..., replica_on: _Optional[str] = ..., home_lost: _Optional[bool] = ..., moving: _Optional[bool] = ..., move_to: _Optional[str] = ..., move_phase: _Optional[str] = ..., move_error: _Optional[str] = ..., staying_tasks: _Optional[_Iterable[str]] = ...) -> None: ...

class HeldVolumesResponse(_message.Message):
    __slots__ = ("volumes", "hostname", "drained", "last_node", "left_data")
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    HOSTNAME_FIELD_NUMBER: _ClassVar[int]
    DRAINED_FIELD_NUMBER: _ClassVar[int]
    LAST_NODE_FIELD_NUMBER: _ClassVar[int]
    LEFT_DATA_FIELD_NUMBER: _ClassVar[int]
    volumes: _containers.RepeatedCompositeFieldContainer[HeldVolume]
    hostname: str
    drained: bool
    last_node: bool
    left_data: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, volumes: _Optional[_Iterable[_Union[HeldVolume, _Mapping]]] = ..., hostname: _Optional[str] = ..., drained: _Optional[bool] = ..., last_node: _Optional[bool] = ..., left_data: _Optional[_Iterable[str]] = ...) -> None: ...

class RootCAResponse(_message.Message):
    __slots__ = ("cert",)
    CERT_FIELD_NUMBER: _ClassVar[int]
    cert: str
    def __init__(self, cert: _Optional[str] = ...) -> None: ...

class IssueRequest(_message.Message):
    __slots__ = ("csr", "token", "availability", "addr", "etcd_version", "addr_is_fixed", "external_addr", "callback_port", "manager_id", "manager_addr", "lacks_wireguard")
    CSR_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    AVAILABILITY_FIELD_NUMBER: _ClassVar[int]
    ADDR_FIELD_NUMBER: _ClassVar[int]
    ETCD_VERSION_FIELD_NUMBER: _ClassVar[int]
    ADDR_IS_FIXED_FIELD_NUMBER: _ClassVar[int]
    EXTERNAL_ADDR_FIELD_NUMBER: _ClassVar[int]
    CALLBACK_PORT_FIELD_NUMBER: _ClassVar[int]
    MANAGER_ID_FIELD_NUMBER: _ClassVar[int]
    MANAGER_ADDR_FIELD_NUMBER: _ClassVar[int]
    LACKS_WIREGUARD_FIELD_NUMBER: _ClassVar[int]
    csr: str
    token: str
    availability: str
    addr: str
    etcd_version: str
    addr_is_fixed: bool
    external_addr: str
    callback_port: int
    manager_id: str
    manager_addr: str
    lacks_wireguard: bool
    def __init__(self, csr: _Optional[str] = ..., token: _Optional[str] = ..., availability: _Optional[str] = ..., addr: _Optional[str] = ..., etcd_version: _Optional[str] = ..., addr_is_fixed: _Optional[bool] = ..., external_addr: _Optional[str] = ..., callback_port: _Optional[int] = ..., manager_id: _Optional[str] = ..., manager_addr: _Optional[str] = ..., lacks_wireguard: _Optional[bool] = ...) -> None: ...

class IssueResponse(_message.Message):
    __slots__ = ("node_id", "cert", "role", "managers", "cluster_id", "data_path_port", "manager_hosts", "addr")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CERT_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    MANAGERS_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    DATA_PATH_PORT_FIELD_NUMBER: _ClassVar[int]
    MANAGER_HOSTS_FIELD_NUMBER: _ClassVar[int]
    ADDR_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    cert: str
    role: str
    managers: _containers.RepeatedScalarFieldContainer[str]
    cluster_id: str
    data_path_port: int
    manager_hosts: _containers.RepeatedCompositeFieldContainer[ManagerHosts]
    addr: str
    def __init__(self, node_id: _Optional[str] = ..., cert: _Optional[str] = ..., role: _Optional[str] = ..., managers: _Optional[_Iterable[str]] = ..., cluster_id: _Optional[str] = ..., data_path_port: _Optional[int] = ..., manager_hosts: _Optional[_Iterable[_Union[ManagerHosts, _Mapping]]] = ..., addr: _Optional[str] = ...) -> None: ...

class RenewRequest(_message.Message):
    __slots__ = ("csr",)
    CSR_FIELD_NUMBER: _ClassVar[int]
    csr: str
    def __init__(self, csr: _Optional[str] = ...) -> None: ...

class JoinRaftRequest(_message.Message):
    __slots__ = ("peer_url", "member_id", "join_addr", "api_addr", "etcd_version", "schema_version")
    PEER_URL_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    JOIN_ADDR_FIELD_NUMBER: _ClassVar[int]
    API_ADDR_FIELD_NUMBER: _ClassVar[int]
    ETCD_VERSION_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    peer_url: str
    member_id: str
    join_addr: str
    api_addr: str
    etcd_version: str
    schema_version: int
    def __init__(self, peer_url: _Optional[str] = ..., member_id: _Optional[str] = ..., join_addr: _Optional[str] = ..., api_addr: _Optional[str] = ..., etcd_version: _Optional[str] = ..., schema_version: _Optional[int] = ...) -> None: ...

class RaftMember(_message.Message):
    __slots__ = ("name", "peer_url")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PEER_URL_FIELD_NUMBER: _ClassVar[int]
    name: str
    peer_url: str
    def __init__(self, name: _Optional[str] = ..., peer_url: _Optional[str] = ...) -> None: ...

class JoinRaftResponse(_message.Message):
    __slots__ = ("member_id", "members", "seal_keys")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    SEAL_KEYS_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    members: _containers.RepeatedCompositeFieldContainer[RaftMember]
    seal_keys: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, member_id: _Optional[str] = ..., members: _Optional[_Iterable[_Union[RaftMember, _Mapping]]] = ..., seal_keys: _Optional[_Iterable[bytes]] = ...) -> None: ...

class UnlockRequest(_message.Message):
    __slots__ = ("key",)
    KEY_FIELD_NUMBER: _ClassVar[int]
    key: str
    def __init__(self, key: _Optional[str] = ...) -> None: ...

class SealKeysResponse(_message.Message):
    __slots__ = ("keys",)
    KEYS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, keys: _Optional[_Iterable[bytes]] = ...) -> None: ...

class BundleChunk(_message.Message):
    __slots__ = ("id", "data")
    ID_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    id: str
    data: bytes
    def __init__(self, id: _Optional[str] = ..., data: _Optional[bytes] = ...) -> None: ...

class UploadBundleRequest(_message.Message):
    __slots__ = ("stack", "manifest", "chunks", "dry_run")
    STACK_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    stack: str
    manifest: _containers.RepeatedScalarFieldContainer[str]
    chunks: _containers.RepeatedCompositeFieldContainer[BundleChunk]
    dry_run: bool
    def __init__(self, stack: _Optional[str] = ..., manifest: _Optional[_Iterable[str]] = ..., chunks: _Optional[_Iterable[_Union[BundleChunk, _Mapping]]] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class UploadBundleResponse(_message.Message):
    __slots__ = ("chunks",)
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    chunks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.ChunkSummary]
    def __init__(self, chunks: _Optional[_Iterable[_Union[_objects_pb2.ChunkSummary, _Mapping]]] = ...) -> None: ...

class FetchBundleRequest(_message.Message):
    __slots__ = ("bundle", "chunks")
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    bundle: str
    chunks: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, bundle: _Optional[str] = ..., chunks: _Optional[_Iterable[str]] = ...) -> None: ...

class FetchBundleResponse(_message.Message):
    __slots__ = ("stack", "manifest", "chunks")
    STACK_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    stack: str
    manifest: _containers.RepeatedScalarFieldContainer[str]
    chunks: _containers.RepeatedCompositeFieldContainer[BundleChunk]
    def __init__(self, stack: _Optional[str] = ..., manifest: _Optional[_Iterable[str]] = ..., chunks: _Optional[_Iterable[_Union[BundleChunk, _Mapping]]] = ...) -> None: ...

class SetUpBackupsRequest(_message.Message):
    __slots__ = ("to", "secret", "secret_data", "schedule", "new_repository", "accepted_risks", "ends_point_in_time")
    TO_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    SECRET_DATA_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    NEW_REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_RISKS_FIELD_NUMBER: _ClassVar[int]
    ENDS_POINT_IN_TIME_FIELD_NUMBER: _ClassVar[int]
    to: str
    secret: str
    secret_data: bytes
    schedule: _objects_pb2.DataBackupSpec
    new_repository: bool
    accepted_risks: _objects_pb2.StringList
    ends_point_in_time: bool
    def __init__(self, to: _Optional[str] = ..., secret: _Optional[str] = ..., secret_data: _Optional[bytes] = ..., schedule: _Optional[_Union[_objects_pb2.DataBackupSpec, _Mapping]] = ..., new_repository: _Optional[bool] = ..., accepted_risks: _Optional[_Union[_objects_pb2.StringList, _Mapping]] = ..., ends_point_in_time: _Optional[bool] = ...) -> None: ...

class SetUpBackupsResponse(_message.Message):
    __slots__ = ("secret", "schedule", "warnings", "risks")
    SECRET_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    RISKS_FIELD_NUMBER: _ClassVar[int]
    secret: str
    schedule: _objects_pb2.DataBackupSpec
    warnings: _containers.RepeatedScalarFieldContainer[str]
    risks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    def __init__(self, secret: _Optional[str] = ..., schedule: _Optional[_Union[_objects_pb2.DataBackupSpec, _Mapping]] = ..., warnings: _Optional[_Iterable[str]] = ..., risks: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ...) -> None: ...

class PreviewRequest(_message.Message):
    __slots__ = ("stack", "name", "settings", "dry_run")
    STACK_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    stack: str
    name: str
    settings: _objects_pb2.PreviewSettings
    dry_run: bool
    def __init__(self, stack: _Optional[str] = ..., name: _Optional[str] = ..., settings: _Optional[_Union[_objects_pb2.PreviewSettings, _Mapping]] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class PreviewsResponse(_message.Message):
    __slots__ = ("stacks",)
    STACKS_FIELD_NUMBER: _ClassVar[int]
    stacks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.StackPreviews]
    def __init__(self, stacks: _Optional[_Iterable[_Union[_objects_pb2.StackPreviews, _Mapping]]] = ...) -> None: ...

class AllowInPreviewsRequest(_message.Message):
    __slots__ = ("stack", "kind", "name", "revoke")
    STACK_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    REVOKE_FIELD_NUMBER: _ClassVar[int]
    stack: str
    kind: str
    name: str
    revoke: bool
    def __init__(self, stack: _Optional[str] = ..., kind: _Optional[str] = ..., name: _Optional[str] = ..., revoke: _Optional[bool] = ...) -> None: ...

class MomentsRequest(_message.Message):
    __slots__ = ("stack", "only_recorded")
    STACK_FIELD_NUMBER: _ClassVar[int]
    ONLY_RECORDED_FIELD_NUMBER: _ClassVar[int]
    stack: str
    only_recorded: bool
    def __init__(self, stack: _Optional[str] = ..., only_recorded: _Optional[bool] = ...) -> None: ...

class LogBase(_message.Message):
    __slots__ = ("snapshot", "at")
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    snapshot: str
    at: float
    def __init__(self, snapshot: _Optional[str] = ..., at: _Optional[float] = ...) -> None: ...

class LogRange(_message.Message):
    __slots__ = ("volume", "start", "end", "generation", "bases")
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    BASES_FIELD_NUMBER: _ClassVar[int]
    volume: str
    start: float
    end: float
    generation: str
    bases: _containers.RepeatedCompositeFieldContainer[LogBase]
    def __init__(self, volume: _Optional[str] = ..., start: _Optional[float] = ..., end: _Optional[float] = ..., generation: _Optional[str] = ..., bases: _Optional[_Iterable[_Union[LogBase, _Mapping]]] = ...) -> None: ...

class MomentsResponse(_message.Message):
    __slots__ = ("moments", "ranges", "uncovered", "warnings")
    MOMENTS_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    UNCOVERED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    moments: _containers.RepeatedCompositeFieldContainer[_objects_pb2.StackMoment]
    ranges: _containers.RepeatedCompositeFieldContainer[LogRange]
    uncovered: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Omission]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, moments: _Optional[_Iterable[_Union[_objects_pb2.StackMoment, _Mapping]]] = ..., ranges: _Optional[_Iterable[_Union[LogRange, _Mapping]]] = ..., uncovered: _Optional[_Iterable[_Union[_objects_pb2.Omission, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class PlanRestoreRequest(_message.Message):
    __slots__ = ("stack", "goal", "at", "moment", "revision")
    STACK_FIELD_NUMBER: _ClassVar[int]
    GOAL_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    MOMENT_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    stack: str
    goal: str
    at: float
    moment: str
    revision: int
    def __init__(self, stack: _Optional[str] = ..., goal: _Optional[str] = ..., at: _Optional[float] = ..., moment: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class RestoredCode(_message.Message):
    __slots__ = ("stack", "at", "revision", "definition", "older_files")
    STACK_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    OLDER_FILES_FIELD_NUMBER: _ClassVar[int]
    stack: str
    at: float
    revision: int
    definition: str
    older_files: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, stack: _Optional[str] = ..., at: _Optional[float] = ..., revision: _Optional[int] = ..., definition: _Optional[str] = ..., older_files: _Optional[_Iterable[str]] = ...) -> None: ...

class RestoredVolume(_message.Message):
    __slots__ = ("name", "at", "kind", "snapshot", "kept", "has_database", "log_of", "is_too_old", "title", "new_node", "database")
    NAME_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    HAS_DATABASE_FIELD_NUMBER: _ClassVar[int]
    LOG_OF_FIELD_NUMBER: _ClassVar[int]
    IS_TOO_OLD_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    NEW_NODE_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    name: str
    at: float
    kind: str
    snapshot: str
    kept: str
    has_database: bool
    log_of: str
    is_too_old: bool
    title: str
    new_node: str
    database: _objects_pb2.ServiceSpec
    def __init__(self, name: _Optional[str] = ..., at: _Optional[float] = ..., kind: _Optional[str] = ..., snapshot: _Optional[str] = ..., kept: _Optional[str] = ..., has_database: _Optional[bool] = ..., log_of: _Optional[str] = ..., is_too_old: _Optional[bool] = ..., title: _Optional[str] = ..., new_node: _Optional[str] = ..., database: _Optional[_Union[_objects_pb2.ServiceSpec, _Mapping]] = ...) -> None: ...

class StayingData(_message.Message):
    __slots__ = ("title", "cause")
    TITLE_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    title: str
    cause: str
    def __init__(self, title: _Optional[str] = ..., cause: _Optional[str] = ...) -> None: ...

class RestorePlan(_message.Message):
    __slots__ = ("code", "kind", "cause", "changes", "volumes", "staying", "paused", "images", "warnings")
    CODE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    STAYING_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    code: RestoredCode
    kind: str
    cause: str
    changes: _containers.RepeatedScalarFieldContainer[str]
    volumes: _containers.RepeatedCompositeFieldContainer[RestoredVolume]
    staying: _containers.RepeatedCompositeFieldContainer[StayingData]
    paused: _containers.RepeatedScalarFieldContainer[str]
    images: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, code: _Optional[_Union[RestoredCode, _Mapping]] = ..., kind: _Optional[str] = ..., cause: _Optional[str] = ..., changes: _Optional[_Iterable[str]] = ..., volumes: _Optional[_Iterable[_Union[RestoredVolume, _Mapping]]] = ..., staying: _Optional[_Iterable[_Union[StayingData, _Mapping]]] = ..., paused: _Optional[_Iterable[str]] = ..., images: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class DownloadRequest(_message.Message):
    __slots__ = ("code", "volume", "snapshot", "scratch")
    CODE_FIELD_NUMBER: _ClassVar[int]
    VOLUME_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    SCRATCH_FIELD_NUMBER: _ClassVar[int]
    code: RestoredCode
    volume: str
    snapshot: str
    scratch: str
    def __init__(self, code: _Optional[_Union[RestoredCode, _Mapping]] = ..., volume: _Optional[str] = ..., snapshot: _Optional[str] = ..., scratch: _Optional[str] = ...) -> None: ...

class DownloadProgress(_message.Message):
    __slots__ = ("done", "total")
    DONE_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    done: int
    total: int
    def __init__(self, done: _Optional[int] = ..., total: _Optional[int] = ...) -> None: ...

class PlanRefreshRequest(_message.Message):
    __slots__ = ("stack", "source", "at")
    STACK_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    stack: str
    source: str
    at: float
    def __init__(self, stack: _Optional[str] = ..., source: _Optional[str] = ..., at: _Optional[float] = ...) -> None: ...

class CopiedDatabase(_message.Message):
    __slots__ = ("service", "source_service", "content")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    SOURCE_SERVICE_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    service: str
    source_service: str
    content: _objects_pb2.MountContent
    def __init__(self, service: _Optional[str] = ..., source_service: _Optional[str] = ..., content: _Optional[_Union[_objects_pb2.MountContent, _Mapping]] = ...) -> None: ...

class RefreshedVolume(_message.Message):
    __slots__ = ("name", "title", "source", "database")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    DATABASE_FIELD_NUMBER: _ClassVar[int]
    name: str
    title: str
    source: RestoredVolume
    database: CopiedDatabase
    def __init__(self, name: _Optional[str] = ..., title: _Optional[str] = ..., source: _Optional[_Union[RestoredVolume, _Mapping]] = ..., database: _Optional[_Union[CopiedDatabase, _Mapping]] = ...) -> None: ...

class UnmatchedData(_message.Message):
    __slots__ = ("title", "cause")
    TITLE_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    title: str
    cause: str
    def __init__(self, title: _Optional[str] = ..., cause: _Optional[str] = ...) -> None: ...

class RefreshPlan(_message.Message):
    __slots__ = ("stack", "source", "past", "volumes", "unmatched", "stopped", "migrating", "jobs", "warnings")
    STACK_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    PAST_FIELD_NUMBER: _ClassVar[int]
    VOLUMES_FIELD_NUMBER: _ClassVar[int]
    UNMATCHED_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    MIGRATING_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    stack: str
    source: str
    past: RestorePlan
    volumes: _containers.RepeatedCompositeFieldContainer[RefreshedVolume]
    unmatched: _containers.RepeatedCompositeFieldContainer[UnmatchedData]
    stopped: _containers.RepeatedScalarFieldContainer[str]
    migrating: _containers.RepeatedScalarFieldContainer[str]
    jobs: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, stack: _Optional[str] = ..., source: _Optional[str] = ..., past: _Optional[_Union[RestorePlan, _Mapping]] = ..., volumes: _Optional[_Iterable[_Union[RefreshedVolume, _Mapping]]] = ..., unmatched: _Optional[_Iterable[_Union[UnmatchedData, _Mapping]]] = ..., stopped: _Optional[_Iterable[str]] = ..., migrating: _Optional[_Iterable[str]] = ..., jobs: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class CopyVolumesRequest(_message.Message):
    __slots__ = ("scratch",)
    class ScratchEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SCRATCH_FIELD_NUMBER: _ClassVar[int]
    scratch: _containers.ScalarMap[str, str]
    def __init__(self, scratch: _Optional[_Mapping[str, str]] = ...) -> None: ...

class WriteBox(_message.Message):
    __slots__ = ("create", "update", "remove", "deploy", "remove_stack", "rollback_stack", "change_variables", "reboot_nodes", "set_up_backups", "save_user", "remove_user", "refill", "node_command", "remove_channel", "change_git", "renew_certificate", "cancel_release", "rotate_tokens")
    CREATE_FIELD_NUMBER: _ClassVar[int]
    UPDATE_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    DEPLOY_FIELD_NUMBER: _ClassVar[int]
    REMOVE_STACK_FIELD_NUMBER: _ClassVar[int]
    ROLLBACK_STACK_FIELD_NUMBER: _ClassVar[int]
    CHANGE_VARIABLES_FIELD_NUMBER: _ClassVar[int]
    REBOOT_NODES_FIELD_NUMBER: _ClassVar[int]
    SET_UP_BACKUPS_FIELD_NUMBER: _ClassVar[int]
    SAVE_USER_FIELD_NUMBER: _ClassVar[int]
    REMOVE_USER_FIELD_NUMBER: _ClassVar[int]
    REFILL_FIELD_NUMBER: _ClassVar[int]
    NODE_COMMAND_FIELD_NUMBER: _ClassVar[int]
    REMOVE_CHANNEL_FIELD_NUMBER: _ClassVar[int]
    CHANGE_GIT_FIELD_NUMBER: _ClassVar[int]
    RENEW_CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    CANCEL_RELEASE_FIELD_NUMBER: _ClassVar[int]
    ROTATE_TOKENS_FIELD_NUMBER: _ClassVar[int]
    create: CreateRequest
    update: UpdateRequest
    remove: RemoveRequest
    deploy: DeployRequest
    remove_stack: RemoveStackRequest
    rollback_stack: RollbackStackRequest
    change_variables: ChangeVariablesRequest
    reboot_nodes: RebootNodesRequest
    set_up_backups: SetUpBackupsRequest
    save_user: SaveUserRequest
    remove_user: RemoveUserRequest
    refill: RefillRequest
    node_command: NodeCommand
    remove_channel: ChannelRequest
    change_git: ChangeGitRequest
    renew_certificate: RenewCertificateRequest
    cancel_release: CancelReleaseRequest
    rotate_tokens: RotateRequest
    def __init__(self, create: _Optional[_Union[CreateRequest, _Mapping]] = ..., update: _Optional[_Union[UpdateRequest, _Mapping]] = ..., remove: _Optional[_Union[RemoveRequest, _Mapping]] = ..., deploy: _Optional[_Union[DeployRequest, _Mapping]] = ..., remove_stack: _Optional[_Union[RemoveStackRequest, _Mapping]] = ..., rollback_stack: _Optional[_Union[RollbackStackRequest, _Mapping]] = ..., change_variables: _Optional[_Union[ChangeVariablesRequest, _Mapping]] = ..., reboot_nodes: _Optional[_Union[RebootNodesRequest, _Mapping]] = ..., set_up_backups: _Optional[_Union[SetUpBackupsRequest, _Mapping]] = ..., save_user: _Optional[_Union[SaveUserRequest, _Mapping]] = ..., remove_user: _Optional[_Union[RemoveUserRequest, _Mapping]] = ..., refill: _Optional[_Union[RefillRequest, _Mapping]] = ..., node_command: _Optional[_Union[NodeCommand, _Mapping]] = ..., remove_channel: _Optional[_Union[ChannelRequest, _Mapping]] = ..., change_git: _Optional[_Union[ChangeGitRequest, _Mapping]] = ..., renew_certificate: _Optional[_Union[RenewCertificateRequest, _Mapping]] = ..., cancel_release: _Optional[_Union[CancelReleaseRequest, _Mapping]] = ..., rotate_tokens: _Optional[_Union[RotateRequest, _Mapping]] = ...) -> None: ...

class CheckRisksRequest(_message.Message):
    __slots__ = ("writes", "plan")
    WRITES_FIELD_NUMBER: _ClassVar[int]
    PLAN_FIELD_NUMBER: _ClassVar[int]
    writes: _containers.RepeatedCompositeFieldContainer[WriteBox]
    plan: bool
    def __init__(self, writes: _Optional[_Iterable[_Union[WriteBox, _Mapping]]] = ..., plan: _Optional[bool] = ...) -> None: ...

class Effect(_message.Message):
    __slots__ = ("kind", "text")
    KIND_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    text: str
    def __init__(self, kind: _Optional[str] = ..., text: _Optional[str] = ...) -> None: ...

class RisksResponse(_message.Message):
    __slots__ = ("risks", "effects")
    RISKS_FIELD_NUMBER: _ClassVar[int]
    EFFECTS_FIELD_NUMBER: _ClassVar[int]
    risks: _containers.RepeatedCompositeFieldContainer[_objects_pb2.Reason]
    effects: _containers.RepeatedCompositeFieldContainer[Effect]
    def __init__(self, risks: _Optional[_Iterable[_Union[_objects_pb2.Reason, _Mapping]]] = ..., effects: _Optional[_Iterable[_Union[Effect, _Mapping]]] = ...) -> None: ...

class ConfirmRoutesResponse(_message.Message):
    __slots__ = ("unconfirmed",)
    UNCONFIRMED_FIELD_NUMBER: _ClassVar[int]
    unconfirmed: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, unconfirmed: _Optional[_Iterable[str]] = ...) -> None: ...

class NodeImagesRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    def __init__(self, node_id: _Optional[str] = ...) -> None: ...

class HeldImagesResponse(_message.Message):
    __slots__ = ("copying", "staying")
    COPYING_FIELD_NUMBER: _ClassVar[int]
    STAYING_FIELD_NUMBER: _ClassVar[int]
    copying: _containers.RepeatedScalarFieldContainer[str]
    staying: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, copying: _Optional[_Iterable[str]] = ..., staying: _Optional[_Iterable[str]] = ...) -> None: ...
