"""Looks up the images of services. It finds their registry credentials, pins their tags to digests, and checks that the
images exist."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import cast

from manager.core.controller import Controller
from manager.core.state import View
from manager.mounts.mount_contents import find_contents
from manager.services.desired import with_login
from pyswarm.api import NodeCommand, NodeReply
from pyswarm.api.node_commands import (
    IdentifyImages,
    InspectImage,
    NodeRequest,
    Resolved,
    ResolveImage,
    Struct,
)
from pyswarm.docker.labels import IMAGE_ID_LABEL
from pyswarm.errors import Invalid, NotFound, PyswarmError, Unavailable
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.access import is_withdrawn
from pyswarm.images.references import registry_of
from pyswarm.objects import Node, Reason, Service, TaskState
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.data.contents import server_contents
from pyswarm.rules.data.versions import select_variables
from pyswarm.rules.tasks.constraints import has_platform, node_matches, normal_architecture, platform_name
from pyswarm.specs import Platform, ServiceSpec, with_container
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport.rpc import Peer

OUTAGE = "outage"
"""The `cause` in the warning about a lookup that may succeed later."""
RESOLVE_TIMEOUT = 30.0
"""The timeout in seconds for pinning one image to its digest."""
BUILT_TIMEOUT = 5.0
"""Seconds that a node has to report whether it has an image."""
MAX_FALLBACK_NODES = 5
"""The maximum number of other nodes that are asked to resolve an image when the leader's node cannot."""
MAX_CONCURRENT_LOOKUPS = 16
"""The most concurrent image lookups and node requests."""

Command = Callable[[AsyncIterator[NodeCommand], Peer], AsyncIterator[NodeReply]]
Key = tuple[str, str]
"""An image name as the user wrote it, and the credentials for its registry."""


class ImageRefused(Invalid):
    """A change was refused because of its images. `problem` says why, without the advice for a terminal."""

    def __init__(self, problem: str, advice: str) -> None:
        super().__init__(f"{problem}\n{advice}")
        self.problem = problem


class ImageMissing(ImageRefused):
    """The registries answered that they lack the images, which may yet be pushed."""


