"""Computes each node's assignments, which are the data that the leader sends to the node's agent.

They consist of the node's tasks, the objects that those tasks need (such as secrets), a *network table* for each of its
networks (the attached tasks with their addresses and DNS names), and the *ingress table* (the routing mesh's published
ports).

`assignments_for` returns the complete set for one node. `Tracker` remembers what each connected node was sent, and
computes each node's delta after a commit. Only the changed entries of a table are sent, so the cost depends on the
changes in a network and not on its size."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from manager.core.state import Changed, View
from manager.dispatcher.tables import IngressTable, Tables
from manager.dispatcher.task_dependencies import Dependencies, dependencies_of, is_dispatched
from manager.networks.data_path import claims
from manager.networks.members import ingress_network, name_ownership, serves_ingress
from manager.tasks.records import preflight_successors
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Assignments,
    Cluster,
    Config,
    IngressChange,
    IngressPort,
    Network,
    NetworkChange,
    NetworkTable,
    Node,
    NodeState,
    ProxyTable,
    Secret,
    Service,
    Task,
    Volume,
)
from pyswarm.rules.tasks.states import holds_resources

# ----------------------------------------------------------------------------- full and incremental assignments


@dataclass(slots=True)
class _NodeState:
    """The assignments that a node has been sent."""

    tasks: dict[str, Task]
    needs: Dependencies
    networks: dict[str, int]
    """The version number of each network's table."""
    ingress: int | None
    """The version number of the ingress table, or None if the node does not serve ingress ports."""
    proxy: bool
    """Whether the node runs a proxy, and so has the proxy table."""
    is_manager: bool
    """Managers get more of the proxy table than workers."""
    successors: dict[str, Task]
    """The replacement tasks, by id, for which the node runs a preflight check (pulling images and checking mounts)."""


def assignments_for(view: View, node_id: str) -> Assignments:
    """Return the node's complete set of assignments."""
    tables = Tables(view)
    return _complete(_node_state(view, node_id, tables), tables)


def _node_state(view: View, node_id: str, tables: Tables) -> _NodeState:
    tasks = _tasks_of(view, node_id)
    needs = dependencies_of(view, tasks.values())
    node = view.node(node_id)
    ingress = tables.ingress.number if serves_ingress(view, node) else None
    proxy = bool(tables.proxy) and serves_ingress(view, node)
    if proxy or (ingress is not None and tables.ingress):
        needs.networks[tables.ingress.network_id] = None
    found = {id: table for id in sorted(needs.networks) if (table := tables.network(view, id)) is not None}
    successors = {task.id: task for task in preflight_successors(view, tasks.values())}
    is_manager = node is not None and node.role == "manager"
    return _NodeState(
        tasks,
        needs,
        {id: table.number for id, table in found.items()},
        ingress,
        proxy,
        is_manager,
        successors,
    )


def _tasks_of(view: View, node_id: str) -> dict[str, Task]:
    tasks = sorted(
        (task for task in view.tasks_of_node(node_id) if is_dispatched(task)), key=lambda task: task.id
    )
    return {task.id: task for task in tasks}


def _complete(current: _NodeState, tables: Tables) -> Assignments:
    return Assignments(
        complete=True,
        tasks=tuple(current.tasks.values()),
        successors=tuple(current.successors.values()),
        secrets=tuple(current.needs.secrets[id] for id in sorted(current.needs.secrets)),
        configs=tuple(current.needs.configs[id] for id in sorted(current.needs.configs)),
        volumes=tuple(current.needs.volumes[id] for id in sorted(current.needs.volumes)),
        networks=tuple(tables.networks[id].value for id in current.networks),
        ingress=tables.ingress.value if current.ingress is not None else (),
        proxy=tables.proxy.value if current.proxy else None,
    )


