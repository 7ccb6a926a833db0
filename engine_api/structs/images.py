"""Images in the Engine API's form, as the nodes tell of them: docker's filters, and what `inspect` adds; pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any

from pyswarm.docker.filters import by_key
from pyswarm.docker.labels import carries
from pyswarm.docker.time_parsing import moment
from pyswarm.errors import Invalid, NotFound
from pyswarm.images.references import tagged

Image = Mapping[str, Any]
FILTERS = ("before", "dangling", "label", "reference", "since", "until")


def select(images: Sequence[Image], pairs: Sequence[tuple[str, str]], now: float) -> list[Image]:
    """The images that pass docker's filters: of several labels all have to match, of other keys one value. With
    `reference` an image has the names alone that match. Raises Invalid for an unknown filter, NotFound for an
    image of `before` or `since` that is not among them."""
    filters = by_key(pairs, FILTERS)
    dangling = [flag(value) for value in filters.get("dangling", ())]
    before = [_named(images, ref)["Created"] for ref in filters.get("before", ())]
    before += [moment(value, now) for value in filters.get("until", ())]
    since = [_named(images, ref)["Created"] for ref in filters.get("since", ())]
    patterns = filters.get("reference", ())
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
    """The value of the filter `dangling`. Raises Invalid."""
    if text not in ("true", "1", "false", "0"):
        raise Invalid(f"invalid filter 'dangling={text}': write true or false")
    return text in ("true", "1")


def _named(images: Sequence[Image], ref: str) -> Image:
    for image in images:
        id = str(image["Id"]).removeprefix("sha256:")
        if tagged(ref) in image["RepoTags"] or (len(ref) >= 4 and id.startswith(ref.removeprefix("sha256:"))):
            return image
    raise NotFound(f"No such image: {ref}")


def _with_names(image: Image, patterns: Sequence[str]) -> Image:
    tags = [tag for tag in image.get("RepoTags") or () if _matches(tag, tag.rpartition(":")[0], patterns)]
    digests = [
        name for name in image.get("RepoDigests") or () if _matches(name, name.partition("@")[0], patterns)
    ]
    return {**image, "RepoTags": tags, "RepoDigests": digests}


def _matches(name: str, repository: str, patterns: Sequence[str]) -> bool:
    """Whether a name, with or without its tag, is one of those looked for (`web`, `web:1*`, `team/*`)."""
    return any(_glob(text, pattern) for text in (name, repository) for pattern in patterns)


def _glob(text: str, pattern: str) -> bool:
    """Go's path.Match: a star does not reach over a slash."""
    parts, wanted = text.split("/"), pattern.split("/")
    return len(parts) == len(wanted) and all(map(fnmatchcase, parts, wanted))


_FORMER = ("Container", "ContainerConfig")
"""Which container an image was made of."""


def image(found: Image, *, former: bool = False) -> dict[str, Any]:
    """What `docker image inspect` shows of an image; `former`: to clients of an API before 1.45."""
    if not former:
        found = {name: value for name, value in found.items() if name not in _FORMER}
    return {
        "Parent": "",
        "Comment": "",
        "DockerVersion": "",
        "GraphDriver": {"Name": "overlay2", "Data": None},
        **found,
        "VirtualSize": found["Size"],
        "Metadata": {"LastTagTime": found["Created"]},
    }
