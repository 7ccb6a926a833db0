"""Selects the files of a build context: its Dockerfile, and the files that its `.dockerignore` does not exclude."""

import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from pyswarm.errors import Invalid
from pyswarm.host import listed_files, user_files
from pyswarm.images.dockerfiles import decode, ignored
from pyswarm.images.instructions import MAX_DOCKERFILE
from pyswarm.images.wildcards import join_with_wildcards

DOCKERFILES = ("Dockerfile", "dockerfile", "Containerfile")
_MAX_PATTERN = 4096
_TOKEN = re.compile(r"\*\*/?|\[(?:\\.|[^\]\\])*\]|\\?.", re.DOTALL)
_CLASS_MEMBER = re.compile(r"\\?.", re.DOTALL)
_SLASH = re.compile("/")


def require_directories(context: Path, extra_contexts: Sequence[tuple[str, Path]]) -> None:
    """Raise Invalid unless the context and the additional contexts are directories."""
    for directory in (context, *(source for _, source in extra_contexts)):
        if not directory.is_dir():
            raise Invalid(f"unable to prepare context: path {str(directory)!r} not found")


def ignore_file_of(context: Path, dockerfile: str) -> Path | None:
    """Return the ignore file that applies: `<Dockerfile name>.dockerignore`, or else `.dockerignore`; None if neither
    exists.
    """
    return next(
        (context / name for name in ignore_file_names(dockerfile) if (context / name).is_file()), None
    )


def ignore_file_names(dockerfile: str) -> Sequence[str]:
    return (f"{dockerfile or 'Dockerfile'}.dockerignore", ".dockerignore")


def dockerfile_text(context: Path, dockerfile: str) -> str:
    """Return the text of a context's Dockerfile. Raises Invalid if there is none, or if it is not text."""
    for name in (dockerfile,) if dockerfile else DOCKERFILES:
        file = context / name
        if file.is_file():
            return decode(user_files.read(file, MAX_DOCKERFILE), name)
    raise Invalid(f"Cannot locate specified Dockerfile: {dockerfile or 'Dockerfile'}")


class Pattern:
    """Matches a path or anything below it, without exponential backtracking. The syntax
    is Go's filepath.Match, plus `**` for any number of directories. Raises Invalid for a malformed pattern."""

    def __init__(self, text: str) -> None:
        if len(text) > _MAX_PATTERN:
            raise Invalid(f"the pattern {text[:40]!r}... is longer than {_MAX_PATTERN} characters")
        wildcards, runs = [""], [""]
        tokens = _TOKEN.findall(text)
        is_suffix = tokens[:1] == ["**"] and not any(token[0] in "*?[\\" for token in tokens[1:])
        for number, token in enumerate(tokens, 1):
            if token[0] == "*":
                # As in Docker, `**.md` matches every name that ends so, but `docs/**.md` means `docs/**/.md`.
                means_directories = token == "**" and number < len(tokens) and not is_suffix
                wildcards.append("**/" if means_directories else token)
                runs.append("")
            else:
                runs[-1] += _character(token, text)
        runs[-1] += r"(?=/|\Z)"
        self._steps = list(zip(wildcards, map(re.compile, runs), strict=True))
        self._may_match = re.compile(join_with_wildcards(runs)).match
        """Lets every wildcard match any text, which rejects most paths quickly."""

    def match(self, path: str) -> bool:
        if not self._may_match(path):
            return False
        ends = [0]
        for wildcard, run in self._steps:
            matches = (run.match(path, start) for start in _wildcard_ends(wildcard, path, ends))
            if not (ends := [match.end() for match in matches if match]):
                return False
        return True


def name_pattern(text: str) -> Pattern:
    """Return the pattern for one name in a source of COPY, where `**` is the same as `*`. Raises Invalid."""
    tokens = _TOKEN.findall(text)
    if "[" in tokens:
        raise Invalid(f"the pattern {text!r} lacks a closing ]: write [[] to match the character [")
    return Pattern(re.sub(r"(\\.)|\*+", lambda match: match[1] or "*", text))


