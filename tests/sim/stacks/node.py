"""A simulated node that also runs the team's application, reports its usage, and answers the leader's commands.

A `good` version works, a `crash` version exits with 1, an `errors` version fails all visitors' requests, a
`broken` one also its route checks, and a job's `hang` version never ends. A `stateful` version writes to a volume of
its image."""

import asyncio
import json
from collections import Counter
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field, replace

from node_agent import fence
from node_agent.housekeeping import SWEEP_PERIOD
from node_agent.interfaces import VolumeDataMissing
from node_agent.task import written_volumes
from node_agent.task.disks import POLL_PERIOD
from node_agent.task.lifecycle import start_error
from node_agent.volumes.store import LocalVolume
from pyswarm.api import (
    AnswerMessage,
    Demand,
    ExecOutputMessage,
    ListenRequest,
    NodeCommand,
    NodeReply,
    UpdateStatusRequest,
)
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Assignments,
    ContainerStats,
    DatabaseFiles,
    MountContent,
    NodeDescription,
    ProxyReport,
    RouteAnswer,
    Task,
    TaskState,
    TaskTraffic,
    Volume,
    terminal,
)
from pyswarm.objects.anonymous_volumes import generated_name
from pyswarm.rules.data.contents import declared_place
from pyswarm.rules.tasks.route_checks import checked_routes
from pyswarm.rules.volumes.kept_data import INFIX
from pyswarm.specs import STACK_LABEL
from pyswarm.status.codes import Code
from tests.sim.agent import LocalTask, cancel_all
from tests.sim.invariants import anonymous_volume, require, volume_name
from tests.sim.releases.outside import Images
from tests.sim.releases.project import image_name
from tests.sim.stacks.agent import Assigned, StackAgent
from tests.sim.stacks.data_disk import DataDisk
from tests.sim.stacks.ledger import Rows, Write
from tests.sim.stacks.project import DATA, PREVIEW_PREFIX, STACK, STAGING, UPLOADS
from tests.sim.stacks.storage import Storage, VolumeCommands

REPORT_PERIOD = 10.0
JOB_SECONDS = 20.0
COMMAND_SECONDS = {"pass": JOB_SECONDS, "work": 70.0, "slow": 150.0}
"""How long a migration or a one-off command takes, by its argument."""
WRITE_PERIOD = 7.0
SMALL_COPY, LARGE_COPY, INCREMENT = 3.0, 45.0, 0.7
"""Seconds that it takes to copy or download a whole volume, and to send its changes."""


@dataclass(eq=False)
class Container:
    """What has really happened to one of the application's containers, whatever the managers know."""

    node: Node
    local: LocalTask
    version: str
    volumes: dict[str, str]
    """The names of a database server's volumes, by path."""
    started_at: float

    @property
    def service(self) -> str:
        return self.local.task.service_name

    @property
    def stack(self) -> str:
        return self.local.task.service_labels[STACK_LABEL]

    @property
    def runs(self) -> bool:
        return (
            self.local.container == "started" and self.node.tasks_by_id.get(self.local.task.id) is self.local
        )

    @property
    def serves(self) -> bool:
        return self.runs and not self.node.partitioned

    @property
    def is_migration(self) -> bool:
        return "-pre-deploy-" in self.service

    @property
    def is_stopping(self) -> bool:
        return self.local.task.desired_state >= TaskState.SHUTDOWN

    @property
    def completed(self) -> bool:
        return self.local.status.state == TaskState.COMPLETE

    def content(self) -> dict[str, Rows]:
        """Return what the container reads at each path."""
        task = self.local.task
        mounts = (*task.spec.container.mounts, *task.shared_mounts)
        volumes = self.volumes or {mount.target: mount.source for mount in mounts}
        return {path: self.node.volumes.disk.get(volume, ()) for path, volume in volumes.items()}


