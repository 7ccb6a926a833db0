"""Looks up an image's digest and platforms, in a registry or in this node's image store. Also lists a repository's tags
and searches registries."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from node_agent.images.store.auth import Credentials, decode_header
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import members_of
from node_agent.images.store.naming import familiar_names, made_here
from node_agent.images.store.platforms import known_platforms, node_platforms
from node_agent.images.store.registry import MANIFEST_TYPES, Manifest, RateLimited, Registry
from node_agent.threads import in_thread
from pyswarm.api.node_commands import Located
from pyswarm.errors import Conflict, PermissionDenied, PyswarmError, Unavailable
from pyswarm.images.access import is_withdrawn
from pyswarm.images.references import HUB_INDEX, Reference, parse
from pyswarm.rules.data.versions import select_variables

_PLATFORMS_CACHED = 1_000
_RENEW_LOGIN = "A service keeps its old login until you deploy it with `--with-registry-auth`"


@dataclass(frozen=True, slots=True)
class Pin:
    """The digest that a tag was resolved to."""

    digest: str
    warning: str = ""
    """A warning for the user, set if the registry could not be queried."""
    named_at: float = 0.0
    """If `digest` is that of this node's image, the Unix time at which it got the name."""
    outage: bool = False
    """Whether the registry was unavailable, so that a later lookup may succeed."""
    is_gone: bool = False
    """Whether the registry has answered that it lacks the tag (see `is_withdrawn`)."""
    from_deploy: bool = False
    """Whether `digest` is that of this node's image, and that image belongs to a deploy."""


@dataclass(frozen=True, slots=True)
class _Contents:
    platforms: Sequence[str]
    members: Mapping[str, str]


def _select_env(config: Mapping[str, Any]) -> Sequence[str]:
    match config:
        case {"config": {"Env": [*entries]}}:
            return select_variables(map(str, entries))
        case _:
            return ()


