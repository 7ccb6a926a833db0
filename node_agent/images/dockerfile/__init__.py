"""Translate a Dockerfile with BuildKit's semantics into one that gives the same image on every supported buildah. Does
no I/O.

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
