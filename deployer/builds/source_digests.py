"""Digests what an image is built from, so that a plan can tell without building whether it would change.

A digest is the same in every checkout of the same files. It is "" if only a build can tell."""

import asyncio
import hashlib
import json
from collections.abc import Mapping, Sequence

from compose.builds import Build, in_order
from deployer.builds.context_reads import context_reads
from deployer.builds.kept_listings import KeptListings
from deployer.builds.submit import list_sources
from pyswarm.errors import Invalid
from pyswarm.images.context_listing import Listing
from pyswarm.images.references import tagged


async def digest_own_sources(build: Build, listings: KeptListings | None = None) -> str:
    """Digest a build's settings, its Dockerfile and the files that this reads, without its `bases`."""
    locations = (build.context, *build.additional_contexts.values())
    if build.no_cache or not all(location.startswith(("/", "docker-image://")) for location in locations):
        return ""
    try:
        return await asyncio.to_thread(_digest_listed, build, *await list_sources(build, listings))
    except OSError, Invalid:  # the build reports what it cannot read or parse
        return ""


def _digest_listed(build: Build, dockerfile: str, contexts: Mapping[str, Listing]) -> str:
    files: dict[str, object] = {}
    for name, reads in context_reads(dockerfile, build.args, build.target).items():
        listing = contexts.get(name, {})
        # A link may lead the build to any other file.
        reads_all = any(entry.kind == "symlink" and reads.enters(path) for path, entry in listing.items())
        files[name] = {
            path: (entry.mode, entry.digest or entry.link)
            for path, entry in listing.items()
            if reads_all or reads.includes(path)
        }
    images = {name: image for name, image in build.additional_contexts.items() if name not in contexts}
    return _digest(
        [dockerfile, files, images, dict(build.args), dict(build.labels), build.target, build.platforms]
    )


def combine_digests(
    builds: Sequence[Build], own: Mapping[str, str], pins: Mapping[str, str]
) -> dict[str, str]:
    """Return `Release.build_sources`, given each build's own digest and each image's, both by the image's name."""
    combined: dict[str, str] = {}
    for build in builds:
        if (name := tagged(build.image)) in pins:
            parts = [own.get(part.image, "") for part in in_order([build])]
            combined[f"{name}@{pins[name]}"] = _digest(parts) if all(parts) else ""
    return combined


def _digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()
