"""A leader in memory with the certificate reconciler and worker, and a stand-in for its one node's proxy."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import State
from manager.domains.certificates.reconciler import CertificateReconciler
from manager.domains.certificates.served import proxy_certificates, proxy_challenges
from manager.domains.certificates.worker import CertificateWorker
from manager.domains.routing.certificate_sources import routes
from pyswarm.objects import (
    Certificate,
    Cluster,
    Node,
    NodeState,
    NodeStatus,
    Object,
    ProxyReport,
    Reason,
    RouteTraffic,
    Secret,
    Service,
)
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.specs import STACK_LABEL, AcmeSettings, ClusterSpec, Route, SecretSpec, ServiceSpec
from tests.memory_store import MemoryStore
from tests.unit.leader import SEAL, unseal

NODE = Node(id="n1", status=NodeStatus(state=NodeState.READY, addr="127.0.0.1"))


def site(*domains: Route | str, name: str = "web", stack: str = "") -> Service:
    found = tuple(Route(host=each) if isinstance(each, str) else each for each in domains)
    labels = {STACK_LABEL: stack} if stack else {}
    return Service(id=name, spec=ServiceSpec(name=name, labels=labels, domains=found))


def secret(name: str, data: bytes, id: str = "") -> Secret:
    return Secret(id=id or name, spec=SecretSpec(name=name, data=SEAL + data))


def cluster(settings: AcmeSettings) -> Cluster:
    return Cluster(id="c1", spec=ClusterSpec(acme=settings))


@dataclass
class Certifying:
    controller: Controller
    reports: dict[str, ProxyReport] = field(default_factory=dict)
    addresses: list[str] = field(default_factory=lambda: ["127.0.0.1"])
    """The addresses to which the leader resolves every name."""
    problems: tuple[Reason, ...] = ()
    """If set, the proxy reports these problems and serves nothing."""
    silent: bool = False
    """Whether the proxy reports nothing."""

    async def put(self, *objects: Object) -> None:
        def write(tx: Transaction) -> None:
            for obj in objects:
                tx.put(obj)

        await self.controller.submit(write)

    async def until(self, host: str, condition: Callable[[Certificate], object]) -> Certificate:
        def met(view) -> bool:
            found.append(view.get(Certificate, host))
            return found[-1] is not None and bool(condition(found[-1]))

        found: list = []
        await self.controller.until(met)
        return found[-1]

    async def settled(self, host: str) -> Certificate:
        """Return the host's record once no attempt is under way."""
        return await self.until(host, lambda each: each.order is None and (each.chain or each.reason))

    async def resolve(self, host: str) -> list[str]:
        return self.addresses

    def report(self, *_: object) -> None:
        view = self.controller.state.view
        serving = ProxyReport(
            challenges=tuple(each.token for each in proxy_challenges(view)),
            certificates=tuple(each.id for each in proxy_certificates(view)),
            routes=tuple(RouteTraffic(service_id=s.id, host=r.host, path=r.path) for s, r in routes(view)),
        )
        if not self.silent:
            self.reports[NODE.id] = (
                replace(ProxyReport(), problems=self.problems) if self.problems else serving
            )


@asynccontextmanager
async def certifying(
    objects: Sequence[Object] = (), store: MemoryStore | None = None
) -> AsyncGenerator[Certifying]:
    """Run a leader for the duration of the block. Pass the same `store` again to simulate the next leader."""
    clock = SystemClock()
    controller = Controller(store or MemoryStore(), State(RandomIds()), [CertificateReconciler()], clock)
    leader = Certifying(controller)
    controller.observe(leader.report)
    worker = CertificateWorker(
        controller, clock, leader.reports, lambda data: SEAL + data, unseal, leader.resolve
    )
    async with asyncio.timeout(200), run_concurrently(controller.run(), worker.run()) as running:
        await controller.loaded.wait()
        await leader.put(NODE, *objects)
        yield leader
        assert not any(each.done() for each in running), running
