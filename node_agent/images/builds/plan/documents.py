"""Converts an instruction's here-documents to files and text."""

import posixpath

from node_agent.images.builds.plan.steps import InlineFile
from pyswarm.errors import Invalid
from pyswarm.images.instructions import Instruction

_SHOWN = 60
"""How many characters of a here-document are shown with its step."""


def inline_file(name: str, text: str) -> InlineFile:
    file_name = posixpath.basename(name)
    if file_name in ("", ".", "..") or "\0" in file_name:
        raise Invalid(f"the here-document {name!r} cannot be a file: give it a name such as EOF")
    return InlineFile(file_name, text)


def written_documents(instruction: Instruction) -> str:
    """Return the here-documents as they follow the instruction's line, with the names that end them."""
    return "".join(f"\n{document.text}{document.name}" for document in instruction.documents)


def summarize(instruction: Instruction) -> str:
    """Return the instruction on one line, with the start of its first here-document."""
    text = f"ONBUILD {instruction.text}" if instruction.onbuild else instruction.text
    if not instruction.documents:
        return text
    script = " ".join(instruction.documents[0].text.split())
    ellipsis = "..." if len(script) > _SHOWN else ""
    return f"{text} ({script[:_SHOWN]}{ellipsis})"
