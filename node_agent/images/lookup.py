"""What a name means: the digest in its registry, or of what was built here; and what registries tell."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping, Sequence
from typing import Any

from node_agent.images.auth import Credentials, decode_header
from node_agent.images.library import Library
from node_agent.images.naming import made_here
from node_agent.images.registry import MANIFEST_TYPES, Manifest, Registry
from pyswarm.errors import PyswarmError
from pyswarm.images.references import HUB_INDEX, parse


class Lookups:
    def __init__(self, library: Library) -> None:
        self._library = library

    async def resolve(self, reference: str, auth: str = "") -> str:
        """The digest to pin a reference to: the registry's; for an image that only exists here, its own.
        NotFound, PermissionDenied or Unavailable with the registry's reason when neither has it."""
        wanted = parse(reference)
        if wanted.digest:
            return wanted.digest
        built = self._library.store.find(reference)
        if built is not None and self.built_here(reference):
            return self._library.origins.digest(built, wanted)
        credentials = decode_header(auth)
        try:
            return await asyncio.to_thread(self._library.registry(wanted, credentials).digest, wanted)
        except PyswarmError:
            if built is not None:
                return self._library.origins.digest(built, wanted)
            raise

    async def described(self, reference: str, auth: str = "") -> Mapping[str, Any]:
        """What is behind a name, as `resolve` finds it: Engine API's DistributionInspect."""
        wanted, digest = parse(reference), await self.resolve(reference, auth)
        image = self._library.store.find(digest)
        if image is not None and made_here(image, wanted):
            raw, data = (
                self._library.store.raw_config(image),
                self._library.store.manifests(image).get(digest, b"{}"),
            )
            platforms: Sequence[Mapping[str, str]] = [
                {name: str(raw.get(name)) for name in ("architecture", "os")}
            ]
            manifest = Manifest(digest, str(json.loads(data).get("mediaType") or MANIFEST_TYPES[2]), data)
        else:
            registry, there = (
                self._library.registry(wanted, decode_header(auth)),
                parse(f"{wanted.repository}@{digest}"),
            )
            manifest = await asyncio.to_thread(registry.manifest, there)
            platforms = await asyncio.to_thread(registry.platforms, there, manifest)
        descriptor = {"mediaType": manifest.media_type, "digest": digest, "size": len(manifest.data)}
        return {"Descriptor": descriptor, "Platforms": list(platforms)}

    def built_here(self, reference: str) -> tuple[str, float] | None:
        """Digest of an image that was made in the cluster, not pulled, and since when it has the name; None when this
        node has none of that name."""
        built, wanted = self._library.store.find(reference), parse(reference)
        if built is None or not made_here(
            built, wanted, self._library.store.manifests(built) if wanted.digest else None
        ):
            return None
        if wanted.digest:
            return wanted.digest, built.created
        return self._library.origins.digest(built, wanted), self._library.names.since(built, wanted.made_name)

    async def search(self, term: str, limit: int, auth: str = "") -> Sequence[Mapping[str, Any]]:
        """Repositories of Docker Hub; those of another registry where the term begins with its name."""
        host, slash, rest = term.partition("/")
        own = bool(slash) and ("." in host or ":" in host or host == "localhost")
        registry = Registry(
            host if own else HUB_INDEX, decode_header(auth), insecure_registries=self._library.insecure
        )
        return await asyncio.to_thread(registry.search, rest if own else term, limit)

    async def tags(self, repository: str, auth: str = "") -> Sequence[str]:
        """All tags that the registry has in a repository. Raises as `Registry.published`."""
        wanted = parse(repository)
        return await asyncio.to_thread(self._library.registry(wanted, decode_header(auth)).tags, wanted)

    async def check_login(self, server: str, username: str, password: str, identity_token: str = "") -> None:
        """PermissionDenied unless the registry accepts this login."""
        reference = parse(f"{server}/x")
        registry = self._library.registry(reference, Credentials(username, password, identity_token))
        await asyncio.to_thread(registry.check_login)
