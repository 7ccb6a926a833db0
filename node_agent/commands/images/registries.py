"""Node commands that resolve image references, pull and push images, and query registries."""

from dataclasses import dataclass

from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.images.store.library import Library
from node_agent.images.store.mounts import Holders
from node_agent.images.store.registry import RateLimited
from node_agent.images.transfer.lookup import Lookups
from node_agent.images.transfer.pull import Pulls
from node_agent.images.transfer.push import Pushes
from node_agent.threads import in_thread
from pyswarm.api import node_commands as ask
from pyswarm.errors import NotFound
from pyswarm.images.references import tagged


@dataclass(eq=False, repr=False)
class RegistryCommands:
    _library: Library
    _lookups: Lookups
    _pulls: Pulls
    _pushes: Pushes
    _holders: Holders

    def handlers(self) -> Handlers:
        return {
            **on(ask.PullImage, self._pull),
            **on(ask.PushImage, self._push),
            **on(ask.EnsureImage, self._ensure),
            **on(ask.ResolveImage, self._resolve),
            **on(ask.LocateImages, self._locate),
            **on(ask.IdentifyImages, self._identify),
            **on(ask.DescribeImage, self._describe),
            **on(ask.ListTags, self._tags),
            **on(ask.SearchImages, self._search),
            **on(ask.CheckLogin, self._login),
        }

    async def _pull(self, request: ask.PullImage, exchange: Exchange) -> ask.Pulled:
        pulled = await self._pulls.pull(
            request.reference,
            auth=request.auth,
            progress=exchange.progress,
            platform=request.platform,
            bars=request.bars,
        )
        return {"id": pulled.id, "digest": pulled.digest, "newer": pulled.newer}

    async def _push(self, request: ask.PushImage, exchange: Exchange) -> ask.Pushed:
        digest = await self._pushes.push(
            request.reference, auth=request.auth, progress=exchange.progress, bars=request.bars
        )
        return {"digest": digest, "size": await in_thread(self._library.manifest_size, digest)}

    async def _ensure(self, request: ask.EnsureImage, exchange: Exchange) -> ask.Identified:
        image = await self._pulls.ensure(request.reference, request.policy, request.auth)
        if request.mount:
            await self._holders.mount(image)
        return {"id": image.id}

    async def _resolve(self, request: ask.ResolveImage, exchange: Exchange) -> ask.Resolved:
        reference = request.reference
        build = await in_thread(self._lookups.built_here, reference)
        pin = build or (await in_thread(self._lookups.pin_local, reference) if request.local else None)
        pin = pin or (await in_thread(self._lookups.loaded_here, reference) if request.loaded else None)
        if pin is None and request.built:
            raise NotFound(f"no image {reference} was built on this node")
        pin = pin or await self._lookups.pin(reference, request.auth)
        pinned = f"{tagged(reference.partition('@')[0])}@{pin.digest}"
        try:
            platforms, rate_limit = list(await self._lookups.platforms(pinned, request.auth)), ""
        except RateLimited as error:  # Docker Hub still resolves tags then, and buildah waits in silence
            platforms, rate_limit = [], str(error)
        return {
            "pinned": pinned,
            "digest": pin.digest,
            "created": pin.named_at,
            "platforms": platforms,
            "warning": pin.warning,
            "outage": pin.outage,
            "is_gone": pin.is_gone,
            "built": build is not None,
            "members": self._lookups.known_members(pin.digest),
            "from_deploy": pin.from_deploy,
            "rate_limit": rate_limit,
            "env": list(await self._lookups.env(pinned, request.auth, may_fetch=request.reads_env)),
        }

    async def _locate(self, request: ask.LocateImages, exchange: Exchange) -> ask.Located:
        return await self._lookups.locate(request.references)

    async def _identify(self, request: ask.IdentifyImages, exchange: Exchange) -> dict[str, list[str]]:
        return await in_thread(self._lookups.identify, request.references)

    async def _describe(self, request: ask.DescribeImage, exchange: Exchange) -> ask.Struct:
        if request.needs_registry:
            digest = await self._lookups.require_in_registry(request.reference, request.auth)
            return {"Descriptor": {"digest": digest}}
        return await self._lookups.described(request.reference, request.auth)

    async def _tags(self, request: ask.ListTags, exchange: Exchange) -> list[str]:
        return list(await self._lookups.tags(request.repository, request.auth))

    async def _search(self, request: ask.SearchImages, exchange: Exchange) -> list[ask.Struct]:
        return list(await self._lookups.search(request.term, request.limit or 25, request.auth))

    async def _login(self, request: ask.CheckLogin, exchange: Exchange) -> ask.Nothing:
        await self._lookups.check_login(
            request.server, request.username, request.password, request.identity_token
        )
        return {}
