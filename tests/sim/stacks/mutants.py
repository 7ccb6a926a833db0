"""Faults that the product once had, and a bug for each lifecycle rule, with the violation that each must cause.

`python -m tests.sim.stacks.mutants [NAME]` searches the random histories for each."""

import math
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from itertools import islice
from unittest.mock import AsyncMock, patch

from cli import main as command_line
from cli.compose.run import Foreground
from manager import query
from manager.auth import permissions, rbac
from manager.data.replicas import failover as volume_failover
from manager.data.requests import changes as volume_changes
from manager.data.requests.restore_members import members_to_restore
from manager.data.restore_points import checkpoints, expiry, inventory, removal, replaced
from manager.data.risks import operation_risks as volume_risks
from manager.data.risks import password_risks
from manager.data.volumes import left_data
from manager.data.volumes import previews as preview_volumes
from manager.dispatcher.proxy_table import ProxyTracker
from manager.domains.routing import targets
from manager.mounts import replica_volumes, volume_generations
from manager.releases import (
    auto_update,
    checkpoint_need,
    deploys,
    kept_protection,
    preview_cleanup,
    rollbacks,
    steps,
)
from manager.releases.git import sources as git_sources
from manager.releases.restores import data_plans, restore_plans
from manager.scheduler.scheduler import Scheduler
from manager.services import desired, scaling
from manager.services.rollouts import canary, update
from manager.stacks import removal as object_removal
from manager.startup import bootstrap
from manager.tasks import records as task_records
from manager.tasks import slots, stop_order
from node_admin.backups import recovery
from node_agent.task_storage.disks import rules as disk_rules
from node_agent.volumes.uses import VolumeUses
from pyswarm.api import ALL_RISKS
from pyswarm.client import Client
from pyswarm.diagnosis import backup_protection
from pyswarm.docker import container_state
from pyswarm.objects import Node, Preview, Replacement
from pyswarm.operations.volumes.copies import arrived
from pyswarm.rules.backups import sources
from pyswarm.rules.services import jobs
from pyswarm.rules.services.canary import versions
from pyswarm.rules.services.convergence import progress
from pyswarm.rules.tasks import restarts, startup
from pyswarm.rules.volumes import earlier_states, generations, volume_writers
from pyswarm.status import risks
from pyswarm.transport.consent import Consent
from tests.sim.stacks import guards
from tests.sim.stacks.actions import (
    change_leader,
    change_load,
    cut_power,
    deploy,
    deploy_bad_canary,
    deploy_older_file,
    deploy_slow_migration,
    interrupt,
    mount_disk_late,
    name_volume,
    partition,
    rename,
    run_job,
    scale,
    suffer_storm,
    toggle_autoscale,
)
from tests.sim.stacks.agent import StackAgent
from tests.sim.stacks.history import (
    FIRST_DATA_SEED,
    FIRST_GUARD_SEED,
    FIRST_RECOVERY_SEED,
    FIRST_RISK_SEED,
    History,
    Step,
)
from tests.sim.stacks.previews import deploy_preview, let_previews_expire, remove_preview
from tests.sim.stacks.recovery_actions import (
    DAY,
    let_data_expire,
    lose_database_node,
    recover_fully,
    remove_with_volumes,
    roll_back_with_data,
    undo_restore,
)
from tests.sim.stacks.risky_actions import (
    close_port_with_a_crash,
    deploy_database_port,
    guard_host_during_migration,
    publish_image_with_data,
    push_database_port,
)
from tests.sim.stacks.team import Answer
from tests.sim.stacks.volume_actions import (
    copy_left_data,
    fill_disk,
    fill_staging,
    move_volume,
    pin_database,
    prune_volumes,
    reassign_volumes,
    recover,
    restore,
    restore_older_state,
    run_command,
    scale_database,
)


