"""Reads a Procfile, and turns the command lines of a project into the arguments of containers."""

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from compose.starter.source_tree import Evidence, SourceTree
from pyswarm.errors import Invalid

_REWRITES = {
    r"(^|(?<=&& ))((uv|poetry) run|npx|pnpm exec) (?!-)": "",  # the image has the project's programs on its PATH
    r"(cross-env )?NODE_ENV=\w+ (?!\w+=)| --env-file[= ]\S+": "",  # the Compose file sets the variables
    r"^nodemon (?=\S+js$)": "node ",
}
_BUILD_STEP = re.compile(
    r"""\s*(?P<step>[^&;|'"]*(collectstatic|compile|prisma generate|(npm|yarn|pnpm)( run)? (build|s?[ac]ss))"""
    r"""[^&;|'"]*?)\s*(&&|;)\s*"""
)
"""Matches a command that writes among the code, with the operator that leads to the next."""
_SCRIPT_CALL = re.compile(r"(?:npm|pnpm|yarn)(?: run)? (?P<name>[\w:.-]+)")
_SHELL_SYNTAX = re.compile(r"[$&|;<>*?`~#\n]|^\w+=")
_PORT = re.compile(r"\$PORT\b|\$\{PORT(:?-\d+)?}")


@dataclass(frozen=True, slots=True)
class Command:
    line: str
    source: Evidence
    build_steps: Sequence[str] = ()
    """The parts of the original line that the build runs instead."""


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
    return line.strip()


def adapt_to_image(line: str, scripts: Mapping[str, str]) -> tuple[str, Sequence[str]]:
    """Return the command for a new image, and its steps that belong into the build, as the code is read-only later."""
    line = resolve_scripts(line, scripts)
    steps = [match["step"] for match in _BUILD_STEP.finditer(line)]
    line = resolve_scripts(_BUILD_STEP.sub(" ", line), scripts)
    for pattern, replacement in _REWRITES.items():
        line = re.sub(pattern, replacement, line)
    return line, steps


def split_command(command: Command, port: int) -> Sequence[str]:
    """Return the arguments that run a command line, with a shell only if it needs one. Raises Invalid."""
    line = _PORT.sub(str(port), command.line)
    if _SHELL_SYNTAX.search(line):
        return ["sh", "-c", line]
    try:
        return shlex.split(line)
    except ValueError as error:
        raise Invalid(f"{command.source}: the command cannot be read: {error}") from None
