"""Describes a built image in LLB, BuildKit's format for build graphs. Does no I/O.

If one target of `buildx bake` is another's build context, as with Compose's `service:NAME`, buildx passes the first
build's definition on to the second."""

import hashlib

from engine_api.buildkit.pb import messages_pb2 as pb

_IMAGE = "docker-image://"


def define_image(image_id: str) -> pb.Definition:
    """Return a definition whose result is an image on this node."""
    source = pb.Op(source=pb.SourceOp(identifier=f"{_IMAGE}{image_id}")).SerializeToString()
    digest = f"sha256:{hashlib.sha256(source).hexdigest()}"
    terminal = pb.Op(inputs=[pb.Input(digest=digest)]).SerializeToString()
    return pb.Definition(ops=[source, terminal], metadata={digest: pb.Empty()})


def image_location(definition: pb.Definition) -> str | None:
    """Return the `docker-image://` location of a definition that is only an image, and None for any other."""
    if len(definition.ops) != 2:  # a source, and the terminal operation that ends every definition
        return None
    location = pb.Op.FromString(definition.ops[0]).source.identifier
    return location if location.startswith(_IMAGE) else None
