"""Real etcd members for tests: TLS from a CA of their own, directories under a tmp_path, killed by pid."""

import asyncio
import os
import signal
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from manager.raft.etcd_config import EtcdConfig
from manager.raft.etcd_process import EtcdProcess
from manager.raft.membership import Membership
from manager.store.etcd import EtcdStore
from manager.store.etcd_client import EtcdClient
from pyswarm.errors import Unavailable
from pyswarm.transport.pki import KeyPair, Subject, create_root, issue
from pyswarm.transport.rpc import TLS
from tests.lane import free_port
from tests.unit.timing import DEADLINE

CLUSTER = "testcluster"


def manager_tls(root: KeyPair, name: str, *addresses: str) -> TLS:
    pair = issue(root, Subject(name, "manager", CLUSTER, addresses), time.time())
    return TLS(root.cert, pair.cert, pair.key)


class Member:
    """One etcd under an EtcdProcess, supervised."""

    def __init__(
        self, directory: Path, root: KeyPair, name: str = "m1", address: str = "127.0.0.1", **options: object
    ) -> None:
        self.tls = manager_tls(root, name, address)
        self.config = EtcdConfig(
            name=name,
            directory=directory / name,
            address=address,
            client_port=free_port(),
            peer_port=free_port(address),
            **options,  # type: ignore[arg-type] - the test's own keywords
        )
        self.process = EtcdProcess(self.config, self.tls)
        self.supervision: asyncio.Task[None] | None = None

    async def start(self, *, force_new_cluster: bool = False, ready: bool = True) -> None:
        await self.process.start(force_new_cluster=force_new_cluster)
        self.supervise()
        if ready:
            await self.process.wait_ready()

    def supervise(self) -> None:
        self.supervision = asyncio.create_task(self.process.supervise())

    async def stop(self) -> None:
        await self.process.stop()
        if self.supervision is not None:
            self.supervision.cancel()
            await asyncio.gather(self.supervision, return_exceptions=True)

    def kill(self) -> None:
        """Send SIGKILL to etcd. The supervisor starts it again."""
        assert self.process.pid is not None
        os.kill(self.process.pid, signal.SIGKILL)

    async def pause(self) -> int:
        """Send SIGSTOP to etcd, wait until all its threads have stopped, and return its pid."""
        pid = self.process.pid
        assert pid is not None
        os.kill(pid, signal.SIGSTOP)
        await asyncio.to_thread(os.waitid, os.P_PID, pid, os.WSTOPPED | os.WNOWAIT)
        return pid

    def client(self, *others: Member) -> EtcdClient:
        endpoints = [self.config.local_endpoint, *(m.config.local_endpoint for m in others)]
        return EtcdClient(endpoints, self.tls)

    def store(self, *others: Member, prefix: str = "/pyswarm") -> EtcdStore:
        return EtcdStore(self.client(*others), prefix)


async def when_ready[T](change: Callable[[], Awaitable[T]], retry_reasons: list[str] | None = None) -> T:
    """Retry a membership change until etcd is ready for it, as the role manager does. `retry_reasons` collects the
    reason for each retry."""
    async with asyncio.timeout(DEADLINE):
        while True:
            try:
                return await change()
            except Unavailable as error:
                if retry_reasons is not None and str(error) not in retry_reasons:
                    retry_reasons.append(str(error))
            await asyncio.sleep(0.1)


def new_root() -> KeyPair:
    return create_root(time.time())


@dataclass
class Group:
    """Managers' etcds that the test adds one by one, each at an address of its own."""

    directory: Path
    root: KeyPair
    members: list[Member] = field(default_factory=list[Member])
    stores: list[EtcdStore] = field(default_factory=list[EtcdStore])
    retry_reasons: list[str] = field(default_factory=list[str])

    def new_member(self) -> Member:
        number = len(self.members) + 1
        member = Member(self.directory, self.root, f"m{number}", f"127.0.0.{number + 10}")
        self.members.append(member)
        return member

    async def first(self) -> Member:
        member = self.new_member()
        await member.start()
        return member

    async def join(self, through: Membership | None = None) -> Member:
        """Add a member, doing the work of both `pyswarm join` on a manager and the leader's `through`."""
        membership = through or self.membership()
        member = self.new_member()
        config = member.config
        plan = await when_ready(lambda: membership.add(config.name, config.peer_url), self.retry_reasons)
        member.config = replace(config, initial_cluster=plan.initial_cluster)
        member.process = EtcdProcess(member.config, member.tls)
        await member.start()
        await when_ready(lambda: membership.promote(plan.member_id), self.retry_reasons)
        return member

    def store(self, *members: Member) -> EtcdStore:
        """Return a connection that prefers the first of the given members (default: all, in the order in which they
        joined)."""
        first, *others = members or self.members
        self.stores.append(first.store(*others))
        return self.stores[-1]

    def membership(self, *members: Member) -> Membership:
        return Membership(self.store(*members).client)

    async def leader(self) -> Member:
        membership = self.membership()
        async with asyncio.timeout(DEADLINE):
            while True:
                for state in await membership.status(DEADLINE):
                    if state.leader:
                        return next(member for member in self.members if member.config.name == state.name)
                await asyncio.sleep(0.05)

    async def close(self) -> None:
        for store in self.stores:
            await store.close()
        await asyncio.gather(*(member.stop() for member in self.members))


async def three_members(group: Group) -> list[Member]:
    await group.first()
    await group.join()
    await group.join()
    return group.members