class Images:
    """Resolves image names to digests by asking the nodes' agents.

    Its methods read the cluster state without first confirming that this manager is still the leader, so they could see
    stale data. That is safe: the digests take effect only through a later write to the store, and a former leader's
    writes fail."""

    def __init__(self, controller: Controller, command: Command) -> None:
        self._controller = controller
        self._command = command

    async def pinned(
        self,
        specs: Sequence[ServiceSpec],
        resolve: str,
        *,
        keep: bool = False,
        to_build: Collection[str] = (),
        is_automatic: bool = False,
    ) -> tuple[list[ServiceSpec], list[Reason]]:
        """Pin each spec's image to a digest, and record the platforms that the image supports. Returns the new specs
        and a list of warnings.

        With `keep`, a service whose image name is unchanged keeps its digest if the name cannot be resolved. Raises
        Invalid if a running service would be updated to an image that cannot be found, or if no node has a platform
        that an image supports.

        `to_build` names the images that the caller will build. No registry is asked for them: each is pinned to its
        last build, and need not have one.

        With `is_automatic`, raises Unavailable if a registry's outage would leave a service without a digest. Without
        it, `always` raises Invalid if a failed lookup would leave a service on an image that may be outdated."""
        services = await self._controller.read(lambda view: _services(view, specs))
        if resolve == "never":
            return [_with_image_facts(spec, services.get(spec.name), None) for spec in specs], []
        specs = [with_login(spec, services.get(spec.name)) for spec in specs]
        pinned_before = {spec.name: _previous_pin(spec, services.get(spec.name)) for spec in specs}
        wanted = {_key(spec) for spec in specs if _must_pin(spec, resolve, pinned_before[spec.name])}
        explicit = {_key(spec) for spec in specs if _has_new_digest(spec, services.get(spec.name))}
        databases = await self._controller.read(partial(_with_database, specs))
        answers = await self._resolve_all(
            sorted(wanted | explicit), to_build, _with_policy(specs, "never"), databases
        )
        kept_pins = pinned_before if keep or resolve == "changed" else {}
        unpinned = [spec for spec in specs if not kept_pins.get(spec.name)]
        if is_automatic:
            for spec in unpinned:
                if _key(spec) in wanted and isinstance(outage := answers[_key(spec)], Unavailable):
                    answers[_key(spec)] = await self._resolve_on_other_nodes(spec, outage)
        elif resolve == "always":
            by_tag = [spec for spec in specs if _key(spec) in wanted and _key(spec)[0] not in to_build]
            answers |= await self._repeat_failed_lookups(by_tag, answers, kept_pins)
        resolved = {key: answer for key, answer in answers.items() if not isinstance(answer, PyswarmError)}
        needed = {key: answers[key] for key in sorted(wanted) if key[0] not in to_build}
        failures = {key: error for key, error in needed.items() if isinstance(error, PyswarmError)}
        await self._refuse_missing(unpinned, failures)
        warnings = [warning async for warning in self._explain(needed, _with_policy(specs, "always"))]
        results: list[ServiceSpec] = []
        for spec in specs:
            answer, pin = resolved.get(_key(spec)), kept_pins.get(spec.name, "")
            if answer and _key(spec) in wanted and answer["pinned"] != pin:
                pin, text = await self._choose_pin(answer, spec, services[spec.name] if pin else None)
                warnings += [reason(Code.ERROR, detail=text)] if text else []
            if answer and spec.task.container.image.partition("@")[0] in to_build:
                answer["env"] = []  # the coming build may have another base than the last one
            results.append(_with_image_facts(_with_pin(spec, pin), services.get(spec.name), answer))
        changed = [spec for spec in results if _has_new_digest(spec, services.get(spec.name))]
        await self._controller.read(lambda view: _refuse_unsupported_platforms(changed, view.nodes()))
        return results, warnings

    async def _explain(
        self, answers: Mapping[Key, Resolved | PyswarmError], always: Collection[Key]
    ) -> AsyncIterator[Reason]:
        """Yield a warning for each lookup that failed, or that skipped the registry despite `pull_policy: always`."""
        for (image, auth), answer in answers.items():
            if isinstance(answer, PyswarmError):
                cause = OUTAGE if isinstance(answer, Unavailable) else ""
                yield reason(Code.IMAGE_UNRESOLVED, image=image, detail=answer, cause=cause)
            elif text := answer.get("warning"):
                cause = OUTAGE if answer.get("outage") else ""
                yield reason(Code.IMAGE_UNAVAILABLE, detail=text, cause=cause)
            elif limit := answer.get("rate_limit"):
                yield reason(Code.ERROR, detail=f"pulling image {image} may be slow or fail, because {limit}")
            elif (image, auth) in always and answer.get("created"):  # 0 in a registry's answer
                text = f"image {image} is not pulled, because it was built or loaded here: use `image pull`"
                yield reason(Code.ERROR, detail=text)

    async def _choose_pin(
        self, answer: Resolved, spec: ServiceSpec, service: Service | None
    ) -> tuple[str, str | None]:
        """Return the image to run, and any warning. `service` is given if it may keep its current image."""
        pin = answer["pinned"]
        if service is None:
            return pin, None
        if answer.get("warning"):  # the registry failed, so an older copy must not stand in for it
            current = service.spec.task.container.image
            build = await self._last_build(current)
            deployed_at = await self._controller.read(partial(_deployed_at, service))
            if answer["created"] <= (deployed_at if isinstance(build, PyswarmError) else build["created"]):
                return current, f"service {spec.name} keeps its image, which is newer than {pin}"
        drops_build = service.spec.task.built_image and not spec.task.built_image
        return pin, f"{pin} replaces the build of {spec.name}" if drops_build else None

    async def find_deploys_build(self, name: str, spec: ServiceSpec, resolve: str) -> Resolved | None:
        """Resolve the name of one of the spec's images. Returns None unless it names a deploy's build."""
        service = await self._controller.read(lambda view: view.by_name(Service, spec.name))
        task = with_login(spec, service).task
        # The service's login must not be sent to another registry.
        auth = task.registry_auth if registry_of(name) == registry_of(task.container.image) else ""
        local = resolve != "always" or task.container.pull_policy == "never"
        answer = await self._resolve(name, auth, local)
        return None if isinstance(answer, PyswarmError) or not answer.get("from_deploy") else answer

    async def find_aliases(self, references: Collection[str]) -> dict[str, set[str]]:
        """Return the names and digests of the images that each reference leads to, on all nodes that answer."""
        request = IdentifyImages(references=tuple(sorted(references)))
        node_ids = await self._controller.read(_ready)
        calls = _limited(partial(self.ask_node, id, request, BUILT_TIMEOUT) for id in node_ids)
        aliases: dict[str, set[str]] = {}
        for answer in await asyncio.gather(*calls):
            if not isinstance(answer, PyswarmError):
                for reference, names in answer.items():
                    aliases.setdefault(reference, set()).update(names)
        return aliases

    async def inspect_copies(self, references: Collection[str]) -> dict[str, list[Struct]]:
        """Return the image that each reference leads to, on all nodes that answer and have one."""
        node_ids = await self._controller.read(_ready)
        pairs = [(name, id) for name in sorted(references) for id in node_ids]
        calls = _limited(
            partial(self.ask_node, id, InspectImage(name=name), BUILT_TIMEOUT) for name, id in pairs
        )
        copies: dict[str, list[Struct]] = {name: [] for name in references}
        for (name, _), answer in zip(pairs, await asyncio.gather(*calls), strict=True):
            if not isinstance(answer, PyswarmError):
                copies[name].append(answer)
        return copies

    async def newest(self, specs: Sequence[ServiceSpec]) -> list[ServiceSpec]:
        """Pin specs that share a tag to its current digest. There is one lookup, since the tag may move between two.

        Raises an error if the registry does not respond: a node's local image may be older than the running one."""
        image, auth = _key(max(specs, key=lambda spec: bool(spec.task.registry_auth)))
        databases = await self._controller.read(partial(_with_database, specs))
        answer = await self._resolve(image.partition("@")[0], auth, reads_env=bool(databases))
        if isinstance(answer, PyswarmError):
            raise answer
        if warning := answer.get("warning"):
            raise Unavailable(warning)
        pin = answer["pinned"]
        # A build takes its name at once, even if it is then only planned or rehearsed.
        if answer.get("from_deploy") and not await self._controller.read(partial(find_stacks_running, pin)):
            return list(specs)
        outdated = (spec for spec in specs if spec.task.container.image != pin)
        moved = {spec.name: _with_image_facts(_with_pin(spec, pin), None, answer) for spec in outdated}
        await self._controller.read(lambda view: _refuse_unsupported_platforms(moved.values(), view.nodes()))
        return [moved.get(spec.name, spec) for spec in specs]

    async def find_equivalents(self, specs: Sequence[ServiceSpec]) -> dict[str, str]:
        """Map each new digest in `specs` to the running one, if they differ only for architectures that no node has."""
        services, nodes = await self._controller.read(
            lambda view: (_services(view, specs), list(view.nodes()))
        )
        architectures = {normal_architecture(node.description.platform.architecture) for node in nodes}
        moves: set[tuple[str, str, str]] = set()
        for spec in (spec for spec in specs if spec.name in services):
            new, auth = _key(spec)
            old = services[spec.name].spec.task.container.image
            if old != new and old.startswith(f"{new.partition('@')[0]}@"):
                moves.add((old, new, auth))
        equivalents: dict[str, str] = {}
        for old, new, auth in sorted(moves):
            members = await self._members_for(architectures, new, auth)
            if members and members == await self._members_for(architectures, old, auth):
                equivalents[new] = old
        return equivalents

    async def _members_for(self, architectures: Collection[str], image: str, auth: str) -> set[str]:
        """Return the digests that a multi-platform image has for these architectures; none if they are unknown."""
        answer = await self._resolve(image, auth)
        members = {} if isinstance(answer, PyswarmError) else answer.get("members", {})
        return {digest for digest, name in members.items() if normal_architecture(name) in architectures}

    async def _resolve_on_other_nodes(self, spec: ServiceSpec, outage: Unavailable) -> Resolved:
        """Resolve an image whose registry the leader's node could not reach, or raise Unavailable."""
        preferred = await self._controller.read(lambda view: [*_running_nodes(view, spec), *_ready(view)])
        node_ids = list(dict.fromkeys(preferred))[:MAX_FALLBACK_NODES]
        image, auth = _key(spec)
        request = ResolveImage(reference=image, auth=auth)
        for answer in await asyncio.gather(*(self.ask_node(id, request, RESOLVE_TIMEOUT) for id in node_ids)):
            if not isinstance(answer, PyswarmError) and not answer.get("warning"):  # not a stale copy
                return answer
        raise Unavailable(f"service {spec.name}: {outage}")

    async def _repeat_failed_lookups(
        self,
        specs: Sequence[ServiceSpec],
        answers: Mapping[Key, Resolved | PyswarmError],
        kept_pins: Mapping[str, str],
    ) -> dict[Key, Resolved]:
        """Have other nodes look up the tags for which an old download would stand in. Raises Invalid if none can."""
        resolved: dict[Key, Resolved] = {}
        problems: dict[str, str] = {}

        async def repeat(spec: ServiceSpec) -> None:
            answer = answers[_key(spec)]
            problem = _unanswered(spec, answer)
            if problem and await self._would_use_download(spec, answer, kept_pins.get(spec.name, "")):
                try:
                    resolved[_key(spec)] = await self._resolve_on_other_nodes(spec, Unavailable(problem))
                except Unavailable as error:
                    problems[spec.name] = str(error)

        await asyncio.gather(*_limited(partial(repeat, spec) for spec in specs))
        if problems:
            raise ImageRefused(
                "\n".join(problems[name] for name in sorted(problems)),
                "Nothing was changed. Try again when the registry answers, or keep the running images with "
                "`--resolve-image=changed` (for a single service, `--no-resolve-image`)",
            )
        return resolved

    async def _would_use_download(
        self, spec: ServiceSpec, answer: Resolved | PyswarmError, kept_pin: str
    ) -> bool:
        """Return whether the image that stands in for a failed lookup came from the registry.

        An image that was built or loaded in the cluster needs no registry, whatever its name."""
        pins = {kept_pin, "" if isinstance(answer, PyswarmError) else answer["pinned"]} - {""}
        if not pins:  # each node would run what it has under the tag
            by_tag = ResolveImage(reference=spec.task.container.image, built=True, local=True)
            pins = {copy["pinned"] for copy in await self._ask_ready_nodes(by_tag)}
        for pin in sorted(pins):
            if await self._ask_ready_nodes(ResolveImage(reference=pin, built=True, loaded=True)):
                return False
        return bool(pins)

    async def _ask_ready_nodes(self, request: ResolveImage) -> list[Resolved]:
        """Return the answers of the nodes that have the image."""
        node_ids = await self._controller.read(_ready)
        calls = _limited(partial(self.ask_node, id, request, BUILT_TIMEOUT) for id in node_ids)
        return [answer for answer in await asyncio.gather(*calls) if not isinstance(answer, PyswarmError)]

    async def _refuse_missing(
        self, specs: Sequence[ServiceSpec], failures: Mapping[Key, PyswarmError]
    ) -> None:
        """Raise Invalid if a running service would be updated to an image that no node can find, so that its tasks are
        not stopped in vain."""
        unresolved = [spec for spec in specs if _key(spec) in failures]
        node_ids = await self._controller.read(
            lambda view: {s.name: _running_nodes(view, s) for s in unresolved}
        )
        running = [spec for spec in unresolved if node_ids[spec.name]]
        found = await asyncio.gather(
            *(self._found_on_any_node(_key(spec), node_ids[spec.name]) for spec in running)
        )
        errors = {
            spec.name: failures[_key(spec)] for spec, known in zip(running, found, strict=True) if not known
        }
        if errors:
            outage = all(isinstance(error, Unavailable) for error in errors.values())
            remedy = "Try again when the registry is available" if outage else "Specify an image that exists"
            missing = all(isinstance(error, NotFound) for error in errors.values())
            refusal = ImageMissing if missing else ImageRefused
            raise refusal(
                "\n".join(f"service {name}: {error}" for name, error in errors.items()),
                f"Nothing was changed, so the running tasks are kept. {remedy}, "
                "or skip this check with `--no-resolve-image` or `--resolve-image=never`",
            )

    async def _found_on_any_node(self, key: Key, node_ids: Sequence[str]) -> bool:
        """Return whether any node can find an image, after the lookup on the leader's node has failed.

        The leader's node may be the only one that cannot reach the registry. So the nodes `node_ids`, which run the
        service, try the registry too. In addition, every ready node checks its local images.
        """
        image, auth = key
        nodes = await self._controller.read(_ready)
        resolve, inspect = ResolveImage(reference=image, auth=auth), InspectImage(name=image)
        calls: list[Callable[[], Awaitable[object]]] = [
            *(partial(self.ask_node, id, resolve, RESOLVE_TIMEOUT) for id in node_ids[:MAX_FALLBACK_NODES]),
            *(partial(self.ask_node, id, inspect, BUILT_TIMEOUT) for id in nodes),
        ]
        async with run_concurrently(*_limited(calls)) as answers:
            for answer in asyncio.as_completed(answers):
                if not isinstance(await answer, PyswarmError):
                    return True
        return False

    async def _resolve_all(
        self,
        keys: Sequence[Key],
        to_build: Collection[str],
        never_pulled: Collection[Key],
        databases: Collection[Key],
    ) -> dict[Key, Resolved | PyswarmError]:
        calls = _limited(
            partial(self._last_build, image)
            if image.partition("@")[0] in to_build
            else partial(
                self._resolve,
                image,
                auth,
                (image, auth) in never_pulled,
                reads_env=(image, auth) in databases,
            )
            for image, auth in keys
        )
        return dict(zip(keys, await asyncio.gather(*calls), strict=True))

    async def _last_build(self, image: str) -> Resolved | PyswarmError:
        """Resolve an image name to the newest image built under it on any manager, without asking a registry."""
        request = ResolveImage(reference=image, built=True)
        builds = await self._ask_managers(request)
        return builds[0][1] if builds else await self.ask_node("", request, BUILT_TIMEOUT)

    async def _resolve(
        self, image: str, auth: str, local: bool = False, *, reads_env: bool = False
    ) -> Resolved | PyswarmError:
        """Resolve an image name to a digest. The image that last got this name on any manager wins if it is a build,
        or with `local`. Otherwise the registry is asked."""
        copies = await self._ask_managers(ResolveImage(reference=image, built=True, local=True))
        if copies and (local or copies[0][1].get("built", True)):
            return copies[0][1]
        # If a pull has superseded a build, the leader's node might still answer with that build.
        node_id = copies[0][0] if any(copy.get("built", True) for _, copy in copies) else ""
        return await self.ask_node(
            node_id,
            ResolveImage(reference=image, auth=auth, local=local, reads_env=reads_env),
            RESOLVE_TIMEOUT,
        )

    async def _ask_managers(self, request: ResolveImage) -> list[tuple[str, Resolved]]:
        """Return the node id and answer of each manager that has the image, newest first. A build or pull runs on
        whichever manager the user is connected to. A sole manager is skipped, since the callers ask its node anyway."""
        nodes = await self._controller.read(
            lambda view: sorted(n.id for n in view.nodes() if n.manager_status and view.is_ready(n.id))
        )
        if len(nodes) < 2:
            return []
        answers = await asyncio.gather(*(self.ask_node(id, request, BUILT_TIMEOUT) for id in nodes))
        pairs = zip(nodes, answers, strict=True)
        copies = [(id, answer) for id, answer in pairs if not isinstance(answer, PyswarmError)]
        return sorted(copies, key=lambda copy: (copy[1]["created"], copy[1]["pinned"]), reverse=True)

    async def ask_node[Answer](
        self, node_id: str, request: NodeRequest[Answer], seconds: float
    ) -> Answer | PyswarmError:
        """Send a request to a node ("" for the leader's), and return its result or the error."""
        try:
            async with asyncio.timeout(seconds):
                async for reply in self._command(
                    _single_message(request.command(node_id, eof=False)), Peer("admin")
                ):
                    if reply.kind == "result":
                        return cast("Answer", json.loads(reply.text))
                    if reply.kind == "error":
                        return reply.error()
        except PyswarmError as error:
            return error
        except TimeoutError:
            return Unavailable(f"the node did not respond within {seconds:.0f} s")
        return Unavailable("the node's agent closed the connection without responding")


