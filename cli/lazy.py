"""Lazy command groups, which know each command's name and one-line help and import the command only when it is used."""

import importlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, cast
lazy import difflib

import click
lazy from click.shell_completion import CompletionItem

from pyswarm.errors import Invalid

_SECTION = "Commands"


@dataclass(frozen=True, slots=True)
class Entry:
    """A command that is not imported yet: its `module:attribute`, and its line and section in `--help`."""

    target: str
    help: str
    section: str = _SECTION


ALIASES: Mapping[str, str] = {"list": "ls", "remove": "rm"}
"""Docker's aliases, valid in every command group."""

_GLOBAL_PROJECT = "pyswarm.project.global"
"""Key in click's `Context.meta`: the value of `pyswarm -p`, until a command has taken it."""
_BOOLEANS = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
_INVOCATION = "invocation"


@dataclass(slots=True)
class Invocation:
    """The command that a command line has led to so far, with the words that follow its name."""

    path: str
    """Such as `stack env set`."""
    command: click.Command
    args: Sequence[str]
    params: Mapping[str, object] | None = None
    """The values that a command of pyswarm's own has parsed."""


def find_invocation(ctx: click.Context) -> Invocation:
    return ctx.meta.setdefault(_INVOCATION, Invocation("", ctx.command, ()))


class OmissibleArgument(click.Argument):
    """A first argument of a `GoCommand` that may be left out even if other arguments follow."""

    def omitted_value(self, ctx: click.Context, parsed: Mapping[str, Any]) -> str | None:
        """Return the value to insert, or None if it was given. `parsed` has the unconverted values by name."""
        raise NotImplementedError


class GoCommand(click.Command):
    """A command that accepts Go-style flags: `--detach=false`, `--init=true`, `-t=0`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        options, rest = self._split_options(args, interspersed=ctx.allow_interspersed_args)
        args = [*options, *rest]
        return super().parse_args(ctx, [*self._omitted(ctx, args), *args])

    def _omitted(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Return the value of the first argument if it was left out."""
        first = next((each for each in self.params if isinstance(each, OmissibleArgument)), None)
        if first is None or ctx.resilient_parsing:
            return []
        parsed, _, given = self.make_parser(ctx).parse_args(list(args))
        if any("--help" in each.opts for each in given):
            return []
        value = first.omitted_value(ctx, parsed)
        return [] if value is None else [value]

    def _split_options(self, args: list[str], *, interspersed: bool) -> tuple[list[str], list[str]]:
        """Return the words up to the end of the options, in click's syntax, and the rest unchanged. Unless options may
        be `interspersed`, they end at the first positional argument, such as a subcommand or a container's image."""
        options = {
            name: option for option in self.params if isinstance(option, click.Option) for name in option.opts
        }
        rewritten: list[str] = []
        words = iter(args)
        for word in words:
            if word == "--" or not (interspersed or word.startswith("-")):
                return rewritten, [word, *words]
            flags, last = _split_short_flags(word, options)
            rewritten += [*flags, *_without_equals_sign(last, options)]
            if last in options and not options[last].is_flag:
                rewritten += islice(words, options[last].nargs)  # a value may look like an option
        return rewritten, []


def _split_short_flags(word: str, options: Mapping[str, click.Option]) -> tuple[list[str], str]:
    """Split combined short options into the leading flags and the rest: `-itu=me` into `-i`, `-t` and `-u=me`."""
    flags: list[str] = []
    while word[:2] in options and options[word[:2]].is_flag and word[2:3].isalnum():
        flags.append(word[:2])
        word = f"-{word[2:]}"
    return flags, word


def _without_equals_sign(word: str, options: Mapping[str, click.Option]) -> list[str]:
    """Translate `-t=0` or `--detach=false` into the words that click expects."""
    name, _, value = word.partition("=")
    option = options.get(name)
    if option is None or not value:
        return [word]
    if not option.is_flag:
        return [word] if name.startswith("--") else [name, value]
    if value.lower() not in _BOOLEANS:
        return [word]
    return [name] if _BOOLEANS[value.lower()] else option.secondary_opts[:1]


