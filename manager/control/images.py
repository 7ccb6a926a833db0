"""Images of services: which login pulls them, which digest they are pinned to, and whether they exist at all."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import TypeVar, cast

from manager.control.desired import with_login
from manager.controller import Controller
from manager.state import View
from pyswarm.api import NodeCommand, NodeReply
from pyswarm.api.node_commands import Answer, InspectImage, NodeRequest, ResolveImage
from pyswarm.errors import Invalid, PyswarmError, Unavailable, named
from pyswarm.objects import Node, Service, TaskState
from pyswarm.specs import ServiceSpec, with_container
from pyswarm.transport.rpc import Peer

RESOLVE_TIMEOUT = 30.0
"""Seconds for pinning one image to its digest."""
BUILT_TIMEOUT = 5.0
"""Seconds that a node has to say whether it has an image."""
MOST_ASKED = 5
"""Nodes that are asked whether they find an image that the leader's does not."""
RESOLVES = 16
"""Images that are looked up, and nodes that are asked, at the same time."""

T = TypeVar("T")
Command = Callable[[AsyncIterator[NodeCommand], Peer], AsyncIterator[NodeReply]]
Key = tuple[str, str]
"""An image as people wrote it, and the login for its registry."""


class Images:
    """Looks images up by way of the nodes' agents. What is read of the state needs no majority's word that this manager
    leads: the commit that follows has it."""

    def __init__(self, controller: Controller, command: Command) -> None:
        self._controller = controller
        self._command = command

    async def pinned(
        self, specs: Sequence[ServiceSpec], resolve: str, *, keep: bool = False
    ) -> tuple[list[ServiceSpec], list[str]]:
        """The specs with their images pinned to digests, and a warning for each that could not be: with `keep`, a
        service whose image has the same name as before stays at the digest that it has. Raises Invalid when an image
        does not exist that is to replace one which runs."""
        if resolve == "never":
            return list(specs), []
        services = await self._controller.read(lambda view: _services(view, specs))
        specs = [with_login(spec, services.get(spec.name)) for spec in specs]
        former = {spec.name: _former_pin(spec, services.get(spec.name)) for spec in specs}
        wanted = {_key(spec) for spec in specs if _must_pin(spec, resolve, former[spec.name])}
        answers = await self._digests(sorted(wanted))
        pins = {key: answer for key, answer in answers.items() if isinstance(answer, str)}
        failures = {key: answer for key, answer in answers.items() if isinstance(answer, PyswarmError)}
        stays = former if keep or resolve == "changed" else {}
        await self._refuse_missing([spec for spec in specs if not stays.get(spec.name)], failures)
        warnings = [
            f"image {image} could not be resolved to a digest: services that have it keep theirs, and for others each "
            f"node will use what it has or can pull ({answer})"
            for (image, _), answer in failures.items()
        ]
        return [_with_pin(spec, pins.get(_key(spec)) or stays.get(spec.name, "")) for spec in specs], warnings

    async def _refuse_missing(
        self, specs: Sequence[ServiceSpec], failures: Mapping[Key, PyswarmError]
    ) -> None:
        """A task that runs is not stopped for an image that nobody can find."""
        doubtful = [spec for spec in specs if _key(spec) in failures]
        places = await self._controller.read(lambda view: {s.name: _places(view, s) for s in doubtful})
        running = [spec for spec in doubtful if places[spec.name]]
        found = await asyncio.gather(*(self._found(_key(spec), places[spec.name]) for spec in running))
        if problems := [
            f"service {spec.name}: {failures[_key(spec)]}"
            for spec, known in zip(running, found, strict=True)
            if not known
        ]:
            raise Invalid(
                "\n".join(problems)
                + "\nNothing was changed, so the running tasks are kept. Specify an image that exists. "
                "(On the command line, --no-resolve-image or --resolve-image never skips this check.)"
            )

    async def _found(self, key: Key, places: Sequence[str]) -> bool:
        """Whether any node has the image, or one of those where the service runs finds it at the registry, which the
        leader's node may not reach."""
        image, auth = key
        nodes = await self._controller.read(_ready)
        answers = await asyncio.gather(
            self._gathered([(node, InspectImage(name=image)) for node in nodes], BUILT_TIMEOUT),
            self._gathered(
                [(node, ResolveImage(reference=image, auth=auth)) for node in places[:MOST_ASKED]],
                RESOLVE_TIMEOUT,
            ),
        )
        return any(not isinstance(answer, PyswarmError) for each in answers for answer in each)

    async def _digests(self, keys: Sequence[Key]) -> Mapping[Key, str | PyswarmError]:
        answers = await _some_at_a_time(partial(self._digest, *key) for key in keys)
        return dict(zip(keys, answers, strict=True))

    async def _digest(self, image: str, auth: str) -> str | PyswarmError:
        """`name:tag@sha256:...`: of the image that was last given that name on a manager's node, else as the leader's
        node finds it at the registry."""
        if builds := await self._builds(image):
            return max(builds)[1]
        answer = await self._asked("", ResolveImage(reference=image, auth=auth), RESOLVE_TIMEOUT)
        return answer if isinstance(answer, PyswarmError) else answer["pinned"]

    async def _builds(self, image: str) -> list[tuple[float, str]]:
        """Since when it has its name and its pinned name, from each manager's node that has it: people build on the
        manager that they are connected to, and it need not lead. With one manager, its own lookup does it."""

        def managers(view: View) -> list[str]:
            return [id for id in _ready(view) if (node := view.get(Node, id)) and node.manager_status]

        nodes = await self._controller.read(managers)
        if len(nodes) < 2:
            return []
        question = ResolveImage(reference=image, built=True)
        answers = await self._gathered([(node, question) for node in nodes], BUILT_TIMEOUT)
        return [
            (answer["created"], answer["pinned"])
            for answer in answers
            if not isinstance(answer, PyswarmError)
        ]

    async def _gathered(
        self, questions: Sequence[tuple[str, NodeRequest[Answer]]], seconds: float
    ) -> Sequence[Answer | PyswarmError]:
        return await _some_at_a_time(partial(self._asked, *question, seconds) for question in questions)

    async def _asked(
        self, node_id: str, question: NodeRequest[Answer], seconds: float
    ) -> Answer | PyswarmError:
        """A node's answer, or why there is none; "" is the leader's node."""
        try:
            async with asyncio.timeout(seconds):
                async for reply in self._command(_once(question.command(node_id, eof=False)), Peer("admin")):
                    if reply.kind == "result":
                        return cast("Answer", json.loads(reply.text))
                    if reply.kind == "error":
                        return named(reply.error_class, reply.text)
        except PyswarmError as error:
            return error
        except TimeoutError:
            return Unavailable(f"no answer within {seconds:.0f} s")
        return Unavailable("the node's agent gave no answer")