def _limited[T](calls: Iterable[Callable[[], Awaitable[T]]]) -> Sequence[Awaitable[T]]:
    """Return an awaitable for each call. At most MAX_CONCURRENT_LOOKUPS of them run at a time."""
    free = asyncio.Semaphore(MAX_CONCURRENT_LOOKUPS)

    async def limited(work: Callable[[], Awaitable[T]]) -> T:
        async with free:
            return await work()

    return list(map(limited, calls))


async def _single_message(command: NodeCommand) -> AsyncIterator[NodeCommand]:
    yield command


def _services(view: View, specs: Sequence[ServiceSpec]) -> Mapping[str, Service]:
    """Return the services that already exist, by name."""
    found = {spec.name: view.by_name(Service, spec.name) for spec in specs}
    return {name: service for name, service in found.items() if service is not None}


def _ready(view: View) -> list[str]:
    return sorted(node.id for node in view.nodes() if view.is_ready(node.id))


def _running_nodes(view: View, spec: ServiceSpec) -> list[str]:
    """Return the nodes on which the service has running tasks."""
    service = view.by_name(Service, spec.name)
    tasks = view.tasks_of_service(service.id) if service is not None else ()
    return sorted({task.node_id for task in tasks if task.status.state == TaskState.RUNNING})


def _key(spec: ServiceSpec) -> Key:
    return spec.task.container.image, spec.task.registry_auth


