"""Finds the restores and copies that give a database's server files that do not fit its version or its C library."""

import math
from collections.abc import Iterator
from dataclasses import replace

from manager.core.staged import Staged
from manager.core.state import View
from manager.data.risks.operation_risks import ArrivingData, find_arriving_data
from manager.data.volumes.copies import writing_services
from manager.mounts.mount_contents import find_contents
from pyswarm.docker.labels import KEPT_OF
from pyswarm.next_steps import advised
from pyswarm.objects import MountContent, Reason, Volume
from pyswarm.rules.data.contents import database_as_of
from pyswarm.rules.data.versions import Mismatch
from pyswarm.rules.databases.database_remedies import describe_way_back, find_remedy
from pyswarm.rules.databases.database_versions import find_unreadable
from pyswarm.rules.databases.sort_order import describe_harm, find_other_order
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.risks import RiskCode, new_risk


def find_unreadable_arrivals(staged: Staged) -> Iterator[Reason]:
    for data in find_arriving_data(staged):
        for volume in data.volumes:
            origin = _find_origin(staged.view, data, volume)
            if origin is not None and staged.tx.sees(origin[0]):
                yield from _check_writers(staged, volume, *origin)


def _find_origin(view: View, data: ArrivingData, volume: Volume) -> tuple[Volume, float] | None:
    """Return the volume that held the arriving data, and when. None if that is unknown."""
    # The other members of a group come from their own backups.
    source = view.by_name(Volume, data.source) if volume == data.volumes[0] else volume
    if source is None or data.written_at == 0:
        return None
    if original := view.by_name(Volume, source.spec.labels.get(KEPT_OF, "")):
        return original, source.kept_at or source.meta.created_at
    return source, math.inf if data.written_at is None else data.written_at


def _check_writers(staged: Staged, volume: Volume, origin: Volume, at: float) -> Iterator[Reason]:
    view = staged.view
    for service in filter(None, map(view.service_named, writing_services(view, volume))):
        contents = [
            replace(content, database=database_as_of(origin, content.subpath, at))
            for content in find_contents(view, service.spec)
            if _is_in(content, volume)
        ]
        if (problem := find_unreadable(service.spec, contents)) and staged.tx.sees(service):
            name, files = service.spec.name, problem.argument("files")
            text = (
                f"service {name} would be down with the new data of {display_name(volume)}: {problem.text}. "
                f"Afterwards, deploy it with the image and the mount that it had for {files}"
            )
            if problem.argument("mismatch") == Mismatch.NEEDS_CONVERSION.value:
                text += f". {find_remedy(service, problem)}"
            elif service.last_upgrade:
                text += f". {describe_way_back(service)}"
            yield new_risk(RiskCode.DATABASE_VERSION_MISMATCH, text, service=name, files=files)
        elif (change := find_other_order(service.spec.task, contents)) and staged.tx.sees(service):
            name = service.spec.name
            text = advised(
                t"with the new data of {display_name(volume)}, service {name} would run {describe_harm(change)}. "
                t"Load a dump instead (`pyswarm database load {name}`), or run `REINDEX DATABASE` in each database "
                t"before any client writes"
            )
            yield new_risk(RiskCode.SORT_ORDER_CHANGES, text, service=name, library=change.new)


def _is_in(content: MountContent, volume: Volume) -> bool:
    if volume.owner:
        return not content.source and content.target == volume.owner.path
    return content.source == volume.spec.name
