"""Docker's image filters and `inspect` fields, applied to the images that nodes report. Does no I/O."""

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from pyswarm.docker.filters import by_key
from pyswarm.docker.labels import carries
from pyswarm.docker.time_parsing import moment
from pyswarm.errors import Invalid, NotFound
from pyswarm.images.references import familiar, tagged

Image = Mapping[str, Any]
FILTERS = ("before", "dangling", "label", "reference", "since", "until")


def select(images: Sequence[Image], pairs: Sequence[tuple[str, str]], now: float) -> list[Image]:
    """Return the images that pass Docker's filters. All `label` values must match; for other keys one value is enough.
    With `reference`, an image keeps only its matching names. Raises Invalid for an unknown filter, and NotFound if
    `before` or `since` names an image that is not in the list."""
    filters = by_key(pairs, FILTERS)
    dangling = [flag(value) for value in filters.get("dangling", ())]
    before = [_find_image(images, ref)["Created"] for ref in filters.get("before", ())]
    before += [moment(value, now) for value in filters.get("until", ())]
    since = [_find_image(images, ref)["Created"] for ref in filters.get("since", ())]
    patterns = [familiar(pattern) for pattern in filters.get("reference", ())]
    found = [
        _with_names(image, patterns) if patterns else image
        for image in images
        if all(each == (not image.get("RepoTags")) for each in dangling)
        and all(carries(image.get("Labels") or {}, each) for each in filters.get("label", ()))
        and all(image["Created"] < each for each in before)
        and all(image["Created"] > each for each in since)
    ]
    return [image for image in found if not patterns or image["RepoTags"] or image["RepoDigests"]]


def flag(text: str) -> bool:
    """Parse the value of the `dangling` filter. Raises Invalid."""
    if text not in ("true", "1", "false", "0"):
        raise Invalid(f"invalid filter 'dangling={text}': use true or false")
    return text in ("true", "1")


def _find_image(images: Sequence[Image], ref: str) -> Image:
    tag = familiar(tagged(ref))
    for image in images:
        id = str(image["Id"]).removeprefix("sha256:")
        if tag in image["RepoTags"] or (len(ref) >= 4 and id.startswith(ref.removeprefix("sha256:"))):
            return image
    raise NotFound(f"No such image: {ref}")


def _with_names(image: Image, patterns: Sequence[str]) -> Image:
    tags = [tag for tag in image.get("RepoTags") or () if _matches(tag, tag.rpartition(":")[0], patterns)]
    digests = [
        name for name in image.get("RepoDigests") or () if _matches(name, name.partition("@")[0], patterns)
    ]
    return {**image, "RepoTags": tags, "RepoDigests": digests}


def _matches(name: str, repository: str, patterns: Sequence[str]) -> bool:
    """Return whether a name, with or without its tag, matches one of the patterns (`web`, `web:1*`, `team/*`)."""
    return any(_glob(text, pattern) for text in (name, repository) for pattern in patterns)


def _glob(text: str, pattern: str) -> bool:
    """Match as Go's path.Match does, where a star does not match a slash."""
    parts, wanted = text.split("/"), pattern.split("/")
    return len(parts) == len(wanted) and all(map(fnmatchcase, parts, wanted, strict=True))


_LEGACY_FIELDS = ("Container", "ContainerConfig")
"""The image fields that identify the container from which it was committed. Only API versions before 1.45 have them."""


def image(found: Image, *, legacy: bool = False) -> dict[str, Any]:
    """Return the output of `docker image inspect`. `legacy` includes the fields of API versions before 1.45."""
    if not legacy:
        found = {name: value for name, value in found.items() if name not in _LEGACY_FIELDS}
    return {
        "Parent": "",
        "Comment": "",
        "DockerVersion": "",
        "GraphDriver": {"Name": "overlay2", "Data": None},
        **found,
        "VirtualSize": found["Size"],
        "Metadata": {"LastTagTime": found["Created"]},
    }
