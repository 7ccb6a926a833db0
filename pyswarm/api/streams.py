"""Messages that pass between a client and a node by way of the managers: logs, exec and commands."""

from __future__ import annotations

from typing import Literal

from pyswarm.errors import PyswarmError, class_name, kind_name
from pyswarm.transport.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class LogsRequest(Message):
    services: tuple[str, ...] = ()
    """Ids."""
    tasks: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    follow: bool = False
    """Also tasks that start later."""
    tail: int = -1
    """Lines per task; -1 is all."""
    since: float = 0.0
    until: float = 0.0
    stdout: bool = True
    stderr: bool = True
    tail_until: bool = False
    """`tail` counts back from `until`, not from the end: for going back in time."""
    batches: bool = False
    """The caller reads `LogMessage.lines`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogMessage(Message):
    """A piece of a log; or, with `warning`, why a part of it is missing."""

    task_id: str = ""
    service_id: str = ""
    service_name: str = ""
    slot: int = 0
    node_id: str = ""
    nanos: int = 0
    """Unix time in nanoseconds."""
    stream: str = "stdout"
    data: bytes = b""
    warning: str = ""
    lines: bytes = b""
    """Instead of `stream` and `data` many lines of a task, of which the first has the time `nanos`: see
    `pyswarm.logs.batches`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecStart(Message):
    task: str
    """Task id."""
    argv: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    user: str = ""
    working_dir: str = ""
    tty: bool = False
    stdin: bool = False
    privileged: bool = False
    rows: int = 0
    cols: int = 0
    attach: bool = False
    """Join the streams of the container's own process instead of running `argv`; `exit` is the container's code.
    Whoever goes away leaves the process to itself."""


FOLLOWED = b"followed"


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecInputMessage(Message):
    """The first message starts; the next ones feed. `detach` leaves the command to itself: it goes on, and the
    answer is `exit` with 0 at once (with its own code, should it not even start). With `FOLLOWED` as its data an empty
    piece of output tells of the start, and `exit` comes with the end."""

    start: ExecStart | None = None
    kind: Literal["start", "stdin", "eof", "resize", "detach"] = "stdin"
    data: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecOutputMessage(Message):
    kind: Literal["stdout", "stderr", "exit"]
    data: bytes = b""
    """For `exit` the decimal exit code."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeCommand(Message):
    """A request to one node's agent, of those in `pyswarm.api.node_commands`."""

    node: str = ""
    """Node id; "" is the node of the manager that is asked."""
    verb: str = ""
    args: str = "{}"
    """JSON."""
    data: bytes = b""
    """Input that follows the first message, in pieces (a build context as tar)."""
    eof: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeReply(Message):
    """Progress lines, then one `result` (JSON), or `error`."""

    kind: Literal["progress", "data", "result", "error"]
    text: str = ""
    data: bytes = b""
    error_class: str = ""
    """Name of the class of pyswarm.errors for `error`."""
    error_kind: str = ""
    """Name of the error's more specific class, if it has one (`pyswarm.errors.kind_name`)."""

    @staticmethod
    def of_error(error: PyswarmError) -> NodeReply:
        """Return the reply that reports an error."""
        return NodeReply(
            kind="error", text=str(error), error_class=class_name(error), error_kind=kind_name(error)
        )
