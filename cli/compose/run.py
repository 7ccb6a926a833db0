"""`pyswarm compose run` and `attach`: run a one-off container, or attach to a running container.

A one-off container is implemented as a service with one task, whose process is the command. In the
foreground, the node delays the process until this client has attached, so that no output or input is lost.
"""

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol
lazy import shlex

import click

from cli.app import warn
from cli.compose.scope import ComposeCommand, in_project, note, specs_of
from cli.compose.stack_guard import allow_stack_option, refuse_stack
from cli.compose_files import settings
from cli.consent import accept_option
from cli.exec_streams import ConnectionLost, attach, terminals
from cli.parsing import values
from cli.signals import INTERRUPTS, handling
from deployer.projects import specs as local
from deployer.projects.anonymous_volumes import with_shared
from deployer.projects.apply import apply
from deployer.projects.containers import container_of, containers, exit_code, stack_services, stage
from deployer.projects.errors import NotStarted
from deployer.projects.images import prepare
from deployer.projects.options import UpOptions
from deployer.projects.placement import PlacementWatch, Unschedulable
from deployer.projects.plan.up import plan_orphans
from deployer.projects.scope import Scope
from deployer.projects.secret_versions import deploy_resources
from deployer.projects.service_providers import providers
from deployer.projects.startup import has_started
from deployer.projects.up import bring_up, run_providers
from deployer.projects.waiter import Waiter
from pyswarm.api import ExecStart
from pyswarm.api.node_commands import Kill
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied, Unavailable
from pyswarm.identity.one_off import REMOVE_ON_EXIT_LABEL, suffixed_name, without_logging
from pyswarm.identity.stack_names import member_name
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.plumbing.concurrency import Background, run_all, run_concurrently, until_first
from pyswarm.remote import node_client
from pyswarm.remote.changes import changes, read_until
from pyswarm.rules.containers import capabilities
from pyswarm.rules.stacks.generated_values import refuse_placeholders
from pyswarm.rules.tasks.states import SELF_ENDED, wanted
from pyswarm.rules.tasks.stopping import LINGER
from pyswarm.specs import Mount, ServiceSpec
lazy from compose.convert import StackSpecs
lazy from compose.project import Project
lazy from pyswarm.client import Client
lazy from pyswarm.plumbing.clock import RandomIds
lazy from pyswarm.remote.detach_keys import DETACH_KEYS, Keys

REPORTED = 10.0
"""Seconds to wait for a node to report how a container exited."""


# ------------------------------------------------------------------------------------------- run


