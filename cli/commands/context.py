"""`pyswarm context`: create, update, export, import, ls, use, inspect, show, rm."""

import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from cli.app import connected, current_app, format_option, inspect_format_option, quiet_option
from cli.lazy import LazyGroup, option_set
from cli.output.inspection import Failures
from cli.output.table import Layout, formatted, inspected, row
from cli.parsing import text_input
from cli.parsing.parameters import DURATION
from cli.parsing.values import pairs
from pyswarm.contexts import context_store
from pyswarm.contexts.ssh import address as ssh_address
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.host import user_files
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.users import context_expiry
lazy from pyswarm.client import Client
lazy from pyswarm.rules.networks.node_addresses import api_addresses
lazy from pyswarm.transport import pki

LAYOUT = Layout(
    columns=("Name", "Description", "DockerEndpoint", "Error", "Expires"),
    others=("Endpoint", "Current"),
    headers={"DockerEndpoint": "PYSWARM ENDPOINT", "Endpoint": "PYSWARM ENDPOINT"},
    quiet="Name",
)


@click.group(cls=LazyGroup)
def context() -> None:
    """Manage connections to clusters."""


_FILE = click.Path(exists=True, dir_okay=False)
_endpoint_options = option_set(
    click.option("--description", help="Description of the context."),
    click.option(
        "--host",
        default="",
        help="The managers: ssh://user@host[,user@host...] or tcp://host:2378[,host:2378...].",
    ),
    click.option("--ca", type=_FILE, help="PEM file of the cluster's CA."),
    click.option("--cert", type=_FILE, help="PEM file of the client certificate."),
    click.option("--key", type=_FILE, help="PEM file of the certificate's key."),
    click.option(
        "--docker",
        "endpoint",
        default="",
        metavar="KEY=VALUE,...",
        help="Set host, ca, cert and key in one option: host=...,ca=...,cert=...,key=...",
    ),
)
"""The options that define a context's endpoint."""


def _context_from_options(
    name: str, description: str | None, base: str, endpoint: str, **given: str | None
) -> context_store.Stored:
    """Build a context from the options, taking unset values from the context `base` ("" for none). Raises Invalid if a
    required value is missing."""
    fields = pairs(endpoint.split(",")) if endpoint else {}
    found = {field: value or fields.get(field, "") for field, value in given.items()}
    known = context_store.stored(base) if base else None
    host = found["host"] or (known.context.host if known else "")
    has_certificate = known is not None and bool(known.cert)
    missing = [] if has_certificate else [f"--{field}" for field in ("ca", "cert", "key") if not found[field]]
    if host.startswith(ssh_address.SCHEME):
        ssh_address.parse_list(host)
        missing = missing if len(missing) < 3 else []  # the SSH login can replace the certificates
    if missing or not host:
        raise Invalid(
            f"a context needs {', '.join(missing if host else ['--host', *missing])}: use --host ssh://user@host, or "
            f"run `pyswarm context export --user USER {name}` on a manager, and "
            f"`pyswarm context import {name} FILE` here"
        )
    if not host.startswith(("tcp://", ssh_address.SCHEME)):
        raise Invalid(f"invalid host {host!r}: use ssh://user@host or tcp://address:port")
    if description is None:
        description = known.context.description if known else ""

    def part(field: str, old: bytes) -> bytes:
        return user_files.read(found[field]) if found[field] else old

    old = known or context_store.Stored(context_store.Context(name, host), b"", b"", b"")
    return context_store.Stored(
        context_store.Context(name, host, description),
        part("ca", old.ca),
        part("cert", old.cert),
        part("key", old.key),
    )


@context.command()
@click.argument("name", metavar="CONTEXT")
@_endpoint_options
@click.option("--from", "base", default="", metavar="CONTEXT", help="Copy unset values from this context.")
def create(name: str, base: str, **options: Any) -> None:
    """Create a context from an SSH login on a manager, or from its address and a client certificate."""
    context_store.create(_context_from_options(name, base=base, **options))
    click.echo(name)
    click.echo(f'Successfully created context "{name}"', err=True)


@context.command()
@click.argument("name", metavar="CONTEXT")
@_endpoint_options
def update(name: str, **options: Any) -> None:
    """Update a context's description, address or certificate."""
    context_store.update(_context_from_options(name, base=name, **options))
    if options["host"]:
        context_store.forget_cluster(name)
    click.echo(name)
    click.echo(f'Successfully updated context "{name}"', err=True)


