"""A Dockerfile of today, by BuildKit's rules, in the words that every release of buildah knows. Pure."""

from node_agent.images.dockerfile.reading import check, instructions
from node_agent.images.dockerfile.stages import Answer, Contents, Knows, Question, Settings
from node_agent.images.dockerfile.writing import CONTEXT, Written, ignore_file, written

__all__ = [
    "CONTEXT",
    "Answer",
    "Contents",
    "Knows",
    "Question",
    "Settings",
    "Written",
    "check",
    "ignore_file",
    "instructions",
    "written",
]
