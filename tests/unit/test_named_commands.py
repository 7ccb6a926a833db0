"""Every command and flag that a message or document recommends exists."""

import ast
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from cli.main import cli
from pyswarm.next_steps import interleave
from pyswarm.status import wording
from tests.unit.answers import COMMANDS

ROOT = Path(__file__).parents[2]
SOURCES = sorted(
    p
    for d in (
        "cli",
        "web",
        "deployer",
        "engine_api",
        "manager",
        "node_admin",
        "node_agent",
        "compose",
        "pyswarm",
    )
    for p in (ROOT / d).rglob("*.py")
)
PAGES = sorted([*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")])
QUOTED = re.compile(r"[`']pyswarm ((?:[^`']|'[^`']*'(?=.*`))*)[`']")
BEGINNING = re.compile(r"[`']pyswarm ")
"""A quick filter for modules whose strings could match `QUOTED`. Parsing all modules would take seconds."""
SHELL_BLOCK = re.compile(r"```(?:sh|console)\n(.*?)```", re.DOTALL)
LINE = re.compile(r"^ *(?:\$ )?(?:sudo )?pyswarm (.+)$", re.MULTILINE)


def texts(source: Path) -> Iterator[str]:
    """Yield every string in a module, with X in place of each f-string expression."""
    for node in ast.walk(ast.parse(source.read_text())):
        if isinstance(node, ast.JoinedStr):
            yield "".join(str(p.value) if isinstance(p, ast.Constant) else "X" for p in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value


def wrong(words: list[str]) -> str:
    """Describe the part of a command line that does not exist, or return "" if it is valid."""
    command: click.Command = cli
    known = _flags(command)
    for position, word in enumerate(words):
        name = word.partition("=")[0]
        if word == "--":
            return ""
        if word.startswith("-") and name not in known and not _together(name, known):
            return f"{' '.join(words[: position + 1])}: no such flag"
        if word.startswith("-") or not isinstance(command, click.Group) or not re.fullmatch("[a-z-]+", word):
            continue
        found = command.get_command(click.Context(command), word)
        if found is None:
            return (
                ""
                if words[position - 1] in _options_with_values(command)
                else f"{' '.join(words[: position + 1])}: no such command"
            )
        command = found
        known |= _flags(command)
        if not command.context_settings.get("allow_interspersed_args", True):
            return ""
    return ""


def _flags(command: click.Command) -> set[str]:
    options = [p for p in command.params if isinstance(p, click.Option)]
    return {name for o in options for name in (*o.opts, *o.secondary_opts)} | {"--help", "-h"}


def _options_with_values(command: click.Command) -> set[str]:
    return {n for p in command.params if isinstance(p, click.Option) and not p.is_flag for n in p.opts}


def _together(word: str, known: set[str]) -> bool:
    """Return whether the word combines known short flags, such as `-it` for `-i -t`."""
    return not word.startswith("--") and all(f"-{letter}" in known for letter in word[1:])


def _words(text: str) -> list[str]:
    line = re.split(r" (?:#|\||>|<|&&|;|\.\.\.)", text.replace("\n", " "))[0]
    try:
        return shlex.split(line.replace("[", " ").replace("]", " "))
    except ValueError:
        return line.split()


@pytest.mark.parametrize("source", SOURCES, ids=lambda p: p.relative_to(ROOT).as_posix())
def test_commands_in_messages_exist(source: Path) -> None:
    names_a_command = BEGINNING.search(source.read_text())
    named = (
        {each for text in texts(source) for each in QUOTED.findall(text)} if names_a_command else set[str]()
    )
    problems = [problem for each in sorted(named) if (problem := wrong(_words(each)))]
    assert problems == []


@pytest.mark.parametrize("page", PAGES, ids=lambda p: p.name)
def test_commands_in_documents_exist(page: Path) -> None:
    text = page.read_text()
    named = {*QUOTED.findall(text), *LINE.findall("".join(SHELL_BLOCK.findall(text)).replace("\\\n", ""))}
    problems = [problem for each in sorted(named) if (problem := wrong(_words(each)))]
    assert problems == []


def test_commands_in_the_example_workflow_exist() -> None:
    named = re.findall(
        r"(?:run:|\||^) +pyswarm (.+)", (ROOT / "examples/ci/deploy.yml").read_text(), re.MULTILINE
    )
    assert [wrong(_words(line)) for line in named] == [""] * 3


def test_the_check_detects_wrong_commands() -> None:
    assert wrong(["service", "frobnicate"]) == "service frobnicate: no such command"
    assert wrong(["node", "update", "--colour", "red"]) == "node update --colour: no such flag"
    assert wrong(["exec", "-it", "web", "sh", "--nope"]) == ""
    assert wrong(["--context", "prod", "node", "ls", "-q"]) == ""


def list_steps(source: Path) -> Iterator[str]:
    """Yield the next steps of a module's templates, with x for each value."""
    for node in ast.walk(ast.parse(source.read_text())):
        if isinstance(node, ast.TemplateStr):
            literals = "".join(p.value if isinstance(p, ast.Constant) else "\0" for p in node.values).split(
                "\0"
            )
        elif (
            source == Path(wording.__file__)
            and isinstance(node, ast.Constant)
            and isinstance(node.value, str)
        ):
            literals = re.split(r"\{\w+\}", node.value)
        else:
            continue
        yield from interleave(literals, ["x"] * (len(literals) - 1))[1]


def is_complete(step: str) -> bool:
    """Return whether a command line has its arguments, and a value for each option."""
    path = max((path for path in COMMANDS if f"{step} ".startswith(f"pyswarm {path} ")), key=len, default="")
    if not path:
        return "x" in step.split()[:3]  # a value names the command
    command = COMMANDS[path]
    try:
        given, _, _ = command.make_parser(click.Context(command)).parse_args(
            shlex.split(step)[1 + len(path.split()) :]
        )
    except click.UsageError:
        return False
    needed = (param.name for param in command.params if param.required)
    return given.get("help") is True or all(
        isinstance(given.get(name), str | tuple | list) for name in needed
    )


def test_next_steps_are_complete_commands() -> None:
    sources = (source for source in SOURCES if BEGINNING.search(source.read_text()))
    steps = {(source.relative_to(ROOT).as_posix(), step) for source in sources for step in list_steps(source)}
    assert len(steps) > 150
    assert sorted(entry for entry in steps if not is_complete(entry[1])) == []
