"""What becomes of each attribute in a stack: rules as a table, for warnings and for the documentation.

Every attribute runs as the specification says unless `SUPPORT` names it. A warned one is valid and does
nothing, or something else: the text says what pyswarm does instead. What would leave a container less protected or
prepared than its file says is refused.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Literal

from compose.tree import Node, Rules

Kind = Literal["differs", "warned", "refused"]


@dataclass(frozen=True, slots=True)
class Support:
    """How an attribute that does not simply run is treated."""

    kind: Kind
    text: str


def _differs(text: str) -> Support:
    return Support("differs", text)


def _warned(text: str) -> Support:
    return Support("warned", text)


def _refused(text: str) -> Support:
    return Support("refused", text)


SUPPORT: Mapping[str, Support] = {
    "services.*.attach": _differs("counts for `compose up`; a stack is not attached to"),
    "services.*.blkio_config.weight_device": _differs("applies on each node that has the device"),
    "services.*.build": _differs("built once with buildah where the deploy runs, then given to the nodes"),
    "services.*.build.cache_to": _warned("build caches are not exported"),
    "services.*.build.entitlements": _warned("builds run without extra entitlements"),
    "services.*.build.isolation": _warned("builds run with buildah's own isolation"),
    "services.*.build.no_cache_filter": _warned("stages cannot be left out of the cache: use no_cache"),
    "services.*.build.privileged": _warned("builds run without extra privileges"),
    "services.*.build.provenance": _warned("no provenance attestation is added"),
    "services.*.build.sbom": _warned("no SBOM attestation is added"),
    "services.*.container_name": _differs(
        "tasks are named service.slot.id; the name is a DNS alias of the service on its networks"
    ),
    "services.*.cpu_count": _differs("the same as cpus, which wins"),
    "services.*.cpu_percent": _refused("it is for Windows containers only: use cpus"),
    "services.*.credential_spec": _refused("it is for Windows containers only"),
    "services.*.depends_on": _differs(
        "the managers hold tasks back until the condition is met, also after a restart"
    ),
    "services.*.develop": _differs("counts for `compose watch`"),
    "services.*.expose": _differs("says nothing to the network: services of one network reach every port"),
    "services.*.external_links": _warned("containers outside the cluster are not linked: use extra_hosts"),
    "services.*.isolation": _refused("it is for Windows containers only"),
    "services.*.links": _differs("the alias is a DNS name of the linked service, for its whole network"),
    "services.*.models": _warned("language models are not served: give the endpoint in environment"),
    "services.*.pre_start": _refused(
        "make it a service of its own, and wait for it with depends_on and service_completed_successfully"
    ),
    "services.*.provider": _warned("providers are run by `compose up` alone: a stack leaves the service out"),
    "services.*.pull_refresh_after": _warned('write "pull_policy: every_<time>"'),
    "services.*.restart": _differs(
        "no: none; on-failure[:n]: on-failure with n attempts; always and unless-stopped: any; "
        "deploy.restart_policy wins"
    ),
    "services.*.scale": _differs("the same as deploy.replicas"),
    "services.*.storage_opt": _refused("the writable layer has no size limit"),
    "services.*.use_api_socket": _differs("the socket is there, without your registry logins"),
    "services.*.volumes_from": _differs(
        "the other service's mounts are added; volumes are shared on the same node"
    ),
    "services.*.networks.*.driver_opts": _warned("an interface takes no options: use sysctls"),
    "services.*.networks.*.link_local_ips": _differs("each task has them; containers on its node reach them"),
    "services.*.volumes.*.bind.selinux": _warned("files are not relabelled"),
    "services.*.volumes.*.consistency": _warned("it is for Docker Desktop only"),
    "networks.*.driver": _differs(
        "an overlay network reaches every node; another driver is warned and replaced by it, but for `macvlan` and "
        "`ipvlan` with a `parent` "
        "([machines' own networks](../concepts/networking.md#macvlan-and-ipvlan-containers-on-the-lan))"
    ),
    "services.*.network_mode": _differs(
        "host and none run; service:x runs, on the node of x; container:x too, for a container of the same file"
    ),
    "services.*.pid": _differs("host, service:x and container:x run, as with network_mode"),
    "services.*.ipc": _differs(
        "host, private, shareable, service:x and container:x run, as with network_mode"
    ),
    "services.*.uts": _differs("host, service:x and container:x run, as with network_mode"),
    "services.*.ports.*.published": _differs(
        "every port of a range leads to the container port, as with docker stack deploy"
    ),
    "services.*.volumes": _differs("a named volume is on one node, and its tasks run there"),
    "services.*.image": _differs("pinned to its digest at deploy, so that every node runs the same"),
    "networks.*.ipam.options": _warned("the allocator takes no options"),
    "models": _warned("language models are not served"),
}


_ROOT = Rules(SUPPORT)


def warned(root: Node) -> Iterator[tuple[str, Node, Node, str]]:
    """Each warned attribute that the canonical tree uses: path, the mapping it stands in, the value, the text."""
    for path, parent, node, support in without_effect(root):
        if support.kind == "warned":
            yield path, parent, node, support.text


def without_effect(root: Node) -> Iterator[tuple[str, Node, Node, Support]]:
    """Each warned or refused attribute that the canonical tree uses: path, the mapping it stands in, the value, its
    rule."""
    yield from _walk(root, _ROOT, "")


def _walk(node: Node, rules: Rules[Support], path: str) -> Iterator[tuple[str, Node, Node, Support]]:
    value = node.value
    if isinstance(value, dict):
        for key, child in value.items():
            below = rules.at(key)
            if below is None:
                continue
            place = f"{path}.{key}" if path else key
            if below.rule is not None and below.rule.kind != "differs" and _says_something(child):
                yield place, node, child, below.rule
            if below.children:
                yield from _walk(child, below, place)
    elif isinstance(value, list) and (below := rules.at("*")) is not None:
        for index, child in enumerate(value):
            yield from _walk(child, below, f"{path}[{index}]")


def _says_something(node: Node) -> bool:
    return not (node.value is None or node.value in (False, 0, "", "default", [], {}))
