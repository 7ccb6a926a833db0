"""Docker's image filters."""

from typing import Any

import pytest

from engine_api.structs import select_images
from pyswarm.errors import Invalid, NotFound

NOW = 1000.0


def image(mark: str, created: int, *tags: str, labels: dict[str, str] | None = None) -> dict[str, Any]:
    digests = [f"{tag.rpartition(':')[0]}@sha256:{mark * 64}" for tag in tags]
    return {
        "Id": f"sha256:{mark * 64}",
        "RepoTags": list(tags),
        "RepoDigests": digests,
        "Created": created,
        "Labels": labels or {},
    }


IMAGES = [
    image("a", 300, "web:1", "reg:5000/team/web:1"),
    image("b", 200, "db:14", labels={"tier": "data"}),
    image("c", 100),
]


@pytest.mark.parametrize(
    ("pairs", "chosen"),
    [
        ([], "abc"),
        ([("dangling", "true")], "c"),
        ([("dangling", "false")], "ab"),
        ([("label", "tier")], "b"),
        ([("label", "tier=data"), ("label", "x")], ""),
        ([("before", "web:1")], "bc"),
        ([("before", "aaaaaaaa")], "bc"),
        ([("since", "db:14")], "a"),
        ([("until", "850s")], "c"),
        ([("reference", "web")], "a"),
        ([("reference", "*:14")], "b"),
        ([("reference", "web"), ("reference", "db")], "ab"),
        ([("reference", "reg:5000/*")], ""),
        ([("reference", "reg:5000/*/*")], "a"),
    ],
)
def test_filters(pairs: list[tuple[str, str]], chosen: str) -> None:
    assert "".join(each["Id"][7] for each in select_images(IMAGES, pairs, NOW)) == chosen


def test_an_image_lists_only_the_names_that_match_the_filter() -> None:
    (found,) = select_images(IMAGES, [("reference", "web")], NOW)
    assert found["RepoTags"] == ["web:1"]
    assert found["RepoDigests"] == ["web@sha256:" + "a" * 64]


def test_invalid_filters_are_refused() -> None:
    with pytest.raises(Invalid, match="invalid filter 'colour'"):
        select_images(IMAGES, [("colour", "red")], NOW)
    with pytest.raises(Invalid, match="dangling=maybe"):
        select_images(IMAGES, [("dangling", "maybe")], NOW)
    with pytest.raises(NotFound, match="No such image: none"):
        select_images(IMAGES, [("since", "none")], NOW)


@pytest.mark.parametrize("prefix", ["localhost/", "docker.io/library/"])
def test_a_filter_accepts_the_full_name_of_an_image(prefix):
    tag = IMAGES[0]["RepoTags"][0]
    for key in ("reference", "since", "before"):
        assert select_images(IMAGES, [(key, prefix + tag)], NOW) == select_images(IMAGES, [(key, tag)], NOW)