@dataclass(frozen=True, slots=True)
class Mutant:
    target: object
    attribute: str
    value: object
    violation: str
    """Part of the violated invariant's message."""
    shortest: History | None = None
    """A history of a few steps that finds it. Without one, it takes a storm."""
    also: Mapping[str, object] = field(default_factory=dict)
    """Further replacements by dotted name, for a fix that has several parts."""

    def is_found_by(self, history: History) -> bool:
        with patch.object(self.target, self.attribute, self.value), ExitStack() as patches:
            for name, value in self.also.items():
                patches.enter_context(patch(name, value))
            return self.violation in str(history.play().error)

    def find_history(self) -> History | None:
        """Return the first generated history that has the violation with this fault, and passes without it."""
        if self.shortest is None:
            histories = map(storm, range(1000))
        else:
            first = FIRST_DATA_SEED if self in DATA_MUTANTS.values() else 0
            if Step(guards.prepare) in self.shortest.steps:
                first = FIRST_GUARD_SEED
            elif self in RISK_MUTANTS.values():
                first = FIRST_RISK_SEED
            elif self in RECOVERY_MUTANTS.values():
                first = FIRST_RECOVERY_SEED
            generated = map(History.generate, range(first, first + FIRST_DATA_SEED))
            histories = islice(filter(self._is_promising, generated), 100)
        return next((h for h in histories if self.is_found_by(h) and h.play().error is None), None)

    def _is_promising(self, history: History) -> bool:
        """Whether the history has the features of the shortest one, and its actions in their order. Playing all would
        take long."""
        taken = ((step.action, step.fault, step.answer) for step in history.steps)
        has_steps = all((step.action, step.fault, step.answer) in taken for step in self.shortest.steps)
        return has_steps and set(self.shortest.features) <= set(history.features)


def storm(seed: int) -> History:
    return History((), (Step(suffer_storm),), seed)


def _always(answer):
    return lambda *args, **kwargs: answer


def _drop_allow(tracker: ProxyTracker, read_table=ProxyTracker.value.fget):
    table = read_table(tracker)
    services = (replace(s, routes=tuple(replace(r, allow=()) for r in s.routes)) for s in table.services)
    return replace(table, services=tuple(services))


async def _always_written(*args):
    return True


async def _report_group_of_first(downloads, plan, first, group, moment, *, only):
    local = await downloads.client.get(Node, "self")
    await arrived(downloads.client, await downloads.client.restore(first, "latest", local.id, only=True))
    plan.restored.update({volume.spec.name: moment for volume in group})


def _promote_without_old_tasks(reconciler, view, service, now, judge=canary.CanaryReconciler._verdict):
    _, old = versions(service, view.tasks_of_service(service.id))
    return judge(reconciler, view, service, now) if old else canary.promoted(service, now)


def _is_replica(stored, incoming):
    return stored.replica_time is not None


def _nodes_without_replica(scheduler, view, request, volumes, eligible):
    return {id: None for id in eligible if all(copy.node_id != id for v in volumes for copy in v.copies)}


def _any_replica_node(view, volumes):
    return next((view.node(copy.node_id) for copy in volumes[0].copies if view.is_ready(copy.node_id)), None)


def _accept_everything(client, *names, accepting=Client.accepting):
    return accepting(client, ALL_RISKS)


def _keep_acceptance(source, idle=git_sources.idle):
    return replace(idle(source), accepted_risks=source.accepted_risks)


def _forget_all(tx, node_id, expected, found, correct=inventory._correct):
    correct(tx, node_id, expected, ())


