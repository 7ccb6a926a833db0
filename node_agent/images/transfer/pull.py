"""Makes an image available on this node according to its pull policy. The image comes from the local image store, its
registry or another node.

Pulls from a private registry use the credentials that `--with-registry-auth` stored with the service.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from node_agent.images.collection.disk_budget import DOWNLOAD, DiskBudget
from node_agent.images.collection.repair import was_removed
from node_agent.images.collection.space import NoSpace
from node_agent.images.store import held_layers
from node_agent.images.store.auth import Credentials, auth_file, decode_header
from node_agent.images.store.image_store import StoredImage
from node_agent.images.store.library import Library
from node_agent.images.store.manifests import Blob, config_of, members_of, proven
from node_agent.images.store.platforms import node_architecture
from node_agent.images.store.program import Progress
from node_agent.images.store.registry import with_pull_advice
from node_agent.images.transfer.early_import import EarlyImport
from node_agent.images.transfer.incoming import AlreadyIncoming, Transfer, track_transfer
from node_agent.images.transfer.registry_turns import RegistryTurns
from node_agent.images.transfer.wire_format import FROM_DEPLOY, Download, Piece
from node_agent.interfaces import ImageConfig
from node_agent.threads import in_thread
from pyswarm.docker.units import parse_duration
from pyswarm.errors import Invalid, PyswarmError, Unavailable
from pyswarm.images.references import parse
from pyswarm.plumbing.concurrency import SingleFlight
from pyswarm.status.codes import PullProblem
from pyswarm.status.external import pull_problem

_MAX_LISTED_LAYERS = 2_000
"""The maximum number of locally present layers to list when requesting an image from another node. The sender skips the
listed layers.
"""
_MAX_FAILURES, _PAUSE = 90, 1.0
"""A transfer from another node fails after _MAX_FAILURES consecutive attempts without progress. The attempts are _PAUSE
seconds apart.
"""
_LAZY = ("", "missing", "if_not_present", "never", "build")
"""The policies under which an image in the store is not pulled again."""
_NAMED_PERIODS = {"daily": "every_1d", "weekly": "every_1w"}


@dataclass(frozen=True, slots=True)
class Pulled:
    """The result of a pull."""

    id: str
    digest: str
    """The digest in the registry."""
    newer: bool
    """Whether the pull gave the name a different image than it had before."""


Fetch = Callable[[str, Sequence[str]], AsyncGenerator[Piece]]
"""Asks the managers for an image from another node. The arguments are the image's reference, which includes a digest,
and the digests of the layers that need not be sent. Raises NotFound if no node has the image, and
Unavailable while no manager is connected.
"""


class Pulls:
    """Brings images into the store. Concurrent requests for one image share a download."""

    def __init__(self, library: Library, budget: DiskBudget, fetch: Fetch) -> None:
        self._budget = budget
        self._library = library
        self._fetch_from_node = fetch
        self._configs: dict[str, tuple[tuple[int, int, int] | None, ImageConfig]] = {}
        self._pulls = SingleFlight[str, None]()
        self._incoming: list[Transfer] = []
        self._prefetching = asyncio.Lock()
        """Prefetches are received in turns, so that one is imported while the next arrives."""
        self._unreadable: dict[str, str] = {}
        """The error for each image whose format buildah has refused, by reference."""
        self._turns = RegistryTurns(library)
        self.downloads: list[Download] = []

    async def end(self) -> None:
        await self._pulls.end()

    async def ensure(self, reference: str, policy: str, auth: str) -> ImageConfig:
        """Return an image's configuration, first pulling the image if Compose's pull `policy` requires it. A reference
        with a digest is never pulled twice."""
        await self._library.store.refresh()
        if policy in _LAZY:
            cached = self._configs.get(reference)
            if cached is not None and cached[0] == self._library.store.stamp():
                return cached[1]
        try:
            return await self._obtain(reference, policy, auth)
        except Invalid as error:
            removed = await asyncio.to_thread(was_removed, self._library.buildah.root, reference)
            if not removed or await self._find(reference) is not None:
                raise
            raise Invalid(f"{error} (this node's copy was damaged, and has been removed)") from error

    async def _obtain(self, reference: str, policy: str, auth: str) -> ImageConfig:
        image = await self._find(reference)
        if image is None and _from_nodes_first(reference, policy):
            try:
                await self._fetch_once(reference)
            except PyswarmError as error:
                if isinstance(error, NoSpace):
                    raise
            image = await self._find(reference)
        if self._wants_pull(reference, policy, image):
            await self._pull_or_fetch(reference, auth)
            image = self._library.store.find(reference)
        if image is None:
            raise Invalid(absent(reference, policy))
        config = self._library.store.config(image)
        stamp = self._library.store.stamp()
        self._configs = {name: entry for name, entry in self._configs.items() if entry[0] == stamp}
        self._configs[reference] = (stamp, config)
        return config

    async def _find(self, reference: str) -> StoredImage | None:
        """Return the image for `reference` from this node's image store, or None.

        A reference may have the digest of a multi-platform index. In that case, a stored image counts only if it is for
        this node's CPU architecture.
        """
        image, digest = self._library.store.find(reference), reference.partition("@")[2]
        if (
            image is not None
            and digest
            and self._library.store.config(image).architecture != node_architecture()
        ):
            return (
                None
                if members_of((await in_thread(self._library.store.manifests, image)).get(digest, b""))
                else image
            )
        return image

    def _wants_pull(self, reference: str, policy: str, image: StoredImage | None) -> bool:
        if policy in ("never", "build"):
            return False
        if image is None:
            return True
        if "@" in reference or image.id.startswith(reference.removeprefix("sha256:")):
            return False
        if policy == "always":
            return True
        if policy in _LAZY:
            return False
        return self._library.clock.now() - self._library.pull_times.get(reference, 0.0) >= max_age(policy)

    async def _pull_or_fetch(self, reference: str, auth: str) -> None:
        """Pull an image from its registry. If that fails and the reference includes a digest, copy the image from
        another node."""
        try:
            await self._pulls.do(
                f"{reference} {auth}", partial(self._pull_unless_unreadable, reference, auth)
            )
        except Invalid as refusal:
            if "@" not in reference or await self._find(reference) is not None:
                raise
            try:
                await self._fetch_once(reference)
            except PyswarmError as error:
                if pull_problem(str(refusal)) == PullProblem.DOCKER_ZSTD:
                    raise refusal from error  # the registry has the image, so a rebuild is no remedy
                raise Invalid(
                    f"{refusal}; no other node could supply it either: {error}. If it was built in the "
                    "cluster, deploy the stack again or use `pyswarm image load`"
                ) from error

    async def _pull_unless_unreadable(self, reference: str, auth: str) -> None:
        """Pull an image, but not a digest whose format buildah has refused: each try counts against a rate limit."""
        if reference in self._unreadable:
            raise Invalid(self._unreadable[reference])
        try:
            await self._pull(reference, decode_header(auth), None)
        except Invalid as error:
            if "@" in reference and pull_problem(str(error)) == PullProblem.DOCKER_ZSTD:
                self._unreadable[reference] = str(error)
            raise

    async def _fetch_once(self, reference: str) -> None:
        fetch = partial(self._budget.run, DOWNLOAD, partial(self._fetch, reference))
        await self._pulls.do(f"fetch {reference}", fetch)

    async def pull(
        self,
        reference: str,
        *,
        auth: str = "",
        progress: Progress | None = None,
        platform: str = "",
        bars: bool = False,
    ) -> Pulled:
        """Pull the current version of an image from its registry.

        The registry is queried before any progress is reported. That query raises NotFound for an unknown image,
        PermissionDenied if a login is required, and Unavailable if the registry cannot be reached.
        """
        wanted, before = parse(reference), self._library.store.find(reference)
        credentials = decode_header(auth)
        digest = await asyncio.to_thread(self._library.registry(wanted, credentials).published, wanted)
        if platform or before is None or self._library.store.find(digest) != before:
            try:
                await self._pull(reference, credentials, progress, platform, bars=bars)
            except Invalid as error:
                raise Invalid(with_pull_advice(str(error), wanted.domain)) from error
        image = self._library.store.find(reference)
        if image is None:
            raise Invalid(absent(reference, "always"))
        await self._library.origins.note(image.id, wanted.repository, digest)
        await self._library.provenance.record_published(image.id, wanted.repository, digest)
        await self._library.names.given(wanted.pull_name)
        return Pulled(image.id, digest, before is None or before.id != image.id)

    async def _pull(
        self,
        reference: str,
        credentials: Credentials,
        progress: Progress | None,
        platform: str = "",
        *,
        bars: bool = False,
    ) -> None:
        wanted = parse(reference)
        flags = [f"--platform={platform}"] if platform else []
        with auth_file(self._library.auth_dir, wanted.domain, credentials) as path:
            pull = partial(
                self._library.buildah.run,
                "pull",
                "--policy=always",
                f"--authfile={path}",
                *self._library.tls(wanted.domain),
                *flags,
                f"docker://{wanted.pull_name}",
                progress=progress,
                bars=bars,
            )
            try:
                async with self._turns.turn(wanted, credentials, platform):
                    await self._budget.run(DOWNLOAD, pull)
            except Invalid as error:
                raise Invalid(f"cannot pull image {reference}: {error}") from error
        await self._library.names.settle(wanted.pull_name)
        await self._library.note_pull(reference)

    async def _fetch(self, reference: str) -> None:
        """Fetch an image from another node by its digest, and give it the requested name."""
        wanted = parse(reference)
        async with self._transfer(reference, wanted.digest) as (work, manifests, _):
            image_id = await self._import(reference, wanted.digest, work, manifests)
        from_registry = self._library.provenance.is_from_registry(
            self._library.get(image_id), wanted.digest, manifests[wanted.digest]
        )
        await self._library.names.arrived(image_id, wanted, from_registry=from_registry)
        await self._library.origins.note(image_id, wanted.repository, wanted.digest)

    async def prefetch(self, image_id: str) -> None:
        """Fetch only the layers of an image from another node, because an image that builds on them will follow."""

        async def fetch() -> None:
            async with AsyncExitStack() as turn:
                await turn.enter_async_context(self._prefetching)
                async with self._transfer(image_id, "", turn.aclose) as (work, _, layers):
                    if not {layer.digest for layer in layers}.issubset(self._library.store.layer_digests()):
                        await held_layers.hold(self._library, layers, work)

        await self._pulls.do(f"layers {image_id}", partial(self._budget.run, DOWNLOAD, fetch))

    @asynccontextmanager
    async def _transfer(
        self, reference: str, digest: str, on_received: Callable[[], Awaitable[None]] | None = None
    ) -> AsyncGenerator[tuple[Path, Mapping[str, bytes], Sequence[Blob]]]:
        """Receive an image, and yield the directory of its files, its manifests and its layers for the import.

        `on_received` is called before the wait for the layers that other transfers bring."""
        async with self._library.buildah.scratch("fetch") as work:
            with track_transfer(self._incoming) as transfer:
                async with aclosing(EarlyImport(self._library, work)) as early:
                    download = partial(self._download, reference, digest, Download(work), transfer, early)
                    manifests = await download()
                    if on_received:
                        await on_received()
                    supplied = await transfer.wait_for_suppliers()
                    if not supplied.issubset(self._library.store.layer_digests()):  # a supplier has failed
                        manifests = await download()
                    await early.finish()
                yield work, manifests, early.layers

    async def restore(self, reference: str, directory: Path, manifests: Mapping[str, bytes]) -> str:
        """Import an image from the files of its backup, without a name, and return its id."""
        wanted = parse(reference)
        digest = wanted.digest or next((digest for digest, data in manifests.items() if config_of(data)), "")
        image_id = await self._import(reference, digest, directory, manifests)
        if FROM_DEPLOY not in manifests.values():
            await self._library.ownership.give_to_user([image_id])
        await self._library.origins.note(image_id, wanted.repository, digest)
        return image_id

    async def _import(
        self, reference: str, digest: str, directory: Path, manifests: Mapping[str, bytes]
    ) -> str:
        """Import the files of a transfer, and return the image's id. Raises Invalid unless they prove `digest`."""
        existing = {image.id for image in self._library.store.images()}
        image_id = await self._library.buildah.make_image("pull", "--policy=always", f"dir:{directory}")
        try:
            proofs = proven(digest, image_id, manifests)
            self._check_layers(image_id, reference)
            await self._library.provenance.record_received(image_id, manifests.values())
            await self._library.store.keep(image_id, proofs)
        except Invalid:
            if image_id not in existing:
                with suppress(PyswarmError):
                    await self._library.buildah.run("rmi", image_id)
            raise
        if FROM_DEPLOY in manifests.values() and image_id not in existing:
            await self._library.ownership.record_copy(image_id)
        await held_layers.release(self._library, self._library.get(image_id))
        return image_id

    def _check_layers(self, image_id: str, reference: str) -> None:
        """Raise Invalid unless an image received from another node has the layers that the image's configuration lists.

        buildah does not check this. It compares the layers only with the manifest, which proves nothing because the
        sending node generated that manifest.
        """
        store, image = self._library.store, self._library.get(image_id)
        listed = (store.raw_config(image).get("rootfs") or {}).get("diff_ids") or []
        if [layer.digest for layer in store.layers_of(image)] != listed:
            raise Invalid(
                f"the received image is not the image {reference}: its layers do not match its configuration"
            )

    async def _download(
        self, reference: str, digest: str, download: Download, transfer: Transfer, early: EarlyImport
    ) -> Mapping[str, bytes]:
        """Receive an image's files and return its manifests. An interrupted transfer is resumed."""
        check, received, failures = partial(_check_platform, digest), 0, 0
        while True:
            skipped = await transfer.list_layers_to_skip()
            have = [*self._library.store.layer_digests()[:_MAX_LISTED_LAYERS], *skipped, *download.have()]
            self.downloads.append(download)
            try:
                async with aclosing(self._fetch_from_node(reference, have)) as arriving:
                    return await download.receive(_followed(arriving, transfer, early), check)
            except AlreadyIncoming:
                continue
            except Unavailable:
                failures = 0 if download.size > received else failures + 1
                received = max(received, download.size)
                # Even if nothing has arrived, try once more: the second attempt goes through the manager.
                if failures >= (_MAX_FAILURES if received else 2):
                    raise
            finally:
                self.downloads.remove(download)
            await asyncio.sleep(_PAUSE if received and failures else 0)

    async def arrival(self, reference: str) -> None:
        """If this image is being copied from another node, wait until the copy has finished. If the copy fails, raise
        its error."""
        if f"fetch {reference}" in self._pulls.keys:
            await self._fetch_once(reference)


