"""Resolves services' images: their registry credentials, the digests they are pinned to, and whether they exist."""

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
"""The timeout in seconds for pinning one image to its digest."""
BUILT_TIMEOUT = 5.0
"""Seconds that a node has to report whether it has an image."""
MOST_ASKED = 5
"""The most nodes that are asked to resolve an image that the leader's node cannot."""
RESOLVES = 16
"""The most concurrent image lookups and node requests."""

T = TypeVar("T")
Command = Callable[[AsyncIterator[NodeCommand], Peer], AsyncIterator[NodeReply]]
Key = tuple[str, str]
"""An image name as the user wrote it, and the credentials for its registry."""


class Images:
    """Looks up images through the nodes' agents. Its reads need not be linearizable, because the commit that follows
    confirms leadership."""

    def __init__(self, controller: Controller, command: Command) -> None:
        self._controller = controller
        self._command = command

    async def pinned(
        self, specs: Sequence[ServiceSpec], resolve: str, *, keep: bool = False
    ) -> tuple[list[ServiceSpec], list[str]]:
        """Return the specs with their images pinned to digests, and a warning for each image that could not be
        resolved. With `keep`, such a service keeps its current digest if its image name is unchanged. Raises Invalid if
        a missing image would replace a running one."""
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
            f"image {image} could not be resolved to a digest: services that already use it keep their "
            f"digest, and for the others each node will use its local image or pull one ({answer})"
            for (image, _), answer in failures.items()
        ]
        return [_with_pin(spec, pins.get(_key(spec)) or stays.get(spec.name, "")) for spec in specs], warnings

    async def _refuse_missing(
        self, specs: Sequence[ServiceSpec], failures: Mapping[Key, PyswarmError]
    ) -> None:
        """Raise Invalid instead of stopping running tasks for an image that no node can find."""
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
        """Return whether any node has the image, or one of the service's nodes finds it in the registry, which the
        leader's node may be unable to reach."""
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
        """Return `name:tag@sha256:...` for the image most recently tagged with that name on a manager, or else as the
        leader's node resolves it in the registry."""
        if builds := await self._builds(image):
            return max(builds)[1]
        answer = await self._asked("", ResolveImage(reference=image, auth=auth), RESOLVE_TIMEOUT)
        return answer if isinstance(answer, PyswarmError) else answer["pinned"]

    async def _builds(self, image: str) -> list[tuple[float, str]]:
        """Return (time tagged, pinned name) from each manager's node that has the image. Users build on the manager
        that they are connected to, which need not be the leader. With a single manager, the normal lookup covers
        this."""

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
        """Send a request to a node ("" for the leader's), and return its result or the error."""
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
    """Return the services that already exist, by name."""
    found = {spec.name: view.by_name(Service, spec.name) for spec in specs}
    return {name: service for name, service in found.items() if service is not None}


def _ready(view: View) -> list[str]:
    return sorted(node.id for node in view.nodes() if view.is_ready(node.id))


def _places(view: View, spec: ServiceSpec) -> list[str]:
    """Return the nodes on which the service has running tasks."""
    service = view.by_name(Service, spec.name)
    tasks = view.tasks_of_service(service.id) if service is not None else ()
    return sorted({task.node_id for task in tasks if task.status.state == TaskState.RUNNING})


def _key(spec: ServiceSpec) -> Key:
    return spec.task.container.image, spec.task.registry_auth


def _must_pin(spec: ServiceSpec, resolve: str, former: str) -> bool:
    image = spec.task.container.image
    return bool(image) and "@" not in image and (resolve != "changed" or not former)


def _former_pin(spec: ServiceSpec, service: Service | None) -> str:
    """Return the service's pinned image if the spec has the same image name, otherwise ""."""
    image = spec.task.container.image
    current = service.spec.task.container.image if service is not None else ""
    return current if "@" in current and "@" not in image and current.partition("@")[0] == image else ""


def _with_pin(spec: ServiceSpec, image: str) -> ServiceSpec:
    if not image:
        return spec
    return with_container(spec, image=image)
