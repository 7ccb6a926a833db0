"""Implements BuildKit's Control and LLBBridge gRPC services on top of the node's own image builder. Only Dockerfile
builds are supported.

buildx runs a build with these calls:
- `Control.Solve` starts the build, but carries no build definition. This call stays open until the build ends.
- `LLBBridge.Solve` builds the Dockerfile. In BuildKit's terms, buildx acts as the build's *frontend* here.
- `LLBBridge.Return` reports the frontend's result, after which `Control.Solve` returns."""

import asyncio
import platform
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing
from typing import Any, cast

import grpc
from google.protobuf.message import Message

from engine_api.buildkit import request
from engine_api.buildkit.definitions import define_image
from engine_api.buildkit.inputs import build_image
from engine_api.buildkit.pb import messages_pb2 as pb
from engine_api.buildkit.progress import Steps
from engine_api.buildkit.session import Session
from engine_api.buildkit.status_queue import StatusQueue
from engine_api.http.request import Backend
from pyswarm import __version__
from pyswarm.api.node_commands import PruneImages
from pyswarm.errors import Invalid, PyswarmError, Unavailable
from pyswarm.remote import node_client
from pyswarm.rules.tasks.constraints import normal_architecture

SESSION_TIMEOUT = 20.0
"""Seconds that a build waits for its client to open the session that provides the files."""
MAX_BUILDS = 200
"""Number of builds remembered for clients that still ask about them."""
_BUILD_ID = "buildkit-controlapi-buildid"
_CAPABILITIES = (
    "solve.base",
    "return",
    "returnmap",
    "reference.output",
    "frontend.inputs",
    "gateway.evaluate",
)


class Build:
    """The state of one build, shared by the calls that refer to it."""

    def __init__(self) -> None:
        self.request: asyncio.Future[pb.ControlSolveRequest] = asyncio.get_running_loop().create_future()
        self.returned: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """A future that completes when the build ends, normally with the client's `LLBBridge.Return` call. If that call
        reports an error, the future raises it."""
        self.response: dict[str, str] = {}
        self.statuses = StatusQueue()

    def finish(self, error: PyswarmError | None = None) -> None:
        if not self.returned.done():
            if error is None:
                self.returned.set_result(None)
            else:
                self.returned.set_exception(error)
                self.returned.exception()  # mark the exception as retrieved: the client may be gone
        self.statuses.close()


