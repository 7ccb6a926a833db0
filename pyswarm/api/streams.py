"""Messages that pass between a client and a node through the managers: logs, exec and commands."""

from typing import Literal

from pyswarm.api.builds import BuildEvent
from pyswarm.errors import PyswarmError, arguments_of, class_name, kind_name, named
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ExactTimes(Message):
    """The inclusive bounds of a log in Unix nanoseconds, which a float cannot hold. 0 means no limit."""

    since: int = 0
    until: int = 0
    bounds_only: bool = False
    """Whether lines that are far from both bounds may keep the timestamps that they share, which is much faster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogSearch(Message):
    """Selects log lines by their text without color codes. A line in a traceback brings the whole traceback."""

    pattern: str = ""
    """A regular expression in RE2's syntax."""
    level: str = ""
    """The lowest severity to select: `debug`, `info`, `warning` or `error`."""
    before: int = 0
    after: int = 0
    """The numbers of the same task's lines to add before and after each match, up to 1,000."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogsRequest(Message):
    services: tuple[str, ...] = ()
    """The ids of the services whose logs to send. With `kept`, also the names of services removed from a stack."""
    tasks: tuple[str, ...] = ()
    nodes: tuple[str, ...] = ()
    follow: bool = False
    """Keep streaming, including tasks that start later."""
    tail: int = -1
    """The number of past lines to send for each task, or with `kept` for each replica; -1 sends all."""
    since: float = 0.0
    until: float = 0.0
    stdout: bool = True
    stderr: bool = True
    tail_until: bool = False
    """Count `tail` back from `until` instead of from the end, for paging backwards."""
    batches: bool = False
    """Whether the caller accepts several lines per message (`LogMessage.lines`)."""
    exact: ExactTimes | None = None
    """If set, each line gets a timestamp of its own, and these bounds refine `since` and `until`."""
    stacks: tuple[str, ...] = ()
    """The names of stacks whose services' logs to send, also those of services that are added later."""
    kept: bool = False
    """Also send the logs that nodes have kept of the services' deleted tasks, and warn if the answer is incomplete.

    With `follow`, the past comes in order of time, and the stream fails with Unavailable when it loses a node, so that
    the caller can resume it."""
    masked: bool = False
    """Mask the stacks' known secrets, as for a viewer, whatever the caller's role. Set it for output that the user has
    not asked for."""
    search: LogSearch | None = None
    """Applies to the lines that the other fields select, so also after `tail`."""
    overlapping: bool = False
    """With `batches`: whether the caller sorts the lines of batches that overlap in time (`LogMessage.horizon`)."""
    leader_sorts: bool = False
    """The same, from the leader to a node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogMessage(Message):
    """A chunk of a task's log. If `warning` is set, the message instead explains why part of the log is missing.
    A warning has a `node_id` if the cause is that this node does not answer."""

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
    """A batch of one task's log lines, in the format of `pyswarm.logs.batches`. If it is set, the fields `stream` and
    `data` are unused, and the field `nanos` is the time of the batch's first line."""
    mark: Literal["", "task", "cut", "live", "end"] = ""
    """Set in a message without output, in answer to `LogsRequest.kept`. `live` follows the last line of the past.
    After a search, its `nanos` is the time of the last line that is known to have been searched.

    Only nodes send the others. Before any line, `task` announces a log. `cut` says that a task's lines, or else a
    service's, are complete only from the time `nanos`. `end` comes last, because gRPC ends the stream of a killed agent
    like any other."""
    line_count: int = 0
    """In the mark `task`, for a request with a `tail`: the number of past lines that will follow."""
    searched: bool = False
    """Whether `LogsRequest.search` has selected these lines. If not, the receiver applies it."""
    horizon: int = 0
    """With `LogsRequest.overlapping`: no later message has a line before this Unix time in nanoseconds, but it may have
    lines before this batch's last. 0 means that this message follows all earlier ones, and precedes all later ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecStart(Message):
    task: str
    """The id of the task to run the command in."""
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
    """Attach to the container's main process instead of running `argv`; `exit` is then the container's exit code.
    Disconnecting leaves the process running."""
    hang_up: bool = False
    """With `attach`: end the container if this client disconnects without detaching, as a closed terminal would."""


FOLLOWED = b"followed"


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecInputMessage(Message):
    """Input to an exec stream. The first message starts the command, and later messages carry its standard input and
    terminal size.

    A `detach` message leaves the command running in the background. What the stream does next depends on its `data`:
    - By default, the stream ends immediately. The exit code is 0 if the command started, and otherwise that of the
      failure to start it.
    - With the constant `FOLLOWED`, the stream stays open. An empty output chunk signals that the command has started,
      and the real exit code arrives when the command exits.
    """

    start: ExecStart | None = None
    kind: Literal["start", "stdin", "eof", "resize", "detach"] = "stdin"
    data: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecOutputMessage(Message):
    kind: Literal["stdout", "stderr", "exit"]
    data: bytes = b""
    """For `exit`, the exit code in decimal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeCommand(Message):
    """A request to one node's agent. `pyswarm.api.node_commands` lists the commands."""

    node: str = ""
    """Node id; "" means the node of the manager that receives the request."""
    verb: str = ""
    args: str = "{}"
    """The arguments as JSON."""
    data: bytes = b""
    """A chunk of the input that follows the first message, such as a build context's tar archive."""
    eof: bool = False
    accepted_risks: tuple[str, ...] = ()
    """As for any write. Only the removal of an image has a risk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeReply(Message):
    """One message of an agent's response to a `NodeCommand`. Any `progress`, `events`, `layers` and `data` messages
    come first, and the last is a `result` (JSON) or an `error`. A deploy's build sends `layers` with the id of an image
    whose layers its result will have."""

    kind: Literal["progress", "layers", "data", "result", "error", "events"]
    text: str = ""
    data: bytes = b""
    error_class: str = ""
    """For an `error` reply: the name of its class in `pyswarm.errors`."""
    error_kind: str = ""
    """Name of the error's more specific class, if it has one (`pyswarm.errors.kind_name`)."""
    error_arguments: tuple[str, ...] = ()
    """The error's fields, if it has any (`pyswarm.errors.arguments_of`)."""
    events: tuple[BuildEvent, ...] = ()

    def error(self) -> PyswarmError:
        """Return the error that an `error` reply reports."""
        return named(self.error_class, self.text, self.error_kind, self.error_arguments)

    @staticmethod
    def of_error(error: PyswarmError) -> NodeReply:
        """Return the reply that reports an error."""
        return NodeReply(
            kind="error",
            text=str(error),
            error_class=class_name(error),
            error_kind=kind_name(error),
            error_arguments=arguments_of(error),
        )
