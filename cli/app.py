"""State shared by all commands: the global options, the connection that they select, and common output helpers."""

import contextlib
import errno
import functools
import os
from abc import abstractmethod
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from string.templatelib import Template
from typing import Any, Concatenate
lazy import asyncio
lazy import tempfile

import click

from cli.consent import with_consent
from cli.lazy import option_set
from cli.reply import current_reply, wants_json
from pyswarm.contexts.endpoint import Endpoint
from pyswarm.errors import NoSuchObject, PyswarmError, Unavailable, Unreachable
from pyswarm.next_steps import advised, steps_of
from pyswarm.plumbing.clock import Clock
from pyswarm.transport.started_work import StartedWork
lazy from cli import local_agent
lazy from cli.grpc_shutdown import ignore_late_calls
lazy from pyswarm.client import Client
lazy from pyswarm.contexts import context_store
lazy from pyswarm.contexts.connection_errors import explain
lazy from pyswarm.host import daemons, full_disk, manager_findings, nodeconfig, startup
lazy from pyswarm.host.nodeconfig import NodeConfig
lazy from pyswarm.plumbing.clock import SystemClock
lazy from pyswarm.plumbing.concurrency import run_concurrently
lazy from pyswarm.transport.sync_grpc import NotUnderstood, without_loop

DEFAULT_STATE_DIR = "/var/lib/pyswarm"
DEFAULT_RUN_DIR = "/run/pyswarm"
SOCKET_NAME = "pyswarm.sock"
"""File name of the manager's local socket in the run directory."""


def _clock() -> Clock:
    return SystemClock()


def _may_exist(path: Path) -> bool:
    """Return False only if the path is known to be absent. A node's directories are closed to other users."""
    try:
        path.lstat()
    except OSError as error:
        return not isinstance(error, FileNotFoundError)
    return True