@dataclass
class Outside:
    """Everything outside the managers that the nodes share."""

    storage: Storage
    images: Images = field(default_factory=lambda: Images(built=f"{STACK}-web"))
    containers: list[Container] = field(default_factory=list)
    """Oldest first, including those that have ended."""
    preview_containers: list[Container] = field(default_factory=list)
    scrubs: list[Container] | None = None
    """Those of the staging stack. None unless a refresh fills it."""
    load: float = 1.0
    """The usage of each `web` container, relative to the autoscaler's target."""

    request_rate: float = 5.0
    """Of each `web` container, per second."""
    copy_seconds: float = SMALL_COPY
    database_files: DatabaseFiles | None = None
    """What the nodes recognize in the database's volume."""
    on_start: list[Callable[[Container], None]] = field(default_factory=list)

    def _databases(self) -> Iterator[Container]:
        """Yield the containers of the first replica, which clients use, newest first."""
        return (c for c in reversed(self.containers) if c.volumes and c.local.task.slot == 1)

    def database(self) -> Container | None:
        return next((container for container in self._databases() if container.serves), None)

    def newest_volumes(self) -> dict[str, str]:
        return next(self._databases()).volumes

    def serving(self, service: str) -> list[Container]:
        return [
            container for container in self.containers if container.service == service and container.serves
        ]


def _check_status(task: Task) -> int:
    return 500 if version_of(task.spec.container.image).startswith("broken") else 200


def _role(task: Task) -> str:
    """Return the image's short name, such as `db`, or "" outside the application and its previews."""
    stack = task.service_labels.get(STACK_LABEL, "")
    name = task.spec.container.image.partition(":")[0].rpartition("/")[2]
    is_ours = stack in (STACK, STAGING) or stack.startswith(PREVIEW_PREFIX)
    return name.removeprefix(f"{stack}_").removeprefix(f"{STACK}-") if is_ours else ""


def version_of(reference: str) -> str:
    return image_name(reference).rstrip("-") or reference.rpartition(":")[2]


def _volumes(task: Task) -> dict[str, str]:
    named = {mount.target: name for mount in task.spec.container.mounts if (name := volume_name(task, mount))}
    return {"db": {DATA: anonymous_volume(task, DATA), **named}, "files": named}.get(_role(task), {})