@click.command(cls=ComposeCommand, context_settings={"allow_interspersed_args": False})
@click.option("--build", is_flag=True, help="Build image before starting container.")
@click.option("--cap-add", multiple=True, help="Add Linux capabilities.")
@click.option("--cap-drop", multiple=True, help="Drop Linux capabilities.")
@click.option("-d", "--detach", is_flag=True, help="Run container in background and print its name.")
@click.option("--entrypoint", default=None, help="Override the entrypoint of the image.")
@click.option("-e", "--env", multiple=True, help="Set environment variables.")
@click.option("--env-from-file", multiple=True, help="Set environment variables from file.")
@click.option("-i", "--interactive/--no-interactive", default=True, help="Keep STDIN open.")
@click.option("-l", "--label", "--labels", "label", multiple=True, help="Add or override a label.")
@click.option("--name", default="", help="Assign a name to the container.")
@click.option("-T", "--no-TTY", "--no-tty", "no_tty", is_flag=True, help="Disable pseudo-TTY allocation.")
@click.option("-t", "--tty", "want_tty", is_flag=True, hidden=True)
@click.option("--no-deps", is_flag=True, help="Don't start linked services.")
@click.option("-p", "--publish", multiple=True, help="Publish a container's port(s) to the host.")
@click.option(
    "--pull",
    type=click.Choice(("always", "missing", "never", "policy")),
    default="policy",
    help="Pull image before running.",
)
@click.option("-q", "--quiet", is_flag=True, help="Suppress progress output.")
@click.option("--quiet-build", is_flag=True, help="Suppress progress output from the build process.")
@click.option("--quiet-pull", is_flag=True, help="Pull without printing progress information.")
@click.option(
    "--remove-orphans", is_flag=True, help="Remove containers for services not in the Compose file."
)
@click.option("--rm", "remove", is_flag=True, help="Automatically remove the container when it exits.")
@click.option("-P", "--service-ports", is_flag=True, help="Map all service's ports to the host.")
@click.option("--use-aliases", is_flag=True, help="Use the service's network aliases.")
@click.option("-u", "--user", default="", help="Run as specified username or uid.")
@click.option("-v", "--volume", "--volumes", "mounts", multiple=True, help="Bind mount a volume.")
@click.option("-w", "--workdir", default="", help="Working directory inside the container.")
@click.argument("service", metavar="SERVICE")
@click.argument("argv", nargs=-1, type=click.UNPROCESSED, metavar="[COMMAND] [ARGS]...")
@allow_stack_option
@accept_option
@in_project(needed=True, creates=True, guarded=False)
async def run(scope: Scope, service: str, argv: tuple[str, ...], **options: Any) -> int:
    """Run a one-off command on a service."""
    settings().reserves_stdout = True
    project = scope.observed.loaded()
    local.checked(project, service)
    specs = specs_of(project)
    refuse_placeholders(specs)
    needed = local.closure(project, [service]) - {service}
    if needed and not options["no_deps"]:
        refuse_stack(scope)
    if not options["no_deps"] and (found := providers(project, [service])):
        specs = await run_providers(scope, specs, [service])
        needed -= set(found)
    base = await _base(scope, specs, service, options)
    if settings().progress == "auto" and options["quiet"]:
        settings().progress = "quiet"
    if needed and not options["no_deps"]:
        await bring_up(scope, local.select_services(specs, needed), UpOptions.from_flags(**options))
    elif not stack_services(scope.services):
        await apply(scope, plan_orphans(scope.observed, UpOptions.from_flags(**options), scope.options))
    base = with_shared(scope, base, {owner.spec.name: owner.spec for owner in scope.services})
    base = await deploy_resources(scope, specs, base)
    tty = not options["no_tty"] and not options["detach"] and terminals()
    if options["want_tty"] and not options["detach"] and not terminals():
        note("-t is ignored, because standard input or output is not a terminal")
    stdin = bool(options["interactive"] and (options["detach"] or has_input()))
    spec = local.one_off(base, project.name, _overrides(scope, project, service, argv, options, tty, stdin))
    if not scope.begin(spec.name, "Creating"):
        return 0
    if not options["no_deps"]:
        await run_all(map(Waiter(scope).until_met, base.depends_on))
    if not options["detach"]:
        spec = without_logging(spec)
    elif options["remove"]:
        spec = replace(spec, labels={**spec.labels, REMOVE_ON_EXIT_LABEL: "true"})
    try:
        created = await _create(scope, spec)
    except PermissionDenied:
        if options["name"]:
            raise
        # Docker Compose's name lacks the prefix that a stack's operator must use.
        name = member_name(scope.name, spec.name.removeprefix(f"{scope.name}-"))
        created = await _create(scope, replace(spec, name=name))
    scope.report("Container", created.spec.name, "Created")
    watcher = _ProjectWatcher(scope, created)
    if options["detach"]:
        await watcher.wait_until_started()
        click.echo(created.spec.name)
        return 0
    foreground = Foreground(scope.client, created, watcher, tty, stdin)
    return await foreground.run(remove=bool(options["remove"]))


def has_input() -> bool:
    """Return whether standard input is open."""
    try:
        os.fstat(0)
    except OSError:
        return False
    return True


