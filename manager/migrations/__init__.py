"""Brings the records of earlier releases into today's form, so that all other code knows only that form.

A new leader calls `migrate` before it loads the state, so its reconcilers, workers and API never see an old record.
That covers an upgrade and a restored backup alike. `Cluster.migrations` counts the migrations that are done.

To add a migration, append a pure function to that list. It returns the records that it changes, and:

- changes no record that is already in the new form, so it is safe to repeat;
- can be completed from any prefix of its result, which is committed in parts, in order;
- leaves each record readable for the previous release, whose managers and agents may still be in the cluster;
- leaves the specs of services and tasks as they are, or changes them all alike: a difference replaces tasks."""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from manager.core.state import State
from manager.migrations import (
    authors,
    encodings,
    incidents,
    kept_volumes,
    mounts,
    reasons,
    revisions,
    secrets,
    tasks,
    variables,
)
from manager.migrations.old_state import OldState
from manager.store import Change, Delete, Fence, Put, Records
from manager.store.etcd import Seal
from manager.store.layout import in_parts
from pyswarm.errors import Unavailable
from pyswarm.objects import Cluster, Node, Object, kind_of
from pyswarm.plumbing.clock import RandomIds
from pyswarm.protocol import PROTOCOL, number_of
from pyswarm.transport.wire import with_version

log = logging.getLogger(__name__)

Migration = Callable[[OldState], Iterable[Object | Delete]]
"""Returns the records to write or delete, each once. Those that equal the stored ones are not written."""

MIGRATIONS: Sequence[Migration] = (
    secrets.reserve_for_settings,  # 1
    encodings.convert_credentials,  # 2
    encodings.convert_env_files,  # 3
    reasons.add_reasons,  # 4
    mounts.complete_backups,  # 5
    mounts.record_owners,  # 6
    mounts.record_stacks,  # 7
    mounts.describe_databases,  # 8
    tasks.record_routes,  # 9
    incidents.merge_outages,  # 10
    incidents.record_subjects,  # 11
    revisions.start_histories,  # 12
    revisions.derive_scopes,  # 13
    revisions.add_preview_settings,  # 14
    revisions.digest_protection,  # 15
    revisions.declare_names,  # 16
    tasks.record_kills,  # 17
    authors.record_identities,  # 18
    encodings.convert_deployed_env_files,  # 19
    revisions.mask_outputs,  # 20
    reasons.withhold_refusals,  # 21
    variables.mark_left,  # 22
    kept_volumes.add_expiries,  # 23
    kept_volumes.make_restore_points,  # 24
)
"""A migration's number is its position. Never reorder or remove a released entry."""


async def migrate(store: Records, fence: Fence | None, seal: Seal, now: float) -> None:
    """Run the missing migrations. Raises Unavailable; the next leader then continues.

    Any other failure is only logged, and the next leader tries again: it would stop each manager alike, and only a
    leader can remove the record that causes it.

    The writes bypass the control loop, so they raise no event and keep each record's `updated_at`."""
    done = _count_done([*(await store.list("cluster")).objects, *(await store.list("node")).objects])
    if done >= len(MIGRATIONS):
        return
    listing, state = await store.list(), State(RandomIds())
    state.load(listing.objects, listing.revision)
    old = OldState(view=state.view, seal=seal.seal, unseal=seal.open, now=now)
    reached = len(MIGRATIONS)
    for position, migration in enumerate(MIGRATIONS[done:], done):
        try:
            if count := await _write(store, fence, state, migration(old)):
                log.info("migration %s has changed %d records", migration.__name__, count)
        except Unavailable:
            raise
        except Exception:
            log.exception("migration %s has failed, and the next leader will retry it", migration.__name__)
            reached = min(reached, position)
    await _write(store, fence, state, [replace(c, migrations=reached) for c in state.view.all(Cluster)])


def _count_done(objects: Sequence[Object]) -> int:
    """Return how many migrations need not run, judging by the cluster's record and the nodes."""
    cluster = next((obj for obj in objects if isinstance(obj, Cluster)), None)
    # A higher count is that of the next release, which has left its records readable for this one.
    if cluster is None or cluster.migrations > len(MIGRATIONS):
        return len(MIGRATIONS)
    # A manager of the previous release keeps the count, but may have led since, and written its own forms.
    managers = (obj for obj in objects if isinstance(obj, Node) and obj.manager_status is not None)
    if any(number_of(node.description.engine_version) < PROTOCOL for node in managers):
        return 0
    return cluster.migrations


async def _write(
    store: Records, fence: Fence | None, state: State, results: Iterable[Object | Delete]
) -> int:
    """Commit the results that differ from the stored records, and return their number."""
    changes: list[Change] = []
    for result in results:
        if isinstance(result, Delete) or result != state.view.get(kind_of(result), result.id):
            changes.append(result if isinstance(result, Delete) else Put(result))
            await asyncio.sleep(0)  # thousands of revisions take so long that the lease would end
    for part in in_parts(changes):
        revision = await store.commit(part, fence)
        for change in part:
            stored = with_version(change.obj, revision) if isinstance(change, Put) else None
            state.stage(kind_of(change.obj), change.obj.id, stored)
    return len(changes)
