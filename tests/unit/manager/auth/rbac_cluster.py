"""A cluster with users and grants, whose API is called as one of them."""

from contextlib import asynccontextmanager
from dataclasses import dataclass

from manager.control.authorization import Authorizer
from pyswarm.api import CreateRequest, DeployRequest, SaveUserRequest, SignInRequest, SpecBox, UpdateRequest
from pyswarm.objects import Grant
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import STACK_LABEL, ContainerSpec, ServiceMode, ServiceSpec, TaskSpec
from pyswarm.transport.rpc import Peer
from tests.servicers import Calls
from tests.unit.leader import Leader, leading

ROOT = Peer("admin", by="root")
IMAGE = "web@sha256:" + "0" * 64


def of(stack, name, cls=ServiceSpec, **more):
    return cls(name=f"{stack}_{name}", labels={STACK_LABEL: stack}, **more)


def service(stack="shop", name="web", replicas=1, networks=(), **container):
    spec = TaskSpec(container=ContainerSpec(**{"image": IMAGE, **container}), networks=networks)
    return of(stack, name, task=spec, mode=ServiceMode(replicas=replicas))


@dataclass
class Cluster:
    leader: Leader
    api: Calls

    async def user(self, name, *grants, password="") -> Peer:
        request = SaveUserRequest(name=name, grants=grants, password=password, create=True)
        return Peer("user", (await self.api.save_user(request, ROOT)).id, "c1")

    async def create(self, peer, accepted=None, **spec):
        request = CreateRequest(spec=SpecBox(**spec), resolve_image="never", accepted_risks=accepted)
        return getattr(await self.api.create(request, peer), next(iter(spec)))

    async def update(self, peer, obj, spec=None, **more):
        request = UpdateRequest(
            kind="service", id=obj.id, spec=SpecBox(service=spec or obj.spec), resolve_image="never", **more
        )
        return (await self.api.update(request, peer)).service

    async def deploy(self, peer, stack, *services, **more):
        request = DeployRequest(stack=stack, services=services, resolve_image="never", **more)
        return await self.api.deploy(request, peer)

    async def sign_in(self, name, password, source="192.0.2.1"):
        return await self.api.sign_in(SignInRequest(name=name, password=password, source=source), ROOT)


@asynccontextmanager
async def cluster(*objects):
    async with leading(objects=objects) as leader:
        yield Cluster(
            leader,
            Calls(
                Authorizer(
                    leader.control.servicer, leader.controller, SystemClock(), leader.parts.withholding
                )
            ),
        )


SHOP = Grant(role="operator", stack="shop")
