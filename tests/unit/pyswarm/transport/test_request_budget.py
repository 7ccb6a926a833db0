"""Requests that expand on the server are refused before they do."""

import grpc
import pytest

from pyswarm.api import DeployRequest, DeployResponse, methods
from pyswarm.errors import Invalid, Unavailable, UnknownRequest
from pyswarm.specs import ConfigSpec, ServiceSpec
from pyswarm.transport import request_budget, rpc, wire
from pyswarm.transport.handlers import Handlers, bind


@pytest.fixture
async def send(tmp_path):
    async def deploy(request, peer):
        return DeployResponse(revision=len(request.services))

    server, address = grpc.aio.server(options=rpc.SERVER_OPTIONS), f"unix:{tmp_path}/s"
    handlers = Handlers("Control", bind(methods.DEPLOY, deploy), refusal=lambda: Unavailable("no"))
    rpc.add_servicer(server, "Control", handlers, lambda context: rpc.Peer("admin"))
    server.add_insecure_port(address)
    await server.start()
    async with rpc.channel(address) as channel:

        async def send(data, **options):
            try:
                answer = await channel.unary_unary(methods.DEPLOY.path)(data, **options)
            except grpc.aio.AioRpcError as error:
                raise rpc.to_error(error) from None
            return wire.from_bytes(DeployResponse, answer).revision

        yield send
    await server.stop(None)


async def test_values_are_counted_before_decoding(send, monkeypatch):
    monkeypatch.setattr(request_budget, "MAX_VALUES", 1000)
    configs = (ConfigSpec(name="c", data=b"\x0a\x00" * 5000),)
    large = wire.to_bytes(DeployRequest(stack="s", services=(ServiceSpec(name="a"),) * 3, configs=configs))
    assert await send(large) == 3
    nested = ServiceSpec(labels={str(number): "" for number in range(300)})
    for services in ((ServiceSpec(),) * 300, (nested,)):
        with pytest.raises(Invalid, match="more than 1,000 values"):
            await send(wire.to_bytes(DeployRequest(stack="s", services=services)))
    for malformed in (large[:-1], large + b"\xff" * 11, large + b"\x0b"):
        with pytest.raises(Invalid, match="malformed"):
            await send(malformed)


async def test_a_request_that_is_too_large_is_told_the_limit(send):
    with pytest.raises(Invalid, match="it has 33,554,433 bytes, and the limit is 33,554,432"):
        await send(bytes(rpc.MAX_MESSAGE + 1))


async def test_compressed_requests_are_refused(send):
    request = wire.to_bytes(DeployRequest(stack="s" * 100_000))
    assert await send(request) == 0
    with pytest.raises(UnknownRequest):
        await send(request, compression=grpc.Compression.Gzip)
