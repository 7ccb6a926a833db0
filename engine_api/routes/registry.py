"""The Engine API's routes for registry operations, such as pull, push and login. Progress is streamed in Docker's
format."""

import re
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from engine_api import structs
from engine_api.events.local_events import publish_image_event
from engine_api.http.progress import Line, body, lines, stream, stream_progress
from engine_api.http.request import Call, Route, error_response, json_response
from engine_api.structs import platforms
from pyswarm.api.node_commands import (
    CheckLogin,
    DescribeImage,
    ImportImage,
    InspectImage,
    ListImages,
    ListTags,
    PullImage,
    PushImage,
    ResolveImage,
    SearchImages,
)
from pyswarm.docker import human
from pyswarm.errors import Invalid, ManifestUnknown, NotFound, PermissionDenied, PyswarmError
from pyswarm.images import references
from pyswarm.images.references import familiar, parse
from pyswarm.images.registries import domain, key
from pyswarm.remote import node_client

_BLOB = re.compile(r"Copying blob (?:sha256:)?([0-9a-f]{12})\S*\s*(.*)")
_BYTES = re.compile(r"([\d.]+)\s?([KMGT]i?)?[bB] / ([\d.]+)\s?([KMGT]i?)?[bB]")
_UNITS = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40}
_BAR = 50
"""Width of Docker's progress bars, in characters."""


def tagged(name: str, tag: str = "") -> str:
    """Return the name with its tag or digest, defaulting to `latest`."""
    if tag and ("@" not in name or tag.startswith("sha256:")):
        name = re.sub(r"(:[\w.-]+)?(@.*)?\Z", "", name)
        return f"{name}@{tag}" if tag.startswith("sha256:") else f"{name}:{tag}"
    return references.tagged(name)


def _is_tagged(name: str) -> bool:
    return references.tagged(name) == name


# ------------------------------------------------------------------------------------------- progress


@dataclass(frozen=True, slots=True)
class LayerStatuses:
    """Docker's status texts for a layer transfer, in order."""

    waiting: str
    transferring: str
    exists: str
    done: str


PULL = LayerStatuses("Pulling fs layer", "Downloading", "Already exists", "Pull complete")
PUSH = LayerStatuses("Preparing", "Pushing", "Layer already exists", "Pushed")


class Layers:
    """Tracks the transfer of one image's layers."""

    def __init__(self, statuses: LayerStatuses) -> None:
        self._statuses = statuses
        self._open: dict[str, None] = {}
        """The layers that have been announced but are not complete."""

    def line(self, text: str) -> Line | None:
        """Convert a line of buildah's output to Docker's format. Returns None if Docker has no equivalent."""
        found = _BLOB.match(text)
        if found is None:
            return None
        id, state = found.groups()
        if state.startswith(("done", "skipped")):
            self._open.pop(id, None)
            return _layer(id, self._statuses.done if state.startswith("done") else self._statuses.exists)
        known = id in self._open
        self._open[id] = None
        amounts = _BYTES.search(state)
        if not known or amounts is None:
            return None if known else _layer(id, self._statuses.waiting)
        current, total = (_bytes(*amounts.group(n, n + 1)) for n in (1, 3))
        return _layer(id, self._statuses.transferring, current, total)

    def rest(self) -> list[Line]:
        """Return the progress lines that mark all remaining layers as complete."""
        return [_layer(id, self._statuses.done) for id in self._open]


def _layer(id: str, status: str, current: int = 0, total: int = 0) -> Line:
    if not total:
        return {"status": status, "progressDetail": {}, "id": id}
    filled = _BAR * min(current, total) // total
    bar = "=" * filled + (">" + " " * (_BAR - filled - 1) if filled < _BAR else "")
    size = f"{human.decimal_size(current):>8}/{human.decimal_size(total)}"
    detail = {"current": current, "total": total}
    return {"status": status, "progressDetail": detail, "progress": f"[{bar}] {size}", "id": id}


def _bytes(amount: str, unit: str | None) -> int:
    return round(float(amount) * _UNITS[(unit or "")[:1]])


# ------------------------------------------------------------------------------------------- pull


