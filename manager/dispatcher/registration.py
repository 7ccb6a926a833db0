"""Validates what a node reports about itself and its tasks. Does no I/O."""

import ipaddress
import math
import re
from dataclasses import replace
from typing import get_args

from pyswarm import __version__, protocol
from pyswarm.api import SessionRequest
from pyswarm.errors import Invalid
from pyswarm.objects import (
    Argument,
    DatabaseFiles,
    Finding,
    MountContent,
    PathReport,
    PathState,
    PreflightResult,
    Reason,
    TaskStatus,
)
from pyswarm.objects.nodes import RELEASE_CHECK
from pyswarm.plumbing.printable import plain
from pyswarm.rules.networks.data_path import MAX_NODE_NUMBER, TUNNEL_RANGE
from pyswarm.status import reasons
from pyswarm.status.codes import Code
from pyswarm.transport import wire
from pyswarm.transport.wire import to_bytes

MAX_BYTES = 256 * 1024
"""The size limit of a registration. A node with labels, plugins and two root certificates needs a few KiB."""
MAX_NAME = 255
MAX_IMAGE_VOLUMES = 32
MAX_AMOUNT = 2**62
"""The largest amount of a resource that a node may report."""
MAX_MESSAGE_LENGTH = 8192
"""The length, in characters, to which a task's message and error are cut."""
MAX_STATUS_BYTES = 256 * 1024
"""The size limit of a task's status, which grows by `_PORT_BYTES` for each published port."""
_PORT_BYTES = 64
_ARGUMENTS, _ARGUMENT_LENGTH = 8, 1024
"""The most arguments that an oversized reason keeps, and the length to which each is cut."""

_WIREGUARD_KEY = re.compile(r"[A-Za-z0-9+/]{43}=")


def check(request: SessionRequest) -> None:
    """Validate the request with which a node registers. Raises Invalid, listing all problems.

    An invalid address would break other nodes' networks, and control characters would reach users' terminals."""
    description = request.description
    problems = [
        *(_address("addr", request.addr)),
        *(_address("moved_to", request.moved_to)),
        *(_address("data_path_addr", request.data_path_addr)),
        *(_host_port("join_addr", request.join_addr)),
        *(_host_port("api_addr", request.api_addr)),
    ]
    for name, text in (
        ("hostname", description.hostname),
        ("engine_version", description.engine_version),
        ("kernel", description.kernel),
        ("os_name", description.os_name),
        ("cgroup", description.cgroup),
        ("certificate_issuer", description.certificate_issuer),
        ("platform.architecture", description.platform.architecture),
        ("platform.os", description.platform.os),
    ):
        if len(text) > MAX_NAME or not text.isprintable():
            problems.append(f"description.{name}: must be printable text of at most {MAX_NAME} characters")
    if any(
        not text.isprintable()
        for each in description.findings
        for text in (each.check, each.text, each.remedy)
    ):
        problems.append("description.findings: must be printable text")
    if any(not address or _address("", address) for address in request.local_addrs):
        problems.append("local_addrs: not an IP address")
    if len(request.boot_id) > MAX_NAME:
        problems.append(f"boot_id: must have at most {MAX_NAME} characters")
    if description.wireguard_key and not _WIREGUARD_KEY.fullmatch(description.wireguard_key):
        problems.append("description.wireguard_key: not a key of 32 bytes in base64")
    if not all(map(_is_subnet, description.subnets)):
        problems.append("description.subnets: not a subnet like 10.10.0.0/24")
    amounts = (
        description.resources.nano_cpus,
        description.resources.memory,
        *(g.value for g in description.resources.generic),
    )
    if any(not 0 <= amount <= MAX_AMOUNT for amount in amounts):
        problems.append(
            "description.resources: a CPU, memory or generic resource amount is negative or too large"
        )
    if len(wire.to_bytes(request)) > MAX_BYTES:
        problems.append(f"description: the node's description has more than {MAX_BYTES} bytes")
    if problems:
        raise Invalid("invalid node registration: " + "; ".join(problems))


