"""Finds the changes that run PostgreSQL on files whose indexes another C library has sorted."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from manager.core.staged import Staged
from manager.core.state import View
from manager.databases.version_risks import list_contents, list_next_contents
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import MountContent, Reason, Service, Volume
from pyswarm.rules.data.c_libraries import find_c_library
from pyswarm.rules.databases.database_remedies import describe_dump_steps
from pyswarm.rules.databases.sort_order import describe_harm, find_other_order
from pyswarm.status.risks import RiskCode, new_risk


def find_changed_c_libraries(staged: Staged) -> Iterator[Reason]:
    view = staged.view
    for before, after in staged.changed(Service):
        if after is None or after.pending_delete or workload_of(after.spec) is ONE_OFF:
            continue
        if (before and before.spec.task == after.spec.task) or staged.is_refilled(after):
            continue
        if staged.awaits_build(after.spec) or not find_c_library(after.spec.task):
            continue
        earlier = before.spec.task if before else None
        contents = (_with_image(view, content) for content in list_next_contents(view, before, after))
        change = find_other_order(after.spec.task, contents, earlier)
        if change is None:
            continue
        if before and change == find_other_order(before.spec.task, list_contents(view, before), earlier):
            continue  # an earlier change has brought this library
        name = after.spec.name
        text = (
            f"service {name} would run {describe_harm(change)}. Keep an image with {change.old}, or dump and load "
            f"the data. {describe_dump_steps(after.spec, change.files)}"
        )
        yield new_risk(RiskCode.SORT_ORDER_CHANGES, text, service=name, library=change.new)


def _with_image(view: View, content: MountContent) -> MountContent:
    """Add the image that last opened the content. Only its volume records that, also after the service is gone."""
    volume = view.by_name(Volume, content.source)
    records = (record for record in volume.contents if record.subpath == content.subpath) if volume else ()
    return next((replace(content, image=record.image) for record in records), content)