class Node(StackAgent):
    def __init__(self, outside: Outside, *args) -> None:
        super().__init__(*args)
        self._outside = outside
        self.volumes = VolumeCommands(self.node_id, outside.storage, self._is_mounted)
        self.data_disk = DataDisk()
        self._cpu_seconds, self._requests = Counter[str](), Counter[str]()
        self._records: dict[str, Volume] = {}
        """The volumes that the managers have sent."""
        self._last_contact = 0.0

    def apply(self, assignments: Assignments) -> None:
        known = {} if assignments.complete else self._records
        self._records = {id: volume for id, volume in known.items() if id not in assignments.removed_volumes}
        self._records |= {volume.id: volume for volume in assignments.volumes}
        super().apply(assignments)
        self._release_volumes()

    async def _supervise(self, local: LocalTask) -> None:
        await super()._supervise(local)
        self._release_volumes()

    def _release_volumes(self) -> None:
        self.volumes.release(
            {id for id, local in self.tasks_by_id.items() if not terminal(local.status.state)}
        )

    def _is_mounted(self, volume: str) -> bool:
        return any(volume in _volumes(task).values() for task in self.running())

    # ------------------------------------------------------------------------------------ containers

    def _update_status(self, local: LocalTask, **changes: object) -> None:
        if _role(local.task) == "db" and changes.get("state") == TaskState.READY:
            changes["image_volumes"] = (DATA,)
        database = self._outside.database_files
        if database and _role(local.task) == "db" and changes.get("state") == TaskState.RUNNING:
            place = declared_place(local.task.spec.container.mounts, DATA)
            changes["contents"] = (replace(place, has_content=True, database=database),)
        is_stateful = _role(local.task) and version_of(local.task.spec.container.image).startswith("stateful")
        if is_stateful and changes.get("state") == TaskState.RUNNING:
            content = MountContent(target=DATA, has_content=True, database=DatabaseFiles(engine="sqlite"))
            changes |= {"image_volumes": (DATA,), "contents": (content,)}
        super()._update_status(local, **changes)

    async def _prepare(self, local: LocalTask, image: str) -> None:
        if _volumes(local.task) and (missing := self.data_disk.find_missing()):
            if local.status.err != missing.text:
                missing = replace(missing, since=self._clock.now())
                self._update_status(local, state=TaskState.PREPARING, reason=missing, err=missing.text)
            await self._wait_for_change(local, POLL_PERIOD)
            return
        if local.status.reason is not None and local.status.reason.code == Code.WAITING_FOR_DISK:
            self._update_status(local, reason=None, err="")
        await super()._prepare(local, image)

    async def _start(self, local: LocalTask, image: str) -> None:
        task, now = local.task, self._clock.now()
        if not _role(task):
            if local.status.image_volumes or task.inherited_volumes:  # `rules.py` keeps track of its content
                self.volumes.create(anonymous_volume(task, DATA))
            await super()._start(local, image)
            return
        if _volumes(task):
            require(self.data_disk.is_mounted, "empty start: {} runs without its node's disk", task)
            self.data_disk.record_start()
        records = {volume.spec.name: volume for volume in self._records.values()}
        for path, name in _volumes(task).items():
            if not self.volumes.mount(self._describe_mount(task, path, records.get(name)), records.get(name)):
                await self._end(local, TaskState.REJECTED, start_error(VolumeDataMissing(name)))
                return
        args = task.spec.container.args
        volumes = _volumes(task) if _role(task) == "db" and not args else {}
        container = Container(self, local, version_of(task.spec.container.image), volumes, now)
        local.container = "started"
        self._check_scrub(container)
        if container.version.startswith("crash") or args == ("fail",):
            local.dies_at, local.exit_code = now + 1.0, 1
        elif args:
            local.dies_at = now + COMMAND_SECONDS[args[0]]
        elif _role(task) == "job" and not container.version.startswith("hang"):
            local.dies_at = now + JOB_SECONDS
        self._update_status(local, state=TaskState.STARTING, started_at=now, container_id=task.id)
        if not await self._pass_trial(local):
            return
        self._update_status(local, state=TaskState.RUNNING)
        if container.stack == STACK:
            self._start_in_production(container)
        elif container.stack != STAGING:
            self._outside.preview_containers.append(container)
            for volume in container.volumes.values():
                self._append(volume, container.stack)
        await written_volumes.check(Assigned(self, local), self)

    def _check_scrub(self, container: Container) -> None:
        """A scrub runs only on a copy, and nothing else starts on the copied rows until one has succeeded."""
        task, scrubs = container.local.task, self._outside.scrubs
        if container.service.endswith("-scrub"):
            require(
                container.stack == STAGING and scrubs is not None, "scrub: {} runs without a refresh", task
            )
            scrubs.append(container)
        elif container.stack == STAGING and scrubs is not None and any(container.content().values()):
            require(any(scrub.completed for scrub in scrubs), "scrub: {} starts on unscrubbed rows", task)

    def _describe_mount(self, task: Task, path: str, record: Volume | None) -> LocalVolume:
        """Return the volume that a task creates if the node lacks it."""
        name, now = _volumes(task)[path], self._clock.now()
        if name == generated_name(task.id, path):
            self.volumes.store.origins[name] = f"{task.service_name}.{task.slot or task.node_id}:{path}"
            return LocalVolume(name=name, created=now, anonymous=True, task_id=task.id, stack=stack_of(task))
        mounted = (mount.volume_labels for mount in task.spec.container.mounts if mount.target == path)
        return LocalVolume(name=name, created=now, labels=record.spec.labels if record else next(mounted, {}))

    async def _pass_trial(self, local: LocalTask) -> bool:
        """Hold the task back while it fails its checks, and return whether it goes on to get visitors."""
        while local.task.trial is not None and _check_status(local.task) != 200:
            if local.task.desired_state > TaskState.COMPLETE:
                return False
            if rejection := local.task.trial.rejection:
                local.container = "ended"
                await self._end(local, TaskState.FAILED, rejection)
                return False
            self._answer_checks(local)
            await self._wait_for_change(local, None)
        return True

    async def _watch_container(self, local: LocalTask) -> None:
        self._answer_checks(local)
        await super()._watch_container(local)

    def _answer_checks(self, local: LocalTask) -> None:
        task = local.task
        if task.asked_at and task.asked_at != local.status.answers_for:
            status = _check_status(task)
            answers = tuple(
                RouteAnswer(address=route.address, status=status) for route in checked_routes(task)
            )
            self._update_status(local, answers=answers, answers_for=task.asked_at)

    def _start_in_production(self, container: Container) -> None:
        self._outside.containers.append(container)
        for observe in self._outside.on_start:
            observe(container)
        for volume in container.volumes.values():
            if not self.volumes.disk.get(volume):
                self._append(volume, f"initialized by {container.local.task.id}")
        if container.volumes:
            self._spawn(self._serve_writes(container))
        elif container.is_migration and not container.local.exit_code:
            self._spawn(self._migrate(container))

    async def _serve_writes(self, database: Container) -> None:
        """Write until the container ends. On a node that is cut off, only the agent's fencing ends it."""
        await asyncio.sleep(1.0)
        while database.runs:
            task, now = database.local.task, self._clock.now()
            if task.slot == 1:
                for path in database.volumes:
                    self.write(database, path)
            if not self.partitioned:
                self._last_contact = now
            elif fence.to_stop([task], self._records.values(), now - self._last_contact):
                self.kill_container(task.id)
            await asyncio.sleep(WRITE_PERIOD)

    async def _migrate(self, migration: Container) -> None:
        await asyncio.sleep(JOB_SECONDS / 2)
        if migration.serves and (database := self._outside.database()):
            database.node.write(database, DATA, migration.version)

    def write(self, database: Container, path: str, schema: str | None = None) -> None:
        write = Write(path, database.volumes[path], self.node_id, self._clock.now(), schema)
        ledger = self._outside.storage.ledger
        row = ledger.acknowledge(write)
        self._append(write.volume, row)
        for server in self._outside.serving(f"{STACK}_files") if database.serves and path == DATA else ():
            server.node._append(_volumes(server.local.task)[UPLOADS], f"file {row}")
            ledger.with_files.add(row)

    def _append(self, volume: str, row: int | str) -> None:
        self._outside.storage.store(self.node_id, volume, (*self.volumes.disk.get(volume, ()), row))

    async def keep_if_written(self, task: Task, path: str) -> bool:
        if (name := generated_name(task.id, path)) in _volumes(task).values() and name in self.volumes.disk:
            self.volumes.store.keep_if_written(name)
        return bool(_role(task)) or await super().keep_if_written(task, path)

    # ------------------------------------------------------------------------------------ the session

    async def _serve(self, dispatcher) -> None:
        self.description = self._describe()
        await super()._serve(dispatcher)

    def _describe(self) -> NodeDescription:
        uses = self.volumes.uses
        return replace(self.description, volumes=uses.held(), findings=uses.kept.findings)

    def _session_parts(self, dispatcher, first, peer) -> list[Coroutine]:
        return [
            *super()._session_parts(dispatcher, first, peer),
            self._report_usage(dispatcher, first.session_id, peer),
            self._listen(dispatcher, first.session_id, peer),
            self._report_restore_points(dispatcher, first.session_id, peer),
        ]

    async def _report_restore_points(self, dispatcher, session: str, peer) -> None:
        """Describe the node again when it has gained or lost one."""
        while True:
            await asyncio.sleep(SWEEP_PERIOD)
            described = (
                {name for name in self.description.volumes if INFIX in name},
                self.description.findings,
            )
            kept = self.volumes.uses.kept
            if described != (kept.names(), kept.findings) and not self.partitioned:
                self.description = self._describe()
                request = UpdateStatusRequest(session_id=session, description=self.description)
                await dispatcher.update_status(request, peer)

    async def _report_usage(self, dispatcher, session: str, peer) -> None:
        while True:
            stats, traffic = [], []
            for container in self._outside.serving(f"{STACK}_web"):
                if container.node is self:
                    id = container.local.task.id
                    self._cpu_seconds[id] += self._outside.load * REPORT_PERIOD / 2
                    self._requests[id] += self._outside.request_rate * REPORT_PERIOD
                    nanos, requests = int(self._cpu_seconds[id] * 1e9), int(self._requests[id])
                    stats.append(ContainerStats(task_id=id, timestamp=self._clock.now(), cpu_nanos=nanos))
                    errors = requests if container.version.startswith("errors") else 0
                    traffic.append(TaskTraffic(task_id=id, requests=requests, errors=errors))
            proxy = ProxyReport(tasks=tuple(traffic))
            request = UpdateStatusRequest(session_id=session, stats=tuple(stats), proxy=proxy)
            if not self.partitioned:
                await dispatcher.update_status(request, peer)
            await asyncio.sleep(REPORT_PERIOD)

    async def _listen(self, dispatcher, session: str, peer) -> None:
        answering = []
        try:
            async for demand in dispatcher.listen(ListenRequest(session_id=session), peer):
                if not self.partitioned:
                    answering.append(self._spawn(self._answer(dispatcher, demand, peer)))
        finally:
            await cancel_all(answering)

    async def _answer(self, dispatcher, demand: Demand, peer) -> None:
        input_ended, steps = asyncio.Event(), asyncio.Semaphore(0)

        async def messages() -> AsyncIterator[AnswerMessage]:
            yield AnswerMessage(demand_id=demand.id)
            try:
                if demand.command is not None:
                    async for reply in self._run_command(demand.command, input_ended, steps):
                        yield AnswerMessage(reply=reply)
                elif demand.exec is not None:
                    yield AnswerMessage(exec=await self._attach(demand.exec.task))
            except PyswarmError as error:
                yield AnswerMessage(reply=NodeReply.of_error(error))
            except Exception as error:
                self._fail(error)

        with suppress(PyswarmError):
            async for message in dispatcher.answer(messages(), peer):
                if message.command is not None and message.command.eof:
                    input_ended.set()
                elif message.command is not None:
                    steps.release()

    async def _attach(self, task_id: str) -> ExecOutputMessage:
        """Wait for a one-off command. Like a script with a trap, it exits with 0 when it is stopped."""
        local = self.tasks_by_id[task_id]
        while local.container == "started":
            await self._work(0.5)
        return ExecOutputMessage(kind="exit", data=b"%d" % local.exit_code)

    def _duration(self, verb: str, arguments: dict) -> float:
        if verb not in ("send", "clone", "restore", "backup-group", "seed", "checkpoint") or arguments.get(
            "dry_run"
        ):
            return 0.01
        is_fetched = verb == "restore" and arguments["name"] in self.volumes.arriving
        is_whole = not (verb == "backup-group" or is_fetched or arguments.get("since"))
        return self._outside.copy_seconds if is_whole else INCREMENT

    async def _work(self, seconds: float) -> None:
        """Let time pass. A node that is cut off by then does not answer."""
        await asyncio.sleep(seconds)
        while self.partitioned:  # noqa: ASYNC110 - faults set a plain attribute
            await asyncio.sleep(1.0)

    async def _run_command(
        self, command: NodeCommand, input_ended: asyncio.Event, steps: asyncio.Semaphore
    ) -> AsyncIterator[NodeReply]:
        subject, _, verb = command.verb.partition(".")
        arguments = json.loads(command.args)
        if verb == "kill":
            self.kill_container(arguments["task"])
            yield NodeReply(kind="result", text="{}")
            return
        if subject not in ("volume", "preview"):
            async for reply in self._outside.images.answer(command):
                yield reply
            return
        source = {"send": arguments.get("name"), "clone": arguments.get("source")}.get(verb)
        with self.volumes.uses.kept.reading(source) if source else nullcontext():
            await self._work(self._duration(verb, arguments))
        if arguments.get("stepwise"):  # the leader says when to freeze
            yield NodeReply(kind="data", data=b"{}")
            await steps.acquire()
        if verb == "receive":
            await input_ended.wait()
        result = getattr(self.volumes, verb.replace("-", "_"))(**arguments)
        if verb == "snapshot":
            yield NodeReply(kind="data", data=b"0.1")
            await input_ended.wait()
        is_empty = result is None and verb != "trash-removed"
        yield NodeReply(kind="result", text=json.dumps({} if is_empty else result))