def _delta(before: _NodeState, current: _NodeState, tables: Tables) -> Assignments | None:
    """Return the changes to send to a node whose last assignments were `before`, or None if nothing has changed."""
    full_tables, changes = _table_changes(before.networks, current.networks, tables)
    ingress, ingress_changes = _ingress_changes(before.ingress, current.ingress, tables.ingress)
    tasks = tuple(
        task
        for id, task in current.tasks.items()
        if (old := before.tasks.get(id)) is None or not same_for_agent(old, task)
    )
    keeps_proxy_table = before.proxy == current.proxy and (
        before.is_manager == current.is_manager or not current.proxy
    )
    delta = Assignments(
        complete=False,
        tasks=tasks,
        successors=tuple(
            current.successors[t.preflight_for] for t in tasks if t.preflight_for in current.successors
        ),
        secrets=_newer(before.needs.secrets, current.needs.secrets),
        configs=_newer(before.needs.configs, current.needs.configs),
        volumes=_newer(before.needs.volumes, current.needs.volumes),
        networks=full_tables,
        network_changes=changes,
        ingress=ingress,
        ingress_changes=ingress_changes,
        removed_tasks=_removed_ids(before.tasks, current.tasks),
        removed_secrets=_removed_ids(before.needs.secrets, current.needs.secrets),
        removed_configs=_removed_ids(before.needs.configs, current.needs.configs),
        removed_volumes=_removed_ids(before.needs.volumes, current.needs.volumes),
        removed_networks=_removed_ids(before.networks, current.networks),
        proxy=None if keeps_proxy_table else _whole_proxy_table(current, tables),
    )
    return None if delta == _NO_CHANGES else delta


def _whole_proxy_table(current: _NodeState, tables: Tables) -> ProxyTable:
    return tables.proxy.value if current.proxy else ProxyTable(complete=True)


def _table_changes(
    before: Mapping[str, int], current: Iterable[str], tables: Tables
) -> tuple[tuple[NetworkTable, ...], tuple[NetworkChange, ...]]:
    """Work out how to update a node's network tables. Each table lists one network's task addresses and DNS names.

    `before` maps a network id to the table version that the node was last sent. `current` holds the ids of the networks
    that the node needs now.

    Returns (whole tables, incremental changes). The node gets an incremental change if its table is exactly one version
    behind."""
    full_tables: list[NetworkTable] = []
    changes: list[NetworkChange] = []
    for id in current:
        table, known = tables.networks[id], before.get(id)
        if known == table.number:
            continue
        if known == table.number - 1 and table.change is not None:
            changes.append(table.change)
        else:
            full_tables.append(table.value)
    return tuple(full_tables), tuple(changes)


def _ingress_changes(
    before: int | None, current: int | None, table: IngressTable
) -> tuple[tuple[IngressPort, ...] | None, tuple[IngressChange, ...]]:
    """Work out how to update a node's ingress table (the routing mesh's published ports) from version `before` to
    version `current`. Returns (whole table or None, incremental changes). The incremental changes are used if the node
    is exactly one version behind."""
    if before == current:
        return None, ()
    if current is None:
        return (), ()
    if before == current - 1:
        return None, table.change
    return (table.value, ()) if table or before is not None else (None, ())


_NO_CHANGES = Assignments(complete=False)


def _newer[Stored: (Secret, Config, Volume)](
    before: Mapping[str, Stored], current: Mapping[str, Stored]
) -> tuple[Stored, ...]:
    return tuple(
        obj
        for id, obj in sorted(current.items())
        if id not in before or _agent_fields(before[id]) != _agent_fields(obj)
    )


def _agent_fields(obj: Secret | Config | Volume) -> object:
    """Return the part of an object that an agent acts on."""
    if isinstance(obj, Volume):
        return obj.spec, obj.node_id, obj.stored_on, obj.generation, obj.unchecked_nodes
    return obj.spec


def _removed_ids(before: Mapping[str, object], current: Mapping[str, object]) -> tuple[str, ...]:
    return tuple(sorted(id for id in before if id not in current))


