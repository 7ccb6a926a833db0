"""Serves bundles to the agents whose tasks mount them."""

from collections.abc import Callable

from manager.bundles.references import bundles_of_node
from manager.core.controller import Controller
from manager.core.state import View
from pyswarm.api import BundleChunk, FetchBundleRequest, FetchBundleResponse
from pyswarm.errors import Invalid, NotFound, PermissionDenied
from pyswarm.objects import StoredBundle, StoredChunk
from pyswarm.rules.bundles.bundle_format import FETCH_BATCH


async def read_bundle(
    controller: Controller, unseal: Callable[[bytes], bytes], request: FetchBundleRequest, node_id: str
) -> FetchBundleResponse:
    def find(view: View) -> StoredBundle | None:
        if request.bundle not in bundles_of_node(view, node_id):
            raise PermissionDenied(f"no task of this node mounts bundle {request.bundle[:12]}")
        return view.get(StoredBundle, request.bundle)

    missing = NotFound(f"the managers do not have bundle {request.bundle[:12]}: deploy the stack again")
    if (bundle := await controller.read(find)) is None:
        raise missing
    manifest = tuple(chunk.id for chunk in bundle.chunks)
    if not request.chunks:
        return FetchBundleResponse(stack=bundle.stack, manifest=manifest)
    if len(request.chunks) > FETCH_BATCH or not set(request.chunks).issubset(manifest):
        raise Invalid(f"request at most {FETCH_BATCH} chunks, all from the bundle's manifest")
    chunks: list[BundleChunk] = []
    for id in request.chunks:
        stored = await controller.store.get("chunk", bundle.chunk_key(id))
        if not isinstance(stored, StoredChunk):
            raise missing
        chunks.append(BundleChunk(id=id, data=unseal(stored.data)))
    return FetchBundleResponse(chunks=tuple(chunks))
