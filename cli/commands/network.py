"""`pyswarm network`: create, ls, inspect, update, rm, prune."""

import ipaddress

import click

from cli import pruning
from cli.app import (
    connected,
    current_app,
    filter_option,
    format_option,
    inspect_format_option,
    no_trunc_option,
    prune_filter_option,
    quiet_option,
    read_only,
)
from cli.commands.relabel import update_command
from cli.completers import complete
from cli.lazy import LazyGroup, unsupported_command, unsupported_option
from cli.output import inspection
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from engine_api import structs
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Struct, Time
from pyswarm.errors import Invalid
from pyswarm.objects import Network
from pyswarm.plumbing.clock import rfc3339
from pyswarm.specs import Driver, IpamPool, NetworkSpec
lazy from pyswarm.client import Client

LAYOUT = Layout(
    columns=("ID", "Name", "Driver", "Scope"),
    others=("IPv4", "IPv6", "Internal", "Labels", "CreatedAt"),
    headers={"ID": "NETWORK ID"},
)


@click.group(cls=LazyGroup)
def network() -> None:
    """Manage networks."""


NO_CONNECT = "containers are tasks of services: use `pyswarm service update --network-add` or `--network-rm`"
NO_CONFIGS = "every network spans the whole cluster, so there is no per-node network configuration"
network.add_command(unsupported_command("connect", NO_CONNECT))
network.add_command(unsupported_command("disconnect", NO_CONNECT))
network.add_command(update_command("network", Network))


@network.command()
@click.argument("name", metavar="NETWORK")
@click.option("--attachable", is_flag=True, help="Enable manual container attachment.")
@click.option("--aux-address", multiple=True, help="Auxiliary IPv4 or IPv6 addresses (name=address).")
@unsupported_option("--config-from", why=NO_CONFIGS)
@unsupported_option("--config-only", why=NO_CONFIGS, flag=True)
@click.option("-d", "--driver", default="overlay", help="Driver to manage the network.")
@click.option("--gateway", multiple=True, help="IPv4 or IPv6 gateway of a subnet.")
@click.option("--ingress", is_flag=True, help="Create the routing-mesh network.")
@click.option("--internal", is_flag=True, help="Restrict external access to the network.")
@click.option("--ip-range", multiple=True, help="Allocate addresses from a sub-range.")
@click.option("--ipam-driver", default="default", help="IP address management driver.")
@click.option("--ipam-opt", multiple=True, help="IPAM driver options (key=value).")
@click.option("--ipv4/--no-ipv4", default=True, help="Enable IPv4 networking.")
@click.option("--ipv6/--no-ipv6", default=False, help="Enable IPv6 networking.")
@click.option("--label", multiple=True, help="Set metadata on the network.")
@click.option("-o", "--opt", multiple=True, help="Driver options (key=value).")
@click.option("--scope", default="swarm", help="The network's scope.")
@click.option("--subnet", multiple=True, help="Subnet in CIDR format.")
@connected
async def create(
    client: Client,
    name: str,
    attachable: bool,
    aux_address: tuple[str, ...],
    driver: str,
    gateway: tuple[str, ...],
    ingress: bool,
    internal: bool,
    ip_range: tuple[str, ...],
    ipam_driver: str,
    ipam_opt: tuple[str, ...],
    ipv4: bool,
    ipv6: bool,
    label: tuple[str, ...],
    opt: tuple[str, ...],
    scope: str,
    subnet: tuple[str, ...],
) -> None:
    """Create a network."""
    spec = NetworkSpec(
        name=name,
        labels=values.pairs(label),
        driver=Driver(name=driver, options=values.pairs(opt)),
        internal=internal,
        attachable=attachable,
        ingress=ingress,
        enable_ipv4=ipv4,
        enable_ipv6=ipv6,
        scope=scope,
        ipam_driver=Driver(
            name="" if ipam_driver == "default" else ipam_driver, options=values.pairs(ipam_opt)
        ),
        ipam=pools(subnet, ip_range, gateway, aux_address),
    )
    click.echo((await client.create(spec)).id)


_Address = ipaddress.IPv4Address | ipaddress.IPv6Address
_Subnet = ipaddress.IPv4Network | ipaddress.IPv6Network


def _subnet(text: str) -> _Subnet:
    try:
        return ipaddress.ip_network(text, strict=False)
    except ValueError as error:
        raise Invalid(f"invalid subnet {text}: {error}") from None


def _address(text: str) -> _Address:
    try:
        return ipaddress.ip_address(text)
    except ValueError as error:
        raise Invalid(f"invalid address {text}: {error}") from None


