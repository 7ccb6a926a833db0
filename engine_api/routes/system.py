"""The routes that clients call first: /_ping, /version and /info."""

import platform
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from aiohttp import web

from engine_api import structs
from engine_api.containers.view import containers
from engine_api.http import versions
from engine_api.http.own_node import own_node
from engine_api.http.request import Call, Route, error_response, json_response
from engine_api.routes.swarm import has_left
from engine_api.structs.issuers import with_issuer
from pyswarm import __version__
from pyswarm.api import InfoResponse
from pyswarm.api.node_commands import ListImages
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.images.registries import HUB
from pyswarm.objects import Node
from pyswarm.plumbing.clock import rfc3339
from pyswarm.remote import node_client
from pyswarm.rules.tasks.constraints import normal_architecture


async def ping(call: Call) -> web.Response:
    """Report that the server is alive. The headers carry the API version; HEAD returns only the headers."""
    swarm = "locked" if call.backend.locked else "inactive" if await has_left(call) else "active/manager"
    headers = {"Swarm": swarm, "Cache-Control": "no-cache, no-store, must-revalidate", "Pragma": "no-cache"}
    return web.Response(text="OK", headers={**headers, "Builder-Version": "1"})


async def version(call: Call) -> web.Response:
    kernel = platform.release()
    details = {
        "ApiVersion": versions.text(versions.NEWEST),
        "MinAPIVersion": versions.text(versions.OLDEST),
        "Arch": normal_architecture(platform.machine()),
        "KernelVersion": kernel,
        "Os": "linux",
    }
    return json_response(
        {
            "Platform": {"Name": "pyswarm"},
            "Components": [
                {"Name": "Engine", "Version": versions.ENGINE, "Details": details},
                {"Name": "pyswarm", "Version": __version__},
            ],
            "Version": versions.ENGINE,
            **details,
            "GitCommit": "",
            "GoVersion": f"python{platform.python_version()}",
            "BuildTime": "",
            "Experimental": False,
        }
    )


async def info(call: Call) -> web.Response:
    if call.backend.locked:
        config = call.backend.config
        local_info = InfoResponse(
            version=versions.ENGINE, node_id=config.node_id, node_addr=config.advertise_addr
        )
        return json_response(structs.info(local_info, None, "locked", manager=False))
    found = replace(await call.client.info(), version=versions.ENGINE)
    node = await own_node(call)
    local_node = await call.client.get(Node, node or "self")
    if node:
        found = replace(found, node_id=local_node.id, node_addr=local_node.status.addr)
    images = await node_client.ask(call.client, ListImages(all=True, users=False))
    shown: dict[str, Any] = {
        **structs.info(found, local_node, manager=not node or local_node.role == "manager"),
        **_DOCKERS,
        **{
            name: needed not in local_node.description.missing_controllers for name, needed in _LIMITS.items()
        },
        **await (_containers_on(call, node) if node else _containers(call, found)),
        "Images": len(images),
        "Plugins": _plugins(local_node),
    }
    left = found.cluster is not None and found.cluster.spec.left
    shown["Swarm"] = {**shown["Swarm"], **(_NO_SWARM if left else await _swarm(call, shown["Swarm"]))}
    runtime = call.backend.config.runtime
    shown |= {"Runtimes": {runtime: {"path": runtime}}, "DefaultRuntime": runtime}
    if shown["CgroupVersion"] != "2":
        shown["CgroupVersion"] = "1"  # Docker has no hybrid mode, which uses v1 controllers
    return json_response({**shown, "SystemTime": rfc3339(call.backend.clock.now())})


async def _containers(call: Call, found: InfoResponse) -> Mapping[str, int]:
    """Return the container counts for `docker info`. They are derived from the task counts in `found`, since each task
    is normally one container. A standalone (`docker run`) container has one task for each time that it has run, so the
    counts are corrected to include such a container only once."""
    standalone = [
        ("service", service.id)
        for service in await call.client.services()
        if workload_of(service.spec) is RUN
    ]
    runs = await call.client.tasks(standalone) if standalone else ()
    count = found.tasks - len(runs) + len(standalone)
    return {"Containers": count, "ContainersStopped": max(0, count - found.tasks_running)}


