"""Lists the Compose attributes that a stack treats differently from the specification.

The table `SUPPORT` is used for warnings and for the documentation. Every attribute that it does not list works as
specified. Each entry has an explanatory text and one of three kinds:

- `differs`: the attribute works, with a difference that is only documented.
- `warned`: it has no effect or a different one, and causes a warning that says what pyswarm does instead.
- `refused`: it is an error, because ignoring it would leave a container without protection or setup that it asks for.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Literal

from compose.model import PreStart
from compose.tree import Node, Rules

Kind = Literal["differs", "warned", "refused"]


@dataclass(frozen=True, slots=True)
class Support:
    """How pyswarm treats an attribute that does not work exactly as specified."""

    kind: Kind
    text: str


def _differs(text: str) -> Support:
    return Support("differs", text)


def _warned(text: str) -> Support:
    return Support("warned", text)


def _refused(text: str) -> Support:
    return Support("refused", text)


SUPPORT: Mapping[str, Support] = {
    "services.*.attach": _differs(
        "applies only to `compose up`: `stack deploy` never attaches to containers"
    ),
    "services.*.blkio_config.weight_device": _differs("applies on each node that has the device"),
    "services.*.build": _differs("built once on a manager, then distributed to the nodes"),
    "services.*.build.cache_to": _warned("build caches are not exported"),
    "services.*.build.entitlements": _warned("builds run without extra entitlements"),
    "services.*.build.isolation": _warned("build steps always run in Linux containers"),
    "services.*.build.no_cache_filter": _warned("individual stages cannot bypass the cache: use no_cache"),
    "services.*.build.privileged": _warned("builds run without extra privileges"),
    "services.*.build.provenance": _warned("no provenance attestation is added"),
    "services.*.build.sbom": _warned("no SBOM attestation is added"),
    "services.*.container_name": _differs(
        "a stack's tasks are named service.slot.id; the name is a DNS alias of the service on its networks, and in a "
        "project or Compose-style stack it also names the current container in exec, logs and cp, "
        "and on the Docker socket"
    ),
    "services.*.cpu_count": _differs("the same as cpus, which takes precedence"),
    "services.*.cpu_percent": _refused("it is for Windows containers only: use cpus"),
    "services.*.credential_spec": _refused("it is for Windows containers only"),
    "services.*.depends_on": _differs(
        "the managers delay the service's tasks until the condition is met, except after a crash"
    ),
    "services.*.develop": _differs("applies to `compose watch`"),
    "services.*.expose": _differs(
        "does not affect networking: services on the same network can reach every port"
    ),
    "services.*.external_links": _warned("containers outside the cluster are not linked: use extra_hosts"),
    "services.*.isolation": _refused("it is for Windows containers only"),
    "services.*.links": _differs("the alias is a DNS name of the linked service, for its whole network"),
    "services.*.models": _warned("language models are not served: set the endpoint in environment"),
    "services.*.pre_start": _differs("one replica's node runs the [hooks](compose-commands.md#hooks)"),
    "services.*.provider": _warned("only `compose up` runs providers: a stack skips the service"),
    "services.*.pull_refresh_after": _warned('write "pull_policy: every_<time>"'),
    "services.*.restart": _differs(
        "`no` becomes the restart condition `none`; `on-failure[:n]` becomes `on-failure` with n "
        "attempts; `always` and `unless-stopped` become `any`; deploy.restart_policy takes precedence"
    ),
    "services.*.scale": _differs("the same as deploy.replicas"),
    "services.*.storage_opt": _refused("the writable layer has no size limit"),
    "services.*.use_api_socket": _differs(
        "the Docker API socket is mounted, but your registry logins are not passed to the container"
    ),
    "services.*.volumes_from": _differs(
        "the other service's mounts are added; volumes are shared on the same node, anonymous ones only in a "
        "Compose-style stack or project"
    ),
    "services.*.networks.*.driver_opts": _warned(
        "driver options for a network interface are not supported: use sysctls"
    ),
    "services.*.networks.*.link_local_ips": _differs(
        "assigned to each task, and reachable from containers on the same node"
    ),
    "services.*.volumes.*.bind.selinux": _warned("files are not relabelled"),
    "services.*.volumes.*.consistency": _warned("it is for Docker Desktop only"),
    "networks.*.driver": _differs(
        "an overlay network spans every node; any other driver is replaced by it with a warning, except "
        "`macvlan` and `ipvlan` with a `parent` ([containers on the "
        "LAN](../concepts/networking.md#macvlan-and-ipvlan-containers-on-the-lan))"
    ),
    "services.*.network_mode": _differs(
        "`host` and `none` are supported; `service:x` runs the task on the node of service x, as does "
        "`container:x` for a container of the same file"
    ),
    "services.*.pid": _differs("host, service:x and container:x are supported, as for network_mode"),
    "services.*.ipc": _differs(
        "host, private, shareable, service:x and container:x are supported, as for network_mode"
    ),
    "services.*.uts": _differs("host, service:x and container:x are supported, as for network_mode"),
    "services.*.ports.*.published": _differs(
        "every port of a range forwards to the container port, as with docker stack deploy"
    ),
    "services.*.volumes": _differs("a named volume lives on one node, and the tasks that use it run there"),
    "services.*.image": _differs(
        "pinned to its digest at deploy time, so that every node runs the same image"
    ),
    "networks.*.ipam.options": _warned("the address allocator (IPAM) takes no options"),
    "models": _warned("language models are not served"),
}


_ROOT = Rules(SUPPORT)
_HOOK_ATTRIBUTES = Rules(
    {
        "services.*.pre_start.*.*": _refused(
            "make this hook a separate service, and wait for it with depends_on"
        )
    }
)
"""For the container attributes that the Compose Specification allows in a hook, beyond those of `PreStart`."""


def without_effect(root: Node) -> Iterator[tuple[str, Node, Node, Support]]:
    """Yield each Compose attribute in the project that pyswarm warns about or refuses. Each item is (attribute path,
    parent mapping, value, the attribute's entry in the table `SUPPORT`)."""
    yield from _walk(root, _ROOT, "")
    for path, hook, value, support in _walk(root, _HOOK_ATTRIBUTES, ""):
        key = path.rpartition("].")[2]
        if key not in PreStart.attributes() and not key.startswith("x-"):
            yield path, hook, value, support


def _walk(node: Node, rules: Rules[Support], path: str) -> Iterator[tuple[str, Node, Node, Support]]:
    value = node.value
    if isinstance(value, dict):
        for key, child in value.items():
            below = rules.at(key)
            if below is None:
                continue
            item_path = f"{path}.{key}" if path else key
            if below.rule is not None and below.rule.kind != "differs" and _has_value(child):
                yield item_path, node, child, below.rule
            if below.children:
                yield from _walk(child, below, item_path)
    elif isinstance(value, list) and (below := rules.at("*")) is not None:
        for index, child in enumerate(value):
            yield from _walk(child, below, f"{path}[{index}]")


def _has_value(node: Node) -> bool:
    return not (node.value is None or node.value in (False, 0, "", "default", [], {}))
