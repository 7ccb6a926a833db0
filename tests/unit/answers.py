"""Reads a command's JSON as a program would, and checks it against the schema and the exit code."""

import json
from functools import cache
from pathlib import Path

import click
from jsonschema import Draft202012Validator

from cli.main import cli
from cli.output.answers import OwnCommand
from cli.output.errors import EXIT_CODES
from cli.output.results import HAS_CHANGES

SCHEMA = json.loads((Path(__file__).parents[2] / "docs/reference/output.schema.json").read_text())


def list_commands(group, words=()):
    for name in group.list_commands(context := click.Context(group)):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from list_commands(command, (*words, name))
        elif not command.hidden:  # a hidden one only says what to use instead
            yield " ".join((*words, name)), command


COMMANDS = dict(list_commands(cli))
OWN_COMMANDS = [path for path, command in COMMANDS.items() if isinstance(command, OwnCommand)]


def with_json(line):
    """Return a command line's path, and the line with `--format json`."""
    path = next(path for path in COMMANDS if f"{line} ".startswith(f"{path} "))
    return path, f"{path} --format json{line.removeprefix(path)}"


@cache
def _validator(path):
    return Draft202012Validator(SCHEMA | SCHEMA["$defs"][path])


def check_output(path, stdout, exit_code):
    """Check each line, and return the closing document, which a stream that has succeeded may lack."""
    lines = [json.loads(line) for line in stdout.splitlines()]
    for line in lines:
        _validator(path).validate(line)
    answer = lines[-1] if lines and "outcome" in lines[-1] else None
    if not COMMANDS[path].events:
        assert len(lines) == 1 and answer, stdout
    expected = answer.get("exit_code", EXIT_CODES[answer["outcome"]]) if answer else 0
    assert exit_code == expected or (expected, exit_code) == (0, HAS_CHANGES)
    return answer


def read_answer(path, result):
    return check_output(path, result.stdout, result.exit_code)


def ask(swarm, line):
    """Run a command line of a `CliManager` with `--format json`, and return its checked document."""
    path, json_line = with_json(line)
    return read_answer(path, swarm(*json_line.split(), code=None))


def take_step(swarm, answer, start):
    """Run the one next step of an answer that begins with these words, and return its document."""
    (line,) = (line for step in answer["next"] if (line := " ".join(step["command"][1:])).startswith(start))
    return ask(swarm, line)