async def _containers_on(call: Call, node: str) -> Mapping[str, int]:
    """Return the container counts of one node."""
    found = containers(await call.client.services(), await call.client.tasks([("node", node)]))
    states = [each.state for each in found if each.node == node]
    running, paused = states.count("running"), states.count("paused")
    return {
        "Containers": len(states),
        "ContainersRunning": running,
        "ContainersPaused": paused,
        "ContainersStopped": len(states) - running - paused,
    }


_NO_SWARM: Mapping[str, Any] = {
    "LocalNodeState": "inactive",
    "ControlAvailable": False,
    "NodeID": "",
    "NodeAddr": "",
    "Nodes": 0,
    "Managers": 0,
    "Cluster": None,
    "RemoteManagers": None,
}


async def _swarm(call: Call, shown: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the swarm's managers and its certificate issuer."""
    found = [
        {"NodeID": node.id, "Addr": node.manager_status.addr}
        for node in await call.client.nodes([("role", "manager")])
        if node.manager_status is not None
    ]
    cluster_json: Mapping[str, Any] = shown["Cluster"]
    signed = {**cluster_json, "TLSInfo": with_issuer(cluster_json["TLSInfo"])} if cluster_json else None
    return {"RemoteManagers": found, "Cluster": signed}


_LIMITS = {
    **dict.fromkeys(("MemoryLimit", "SwapLimit", "OomKillDisable"), "memory"),
    **dict.fromkeys(("CpuCfsPeriod", "CpuCfsQuota", "CPUShares"), "cpu"),
    "CPUSet": "cpuset",
    "PidsLimit": "pids",
}
"""The fields of /info that say whether a limit works, with the cgroup controller that it needs."""
_DOCKERS: Mapping[str, Any] = {
    "IPv4Forwarding": True,
    "LiveRestoreEnabled": True,
    "IndexServerAddress": HUB,
    "SecurityOptions": ["name=seccomp,profile=builtin"],
    "RegistryConfig": {
        "IndexConfigs": {},
        "InsecureRegistryCIDRs": ["127.0.0.0/8", "::1/128"],
        "Mirrors": [],
    },
    "Warnings": None,
    # Meaningless here, but client libraries read them anyway.
    **dict.fromkeys(("Debug", "ExperimentalBuild"), False),
    **dict.fromkeys(("NFd", "NGoroutines", "NEventsListener"), 0),
    **dict.fromkeys(("OSVersion", "HttpProxy", "HttpsProxy", "NoProxy", "Isolation", "ProductLicense"), ""),
    "InitBinary": "docker-init",
    **{name: {"ID": ""} for name in ("ContainerdCommit", "RuncCommit", "InitCommit")},
    "DefaultAddressPools": [],
    "CDISpecDirs": ["/etc/cdi", "/var/run/cdi"],
    **dict.fromkeys(("DriverStatus", "GenericResources")),
}
"""Constant fields of /info that Docker's clients look for, or warn users about if they are missing."""


def _plugins(node: Node) -> Mapping[str, list[str] | None]:
    """Return the node's plugins by kind."""
    pairs = [each.partition("/") for each in node.description.plugins]
    kinds = ("Volume", "Network", "Log")
    return {
        **{kind: sorted(name for plugin_kind, _, name in pairs if plugin_kind == kind) for kind in kinds},
        "Authorization": None,
    }


async def plugins(call: Call) -> web.Response:
    """List no plugins, since none can be installed. The built-in ones appear in /info."""
    del call
    return json_response([])


async def no_plugin(call: Call) -> web.Response:
    """Respond with 404, since only the built-in plugins exist."""
    return error_response(404, f'plugin "{call.part("name")}" not found')


ROUTES = (
    Route("HEAD", "/_ping", ping),
    Route("GET", "/_ping", ping),
    Route("GET", "/version", version),
    Route("GET", "/info", info),
    Route("GET", "/plugins", plugins),
    Route("GET", "/plugins/{name:.+}/json", no_plugin),
    Route("POST", "/plugins/{name:.+}/enable", no_plugin),
    Route("POST", "/plugins/{name:.+}/disable", no_plugin),
    Route("DELETE", "/plugins/{name:.+}", no_plugin),
)
