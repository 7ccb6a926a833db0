"""The exception hierarchy: one root, and a subclass for each way in which the caller can react.

A message names the object, the problem and the fix. gRPC codes, HTTP codes and exit codes are each mapped from the
class in one place (`pyswarm.transport.rpc`, `engine_api.structs`, `cli.output.errors`)."""

from collections.abc import Iterable, Mapping, Sequence
from string.templatelib import Template
from typing import NamedTuple

from pyswarm.next_steps import advised, select_shown, steps_of


class PyswarmError(Exception):
    """The base class of every error that pyswarm raises deliberately. `str(error)` is the message for the user."""

    error_code = "failed"
    """The name by which programs know this kind of error. It never changes."""
    next_steps: tuple[str, ...] = ()

    def __init__(self, *args: object) -> None:
        """A message that is a template string gives the error its `next_steps`."""
        super().__init__(*(advised(arg) if isinstance(arg, Template) else arg for arg in args))
        self.next_steps = steps_of(*self.args)

    def __format__(self, spec: str) -> str:
        return format(str(self), spec)  # the message may be a `Phrase`, which guards its references


class Invalid(PyswarmError):
    """The request or file is invalid, and will fail again until the caller corrects it."""

    error_code = "invalid"


FieldPath = tuple[str | int, ...]
"""The location of a field in a spec: `("mounts", 0, "target")` is `mounts[0].target`."""


def path_text(path: FieldPath) -> str:
    """Format a field path for a message."""
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path).removeprefix(".")


class NoSpace(Invalid):
    """The node's disk has no room for the operation."""

    error_code = "no-space"


class FieldProblem(NamedTuple):
    """One invalid field of a spec. Code uses `path` to locate the field; `text` is only shown to users."""

    path: FieldPath
    text: str
    names_field: bool = False
    """Whether `text` already names the field, so that messages need no path in front of it."""

    def __str__(self) -> str:
        return self.text if self.names_field else f"{path_text(self.path)}: {self.text}"


class InvalidFields(Invalid):
    """A spec has invalid fields, which `problems` lists. When this error is sent to another process, it arrives as a
    plain `Invalid`."""

    def __init__(self, problems: Iterable[FieldProblem], subject: str = "") -> None:
        self.problems = tuple(problems)
        listed = "; ".join(map(str, self.problems))
        super().__init__(f"{subject}: {listed}" if subject else listed)


def invalid_field(path: FieldPath, text: str) -> InvalidFields:
    """Return the error for a single invalid field."""
    return InvalidFields([FieldProblem(path, text)])


class NotFound(PyswarmError):
    """The named object does not exist."""

    error_code = "not-found"


class NoSuchObject(NotFound):
    """No object of this kind has this name. The command line and the Engine API word this error differently, as
    Docker does, so it carries its parts as fields. `hint` is appended to the message, and includes its separator."""

    def __init__(self, kind: str, name: str, hint: str = "") -> None:
        super().__init__(kind, name, hint)
        self.kind, self.name, self.hint = kind, name, hint

    def __str__(self) -> str:
        return f"no such {self.kind}: {self.name}{self.hint}"


class NoSuchFile(NotFound):
    """The container exists, but the path inside it does not."""


class ManifestUnknown(NotFound):
    """The registry has answered that it has no image with this tag or digest."""


class Conflict(PyswarmError):
    """The object exists already, is in use, or was changed since it was read. The caller should read it again before
    retrying."""

    error_code = "conflict"


class AlreadyExists(Conflict):
    """Another object of the same kind has this name."""

    error_code = "already-exists"


class InUse(Conflict):
    """The object cannot be removed because other objects use it."""

    error_code = "in-use"


class Unconfirmed(Conflict):
    """The change would lose data or lower a protection, and its request has not accepted that. Nothing was changed."""

    error_code = "unconfirmed"

    def __init__(self, text: str, names: Sequence[str] = (), risks: Sequence[tuple[str, str]] = ()) -> None:
        super().__init__(text)
        self.names = tuple(names)
        """The risks to accept, as for `Client.accepting`."""
        self.risks = tuple(risks) or tuple((name, text) for name in names)
        """The name and the description of each."""


def accept_flags(names: Iterable[str]) -> str:
    """Return the command line's options that accept these risks."""
    return " ".join(f"--accept {name}" for name in names)


class Locked(Conflict):
    """The manager's keys are locked (autolock), so it does nothing until it is unlocked."""

    error_code = "locked"

    def __init__(
        self,
        text: str = "the cluster is locked; unlock it with `pyswarm unlock` on this manager, using the key that "
        "`pyswarm unlock-key` shows on an unlocked manager",
        cluster_id: str = "",
    ) -> None:
        self.cluster_id = cluster_id
        """The locked manager's cluster."""
        super().__init__(text)


class Unavailable(PyswarmError):
    """A component is unreachable or has no leader right now. The same request may succeed later."""

    error_code = "unavailable"


class Busy(Unavailable):
    """Another program on the node has to finish first. The message names it."""


class Redirect(Unavailable):
    """This manager does not lead. The calling node should turn to the one at `leader_address` (host:port)."""

    def __init__(self, text: str, leader_address: str = "") -> None:
        super().__init__(text)
        self.leader_address = leader_address


class Outage(Unavailable):
    """The way to the leader or to a node broke at some hop, so the request itself is not at fault."""


class Disconnected(Outage):
    """This process has no connection to the server. A request that was under way may have taken effect."""

    error_code = "disconnected"

    def __init__(self, text: str = "the connection to the manager was lost") -> None:
        super().__init__(text)


