"""A new cluster without nodes, in this process, against which a deploy is planned if no cluster is configured."""

from typing import cast

from manager import query
from manager.core.built_in import built_in_networks
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import State
from manager.networks.allocator import check_network
from manager.stacks import changes as stack_changes
from pyswarm.api import DeployRequest, DeployResponse, ListRequest, ListResponse, methods
from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.objects import Network
from pyswarm.plumbing.clock import Clock, RandomIds
lazy from pyswarm.transport.rpc import Stub

_LOOKUPS = (methods.REVISIONS, methods.VARIABLES, methods.STACK_KEY, methods.UPLOAD_BUNDLE)
"""The methods with which a plan asks what the cluster has stored. The answer is always empty."""


def connect(clock: Clock) -> Client:
    """Return a client that supports the calls of a plan. Any other call raises Unavailable."""
    return Client("", stub=cast("Stub", _EmptyManager(clock)))  # a plan makes only unary calls


class _EmptyManager:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        ids = RandomIds()
        self._state = State(ids)
        self._state.load(built_in_networks(ids, clock.now()), 0)

    async def unary(
        self, method: methods.Unary[object, object], request: object, *, timeout: float | None = None
    ) -> object:
        if isinstance(request, DeployRequest) and request.dry_run:
            return self._dry_run(request)
        if isinstance(request, ListRequest):
            objects = query.select(self._state.view, query.kind_named(request.kind), request.filters)
            return ListResponse(networks=tuple(obj for obj in objects if isinstance(obj, Network)))
        if method in _LOOKUPS:
            return method.response()
        raise Unavailable(
            "this plan needs a cluster, and none is configured: create one with `pyswarm init ssh://root@server`, or "
            "select one with --host or --context"
        )

    def _dry_run(self, request: DeployRequest) -> DeployResponse:
        """Stage the deploy as the managers do, for their errors and warnings. Secrets stay in memory, unencrypted."""
        factory = ObjectFactory(check_network, seal=bytes, unseal=bytes)
        try:
            return stack_changes.deploy(Transaction(self._state, self._clock.now()), factory, request)
        finally:
            self._state.rollback()