async def _base(scope: Scope, specs: StackSpecs, service: str, options: Mapping[str, Any]) -> ServiceSpec:
    """Return the service spec on which a `compose run` container is based, adapted to the node that runs the project.

    The service's image is first built or pulled on that node, if necessary."""
    selected = local.select_services(specs, [service])
    images = await prepare(scope, selected, UpOptions.from_flags(**options))
    all_specs = replace(
        selected, services=tuple(spec for spec in specs.services if spec.name == selected.services[0].name)
    )
    return local.localized(all_specs, scope.observed.loaded(), await scope.node(), images).services[0]


def _overrides(
    scope: Scope,
    project: Project,
    service: str,
    argv: tuple[str, ...],
    options: Mapping[str, Any],
    tty: bool,
    stdin: bool,
) -> local.OneOff:
    """Convert the options of `compose run` to settings that override the service's spec in the new container."""
    entrypoint_text = options["entrypoint"]
    try:
        entrypoint = None if entrypoint_text is None else tuple(shlex.split(entrypoint_text))
    except ValueError as error:
        raise Invalid(f"--entrypoint {entrypoint_text!r}: {error}") from None
    return local.OneOff(
        name=options["name"] or suffixed_name(f"{scope.name}-{service}", f"run-{RandomIds().new_id()[:12]}"),
        args=argv or None,
        entrypoint=entrypoint,
        env=values.environment(options["env"], options["env_from_file"], project.environment),
        mounts=tuple(mount(text, project) for text in options["mounts"]),
        ports=tuple(
            replace(each, publish_mode="host") for text in options["publish"] for each in values.ports(text)
        ),
        service_ports=bool(options["service_ports"]),
        labels=values.pairs(options["label"]),
        user=options["user"],
        workdir=options["workdir"],
        cap_add=tuple(map(capabilities.spelled, options["cap_add"])),
        cap_drop=tuple(map(capabilities.spelled, options["cap_drop"])),
        aliases=bool(options["use_aliases"]),
        tty=tty,
        stdin=stdin,
        attached=not options["detach"],
    )


def mount(text: str, project: Project) -> Mount:
    """Parse `-v SOURCE:TARGET[:ro]`, where SOURCE is a local path or a volume (its key in the project, or its name).
    `-v TARGET` is an anonymous volume. Raises Invalid."""
    parts = text.split(":")
    if len(parts) > 3 or not parts[-1 if len(parts) == 1 else 1].startswith("/"):
        raise Invalid(f"invalid volume {text!r}: use SOURCE:/TARGET[:ro]")
    if len(parts) == 1:
        return Mount(type="volume", target=parts[0])
    options = set(parts[2].split(",")) if len(parts) == 3 else set[str]()
    unknown = sorted(options - {"ro", "rw", "z", "Z", "nocopy"})
    if unknown:
        raise Invalid(f"invalid volume {text!r}: unknown option {unknown[0]!r}: use ro, rw or nocopy")
    source, target, read_only = parts[0], parts[1], "ro" in options
    if source.startswith(("/", ".", "~")):
        path = os.path.normpath(Path.cwd() / Path(source).expanduser())
        return Mount(type="bind", source=path, target=target, read_only=read_only)
    declared = project.volumes.get(source)
    name = source if declared is None else declared.name or member_name(project.name, source)
    return Mount(
        type="volume", source=name, target=target, read_only=read_only, volume_no_copy="nocopy" in options
    )


async def _create(scope: Scope, spec: ServiceSpec) -> Service:
    created = await scope.client.create(spec, resolve_image="never")
    assert isinstance(created, Service), "the manager returns the service that it created"
    return created


class OneOffWatcher(Protocol):
    """Watches the task of a one-off container from `compose run`."""

    filter: tuple[str, str]
    """The filter for the events that concern the task."""

    async def task(self) -> Task | None:
        """Return the one-off container's task, or None if it has not been created yet.

        Raises an error if it will never start.
        """
        ...


