"""What Docker's clients get when their user lacks a role."""

import grpc.aio
import pytest

from engine_api.buildkit.routes import KEY
from engine_api.http.request import Call
from pyswarm.errors import PermissionDenied
from tests.unit.rest_client import rest_over


@pytest.fixture(autouse=True)
def no_role(monkeypatch):
    async def refuse(*arguments):
        raise PermissionDenied("no role")

    monkeypatch.setattr(Call, "require", refuse)


async def test_buildx_may_connect_but_its_calls_are_refused(tmp_path):
    async with rest_over(tmp_path) as rest:
        async with rest.http.post("/grpc", headers={"Connection": "Upgrade", "Upgrade": "h2c"}) as response:
            assert response.status == 101
        path = await rest.http.app[KEY].socket(allowed=False)
        assert list(tmp_path.glob("grpc-*/socket")) == [path]
        async with grpc.aio.insecure_channel(f"unix:{path}") as channel:
            for method in ("ListWorkers", "Solve", "Prune"):
                with pytest.raises(grpc.aio.AioRpcError, match="DOCKER_BUILDKIT=0"):
                    await channel.unary_unary(f"/moby.buildkit.v1.Control/{method}")(b"")
        await rest("POST", "/session", status=403)


async def test_kill_checks_the_role_itself(rest):
    """It publishes its event before a manager sees the request."""
    await rest("POST", f"/containers/01{'t' * 23}/kill?signal=HUP", status=403)
