"""Converts objects to the Engine API's JSON, as `inspect` prints it, and request bodies to specs.

Both the command line's `inspect` and the REST API use these conversions. Names, nesting and units are the Engine API's
(durations in nanoseconds, times in RFC 3339). A response is a `Struct`, which serializes as a dict and omits what Go's
`omitempty` omits. `--format` templates can still refer to the omitted fields.

pyswarm's additional settings appear alongside the standard fields, under the names that `docker run`'s HostConfig or
the Compose Specification use. A client that does not know these fields drops them when it reads, modifies and writes
back a service. To preserve them, `service_spec`, which parses an update, copies any setting that the request does not
express from the service's current spec.

Reference: https://docs.docker.com/reference/api/engine/version/v1.50/"""

lazy from engine_api.structs.containers import (
    container_spec,
    healthcheck_json,
    mount_json,
    read_healthcheck,
    read_mount,
    read_ulimit,
)
lazy from engine_api.structs.data import config, config_spec, secret, secret_spec, volume, volume_spec
lazy from engine_api.structs.errors import HTTP_STATUS, http_status
lazy from engine_api.structs.images import image
lazy from engine_api.structs.images import select as select_images
lazy from engine_api.structs.networks import VXLAN_OPTION, network, network_services, network_spec
lazy from engine_api.structs.nodes import node, node_spec, node_spec_json, task
lazy from engine_api.structs.services import service, service_spec, service_spec_json
lazy from engine_api.structs.swarm import (
    Login,
    NewRoot,
    cluster,
    cluster_spec,
    cluster_spec_json,
    info,
    login,
    new_cluster_spec,
    new_root,
    unlock_key,
)
lazy from engine_api.structs.tasks import task_spec

__all__ = [
    "HTTP_STATUS",
    "VXLAN_OPTION",
    "Login",
    "NewRoot",
    "cluster",
    "cluster_spec",
    "cluster_spec_json",
    "config",
    "config_spec",
    "container_spec",
    "healthcheck_json",
    "http_status",
    "image",
    "info",
    "login",
    "mount_json",
    "network",
    "network_services",
    "network_spec",
    "new_cluster_spec",
    "new_root",
    "node",
    "node_spec",
    "node_spec_json",
    "read_healthcheck",
    "read_mount",
    "read_ulimit",
    "secret",
    "secret_spec",
    "select_images",
    "service",
    "service_spec",
    "service_spec_json",
    "task",
    "task_spec",
    "unlock_key",
    "volume",
    "volume_spec",
]
