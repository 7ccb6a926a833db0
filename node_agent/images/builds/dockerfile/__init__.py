"""Rewrites a Dockerfile so that buildah produces the image that BuildKit would produce from the original. Does no I/O.

The rewritten file works with every supported buildah version. The tests in tests/builds compare the resulting images
with BuildKit's.
"""

from node_agent.images.builds.dockerfile.inputs import BaseImage, Contents, Image, Inputs, Option, Selection
from node_agent.images.builds.dockerfile.output import CONTEXT, EMPTY, Step, Translation, ignore_file
from node_agent.images.builds.dockerfile.translate import translate

__all__ = [
    "CONTEXT",
    "EMPTY",
    "BaseImage",
    "Contents",
    "Image",
    "Inputs",
    "Option",
    "Selection",
    "Step",
    "Translation",
    "ignore_file",
    "translate",
]
