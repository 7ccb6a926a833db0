"""Brings the records of earlier releases into today's form, so that all other code knows only that form.

A new leader calls `migrate` before it loads the state, so its reconcilers, workers and API never see an old record.
That covers an upgrade and a restored backup alike. `Cluster.migrations` counts the migrations that are done.

To add a migration, append a pure function to that list. It returns the records that it changes, and:

- changes no record that is already in the new form, so it is safe to repeat;
- can be completed from any prefix of its result, which is committed in parts, in order;
- leaves each record readable for the previous release, whose managers and agents may still be in the cluster;
- leaves the specs of services and tasks as they are, or changes them all alike: a difference replaces tasks."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from manager.migrations import secrets
from manager.state import State, View
from manager.store import Fence, Put, Records
from manager.store.etcd import Seal
from manager.store.layout import in_parts
from pyswarm import __version__
from pyswarm.clock import RandomIds
from pyswarm.objects import Cluster, Node, Object, kind_of
from pyswarm.transport.wire import with_version

log = logging.getLogger(__name__)

Migration = Callable[[View, Seal], Iterable[Object]]
"""Takes the state and the key to its secrets, and returns the changed records, each once."""

MIGRATIONS: Sequence[Migration] = (
    secrets.reserve_for_settings,  # 1
)
"""A migration's number is its position. Never reorder or remove a released entry."""


async def migrate(store: Records, fence: Fence | None, seal: Seal) -> None:
    """Run the missing migrations. Raises Unavailable; the next leader then continues.

    The writes bypass the control loop, so they raise no event and keep each record's `updated_at`."""
    cluster = next((obj for obj in (await store.list("cluster")).objects if isinstance(obj, Cluster)), None)
    if cluster is None:
        return
    nodes = [obj for obj in (await store.list("node")).objects if isinstance(obj, Node)]
    missing = _missing(cluster, nodes)
    if not missing:
        return
    listing, state = await store.list(), State(RandomIds())
    state.load(listing.objects, listing.revision)

    async def write(changed: Sequence[Object]) -> None:
        for part in in_parts(map(Put, changed)):
            revision = await store.commit(part, fence)
            state.settle([with_version(change.obj, revision) for change in part], revision)

    for migration in missing:
        if changed := [o for o in migration(state.view, seal) if o != state.view.get(kind_of(o), o.id)]:
            await write(changed)
            log.info("migration %s has changed %d records", migration.__name__, len(changed))
    cluster = state.view.cluster
    if cluster is not None and cluster.migrations < len(MIGRATIONS):
        await write([replace(cluster, migrations=len(MIGRATIONS))])


def _missing(cluster: Cluster, nodes: Iterable[Node]) -> Sequence[Migration]:
    if cluster.migrations > len(MIGRATIONS):
        return ()  # the next release has led, and has left its records readable for this one
    # A manager of the previous release keeps the count, but may have led since, and written its own forms.
    if any(node.manager_status and node.description.engine_version != __version__ for node in nodes):
        return MIGRATIONS
    return MIGRATIONS[cluster.migrations :]
