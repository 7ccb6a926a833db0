"""What each field of a service's spec does. Fields are named `Class.field`, and an unlisted field fails the tests.

test_spec_effects sets each field of `SAMPLES` and observes that the container which the node plans changes. Fields that
need a clock, a scheduler or a kernel are in `TESTED_IN`, under the test that observes their effect."""

from collections.abc import Mapping
from typing import Any

from pyswarm.specs import DeviceMapping

SAMPLES: Mapping[str, Mapping[str, Any]] = {
    "ContainerSpec": {
        "command": ("/other",),
        "args": ("a",),
        "hostname": "h",
        "domainname": "example.org",
        "env": ("A=1",),
        "dir": "/work",
        "init": True,
        "tty": False,
        "console_size": (50, 100),
        "read_only": True,
        "healthcheck": None,
        "hosts": ("192.0.2.1 h",),
        "dns_nameservers": ("192.0.2.1",),
        "dns_search": ("example.org",),
        "dns_options": ("ndots:2",),
        "cap_add": ("NET_ADMIN",),
        "cap_drop": ("ALL",),
        "privileged": True,
        "no_new_privileges": True,
        "security_opt": ("seccomp=unconfined",),
        "devices": (DeviceMapping(path_on_host="/dev/fuse"),),
        "device_cgroup_rules": ("c 1:3 r",),
        "ulimits": (),
        "sysctls": {"kernel.msgmax": "1"},
        "shm_size": 1 << 20,
        "pids_mode": "host",
        "ipc_mode": "host",
        "uts_mode": "host",
        "cgroup_mode": "host",
        "cgroup_parent": "/other",
        "oom_kill_disable": True,
        "oom_score_adj": 5,
        "annotations": {"a": "b"},
    },
    "Healthcheck": {
        "test": ("CMD", "other"),
        "interval": 7.0,
        "timeout": 7.0,
        "retries": 7,
        "start_period": 7.0,
        "start_interval": 7.0,
    },
    "Ulimit": {"name": "nproc", "soft": 1, "hard": 99},
    "Resources": {"nano_cpus": 10**9, "memory": 1 << 30, "pids": 7},
}
"""For each class, a value per field that differs from the one in the test's base spec."""

REFUSED: Mapping[str, Any] = {
    "isolation": "hyperv",
    "storage_opt": {"size": "1g"},
    "userns_mode": "private",
    "volumes_from": ("other",),
    "links": ("other",),
}
"""Fields of ContainerSpec with a value that makes a node reject a service's task."""

_TESTED_IN = {
    "tests/unit/node_agent/task/test_worker.py": {
        "ContainerSpec": "image pull_policy stop_signal stop_grace_period post_start pre_stop attach_first "
        "network_mode pre_start",
        "GenericResource": "kind value string_value",
    },
    "tests/integration/test_storage.py": {
        "ContainerSpec": "user groups group_add mounts secrets configs",
        "Mount": "source target read_only bind_propagation bind_non_recursive bind_create_host_path bind_read_only "
        "volume_no_copy volume_labels volume_subpath volume_driver",
        "FileReference": "source_id source_name target uid gid mode",
    },
    "tests/e2e/test_container_fields.py": {
        "ContainerSpec": "mac_address",
        "Mount": "tmpfs_size tmpfs_mode tmpfs_options",
    },
    "tests/unit/manager/data/test_shared_volumes.py": {
        "ContainerSpec": "volume_sources shared_with",
        "VolumeSource": "service read_only except_paths",
    },
    "tests/integration/test_runtime_attach.py": {"ContainerSpec": "open_stdin stdin_once"},
    "tests/unit/node_agent/runtime/test_cdi.py": {"ContainerSpec": "device_requests"},
    "tests/unit/node_agent/logs/test_log_forwarding.py": {
        "ContainerSpec": "labels",
        "TaskSpec": "log_driver",
    },
    "tests/unit/manager/tasks/test_orchestrator_restart.py": {
        "RestartPolicy": "condition delay max_attempts window"
    },
    "tests/unit/manager/tasks/test_orchestrator_tasks.py": {"TaskSpec": "force_update"},
    "tests/unit/manager/scheduler/test_scheduler.py": {"SpreadPreference": "spread_descriptor"},
    "tests/unit/manager/scheduler/test_scheduler_filters.py": {
        "Placement": "constraints max_replicas image_platforms",
        "Platform": "architecture os",
    },
    "tests/unit/manager/dispatcher/test_assignments.py": {"NetworkAttachmentSpec": "target aliases"},
    "tests/unit/manager/test_query.py": {"ServiceSpec": "name labels"},
    "tests/integration/test_network_metadata.py": {"ContainerSpec": "cloud_metadata"},
    "tests/integration/test_network_ports.py": {"PortConfig": "target_port published_port"},
    "tests/golden": {"ServiceMode": "kind", "UpdateConfig": "parallelism delay monitor max_failure_ratio"},
}
TESTED_IN: Mapping[str, str] = {
    f"{cls}.{name}": path
    for path, classes in _TESTED_IN.items()
    for cls, names in classes.items()
    for name in names.split()
}

EFFECTIVE = frozenset(
    {*TESTED_IN, *(f"ContainerSpec.{name}" for name in REFUSED)}
    | {f"{cls}.{name}" for cls, values in SAMPLES.items() for name in values}
)
ONLY_STORED = frozenset(
    {"Mount.consistency", "NetworkAttachmentSpec.driver_opts", "PortConfig.name", "ServiceSpec.asked"}
)
"""Fields that are kept only so that `inspect` can show them."""
