"""Upgrades a cluster node by node (a rolling upgrade), and checks each node before it continues with the next."""

import asyncio
import contextlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pyswarm import __version__
from pyswarm.api.node_commands import ConfirmUpgrade, DescribeProgram, TakePackage
from pyswarm.api.node_commands import Upgrade as Install
from pyswarm.bootstrap.pins import sha256_of
from pyswarm.errors import Conflict, Invalid, Locked, PermissionDenied, PyswarmError, Unavailable
from pyswarm.objects import Node, NodeState, TaskState
from pyswarm.operations.events import NodeUpgraded, NodeUpgrading, OnUpgradeEvent, UpgradeStage
from pyswarm.operations.upgrades.downloads import fetch_pinned
from pyswarm.operations.upgrades.packages import Packages, read_chunks
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.protocol import mismatch, release_numbers
from pyswarm.remote.node_client import ask
from pyswarm.self_update.packages import choose
lazy from pyswarm.client import Client

SETTLE_TIMEOUT = 120.0
"""Seconds that a node's installer has to finish, once it is decided whether to keep the new version or roll back."""
MAX_PARALLEL_UPLOADS = 4
"""Nodes that get their packages at the same time. All data passes through one manager."""
POLL_PERIOD = 0.2
REJOIN_TIMEOUT = 30.0
"""Seconds that agents have to reconnect before an upgrade begins, in case a manager has just restarted."""
_UNFINISHED = ("installing", "trying")
_TIME_LIMITS = {UpgradeStage.INSTALLING: 10, UpgradeStage.RESTARTING: 2, UpgradeStage.CHECKING: 1}
"""Multiples of the timeout. The first two are longer, because a node that is stuck there rolls back by itself."""


class UpgradeFailed(PyswarmError):
    """The upgrade has stopped. The message names the node and the version that it runs now."""


@dataclass(frozen=True, slots=True)
class Step:
    """A node to upgrade, and the package that has been uploaded to it."""

    node: Node
    package: Path | None
    """None if an interrupted command has installed it, and only the confirmation is missing."""

    @property
    def name(self) -> str:
        return self.node.hostname_or_id


def upgrade_order(nodes: Iterable[Node]) -> Sequence[Node]:
    """Sort nodes for an upgrade: the follower managers, then the workers, then the leader. Does no I/O."""

    def rank(node: Node) -> tuple[int, str]:
        status = node.manager_status
        return (1 if status is None else 2 if status.leader else 0, node.hostname_or_id)

    return sorted(nodes, key=rank)


def health_problem(node: Node, nodes: Sequence[Node]) -> str:
    """Return why the cluster is not healthy enough for the upgrade to go on, or "" if it is. Does no I/O.

    `node` must be ready, and every manager in `nodes` must be reachable.
    """
    if node.status.state != NodeState.READY:
        return f"the node is {node.status.state.name.lower()}"
    lost = [
        each.hostname_or_id
        for each in nodes
        if each.manager_status is not None and each.manager_status.reachability != "reachable"
    ]
    return f"these managers are unreachable: {', '.join(lost)}" if lost else ""


def downgrade_warning(nodes: Iterable[Node], version: str) -> str:
    """Return a warning if any of the nodes runs a newer release than `version`, or "". Does no I/O."""
    target = release_numbers(version)
    newer = [node for node in nodes if release_numbers(node.description.engine_version) > target]
    if not newer:
        return ""
    names = ", ".join(f"{node.hostname_or_id} ({node.description.engine_version})" for node in newer)
    return (
        f"Warning: {version} is a downgrade for {names}. An older version ignores newer settings, and its managers "
        "refuse to lead if the stored state has a newer schema. Run `pyswarm backup` first."
    )


def check_releases(nodes: Iterable[Node], version: str) -> None:
    """Raise Conflict if `version` could not work beside one of the nodes, or with this program. Does no I/O.

    A node that is down counts too: it would be refused on its return."""
    problems: list[str] = []
    for node in nodes:
        name = node.hostname_or_id
        if text := mismatch(f"node {name}", node.description.engine_version, "the new", version):
            if node.status.state == NodeState.DOWN:
                text += f" on that machine, or remove the node with `pyswarm node rm {name}`"
            problems.append(text)
    if not problems and (text := mismatch("this command", __version__, "the new", version)):
        problems.append(text)
    if problems:
        raise Conflict("\n  ".join((f"cannot install {version}; nothing was changed:", *problems)))


