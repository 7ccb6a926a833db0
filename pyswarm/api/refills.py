"""Messages of the Control service for refilling a service's volumes. See `manager.databases.refills`."""

from __future__ import annotations

from typing import Literal

from pyswarm.objects import Reason, Volume
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import ServiceSpec

LEASE = 30.0
"""Seconds after its last request at which a refill is abandoned."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RefillRequest(Message):
    action: Literal["renew", "begin", "commit", "abandon"] = "renew"
    id: str
    """Chosen by the client that begins the refill, so that every request is safe to repeat."""
    service: str
    volumes: tuple[str, ...] = ()
    """For `begin`: the names of the service's volumes that get new data."""
    paused: tuple[str, ...] = ()
    """For `begin`: the names of the services that stop first, and start again when the refill has ended."""
    spec: ServiceSpec | None = None
    """For `commit`: the spec with which the service opens the new data. Its image is not looked up."""
    upgraded_from: ServiceSpec | None = None
    """For `commit`: the spec that opens the replaced data, if this is a database's upgrade."""
    is_revert: bool = False
    """For `commit`: whether the new data is that from before the last upgrade."""
    accepted_risks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RefillResponse(Message):
    volumes: tuple[Volume, ...] = ()
    """The refill's volumes, each with its `move`."""
    risks: tuple[Reason, ...] = ()