def _unanswered(spec: ServiceSpec, answer: Resolved | PyswarmError) -> str | None:
    """Return why the registry has not said what the spec's tag points to. One that lacks the tag has nothing newer."""
    if spec.task.container.pull_policy == "never" or spec.task.built_image:
        return None
    if isinstance(answer, PyswarmError):
        problem = f"image {spec.task.container.image} may be out of date, because {answer}"
        return None if is_withdrawn(answer, spec.task.registry_auth) else problem
    return None if answer.get("is_gone") else answer.get("warning")


def find_stacks_running(image: str, view: View) -> set[str]:
    """Return the stacks that have deployed this pinned image. A rehearsal only tries it."""
    stacks = {stack_of(service) for service in view.services() if service.spec.task.container.image == image}
    return {stack for stack in stacks if not ((copy := view.stack(stack).preview) and copy.is_rehearsal)}


def _must_pin(spec: ServiceSpec, resolve: str, pinned_before: str) -> bool:
    image = spec.task.container.image
    return bool(image) and "@" not in image and (resolve != "changed" or not pinned_before)


def _previous_pin(spec: ServiceSpec, service: Service | None) -> str:
    """Return the service's pinned image if the spec has the same image name, otherwise ""."""
    image = spec.task.container.image
    current = service.spec.task.container.image if service is not None else ""
    return current if "@" in current and "@" not in image and current.partition("@")[0] == image else ""


