"""Stages what an `Update` request asks of a service. Does no I/O."""

from manager.core.planner import Transaction
from manager.services import desired, holds, scaling, schedules
from pyswarm.api import (
    UpdateRequest,
)
from pyswarm.errors import Invalid
from pyswarm.objects import Service


def stage_update(tx: Transaction, service: Service, request: UpdateRequest) -> Service:
    if request.rollback:
        return desired.rollback_service(tx, service)
    if request.hold_task:
        holds.hold(tx, service, request.hold_task)
        return service
    if request.release_task:
        holds.release(tx, service, request.release_task, commanded=request.commanded)
        return service
    if request.schedule_paused is not None:
        return schedules.set_paused(tx, service, request.schedule_paused)
    if request.promote:
        return desired.promote_service(tx, service)
    if request.spec.service is None:
        raise Invalid("the request to update the service contains no service spec")
    service, spec = scaling.scale_by_hand(tx, service, request.spec.service)
    return desired.update_service(tx, service, spec, force=request.force, commanded=request.commanded)