async def _followed(
    pieces: AsyncIterator[Piece], transfer: Transfer, early: EarlyImport
) -> AsyncIterator[Piece]:
    """Pass the pieces on, and announce the missing layers, which the sender lists before it sends them."""
    async for name, data in pieces:
        early.note(name, data)
        if name == "manifest.json":
            transfer.announce(early.missing(early.layers))
        yield name, data


def _check_platform(digest: str, manifests: Mapping[str, bytes]) -> None:
    """Raise Invalid if another node offers a multi-platform image but lacks the variant for this node's CPU
    architecture.

    `manifests` holds the manifests that the other node has, by digest.
    """
    members = members_of(manifests.get(digest, b""))
    offered = {
        str(platform.get("architecture", "")) for member, platform in members.items() if member in manifests
    }
    if offered - {""} and node_architecture() not in offered:
        raise Invalid(
            f"cannot copy image {digest} from another node: that node has it only for "
            f"{', '.join(sorted(offered))}, not for {node_architecture()}"
        )


def max_age(policy: str) -> float:
    """Return the number of seconds after which an image must be pulled again, for the Compose pull policies `daily`,
    `weekly` and `every_<duration>`."""
    kind, _, period = _NAMED_PERIODS.get(policy, policy).partition("_")
    nanos = parse_duration(period)
    if kind != "every" or nanos is None or nanos < 0:
        raise Invalid(
            f"unknown pull policy {policy!r}: "
            "use always, missing, never, build, daily, weekly or every_<duration>"
        )
    return nanos / 1e9


def _from_nodes_first(reference: str, policy: str) -> bool:
    """Return whether to request an image from the other nodes before trying a registry.

    This is true if the reference includes a digest and the image may have been built in the cluster, which is assumed
    if the pull policy is `build` or the name has no registry.
    """
    if "@" not in reference or policy == "never":
        return False
    return policy == "build" or parse(reference).made_name.startswith("localhost/")


def absent(reference: str, policy: str) -> str:
    """Return the error message for an image that is missing after its pull policy was applied."""
    if policy == "build":
        return (
            f"no such image: {reference} is built, not pulled, and no node that can be reached has it; deploy the "
            "stack again to rebuild it"
        )
    if policy == "never":
        return f"no such image: {reference} is not on this node, and pull_policy is never"
    return f"no such image: {reference}"