class Upgrade:
    """One rolling upgrade. It survives the restart of a manager, because the API client reconnects."""

    def __init__(
        self,
        client: Client,
        packages: Packages,
        clock: Clock,
        *,
        timeout: float,
        on_event: OnUpgradeEvent,
    ) -> None:
        """Set up the upgrade. `timeout` is the number of seconds that each node has to become healthy."""
        self._client = client
        self._packages = packages
        self._clock = clock
        self._timeout = timeout
        self._on_event = on_event
        self._upload_slots = asyncio.Semaphore(MAX_PARALLEL_UPLOADS)
        self._unlock_key: str | None = None

    # ------------------------------------------------------------------------------ before any change

    async def plan(self, only: Sequence[str], *, reinstall: bool) -> Sequence[Step]:
        """Send the new version's packages to the nodes that need them, and return one `Step` per node, in upgrade
        order.

        Nothing is installed yet. If any nodes cannot install the packages, raises Invalid with each node's reason.
        """
        named = {(await self._client.get(Node, name)).id for name in only}
        check_releases(await self._client.nodes(), self._packages.version)
        nodes, phases = await self._survey_nodes(named)
        current = [node for node in nodes if node.description.engine_version == self._packages.version]
        unconfirmed = [node for node in current if phases.get(node.id) == "trying"]
        chosen = [node for node in nodes if node.id in named] if only else nodes
        outdated = [
            node
            for node in upgrade_order(chosen)
            # After a power cut, a node may run the new version without having passed its checks.
            if (reinstall and node not in unconfirmed)
            or node not in current
            or phases.get(node.id) == "failed"
        ]
        for node in nodes:
            if outdated and (problem := health_problem(node, nodes)) and (not only or node in outdated):
                raise Conflict(
                    f"cannot upgrade {node.hostname_or_id}: {problem}. Run `pyswarm doctor --all`, then try again"
                    + ("" if only or node.manager_status else ", or name the other nodes with --node")
                )
        async with run_concurrently(*map(self._step_or_error, outdated)) as preparing:
            results = [await each for each in preparing]
        if refused := [each for each in results if isinstance(each, str)]:
            reasons = "\n  ".join(each.replace("\n", "\n    ") for each in refused)
            raise Invalid(
                f"nothing was changed, because these nodes cannot install the packages:\n  {reasons}"
            )
        # Unconfirmed nodes come first, because they roll back when their time runs out.
        return [Step(node, None) for node in unconfirmed] + [
            step for step in results if isinstance(step, Step)
        ]

    async def _survey_nodes(self, named: set[str]) -> tuple[Sequence[Node], Mapping[str, str]]:
        """Wait for the agents of the managers and the `named` nodes (by default, all), unless they are down.

        Returns all nodes, and the phase of each awaited node's installer by node id."""
        end = self._clock.monotonic() + REJOIN_TIMEOUT
        while True:
            nodes = await self._client.nodes()
            involved = [node for node in nodes if not named or node.id in named or node.manager_status]
            awaited = [node for node in involved if node.status.state != NodeState.DOWN]
            ready = [node for node in awaited if node.status.state == NodeState.READY]
            if (is_late := self._clock.monotonic() > end) or ready == awaited:
                try:
                    phases = {node.id: (await self._phase(node))[0] for node in ready}
                    with contextlib.suppress(PermissionDenied):
                        self._unlock_key = await self._client.unlock_key()
                    if busy := next((node for node in ready if phases[node.id] == "installing"), None):
                        await self._wait_installed(busy)
                        return await self._survey_nodes(named)
                    return nodes, phases
                except Unavailable:
                    if is_late:
                        raise
            await asyncio.sleep(POLL_PERIOD)

    async def _wait_installed(self, node: Node) -> None:
        """Wait for another command's installation. The node takes no packages meanwhile."""
        self._on_event(NodeUpgrading(node, UpgradeStage.INSTALLING))
        seconds = _TIME_LIMITS[UpgradeStage.INSTALLING] * self._timeout
        phase, text = await self._wait_settled(node, seconds, ("installing",))
        if not phase:
            raise Conflict(f"an earlier upgrade of {node.hostname_or_id} has not finished: {text}")

    async def _step_or_error(self, node: Node) -> Step | str:
        try:
            async with self._upload_slots:
                self._on_event(NodeUpgrading(node, UpgradeStage.SENDING))
                return await self._step(node)
        except PyswarmError as error:
            return f"{node.hostname_or_id}: {error}"

    async def _step(self, node: Node) -> Step:
        """Upload the package that fits a node, and the pinned files that the node cannot download."""
        program = await ask(self._client, DescribeProgram(), node=node.id)
        package = choose(self._packages.files, program["system"])
        await self._send(node, package)
        try:
            missing = await self._prepare(node, package)
        except Invalid as error:
            if package.suffix == ".whl" and "python" not in program:  # 0.10.0
                name = f"pyswarm_{self._packages.version}+{program['system']}.deb"
                raise Invalid(
                    t"{error}\nFrom {program['version']}, it needs the release's Debian package, which brings its own "
                    t"Python: run `pyswarm upgrade ./{name}`"
                ) from None
            raise
        for file in await asyncio.to_thread(fetch_pinned, missing, self._packages.files):
            await self._send(node, file)
        return Step(node, package)

    async def _prepare(self, node: Node, package: Path) -> Sequence[str]:
        """Let a node check a package and download what that needs. Return the pins of the files that it still lacks."""
        needs = await ask(self._client, Install(packages=(package.name,), dry=True), node=node.id)
        return needs.get("missing", ())

    async def _send(self, node: Node, file: Path) -> None:
        request = TakePackage(name=file.name, digest=await asyncio.to_thread(sha256_of, file))
        await ask(self._client, request, node=node.id, data=read_chunks(file))

    # ------------------------------------------------------------------------------ one node

    async def upgrade_node(self, step: Step) -> NodeUpgraded:
        """Upgrade one node, and wait until it is healthy. Raises UpgradeFailed otherwise."""
        started_at = self._clock.monotonic()
        running = await self._running_tasks(step.node)
        self._on_event(NodeUpgrading(step.node, UpgradeStage.INSTALLING))
        if step.package is not None:
            request = Install(packages=(step.package.name,), patience=self._timeout)
            await ask(self._client, request, node=step.node.id)
        if problem := await self._wait_healthy(step, running):
            outcome = await self._roll_back(step, problem)
            raise UpgradeFailed(
                outcome + interruption_note(step.node, await self._interrupted(step, running))
            )
        await ask(self._client, ConfirmUpgrade(good=True), node=step.node.id)
        phase, text = await self._wait_settled(step.node, SETTLE_TIMEOUT)
        if phase in ("taken back", "failed"):  # the confirmation came too late
            raise UpgradeFailed(await self._roll_back(step, text))
        elapsed = self._clock.monotonic() - started_at
        return NodeUpgraded(
            step.node, self._packages.version, elapsed, await self._interrupted(step, running)
        )

    async def _wait_healthy(self, step: Step, running: Mapping[str, str]) -> str:
        """Wait until a node that is being upgraded is healthy, and return "".

        If the installation fails or is rolled back, or a stage exceeds its time limit, return a description of the
        problem instead.
        """
        spent = dict.fromkeys(_TIME_LIMITS, 0.0)
        while True:
            started_at = self._clock.monotonic()
            try:
                stage, problem = await self._check(step, running)
            except PyswarmError as error:  # its agent or a manager is restarting
                stage, problem = UpgradeStage.RESTARTING, str(error)
            if stage is None or spent[stage] > _TIME_LIMITS[stage] * self._timeout:
                return problem
            # The installer reports "installing" until all daemons have restarted.
            if stage != UpgradeStage.INSTALLING or not spent[UpgradeStage.RESTARTING]:
                self._on_event(NodeUpgrading(step.node, stage))
            await asyncio.sleep(POLL_PERIOD)
            spent[stage] += self._clock.monotonic() - started_at

    async def _check(self, step: Step, running: Mapping[str, str]) -> tuple[UpgradeStage | None, str]:
        """Poll a node that is being upgraded. Return its current upgrade stage and the reason why it is not healthy.

        The node is healthy when it runs the new version, it is ready, its containers still run, and all managers are
        reachable. The reason is then "". The stage is None when there is nothing left to wait for: the node is healthy,
        or the installation has failed.
        """
        phase, text = await self._phase(step.node)
        if phase in ("taken back", "failed"):
            return None, text or "the installer gave up"
        if phase != "trying":
            return (
                UpgradeStage.INSTALLING if phase == "installing" else UpgradeStage.RESTARTING,
                "the new version does not start",
            )
        nodes = await self._client.nodes()
        node = next(each for each in nodes if each.id == step.node.id)
        if node.description.engine_version != self._packages.version:
            return UpgradeStage.CHECKING, f"the node still reports version {node.description.engine_version}"
        if problem := health_problem(node, nodes):
            return UpgradeStage.CHECKING, problem
        stopped = [
            task.id
            for task in await self._client.tasks([("node", node.id)])
            if task.id in running
            and task.desired_state == TaskState.RUNNING
            and task.status.state != TaskState.RUNNING
        ]
        return (
            (UpgradeStage.CHECKING, f"{len(stopped)} of its containers have stopped")
            if stopped
            else (None, "")
        )

    async def _roll_back(self, step: Step, problem: str) -> str:
        """Tell a node to roll back its failed upgrade, and return an error message that reports the outcome.

        If the request does not reach the node's agent, the node rolls back by itself.
        """
        self._on_event(NodeUpgrading(step.node, UpgradeStage.ROLLING_BACK))
        with contextlib.suppress(PyswarmError):
            await ask(self._client, ConfirmUpgrade(good=False, text=problem), node=step.node.id)
        phase, text = await self._wait_settled(step.node, self._timeout + SETTLE_TIMEOUT)
        if not phase:
            outcome, text = f"does not answer ({text})", ""
        elif phase == "failed":
            outcome = "could not be rolled back: run `pyswarm doctor` on it"
        else:
            previous = step.node.description.engine_version if step.package else "its old version"
            outcome = f"was rolled back to {previous}"
        return f"{step.name} did not become healthy with {self._packages.version}, and {outcome}\n{text or problem}"

    async def _wait_settled(
        self, node: Node, seconds: float, busy: Sequence[str] = _UNFINISHED
    ) -> tuple[str, str]:
        """Wait until the node's installer has left the `busy` phases, and return its phase and message.

        After `seconds`, give up and return "" as the phase, with a message that explains why there is no result.
        """
        end = self._clock.monotonic() + seconds
        while True:
            try:
                phase, text = await self._phase(node)
            except PyswarmError as error:
                text = str(error)
            else:
                if phase not in busy:
                    return phase, text
                text = "its installer is still running"
            if self._clock.monotonic() > end:
                return "", text
            await asyncio.sleep(POLL_PERIOD)

    async def _phase(self, node: Node) -> tuple[str, str]:
        """Return the phase of the node's installer (`pyswarm.self_update.installing.Phase`), and its text."""
        try:
            program = await ask(self._client, DescribeProgram(), node=node.id)
        except Locked:  # the upgrade or its rollback has restarted the manager that this client uses
            if self._unlock_key:
                await self._client.unlock(self._unlock_key)
            raise
        return program["upgrade"]["phase"], program["upgrade"]["text"]

    async def _running_tasks(self, node: Node) -> Mapping[str, str]:
        """Return the node's tasks whose current state and desired state are both RUNNING.

        The result maps each task's id to the name of its service or standalone container.
        """
        return {
            task.id: task.service_name or task.name
            for task in await self._client.tasks([("node", node.id)])
            if task.status.state == TaskState.RUNNING and task.desired_state == TaskState.RUNNING
        }

    async def _interrupted(self, step: Step, before: Mapping[str, str]) -> Sequence[str]:
        """Return the services of the tasks in `before` that no longer run on the node."""
        try:
            now = await self._running_tasks(step.node)
        except PyswarmError:
            return ()
        return sorted({name for task_id, name in before.items() if task_id not in now})


def interruption_note(node: Node, services: Sequence[str]) -> str:
    """Return a line to append to the outcome of a node's upgrade, or "" if no service was interrupted."""
    if not services:
        return ""
    return f"\n{node.hostname_or_id}: tasks of these services were stopped or replaced: {', '.join(services)}"