class Lookups:
    def __init__(self, library: Library) -> None:
        self._library = library
        self._contents: dict[str, _Contents] = {}
        """A cache by digest, because Docker Hub counts each download of a manifest against its rate limit."""
        self._env: dict[str, Sequence[str]] = {}
        """Likewise, for the results of `env`."""

    async def resolve(self, reference: str, auth: str = "") -> str:
        """Like `pin`, but return only the digest."""
        return (await self.pin(reference, auth)).digest

    async def pin(self, reference: str, auth: str = "") -> Pin:
        """Resolve an image reference to a digest by asking the image's registry. If that fails, or if the image was
        built in the cluster, use the digest of this node's image with that name.

        If the registry lookup fails and this node has no such image, raises the registry's error: NotFound,
        PermissionDenied or Unavailable.
        """
        wanted = parse(reference)
        if wanted.digest:
            return Pin(wanted.digest)
        if built := await in_thread(self.built_here, reference):
            return built
        try:
            return Pin(
                await asyncio.to_thread(self._library.registry(wanted, decode_header(auth)).digest, wanted)
            )
        except PyswarmError as error:
            if auth and isinstance(error, PermissionDenied):
                error = PermissionDenied(f"{error}. {_RENEW_LOGIN}")
            if (local := await in_thread(self.pin_local, reference)) is None:
                raise error from None
            warning = f"image {reference} may be out of date, because {error}"
            outage, is_gone = isinstance(error, Unavailable), is_withdrawn(error, auth)
            return replace(local, warning=warning, outage=outage, is_gone=is_gone)

    def pin_local(self, reference: str) -> Pin | None:
        """Resolve a tag to this node's image with that name, if any."""
        image, wanted = self._library.store.find(reference), parse(reference)
        if image is None or wanted.digest:
            return None
        named_at = max(self._library.names.since(image, name) for name in wanted.local_names)
        from_deploy = self._library.ownership.is_from_deploy(image.id)
        return Pin(self._library.origins.digest(image, wanted), named_at=named_at, from_deploy=from_deploy)

    async def platforms(self, reference: str, auth: str = "") -> Sequence[str]:
        """Return the node platforms, such as `linux/amd64`, that can run an image.

        `reference` must include the image's digest. The result is empty if the platforms are unknown. Raises
        RateLimited, because a pull would meet the same limit.
        """
        wanted = parse(reference)
        if wanted.digest not in self._contents:
            try:
                manifest, platforms = await self._manifest(wanted, wanted.digest, auth)
            except RateLimited:
                raise
            except PyswarmError:
                return ()
            if len(self._contents) >= _PLATFORMS_CACHED:
                self._contents.clear()
            listed = members_of(manifest.data).items()
            members = {digest: str(platform.get("architecture", "")) for digest, platform in listed}
            self._contents[wanted.digest] = _Contents(node_platforms(platforms, index=bool(members)), members)
        return self._contents[wanted.digest].platforms

    async def env(self, reference: str, auth: str, *, may_fetch: bool) -> Sequence[str]:
        """Return an image's variables that identify a database server; none if they cannot be read.

        `reference` must include the image's digest. The registry is asked only with `may_fetch`."""
        wanted, store = parse(reference), self._library.store
        with suppress(PyswarmError):
            if image := store.find(wanted.digest):
                return _select_env(await in_thread(store.raw_config, image))
            if may_fetch and wanted.digest not in self._env:
                registry = self._library.registry(wanted, decode_header(auth))
                config = await asyncio.to_thread(registry.config, wanted)
                if len(self._env) >= _PLATFORMS_CACHED:
                    self._env.clear()
                self._env[wanted.digest] = _select_env(config)
        return self._env.get(wanted.digest, ())

    def known_members(self, digest: str) -> dict[str, str]:
        """Return the architecture of each image in an index that `platforms` has read, by the image's digest."""
        return dict(self._contents[digest].members) if digest in self._contents else {}

    async def require_in_registry(self, reference: str, auth: str) -> str:
        """Return the image's digest in its registry, or raise its error. Docker Hub does not count this as a pull."""
        wanted = parse(reference)
        return await asyncio.to_thread(self._library.registry(wanted, decode_header(auth)).published, wanted)

    async def described(self, reference: str, auth: str = "") -> Mapping[str, Any]:
        """Return the Engine API's DistributionInspect for the image that `resolve` finds."""
        digest = await self.resolve(reference, auth)
        manifest, platforms = await self._manifest(parse(reference), digest, auth)
        descriptor = {"mediaType": manifest.media_type, "digest": digest, "size": len(manifest.data)}
        return {"Descriptor": descriptor, "Platforms": list(platforms)}

    async def _manifest(
        self, wanted: Reference, digest: str, auth: str
    ) -> tuple[Manifest, Sequence[Mapping[str, str]]]:
        """Return the manifest or image index that has this digest, together with the platforms that it supports.

        It is read from this node's image store if possible, and otherwise from the registry.
        """
        store = self._library.store
        image = store.find(digest)
        if image is not None and (data := (await in_thread(store.manifests, image)).get(digest)):
            default = MANIFEST_TYPES[0 if members_of(data) else 2]
            media_type = str(Manifest(digest, "", data).document.get("mediaType") or default)
            platforms = known_platforms(members_of(data).values() or [store.raw_config(image)])
            return Manifest(digest, media_type, data), platforms
        registry, pinned = (
            self._library.registry(wanted, decode_header(auth)),
            parse(f"{wanted.repository}@{digest}"),
        )
        manifest = await asyncio.to_thread(registry.manifest, pinned)
        return manifest, await asyncio.to_thread(registry.platforms, pinned, manifest)

    def built_here(self, reference: str) -> Pin | None:
        """Resolve a reference to this node's image, if that was built in the cluster and not pulled from a registry."""
        built, wanted = self._library.store.find(reference), parse(reference)
        if built is None:
            return None
        if not wanted.digest:
            return self.pin_local(reference) if made_here(built, wanted) else None
        manifest = self._library.store.manifests(built).get(wanted.digest)
        if manifest is None or self._library.provenance.is_from_registry(built, wanted.digest, manifest):
            return None
        return Pin(wanted.digest, named_at=built.created)

    def loaded_here(self, reference: str) -> Pin | None:
        """Resolve a reference with a digest to this node's image, if that came from an archive."""
        image = self._library.store.find(reference)
        if image is None or not self._library.provenance.is_loaded(image):
            return None
        return Pin(parse(reference).digest, named_at=image.created)

    def identify(self, references: Sequence[str]) -> dict[str, list[str]]:
        """Return the names and digests of the stored image that a task would get for each reference."""
        aliases: dict[str, list[str]] = {}
        for reference in references:
            with suppress(Conflict):  # a task cannot use an ambiguous id either
                if image := self._library.store.find(reference):
                    aliases[reference] = sorted({*image.names, image.digest, *image.digests})
        return aliases

    async def locate(self, references: Sequence[str]) -> Located:
        """Return which of these images of revisions are in the store."""
        store, ownership = self._library.store, self._library.ownership
        present = {reference: image for reference in references if (image := store.find(reference))}
        local = [
            reference
            for reference, image in present.items()
            if ownership.has_owner(image.id)
            or made_here(image, parse(reference))
            or await in_thread(self.built_here, reference)
        ]
        pulls = {
            (image.id, parse(name).repository)
            for name in self._library.pull_times
            if "@" in name and (image := store.find(name))  # a tag may have moved since its pull
        }
        pulled = [name for name, image in present.items() if (image.id, parse(name).repository) in pulls]
        with suppress(OSError):  # a node with a full disk can still supply its images
            await ownership.end_grace(image.id for image in present.values())
        by_users = await in_thread(self._pin_users_images)
        return {"present": list(present), "local": local, "pulled": pulled, "by_users": by_users}

    def _pin_users_images(self) -> list[str]:
        ownership, origins = self._library.ownership, self._library.origins
        references: list[str] = []
        for image in self._library.store.images():
            if ownership.is_from_deploy(image.id):
                continue
            for name in familiar_names(image):
                pinned = f"{name}@{origins.digest(image, parse(name))}"
                # A copy from another node has no owner here, but its manifest shows that it was built.
                if ownership.is_from_user(image.id) or self.built_here(pinned):
                    references.append(pinned)
        return references

    async def search(self, term: str, limit: int, auth: str = "") -> Sequence[Mapping[str, Any]]:
        """Search Docker Hub, or another registry if the term begins with its name."""
        host, slash, rest = term.partition("/")
        names_registry = bool(slash) and ("." in host or ":" in host or host == "localhost")
        registry = Registry(
            host if names_registry else HUB_INDEX, decode_header(auth), access=self._library.access
        )
        return await asyncio.to_thread(registry.search, rest if names_registry else term, limit)

    async def tags(self, repository: str, auth: str = "") -> Sequence[str]:
        """Return all tags of a repository in its registry. Raises the same errors as `Registry.published`."""
        wanted = parse(repository)
        return await asyncio.to_thread(self._library.registry(wanted, decode_header(auth)).tags, wanted)

    async def check_login(self, server: str, username: str, password: str, identity_token: str = "") -> None:
        """Raise PermissionDenied unless the registry accepts this login."""
        reference = parse(f"{server}/x")
        registry = self._library.registry(reference, Credentials(username, password, identity_token))
        await asyncio.to_thread(registry.check_login)