def _character(token: str, pattern: str) -> str:
    """Return the regular expression for one character of a pattern: a literal, `?` or a class such as `[a-z]`."""
    if len(token) == 1 or token[0] == "\\":
        return "[^/]" if token == "?" else re.escape(token[-1])
    negation = "^" if token[1] == "^" else ""  # in Go, `[!a]` is not a negation
    members = _CLASS_MEMBER.findall(token[1:-1].removeprefix("^"))
    escaped = "".join(member if member == "-" else re.escape(member[-1]) for member in members)
    try:
        return re.compile(f"[{negation}{escaped}]").pattern
    except re.error as error:
        raise Invalid(
            f"the pattern {pattern!r} has an invalid character class {token}: {error.msg}"
        ) from None


def _wildcard_ends(wildcard: str, path: str, starts: Sequence[int]) -> Iterator[int]:
    """Yield the positions at which a wildcard can end if it begins at one of `starts`. Both are in ascending order."""
    if wildcard == "*":
        end = -1
        for start in starts:
            if start > end:
                end = f"{path}/".index("/", start)
                yield from range(start, end + 1)
    elif wildcard == "**/":
        yield from sorted({*starts, *(slash.end() for slash in _SLASH.finditer(path, starts[0]))})
    else:
        yield from range(starts[0], len(path) + 1) if wildcard else starts


def ignored_by(lines: Sequence[str]) -> list[tuple[Pattern, bool]]:
    """Parse a `.dockerignore` into (pattern, whether it is an exception) pairs. Later patterns win. Raises Invalid."""
    return [(Pattern(pattern), exception) for pattern, exception in ignored("\n".join(lines))]


def patterns_in(ignore_file: Path | None) -> list[tuple[Pattern, bool]]:
    """Read an ignore file, if there is one. Raises Invalid."""
    if ignore_file is None:
        return []
    return ignored_by(decode(user_files.read(ignore_file), ignore_file.name).split("\n"))


def excluded(path: str, patterns: Sequence[tuple[Pattern, bool]]) -> bool:
    """Return whether a path, relative to the context, is excluded."""
    out = False
    for pattern, exception in patterns:
        if pattern.match(path):
            out = not exception
    return out


def included(
    context: Path, ignore_file: Path | None, always: Collection[str] = (), withheld: Collection[Path] = ()
) -> Iterator[Path]:
    """Yield the files and directories that are not excluded or are named in `always`, each after its parents.

    `withheld` has absolute paths without links in their parents. They are left out, whatever the patterns say."""
    return (context / name for name in included_names(context, ignore_file, always, withheld))


def included_names(
    context: Path, ignore_file: Path | None, always: Collection[str] = (), withheld: Collection[Path] = ()
) -> Iterator[str]:
    """Yield the files and directories of a build context like `included`, but as paths relative to the context."""
    patterns = patterns_in(ignore_file)
    exceptions = any(exception for _, exception in patterns)
    root = context.resolve()
    withheld_names = {path.relative_to(root).as_posix() for path in withheld if path.is_relative_to(root)}

    def below(prefix: str) -> Iterator[str]:
        with listed_files.scandir(root / prefix) as listing:
            entries = sorted((entry.name, entry.is_dir(follow_symlinks=False)) for entry in listing)
        for name, is_directory in entries:
            path = prefix + name
            if path in withheld_names:
                continue
            wanted = path in always or not excluded(path, patterns)
            searched = is_directory and (
                wanted or exceptions or any(each.startswith(f"{path}/") for each in always)
            )
            contents = below(f"{path}/") if searched else iter(())
            first = next(contents, None)
            if wanted or first:
                yield path
            if first:
                yield first
                yield from contents

    return below("")