class Builder:
    """Tracks the builds of all clients of this process."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._builds: dict[str, Build] = {}
        self.sessions: dict[str, asyncio.Future[Session]] = {}

    def _build(self, ref: str) -> Build:
        if ref not in self._builds:
            while len(self._builds) >= MAX_BUILDS:
                del self._builds[next(iter(self._builds))]
            self._builds[ref] = Build()
        return self._builds[ref]

    def session(self, id: str) -> asyncio.Future[Session]:
        """Return a future for the BuildKit session with this id. A client may refer to a session before it has opened
        it."""
        if id not in self.sessions:
            self.sessions[id] = asyncio.get_running_loop().create_future()
        return self.sessions[id]

    # ---------------------------------------------------------------------------------------- Control

    async def solve(self, solve_request: pb.ControlSolveRequest, context: Any) -> pb.ControlSolveResponse:
        build = self._build(solve_request.ref)
        if not build.request.done():
            build.request.set_result(solve_request)
        try:
            if solve_request.frontend:
                await self._run_build(
                    build, solve_request.ref, solve_request.frontend, solve_request.frontend_attrs
                )
                build.finish()
            await build.returned
        finally:
            build.finish()
        return pb.ControlSolveResponse(exporter_response=build.response)

    async def status(
        self, solve_request: pb.StatusRequest, context: Any
    ) -> AsyncGenerator[pb.StatusResponse]:
        async with aclosing(self._build(solve_request.ref).statuses.read()) as updates:
            async for update in updates:
                yield update

    async def workers(self, solve_request: pb.Empty, context: Any) -> pb.ListWorkersResponse:
        return pb.ListWorkersResponse(record=[_worker()])

    async def info(self, solve_request: pb.Empty, context: Any) -> pb.InfoResponse:
        return pb.InfoResponse(version=pb.BuildkitVersion(package="pyswarm", version=f"v{__version__}"))

    async def usage(self, solve_request: pb.Empty, context: Any) -> pb.DiskUsageResponse:
        """Respond to BuildKit's disk usage request with an empty list. The build cache consists of images, so
        `docker system df` already reports it with the images."""
        return pb.DiskUsageResponse()

    async def prune(self, solve_request: pb.Empty, context: Any) -> AsyncGenerator[pb.UsageRecord]:
        done = await node_client.ask(self._backend.client, PruneImages(steps="old"))
        if done["deleted"]:
            yield pb.UsageRecord(id=f"{len(done['deleted'])} steps", size=done["reclaimed"])

    # ---------------------------------------------------------------------------------------- LLBBridge

    async def ping(self, solve_request: pb.Empty, context: Any) -> pb.PongResponse:
        frontend = [pb.Capability(id=id, enabled=True) for id in _CAPABILITIES]
        return pb.PongResponse(
            frontend=frontend, llb=[pb.Capability(id="source.local", enabled=True)], workers=[_worker()]
        )

    async def bridge_solve(
        self, solve_request: pb.BridgeSolveRequest, context: Any
    ) -> pb.BridgeSolveResponse:
        ref = _build_id(context)
        options = request.resolve_inputs(solve_request.frontend_opt, solve_request.frontend_inputs)
        image_id = await self._run_build(self._build(ref), ref, solve_request.frontend, options)
        result = pb.Result(ref=pb.Ref(id=ref, definition=define_image(image_id)))
        return pb.BridgeSolveResponse(ref=ref, result=result)

    async def evaluate(self, solve_request: pb.Empty, context: Any) -> pb.Empty:
        """Confirm that a result is built. BuildKit builds lazily, but here `bridge_solve` has done the work."""
        return pb.Empty()

    async def bridge_return(self, solve_request: pb.ReturnRequest, context: Any) -> pb.Empty:
        failed = solve_request.HasField("error") and solve_request.error.code
        self._build(_build_id(context)).finish(Invalid(solve_request.error.message) if failed else None)
        return pb.Empty()

    # ---------------------------------------------------------------------------------------- the build

    async def _run_build(self, build: Build, ref: str, frontend: str, options: Mapping[str, str]) -> str:
        """Build the image, and return its id."""
        if frontend != request.FRONTEND:
            raise Invalid(f"only Dockerfile builds are supported, not {frontend or 'a raw LLB definition'}")
        steps = Steps(ref, self._backend.clock)
        build.statuses.add(steps.begin("[internal] load the build's files"))
        try:
            async with asyncio.timeout(SESSION_TIMEOUT):
                solve_request = await asyncio.shield(build.request)
                session = await asyncio.shield(self.session(solve_request.session))
            wanted = request.arguments(options, solve_request.exporter, solve_request.exporter_attrs)
            id = await build_image(
                self._backend,
                session,
                options,
                wanted,
                lambda event: build.statuses.put(steps.convert(event)),
            )
        except TimeoutError:
            raise Unavailable("the client did not open a session for its build") from None
        except PyswarmError as error:
            build.statuses.add(steps.end(str(error)))
            raise
        digest = f"sha256:{id}"
        if solve_request.exporter:  # a target that is only another's context has none
            build.statuses.add(steps.export(digest, wanted.tags))
        build.statuses.add(steps.end())
        build.response = {"containerimage.config.digest": digest, "containerimage.digest": digest}
        return digest


def _worker() -> pb.WorkerRecord:
    native = pb.Platform(os="linux", architecture=normal_architecture(platform.machine()))
    return pb.WorkerRecord(id="pyswarm", platforms=[native])


def _build_id(context: Any) -> str:
    """Return the build id from the metadata of a gRPC call. Raises Invalid if there is none."""
    for key, value in context.invocation_metadata() or ():
        if key == _BUILD_ID:
            return str(value)
    raise Invalid(f"the BuildKit request has no build id: its gRPC metadata lacks {_BUILD_ID}")


# ------------------------------------------------------------------------------------------- the server

Handler = Callable[[Any, Any], Awaitable[Message]]


def handlers(builder: Builder) -> list[Any]:
    """Return the service handlers to register with a gRPC server."""
    control = {
        "Solve": _unary(builder.solve, pb.ControlSolveRequest),
        "Status": _stream(builder.status, pb.StatusRequest),
        "DiskUsage": _unary(builder.usage, pb.Empty),
        "Prune": _stream(builder.prune, pb.Empty),
        "ListWorkers": _unary(builder.workers, pb.Empty),
        "Info": _unary(builder.info, pb.Empty),
    }
    bridge = {
        "Ping": _unary(builder.ping, pb.Empty),
        "Solve": _unary(builder.bridge_solve, pb.BridgeSolveRequest),
        "Evaluate": _unary(builder.evaluate, pb.Empty),
        "Return": _unary(builder.bridge_return, pb.ReturnRequest),
    }
    return [
        grpc.method_handlers_generic_handler("moby.buildkit.v1.Control", control),
        grpc.method_handlers_generic_handler("moby.buildkit.v1.frontend.LLBBridge", bridge),
    ]


class Refusal(grpc.GenericRpcHandler):  # pyright: ignore[reportMissingTypeArgument]
    """Refuses every call unread. The builder has no sandbox, so it serves only administrators."""

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        async def refuse(messages: object, context: Any) -> None:
            text = "buildx requires the admin role: as a stack's operator, build with DOCKER_BUILDKIT=0"
            await context.abort(grpc.StatusCode.PERMISSION_DENIED, text)

        return grpc.stream_stream_rpc_method_handler(cast("Any", refuse))


def _unary(handler: Handler, solve_request: Any) -> Any:
    async def handle(message: Any, context: Any) -> Message:
        try:
            return await handler(message, context)
        except PyswarmError as error:
            await context.abort(grpc.StatusCode.UNKNOWN, str(error))
            raise

    return grpc.unary_unary_rpc_method_handler(cast("Any", handle), solve_request.FromString, _bytes)


def _stream(handler: Callable[[Any, Any], AsyncGenerator[Message]], solve_request: Any) -> Any:
    return grpc.unary_stream_rpc_method_handler(cast("Any", handler), solve_request.FromString, _bytes)


def _bytes(message: Message) -> bytes:
    return message.SerializeToString()
