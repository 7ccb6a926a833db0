"""Stands in for `CheckRisks` with managers before 0.8.0, by running the leader's table on the objects that the user
can read. It misses what depends on stacks that are hidden from the user."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from manager import query
from manager.changes import removal, volumes
from manager.changes.risks import table
from manager.changes.risks.staged import Staged
from manager.changes.risks.volumes import find_arriving_data
from manager.changes.volume_copy import copy_volume
from manager.planner import Transaction
from manager.state import State
from pyswarm import api
from pyswarm.clock import RandomIds, SystemClock
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.objects import Cluster, Node, Reason, Service, Volume
from pyswarm.specs import ServiceSpec
from pyswarm.status.risks import RiskCode, new_risk

if TYPE_CHECKING:
    from pyswarm.client import Client


async def estimate_risks(client: Client, writes: Sequence[api.Write]) -> Sequence[Reason]:
    match writes:
        case [api.RollbackStackRequest(stack=stack, number=number, keep_secrets=keep)]:
            return (await client.rollback_stack(stack, number, dry_run=True, keep_secrets=keep)).all_risks
        case [api.ChangeVariablesRequest(stack=stack, values=values, unset=unset)]:
            return _as_risks(await client.check_variables(stack, values, unset=unset))
        case _:
            return await _run_table(client, writes)


async def _run_table(client: Client, writes: Sequence[api.Write]) -> list[Reason]:
    state = State(RandomIds())
    objects = [
        *await client.nodes(),
        *await client.services(),
        *await client.tasks(),
        *await client.volumes(),
    ]
    state.load([await client.cluster(), *objects], 0)
    tx = Transaction(state, SystemClock().now())
    for write in writes:
        with suppress(Conflict, Invalid, NotFound):  # the write itself reports this
            _stage(tx, write)
    staged = Staged(tx, factory=None)
    risks = list(table.find(staged))
    for data in find_arriving_data(staged):
        risks += _as_risks(await client.check_restore(data.volumes, data.source, data.written_at))
    return risks


def _as_risks(warnings: Sequence[str]) -> list[Reason]:
    return [new_risk(RiskCode.FROM_OLDER_LEADER, text, text=text) for text in warnings]


def _stage(tx: Transaction, write: api.Write) -> None:
    """Stage as much of a write as the table looks at."""
    match write:
        case api.CreateRequest(spec=api.SpecBox(service=ServiceSpec() as spec)):
            _put_service(tx, spec)
        case api.DeployRequest():
            for spec in write.services:
                _put_service(tx, spec)
        case api.UpdateRequest():
            _stage_update(tx, write)
        case api.RemoveRequest(kind="service" | "node"):
            removal.remove(tx, query.kind_named(write.kind), write.ref, force=write.force)
        case api.RemoveStackRequest():
            for service in tx.view.stack(write.stack).members(Service):
                tx.put(replace(service, pending_delete=True))
        case _:
            pass


def _stage_update(tx: Transaction, update: api.UpdateRequest) -> None:
    obj = query.find(tx.view, query.kind_named(update.kind), update.id)
    match obj:
        case Service():
            if spec := obj.previous_spec if update.rollback else update.spec.service:
                _put_service(tx, spec)
        case Node() if update.spec.node is not None:
            tx.put(replace(obj, spec=update.spec.node))
        case Cluster() if update.spec.cluster is not None:
            tx.put(replace(obj, spec=update.spec.cluster))
        case Volume() if update.copy_to:
            copy_volume(tx, obj, update.copy_to, tx.sees)
        case Volume() if update.snapshot:
            volumes.restore_volume(
                tx, obj, update.snapshot, update.node or "", only=update.only, backup_time=update.backup_time
            )
        case Volume() if update.node is not None:
            change = volumes.move_volume if update.move else volumes.bind_volume
            change(tx, obj, update.node)
        case _:
            pass


def _put_service(tx: Transaction, spec: ServiceSpec) -> None:
    existing = tx.view.service_named(spec.name)
    tx.put(replace(existing, spec=spec) if existing else Service(id=tx.view.new_id(), spec=spec))
