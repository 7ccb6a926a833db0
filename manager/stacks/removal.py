"""Removes objects, unless something still uses them."""

from collections.abc import Iterable
from dataclasses import replace

from manager import query
from manager.core.built_in import DEFAULT_NETWORK
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.removal import delete_volume
from manager.networks.allocator import needs_ingress
from manager.nodes.changes import remove_node
from manager.secrets import changes as secret_changes
from pyswarm.errors import Conflict, InUse, Invalid
from pyswarm.identity.mentions import mention
from pyswarm.objects import (
    Cluster,
    Config,
    Kind,
    Network,
    Node,
    Object,
    Secret,
    Service,
    Task,
    Volume,
)
from pyswarm.rules.volumes.data_loss import node_to_remove
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.specs import NetworkSpec
from pyswarm.status.phrases import Phrase, join, phrase


def remove(tx: Transaction, kind: Kind, ref: str, *, force: bool, for_good: bool = False) -> None:
    """Remove one object. Raises Conflict, naming what still uses it."""
    obj = query.find(tx.view, kind, node_to_remove(tx.view.nodes(), ref) if kind == "node" else ref)
    match obj:
        case Service():
            tx.put(replace(obj, pending_delete=True))
        case Network():
            _remove_network(tx, obj)
        case Node():
            remove_node(tx, obj, force=force)
        case Task():
            raise Invalid(
                f"task {ref} cannot be removed directly: tasks are removed by scaling or removing their service"
            )
        case Cluster():
            raise Invalid(
                "the cluster cannot be removed directly: run `pyswarm leave --force` on its last manager"
            )
        case Secret() | Config():
            secret_changes.remove(tx, obj)
        case Volume():
            _remove_volume(tx, obj, for_good=for_good)
        case _:
            raise Invalid(f"a {kind} cannot be removed directly")


def users_of(view: View, obj: Object) -> list[Phrase]:
    match obj:
        case Network(spec=NetworkSpec(ingress=True)):
            services: Iterable[Service] = (s for s in view.services() if needs_ingress(s.spec))
        case Network():
            services = view.services_on_network(obj.id)
        case Secret():
            services = view.services_with_secret(obj.id)
        case Config():
            services = view.services_with_config(obj.id)
        case Volume():
            services = query.services_with_volume(view, obj)
        case _:
            services = ()
    return sorted({mention(s) for s in services if not s.pending_delete})


def _refuse_in_use(view: View, obj: Volume | Network) -> None:
    if users := join(", ", users_of(view, obj)):
        kind_name = type(obj).__name__.lower()
        raise InUse(
            phrase("{} {} is in use by the following service(s): {}", kind_name, obj.spec.name, users)
        )


def _remove_volume(tx: Transaction, volume: Volume, *, for_good: bool) -> None:
    _refuse_in_use(tx.view, volume)
    if is_kept(volume) and not for_good:
        raise Invalid(
            t"{volume.spec.name} is a restore point: `pyswarm volume purge {volume.id[:8]}` deletes it for good"
        )
    if operation := query.operation_on(tx.view, volume):
        raise InUse(f"volume {volume.spec.name} is in use: {operation}. Wait for that to finish")
    delete_volume(tx, volume, for_good=for_good)


def _remove_network(tx: Transaction, network: Network) -> None:
    if network.spec.name == DEFAULT_NETWORK:
        raise Conflict(f"network {network.spec.name} is built in and cannot be removed")
    _refuse_in_use(tx.view, network)
    tx.put(replace(network, pending_delete=True))
