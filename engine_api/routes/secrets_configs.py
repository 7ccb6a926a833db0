"""Routes for secrets and configs, which are small files stored in the cluster."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from aiohttp import web

from engine_api import structs
from engine_api.http.request import Call, Route, done, json_response
from pyswarm.docker.gotemplate import Struct
from pyswarm.objects import Config, Secret
from pyswarm.specs import ConfigSpec, SecretSpec


@dataclass(frozen=True, slots=True)
class Payload[T: (Secret, Config)]:
    """The route handlers that secrets and configs share. Its fields hold what differs between the two kinds."""

    kind: Literal["secret", "config"]
    cls: type[T]
    show: Callable[[T], Struct]
    read: Callable[[object], SecretSpec | ConfigSpec]

    async def ls(self, call: Call) -> web.Response:
        pairs = call.filters()
        names = {value for key, value in pairs if key == "names"}
        response = await call.client.list(self.kind, [pair for pair in pairs if pair[0] != "names"])
        found: tuple[T, ...] = getattr(response, f"{self.kind}s")
        return json_response([self.show(each) for each in found if not names or each.spec.name in names])

    async def create(self, call: Call) -> web.Response:
        return json_response({"ID": (await call.client.create(self.read(await call.body()))).id}, 201)

    async def inspect(self, call: Call) -> web.Response:
        return json_response(self.show(await call.client.get(self.cls, call.part("id"))))

    async def update(self, call: Call) -> web.Response:
        """Update a secret or config. Only its labels can change."""
        await call.client.update(await call.current(self.cls), self.read(await call.body()))
        return done()

    async def remove(self, call: Call) -> web.Response:
        await call.client.remove(self.kind, call.part("id"))
        return done(204)

    @property
    def routes(self) -> tuple[Route, ...]:
        return (
            Route("GET", f"/{self.kind}s", self.ls),
            Route("POST", f"/{self.kind}s/create", self.create),
            Route("GET", f"/{self.kind}s/{{id}}", self.inspect),
            Route("POST", f"/{self.kind}s/{{id}}/update", self.update),
            Route("DELETE", f"/{self.kind}s/{{id}}", self.remove),
        )


ROUTES = (
    *Payload("secret", Secret, structs.secret, structs.secret_spec).routes,
    *Payload("config", Config, structs.config, structs.config_spec).routes,
)
