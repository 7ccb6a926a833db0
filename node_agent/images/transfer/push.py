"""Push an image to the registry that its name points to."""

import asyncio
from contextlib import suppress

from node_agent.images.store.auth import auth_file, decode_header
from node_agent.images.store.library import Library
from node_agent.images.store.program import Progress
from node_agent.images.store.registry import access_refused
from node_agent.threads import entered, in_thread
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.images.references import Reference, parse
from pyswarm.status import external


class Pushes:
    def __init__(self, library: Library) -> None:
        self._library = library

    async def push(
        self,
        reference: str,
        *,
        auth: str = "",
        progress: Progress | None = None,
        bars: bool = False,
    ) -> str:
        """Push an image and return its digest in the registry. From then on the store also finds it by that digest."""
        wanted, image = parse(reference), self._library.get(reference)
        credentials = decode_header(auth)
        async with (
            self._library.buildah.scratch("push") as work,
            entered(lambda: auth_file(self._library.auth_dir, wanted.domain, credentials)) as path,
        ):
            digest_file = work / "digest"
            try:
                await self._library.buildah.run(
                    "push",
                    f"--authfile={path}",
                    f"--digestfile={digest_file}",
                    *self._library.tls(wanted.domain),
                    image.id,
                    f"docker://{wanted.repository}:{wanted.tag}",
                    progress=progress,
                    bars=bars,
                )
                digest = (await in_thread(digest_file.read_text)).strip()
            except Invalid as error:
                raise _not_pushed(wanted, reference, str(error)) from error
        with suppress(PyswarmError):
            pushed = parse(f"{wanted.repository}@{digest}")
            manifest = await asyncio.to_thread(self._library.registry(wanted, credentials).manifest, pushed)
            await self._library.store.keep(image.id, {digest: manifest.data})
        await self._library.names.give(image.id, f"{wanted.repository}:{wanted.tag}")
        await self._library.origins.note(image.id, wanted.repository, digest)
        await self._library.provenance.record_published(image.id, wanted.repository, digest)
        return digest


def _not_pushed(wanted: Reference, reference: str, reason: str) -> PyswarmError:
    """Return the error for a failed push. If access was denied, it quotes only the registry's own message."""
    if not external.access_denied(reason):
        return Invalid(f"cannot push image {reference}: {reason}")
    return access_refused(wanted.domain, reason.rpartition(": ")[2])
