"""The command line options for servers that are set up over SSH."""

import functools
import ipaddress
from collections.abc import Collection
from typing import cast

import click
from click.core import ParameterSource

from cli.lazy import option_set
from cli.parsing import text_input
from cli.reply import can_ask
from pyswarm.errors import Invalid
lazy from pyswarm.contexts.ssh.address import Address


def _networks(
    ctx: click.Context, option: click.Parameter, values: tuple[str, ...]
) -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
    try:
        if any("%" in value for value in values):  # a zone is free text, and the rules are shell commands
            raise ValueError("a network cannot have a zone")
        return [ipaddress.ip_network(value) for value in values]
    except ValueError as error:
        raise click.BadParameter(f"{error}: write it as 10.0.0.0/24 or 10.0.0.7", ctx, option) from None


ssh_options = option_set(
    click.option(
        "--open-firewall",
        multiple=True,
        metavar="NETWORK",
        callback=_networks,
        help="With ssh://: let this address or network reach the cluster's ports in ufw, firewalld or iptables.",
    ),
    click.option(
        "--sudo-password-stdin", is_flag=True, help="With ssh://: read sudo's password from standard input."
    ),
)


def sudo_password(from_stdin: bool, address: Address) -> str:
    """Return the password for sudo on a server. Raises Invalid if there is no way to ask for it."""
    return _first_line() if from_stdin else prompt_for_password(address, "pass it with --sudo-password-stdin")


def prompt_for_password(address: Address, alternative: str = "use a login that needs none") -> str:
    """Prompt for the sudo password. Raises Invalid if nobody can be asked."""
    if not can_ask():
        raise Invalid(f"sudo on {address} needs a password: run this on a terminal, or {alternative}")
    return click.prompt(f"sudo password for {address}", hide_input=True, err=True)


@functools.cache
def _first_line() -> str:
    return text_input.read_stdin_line()


def given_flags(*, without: Collection[str]) -> list[str]:
    """Return the options that the user gave to the running command, to pass them to a command on a server. `without`
    has the parameter names to leave out, besides `format`."""
    ctx = click.get_current_context()
    flags: list[str] = []
    for option in ctx.command.params:
        name = option.name or ""
        if not isinstance(option, click.Option) or name in (*without, "format"):
            continue
        if ctx.get_parameter_source(name) is not ParameterSource.COMMANDLINE:
            continue
        flag, value = max(option.opts, key=len), (ctx.params if option.expose_value else ctx.meta)[name]
        if option.is_flag:
            flags.append(flag)
            continue
        for item in cast("tuple[object, ...]", value) if option.multiple else (value,):
            flags.append(
                f"{flag}={item:f}s" if isinstance(item, float) else f"{flag}={item}"
            )  # floats are durations
    return flags


def given_arguments() -> list[str]:
    """Return the positional arguments of the running click command, preceded by `--`: for example `["--", "a", "b"]`.

    Returns [] if there are none.
    """
    ctx = click.get_current_context()
    values: list[str] = []
    for param in ctx.command.params:
        if isinstance(param, click.Argument):
            given = ctx.params[param.name or ""]
            values += map(str, [given] if param.nargs == 1 else given)
    return ["--", *values] if values else []
