"""Parses the flags of COPY and ADD that pyswarm implements itself, because some or all buildah releases lack them."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from node_agent.images.builds.dockerfile.inputs import URL, CopyOptions
from node_agent.images.builds.dockerfile.modes import is_symbolic
from pyswarm.errors import Invalid
from pyswarm.images.instructions import Instruction

_CHECKSUM = re.compile(r"sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128}")


def split_flags(
    instruction: Instruction, flags: Sequence[str], sources: Sequence[str]
) -> tuple[CopyOptions, list[str]]:
    """Split an instruction's expanded flags into pyswarm's options and the flags for buildah. Raises Invalid."""
    options, remaining = CopyOptions(), list[str]()

    def check(condition: object, problem: str) -> None:
        if not condition:
            raise Invalid(f"{instruction.text}: {problem}")

    for flag in flags:
        name, _, value = flag.partition("=")
        match name:
            case "--link":  # changes only how layers are cached
                pass
            case _ if flag in ("--from=", "--chown=", "--chmod=", "--checksum="):
                pass
            case "--parents":
                check(instruction.keyword == "COPY", "only COPY has --parents")
                check(value.lower() in ("", "true", "false"), "--parents must be true or false")
                options = replace(options, parents=value.lower() != "false")
            case "--exclude":
                check(flag != name, "write --exclude=PATTERN")
                options = replace(options, exclude=(*options.exclude, value))
            case "--chmod" if not re.fullmatch("0*[0-7]{1,4}", value):
                check(is_symbolic(value), "--chmod must be octal, such as 755, or symbolic, such as u+x")
                options = replace(options, mode=value)
            case "--checksum":
                check(instruction.keyword == "ADD", "only ADD has --checksum")
                check(len(sources) == 1 and URL.match(sources[0]), "--checksum needs one HTTP(S) source")
                check(_CHECKSUM.fullmatch(value), "write --checksum=sha256: and 64 lower-case hex digits")
                options = replace(options, checksum=value)
            case _:
                check(not re.search(r"\s", flag), "the value of a flag contains a space or a line break")
                remaining.append(flag)
    check(instruction.keyword == "ADD" or not any(map(URL.match, sources)), "only ADD can download a URL")
    return options, remaining