def same_for_agent(one: Task, other: Task) -> bool:
    """Return whether two versions of a task are equal in all fields that its agent acts on. The status, which the agent
    itself reports, and fields that only managers read are ignored."""
    return one is other or (
        one.desired_state == other.desired_state
        and one.spec == other.spec
        and one.networks == other.networks
        and one.endpoint == other.endpoint
        and one.assigned_generic == other.assigned_generic
        and one.service_name == other.service_name
        and one.service_labels == other.service_labels
        and one.preflight_for == other.preflight_for
        and one.only_replica == other.only_replica
        and one.dependencies == other.dependencies
        and one.routes == other.routes
        and one.asked_at == other.asked_at
        and one.trial == other.trial
        and one.raised_grace_period == other.raised_grace_period
        and one.reserved_names == other.reserved_names
        and one.closure == other.closure
    )


def _same_for_node(one: Task, other: Task) -> bool:
    """Return whether two versions of a task look the same to the task's node, so that the node needs no update."""
    return (
        one.node_id == other.node_id
        and is_dispatched(one) == is_dispatched(other)
        and holds_resources(one) == holds_resources(other)
        and same_for_agent(one, other)
    )


class Tracker:
    """Tracks the assignments (tasks and related data) that each connected node has been sent, in order to send the node
    only the differences.

    Call `open` to start tracking a node and `close` to stop. Call `changed` with each committed change, either before
    or after that change is applied to the in-memory cluster state (`View`). `collect` returns each node's delta for all
    changes since the previous `collect`."""

    def __init__(self) -> None:
        self._sent: dict[str, _NodeState] = {}
        self._view: View | None = None
        self._tables: Tables | None = None
        self._followers: dict[str, dict[str, None]] = {}
        self._forget_changes()

    def _forget_changes(self) -> None:
        self._nodes: dict[str, None] = {}
        self._members: dict[str, dict[str, None]] = {}
        self._networks: dict[str, None] = {}
        self._services: dict[str, dict[str, None]] = {}
        self._moved_nodes: dict[str, None] = {}
        self._scrubbed_stacks: dict[str, None] = {}
        self._renamed_services: dict[str, None] = {}
        self._needed: dict[str, None] = {}
        self._all_nodes = False

    # ------------------------------------------------------------------------------------------------ sessions

    def open(self, view: View, node_id: str) -> Assignments:
        """Start tracking the node, and return its complete set of assignments."""
        tables = self._tables_of(view)
        self.close(node_id)
        # The tables may already include changes that were not collected yet. The node gets them again, which is
        # harmless.
        current = self._sent[node_id] = _node_state(view, node_id, tables)
        self._follow(node_id, (), current.networks)
        return _complete(current, tables)

    def _tables_of(self, view: View) -> Tables:
        """Return the cached tables of network members and published ports that are sent to nodes.

        If `view` is a different object than in the previous call, the cluster state was reloaded from the store. All
        tables are then refreshed, and every node's assignments are marked to be recomputed."""
        if self._tables is None:
            self._tables = Tables(view)
        elif self._view is not view:
            self._forget_changes()
            self._all_nodes = True
            self._tables.ingress.replace(IngressTable(view))
            self._tables.proxy.note_all(view)
            for network_id, table in list(self._tables.networks.items()):
                network = view.get(Network, network_id)
                if network is None:
                    del self._tables.networks[network_id]
                else:
                    table.refresh(view, network, table.tasks(view), stale=True)
        self._view = view
        return self._tables

    def close(self, node_id: str) -> None:
        """Stop tracking a node that has disconnected."""
        known = self._sent.pop(node_id, None)
        if known is not None:
            self._follow(node_id, known.networks, ())

    def _follow(self, node_id: str, before: Iterable[str], current: Iterable[str]) -> None:
        for network_id in before:
            self._followers[network_id].pop(node_id, None)
            if not self._followers[network_id]:
                del self._followers[network_id]
        for network_id in current:
            self._followers.setdefault(network_id, {})[node_id] = None

    # ------------------------------------------------------------------------------------------------- changes

    def changed(self, change: Changed) -> None:
        """Record a committed change, so that the next `collect` includes it in the affected nodes' updates."""
        obj = change.obj
        if self._tables is not None:
            self._tables.proxy.note(change)
        if isinstance(obj, Task):
            self._task_changed(change)
        elif isinstance(obj, Service):
            self._service_changed(change)
        elif isinstance(obj, Node):
            self._node_changed(change)
        elif isinstance(obj, Network):
            self._networks[obj.id] = None
            self._all_nodes = self._all_nodes or obj.spec.ingress
        elif isinstance(obj, (Secret, Config)):
            self._needed[obj.id] = None
        elif isinstance(obj, (Volume, Cluster)):
            self._all_nodes = self._all_nodes or isinstance(obj, Volume) or not _same_selector(change)
            # A stack's published ports open when its data has been scrubbed.
            if isinstance(obj, Volume) and len({bool(v and v.scrub) for v in change.of(Volume)}) > 1:
                self._scrubbed_stacks[stack_of(obj)] = None

    def _task_changed(self, change: Changed) -> None:
        tasks = [task for task in change.of(Task) if task is not None]
        if len(tasks) < 2 or not _same_for_node(*tasks):
            self._nodes.update((task.node_id, None) for task in tasks if task.node_id)
        for task in tasks:
            self._note_member(task)

    def _note_member(self, task: Task) -> None:
        for attachment in task.networks:
            self._members.setdefault(attachment.network_id, {})[task.id] = None
        if task.endpoint.ports and task.service_id:
            self._services.setdefault(task.service_id, {})[task.id] = None

    def _service_changed(self, change: Changed) -> None:
        before, after = change.of(Service)
        self._services.setdefault(change.obj.id, {})
        if before is not None and after is not None:
            if name_ownership(before) != name_ownership(after):
                self._renamed_services[after.id] = None
            elif (before.endpoint, before.spec.task.networks) == (after.endpoint, after.spec.task.networks):
                return
        for service in (before, after):
            if service is not None:
                self._networks.update((attachment.target, None) for attachment in service.spec.task.networks)
                vips = service.endpoint.virtual_ips if service.endpoint is not None else ()
                self._networks.update((vip.network_id, None) for vip in vips)

    def _node_changed(self, change: Changed) -> None:
        before, after = change.of(Node)
        self._nodes[change.obj.id] = None
        moved = (
            before is None
            or after is None
            or before.node_addr != after.node_addr
            or before.description.hostname != after.description.hostname
            or before.description.wireguard_key != after.description.wireguard_key
            or (before.status.state == NodeState.DOWN) != (after.status.state == NodeState.DOWN)
            or claims.lost_address(before) != claims.lost_address(after)
            or before.status.answers != after.status.answers
        )
        if moved:
            self._moved_nodes[change.obj.id] = None

    def collect(self, view: View) -> dict[str, Assignments]:
        """Return the changes to each connected node's assignments since the last call, by node id."""
        tables = self._tables_of(view)
        self._note_moved_nodes(view, tables)
        while self._scrubbed_stacks:
            members = view.stack(self._scrubbed_stacks.popitem()[0]).members(Service)
            self._renamed_services.update((service.id, None) for service in members)
        while self._renamed_services:
            for task in view.tasks_of_service(self._renamed_services.popitem()[0]):
                self._note_member(task)
        renewed = self._update_tables(view, tables)
        had_ports, previous = bool(tables.ingress), tables.ingress.number
        self._update_ingress(view, tables)
        had_domains, proxy = bool(tables.proxy), tables.proxy.refresh(view)
        self._all_nodes = self._all_nodes or had_domains != bool(tables.proxy)
        nodes = dict(self._nodes)
        if self._needed:
            nodes.update((id, None) for id, known in self._sent.items() if self._uses_changed(known))
        if self._all_nodes or had_ports != bool(tables.ingress):
            nodes.update(dict.fromkeys(self._sent))
        deltas = self._recompute(view, nodes)
        others = dict.fromkeys(id for network in renewed for id in self._followers.get(network, ()))
        if tables.ingress.number != previous:
            others.update((id, None) for id, known in self._sent.items() if known.ingress is not None)
        for node_id in sorted(id for id in others if id not in nodes):
            deltas[node_id] = self._tables_only(node_id, renewed, tables)
        if proxy is not None:
            self._add_proxy_change(deltas, proxy)
        self._forget_changes()
        return deltas

    def _add_proxy_change(self, deltas: dict[str, Assignments], change: ProxyTable) -> None:
        """Add a change of the reverse proxy's routing table to the outgoing update of every node that runs a proxy.
        Updates that already contain the whole table are skipped. `deltas` holds the updates by node id."""
        for node_id, known in self._sent.items():
            delta = deltas.get(node_id, _NO_CHANGES)
            if known.proxy and delta.proxy is None:
                deltas[node_id] = replace(delta, proxy=change)

    def _note_moved_nodes(self, view: View, tables: Tables) -> None:
        """Handle the nodes whose VXLAN endpoint address has changed. Their tasks' entries in the network and proxy
        tables are marked to be recomputed."""
        for node_id in self._moved_nodes:
            for task in view.tasks_of_node(node_id):
                self._note_member(task)
                tables.proxy.note_task(task)
        if self._moved_nodes and tables.ingress.network_id:
            self._networks[tables.ingress.network_id] = None

    def _uses_changed(self, known: _NodeState) -> bool:
        needs = known.needs
        return any(id in needs.secrets or id in needs.configs or id in needs.volumes for id in self._needed)

    def _update_tables(self, view: View, tables: Tables) -> list[str]:
        """Apply the pending changes to the per-network tables of task addresses and DNS names. Returns the ids of the
        networks whose table changed or was removed."""
        renewed: list[str] = []
        for network_id in sorted(dict.fromkeys((*self._members, *self._networks))):
            table = tables.networks.get(network_id)
            if table is None:
                continue
            network = view.get(Network, network_id)
            if network is None:
                del tables.networks[network_id]
                renewed.append(network_id)
                continue
            task_ids = self._members.get(network_id, ())
            if table.refresh(view, network, task_ids, stale=network_id in self._networks):
                renewed.append(network_id)
        return renewed

    def _update_ingress(self, view: View, tables: Tables) -> None:
        network = ingress_network(view)
        if (network.id if network is not None else "") != tables.ingress.network_id:
            self._all_nodes = True
            tables.ingress.replace(IngressTable(view))
            tables.proxy.note_all(view)
        else:
            tables.ingress.refresh(view, self._services)

    def _recompute(self, view: View, nodes: Iterable[str]) -> dict[str, Assignments]:
        """Recompute the complete assignments of these nodes, instead of updating them incrementally."""
        assert self._tables is not None
        deltas: dict[str, Assignments] = {}
        for node_id in sorted(nodes):
            before = self._sent.get(node_id)
            if before is None:
                continue
            current = self._sent[node_id] = _node_state(view, node_id, self._tables)
            self._follow(node_id, before.networks, current.networks)
            delta = _delta(before, current, self._tables)
            if delta is not None:
                deltas[node_id] = delta
        return deltas

    def _tables_only(self, node_id: str, renewed: Iterable[str], tables: Tables) -> Assignments:
        """Return a node's next update when only its network tables or ingress ports have changed. Its tasks, and the
        objects that they need, must be unchanged."""
        known = self._sent[node_id]
        affected = [id for id in renewed if id in known.networks]
        gone = tuple(id for id in affected if id not in tables.networks)
        remaining = [id for id in affected if id in tables.networks]
        full_tables, changes = _table_changes(known.networks, remaining, tables)
        for id in gone:
            del known.networks[id]
        self._follow(node_id, gone, ())
        known.networks.update((id, tables.networks[id].number) for id in remaining)
        ingress, ingress_changes = None, ()
        if known.ingress is not None:
            ingress, ingress_changes = _ingress_changes(known.ingress, tables.ingress.number, tables.ingress)
            known.ingress = tables.ingress.number
        return Assignments(
            complete=False,
            networks=full_tables,
            network_changes=changes,
            removed_networks=gone,
            ingress=ingress,
            ingress_changes=ingress_changes,
        )


def _same_selector(change: Changed) -> bool:
    before, after = change.before, change.after
    return (
        isinstance(before, Cluster)
        and isinstance(after, Cluster)
        and before.spec.ingress_node_selector == after.spec.ingress_node_selector
    )