def pools(
    subnets: tuple[str, ...], ranges: tuple[str, ...], gateways: tuple[str, ...], auxiliary: tuple[str, ...]
) -> tuple[IpamPool, ...]:
    """Build one IPAM pool per subnet, with the range, gateway and auxiliary addresses inside it. Raises Invalid for an
    address outside all subnets."""
    found = [_subnet(text) for text in subnets]
    for index, subnet in enumerate(found):
        for other in found[index + 1 :]:
            if subnet.version == other.version and subnet.overlaps(other):
                raise Invalid(
                    f"multiple overlapping subnet configuration is not supported: {subnet} and {other}"
                )

    def pool_for(network: _Subnet, kind: str, text: str) -> int:
        for index, subnet in enumerate(found):
            same_family = subnet.version == network.version
            if same_family and network.network_address in subnet and network.broadcast_address in subnet:
                return index
        raise Invalid(f"no matching subnet for {kind} {text}: add one with --subnet")

    chosen: dict[str, dict[int, str]] = {"range": {}, "gateway": {}}
    for kind, texts in (("range", ranges), ("gateway", gateways)):
        for text in texts:
            inside = _subnet(text) if kind == "range" else ipaddress.ip_network(_address(text))
            index = pool_for(inside, kind, text)
            if index in chosen[kind]:
                raise Invalid(f"cannot configure multiple {kind}s on the same subnet {found[index]}")
            chosen[kind][index] = text
    named: dict[int, dict[str, str]] = {}
    for name, text in values.pairs(auxiliary).items():
        index = pool_for(ipaddress.ip_network(_address(text)), "aux-address", text)
        named.setdefault(index, {})[name] = text
    return tuple(
        IpamPool(
            subnet=str(each),
            ip_range=chosen["range"].get(index, ""),
            gateway=chosen["gateway"].get(index, ""),
            aux_addresses=named.get(index, {}),
        )
        for index, each in enumerate(found)
    )


@network.command("ls")
@filter_option
@format_option
@no_trunc_option
@quiet_option("Only display network IDs.")
@read_only
async def list_networks(
    client: Client, filters: tuple[str, ...], format: str, no_trunc: bool, quiet: bool
) -> None:
    """List networks."""
    found = sorted(
        await client.networks(values.filters(filters)), key=lambda each: human.natural(each.spec.name)
    )
    shown = [_row(each, no_trunc) for each in found]
    click.echo(formatted(shown, LAYOUT, format, quiet), nl=False)


def _row(found: Network, full: bool) -> Struct:
    spec = found.spec
    return row(
        spec.labels,
        ID=human.short(found.id, full),
        Name=spec.name,
        Driver=spec.driver.name,
        Scope=spec.scope,
        IPv4="true" if spec.enable_ipv4 else "false",
        IPv6="true" if spec.enable_ipv6 else "false",
        Internal="true" if spec.internal else "false",
        CreatedAt=Time(rfc3339(found.meta.created_at)).shown(),
    )


@network.command()
@click.argument("networks", nargs=-1, required=True, shell_complete=complete("network"))
@inspect_format_option
@click.option("-v", "--verbose", is_flag=True, help="Also show services and tasks.")
@read_only
async def inspect(client: Client, networks: tuple[str, ...], format: str, verbose: bool) -> None:
    """Display detailed information on one or more networks."""

    async def fetch(ref: str) -> Struct:
        found = await client.get(Network, ref)
        if not verbose:
            return structs.network(found)
        tasks = await client.tasks([("desired-state", "running")])
        members = structs.network_services(found, await client.services(), tasks, await client.nodes())
        return structs.network(found, members)

    await inspection.inspect(networks, fetch, lambda found: found, format, strict=True)


@network.command("rm")
@click.argument("networks", nargs=-1, required=True, shell_complete=complete("network"))
@click.option("-f", "--force", is_flag=True, help="Do not error if the network does not exist.")
@connected
async def remove(client: Client, networks: tuple[str, ...], force: bool) -> None:
    """Remove one or more networks."""

    async def remove_one(ref: str) -> None:
        await inspection.ignore_missing(client.remove("network", ref), force)

    await inspection.remove_each(networks, remove_one)


@network.command()
@prune_filter_option
@click.option("-f", "--force", is_flag=True, help="Do not prompt for confirmation.")
@connected
async def prune(client: Client, filters: tuple[str, ...], force: bool) -> None:
    """Remove all networks that no service and no task uses."""
    chosen = pruning.chosen(filters, current_app().now())
    if not pruning.confirmed("all custom networks not used by at least one container.", force):
        return
    failures = inspection.Failures()
    await prune_unused(client, chosen, failures)
    failures.finish()


async def prune_unused(client: Client, chosen: pruning.Chosen, failures: inspection.Failures) -> None:
    """Remove the unused networks that match the filters, and print their names."""
    removed: list[str] = []
    for found in await client.networks([("dangling", "true"), ("type", "custom")]):
        if not chosen.takes(found.spec.labels, found.meta.created_at):
            continue
        with failures.collect():
            await client.remove("network", found.id)
            removed.append(found.spec.name)
    pruning.print_deleted("Networks", removed)
