"""Keeps the files that an image has at the target of a `RUN --mount`.

Before 1.31, buildah deletes every target after the step. So a target that exists is written as a path through a
symbolic link to `/`, which is itself mounted: runc follows the link, and it is gone when buildah cleans up.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from itertools import count
from pathlib import PurePosixPath

from node_agent.images.builds.dockerfile.output import CONTEXT, Step
from node_agent.images.builds.dockerfile.run import READ_ONLY, SECRET_VARIABLE, mount_flag
from pyswarm.images.dockerfiles import mount_fields
from pyswarm.images.instructions import Instruction

FIXED_IN = (1, 31)
LINK = PurePosixPath("dev/.pyswarm/root")
"""The link's path, both in the build context CONTEXT and in the step's root directory."""
LINK_TARGET = "../.."
"""Relative, so that on the node the link does not lead out of CONTEXT."""


def targets(step: Step) -> list[str]:
    """Return the mount targets that the user wrote in a step."""
    return [
        fields["target"]
        for _, fields in _mounts(step)
        if "target" in fields
        and fields.get("from") != CONTEXT
        and not fields["target"].startswith(SECRET_VARIABLE)
    ]


def preserve(step: Step, existing: Collection[str]) -> Step:
    """Rewrite a step so that buildah does not delete the targets in `existing`.

    Mounts below them go through the link too, because buildah mounts shorter paths first.
    """
    text, agents = step.text, count()
    for flag, fields in _mounts(step):
        if fields["type"] == "ssh":
            fields.setdefault("target", f"/run/buildkit/ssh_agent.{next(agents)}")
        elif fields["type"] == "secret":
            fields.setdefault("target", f"/run/secrets/{fields.get('id', '')}")
        target = fields.get("target", "")
        if any(map(PurePosixPath(target).is_relative_to, existing)):
            if fields["type"] == "cache":
                fields["id"] = fields.get("id") or target
            text = text.replace(f"{flag} ", mount_flag({**fields, "target": f"/{LINK}{target}"}) + " ", 1)
    if text == step.text:
        return step
    link = f"--mount=type=bind,from={CONTEXT},source={LINK.parent},target=/{LINK.parent}{READ_ONLY}"
    return replace(step, text=f"RUN {link} {text.removeprefix('RUN ')}")


def _mounts(step: Step) -> Iterator[tuple[str, dict[str, str]]]:
    keyword, _, rest = step.text.partition(" ")
    for flag in Instruction(keyword, rest).flags if keyword == "RUN" else ():
        if flag.startswith("--mount="):
            yield flag, {"type": "bind", **mount_fields(flag.removeprefix("--mount="))}
