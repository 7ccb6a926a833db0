"""Upgrades of nodes whose version knows nothing of them: by a container that leaves itself (`program.entering`)."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, cast

from cli.builds import context_archive
from node_agent.self_update import standalone
from pyswarm.api import LogsRequest
from pyswarm.api.node_commands import BuildImage, RemoveImages
from pyswarm.errors import Invalid, NotFound, PyswarmError, Unavailable
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.remote.node_client import ask
from pyswarm.specs import (
    ContainerSpec,
    Mount,
    Placement,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)

if TYPE_CHECKING:
    from pyswarm.client import Client

_IMAGE = "pyswarm-upgrade"
_DOCKERFILE = "FROM scratch\nCOPY . /\n"
_LINKS = ("bin", "sbin", "lib", "lib64")
"""Directories of a machine that are in its /usr today."""
_WITHIN = 90.0
"""Seconds for one container."""


async def prepare(client: Client, node: Node, files: Iterable[Path], patience: float) -> None:
    """Take the packages to the node. Raises Invalid when they could not be installed there."""
    with tempfile.TemporaryDirectory() as name:
        context = Path(name)
        await asyncio.to_thread(_fill, context, files)
        with context_archive.pack(context, "Dockerfile") as packed:
            await ask(
                client,
                BuildImage(context="-", dockerfile="Dockerfile", tags=(_IMAGE,)),
                node=node.id,
                data=context_archive.pieces(packed),
            )
    await _run(client, node, "check", patience)


async def begin(client: Client, node: Node, patience: float) -> None:
    """Begin the upgrade, once prepared."""
    await _run(client, node, "begin", patience)


async def clean(client: Client, node: Node) -> None:
    """Nothing is left of the container there."""
    with contextlib.suppress(PyswarmError):
        await ask(client, RemoveImages(references=(_IMAGE,), force=True), node=node.id)


def _fill(context: Path, files: Iterable[Path]) -> None:
    (context / "Dockerfile").write_text(_DOCKERFILE)
    (context / "usr").mkdir()
    for name in _LINKS:
        (context / name).symlink_to(f"usr/{name}")
    (context / "packages").mkdir()
    for file in files:
        shutil.copy(file, context / "packages" / file.name)
    standalone.bundle(context / "program.pyz")
    standalone.bundle(context / "enter.pyz", "entering")


def _spec(node: Node, verb: str, patience: float) -> ServiceSpec:
    container = ContainerSpec(
        image=_IMAGE,
        command=("/usr/bin/python3", "-I", "/enter.pyz", verb, f"{patience:g}"),
        mounts=(Mount(type="bind", source="/usr", target="/usr", read_only=True),),
        privileged=True,
        pids_mode="host",
        cgroup_mode="host",
    )
    return ServiceSpec(
        name=f"{_IMAGE}-{verb}-{node.id[:12]}",
        mode=ServiceMode(kind="replicated-job", replicas=1),
        task=TaskSpec(
            container=container,
            restart=RestartPolicy(condition="none"),
            placement=Placement(constraints=(f"node.id=={node.id}",)),
        ),
    )


async def _run(client: Client, node: Node, verb: str, patience: float) -> None:
    """A container on the node, to its end. Raises Invalid with its words when it fails."""
    service = cast("Service", await client.create(_spec(node, verb, patience), resolve_image="never"))
    try:
        async with asyncio.timeout(_WITHIN):
            task = await _ended(client, service)
        if task.status.state != TaskState.COMPLETE:
            request = LogsRequest(tasks=(task.id,), stdout=True, stderr=True)
            said = (
                b"".join([line.data async for line in client.logs(request)]).decode(errors="replace").strip()
            )
            raise Invalid(said or task.status.err or "its container failed")
    except TimeoutError:
        raise Unavailable(
            f"the container that begins the upgrade does not end: see {service.spec.name}"
        ) from None
    finally:
        with contextlib.suppress(NotFound):
            await client.remove("service", service.id)


async def _ended(client: Client, service: Service) -> Task:
    """The service's task, once it has ended."""
    while True:
        for task in await client.tasks([("service", service.id)]):
            if task.status.state > TaskState.RUNNING:
                return task
        await asyncio.sleep(0.1)