class _ProjectWatcher:
    def __init__(self, scope: Scope, created: Service) -> None:
        self._scope = scope
        self._service = created
        self._placement = PlacementWatch(scope, [created.id])
        [self.filter] = scope.label

    async def wait_until_started(self) -> None:
        """Wait until the container's process has started. Removes the container if it cannot start."""
        try:
            await read_until(changes(self._scope.client, self._has_started, self.filter), bool)
        except NotStarted, Unschedulable:
            with contextlib.suppress(NotFound):
                await self._scope.client.remove("service", self._service.id)
            raise

    async def _has_started(self) -> bool:
        task = await self.task()
        if all(service.id != self._service.id for service in self._scope.services):
            raise NotStarted(f"container {self._service.spec.name} was removed before it had started")
        return task is not None and has_started(container_of(self._service, task), ())

    async def task(self) -> Task | None:
        scope = self._scope
        await scope.refresh()
        self._placement.check()
        return next((container.task for container in containers([self._service], scope.tasks)), None)


class Foreground:
    """A one-off container attached to this process's streams."""

    def __init__(
        self, client: Client, created: Service, watcher: OneOffWatcher, tty: bool, stdin: bool
    ) -> None:
        self._client = client
        self._watcher = watcher
        self._service = created
        self._tty = tty
        self._stdin = stdin
        self._task: Task | None = None
        self._seen_at = time.monotonic()
        self._interrupts = 0
        self._sending = Background()

    async def run(self, *, remove: bool) -> int:
        """Run the command and return its exit code. The container is removed if `remove` is set or the run did not
        complete. The first SIGINT or SIGTERM is forwarded to the command; the second, or SIGHUP, kills it.

        A command without a terminal outlives a lost connection, so that a migration is not stopped halfway."""
        ended = False
        under_nohup = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
        signals = INTERRUPTS if under_nohup else (*INTERRUPTS, signal.SIGHUP)
        try:
            async with run_concurrently(self._work()) as (work,):
                with handling(signals, lambda number: self._on_signal(number, work)):
                    code = await work
            ended = True
            return code
        except _DetachedError:
            remove = False
            ended = True
            note(f"detached from container {self._service.spec.name}, which keeps running")
            return 0
        except ConnectionLost as error:
            if self._tty:
                raise
            remove, ended = False, True
            name = self._service.spec.name
            raise ConnectionLost(
                f"{error}: see `pyswarm service ps {name}`, or stop it with `pyswarm service rm {name}`"
            ) from None
        except asyncio.CancelledError:
            if not self._interrupts:
                raise
            return 128 + signal.SIGINT
        finally:
            await self._sending.end()
            if remove or not ended:
                await self._remove()

    async def _remove(self) -> None:
        """Remove the container. An unreachable manager must not hide the command's exit code or error."""
        try:
            with contextlib.suppress(NotFound):
                await self._client.remove("service", self._service.id)
        except Unavailable:
            note(
                f"no manager answered: if the container remains, run `pyswarm service rm {self._service.spec.name}`"
            )

    def _on_signal(self, number: signal.Signals, work: asyncio.Future[int]) -> None:
        self._interrupts += 1
        if self._task is None or self._interrupts > 1 or number == signal.SIGHUP:
            work.cancel()
            return
        kill = Kill(task=self._task.id, signal=number.name)
        self._sending.start(node_client.ask(self._client, kill, node=self._task.node_id))

    async def _current_task(self) -> Task | None:
        """Return the task of the `compose run` container, or None if it has none yet. Raises NotStarted if the
        container cannot start."""
        task = await self._watcher.task()
        if task is None:
            return None
        if stage(task) == "failed" or (
            not alive(task.status.state) and task.status.exit_code is None and task.status.err
        ):
            raise NotStarted(
                f"container {self._service.spec.name}: {task.status.err or 'could not be started'}"
            )
        return task

    async def _wait_for_state(self, state: TaskState) -> Task:
        """Return the task once it has reached the state, or a later one."""
        tasks = changes(self._client, self._current_task, self._watcher.filter)
        task = await read_until(tasks, lambda task: task and task.status.state >= state)
        assert task is not None, "the wait has no timeout"
        return task

    async def _work(self) -> int:
        task = await self._wait_for_state(TaskState.STARTING)
        self._task, self._seen_at, code = task, time.monotonic(), exit_code(task)
        if alive(task.status.state):
            async with run_concurrently(self._attach(task), self._raise_on_failure()) as (streams, failure):
                await until_first(streams, failure)
                code = (streams if streams.done() else failure).result()
        if not await self._was_stopped():
            return code
        warn(
            t"Error: {self._service.spec.name} was stopped before it had finished: see `pyswarm events --since 5m`"
        )
        return code or 1  # many programs exit with 0 on SIGTERM

    async def _refresh_task(self) -> None:
        with contextlib.suppress(Unavailable):
            if self._task is not None and alive(self._task.status.state):
                self._task, self._seen_at = await self._client.get(Task, self._task.id), time.monotonic()

    async def _was_stopped(self) -> bool:
        """Return whether the cluster has ended the command, as for a move, a restore, a drain or a removal."""
        try:
            await self._refresh_task()
        except NotFound:
            if time.monotonic() - self._seen_at < LINGER:
                return True  # the record of a command that ends by itself is kept for longer
        return self._task is not None and not wanted(self._task) and self._task.status.state not in SELF_ENDED

    async def _raise_on_failure(self) -> int:
        """Watch the container's startup, and raise NotStarted if it fails. Then follow its task until cancelled."""
        # The job may have ended and been removed while its output is still on the way.
        with contextlib.suppress(NotFound, Unavailable):
            await self._wait_for_state(TaskState.RUNNING)
            while True:
                await self._refresh_task()
                await asyncio.sleep(LINGER / 5)
        return await asyncio.Future[int]()

    async def _attach(self, task: Task) -> int:
        start = ExecStart(
            task=task.id,
            attach=True,
            tty=self._tty,
            stdin=self._stdin,
            hang_up=self._tty,
        )
        keys = Keys(DETACH_KEYS)
        try:
            return await attach(self._client, start, keys)
        except Conflict:
            if keys.complete:
                raise _DetachedError from None
            raise
        except NotFound as error:
            return await self._early_exit_code(error)

    async def _early_exit_code(self, error: NotFound) -> int:
        """Return the exit code of a container that exited before the client could attach.

        `error` is the error from the failed attach. It is raised again if the container is not reported as stopped
        within a few seconds. Raises NotStarted if the container could not start at all.
        """
        tasks = changes(self._client, self._current_task, self._watcher.filter, timeout=REPORTED)
        task = await read_until(tasks, lambda task: task is None or not alive(task.status.state))
        if task is None or alive(task.status.state):
            raise error
        return exit_code(task)


