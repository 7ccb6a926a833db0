"""Warns where the values of decrypted env files would become readable."""

from collections.abc import Collection

from compose.builds import in_order
from compose.convert import StackSpecs
from compose.interpolated_values import MIN_LENGTH
from deployer.events import Notice


def build_warnings(specs: StackSpecs, values: Collection[str]) -> tuple[Notice, ...]:
    """Return a warning for each build argument that holds a value."""
    return tuple(
        Notice(
            f"build argument {name} of {build.service} comes from a SOPS file, and the image and the build's log can "
            "show it: use `build.secrets` if it is confidential",
            "warning",
        )
        for build in in_order(specs.builds)
        for name, argument in build.args.items()
        if argument and any(len(value) >= MIN_LENGTH and value in argument for value in values)
    )
