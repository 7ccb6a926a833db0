"""Clients that continuously write to and read from the cluster, and record each response with its time.

They write services and configs. The value in the history is a label that is unique to each write. Every write of a
service also changes its number of replicas.
"""

import asyncio
import itertools
import random
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace

from cli.machine.lab import Machine
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.objects import Config, Object, Service
from pyswarm.specs import (
    ConfigSpec,
    ContainerSpec,
    Mount,
    NetworkAttachmentSpec,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)
from tests.chaos.linearizability import NEVER, Operation
from tests.chaos.model import Action, Change, Create, Read, Remove
from tests.e2e.cluster import SLEEPER

VALUE_LABEL = "chaos.value"
IMAGE, NETWORK = "busybox", "chaos"
CALL_TIMEOUT = 8.0
"""The seconds that a call may take before its client switches to another manager."""
GENERATION_SECONDS = 25.0
"""The seconds for which one set of names is used. Unanswered operations make long histories expensive to check."""
SERVICES, CONFIGS = 2, 3
"""The number of service and config names in each generation."""
PERMANENT_PREFIX = "keep-"
"""The name prefix of configs that are never changed or removed."""
MAX_REPLICAS = 3


@dataclass(frozen=True, slots=True, order=True)
class Key:
    """One named object."""

    kind: str
    """`service` or `config`."""
    name: str


@dataclass(slots=True)
class Record:
    """The responses that all clients of a run received."""

    history: dict[Key, list[Operation]] = field(default_factory=lambda: defaultdict(list))
    unexpected_errors: list[str] = field(default_factory=list[str])
    """Errors that no injected fault explains."""
    replicas: dict[str, int] = field(default_factory=dict[str, int])
    """For each value of a service, the number of replicas that was written with it."""

    @property
    def operations(self) -> int:
        return sum(map(len, self.history.values()))

    @property
    def acknowledged(self) -> int:
        writes = (o for all in self.history.values() for o in all if not isinstance(o.action, Read))
        return sum(o.answer == "done" and not o.pending for o in writes)


def service_spec(name: str, value: str, replicas: int, image: str) -> ServiceSpec:
    """Return a service spec. With an odd number of replicas, each task gets an anonymous volume."""
    mounts = (Mount(type="volume", target="/data"),) if replicas % 2 else ()
    task = TaskSpec(
        container=ContainerSpec(
            image=image, args=tuple(SLEEPER), mounts=mounts, stop_grace_period=0.3, init=True
        ),
        networks=(NetworkAttachmentSpec(target=NETWORK),),
        restart=RestartPolicy(delay=0.2),
    )
    return ServiceSpec(name=name, labels={VALUE_LABEL: value}, task=task, mode=ServiceMode(replicas=replicas))


def value_of(obj: Object) -> str:
    assert isinstance(obj, Service | Config)
    return obj.spec.labels[VALUE_LABEL]


class Caller:
    """A client that calls one manager, and switches to the next when it gets no response."""

    def __init__(self, name: str, machines: Sequence[Machine], record: Record, first: int = 0) -> None:
        self.name = name
        self._machines = machines
        self._record = record
        self._manager_index = first
        self._client: Client | None = None

    async def close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            await client.close()

    async def _connected(self) -> Client:
        """Return a client for a manager, waiting until some machine has a socket. No request is sent yet."""
        while self._client is None:
            machine = self._machines[self._manager_index % len(self._machines)]
            try:
                self._client = Client.local(machine.run / "pyswarm.sock", CALL_TIMEOUT)
            except PyswarmError:
                self._manager_index += 1
                await asyncio.sleep(0.05)
        return self._client

    async def call(self, key: Key, action: Action, work: Callable[[Client], Awaitable[object]]) -> object:
        """Make a call and add it to the history. Return its result, or None if it failed."""
        client = await self._connected()
        loop = asyncio.get_running_loop()
        called = loop.time()
        result: object = None
        try:
            async with asyncio.timeout(CALL_TIMEOUT):
                result = await work(client)
            if isinstance(result, Service) and result.pending_delete:
                raise NotFound("it is being removed")
            answer: str | None = value_of(result) if isinstance(action, Read) else "done"  # type: ignore[arg-type]
        except NotFound:
            result = None
            answer = None if isinstance(action, Read) else "gone"
        except Conflict as error:
            answer = "gone" if "being removed" in str(error) else "refused"
        except asyncio.CancelledError:
            self._record_unanswered(key, action, called)
            raise
        except Unavailable, TimeoutError:
            await self._fail_over(key, action, called)
            return None
        except PyswarmError as error:
            self._record.unexpected_errors.append(
                f"{self.name}: {action} of {key.name}: {type(error).__name__}: {error}"
            )
            await self._fail_over(key, action, called)
            return None
        self._record.history[key].append(Operation(self.name, action, answer, called, loop.time()))
        return result

    async def _fail_over(self, key: Key, action: Action, called: float) -> None:
        self._record_unanswered(key, action, called)
        self._manager_index += 1
        await self.close()
        await asyncio.sleep(0.05)

    def _record_unanswered(self, key: Key, action: Action, called: float) -> None:
        if not isinstance(action, Read):
            self._record.history[key].append(Operation(self.name, action, None, called, NEVER))

    async def read(self, key: Key) -> Object | None:
        kind = Service if key.kind == "service" else Config
        return await self.call(key, Read(), lambda client: client.get(kind, key.name))  # type: ignore[return-value]