def release_finding(node_id: str, version: str) -> Finding | None:
    """Return why a node whose agent runs `version` is refused, or None."""
    text = protocol.mismatch("this node", version)
    if text is None:
        return None
    remedy = (
        f"The node is refused, so `pyswarm upgrade` cannot reach it. Install that release or {__version__} on the "
        f"machine itself, which keeps its data, or run `pyswarm node rm --force {node_id}`."
    )
    return Finding(check=RELEASE_CHECK, text=text, remedy=remedy, severe=True)


def check_paths(report: PathReport) -> None:
    """Validate a node's path report, which reaches other nodes and users' terminals. Raises Invalid."""
    paths = (*report.paths, *report.blocked)
    if len(paths) > MAX_NODE_NUMBER or report.implementation not in ("", "kernel", "wireguard-go"):
        raise Invalid("invalid path report: too many paths, or an unknown WireGuard implementation")
    for path in paths:
        texts = [path.peer_id, path.relay_id, *path.network_ids]
        if path.reason is not None:
            texts += [path.reason.text, *(argument.value for argument in path.reason.arguments)]
        if (
            path.state not in get_args(PathState)
            or _host_port("endpoint", path.endpoint)
            or (path.reason is not None and (path.reason.causes or not _storable(path.reason)))
            or not all(text.isprintable() and len(text) <= MAX_MESSAGE_LENGTH for text in texts)
        ):
            raise Invalid("invalid path report: a path has an invalid state, endpoint or text")


def _address(name: str, text: str) -> list[str]:
    try:
        if text and ipaddress.ip_address(text) in TUNNEL_RANGE and name == "data_path_addr":
            return [f"{name}: {TUNNEL_RANGE} is reserved for tunnel addresses"]
    except ValueError:
        return [f"{name}: not an IP address"]
    # Python accepts any text as an IPv6 zone, and other nodes write these addresses into their configuration.
    return [f"{name}: an IPv6 zone means nothing to other nodes"] if "%" in text else []


def _is_subnet(text: str) -> bool:
    try:
        return ipaddress.ip_network(text).prefixlen > 0
    except ValueError:
        return False


def _host_port(name: str, text: str) -> list[str]:
    host, _, port = text.rpartition(":")
    if text and (not port.isdecimal() or not 0 < int(port[:6]) < 65536 or _address(name, host.strip("[]"))):
        return [f"{name}: not an IP address and a port"]
    return []


def _storable(reason: Reason) -> bool:
    """Return whether a status reason from an agent is small and shallow enough to store. Protobuf cannot read back
    deeply nested messages."""
    flat = not any(cause.causes for cause in reason.causes)
    return (
        flat
        and len(reason.text) <= MAX_MESSAGE_LENGTH
        and all(math.isfinite(each.since) for each in reason.walk())
        and len(to_bytes(reason)) <= 3 * MAX_MESSAGE_LENGTH
    )


def _shortened(reason: Reason) -> Reason:
    """Return a reason that can be stored. It keeps the code, on which decisions depend."""
    arguments = tuple(
        Argument(name=argument.name[:MAX_NAME], value=argument.value[:_ARGUMENT_LENGTH])
        for argument in reason.arguments[:_ARGUMENTS]
    )
    return Reason(code=reason.code[:MAX_NAME], arguments=arguments, text=reason.text[:MAX_MESSAGE_LENGTH])


def _sanitized_preflight(result: PreflightResult) -> PreflightResult:
    error = result.error
    if error is not None and (error.causes or not _storable(error)):
        error = reasons.reason(Code.ERROR, detail=error.text[:MAX_MESSAGE_LENGTH])
    return PreflightResult(task_id=result.task_id[:MAX_NAME], error=error)