class _DetachedError(Exception):
    """The user typed the detach keys."""


# ------------------------------------------------------------------------------------------- attach


@click.command("attach", cls=ComposeCommand)
@click.option("--detach-keys", default="ctrl-p,ctrl-q", help="Override the key sequence for detaching.")
@click.option("--index", type=int, default=0, help="Index of the container if service has multiple replicas.")
@click.option("--no-stdin", is_flag=True, help="Do not attach STDIN.")
@click.option("--sig-proxy/--no-sig-proxy", default=True, help="Proxy all received signals to the process.")
@click.argument("name", metavar="SERVICE")
@in_project(guarded=False)
async def attach_command(
    scope: Scope, detach_keys: str, index: int, no_stdin: bool, sig_proxy: bool, name: str
) -> int:
    """Attach local standard input, output, and error streams to a service's running container."""
    task = scope.observed.running(name, index).task
    container = task.spec.container
    tty = container.tty and terminals()
    start = ExecStart(
        task=task.id,
        attach=True,
        tty=tty,
        stdin=container.open_stdin and not no_stdin,
    )
    sending = Background()

    def proxy(number: signal.Signals) -> None:
        kill = Kill(task=task.id, signal=number.name)
        sending.start(node_client.ask(scope.client, kill, node=task.node_id))

    try:
        with handling((*INTERRUPTS, signal.SIGHUP) if sig_proxy else (), proxy):
            return await attach(scope.client, start, Keys(detach_keys))
    finally:
        await sending.end()
