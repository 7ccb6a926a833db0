"""Rewrites a Dockerfile's `RUN` instructions, including their bind, cache and secret mounts, for buildah.

The rewriting works around the limits of buildah 1.28. That version has no here-documents, accepts only absolute mount
targets, and provides secrets only as files. It also reuses a cached step even if the mounted files have changed.
"""

from __future__ import annotations

import json
import posixpath
import re
import shlex
from collections.abc import Callable, Mapping

from node_agent.images.builds.dockerfile.output import CONTEXT
from node_agent.images.builds.dockerfile.stage import Stage, short_digest
from pyswarm.docker.units import parse_size
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import mount_fields
from pyswarm.images.instructions import HEREDOC, Instruction, exec_form

Source = Callable[[Mapping[str, str]], tuple[Mapping[str, str], str]]
"""Resolves a `RUN --mount=type=bind`. It takes the mount's fields, and returns those that must change for buildah and a
digest of the mounted files.
"""
SECRET_VARIABLE = "/.secret-"
"""The prefix of the files from which secrets are read into variables."""
READ_ONLY = ",ro,nosuid,nodev"
"""In a sandbox, the kernel refuses a read-only bind mount that lacks the flags of its source's file system."""
_TRUE = ("", "1", "t", "true")


def translate_run(instruction: Instruction, stage: Stage, source: Source, files: dict[str, str]) -> str:
    """Translate a RUN instruction for buildah.

    A here-document script that starts with `#!` is added to `files`, and the step mounts and executes it. Any other
    script is passed to the step's shell as text, so that SHELL applies.
    """
    flags: list[str] = []
    # In buildah ENV always wins over ARG; in BuildKit the later of the two does.
    shadowed = {name: value for name, value in stage.arguments.items() if stage.env.get(name, value) != value}
    prelude = "".join(f"{_eval(f'export {name}={shlex.quote(value)}')}; " for name, value in shadowed.items())
    for flag in instruction.flags:
        if flag.startswith("--mount="):
            fields = _fields(flag.removeprefix("--mount="), stage)
            if fields["type"] == "secret" and "env" in fields:
                mount, export = _secret_variable(fields.pop("env"), fields)
                flags.append(mount)
                prelude += export
                if "target" not in fields:
                    continue
            flags += _mount(fields, source)
        elif flag not in ("--network=default", "--security=sandbox"):
            flags.append(flag)
    command = instruction.arguments
    if instruction.documents:
        first = instruction.documents[0]
        if HEREDOC.match(command) and first.text.startswith("#!"):
            path, command = add_file(first.name, first.text, files), f"/run/heredoc/{first.name}"
            flags.append(f"--mount=type=bind,from={CONTEXT},source={path},target={command}{READ_ONLY}")
        else:
            command = one_line_script(instruction)
    return " ".join(("RUN", *flags, _with_prelude(prelude, command)))


def one_line_script(instruction: Instruction) -> str:
    """Convert a RUN command that has here-documents into an equivalent shell command on a single line."""
    if HEREDOC.match(instruction.arguments):
        return _eval(instruction.documents[0].text)
    return _eval(
        "\n".join(
            (instruction.arguments, *(document.text + document.name for document in instruction.documents))
        )
    )


def add_file(name: str, text: str, files: dict[str, str]) -> str:
    """Add a here-document to `files` and return its path. The path contains a digest of the text, so changing the text
    invalidates the build cache.
    """
    path = f"{short_digest(text)}/{name}"
    files[path] = text
    return path


def _eval(script: str) -> str:
    """Return a one-line shell command that evaluates `script`. `<<` is escaped, because newer releases of buildah would
    take it for the start of a here-document.
    """
    text = script.rstrip("\n").replace("\\", "\\\\").replace("\n", "\\n").replace("'", "\\0047")
    return f"""eval "$(printf %b '{text.replace("<<", "<" + chr(92) + "0074")}')\""""


def _with_prelude(prelude: str, command: str) -> str:
    """Put shell commands before a command in shell or exec form."""
    if prelude and (words := exec_form(command)) is not None:
        return json.dumps(["/bin/sh", "-c", f'{prelude}exec "$@"', "sh", *words])
    return prelude + command


def _fields(text: str, stage: Stage) -> dict[str, str]:
    fields = {name: stage.expand(value) for name, value in {"type": "bind", **mount_fields(text)}.items()}
    if "target" in fields:
        fields["target"] = posixpath.normpath(posixpath.join(stage.working_dir, fields["target"]))
    if fields["type"] == "secret" and not fields.get("id"):
        fields["id"] = posixpath.basename(fields.get("target", ""))
    if fields.get("required") == "":
        fields["required"] = "true"
    if fields["type"] == "cache" and fields.get("sharing") == "private":
        fields["sharing"] = "locked"
    if fields["type"] == "cache" and fields.keys() & {"uid", "gid", "mode"}:
        # BuildKit keeps a cache for each owner and mode. buildah applies them only when it creates the cache.
        owner = (fields.get("uid", "0"), fields.get("gid", "0"), fields.get("mode", "755").lstrip("0"))
        fields["id"] = short_digest(ascii((fields.get("id") or fields.get("target"), *owner)))
    if fields["type"] == "tmpfs" and "size" in fields:
        fields["tmpfs-size"] = str(_bytes(fields.pop("size")))
    if fields["type"] == "bind":
        writable, read_only = fields.pop("rw", "false"), fields.pop("ro", "true")
        if writable.lower() in _TRUE or read_only.lower() not in _TRUE:
            fields["rw"] = ""
    return fields


def _bytes(size: str) -> int:
    if (count := parse_size(size)) is None:
        raise Invalid(f"RUN --mount=type=tmpfs: size={size} is not a size, such as 64m")
    return count


def _mount(fields: dict[str, str], source: Source) -> list[str]:
    """Return buildah's `--mount` flags for one mount of a RUN instruction.

    buildah caches a step by its text, so it would not notice a change in bind-mounted files. To make the text change
    with the files, a bind mount gets a second, dummy flag that contains their digest. The dummy flag is a secret mount
    for a secret that does not exist, so it mounts nothing.
    """
    if fields["type"] != "bind":
        return [mount_flag(fields)]
    changes, digest = source(fields)
    marker = {"type": "secret", "id": f"contents-{short_digest(digest)}"}
    return [mount_flag({**fields, **changes}) + ("" if "rw" in fields else READ_ONLY), mount_flag(marker)]


def mount_flag(fields: dict[str, str]) -> str:
    return "--mount=" + ",".join(f"{name}={value}" if value else name for name, value in fields.items())


def _secret_variable(name: str, fields: dict[str, str]) -> tuple[str, str]:
    """Return the flag that mounts a secret and the shell commands that export it as a variable.

    The commands append a dot to the secret and strip it again, because `$(...)` would drop trailing line breaks. Their
    standard error is discarded, because `sh -x` would print the secret there.
    """
    if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", name):
        raise Invalid(f"RUN --mount=type=secret: env={name} is not a valid variable name")
    file = SECRET_VARIABLE + name
    read = f'{name}="$(cat {file}; echo .)"; export {name}="${{{name}%.}}"'
    mount = mount_flag({**fields, "target": file, "mode": "0444"})
    return mount, f"if [ -e {file} ]; then {read}; fi 2>/dev/null; "
