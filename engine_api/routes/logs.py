"""Logs of services and tasks, with the framing and details that the Docker client parses."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import aclosing
from urllib.parse import quote_plus

from aiohttp import web

from engine_api.http.frames import HEAD, OUTPUTS, framed, media_type
from engine_api.http.request import Call, start_stream
from pyswarm.api import LogMessage, LogsRequest
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.logs.batches import STREAM, TAG
from pyswarm.logs.ordering import Line, whole
from pyswarm.logs.time_options import with_times
from pyswarm.remote import resuming
from pyswarm.remote.log_lines import Label, label_lines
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
    """Yield the data to send to the client, many lines at a time."""
    label: Label = (lambda _: container_details) if runs else context
    timestamps, details = call.flag("timestamps"), label if call.flag("details") else None
    pieces = resuming.log_parts(call.client, wanted, whole=False)
    async with aclosing(whole(pieces, in_turn=runs)) as parts:
        async for part in parts:
            if not isinstance(part, LogMessage):
                yield encode(part, timestamps=timestamps, details=details, tty=tty)
            elif part.warning:
                warnings.append(part.warning)


def encode(lines: Sequence[Line], *, timestamps: bool, details: Label | None, tty: bool) -> bytes:
    """Return lines as Docker sends them: each in a frame of its own, unless the container has a terminal."""
    texts = label_lines(lines, details and (lambda source: f"{details(source)} "), timestamps=timestamps)
    pieces: list[bytes] = []
    for (_, _, line), text in zip(lines, texts, strict=True):
        ending = b"" if line[TAG] == b"P" else b"\n"
        head = b"" if tty else HEAD.pack(OUTPUTS[line[STREAM]], len(text) + len(ending))
        pieces += (head, text, ending)
    return b"".join(pieces)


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