class Unreachable(Disconnected):
    """This process could not connect to the server."""

    error_code = "unreachable"


class Untrusted(Unreachable):
    """The server's certificate is not signed by a trusted root CA."""

    error_code = "untrusted"


class PermissionDenied(PyswarmError):
    """The caller's identity does not allow this request."""

    error_code = "permission-denied"


class Removed(PermissionDenied):
    """The calling node has been removed from the cluster."""

    def __init__(
        self,
        text: str = "this node was removed from its cluster: run `pyswarm leave --force` on it, and `pyswarm join` to "
        "join again",
    ) -> None:
        super().__init__(text)


class Cloned(PermissionDenied):
    """Another machine is running with the calling node's identity."""


class NotAdmitted(PermissionDenied):
    """The two sides cannot work together, for example because their releases are too far apart."""


class Taken(Conflict):
    """The calling node's address or tunnel key belongs to another node."""


class Contested(Unavailable):
    """The leader cannot tell yet whether the calling node has rebooted or is a clone."""


class UnknownRequest(PyswarmError):
    """The manager or node runs an older version, which lacks the method."""

    error_code = "unknown-request"


class Fatal(PyswarmError):
    """This process cannot continue, because of corrupt state, a missing program or an unusable machine."""

    error_code = "fatal"


class MissingProgram(Fatal):
    """A program that pyswarm needs is not installed. The message names the package to install."""

    def __init__(self, program: str, package: str, why: str = "") -> None:
        self.program = program
        self.package = package
        reason = f" ({why})" if why else ""
        super().__init__(f"{program} is not installed{reason}: install it with `apt-get install {package}`")


def reworded(error: PyswarmError, text: str) -> PyswarmError:
    """Return a copy of `error` with another message, for example one that adds context.

    The class's `__init__` is not called, because several classes take arguments other than a message."""
    if isinstance(error, NoSuchObject):
        copy = NotFound(text)  # otherwise the message would be rendered from the fields again
    else:
        copy = type(error).__new__(type(error), text)
        vars(copy).update(vars(error))
    copy.next_steps = select_shown(text, steps_of(text, error))
    return copy


_CLASSES = (Invalid, NotFound, Conflict, Locked, Unavailable, PermissionDenied, Removed, Fatal)
"""The general error classes. A process that does not know an error's kind falls back on its class."""
_NODE_REFUSALS = (Cloned, Contested, NotAdmitted, Taken)
_KINDS = (
    NoSuchObject,
    NoSuchFile,
    ManifestUnknown,
    AlreadyExists,
    InUse,
    Unconfirmed,
    NoSpace,
    Busy,
    Outage,
    Redirect,
    UnknownRequest,
    *_NODE_REFUSALS,
)
"""The specific error classes. Their names travel in a field of their own, so that a release can add one."""
_BY_NAME: Mapping[str, type[PyswarmError]] = {cls.__name__: cls for cls in (*_CLASSES, *_KINDS)}


def class_name(error: BaseException) -> str:
    """Return the name of the error's most specific class in `_CLASSES`, for sending it to another process."""
    return next((cls for cls in type(error).__mro__ if cls in _CLASSES), PyswarmError).__name__


def kind_name(error: BaseException) -> str:
    """Return the name of the error's class in `_KINDS`, or "". It is sent in addition to `class_name(error)`."""
    return next((cls.__name__ for cls in _KINDS if isinstance(error, cls)), "")


def arguments_of(error: BaseException) -> tuple[str, ...]:
    """Return the fields that another process needs to recreate the error. Most errors need only their text."""
    if isinstance(error, Locked):
        return (error.cluster_id,)
    if isinstance(error, Redirect):
        return (error.leader_address,)
    if isinstance(error, Unconfirmed):
        return error.names
    return (error.kind, error.name, error.hint) if isinstance(error, NoSuchObject) else ()


def named(name: str, text: str, kind: str = "", arguments: Sequence[str] = ()) -> PyswarmError:
    """Recreate an error that another process sent, as the most specific class that this release knows."""
    cls = _BY_NAME.get(kind) or _BY_NAME.get(name, PyswarmError)
    if cls is Locked:
        return Locked(text, *arguments[:1])
    if cls is Redirect:
        return Redirect(text, *arguments[:1])
    if cls is Unconfirmed:
        return Unconfirmed(text, [name for name in arguments if name])
    if cls is NoSuchObject:
        return NoSuchObject(*arguments) if len(arguments) == 3 else NotFound(text)
    return cls(text)


CANCELLED, DEADLINE_EXCEEDED, UNIMPLEMENTED, UNAVAILABLE, UNAUTHENTICATED = 1, 4, 12, 14, 16
"""The status codes that gRPC itself produces."""


def of_status(
    code: int, text: str, name: str = "", kind: str = "", arguments: Sequence[str] = ()
) -> PyswarmError:
    """Convert the status of a failed gRPC call to a pyswarm error.

    If the server reported its error's class (`name`) and subclass (`kind`), that error is recreated. Otherwise the
    class is chosen from the gRPC status `code`."""
    if name:
        return named(name, text, kind, arguments)
    if code == DEADLINE_EXCEEDED:
        return Unavailable(
            "the request timed out: the manager or node is overloaded or unreachable, try again"
        )
    if code == UNIMPLEMENTED:
        return UnknownRequest(
            "the manager or node does not know this request, because it runs an older version: run "
            "`pyswarm upgrade` first"
        )
    if code in (UNAVAILABLE, CANCELLED):
        return Disconnected()
    failure = PermissionDenied if code == UNAUTHENTICATED else PyswarmError
    return failure(f"the request failed with gRPC status {code}: try again, or see the manager's log")
