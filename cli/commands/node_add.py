"""`pyswarm node add`: installs pyswarm on servers over SSH, and joins them to the cluster."""

from collections.abc import Sequence
from functools import partial
from ipaddress import IPv4Network, IPv6Network
from typing import Any

import click

from cli.app import current_app
from cli.commands.cluster import join_options, manager_ports
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.ssh import options
from pyswarm.contexts.ssh import address
lazy from cli.ssh import provisioning


@click.command(cls=OwnCommand)
@click.argument("servers", nargs=-1, required=True, metavar="ssh://[USER@]HOST[:PORT]...")
@click.option("--role", type=click.Choice(("worker", "manager")), default="worker", show_default=True)
@options.ssh_options
@join_options
def add(
    servers: tuple[str, ...],
    role: str,
    open_firewall: Sequence[IPv4Network | IPv6Network],
    sudo_password_stdin: bool,
    **flags: Any,  # passed to `pyswarm join` on the servers
) -> Result[provisioning.AddedNodes]:
    """Install pyswarm on servers over SSH, and join them to the cluster.

    All servers are checked before any is changed. They get the version of pyswarm that this machine has. If a
    step fails on a server, that server is left as it was. On a server that is already a node of the cluster,
    only the firewall rules are applied.
    """
    request = provisioning.Request(
        flags=options.given_flags(without=("role", "open_firewall", "sudo_password_stdin")),
        manager_ports=manager_ports(flags),
        open_to=open_firewall,
        ask_password=partial(options.sudo_password, sudo_password_stdin),
    )
    return provisioning.add_nodes(current_app(), [address.parse(each) for each in servers], role, request)