def _deployed_at(service: Service, view: View) -> float:
    live = (task for task in view.tasks_of_service(service.id) if task.status.state == TaskState.RUNNING)
    return min([service.meta.updated_at, *(task.meta.created_at for task in live)])


def _with_policy(specs: Iterable[ServiceSpec], policy: str) -> set[Key]:
    return {_key(spec) for spec in specs if spec.task.container.pull_policy == policy}


def _with_database(specs: Iterable[ServiceSpec], view: View) -> set[Key]:
    return {_key(spec) for spec in specs if server_contents(find_contents(view, spec))}


def _with_pin(spec: ServiceSpec, image: str) -> ServiceSpec:
    return with_container(spec, image=image) if image else spec


def _has_new_digest(spec: ServiceSpec, service: Service | None) -> bool:
    image = spec.task.container.image
    return "@" in image and (service is None or service.spec.task.container.image != image)


def _with_image_facts(spec: ServiceSpec, service: Service | None, answer: Resolved | None) -> ServiceSpec:
    """Return the spec with the platforms and variables that a node has found for its image.

    `service` is the service as currently deployed, if any. If it already uses the same image, these and the
    `built_image` field are copied from it instead."""
    built = spec.task.built_image
    if service is not None and service.spec.task.container.image == spec.task.container.image:
        known = service.spec.task
        platforms, built, env = known.placement.image_platforms, known.built_image, known.image_env
    else:
        pairs = (name.partition("/") for name in (answer.get("platforms", ()) if answer else ()))
        platforms = tuple(Platform(os=system, architecture=architecture) for system, _, architecture in pairs)
        env = select_variables(answer.get("env", ()) if answer else ())
    image_id = spec.task.container.labels.get(IMAGE_ID_LABEL)
    earlier_id = service.spec.task.container.labels.get(IMAGE_ID_LABEL) if service else None
    if answer is None and image_id and image_id != earlier_id:
        env = select_variables(
            spec.task.image_env
        )  # `compose up` pins nothing, and has read them on its node
    placement = replace(spec.task.placement, image_platforms=platforms)
    return replace(spec, task=replace(spec.task, placement=placement, built_image=built, image_env=env))


def _refuse_unsupported_platforms(specs: Iterable[ServiceSpec], nodes: Iterable[Node]) -> None:
    """Raise Invalid if none of the nodes that a service's constraints allow has a platform that its image supports. The
    check is skipped while any node has not yet reported its platform."""
    nodes = list(nodes)
    if not nodes or not all(node.description.platform.architecture for node in nodes):
        return
    problems: list[str] = []
    available: set[str] = set()
    for spec in specs:
        placement = spec.task.placement
        allowed = [node for node in nodes if node_matches(placement.constraints, node)] or nodes
        if not placement.platforms and not any(has_platform(placement.image_platforms, n) for n in allowed):
            image = spec.task.container.image.partition("@")[0]
            needs = ", ".join(map(platform_name, placement.image_platforms))
            problems.append(f"service {spec.name}: image {image} is only available for {needs}")
            available.update(platform_name(node.description.platform) for node in allowed)
    if problems:
        raise ImageRefused(
            "\n".join(problems),
            f"Nothing was changed, because the eligible nodes are {', '.join(sorted(available))}. Build the "
            "image for that platform. To run it under emulation, skip this check with `--no-resolve-image` or "
            "`--resolve-image=never`",
        )