_UNDONE_REMOVAL = History(("named volume",), (Step(remove_with_volumes, 1),))
_DISCARDED_VOLUME = History(("disposable volumes",), (Step(rename),))
_FULL_DISK = History(("disposable volumes",), (Step(rename), Step(fill_disk)))
UNLISTED = "neither live nor in a listed restore point"
DATA_MUTANTS = {
    "a removal is for good": Mutant(
        object_removal,
        "delete_volume",
        lambda tx, volume, for_good: removal.delete_volume(tx, volume, for_good=True),
        UNLISTED,
        _UNDONE_REMOVAL,
    ),
    "a restore point expires early": Mutant(removal, "lifetime", _always(5 * DAY), UNLISTED, _UNDONE_REMOVAL),
    "the inventory forgets a restore point": Mutant(
        inventory,
        "_correct",
        _forget_all,
        UNLISTED,
        History(("cluster backups",), (Step(restore, 3), Step(move_volume))),
    ),
    "the inventory overlooks what a node has kept": Mutant(
        inventory, "record_reported", _always(None), UNLISTED, _DISCARDED_VOLUME
    ),
    "the listing leaves out a former home node": Mutant(
        earlier_states,
        "_describe_others",
        _always(()),
        UNLISTED,
        History((), (Step(cut_power), Step(reassign_volumes))),
    ),
    "a restore point that has given way stays listed": Mutant(
        inventory, "forget_point", _always(None), "their nodes lack them", _FULL_DISK
    ),
    "a task's anonymous volume is deleted with it": Mutant(
        VolumeUses, "discard", lambda uses, name, *_, **__: uses.delete(name), UNLISTED, _DISCARDED_VOLUME
    ),
    "an older file ends replicas and backups": Mutant(
        kept_protection,
        "keep_volume_protection",
        lambda volume, wanted, *_, **__: (wanted, []),
        "omission:",
        History(("named volume", "own backups"), (Step(deploy_older_file),)),
    ),
    "a database starts without its disk": Mutant(
        disk_rules, "find_missing_disk", _always(None), "empty start:", History((), (Step(mount_disk_late),))
    ),
    "an empty start overwrites the last replica": Mutant(
        generations,
        "may_overwrite",
        _is_replica,
        "overwritten:",
        History(("named volume", "copies"), (Step(cut_power), Step(reassign_volumes))),
    ),
    "volumes_move_after overwrites the last replica": Mutant(
        generations,
        "may_overwrite",
        _is_replica,
        "overwritten:",
        History(("named volume", "copies", "per-slot volumes", "volumes_move_after"), (Step(cut_power),)),
        {"manager.scheduler.scheduler.Scheduler._new_homes": _nodes_without_replica},
    ),
    "a prune deletes the source of a copy": Mutant(
        query,
        "operation_on",
        _always(None),
        "in use:",
        History(("large volumes",), (Step(rename), Step(copy_left_data, 0, prune_volumes))),
    ),
    "a failover undoes a restore": Mutant(
        volume_generations,
        "continues",
        _always(True),
        "undone:",
        History(
            ("cluster backups", "named volume", "failover", "rare copies"),
            (Step(restore, 3), Step(cut_power)),
        ),
        {"manager.data.replicas.replication._has_current_generation": volume_generations.copy_on},
    ),
    "a copied volume is protected by an empty backup": Mutant(
        backup_protection,
        "has_current_backup",
        _always(True),
        "protected:",
        History(("cluster backups",), (Step(rename), Step(copy_left_data))),
        {"manager.data.replicas.replication.is_untried": _always(False)},
    ),
    "older state starts a moved volume empty": Mutant(
        bootstrap,
        "from_backup",
        lambda volume, _: volume,
        UNLISTED,
        History(("named volume",), (Step(restore_older_state),)),
        {"pyswarm.rules.volumes.generations.may_serve": _always(True)},
    ),
    "a failover ignores constraints": Mutant(
        volume_failover,
        "_failover_target",
        _any_replica_node,
        "failover:",
        History(("named volume", "failover"), (Step(pin_database), Step(cut_power))),
    ),
    "a node's loss promotes a canary": Mutant(
        canary.CanaryReconciler,
        "_verdict",
        _promote_without_old_tasks,
        "health:",
        History(("canary", "quiet site"), (Step(deploy_bad_canary, 4, cut_power),)),
    ),
    "a cut-off migration runs twice in silence": Mutant(
        deploys,
        "overlap_warnings",
        _always([]),
        "migrations:",
        History(("pre_deploy",), (Step(deploy_slow_migration, 4, partition),)),
        {"pyswarm.rules.services.jobs.may_be_cut_off": _always(False)},
    ),
    "a restore ignores a cut-off writer": Mutant(
        volume_risks,
        "second_writer_warning",
        _always(None),
        "cut-off writer:",
        History(("cluster backups",), (Step(partition), Step(restore))),
    ),
    "restored data needs another password": Mutant(
        password_risks,
        "restore_warnings",
        _always(()),
        "password:",
        History(("cluster backups", "generated value"), (Step(fill_staging),)),
    ),
    "a restore goes on after Ctrl-C in silence": Mutant(
        command_line,
        "interrupt_note",
        _always(None),
        "interrupt:",
        History(("cluster backups",), (Step(restore, 7, interrupt),)),
    ),
    "a command that a move has stopped succeeds": Mutant(
        Foreground,
        "_was_stopped",
        AsyncMock(return_value=False),
        "cut short",
        History(("named volume",), (Step(run_command, 0, move_volume),)),
    ),
    "a restore undoes a migration in silence": Mutant(
        replaced,
        "make_commands_due",
        _always(()),
        "schema:",
        History(("cluster backups", "pre_deploy"), (Step(deploy_slow_migration), Step(restore, 4))),
    ),
    "a deploy fails while it waits for its own copy": Mutant(
        progress,
        "awaits_data",
        _always(False),
        "a working change fails",
        History(("large volumes",), (Step(name_volume),)),
        {"pyswarm.rules.tasks.states.awaits_data": _always(False)},
    ),
    "a second database starts in silence": Mutant(
        volume_writers,
        "writers_of",
        _always(()),
        "second writer:",
        History(("named volume",), (Step(scale_database),)),
    ),
    "an anonymous volume is restored alone": Mutant(
        volume_changes,
        "members_to_restore",
        lambda view, target, *backup: [target] if target.owner else members_to_restore(view, target, *backup),
        "restore:",
        History(("cluster backups", "second volume"), (Step(restore, 3),)),
    ),
}
"""The faults that the histories for data must find."""
_WITHOUT_PREVIEW = {"pyswarm.transport.consent.Consent.announce": _always(None)}
"""A client that has seen the risks in a dry run would not send its request."""
RISK_MUTANTS = {
    "a request needs no acceptance": Mutant(
        permissions,
        "require_accepted",
        _always(None),
        "a request goes ahead",
        History((), (Step(deploy_database_port),)),
        _WITHOUT_PREVIEW,
    ),
    "any name accepts every risk": Mutant(
        risks,
        "is_accepted",
        lambda risk, accepted: bool(accepted),
        "a request goes ahead",
        History((), (Step(deploy_database_port, answer=Answer.ACCEPT_OTHERS),)),
    ),
    "a commit needs no acceptance": Mutant(
        Client,
        "accepting",
        _accept_everything,
        "a commit goes ahead",
        History(("git",), (Step(push_database_port),)),
    ),
    "an acceptance holds for later commits": Mutant(
        git_sources,
        "idle",
        _keep_acceptance,
        "keeps an acceptance",
        History(("git",), (Step(deploy_database_port),)),
    ),
    "an image update needs no acceptance": Mutant(
        auto_update,
        "require_accepted",
        _always(None),
        "an image update goes ahead",
        History(("auto_update", "Swarm's rules"), (Step(publish_image_with_data),)),
    ),
    "the step after pre_deploy needs no acceptance": Mutant(
        steps,
        "require_accepted",
        _always(None),
        "after pre_deploy goes ahead",
        History(("pre_deploy",), (Step(guard_host_during_migration),)),
    ),
    "an automatic rollback needs no acceptance": Mutant(
        rollbacks,
        "require_accepted",
        _always(None),
        "an automatic rollback goes ahead",
        History((), (Step(close_port_with_a_crash),)),
    ),
    "a revision does not record its acceptance": Mutant(
        deploys, "name_refusing", _always(()), "does not record", History((), (Step(deploy_database_port),))
    ),
    "a client refuses after its write": Mutant(
        Consent,
        "_warn",
        lambda consent, found: risks.require_accepted(found, ()),
        "` changes [",
        History((), (Step(deploy_database_port),)),
        _WITHOUT_PREVIEW,
    ),
}
"""The faults that the histories for risks must find."""
EMPTY = "starts without the data"
MUTANTS = DATA_MUTANTS | {
    "naming a volume empties the database": Mutant(
        left_data.LeftData, "keys", _always(()), "silent loss:", History((), (Step(name_volume),))
    ),
    "a recovery reports a volume that it left out": Mutant(
        recovery.Downloads,
        "_restore",
        _report_group_of_first,
        "reported as restored",
        History(("cluster backups", "second volume"), (Step(recover),)),
    ),
    "a lost run is healthy": Mutant(
        jobs,
        "_interrupted",
        _always(None),
        "has not finished",
        History(("nightly",), (Step(run_job, 4, cut_power),)),
    ),
    "scaling an autoscaled service does nothing": Mutant(
        scaling,
        "scale_by_hand",
        lambda _, service, spec: (service, spec),
        "for the replicas",
        History(("autoscale",), (Step(scale, 1),)),
    ),
    "autoscaling starts at its minimum": Mutant(
        desired,
        "carried_status",
        lambda service, *_: service.autoscale_status,
        "autoscale drops",
        History((), (Step(toggle_autoscale),)),
    ),
    "an overload fails a deploy": Mutant(
        progress,
        "excused_slots",
        _always([]),
        "a working change fails",
        History(("autoscale",), (Step(change_load, 1), Step(deploy))),
    ),
    "a dead node's containers are up": Mutant(
        container_state, "is_lost", _always(False), "agreement:", History(("global",), (Step(cut_power),))
    ),
    "a preview's anonymous volume is backed up": Mutant(
        preview_volumes,
        "_keys",
        _always([]),
        "preview backup:",
        History(("cluster backups", "previews"), (Step(deploy_preview, 2),)),
    ),
    "a preview never expires": Mutant(
        Preview,
        "expires_at",
        math.inf,
        "is still there",
        History(("previews",), (Step(deploy_preview, 2), Step(let_previews_expire))),
    ),
    "a removed preview keeps its volumes": Mutant(
        preview_cleanup,
        "_list_unshared_volumes",
        _always([]),
        "leftovers:",
        History(("named volume", "previews"), (Step(deploy_preview, 2), Step(remove_preview))),
    ),
    "a preview's removal takes production's volumes": Mutant(
        preview_cleanup,
        "_list_unshared_volumes",
        lambda view, preview: list(view.volumes()),
        "isolation:",
        History(("named volume", "previews"), (Step(deploy_preview, 2), Step(remove_preview))),
    ),
    "an unrelated commit opens a domain": Mutant(
        kept_protection,
        "keep_in_deploy",
        lambda running, wanted, *_: wanted,
        "reach:",
        History(("git",), (Step(guards.prepare), Step(guards.edit_guards, 1), Step(deploy))),
        also={"pyswarm.status.risks.is_refusing": lambda risk: False},
    ),
    "an automatic rollback opens a domain": Mutant(
        rollbacks,
        "keep_in_rollback",
        lambda running, wanted, *_: wanted,
        "reach:",
        History((), (Step(guards.prepare), Step(guards.deploy_guards_with_a_crash, 0))),
        also={"pyswarm.status.risks.is_refusing": lambda risk: False},
    ),
    "the table for a new session lacks allow": Mutant(
        ProxyTracker,
        "value",
        property(_drop_allow),
        "opens ('app.test",
        History((), (Step(guards.prepare), Step(guards.edit_guards, 0), Step(change_leader))),
    ),
    "a moving route gets its guards only with a ready task": Mutant(
        targets,
        "served_route",
        lambda view, service, route: route,
        "still admits",
        History((), (Step(guards.prepare), Step(guards.hand_over_path, 0))),
    ),
    "written volumes are not recorded": Mutant(replica_volumes, "new_records", _always(()), EMPTY),
    "a write during shutdown is not passed on": Mutant(slots, "_pass_on_volumes", _always(None), EMPTY),
    "a single replica leaves its data": Mutant(
        Scheduler, "_may_leave_volumes", _always(True), "gave up its data"
    ),
    "several replicas wait for a lost node": Mutant(
        Scheduler, "_may_leave_volumes", _always(False), "finds no node"
    ),
    "unwritten volumes are kept": Mutant(StackAgent, "keep_if_written", _always_written, "nobody wrote to"),
    "each task has its own host name": Mutant(
        task_records, "_replica_hostname", _always(""), "new host name"
    ),
    "a check ends a start with data": Mutant(
        startup, "has_unlimited_start", _always(False), "its check ended"
    ),
    "a deadline ends a start with data": Mutant(
        update, "_postpones_rollback", _always(False), "a deadline rolls back"
    ),
    "unhealthy tasks keep running": Mutant(startup, "outlives_failed_checks", _always(True), "is unhealthy"),
    "a failed step is repeated": Mutant(restarts, "is_given_up", _always(False), "runs again"),
    "a stack stops all at once": Mutant(stop_order, "waits_until", _always(0.0), "is stopped before"),
    "a removal waits for a stuck dependent": Mutant(
        stop_order, "stop_deadline", lambda task: task.meta.updated_at + 3600.0, "too late"
    ),
}
_UNDONE_RELEASE = History(("known database", "uploads"), (Step(deploy), Step(roll_back_with_data)), 1)
_ALL_MOMENTS = History(("known database", "operator"), (Step(deploy), Step(recover_fully)))


