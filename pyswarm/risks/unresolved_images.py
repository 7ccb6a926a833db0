"""Words and recognizes the warning for an image whose tag a deploy could not pin to a digest."""

from __future__ import annotations

_UNRESOLVED = " could not be resolved to a digest: "


def unresolved_warning(image: str, answer: object) -> str:
    return (
        f"image {image}{_UNRESOLVED}services that already use it keep their digest, and for other services each "
        f"node will use its local image or pull the tag ({answer})"
    )


def unresolved_image(warning: str) -> str:
    """Return the image that an `unresolved_warning` is about; "" for any other warning."""
    subject, found, _ = warning.partition(_UNRESOLVED)
    return subject.removeprefix("image ") if found else ""
