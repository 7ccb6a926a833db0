"""Plans COPY and ADD."""

import posixpath
import re
from collections.abc import Sequence

from node_agent.images.builds.plan.documents import inline_file
from node_agent.images.builds.plan.flags import Flags
from node_agent.images.builds.plan.modes import is_symbolic
from node_agent.images.builds.plan.scope import Scope, written_paths
from node_agent.images.builds.plan.steps import URL, Copy, FromContext, InlineFile
from pyswarm.errors import Invalid
from pyswarm.images.expansion import expand_document
from pyswarm.images.git_urls import is_git_url
from pyswarm.images.instructions import HEREDOC, Document, Instruction

_CHECKSUM = re.compile(r"sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128}")
_FLAGS = {
    "COPY": ("chmod", "chown", "exclude", "from", "link", "parents"),
    "ADD": ("checksum", "chmod", "chown", "exclude", "keep-git-dir", "link", "unpack"),
}


def plan_copy(instruction: Instruction, scope: Scope) -> Copy:
    flags = Flags(instruction, _FLAGS[instruction.keyword], scope.expand)
    is_add = instruction.keyword == "ADD"
    sources, destination = _split_paths(instruction, scope)
    if any(map(is_git_url, sources)):
        raise Invalid(
            "a git repository as a source is not supported: "
            "clone it in a RUN step, or pass it as an additional build context"
        )
    if not is_add and any(map(URL.match, sources)):
        raise Invalid("only ADD can download a URL")
    origin = flags.value("from")
    flags.is_on("link")  # only validated: as with Docker's overlay2 store, the step is a plain copy
    return Copy(
        origin=scope.source(origin) if origin else FromContext(),
        sources=sources,
        inline_files=tuple(_expand_file(document, scope) for document in instruction.documents),
        destination=destination,
        chown=flags.value("chown"),
        chmod=_parse_mode(flags.value("chmod")),
        parents=flags.is_on("parents"),
        exclude=tuple(map(scope.expand, flags.unexpanded("exclude"))),
        checksum=_parse_checksum(flags.value("checksum"), sources),
        unpack_files=flags.is_on("unpack", default=is_add),
        unpack_downloads=flags.is_on("unpack"),
    )


def _split_paths(instruction: Instruction, scope: Scope) -> tuple[tuple[str, ...], str]:
    """Return the sources other than here-documents, and the destination."""
    words = written_paths(instruction)
    if len(words) < 2 or HEREDOC.match(words[-1]):
        raise Invalid(f"{instruction.keyword} requires at least two arguments: a source and a destination")
    if instruction.documents:
        words = [word for word in words if not HEREDOC.match(word)]
    *sources, written_destination = map(scope.expand, words)
    destination = scope.absolute(written_destination)
    if posixpath.basename(written_destination) in ("", "."):
        destination = destination.rstrip("/") + "/"
    return tuple(sources), destination


def _expand_file(document: Document, scope: Scope) -> InlineFile:
    text = document.text
    if document.expand:
        text = expand_document(text, scope.variables, scope.outline.budget)
    return inline_file(document.name, text)


def _parse_mode(text: str | None) -> int | str | None:
    if text is None or is_symbolic(text):
        return text
    if not re.fullmatch("0*[0-7]{1,4}", text):
        raise Invalid("--chmod must be octal, such as 755, or symbolic, such as u+x")
    return int(text, 8)


def _parse_checksum(text: str | None, sources: Sequence[str]) -> str | None:
    if text is None:
        return None
    if len(sources) != 1 or not URL.match(sources[0]):
        raise Invalid("--checksum needs one HTTP(S) source")
    if not _CHECKSUM.fullmatch(text):
        raise Invalid("write --checksum=sha256: and 64 lower-case hex digits")
    return text