def sanitized(status: TaskStatus, ports: int = 0) -> TaskStatus:
    """Return an agent's status of a task with this many `ports`, cut to a size that the store can keep. Raises Invalid
    for a time that is not finite."""
    status = _with_plain_text(_with_short_fields(status))
    if len(to_bytes(status)) <= MAX_STATUS_BYTES + _PORT_BYTES * ports:
        return status
    return TaskStatus(
        state=status.state,
        timestamp=status.timestamp,
        exit_code=status.exit_code,
        message="the node's report was too large to keep",
    )


def _with_plain_text(status: TaskStatus) -> TaskStatus:
    """Clean the fields that quote health checks, images and registries. Docker's clients print them too."""
    if status.err.isprintable() and status.message.isprintable():
        return status
    return replace(
        status,
        err=plain(status.err),
        message=plain(status.message),
        reason=status.reason and _plain_reason(status.reason),
        failed_check=status.failed_check and _plain_reason(status.failed_check),
    )


def _plain_reason(cause: Reason) -> Reason:
    return replace(
        cause,
        text=plain(cause.text),
        arguments=tuple(replace(argument, value=plain(argument.value)) for argument in cause.arguments),
        causes=tuple(map(_plain_reason, cause.causes)),
    )


def _is_plain_content(content: MountContent) -> bool:
    database = content.database or DatabaseFiles()
    texts = (
        content.target,
        content.source,
        content.subpath,
        database.engine,
        database.version,
        database.path,
        database.c_library,
    )
    is_short = len(content.unknown) + len(database.unknown) <= MAX_NAME
    return is_short and all(len(text) <= MAX_NAME and text.isprintable() for text in texts)


def _with_short_fields(status: TaskStatus) -> TaskStatus:
    times = (status.timestamp, status.started_at, status.finished_at, status.running_since)
    times += (status.listening_since, status.answers_for, *status.memory_killed_at)
    if not all(map(math.isfinite, times)):
        raise Invalid("invalid task status: a timestamp is not a finite number")
    if status.reason is not None and not _storable(status.reason):
        status = replace(status, reason=_shortened(status.reason))
    if status.preflight is not None:
        status = replace(status, preflight=_sanitized_preflight(status.preflight))
    if len(status.image_transfer) > MAX_NAME or not status.image_transfer.isprintable():
        status = replace(status, image_transfer="")
    if status.held_file:
        status = replace(status, held_file=plain(status.held_file)[:MAX_NAME])
    if status.image_volumes:
        paths = (path for path in status.image_volumes if len(path) <= MAX_NAME and path.isprintable())
        status = replace(status, image_volumes=tuple(paths)[:MAX_IMAGE_VOLUMES])
    if status.written_volumes:
        paths = (path for path in status.written_volumes if len(path) <= MAX_NAME and path.isprintable())
        status = replace(status, written_volumes=tuple(paths)[:MAX_IMAGE_VOLUMES])
    if status.database_paths:
        status = replace(status, database_paths=())
    if status.contents:
        status = replace(
            status, contents=tuple(filter(_is_plain_content, status.contents))[:MAX_IMAGE_VOLUMES]
        )
    if status.changed_files:
        names = (name for name in status.changed_files if len(name) <= MAX_NAME and name.isprintable())
        status = replace(status, changed_files=tuple(names)[:MAX_IMAGE_VOLUMES])
    if status.image_ports:
        ports = (port for port in status.image_ports if 0 < port < 65536)
        status = replace(status, image_ports=tuple(ports)[:MAX_IMAGE_VOLUMES])
    texts = (status.message, status.err, status.container_id, status.unknown)
    if max(map(len, texts)) <= MAX_MESSAGE_LENGTH:
        return status
    return replace(
        status,
        message=status.message[:MAX_MESSAGE_LENGTH],
        err=status.err[:MAX_MESSAGE_LENGTH],
        container_id=status.container_id[:MAX_MESSAGE_LENGTH],
        unknown=b"",
    )