@dataclass(slots=True)
class App:
    """The global options. `context` and `host` are mutually exclusive; `host` takes precedence over the environment."""

    host: str = ""
    context: str = ""
    debug: bool = False
    log_level: str = "warning"
    state_dir: Path = Path(DEFAULT_STATE_DIR)
    run_dir: Path = Path(DEFAULT_RUN_DIR)
    clock: Clock = field(default_factory=_clock)
    endpoint: Endpoint | None = None
    """The remote address used by the latest connection, or None if it went to this machine's manager."""
    works_locally: bool = False
    frees_space: bool = False
    """Set by the decorators of the same names."""
    node_only: bool = False
    """Whether the command is connected to this machine's agent in place of a manager."""
    hints: dict[str, Callable[[str], str]] = field(default_factory=dict[str, Callable[[str], str]])
    """For each argument that may not be found, a correction of the error's suggestion (see `cli.project`)."""
    started_work: StartedWork = field(default_factory=StartedWork)
    omits_interrupt_note: bool = False
    """See `cli.interrupts`."""

    @property
    def socket(self) -> Path:
        return self.run_dir / SOCKET_NAME

    @property
    def is_local(self) -> bool:
        """Return whether commands go to the manager on this machine."""
        return not self.host and (self.context or context_store.current()) == context_store.DEFAULT

    @property
    def has_cluster(self) -> bool:
        """Return whether any cluster is configured, reachable or not: by --host, by a context, or as this machine's."""
        if not self.is_local or context_store.names() != [context_store.DEFAULT]:
            return True
        return _may_exist(self.socket) or _may_exist(self.state_dir / "node.json")

    @property
    def uses_ssh(self) -> bool:
        """Return whether commands go to a manager over SSH."""
        if self.is_local:
            return False
        return (self.host or context_store.load(self.context or context_store.current()).host).startswith(
            "ssh://"
        )

    @property
    def cluster_description(self) -> str:
        """Name the cluster that commands go to, for a message."""
        if self.is_local:
            return "this machine's cluster"
        if self.host:
            return self.host
        name = self.context or context_store.current()
        return f"context {name} ({context_store.load(name).host})"

    def now(self) -> float:
        return self.clock.now()

    @contextlib.asynccontextmanager
    async def connection(self, *, synchronous: bool = False) -> AsyncGenerator[Client]:
        """Connect to the manager selected by the options, the environment or the current context.

        With `synchronous`, a local connection makes blocking calls and needs no event loop (see `Client.local`).
        It must then only read.
        """
        if self.is_local:
            async with self._this_machine(synchronous) as client:
                yield client if synchronous or self.node_only else with_consent(client)
            return

        name = self.context or ("" if self.host else context_store.current())
        self.endpoint = Endpoint(self.host, "" if name == context_store.DEFAULT else name)
        async with self.endpoint.connection(show_warning, synchronous=synchronous) as client:
            yield client if synchronous else with_consent(client)

    def learning_managers(self, client: Client) -> contextlib.AbstractAsyncContextManager[object]:
        """Update the context's managers during the block, not after the command, which must not change them."""
        return run_concurrently(self.endpoint.learn(client)) if self.endpoint else contextlib.nullcontext()

    @contextlib.asynccontextmanager
    async def _this_machine(self, synchronous: bool) -> AsyncGenerator[Client]:
        """Connect to this machine's manager or, if it does not answer and the command allows it, to its agent."""
        self._start_daemons()
        async with contextlib.AsyncExitStack() as stack:
            agent = (
                await self._use_agent(stack, synchronous) if self.works_locally or self.frees_space else None
            )
            yield await stack.enter_async_context(agent or self._local(synchronous))

    async def _use_agent(self, stack: contextlib.AsyncExitStack, synchronous: bool) -> Client | None:
        """Borrow the disk reserve if necessary. Returns a client of the agent if it has to answer the command."""
        config = local_agent.node_config(self.state_dir, self.run_dir)
        if config is None:
            return None
        if self.frees_space:
            await stack.enter_async_context(local_agent.room_for_manager(config, show_warning))
        self.node_only = self.works_locally and not await local_agent.manager_answers(config)
        if not self.node_only:
            return None
        show_warning(local_agent.notice(config))
        if self.frees_space:
            show_warning(
                "without a manager, images and volumes are removed only by name: `image rm`, `volume rm`"
            )
        return local_agent.connect(config, synchronous=synchronous)

    def _start_daemons(self) -> None:
        """As root, start the node's daemons if they are stopped and no init system manages them."""
        is_stopped = (
            os.geteuid() == 0 and not self.socket.exists() and (self.state_dir / "node.json").exists()
        )
        if is_stopped and daemons.bring_back(self.state_dir):
            warn("the pyswarm daemons were not running on this node and have been started")

    def _local(self, synchronous: bool) -> Client:
        """Connect to the manager on this machine. If it should be running and is not, the error quotes its log."""
        try:
            return Client.local(self.socket, at_once=synchronous)
        except Unavailable:
            reason = self._explain_no_manager() or self._suggest_context()
            if not reason:
                raise
            raise Unavailable(reason) from None

    def _suggest_context(self) -> str:
        """Return a connection error message that suggests `pyswarm context use`, or "" if the user has no stored
        contexts."""
        stored = context_store.names()[1:]
        if not stored:
            return ""
        return (
            f"cannot connect to the pyswarm manager at unix://{self.socket}: the current context is "
            f'"{context_store.DEFAULT}", which is this machine. To use a remote cluster, run '
            f"`pyswarm context use {stored[0] if len(stored) == 1 else '|'.join(stored)}`"
        )

    def _explain_no_manager(self) -> str:
        """Explain why no manager answers on this machine: the node is a worker, was removed, or its manager is not
        running. Returns "" if the machine is not a node or this user cannot read its state. Raises OSError if the disk
        is not writable."""
        try:
            config = nodeconfig.load(self.state_dir)
        except PyswarmError, OSError:
            return ""
        if config.role == "manager" and (disk := full_disk.problem(config.state)):
            return f"this node's manager is not running, because {disk}"
        _check_disk(config.state)
        problem = nodeconfig.registration_problem(config)
        if problem.lasting:
            return problem.text
        if config.role != "manager":
            managers = ", ".join(address.rpartition(":")[0] for address in config.managers)
            detail = (
                f" (it is currently not connected to the managers: {problem.text})" if problem.text else ""
            )
            return (
                f"this node is a worker: run this command on a manager ({managers}), or select one with "
                f"--context{detail}"
            )
        return f"this node's manager is not running: {_manager_error(config)}"

    def run[T](self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Connect to the manager and run the coroutine function `work` with the client, in a new event loop."""

        async def main() -> T:
            asyncio.get_running_loop().set_exception_handler(ignore_late_calls)
            return await self._with_client(work)

        return asyncio.run(main())

    def run_sync[T](self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Like `run`, but skip the event loop if the connection has no TLS, because starting a loop takes longer than
        the manager takes to answer.

        `work` must be read-only, and must make only unary RPCs, one after the other.
        """
        try:
            return without_loop(self._with_client(work, synchronous=True))
        except NotUnderstood:
            pass
        return self.run(work)

    async def _with_client[T](
        self, work: Callable[[Client], Awaitable[T]], *, synchronous: bool = False
    ) -> T:
        async with self.connection(synchronous=synchronous) as client:
            try:
                # A synchronous client only reads, so it starts no work.
                return await work(client if synchronous else client.recording(self.started_work))
            except NoSuchObject as error:
                correct_hint(error)
                raise
            except Unreachable as error:
                if self.is_local and (
                    problem := full_disk.problem(self.state_dir) or manager_findings.damage(self.run_dir)
                ):
                    raise Unavailable(problem) from None
                raise explain(error, client.target, self.endpoint.root_ca if self.endpoint else "") from None


def connected[**P, T](command: Callable[Concatenate[Client, P], Awaitable[T]]) -> Callable[P, T]:
    """Decorate an async command function so that click can call it, with a connected client as its first argument."""
    return _callback(command, App.run)


def read_only[**P, T](command: Callable[Concatenate[Client, P], Awaitable[T]]) -> Callable[P, T]:
    """Decorate a read-only async command like `connected`, but with a faster start (see `App.run_sync`)."""
    return _callback(command, App.run_sync)


def works_locally[**P, T](command: Callable[P, T]) -> Callable[P, T]:
    """Mark a command that this machine's agent answers for root if no manager does."""

    @functools.wraps(command)
    def callback(*args: P.args, **kwargs: P.kwargs) -> T:
        current_app().works_locally = True
        return command(*args, **kwargs)

    return callback


def frees_space[**P, T](command: Callable[P, T]) -> Callable[P, T]:
    """Mark a command for which this machine's manager gets the disk reserve if its disk is full."""

    @functools.wraps(command)
    def callback(*args: P.args, **kwargs: P.kwargs) -> T:
        current_app().frees_space = True
        return command(*args, **kwargs)

    return callback


class ResolvedParameter(click.Parameter):
    """An argument or option whose values `connected` and `read_only` look up in the cluster before the command runs."""

    @abstractmethod
    async def resolve(self, client: Client, value: str) -> str: ...


async def _resolve_arguments(client: Client, values: Mapping[str, Any]) -> dict[str, Any]:
    resolved = dict(values)
    for param in click.get_current_context().command.params:
        if isinstance(param, ResolvedParameter) and param.name and (value := values.get(param.name)):
            words: Sequence[str] = [value] if param.nargs == 1 else value
            names = tuple([await param.resolve(client, word) for word in words])
            resolved[param.name] = names[0] if param.nargs == 1 else names
    return resolved


def resolves_names[**P, T](command: Callable[P, T]) -> Callable[P, T]:
    """Look up the `ResolvedParameter`s of a command that connects by itself, as `connected` does."""

    @functools.wraps(command)
    def callback(*args: P.args, **kwargs: P.kwargs) -> T:
        resolved: Callable[..., T] = command
        return resolved(*args, **current_app().run(lambda client: _resolve_arguments(client, kwargs)))

    return callback


def _callback[**P, T](
    command: Callable[Concatenate[Client, P], Awaitable[T]],
    run: Callable[[App, Callable[[Client], Awaitable[T]]], T],
) -> Callable[P, T]:
    @functools.wraps(command)
    def callback(*args: P.args, **kwargs: P.kwargs) -> T:
        async def work(client: Client) -> T:
            resolved: Callable[..., Awaitable[T]] = command
            return await resolved(client, *args, **await _resolve_arguments(client, kwargs))

        return run(current_app(), work)

    return callback


def current_app() -> App:
    """Return the `App` object, which holds the global options of the running command."""
    app = click.get_current_context().find_object(App)
    assert app is not None, "the root command creates the App"
    return app


def correct_hint(error: PyswarmError) -> None:
    """Make the suggestion in a "no such object" error fit the running command's project."""
    context = click.get_current_context(silent=True)
    app = context.find_object(App) if context else None
    if app is not None and isinstance(error, NoSuchObject) and error.name in app.hints:
        error.hint = app.hints.pop(error.name)(error.hint)


def warn_of_ignored(machine: str, flags: Sequence[str]) -> None:
    if flags:
        show_warning(f"{machine} is already a node, and keeps its settings: not applying {' '.join(flags)}")


def warn(text: str | Template) -> None:
    """Print one line to standard error."""
    line = advised(text)
    current_reply().next_steps.extend(steps_of(line))
    click.echo(line, err=True)


def show_warning(text: str | Template, label: str = "warning: ") -> None:
    warning = advised(text)
    current_reply().warnings.append(warning)
    warn(label + warning)


def is_terminal() -> bool:
    """Return whether standard output is a terminal that can be redrawn."""
    return os.isatty(1) and not wants_json() and os.environ.get("TERM", "dumb") != "dumb"


filter_option = click.option(
    "-f",
    "--filter",
    "filters",
    multiple=True,
    metavar="KEY=VALUE",
    help="Filter output based on the conditions provided.",
)
prune_filter_option = click.option(
    "--filter",
    "filters",
    multiple=True,
    metavar="KEY=VALUE",
    help="Only remove objects that match the filter.",
)
format_option = click.option(
    "--format",
    default="",
    metavar="FORMAT",
    help="Output format: table, json, yaml, 'table TEMPLATE' or a Go template.",
)
reveal_option = click.option(
    "--reveal", is_flag=True, help="Show values, which may be passwords. Needs the operator role."
)
inspect_format_option = click.option(
    "-f", "--format", default="", metavar="FORMAT", help="Output format: json, yaml or a Go template."
)
pretty_option = click.option(
    "--pretty", "human_friendly", is_flag=True, help="Print the information in a human-friendly format."
)
all_containers_option = click.option(
    "-a", "--all", "everything", is_flag=True, help="Show all containers (default shows just running)."
)
no_trunc_option = click.option("--no-trunc", is_flag=True, help="Do not truncate output.")


def quiet_option(help: str = "Only display IDs.") -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    return click.option("-q", "--quiet", is_flag=True, help=help)


task_options = option_set(
    filter_option,
    format_option,
    click.option("--no-resolve", is_flag=True, help="Do not map IDs to Names."),
    no_trunc_option,
    quiet_option("Only display task IDs."),
)
"""The filter and format options of every command that lists tasks (see `service.show_tasks`)."""


def _manager_error(config: NodeConfig) -> str:
    """Return the error message in the last line of the manager's log. If that line is not an error, return advice to
    try again and check the log."""
    if damage := manager_findings.damage(config.run):
        return damage
    lines = startup.log_tail(config.state, "manager", systemd=config.service_manager == "systemd", lines=1)
    _, _, text = "".join(lines).partition(" error ")
    log = daemons.log_location(config, "manager")
    return text or f"it is still starting, or it was stopped. Try again in a moment, and check {log}"


def _check_disk(state: Path) -> None:
    """Raise OSError if the disk is read-only, which keeps the daemons from starting. Only a write attempt
    reveals a read-only disk."""
    try:
        with tempfile.TemporaryFile(dir=state):
            return
    except OSError as error:
        if error.errno == errno.EROFS:
            raise OSError(error.errno, error.strerror, str(state)) from None
