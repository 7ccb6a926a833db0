"""Lists the fields and labels that a preview keeps. All others are dropped, also those of a newer release."""

from collections.abc import Mapping
from typing import Any

from pyswarm import specs
from pyswarm.docker.labels import CONTAINER_NAME_LABEL
from pyswarm.plumbing.message import Message
from pyswarm.rules.users.label_registry import LABELS

KEPT: Mapping[type, str] = {
    specs.ServiceSpec: "name labels task mode update rollback endpoint depends_on volumes_per_slot "
    "volumes_move_after rebalance stopped pre_deploy scrub asked standalone domains maintenance_page",
    specs.ServiceMode: "kind replicas max_concurrent total_completions",
    specs.UpdateConfig: "parallelism delay failure_action monitor max_failure_ratio order progress_deadline "
    "explicit_order",
    specs.EndpointSpec: "mode",
    specs.Dependency: "service condition restart required",
    specs.Route: "host path port protocol strip_prefix redirect tls https_redirect max_body_size timeout "
    "request_headers response_headers sticky basic_auth allow compress rate_limit sign_in open_paths check "
    "reuse_connections ended",
    specs.TaskSpec: "container resources restart placement networks log_driver force_update runtime "
    "registry_auth built_image image_env",
    specs.ContainerSpec: "image pull_policy labels command args hostname domainname env dir user groups init "
    "tty open_stdin read_only stop_signal stop_grace_period healthcheck mounts secrets configs hosts "
    "dns_nameservers dns_search dns_options cap_add cap_drop privileged no_new_privileges security_opt "
    "devices device_cgroup_rules ulimits sysctls shm_size pids_mode ipc_mode uts_mode cgroup_mode "
    "cgroup_parent userns_mode isolation oom_kill_disable oom_score_adj group_add storage_opt annotations "
    "post_start pre_stop network_mode volumes_from links attach_first stdin_once console_size volume_sources "
    "shared_with pre_start",
    specs.Healthcheck: "test interval timeout retries start_period start_interval",
    specs.Mount: "type source target read_only consistency bind_propagation bind_create_host_path "
    "bind_non_recursive bind_read_only volume_no_copy volume_subpath volume_labels volume_driver tmpfs_size "
    "tmpfs_mode tmpfs_options project_path bundle on_conflict owners directory_mode",
    specs.FileOwner: "name uid gid",
    specs.FileReference: "source_id source_name target uid gid mode",
    specs.DeviceMapping: "path_on_host path_in_container permissions",
    specs.Ulimit: "name soft hard",
    specs.Hook: "command user privileged working_dir env",
    specs.PreStartHook: "command user privileged working_dir env image per_replica",
    specs.VolumeSource: "service read_only except_paths",
    specs.ResourceRequirements: "limits swap swappiness cpu_period cpu_quota cpuset_cpus cpuset_mems "
    "blkio_read_bps blkio_write_bps blkio_read_iops blkio_write_iops",
    specs.Resources: "nano_cpus memory pids",
    specs.BlkioDevice: "path value",
    specs.RestartPolicy: "condition delay max_attempts window max_delay",
    specs.Placement: "constraints preferences max_replicas platforms strategy image_platforms",
    specs.SpreadPreference: "spread_descriptor",
    specs.Platform: "architecture os",
    specs.NetworkAttachmentSpec: "target aliases driver_opts priority gw_priority interface_name",
    specs.Driver: "name options",
    specs.NetworkSpec: "name labels driver internal attachable ingress enable_ipv4 enable_ipv6 scope "
    "ipam_driver",
    specs.VolumeSpec: "name labels driver per_node",
    specs.SecretSpec: "name labels data driver templating",
    specs.ConfigSpec: "name labels data templating",
}
"""`pyswarm.rules.stacks.previews` rewrites some of these. Privileges stay so that the leader refuses them by name."""

OPT_OUT_LABELS = {"traefik.enable": "false"}
"""Without this, Traefik would route to a container by default, or by the labels of its image."""


def keep_listed(value: Any, field: str | None = None) -> Any:  # Any: a spec, or the value of its `field`
    """Return the value with only the listed fields and labels, at any depth."""
    if field in ("labels", "volume_labels"):
        # Any label can direct a tool: Prometheus, for one, selects by those that its user chooses.
        known = LABELS.keys() - {CONTAINER_NAME_LABEL}
        return {key: text for key, text in value.items() if key in known or OPT_OUT_LABELS.get(key) == text}
    if isinstance(value, Message):
        names = KEPT.get(type(value), "").split()
        return type(value)(**{name: keep_listed(getattr(value, name), name) for name in names})
    return tuple(map(keep_listed, value)) if isinstance(value, tuple) else value