class Names:
    """The object names in use: a few at a time, replaced every GENERATION_SECONDS."""

    def __init__(self, begin: float) -> None:
        self._begin = begin

    def generation(self, now: float) -> int:
        return int((now - self._begin) / GENERATION_SECONDS)

    def keys(self, generation: int) -> tuple[Key, ...]:
        return tuple(
            Key(kind, f"{kind}-{generation}-{number}")
            for kind, count in (("service", SERVICES), ("config", CONFIGS))
            for number in range(count)
        )


_values = itertools.count(1)


class Writer(Caller):
    """A client that creates, changes, scales and removes objects, one call at a time."""

    def __init__(
        self,
        name: str,
        machines: Sequence[Machine],
        record: Record,
        names: Names,
        rng: random.Random,
        first: int,
        image: str,
    ) -> None:
        """`image` is pinned to its digest, so that a machine that joins later fetches it from the other nodes."""
        super().__init__(name, machines, record, first)
        self._image = image
        self._names = names
        self._rng = rng
        self._swept = 0

    async def run(self) -> None:
        """Write until cancelled. A call that is in flight at that moment counts as unanswered."""
        while True:
            generation = self._names.generation(asyncio.get_running_loop().time())
            await self._sweep(generation - 1)
            key = self._rng.choice(self._names.keys(generation))
            roll = self._rng.random()
            if roll < 0.15:
                await self._create_permanent()
            elif roll < 0.35:
                await self._create(key)
            elif roll < 0.90:
                await self._change(key)
            else:
                await self._remove(key)
            await asyncio.sleep(self._rng.uniform(0.0, 0.25))

    def _new_value(self) -> tuple[str, int]:
        """Return a unique value, and a replica count to write with it."""
        value = f"{self.name}.{next(_values)}"
        replicas = self._rng.randint(0, MAX_REPLICAS)
        self._record.replicas[value] = replicas
        return value, replicas

    async def _create_permanent(self) -> None:
        """Create a config that is never changed or removed, so that a lost write is detected."""
        value, _ = self._new_value()
        key = Key("config", f"{PERMANENT_PREFIX}{value.replace('.', '-')}")
        spec = ConfigSpec(name=key.name, data=b"x", labels={VALUE_LABEL: value})
        await self.call(key, Create(value), lambda client: client.create(spec))

    async def _create(self, key: Key) -> None:
        value, replicas = self._new_value()
        spec = (
            service_spec(key.name, value, replicas, self._image)
            if key.kind == "service"
            else ConfigSpec(name=key.name, data=b"x", labels={VALUE_LABEL: value})
        )
        await self.call(key, Create(value), lambda client: client.create(spec, resolve_image="never"))

    async def _change(self, key: Key) -> None:
        found = await self.read(key)
        if found is None:
            return
        value, replicas = self._new_value()
        spec = (
            service_spec(key.name, value, replicas, self._image)
            if isinstance(found, Service)
            else replace(found.spec, labels={VALUE_LABEL: value})  # type: ignore[union-attr]
        )
        await self.call(
            key,
            Change(value_of(found), value),
            lambda client: client.update(found, spec, resolve_image="never"),  # type: ignore[arg-type]
        )

    async def _remove(self, key: Key) -> None:
        await self.call(key, Remove(), lambda client: client.remove(key.kind, key.name))  # type: ignore[arg-type]

    async def _sweep(self, generation: int) -> None:
        """Remove the services of old generations, so that the machines do not fill up."""
        while self._swept < generation:
            for key in self._names.keys(self._swept):
                if key.kind == "service":
                    await self._remove(key)
            self._swept += 1


class Reader(Caller):
    """A client that reads from each manager in turn."""

    def __init__(
        self, name: str, machines: Sequence[Machine], record: Record, names: Names, rng: random.Random
    ) -> None:
        super().__init__(name, machines, record)
        self._names = names
        self._rng = rng

    async def run(self) -> None:
        """Read until cancelled."""
        while True:
            generation = self._names.generation(asyncio.get_running_loop().time())
            await self.read(self._rng.choice(self._names.keys(generation)))
            self._manager_index += 1
            await self.close()
            await asyncio.sleep(self._rng.uniform(0.0, 0.1))


async def read_final_state(machines: Sequence[Machine], record: Record) -> None:
    """Add a final read of every key that was ever written to the history. The reads are spread over the managers."""
    callers = [Caller(f"judge-{m.name}", [m], record) for m in machines]
    called = asyncio.get_running_loop().time()
    async with Client.local(machines[0].run / "pyswarm.sock") as client:
        kept = {config.spec.name: value_of(config) for config in await client.configs()}
    answered = asyncio.get_running_loop().time()
    for number, key in enumerate(sorted(record.history)):
        if key.name.startswith(PERMANENT_PREFIX):
            read = Operation("judge", Read(), kept.get(key.name), called, answered)
            record.history[key].append(read)
        else:
            await callers[number % len(callers)].read(key)
    for caller in callers:
        await caller.close()
