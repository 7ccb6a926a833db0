"""Reads a Procfile, and turns the command lines of a project into the arguments of containers."""

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from compose.starter.source_tree import Evidence, SourceTree
from pyswarm.errors import Invalid

_WRAPPER = r"^(?:(?:uv|poetry) run|npx|pnpm exec) (?!-)"
"""These only put the project's programs on the PATH, as the image does."""
_SCRIPT_CALL = re.compile(r"(?:npm|pnpm|yarn)(?: run)? (?P<name>[\w:.-]+)")
_SHELL_SYNTAX = re.compile(r"[$&|;<>*?`~#\n]|^\w+=")
_PORT = re.compile(r"\$PORT\b|\$\{PORT(:?-\d+)?}")


@dataclass(frozen=True, slots=True)
class Command:
    line: str
    source: Evidence


def read_procfile(tree: SourceTree) -> dict[str, Command]:
    """Return the command of each process, by a name that a service can have. Raises Invalid."""
    processes: dict[str, Command] = {}
    for number, line in enumerate(tree.read("Procfile").splitlines(), 1):
        if match := re.fullmatch(r"([A-Za-z0-9][\w-]*)\s*:\s*(\S.*)", line.strip(), re.ASCII):
            processes[match[1].lower()] = Command(match[2], Evidence("Procfile", number))
        elif line.strip() and not line.strip().startswith("#"):
            raise Invalid(f"Procfile:{number}: write a process as `NAME: COMMAND`")
    return processes


def resolve_scripts(line: str, scripts: Mapping[str, str]) -> str:
    """Replace a call such as `yarn start` with the script's command, which then gets the stop signal itself."""
    remaining = dict(scripts)
    while (call := _SCRIPT_CALL.fullmatch(line.strip())) and (name := call["name"]) in remaining:
        if f"pre{name}" in scripts or f"post{name}" in scripts or "npm_" in scripts[name]:
            return f"npm run {name}"  # npm runs the hooks and sets its variables, and every image of Node.js has it
        line = remaining.pop(name)
    return re.sub(_WRAPPER, "", line.strip())


def split_command(command: Command, port: int) -> Sequence[str]:
    """Return the arguments that run a command line, with a shell only if it needs one. Raises Invalid."""
    line = _PORT.sub(str(port), command.line)
    if _SHELL_SYNTAX.search(line):
        return ["sh", "-c", line]
    try:
        return shlex.split(line)
    except ValueError as error:
        raise Invalid(f"{command.source}: the command cannot be read: {error}") from None
