"""Upgrades nodes that run pyswarm 0.1.0, which has no upgrade command.

A privileged helper container starts the installer on the node's host; the container runs
`pyswarm.self_update.legacy_launcher`. The helper's image is assembled here and loaded on the node, because 0.1.0
cannot build images on Debian 12's Python.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import io
import json
import tarfile
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, cast

from pyswarm.api import LogsRequest
from pyswarm.api.node_commands import LoadImages, RemoveImages
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError, Unavailable
from pyswarm.host.spooling import spool_directory
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.operations.upgrades.packages import read_chunks
from pyswarm.remote.node_client import ask
from pyswarm.self_update import standalone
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
_LINKS = ("bin", "sbin", "lib", "lib64")
"""Top-level directories that are links into /usr. The container mounts the host's /usr."""
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_POLL_PERIOD = 0.2
_RELEASE_POLLS = 150
"""The number of attempts to remove the image, which a finished task may still be using."""


async def prepare(client: Client, node: Node, files: Iterable[Path], timeout: float) -> None:
    """Send the upgrade's package `files` to the node, as a container image. Raises Invalid if they cannot be installed
    there."""
    await clean(client, node)
    with tempfile.TemporaryDirectory(dir=spool_directory()) as scratch:
        architecture = node.description.platform.architecture
        image = await asyncio.to_thread(_image_archive, Path(scratch), files, architecture)
        await ask(client, LoadImages(), node=node.id, data=read_chunks(image))
    await _run(client, node, "check", timeout)


async def begin(client: Client, node: Node, timeout: float) -> None:
    """Start upgrading a node, using the packages that `prepare` has sent to it."""
    await _run(client, node, "begin", timeout)


async def clean(client: Client, node: Node) -> None:
    """Remove the upgrade container's image from the node. Errors, such as a missing image or an unreachable node, are
    ignored."""
    with contextlib.suppress(PyswarmError):
        for _ in range(_RELEASE_POLLS):
            with contextlib.suppress(Conflict):
                await ask(client, RemoveImages(references=(_IMAGE,)), node=node.id)
                return
            await asyncio.sleep(_POLL_PERIOD)


def _image_archive(scratch: Path, files: Iterable[Path], architecture: str) -> Path:
    """Write an image of one layer in the format of `docker save`, and return the file."""
    layer, image = scratch / "layer.tar", scratch / "image.tar"
    _write_layer(layer, files)
    with layer.open("rb") as data:
        digest = hashlib.file_digest(data, "sha256").hexdigest()
    config = {
        "architecture": _ARCHITECTURES.get(architecture, architecture),
        "os": "linux",
        "config": {},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [f"{_IMAGE}:latest"], "Layers": [layer.name]}]
    with tarfile.open(image, "w") as archive:
        archive.add(layer, layer.name)
        for name, document in (("config.json", config), ("manifest.json", manifest)):
            member, text = tarfile.TarInfo(name), json.dumps(document).encode()
            member.size = len(text)
            archive.addfile(member, io.BytesIO(text))
    return image


def _write_layer(target: Path, files: Iterable[Path]) -> None:
    with tarfile.open(target, "w", dereference=True) as layer:
        for name in ("usr", "packages"):
            directory = tarfile.TarInfo(name)
            directory.type, directory.mode = tarfile.DIRTYPE, 0o755
            layer.addfile(directory)
        for name in _LINKS:
            link = tarfile.TarInfo(name)
            link.type, link.linkname = tarfile.SYMTYPE, f"usr/{name}"
            layer.addfile(link)
        for file in files:
            layer.add(file, f"packages/{file.name}")
        for name, module in (("program.pyz", "installing"), ("enter.pyz", "legacy_launcher")):
            standalone.bundle(target.with_name(name), module)
            layer.add(target.with_name(name), name)


def _spec(node: Node, verb: str, timeout: float) -> ServiceSpec:
    container = ContainerSpec(
        image=_IMAGE,
        command=("/usr/bin/python3", "-I", "/enter.pyz", verb, f"{timeout:g}"),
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


async def _run(client: Client, node: Node, verb: str, timeout: float) -> None:
    """Run the upgrade container on the node with the command `verb` ("check" or "begin"), and wait until it exits.

    Raises Invalid with the container's output if it fails.
    """
    service = cast("Service", await client.create(_spec(node, verb, timeout), resolve_image="never"))
    try:
        async with asyncio.timeout(2 * timeout):
            task = await _finished_task(client, service)
        if task.status.state != TaskState.COMPLETE:
            request = LogsRequest(tasks=(task.id,), stdout=True, stderr=True)
            output = b"".join([line.data async for line in client.logs(request)])
            raise Invalid(
                output.decode(errors="replace").strip() or task.status.err or "the upgrade container failed"
            )
    except TimeoutError:
        raise Unavailable(
            f"the upgrade container did not finish within {2 * timeout:.0f} s: check that the node is not drained or "
            "paused, or raise --timeout"
        ) from None
    finally:
        with contextlib.suppress(NotFound):
            await client.remove("service", service.id)


async def _finished_task(client: Client, service: Service) -> Task:
    while True:
        for task in await client.tasks([("service", service.id)]):
            if task.status.state > TaskState.RUNNING:
                return task
        await asyncio.sleep(_POLL_PERIOD)
