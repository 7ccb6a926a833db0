"""Deletes the expired backups at the end of a round, with one command for each node."""

from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.backups.steps import Part, Steps
from manager.data.restore_points.retention import forget_pruned, select_spared
from manager.data.transfers.work import same_data
from manager.data.volumes.users import about_work
from pyswarm.api.node_commands import BackupsPruned, PruneBackups
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.plumbing.concurrency import run_all
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_backup_failure


@dataclass(eq=False)
class _NodePruning(Steps[BackupsPruned]):
    report: BackupsPruned = field(default_factory=lambda: {"wanted": {}, "remaining": {}, "errors": {}})


def is_current(view: View, part: Part) -> bool:
    """Return whether the volumes still have the data and the settings with which they were saved."""
    return all(
        (current := view.get(Volume, volume.id)) is not None
        and current.move is None
        and same_data(current, volume)
        and (settings := backup_settings(current, view.settings)) is not None
        and (settings.to, settings.point_in_time) == (request.to, request.log_retention)
        and (not request.keep or settings.keep == request.keep)
        for volume, request in zip(part.volumes, part.requests, strict=True)
    )


def _list_spared(volumes: Sequence[Volume], wanted: Mapping[str, Sequence[str]], view: View) -> list[str]:
    """Return the backups that these volumes must keep for the sake of their stacks' other volumes."""
    stacks = set(filter(None, map(stack_of, volumes)))
    return sorted(snapshot for stack in stacks for snapshot in select_spared(view, stack, wanted))


@dataclass(eq=False)
class Pruning:
    parts: Sequence[Part]
    _finished: list[_NodePruning] = field(init=False, default_factory=list[_NodePruning])

    @property
    def volumes(self) -> list[Volume]:
        return [volume for part in self.parts for volume in part.volumes]

    async def run(self, controller: Controller, broker: LogBroker) -> None:
        nodes = {
            _NodePruning([volume for part in parts for volume in part.volumes]): PruneBackups(
                groups=tuple([request.arguments() for request in part.requests] for part in parts)
            )
            for parts in group_by(self.parts, lambda part: part.volumes[0].node_id).values()
        }
        async with AsyncExitStack() as commands:
            await run_all(node.prepare(commands, broker, request) for node, request in nodes.items())
            wanted = {name: ids for node in nodes for name, ids in node.report["wanted"].items()}
            for node in nodes:  # restic deletes only while it has the repository for itself
                await node.advance(await controller.read(partial(_list_spared, node.volumes, wanted)))
                self._finished.append(node)

    def record(self, tx: Transaction) -> None:
        """Store the outcome, after that of the volumes' backups."""
        for node in self._finished:
            for volume in node.volumes:
                name, current = volume.spec.name, tx.view.get(Volume, volume.id)
                if current is None or not same_data(current, volume):
                    continue
                if (remaining := node.report["remaining"].get(name)) is not None:
                    forget_pruned(tx, current, remaining)
                failure = None
                if cause := node.error or node.report["errors"].get(name):
                    text = str(cause) or type(cause).__name__
                    failure = reason(Code.PRUNE_FAILED, detail=about_work(tx.view, text, [current]))
                backups = with_backup_failure(current.backups, failure, current.backups.tried)
                if backups != current.backups:
                    tx.put(replace(current, backups=backups))
