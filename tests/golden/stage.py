"""The cluster for golden scenarios: real reconcilers, fake nodes that always succeed, and a scripted clock.

A container's image decides its behavior: `hang` stays STARTING, `missing` cannot be pulled, `crash` fails as soon as it
runs, `once` completes as soon as it runs, and `busy` never stops. Any other container runs until the scenario ends it.
"""

import shlex
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial

from manager.core.planner import Planner, Transaction
from manager.core.state import State, View
from manager.data.replicas.replication import with_copy
from manager.data.requests.changes import bind_volume, restore_volume
from manager.dispatcher.records import register
from manager.leader.reconcilers import TaskUse, reconcilers
from manager.networks.allocator import Allocator
from manager.scheduler.scheduler import Scheduler
from manager.services.desired import create_service, promote_service, rollback_service, update_service
from manager.services.schedules import set_paused
from manager.tasks.records import preflight_successors
from manager.tasks.retry import retry_failed
from pyswarm.api import SessionRequest
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import (
    Cluster,
    Network,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Object,
    PreflightResult,
    ProxyReport,
    Service,
    Task,
    TaskState,
    TaskTraffic,
    Volume,
    VolumeCopy,
    alive,
)
from pyswarm.objects.volume_operations import Load
from pyswarm.plumbing.clock import SeededIds
from pyswarm.rules.services.convergence.progress import Progress, assess
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import (
    INGRESS,
    Autoscale,
    BackupSpec,
    Canary,
    CronSchedule,
    Dependency,
    Driver,
    EndpointSpec,
    GenericResource,
    Healthcheck,
    IpamPool,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    NodeSpec,
    Placement,
    PortConfig,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    Route,
    ServiceSpec,
    SpreadPreference,
    UpdateConfig,
    VolumeSpec,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport.rpc import Peer

START = 1_700_006_400.0
"""2023-11-15 00:00:00 UTC."""
GIB = 1 << 30
MAX_ROUNDS = 200
_MODES = {
    "replicated": "replicated",
    "global": "global",
    "job": "replicated-job",
    "global-job": "global-job",
}
_CONDITIONS = {
    "started": "service_started",
    "healthy": "service_healthy",
    "completed": "service_completed_successfully",
}


def seconds(text: str) -> float:
    """Parse a duration: `90`, `90s`, `5m`, `24h`."""
    unit = {"s": 1.0, "m": 60.0, "h": 3600.0}.get(text[-1])
    return float(text) if unit is None else float(text[:-1]) * unit


class Stage:
    """The cluster of one scenario, which begins with the commands in `lines`."""

    def __init__(self, *lines: str) -> None:
        self.found_database: bool | None = None
        """What the nodes report about each task that they prepare."""
        self.now = START
        self.use: dict[str, TaskUse] = {}
        self.proxies: dict[str, ProxyReport] = {}
        self._state = State(SeededIds(1))
        self._planner = Planner(self._state, (*reconcilers(self.use, self.proxies), Allocator(), Scheduler()))
        self._numbers: dict[str, str] = {}
        self._frozen = False
        self._has_leader = True
        self._put(Cluster(id="cluster"))
        self.do(*lines)

    # ---------------------------------------------------------------------------------- the loop

    @property
    def view(self) -> View:
        return self._state.view

    def _put(self, *objects: Object) -> None:
        self._change(lambda tx: [tx.put(obj) for obj in objects])

    def _change(self, mutation: Callable[[Transaction], object]) -> None:
        transaction = Transaction(self._state, self.now)
        mutation(transaction)
        if not self._has_leader:
            self._state.settle([], 1)
            return
        self._planner.note(transaction.changes)
        self._round()

    def _round(self) -> None:
        for _ in range(MAX_ROUNDS):
            self._planner.wake(self.now)
            self._planner.sweep(self.now)
            due = self._planner.timers.next()
            if self._planner.idle and (due is None or due > self.now):
                self._state.settle([], 1)
                return
        raise AssertionError("the reconcilers answer each other for ever")

    def tick(self, span: float) -> None:
        """Advance the time, running each timer that becomes due on the way."""
        end = self.now + span
        while True:
            self._run_nodes()
            due = self._planner.timers.next()
            if due is None or due > end or not self._has_leader:
                break
            self.now = max(self.now, due)
            self._round()
        self.now = end
        self._run_nodes()

    def new_leader(self) -> None:
        """Let another manager take over. Only the stored objects survive."""
        self._has_leader = True
        objects = list(self.view.objects())
        self._state = State(SeededIds(int(self.now)))
        self._state.load(objects, 1)
        self._planner = Planner(self._state, (*reconcilers(self.use, self.proxies), Allocator(), Scheduler()))
        self._planner.everything()
        self._round()

    # ---------------------------------------------------------------------------------- the nodes

    def _run_nodes(self) -> None:
        """Let every node that is up carry out its assignments instantly, until nothing is left to do."""
        for _ in range(MAX_ROUNDS):
            moved = [] if self._frozen else [t for t in self.view.tasks() if self._next_state(t) is not None]
            volumes = [] if self._frozen else [v for v in self.view.volumes() if self._copied(v) is not v]
            if volumes:
                self._change(lambda tx, volumes=volumes: [tx.put(self._copied(v)) for v in volumes])
                continue
            if answered := [] if self._frozen else list(self._preflights()):
                self._put(*answered)
                continue
            if not moved:
                return
            self._change(lambda tx, moved=moved: [self._advance(tx, task) for task in moved])
        raise AssertionError("the tasks never come to rest")

    def _preflights(self) -> Iterable[Task]:
        """The tasks whose nodes owe a preflight result, with that result."""
        for old in self.view.tasks():
            for successor in preflight_successors(self.view, [old]):
                missing = successor.spec.container.image.startswith("missing")
                error = reason(Code.IMAGE_UNAVAILABLE, detail="no such image") if missing else None
                result = PreflightResult(task_id=successor.id, error=error)
                if old.status.preflight != result and self.view.is_ready(old.node_id):
                    yield replace(old, status=replace(old.status, preflight=result))

    def _copied(self, volume: Volume) -> Volume:
        """Return a moving volume as it is after the next pass of its copy has completed."""
        if volume.replacement and volume.replacement.state == "filling" and volume.operation != Load():
            return replace(volume, move=replace(volume.move, is_filled=True))
        if volume.gets_new_data and not volume.replacement:
            return volume
        phase = {"copying": "copied", "finishing": "finished"}.get(volume.move.phase if volume.move else "")
        return volume if phase is None else replace(volume, move=replace(volume.move, phase=phase))  # type: ignore[arg-type,type-var]

    def _next_state(self, task: Task) -> TaskState | None:
        if task.spec.container.image.startswith("busy") and task.status.state == TaskState.RUNNING:
            return None
        node = self.view.get(Node, task.node_id) if task.node_id else None
        state = task.status.state
        if node is None or node.status.state != NodeState.READY or not alive(state):
            return None
        if task.status.state < TaskState.ASSIGNED:
            return None
        if task.desired_state >= TaskState.SHUTDOWN:
            return None if task.spec.container.stop_signal == "SIGWINCH" else TaskState.SHUTDOWN
        image = task.spec.container.image.partition(":")[0]
        if state < TaskState.READY:
            return TaskState.REJECTED if image == "missing" else TaskState.READY
        if state == TaskState.READY:
            if task.desired_state < TaskState.RUNNING:
                return None
            return TaskState.STARTING if image == "hang" else TaskState.RUNNING
        if state == TaskState.RUNNING:
            return {"crash": TaskState.FAILED, "once": TaskState.COMPLETE}.get(image)
        return None

    def _advance(self, tx: Transaction, task: Task) -> None:
        state = self._next_state(task)
        assert state is not None
        self._report(tx, task, state)

    def _report(self, tx: Transaction, task: Task, state: TaskState) -> None:
        error = _ERRORS.get(state)
        status = replace(task.status, state=state, timestamp=self.now, reason=error, err=str(error or ""))
        if state == TaskState.READY:
            status = replace(status, found_database=self.found_database)
        if state == TaskState.RUNNING:
            status = replace(status, running_since=self.now, started_at=self.now)
        if state == TaskState.STARTING:
            status = replace(status, started_at=self.now)
        if not alive(state):
            status = replace(status, finished_at=self.now)
        tx.put(replace(task, status=status))

    # ---------------------------------------------------------------------------------- commands

    def do(self, *lines: str) -> None:
        """Carry out commands of a scenario, one after the other."""
        for line in lines:
            self._carry_out(line)

    def _carry_out(self, line: str) -> None:
        words = shlex.split(line)
        verb = words[0].replace("-", "_")
        plain = [w for w in words[1:] if "=" not in w]
        options = dict(w.split("=", 1) for w in words[1:] if "=" in w)
        command = getattr(self, f"do_{verb}", None)
        if command is None:
            raise AssertionError(f"no such command: {line}")
        command(plain, options)
        if verb != "tick":
            self._run_nodes()

    def do_node(self, names: list[str], options: Mapping[str, str]) -> None:
        for name in names:
            labels = dict(pair.split(":", 1) for pair in options.get("labels", "").split(",") if pair)
            resources = Resources(
                nano_cpus=int(float(options.get("cpus", "4")) * 1e9),
                memory=int(float(options.get("memory", "4")) * GIB),
                generic=_gpus(options),
            )
            held = tuple(options["holds"].split(",")) if "holds" in options else ()
            description = NodeDescription(hostname=name, resources=resources, volumes=held)
            status = NodeStatus(state=NodeState.READY, since=self.now)
            self._put(Node(id=name, spec=NodeSpec(labels=labels), description=description, status=status))

    def _node(self, name: str, change: Callable[[Node], Node]) -> None:
        node = self.view.get(Node, name)
        assert node is not None, f"no node {name}"
        self._put(change(node))

    def do_down(self, names: list[str], options: Mapping[str, str]) -> None:
        status = NodeStatus(state=NodeState.DOWN, since=self.now)
        for name in names:
            self._node(name, lambda node: replace(node, status=status))

    def do_shutdown(self, names: list[str], options: Mapping[str, str]) -> None:
        """The nodes' machines shut down, and their agents report that."""
        status = NodeStatus(state=NodeState.DISCONNECTED, since=self.now)
        for name in names:
            self._node(name, lambda node: replace(node, status=status))

    def do_up(self, names: list[str], options: Mapping[str, str]) -> None:
        status = NodeStatus(state=NodeState.READY, since=self.now)
        for name in names:
            self._node(name, lambda node: replace(node, status=status))

    def do_reconnect(self, names: list[str], options: Mapping[str, str]) -> None:
        """The nodes were only cut off: their agents register again, with all containers still running."""
        for name in names:
            node = self.view.get(Node, name)
            assert node is not None, f"no node {name}"
            running = (t.id for t in self.view.tasks_of_node(name) if t.status.state == TaskState.RUNNING)
            request = SessionRequest(description=node.description, running_tasks=tuple(running))
            self._change(partial(register, request=request, peer=Peer("worker", name)))

    def do_availability(self, names: list[str], options: Mapping[str, str]) -> None:
        to = names[1]
        self._node(names[0], lambda node: replace(node, spec=replace(node.spec, availability=to)))  # type: ignore[arg-type]

    def do_label(self, names: list[str], options: Mapping[str, str]) -> None:
        self._node(names[0], lambda node: replace(node, spec=replace(node.spec, labels=dict(options))))

    def do_resize(self, names: list[str], options: Mapping[str, str]) -> None:
        def change(node: Node) -> Node:
            resources = node.description.resources
            if "memory" in options:
                resources = replace(resources, memory=int(float(options["memory"]) * GIB))
            if "gpus" in options:
                resources = replace(resources, generic=_gpus(options))
            return replace(node, description=replace(node.description, resources=resources))

        self._node(names[0], change)

    def do_forget_node(self, names: list[str], options: Mapping[str, str]) -> None:
        node = self.view.get(Node, names[0])
        assert node is not None
        self._change(lambda tx: tx.delete(node))

    def do_forget_service(self, names: list[str], options: Mapping[str, str]) -> None:
        """Delete only the service's record, as after a backup was restored."""
        service = self._service(names[0])
        self._change(lambda tx: tx.delete(service))

    def do_forget_task(self, names: list[str], options: Mapping[str, str]) -> None:
        task = self._task(names[0])
        self._change(lambda tx: tx.delete(task))

    def do_cluster(self, names: list[str], options: Mapping[str, str]) -> None:
        cluster = self.view.cluster
        assert cluster is not None
        spec = replace(
            cluster.spec,
            task_history_limit=int(options.get("history", cluster.spec.task_history_limit)),
            rebalance=options.get("rebalance", cluster.spec.rebalance),  # type: ignore[arg-type]
        )
        self._put(replace(cluster, spec=spec))

    def do_network(self, names: list[str], options: Mapping[str, str]) -> None:
        """Create the network `net`, on which services have their fixed addresses."""
        self._put(Network(id="net", spec=NetworkSpec(name="net", ipam=(IpamPool(subnet=options["subnet"]),))))

    def do_ingress(self, names: list[str], options: Mapping[str, str]) -> None:
        """Create the ingress network, which services with domains need."""
        self._put(Network(id="ingress", spec=INGRESS))

    def do_create(self, names: list[str], options: Mapping[str, str]) -> None:
        for name in names:
            self._change(lambda tx, name=name: create_service(tx, changed(ServiceSpec(name=name), options)))

    def _service(self, name: str) -> Service:
        service = self.view.by_name(Service, name)
        assert service is not None, f"no service {name}"
        return service

    def do_update(self, names: list[str], options: Mapping[str, str]) -> None:
        service = self._service(names[0])
        self._change(lambda tx: update_service(tx, service, changed(service.spec, options)))

    def do_redeploy(self, names: list[str], options: Mapping[str, str]) -> None:
        """The same spec is deployed again."""
        service = self._service(names[0])
        self._change(lambda tx: retry_failed(tx, service))

    def do_force(self, names: list[str], options: Mapping[str, str]) -> None:
        service = self._service(names[0])
        self._change(lambda tx: update_service(tx, service, service.spec, force=True))

    def do_scale(self, names: list[str], options: Mapping[str, str]) -> None:
        self.do_update(names, {"replicas": names[1]})

    def do_rollback(self, names: list[str], options: Mapping[str, str]) -> None:
        service = self._service(names[0])
        self._change(lambda tx: rollback_service(tx, service))

    def do_pause(self, names: list[str], options: Mapping[str, str]) -> None:
        self._change(lambda tx: set_paused(tx, self._service(names[0]), True))

    def do_resume(self, names: list[str], options: Mapping[str, str]) -> None:
        self._change(lambda tx: set_paused(tx, self._service(names[0]), False))

    def do_promote(self, names: list[str], options: Mapping[str, str]) -> None:
        service = self._service(names[0])
        self._change(lambda tx: promote_service(tx, service))

    def do_traffic(self, names: list[str], options: Mapping[str, str]) -> None:
        """The proxies report the totals of one task: `requests=100 errors=2`."""
        counts = TaskTraffic(task_id=self._task(names[0]).id, **{key: int(n) for key, n in options.items()})
        for number, node in enumerate(self.view.nodes()):
            self.proxies[node.id] = ProxyReport(tasks=() if number else (counts,))

    def do_remove(self, names: list[str], options: Mapping[str, str]) -> None:
        self._put(*(replace(self._service(name), pending_delete=True) for name in names))

    def _task(self, name: str) -> Task:
        """The newest wanted task of `service.slot` or `service.node`."""
        service, _, place = name.partition(".")
        found = [
            task
            for task in self.view.tasks_of_service(self._service(service).id)
            if place in (str(task.slot), task.node_id) and task.desired_state <= TaskState.COMPLETE
        ]
        assert found, f"no task {name}"
        return max(found, key=lambda task: task.meta.created_at)

    def do_bind(self, names: list[str], options: Mapping[str, str]) -> None:
        volume = self.view.by_name(Volume, names[0])
        assert volume is not None, f"no volume {names[0]}"
        self._change(lambda tx: bind_volume(tx, volume, names[1]))

    def do_volume(self, names: list[str], options: Mapping[str, str]) -> None:
        """Declare a volume: `per_node=true`, `type=nfs`, `copies=2`, `failover=2m`."""
        for name in names:
            per_node = {"true": True, "false": False}.get(options.get("per_node", ""))
            driver_options = {"type": options["type"]} if "type" in options else {}
            spec = VolumeSpec(
                name=name,
                driver=Driver(name="local", options=driver_options),
                per_node=per_node,
                copies=int(options.get("copies", "0")),
                failover=seconds(options["failover"]) if "failover" in options else None,
            )
            self._put(Volume(id=f"volume-{name}", spec=spec))

    def do_copied(self, names: list[str], options: Mapping[str, str]) -> None:
        """Record that these nodes have received replicas of a volume."""
        for node_id in names[1:]:
            volume = self.view.by_name(Volume, names[0])
            assert volume is not None, f"no volume {names[0]}"
            self._put(with_copy(volume, VolumeCopy(node_id=node_id, at=self.now)))

    def do_restore(self, names: list[str], options: Mapping[str, str]) -> None:
        """Restore a volume from its last backup, on the given node if there is one."""
        volume = self.view.by_name(Volume, names[0])
        assert volume is not None, f"no volume {names[0]}"
        spec = replace(volume.spec, backup=BackupSpec(to="/backups", secret="key"))
        self._put(replace(volume, spec=spec))
        node = names[1] if len(names) > 1 else ""
        self._change(
            lambda tx: restore_volume(tx, self.view.get(Volume, volume.id) or volume, "latest", node)
        )

    def do_forget_volumes(self, names: list[str], options: Mapping[str, str]) -> None:
        """Clear the volumes' home nodes, as in clusters of earlier versions."""
        self._has_leader = False
        self._change(lambda tx: [tx.delete(volume) for volume in list(self.view.volumes())])

    def do_fail(self, names: list[str], options: Mapping[str, str]) -> None:
        for name in names:
            task = self._task(name)
            self._change(lambda tx, task=task: self._report(tx, task, TaskState.FAILED))

    def do_reject(self, names: list[str], options: Mapping[str, str]) -> None:
        for name in names:
            task = self._task(name)
            self._change(lambda tx, task=task: self._report(tx, task, TaskState.REJECTED))

    def do_complete(self, names: list[str], options: Mapping[str, str]) -> None:
        for name in names:
            task = self._task(name)
            self._change(lambda tx, task=task: self._report(tx, task, TaskState.COMPLETE))

    def do_stopped(self, names: list[str], options: Mapping[str, str]) -> None:
        """`stopped SERVICE NODE`: a node that shuts down reports that it has stopped the service's task."""
        service, node = names
        [task] = (task for task in self.view.tasks_of_node(node) if task.service_name == service)
        self._change(lambda tx: self._report(tx, task, TaskState.SHUTDOWN))

    def do_tick(self, names: list[str], options: Mapping[str, str]) -> None:
        self.tick(seconds(names[0]))

    def do_freeze(self, names: list[str], options: Mapping[str, str]) -> None:
        """The nodes stop carrying out their assignments, until `thaw`."""
        self._frozen = True

    def do_thaw(self, names: list[str], options: Mapping[str, str]) -> None:
        self._frozen = False

    def do_nobody_leads(self, names: list[str], options: Mapping[str, str]) -> None:
        """From now on, changes are stored but no reconciler runs, until `new-leader`."""
        self._has_leader = False

    def do_new_leader(self, names: list[str], options: Mapping[str, str]) -> None:
        self.new_leader()

    def do_outage(self, names: list[str], options: Mapping[str, str]) -> None:
        """Time passes without a leader, and then a new leader takes over."""
        self.now += seconds(names[0])
        self.new_leader()

    def do_use(self, names: list[str], options: Mapping[str, str]) -> None:
        """Set the resource usage of a service's running tasks, until the end of the next tick."""
        for task in self.view.tasks_of_service(self._service(names[0]).id):
            self.use[task.id] = TaskUse(
                at=self.now + 15,
                nano_cpus=float(options["cpus"]) * 1e9,
                memory=int(options.get("memory", "0")),
            )

    # ---------------------------------------------------------------------------------- the table

    def table(self) -> str:
        """Return the services that have a status to show, and then every task: name, node, desired and observed state,
        notes."""
        services = {service.id: service.spec.name for service in self._services()}
        tasks = sorted(
            self.view.tasks(), key=lambda t: (t.service_name, t.slot, t.node_id * (not t.slot), *_age(t))
        )
        of_tasks = [self._task_line(t, services.get(t.service_id, t.service_name)) for t in tasks]
        lines = [self._service_line(service) for service in self._services() if _notes(service)]
        lines += of_tasks
        return "\n".join(lines) if lines else "(nothing)"

    def ends(self) -> str:
        """Return what a command that waits for each service would report now."""
        known = Known({node.id: node for node in self.view.nodes()}, {s.id: s for s in self.view.services()})
        found = [assess(service, self.view.tasks(), self.now, known) for service in self._services()]
        return "\n".join(self._named(_end(each)) for each in found)

    def _services(self) -> Iterable[Service]:
        return sorted(self.view.services(), key=lambda service: service.spec.name)

    def _service_line(self, service: Service) -> str:
        return f"{service.spec.name}: {self._named(_notes(service))}"

    def _named(self, text: str) -> str:
        """Return the text with task ids replaced by their short names."""
        for id, number in self._numbers.items():
            text = text.replace(id, number)
        return text

    def _task_line(self, task: Task, service: str) -> str:
        number = self._numbers.setdefault(task.id, f"t{len(self._numbers) + 1}")
        name = f"{service}.{task.slot}" if task.slot else f"{service}.@"
        notes = [
            task.spec.container.image,
            f"it{task.job_iteration}" if task.job_iteration is not None else "",
            task.waiting_for,
            task.status.err,
            f"not before +{task.not_before - self.now:g}s" if task.not_before > self.now else "",
        ]
        states = f"{task.desired_state.name}/{task.status.state.name}"
        columns = f"{name:8} {number:4} {task.node_id or '-':4} {states:19}"
        return f"{columns} {'; '.join(note for note in notes if note)}".rstrip()


def _end(found: Progress) -> str:
    verdict = {"stable": "converged", "going": "is waited for", "failed": "failed"}[found.verdict]
    left = "".join(f"; {lag.name} {lag.state}: {lag.reason}".rstrip(": ") for lag in found.lagging)
    why = f" ({found.why})" if found.why else ""
    notes = "".join(f"; {note}" for note in found.notes)
    return f"> {found.name} {verdict}: {found.running}/{found.desired} {found.verb}{why}{left}{notes}"


def _age(task: Task) -> tuple[float, str]:
    return task.meta.created_at, task.id


def _notes(service: Service) -> str:
    status = service.update_status
    parts = [
        f"{status.state} ({status.message})" if status is not None else "",
        f"autoscaled to {service.replicas}" if service.autoscale_status is not None else "",
        "being removed" if service.pending_delete else "",
    ]
    return "; ".join(part for part in parts if part)


_ERRORS = {
    TaskState.REJECTED: reason(Code.IMAGE_UNAVAILABLE, detail="no such image"),
    TaskState.FAILED: reason(Code.EXITED, exit_code=1),
}


def _gpus(options: Mapping[str, str]) -> tuple[GenericResource, ...]:
    count = int(options.get("gpus", "0"))
    return (GenericResource(kind="gpu", value=count),) if count else ()


def changed(spec: ServiceSpec, options: Mapping[str, str]) -> ServiceSpec:
    """Return the spec with a command's settings applied."""
    for key, value in options.items():
        spec = _set(spec, key, value)
    return spec


def _set(spec: ServiceSpec, key: str, value: str) -> ServiceSpec:
    task, mode = spec.task, spec.mode
    if key == "canary":
        canary = Canary(weight=float(value), duration=60.0) if value else None
        return replace(spec, domains=(Route(host=f"{spec.name}.localhost", tls="off"),), canary=canary)
    if key == "domain_port":
        return replace(spec, domains=(Route(host=f"{spec.name}.localhost", tls="off", port=int(value)),))
    if key == "mode":
        return replace(spec, mode=replace(mode, kind=_MODES[value]))  # type: ignore[arg-type]
    if key in ("replicas", "max_concurrent", "total_completions"):
        return replace(spec, mode=replace(mode, **{key: int(value)}))
    if key in ("stopped", "standalone"):
        return replace(spec, **{key: value == "true"})
    if key in ("image", "stop_signal"):
        return replace(spec, task=replace(task, container=replace(task.container, **{key: value})))
    if key == "stop_grace_period":
        return replace(
            spec, task=replace(task, container=replace(task.container, stop_grace_period=seconds(value)))
        )
    if key == "start_period":
        check = Healthcheck(test=("CMD", "true"), start_period=seconds(value))
        return replace(spec, task=replace(task, container=replace(task.container, healthcheck=check)))
    if key.startswith("restart."):
        return replace(spec, task=replace(task, restart=_restart(task.restart, key[8:], value)))
    if key.startswith(("update.", "rollback.")):
        which, _, name = key.partition(".")
        return replace(spec, **{which: _update(getattr(spec, which) or UpdateConfig(), name, value)})
    return _set_rest(spec, key, value)


def _set_rest(spec: ServiceSpec, key: str, value: str) -> ServiceSpec:
    task = spec.task
    if key == "memory":
        resources = ResourceRequirements(reservations=Resources(memory=int(float(value) * GIB)))
        return replace(spec, task=replace(task, resources=resources))
    if key == "cpus":
        resources = ResourceRequirements(reservations=Resources(nano_cpus=int(float(value) * 1e9)))
        return replace(spec, task=replace(task, resources=resources))
    if key == "gpus":
        wanted = GenericResource(kind="gpu", value=int(value))
        resources = ResourceRequirements(reservations=Resources(generic=(wanted,)))
        return replace(spec, task=replace(task, resources=resources))
    if key in ("constraint", "prefer", "max_replicas"):
        return replace(spec, task=replace(task, placement=_placement(task.placement, key, value)))
    if key == "depends":
        return replace(spec, depends_on=tuple(_dependency(part) for part in value.split(",")))
    if key == "cron":
        return replace(spec, cron=replace(spec.cron or CronSchedule(schedule=""), schedule=value))
    if key in ("concurrency", "history"):
        assert spec.cron is not None
        return replace(spec, cron=replace(spec.cron, **{key: int(value) if key == "history" else value}))  # type: ignore[arg-type]
    if key == "autoscale":
        low, high, cpu = value.split(":")
        return replace(spec, autoscale=Autoscale(min=int(low), max=int(high), cpu=float(cpu), cooldown=60.0))
    if key == "host_port":
        port = PortConfig(target_port=80, published_port=int(value), publish_mode="host")
        return replace(spec, endpoint=EndpointSpec(ports=(port,)))
    if key in ("address", "mac"):
        attachment = NetworkAttachmentSpec(target="net")
        attachment = (
            replace(attachment, addresses=(value,))
            if key == "address"
            else replace(attachment, mac_address=value)
        )
        return replace(spec, task=replace(task, networks=(attachment,)))
    if key == "defaults":
        return replace(spec, labels={**spec.labels, DEFAULTS_LABEL: value})
    if key == "rebalance":
        return replace(spec, rebalance=value)
    if key in ("volume", "reads"):
        targets = ("/data", "/second")
        mounts = tuple(
            Mount(source=name, target=target, read_only=key == "reads")
            for name, target in zip(value.split("+"), targets, strict=False)
        )
        return replace(spec, task=replace(task, container=replace(task.container, mounts=mounts)))
    if key == "volumes_per_slot":
        return replace(spec, volumes_per_slot=value == "true")
    if key == "volumes_move_after":
        return replace(spec, volumes_move_after=seconds(value))
    raise AssertionError(f"no such option: {key}")


def _restart(policy: RestartPolicy, name: str, value: str) -> RestartPolicy:
    if name == "condition":
        return replace(policy, condition=value)  # type: ignore[arg-type]
    return replace(policy, **{name: int(value) if name == "max_attempts" else seconds(value)})  # type: ignore[arg-type]


def _update(config: UpdateConfig, name: str, value: str) -> UpdateConfig:
    if name in ("failure_action", "order"):
        return replace(config, **{name: value})  # type: ignore[arg-type]
    if name == "explicit_order":
        return replace(config, order=value, explicit_order=True)  # type: ignore[arg-type]
    if name == "parallelism":
        return replace(config, parallelism=int(value))
    return replace(config, **{name: seconds(value)})  # type: ignore[arg-type]


def _placement(placement: Placement, key: str, value: str) -> Placement:
    if key == "constraint":
        return replace(placement, constraints=(value,) if value else ())
    if key == "prefer":
        return replace(placement, preferences=(SpreadPreference(spread_descriptor=value),))
    return replace(placement, max_replicas=int(value))


def _dependency(text: str) -> Dependency:
    """Parse a dependency: `db:healthy`, `db:started:restart`, `db:completed:optional`."""
    name, condition, *flags = text.split(":")
    return Dependency(
        service=name,
        condition=_CONDITIONS[condition],  # type: ignore[arg-type]
        restart="restart" in flags,
        required="optional" not in flags,
    )