async def create(call: Call) -> web.StreamResponse:
    """Pull a tag or, without one, all tags of the repository."""
    name, tag, auth = call.text("fromImage"), call.text("tag"), call.registry_auth()
    platform = next((str(each) for each in platforms.read(call.texts("platform")) if each.architecture), "")
    if source := call.text("fromSrc"):
        return await _import(call, source, platform)
    if not name:
        raise Invalid("specify an image to pull (fromImage) or an archive to import (fromSrc)")
    if tag or _is_tagged(name):
        return await stream(call, _pull_lines(call, tagged(name, tag), auth, platform))

    async def all_lines() -> AsyncGenerator[Line]:
        for tag_name in await node_client.ask(call.client, ListTags(repository=name, auth=auth)):
            async with aclosing(_pull_lines(call, tagged(name, tag_name), auth, platform)) as found:
                async for line in found:
                    yield line

    return await stream(call, all_lines())


async def _import(call: Call, source: str, platform: str) -> web.StreamResponse:
    """Import a root file system from a URL, or from the request body (`-`)."""
    request = ImportImage(
        source=source,
        name=tagged(call.text("repo"), call.text("tag")) if call.text("repo") else "",
        message=call.text("message"),
        platform=platform,
        changes=tuple(line for text in call.texts("changes") for line in text.splitlines() if line.strip()),
    )
    data = body(call) if source == "-" else None

    def last(result: Mapping[str, Any]) -> list[Line]:
        publish_image_event(call, "import", result["id"])
        return [{"status": f"sha256:{result['id']}"}]

    return await stream_progress(
        call,
        lambda on_progress: node_client.ask(call.client, request, data=data, say=on_progress),
        lambda text: None,
        last,
    )


async def _pull_lines(call: Call, reference: str, auth: str, platform: str) -> AsyncGenerator[Line]:
    wanted, layers = parse(reference), Layers(PULL)
    request = PullImage(reference=reference, auth=auth, platform=platform, bars=True)
    first_line: Line = {"status": f"Pulling from {wanted.path}", "id": wanted.digest or wanted.tag}

    def last(result: Mapping[str, Any]) -> list[Line]:
        digest, newer = result.get("digest"), result.get("newer", True)
        outcome = "Downloaded newer image for" if newer else "Image is up to date for"
        return [
            *layers.rest(),
            *([{"status": f"Digest: {digest}"}] if digest else []),
            {"status": f"Status: {outcome} {familiar(reference)}"},
        ]

    async def pull(on_progress: node_client.ProgressCallback) -> Mapping[str, Any]:
        try:
            return await node_client.ask(call.client, request, say=on_progress)
        except (NotFound, PermissionDenied) as error:
            raise _pull_error(reference, error, anonymous=not auth) from None

    async with aclosing(lines(pull, layers.line, last)) as found:
        async for line in found:
            if first_line:
                yield first_line
                first_line = {}
            yield line


def _pull_error(reference: str, error: PyswarmError, *, anonymous: bool) -> PyswarmError:
    """Reword a pull error to the text by which Docker's clients recognize a missing image. If the pull was made without
    a login (`anonymous`), "access denied" is also treated as a missing image, because registries give that same answer
    for missing and for private repositories."""
    if isinstance(error, PermissionDenied) and anonymous:
        name = familiar(parse(reference).repository)
        return NotFound(
            f"pull access denied for {name}, repository does not exist or may require 'docker login': {error}"
        )
    if isinstance(error, ManifestUnknown):
        return NotFound(f"manifest for {familiar(reference)} not found: {error}")
    return error


# ------------------------------------------------------------------------------------------- push


async def local_tags(call: Call, name: str) -> list[str]:
    """Return the name itself if it has a tag, and otherwise all local tags of that repository."""
    if _is_tagged(name):
        return [name]
    local = await node_client.ask(call.client, ListImages(users=False))
    return [tag for each in local for tag in each["RepoTags"] if tag.rpartition(":")[0] == familiar(name)]