@context.command("export")
@click.argument("name", metavar="CONTEXT")
@click.argument("file", metavar="[FILE|-]", default="")
@click.option(
    "--user", default="", metavar="USER", help="User that the context signs in as (see `pyswarm user`)."
)
@click.option("--admin", is_flag=True, help="Grant your own full access, instead of a user's.")
@click.option(
    "--lifetime",
    type=DURATION,
    help="How long the context is valid, such as 8760h (default 90 days). A shorter one cannot renew itself.",
)
@connected
async def export(
    client: Client, name: str, file: str, user: str, admin: bool, lifetime: float | None
) -> None:
    """Export a context file for access to this cluster from another machine. The file contains a new client
    certificate; load it there with `pyswarm context import`. Anyone who has the file has the user's permissions.

    An administrator must pass --user or --admin. Other users export only their own permissions."""
    key = pki.new_key()
    csr = pki.create_request(key, name).decode()
    response = await client.issue_client(name, csr, user, lifetime, admin=admin)
    issued = context_expiry.of_certificate(name, response.cert)
    if issued and (lifetime or pki.identity(response.cert).is_short_lived):
        # The caller's own context or an external CA may have decided the lifetime.
        click.echo(f"The context {context_expiry.state(issued, current_app().now())}", err=True)
    addresses = list(response.managers)
    with suppress(PermissionDenied):
        addresses += api_addresses(await client.managers())
    host = "tcp://" + ",".join(dict.fromkeys(addresses))
    stored = context_store.Stored(
        context_store.Context(name, host), response.ca.encode(), response.cert.encode(), key
    )
    data = context_store.packed(stored)
    if file == "-":
        sys.stdout.buffer.write(data)
        return
    target = Path(file or f"{name}.pyswarmcontext")
    context_store.write_new(target, data)
    click.echo(f'Written file "{target}"', err=True)


@context.command("import")
@click.argument("name", metavar="CONTEXT")
@click.argument("file", metavar="FILE|-")
def import_context(name: str, file: str) -> None:
    """Create a context from a file written by `pyswarm context export` on a manager."""
    found = context_store.unpacked(text_input.read_argument(file))
    context_store.create(replace(found, context=replace(found.context, name=name)))
    click.echo(name)
    click.echo(f'Successfully imported context "{name}"', err=True)


def _endpoint(name: str) -> tuple[str, str]:
    """Return the description and endpoint of a context."""
    if name == context_store.DEFAULT:
        return "The manager on this machine", f"unix://{current_app().socket}"
    found = context_store.load(name)
    return found.description, found.host


def _expiry(name: str) -> tuple[str, bool]:
    """Return when a context's certificate expires ("" without one), and whether it has."""
    if name == context_store.DEFAULT or not context_store.has_certificate(name):
        return "", False
    issued = context_expiry.of_certificate(name, (context_store.directory(name) / "cert.pem").read_bytes())
    return (
        (rfc3339(issued.expires_at)[:19] + "Z", issued.expires_at <= current_app().now())
        if issued
        else ("", False)
    )


@context.command("ls")
@format_option
@quiet_option("Only show context names.")
def list_contexts(format: str, quiet: bool) -> None:
    """List contexts."""
    used = current_app().context or context_store.current()
    rows: list[Struct] = []
    for name in context_store.names():
        description, host = _endpoint(name)
        shown = f"{name} *" if name == used and not format and not quiet else name
        expires, expired = _expiry(name)
        rows.append(
            row(
                Name=shown,
                Description=description,
                DockerEndpoint=host,
                Endpoint=host,
                Error="expired" if expired else "",
                Expires=expires,
                Current=name == used,
            )
        )
    click.echo(formatted(rows, LAYOUT, format, quiet), nl=False)


@context.command()
@click.argument("name", metavar="CONTEXT")
def use(name: str) -> None:
    """Set the current context."""
    context_store.use(name)
    click.echo(name)
    click.echo(f'Current context is now "{name}"', err=True)


@context.command()
def show() -> None:
    """Print the name of the current context."""
    click.echo(current_app().context or context_store.current())


@context.command()
@click.argument("names", nargs=-1, metavar="[CONTEXT...]")
@inspect_format_option
def inspect(names: tuple[str, ...], format: str) -> None:
    """Display detailed information on one or more contexts."""
    shown: list[Struct] = []
    for name in names or (current_app().context or context_store.current(),):
        description, host = _endpoint(name)
        directory = (
            str(context_store.home() / "contexts" / name) if name != context_store.DEFAULT else "<IN MEMORY>"
        )
        shown.append(
            Struct(
                {
                    "Name": name,
                    "Metadata": {"Description": description},
                    "Endpoints": {"pyswarm": {"Host": host, "SkipTLSVerify": False}},
                    "Expires": _expiry(name)[0],
                    "Storage": {"Path": directory},
                }
            )
        )
    click.echo(inspected(shown, format), nl=False)


@context.command("rm")
@click.argument("names", nargs=-1, required=True, metavar="CONTEXT...")
@click.option("-f", "--force", is_flag=True, help="Force the removal of a context in use.")
def remove(names: tuple[str, ...], force: bool) -> None:
    """Remove one or more contexts."""
    failures = Failures()
    for name in names:
        with failures.collect():
            context_store.remove(name, force=force)
            click.echo(name)
    failures.finish()
