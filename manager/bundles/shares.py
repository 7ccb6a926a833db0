"""Decides how much of the file store one stack, and one operator, may take. Does no I/O.

An operator's uploads count together across stacks, so further stack names bring no further room."""

import math
from collections.abc import Sequence

from manager.auth.rbac import Access
from manager.bundles.references import unused_bundles
from manager.core.state import View
from pyswarm.errors import Conflict
from pyswarm.objects import StoredBundle

SHARE_RATIO = 12
"""A stack or an operator may hold this many times the space that stays free. A share therefore shrinks as others fill
the store, and a stack that is alone can keep ten revisions of the largest size while it uploads the next."""
MAX_UNDEPLOYED = 10_000
"""The most bundles of a stack or an operator that may wait for a deploy. They may also take half of the store."""
_SUMMARY_BYTES = 100


class OverShare(Conflict):
    """The store has no room for an upload."""


def check_share(view: View, grown: StoredBundle, uploader: Access, capacity: int) -> None:
    """Raise OverShare unless a store of `capacity` bytes has room for the bundle `grown`."""
    bundles = [grown, *(other for other in view.all(StoredBundle) if other.id != grown.id)]
    undeployed = {bundle.id for bundle in unused_bundles(view, math.inf)}
    if view.get(StoredBundle, grown.id) is None:
        undeployed.add(grown.id)
    holders = {f"stack {grown.stack}": [bundle for bundle in bundles if bundle.stack == grown.stack]}
    if grown.uploader_id:
        holders[f"user {uploader.name}"] = [b for b in bundles if b.uploader_id == grown.uploader_id]
    free = capacity - _stored_bytes(bundles)
    if preview := view.stack(grown.stack).preview:
        # Together they hold no more than stays free, so that production always has room.
        siblings = {sibling.stack for sibling in view.stack(preview.of).previews}
        if _stored_bytes([bundle for bundle in bundles if bundle.stack in siblings]) > free:
            raise OverShare(f"the previews of {preview.of} ship too many files: see `pyswarm preview rm`")
    for holder, held in holders.items():
        size, deployed = _stored_bytes(held), [bundle for bundle in held if bundle.id not in undeployed]
        if size - _stored_bytes(deployed) > capacity // 2 or len(held) - len(deployed) > MAX_UNDEPLOYED:
            raise OverShare(
                f"{holder} has uploaded more than {capacity >> 21} MiB or {MAX_UNDEPLOYED:,} paths of project files "
                "without deploying them: they are deleted after an hour, or by `pyswarm stack rm`"
            )
        if size > SHARE_RATIO * free:
            share = (size + free) * SHARE_RATIO // (SHARE_RATIO + 1)
            raise OverShare(
                f"the project files of {holder} would exceed its share of the store, now {max(share, 0) >> 20} of "
                f"{capacity >> 20} MiB: move large files into images, remove a stack, or keep fewer revisions with "
                "`pyswarm swarm update --stack-history-limit`"
            )


def _stored_bytes(bundles: Sequence[StoredBundle]) -> int:
    """Return the size of the bundles' manifests and chunks. A chunk counts once for each stack."""
    sizes = {(b.stack, chunk.id): chunk.stored for b in bundles for chunk in b.chunks if chunk.stored}
    return sum(sizes.values()) + _SUMMARY_BYTES * sum(len(bundle.chunks) for bundle in bundles)