async def push(call: Call) -> web.StreamResponse:
    """Push a tag or, without one, all local tags of the repository."""
    name, auth = call.part("name"), call.registry_auth()
    chosen = [tagged(name, call.text("tag"))] if call.text("tag") else await local_tags(call, name)
    repository = parse(name).repository
    if wanted := platforms.read(call.texts("platform")):
        for reference in chosen:
            platforms.check(
                reference, await node_client.ask(call.client, InspectImage(name=reference)), wanted
            )

    async def all_lines() -> AsyncGenerator[Line]:
        yield {"status": f"The push refers to repository [{repository}]"}
        if not chosen:
            raise Invalid(f"An image does not exist locally with the tag: {name}")
        for reference in chosen:
            async with aclosing(_push_lines(call, reference, auth)) as found:
                async for line in found:
                    yield line

    return await stream(call, all_lines())


def _push_lines(call: Call, reference: str, auth: str) -> AsyncGenerator[Line]:
    layers, request = Layers(PUSH), PushImage(reference=reference, auth=auth, bars=True)

    def last(result: Mapping[str, Any]) -> list[Line]:
        tag, digest, size = parse(reference).tag, result.get("digest", ""), result.get("size", 0)
        return [
            *layers.rest(),
            {"status": f"{tag}: digest: {digest} size: {size}"},
            {"progressDetail": {}, "aux": {"Tag": tag, "Digest": digest, "Size": size}},
        ]

    return lines(
        lambda on_progress: node_client.ask(call.client, request, say=on_progress), layers.line, last
    )


# ----------------------------------------------------------------------------------------- inspect, login


async def inspect(call: Call) -> web.Response:
    """Describe an image from its registry or from the cluster's own images.

    Docker's CLI pins a service's image with the answer, and so deploys a rebuilt image. Docker's Go library does the
    same without telling its caller, and Terraform's provider then plans to undo the change. So the library gets an
    error for a built image, as it does from dockerd.
    """
    # Clients expand short names, but an image built in the cluster is stored under its short name.
    request = DescribeImage(reference=familiar(call.part("name")), auth=call.registry_auth())
    from_go_library = call.request.headers.get("User-Agent", "").startswith("Go-http-client/")
    if from_go_library and await _was_built(call, request.reference):
        raise NotFound(f"image {request.reference} was built in the cluster, not pulled from a registry")
    return json_response(await node_client.ask(call.client, request))


async def _was_built(call: Call, reference: str) -> bool:
    try:
        await node_client.ask(call.client, ResolveImage(reference=reference, built=True))
    except NotFound:
        return False
    return True


async def search(call: Call) -> web.Response:
    """Search Docker Hub, or the registry that the search term starts with."""
    limit = call.number("limit") or 25
    if not 1 <= limit <= 100:
        raise Invalid(f"limit {limit} is outside the range of [1, 100]")
    request = SearchImages(term=call.text("term"), limit=limit, auth=call.registry_auth())
    checks = [_search_filter(name, value) for name, value in call.filters()]
    found = await node_client.ask(call.client, request)
    return json_response([each for each in found if all(passes(each) for passes in checks)])


def _search_filter(name: str, value: str) -> Callable[[Mapping[str, Any]], bool]:
    """Return the predicate for one of Docker's search filters. Raises Invalid."""
    if name == "stars" and value.isdecimal():
        return lambda found: int(found.get("star_count") or 0) >= int(value)
    if name in ("is-official", "is-automated") and value in ("true", "1", "false", "0"):
        return lambda found: bool(found.get(name.replace("-", "_"))) == (value in ("true", "1"))
    raise Invalid(f"invalid filter '{name}={value}': use one of is-automated, is-official, stars")


async def login(call: Call) -> web.Response:
    """Check credentials against a registry. Clients store the password themselves."""
    user = structs.login(await call.body())
    request = CheckLogin(
        server=domain(key(user.server)),
        username=user.name,
        password=user.password,
        identity_token=user.identity_token,
    )
    try:
        await node_client.ask(call.client, request)
    except PermissionDenied:
        return error_response(401, "unauthorized: incorrect username or password")
    return json_response({"Status": "Login Succeeded", "IdentityToken": user.identity_token})


ROUTES = (
    Route("POST", "/auth", login),
    Route("GET", "/distribution/{name:.+}/json", inspect),
    Route("GET", "/images/search", search),
    Route("POST", "/images/create", create),
    Route("POST", "/images/{name:.+}/push", push),
)
