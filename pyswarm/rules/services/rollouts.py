"""Chooses the settings that apply to a service's rolling update or rollback. Does no I/O."""

from dataclasses import replace

from pyswarm.identity.workloads import recorded_stack
from pyswarm.next_steps import step
from pyswarm.objects import Service
from pyswarm.specs import UpdateConfig, update_config


def rollout_config(service: Service) -> UpdateConfig:
    """Return the rollback settings during a rollback, and otherwise the update settings."""
    return update_config(service.spec.rollback) if rolls_back(service) else update_settings(service)


def rolls_back(service: Service) -> bool:
    return service.update_status is not None and service.update_status.state.startswith("rollback")


def update_settings(service: Service) -> UpdateConfig:
    if service.outgoing_routes and not service.spec.domains and service.previous_spec is not None:
        # The default order `start-first` has left the spec with the last domain, which the service still serves.
        previous = update_config(service.previous_spec.update)
        return replace(update_config(service.spec.update), order=previous.order)
    return update_config(service.spec.update)


def rollback_command(service: Service) -> str:
    """Return the command that undoes a service's last update. A stack's service is rolled back with its stack."""
    stack = recorded_stack(service.spec)
    return step(
        f"pyswarm stack rollback {stack}" if stack else f"pyswarm service rollback {service.spec.name}"
    )
