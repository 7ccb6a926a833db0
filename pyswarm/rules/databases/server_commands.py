"""Reads a database container's command line and health check. Does no I/O."""

import posixpath
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass

from pyswarm.api.node_commands.request import Struct
from pyswarm.objects.anonymous_volumes import clean_path, is_within
from pyswarm.specs import ContainerSpec

_SHELLS = ("sh", "ash", "bash", "dash")
_SEPARATORS = (";", "&&", "|", "\n")
_BRANCHES = ("||", "if", "case", "while", "until", "for", "!", "(", "()", "{", ".", "source")
_EXIT_ON_FAILURE = re.compile(r"\|\|\s*(exit|false)\b")
_SUBSTITUTION = re.compile(r"\$\([^()]*\)|`[^`]*`")
_ASSIGNMENT = re.compile(r"\w+=")
_PLAIN_NAME = re.compile(r"[A-Za-z][\w.-]*|/[\w./-]+")


@dataclass(frozen=True, slots=True)
class ServerCommand:
    launcher: tuple[str, ...]
    """The words that run the image's set-up and then the server, with the options that follow them."""
    options: tuple[str, ...]


def _resolve_command(container: ContainerSpec, image: Struct) -> tuple[Sequence[str], Sequence[str]]:
    """Return the entrypoint and its arguments. `image` is the image's `Config`."""
    if container.command is not None:
        return container.command, container.args or ()
    arguments = image.get("Cmd") if container.args is None else container.args
    return image.get("Entrypoint") or (), arguments or ()


def find_server_command(
    container: ContainerSpec, image: Struct, programs: Sequence[str]
) -> ServerCommand | None:
    """Return how the container starts one of the programs, or None if a script does, which takes no options."""
    entrypoint, arguments = _resolve_command(container, image)
    words = (*entrypoint, *arguments)
    if not words or _find_script(words) is not None:
        return None
    for start in (0, len(entrypoint)):
        is_wrapped = len(words) > start and words[start].endswith(".sh")
        for index in (start, start + 1) if is_wrapped else (start,):
            if index < len(words) and posixpath.basename(words[index]) in programs:
                return ServerCommand(words[: index + 1], words[index + 1 :])
    if entrypoint and arguments and arguments[0].startswith("-"):
        return ServerCommand(tuple(entrypoint), tuple(arguments))  # the entrypoint adds the server's name
    return None


def names_replica_set(container: ContainerSpec) -> bool:
    """Return whether MongoDB's command, or a variable with further options, makes it a member of a replica set."""
    return "--replSet" in " ".join((*container.env, *(container.command or ()), *(container.args or ())))


def list_needed_programs(container: ContainerSpec, image: Struct) -> dict[str, str]:
    """Return the programs that the image must have for the container, each with the setting that names it."""
    entrypoint, arguments = _resolve_command(container, image)
    command = [*entrypoint, *arguments][:1]
    if list(entrypoint) == ["docker-entrypoint.sh"]:  # it ends by running its arguments
        command += arguments[:1]
    own_test = container.healthcheck.test if container.healthcheck else ()
    kind, *words = own_test or (image.get("Healthcheck") or {}).get("Test") or ("NONE",)
    script = " ".join(words) if kind == "CMD-SHELL" else _find_script(words)
    check = words[:1] if script is None else _list_programs(script)
    named = dict.fromkeys(check, "health check") | dict.fromkeys(command, "command")
    return {
        program: setting
        for program, setting in named.items()
        if _PLAIN_NAME.fullmatch(program)
        and not any(_may_provide(m.target, program) for m in container.mounts)
    }


def _may_provide(target: str, program: str) -> bool:
    if program.startswith("/"):
        return is_within(program, target)
    return posixpath.basename(clean_path(target)) in (program, "bin", "sbin")


def _find_script(words: Sequence[str]) -> str | None:
    """Return the script of a command such as `sh -c SCRIPT`."""
    if len(words) > 2 and posixpath.basename(words[0]) in _SHELLS and re.fullmatch(r"-\w*c\w*", words[1]):
        return words[2]
    return None


def _list_programs(script: str) -> list[str]:
    """Return the first word of each command. A script that chooses between commands needs none of them for sure."""
    plain = _SUBSTITUTION.sub("$x", _EXIT_ON_FAILURE.sub(r"; \1", script))
    lexer = shlex.shlex(plain, posix=True, punctuation_chars="();<>|&\n")
    lexer.whitespace, lexer.whitespace_split = " \t", True
    try:
        words = list(lexer)
    except ValueError:
        return []
    if any(word in _BRANCHES or word.startswith(("<<", "PATH=")) for word in words):
        return []
    programs, is_first = list[str](), True
    for word in words:
        if word in _SEPARATORS:
            is_first = True
        elif is_first and word != "exec" and not _ASSIGNMENT.match(word):
            programs.append(word)
            is_first = False
    return programs