class LazyGroup(GoCommand, click.Group):
    """A command group defined by a table of entries. Listing the commands or printing help imports none of them."""

    command_class = GoCommand

    def __init__(
        self,
        *args: Any,
        entries: Mapping[str, Entry] | None = None,
        aliases: Mapping[str, str] | None = None,
        suggestions: Mapping[str, str] | None = None,
        **kwargs: Any,
    ) -> None:
        """Create the group. `aliases` are additional command names that `--help` does not list (`down` for
        `rm`, `stop` for `container stop`). `suggestions` maps an unknown command name to the command to suggest.
        """
        self.suggestions: Mapping[str, str] = suggestions or {}
        super().__init__(*args, **kwargs)
        self.entries: Mapping[str, Entry] = entries or {}
        self.aliases: Mapping[str, str] = {**ALIASES, **(aliases or {})}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return [*self.entries, *super().list_commands(ctx)]

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        entry = self.entries.get(cmd_name)
        if entry is None:
            found = super().get_command(ctx, cmd_name)
            return found if found is not None else self._alias(ctx, cmd_name)
        module, _, attribute = entry.target.partition(":")
        return cast("click.Command", getattr(importlib.import_module(module), attribute))

    def _alias(self, ctx: click.Context, name: str) -> click.Command | None:
        """Resolve an alias to its command, which may be in a subgroup."""
        words = self.aliases.get(name, "").split()
        found: click.Command | None = self if words else None
        for word in words:
            found = found.get_command(ctx, word) if isinstance(found, click.Group) else None
        return found

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        invocation = find_invocation(ctx)
        invocation.args = tuple(args)
        try:
            name, command, rest = super().resolve_command(ctx, args)
        except click.UsageError as error:
            suggestion = self._suggestion(ctx, args)
            if not suggestion:
                raise
            raise click.UsageError(
                f"{error.message.partition(' Did you mean')[0]} Did you mean {suggestion!r}?", ctx
            ) from None
        rest = [*_project_option(ctx, command, args[0]), *rest]
        if command is not None:
            ctx.meta[_INVOCATION] = Invocation(f"{invocation.path} {name}".strip(), command, tuple(rest))
        return name, command, rest

    def _suggestion(self, ctx: click.Context, args: list[str]) -> str | None:
        """Return a "did you mean" suggestion when `args` starts with an unknown command name, or None if there is
        none."""
        if args[:1] == ["docker"]:
            return " ".join(args[1:])
        return self.suggestions.get(args[0]) or _nearest(args[0], self.list_commands(ctx)) if args else None

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        sections: dict[str, list[tuple[str, str]]] = {}
        for name, entry in self.entries.items():
            sections.setdefault(entry.section, []).append((name, entry.help))
        for name, command in self.commands.items():
            if not command.hidden:
                help = command.get_short_help_str(limit=90).rstrip(".")
                sections.setdefault(_SECTION, []).append((name, help))
        for section, rows in sections.items():
            with formatter.section(section):
                formatter.write_dl(sorted(rows) if section == _SECTION else rows)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[Any]:
        helps = {name: entry.help for name, entry in self.entries.items()}
        helps |= {name: each.get_short_help_str() for name, each in self.commands.items() if not each.hidden}
        names = [CompletionItem(name, help=helps[name]) for name in helps if name.startswith(incomplete)]
        return [*names, *click.Command.shell_complete(self, ctx, incomplete)]


def pass_project_on(ctx: click.Context, param: click.Parameter, name: str | None) -> None:
    """Keep the global `-p` for the first command below that has this option."""
    if name is not None:
        ctx.meta[_GLOBAL_PROJECT] = name


def _project_option(ctx: click.Context, command: click.Command | None, name: str) -> list[str]:
    """Return the global `-p` as an option of `command`. Raises UsageError if the command would ignore it, because
    `pyswarm -p shop volume prune` must not seem to be limited to one stack."""
    if command is None or _GLOBAL_PROJECT not in ctx.meta:
        return []
    if any("--project-name" in param.opts for param in command.params):
        return [f"--project-name={ctx.meta.pop(_GLOBAL_PROJECT)}"]
    if isinstance(command, LazyGroup) or ctx.resilient_parsing:
        return []
    raise click.UsageError(
        f"'{ctx.command_path} {name}' does not take -p: omit it, and give names in full", ctx
    )


def _nearest(word: str, names: list[str]) -> str | None:
    found = difflib.get_close_matches(word, names, n=1)
    return found[0] if found else None


def option_set[Command: Callable[..., Any]](*options: Callable[[Any], Any]) -> Callable[[Command], Command]:
    """Combine several options into one decorator. `--help` lists them in the order given."""

    def decorate(command: Command) -> Command:
        for option in reversed(options):
            command = option(command)
        return command

    return decorate


def unsupported_command(name: str, why: str) -> click.Command:
    """Return a hidden stand-in for an unsupported Docker command. Running it fails with the reason and an
    alternative."""

    @click.command(
        name,
        cls=GoCommand,
        hidden=True,
        help=f"Not supported: {why}.",
        context_settings={"ignore_unknown_options": True},
    )
    @click.argument("words", nargs=-1, type=click.UNPROCESSED)
    def command(words: tuple[str, ...]) -> None:
        del words
        raise Invalid(f"{click.get_current_context().command_path} is not supported: {why}")

    return command


def unsupported_option[Command: Callable[..., Any]](
    *names: str, why: str, flag: bool = False
) -> Callable[[Command], Command]:
    """Return a hidden stand-in for an unsupported Docker option. Using it fails with the reason."""

    def refuse(ctx: click.Context, option: click.Parameter, value: object) -> None:
        del ctx
        if value:
            raise Invalid(f"{option.opts[0]} is not supported: {why}")

    return click.option(
        *names,
        is_flag=flag,
        multiple=not flag,
        hidden=True,
        expose_value=False,
        callback=refuse,
        help=f"Not supported: {why}.",
    )


def ignored_option[Command: Callable[..., Any]](*names: str) -> Callable[[Command], Command]:
    """Return a hidden Docker flag that is accepted and ignored, because it asks for what pyswarm always does."""
    return click.option(*names, is_flag=True, hidden=True, expose_value=False)
