"""Says which stack an image belongs to by its name, such as `shop-web`. Does no I/O."""

from collections.abc import Iterable

from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_name
from pyswarm.images.references import parse


def find_owner(image: str, stacks: Iterable[str]) -> str:
    """Return that of the stacks whose name the image has, or "". `shop-admin-web` is of `shop-admin`, not of `shop`."""
    name = local_name(image)
    owners = (stack for stack in stacks if stack and name.startswith((f"{stack}-", member_name(stack, ""))))
    return max(owners, key=len, default="")


def local_name(image: str) -> str:
    """Return the bare name of a local image: "web" for "web:1.0". Returns "" if the reference is invalid, or has a
    namespace or a registry other than `localhost`."""
    try:
        domain, _, path = parse(image).made_name.partition("/")
    except Invalid:
        return ""
    return path.rpartition(":")[0] if domain == "localhost" and "/" not in path else ""
