"""Translate a user's Dockerfile into one from which every supported buildah version builds the same image as BuildKit
builds from the original. Does no I/O.

tests/builds compares the results with BuildKit's.
"""

from node_agent.images.dockerfile.inputs import BaseImage, Contents, Image, Inputs, Option
from node_agent.images.dockerfile.output import CONTEXT, EMPTY, Step, Translation, ignore_file
from node_agent.images.dockerfile.translate import translate

__all__ = [
    "CONTEXT",
    "EMPTY",
    "BaseImage",
    "Contents",
    "Image",
    "Inputs",
    "Option",
    "Step",
    "Translation",
    "ignore_file",
    "translate",
]