def _files_first(view, stack, migrated, plan_checkpoint=checkpoints.plan_checkpoint):
    plan = plan_checkpoint(view, stack, migrated)
    return replace(plan, databases=plan.files, files=plan.databases)


def _keep_waiting_tasks(context, slot, stop_for_pause=slots._stop_for_pause):
    with patch.object(context, "clean", _always(True)):
        stop_for_pause(context, slot)


_LOST_DATABASE = History(
    ("known database", "uploads", "named volume", "cluster backups"), (Step(lose_database_node),)
)


def _leave_files(*arguments, choose_data=sources.choose_data, **keywords):
    return replace(choose_data(*arguments, **keywords), completed={})


def _take_everything(past, goal, candidates, request, choose_data=sources.choose_data, **keywords):
    return choose_data(past, goal, candidates, replace(request, at=int(goal.at)), **keywords)


RECOVERY_MUTANTS = {
    "deleted files stay away": Mutant(
        data_plans, "choose_data", _leave_files, "refer to missing files", _LOST_DATABASE
    ),
    "a loss takes intact data back": Mutant(
        data_plans, "choose_data", _take_everything, "is intact", _LOST_DATABASE
    ),
    "an undo migrates again": Mutant(
        restore_plans,
        "_is_exact_undo",
        _always(False),
        "migrates the data again",
        History(
            ("known database", "pre_deploy"), (Step(deploy), Step(roll_back_with_data), Step(undo_restore))
        ),
    ),
    "a waiting replica keeps the undone release": Mutant(
        slots, "_stop_for_pause", _keep_waiting_tasks, "on the data of", _UNDONE_RELEASE
    ),
    "services start during the swap": Mutant(
        Replacement,
        "held_services",
        property(
            lambda replacement: () if replacement.state in ("filling", "committed") else replacement.paused
        ),
        "still have their old data",
        _UNDONE_RELEASE,
    ),
    "a checkpoint copies the files first": Mutant(
        checkpoints, "plan_checkpoint", _files_first, "refer to missing files", _UNDONE_RELEASE
    ),
    "a migration needs no checkpoint": Mutant(
        checkpoint_need,
        "plan_for_migration",
        _always(None),
        "migrates without a copy",
        History(("named volume", "pre_deploy"), (Step(deploy),)),
    ),
    "a restore copies the live data": Mutant(
        sources,
        "_source",
        lambda moment, volume, source=sources._source: source(moment, replace(volume, kept=volume.name)),
        "did not have at that time",
        _UNDONE_RELEASE,
    ),
    "an operator may not restore an anonymous volume": Mutant(
        rbac, "_is_named_by_managers", _always(False), "does not restore", _ALL_MOMENTS
    ),
    "scratch volumes stay": Mutant(
        expiry,
        "_list_unused_scratch",
        _always([]),
        "stay after all faults",
        History(("known database",), (Step(deploy), Step(roll_back_with_data), Step(recover_fully))),
    ),
    "a checkpoint expires while its volume is out of reach": Mutant(
        expiry,
        "list_expired",
        lambda view, now: [volume for volume in view.volumes() if 0 < volume.expires_at <= now],
        "only copy",
        History(("known database",), (Step(deploy), Step(cut_power), Step(let_data_expire))),
    ),
}
MUTANTS |= RISK_MUTANTS | RECOVERY_MUTANTS


def main() -> int:
    survivors = 0
    for name, mutant in MUTANTS.items():
        if all(part in name for part in sys.argv[1:]):
            history = mutant.find_history()
            survivors += history is None
            print(f"{name:50}  {'SURVIVES' if history is None else history.seed}", flush=True)
    return 1 if survivors else 0


if __name__ == "__main__":
    sys.exit(main())