async def _some_at_a_time(works: Iterable[Callable[[], Awaitable[T]]]) -> Sequence[T]:
    free = asyncio.Semaphore(RESOLVES)

    async def in_turn(work: Callable[[], Awaitable[T]]) -> T:
        async with free:
            return await work()

    return await asyncio.gather(*map(in_turn, works))


async def _once(command: NodeCommand) -> AsyncIterator[NodeCommand]:
    yield command


def _services(view: View, specs: Sequence[ServiceSpec]) -> Mapping[str, Service]:
    """The services that there are already, by name."""
    found = {spec.name: view.by_name(Service, spec.name) for spec in specs}
    return {name: service for name, service in found.items() if service is not None}


def _ready(view: View) -> list[str]:
    return sorted(node.id for node in view.nodes() if view.is_ready(node.id))


def _places(view: View, spec: ServiceSpec) -> list[str]:
    """The nodes where tasks of the service run."""
    service = view.by_name(Service, spec.name)
    tasks = view.tasks_of_service(service.id) if service is not None else ()
    return sorted({task.node_id for task in tasks if task.status.state == TaskState.RUNNING})


def _key(spec: ServiceSpec) -> Key:
    return spec.task.container.image, spec.task.registry_auth


def _must_pin(spec: ServiceSpec, resolve: str, former: str) -> bool:
    image = spec.task.container.image
    return bool(image) and "@" not in image and (resolve != "changed" or not former)


def _former_pin(spec: ServiceSpec, service: Service | None) -> str:
    """The pinned image that the service has, when the name that people wrote is still the same; else ""."""
    image = spec.task.container.image
    current = service.spec.task.container.image if service is not None else ""
    return current if "@" in current and "@" not in image and current.partition("@")[0] == image else ""


def _with_pin(spec: ServiceSpec, image: str) -> ServiceSpec:
    if not image:
        return spec
    return with_container(spec, image=image)
