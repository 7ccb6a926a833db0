"""What every command starts from: the global options, the connection they name, and output."""

from __future__ import annotations

import errno
import functools
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

import click

from cli.lazy import option_set
from pyswarm.errors import Invalid, PyswarmError, Unavailable, Unreachable, Untrusted

if TYPE_CHECKING:
    from pyswarm.client import Client
    from pyswarm.clock import Clock
    from pyswarm.host.nodeconfig import NodeConfig

P = ParamSpec("P")
T = TypeVar("T")

DEFAULT_STATE_DIR = "/var/lib/pyswarm"
DEFAULT_RUN_DIR = "/run/pyswarm"
SOCKET_NAME = "pyswarm.sock"
"""The manager's local socket, in the run directory."""


def _clock() -> Clock:
    from pyswarm.clock import SystemClock

    return SystemClock()


@dataclass(slots=True)
class App:
    """The global options as given; `context` and `host` exclude each other, host wins over environment."""

    host: str = ""
    context: str = ""
    debug: bool = False
    log_level: str = "warning"
    state_dir: Path = Path(DEFAULT_STATE_DIR)
    run_dir: Path = Path(DEFAULT_RUN_DIR)
    clock: Clock = field(default_factory=_clock)

    @property
    def socket(self) -> Path:
        return self.run_dir / SOCKET_NAME

    @property
    def is_local(self) -> bool:
        """Whether nothing names another manager than this machine's."""
        from cli import context_store

        return not self.host and (self.context or context_store.current()) == context_store.DEFAULT

    def now(self) -> float:
        return self.clock.now()

    def client(self, *, at_once: bool = False) -> Client:
        """A connection to the manager that the options, the environment or the current context name; `at_once`: see
        `Client.local`."""
        from cli import context_store

        if self.host:
            return _connect(self.host, context_store.tls_of(self.context) if self.context else None)
        name = self.context or context_store.current()
        if name == context_store.DEFAULT:
            return self._local(at_once)
        return _connect(context_store.load(name).host, context_store.tls_of(name))

    def _local(self, at_once: bool) -> Client:
        """This node's manager. Where nobody else starts it, this does; where it should run and does not, the error
        says what its log says."""
        from pyswarm.client import Client

        if os.geteuid() == 0 and not self.socket.exists() and (self.state_dir / "node.json").exists():
            from cli.machine import initializing

            if initializing.bring_back(self.state_dir):
                warn("pyswarm's daemons did not run on this node: started them")
        try:
            return Client.local(self.socket, at_once=at_once)
        except Unavailable:
            words = self._why_silent()
            if not words:
                raise
            raise Unavailable(words) from None

    def _why_silent(self) -> str:
        """Why no manager answers on this machine: it is a worker, was removed, or its manager does not run;
        "" where the machine is no node, or this user may not look. Raises OSError when its disk cannot be written."""
        from pyswarm.host import nodeconfig

        try:
            config = nodeconfig.load(self.state_dir)
        except (PyswarmError, OSError):
            return ""
        _check_disk(config.state)
        trouble = nodeconfig.trouble(config)
        if trouble.lasting:
            return trouble.text
        if config.role != "manager":
            managers = ", ".join(address.rpartition(":")[0] for address in config.managers)
            more = f" (now it has no connection to them: {trouble.text})" if trouble.text else ""
            return (
                f"this node is a worker: run this on a manager ({managers}), or name one with --context{more}"
            )
        return f"this node's manager does not run: {_manager_error(config)}"

    def run(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """`work` with a connection, in an event loop of its own."""
        import asyncio

        return asyncio.run(self._with_client(work))

    def run_at_once(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """The same for work that makes single calls, one after the other, and changes nothing: without an event loop,
        which takes longer to start than the manager to answer, where the manager is on this machine."""
        from pyswarm.transport.sync_grpc import NotUnderstood

        if not self.is_local:
            return self.run(work)
        try:
            self._with_client(work, at_once=True).send(None)
        except StopIteration as done:
            return done.value
        except NotUnderstood:
            return self.run(work)
        raise AssertionError("this command waits for more than single calls")

    async def _with_client(self, work: Callable[[Client], Awaitable[T]], *, at_once: bool = False) -> T:
        async with self.client(at_once=at_once) as client:
            try:
                return await work(client)
            except Unreachable as error:
                raise _connection_error(error, client.target) from None


def _connection_error(error: Unreachable, target: str) -> Unavailable:
    """Return an error that names the unreachable manager and what to check."""
    address = target.rpartition("///")[2].removeprefix("ipv4:").removeprefix("ipv6:")
    if isinstance(error, Untrusted):
        return Unavailable(
            f"the manager at {address} is not of the root CA that this context was made with: if that was replaced "
            "(`pyswarm ca --rotate`), make the context anew with `pyswarm context export` on a manager; if not, "
            "somebody is in between"
        )
    return Unavailable(
        f"cannot connect to a manager at {address}: is it running, and the port open? ({error})"
    )


def _connect(host: str, tls: Any) -> Client:
    from pyswarm.client import Client

    scheme, separator, rest = host.partition("://")
    if not separator:
        scheme, rest = "tcp", host
    if scheme == "unix":
        return Client.local(Path(rest))
    if scheme != "tcp" or not rest:
        raise Invalid(f"invalid host {host!r}: write unix:///path/to/socket or tcp://address:port")
    if tls is None:
        raise Invalid(
            f"{host}: a far manager needs a client certificate: make a context for it with "
            "`pyswarm context create` and name that with --context"
        )
    return Client(_target(rest), tls=tls)


def _target(addresses: str) -> str:
    """gRPC's name for `host:port[,host:port...]`."""
    import ipaddress

    first = addresses.split(",")[0].rpartition(":")[0].strip("[]")
    try:
        version = ipaddress.ip_address(first).version
    except ValueError:
        return f"dns:///{addresses}"
    return f"ipv{version}:{addresses}"


def connected(
    command: Callable[Concatenate[Client, P], Awaitable[None]],
) -> Callable[P, None]:
    """Turn a coroutine of (client, options...) into a click callback."""
    return _callback(command, App.run)


def read_only(
    command: Callable[Concatenate[Client, P], Awaitable[None]],
) -> Callable[P, None]:
    """The same for a command that only looks: see `App.run_at_once`."""
    return _callback(command, App.run_at_once)


def _callback(
    command: Callable[Concatenate[Client, P], Awaitable[None]],
    run: Callable[[App, Callable[[Client], Awaitable[None]]], None],
) -> Callable[P, None]:
    @functools.wraps(command)
    def callback(*args: P.args, **kwargs: P.kwargs) -> None:
        run(current_app(), lambda client: command(client, *args, **kwargs))

    return callback


def current_app() -> App:
    """The App of the command that is running."""
    app = click.get_current_context().find_object(App)
    assert app is not None, "main() puts it there"
    return app


def warn(text: str) -> None:
    """One line on standard error."""
    click.echo(text, err=True)


def is_terminal() -> bool:
    """Whether standard error and output are a terminal that can be redrawn."""
    return os.isatty(1) and os.environ.get("TERM", "dumb") != "dumb"


filter_option = click.option(
    "-f", "--filter", "filters", multiple=True, metavar="KEY=VALUE", help="Only what matches."
)
prune_filter_option = click.option(
    "--filter", "filters", multiple=True, metavar="KEY=VALUE", help="Only what matches."
)
format_option = click.option(
    "--format", default="", metavar="FORMAT", help="table, json, yaml, 'table TEMPLATE' or a Go template."
)
inspect_format_option = click.option(
    "-f", "--format", default="", metavar="FORMAT", help="json, yaml or a Go template."
)
no_trunc_option = click.option("--no-trunc", is_flag=True, help="Do not cut ids and texts short.")


def quiet_option(help: str = "Only display IDs.") -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    return click.option("-q", "--quiet", is_flag=True, help=help)


task_options = option_set(
    filter_option,
    format_option,
    click.option("--no-resolve", is_flag=True, help="Do not map IDs to Names."),
    no_trunc_option,
    quiet_option("Only display task IDs."),
)
"""What every list of tasks takes: filters, and how the rows are shown (see `service.show_tasks`)."""


def _manager_error(config: NodeConfig) -> str:
    """Return the error in the last line of the manager's log, or where to look for one."""
    from pyswarm.host import daemons, startup

    lines = startup.log_tail(config.state, "manager", systemd=config.service_manager == "systemd", lines=1)
    _, _, text = "".join(lines).partition(" error ")
    log = daemons.log_location(config, "manager")
    return text or f"it starts, or was stopped: try again in a moment, and see {log}"


def _check_disk(state: Path) -> None:
    """Raise the OSError of a disk that is full or broken, which keeps the daemons from starting: nothing but a write
    shows the latter."""
    import tempfile

    try:
        with tempfile.TemporaryFile(dir=state):
            return
    except OSError as error:
        if error.errno in (errno.EROFS, errno.ENOSPC):
            raise OSError(error.errno, error.strerror, str(state)) from None
