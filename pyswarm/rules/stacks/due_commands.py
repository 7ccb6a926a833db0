"""Says which `pre_deploy` commands have yet to run on data that was replaced."""

from __future__ import annotations

from pyswarm.objects import Service


def is_due(service: Service) -> bool:
    return bool(service.data_replaced_at and service.spec.pre_deploy) and not service.pending_delete
