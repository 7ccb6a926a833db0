"""Logs of services and tasks, with the framing and details that the Docker client parses."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import aclosing
from urllib.parse import quote_plus

from aiohttp import web

from engine_api.http.frames import HEAD, OUTPUTS, framed, media_type
from engine_api.http.request import Call, start_stream
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.logs.batches import LONGEST_LINE
from pyswarm.logs.time_options import with_times
from pyswarm.plumbing.clock import rfc3339_nanos
from pyswarm.remote import resuming
from pyswarm.specs import TaskSpec

INCOMPLETE = "warning: incomplete log stream. some logs could not be retrieved for the following reasons: "


def request(call: Call, *, services: tuple[str, ...] = (), tasks: tuple[str, ...] = ()) -> LogsRequest:
    """Parse the query into a logs request. Raises Invalid."""
    stdout, stderr = call.flag("stdout"), call.flag("stderr")
    if not (stdout or stderr):
        raise Invalid("Bad parameters: you must choose at least one stream")
    tail = call.text("tail", "all")
    wanted = LogsRequest(
        services=services,
        tasks=tasks,
        follow=call.flag("follow"),
        tail=int(tail) if tail.isdecimal() else -1,  # as in Docker, any other value means all
        stdout=stdout,
        stderr=stderr,
    )
    since, until = call.text("since"), call.text("until")
    return with_times(wanted, since, until, timestamps=call.flag("timestamps"), now=call.backend.clock.now())


BUFFER_SIZE = 64 * 1024
"""Bytes of a log that are buffered before the response starts."""


async def stream(
    call: Call, wanted: LogsRequest, *, tty: bool, runs: bool = False, details: str = ""
) -> web.StreamResponse:
    """Stream the logs of one or more tasks to the client.

    Unless the client follows the log, a short log is sent together with the response headers. dockerd does the same,
    and some clients do not wait for more data. Errors in reading the logs are reported at the end, because clients stop
    reading at an error.

    Set `runs` if the tasks are the successive runs of one `docker run` container, which gets a new task at every start.
    An unfinished last line of one run is then kept separate from the next run's output. `details` is the text that
    `docker logs --details` adds to such a container's lines.
    """
    kind = media_type(call.request.path, terminal=tty)
    response = await start_stream(call, kind) if wanted.follow else None
    warnings: list[str] = []
    buffer = bytearray()
    try:
        async for data in _output_chunks(
            call, wanted, warnings, tty=tty, runs=runs, container_details=details
        ):
            buffer += data
            if response is not None or len(buffer) > BUFFER_SIZE:
                response = response or await start_stream(call, kind)
                await response.write(bytes(buffer))
                buffer.clear()
    except PyswarmError as error:
        warnings.append(str(error))
    if warnings and not tty:
        buffer += framed("error", (INCOMPLETE + "; ".join(warnings) + "\n").encode())
    response = response or await start_stream(call, kind)
    await response.write(bytes(buffer))
    await response.write_eof()
    return response


async def _output_chunks(
    call: Call, wanted: LogsRequest, warnings: list[str], *, tty: bool, runs: bool, container_details: str
) -> AsyncIterator[bytes]:
    """Yield the data to send to the client, one or many lines at a time."""
    timestamps, details = call.flag("timestamps"), call.flag("details")
    if not (timestamps or details or wanted.follow):
        lines, task = Lines(tty), ""
        async for message in call.client.log_batches(wanted):
            if message.warning:
                warnings.append(message.warning)
                continue
            if runs and message.task_id != task:
                yield lines.rest()
                lines, task = Lines(tty), message.task_id
            yield lines.frame(message)
        yield lines.rest()
        return
    async with aclosing(resuming.log_lines(call.client, wanted)) as messages:
        async for message in messages:
            if message.warning:
                warnings.append(message.warning)
            else:
                data = line(
                    message,
                    timestamps=timestamps,
                    details=(container_details if runs else context(message)) if details else None,
                )
                yield data if tty else framed(message.stream, data)


class Lines:
    """Joins log fragments into whole lines, and wraps them in Docker's stream frames unless the container has a
    terminal. Timestamps are left out. See `pyswarm.client.whole_lines`."""

    def __init__(self, tty: bool) -> None:
        self._tty = tty
        self._partial: dict[tuple[str, str], bytes] = {}

    def frame(self, message: LogMessage) -> bytes:
        if not message.lines:
            return self._add_fragment(message.task_id, message.stream, message.data)
        # A long log passes millions of lines through here, so the work per line is kept minimal.
        parts: list[bytes] = []
        add, partial, tty = parts.append, self._partial, self._tty
        for line in message.lines.split(b"\n"):
            fields = line.split(b" ", 3)
            if len(fields) < 4 or fields[1] not in OUTPUTS:
                continue
            _, stream, tag, text = fields
            if partial or tag != b"F":
                data = text if tag[:1] == b"P" else text + b"\n"
                add(self._add_fragment(message.task_id, stream.decode(), data))
                continue
            if not tty:
                add(HEAD.pack(OUTPUTS[stream], len(text) + 1))
            add(text)
            add(b"\n")
        return b"".join(parts)

    def _add_fragment(self, task_id: str, stream: str, data: bytes) -> bytes:
        """Return the whole log line if this fragment completes one, or nothing if the line continues."""
        data = self._partial.pop((task_id, stream), b"") + data
        if data[-1:] == b"\n" or len(data) > LONGEST_LINE:
            return data if self._tty else framed(stream, data)
        self._partial[task_id, stream] = data
        return b""

    def rest(self) -> bytes:
        """Return the lines that were never completed."""
        return b"".join(
            data if self._tty else framed(stream, data) for (_, stream), data in self._partial.items()
        )


def line(message: LogMessage, *, timestamps: bool, details: str | None) -> bytes:
    """Return a line, prefixed with its timestamp and details if they were requested."""
    head = f"{rfc3339_nanos(message.nanos)} " if timestamps else ""
    return (head if details is None else f"{head}{details} ").encode() + message.data


def context(message: LogMessage) -> str:
    """Return the attributes that `docker service logs --details` adds to a log line: the node, service and task ids."""
    ids = {"node": message.node_id, "service": message.service_id, "task": message.task_id}
    return _details({f"com.docker.swarm.{kind}.id": id for kind, id in ids.items()})


def details_of(spec: TaskSpec) -> str:
    """Return the attributes that `docker logs --details` adds to each of a container's log lines.

    These are the labels and environment variables that are listed in the log driver's `labels` and `env` options.
    """
    options = spec.log_driver.options if spec.log_driver is not None else {}
    variables = {name: value for name, _, value in (each.partition("=") for each in spec.container.env)}
    known = {"labels": spec.container.labels, "env": variables}
    return _details(
        {
            name: value[name]
            for key, value in known.items()
            for name in options.get(key, "").split(",")
            if name in value
        }
    )


def _details(values: Mapping[str, str]) -> str:
    return ",".join(f"{quote_plus(name)}={quote_plus(values[name])}" for name in sorted(values))
