"""Converts objects to the Engine API's JSON, as `inspect` prints it, and request bodies to specs.

Both the command line's `inspect` and the REST API use these conversions. Names, nesting and units are the Engine API's
(durations in nanoseconds, times in RFC 3339). A response is a `Struct`, which serializes as a dict and omits what Go's
`omitempty` omits. `--format` templates can still refer to the omitted fields.

pyswarm's additional settings appear alongside the standard fields, under the names that `docker run`'s HostConfig or
the Compose Specification use. A client that does not know these fields drops them when it reads, modifies and writes
back a service. To preserve them, `service_spec`, which parses an update, copies any setting that the request does not
express from the service's current spec.

Reference: https://docs.docker.com/reference/api/engine/version/v1.50/"""

# These imports are for type checkers; at run time `__getattr__` provides the same names.
# ruff: noqa: F401
# pyright: reportUnusedImport=false, reportUnsupportedDunderAll=false

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from engine_api.structs.containers import (
        container_spec,
        healthcheck_json,
        mount_json,
        read_healthcheck,
        read_mount,
        read_ulimit,
    )
    from engine_api.structs.data import config, config_spec, secret, secret_spec, volume, volume_spec
    from engine_api.structs.errors import HTTP_STATUS, http_status
    from engine_api.structs.images import image
    from engine_api.structs.images import select as select_images
    from engine_api.structs.networks import VXLAN_OPTION, network, network_services, network_spec
    from engine_api.structs.nodes import node, node_spec, node_spec_json, task
    from engine_api.structs.services import service, service_spec, service_spec_json
    from engine_api.structs.swarm import (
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
    from engine_api.structs.tasks import task_spec

_MODULES = {
    "containers": (
        "container_spec",
        "healthcheck_json",
        "mount_json",
        "read_healthcheck",
        "read_mount",
        "read_ulimit",
    ),
    "data": ("config", "config_spec", "secret", "secret_spec", "volume", "volume_spec"),
    "errors": ("HTTP_STATUS", "http_status"),
    "images": ("image", "select_images"),
    "networks": ("VXLAN_OPTION", "network", "network_services", "network_spec"),
    "nodes": ("node", "node_spec", "node_spec_json", "task"),
    "services": ("service", "service_spec", "service_spec_json"),
    "swarm": (
        "Login",
        "NewRoot",
        "cluster",
        "cluster_spec",
        "cluster_spec_json",
        "info",
        "login",
        "new_cluster_spec",
        "new_root",
        "unlock_key",
    ),
    "tasks": ("task_spec",),
}
_RENAMED = {"select_images": "select"}
__all__ = [name for names in _MODULES.values() for name in names]


def __getattr__(name: str) -> object:
    """Import the submodule that defines `name` on first use. Imports are lazy because a CLI command needs only one or
    two of the submodules."""
    for module, names in _MODULES.items():
        if name in names:
            found = getattr(importlib.import_module(f"{__name__}.{module}"), _RENAMED.get(name, name))
            globals()[name] = found
            return found
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
