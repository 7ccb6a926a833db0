"""Keeps a service's `dump` setting where a change only leaves it out. Does no I/O."""

from dataclasses import replace

from pyswarm.objects import Reason
from pyswarm.specs import DUMP_VOLUME_PATH, ServiceSpec, with_container
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def keep_dumps(live: ServiceSpec | None, wanted: ServiceSpec) -> ServiceSpec:
    """Return `wanted` with the dumps of `live` and the volume that carries them, unless it ends them explicitly.

    The result has no `ended`. So no stored spec has it, and a rollback ends no dumps."""
    if live is None or not live.dump or wanted.dump or "dump" in wanted.ended:
        return replace(wanted, ended=()) if wanted.ended else wanted
    mounts = wanted.task.container.mounts
    carriers = (m for m in live.task.container.mounts if m.target == DUMP_VOLUME_PATH and m not in mounts)
    spec = with_container(wanted, mounts=(*mounts, *carriers))
    return replace(spec, dump=True, dump_app_only=live.dump_app_only)


def describe_kept_dumps(wanted: ServiceSpec, kept: ServiceSpec) -> list[Reason]:
    if wanted.dump or not kept.dump:
        return []
    return [
        reason(
            Code.PROTECTION_KEPT, subject=f"service {kept.name}", kept="dumps", ending="write `dump: false`"
        )
    ]
